/* SPDX-License-Identifier: MIT */
/* libclaudefs-preload.so: the functions of the C library that it stands in for.
 *
 * Problem. Programs that nobody rebuilds make millions of small reads, writes and stats. They must
 * get the same answers as from the kernel, whatever else they do.
 *
 * Way. Descriptors, offsets, locks, mappings and errors stay the kernel's. The library holds no
 * descriptor, has no thread, and allocates nothing. It answers three kinds of calls when they are
 * frequent, from memory that the mount's daemon shares (front/fuse/share.c):
 *
 *     read, pread, write, pwrite    io.c, by the files of attach.c
 *     stat and its relatives        watch.c
 *
 * All other functions here only make it forget something, and are then the C library's.
 *
 * Limits. A descriptor that is closed without the C library, by io_uring or an instruction of the
 * program's own, is taken for the old file until the kernel has released that. A bad pointer ends
 * in SIGSEGV instead of EFAULT. docs/fast.md has more. */
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/syscall.h>

#include "preload/preload.h"

/* Our functions have names of their own, since headers rename and wrap those of the C library. */
#define EXPORT(name, function)                                                                     \
    extern typeof(function) export_##name __asm__(#name)                                           \
        __attribute__((alias(#function), visibility("default")))

/* ---- reads and writes ------------------------------------------------------------------------ */

typedef ssize_t (*io_fn)(int fd, void *data, size_t bytes, off_t offset);
[[noreturn]] void __chk_fail(void);
static void *_Atomic next_read, *_Atomic next_pread64, *_Atomic next_write, *_Atomic next_pwrite64;
#define NEXT_IO(name) ((io_fn)preload_next(&next_##name, #name))

static ssize_t own_read(int fd, void *data, size_t bytes)
{
    return preload_io(&(struct io){fd, false, false, data, bytes, 0, NEXT_IO(read)});
}

static ssize_t own_pread(int fd, void *data, size_t bytes, off_t offset)
{
    return preload_io(&(struct io){fd, false, true, data, bytes, offset, NEXT_IO(pread64)});
}

static ssize_t own_write(int fd, void *data, size_t bytes)
{
    return preload_io(&(struct io){fd, true, false, data, bytes, 0, NEXT_IO(write)});
}

static ssize_t own_pwrite(int fd, void *data, size_t bytes, off_t offset)
{
    return preload_io(&(struct io){fd, true, true, data, bytes, offset, NEXT_IO(pwrite64)});
}

static ssize_t own_read_chk(int fd, void *data, size_t bytes, size_t room)
{
    if (bytes > room)
        __chk_fail();
    return own_read(fd, data, bytes);
}

static ssize_t own_pread_chk(int fd, void *data, size_t bytes, off_t offset, size_t room)
{
    if (bytes > room)
        __chk_fail();
    return own_pread(fd, data, bytes, offset);
}

EXPORT(read, own_read);
EXPORT(__read_chk, own_read_chk);
EXPORT(pread, own_pread);
EXPORT(pread64, own_pread);
EXPORT(__pread_chk, own_pread_chk);
EXPORT(__pread64_chk, own_pread_chk);
EXPORT(write, own_write);
EXPORT(pwrite, own_pwrite);
EXPORT(pwrite64, own_pwrite);

/* ---- stat ------------------------------------------------------------------------------------ */

static int own_fstatat(int dir, const char *path, struct stat *stat, int flags)
{
    return preload_stat(dir, path, stat, flags);
}

static int own_stat(const char *path, struct stat *stat)
{
    return preload_stat(AT_FDCWD, path, stat, 0);
}

static int own_lstat(const char *path, struct stat *stat)
{
    return preload_stat(AT_FDCWD, path, stat, AT_SYMLINK_NOFOLLOW);
}

static int own_fstat(int fd, struct stat *stat)
{
    return preload_stat(fd < 0 ? -1 : fd, "", stat, AT_EMPTY_PATH);
}

/* Programs that were built before glibc 2.33 call these. There is one layout on 64 bits. */
static int own_xstat(int layout, const char *path, struct stat *stat)
{
    return own_stat(path, stat);
}

static int own_lxstat(int layout, const char *path, struct stat *stat)
{
    return own_lstat(path, stat);
}

static int own_fxstat(int layout, int fd, struct stat *stat)
{
    return own_fstat(fd, stat);
}

#define EXPORT_64(name, function)                                                                  \
    EXPORT(name, function);                                                                        \
    EXPORT(name##64, function)
EXPORT_64(stat, own_stat);
EXPORT_64(lstat, own_lstat);
EXPORT_64(fstat, own_fstat);
EXPORT_64(fstatat, own_fstatat);
EXPORT_64(__xstat, own_xstat);
EXPORT_64(__lxstat, own_lxstat);
EXPORT_64(__fxstat, own_fxstat);

/* ---- calls that change what the others mean -------------------------------------------------- */

/* All their arguments are integers or pointers, so one type passes them on. */
struct words {
    long a, b, c, d, e, f;
    enum { BEFORE, SUCCEEDED, FAILED } phase;
};
typedef long (*any_fn)(long a, long b, long c, long d, long e, long f);
typedef void (*effect_fn)(const struct words *words);

static void closes_one(const struct words *words)
{
    if (words->phase == BEFORE)
        file_replace_begin((int)words->a);
    else
        file_replace_end((int)words->a, true); /* also a close that fails has closed */
}

static void replaces(const struct words *words)
{
    if (words->phase == BEFORE)
        file_replace_begin((int)words->b);
    else
        file_replace_end((int)words->b,
                         words->phase == SUCCEEDED && (int)words->a != (int)words->b);
}

static void closes_from(const struct words *words)
{
    files_forget((int)words->a < 0 ? 0 : (unsigned)words->a, UINT_MAX);
}

static void moves(const struct words *words)
{
    preload.epoch++;
}

/* Also for a new user: he must not keep the rings of the old one (R7 of share_ring.c). */
static void changes_all(const struct words *words)
{
    files_forget(0, UINT_MAX);
    moves(words);
}

/* O_APPEND holds for all copies of the descriptor. */
static void may_set_flags(const struct words *words)
{
    if ((int)words->b == F_SETFL && (words->c & (O_APPEND | O_DIRECT)))
        files_forget(0, UINT_MAX);
}

static void walks(const struct words *words)
{
    preload.walks_unseen = true;
}

/* A filter may kill the program for a call of ours. Threads may get tables of their own. */
static void ends(const struct words *words)
{
    preload.is_on = false;
    files_forget(0, UINT_MAX);
}

static void may_confine(const struct words *words)
{
    if ((int)words->a == PR_SET_SECCOMP)
        ends(words);
}

/* clang-format off */
#define EFFECTS(X)                                                                                 \
    X(close, closes_one) X(dup2, replaces) X(dup3, replaces) X(close_range, closes_from)           \
    X(fcntl, may_set_flags) X(prctl, may_confine) X(unshare, ends) X(setns, ends)                  \
    X(chdir, moves) X(fchdir, moves) X(chroot, moves) X(mount, moves) X(umount2, moves)            \
    X(setuid, changes_all) X(setreuid, changes_all) X(setresuid, changes_all)                      \
    X(setfsuid, moves) X(setgid, moves)                                                            \
    X(setregid, moves) X(setresgid, moves) X(setfsgid, moves) X(setgroups, moves) X(capset, moves) \
    X(setrlimit, changes_all) X(prlimit64, changes_all)
#define LIBRARY_EFFECTS(X)                                                                         \
    X(closefrom, closes_from) X(fcntl64, may_set_flags) X(umount, moves) X(seteuid, moves)         \
    X(setegid, moves) X(initgroups, moves) X(setrlimit64, changes_all) X(prlimit, changes_all)     \
    X(daemon, changes_all) X(login_tty, changes_all) X(forkpty, changes_all)                       \
    X(nftw, walks) X(nftw64, walks) X(fts_open, walks) X(fts64_open, walks)
/* clang-format on */

/* Before and after: another thread may get the same number, or ask, in between (A1 of attach.c). */
static long pass_on(any_fn next, effect_fn effect, struct words *words)
{
    if (!next) { /* this C library is older */
        errno = ENOSYS;
        return -1;
    }
    effect(words);
    const long result = next(words->a, words->b, words->c, words->d, words->e, words->f);
    words->phase = (int)result < 0 ? FAILED : SUCCEEDED;
    effect(words);
    return result;
}

#define X(name, effect)                                                                            \
    static void *_Atomic next_##name;                                                              \
    static long own_##name(long a, long b, long c, long d, long e, long f)                         \
    {                                                                                              \
        return pass_on((any_fn)preload_next(&next_##name, #name), effect,                          \
                       &(struct words){a, b, c, d, e, f, BEFORE});                                 \
    }                                                                                              \
    EXPORT(name, own_##name);
EFFECTS(X)
LIBRARY_EFFECTS(X)
#undef X

#ifndef SYS_dup2
#define SYS_dup2 -2
#endif

static long own_syscall(long number, ...)
{
    typedef long (*syscall_fn)(long number, ...);
    long all[6];
    va_list list;
    va_start(list, number);
    for (uint32_t i = 0; i < ARRAY_COUNT(all); i++)
        all[i] = va_arg(list, long);
    va_end(list);
    struct words words = {all[0], all[1], all[2], all[3], all[4], all[5], BEFORE};
    effect_fn effect = number == SYS_seccomp ? ends : NULL;
#define X(name, its_effect) effect = number == SYS_##name ? its_effect : effect;
    EFFECTS(X)
#undef X
    if (effect)
        effect(&words);
    const syscall_fn next = (syscall_fn)preload_next(&preload.next_syscall, "syscall");
    const long result = next(number, words.a, words.b, words.c, words.d, words.e, words.f);
    words.phase = result < 0 ? FAILED : SUCCEEDED;
    if (effect)
        effect(&words);
    return result;
}
EXPORT(syscall, own_syscall);

/* The C library closes or replaces the descriptor of a stream by itself. */
static long close_stream(any_fn next, FILE *stream, const struct words *words)
{
    const int before = errno;
    const int fd = stream ? fileno_unlocked(stream) : -1;
    errno = before;
    file_replace_begin(fd);
    const long result = next(words->a, words->b, words->c, 0, 0, 0);
    file_replace_end(fd, true);
    return result;
}

#define STREAMS(X) X(fclose, a) X(pclose, a) X(endmntent, a) X(freopen, c) X(freopen64, c)
#define X(name, which)                                                                             \
    static void *_Atomic next_##name;                                                              \
    static long own_##name(long a, long b, long c)                                                 \
    {                                                                                              \
        return close_stream((any_fn)preload_next(&next_##name, #name), (FILE *)which,              \
                            &(struct words){a, b, c, .d = 0});                                     \
    }                                                                                              \
    EXPORT(name, own_##name);
STREAMS(X)
#undef X

static void *_Atomic next_closedir;

static int own_closedir(DIR *dir)
{
    const int fd = dir ? dirfd(dir) : -1;
    file_replace_begin(fd);
    const int result = ((int (*)(DIR *))preload_next(&next_closedir, "closedir"))(dir);
    file_replace_end(fd, true);
    return result;
}
EXPORT(closedir, own_closedir);

/* dlsym(3) waits for a thread that is in dlopen(3), and erases what dlerror(3) has to say. So all
 * are looked up here. Only constructors that run before this one look one up by themselves. */
__attribute__((constructor)) static void find_next(void)
{
    (void)NEXT_IO(read), (void)NEXT_IO(pread64), (void)NEXT_IO(write), (void)NEXT_IO(pwrite64);
    (void)preload_next(&preload.next_syscall, "syscall");
    (void)preload_next(&next_closedir, "closedir");
#define X(name, unused) (void)preload_next(&next_##name, #name);
    EFFECTS(X)
    LIBRARY_EFFECTS(X)
    STREAMS(X)
#undef X
    (void)dlerror(); /* an older C library lacks some */
}

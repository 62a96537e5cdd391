/* SPDX-License-Identifier: MIT */
/* The table of operations; calls.h says what its columns mean. */
#include "calls.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/xattr.h>
#include <unistd.h>

static int chosen(const struct call *call)
{
    return operations[call->kind].choices[call->choice].value;
}

/* "#0000812#0000812...": whoever finds these bytes knows which operation wrote them. */
static void *stamped(struct side *side, const struct call *call)
{
    char stamp[16];
    snprintf(stamp, sizeof stamp, "#%07u", call->number);
    for (uint32_t i = 0; i < call->length; i++)
        side->data[i] = (uint8_t)stamp[i % 8];
    return side->data;
}

static int64_t got(struct side *side, int64_t bytes)
{
    side->data_bytes = bytes > 0 ? (uint32_t)bytes : 0;
    return bytes;
}

/* ---- open files ---- */

static int64_t run_close(struct side *side, const struct call *call)
{
    int fd = side->fds[call->slot];
    side->fds[call->slot] = -1;
    return close(fd);
}

static int64_t run_open(struct side *side, const struct call *call)
{
    if (side->fds[call->slot] >= 0)
        (void)run_close(side, call);
    int flags = chosen(call) & ~side->flags_ignored;
    side->fds[call->slot] = open(side->name, flags, 0644);
    return side->fds[call->slot] < 0 ? -1 : 0;
}

/* The new descriptor takes the place of the old one. */
static int64_t run_reopen(struct side *side, const struct call *call)
{
    char path[32];
    snprintf(path, sizeof path, "/proc/self/fd/%d", side->fds[call->slot]);
    int fd = open(path, chosen(call));
    if (fd < 0)
        return -1;
    int result = close(side->fds[call->slot]);
    side->fds[call->slot] = fd;
    return result;
}

static int64_t run_pread(struct side *side, const struct call *call)
{
    return got(side, pread(side->fds[call->slot], side->data, call->length, (off_t)call->offset));
}

static int64_t run_pwrite(struct side *side, const struct call *call)
{
    const void *data = stamped(side, call);
    return pwrite(side->fds[call->slot], data, call->length, (off_t)call->offset);
}

static int64_t run_read(struct side *side, const struct call *call)
{
    return got(side, read(side->fds[call->slot], side->data, call->length));
}

static int64_t run_write(struct side *side, const struct call *call)
{
    return write(side->fds[call->slot], stamped(side, call), call->length);
}

static int64_t run_seek(struct side *side, const struct call *call)
{
    off_t offset = chosen(call) == SEEK_SET ? (off_t)call->offset : 0;
    return lseek(side->fds[call->slot], offset, chosen(call));
}

static int64_t run_ftruncate(struct side *side, const struct call *call)
{
    return ftruncate(side->fds[call->slot], (off_t)call->offset);
}

static int64_t run_truncate(struct side *side, const struct call *call)
{
    return truncate(side->name, (off_t)call->offset);
}

static int64_t run_fallocate(struct side *side, const struct call *call)
{
    return fallocate(side->fds[call->slot], chosen(call), (off_t)call->offset, call->length);
}

/* Within the file. The kernel goes by the size that it knows, so ask for it first. */
static int64_t run_copy(struct side *side, const struct call *call)
{
    struct stat stat;
    int fd = side->fds[call->slot], distance = chosen(call);
    off_t to = (off_t)call->offset, from = distance ? to + distance : 0;
    (void)fstat(fd, &stat);
    return copy_file_range(fd, &from, fd, &to, call->length, 0);
}

static int64_t run_fsync(struct side *side, const struct call *call)
{
    return chosen(call) ? fdatasync(side->fds[call->slot]) : fsync(side->fds[call->slot]);
}

/* ---- mappings ---- */

static sigjmp_buf behind_end;

static void on_sigbus(int signo)
{
    siglongjmp(behind_end, signo);
}

void calls_init(void)
{
    struct sigaction action = {.sa_handler = on_sigbus, .sa_flags = SA_NODEFER};
    sigaction(SIGBUS, &action, NULL);
}

static int64_t run_unmap(struct side *side, const struct call *call)
{
    struct mapping *mapping = &side->mappings[call->slot];
    int result = munmap(mapping->at, MAPPING_BYTES);
    close(mapping->fd);
    mapping->at = NULL;
    return result;
}

static int64_t run_map(struct side *side, const struct call *call)
{
    if (side->mappings[call->slot].at)
        (void)run_unmap(side, call);
    int fd = side->fds[call->slot];
    bool writable = (fcntl(fd, F_GETFL) & O_ACCMODE) == O_RDWR;
    int access = PROT_READ | (writable ? PROT_WRITE : 0);
    void *at = mmap(NULL, MAPPING_BYTES, access, MAP_SHARED, fd, 0);
    if (at == MAP_FAILED)
        return -1;
    side->mappings[call->slot] = (struct mapping){.at = at, .fd = dup(fd), .writable = writable};
    return 0;
}

/* The kernel learns a new size when a program asks for it, not when it touches a page. */
static void ask_size(const struct side *side, const struct mapping *mapping)
{
    struct stat stat;
    if (!side->blind)
        (void)fstat(mapping->fd, &stat);
}

static int64_t run_load(struct side *side, const struct call *call)
{
    ask_size(side, &side->mappings[call->slot]);
    if (sigsetjmp(behind_end, 0)) {
        errno = EFAULT;
        return -1;
    }
    memcpy(side->data, side->mappings[call->slot].at + call->offset, call->length);
    return got(side, call->length);
}

static int64_t run_store(struct side *side, const struct call *call)
{
    const struct mapping *mapping = &side->mappings[call->slot];
    const void *data = stamped(side, call);
    if (!mapping->writable || call->length == 0)
        return 0;
    ask_size(side, mapping);
    if (sigsetjmp(behind_end, 0)) {
        errno = EFAULT;
        return -1;
    }
    memcpy(mapping->at + call->offset, data, call->length);
    return side->sync ? msync(mapping->at, MAPPING_BYTES, MS_SYNC) : 0;
}

/* ---- names ---- */

static int64_t run_mkdir(struct side *side, const struct call *call)
{
    return mkdir(side->other, 0755);
}

static int64_t run_rmdir(struct side *side, const struct call *call)
{
    return rmdir(side->name);
}

static int64_t run_unlink(struct side *side, const struct call *call)
{
    return unlink(side->name);
}

static int64_t run_rename(struct side *side, const struct call *call)
{
    return renameat2(AT_FDCWD, side->name, AT_FDCWD, side->other, (unsigned)chosen(call));
}

static int64_t run_link(struct side *side, const struct call *call)
{
    return link(side->name, side->other);
}

static int64_t run_symlink(struct side *side, const struct call *call)
{
    return symlink(call->name, side->other);
}

static int64_t run_readlink(struct side *side, const struct call *call)
{
    return got(side, readlink(side->name, (char *)side->data, DATA_BYTES));
}

/* All names in order, each on a line. */
static int64_t run_list(struct side *side, const struct call *call)
{
    struct dirent **entries;
    int count = scandir(side->name, &entries, NULL, alphasort);
    if (count < 0)
        return -1;
    char *end = (char *)side->data;
    for (int i = 0; i < count; i++) {
        end = stpcpy(stpcpy(end, entries[i]->d_name), "\n");
        free(entries[i]);
    }
    free(entries);
    got(side, end - (char *)side->data);
    return count;
}

/* ---- attributes ---- */

static int64_t run_fstat(struct side *side, const struct call *call)
{
    side->has_stat = fstat(side->fds[call->slot], &side->stat) == 0;
    return side->has_stat ? 0 : -1;
}

static int64_t run_stat(struct side *side, const struct call *call)
{
    side->has_stat = fstatat(AT_FDCWD, side->name, &side->stat, chosen(call)) == 0;
    return side->has_stat ? 0 : -1;
}

static int64_t run_chmod(struct side *side, const struct call *call)
{
    return chmod(side->name, (call->number & 0777) | 0700);
}

static int64_t run_fchmod(struct side *side, const struct call *call)
{
    return fchmod(side->fds[call->slot], (call->number & 0777) | 0700);
}

/* Times long past: so a later change shows, and so does its absence. */
static int64_t run_utimens(struct side *side, const struct call *call)
{
    struct timespec time = {.tv_sec = 1000000000 + call->number, .tv_nsec = call->number};
    return utimensat(AT_FDCWD, side->name, (struct timespec[]){time, time}, chosen(call));
}

static const char *xattr_name(const struct call *call)
{
    static const char *const names[] = {"user.a", "user.b", "user.c"};
    return names[call->slot % ARRAY_COUNT(names)];
}

static int64_t run_setxattr(struct side *side, const struct call *call)
{
    return setxattr(side->name, xattr_name(call), stamped(side, call), call->length % 300,
                    chosen(call));
}

static int64_t run_getxattr(struct side *side, const struct call *call)
{
    return got(side, getxattr(side->name, xattr_name(call), side->data, DATA_BYTES));
}

static int64_t run_removexattr(struct side *side, const struct call *call)
{
    return removexattr(side->name, xattr_name(call));
}

/* Which of our names there are, as bits: their order is free, and others may have added some. */
static int64_t run_listxattr(struct side *side, const struct call *call)
{
    char *names = (char *)side->data;
    ssize_t bytes = listxattr(side->name, names, DATA_BYTES);
    int64_t found = 0;
    for (char *name = names; name < names + bytes; name += strlen(name) + 1) {
        if (strncmp(name, "user.", 5) == 0)
            found += 1 << (name[5] - 'a');
    }
    return bytes < 0 ? -1 : found;
}

/* ---- locks ---- */

/* The slot's descriptor, or -1 for a directory. Linux tells FUSE of no lock on a directory. */
static int lockable(const struct side *side, const struct call *call)
{
    struct statx known; /* the mount is not asked */
    int fd = side->fds[call->slot];
    int result = statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_TYPE, &known);
    return result == 0 && S_ISDIR(known.stx_mode) ? -1 : fd;
}

/* A change of kind may lose the lock on the way, so the old one is given back first. */
static int64_t run_flock(struct side *side, const struct call *call)
{
    int fd = lockable(side, call);
    int result = flock(fd, LOCK_UN);
    return chosen(call) == LOCK_UN ? result : flock(fd, chosen(call) | LOCK_NB);
}

static struct flock lock_of(const struct call *call)
{
    return (struct flock){.l_type = (short)chosen(call),
                          .l_whence = SEEK_SET,
                          .l_start = (off_t)call->offset,
                          .l_len = call->length};
}

static int64_t run_lock(struct side *side, const struct call *call)
{
    struct flock lock = lock_of(call);
    int result = fcntl(lockable(side, call), F_SETLK, &lock);
    if (result < 0 && errno == EACCES) /* POSIX leaves the choice */
        errno = EAGAIN;
    return result;
}

/* Whether somebody is in the way; it is not said who of several. */
static int64_t run_getlock(struct side *side, const struct call *call)
{
    struct flock lock = lock_of(call);
    int result = fcntl(lockable(side, call), F_GETLK, &lock);
    return result < 0 ? -1 : lock.l_type != F_UNLCK;
}

/* ---- the table ---- */

#define CHOICE(value, feature) {value, #value, FEATURE_##feature}
#define LAST                   {0, NULL, FEATURE_DATA}

static const struct choice opens[] = {
    CHOICE(O_RDONLY, DATA),
    CHOICE(O_WRONLY, DATA),
    CHOICE(O_RDWR, DATA),
    CHOICE(O_RDWR | O_CREAT, DATA),
    CHOICE(O_RDWR | O_CREAT, DATA),
    CHOICE(O_RDWR | O_CREAT | O_EXCL, DATA),
    CHOICE(O_WRONLY | O_CREAT | O_TRUNC, DATA),
    CHOICE(O_RDWR | O_TRUNC, DATA),
    CHOICE(O_RDWR | O_NOFOLLOW, DATA),
    CHOICE(O_RDONLY | O_DIRECTORY, DATA),
    CHOICE(O_RDWR | O_APPEND, APPEND),
    CHOICE(O_WRONLY | O_APPEND | O_CREAT, APPEND),
    CHOICE(O_RDWR | O_DIRECT, DIRECT),
    CHOICE(O_WRONLY | O_DIRECT, DIRECT),
    CHOICE(O_PATH, PATHS),
    CHOICE(O_PATH | O_NOFOLLOW, PATHS),
    LAST,
};
static const struct choice reopens[] = {CHOICE(O_RDONLY, PATHS), CHOICE(O_RDWR, PATHS),
                                        CHOICE(O_RDWR | O_TRUNC, PATHS), CHOICE(O_PATH, PATHS),
                                        LAST};
static const struct choice seeks[] = {CHOICE(SEEK_SET, DATA), CHOICE(SEEK_CUR, DATA),
                                      CHOICE(SEEK_END, DATA), LAST};
static const struct choice allocations[] = {
    CHOICE(0, HOLES),
    CHOICE(FALLOC_FL_KEEP_SIZE, RESERVE),
    CHOICE(FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, HOLES),
    CHOICE(FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, HOLES),
    LAST,
};
static const struct choice copies[] = {{0, "from the start", FEATURE_COPIES},
                                       {64 * KIB, "from 64 KiB behind", FEATURE_COPIES},
                                       {70001, "from 70001 bytes behind", FEATURE_COPIES},
                                       LAST};
static const struct choice syncs[] = {{0, "all", FEATURE_DATA}, {1, "data", FEATURE_DATA}, LAST};
static const struct choice renames[] = {CHOICE(0, NAMES), CHOICE(0, NAMES),
                                        CHOICE(RENAME_NOREPLACE, NAMES),
                                        CHOICE(RENAME_EXCHANGE, NAMES), LAST};
static const struct choice follows[] = {CHOICE(0, STATS), CHOICE(AT_SYMLINK_NOFOLLOW, STATS), LAST};
static const struct choice sets[] = {CHOICE(0, XATTRS), CHOICE(XATTR_CREATE, XATTRS),
                                     CHOICE(XATTR_REPLACE, XATTRS), LAST};
static const struct choice flocks[] = {CHOICE(LOCK_SH, LOCKS), CHOICE(LOCK_EX, LOCKS),
                                       CHOICE(LOCK_UN, LOCKS), LAST};
static const struct choice locks[] = {CHOICE(F_RDLCK, LOCKS), CHOICE(F_WRLCK, LOCKS),
                                      CHOICE(F_UNLCK, LOCKS), LAST};

enum {
    NAME = TAKES_NAME,
    FILE_NAME = TAKES_NAME | TAKES_FILE,
    DIRECTORY = TAKES_NAME | TAKES_DIRECTORY,
    FREE = TAKES_FREE,
    FD = TAKES_FD,
    RANGE = TAKES_OFFSET | TAKES_LENGTH,
    LENGTH = TAKES_LENGTH,
    PLACE = TAKES_FD | TAKES_PLACE,
    MAPPING = TAKES_MAPPING,
    SLOT = TAKES_SLOT,
};

const struct operation operations[] = {
    {"open", 12, FEATURE_DATA, FILE_NAME | SLOT, run_open, opens},
    {"reopen", 10, FEATURE_PATHS, FD, run_reopen, reopens},
    {"close", 3, FEATURE_DATA, FD, run_close, NULL},
    {"pread", 15, FEATURE_DATA, FD | RANGE, run_pread, NULL},
    {"pwrite", 15, FEATURE_DATA, FD | RANGE, run_pwrite, NULL},
    {"read", 5, FEATURE_DATA, PLACE | LENGTH, run_read, NULL},
    {"write", 8, FEATURE_DATA, PLACE | LENGTH, run_write, NULL},
    {"lseek", 3, FEATURE_DATA, PLACE | TAKES_OFFSET, run_seek, seeks},
    {"ftruncate", 3, FEATURE_DATA, FD | TAKES_OFFSET, run_ftruncate, NULL},
    {"truncate", 3, FEATURE_DATA, FILE_NAME | TAKES_OFFSET, run_truncate, NULL},
    {"fallocate", 4, FEATURE_HOLES, FD | RANGE, run_fallocate, allocations},
    {"copy_file_range", 5, FEATURE_COPIES, FD | RANGE, run_copy, copies},
    {"fsync", 1, FEATURE_DATA, FD, run_fsync, syncs},
    {"mmap", 2, FEATURE_MAPS, FD, run_map, NULL},
    {"munmap", 1, FEATURE_MAPS, MAPPING, run_unmap, NULL},
    {"load", 12, FEATURE_MAPS, MAPPING | RANGE, run_load, NULL},
    {"store", 8, FEATURE_MAPS, MAPPING | RANGE, run_store, NULL},
    {"mkdir", 6, FEATURE_NAMES, FREE, run_mkdir, NULL},
    {"rmdir", 4, FEATURE_NAMES, DIRECTORY, run_rmdir, NULL},
    {"unlink", 6, FEATURE_NAMES, NAME, run_unlink, NULL},
    {"rename", 10, FEATURE_NAMES, NAME | FREE, run_rename, renames},
    {"link", 4, FEATURE_LINKS, NAME | FREE, run_link, NULL},
    {"symlink", 3, FEATURE_LINKS, NAME | FREE, run_symlink, NULL},
    {"readlink", 3, FEATURE_LINKS, NAME, run_readlink, NULL},
    {"readdir", 8, FEATURE_LISTS, DIRECTORY, run_list, NULL},
    {"fstat", 8, FEATURE_STATS, FD, run_fstat, NULL},
    {"stat", 12, FEATURE_STATS, NAME, run_stat, follows},
    {"chmod", 2, FEATURE_STATS, NAME, run_chmod, NULL},
    {"fchmod", 1, FEATURE_STATS, FD, run_fchmod, NULL},
    {"utimens", 4, FEATURE_TIMES, NAME, run_utimens, follows},
    {"setxattr", 3, FEATURE_XATTRS, NAME | SLOT | LENGTH, run_setxattr, sets},
    {"getxattr", 4, FEATURE_XATTRS, NAME | SLOT, run_getxattr, NULL},
    {"removexattr", 1, FEATURE_XATTRS, NAME | SLOT, run_removexattr, NULL},
    {"listxattr", 2, FEATURE_XATTRS, NAME, run_listxattr, NULL},
    {"flock", 6, FEATURE_LOCKS, FD, run_flock, flocks},
    {"fcntl", 8, FEATURE_LOCKS, FD | RANGE, run_lock, locks},
    {"getlk", 4, FEATURE_LOCKS, FD | RANGE, run_getlock, locks},
};
const uint32_t operations_count = ARRAY_COUNT(operations);

void call_text(const struct call *call, char *text, size_t room)
{
    const struct operation *op = &operations[call->kind];
    FILE *out = fmemopen(text, room, "w");
    fputs(op->name, out);
    if (op->takes & TAKES_NAME)
        fprintf(out, " %s", call->name);
    if (op->takes & TAKES_FREE)
        fprintf(out, " %s", call->other);
    if (op->choices)
        fprintf(out, " (%s)", op->choices[call->choice].text);
    if (op->takes & (TAKES_FD | TAKES_MAPPING | TAKES_SLOT))
        fprintf(out, " slot %u", call->slot);
    if (op->takes & TAKES_OFFSET)
        fprintf(out, " offset %llu", (unsigned long long)call->offset);
    if (op->takes & TAKES_LENGTH)
        fprintf(out, " length %u", call->length);
    fclose(out);
}

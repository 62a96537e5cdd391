/* SPDX-License-Identifier: MIT */
/* The directory that -o cache_dir names (ADR-0057).
 *
 * Problem. The keeper's memory has what programs were told is written, and servers have not got.
 * It goes with the keeper: when both processes are killed, or the mount ends without servers.
 *
 * Way. With a cache_dir, the client's kept memory (client/kept.h) is a mapped file. The next mount
 * finds it, and continues that session as a next daemon would. So late bytes follow the rules
 * of client/ship.c.
 *
 *     data   chunks of files (client/cache.c)
 *     kept   a head, and struct client_kept:
 *            empty --mount--> in use --the mount ends with all sent--> empty
 *                               |  ^--next mount-- sealed <--it ends with something unsent
 *                               `--killed: the next mount goes on, if the machine has stayed up
 *
 * Invariants.
 * D1. The directory is the user's own, and closed to others. Files are opened relative to it.
 * D2. The keeper locks the directory, so it is one mount's. The daemon locks `kept`, since it may
 *     outlive its keeper for a moment, and a keeper of an older version passes on no lock.
 * D3. The kernel writes a mapped file back in any order. So a file that is in use counts only in
 *     the same boot. A sealed one was flushed and has a checksum. It is unsealed on the disk before
 *     it is changed.
 * D4. The file has its room before it is mapped, but for locks. If there is none, the keeper's
 *     memory serves.
 * D5. If a store into the file fails (SIGBUS), the daemon copies it to the keeper's memory and
 *     ends, and the next one goes on there. That memory names a session only if it is the one that
 *     counts, so the session is copied last.
 * D6. The keeper holds the directory and `kept` open. So the next daemon finds what is not sent,
 *     also if they were moved or removed. If the directory has been opened to others, it caches no
 *     data there.
 *
 * Limits. The machine dies: what was not fsynced is lost, as without a cache_dir. A daemon that
 * cannot read the file back ends the mount. A disk that hangs holds up the daemon's stores. */
#include "cmd/mount_cache.h"

#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/log.h"
#include "cmd/mount_point.h"
#include "cmd/process.h"
#include "cmd/report.h"
#include "env/linux.h"
#include "env/small_file.h"
#include "format/disk_cache.h"
#include "front/fuse/keep.h"

enum { LOCK_WAIT_MS = 6000, LOCK_PAUSE_US = 10000 }; /* a mount that ends takes less */
enum { HEAD_BYTES = 64 << 10 };                      /* a page, on any machine */
#define FILE_BYTES ((off_t)(HEAD_BYTES + sizeof(struct client_kept)))
/* The rows for locks are most of it, and few are ever used. */
#define LOCKERS_AT  offsetof(struct client_kept, lockers)
#define LOCKERS_END (offsetof(struct client_kept, lists) + KEPT_LISTS * sizeof(struct kept_list))

static struct {
    const char *path;
    int dir;
    int file;
    struct client_kept *mapped; /* NULL: the keeper's memory serves */
    struct client_kept *keepers;
} cache;

/* ---- the directory --------------------------------------------------------------------------- */

/* D1 */
static bool is_closed(int dir)
{
    struct stat status;
    return fstat(dir, &status) == 0 && linux_file_is_own(&status, 077);
}

static const char *dir_open(const char *path, int *ret_dir)
{
    const int dir = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir < 0)
        return report_text("cache_dir %s: %s", path, strerror(errno));
    if (!is_closed(dir))
        return report_text("cache_dir %s must be yours, and closed to others (chmod 700)", path);
    *ret_dir = dir;
    return NULL;
}

static int file_open(int dir, const char *name)
{
    if (!is_closed(dir)) {
        errno = EACCES;
        return -1;
    }
    return openat(dir, name, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
}

static const char *lock(int fd, const char *path)
{
    const uint64_t until_ms = process_now_ms() + LOCK_WAIT_MS;
    while (flock(fd, LOCK_EX | LOCK_NB) < 0) {
        if (errno != EWOULDBLOCK)
            return report_text("cache_dir %s cannot be locked: %s", path, strerror(errno));
        if (process_now_ms() >= until_ms)
            return report_text("another mount uses cache_dir %s", path);
        usleep(LOCK_PAUSE_US);
    }
    return NULL;
}

const char *mount_cache_claim(const char *path, const char *mountpoint,
                              struct mount_cache_fds *ret_fds)
{
    if (mkdir(path, 0700) < 0 && errno != EEXIST)
        return report_text("cache_dir %s cannot be made: %s", path, strerror(errno));
    if (mount_would_hide(mountpoint, path))
        return report_text("cache_dir %s would be hidden by the mount", path);
    const char *why = dir_open(path, &ret_fds->dir);
    if (!why)
        why = lock(ret_fds->dir, path); /* D2 */
    if (!why)
        ret_fds->kept = file_open(ret_fds->dir, "kept"); /* else the daemon says why */
    return why;
}

static void warn(const char *name, int error, const char *effect)
{
    log_warn("mount-cache", "path=%s/%s error=%s effect=\"%s\"", cache.path, name,
             error_name(error), effect);
}

struct disk *mount_cache_disk(uint64_t bytes)
{
    struct disk *disk = NULL;
    bytes = round_down(bytes, (uint64_t)CACHE_SEGMENT_BYTES);
    const int fd = file_open(cache.dir, "data");
    int result = fd < 0 || ftruncate(fd, (off_t)bytes) < 0 ? -errno : 0;
    if (result == 0)
        result = disk_open_part(report_text("/proc/self/fd/%d", fd), 0, bytes, 0, &disk);
    if (result < 0)
        warn("data", result, "files are read from the servers");
    return disk;
}

/* ---- the kept memory ------------------------------------------------------------------------- */

static struct disk_cache_kept head_now(void)
{
    struct disk_cache_kept head = {.layout = keep_layout()};
    small_file_read("/proc/sys/kernel/random/boot_id", head.boot, sizeof head.boot);
    return head;
}

size_t mount_cache_kept_at(struct mount_cache_fds fds)
{
    struct disk_cache_kept head;
    const bool has_head = fds.kept >= 0 && pread(fds.kept, &head, sizeof head, 0) == sizeof head;
    return has_head && head.layout == keep_layout() ? HEAD_BYTES : 0;
}

static int head_write(const struct disk_cache_kept *head)
{
    return pwrite(cache.file, head, sizeof *head, 0) < 0 || fdatasync(cache.file) < 0 ? -errno : 0;
}

static uint64_t kept_sum(const struct client_kept *kept)
{
    const size_t lockers = MIN(kept->lockers_top, (uint32_t)KEPT_LOCKERS) * sizeof kept->lockers[0];
    const size_t lists = MIN(kept->lists_top, (uint32_t)KEPT_LISTS) * sizeof kept->lists[0];
    const uint64_t before =
        hash_bytes(kept->lists, lists, hash_bytes(kept, LOCKERS_AT + lockers, keep_layout()));
    return hash_bytes((const uint8_t *)kept + LOCKERS_END, sizeof *kept - LOCKERS_END, before) | 1;
}

/* D5. Holes are zeroes, as the keeper's memory is, and may not be readable any more. */
static void rescue(int signo, siginfo_t *info, void *context)
{
    const uint8_t *from = (const uint8_t *)cache.mapped;
    const off_t first = HEAD_BYTES + sizeof cache.mapped->secret;
    static_assert(offsetof(struct client_kept, secret) == 0, "it is copied last");
    if ((uintptr_t)info->si_addr - (uintptr_t)from >= sizeof *cache.mapped)
        return; /* it comes again, and ends the process */
    for (off_t at = first, end; at < FILE_BYTES; at = end) {
        const off_t data = lseek(cache.file, at, SEEK_DATA);
        if (data < 0 && errno == ENXIO && lseek(cache.file, 0, SEEK_END) == FILE_BYTES)
            break;
        at = MAX(at, data);
        end = lseek(cache.file, at, SEEK_HOLE);
        end = end > at ? MIN(end, FILE_BYTES) : FILE_BYTES;
        memcpy((uint8_t *)cache.keepers + at - HEAD_BYTES, from + at - HEAD_BYTES,
               (size_t)(end - at));
    }
    __atomic_store_n(&cache.keepers->secret, cache.mapped->secret, __ATOMIC_RELEASE);
    (void)!ftruncate(cache.file, 0);
    _exit(EX_TEMPFAIL);
}

static int map(void)
{
    struct stat status;
    if (fstat(cache.file, &status) < 0)
        return -errno;
    if (status.st_size != FILE_BYTES)
        return -ERR_CORRUPT_DISK;
    void *memory = mmap(NULL, sizeof *cache.mapped, PROT_READ | PROT_WRITE, MAP_SHARED, cache.file,
                        HEAD_BYTES);
    if (memory == MAP_FAILED)
        return -errno;
    (void)madvise(memory, sizeof *cache.mapped, MADV_RANDOM); /* most of it is never used */
    cache.mapped = memory;
    return 0;
}

static void unmap(void)
{
    if (cache.mapped)
        munmap(cache.mapped, sizeof *cache.mapped);
    cache.mapped = NULL;
}

/* Map what the last mount has left, if there is something to send (D3). Else nothing is mapped.
 * -ERR_WRONG_VERSION, or errors of the disk. */
static int find_left(void)
{
    const struct disk_cache_kept now = head_now();
    struct disk_cache_kept head = {0};
    if (pread(cache.file, &head, sizeof head, 0) < 0)
        return -errno;
    if (head.layout == 0)
        return 0;
    if (!head.sum && (!now.boot[0] || memcmp(head.boot, now.boot, sizeof now.boot) != 0)) {
        log_info("mount-cache-old", "path=%s why=\"the machine went down while it was mounted\"",
                 cache.path);
        return 0;
    }
    if (head.layout != now.layout)
        return -ERR_WRONG_VERSION;
    int result = map();
    if (result == 0 && head.sum && head.sum != kept_sum(cache.mapped))
        result = -ERR_CORRUPT_DISK;
    if (result == 0 && kept_has_unsent(cache.mapped)) {
        result = head_write(&now);
        if (result == 0) {
            kept_inherit(cache.mapped);
            log_info("mount-cache-left", "path=%s effect=\"the last mount's writes are sent\"",
                     cache.path);
            return 0;
        }
    }
    unmap();
    return result;
}

/* A daemon that has failed may have left a checksum, which will not stay true. */
static int resume(void)
{
    const struct disk_cache_kept now = head_now();
    struct disk_cache_kept head = {0};
    const bool summed = pread(cache.file, &head, sizeof head, 0) > 0 && head.sum;
    const int result = summed ? head_write(&now) : 0;
    return result < 0 ? result : map();
}

/* D4 */
static int begin_anew(void)
{
    const struct disk_cache_kept head = head_now();
    const off_t rest = HEAD_BYTES + LOCKERS_END;
    int result = ftruncate(cache.file, 0) < 0 ? -errno : 0;
    if (result == 0)
        result = -posix_fallocate(cache.file, 0, HEAD_BYTES + LOCKERS_AT);
    if (result == 0)
        result = -posix_fallocate(cache.file, rest, FILE_BYTES - rest);
    if (result == 0)
        result = head_write(&head);
    if (result == 0)
        result = map();
    if (result < 0)
        (void)!ftruncate(cache.file, 0);
    return result;
}

static const char *kept_open(int held, bool resumes)
{
    cache.file = held >= 0 ? held : file_open(cache.dir, "kept");
    int result = cache.file < 0 ? -errno : 0;
    const char *why = result == 0 ? lock(cache.file, cache.path) : NULL;
    if (why)
        return why;
    if (result == 0)
        result = resumes ? resume() : find_left();
    if (result < 0 && (resumes || cache.file >= 0))
        return report_text(
            "%s/kept may hold writes that were not sent: %s; removing it loses them", cache.path,
            result == -ERR_WRONG_VERSION ? "another version has left it, so mount once with that"
                                         : error_text(result));
    if (result == 0 && !cache.mapped)
        result = begin_anew();
    if (result < 0)
        warn("kept", result, "writes that are not sent end with the mount");
    return NULL;
}

const char *mount_cache_open(const char *path, struct mount_cache_fds fds, bool resumes,
                             struct client_kept **kept)
{
    const bool in_keeper = resumes && (*kept)->secret != 0; /* D5 */
    cache.path = path;
    cache.dir = fds.dir; /* D6 */
    cache.keepers = *kept;
    const char *why = fds.dir >= 0 ? NULL : dir_open(path, &cache.dir);
    if (in_keeper) {
        warn("kept", -EIO, "writes that are not sent end with the mount");
        return NULL;
    }
    if (!why)
        why = kept_open(fds.kept, resumes);
    if (why || !cache.mapped)
        return why;
    /* So that no page has to be read back from a disk that fails. Users may lack the right. */
    (void)mlock2(cache.mapped, sizeof *cache.mapped, MLOCK_ONFAULT);
    const struct sigaction action = {.sa_sigaction = rescue,
                                     .sa_flags = (int)(SA_SIGINFO | SA_RESETHAND)};
    sigaction(SIGBUS, &action, NULL);
    cache.mapped->life++;
    *kept = cache.mapped;
    return NULL;
}

bool mount_cache_keeps(void)
{
    return cache.mapped != NULL;
}

void mount_cache_close(bool may_go_on)
{
    if (!cache.mapped)
        return;
    signal(SIGBUS, SIG_DFL);
    if (!kept_has_unsent(cache.mapped)) {
        if (!may_go_on)
            (void)!ftruncate(cache.file, 0); /* else the next mount finds nothing to send */
        return;
    }
    struct disk_cache_kept head = head_now();
    (void)munlock(cache.mapped, sizeof *cache.mapped);
    (void)madvise(cache.mapped, sizeof *cache.mapped, MADV_SEQUENTIAL);
    head.sum = kept_sum(cache.mapped);
    const int result = fdatasync(cache.file) < 0 ? -errno : head_write(&head);
    if (result < 0)
        warn("kept", result, "writes that are not sent may be lost");
    else
        log_warn("mount-unsent", "path=%s effect=\"the next mount with this cache_dir sends them\"",
                 cache.path);
}

/* SPDX-License-Identifier: MIT */
/* stat(2) of what is asked for again and again.
 *
 * A row counts the calls for one path. After HOT_CALLS the daemon is asked to watch it
 * (front/fuse/share.c), and the kernel's answer is kept if it is the same as the daemon's. So
 * owners and devices have the numbers that this process is to see.
 *
 * The daemon walks from the first directory of the path that is on the mount. Nobody tells us of
 * changes above that. So no symbolic link may be there, and none is followed below. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>

#include "preload/preload.h"

enum { ROWS = 1024, HOT_CALLS = 128, FOREIGN = 16 };

struct key {
    uint64_t hash;
    uint32_t epoch;
    uint32_t generation; /* of dir, if the path begins there */
    int dir;
    uint32_t bytes;
};

struct answer {
    struct key key;
    const struct share_board *board;
    uint64_t until_ns;
    uint32_t mark_count;
    struct share_mark marks[SHARE_MARKS_MAX];
    struct stat stat;
    char path[SHARE_PATH_MAX];
};

static struct row {
    atomic_uint version; /* odd while the answer changes */
    atomic_uint calls;
    atomic_ulong counted; /* whose hash these are */
    struct answer answer;
} rows[ROWS];
static atomic_ulong foreign[FOREIGN]; /* devices of other file systems */

/* False: such a call is never kept. */
static bool make_key(int dir, const char *path, int flags, struct key *key)
{
    const size_t bytes = strnlen(path, SHARE_PATH_MAX);
    if (bytes == SHARE_PATH_MAX || (bytes == 0 && !(flags & AT_EMPTY_PATH)) ||
        (flags & ~(AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT)))
        return false;
    *key = (struct key){.epoch = preload.epoch, .dir = path[0] == '/' ? AT_FDCWD : dir};
    key->bytes = (uint32_t)bytes;
    key->generation = key->dir == AT_FDCWD ? 1 : file_generation(dir);
    key->hash = (uint64_t)key->dir;
    for (size_t at = 0; at < bytes; at += 8) {
        uint64_t word = 0;
        if (bytes - at >= 8)
            memcpy(&word, path + at, 8);
        for (size_t i = at; bytes - at < 8 && i < bytes; i++)
            word = word << 8 | (uint8_t)path[i];
        key->hash = (key->hash ^ key->hash >> 29 ^ word) * 0x9e3779b97f4a7c15ull;
    }
    return key->generation != 0 && (path[0] == '/' || dir != AT_FDCWD || !preload.walks_unseen);
}

static bool is_kept(const struct row *row, const struct key *key, const char *path,
                    struct stat *ret_stat)
{
    const struct answer *answer = &row->answer;
    const unsigned version = atomic_load_explicit(&row->version, memory_order_acquire);
    const struct share_board *board = __atomic_load_n(&answer->board, __ATOMIC_RELAXED);
    if (version % 2 != 0 || !board || memcmp(&answer->key, key, sizeof *key) != 0 ||
        memcmp(answer->path, path, key->bytes) != 0 || preload_now_ns() >= answer->until_ns ||
        !board_lives(board))
        return false;
    for (uint32_t i = 0; i < MIN(answer->mark_count, (uint32_t)SHARE_MARKS_MAX); i++) {
        const struct share_mark mark = answer->marks[i];
        if (__atomic_load_n(&board->words[mark.index % SHARE_WORDS], __ATOMIC_ACQUIRE) != mark.word)
            return false;
    }
    const struct stat stat = answer->stat;
    atomic_thread_fence(memory_order_acquire);
    if (atomic_load_explicit(&row->version, memory_order_relaxed) != version)
        return false;
    *ret_stat = stat;
    return true;
}

/* ---- a new watch ----------------------------------------------------------------------------- */

static long look(int dir, const char *path, struct stat *ret_stat, int flags)
{
    return preload_call(SYS_newfstatat, dir, (long)path, (long)ret_stat, flags);
}

/* The first directory of the path on that device, or an error. *ret_rest: the path from there. */
static long open_base(int dir, const char *path, dev_t device, const char **ret_rest)
{
    char base[SHARE_PATH_MAX + 1] = "";
    for (size_t at = 0;;) {
        struct stat stat;
        const char *name = at > 0 ? base : path[0] == '/' ? "/" : ".";
        if (look(dir, name, &stat, AT_SYMLINK_NOFOLLOW) < 0 || !S_ISDIR(stat.st_mode))
            return -ENOTDIR;
        *ret_rest = path + at;
        if (stat.st_dev == device)
            return preload_call(SYS_openat, dir, (long)name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        at += strspn(path + at, "/");
        if (path[at] == 0)
            return -ENOENT;
        at += strcspn(path + at, "/");
        memcpy(base, path, at);
    }
}

static bool is_same(const struct share_watch *watch, const struct stat *stat)
{
    const struct timespec times[] = {stat->st_atim, stat->st_mtim, stat->st_ctim};
    for (uint32_t i = 0; i < ARRAY_COUNT(times); i++) {
        if (times[i].tv_sec != watch->seconds[i] || times[i].tv_nsec != watch->nanoseconds[i])
            return false;
    }
    return watch->ino == stat->st_ino && watch->size == (uint64_t)stat->st_size &&
           watch->blocks == (uint64_t)stat->st_blocks && watch->mode == stat->st_mode &&
           watch->nlink == stat->st_nlink && !S_ISLNK(stat->st_mode) &&
           watch->mark_count <= SHARE_MARKS_MAX;
}

static void keep(struct row *row, const struct answer *answer)
{
    unsigned version = row->version;
    if (version % 2 != 0 || !atomic_compare_exchange_strong(&row->version, &version, version + 1))
        return;
    row->answer = *answer;
    row->version = version + 2;
}

/* An ioctl on anything but a file or a directory would reach a driver. */
static void watch_path(struct row *row, const struct key *key, const char *path,
                       const struct stat *seen)
{
    struct share_watch watch = {.magic = SHARE_MAGIC};
    struct answer answer = {.key = *key};
    atomic_ulong *known = &foreign[minor(seen->st_dev) % FOREIGN];
    const bool is_open = key->bytes == 0 && key->dir != AT_FDCWD;
    const char *rest = "";
    if (major(seen->st_dev) != 0 || *known == seen->st_dev || !preload_may_attach() ||
        (is_open && !S_ISREG(seen->st_mode) && !S_ISDIR(seen->st_mode)))
        return;
    const long fd = is_open ? key->dir : open_base(key->dir, path, seen->st_dev, &rest);
    if (fd < 0)
        return;
    memcpy(watch.path, rest, strlen(rest));
    const long result = preload_call(SYS_ioctl, fd, SHARE_WATCH, (long)&watch);
    if (result == 0 && watch.magic == ~SHARE_MAGIC)
        answer.board = board_get(watch.board, (int)fd);
    if (!is_open)
        (void)preload_call(SYS_close, fd);
    if (!answer.board && result != -ESTALE && result != -EBADF)
        *known = seen->st_dev;
    if (!answer.board ||
        look(key->dir, path, &answer.stat, AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW) < 0 ||
        answer.stat.st_dev != seen->st_dev || !is_same(&watch, &answer.stat))
        return;
    answer.until_ns = watch.until_ns;
    answer.mark_count = watch.mark_count;
    memcpy(answer.marks, watch.marks, sizeof answer.marks);
    memcpy(answer.path, path, key->bytes);
    keep(row, &answer);
}

static bool is_hot(struct row *row, uint64_t hash)
{
    const bool is_same_path = atomic_load_explicit(&row->counted, memory_order_relaxed) == hash;
    const unsigned calls =
        is_same_path ? atomic_load_explicit(&row->calls, memory_order_relaxed) + 1 : 1;
    atomic_store_explicit(&row->counted, hash, memory_order_relaxed);
    atomic_store_explicit(&row->calls, calls % HOT_CALLS, memory_order_relaxed);
    return calls == HOT_CALLS || preload.is_eager;
}

int preload_stat(int dir, const char *path, struct stat *ret_stat, int flags)
{
    struct key key;
    const bool may_keep = preload.is_on && path && ret_stat && make_key(dir, path, flags, &key);
    struct row *row = may_keep ? &rows[(key.hash ^ key.hash >> 40) % ROWS] : NULL;
    if (row && is_kept(row, &key, path, ret_stat)) {
        preload_count(COUNT_STATS_SHARED);
        return 0;
    }
    const long result = look(dir, path, ret_stat, flags);
    preload_count(COUNT_STATS_KERNEL);
    if (result < 0)
        errno = (int)-result;
    else if (row && is_hot(row, key.hash ^ key.generation))
        watch_path(row, &key, path, ret_stat);
    return result < 0 ? -1 : 0;
}

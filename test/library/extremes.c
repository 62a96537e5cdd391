/* SPDX-License-Identifier: MIT */
/* No argument of a program may reach an assertion, here or in a server. Threads make random calls
 * with numbers from the edges, on a few names and descriptors that all of them share. */
#include "check.h"

#include <limits.h>
#include <stdatomic.h>

enum { THREADS = 3, CALLS = 1500, FDS = 4, ROOM = CFS_IO_MAX + 2, ENTRIES = 8 };

static atomic_int fds[FDS];
static char long_name[256], long_path[4096];

struct caller {
    pthread_t thread;
    unsigned seed;
    struct cfs_ring *ring;
    alignas(8) char room[ROOM];
};

#define ANY(caller, array) ((array)[(size_t)rand_r(&(caller)->seed) % COUNT(array)])

static int64_t number(struct caller *me)
{
    static const int64_t edges[] = {0,         0,         0,          1,         4096,
                                    4 << 20,   INT32_MAX, UINT32_MAX, 1ll << 44, 1ll << 54,
                                    1ll << 62, INT64_MAX, INT64_MIN};
    static const int64_t beside[] = {0, 0, -1, 1, -4096};
    return (int64_t)((uint64_t)ANY(me, edges) + (uint64_t)ANY(me, beside));
}

/* The memory that a program names must be there. */
static size_t length(struct caller *me)
{
    static const size_t lengths[] = {0, 1, 2, 255, 4095, 4096, 4097, 65536, 65537, ROOM};
    return ANY(me, lengths);
}

static int small(struct caller *me)
{
    static const int values[] = {0, 0, 0, 1, 2, 3, 4, 16, 17, CFS_NOFOLLOW, -1, INT_MIN};
    return ANY(me, values);
}

static const char *path(struct caller *me)
{
    const char *const paths[] = {"a",    "a",     "a",       "b",       "b",       "d", "d/a",
                                 "d/..", "d/.",   "a/",      "a/b",     "/",       "",  ".",
                                 "..",   "//d//", "../../b", long_name, long_path, NULL};
    return ANY(me, paths);
}

static const char *attribute(struct caller *me)
{
    const char *const names[] = {"user.a",
                                 "user.",
                                 "",
                                 "trusted.a",
                                 "security.capability",
                                 "system.posix_acl_access",
                                 "system.posix_acl_default",
                                 long_name};
    return ANY(me, names);
}

static uint64_t open_flags(struct caller *me)
{
    static const uint64_t flags[] = {
        0,       O_RDWR,      O_RDWR | O_CREAT, O_RDWR | O_CREAT, O_WRONLY,
        O_EXCL,  O_TRUNC,     O_APPEND,         O_DIRECTORY,      O_NOFOLLOW,
        O_DSYNC, CFS_O_STALE, CFS_O_NOTIMES};
    return ANY(me, flags) | ANY(me, flags);
}

static int64_t by_ring(struct caller *me, int fd)
{
    struct cfs_completion done;
    const struct cfs_request request = {.op = (uint32_t)rand_r(&me->seed) % 10,
                                        .fd = fd,
                                        .data = me->room,
                                        .bytes = length(me),
                                        .offset = number(me),
                                        .path = path(me),
                                        .buffer = (uint32_t)rand_r(&me->seed) % 2};
    IS(cfs_ring_submit(me->ring, &request, 1), 1);
    IS(cfs_ring_reap(me->ring, &done, 1, 1, -1), 1);
    return done.result;
}

static int64_t call(struct caller *me, int which)
{
    const int fd = ANY(me, fds);
    void *room = me->room;
    struct cfs_lock lock = {small(me), small(me) == 1, number(me), number(me)};
    const struct timespec times[] = {{number(me), small(me)}, {number(me), UTIME_OMIT}};
    switch (which) {
    case 0 ... 5: {
        const int opened = cfs_open(fs, path(me), open_flags(me), (uint32_t)number(me) | 0700);
        return opened < 0 ? opened : cfs_close(fs, atomic_exchange(&ANY(me, fds), opened));
    }
    case 6:
        return cfs_pread(fs, fd, room, length(me), number(me));
    case 7:
        return cfs_pwrite(fs, fd, room, length(me), number(me));
    case 8:
        return cfs_read(fs, fd, room, length(me));
    case 9:
        return cfs_write(fs, fd, room, length(me));
    case 10:
        return cfs_lseek(fs, fd, number(me), small(me));
    case 11:
        return cfs_ftruncate(fs, fd, number(me));
    case 12:
        return cfs_fallocate(fs, fd, small(me), number(me), number(me));
    case 13:
        return cfs_copy_range(fs, fd, number(me), ANY(me, fds), number(me), (size_t)number(me));
    case 14:
        return cfs_fstat(fs, fd, room);
    case 15:
        return cfs_readdir(fs, fd, room, small(me));
    case 16:
        return cfs_setlock(fs, fd, &lock, 0);
    case 17:
        return cfs_getlock(fs, fd, &lock);
    case 18:
        return cfs_futimens(fs, fd, times);
    case 19:
        return cfs_fchown(fs, fd, (uint32_t)number(me), (uint32_t)number(me));
    case 20:
        return cfs_mkdir(fs, path(me), (uint32_t)number(me) | 0700);
    case 21:
        return cfs_rmdir(fs, path(me));
    case 22:
        return cfs_unlink(fs, path(me));
    case 23:
        return cfs_rename(fs, path(me), path(me), (unsigned)small(me));
    case 24:
        return cfs_link(fs, path(me), path(me));
    case 25:
        return cfs_symlink(fs, path(me), path(me));
    case 26:
        return cfs_readlink(fs, path(me), room, length(me));
    case 27:
        return cfs_setxattr(fs, path(me), attribute(me), room, length(me), small(me));
    case 28:
        return cfs_getxattr(fs, path(me), attribute(me), room, length(me), small(me));
    case 29:
        return cfs_listxattr(fs, path(me), room, length(me), small(me));
    case 30:
        return cfs_removexattr(fs, path(me), attribute(me), small(me));
    case 31:
        return cfs_statfs(fs, path(me), room);
    default:
        return by_ring(me, fd);
    }
}

static void *call_many(void *arg)
{
    struct caller *me = arg;
    OK(cfs_ring_new(fs, ENTRIES, 0, &me->ring));
    OK(cfs_ring_register(me->ring, me->room, ROOM, 0));
    for (int i = 0; i < CALLS; i++) {
        const int which = rand_r(&me->seed) % 35;
        const int64_t result = call(me, which);
        TRUE(result > -4096);
    }
    OK(cfs_ring_free(me->ring));
    return NULL;
}

void case_extremes(void)
{
    static struct caller callers[THREADS];
    memset(long_name, 'n', sizeof long_name - 1);
    for (size_t i = 0; i + 2 < sizeof long_path; i += 2)
        memcpy(long_path + i, i + 4 < sizeof long_path ? "./" : "a", 2);
    for (unsigned i = 0; i < THREADS; i++) {
        callers[i].seed = i;
        IS(pthread_create(&callers[i].thread, NULL, call_many, &callers[i]), 0);
    }
    for (int i = 0; i < THREADS; i++)
        IS(pthread_join(callers[i].thread, NULL), 0);
    for (int i = 0; i < FDS; i++)
        (void)cfs_close(fs, fds[i]); /* it may be closed, or tell of a write that has failed */
    put_file("after", "all is well", 0644);
}

/* SPDX-License-Identifier: MIT */
/* File locks. Their owner is the descriptor: threads have no other name that all of them share, and
 * a lock of the process would end with any close. */
#include "lib/lib_internal.h"

#include <fcntl.h>

#include "base/log.h"
#include "client/client_lock.h"
#include "lib/lanes.h"

struct lock_wait {
    struct list link;
    struct client_patience patience;
    struct timer timer;
    bool timed_out;
};

static int lock_read(const struct cfs_lock *given, int fd, struct client_lock *ret_lock)
{
    const bool flock = given->flags & CFS_LOCK_FLOCK;
    if ((given->flags & ~(uint32_t)CFS_LOCK_FLOCK) || given->offset < 0 || given->bytes < 0 ||
        (flock && (given->offset || given->bytes)) ||
        (given->type != F_RDLCK && given->type != F_WRLCK && given->type != F_UNLCK))
        return -EINVAL;
    if (given->bytes - 1 > INT64_MAX - given->offset)
        return -EOVERFLOW;
    *ret_lock = (struct client_lock){
        .owner = (uint64_t)fd,
        .pid = env_pid(),
        .flock = flock,
        .range = {.first = (uint64_t)given->offset,
                  .last = given->bytes ? (uint64_t)(given->offset + (given->bytes - 1))
                                       : RANGE_LAST_MAX,
                  .mode = given->type == F_RDLCK   ? RANGE_SHARED
                          : given->type == F_WRLCK ? RANGE_EXCLUSIVE
                                                   : RANGE_FREE},
    };
    return 0;
}

static void time_is_up(struct timer *timer)
{
    struct lock_wait *wait = container_of(timer, struct lock_wait, timer);
    wait->timed_out = true;
    client_patience_end(&wait->patience);
}

void lib_locks_interrupt(struct lib_file *file)
{
    struct lock_wait *wait;
    list_for_each (wait, &file->lock_waits, link)
        client_patience_end(&wait->patience);
}

static may_yield int lock_waiting(struct lib_file *file, const struct client_lock *lock,
                                  int64_t timeout_ms)
{
    struct lock_wait wait = {0};
    client_patience_init(&wait.patience);
    timer_init(&wait.timer, time_is_up);
    if (timeout_ms > 0)
        timer_arm(&wait.timer, env_now_ns() + (uint64_t)timeout_ms * NS_PER_MS);
    list_push_back(&file->lock_waits, &wait.link);
    int result = client_lock(file->file, lock, &wait.patience);
    list_remove(&wait.link);
    timer_cancel(&wait.timer);
    return result == -EINTR && wait.timed_out ? -EAGAIN : result;
}

static may_yield int64_t serve_setlock(struct cfs *fs, struct lib_call *call)
{
    struct client_lock lock;
    struct lib_file *file;
    int result = lock_read(call->in, call->fd, &lock);
    if (result < 0)
        return result;
    const enum lib_need need = lock.flock || lock.range.mode == RANGE_FREE ? LIB_ANY
                               : lock.range.mode == RANGE_SHARED           ? LIB_READS
                                                                           : LIB_WRITES;
    result = fs->ending ? -ENOTCONN : lib_file_get(fs, call->fd, need, &file);
    if (result < 0)
        return result;
    lib_pass_end(fs, file); /* V3 in lanes.c */
    file->flocked |= lock.flock;
    result = call->offset == 0 ? client_lock(file->file, &lock, NULL)
                               : lock_waiting(file, &lock, call->offset);
    lib_file_put(file);
    return result;
}

int cfs_setlock(struct cfs *fs, int fd, const struct cfs_lock *lock, int timeout_ms)
{
    struct lib_call call = {.serve = serve_setlock, .fd = fd, .in = lock, .offset = timeout_ms};
    return lock ? (int)lib_run(fs, &call) : -EINVAL;
}

static may_yield int64_t serve_getlock(struct cfs *fs, struct lib_call *call)
{
    struct cfs_lock *given = call->out;
    struct client_lock lock;
    struct lib_file *file;
    int result = given->type == F_UNLCK ? -EINVAL : lock_read(given, call->fd, &lock);
    if (result == 0)
        result = lib_file_get(fs, call->fd, LIB_ANY, &file);
    if (result < 0)
        return result;
    result = client_getlock(file->file, &lock);
    lib_file_put(file);
    if (result < 0)
        return result;
    const struct range_lock *range = &lock.range;
    if (range->mode == RANGE_FREE) {
        given->type = F_UNLCK;
        return 0;
    }
    given->type = range->mode == RANGE_SHARED ? F_RDLCK : F_WRLCK;
    given->offset = (int64_t)range->first;
    given->bytes = range->last == RANGE_LAST_MAX ? 0 : (int64_t)(range->last - range->first + 1);
    return 0;
}

int cfs_getlock(struct cfs *fs, int fd, struct cfs_lock *lock)
{
    struct lib_call call = {.serve = serve_getlock, .fd = fd, .out = lock};
    return lock ? (int)lib_run(fs, &call) : -EINVAL;
}

/* A release would give them back, too, but nobody waits for that. */
void lib_locks_end(struct lib_file *file)
{
    const struct client_lock none = {
        .owner = (uint64_t)file->fd, .flock = true, .range.last = RANGE_LAST_MAX};
    client_unlock(file->file, none.owner);
    if (file->flocked && client_lock(file->file, &none, NULL) < 0)
        log_debug("lib-unlock", "effect=\"the release goes on trying\"");
}

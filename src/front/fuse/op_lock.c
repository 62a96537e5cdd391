/* SPDX-License-Identifier: MIT */
/* Locks of flock(2) and fcntl(2). The kernel keeps none of them itself then, and ends none: FLUSH
 * ends those of the process that closes a descriptor, RELEASE those of the open file.
 *
 * A request that waits for a lock keeps its buffer. Without a free buffer no request is read, not
 * even the unlock. So only FUSE_LOCK_WAITS_MAX requests wait, and one user has only a share of
 * these. Any other request gets the lock at once, or ENOLCK. */
#include "front/fuse/keep.h"
#include "front/fuse/patience.h"

#include <fcntl.h>

#include "base/hash.h"

static_assert(2 * FUSE_LOCK_WAITS_MAX <= KEEP_SMALL_COUNT, "buffers are left for other requests");

static int mode_of(uint32_t type, uint32_t *ret_mode)
{
    switch (type) {
    case F_RDLCK:
        *ret_mode = RANGE_SHARED;
        return 0;
    case F_WRLCK:
        *ret_mode = RANGE_EXCLUSIVE;
        return 0;
    case F_UNLCK:
        *ret_mode = RANGE_FREE;
        return 0;
    default:
        return -EINVAL;
    }
}

static int take_lock(struct fuse_request *request, struct client_file **ret_file,
                     struct client_lock *ret_lock)
{
    struct fuse_lk_in in;
    int result = fuse_take(request, &in, sizeof in);
    if (result < 0)
        return result;
    struct client_file *file = fuse_handle_find(&request->front->handles, in.fh);
    if (!file || client_file_ino(file) != request->head.nodeid)
        return -EBADF;
    *ret_file = file;
    *ret_lock = (struct client_lock){
        .owner = in.owner,
        .pid = in.lk.pid,
        .flock = in.lk_flags & FUSE_LK_FLOCK,
        .range = {.first = in.lk.start, .last = in.lk.end},
    };
    return mode_of(in.lk.type, &ret_lock->range.mode);
}

int fuse_op_getlk(struct fuse_request *request)
{
    static const uint32_t types[] = {
        [RANGE_FREE] = F_UNLCK, [RANGE_SHARED] = F_RDLCK, [RANGE_EXCLUSIVE] = F_WRLCK};
    struct client_file *file;
    struct client_lock lock;
    int result = take_lock(request, &file, &lock);
    if (result == 0)
        result = client_getlock(file, &lock);
    if (result < 0)
        return result;
    const struct fuse_lk_out out = {
        .lk = {lock.range.first, lock.range.last, types[lock.range.mode], lock.pid}};
    return fuse_reply(request, &out, sizeof out);
}

static may_yield int set_lock(struct fuse_request *request, struct client_patience *patience)
{
    struct client_file *file;
    struct client_lock lock;
    fuse_await_owed(request);
    int result = request->replied ? -ERR_CANCELED : take_lock(request, &file, &lock);
    if (result == 0)
        result = client_lock(file, &lock, patience);
    /* Any process that has the open file may unlock. Only /proc tells of such a wait. */
    if (result == -EDEADLK && fuse_caller_waits_for_ofd(request)) {
        lock.in_no_circle = true;
        result = client_lock(file, &lock, patience);
    }
    return result < 0 ? result : fuse_reply(request, NULL, 0);
}

int fuse_op_setlk(struct fuse_request *request)
{
    return set_lock(request, NULL);
}

/* The user may have to be read from /proc. So he is not asked for while few requests wait. */
static uint32_t *waits_of_caller(const struct fuse_request *request)
{
    struct fuse_front *front = request->front;
    if (front->lock_waits < FUSE_LOCK_WAITS_FREE)
        return NULL;
    return &front->lock_waits_of[hash_u64(fuse_caller_uid(request)) % FUSE_WAITED];
}

int fuse_op_setlkw(struct fuse_request *request)
{
    struct fuse_front *front = request->front;
    struct fuse_device *device = request->device;
    uint32_t *own = waits_of_caller(request);
    int result;
    if (front->lock_waits == FUSE_LOCK_WAITS_MAX || (own && *own == FUSE_LOCK_WAITS_USER) ||
        (device->may_wait && !device->may_wait(device, request->head.unique))) {
        result = set_lock(request, NULL);
        return result == -EAGAIN ? -ENOLCK : result;
    }
    front->lock_waits++;
    if (own)
        (*own)++;
    result = set_lock(request, &request->patience);
    if (own)
        (*own)--;
    front->lock_waits--;
    return result;
}

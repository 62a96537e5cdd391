/* SPDX-License-Identifier: MIT */
/* Locks of flock(2) and fcntl(2). The kernel keeps none of them itself then, and ends none: FLUSH
 * ends those of the process that closes a descriptor, RELEASE those of the open file. */
#include "front/fuse/fuse_internal.h"

#include <fcntl.h>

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
    int result = take_lock(request, &file, &lock);
    if (result == 0)
        result = client_lock(file, &lock, patience);
    return result < 0 ? result : fuse_reply(request, NULL, 0);
}

int fuse_op_setlk(struct fuse_request *request)
{
    return set_lock(request, NULL);
}

int fuse_op_setlkw(struct fuse_request *request)
{
    struct fuse_device *device = request->device;
    if (!device->may_wait || device->may_wait(device, request->head.unique))
        return set_lock(request, &request->patience);
    int result = set_lock(request, NULL);
    return result == -EAGAIN ? -ENOLCK : result;
}

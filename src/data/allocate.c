/* SPDX-License-Identifier: MIT */
/* OBJ_ALLOCATE: room for what will be written later (fallocate).
 *
 * A record promises the blocks of a range that have no row yet (apply.c). Each member counts them
 * as used from then on, so nobody else gets their room. A write takes their place, and is not
 * refused for lack of room (await_space in append.c). So it is with every block that has a row.
 *
 * Only what fits is promised: here, and on the other members by their last answers. A node's
 * promises are made one after the other, so each sees what the one before has left. Primaries on
 * other nodes may promise room on the same members at the same moment, an object at most. The
 * members' reserve is for that (I10 of group/host.c). */
#include "data/data_internal.h"

/* Is there room to promise a range that the change has locked? The caller holds allocate_mutex
 * until it is promised. */
int data_check_room(const struct data_change *change, uint64_t first, uint64_t end)
{
    uint64_t bytes = (end - first) * DATA_BLOCK_BYTES;
    int result = -ERR_NO_SPACE;
    if (group_free_bytes(change->service->store) >= bytes)
        result = group_wait_space(change->group, true);
    if (result != -ERR_NO_SPACE)
        return result;
    int full = data_look_full(change, first, end); /* then nothing is to be promised */
    return full < 0 ? full : full == 1 ? 0 : result;
}

static may_yield int allocate_blocks(struct data_service *service,
                                     const struct rpc_request *request)
{
    const struct wire_obj_req *body = request->body;
    uint64_t first = data_position(body->index, body->offset / DATA_BLOCK_BYTES);
    uint64_t end = data_position(body->index, 0) +
                   div_up((uint64_t)body->offset + body->bytes, DATA_BLOCK_BYTES);
    struct data_change change;
    int result = data_change_begin(service, request, first, end, &change);
    if (result != 0)
        return MIN(result, 0);
    fiber_mutex_lock(&service->allocate_mutex);
    result = data_check_room(&change, first, end);
    if (result == 0)
        result = data_append_range(&change, DISK_DATA_ALLOCATE, first, end, DATA_PROGRESS_DONE);
    fiber_mutex_unlock(&service->allocate_mutex);
    data_change_end(&change);
    return result;
}

void data_serve_allocate(struct data_service *service, struct rpc_request *request)
{
    data_reply_changed(service, request, allocate_blocks(service, request));
}

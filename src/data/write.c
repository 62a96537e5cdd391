/* SPDX-License-Identifier: MIT */
/* OBJ_WRITE.
 *
 * The payload arrives in a buffer of its own and goes from there to the device and to the members:
 * one pass over it for the checksums and no copy, if it begins at a block boundary. A fragment of a
 * block at either end is merged with the block as it is; the lock keeps that block unchanged until
 * our write has been applied. A piece of a large stream goes into a pack instead (stream.c). */
#include "data/write.h"

#include "base/crc32c.h"
#include "data/packed.h"
#include "data/stream.h"

/* The frames that a client has sent instead of blocks; none if the tail ends with the checksums.
 * They are the request's. */
static int put_init(struct data_put *put, const struct rpc_request *request,
                    struct bundle *ret_sent)
{
    const struct wire_obj_req *body = request->body;
    data_put_init(put, body->index, body->offset, body->bytes);
    const size_t crcs = put->blocks * sizeof(uint32_t);
    *ret_sent = (struct bundle){0};
    if (request->tail.bytes == crcs)
        return request->payload.bytes == body->bytes ? 0 : -EINVAL;
    if (request->tail.bytes != crcs + sizeof ret_sent->shape || put->head_skip != 0 ||
        request->payload.bytes == 0)
        return -EINVAL;
    memcpy(&ret_sent->shape, (const uint8_t *)request->tail.data + crcs, sizeof ret_sent->shape);
    ret_sent->data = request->payload;
    return 0;
}

/* Every fragment against its checksum; those of whole blocks are kept as they are. */
static int verify_payload(struct data_put *put, const struct buf_slice *payload,
                          const uint8_t *tail)
{
    const uint8_t *bytes = buf_slice_data(payload);
    uint32_t left = payload->bytes;
    uint32_t room = DATA_BLOCK_BYTES - put->head_skip;
    for (uint32_t i = 0; i < put->blocks; i++) {
        uint32_t count = MIN(left, room);
        memcpy(&put->crcs[i], tail + 4 * (size_t)i, sizeof put->crcs[i]);
        if (crc32c(0, bytes, count) != put->crcs[i])
            return -ERR_CORRUPT_DATA;
        bytes += count;
        left -= count;
        room = DATA_BLOCK_BYTES;
    }
    assert(left == 0);
    return 0;
}

/* May the bytes behind the payload in its buffer be used to complete the last block? */
static bool fits_in_place(const struct data_put *put, const struct buf_slice *payload)
{
    const struct buf *buf = payload->buf;
    if (put->head_skip != 0 || payload->offset % DATA_BLOCK_BYTES != 0)
        return false;
    return put->end_bytes == 0 ||
           (buf->refs == 1 && payload->offset + put->blocks * DATA_BLOCK_BYTES <= buf->size);
}

static void place_payload(struct data_put *put, const struct buf_slice *payload)
{
    uint32_t bytes = put->blocks * DATA_BLOCK_BYTES;
    if (fits_in_place(put, payload)) {
        struct buf *buf = buf_get(payload->buf);
        buf->bytes = MAX(buf->bytes, payload->offset + bytes);
        put->data = (struct buf_slice){buf, payload->offset, bytes};
        return;
    }
    put->data = (struct buf_slice){buf_new(bytes), 0, bytes};
    memcpy(put->data.buf->data + put->head_skip, buf_slice_data(payload), payload->bytes);
}

/* ---- parts of blocks, also of copies --------------------------------------------------------- */

void data_put_init(struct data_put *put, uint32_t index, uint32_t offset, uint32_t bytes)
{
    uint32_t end = offset + bytes, first_block = offset / DATA_BLOCK_BYTES;
    put->first = data_position(index, first_block);
    put->blocks = (uint32_t)div_up(end, DATA_BLOCK_BYTES) - first_block;
    put->head_skip = offset % DATA_BLOCK_BYTES;
    put->end_bytes = end % DATA_BLOCK_BYTES;
    assert(put->blocks <= DATA_WRITE_BLOCKS_MAX);
}

/* Complete the block at index with its present bytes in [0, before) and [after, 4096). */
static may_yield int merge_block(struct data_change *change, struct data_put *put, uint32_t index,
                                 uint32_t before, uint32_t after)
{
    assert(before <= after && after <= DATA_BLOCK_BYTES);
    struct buf *old = buf_new(DATA_BLOCK_BYTES);
    struct data_io *io = data_io_take(change->service);
    io->group = change->dg->id;
    io->file = change->file;
    io->first = put->first + index;
    io->blocks = 1;
    io->came_ns = change->came_ns;
    io->data = old->data;
    int result = data_read(change->service, io);
    data_io_give(change->service, io);
    if (result == 0) {
        uint8_t *block = buf_slice_data(&put->data) + (size_t)index * DATA_BLOCK_BYTES;
        memcpy(block, old->data, before);
        memcpy(block + after, old->data + after, DATA_BLOCK_BYTES - after);
        put->crcs[index] = crc32c(0, block, DATA_BLOCK_BYTES);
    }
    buf_put(old);
    return result;
}

may_yield int data_put_merge(struct data_change *change, struct data_put *put)
{
    uint32_t last = put->blocks - 1;
    uint32_t after = put->end_bytes ? put->end_bytes : DATA_BLOCK_BYTES;
    int result = 0;
    if (put->head_skip != 0)
        result = merge_block(change, put, 0, put->head_skip, last == 0 ? after : DATA_BLOCK_BYTES);
    if (result == 0 && put->end_bytes != 0 && (last > 0 || put->head_skip == 0))
        result = merge_block(change, put, last, 0, after);
    return result;
}

static may_yield int put_blocks(struct data_change *change, struct data_put *put,
                                const struct buf_slice *payload, const struct bundle *sent)
{
    place_payload(put, payload);
    int result = data_put_merge(change, put);
    if (result == 0)
        result = data_stream_write(change, put, sent);
    if (result == 0)
        result = data_append_write(change, put->first, put->data, put->crcs, DATA_PROGRESS_DONE);
    buf_put(put->data.buf);
    return MIN(result, 0);
}

static may_yield int write_object(struct data_service *service, const struct rpc_request *request)
{
    const struct wire_obj_req *body = request->body;
    struct buf_slice payload = request->payload;
    struct data_put put;
    struct data_change change;
    struct bundle sent;
    struct buf *expanded = NULL;
    int result = put_init(&put, request, &sent);
    if (result == 0)
        result = data_change_begin(service, request, put.first, put.first + put.blocks, &change);
    if (result != 0)
        return MIN(result, 0);
    if (sent.data.buf) { /* J1 in job.c */
        expanded = bundle_expand(&sent, data_squeezer(service), body->bytes);
        payload = (struct buf_slice){expanded, 0, body->bytes};
    }
    result = payload.buf ? verify_payload(&put, &payload, request->tail.data) : -ERR_CORRUPT_DATA;
    if (result == 0)
        result = put_blocks(&change, &put, &payload, &sent);
    buf_put(expanded);
    data_change_end(&change);
    return result;
}

void data_serve_write(struct data_service *service, struct rpc_request *request)
{
    data_reply_changed(service, request, write_object(service, request));
}

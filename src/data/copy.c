/* SPDX-License-Identifier: MIT */
/* OBJ_COPY: the bytes come from another object, not from the client.
 *
 * Problem. A program that copies a file would have each byte sent to its machine and back.
 *
 * Way. The client asks the primary of the new object. That one reads the old bytes as a client
 * would, and writes them as if they had come with the request, a MiB at a time.
 *
 *     OBJ_COPY -> lock the blocks --+-> OBJ_READ at the old object's primary -> checksums
 *                                   |     -> merge edge blocks -> log record --+
 *                                   +<-- the next MiB -------------------------+-> reply
 *
 * Where both places lie alike in their blocks, blocks keep the checksums that a client has made.
 * Else the blocks are cut anew, and get new ones once the old ones were checked.
 *
 * Nothing is read, and nothing written but rows, where both places are the same place of their
 * objects, and these are in the same group: then whole blocks are shared (share.c).
 *
 * If the file has holes, blocks of zeroes become holes here. That costs no question where the holes
 * are, and gives the same bytes. Blocks that were there before keep their room.
 *
 * Invariants.
 * C1. The lock is held from before the first OBJ_READ until the last record has been applied. So
 *     copies of a request run one after another, and the later ones go on where the earlier ones
 *     have ended (R2 in replay.c). Progress is the position that has been reached.
 * C2. Nobody waits for us in a circle: an OBJ_READ takes no lock, and ends after FETCH_NS.
 *
 * Failures. This primary dies: the client asks the next one. The other one does not answer us:
 * -ERR_CONN_LOST, and the client, which may still reach it, copies by itself. The other file is
 * truncated meanwhile: -ERR_TRUNCATED, and the client looks how long it is now. It gets the same
 * answer if a new primary may have missed a truncation (cut.c).
 *
 * Limits. While somebody else writes to the old bytes, each block is copied as it was at some
 * moment of the call. */
#include "base/zero.h"
#include "data/share.h"
#include "data/write.h"

#include "base/crc32c.h"
#include "base/plant.h"
#include "format/split.h"

#define FETCH_NS (4 * NS_PER_S) /* below MAP_ASK_TRY_NS: the client still waits */

/* The piece's bytes go to `at` of the put's blocks. What was never written there stays as it is. */
static int take_piece(struct data_put *put, uint32_t at, const struct split_piece *piece,
                      const struct rpc_call *rpc)
{
    const struct split_piece asked = split_align(piece);
    const struct msg *msg = rpc->reply;
    struct wire_obj_rep rep;
    struct slice crcs;
    uint32_t bytes = msg->payload_bytes, blocks = bytes / DATA_BLOCK_BYTES;
    if (!rpc_reply_body(rpc, &rep, sizeof rep, &crcs) || bytes > asked.bytes ||
        bytes % DATA_BLOCK_BYTES || crcs.bytes < blocks * sizeof put->crcs[0])
        return -ERR_CORRUPT_WIRE;
    if (split_verify(msg->payload ? msg->payload->data : NULL, blocks, crcs.data) < blocks)
        return -ERR_CORRUPT_DATA;
    uint32_t skip = piece->offset - asked.offset;
    if (bytes <= skip)
        return 0;
    memcpy(buf_slice_data(&put->data) + at, msg->payload->data + skip,
           MIN(bytes - skip, piece->bytes));
    if (at % DATA_BLOCK_BYTES == skip)
        memcpy(&put->crcs[at / DATA_BLOCK_BYTES], crcs.data, blocks * sizeof put->crcs[0]);
    return 0;
}

static may_yield int fetch_piece(struct data_change *change, const struct wire_obj_req *body,
                                 const struct split_piece *piece, struct data_put *put, uint32_t at)
{
    const struct split_piece wanted = split_align(piece);
    struct wire_obj_req req = {
        .file = body->from,
        .index = wanted.index,
        .offset = wanted.offset,
        .bytes = wanted.bytes,
        .change = body->from_change,
        .cap.snapshot = body->from_cap.snapshot,
    };
    struct map_ask ask = {
        .type = RPC_OBJ_READ,
        .route = MAP_ROUTE_OBJECT,
        .file = req.file,
        .index = req.index,
        .body = &req,
        .deadline_ns = env_now_ns() + FETCH_NS,
        .age_ns = &req.age_ns,
        .happened_ns = change->came_ns,
    };
    int result = map_ask(&change->service->asker, &ask);
    if (result >= 0)
        result = take_piece(put, at, piece, &ask.rpc);
    map_ask_fini(&ask);
    const bool may_be_cut = buf_slice_data(&put->data)[at + piece->bytes - 1] == 0;
    if (result == 0 && may_be_cut)
        return data_copy_check_map(change->service, body);
    return result == -ERR_TIMED_OUT ? -ERR_CONN_LOST : result;
}

/* Fill the put's blocks with the bytes that belong there: those of the file from `from` on. */
static may_yield int fetch(struct data_change *change, const struct wire_obj_req *body,
                           uint64_t from, uint32_t bytes, struct data_put *put)
{
    struct split_piece pieces[SPLIT_PIECES_MAX];
    uint32_t count = split_range(from, bytes, pieces), at = put->head_skip;
    uint8_t *data = buf_slice_data(&put->data);
    memset(data, 0, put->data.bytes);
    for (uint32_t i = 0; i < put->blocks; i++)
        put->crcs[i] = change->service->zero_crc;
    for (uint32_t i = 0; i < count; i++) {
        int result = fetch_piece(change, body, &pieces[i], put, at);
        if (result < 0)
            return result;
        at += pieces[i].bytes;
    }
    bool alike = from % DATA_BLOCK_BYTES == put->head_skip;
    for (uint32_t i = 0; i < put->blocks && !alike; i++)
        put->crcs[i] = crc32c(0, data + (size_t)i * DATA_BLOCK_BYTES, DATA_BLOCK_BYTES);
    return 0;
}

static bool is_zero(const struct data_service *service, const struct data_put *put, uint32_t index)
{
    const uint8_t *block = buf_slice_data(&put->data) + (size_t)index * DATA_BLOCK_BYTES;
    return put->crcs[index] == service->zero_crc && is_all_zero(block, DATA_BLOCK_BYTES);
}

/* Log the put's blocks, holes as holes. last: the progress with that. */
static may_yield int log_blocks(struct data_change *change, const struct data_put *put, bool sparse,
                                uint64_t last)
{
    int result = 0;
    for (uint32_t at = 0, end; result == 0 && at < put->blocks; at = end) {
        bool hole = sparse && is_zero(change->service, put, at);
        end = at + 1;
        while (end < put->blocks && (sparse && is_zero(change->service, put, end)) == hole)
            end++;
        uint64_t first = put->first + at, reached = put->first + end;
        uint64_t progress = end == put->blocks ? last : reached;
        const struct buf_slice data = {
            .buf = put->data.buf,
            .offset = put->data.offset + at * DATA_BLOCK_BYTES,
            .bytes = (end - at) * DATA_BLOCK_BYTES,
        };
        result = hole ? data_append_range(change, DISK_DATA_CLEAR, first, reached, progress)
                      : data_append_write(change, first, data, &put->crcs[at], progress);
    }
    return result;
}

/* Copy to [offset, end) of the object; it crosses no multiple of DATA_IO_MAX. */
static may_yield int copy_part(struct data_change *change, const struct wire_obj_req *body,
                               uint32_t offset, uint32_t end)
{
    struct data_put put;
    bool is_last = end == body->offset + body->bytes;
    data_put_init(&put, body->index, offset, end - offset);
    uint32_t bytes = put.blocks * DATA_BLOCK_BYTES;
    put.data = (struct buf_slice){buf_new(bytes), 0, bytes};
    int result =
        fetch(change, body, body->from_offset + (offset - body->offset), end - offset, &put);
    if (result == 0)
        result = data_put_merge(change, &put);
    if (result == 0)
        result = log_blocks(change, &put, body->flags & OBJ_SPARSE,
                            is_last ? DATA_PROGRESS_DONE : put.first + put.blocks);
    buf_put(put.data.buf);
    return result;
}

/* Copy to [at, end) of the object: whole blocks are shared, if they can be. */
static may_yield int copy_range(struct data_change *change, const struct data_share *share,
                                uint32_t at, uint32_t end)
{
    const uint64_t object = data_position(share->body->index, 0);
    const uint64_t whole = object + end / DATA_BLOCK_BYTES;
    int result = 0;
    while (result >= 0 && at < end) {
        uint32_t stop = MIN((uint32_t)round_down(at, DATA_IO_MAX) + DATA_IO_MAX, end);
        uint64_t from = object + at / DATA_BLOCK_BYTES, reached;
        result = 0;
        if (share->possible && at % DATA_BLOCK_BYTES != 0)
            stop = MIN((uint32_t)round_up(at, DATA_BLOCK_BYTES), end);
        else if (from < whole)
            result = data_share_some(change, share, from, whole, &reached);
        if (result == 1)
            stop = (uint32_t)(reached - object) * DATA_BLOCK_BYTES;
        else if (result == 0)
            result = copy_part(change, share->body, at, stop);
        at = stop;
    }
    return MIN(result, 0);
}

/* Are both places the same place of objects in this group? */
static bool may_share(const struct data_service *service, const struct rpc_request *request)
{
    const struct wire_obj_req *body = request->body;
    return body->from_offset == (uint64_t)body->index * OBJECT_BYTES + body->offset &&
           body->from.copies == body->file.copies &&
           group_check_object(service->host, request->header->group, body->from, body->index) == 0;
}

static may_yield int copy_object(struct data_service *service, const struct rpc_request *request)
{
    const struct wire_obj_req *body = request->body;
    const uint64_t object = data_position(body->index, 0);
    uint32_t at = body->offset, end = at + body->bytes;
    struct data_group *dg = data_group_of(service, request->header->group);
    struct data_share share = {.body = body, .possible = may_share(service, request)};
    struct data_change change;
    int result = data_change_begin(service, request, object + at / DATA_BLOCK_BYTES,
                                   object + div_up(end, DATA_BLOCK_BYTES), &change);
    if (result == 0) {
        const uint64_t done = change.request.progress;
        data_share_lock(&share, dg);
        if (done != 0 && (done <= change.lock.first || done > change.lock.end))
            result = -ERR_CORRUPT_WIRE; /* of another request */
        else if (done != 0 && !PLANT(DATA_COPY_ANEW))
            at = (uint32_t)(done - object) * DATA_BLOCK_BYTES; /* C1 */
        if (result == 0)
            result = copy_range(&change, &share, at, end);
        data_change_end(&change);
    }
    data_share_end(&share, dg);
    return MIN(result, 0);
}

void data_serve_copy(struct data_service *service, struct rpc_request *request)
{
    data_reply_changed(service, request, copy_object(service, request));
}

/* SPDX-License-Identifier: MIT */
/* One piece of one object. Checksums are made and checked here: above this file, bytes are right or
 * the read fails. */
#include "client/client_internal.h"

#include "base/assert.h"
#include "base/log.h"
#include "pack/bundle.h"

enum { CHECKSUM_TRIES = 2 }; /* reads of a block that fails its checksum */

#define WISH_NS   NS_PER_S       /* after that, servers may have time again */
#define SOURCE_NS (8 * NS_PER_S) /* longer than a failover */

/* A fast link needs one answer to prove itself. The first reads may wait long for the tier, so
 * two of them go at once. */
void client_throttles_init(struct client *client)
{
    throttle_init(&client->reading, 2 * MIB);
    throttle_init(&client->writing, 128 * KIB);
}

int client_read_take(const struct client_reader *reader, uint64_t ino,
                     const struct split_piece *piece, const struct rpc_call *rpc,
                     struct buf_slice *ret_payload)
{
    struct wire_obj_rep rep;
    struct slice tail;
    const struct msg *msg = rpc->reply;
    if (!rpc_reply_body(rpc, &rep, sizeof rep, &tail) || rep.bytes > piece->bytes)
        return -ERR_CORRUPT_WIRE;
    if (rep.leads > 0)
        return client_read_direct(reader, &rep, tail, ret_payload) ? CLIENT_READ_MISLED : 0;
    uint32_t bytes = msg->payload_bytes;
    uint32_t blocks = bytes / DATA_BLOCK_BYTES;
    if (bytes > piece->bytes || bytes % DATA_BLOCK_BYTES || tail.bytes < blocks * sizeof(uint32_t))
        return -ERR_CORRUPT_WIRE;
    uint32_t good = bytes ? split_verify(msg->payload->data, blocks, tail.data) : 0;
    if (good == blocks) {
        *ret_payload = (struct buf_slice){bytes ? buf_get(msg->payload) : NULL, 0, bytes};
        return 0;
    }
    reader->stats->checksum_errors++;
    log_warn("client-checksum", "ino=%llx object=%u offset=%u effect=\"read again\"",
             (unsigned long long)ino, piece->index, piece->offset + good * DATA_BLOCK_BYTES);
    return -ERR_CORRUPT_DATA;
}

static may_yield int read_take(struct client_inode *inode, const struct split_piece *piece,
                               const struct rpc_call *rpc, struct buf_slice *ret_payload)
{
    struct client *client = inode->client;
    struct map_view *view = map_view_get(map_client_view(client->map)); /* the call went by one */
    const struct client_reader reader = {client->rpc, view, client->session, &client->stats};
    int result = client_read_take(&reader, inode->ino, piece, rpc, ret_payload);
    map_view_put(view);
    return result;
}

int client_read_piece(struct client_inode *inode, const struct split_piece *piece, uint64_t change,
                      void *place, struct buf_slice *ret_payload)
{
    assert(piece->offset % DATA_BLOCK_BYTES == 0 && piece->bytes % DATA_BLOCK_BYTES == 0);
    struct client *client = inode->client;
    /* Hosts get little time (direct.c). On a slow link, their bytes would come twice. */
    const bool is_quick = client->reading.limit_bytes >= 2ull * piece->bytes;
    struct wire_obj_req req = {
        .session = client->session,
        .file = client_inode_object(inode, piece->index),
        .index = piece->index,
        .offset = piece->offset,
        .bytes = piece->bytes,
        .change = change,
        .flags = is_quick ? OBJ_DIRECT : 0,
        .cap = inode->reads,
    };
    int result = -ERR_CORRUPT_DATA;
    for (uint32_t tries = 0;
         result == CLIENT_READ_MISLED || (result == -ERR_CORRUPT_DATA && tries < CHECKSUM_TRIES);
         tries += result != CLIENT_READ_MISLED) {
        struct map_ask call = {
            .type = RPC_OBJ_READ,
            .route = MAP_ROUTE_OBJECT,
            .file = req.file,
            .index = piece->index,
            .body = &req,
            .room = {place, piece->bytes},
            .pass = {.throttle = &client->reading, .bytes = piece->bytes},
        };
        result = client_call(client, &call);
        if (result >= 0)
            result = read_take(inode, piece, &call.rpc, ret_payload);
        call.pass.carried = result == 0 ? ret_payload->bytes : 0;
        req.flags = 0; /* from now on the file's server itself reads */
        map_ask_fini(&call);
    }
    return result;
}

static void note_change(struct client_inode *inode, const struct map_ask *call)
{
    struct wire_obj_rep rep;
    if (!rpc_reply_body(&call->rpc, &rep, sizeof rep, NULL))
        rep.end = CLIENT_END_UNKNOWN;
    else if (call->type == RPC_OBJ_WRITE && rep.wish == PACK_ZSTD)
        inode->behind.wished_ns = env_now_ns() + WISH_NS;
    client_dirty_note(inode, call, &rep.end);
}

/* A server has refused a copy, perhaps only for its newer map (data/cut.c). If the source still has
 * the bytes, the same request goes on, so that nothing is written twice. 0, or -ERR_TRUNCATED.
 * We use the target's write lease, and the source's writer may wait for it. So we give up soon. */
static may_yield int renew_source(struct client *client, const struct map_ask *call,
                                  struct wire_obj_req *req)
{
    const struct client_inode *from =
        client_inode_find(client, req->from.ino); /* the copy holds it */
    const uint64_t version = call->rpc.reply ? call->rpc.reply->header->map_version : 0;
    if (!from || req->from_map == 0 || version <= req->from_map)
        return -ERR_TRUNCATED;
    struct wire_attr attr;
    struct meta_call meta = {
        .type = RPC_GETATTR,
        .req = {.ino = from->ino, .flags = from->held.users > 0 ? META_WRITER : 0},
        .deadline_ns = env_now_ns() + SOURCE_NS,
    };
    if (meta_call_attr(client, NULL, &meta, &attr) < 0)
        return -ERR_TRUNCATED;
    const struct file_id now = client_inode_object(from, 0);
    if ((from->attr.flags & ATTR_INLINE) || from->attr.size < req->from_offset + req->bytes ||
        from->attr.place.copies != from->attr.place.before || now.copies != req->from.copies ||
        now.spread != req->from.spread)
        return -ERR_TRUNCATED;
    req->from_change = from->attr.change;
    req->from_map = version;
    return 0;
}

/* Send a request that changes an object, which has its slot. It tries again if the payload arrived
 * damaged. If servers have taken the write lease from us meanwhile, they refuse the request from
 * then on; whether they had done it before, a repetition with a new lease finds out, unless it
 * appends. call: without an answer yet. */
static may_yield int send_change(struct client_inode *inode, struct map_ask *call,
                                 struct wire_obj_req *req, bool appends)
{
    struct client *client = inode->client;
    uint32_t damaged = 0;
    for (;;) {
        int result = client_call_change(client, call, OBJ_ASK);
        if (result >= 0) {
            note_change(inode, call);
            return 0;
        }
        const bool same_lease = appends || result == -ERR_TRUNCATED;
        if (result == -ERR_REVOKED && !appends)
            result = call->forgotten ? client_call_forgotten(call) : held_again(inode, false);
        else if (result == -ERR_TRUNCATED && call->type == RPC_OBJ_COPY)
            result = renew_source(client, call, req);
        else if (result == -ERR_CORRUPT_DATA && ++damaged < CHECKSUM_TRIES)
            result = 0;
        if (result < 0)
            return result;
        const struct file_id now = client_inode_object(inode, req->index);
        if (now.copies != req->file.copies || now.spread != req->file.spread)
            return -EIO; /* the object has moved, and nobody there knows what was done before */
        map_ask_fini(call);
        req->flags |= OBJ_RETRY;
        if (!same_lease)
            call->leans_on = map_client_acting_version(client->map);
    }
}

/* Writes that wait for the tier may hold all slots. False: the call's deadline has passed. */
static may_yield bool take_slot(struct client *client, struct map_ask *call,
                                struct client_slot *ret_slot)
{
    bool taken;
    do {
        const uint64_t now_ns = env_now_ns();
        const struct map_view *view = map_client_view(client->map);
        const struct map_group *group =
            view ? map_view_of_object(view, call->file, call->index) : NULL;
        taken = slot_take_for_object(&client->slots, group ? group->id : 0, call->deadline_ns,
                                     ret_slot);
        client_patience_excuse(client, now_ns, &call->deadline_ns);
    } while (!taken && !client_patience_over(call->deadline_ns));
    return taken;
}

/* Change an object, exactly once: this function puts in file, session and slot. */
static may_yield int change_piece(struct client_inode *inode, enum rpc_type type,
                                  struct wire_obj_req *req, struct slice tail,
                                  struct buf_slice payload, uint64_t end_version)
{
    struct client *client = inode->client;
    struct client_slot slot = {0}; /* that of an earlier process is not given back */
    int result = delegated_await_objects(inode);
    if (result < 0)
        return result;
    req->file = client_inode_object(inode, req->index);
    struct map_ask call = {
        .type = type,
        .route = MAP_ROUTE_OBJECT,
        .file = req->file,
        .index = req->index,
        .body = req,
        .tail = {tail},
        .payload = payload,
        .pass = {.throttle = payload.bytes ? &client->writing : NULL,
                 .bytes = payload.bytes,
                 .carried = payload.bytes},
        .retry_flags = &req->flags,
        .retry_flag = OBJ_RETRY,
        .deadline_ns = client_deadline_ns(client, env_now_ns()),
        .final = type == RPC_OBJ_COPY ? -ERR_CONN_LOST : 0,
        .leans_on = end_version ? end_version : inode->held.version, /* H22 in held.c */
    };
    struct kept_call *kept = kept_find_obj(type, req);
    if (kept && kept->state == KEPT_ANSWERED)
        return kept->status;
    if (kept) {
        *req = kept->req.obj;
        req->flags |= OBJ_RETRY;
    } else {
        if (!take_slot(client, &call, &slot))
            return -EIO;
        req->session = client->session;
        req->cap = inode->writes;
        req->slot = slot.index;
        req->slot_seq = slot.seq;
        kept = kept_note_obj(type, req);
    }
    result = send_change(inode, &call, req, end_version != 0);
    if (result != -ERR_CANCELED || type != RPC_OBJ_WRITE) /* the others may be done in part */
        inode->object_changes++;
    kept_answer(kept, result, &call, NULL);
    if (slot.seq != 0 && call.rpc.reply)
        slot_give(&client->slots, slot);
    else if (slot.seq != 0)
        slot_retire(&client->slots, slot);
    map_ask_fini(&call);
    return result;
}

/* Compress a piece of a stream, if its servers are busy and we are not (data/job.c). */
static may_yield bool compress(struct client_inode *inode, const struct split_piece *piece,
                               struct buf_slice data, struct bundle *bundle)
{
    struct behind_room *room = &inode->client->behind_room;
    if (piece->bytes != DATA_IO_MAX || piece->offset % DATA_BLOCK_BYTES != 0 ||
        env_now_ns() >= inode->behind.wished_ns || env_load_percent() >= BUNDLE_BUSY_PERCENT)
        return false;
    if (!room->squeezer)
        room->squeezer = squeezer_new();
    bundle_init(bundle, PACK_ZSTD, data);
    while (bundle_step(bundle, room->squeezer, data))
        fiber_yield();
    return bundle->shape.method != PACK_RAW;
}

int client_write_piece(struct client_inode *inode, const struct split_piece *piece,
                       struct buf_slice data, const struct client_end *begun)
{
    assert(data.bytes == piece->bytes && piece->offset + piece->bytes <= OBJECT_BYTES);
    struct bundle bundle = {0};
    uint32_t tail[SPLIT_CRCS_MAX + sizeof bundle.shape / sizeof(uint32_t)];
    uint32_t count = split_checksums(piece->offset, buf_slice_data(&data), data.bytes, tail);
    if (compress(inode, piece, data, &bundle)) {
        memcpy(&tail[count], &bundle.shape, sizeof bundle.shape);
        count += sizeof bundle.shape / sizeof tail[0];
        data = bundle.data;
    }
    struct wire_obj_req req = {
        .index = piece->index,
        .offset = piece->offset,
        .bytes = piece->bytes,
        .change = begun->change,
    };
    int result = change_piece(inode, RPC_OBJ_WRITE, &req, slice_of(tail, count * sizeof tail[0]),
                              data, begun->version);
    bundle_fini(&bundle);
    return result;
}

int client_copy_piece(struct client_inode *inode, const struct split_piece *piece,
                      const struct client_origin *from, const struct client_end *begun)
{
    assert(piece->offset + piece->bytes <= OBJECT_BYTES);
    struct wire_obj_req req = {
        .index = piece->index,
        .offset = piece->offset,
        .bytes = piece->bytes,
        .flags = from->sparse ? OBJ_SPARSE : 0,
        .change = begun->change,
        .from = from->file,
        .from_cap = from->cap,
        .from_offset = from->offset,
        .from_change = from->change,
        .from_map = from->map,
    };
    return change_piece(inode, RPC_OBJ_COPY, &req, (struct slice){0}, (struct buf_slice){0}, 0);
}

static may_yield int change_range(struct client_inode *inode, enum rpc_type type,
                                  const struct split_piece *piece, uint32_t flags)
{
    assert(piece->offset + piece->bytes <= OBJECT_BYTES);
    struct wire_obj_req req = {
        .index = piece->index,
        .offset = piece->offset,
        .bytes = piece->bytes,
        .flags = flags,
    };
    return change_piece(inode, type, &req, (struct slice){0}, (struct buf_slice){0}, 0);
}

int client_punch_piece(struct client_inode *inode, const struct split_piece *piece, bool keeps_room)
{
    return change_range(inode, RPC_OBJ_PUNCH, piece, keeps_room ? OBJ_ROOM : 0);
}

int client_allocate_piece(struct client_inode *inode, const struct split_piece *piece)
{
    return change_range(inode, RPC_OBJ_ALLOCATE, piece, 0);
}

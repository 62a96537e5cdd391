/* SPDX-License-Identifier: MIT */
#include "client/client_feed.h"

#include "base/mem.h"
#include "client/client_internal.h"

static may_yield int ask_group(struct client *client, struct meta_call *meta, uint32_t group,
                               uint64_t deadline_ns)
{
    meta->req.session = client->session;
    meta->req.ino = CFS_ROOT_INO;
    meta->call = (struct map_ask){.type = meta->type,
                                  .route = MAP_ROUTE_GROUP,
                                  .group = group,
                                  .body = &meta->req,
                                  .deadline_ns = deadline_ns};
    int result = client_call(client, &meta->call);
    if (result == 0 &&
        (!rpc_reply_body(&meta->call.rpc, &meta->rep, sizeof meta->rep, &meta->tail) ||
         meta->rep.tail_bytes > meta->tail.bytes))
        return -ERR_CORRUPT_WIRE;
    return result;
}

int client_feed_call(struct client *client, struct client_feed_call *call)
{
    struct meta_call meta = {.type = call->type,
                             .req = call->req,
                             .name = call->name,
                             .name2 = call->name2,
                             .value = call->value};
    int result = call->group ? ask_group(client, &meta, call->group, call->deadline_ns)
                             : meta_call(client, NULL, &meta);
    const uint32_t bytes = result == 0 ? meta.rep.tail_bytes : 0;
    call->rep = meta.rep;
    call->lives = meta.call.cold_starts + 1;
    call->tail = bytes > 0 ? memcpy(mem_alloc(bytes), meta.tail.data, bytes) : NULL;
    meta_call_fini(&meta);
    return result;
}

int client_sync_object(struct client_file *file, uint64_t offset)
{
    const uint32_t index = (uint32_t)(offset / OBJECT_BYTES);
    const struct wire_obj_req req = {.session = file->client->session};
    struct map_ask call = {.type = RPC_OBJ_SYNC,
                           .route = MAP_ROUTE_OBJECT,
                           .file = client_inode_object(file->inode, index),
                           .index = index,
                           .body = &req};
    int result = client_call(file->client, &call);
    map_ask_fini(&call);
    return MIN(result, 0);
}

int client_tell_site(struct client *client, uint64_t dir)
{
    struct meta_call meta = {
        .type = RPC_VOLUME,
        .req = {.ino = dir, .mode = 2, .change = map_client_view(client->map)->header->version}};
    return meta_call_plain(client, NULL, &meta);
}

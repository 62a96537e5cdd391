/* SPDX-License-Identifier: MIT */
#include "client/client_where.h"

#include <string.h>

#include "base/assert.h"
#include "client/client_internal.h"

/* 1: ret_holders is filled. 0: the inode is in another group, and only its number is known. */
static may_yield int ask_holders(struct client *client, const struct client_cred *cred,
                                 uint64_t ino, struct slice name,
                                 struct client_holders *ret_holders)
{
    struct meta_call meta = {.type = RPC_HOLDERS, .req.ino = ino, .name = name};
    int result = meta_call(client, cred, &meta);
    if (result == 0 && (meta.tail.bytes > sizeof ret_holders->all || meta.rep.attr.ino == 0 ||
                        meta.tail.bytes % sizeof ret_holders->all[0] != 0))
        result = -ERR_CORRUPT_WIRE;
    if (result == 0) {
        ret_holders->ino = meta.rep.attr.ino;
        ret_holders->parent = meta.rep.open_id;
        ret_holders->writers_share = meta.rep.attr.flags & ATTR_WRITERS;
        ret_holders->count = meta.tail.bytes / (uint32_t)sizeof ret_holders->all[0];
        if (meta.tail.bytes > 0)
            memcpy(ret_holders->all, meta.tail.data, meta.tail.bytes);
        result = meta.rep.eof != 0;
    }
    meta_call_fini(&meta);
    return result;
}

int client_holders(struct client *client, const struct client_cred *cred, uint64_t ino,
                   struct slice name, struct client_holders *ret_holders)
{
    int result = client_is_past(ino) ? -EINVAL : name.bytes > 0 ? name_check(name) : 0;
    if (result == 0)
        result = ask_holders(client, cred, ino, name, ret_holders);
    if (result == 0)
        result = ask_holders(client, cred, ret_holders->ino, (struct slice){0}, ret_holders);
    return result == 0 ? -ERR_CORRUPT_WIRE : MIN(result, 0);
}

static int take_runs(const struct rpc_call *rpc, uint32_t block, struct client_where *where)
{
    struct wire_obj_rep rep;
    struct slice tail;
    if (!rpc_reply_body(rpc, &rep, sizeof rep, &tail) || rep.bytes > tail.bytes ||
        rep.bytes > sizeof where->runs || rep.bytes % sizeof where->runs[0] != 0)
        return -ERR_CORRUPT_WIRE;
    where->count = rep.bytes / (uint32_t)sizeof where->runs[0];
    if (rep.bytes > 0)
        memcpy(where->runs, tail.data, rep.bytes);
    for (struct wire_where *run = where->runs; run < where->runs + where->count; run++) {
        if (run->first < block || run->blocks == 0 || run->kind >= WHERE_KINDS ||
            (uint64_t)run->first + run->blocks > DATA_OBJECT_BLOCKS ||
            run->data + run->parity > PACK_CELLS_MAX)
            return -ERR_CORRUPT_WIRE;
        run->blob[sizeof run->blob - 1] = '\0';
        block = run->first + run->blocks;
    }
    return 0;
}

int client_where(struct client_file *file, uint32_t index, uint32_t block,
                 struct client_where *ret_where)
{
    assert(index < DATA_OBJECTS_MAX && block < DATA_OBJECT_BLOCKS);
    const struct wire_obj_req req = {
        .session = file->client->session,
        .file = client_inode_object(file->inode, index),
        .index = index,
        .offset = block * DATA_BLOCK_BYTES,
        .cap = file->inode->reads,
    };
    struct map_ask call = {.type = RPC_OBJ_WHERE,
                           .route = MAP_ROUTE_OBJECT,
                           .file = req.file,
                           .index = index,
                           .body = &req};
    int result = client_call(file->client, &call);
    if (result >= 0)
        result = take_runs(&call.rpc, block, ret_where);
    ret_where->group = call.answered_by_group;
    map_ask_fini(&call);
    return result;
}

/* SPDX-License-Identifier: MIT */
#include "forger.h"

#include "cluster.h"

#define PATIENCE_NS (10 * NS_PER_S)

struct forger forger_new(struct map_client *map)
{
    const struct rpc_identity identity = {.incarnation = 1, .secret = env_entropy_u64() | 1};
    return (struct forger){
        .map = map, .rpc = rpc_new(&identity), .session = rpc_session_of(identity.secret)};
}

int forger_say_with(struct forger *forger, enum rpc_type type, struct wire_meta_req req,
                    struct slice tail)
{
    const struct map_view *view = map_client_view(forger->map);
    const struct map_group *group = map_view_of_ino(view, shard_ino(req.ino, req.shard));
    struct rpc_call call = {.type = type,
                            .group = group->id,
                            .epoch = group->epoch,
                            .body = &req,
                            .tail = {tail},
                            .deadline_ns = env_now_ns() + PATIENCE_NS};
    struct net_addr addr;
    req.session = forger->session;
    req.slot_seq = req.flags & META_RETRY ? forger->slot_seq : ++forger->slot_seq;
    map_node_addr(map_view_node(view, group->primary), &addr);
    int result = rpc_call(forger->rpc, &addr, &call);
    if (result == 0 && !rpc_reply_body(&call, &forger->rep, sizeof forger->rep, &tail))
        result = -ERR_CORRUPT_WIRE;
    if (result == 0 && tail.bytes > 0)
        memcpy(forger->tail, tail.data, MIN(tail.bytes, sizeof forger->tail));
    rpc_call_fini(&call);
    return result;
}

int forger_say(struct forger *forger, enum rpc_type type, struct wire_meta_req req)
{
    return forger_say_with(forger, type, req, (struct slice){0});
}

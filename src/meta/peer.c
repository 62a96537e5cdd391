/* SPDX-License-Identifier: MIT */
#include "meta/peer.h"

#include "base/mem.h"
#include "meta/participant.h"
#include "meta/txn.h"

void peer_bytes_fini(struct peer_bytes *bytes)
{
    mem_free(bytes->data);
    *bytes = (struct peer_bytes){0};
}

void *peer_bytes_add(struct peer_bytes *bytes, uint32_t count)
{
    if (bytes->room - bytes->bytes < count) {
        bytes->room = MAX(2 * bytes->room, bytes->bytes + count);
        bytes->data = mem_realloc(bytes->data, bytes->room);
    }
    void *place = bytes->data + bytes->bytes;
    bytes->bytes += count;
    return place;
}

/* One message to the primary of a group. */
struct peer_call {
    uint32_t group;
    enum rpc_type type;
    const void *body;
    struct slice tail;
    /* The same without a message, if the primary is here. */
    may_yield int (*local)(struct meta_group *mg, struct peer_call *call);
    /* What came back, for who asked. */
    struct peer_bytes bytes;
    struct txn_outcome outcome;
    uint32_t order_epoch;
    /* private */
    struct meta_service *service;
    struct map_ask ask;
};

static bool take_reply(struct peer_call *call)
{
    const struct rpc_call *rpc = &call->ask.rpc;
    if (call->type == RPC_TXN_LOCK) {
        struct wire_txn_lock_rep lock;
        struct slice tail;
        if (!rpc_reply_body(rpc, &lock, sizeof lock, &tail))
            return false;
        peer_bytes_fini(&call->bytes); /* of an earlier attempt */
        if (tail.bytes > 0)
            memcpy(peer_bytes_add(&call->bytes, tail.bytes), tail.data, tail.bytes);
        return true;
    }
    if (call->type == RPC_TXN_STATUS) {
        struct wire_txn_status_rep status;
        bool good = rpc_reply_body(rpc, &status, sizeof status, NULL);
        call->outcome = (struct txn_outcome){TXN_RUNNING, 0};
        if (good)
            call->outcome =
                (struct txn_outcome){(enum wire_txn_outcome)status.outcome, status.stamp};
        return good && status.outcome <= TXN_RUNNING;
    }
    struct wire_txn_prepare_rep done; /* of FINISH, too */
    static_assert(sizeof done == sizeof(struct wire_txn_finish_rep), "the same fields");
    bool good = rpc_reply_body(rpc, &done, sizeof done, NULL);
    call->order_epoch = good ? done.order_epoch : 0;
    return good;
}

static may_yield int call_local(struct map_ask *ask)
{
    struct peer_call *call = container_of(ask, struct peer_call, ask);
    struct meta_group *mg;
    int result =
        meta_find_serving(call->service, call->group, 0, call->type != RPC_TXN_STATUS, &mg);
    if (result < 0)
        return result;
    peer_bytes_fini(&call->bytes); /* of an earlier attempt */
    result = call->local(mg, call);
    meta_group_put(mg);
    return result;
}

/* Call until an answer is final. Repeating is harmless: see participant.c. */
static may_yield int call_peer(struct meta_service *service, struct peer_call *call)
{
    call->service = service;
    call->ask = (struct map_ask){
        .type = call->type,
        .route = MAP_ROUTE_GROUP,
        .group = call->group,
        .body = call->body,
        .tail = {call->tail},
        .deadline_ns = env_now_ns() + META_PEER_PATIENCE_NS,
        .final = -ERR_TXN_ABORTED,
        .local = call_local,
    };
    int result = map_ask(&service->asker, &call->ask);
    if (result >= 0 && call->ask.rpc.reply && !take_reply(call))
        result = -ERR_CORRUPT_WIRE;
    map_ask_fini(&call->ask);
    return result;
}

/* Turn a failure that is no answer of the callee into an abort, so that the verb runs again,
 * elsewhere or later. */
static int as_abort(int result)
{
    return result < 0 && error_retry_class(result) != RETRY_NEVER ? -ERR_TXN_ABORTED : result;
}

static may_yield int local_lock(struct meta_group *mg, struct peer_call *call)
{
    const struct wire_txn_lock_req *req = call->body;
    const struct rpc_identity *self = rpc_identity(mg->service->rpc);
    struct part_coordinator from = {self->node, self->incarnation};
    return participant_lock(mg, &req->txn, call->tail, req, from, &call->bytes);
}

int peer_lock_get(struct meta_service *service, const struct peer_locker *locker, struct slice key,
                  void *value, uint32_t capacity)
{
    const struct peer_locker who = locker ? *locker : (struct peer_locker){0};
    uint8_t tail[sizeof(uint16_t) + META_KEY_MAX];
    struct writer writer;
    writer_init(&writer, tail, sizeof tail);
    writer_u16(&writer, (uint16_t)key.bytes);
    writer_put(&writer, key.data, key.bytes);
    assert(writer_ok(&writer));
    struct wire_txn_lock_req req = {
        .txn = who.txn,
        .key_count = 1,
        .wait_ms = META_PEER_LOCK_WAIT_MS,
        .session = who.session,
        .goes_on = who.goes_on,
    };
    struct peer_call call = {
        .group = key_group(key),
        .type = RPC_TXN_LOCK,
        .body = &req,
        .tail = slice_of(tail, writer_bytes(&writer)),
        .local = local_lock,
    };
    int result = call_peer(service, &call);
    if (result >= 0) {
        struct reader reader;
        reader_init(&reader, call.bytes.data, call.bytes.bytes);
        uint32_t bytes = reader_u32(&reader);
        if (!reader_ok(&reader)) {
            result = -ERR_CORRUPT_WIRE;
        } else if (bytes == UINT32_MAX) {
            result = -ENOENT;
        } else {
            const void *found = reader_take(&reader, bytes);
            if (!found)
                result = -ERR_CORRUPT_WIRE;
            else if (bytes > capacity)
                result = -ERANGE;
            else
                memcpy(value, found, result = (int)bytes);
        }
    }
    peer_bytes_fini(&call.bytes);
    return as_abort(result);
}

int peer_lock_all(struct meta_service *service, const struct wire_txn_id *txn, uint32_t group,
                  struct slice changes)
{
    struct wire_txn_lock_req req = {.txn = *txn, .wait_ms = 1, .goes_on = 1};
    struct peer_bytes keys = {0};
    struct slice key, value;
    uint32_t cursor = 0;
    for (; store_batch_next(changes, &cursor, &key, &value) > 0; req.key_count++) {
        const uint16_t bytes = (uint16_t)key.bytes;
        memcpy(peer_bytes_add(&keys, sizeof bytes), &bytes, sizeof bytes);
        memcpy(peer_bytes_add(&keys, bytes), key.data, bytes);
    }
    struct peer_call call = {
        .group = group,
        .type = RPC_TXN_LOCK,
        .body = &req,
        .tail = slice_of(keys.data, keys.bytes),
        .local = local_lock,
    };
    int result = req.key_count > 0 ? call_peer(service, &call) : 0;
    peer_bytes_fini(&call.bytes);
    peer_bytes_fini(&keys);
    return as_abort(MIN(result, 0));
}

static may_yield int local_prepare(struct meta_group *mg, struct peer_call *call)
{
    const struct wire_txn_prepare_req *req = call->body;
    const struct peer_prepare what = {call->tail, req->session, req->flush != 0, req->keeps != 0};
    return participant_prepare(mg, &req->txn, &what, &call->order_epoch);
}

int peer_prepare(struct meta_service *service, uint32_t group, const struct wire_txn_id *txn,
                 const struct peer_prepare *what, uint32_t *ret_order_epoch)
{
    struct wire_txn_prepare_req req = {
        .txn = *txn, .flush = what->flush, .keeps = what->keeps, .session = what->session};
    struct peer_call call = {
        .group = group,
        .type = RPC_TXN_PREPARE,
        .body = &req,
        .tail = what->changes,
        .local = local_prepare,
    };
    int result = call_peer(service, &call);
    if (result >= 0)
        *ret_order_epoch = call.order_epoch;
    peer_bytes_fini(&call.bytes);
    return as_abort(result);
}

static may_yield int local_finish(struct meta_group *mg, struct peer_call *call)
{
    const struct wire_txn_finish_req *req = call->body;
    const struct peer_finish how = {req->commit != 0, req->flush != 0, req->order_epoch,
                                    req->stamp};
    return participant_finish(mg, &req->txn, &how, &call->order_epoch);
}

int peer_finish(struct meta_service *service, uint32_t group, const struct wire_txn_id *txn,
                const struct peer_finish *how, uint32_t *ret_order_epoch)
{
    struct wire_txn_finish_req req = {
        .txn = *txn,
        .commit = how->commit,
        .order_epoch = how->order_epoch,
        .flush = how->flush,
        .stamp = how->stamp,
    };
    struct peer_call call = {
        .group = group,
        .type = RPC_TXN_FINISH,
        .body = &req,
        .local = local_finish,
    };
    int result = call_peer(service, &call);
    if (result >= 0)
        *ret_order_epoch = call.order_epoch;
    peer_bytes_fini(&call.bytes);
    return result;
}

static may_yield int local_status(struct meta_group *mg, struct peer_call *call)
{
    const struct wire_txn_status_req *req = call->body;
    return txn_find_outcome(mg, &req->txn, &call->outcome);
}

int peer_status(struct meta_service *service, const struct wire_txn_id *txn,
                struct txn_outcome *ret_outcome)
{
    struct wire_txn_status_req req = {.txn = *txn};
    struct peer_call call = {
        .group = txn->group,
        .type = RPC_TXN_STATUS,
        .body = &req,
        .local = local_status,
    };
    int result = call_peer(service, &call);
    if (result >= 0)
        *ret_outcome = call.outcome;
    peer_bytes_fini(&call.bytes);
    return result;
}

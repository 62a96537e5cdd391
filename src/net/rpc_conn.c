/* SPDX-License-Identifier: MIT */
/* A connection: where its messages go, and what its end means (theory in rpc.c).
 *
 * Both ends use a connection in the same way: requests and replies travel both ways. An rpc_conn
 * outlives its socket while its requests are being served; their answers are dropped (I3). */
#include "net/rpc_internal.h"

#include "base/assert.h"
#include "base/mem.h"
#include "env/backlog.h"
#include "base/plant.h"
#include "format/wire_net.h"

void rpc_conn_put(struct rpc_conn *rconn)
{
    assert(rconn->refs > 0);
    if (--rconn->refs > 0)
        return;
    assert(!rconn->conn && list_empty(&rconn->calls));
    mem_free(rconn);
}

void rpc_report_lost(struct rpc *rpc, const struct net_addr *addr, uint32_t node, int error)
{
    struct rpc_lost_listener *listener;
    list_for_each (listener, &rpc->lost_listeners, link)
        listener->fn(listener->context, addr, node, error);
}

/* No message comes or goes any more. */
static void detach(struct rpc_conn *rconn)
{
    assert(rconn->conn);
    rconn->conn = NULL;
    list_remove(&rconn->link);
    if (rconn->peer)
        rconn->peer->conn = NULL;
    else
        rconn->rpc->accepted--;
    rpc_door_leave(rconn);
    rpc_fabric_leave(rconn);
    rpc_jam_fini(rconn);
}

void rpc_conn_drop(struct rpc_conn *rconn, int error)
{
    struct conn *conn = rconn->conn;
    detach(rconn);
    conn_close(conn);
    rpc_session_leave(rconn);
    rpc_calls_fail(&rconn->calls, error);
    rpc_conn_put(rconn);
}

/* It begins with RELAY. Either a server speaks for somebody else, or what follows is for another
 * server. */
static void relay(struct rpc_conn *rconn, const struct msg *msg)
{
    struct rpc *rpc = rconn->rpc;
    struct conn *conn = rconn->conn;
    struct wire_relay_req req;
    struct slice tail;
    bool whole = rpc_split_body(msg, &req, sizeof req, &tail) == 0;
    if (whole && req.role != KEY_STRANGER && req.role <= KEY_NODE && !rconn->relayed &&
        conn_owner(conn)->role == KEY_NODE) {
        rconn->relayed = true;
        rconn->caller.role = (enum key_role)req.role;
        rconn->caller.key = req.key;
        return;
    }
    const int result = whole ? rpc_relay_admit(rpc, conn) : -ERR_CORRUPT_WIRE;
    if (result < 0)
        rpc_tell(rconn, RPC_RELAY, result, whole ? &req : NULL);
    detach(rconn);
    rpc_conn_put(rconn);
    if (result < 0)
        conn_close(conn);
    else
        rpc_relay_begin(rpc, conn, req.node);
}

static const struct rpc_peer_event full = {"rpc-full",
                                           "there are as many clients as --memory allows", NULL};
static const struct rpc_peer_event ahead = {
    "rpc-clock", "its clock is more than 500 ms ahead of ours", "its stamps do not count"};

static void note_refused(struct rpc_conn *rconn, int error)
{
    const struct rpc_peer_event refused = {"rpc-refused", error_text(error), NULL};
    rpc_log_peer(rconn, &rconn->rpc->refused_log, &refused);
    rpc_tell(rconn, RPC_HELLO, error, NULL);
}

/* A message of a level beyond ours. env stops these, unless the process plays an older version. */
static void refuse_level(struct rpc_conn *rconn, struct msg *msg, uint32_t held_bytes)
{
    if (held_bytes)
        rpc_door_release(rconn->rpc, held_bytes);
    msg_free(msg);
    note_refused(rconn, -ERR_WRONG_VERSION);
    rpc_conn_drop(rconn, -ERR_WRONG_VERSION);
}

static void message(struct conn *conn, void *context, struct msg *msg)
{
    struct rpc_conn *rconn = context;
    uint32_t held_bytes = rconn->receiving_bytes;
    rconn->receiving_bytes = 0;
    rconn->flow.delivered = true;
    bool talks = rconn->greeted && msg->header->type != RPC_HELLO;
    if (msg->header->level > rconn->rpc->levels.program) {
        refuse_level(rconn, msg, held_bytes);
        return;
    }
    if (talks && rconn->caller.role == KEY_NODE && !rconn->refusal) /* V3 in map/level.c */
        rpc_hear_level(rconn->rpc, msg->header->level);
    if (talks && !rpc_hear(rconn->rpc, msg->header->stamp, rconn->peer_node != 0))
        rpc_log_peer(rconn, &rconn->rpc->ahead_log, &ahead);
    if (talks && !(msg->header->flags & WIRE_REPLY)) {
        rpc_serve(rconn, msg, held_bytes);
        return;
    }
    if (held_bytes)
        rpc_door_release(rconn->rpc, held_bytes);
    if (talks) {
        rpc_call_answered(rconn, msg);
        return;
    }
    const bool is_first = !rconn->greeted && (!rconn->relayed || PLANT(NET_RELAYED_TWICE));
    if (!rconn->peer && is_first && msg->header->type == RPC_RELAY) { /* Y2 in relay.c */
        relay(rconn, msg);
        msg_free(msg);
        return;
    }
    int result = rpc_hello_take(rconn, msg);
    msg_free(msg);
    if (result == -ERR_BUSY && !rconn->peer)
        rpc_log_peer(rconn, &rconn->rpc->full_log, &full);
    if (result == -ERR_CORRUPT_WIRE && !rconn->peer)
        note_refused(rconn, result);
    if (result < 0)
        rpc_conn_drop(rconn, result);
}

static void closed(struct conn *conn, void *context, int error)
{
    struct rpc_conn *rconn = context;
    assert(rconn->conn == conn);
    detach(rconn);
    if (!rconn->peer &&
        (error == -ERR_CORRUPT_WIRE || error == -ERR_WRONG_VERSION || error == -EKEYREJECTED))
        note_refused(rconn, error);
    if (rconn->peer || rconn->peer_node)
        rpc_report_lost(rconn->rpc, &rconn->peer_addr, rconn->peer_node, -ERR_CONN_LOST);
    rpc_session_leave(rconn);
    if (!PLANT(NET_ASKED_FOR_EVER) || rconn->peer)
        rpc_calls_fail(&rconn->calls, error == -ERR_WRONG_VERSION ? error : -ERR_CONN_LOST);
    rpc_conn_put(rconn);
}

static void sent(struct conn *conn, void *context)
{
    rpc_door_sent(conn, context);
    rpc_jam_sent(context);
}

const struct conn_ops rpc_conn_ops = {
    .message = message, .closed = closed, .room = rpc_door_room, .sent = sent};

struct rpc_conn *rpc_conn_new(struct rpc *rpc, struct conn *conn, struct rpc_peer *peer,
                              const struct net_addr *addr)
{
    struct rpc_conn *rconn = mem_zalloc(sizeof *rconn);
    rconn->rpc = rpc;
    rconn->conn = conn;
    rconn->peer = peer;
    rconn->refs = 1;
    rconn->peer_addr = *addr;
    list_init(&rconn->calls);
    list_init(&rconn->session_link);
    list_init(&rconn->memory_link);
    list_init(&rconn->request_link);
    list_init(&rconn->queue);
    list_init(&rconn->ready);
    list_init(&rconn->crowd_link);
    list_init(&rconn->unproved_link);
    rpc_jam_init(rconn);
    list_push_back(&rpc->conns, &rconn->link);
    rpc->stats.conns++;
    if (peer && rpc->identity.node == 0)
        conn_set_client(conn); /* D11 in rpc_door.c */
    conn_set_ops(conn, &rpc_conn_ops, rconn);
    return rconn;
}

static void accepted(struct listener *listener, void *context, struct conn *conn)
{
    struct rpc *rpc = context;
    struct net_addr addr;
    conn_peer_addr(conn, &addr);
    struct rpc_conn *rconn = rpc_conn_new(rpc, conn, NULL, &addr);
    rpc->accepted++;
    struct rpc_conn *surplus = rpc_door_enter(rconn);
    if (surplus) {
        rpc_log_peer(surplus, &rpc->full_log, &full);
        rpc_conn_drop(surplus, -ERR_CONN_LOST);
    }
}

int rpc_listen(struct rpc *rpc, const struct net_addr *addr)
{
    struct listener *listener;
    int result = net_listen(addr, accepted, rpc, &listener);
    if (result == 0 && !rpc->listener) {
        rpc_door_open(rpc);
        rpc_count_start(rpc);
        rpc_register(rpc, RPC_FABRIC, rpc_fabric_serve, rpc);
    }
    if (result == 0)
        rpc->listener = listener;
    return result;
}

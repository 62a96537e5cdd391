/* SPDX-License-Identifier: MIT */
/* A server passes on what a client and another server say to each other (theory in way.c).
 *
 * The client's connection begins with RELAY instead of HELLO. From then on it is not one of ours:
 * we connect to the other server and hand messages over as they come, in both directions. HELLO is
 * the first of them, so the server at the far end knows the client's session, and requests happen
 * once and in order as over any connection. When one side ends, so does the other.
 *
 * Invariants.
 * Y1. The far server hears first whose key the client has shown, and goes by that. A client in a
 *     server, such as the applier, keeps the role of a node. Nobody says HELLO as a node this way.
 * Y2. Nothing is passed on twice. The second relay would see the key of the first, and introduce
 *     any client as a node.
 * Y3. The far server learns that a message of the client is still arriving here (pulse.c).
 *
 * Limits. RELAYS_MAX at a time, to nodes of the map only. Messages take memory like those of
 * clients (rpc_door.c): a large one waits until there is some, and until the other side has taken
 * most of what was sent to it. A side that stands still ends the relay. Small messages do not
 * wait, so a side that leaves too many of them unread ends it, too (D8 in rpc_door.c). */
#include "net/rpc_internal.h"

#include "base/assert.h"
#include "base/mem.h"
#include "format/wire_net.h"

enum {
    RELAYS_MAX = 512,
    RELAY_EARLY_MAX = 1024,      /* small messages that come while we connect */
    RELAY_BACKLOG_MAX = 8 << 20, /* above it, large messages for that side wait */
    RELAY_UNREAD_MAX = 4 * RELAY_BACKLOG_MAX,
};

struct side {
    struct relay *relay;
    struct conn *conn; /* NULL: not yet, or over */
    struct side *other;
    struct list link; /* in rpc->relay_waiters, if a message of wanted_bytes is put off */
    uint32_t wanted_bytes;
    uint32_t receiving_bytes; /* held for the message under way */
    struct rpc_pace pace;
};

struct relay {
    struct list link; /* in rpc->relays */
    struct rpc *rpc;
    struct side near; /* the client */
    struct side far;  /* the other server */
    struct list early;
    uint32_t early_count;
    bool connecting;
    struct net_addr addr;
    struct timer look;    /* Y3; armed from the client's first message on */
    struct rpc_flow flow; /* of the client */
};

static void side_end(struct side *side)
{
    struct conn *conn = side->conn;
    side->conn = NULL;
    list_remove(&side->link);
    rpc_door_release(side->relay->rpc, side->receiving_bytes);
    side->receiving_bytes = 0;
    if (conn)
        conn_close(conn);
}

static void relay_end(struct relay *relay)
{
    struct list *link;
    timer_cancel(&relay->look);
    side_end(&relay->near);
    side_end(&relay->far);
    while ((link = list_pop_front(&relay->early)))
        msg_free(list_entry(link, struct msg, link));
    if (relay->connecting)
        return; /* the fiber comes by */
    list_remove(&relay->link);
    relay->rpc->relay_count--;
    mem_free(relay);
}

static void pass(struct conn *to, struct msg *msg)
{
    conn_send(to, msg->header, (uint32_t)sizeof *msg->header + msg->body_bytes,
              (struct buf_slice){msg->payload, 0, msg->payload_bytes});
    msg_free(msg);
}

/* Y3 */
static void look_due(struct timer *timer)
{
    struct relay *relay = container_of(timer, struct relay, look);
    timer_arm(timer, env_now_ns() + RPC_LOOK_NS);
    if (relay->far.conn)
        rpc_pulse_for(relay->rpc, relay->near.conn, &relay->flow, relay->far.conn);
}

static void message(struct conn *conn, void *context, struct msg *msg)
{
    struct side *side = context;
    struct relay *relay = side->relay;
    assert(side->conn == conn);
    rpc_door_release(relay->rpc, side->receiving_bytes);
    side->receiving_bytes = 0;
    if (side == &relay->near) {
        relay->flow.delivered = true;
        if (relay->look.heap_index == 0)
            timer_arm(&relay->look, env_now_ns() + RPC_LOOK_NS);
    }
    if (side->other->conn) {
        pass(side->other->conn, msg);
        if (rpc_door_overflows(relay->rpc, side->other->conn, RELAY_UNREAD_MAX))
            relay_end(relay);
        return;
    }
    assert(relay->connecting);
    list_push_back(&relay->early, &msg->link);
    if (++relay->early_count > RELAY_EARLY_MAX)
        relay_end(relay);
}

static void closed(struct conn *conn, void *context, int error)
{
    struct side *side = context;
    assert(side->conn == conn && error < 0);
    side->conn = NULL;
    relay_end(side->relay);
}

static bool receive(struct side *side, uint32_t bytes)
{
    struct rpc *rpc = side->relay->rpc;
    const struct conn *to = side->other->conn;
    if (!to || conn_backlog(to) > RELAY_BACKLOG_MAX || !rpc_door_fits(rpc, bytes))
        return false;
    side->receiving_bytes = bytes;
    rpc->held_bytes += bytes;
    return true;
}

static int room(struct conn *conn, void *context, const struct wire_header *header)
{
    struct side *side = context;
    assert(side->conn == conn);
    side->wanted_bytes = header->body_bytes + header->payload_bytes;
    if (receive(side, side->wanted_bytes))
        return 1;
    list_push_back(&side->relay->rpc->relay_waiters, &side->link);
    return 0;
}

static void sent(struct conn *conn, void *context)
{
    const struct side *side = context;
    assert(side->conn == conn);
    rpc_door_wake(side->relay->rpc);
}

static const struct conn_ops ops = {
    .message = message, .closed = closed, .room = room, .sent = sent};

void rpc_relay_resume(struct rpc *rpc)
{
    struct list waiters;
    struct list *link;
    list_init(&waiters);
    while ((link = list_pop_front(&rpc->relay_waiters)))
        list_push_back(&waiters, link);
    while ((link = list_pop_front(&waiters))) {
        struct side *side = list_entry(link, struct side, link);
        if (receive(side, side->wanted_bytes))
            conn_resume(side->conn); /* may deliver, and end the relay */
        else
            list_push_back(&rpc->relay_waiters, link);
    }
}

void rpc_relay_sweep(struct rpc *rpc, uint32_t sweeps_max)
{
    struct relay *relay, *after;
    list_for_each_safe (relay, after, &rpc->relays, link) {
        struct side *near = &relay->near, *far = &relay->far;
        if ((near->conn && rpc_door_still(near->conn, &near->pace, true, sweeps_max)) ||
            (far->conn && rpc_door_still(far->conn, &far->pace, true, sweeps_max)))
            relay_end(relay);
    }
}

/* Y1 */
static void introduce(struct relay *relay, struct conn *far)
{
    const struct key_owner *owner = conn_owner(relay->near.conn);
    const struct wire_relay_req req = {.role = owner->role, .key = owner->number};
    struct wire_header header = {.type = RPC_RELAY};
    uint32_t head_bytes = rpc_encode(relay->rpc, &header, &req, sizeof req, NULL, 0);
    conn_send(far, relay->rpc->scratch, head_bytes, (struct buf_slice){0});
}

int rpc_relay_admit(const struct rpc *rpc, const struct conn *near)
{
    const struct rpc_caller caller = rpc_caller_of(near);
    return caller.role < KEY_MOUNT ? -EPERM : rpc_gate_admit(rpc, &caller, RPC_HELLO);
}

void rpc_relay_review(struct rpc *rpc)
{
    struct relay *relay, *after;
    list_for_each_safe (relay, after, &rpc->relays, link) {
        if ((relay->near.conn && rpc_relay_admit(rpc, relay->near.conn) < 0) ||
            (relay->far.conn && rpc_gate_rejects(rpc, relay->far.conn)))
            relay_end(relay);
    }
}

static may_yield void connect_fiber(void *arg)
{
    struct relay *relay = arg;
    struct conn *far = NULL;
    struct net_addrs addrs;
    rpc_addrs(relay->rpc, &relay->addr, &addrs);
    int result = rpc_reach(relay->rpc, &addrs, env_now_ns() + RPC_CONNECT_TIMEOUT_NS, &ops,
                           &relay->far, &far);
    relay->connecting = false;
    relay->far.conn = far;
    if (result < 0 || !relay->near.conn) {
        relay_end(relay);
        return;
    }
    introduce(relay, far);
    struct list *link;
    while ((link = list_pop_front(&relay->early)))
        pass(far, list_entry(link, struct msg, link));
    rpc_door_wake(relay->rpc);
}

void rpc_relay_begin(struct rpc *rpc, struct conn *near, uint32_t node)
{
    struct net_addr addr;
    if (!rpc->guide.addr || !rpc->guide.addr(rpc->guide.context, node, &addr) ||
        rpc->relay_count >= RELAYS_MAX) {
        conn_close(near);
        return;
    }
    struct relay *relay = mem_zalloc(sizeof *relay);
    *relay = (struct relay){.rpc = rpc, .connecting = true, .addr = addr};
    relay->near = (struct side){.relay = relay, .conn = near, .other = &relay->far};
    relay->far = (struct side){.relay = relay, .other = &relay->near};
    list_init(&relay->near.link);
    list_init(&relay->far.link);
    list_init(&relay->early);
    timer_init(&relay->look, look_due);
    list_push_back(&rpc->relays, &relay->link);
    rpc->relay_count++;
    conn_set_ops(near, &ops, &relay->near);
    fiber_spawn("rpc-relay", connect_fiber, relay);
}

/* SPDX-License-Identifier: MIT */
/* How a client reaches a server.
 *
 * Problem. The path between a client and one server can be cut while both reach everybody else: by
 * a firewall rule, a switch port, a route. The cluster sees a healthy server, and names it as
 * primary.
 *
 * Way. Directly, as long as one of the server's addresses can be reached (reach.c). If not, another
 * live server passes the messages on (relay.c): the connection to it begins with RELAY and is then
 * used like any other.
 *
 *   direct  --no connection can be made------------------------------>  by relay
 *   direct  --no answer for WATCH_NS, and a new connection fails----->  by relay
 *   by relay  --a direct connection can be made, or nobody asks------>  direct
 *
 * Invariants.
 * V1. A way changes only by ending the connection: its calls end with -ERR_CONN_LOST, and who asks
 *     again does so over a newer one (I6 in rpc.c).
 * V2. A server that works costs nothing but a timer: it is tried only while calls wait and none has
 *     been answered for WATCH_NS. Trying is to connect: requests that take long, and slow networks,
 *     are no reason to change the way. On a full link, a new connection may take too long. There
 *     it is enough that bytes cross the old one (pulse.c).
 * V3. Each new connection takes the next relay. The last one may be cut off from the server, too.
 *
 * Not here. Which servers live: the guide's word (map/way.c). Servers reach each other directly or
 * not at all: who is cut off from the others is to be left out of groups, not helped. */
#include "net/rpc_internal.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "format/wire_net.h"

enum { RELAY_TRIES = 3 };
#define WATCH_NS   (1250 * NS_PER_MS) /* more than a long poll of the map */
#define TRY_NS     (1500 * NS_PER_MS) /* for a connection */
#define RETURN_NS  (2 * NS_PER_S)     /* between two attempts to go back */
#define REFUSED_NS (3 * NS_PER_S)     /* a process that died is out of the map by then */
#define FAR_NS     (3 * NS_PER_S)     /* more, for a connection to another site */
#define UNUSED_NS  (60 * NS_PER_S)

bool rpc_way_is_awaited(const struct rpc_peer *peer)
{
    return !list_empty(&peer->waiting) || (peer->conn && !list_empty(&peer->conn->calls));
}

static may_yield bool is_reachable(const struct rpc_peer *peer)
{
    return rpc_probe(peer->rpc, &peer->addr, env_now_ns() + TRY_NS) == 0;
}

/* V1. */
static void change_way(struct rpc_peer *peer, bool relayed)
{
    peer->way.relayed = relayed;
    rpc_cut(peer->rpc, &peer->addr);
    rpc_report_lost(peer->rpc, &peer->addr, peer->peer_node, -ERR_CONN_LOST);
}

/* ---- by relay ------------------------------------------------------------------------------- */

static may_yield void return_fiber(void *arg)
{
    struct rpc_peer *peer = arg;
    struct rpc_way *way = &peer->way;
    uint64_t used_ns = env_now_ns();
    bool reachable = false;
    while (!reachable && env_now_ns() < used_ns + UNUSED_NS) {
        fiber_sleep(RETURN_NS);
        if (rpc_way_is_awaited(peer) || way->heard)
            used_ns = env_now_ns();
        way->heard = false;
        reachable = is_reachable(peer);
    }
    change_way(peer, false);
}

static void relay_begins(struct rpc_peer *peer)
{
    char text[NET_ADDR_TEXT_MAX];
    net_addr_print(&peer->addr, text);
    log_warn("rpc-way",
             "to=%s why=\"it cannot be reached from here\" "
             "effect=\"other servers pass messages on if they reach it; slower\"",
             text);
    fiber_spawn("rpc-return", return_fiber, peer);
}

static may_yield int connect_by_relay(struct rpc_peer *peer, struct conn **ret)
{
    struct rpc *rpc = peer->rpc;
    for (uint32_t i = 0; i < RELAY_TRIES; i++) {
        struct net_addr via;
        struct net_addrs addrs;
        struct wire_relay_req req = {0};
        if (!rpc->guide.relay(rpc->guide.context, &peer->addr, peer->way.turn, &via, &req.node))
            break;
        peer->way.turn++; /* V3 */
        rpc_addrs(rpc, &via, &addrs);
        if (rpc_reach(rpc, &addrs, env_now_ns() + TRY_NS, &rpc_conn_ops, NULL, ret) == 0) {
            struct wire_header header = {.type = RPC_RELAY};
            uint32_t head_bytes = rpc_encode(rpc, &header, &req, sizeof req, NULL, 0);
            conn_send(*ret, rpc->scratch, head_bytes, (struct buf_slice){0});
            if (!peer->way.relayed)
                relay_begins(peer);
            peer->way.relayed = true;
            return 0;
        }
    }
    return -ERR_TIMED_OUT;
}

/* ---- the choice ----------------------------------------------------------------------------- */

static bool has_others(const struct rpc *rpc)
{
    return rpc->guide.relay && rpc->identity.node == 0 && !PLANT(NET_RELAY_UNUSED);
}

int rpc_way_connect(struct rpc_peer *peer, struct conn **ret_conn)
{
    struct rpc_way *way = &peer->way;
    int result = -ERR_TIMED_OUT;
    if (!way->relayed) {
        const uint64_t deadline_ns = env_now_ns() + RPC_CONNECT_TIMEOUT_NS;
        struct net_addrs addrs;
        if (peer->rpc->identity.dial.far)
            return net_connect_by(peer->rpc->identity.dial, &peer->addr, deadline_ns + FAR_NS,
                                  &rpc_conn_ops, NULL, ret_conn);
        rpc_addrs(peer->rpc, &peer->addr, &addrs);
        result = rpc_reach(peer->rpc, &addrs, deadline_ns, &rpc_conn_ops, NULL, ret_conn);
        bool refused = result == -ERR_CONN_REFUSED;
        uint64_t now_ns = env_now_ns();
        if (!refused)
            way->refused_ns = 0;
        else if (way->refused_ns == 0)
            way->refused_ns = now_ns;
        if (result == 0 || (refused && now_ns < way->refused_ns + REFUSED_NS))
            return result;
    }
    if (peer->conn || !has_others(peer->rpc) || connect_by_relay(peer, ret_conn) < 0)
        return result;
    return 0;
}

static may_yield void probe_fiber(void *arg)
{
    struct rpc_peer *peer = arg;
    const uint64_t began_ns = env_now_ns();
    bool reachable = is_reachable(peer);
    peer->way.probing = false;
    if (reachable || peer->way.heard || peer->way.relayed || !peer->conn)
        return;
    if (peer->conn->flow.alive_ns >= began_ns)
        return; /* V2 */
    relay_begins(peer);
    change_way(peer, true);
}

static void watch_due(struct timer *timer)
{
    struct rpc_peer *peer = container_of(timer, struct rpc_peer, way.watch);
    struct rpc_way *way = &peer->way;
    if (!rpc_way_is_awaited(peer))
        return;                                                        /* the next call arms it */
    if (!way->heard && peer->conn && !way->probing && !way->relayed) { /* V2 */
        way->probing = true;
        fiber_spawn("rpc-probe", probe_fiber, peer);
    }
    way->heard = false;
    timer_arm(&way->watch, env_now_ns() + WATCH_NS);
}

void rpc_way_init(struct rpc_peer *peer)
{
    timer_init(&peer->way.watch, watch_due);
}

void rpc_way_watch(struct rpc_peer *peer)
{
    if (has_others(peer->rpc))
        timer_arm(&peer->way.watch, env_now_ns() + WATCH_NS);
}

void rpc_set_guide(struct rpc *rpc, const struct rpc_guide *guide)
{
    rpc->guide = *guide;
}

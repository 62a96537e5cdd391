/* SPDX-License-Identifier: MIT */
/* A server with two addresses.
 *
 * Problem. A machine has two links, and one of them dies: a cable, a port, a switch. Nothing says
 * so. TCP would try for USER_TIMEOUT (15 s); by then leases have ended, other nodes lead the
 * groups, and mounts are fenced.
 *
 * Way. A peer is a process, not an address: it has all of the process's addresses, and the first of
 * them is its name (the guide tells; map/way.c). One connection goes to it, over the address that
 * has answered. While somebody waits for the peer, we look every LOOK_NS whether its host has
 * confirmed what we sent.
 *
 *   to connect:   the first address, and STAGGER_NS later, or after an error, the other one, too
 *   a look:       all is confirmed                   -> send a pulse, so that there is something to
 *                                                       confirm
 *   the next:     nothing came from the other host   -> connect to the other address; if that
 *                                                       succeeds, go on there
 *   later:        the first address answers again    -> go back to it
 *
 * Where MPTCP is set up, the connection itself has both links. Then its host does not fall silent,
 * and all this is left for the time before the second path is there (ADR-0021).
 *
 * Invariants.
 * R1. A slow process is no reason to change: its host's kernel confirms bytes by itself.
 * R2. The old connection ends only when the other address has answered, and the host is still
 *     silent on the old one. Who is silent everywhere is left to the lease.
 * R3. A connection that is refused proves that the process is gone only if its other address does
 *     not answer either, for STAGGER_NS.
 * R4. A change is the loss of a connection, as any other (V1 in way.c).
 * R5. Servers call clients over the clients' connections. So a client looks also while it does not
 *     wait: it must have come back before a recall is given up.
 *
 * Limits. A link that dies again and again is used again after 2 s, then 4, up to 64.
 *
 * Not here. Several links at once for more speed: that is what bonding is for. */
#include "net/rpc_internal.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "env/progress.h"

#define STAGGER_NS  (200 * NS_PER_MS)
#define LOOK_NS     (200 * NS_PER_MS)
#define SILENT_NS   (100 * NS_PER_MS) /* so long at least: a full peer confirms without taking */
#define TRY_NS      (2 * NS_PER_S)
#define BACK_MIN_NS (2 * NS_PER_S)
#define BACK_MAX_NS (64 * NS_PER_S)
#define CALM_NS     (60 * NS_PER_S)

/* ---- connecting ----------------------------------------------------------------------------- */

struct reach;

struct attempt {
    struct reach *reach;
    struct net_addr addr;
};

struct reach {
    struct attempt attempts[NET_ADDRS_MAX];
    const struct rpc *rpc;
    struct waitq wait;
    uint64_t deadline_ns;
    struct conn *conn; /* the first that was made */
    uint32_t users;
    uint32_t ended;
    int result;
    bool over; /* nobody waits any more */
};

/* A server whose key is revoked is as good as none. It gets no message, for HELLO has a secret. */
static may_yield int dial(const struct rpc *rpc, const struct net_addr *addr, bool two_links,
                          uint64_t deadline_ns, struct conn **ret_conn)
{
    struct net_dial how = rpc->identity.dial;
    struct conn *conn;
    how.two_links |= two_links;
    const int result = net_connect_by(how, addr, deadline_ns, &conn_ops_ignore, NULL, &conn);
    if (result < 0)
        return result;
    if (rpc_gate_rejects(rpc, conn) && !PLANT(NET_REVOKED_SERVES)) {
        conn_close(conn);
        return -ERR_CONN_REFUSED;
    }
    *ret_conn = conn;
    return 0;
}

static void reach_put(struct reach *reach)
{
    if (--reach->users == 0)
        mem_free(reach);
}

static void note_error(struct reach *reach, int error)
{
    if (reach->result == 0 || reach->result == -ERR_TIMED_OUT || error == -ERR_CONN_REFUSED)
        reach->result = error;
}

/* Nobody has spoken on it yet, so the other end has nothing to answer. */
static void early_message(struct conn *conn, void *context, struct msg *msg)
{
    (void)conn;
    (void)context;
    msg_free(msg);
}

static void early_end(struct conn *conn, void *context, int error)
{
    struct reach *reach = context;
    if (reach->conn != conn)
        return;
    reach->conn = NULL;
    note_error(reach, error);
}

static const struct conn_ops early_ops = {.message = early_message, .closed = early_end};

static may_yield void attempt_fiber(void *arg)
{
    struct attempt *attempt = arg;
    struct reach *reach = attempt->reach;
    struct conn *conn;
    int result = dial(reach->rpc, &attempt->addr, true, reach->deadline_ns, &conn);
    if (result == 0)
        conn_set_ops(conn, &early_ops, reach);
    if (result < 0)
        note_error(reach, result);
    else if (reach->over || reach->conn)
        conn_close(conn);
    else
        reach->conn = conn;
    reach->ended++;
    waitq_wake_all(&reach->wait);
    reach_put(reach);
}

static void attempt_begin(struct reach *reach, const struct net_addr *addr)
{
    struct attempt *attempt = &reach->attempts[reach->users - 1];
    *attempt = (struct attempt){reach, *addr};
    reach->users++;
    fiber_spawn("rpc-reach", attempt_fiber, attempt);
}

int rpc_reach(const struct rpc *rpc, const struct net_addrs *addrs, uint64_t deadline_ns,
              const struct conn_ops *ops, void *context, struct conn **ret_conn)
{
    if (addrs->count == 1) {
        const int result = dial(rpc, &addrs->at[0], false, deadline_ns, ret_conn);
        if (result == 0)
            conn_set_ops(*ret_conn, ops, context);
        return result;
    }
    struct reach *reach = mem_zalloc(sizeof *reach);
    reach->deadline_ns = deadline_ns;
    reach->rpc = rpc;
    reach->users = 1;
    waitq_init(&reach->wait);
    uint32_t begun = 0;
    while (!reach->conn && !reach->over && reach->ended < addrs->count) {
        if (begun < addrs->count)
            attempt_begin(reach, &addrs->at[begun++]);
        bool soon = begun < addrs->count || reach->result == -ERR_CONN_REFUSED; /* R3 */
        uint64_t until_ns = soon ? MIN(env_now_ns() + STAGGER_NS, deadline_ns) : deadline_ns;
        bool late = waitq_wait(&reach->wait, until_ns) == -ERR_TIMED_OUT;
        reach->over = late && begun == addrs->count;
    }
    struct conn *conn = reach->conn;
    int result = reach->result < 0 ? reach->result : -ERR_TIMED_OUT;
    reach->over = true;
    reach->conn = NULL;
    if (conn) {
        conn_set_ops(conn, ops, context);
        *ret_conn = conn;
        result = 0;
    }
    reach_put(reach);
    return result;
}

void rpc_addrs(const struct rpc *rpc, const struct net_addr *name, struct net_addrs *ret_addrs)
{
    const struct rpc_guide *guide = &rpc->guide;
    if (!guide->addrs || !guide->addrs(guide->context, name, ret_addrs))
        *ret_addrs = (struct net_addrs){.at = {*name}, .count = 1};
}

int rpc_probe(const struct rpc *rpc, const struct net_addr *name, uint64_t deadline_ns)
{
    struct net_addrs addrs;
    struct conn *conn;
    rpc_addrs(rpc, name, &addrs);
    int result = rpc_reach(rpc, &addrs, deadline_ns, &conn_ops_ignore, NULL, &conn);
    if (result == 0)
        conn_close(conn);
    return result;
}

/* ---- a link dies ---------------------------------------------------------------------------- */

static bool goes_to(const struct rpc_conn *rconn, const struct net_addr *addr)
{
    struct net_addr used;
    conn_peer_addr(rconn->conn, &used);
    return memcmp(&used, addr, sizeof used) == 0;
}

/* Has the other host not said a word since the last look, when it had something to confirm? */
static bool is_silent(const struct rpc_peer *peer)
{
    const struct rpc_way *way = &peer->way;
    struct conn_progress progress;
    conn_progress(peer->conn->conn, &progress);
    return progress.bytes == way->bytes && progress.silent_ns >= SILENT_NS;
}

static void change(struct rpc_peer *peer, struct conn *conn, const char *why)
{
    char name[NET_ADDR_TEXT_MAX], used[NET_ADDR_TEXT_MAX];
    struct net_addr addr;
    conn_peer_addr(conn, &addr);
    net_addr_print(&peer->addr, name);
    net_addr_print(&addr, used);
    log_warn("rpc-link", "to=%s by=%s why=\"%s\"", name, used, why);
    rpc_peer_change(peer, conn);
}

/* Is the peer connected, but not at its first address? */
static bool is_away(const struct rpc_peer *peer)
{
    return peer->conn && !peer->way.relayed && !goes_to(peer->conn, &peer->way.first);
}

static may_yield void back_fiber(void *arg)
{
    struct rpc_peer *peer = arg;
    struct conn *conn = NULL;
    int result = -ERR_TIMED_OUT;
    fiber_sleep(peer->way.back_ns);
    while (result < 0 && is_away(peer)) {
        result = dial(peer->rpc, &peer->way.first, true, env_now_ns() + TRY_NS, &conn);
        if (result < 0)
            fiber_sleep(peer->way.back_ns);
    }
    peer->way.returning = false;
    if (conn && is_away(peer))
        change(peer, conn, "its first address answers again");
    else if (conn)
        conn_close(conn);
}

static may_yield void change_fiber(void *arg)
{
    struct rpc_peer *peer = arg;
    struct rpc_conn *before = peer->conn;
    struct net_addrs addrs, others = {0};
    struct conn *conn = NULL;
    if (before) {
        before->refs++;
        rpc_addrs(peer->rpc, &peer->addr, &addrs);
        for (uint32_t i = 0; i < addrs.count; i++) {
            if (!goes_to(before, &addrs.at[i]))
                others.at[others.count++] = addrs.at[i];
        }
    }
    if (others.count > 0 &&
        rpc_reach(peer->rpc, &others, env_now_ns() + TRY_NS, &conn_ops_ignore, NULL, &conn) < 0)
        conn = NULL;
    peer->way.changing = false;
    if (conn && peer->conn == before && is_silent(peer)) /* R2 */
        change(peer, conn, "the link to its other address is dead");
    else if (conn)
        conn_close(conn);
    if (before)
        rpc_conn_put(before);
}

/* The next look tells whether something has come by then. sends: a message leaves in any case. */
static void look_later(struct rpc_peer *peer, bool sends)
{
    struct rpc_way *way = &peer->way;
    struct conn_progress progress;
    conn_progress(peer->conn->conn, &progress);
    if (progress.silent_ns == 0 && !sends)
        rpc_pulse(peer->conn, 0); /* something for the other host to confirm */
    way->bytes = progress.bytes;
    timer_arm(&way->look, env_now_ns() + LOOK_NS);
}

static void look(struct timer *timer)
{
    struct rpc_peer *peer = container_of(timer, struct rpc_peer, way.look);
    struct rpc_way *way = &peer->way;
    if (!peer->conn || (!rpc_way_is_awaited(peer) && peer->rpc->identity.node != 0)) /* R5 */
        return; /* the next connection, or call, arms it */
    if (is_silent(peer) && !way->changing && !PLANT(NET_DEAD_LINK_KEPT)) {
        way->changing = true;
        fiber_spawn("rpc-change", change_fiber, peer);
    }
    look_later(peer, false);
}

void rpc_links_init(struct rpc_peer *peer)
{
    timer_init(&peer->way.look, look);
}

void rpc_links_connected(struct rpc_peer *peer)
{
    struct rpc_way *way = &peer->way;
    struct net_addrs addrs;
    rpc_addrs(peer->rpc, &peer->addr, &addrs);
    way->several = addrs.count > 1 && !way->relayed;
    way->first = addrs.at[0];
    if (!way->several)
        return;
    rpc_links_watch(peer);
    if (!is_away(peer) || way->returning)
        return;
    uint64_t now_ns = env_now_ns();
    bool calm = way->back_ns == 0 || now_ns > way->away_ns + CALM_NS;
    way->back_ns = calm ? BACK_MIN_NS : MIN(2 * way->back_ns, BACK_MAX_NS);
    way->away_ns = now_ns;
    way->returning = true;
    fiber_spawn("rpc-back", back_fiber, peer);
}

void rpc_review_addrs(struct rpc *rpc)
{
    struct htable_node *node;
    for (node = htable_walk(&rpc->peers, NULL); node; node = htable_walk(&rpc->peers, node)) {
        struct rpc_peer *peer = container_of(node, struct rpc_peer, node);
        if (peer->conn && !peer->way.several)
            rpc_links_connected(peer);
        else if (!peer->conn && peer->connecting) /* perhaps to an address that is dead */
            rpc_peer_connect(peer);
    }
}

void rpc_links_watch(struct rpc_peer *peer)
{
    if (peer->way.several && peer->way.look.heap_index == 0 && peer->conn)
        look_later(peer, true);
}

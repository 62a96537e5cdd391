/* SPDX-License-Identifier: MIT */
/* Calling (theory in rpc.c).
 *
 * A peer is idle, connecting or connected:
 *   idle -> connecting        rpc_send finds no connection
 *   connecting -> connected   connect_fiber; HELLO goes first, then the calls that waited
 *   connecting -> idle        connect_fiber fails; every waiting call ends with its error
 * Several fibers may try, if more addresses become known meanwhile: the first to succeed counts.
 *   connected -> idle         the connection ends; every unanswered call ends with -ERR_CONN_LOST
 * Calls do not wait for the answer to HELLO, since a server that refuses HELLO refuses them too. A
 * call to a client's session never waits for a connection: if there is none, the call fails. */
#include "net/rpc_internal.h"

#include "base/assert.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/plant.h"

#define LATE_NS     (10 * NS_PER_MS) /* a timer that fires so late tells that we slept */
#define CATCH_UP_NS (50 * NS_PER_MS)
#define PROMPT_NS   NS_PER_S /* a server that needs longer is late itself, and not its link */

static uint64_t addr_hash(const struct net_addr *addr)
{
    return hash_bytes(addr, sizeof *addr, 0);
}

static struct rpc_peer *peer_find(struct rpc *rpc, const struct net_addr *addr)
{
    struct htable_node *node;
    for (node = htable_first(&rpc->peers, addr_hash(addr)); node; node = htable_next(node)) {
        struct rpc_peer *peer = container_of(node, struct rpc_peer, node);
        if (memcmp(&peer->addr, addr, sizeof *addr) == 0)
            return peer;
    }
    return NULL;
}

static struct rpc_peer *peer_find_or_new(struct rpc *rpc, const struct net_addr *addr)
{
    struct rpc_peer *peer = peer_find(rpc, addr);
    if (peer)
        return peer;
    peer = mem_zalloc(sizeof *peer);
    peer->rpc = rpc;
    peer->addr = *addr;
    list_init(&peer->waiting);
    rpc_way_init(peer);
    rpc_links_init(peer);
    htable_insert(&rpc->peers, &peer->node, addr_hash(addr));
    return peer;
}

void rpc_withdraw(struct rpc_async *async)
{
    if (async->conn && async->conn->conn)
        conn_withdraw(async->conn->conn, async->node.hash);
}

/* The request, in rpc->scratch, cannot go to a connection yet. */
static void request_keep(struct rpc_async *async, uint32_t head_bytes)
{
    async->head = memcpy(mem_alloc(head_bytes), async->rpc->scratch, head_bytes);
    async->head_bytes = head_bytes;
    if (async->call.payload.buf)
        buf_get(async->call.payload.buf);
}

static void request_free(struct rpc_async *async)
{
    mem_free(async->head);
    async->head = NULL;
    buf_put(async->call.payload.buf);
}

/* I1: the one place where a call ends. */
static void call_end(struct rpc_async *async, int status, struct msg *reply)
{
    htable_remove(&async->rpc->calls, &async->node);
    list_remove(&async->link);
    timer_cancel(&async->timer);
    if (async->head)
        request_free(async);
    async->call.status = status;
    async->call.reply = reply;
    async->done(async);
}

void rpc_calls_fail(struct list *calls, int error)
{
    /* done() may call rpc_send to this very peer: end only those that are here now. */
    struct list failed;
    list_init(&failed);
    struct list *link;
    while ((link = list_pop_front(calls)) != NULL)
        list_push_back(&failed, link);
    while (!list_empty(&failed))
        call_end(list_first(&failed, struct rpc_async, link), error, NULL);
}

void rpc_call_answered(struct rpc_conn *rconn, struct msg *msg)
{
    struct htable_node *node = htable_first(&rconn->rpc->calls, msg->header->request_id);
    struct rpc_async *async = node ? container_of(node, struct rpc_async, node) : NULL;
    const uint64_t served_ns = msg->header->served_us * NS_PER_US;
    if (!async || async->conn != rconn || async->call.type != (enum rpc_type)msg->header->type) {
        if (msg->header->status >= 0 && served_ns < PROMPT_NS)
            rconn->late_ns = env_now_ns();
        rpc_pulse_hear(rconn, msg->header);
        msg_free(msg); /* its deadline has passed, or there was no such call */
        return;
    }
    const uint64_t took_ns = env_now_ns() - async->sent_ns;
    const uint64_t round_ns = took_ns - MIN(served_ns, took_ns);
    rconn->round_ns = MIN(rconn->round_ns, round_ns);
    async->call.fixed_ns = served_ns ? served_ns + rconn->round_ns : UINT64_MAX;
    rconn->silent = false;
    if (rconn->peer)
        rconn->peer->way.heard = true;
    call_end(async, msg->header->status, msg);
}

/* No room is offered: the caller may have withdrawn it. */
void rpc_calls_send(struct rpc_conn *rconn)
{
    struct rpc_async *async;
    list_for_each (async, &rconn->calls, link) {
        if (!async->head)
            continue;
        if (!PLANT(NET_CALL_DROPPED))
            conn_send(rconn->conn, async->head, async->head_bytes, async->call.payload);
        request_free(async);
    }
}

static void connected(struct rpc_peer *peer, struct conn *conn)
{
    struct rpc_conn *rconn = peer->conn = rpc_conn_new(peer->rpc, conn, peer, &peer->addr);
    rpc_hello_send(rconn);
    struct list *link;
    while ((link = list_pop_front(&peer->waiting)) != NULL) {
        struct rpc_async *async = list_entry(link, struct rpc_async, link);
        assert(async->head);
        async->conn = rconn;
        list_push_back(&rconn->calls, &async->link);
    }
    rpc_calls_send(rconn);
    rpc_links_connected(peer);
}

/* A seed may turn out to be the second address of a process. Its HELLO would end the connection
 * that goes by the name. */
static bool is_connected_by_name(const struct rpc_peer *peer)
{
    struct net_addrs addrs;
    rpc_addrs(peer->rpc, &peer->addr, &addrs);
    const struct rpc_peer *named = peer_find(peer->rpc, &addrs.at[0]);
    return named && named->conn;
}

static may_yield void connect_fiber(void *arg)
{
    struct rpc_peer *peer = arg;
    struct conn *conn;
    int result = rpc_way_connect(peer, &conn);
    peer->connecting--;
    if (result == 0 && (peer->conn || is_connected_by_name(peer))) {
        conn_close(conn); /* another one was faster */
        rpc_calls_fail(&peer->waiting, -ERR_CONN_LOST);
    } else if (result == 0) {
        connected(peer, conn);
    }
    if (result == 0 || peer->connecting > 0 || peer->conn)
        return;
    rpc_report_lost(peer->rpc, &peer->addr, peer->peer_node,
                    result == -ERR_CONN_REFUSED ? result : -ERR_CONN_LOST);
    rpc_calls_fail(&peer->waiting, result);
}

void rpc_peer_connect(struct rpc_peer *peer)
{
    assert(!peer->conn);
    peer->connecting++;
    fiber_spawn("rpc-connect", connect_fiber, peer);
}

void rpc_peer_change(struct rpc_peer *peer, struct conn *conn)
{
    uint32_t node = peer->peer_node;
    assert(peer->conn);
    peer->connecting++; /* who is told now, and calls again, waits for the new one */
    rpc_conn_drop(peer->conn, -ERR_CONN_LOST);
    peer->connecting--;
    connected(peer, conn);
    rpc_report_lost(peer->rpc, &peer->addr, node, -ERR_CONN_LOST);
}

/* A process that was stopped, or waited long for a processor, finds its timers due before it reads
 * the answers that came meanwhile. They count. A call that is sent after its deadline gets
 * CATCH_UP_NS, too, unless the peer is silent. Else these times would add up for callers who wait
 * for each other. */
static void deadline_passed(struct timer *timer)
{
    struct rpc_async *async = container_of(timer, struct rpc_async, timer);
    uint64_t now_ns = env_now_ns();
    if (now_ns > async->call.deadline_ns + LATE_NS && async->conn && !async->late &&
        !PLANT(NET_SLEEP_IS_SILENCE)) {
        async->late = true;
        timer_arm(timer, now_ns + CATCH_UP_NS);
        return;
    }
    if (async->conn)
        async->conn->silent = true;
    async->call.queued = async->conn && async->conn->late_ns > async->sent_ns;
    if (async->conn && !async->head)
        rpc_jam_begin(async->conn);
    rpc_withdraw(async);
    call_end(async, -ERR_TIMED_OUT, NULL);
}

/* I7. rconn NULL: there is none yet, so it goes to a node. */
static uint32_t level_for(const struct rpc *rpc, const struct rpc_conn *rconn)
{
    const bool to_client = rconn && !rconn->peer && !PLANT(LEVEL_CLIENT_OVERTAXED);
    return to_client ? MIN(rpc_level(rpc), rconn->peer_level) : rpc_level(rpc);
}

/* Encode the message into rpc->scratch and expect its reply over rconn, if there is one already.
 * Returns the head's length. */
static inline uint32_t call_begin(struct rpc *rpc, struct rpc_conn *rconn, struct rpc_async *async)
{
    struct rpc_call *call = &async->call;
    async->rpc = rpc;
    async->conn = rconn;
    async->head = NULL;
    async->late = rconn && rconn->silent && call->deadline_ns && call->deadline_ns <= env_now_ns();
    async->sent_ns = env_now_ns();
    call->reply = NULL;
    call->queued = false;
    struct wire_header header = {
        .level = (uint16_t)level_for(rpc, rconn),
        .type = (uint16_t)call->type,
        .request_id = PLANT(NET_REPLY_UNMATCHED) ? 1 : ++rpc->next_request_id,
        .group = call->group,
        .epoch = call->epoch,
        .payload_bytes = call->payload.bytes,
    };
    uint32_t head_bytes = rpc_encode(rpc, &header, call->body, rpc_row(call->type)->request_bytes,
                                     call->tail, ARRAY_COUNT(call->tail));
    htable_insert(&rpc->calls, &async->node, header.request_id);
    list_init(&async->link);
    if (rconn)
        list_push_back(&rconn->calls, &async->link);
    timer_init(&async->timer, deadline_passed);
    if (call->deadline_ns && !PLANT(NET_DEADLINE_IGNORED))
        timer_arm(&async->timer, call->deadline_ns);
    rpc->stats.calls++;
    return head_bytes;
}

void rpc_send(struct rpc *rpc, const struct net_addr *to, struct rpc_async *async)
{
    struct rpc_call *call = &async->call;
    struct rpc_peer *peer = peer_find_or_new(rpc, to);
    uint32_t head_bytes = call_begin(rpc, peer->conn, async);
    if (peer->way.watch.heap_index == 0)
        rpc_way_watch(peer);
    if (peer->way.several)
        rpc_links_watch(peer);
    rpc_pulses_watch(rpc, call);
    if (peer->conn && peer->conn->jam.until_bytes == 0) {
        if (call->room.bytes > 0)
            conn_send_offer(peer->conn->conn, rpc->scratch, head_bytes, call->room);
        else
            conn_send(peer->conn->conn, rpc->scratch, head_bytes, call->payload);
        rpc_fabric_count(peer->conn, call);
        return;
    }
    request_keep(async, head_bytes);
    if (peer->conn)
        return;
    list_push_back(&peer->waiting, &async->link);
    if (!peer->connecting)
        rpc_peer_connect(peer);
}

static void not_connected(struct timer *timer)
{
    struct rpc_async *async = container_of(timer, struct rpc_async, timer);
    call_end(async, -ERR_CONN_LOST, NULL);
}

void rpc_send_session(struct rpc *rpc, uint64_t id, struct rpc_async *async)
{
    const struct rpc_session *session = rpc_session_find(rpc, id);
    struct rpc_conn *rconn =
        session ? list_last(&session->conns, struct rpc_conn, session_link) : NULL;
    uint32_t head_bytes = call_begin(rpc, rconn, async);
    if (rconn) {
        if (rconn->jam.until_bytes == 0)
            conn_send(rconn->conn, rpc->scratch, head_bytes, async->call.payload);
        else
            request_keep(async, head_bytes);
        return;
    }
    timer_cancel(&async->timer);
    timer_init(&async->timer, not_connected); /* I2 */
    timer_arm(&async->timer, env_now_ns());
}

void rpc_cut(struct rpc *rpc, const struct net_addr *addr)
{
    struct rpc_peer *peer = peer_find(rpc, addr);
    if (!peer)
        return;
    if (peer->conn)
        rpc_conn_drop(peer->conn, -ERR_CONN_LOST);
    rpc_calls_fail(&peer->waiting, -ERR_CONN_LOST);
}

static void waiter_done(struct rpc_async *async)
{
    struct rpc_waiter *waiter = container_of(async, struct rpc_waiter, async);
    waiter->done = true;
    waitq_wake_all(&waiter->ended);
}

void rpc_waiter_init(struct rpc_waiter *waiter, const struct rpc_call *call)
{
    *waiter = (struct rpc_waiter){.async.call = *call, .async.done = waiter_done};
    waitq_init(&waiter->ended);
}

int rpc_waiter_wait(struct rpc_waiter *waiter)
{
    while (!waiter->done)
        (void)waitq_wait(&waiter->ended, 0); /* the call has a deadline of its own */
    return waiter->async.call.status;
}

static may_yield int wait_done(struct rpc_waiter *waiter, struct rpc_call *call)
{
    call->status = rpc_waiter_wait(waiter);
    call->reply = waiter->async.call.reply;
    return call->status;
}

int rpc_call(struct rpc *rpc, const struct net_addr *to, struct rpc_call *call)
{
    struct rpc_waiter waiter;
    rpc_waiter_init(&waiter, call);
    rpc_send(rpc, to, &waiter.async);
    return wait_done(&waiter, call);
}

int rpc_call_session(struct rpc *rpc, uint64_t session, struct rpc_call *call)
{
    struct rpc_waiter waiter;
    rpc_waiter_init(&waiter, call);
    rpc_send_session(rpc, session, &waiter.async);
    return wait_done(&waiter, call);
}

void rpc_call_fini(struct rpc_call *call)
{
    if (call->reply)
        msg_free(call->reply);
    call->reply = NULL;
}

bool rpc_reply_body(const struct rpc_call *call, void *out, uint32_t bytes, struct slice *ret_tail)
{
    struct slice tail = {0};
    if (!call->reply || rpc_split_body(call->reply, out, bytes, &tail) < 0) {
        memset(out, 0, bytes);
        tail = (struct slice){0};
        if (ret_tail)
            *ret_tail = tail;
        return false;
    }
    if (ret_tail)
        *ret_tail = tail;
    return true;
}

/* SPDX-License-Identifier: MIT */
/* Pulses: a client behind a full link is not taken for silent.
 *
 * Problem. A server fences a client that does not answer a recall within a lease. But 1 MiB needs
 * 4 s on a link of 2 Mbit/s. The recall may stand behind such a reply, and its answer behind such a
 * request. Both may stand in a modem's queue, behind the bytes of other connections. After the
 * fence, other clients would miss what this one has written.
 *
 * Way. Silence counts from the last *sign* that the client lives, and that its link is full. A
 * queue delays signs as it delays answers. But signs follow each other closely, and wait for no
 * question. There are three kinds.
 *
 *     a pulse   The client sends one to each server, every PULSE_NS. It does so while a call for
 *               bytes of a file is older than that, and its connection is busy and moves.
 *     a crawl   Bytes have come for a look's time, and no message has ended. Pulses are behind
 *               them. A relay passes only whole messages on. So it sends a pulse for each crawl.
 *     a lag     Bytes come, and our PING has had no answer for PULSE_NS. That answer is behind
 *               them, and so are the pulses. This happens if a fast link becomes slow while many
 *               small messages are under way. A client refuses a PING at once, and that will do.
 *
 * The client learns more from its looks. A group whose replies arrive is not stalled (N4 in
 * throttle.c). A server whose host confirms bytes can be reached (V2 in way.c).
 *
 * Invariants.
 * U1. A sign only puts a deadline off. It grants nothing, and prolongs no lease.
 * U2. A client that is dead, stopped or cut off gives no sign. Only what it had sent still arrives.
 *     A crawl or lag counts from the look before it. So bytes that come at once put nothing off.
 * U3. Other traffic is no sign. So a client that lives, but hangs in a recall, is still fenced
 *     while its link has room.
 * U4. A client that forges signs is waited for. So is one that answers -ERR_BUSY again and again.
 *
 * Limits. The host of a stopped or killed client goes on sending what its socket has taken. These
 * bytes look like those of a live client. A round trip of more than PULSE_NS looks like a full link
 * while bytes flow. A link that loses all for a lease is a silent one. A pulse takes 150 bytes. */
#include "net/rpc_internal.h"

#include "env/progress.h"
#include "format/wire_net.h"

enum { MOVED_MIN_BYTES = 1024 }; /* between two looks; pulses and polls are less */
#define PULSE_NS  (200 * NS_PER_MS)
#define LINGER_NS NS_PER_S /* TCP stands still after a loss, and small calls follow large ones */

static void flow_note(struct rpc_flow *flow, const struct conn_progress *progress)
{
    flow->looked_ns = env_now_ns();
    flow->bytes = progress->bytes;
    flow->received_bytes = progress->received_bytes;
    flow->delivered = false;
}

static bool crawls(const struct rpc_flow *flow, const struct conn_progress *progress)
{
    return !flow->delivered && progress->received_bytes > flow->received_bytes;
}

static void say(struct rpc *rpc, struct conn *conn, struct wire_header header)
{
    static const struct wire_ping_req req;
    header.type = RPC_PING;
    uint32_t head_bytes =
        rpc_encode(rpc, &header, header.flags & WIRE_REPLY ? NULL : &req, sizeof req, NULL, 0);
    conn_send(conn, rpc->scratch, head_bytes, (struct buf_slice){0});
}

/* ---- the client ------------------------------------------------------------------------------ */

void rpc_pulse(struct rpc_conn *rconn, int status)
{
    say(rconn->rpc, rconn->conn, (struct wire_header){.flags = WIRE_REPLY, .status = status});
}

static const struct rpc_async *oldest_data_call(const struct rpc_conn *rconn)
{
    const struct rpc_async *async;
    list_for_each (async, &rconn->calls, link) {
        if (rpc_row(async->call.type)->file_data)
            return async;
    }
    return NULL;
}

/* One of the replies may be what arrives, or stand behind it. */
static void tell_readers(const struct rpc_conn *rconn)
{
    const struct rpc_async *async;
    list_for_each (async, &rconn->calls, link) {
        if (async->call.arriving_ns)
            *async->call.arriving_ns = env_now_ns();
    }
}

/* Is the connection busy, and has it moved since the last look? */
static bool look_at_server(struct rpc_conn *rconn)
{
    struct rpc_flow *flow = &rconn->flow;
    struct conn_progress progress;
    conn_progress(rconn->conn, &progress);
    const bool came = progress.received_bytes >= flow->received_bytes + MOVED_MIN_BYTES;
    const bool moved = came || progress.bytes >= flow->bytes + MOVED_MIN_BYTES;
    if (came || progress.bytes > flow->bytes)
        flow->alive_ns = flow->looked_ns;
    if (came && progress.receiving)
        tell_readers(rconn);
    flow_note(flow, &progress);
    return moved && (progress.receiving || progress.unfinished || progress.silent_ns > 0);
}

static void pulses_due(struct timer *timer)
{
    struct rpc *rpc = container_of(timer, struct rpc, pulses.timer);
    const uint64_t now_ns = env_now_ns();
    const bool was_full = now_ns < rpc->pulses.until_ns;
    struct rpc_conn *rconn;
    bool waits = false;
    list_for_each (rconn, &rpc->conns, link) {
        if (!rconn->peer)
            continue;
        const struct rpc_async *call = oldest_data_call(rconn);
        const bool is_old = call && now_ns >= call->sent_ns + PULSE_NS;
        waits |= call != NULL;
        if ((is_old || was_full) && look_at_server(rconn) && is_old)
            rpc->pulses.until_ns = now_ns + LINGER_NS;
    }
    const bool is_full = now_ns < rpc->pulses.until_ns;
    list_for_each (rconn, &rpc->conns, link) {
        if (is_full && rconn->peer)
            rpc_pulse(rconn, -ERR_BUSY);
    }
    if (waits || is_full)
        timer_arm(timer, now_ns + PULSE_NS);
}

void rpc_pulses_init(struct rpc *rpc)
{
    timer_init(&rpc->pulses.timer, pulses_due);
}

void rpc_pulses_watch(struct rpc *rpc, const struct rpc_call *call)
{
    const bool is_recalled = rpc->handlers[RPC_RECALL].fn != NULL;
    if (is_recalled && rpc->pulses.timer.heap_index == 0 && rpc_row(call->type)->file_data)
        timer_arm(&rpc->pulses.timer, env_now_ns() + PULSE_NS);
}

/* ---- a relay --------------------------------------------------------------------------------- */

void rpc_pulse_for(struct rpc *rpc, struct conn *client, struct rpc_flow *flow, struct conn *server)
{
    struct conn_progress progress;
    conn_progress(client, &progress);
    const uint64_t age_us = MIN((env_now_ns() - flow->looked_ns) / NS_PER_US, (uint64_t)UINT32_MAX);
    const struct wire_header pulse = {
        .flags = WIRE_REPLY, .status = -ERR_BUSY, .served_us = (uint32_t)age_us}; /* U2 */
    if (crawls(flow, &progress))
        say(rpc, server, pulse);
    flow_note(flow, &progress);
}

/* ---- the server ------------------------------------------------------------------------------ */

void rpc_pulse_hear(struct rpc_conn *rconn, const struct wire_header *header)
{
    struct rpc_flow *flow = &rconn->flow;
    const uint64_t now_ns = env_now_ns(), age_ns = header->served_us * NS_PER_US;
    if (header->type != RPC_PING)
        return;
    if (header->request_id == flow->ping_id)
        flow->ping_id = 0;
    if (header->status == -ERR_BUSY)
        flow->sign_ns = MAX(flow->sign_ns, now_ns - MIN(age_ns, now_ns));
}

/* It is no call, because it has no deadline and must not wait in a jam. */
static void ping(struct rpc_conn *rconn)
{
    struct rpc_flow *flow = &rconn->flow;
    flow->ping_id = ++rconn->rpc->next_request_id;
    flow->ping_ns = env_now_ns();
    say(rconn->rpc, rconn->conn, (struct wire_header){.request_id = flow->ping_id});
}

/* Many calls may wait for one client. They share the looks. */
static void look_at_client(struct rpc_conn *rconn)
{
    struct rpc_flow *flow = &rconn->flow;
    struct conn_progress progress;
    if (env_now_ns() < flow->looked_ns + RPC_LOOK_NS)
        return;
    conn_progress(rconn->conn, &progress);
    const bool came = progress.received_bytes >= flow->received_bytes + MOVED_MIN_BYTES;
    const bool lags = came && flow->ping_id != 0 && env_now_ns() >= flow->ping_ns + PULSE_NS;
    if (crawls(flow, &progress) || lags)
        flow->sign_ns = MAX(flow->sign_ns, flow->looked_ns); /* U2 */
    if (came && flow->ping_id == 0)
        ping(rconn);
    flow_note(flow, &progress);
}

static void vigil_due(struct timer *timer)
{
    struct rpc_vigil *vigil = container_of(timer, struct rpc_vigil, timer);
    struct rpc_async *async = vigil->async;
    timer_arm(timer, env_now_ns() + RPC_LOOK_NS);
    if (!async->conn)
        return; /* the call is about to end */
    look_at_client(async->conn);
    if (async->conn->flow.sign_ns <= async->sent_ns)
        return;
    vigil->excused_ns = async->conn->flow.sign_ns + vigil->silence_ns;
    const uint64_t deadline_ns = MIN(vigil->excused_ns, vigil->limit_ns);
    if (deadline_ns > async->call.deadline_ns) {
        async->call.deadline_ns = deadline_ns;
        timer_arm(&async->timer, deadline_ns);
    }
}

void rpc_vigil_begin(struct rpc_vigil *vigil, struct rpc_async *async, uint64_t silence_ns,
                     uint64_t limit_ns)
{
    *vigil = (struct rpc_vigil){.async = async, .silence_ns = silence_ns, .limit_ns = limit_ns};
    timer_init(&vigil->timer, vigil_due);
    timer_arm(&vigil->timer, env_now_ns() + RPC_LOOK_NS);
}

bool rpc_vigil_end(struct rpc_vigil *vigil)
{
    timer_cancel(&vigil->timer);
    return env_now_ns() < vigil->excused_ns;
}

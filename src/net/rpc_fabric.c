/* SPDX-License-Identifier: MIT */
/* How a connection gets a fabric (env/fabric.h; other theory in rpc.c).
 *
 * FABRIC is a request as any other. So TLS has proved who asks, the gate has admitted the key, and
 * the terms with their secrets are encrypted. Calls go on by TLS meanwhile.
 *
 *     client                              server
 *     ASK: what it can do --------------> opens an endpoint               NONE -> BUSY -> OFFERED
 *     opens its own <-------------------- terms
 *     JOIN, and meets ------------------> meets, attaches                 OFFERED -> BUSY -> ON
 *     attaches <-------------------------
 *     or QUIT: why it cannot -----------> closes the endpoint             OFFERED -> FAILED
 *
 * A connection asks once. If that fails it stays on TLS, and `claudefs status` says why. A fabric
 * that breaks ends its connection. The next one to that peer waits twice as long before it asks, so
 * a bad fabric costs little. Good connections end too, as when a server restarts. So the wait
 * halves with each RPC_FABRIC_HALVING_NS since the last one asked. A fabric that stays bad then
 * costs about one connection in that time. */
#include "net/rpc_internal.h"

#include "base/assert.h"
#include "base/log.h"

#define STEP_NS (30 * NS_PER_S)
enum {
    CALL_BYTES = 16 << 10, /* a call counts once more for so much payload */
    AGAIN_CALLS = 16,      /* more before the second connection to a peer asks */
    DOUBLINGS_MAX = 16,
};

/* ---- the client ------------------------------------------------------------------------------ */

/* Over this very connection. */
static void step_begin(struct rpc_conn *rconn, const struct wire_fabric_req *req,
                       struct rpc_waiter *step)
{
    const struct rpc_call call = {.type = RPC_FABRIC,
                                  .body = req,
                                  .deadline_ns = env_now_ns() + STEP_NS,
                                  .status = -ERR_CONN_LOST};
    rpc_waiter_init(step, &call);
    step->done = !rconn->conn;
    if (rconn->conn)
        rpc_send(rconn->rpc, &rconn->peer->addr, &step->async);
}

static may_yield int step_end(struct rpc_waiter *step, struct wire_fabric_rep *ret_rep)
{
    const int status = rpc_waiter_wait(step);
    const bool whole = rpc_reply_body(&step->async.call, ret_rep, sizeof *ret_rep, NULL);
    rpc_call_fini(&step->async.call);
    return status < 0 ? status : whole ? 0 : -ERR_CORRUPT_WIRE;
}

static may_yield int join(struct rpc_conn *rconn, const struct wire_fabric_terms *terms)
{
    struct fabric_port *port = NULL;
    struct wire_fabric_rep rep;
    struct rpc_waiter step;
    const int dialed = fabric_dial(terms, &port);
    const struct wire_fabric_req req = {.step = dialed < 0 ? FABRIC_QUIT : FABRIC_JOIN,
                                        .error = dialed};
    step_begin(rconn, &req, &step);
    int result = dialed < 0 ? dialed : rconn->conn ? fabric_meet(port) : -ERR_CONN_LOST;
    const int answer = step_end(&step, &rep);
    if (result == 0)
        result = rconn->conn ? answer : -ERR_CONN_LOST;
    if (result == 0)
        fabric_attach(port, rconn->conn);
    else
        fabric_port_close(port);
    return result;
}

static may_yield void ask_fiber(void *arg)
{
    struct rpc_conn *rconn = arg;
    struct wire_fabric_req wish;
    struct wire_fabric_rep rep;
    struct net_addr reached = rconn->peer_addr;
    struct rpc_waiter step;
    char peer[NET_ADDR_TEXT_MAX];
    if (rconn->conn)
        conn_peer_addr(rconn->conn, &reached);
    fabric_wish(&reached, &wish);
    step_begin(rconn, &wish, &step);
    int result = step_end(&step, &rep);
    if (result == 0)
        result = join(rconn, &rep.terms);
    net_addr_print(&reached, peer);
    if (result == 0)
        log_info("fabric-up", "peer=%s provider=%s rma=%s", peer, fabric_name(rep.terms.provider),
                 rep.terms.windows ? "yes" : "no");
    else if (rconn->conn)
        log_info("fabric-fallback", "peer=%s why=\"%s\"", peer, fabric_why(result));
    rpc_conn_put(rconn);
}

void rpc_fabric_count(struct rpc_conn *rconn, const struct rpc_call *call)
{
    struct rpc_peer *peer = rconn->peer;
    const uint64_t after = fabric_ask_after();
    if (after == 0 || rconn->fabric.state != RPC_FABRIC_NONE || peer->way.relayed)
        return;
    const uint64_t halvings = (env_now_ns() - peer->fabric_asked_ns) / RPC_FABRIC_HALVING_NS;
    const uint32_t asks = halvings < peer->fabric_asks ? peer->fabric_asks - (uint32_t)halvings : 0;
    const uint64_t again = asks ? (uint64_t)AGAIN_CALLS << asks : 0;
    rconn->fabric.calls += 1 + (call->payload.bytes + call->room.bytes) / CALL_BYTES;
    if (rconn->fabric.calls < after + again)
        return;
    peer->fabric_asks = asks + (asks < DOUBLINGS_MAX);
    peer->fabric_asked_ns = env_now_ns();
    rconn->fabric.state = RPC_FABRIC_BUSY;
    rconn->refs++;
    fiber_spawn("rpc-fabric", ask_fiber, rconn);
}

/* ---- the server ------------------------------------------------------------------------------ */

static may_yield int serve_step(struct rpc_conn *rconn, const struct wire_fabric_req *req,
                                struct wire_fabric_terms *ret_terms)
{
    struct rpc_fabric *fabric = &rconn->fabric;
    struct fabric_port *port = fabric->port;
    int result = req->error < 0 ? req->error : -ECANCELED;
    fabric->port = NULL; /* it is ours while we wait, whatever becomes of the connection */
    fabric->state = RPC_FABRIC_BUSY;
    if (req->step == FABRIC_ASK)
        result = fabric_listen(req, ret_terms, &port);
    else if (req->step == FABRIC_JOIN)
        result = fabric_meet(port);
    if (result < 0 || !rconn->conn) {
        fabric_port_close(port);
        *fabric = (struct rpc_fabric){.state = RPC_FABRIC_FAILED, .error = result};
    } else if (req->step == FABRIC_ASK) {
        *fabric = (struct rpc_fabric){.state = RPC_FABRIC_OFFERED, .port = port};
    } else {
        fabric_attach(port, rconn->conn);
        fabric->state = RPC_FABRIC_ON;
    }
    return req->step == FABRIC_QUIT ? 0 : result;
}

void rpc_fabric_serve(void *service, struct rpc_request *request)
{
    const struct wire_fabric_req *req = request->body;
    struct rpc_conn *rconn = request->conn;
    struct wire_fabric_rep rep = {0};
    const enum rpc_fabric_state due =
        req->step == FABRIC_ASK ? RPC_FABRIC_NONE : RPC_FABRIC_OFFERED;
    if (req->step > FABRIC_QUIT || rconn->fabric.state != due || rconn->peer || rconn->relayed ||
        !rconn->conn) {
        rpc_reply_status(request, -EINVAL);
        return;
    }
    const int result = serve_step(rconn, req, &rep.terms);
    rpc_reply(request, result, &rep, (struct slice){0}, (struct buf_slice){0});
}

void rpc_fabric_leave(struct rpc_conn *rconn)
{
    fabric_port_close(rconn->fabric.port);
    rconn->fabric.port = NULL;
}

void rpc_fabric_status(const struct rpc *rpc, struct wire_fabric_status *ret_status)
{
    const struct rpc_conn *rconn;
    fabric_status(ret_status);
    list_for_each (rconn, &rpc->conns, link) {
        if (rconn->fabric.state != RPC_FABRIC_FAILED)
            continue;
        ret_status->fallbacks++;
        ret_status->error = rconn->fabric.error;
    }
}

/* SPDX-License-Identifier: MIT */
/* Serving requests, whichever end made the connection (theory in rpc.c). */
#include "net/rpc_internal.h"

#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/plant.h"

static struct rpc_request *request_new(struct rpc *rpc)
{
    struct list *link = list_pop_front(&rpc->free_requests);
    if (!link)
        return mem_alloc(sizeof(struct rpc_request));
    rpc->free_request_count--;
    return list_entry(link, struct rpc_request, link);
}

void rpc_request_free(struct rpc_request *request)
{
    struct rpc *rpc = request->rpc;
    rpc->requests_now--;
    msg_free(request->msg);
    if (request->held_bytes | request->reply_bytes) {
        request->conn->replying_bytes -= request->reply_bytes;
        rpc_door_release(rpc, (uint64_t)request->held_bytes + request->reply_bytes);
    }
    rpc_conn_put(request->conn);
    if (rpc->free_request_count >= RPC_FREE_REQUESTS_MAX) {
        mem_free(request);
        return;
    }
    list_push_front(&rpc->free_requests, &request->link);
    rpc->free_request_count++;
}

static struct wire_header reply_header(const struct wire_header *asked, int status,
                                       uint64_t served_ns)
{
    return (struct wire_header){
        .level = asked->level, /* I7 */
        .type = asked->type,
        .flags = WIRE_REPLY,
        .request_id = asked->request_id,
        .group = asked->group,
        .epoch = asked->epoch,
        .status = status,
        .served_us = (uint32_t)MIN(served_ns / NS_PER_US + 1, (uint64_t)UINT32_MAX),
    };
}

static void reply_send(struct rpc_conn *rconn, struct wire_header header, const void *body,
                       struct slice tail, struct buf_slice payload)
{
    struct rpc *rpc = rconn->rpc;
    if (!rconn->conn)
        return;
    header.payload_bytes = payload.bytes;
    uint32_t head_bytes =
        rpc_encode(rpc, &header, body, body ? rpc_row(header.type)->reply_bytes : 0, &tail, 1);
    conn_send(rconn->conn, rpc->scratch, head_bytes, payload);
}

void rpc_answer(struct rpc_conn *rconn, const struct wire_header *asked, int status,
                const void *body, struct slice tail, struct buf_slice payload)
{
    reply_send(rconn, reply_header(asked, status, 0), body, tail, payload);
}

/* ---- what an operator may want to look up ---------------------------------------------------- */

void rpc_set_witness(struct rpc *rpc, const struct rpc_witness *witness)
{
    rpc->witness = *witness;
}

static void tell(const struct rpc_conn *rconn, struct rpc_act act)
{
    const struct rpc_witness *witness = &rconn->rpc->witness;
    /* Before HELLO, only the connection knows whose key it was made with. */
    const bool is_known = rconn->greeted || rconn->relayed || !rconn->conn;
    const struct rpc_caller caller = is_known ? rconn->caller : rpc_caller_of(rconn->conn);
    act.addr = rconn->peer_addr;
    act.role = caller.role;
    act.key = caller.key;
    if (witness->saw)
        witness->saw(witness->context, &act);
}

void rpc_tell(const struct rpc_conn *rconn, uint32_t type, int status, const void *body)
{
    rconn->rpc->stats.refused++;
    tell(rconn, (struct rpc_act){.type = type, .status = status, .body = body});
}

void rpc_tell_renewal(const struct rpc_conn *rconn)
{
    tell(rconn, (struct rpc_act){.type = RPC_HELLO, .is_step = true});
}

/* A command sends one of these for each inode, object or few packs, or any key may send it. */
static bool is_step(uint32_t type)
{
    return type == RPC_PROJECT || type == RPC_RESTORE || type == RPC_TIER_CHECK ||
           type == RPC_TIER_WARM || type == RPC_ANNOUNCE;
}

static void tell_request(const struct rpc_request *request, int status)
{
    const struct wire_header *header = request->header;
    tell(request->conn, (struct rpc_act){.type = header->type,
                                         .status = status,
                                         .is_step = is_step(header->type),
                                         .group = header->group,
                                         .body = request->body,
                                         .tail = request->tail});
}

static bool says_ask_again(int status)
{
    return status == -ERR_NOT_LEADER || status == -ERR_BUSY || status == -ERR_CAS_FAILED ||
           status == -ERR_NOT_PRIMARY || status == -ERR_WRONG_EPOCH || status == -ERR_STALE_MAP ||
           status == -ERR_RECOVERING || status == -ERR_ELSEWHERE;
}

/* Not so the many questions of a watch, nor what servers do for the other site. */
static bool is_act(const struct rpc_request *request, int status)
{
    const uint32_t type = request->header->type;
    if (type == RPC_TOP || says_ask_again(status))
        return false;
    if (type == RPC_FEED_LIST || type == RPC_FEED_GET || is_step(type))
        return request->caller.role != KEY_NODE;
    if (type == RPC_TRACE && status == 0) /* its beginning has another status */
        return false;
    return rpc_row(type)->role == KEY_ADMIN || type == RPC_NODE_ADD || type == RPC_SITE_JOIN;
}

/* Errors that no race and no program's mistake can bring to an honest client. Where the error alone
 * does not show that, the service calls rpc_refuse. */
static bool is_refusal(const struct rpc_request *request, int status)
{
    const uint32_t type = request->header->type;
    if (status >= 0 || request->caller.role == KEY_NODE)
        return false;
    if (request->caller.role == KEY_STRANGER)
        return !says_ask_again(status);
    return status == -ERR_CORRUPT_WIRE ||
           (status == -EINVAL && type >= RPC_OBJ_READ && type <= RPC_OBJ_WHERE);
}

/* ---- answers --------------------------------------------------------------------------------- */

static void finish(struct rpc_request *request, int status, const void *body, struct slice tail,
                   struct buf_slice payload)
{
    rpc_count_answer(request, status, payload.bytes);
    if (request->rpc->trace_count > 0)
        rpc_trace_answer(request, status, body);
    const uint64_t served_ns = env_now_ns() - request->arrived_ns;
    reply_send(request->conn, reply_header(request->header, status, served_ns), body, tail,
               payload);
    rpc_request_free(request);
}

void rpc_reply(struct rpc_request *request, int status, const void *body, struct slice tail,
               struct buf_slice payload)
{
    assert(request->msg); /* answered once */
    const bool refused = is_refusal(request, status);
    request->rpc->stats.refused += refused;
    if (refused || is_act(request, status))
        tell_request(request, status);
    finish(request, status, body, tail, payload);
}

void rpc_reply_status(struct rpc_request *request, int status)
{
    rpc_reply(request, status, NULL, (struct slice){0}, (struct buf_slice){0});
}

void rpc_refuse(struct rpc_request *request, int error)
{
    assert(request->msg && error < 0);
    request->rpc->stats.refused++;
    tell_request(request, error);
    finish(request, error, NULL, (struct slice){0}, (struct buf_slice){0});
}

/* An administrator's request may have waited, and the gate may know more by now. */
static int admit_again(const struct rpc_request *request)
{
    const uint32_t type = request->header->type;
    return rpc_row(type)->role == KEY_ADMIN ? rpc_gate_admit(request->rpc, &request->caller, type)
                                            : 0;
}

static may_yield void serve_fiber(void *arg)
{
    struct rpc_request *request = arg;
    rpc_door_begun(request);
    struct rpc_handler *handler = &request->rpc->handlers[request->header->type];
    const int result = admit_again(request);
    if (result < 0)
        rpc_refuse(request, result);
    else if (handler->inline_fn) /* it has waited at the door */
        handler->inline_fn(handler->service, request);
    else
        handler->fn(handler->service, request);
}

/* Whether a request may be let in. 0 or the error to answer with. */
static int admit(struct rpc *rpc, const struct rpc_conn *rconn, const struct msg *msg)
{
    if (rconn->refusal)
        return rconn->refusal;
    if (msg->header->type > RPC_TYPE_MAX)
        return -ERR_UNKNOWN_RPC;
    if (rconn->caller.role < rpc_row(msg->header->type)->role)
        return -EPERM;
    int result = rpc_gate_admit(rpc, &rconn->caller, msg->header->type);
    if (result < 0)
        return result;
    const struct rpc_handler *handler = &rpc->handlers[msg->header->type];
    if (!handler->fn && !handler->inline_fn)
        return -ERR_UNKNOWN_RPC;
    if (rpc->requests_now >= RPC_REQUESTS_MAX ||
        (rconn->refs > RPC_CONN_REQUESTS_MAX && !rconn->peer_node))
        return -ERR_BUSY;
    if (rconn->caller.role == KEY_STRANGER && rpc_door_is_deaf(rconn))
        return -ERR_BUSY; /* he has no share in which requests could wait */
    return 0;
}

/* Nobody does anything in the name of another session, but nodes. */
static bool speaks_for(const struct rpc_conn *rconn, uint32_t type, const void *body)
{
    const bool reads = type == RPC_OBJ_READ || type == RPC_CELL_READ;
    uint64_t session;
    memcpy(&session, (const uint8_t *)body + RPC_SESSION_AT, sizeof session);
    return rconn->caller.role == KEY_NODE || session == 0 ||
           (rconn->session && rconn->session->id == session) ||
           (reads && rconn->lane_of == session);
}

/* This may end the connection (D8 in rpc_door.c). */
static void refuse(struct rpc *rpc, struct rpc_conn *rconn, struct msg *msg, int error)
{
    static const struct rpc_peer_event deaf = {"rpc-stalled", "it asks on, and reads no answers",
                                               NULL};
    /* An honest caller looks for the map group like this: not every server has that service. */
    const bool is_elsewhere = error == -ERR_UNKNOWN_RPC && rpc_row(msg->header->type)->name;
    if (error != -ERR_BUSY && !is_elsewhere)
        rpc_tell(rconn, msg->header->type, error, NULL);
    rpc_answer(rconn, msg->header, error, NULL, (struct slice){0}, (struct buf_slice){0});
    msg_free(msg);
    if (rpc_door_is_deaf(rconn)) {
        rpc_log_peer(rconn, &rpc->stalled_log, &deaf);
        rpc_conn_drop(rconn, -ERR_CONN_LOST);
    }
}

void rpc_request_spawn(struct rpc_request *request)
{
    const struct rpc_row *row = rpc_row(request->header->type);
    if (row->mode == RPC_MODE_URGENT && !PLANT(NET_BEAT_WAITS))
        fiber_spawn_urgent(row->name, serve_fiber, request);
    else
        fiber_spawn(row->name, serve_fiber, request);
}

void rpc_serve(struct rpc_conn *rconn, struct msg *msg, uint32_t held_bytes)
{
    struct rpc *rpc = rconn->rpc;
    int result = admit(rpc, rconn, msg);
    if (result < 0) {
        rpc_door_release(rpc, held_bytes);
        refuse(rpc, rconn, msg, result);
        return;
    }
    const struct rpc_row *row = rpc_row(msg->header->type);
    struct rpc_request *request = request_new(rpc);
    request->body = request->fixed;
    result = rpc_split_body(msg, request->fixed, row->request_bytes, &request->tail);
    if (result == 0 && row->in_session && !speaks_for(rconn, msg->header->type, request->fixed))
        result = -EPERM;
    if (result < 0) {
        mem_free(request);
        rpc_door_release(rpc, held_bytes);
        refuse(rpc, rconn, msg, result);
        return;
    }
    list_init(&request->link);
    request->rpc = rpc;
    request->header = msg->header;
    request->payload = (struct buf_slice){msg->payload, 0, msg->payload_bytes};
    request->peer_node = rconn->peer_node;
    request->peer_level = rconn->peer_level;
    request->peer_incarnation = rconn->peer_incarnation;
    request->peer_session = rconn->session_id ? rconn->session_id
                            : row->file_data  ? rconn->lane_of
                                              : 0;
    request->peer_addr = rconn->peer_addr;
    request->caller = rconn->caller;
    request->msg = msg;
    request->arrived_ns = env_now_ns();
    request->conn = rconn;
    rconn->refs++;
    rpc->requests_now++;
    request->held_bytes = held_bytes;
    rpc->stats.requests++;
    if (!rpc_door_admit(request))
        return;
    const struct rpc_handler *handler = &rpc->handlers[msg->header->type];
    if (handler->inline_fn)
        handler->inline_fn(handler->service, request);
    else
        rpc_door_start(request);
}

bool rpc_session_connected(const struct rpc_request *request)
{
    return request->conn->conn || rpc_session_find(request->rpc, request->peer_session);
}

bool rpc_has_session(const struct rpc *rpc, uint64_t session)
{
    return rpc_session_find(rpc, session) != NULL;
}

/* SPDX-License-Identifier: MIT */
/* Limits for peers that flood a server or starve it (other theory in rpc.c).
 *
 * Problem. Anybody who reaches the port can leave messages unfinished, request more data than he
 * reads, or send very many requests at once. Each of these takes memory or time that the server
 * needs to keep its lease and serve others.
 *
 * Picture.
 *     large message begins --> no memory: connection paused, in rpc->memory_waiters --+
 *     request has come ------> no memory: request queued, in rpc->request_waiters ----+
 *     request served, reply sent, connection closed --> rpc_door_turn: they go on <---+
 *     request may begin -----> run queue of the reactor, or rconn->ready behind those of its caller
 *                              --> too many there: connection paused, in rpc->crowd
 *     timer --> sweep: closes connections that stand still, or stay unproved
 *
 * Invariants.
 * D1. used() counts memory for messages received and for replies until they are sent. A client's
 *     large message or large read starts only below half of limits.memory_bytes. Its small requests
 *     wait only while it has unread replies, and then start below all of it.
 * D2. Nodes do not wait for clients, since clients' writes wait for nodes. A node's large message
 *     starts below twice the limit. There is a limit since anybody can claim to be a node.
 * D3. Unread replies to one client take at most 1 / CONN_SHARE of that half. Beyond that its
 *     requests wait.
 * D4. Connections take turns: each gets one waiting message or request at a time.
 * D5. A connection made to us that is in the middle of a message, or has not said HELLO, must move
 *     PACE_BYTES within stall_ns. Otherwise it is closed. While memory is short it has a fifth of
 *     that time. Time is counted in sweeps, so a pause of this process closes nothing.
 * D6. The reactor runs fibers in the order in which they were made. Of one client's requests, as
 *     many as cost AHEAD_MAX are made fibers ahead. Each that begins to run makes room for the next
 *     one, at the end of the run queue. So a client with thousands of requests delays others by a
 *     few, and the reactor by nothing. Requests that have begun are not counted: they may wait for
 *     an answer of their own caller (a recall), who has to be served meanwhile.
 * D7. READY_MAX requests of a client wait for their turn. Then nothing more is read from it, until
 *     half of them have begun. These wait for nobody but the reactor, so this ends.
 * D8. A refusal is answered at once, so D3 does not hold it back. It ends the connection instead if
 *     the caller has left more unread than an honest one does. That is very little for a stranger,
 *     and for everybody when memory is used far beyond the limit.
 * D9. A connection made to us is *unproved* until it has said HELLO with a key that counts. It
 *     takes no client's place, and the oldest of them gives way to a new connection. It is closed
 *     after stall_ns, but not while a request of it is served. A stranger sends no large message.
 *     Together they have 1 / UNPROVED_SHARE of the descriptors.
 * D10. Keys for mounting leave 1 / ADMIN_SHARE of the places, so that they can be revoked.
 * D11. used() does not count what a client of the same reactor has queued, such as the applier of
 *     a site. These bytes may wait at this very door. That client has bounds of its own.
 *
 * Not here. How a connection is paused: env/. The limit of descriptors: env/linux/. */
#include "net/rpc_internal.h"

#include "base/assert.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "env/backlog.h"
#include "env/progress.h"
#include "format/wire_data.h"

enum {
    MEMORY_MIN = 2 * (WIRE_BODY_MAX + WIRE_PAYLOAD_MAX), /* the largest message fits in half */
    CONN_SHARE = 4, /* one connection has this part of what clients have */
    ADMIN_SHARE = 16,
    UNPROVED_SHARE = 4,
    CONN_BYTES = 64 << 10,  /* what an idle connection takes */
    PACE_BYTES = 64 << 10,  /* who moves as much in stall_ns is slow, not gone */
    SWEEPS = 15,            /* in stall_ns */
    SWEEPS_PRESSED = 3,     /* for who stands still while others wait */
    AHEAD_MAX = 32,         /* small requests; a larger one costs more */
    AHEAD_BYTES = 32 << 10, /* cost as much as a small request */
    READY_MAX = 64,
    UNREAD_STRANGER_MAX = 16 << 10, /* he waits for one answer at a time */
    UNREAD_REFUSED_MAX = 256 << 10, /* refusals of twice RPC_CONN_REQUESTS_MAX requests */
};
#define LOG_PAUSE_NS (10 * NS_PER_S)

void rpc_door_init(struct rpc *rpc)
{
    list_init(&rpc->memory_waiters);
    list_init(&rpc->request_waiters);
    list_init(&rpc->relay_waiters);
    list_init(&rpc->crowd);
    list_init(&rpc->unproved);
    list_init(&rpc->relays);
    turn_hook_init(&rpc->door, rpc_door_turn);
    rpc_set_limits(rpc, &(struct rpc_limits){0});
}

void rpc_set_limits(struct rpc *rpc, const struct rpc_limits *limits)
{
    uint64_t memory_bytes = limits->memory_bytes ? limits->memory_bytes : RPC_MEMORY_DEFAULT;
    rpc->limits.memory_bytes = MAX(memory_bytes, (uint64_t)MEMORY_MIN);
    rpc->limits.descriptors = limits->descriptors ? limits->descriptors : UINT64_MAX;
    rpc->limits.stall_ns = limits->stall_ns ? limits->stall_ns : RPC_STALL_NS;
}

/* Log at most one line of each kind per interval, so that a flood of connections does not flood the
 * log. */
void rpc_log_peer(struct rpc_conn *rconn, struct rpc_log_gate *gate,
                  const struct rpc_peer_event *event)
{
    uint64_t now_ns = env_now_ns();
    gate->count++;
    if (now_ns < gate->next_ns)
        return;
    char text[NET_ADDR_TEXT_MAX];
    net_addr_print(&rconn->peer_addr, text);
    log_warn(event->name, "peer=%s why=\"%s\" effect=\"%s\" times=%u", text, event->why,
             event->effect ? event->effect : "connection closed", gate->count);
    *gate = (struct rpc_log_gate){.next_ns = now_ns + LOG_PAUSE_NS};
}

/* ---- places --------------------------------------------------------------------------------- */

static uint64_t clients_max(const struct rpc *rpc)
{
    return rpc->limits.memory_bytes / CONN_BYTES;
}

struct rpc_conn *rpc_door_enter(struct rpc_conn *rconn)
{
    struct rpc *rpc = rconn->rpc;
    list_push_back(&rpc->unproved, &rconn->unproved_link);
    rpc->unproved_count++;
    const bool has_room = rpc->accepted <= clients_max(rpc) + clients_max(rpc) / 4 && /* D2 */
                          rpc->unproved_count <= rpc->limits.descriptors / UNPROVED_SHARE + 1;
    return has_room ? NULL : list_first(&rpc->unproved, struct rpc_conn, unproved_link);
}

static void unproved_remove(struct rpc_conn *rconn)
{
    rconn->rpc->unproved_count -= !list_empty(&rconn->unproved_link);
    list_remove(&rconn->unproved_link);
}

void rpc_door_proved(struct rpc_conn *rconn)
{
    unproved_remove(rconn);
}

bool rpc_door_full(const struct rpc *rpc, enum key_role role)
{
    const uint64_t kept = role == KEY_MOUNT ? clients_max(rpc) / ADMIN_SHARE : 0; /* D10 */
    return rpc->accepted - rpc->unproved_count >= clients_max(rpc) - kept;
}

/* ---- memory --------------------------------------------------------------------------------- */

static bool is_client(const struct rpc_conn *rconn)
{
    return !rconn->peer && !rconn->peer_node;
}

static uint64_t used(const struct rpc *rpc)
{
    return rpc->held_bytes + (PLANT(NET_OWN_CLIENT_COUNTS) ? net_backlog() : net_server_backlog());
}

/* D1, D2. */
static bool fits(const struct rpc_conn *rconn, uint64_t bytes)
{
    uint64_t limit = rconn->rpc->limits.memory_bytes;
    return used(rconn->rpc) + bytes <= (is_client(rconn) ? limit / 2 : 2 * limit);
}

bool rpc_door_fits(const struct rpc *rpc, uint64_t bytes)
{
    return used(rpc) + bytes <= rpc->limits.memory_bytes / 2;
}

void rpc_door_wake(struct rpc *rpc)
{
    if (!list_empty(&rpc->memory_waiters) || !list_empty(&rpc->request_waiters) ||
        !list_empty(&rpc->relay_waiters))
        turn_hook_schedule(&rpc->door);
}

void rpc_door_release(struct rpc *rpc, uint64_t bytes)
{
    assert(bytes <= rpc->held_bytes);
    rpc->held_bytes -= bytes;
    rpc_door_wake(rpc);
}

void rpc_door_sent(struct conn *conn, void *context)
{
    struct rpc_conn *rconn = context;
    rpc_door_wake(rconn->rpc);
}

static void receive(struct rpc_conn *rconn, uint32_t bytes)
{
    rconn->receiving_bytes = bytes;
    rconn->rpc->held_bytes += bytes;
}

int rpc_door_room(struct conn *conn, void *context, const struct wire_header *header)
{
    struct rpc_conn *rconn = context;
    struct rpc *rpc = rconn->rpc;
    uint32_t bytes = header->body_bytes + header->payload_bytes;
    if (rconn->peer)
        return 1; /* we chose whom to hear */
    if (!rconn->greeted || rconn->caller.role == KEY_STRANGER)
        return -ERR_CORRUPT_WIRE; /* HELLO is small, and so is a request to join */
    bool waits = is_client(rconn) && !list_empty(&rpc->memory_waiters); /* D4 */
    if (!waits && fits(rconn, bytes)) {
        receive(rconn, bytes);
        return 1;
    }
    rconn->wanted_bytes = bytes;
    if (is_client(rconn))
        list_push_back(&rpc->memory_waiters, &rconn->memory_link);
    else
        list_push_front(&rpc->memory_waiters, &rconn->memory_link); /* D2 */
    return 0;
}

static void receive_waiting(struct rpc *rpc)
{
    while (!list_empty(&rpc->memory_waiters)) {
        struct rpc_conn *rconn = list_first(&rpc->memory_waiters, struct rpc_conn, memory_link);
        if (!fits(rconn, rconn->wanted_bytes))
            return;
        list_remove(&rconn->memory_link);
        receive(rconn, rconn->wanted_bytes);
        conn_resume(rconn->conn); /* may deliver, and end the connection */
    }
}

/* ---- turns ---------------------------------------------------------------------------------- */

/* What a request takes of the time of the reactor, roughly. */
static uint32_t cost(const struct rpc_request *request)
{
    return 1 + (request->payload.bytes + request->reply_bytes) / AHEAD_BYTES;
}

/* D6. */
static void start_next(struct rpc_conn *rconn)
{
    while (!list_empty(&rconn->ready)) {
        struct rpc_request *request = list_first(&rconn->ready, struct rpc_request, link);
        if (is_client(rconn) && rconn->ahead > 0 && rconn->ahead + cost(request) > AHEAD_MAX &&
            !PLANT(NET_UNFAIR))
            return;
        list_remove(&request->link);
        rconn->ready_count--;
        rconn->ahead += cost(request);
        rpc_request_spawn(request);
    }
}

static void line_up(struct rpc_request *request)
{
    struct rpc_conn *rconn = request->conn;
    list_push_back(&rconn->ready, &request->link);
    rconn->ready_count++;
    start_next(rconn);
}

void rpc_door_start(struct rpc_request *request)
{
    struct rpc_conn *rconn = request->conn;
    line_up(request);
    if (rconn->ready_count < READY_MAX)
        return;
    conn_pause(rconn->conn); /* D7 */
    list_push_back(&rconn->rpc->crowd, &rconn->crowd_link);
}

void rpc_door_begun(const struct rpc_request *request)
{
    struct rpc_conn *rconn = request->conn;
    rconn->ahead -= cost(request);
    start_next(rconn);
    if (!list_empty(&rconn->crowd_link) && rconn->ready_count <= READY_MAX / 2)
        turn_hook_schedule(&rconn->rpc->door);
}

/* D7. */
static void read_on(struct rpc *rpc)
{
    struct list crowd, *link; /* whoever is resumed may come back to the other one */
    list_init(&crowd);
    while ((link = list_pop_front(&rpc->crowd)) != NULL)
        list_push_back(&crowd, link);
    while ((link = list_pop_front(&crowd)) != NULL) {
        struct rpc_conn *rconn = list_entry(link, struct rpc_conn, crowd_link);
        if (rconn->ready_count <= READY_MAX / 2)
            conn_resume(rconn->conn); /* may deliver, and end the connection */
        else
            list_push_back(&rpc->crowd, link);
    }
}

/* ---- requests ------------------------------------------------------------------------------- */

/* D3. */
static uint64_t share_bytes(const struct rpc *rpc)
{
    return MAX(rpc->limits.memory_bytes / 2 / CONN_SHARE, (uint64_t)1 << 20);
}

bool rpc_door_overflows(const struct rpc *rpc, const struct conn *conn, uint64_t unread_max)
{
    const uint64_t limit = rpc->limits.memory_bytes;
    const uint64_t room = used(rpc) > 2 * limit + limit / 4
                              ? CONN_BYTES                             /* not by nodes alone: D2 */
                          : used(rpc) > limit + limit / 2 ? MEMORY_MIN /* large replies fit */
                                                          : UINT64_MAX;
    return conn_backlog(conn) > MIN(unread_max, room);
}

bool rpc_door_is_deaf(const struct rpc_conn *rconn)
{
    const struct rpc *rpc = rconn->rpc;
    if (rconn->caller.role == KEY_STRANGER)
        return rpc_door_overflows(rpc, rconn->conn, UNREAD_STRANGER_MAX);
    if (rconn->refusal)
        return rpc_door_overflows(rpc, rconn->conn, UNREAD_REFUSED_MAX);
    return is_client(rconn) && rpc_door_overflows(rpc, rconn->conn, share_bytes(rpc) + MEMORY_MIN);
}

/* D1, D3. */
static bool may_start(const struct rpc_request *request)
{
    const struct rpc_conn *rconn = request->conn;
    const struct rpc *rpc = rconn->rpc;
    uint64_t share = share_bytes(rpc);
    uint64_t theirs = conn_backlog(rconn->conn) + rconn->replying_bytes;
    if (request->reply_bytes == 0)
        return theirs == 0 || (theirs < share && used(rpc) <= rpc->limits.memory_bytes);
    return theirs + request->reply_bytes <= share && fits(rconn, request->reply_bytes);
}

static void hold_reply(struct rpc_request *request)
{
    request->conn->replying_bytes += request->reply_bytes;
    request->rpc->held_bytes += request->reply_bytes;
}

/* The room to keep for a large reply, or for what a copy fetches at a time. */
static uint32_t reply_bytes_max(const struct rpc_request *request)
{
    const struct wire_obj_req *read = request->body;
    if (request->header->type == RPC_OBJ_COPY)
        return DATA_IO_MAX;
    if (request->header->type == RPC_CELL_GET || request->header->type == RPC_CELL_READ ||
        request->header->type == RPC_HOLD_GET)
        return DATA_IO_MAX;
    if (request->header->type != RPC_OBJ_READ || read->bytes > DATA_IO_MAX)
        return 0;
    return read->bytes;
}

bool rpc_door_admit(struct rpc_request *request)
{
    struct rpc_conn *rconn = request->conn;
    request->reply_bytes = reply_bytes_max(request);
    if (request->reply_bytes == 0 && conn_backlog(rconn->conn) == 0)
        return true; /* small, from one who reads */
    bool behind = request->reply_bytes && !list_empty(&rconn->queue); /* D4 */
    if (!is_client(rconn) || (!behind && may_start(request))) {
        hold_reply(request);
        return true;
    }
    list_push_back(&rconn->queue, &request->link);
    if (list_empty(&rconn->request_link))
        list_push_back(&rconn->rpc->request_waiters, &rconn->request_link);
    return false;
}

/* D4. */
static void serve_waiting(struct rpc *rpc)
{
    struct rpc_conn *rconn, *after;
    bool started = true;
    while (started) {
        started = false;
        list_for_each_safe (rconn, after, &rpc->request_waiters, request_link) {
            struct rpc_request *request = list_first(&rconn->queue, struct rpc_request, link);
            if (!may_start(request))
                continue;
            started = true;
            list_remove(&request->link);
            list_remove(&rconn->request_link);
            if (!list_empty(&rconn->queue))
                list_push_back(&rpc->request_waiters, &rconn->request_link);
            hold_reply(request);
            line_up(request);
        }
    }
}

void rpc_door_turn(struct turn_hook *hook)
{
    struct rpc *rpc = container_of(hook, struct rpc, door);
    read_on(rpc);
    receive_waiting(rpc);
    serve_waiting(rpc);
    rpc_relay_resume(rpc);
}

void rpc_door_leave(struct rpc_conn *rconn)
{
    struct list *link;
    unproved_remove(rconn);
    list_remove(&rconn->memory_link);
    list_remove(&rconn->request_link);
    rpc_door_release(rconn->rpc, rconn->receiving_bytes);
    rconn->receiving_bytes = 0;
    while ((link = list_pop_front(&rconn->queue)) != NULL) {
        struct rpc_request *request = list_entry(link, struct rpc_request, link);
        request->reply_bytes = 0; /* never held */
        rpc_request_free(request);
    }
    list_remove(&rconn->crowd_link);
    while ((link = list_pop_front(&rconn->ready)) != NULL)
        rpc_request_free(list_entry(link, struct rpc_request, link));
}

/* ---- who stands still ----------------------------------------------------------------------- */

bool rpc_door_still(struct conn *conn, struct rpc_pace *pace, bool greeted, uint32_t sweeps_max)
{
    struct conn_progress progress;
    conn_progress(conn, &progress);
    bool moves = progress.bytes - pace->bytes >= PACE_BYTES;
    if (moves || (greeted && !progress.unfinished)) {
        *pace = (struct rpc_pace){.bytes = progress.bytes};
        return false;
    }
    return ++pace->sweeps >= sweeps_max;
}

/* D9. Once a sweep. */
static bool overstays(struct rpc_conn *rconn)
{
    const bool is_served = rconn->refs > 1;
    return !list_empty(&rconn->unproved_link) && ++rconn->unproved_sweeps > SWEEPS && !is_served;
}

static void cut_off(struct rpc_conn *rconn)
{
    static const struct rpc_peer_event stalled = {
        "rpc-stalled", "it stood still in the middle of a message", NULL};
    static const struct rpc_peer_event unproved = {"rpc-refused", "it has shown no key that counts",
                                                   NULL};
    if (rconn->unproved_sweeps > SWEEPS)
        rpc_log_peer(rconn, &rconn->rpc->refused_log, &unproved);
    else
        rpc_log_peer(rconn, &rconn->rpc->stalled_log, &stalled);
    rpc_conn_drop(rconn, -ERR_CONN_LOST);
}

static void sweep(struct timer *timer)
{
    struct rpc *rpc = container_of(timer, struct rpc, sweep);
    struct rpc_conn *rconn, *after;
    struct list still; /* the callback for one closed connection may close others */
    list_init(&still);
    bool pressed = !list_empty(&rpc->memory_waiters) ||
                   used(rpc) + DATA_IO_MAX > rpc->limits.memory_bytes / 2; /* no read begins */
    uint32_t sweeps_max = pressed ? SWEEPS_PRESSED : SWEEPS;
    list_for_each_safe (rconn, after, &rpc->conns, link) {
        if (rconn->peer || PLANT(NET_HALF_KEPT))
            continue;
        if (!overstays(rconn) &&
            !rpc_door_still(rconn->conn, &rconn->pace, rconn->greeted, sweeps_max))
            continue;
        list_remove(&rconn->link);
        list_push_back(&still, &rconn->link);
    }
    while (!list_empty(&still))
        cut_off(list_first(&still, struct rpc_conn, link));
    rpc_relay_sweep(rpc, sweeps_max);
    timer_arm(timer, env_now_ns() + rpc->limits.stall_ns / SWEEPS);
}

void rpc_door_open(struct rpc *rpc)
{
    timer_init(&rpc->sweep, sweep);
    timer_arm(&rpc->sweep, env_now_ns() + rpc->limits.stall_ns / SWEEPS);
}

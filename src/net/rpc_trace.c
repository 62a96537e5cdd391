/* SPDX-License-Identifier: MIT */
/* What clients ask for, request by request (claudefs trace, ADR-0045).
 *
 * Problem. An operator wants to see what all mounts do to a file. Only servers see all mounts, and
 * they must not pay for that while nobody looks.
 *
 * Way. Each session that traces has a buffer here. An answer to a client appends an event to it.
 * The session's next TRACE takes the buffer away. Events name inodes, and the tracer makes paths of
 * them (cmd/trace_paths.c).
 *
 * Invariants.
 * T1. While nobody traces, an answer costs one comparison, and there is no memory and no timer.
 * T2. No client waits for a tracer. An event for which there is no room is only counted.
 * T3. A trace ends with the last connection of its session, or after TRACE_IDLE_MS of silence. */
#include "net/rpc_internal.h"

#include "base/crc32c.h"
#include "base/mem.h"
#include "format/wire_meta.h"
#include "format/wire_trace.h"

struct trace {
    struct list link; /* in rpc->traces */
    struct rpc *rpc;
    struct timer idle;
    uint64_t session;
    uint64_t inos[2];
    uint64_t lost;
    struct buf *events; /* NULL: none yet */
    uint32_t bytes;
};

/* An event, while its names still lie in the request. */
struct seen {
    struct wire_trace_event event;
    const void *name;
    const void *name2;
};

enum { IS_META = 1 << 16 };
static const uint32_t verb_flags[RPC_TYPE_MAX + 1] = {
#define META_VERB(NAME, name, number, does, flags) [number] = IS_META | (flags),
#include "format/verb_table.h"
#undef META_VERB
};

/* ---- noting ---------------------------------------------------------------------------------- */

static bool wants(const struct trace *trace, const struct wire_trace_event *event)
{
    for (uint32_t i = 0; i < ARRAY_COUNT(trace->inos); i++) {
        const uint64_t ino = trace->inos[i];
        if (ino != 0 && (ino == event->ino || ino == event->ino2 || ino == event->found))
            return true;
    }
    return trace->inos[0] == 0 && trace->inos[1] == 0;
}

static void append(struct trace *trace, const struct seen *seen)
{
    const struct wire_trace_event *event = &seen->event;
    const uint32_t bytes =
        (uint32_t)(sizeof *event + round_up(event->name_bytes + event->name2_bytes, 8));
    if (bytes > TRACE_BYTES_MAX - trace->bytes) { /* T2 */
        trace->lost++;
        return;
    }
    if (!trace->events)
        trace->events = buf_new(TRACE_BYTES_MAX);
    uint8_t *at = memset(trace->events->data + trace->bytes, 0, bytes);
    memcpy(at, event, sizeof *event);
    if (event->name_bytes > 0)
        memcpy(at + sizeof *event, seen->name, event->name_bytes);
    if (event->name2_bytes > 0)
        memcpy(at + sizeof *event + event->name_bytes, seen->name2, event->name2_bytes);
    trace->bytes += bytes;
}

static void note(struct rpc *rpc, const struct seen *seen)
{
    struct trace *trace;
    list_for_each (trace, &rpc->traces, link) {
        if (seen->event.ino != 0 && wants(trace, &seen->event))
            append(trace, seen);
    }
}

/* One RELEASE closes many files. */
static void note_releases(struct rpc *rpc, struct seen *seen, struct reader *rows)
{
    while (reader_ok(rows) && reader_left(rows) >= sizeof(struct wire_release)) {
        struct wire_release row;
        reader_copy(rows, &row, sizeof row);
        seen->event.ino = row.ino;
        if (row.open_id != 0)
            note(rpc, seen);
    }
}

/* The client fills in the user only where the server judges by it. */
static bool names_user(uint32_t type)
{
    return type != RPC_GROW && type != RPC_RELEASE && type != RPC_SYNC && type != RPC_LOCK &&
           type != RPC_GETLOCK && type != RPC_LOCK_CHASE && type != RPC_INLINE_READ &&
           type != RPC_INLINE_WRITE;
}

/* The request may have been refused as malformed, so no length in it is believed. */
static void note_meta(const struct rpc_request *request, const struct wire_meta_rep *reply,
                      struct seen *seen)
{
    const struct wire_meta_req *req = request->body;
    struct wire_trace_event *event = &seen->event;
    const uint32_t type = event->type, flags = verb_flags[type];
    struct reader tail;
    reader_init(&tail, request->tail.data, request->tail.bytes);
    seen->name = reader_take(&tail, req->name_bytes);
    seen->name2 = reader_take(&tail, req->name2_bytes);
    (void)reader_take(&tail, req->group_count * sizeof(uint32_t));
    event->ino = req->ino;
    event->snapshot = req->snapshot;
    if (names_user(type))
        event->uid = req->uid;
    if (seen->name && (flags & (META_VERB_NAME | META_VERB_XATTR)))
        event->name_bytes = (uint8_t)MIN((uint32_t)req->name_bytes, (uint32_t)META_NAME_MAX);
    if (seen->name2 && (flags & META_VERB_NAME2))
        event->name2_bytes = (uint8_t)MIN((uint32_t)req->name2_bytes, (uint32_t)META_NAME_MAX);
    if (type == RPC_RENAME || type == RPC_LINK)
        event->ino2 = req->ino2;
    if (reply && event->status >= 0 && (flags & META_VERB_NAME) && type != RPC_SNAPSHOT)
        event->found = reply->attr.ino;
    event->flags = (flags & META_VERB_XATTR ? TRACE_XATTR : 0) |
                   (type == RPC_RENAME && (req->flags & META_RENAME_EXCHANGE) ? TRACE_EXCHANGE : 0);
    if (type == RPC_INLINE_WRITE) {
        event->flags = TRACE_RANGE;
        event->offset = req->offset;
        event->bytes = req->value_bytes;
    } else if (type == RPC_TRUNCATE || (type == RPC_GROW && (req->flags & META_WRITTEN))) {
        event->flags = TRACE_SIZE;
        event->offset = req->size;
    }
    if (type == RPC_RELEASE)
        note_releases(request->rpc, seen, &tail);
    else
        note(request->rpc, seen);
}

static void note_data(const struct rpc_request *request, struct seen *seen)
{
    const struct wire_obj_req *req = request->body;
    struct wire_trace_event *event = &seen->event;
    event->ino = req->file.ino;
    event->ino2 = event->type == RPC_OBJ_COPY ? req->from.ino : 0;
    event->snapshot = req->cap.snapshot;
    event->offset = (uint64_t)req->index * OBJECT_BYTES + req->offset;
    event->bytes = req->bytes;
    event->flags = req->bytes > 0 ? TRACE_RANGE : 0;
    note(request->rpc, seen);
}

void rpc_trace_answer(const struct rpc_request *request, int status, const void *body)
{
    const uint32_t type = request->header->type;
    const uint64_t now_ns = env_now_ns();
    struct seen seen = {.event = {.wall_ns = env_wall_ns(),
                                  .duration_ns = now_ns - MIN(request->arrived_ns, now_ns),
                                  .session = request->peer_session,
                                  .uid = TRACE_NO_USER,
                                  .status = status,
                                  .type = (uint16_t)type}};
    if (request->peer_node != 0 || request->peer_session == 0)
        return;
    /* Tracers send HOLDERS. Two of them would keep each other busy. */
    if (verb_flags[type] && !(verb_flags[type] & META_VERB_ANY_INO) && type != RPC_HOLDERS)
        note_meta(request, body, &seen);
    else if (type >= RPC_OBJ_READ && type <= RPC_OBJ_ALLOCATE)
        note_data(request, &seen);
}

/* ---- the tracers ----------------------------------------------------------------------------- */

static struct trace *trace_find(struct rpc *rpc, uint64_t session)
{
    struct trace *trace;
    list_for_each (trace, &rpc->traces, link) {
        if (trace->session == session)
            return trace;
    }
    return NULL;
}

static void trace_free(struct trace *trace)
{
    trace->rpc->trace_count--;
    timer_cancel(&trace->idle);
    list_remove(&trace->link);
    buf_put(trace->events);
    mem_free(trace);
}

static void idle_ends(struct timer *timer)
{
    trace_free(container_of(timer, struct trace, idle));
}

static struct trace *trace_new(struct rpc *rpc, uint64_t session)
{
    struct trace *trace = mem_alloc(sizeof *trace);
    *trace = (struct trace){.rpc = rpc, .session = session};
    timer_init(&trace->idle, idle_ends);
    list_init(&trace->link);
    list_push_back(&rpc->traces, &trace->link);
    rpc->trace_count++;
    return trace;
}

void rpc_trace_end(struct rpc *rpc, uint64_t session)
{
    struct trace *trace = rpc->trace_count > 0 ? trace_find(rpc, session) : NULL;
    if (trace)
        trace_free(trace);
}

void rpc_trace_serve(void *service, struct rpc_request *request)
{
    struct rpc *rpc = service;
    const struct wire_trace_req *asked = request->body;
    struct trace *trace = trace_find(rpc, request->peer_session);
    const int status = trace ? 0 : TRACE_BEGUN;
    if (!trace && rpc->trace_count == TRACES_MAX) {
        rpc_reply_status(request, -ERR_BUSY);
        return;
    }
    if (!trace)
        trace = trace_new(rpc, request->peer_session);
    const struct buf_slice events = {trace->events, 0, trace->bytes};
    const struct wire_trace_rep reply = {
        .lost = trace->lost,
        .events_crc = events.buf ? crc32c(0, events.buf->data, events.bytes) : 0};
    trace->events = NULL;
    trace->lost = trace->bytes = 0;
    memcpy(trace->inos, asked->inos, sizeof trace->inos);
    timer_arm(&trace->idle, env_now_ns() + TRACE_IDLE_MS * NS_PER_MS);
    rpc_reply(request, status, &reply, (struct slice){0}, events);
    buf_put(events.buf);
}

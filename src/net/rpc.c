/* SPDX-License-Identifier: MIT */
/* Remote procedure calls: what all parts of net share.
 *
 * Problem. Layers above want to send a request to an address and wait for the reply until a
 * deadline, and to serve the requests of the table. They should not deal with bytes, connections or
 * lengths.
 *
 * Picture.
 *     rpc_call -> rpc_send --> peer (one per address) --> rpc_conn --> request --> handler
 *     rpc_call_session ------> session (one per client) ----^  ^                      |
 *     done() <-- call, by request id <-- reply ----------------+------- rpc_reply <---+
 *
 *     rpc_client.c   calls        rpc_conn.c    a connection: its messages and its end
 *     rpc_server.c   requests     rpc_hello.c   who is at the other end; sessions
 *     rpc_door.c     limits
 *
 * Invariants.
 * I1. Each accepted call ends exactly once: reply, deadline, or loss of its connection. An answer
 *     that came before the deadline counts, even if this process slept over both.
 * I2. done() never runs inside rpc_send, so the caller can finish its own state first.
 * I3. Each request is answered at most once; an answer after its connection has gone is dropped.
 * I4. The first message on a connection is HELLO, and the first one back is its answer. Nothing
 *     else is looked at before them, and neither may come twice.
 * I5. A length from the wire is checked before it is used (env checks the header, rpc_split_body
 *     the fixed part; handlers check the meaning).
 * I6. Requests of one caller are started in the order in which it sent them, even if its connection
 *     broke in between. When a newer connection of the caller has said HELLO, nothing more is taken
 *     from an older one. So a request that was given up and repeated cannot arrive late and undo
 *     what followed. All processes of one session count as one caller. A dead one's requests may
 *     still be on their way, since its host goes on sending.
 * I7. A request is of the cluster's format level, but to a client at most of the level that its
 *     program knows. A reply is of its request's level (map/level.c).
 *
 * Limits. RPC_REQUESTS_MAX requests are served at once. Others are answered -ERR_BUSY, so that
 * callers back off. rpc_door.c limits the memory and time that others may take. jam.c limits
 * the requests that wait for a slow peer.
 *
 * Not here. Retries, routing by map: client/ and group/. Framing and checksums: env/. */
#include "net/rpc_internal.h"

#include "base/assert.h"
#include "base/mem.h"
#include "env/level.h"

enum { LIFE_SHIFT = 36 }; /* one process makes fewer connections */

struct rpc *rpc_new(const struct rpc_identity *identity)
{
    struct rpc *rpc = mem_zalloc(sizeof *rpc);
    rpc->identity = *identity;
    rpc->connections = identity->life << LIFE_SHIFT; /* I6 */
    if (identity->secret)
        rpc->identity.session = rpc_session_of(identity->secret);
    rpc->levels = (struct rpc_levels){.program = env_level(), .cluster = FORMAT_LEVEL_OLDEST};
    htable_init(&rpc->peers);
    htable_init(&rpc->calls);
    htable_init(&rpc->sessions);
    htable_init(&rpc->revoked);
    list_init(&rpc->conns);
    list_init(&rpc->free_requests);
    list_init(&rpc->lost_listeners);
    rpc_door_init(rpc);
    rpc_pulses_init(rpc);
    /* Ids start anywhere, so that a reply meant for an earlier process never matches. */
    rpc->next_request_id = env_entropy_u64() & 0xffffffffffffull;
    return rpc;
}

const struct rpc_identity *rpc_identity(const struct rpc *rpc)
{
    return &rpc->identity;
}

void rpc_set_cluster(struct rpc *rpc, const struct format_uuid *cluster)
{
    rpc->identity.cluster = *cluster;
}

void rpc_set_key(struct rpc *rpc, struct net_key *key)
{
    rpc->identity.dial.key = key;
}

void rpc_set_map_version(struct rpc *rpc, uint64_t version)
{
    rpc->map_version = version;
}

uint32_t rpc_level(const struct rpc *rpc)
{
    return MIN(rpc->levels.cluster, rpc->levels.program);
}

void rpc_hear_level(struct rpc *rpc, uint32_t level)
{
    struct rpc_levels *levels = &rpc->levels;
    if (level <= levels->cluster)
        return;
    levels->cluster = level;
    if (levels->hook.raised)
        levels->hook.raised(levels->hook.context, level);
}

void rpc_on_level(struct rpc *rpc, const struct rpc_level_hook *hook)
{
    rpc->levels.hook = *hook;
}

void rpc_set_wall(struct rpc *rpc, const struct rpc_wall *wall)
{
    rpc->wall = *wall;
}

static uint64_t wall_ns(const struct rpc *rpc)
{
    return rpc->wall.ns ? rpc->wall.ns(rpc->wall.context) : 0;
}

uint64_t rpc_stamp(struct rpc *rpc)
{
    return stamp_make(&rpc->stamps, wall_ns(rpc));
}

bool rpc_hear(struct rpc *rpc, uint64_t stamp, bool node)
{
    return stamp_hear(&rpc->stamps, stamp, wall_ns(rpc), node);
}

void rpc_register(struct rpc *rpc, enum rpc_type type, rpc_handler_fn handler, void *service)
{
    assert(rpc_row(type)->mode != RPC_MODE_INLINE && !rpc->handlers[type].fn);
    rpc->handlers[type] = (struct rpc_handler){.fn = handler, .service = service};
}

void rpc_register_inline(struct rpc *rpc, enum rpc_type type, rpc_inline_fn handler, void *service)
{
    assert(rpc_row(type)->mode == RPC_MODE_INLINE && !rpc->handlers[type].inline_fn);
    rpc->handlers[type] = (struct rpc_handler){.inline_fn = handler, .service = service};
}

void rpc_unregister(struct rpc *rpc, enum rpc_type type)
{
    rpc->handlers[type] = (struct rpc_handler){0};
}

void rpc_on_peer_lost(struct rpc *rpc, rpc_peer_lost_fn fn, void *context)
{
    struct rpc_lost_listener *listener = mem_alloc(sizeof *listener);
    *listener = (struct rpc_lost_listener){.fn = fn, .context = context};
    list_push_back(&rpc->lost_listeners, &listener->link);
}

void rpc_on_session_closed(struct rpc *rpc, rpc_session_fn fn, void *context)
{
    rpc->session_closed = fn;
    rpc->session_closed_context = context;
}

void rpc_stats(const struct rpc *rpc, struct rpc_stats *ret_stats)
{
    *ret_stats = rpc->stats;
    ret_stats->in_flight = rpc->requests_now;
}

uint32_t rpc_encode(struct rpc *rpc, struct wire_header *header, const void *fixed,
                    uint32_t fixed_bytes, const struct slice *tails, uint32_t tail_count)
{
    struct writer writer;
    writer_init(&writer, rpc->scratch, sizeof rpc->scratch);
    struct wire_header *place = writer_reserve(&writer, sizeof *header);
    if (fixed) {
        assert(fixed_bytes >= sizeof(struct wire_body));
        struct wire_body *body = (struct wire_body *)(void *)writer.cursor;
        writer_put(&writer, fixed, fixed_bytes);
        *body = (struct wire_body){.fixed_bytes = (uint16_t)fixed_bytes};
        for (uint32_t i = 0; i < tail_count; i++)
            writer_put(&writer, tails[i].data, tails[i].bytes);
    }
    assert(writer_ok(&writer)); /* callers keep within WIRE_BODY_MAX */
    uint32_t head_bytes = (uint32_t)writer_bytes(&writer);
    header->body_bytes = head_bytes - (uint32_t)sizeof *header;
    header->map_version = rpc->map_version;
    header->stamp = stamp_now(&rpc->stamps, wall_ns(rpc));
    wire_header_seal_at(header, place + 1, header->level ? header->level : FORMAT_LEVEL_FIRST);
    *place = *header;
    return head_bytes;
}

int rpc_split_body(const struct msg *msg, void *out, uint32_t known, struct slice *ret_tail)
{
    struct reader reader;
    reader_init(&reader, msg->body, msg->body_bytes);
    if (!wire_body_take(&reader, out, known))
        return -ERR_CORRUPT_WIRE;
    *ret_tail = slice_of(reader.cursor, reader_left(&reader));
    return 0;
}

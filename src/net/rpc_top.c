/* SPDX-License-Identifier: MIT */
/* Who asks for what (claudefs top). Sessions and users are too many for labels of metrics, so they
 * are counted only while a TOP request waits. Each such request has a table of its own, which ends
 * with it. While none waits, an answer costs one comparison. */
#include "net/rpc_internal.h"

#include "base/hash.h"
#include "base/mem.h"
#include "format/wire_meta.h"
#include "format/wire_top.h"

enum { WATCHES_MAX = 4, SLOTS = 2 * TOP_ROWS_MAX };

struct watch {
    struct list link; /* in rpc->watches */
    uint64_t uncounted;
    uint32_t row_count;
    uint16_t slots[SLOTS]; /* open addressing: index of a row + 1; 0: free */
    struct wire_top_row rows[TOP_ROWS_MAX];
};
static_assert(sizeof((struct watch *)0)->rows + WIRE_FIXED_MAX <= WIRE_BODY_MAX, "the reply fits");

static const bool names_user[RPC_TYPE_MAX + 1] = {
#define META_VERB(NAME, name, number, does, flags) [number] = true,
#include "format/verb_table.h"
#undef META_VERB
};

/* NULL: it is new, and the table is full. */
static struct wire_top_row *row_of(struct watch *watch, const struct wire_top_row *key)
{
    uint64_t at = hash_u64(key->session ^ hash_u64((uint64_t)key->uid << 32 | key->type));
    for (; watch->slots[at % SLOTS]; at++) { /* half of them stay free */
        struct wire_top_row *row = &watch->rows[watch->slots[at % SLOTS] - 1];
        if (row->session == key->session && row->uid == key->uid && row->type == key->type)
            return row;
    }
    if (watch->row_count == TOP_ROWS_MAX)
        return NULL;
    watch->rows[watch->row_count++] = *key;
    watch->slots[at % SLOTS] = (uint16_t)watch->row_count;
    return &watch->rows[watch->row_count - 1];
}

void rpc_top_count(const struct rpc_request *request, uint64_t duration_ns, uint32_t sent_bytes)
{
    const uint32_t type = request->header->type;
    const struct wire_meta_req *meta = names_user[type] ? request->body : NULL;
    const struct wire_top_row key = {
        .session = request->peer_session, .uid = meta ? meta->uid : TOP_NO_USER, .type = type};
    struct watch *watch;
    if (key.session == 0 || !rpc_row(type)->in_session)
        return;
    list_for_each (watch, &request->rpc->watches, link) {
        struct wire_top_row *row = row_of(watch, &key);
        watch->uncounted += !row;
        if (!row)
            continue;
        row->requests++;
        row->duration_ns += duration_ns;
        row->received_bytes += request->header->payload_bytes;
        row->sent_bytes += sent_bytes;
    }
}

void rpc_top_serve(void *service, struct rpc_request *request)
{
    struct rpc *rpc = service;
    const struct wire_top_req *asked = request->body;
    if (asked->for_ms > TOP_MS_MAX || rpc->watch_count == WATCHES_MAX) {
        rpc_reply_status(request, asked->for_ms > TOP_MS_MAX ? -EINVAL : -ERR_BUSY);
        return;
    }
    struct watch *watch = mem_zalloc(sizeof *watch);
    list_init(&watch->link);
    list_push_back(&rpc->watches, &watch->link);
    rpc->watch_count++;
    fiber_sleep(asked->for_ms * NS_PER_MS);
    rpc->watch_count--;
    list_remove(&watch->link);
    const struct wire_top_rep reply = {.uncounted = watch->uncounted};
    rpc_reply(request, 0, &reply, slice_of(watch->rows, watch->row_count * sizeof watch->rows[0]),
              (struct buf_slice){0});
    mem_free(watch);
}

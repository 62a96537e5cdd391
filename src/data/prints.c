/* SPDX-License-Identifier: MIT */
/* Where which bytes may be.
 *
 * Problem. A group that packs blocks wants to know whether any other group has the same bytes.
 *
 * Way. Who has packed a piece tells its *print*, which is made from the hash of its bytes, to the
 * target that the print chooses. Whoever has the same bytes asks the same target. A target keeps
 * prints in rows of its own, which no other node has.
 *
 * Two groups may be about to pack the same bytes. So who asks for a print that nobody has told
 * claims it, for as long as a pack takes at most. Others who ask leave these bytes for later.
 * Claims are in memory only.
 *
 * All this is a hint. It may be lost, late or wrong, and who uses it compares (F3 in far.c). So
 * there is nothing to agree on, and nothing to clean up. A row has room for some prints, and a new
 * one takes the place of the oldest. There is a row for each 128 KiB of the device, so the table
 * takes a thousandth of it at most. */
#include "data/far.h"

#include <stdlib.h>

#include "base/bytes.h"
#include "base/hash.h"
#include "base/mem.h"
#include "env/gather.h"
#include "map/placement.h"

#define ASK_NS   (2 * NS_PER_S)
#define CLAIM_NS (30 * NS_PER_S)
enum { CLAIMS = 4096, ROW_SHARE = 128 << 10, PRINT_FIBERS = 8, KEY_BYTES = 9 };

/* ---- on the target --------------------------------------------------------------------------- */

static void make_key(const struct store *store, uint64_t print, uint8_t key[KEY_BYTES])
{
    struct store_space space;
    store_space(store, &space);
    be32_store(key, STORE_GROUP_LOCAL);
    key[4] = DATA_TABLE_PRINT;
    be32_store(key + 5, (uint32_t)(hash_u64(print) % (space.size_bytes / ROW_SHARE + 1)));
}

/* Returns how many prints the row has. */
static may_yield uint32_t get_row(struct store *store, const uint8_t key[KEY_BYTES],
                                  struct print row[PRINT_ROW])
{
    int bytes = store_get(store, slice_of(key, KEY_BYTES), row, PRINT_ROW * sizeof row[0]);
    return bytes > 0 ? (uint32_t)bytes / sizeof row[0] : 0;
}

struct print_claim {
    uint64_t print;
    uint64_t who;
    uint64_t end_ns;
};

/* Is somebody else about to pack these bytes? Else it is the asker now. Nobody gets the same claim
 * twice in a row: he may have too little for a pack, and others wait. */
static bool is_claimed(const struct data_service *service, const struct print *asked)
{
    const uint64_t where = hash_u64((uint64_t)asked->group << 32 ^ asked->first);
    const uint64_t who = hash_u64(asked->shared ^ where), now_ns = env_now_ns();
    struct print_claim *claim = &service->claims[hash_u64(asked->print) % CLAIMS];
    const bool same = claim->print == asked->print;
    if (same && claim->who != who && now_ns < claim->end_ns)
        return true;
    if (!same || claim->who != who)
        *claim = (struct print_claim){asked->print, who, now_ns + CLAIM_NS};
    return false;
}

static may_yield void look_up(struct data_service *service, struct print *print)
{
    uint8_t key[KEY_BYTES];
    struct print row[PRINT_ROW];
    make_key(service->store, print->print, key);
    const uint32_t count = get_row(service->store, key, row);
    for (uint32_t i = 0; i < count; i++) {
        if (row[i].print == print->print) {
            *print = row[i];
            return;
        }
    }
    print->blocks = is_claimed(service, print) ? PRINT_COMES : 0;
}

/* If others write the row in the same moment, one of both is lost. */
static may_yield void remember(struct data_service *service, const struct print *print)
{
    uint8_t key[KEY_BYTES];
    struct print old[PRINT_ROW], row[PRINT_ROW];
    uint32_t count = 1;
    struct store_batch batch;
    if (store_reserve(service->store, 0, STORE_GROWS) < 0)
        return;
    make_key(service->store, print->print, key);
    const uint32_t old_count = get_row(service->store, key, old);
    row[0] = *print;
    for (uint32_t i = 0; i < old_count && count < PRINT_ROW; i++) {
        if (old[i].print != print->print)
            row[count++] = old[i];
    }
    store_batch_init(&batch);
    store_batch_put(&batch, slice_of(key, KEY_BYTES), slice_of(row, count * sizeof row[0]));
    (void)store_commit(service->store, &batch);
    store_batch_fini(&batch);
}

/* Answer questions in place, and leave only these. Returns how many. */
static may_yield uint32_t serve_all(struct data_service *service, struct print *prints,
                                    uint32_t count)
{
    uint32_t asked = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (prints[i].blocks > 0) {
            remember(service, &prints[i]);
            continue;
        }
        look_up(service, &prints[i]);
        prints[asked++] = prints[i];
    }
    return asked;
}

static may_yield void serve(void *context, struct rpc_request *request)
{
    const struct wire_prints_rep reply = {0};
    struct print prints[PRINTS_MAX];
    const uint32_t count = request->tail.bytes / sizeof prints[0];
    if (request->tail.bytes % sizeof prints[0] || count > PRINTS_MAX) {
        rpc_reply_status(request, -EINVAL);
        return;
    }
    memcpy(prints, request->tail.data, request->tail.bytes);
    const uint32_t asked = serve_all(context, prints, count);
    rpc_reply(request, 0, &reply, slice_of(prints, asked * sizeof prints[0]),
              (struct buf_slice){0});
}

void data_prints_start(struct data_service *service)
{
    service->claims = mem_zalloc(CLAIMS * sizeof service->claims[0]);
    rpc_register(service->rpc, RPC_PRINTS, serve, service);
}

/* ---- on primaries ---------------------------------------------------------------------------- */

/* A print on its way. */
struct sent {
    struct print *print;
    uint32_t target;
};

struct sending {
    struct data_service *service;
    struct sent *sent; /* those for one target follow each other */
    uint32_t *runs;    /* where the next message begins */
};

/* Also if it is down: it will be the same one when it is back. 0: there is none. */
static uint32_t target_of(const struct map_view *view, uint64_t print)
{
    uint64_t best = UINT64_MAX;
    uint32_t target = 0;
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        const struct map_node *node = &view->nodes[i];
        if (node->intent != MAP_NODE_KEEP || node->size_bytes == 0)
            continue;
        const uint64_t score = placement_score(print, node->id, node->size_bytes);
        if (score < best || target == 0) {
            best = score;
            target = node->id;
        }
    }
    return target;
}

static int by_target(const void *a, const void *b)
{
    const struct sent *left = a, *right = b;
    return left->target < right->target ? -1 : left->target > right->target;
}

/* One message. Without an answer, nothing is known. */
static may_yield int send_run(void *context, uint32_t run)
{
    const struct sending *sending = context;
    struct data_service *service = sending->service;
    const struct sent *sent = &sending->sent[sending->runs[run]];
    const uint32_t count = sending->runs[run + 1] - sending->runs[run];
    const struct wire_prints_req body = {0};
    struct wire_prints_rep reply;
    struct print prints[PRINTS_MAX];
    struct slice answers = {0};
    for (uint32_t i = 0; i < count; i++)
        prints[i] = *sent[i].print;
    struct rpc_call call = {.type = RPC_PRINTS,
                            .body = &body,
                            .tail = {slice_of(prints, count * sizeof prints[0])},
                            .deadline_ns = env_now_ns() + ASK_NS};
    if (cell_is_here(service, sent->target))
        answers = slice_of(prints, serve_all(service, prints, count) * sizeof prints[0]);
    else if (cell_ask_target(service, sent->target, &call) < 0 ||
             !rpc_reply_body(&call, &reply, sizeof reply, &answers))
        answers = (struct slice){0};
    for (uint32_t i = 0; i < count && answers.bytes == count * sizeof prints[0]; i++)
        memcpy(sent[i].print, (const uint8_t *)answers.data + i * sizeof prints[0],
               sizeof prints[0]);
    rpc_call_fini(&call);
    return 0;
}

/* All of them are questions, or none is. */
static may_yield void send_all(struct data_service *service, struct print *prints, uint32_t count)
{
    const struct map_view *view = map_client_view(service->asker.map);
    struct sending sending = {service, mem_alloc(count * sizeof *sending.sent + 1),
                              mem_alloc((count + 1) * sizeof *sending.runs)};
    uint32_t runs = 0;
    for (uint32_t i = 0; i < count; i++)
        sending.sent[i] = (struct sent){&prints[i], target_of(view, prints[i].print)};
    qsort(sending.sent, count, sizeof *sending.sent, by_target);
    for (uint32_t i = 0; i < count; i++) {
        if (i == 0 || sending.sent[i].target != sending.sent[i - 1].target ||
            i - sending.runs[runs - 1] == PRINTS_MAX)
            sending.runs[runs++] = i;
    }
    sending.runs[runs] = count;
    (void)gather_each(runs, (struct gather_width){"data-prints", PRINT_FIBERS}, send_run, &sending);
    mem_free(sending.sent);
    mem_free(sending.runs);
}

void data_prints_ask(struct data_service *service, struct print *prints, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        assert(prints[i].blocks == 0);
    send_all(service, prints, count);
}

void data_prints_tell(struct data_service *service, struct print *prints, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        assert(prints[i].blocks > 0);
    send_all(service, prints, count);
}

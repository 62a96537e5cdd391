/* SPDX-License-Identifier: MIT */
/* Far packs: equal bytes are kept once, whichever groups their files are in.
 *
 * Problem. Who copies a tree byte by byte needs the room of the tree again. Both copies are packed,
 * but by different groups, since files are spread over them. And all that is known of a pack, and
 * of what refers to it, is in the log of one group (packed.c).
 *
 * Way. Before a group packs blocks, it looks whether another one has the same bytes in its packs.
 * That one then *holds* them: it is to it as if one more file referred to them (share.c). And the
 * group has a *far pack*: a pack that has no cells.
 *
 *     group 5, which has the copy                  group 2, which has the original
 *     such bytes may be in group 2 (prints.c)      SHARED [9: blocks 0 to 63 -> pack 12, 1 row]
 *     PACK, record 30    PACK   [30: far, group 2]
 *       HOLD_PUT: blocks 0 to 63 of 9, and their SHA-256
 *                                                  SHARED [9: blocks 0 to 63 -> pack 12, 2 rows]
 *                                                  hold   [5, 30: blocks 0 to 63 -> 9]
 *     FILL, record 33    SHARED [20: blocks 0 to 63 -> pack 30, 1 row]
 *
 * So the holder knows nothing new of files, and the other group nothing new of packs. P1 to P5 hold
 * for far packs, with a hold in the place of cells, and S1 to S5 for holds.
 *
 * Invariants.
 * F1. What is in cells stays in cells. Only that is held, and only what was never in cells comes
 *     into a far pack. So no far pack leads to another one, and no two to each other.
 * F2. A hold is logged in a moment in which all earlier records have been applied, and the blocks
 *     are there. No lock of a file protects them.
 * F3. The holder has read the bytes and compared their hash, in the epoch in which the hold is
 *     logged. Shared blocks never change. What prints.c says is a hint, and may be wrong.
 * F4. A hold is durable when it is acknowledged.
 * F5. Both groups have the same number of copies, and a group's packs always survive as many losses
 *     as its copies. So data in far packs are as safe as their volume wants them.
 *
 * Failures. The group dies before the FILL record: the next primary finds a pack that nothing
 * refers to, and gives it back (pack_keep.c). The holder has no primary for a while: reads wait, as
 * for a file there. The holder is slow: it stops before this group gives up, or else it would hold
 * blocks for a pack that has gone. If that happens all the same, it asks one day (hold.c).
 *
 * Cost. A hash of all that is packed, and a read of what is found. A far pack is a row here and one
 * there, and three records. A read takes one more step.
 *
 * Limits. What was packed before its volume wanted this is not found. Pieces are compared as a
 * whole: up to 256 KiB, at the same places of their files. A stream is compared MiB by MiB
 * (stream.c). */
#include "data/far.h"

#include <stdlib.h>

#include "base/bytes.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/plant.h"
#include "data/packer.h"
#include "env/gather.h"
#include "env/key.h"
#include "map/bucket.h"

#define GET_NS       (4 * NS_PER_S) /* below MAP_ASK_TRY_NS: the client still waits */
#define DROP_NS      (10 * NS_PER_S)
#define COMES_MIN_NS (4 * NS_PER_MS)   /* a stream waits for another one with the same bytes, */
#define COMES_MAX_NS (256 * NS_PER_MS) /* twice as long each time */

/* So wide that flushes of many groups are one of the device. */
static const struct gather_width far_width = {"data-far", 32};

static_assert((int)HOLD_HASH_BYTES == (int)KEY_PRINT_BYTES, "key_hash makes them");

/* A far pack in the making. */
struct far {
    struct data_piece *piece;
    struct data_pack pack;
    uint64_t shared; /* of the holder */
    bool is_held;
};

struct far_work {
    const struct data_change *change;
    struct far *fars; /* those of one holder follow each other */
    uint32_t count;
    uint32_t run_count;
    uint32_t runs[HOLDS_MAX + 1]; /* where those of the next holder begin */
};

static const struct map_group *group_row(const struct data_service *service, uint32_t group)
{
    const struct map_view *view = map_client_view(service->asker.map);
    const struct map_group *row = map_view_group(view, group);
    assert(row); /* we serve it */
    return row;
}

uint32_t data_group_copies(const struct data_service *service, uint32_t group)
{
    const struct map_view *view = map_client_view(service->asker.map);
    const uint32_t copies = group_row(service, group)->copies;
    return copies ? copies : view->header->copies;
}

/* ---- making them ----------------------------------------------------------------------------- */

static may_yield int log_far(void *context, uint32_t index)
{
    const struct far_work *work = context;
    struct far *far = &work->fars[index];
    struct data_change change = *work->change;
    int result = data_pack_append(&change, 0, &far->pack.row);
    far->pack.number = change.seq;
    return result;
}

/* Ask one holder. What he does not hold is packed here. */
static may_yield int put_holds(void *context, uint32_t run)
{
    const struct far_work *work = context;
    const uint32_t from = work->runs[run], count = work->runs[run + 1] - from;
    struct far *fars = &work->fars[from];
    struct wire_hold_put_req body = {.hold.group = work->change->dg->id};
    struct hold_wanted wanted[HOLDS_MAX];
    struct wire_hold_put_rep reply;
    struct slice held;
    for (uint32_t i = 0; i < count; i++) {
        const struct disk_data_far *place = &fars[i].pack.row.far;
        wanted[i] = (struct hold_wanted){
            fars[i].pack.number, fars[i].shared, place->first, place->blocks, 0, {0}};
        memcpy(wanted[i].hash, fars[i].piece->hash, sizeof wanted[i].hash);
    }
    struct map_ask ask = {
        .type = RPC_HOLD_PUT,
        .route = MAP_ROUTE_GROUP,
        .group = fars->pack.row.far.group,
        .body = &body,
        .tail = {slice_of(wanted, count * sizeof wanted[0])},
        .deadline_ns = env_now_ns() + HOLD_PUT_NS,
        .age_ns = &body.hold.age_ns,
        .happened_ns = env_now_ns(),
    };
    int result = map_ask(&work->change->service->asker, &ask);
    const bool answered =
        result >= 0 && rpc_reply_body(&ask.rpc, &reply, sizeof reply, &held) && held.bytes == count;
    for (uint32_t i = 0; i < count && answered; i++)
        fars[i].is_held = ((const uint8_t *)held.data)[i] == 1 || PLANT(DATA_FAR_UNHELD);
    map_ask_fini(&ask);
    return 0;
}

/* P2 */
static may_yield int fill_far(void *context, uint32_t index)
{
    const struct far_work *work = context;
    const struct far *far = &work->fars[index];
    struct data_piece *piece = far->piece;
    struct data_change change = *work->change;
    const struct disk_data_frame frame = {
        .shared = piece->shared,
        .first = piece->first,
        .packed = {.bytes = piece->blocks * DATA_BLOCK_BYTES, .blocks = (uint8_t)piece->blocks},
    };
    if (!far->is_held)
        return 0;
    int result = data_fill_append(&change, far->pack.number, &frame, 1);
    piece->far = result == 0 ? far->pack.number : 0;
    return result;
}

static int by_holder(const void *a, const void *b)
{
    const struct far *left = a, *right = b;
    const uint32_t one = left->pack.row.far.group, two = right->pack.row.far.group;
    return one < two ? -1 : one > two;
}

/* Log the far packs, and have their blocks held. */
static may_yield int make(struct far_work *work)
{
    qsort(work->fars, work->count, sizeof work->fars[0], by_holder);
    for (uint32_t i = 0; i < work->count; i++) {
        if (i == 0 || by_holder(&work->fars[i - 1], &work->fars[i]) != 0)
            work->runs[work->run_count++] = i;
    }
    work->runs[work->run_count] = work->count;
    int result = gather_each(work->count, far_width, log_far, work);
    if (result == 0)
        result = group_flush(work->change->group); /* P1 */
    return result == 0 ? gather_each(work->run_count, far_width, put_holds, work) : result;
}

/* The same bytes have other prints in groups with other numbers of copies (F5), and for other
 * buckets: a holder without the bucket would keep them from it. */
static uint64_t print_of(const struct data_piece *piece, uint32_t copies, uint32_t bucket)
{
    uint64_t print;
    memcpy(&print, piece->hash, sizeof print);
    return print ^ hash_u64(copies | (uint64_t)bucket << 32);
}

/* Could it be a place? */
static bool may_hold(const struct data_service *service, const struct print *print, uint32_t copies)
{
    const struct map_group *row = map_view_group(map_client_view(service->asker.map), print->group);
    return row && row->kind == MAP_GROUP_DATA && row->copies == copies && row->primary != 0 &&
           print->first <= DATA_POSITION_END - print->blocks;
}

static may_yield void hash_pieces(const struct data_change *change,
                                  const struct map_pack_policy *policy, struct data_piece *pieces,
                                  uint32_t count)
{
    const uint32_t copies = group_row(change->service, change->dg->id)->copies;
    const struct map_view *view = map_client_view(change->service->asker.map);
    const uint32_t bucket = policy->tier ? map_view_volume_tier(view, policy->tier - 1).bucket : 0;
    for (struct data_piece *piece = pieces; piece < pieces + count; piece++) {
        key_hash(piece->data, piece->blocks * (size_t)DATA_BLOCK_BYTES, piece->hash);
        piece->print = print_of(piece, copies, bucket);
        piece->far = 0;
        fiber_yield(); /* a hash takes up to half a millisecond */
    }
}

/* Plan a far pack for each piece that another group may have. */
static may_yield void find_holders(struct far_work *work, struct data_piece *pieces, uint32_t count)
{
    const struct data_change *change = work->change;
    const uint32_t group = change->dg->id, copies = group_row(change->service, group)->copies;
    struct print prints[HOLDS_MAX];
    assert(count > 0 && count <= HOLDS_MAX);
    for (uint32_t i = 0; i < count; i++)
        prints[i] = (struct print){pieces[i].print, pieces[i].shared, pieces[i].first, group, 0};
    data_prints_ask(change->service, prints, count);
    work->count = 0;
    for (uint32_t i = 0; i < count; i++) {
        const struct print *print = &prints[i];
        pieces[i].comes = print->blocks == PRINT_COMES;
        const bool same = print->group == group && print->shared == pieces[i].shared;
        if (same || print->blocks != pieces[i].blocks || !may_hold(change->service, print, copies))
            continue;
        work->fars[work->count++] = (struct far){
            .piece = &pieces[i],
            .shared = print->shared,
            .pack.group = group,
            .pack.row = {.filled = print->blocks,
                         .bytes = print->blocks * DATA_BLOCK_BYTES,
                         .data = PACK_FAR,
                         .far = {print->first, print->group, print->blocks}},
        };
    }
}

int data_far_some(const struct data_change *change, const struct map_pack_policy *policy,
                  struct data_piece *pieces, uint32_t count)
{
    if (count == 0)
        return 0;
    struct far_work work = {.change = change, .fars = mem_zalloc(count * sizeof *work.fars)};
    hash_pieces(change, policy, pieces, count);
    find_holders(&work, pieces, count);
    int result = work.count > 0 ? make(&work) : 0;
    if (result == 0)
        result = gather_each(work.count, far_width, fill_far, &work);
    mem_free(work.fars);
    return result;
}

/* Of two streams with the same bytes, the one that has claimed the first piece goes on. The other
 * one waits for it. Far packs that are not used in the end are given back by the keeper. */
int data_far_all(const struct data_change *change, const struct map_pack_policy *policy,
                 struct data_piece *pieces, uint32_t count)
{
    struct far_work work = {.change = change, .fars = mem_zalloc(count * sizeof *work.fars)};
    hash_pieces(change, policy, pieces, count);
    find_holders(&work, pieces, count);
    bool waits = pieces->comes;
    for (uint64_t ns = COMES_MIN_NS; waits && work.count < count && ns <= COMES_MAX_NS; ns *= 2) {
        waits = pieces->comes; /* once more after it has come: the others go to other targets */
        fiber_sleep(ns);
        find_holders(&work, pieces, count);
    }
    int result = work.count == count ? make(&work) : 0;
    uint32_t held = 0;
    for (uint32_t i = 0; i < work.count; i++)
        held += work.fars[i].is_held || PLANT(DATA_STREAM_UNHELD);
    for (uint32_t i = 0; i < count && held == count; i++)
        work.fars[i].piece->far = work.fars[i].pack.number;
    mem_free(work.fars);
    return result < 0 ? result : held == count;
}

/* ---- using them ------------------------------------------------------------------------------ */

int data_far_read(struct data_service *service, const struct data_pack *pack, uint32_t from,
                  uint32_t to, uint64_t came_ns, void *data)
{
    const struct disk_data_far *far = &pack->row.far;
    struct wire_hold_get_req body = {
        .hold = {.pack = pack->number,
                 .first = far->first + from / DATA_BLOCK_BYTES,
                 .blocks = (to - from) / DATA_BLOCK_BYTES,
                 .group = pack->group},
    };
    struct map_ask ask = {
        .type = RPC_HOLD_GET,
        .route = MAP_ROUTE_GROUP,
        .group = far->group,
        .body = &body,
        .deadline_ns = env_now_ns() + GET_NS,
        .age_ns = &body.hold.age_ns,
        .happened_ns = came_ns,
    };
    if (to > far->blocks * DATA_BLOCK_BYTES)
        return -ERR_CORRUPT_DISK;
    int result = map_ask(&service->asker, &ask);
    if (result >= 0)
        result = cell_take_blocks(&ask.rpc, body.hold.blocks, data);
    map_ask_fini(&ask);
    if (result == -ENOENT) /* to a client, that would mean that the file has gone */
        result = -ERR_CORRUPT_DATA;
    const bool final = result >= 0 || result == -ERR_CORRUPT_DATA || result == -ERR_NO_BUCKET;
    return final ? MIN(result, 0) : -ERR_BUSY; /* the holder will have a primary again */
}

int data_far_drop(struct data_service *service, const struct data_pack *pack)
{
    const struct wire_hold_drop_req body = {.hold = {.pack = pack->number, .group = pack->group}};
    const struct map_group *holder =
        map_view_group(map_client_view(service->asker.map), pack->row.far.group);
    if (!holder || holder->primary == 0) /* others wait for the caller */
        return -ERR_BUSY;
    struct map_ask ask = {
        .type = RPC_HOLD_DROP,
        .route = MAP_ROUTE_GROUP,
        .group = pack->row.far.group,
        .body = &body,
        .deadline_ns = env_now_ns() + DROP_NS,
    };
    int result = map_ask(&service->asker, &ask);
    map_ask_fini(&ask);
    return MIN(result, 0);
}

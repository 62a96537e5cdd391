/* SPDX-License-Identifier: MIT */
/* Packs are looked after by the primary of their group (theory in packed.c).
 *
 *     nothing refers to it     flush -> delete its cells -> delete its row
 *     a cell's host is gone    make the cell from the others, on another host -> log where it is
 *     a host asks what of its cells may go
 *     a host has got a dense device    copy the cell there -> log where it is    (cell_place.c)
 *     a host has lost a cell, and does not know it (seek.c)
 *
 * One fiber does all this for all groups that the target leads, and makes the packs. So nobody else
 * gives a pack back while it is being made; streams have a rule of their own (T2 in stream.c).
 * Hosts are many, and groups are led by all of them: so all take part when one is lost.
 *
 * A look at a group takes all packs with damaged cells, and WORK_MAX others. It takes none whose
 * cells have no host to go to, or whose job is held back. The next look goes on behind those
 * others, so packs that fail each time keep none waiting.
 *
 * Of these, packs that have lost the most cells come first. At full speed, the work fills the
 * network cards. So a target that programs use goes gently: one small step at a time. It goes at
 * full speed only for packs that the next loss would destroy. */
#include <stdlib.h>

#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "data/far.h"
#include "data/packer.h"
#include "data/stream.h"
#include "data/tier.h"
#include "env/gather.h"
#include "group/job.h"
#include "map/bucket.h"

#define LOOK_NS     (5 * NS_PER_S)
#define QUIET_NS    NS_PER_S /* after the last request of a mount */
#define WAKE_NS     (600 * NS_PER_S)
#define REPLACE_NS  (30 * NS_PER_S) /* a host may come back, as for groups (map/map_internal.h) */
#define MEND_MEMORY (64 * MIB)      /* of a node, for each cell that is made at a time */
enum {
    IDLE_SHARE = 10,
    ROWS_AT_ONCE = 1024,
    WORK_MAX = 4096, /* packs of a group at a time */
    MOVES_MAX = 4,   /* packs of a group at a time, whose cells go to a better device: no hurry */
};

/* A pack with something to do. */
struct work {
    struct data_service *service;
    struct data_pack pack;
    uint64_t gone;    /* cells whose targets are to have none */
    uint64_t damaged; /* cells to be made anew where they are */
    uint64_t moves;   /* cells that belong on another device of their host */
    uint64_t missing; /* cells that cannot be read now */
};

/* What there is to do in a group. */
struct keep {
    struct data_service *service;
    struct data_group *dg;
    struct group *group;
    uint32_t epoch; /* in which it was found */
    struct work *work;
    uint32_t count;
    uint32_t room;
    uint32_t done;
    uint32_t taken;  /* packs that count for WORK_MAX */
    uint64_t next;   /* the first pack that was one too many; 0: none */
    uint32_t moving; /* packs that only move */
    bool deferred;   /* some work is left to a later look */
    bool waits;      /* for hosts that are down, and may come back, or for streams */
};

/* --- how fast --------------------------------------------------------------------------------- */

#define PACE_NS (10 * NS_PER_S)

void data_pace_add(struct data_pace *pace, uint64_t bytes)
{
    const uint64_t now_ns = env_now_ns();
    if (now_ns >= pace->since_ns + PACE_NS)
        *pace = (struct data_pace){.since_ns = now_ns, .rate = data_pace_rate(pace)};
    pace->bytes += bytes;
}

uint64_t data_pace_rate(const struct data_pace *pace)
{
    const uint64_t past_ms = (env_now_ns() - pace->since_ns) / NS_PER_MS;
    if (pace->rate != 0 && past_ms < PACE_NS / NS_PER_MS)
        return pace->rate;
    return pace->bytes * 1000 / MAX(past_ms, 1000ull); /* it may have begun just now */
}

/* --- looking ---------------------------------------------------------------------------------- */

int data_iter_next(struct store_iter *iter, const struct data_key *end, uint32_t *rows,
                   struct slice *key, struct slice *value)
{
    if (++*rows % ROWS_AT_ONCE == 0)
        fiber_yield(); /* the iterator yields only if rows are not in memory */
    return store_iter_next(iter, data_key_slice(end), key, value);
}

static void note_down(struct data_service *service)
{
    const struct map_view *view = map_client_view(service->asker.map);
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        uint64_t *down_ns = &service->down_ns[view->nodes[i].id];
        if (view->nodes[i].state == MAP_NODE_UP)
            *down_ns = 0;
        else if (*down_ns == 0)
            *down_ns = env_now_ns();
    }
}

/* Is the cell of that target to be somewhere else? */
static bool is_gone(const struct data_service *service, uint32_t target)
{
    const struct map_node *node = map_view_node(map_client_view(service->asker.map), target);
    const uint64_t down_ns = service->down_ns[target];
    return !node || node->intent != MAP_NODE_KEEP ||
           (down_ns != 0 && env_now_ns() >= down_ns + REPLACE_NS);
}

static void look_at_cells(struct keep *keep, struct work *work)
{
    const struct data_keeping *keeping = &keep->dg->keeping;
    const uint32_t cells = data_pack_cells(&work->pack.row);
    for (uint32_t c = 0; c < cells; c++) {
        const uint32_t target = work->pack.row.targets[c];
        const bool gone = is_gone(keep->service, target);
        const bool up = data_target_is_up(keep->service, target);
        work->gone |= (uint64_t)gone << c;
        work->moves |= (uint64_t)(!gone && keep->service->better[target] != 0) << c;
        work->missing |= (uint64_t)!up << c;
        keep->waits |= !gone && !up; /* by the map: down_ns may be older */
    }
    for (uint32_t i = data_damaged_from(keeping, work->pack.number);
         i < keeping->damaged_count && keeping->damaged[i].pack == work->pack.number; i++) {
        if (keeping->damaged[i].cell < cells) /* a host has said so */
            work->damaged |= 1ull << keeping->damaged[i].cell;
    }
    work->damaged &= ~(work->gone & work->missing); /* a drain may wait for long */
    work->missing |= work->damaged;
}

/* This look does not mend these damaged cells, so they stay noted. */
static void keep_damaged(struct data_keeping *keeping, const struct work *work)
{
    for (uint32_t i = data_damaged_from(keeping, work->pack.number);
         i < keeping->damaged_count && keeping->damaged[i].pack == work->pack.number; i++) {
        struct data_damaged *damaged = &keeping->damaged[i];
        if (work->damaged >> damaged->cell & 1) {
            damaged->seen = false;
            damaged->stuck = true;
        }
    }
}

/* Of the cells that are to go elsewhere: for how many is no host up? */
static uint32_t homeless_cells(const struct map_view *view, const struct work *work)
{
    const uint32_t cells = data_pack_cells(&work->pack.row);
    const uint32_t gone = (uint32_t)__builtin_popcountll(work->gone);
    return cells > view->hosts_up ? MIN(gone, cells - view->hosts_up) : 0;
}

/* The job that takes its cells elsewhere. */
static enum map_job_kind job_of(const struct work *work)
{
    return work->gone & work->missing ? MAP_JOB_REBUILD : MAP_JOB_REBALANCE;
}

/* Is there something that can be done now, apart from damage? */
static bool has_work(const struct keep *keep, const struct work *work)
{
    const struct map_view *view = map_client_view(keep->service->asker.map);
    if (work->pack.row.live == 0)
        return true;
    if ((work->gone | work->moves) == 0 || !group_job_may(keep->service->host, job_of(work)))
        return false;
    return (uint32_t)__builtin_popcountll(work->gone) > homeless_cells(view, work) ||
           (work->moves != 0 && keep->moving < MOVES_MAX);
}

static bool is_urgent(const struct work *work)
{
    return work->pack.row.live == 0 || work->gone != 0 || work->damaged != 0;
}

/* Does this look take the pack? */
static bool take(struct keep *keep, const struct work *work)
{
    if (work->damaged != 0)
        return true;
    if (work->pack.number < keep->dg->keeping.next || keep->next != 0 || !has_work(keep, work))
        return false;
    if (keep->taken == WORK_MAX) {
        keep->next = work->pack.number;
        return false;
    }
    keep->taken++;
    keep->moving += !is_urgent(work);
    return true;
}

/* For status: what there is to do, and what cannot be done. */
static void count_work(const struct map_view *view, const struct work *work,
                       struct data_packs *packs)
{
    const uint32_t cells = data_pack_cells(&work->pack.row);
    const uint32_t gone = (uint32_t)__builtin_popcountll(work->gone);
    const uint32_t homeless = homeless_cells(view, work);
    const uint32_t made = gone - homeless + (uint32_t)__builtin_popcountll(work->damaged);
    if (data_pack_is_evicted(&work->pack.row) ||
        (work->pack.row.blob.state && !work->pack.row.live))
        return; /* it has no cells, or loses them now */
    packs->packs++;
    packs->packed_bytes += work->pack.row.live * (uint64_t)DATA_BLOCK_BYTES;
    if (data_pack_is_far(&work->pack.row))
        packs->far_bytes += work->pack.row.live * (uint64_t)DATA_BLOCK_BYTES;
    packs->cell_bytes += cells * (uint64_t)data_pack_cell_bytes(&work->pack.row);
    packs->missing += (uint32_t)__builtin_popcountll(work->missing);
    if (work->pack.row.live == 0)
        return;
    packs->homeless += homeless;
    packs->hosts_needed = homeless ? MAX(packs->hosts_needed, cells) : packs->hosts_needed;
    packs->mend_left_bytes += made * (uint64_t)data_pack_cell_bytes(&work->pack.row);
}

/* How many targets the cluster has ever removed or replaced. Their cells are missing. */
static uint32_t removed_targets(const struct data_service *service)
{
    const struct map_view *view = map_client_view(service->asker.map);
    uint32_t removed = view ? view->header->last_node : 0;
    for (uint32_t i = 0; view && i < view->header->node_count; i++)
        removed -= view->nodes[i].intent != MAP_NODE_REMOVE;
    return removed;
}

static may_yield int find_work(struct keep *keep)
{
    const struct data_key from = data_pack_key(keep->dg->id, 0);
    const struct data_key end = data_pack_key(keep->dg->id, UINT64_MAX);
    const uint64_t horizon = data_stream_horizon(keep->dg, keep->group);
    const uint32_t removed = removed_targets(keep->service);
    struct store_iter *iter = data_iter_take(keep->service, keep->service->store);
    struct data_packs packs = {.pack_left_bytes = keep->dg->keeping.packs.pack_left_bytes};
    struct slice key, value;
    uint32_t rows = 0;
    int result;
    store_iter_seek(iter, data_key_slice(&from));
    while ((result = data_iter_next(iter, &end, &rows, &key, &value)) == 1) {
        struct work work = {.service = keep->service, .pack.group = keep->dg->id};
        if (data_pack_parse(key, value, &work.pack.number, &work.pack.row) < 0)
            continue; /* fsck tells */
        if (work.pack.row.blob.state >= BLOB_DEAD)
            continue; /* the tier deletes it */
        look_at_cells(keep, &work);
        count_work(map_client_view(keep->service->asker.map), &work, &packs);
        if (work.pack.number >= horizon) { /* T2, T5 in stream.c */
            keep->waits = true;
            keep->deferred |= work.gone != 0;
            keep_damaged(&keep->dg->keeping, &work);
            continue;
        }
        keep->dg->keeping.has_waste |= work.pack.row.live > 0 && data_pack_is_waste(&work.pack.row);
        if (!take(keep, &work)) {
            keep->deferred |= is_urgent(&work) || work.moves != 0;
            continue;
        }
        if (keep->count == keep->room) {
            keep->room = MAX(2 * keep->room, 16u);
            keep->work = mem_realloc(keep->work, keep->room * sizeof keep->work[0]);
        }
        keep->work[keep->count++] = work;
    }
    data_iter_give(keep->service, iter);
    if (group_epoch(keep->group) != keep->epoch)
        return -ERR_WRONG_EPOCH; /* a pack that another primary is making looks unused */
    keep->dg->keeping.uncounted = result < 0;
    if (result < 0)
        return result;
    keep->dg->keeping.next = keep->next;
    keep->dg->keeping.packs = packs;
    keep->dg->keeping.removed = removed;
    return 0;
}

static int by_need(const void *a, const void *b)
{
    const struct work *left = a, *right = b;
    return __builtin_popcountll(right->gone | right->damaged) -
           __builtin_popcountll(left->gone | left->damaged);
}

/* --- packs that nothing refers to ------------------------------------------------------------- */

/* P3: look_after has flushed since the pack was seen unused. 1: done. */
static may_yield int drop_pack(struct keep *keep, struct work *work)
{
    static const struct disk_data_pack none;
    struct data_change change = data_change_own(keep->service, keep->group, keep->epoch);
    int result = 0;
    if (data_pack_is_far(&work->pack.row))
        result = data_far_drop(keep->service, &work->pack);
    else
        data_stripe_drop(keep->service, &work->pack);
    if (work->pack.row.blob.sent > 0)
        result = data_tier_bury(&change, &work->pack);
    else if (result == 0)
        result = data_pack_append(&change, work->pack.number, &none);
    return result < 0 ? result : 1;
}

/* --- cells that are missing ------------------------------------------------------------------- */

/* Do programs use this target, and could the pack lose one more cell? */
static bool goes_gently(const struct work *work)
{
    return env_now_ns() < work->service->used_ns + QUIET_NS &&
           __builtin_popcountll(work->missing) < work->pack.row.parity;
}

/* Fill buf with the cell's bytes from `at` on, by reads of at most slice_bytes from each host. */
static may_yield int make_part(const struct work *work, uint32_t cell, uint32_t at, struct buf *buf,
                               uint32_t slice_bytes)
{
    const bool damaged = work->damaged >> cell & 1;
    int result = 0;
    for (uint32_t done = 0, count; done < buf->bytes && result == 0; done += count) {
        count = MIN(buf->bytes - done, slice_bytes);
        uint8_t *data = buf->data + done;
        result =
            damaged ? data_pack_cell_make(work->service, &work->pack, cell, at + done, count, data)
                    : data_pack_cell_read(work->service, &work->pack, cell, at + done, count, data);
    }
    return result;
}

static may_yield int copy_cell(const struct work *work, uint32_t cell, uint32_t target)
{
    struct data_service *service = work->service;
    const struct cell_id id = {work->pack.number, work->pack.group, cell};
    const uint32_t cell_bytes = data_pack_cell_bytes(&work->pack.row);
    int result = 0;
    for (uint32_t at = 0, count; at < cell_bytes && result == 0; at += count) {
        const bool gently = goes_gently(work);
        count = MIN(cell_bytes - at, gently ? MEND_GENTLE_BYTES : (uint32_t)DATA_IO_MAX);
        if (gently)
            fiber_mutex_lock(&service->cells->gentle);
        struct buf *buf = buf_new(count);
        result =
            make_part(work, cell, at, buf, gently ? data_mend_slice(work->pack.row.data) : count);
        if (result == 0)
            result = cell_put(service, target, &id, at / DATA_BLOCK_BYTES,
                              (struct buf_slice){buf, 0, count}, NULL);
        buf_put(buf);
        if (gently)
            fiber_mutex_unlock(&service->cells->gentle);
    }
    return result;
}

/* Make those cells anew. Returns the ones that were made. */
static may_yield uint64_t copy_cells(const struct work *work, const uint16_t *targets,
                                     uint64_t cells)
{
    uint64_t made = 0;
    for (uint32_t c = 0; c < PACK_CELLS_MAX; c++) {
        if ((cells >> c & 1) && copy_cell(work, c, targets[c]) == 0)
            made |= 1ull << c;
    }
    return made;
}

/* For status, which shall not wait until the packs are looked at again. */
static void note_made(struct keep *keep, const struct work *work, uint64_t cells)
{
    struct data_packs *packs = &keep->dg->keeping.packs;
    const uint64_t missing = (uint64_t)__builtin_popcountll(cells & work->missing);
    const uint64_t bytes =
        (uint64_t)__builtin_popcountll(cells) * data_pack_cell_bytes(&work->pack.row);
    packs->missing -= MIN(packs->missing, missing);
    packs->mend_left_bytes -= MIN(packs->mend_left_bytes, bytes);
    data_pace_add(&keep->service->cells_made, bytes);
}

/* Choose the targets of cells that go elsewhere. Returns those cells. */
static uint64_t choose_others(const struct work *work, uint16_t targets[PACK_CELLS_MAX])
{
    const struct disk_data_pack *row = &work->pack.row;
    memcpy(targets, row->targets, sizeof row->targets);
    uint64_t placed =
        data_pack_choose(map_client_view(work->service->asker.map), work->service->room,
                         env_entropy_u64(), targets, row->data + row->parity, work->gone);
    for (uint32_t c = 0; c < PACK_CELLS_MAX; c++) {
        const uint16_t better = work->moves >> c & 1 ? work->service->better[row->targets[c]] : 0;
        targets[c] = better ? better : targets[c];
        placed |= (uint64_t)(better != 0) << c;
    }
    return placed;
}

/* Make the cells that go elsewhere, if the operator lets them. Returns those that were made. */
static may_yield uint64_t move_cells(const struct work *work, uint16_t targets[PACK_CELLS_MAX])
{
    struct group_host *host = work->service->host;
    const enum map_job_kind kind = job_of(work);
    if (!group_job_may(host, kind))
        return 0;
    const uint64_t moved = copy_cells(work, targets, choose_others(work, targets));
    group_job_charge(host, kind,
                     (uint64_t)__builtin_popcountll(moved) * data_pack_cell_bytes(&work->pack.row));
    return moved;
}

/* P5. Who had the cell is not told: a message that comes late would delete it where it has come
 * back to. He asks. As many cells are made as there are hosts for. */
static may_yield int mend_pack(struct keep *keep, struct work *work)
{
    struct disk_data_pack row = work->pack.row;
    uint16_t targets[PACK_CELLS_MAX];
    uint64_t mended = copy_cells(work, row.targets, work->damaged);
    work->damaged &= ~mended;
    const uint64_t moved = move_cells(work, targets);
    for (uint32_t c = 0; c < PACK_CELLS_MAX; c++) {
        if (moved >> c & 1)
            row.targets[c] = targets[c];
    }
    struct data_change change = data_change_own(keep->service, keep->group, keep->epoch);
    int result = moved ? data_pack_append(&change, work->pack.number, &row) : 0;
    if (result < 0)
        return result;
    note_made(keep, work, mended | moved);
    return (mended | moved) != 0;
}

static may_yield int do_work(void *context, uint32_t index)
{
    struct keep *keep = context;
    struct work *work = &keep->work[index];
    int result = work->pack.row.live == 0 ? drop_pack(keep, work) : mend_pack(keep, work);
    if (result < 0)
        log_debug("data-pack", "group=%u pack=%llu error=%s effect=\"tried again\"", keep->dg->id,
                  (unsigned long long)work->pack.number, error_name(result));
    keep->done += result > 0 && is_urgent(work);
    return 0; /* others may succeed */
}

/* Of the damaged cells that were known before, keep those that could not be mended. */
static void forget_damaged(const struct keep *keep)
{
    struct data_keeping *keeping = &keep->dg->keeping;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < keep->count; i++)
        keep_damaged(keeping, &keep->work[i]);
    for (uint32_t i = 0; i < keeping->damaged_count; i++) {
        if (!keeping->damaged[i].seen)
            keeping->damaged[kept++] = keeping->damaged[i];
    }
    keeping->damaged_count = kept;
    if (kept == 0) {
        mem_free(keeping->damaged);
        keeping->damaged = NULL;
    }
}

/* Do what find_work finds. Errors of the store and the group; what fails for one pack stays. */
static may_yield int look_after(struct keep *keep)
{
    struct data_keeping *keeping = &keep->dg->keeping;
    const uint64_t wide = keep->service->memory_bytes / MEND_MEMORY;
    const struct gather_width width = {"data-mend",
                                       (uint32_t)MAX(MIN(wide, (uint64_t)MEND_FIBERS), 1u)};
    bool unused = false;
    for (uint32_t i = 0; i < keeping->damaged_count; i++)
        keeping->damaged[i].seen = true;
    int result = find_work(keep);
    for (uint32_t i = 0; i < keep->count; i++)
        unused |= keep->work[i].pack.row.live == 0;
    if (result == 0 && unused)
        result = group_flush(keep->group); /* P3 */
    if (result == 0 && keep->count > 0) {
        qsort(keep->work, keep->count, sizeof keep->work[0], by_need);
        keeping->mending = true;
        result = gather_each(keep->count, width, do_work, keep);
        keeping->mending = false;
    }
    if (result == 0)
        forget_damaged(keep);
    mem_free(keep->work);
    return result;
}

/* --- all groups ------------------------------------------------------------------------------- */

int data_packs_load(struct data_service *service, const struct data_group *dg)
{
    const struct data_key from = data_pack_key(dg->id, 0), end = data_pack_key(dg->id, UINT64_MAX);
    struct store_iter *iter = data_iter_take(service, service->store);
    struct slice key, value;
    store_iter_seek(iter, data_key_slice(&from));
    int result = store_iter_next(iter, data_key_slice(&end), &key, &value);
    data_iter_give(service, iter);
    service->packs |= result == 1;
    return MIN(result, 0);
}

/* Has anything happened since there was nothing to do? */
static bool may_have_work(const struct data_service *service, const struct data_group *dg)
{
    const struct data_keeping *keeping = &dg->keeping;
    return keeping->changes != dg->changes || keeping->rescan ||
           keeping->map != map_client_view(service->asker.map)->header->version ||
           (keeping->wake_ns != 0 && env_now_ns() >= keeping->wake_ns);
}

/* Volumes want something else: all is looked at from the beginning. */
static void forget_wishes(struct data_keeping *keeping)
{
    keeping->from = keeping->rests_ns = keeping->count_ns = keeping->again_ns = 0;
    data_pack_retry(keeping);
    keeping->rescan = keeping->rest.stopped = false;
}

/* A look walks over all rows of the group. So it goes on with packs for as long as that has taken.
 * Returns as data_pack_some, for the last one. */
static may_yield int make_packs(const struct keep *keep, uint64_t looked_ns)
{
    const uint64_t until_ns = env_now_ns() + (keep->count > 0 ? 0 : looked_ns);
    int made;
    do
        made = data_pack_some(keep->service, keep->dg, keep->group);
    while (made == 1 && env_now_ns() < until_ns &&
           group_job_may(keep->service->host, MAP_JOB_PACK));
    return made;
}

/* Do what there is to do in a group, and make packs. True: there may be more to do. */
static may_yield bool look_at(struct data_service *service, struct data_group *dg)
{
    struct group *group;
    struct keep keep = {.service = service, .dg = dg};
    data_cool_look(&dg->keeping);
    if (!may_have_work(service, dg) ||
        group_find_serving(service->host, MAP_GROUP_DATA, dg->id, 0, true, &group) < 0)
        return false;
    const uint64_t changes = dg->changes;
    const uint64_t version = map_client_view(service->asker.map)->header->version;
    keep.group = group;
    keep.epoch = group_epoch(group);
    if (dg->keeping.seen != service->wishes.all || dg->keeping.rescan)
        forget_wishes(&dg->keeping);
    dg->keeping.seen = service->wishes.all;
    const uint64_t began_ns = env_now_ns();
    int busy = look_after(&keep);
    if (keep.count == 0 && !keep.deferred && busy == 0)
        dg->keeping.whole = version;
    if (!group_job_may(service->host, MAP_JOB_PACK))
        return keep.done > 0; /* nothing is noted, so the group is looked at again */
    if (busy == 0)
        busy = data_rest_look(service, dg, group);
    int made = busy < 0 ? busy : make_packs(&keep, env_now_ns() - began_ns);
    if (made < 0)
        log_debug("data-pack", "group=%u error=%s effect=\"tried again\"", dg->id,
                  error_name(made));
    if (keep.count == 0 && !keep.deferred && !keep.waits && busy >= 0 && busy != DATA_REST_MORE &&
        made == 0 && dg->keeping.damaged_count == 0 && !data_pack_is_held_up(&dg->keeping)) {
        const bool waits = busy == 1 || dg->keeping.has_waste || !list_empty(&dg->keeping.backlogs);
        dg->keeping.changes = changes;
        dg->keeping.map = version;
        /* The target may get full meanwhile: then files have rested earlier (rest.c). */
        dg->keeping.wake_ns = waits ? env_now_ns() + MIN(data_rest_pause_ns(service), WAKE_NS) : 0;
    }
    return made == 1 || keep.done > 0 || busy == DATA_REST_MORE;
}

void data_service_packs(const struct data_service *service, struct data_packs *ret_packs)
{
    uint64_t count;
    struct htable_node **nodes = htable_nodes(&service->groups, &count);
    const uint32_t removed = service->packs ? removed_targets(service) : 0;
    *ret_packs = (struct data_packs){.missing = service->packs ? service->cells->unnoted : 0,
                                     .pack_rate = data_pace_rate(&service->packs_made),
                                     .mend_rate = data_pace_rate(&service->cells_made)};
    for (uint64_t i = 0; i < count; i++) {
        const struct data_keeping *keeping =
            &container_of(nodes[i], struct data_group, node)->keeping;
        const struct data_packs *packs = &keeping->packs;
        const bool outdated = packs->packs > 0 && keeping->removed != removed;
        ret_packs->packs += packs->packs;
        ret_packs->packed_bytes += packs->packed_bytes;
        ret_packs->cell_bytes += packs->cell_bytes;
        ret_packs->far_bytes += packs->far_bytes;
        ret_packs->missing += packs->missing;
        ret_packs->homeless += packs->homeless;
        ret_packs->hosts_needed = MAX(ret_packs->hosts_needed, packs->hosts_needed);
        ret_packs->pack_left_bytes += packs->pack_left_bytes;
        ret_packs->mend_left_bytes += packs->mend_left_bytes;
        ret_packs->uncounted += service->packs && (keeping->uncounted || outdated);
    }
    mem_free(nodes);
}

bool data_packs_kept(const struct data_service *service, uint32_t group, uint64_t version)
{
    const struct data_group *dg = data_group_find(service, group);
    if (!service->packs || !dg)
        return !service->packs;
    const struct data_packs *packs = &dg->keeping.packs;
    const uint32_t nodes = map_client_view(service->asker.map)->header->node_count;
    return dg->keeping.whole >= version ||
           (packs->hosts_needed > nodes && packs->missing == packs->homeless);
}

/* All that data_pack_some and data_rest_look go by. */
static void note_wishes(struct data_wishes *wishes, const struct map_view *view)
{
    if (wishes->map == view->header->version)
        return;
    *wishes = (struct data_wishes){.map = view->header->version, .all = view->hosts};
    for (uint32_t i = 0; i < view->header->volume_count; i++) {
        struct map_pack_policy policy;
        const uint32_t id = view->volumes[i].id;
        const bool packs = map_view_volume_packs(view, id, &policy);
        const bool can = policy.k + policy.m <= view->hosts_up;
        wishes->any |= packs && data_pack_gains(&policy);
        wishes->lack_hosts |= policy.tier && !can;
        wishes->all += map_view_volume_tier(view, id).bucket;
        wishes->all = hash_bytes(&policy, sizeof policy, wishes->all + id * 4ull + packs * 2 + can);
    }
}

/* Until a rate lets work go on that it holds back now. UINT64_MAX: none does. */
static uint64_t rate_wait_ns(const struct data_service *service)
{
    static const enum map_job_kind kinds[] = {MAP_JOB_REBUILD, MAP_JOB_REBALANCE, MAP_JOB_PACK};
    uint64_t least_ns = UINT64_MAX;
    for (size_t i = 0; i < ARRAY_COUNT(kinds); i++) {
        const uint64_t wait_ns = group_job_wait_ns(service->host, kinds[i]);
        least_ns = wait_ns ? MIN(least_ns, wait_ns) : least_ns;
    }
    return least_ns;
}

/* Until the next look. Looks that do nothing take a small share of the time. But work that has used
 * up its rate goes on as soon as it may: at *due_ns. That costs one look for each that did work. */
static uint64_t look_pause_ns(const struct data_service *service, uint64_t began_ns, bool more,
                              uint64_t *due_ns)
{
    const uint64_t now_ns = env_now_ns(), wait_ns = rate_wait_ns(service);
    if (more) {
        *due_ns = wait_ns == UINT64_MAX ? 0 : now_ns + wait_ns;
        return 0;
    }
    const uint64_t rest_ns = MIN((now_ns - began_ns) * IDLE_SHARE, REPLACE_NS);
    const uint64_t pause_ns = MAX(MIN(wait_ns, LOOK_NS), rest_ns);
    const uint64_t left_ns = *due_ns - MIN(*due_ns, now_ns);
    return began_ns < *due_ns ? MIN(pause_ns, left_ns) : pause_ns;
}

void data_pack_fiber(void *arg)
{
    struct data_service *service = arg;
    uint64_t pause_ns = LOOK_NS, due_ns = 0;
    for (;;) {
        bool more = false;
        fiber_sleep(pause_ns);
        const uint64_t began_ns = env_now_ns();
        const struct map_view *view = map_client_view(service->asker.map);
        if (view)
            note_wishes(&service->wishes, view);
        if (!view || (!service->packs && !service->wishes.any))
            continue;
        service->packs = true; /* from now on there may be some */
        note_down(service);
        data_cells_look(service);
        uint64_t count;
        struct htable_node **nodes = htable_nodes(&service->groups, &count);
        for (uint64_t i = 0; i < count; i++)
            more |= look_at(service, container_of(nodes[i], struct data_group, node));
        mem_free(nodes);
        if (!more)
            data_pack_rest(service);
        pause_ns = look_pause_ns(service, began_ns, more, &due_ns);
    }
}

/* --- hosts ask -------------------------------------------------------------------------------- */

/* Does the far pack need its blocks there? 0: they may go. It has a row before it has them. */
static may_yield int is_held(struct data_service *service, const struct data_group *dg,
                             uint64_t pack, uint32_t group)
{
    struct disk_data_pack row;
    int result = data_pack_look(service, dg->id, pack, &row);
    return result == 1 ? data_pack_is_far(&row) && row.far.group == group : result;
}

/* 0: the cell may go. A cell that is moving has no row that says so yet. -ERR_BUSY: its damage
 * cannot be noted now, so its host has to tell again. */
static may_yield int is_needed(struct data_service *service, struct data_group *dg,
                               const struct cell_held *held, uint32_t target)
{
    struct disk_data_pack pack;
    if (held->damaged && held->cell < PACK_CELLS_MAX &&
        !data_pack_damaged(dg, held->pack, held->cell))
        return -ERR_BUSY;
    /* Asked before the row is read: the move may end meanwhile. */
    if (dg->keeping.mending || dg->keeping.recalls > 0)
        return 1;
    int result = data_pack_look(service, dg->id, held->pack, &pack);
    if (result <= 0)
        return result;
    if (held->cell >= data_pack_cells(&pack) || pack.targets[held->cell] != target)
        return 0;
    return 1;
}

static may_yield int decide(struct data_service *service, const struct rpc_request *request,
                            uint8_t fates[CELLS_ASKED_MAX], uint32_t *ret_count)
{
    const struct wire_header *header = request->header;
    const struct wire_cells_req *body = request->body;
    const uint32_t count = request->tail.bytes / sizeof(struct cell_held);
    struct data_group *dg = data_group_of(service, header->group);
    struct group *group;
    bool some_go = false;
    if (request->tail.bytes % sizeof(struct cell_held) || count > CELLS_ASKED_MAX)
        return -ERR_CORRUPT_WIRE;
    int result =
        group_find_serving(service->host, MAP_GROUP_DATA, dg->id, header->epoch, false, &group);
    for (uint32_t i = 0; i < count && result >= 0; i++) {
        struct cell_held held;
        memcpy(&held, (const uint8_t *)request->tail.data + i * sizeof held, sizeof held);
        result = body->target ? is_needed(service, dg, &held, body->target)
                              : is_held(service, dg, held.pack, body->group);
        fates[i] = result == 0 ? CELL_GOES : CELL_STAYS;
        some_go |= result == 0;
    }
    if (result >= 0 && some_go)
        result = group_flush(group); /* P5: what we have said is so after a loss of power, too */
    if (result >= 0)
        result =
            group_find_serving(service->host, MAP_GROUP_DATA, dg->id, header->epoch, false, &group);
    *ret_count = count;
    return result;
}

void data_serve_cells(void *context, struct rpc_request *request)
{
    const struct wire_cells_rep reply = {0};
    uint8_t fates[CELLS_ASKED_MAX];
    uint32_t count = 0;
    int result = decide(context, request, fates, &count);
    rpc_reply(request, MIN(result, 0), result < 0 ? NULL : &reply, slice_of(fates, count),
              (struct buf_slice){0});
}

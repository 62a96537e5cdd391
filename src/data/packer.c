/* SPDX-License-Identifier: MIT */
/* A pack is made: shared blocks are read, compressed, and written to other hosts (theory in
 * packed.c).
 *
 * One pass over the shared blocks of a group takes those that are not in a pack of the kind that
 * their volume wants, and those of packs of which most is not used any more. So a volume may want
 * another kind at any time, and room comes back. What is left of an old pack goes with its last
 * block.
 *
 * Shared blocks are ordered by the record that has shared them. So new ones are the last, and a
 * pass sorts only those (keeping.from). It begins at the first ones again when volumes want
 * something else, or a pack has become waste.
 *
 * Small packs would be many. So the blocks of a group wait for others, but for no longer than they
 * had to rest before. They are not read before there are enough.
 *
 * Blocks that want the same kind of pack are a *backlog*. Each backlog has its own clocks and its
 * own place among the rows, and they take turns. So no kind holds up another one.
 *
 * Invariant. A row before keeping.from is in place, or some backlog begins at it or before it. A
 * walk that passes a row of another kind notes it there, so a row may change its kind. */
#include "data/packer.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "data/far.h"
#include "data/job.h"
#include "data/tier.h"
#include "env/gather.h"
#include "format/disk_pack.h"
#include "group/job.h"
#include "map/bucket.h"
#include "pack/alike.h"

#define RETRY_NS  (30 * NS_PER_S) /* a host may be full: all cells were written for nothing */
#define UNCOUNTED (UINT64_MAX / 2 / DATA_BLOCK_BYTES) /* blocks: enough to be counted anew */
enum {
    GATHER_BYTES = 16 << 20, /* of a pack, at most */
    MEMORY_SHARE = 16,       /* of the node's: the same, if that is less */
    FULL_BYTES = 2 << 20,    /* the same when disks are full: there is not much room for cells */
    ENOUGH_SHARE = 4,        /* of that: to make one at once */
    BLOCKS_MAX = PACK_BYTES_MAX / DATA_BLOCK_BYTES + PACK_CELLS_MAX,
    FRAMES_MAX = 8192,                                                 /* of a pack */
    ROW_FRAMES_MAX = DATA_EXTENT_BLOCKS_MAX / BUNDLE_FRAME_BLOCKS + 1, /* if it is cut once */
    BATCH_ROWS = 32,                                                   /* that are read at once, */
    BATCH_PIECES = 2 * BATCH_ROWS,
    PIECE_LEAST = 2, /* blocks: a far pack takes some hundred bytes itself */
    BATCH_BLOCKS = 512,
    BATCH_FIBERS = 8, /* by so many */
    IDLE_SHARE = 20,
};

struct lists {
    struct disk_data_frame frames[FRAMES_MAX];
    uint32_t volumes[FRAMES_MAX];    /* of each frame */
    struct print prints[FRAMES_MAX]; /* of what is in the pack, if others may find it */
    uint32_t crcs[BLOCKS_MAX];       /* of the data, if nothing is compressed: those of the files */
};

/* A pack in the making. */
struct packing {
    struct data_service *service;
    struct data_group *dg;
    struct data_change change;
    struct data_backlog *backlog;
    struct map_pack_policy policy; /* the backlog's */
    uint32_t most;                 /* bytes of frames */
    uint32_t enough;               /* bytes of files, to make it at once */
    struct buf *room;
    uint8_t *bytes; /* of all frames, in room */
    uint32_t used;
    uint32_t frame_count;
    uint64_t blocks;
    bool moves;             /* some blocks come out of another pack, which can go then */
    bool heir;              /* some were in a blob before */
    bool found;             /* some need not be packed, since others have them */
    bool passed;            /* a row that may be of the backlog: it begins there */
    uint64_t sorted;        /* keeping.from before this pass */
    uint64_t left_blocks;   /* of all backlogs */
    uint64_t looked_number; /* the pack of the last row, and what it is */
    struct disk_data_pack looked;
    struct lists *lists; /* only during make_one: most passes make no pack */
    uint32_t print_count;
    struct disk_data_pack pack;
};

/* ---- memory --------------------------------------------------------------------------------- */

/* Packs for a bucket are larger, because a store charges by the request. */
static void set_size(struct packing *packing)
{
    uint64_t most = group_free_bytes(packing->service->store) == 0 ? FULL_BYTES : GATHER_BYTES;
    if (packing->policy.tier)
        most = data_tier_pack_bytes(packing->service);
    packing->most = (uint32_t)MIN(packing->service->memory_bytes / MEMORY_SHARE, most);
    packing->enough = packing->policy.tier ? packing->most : packing->most / ENOUGH_SHARE;
}

void data_pack_rest(struct data_service *service)
{
    buf_put(service->pack_room);
    service->pack_room = NULL;
}

/* Room for the frames: that of the last pack, unless a message that was given up still has some of
 * it. */
static void take_room(struct packing *packing)
{
    struct data_service *service = packing->service;
    const uint32_t bytes = packing->most + STRIPE_PAD_BYTES;
    struct buf *room = service->pack_room;
    if (room && (room->refs > 1 || room->size < bytes))
        data_pack_rest(service);
    if (!service->pack_room)
        service->pack_room = room = data_stripe_room(bytes);
    packing->room = room;
    packing->bytes = room->data;
}

/* ---- what comes into it --------------------------------------------------------------------- */

static void add_frame(struct packing *packing, const struct data_row *row, uint32_t at,
                      uint32_t blocks, uint32_t bytes, enum pack_method method)
{
    packing->lists->volumes[packing->frame_count] = row->volume;
    packing->lists->frames[packing->frame_count++] = (struct disk_data_frame){
        .shared = row->file.ino,
        .first = row->first + at,
        .packed = {.offset = packing->used,
                   .bytes = bytes,
                   .blocks = (uint8_t)blocks,
                   .method = (uint16_t)method},
    };
    packing->used += bytes;
}

/* Add the row's blocks, compressed if that pays. */
static may_yield void add_blocks(struct packing *packing, const struct data_row *row,
                                 struct buf_slice data, const uint32_t *crcs)
{
    const uint32_t blocks = row->extent.blocks;
    struct disk_data_packed frame;
    struct bundle bundle;
    data_job_bundle(packing->service, packing->policy.squeeze, data, &bundle);
    if (bundle.shape.method == PACK_RAW) { /* at a block's border: it is read without a copy */
        const uint32_t gap = (uint32_t)round_up(packing->used, DATA_BLOCK_BYTES) - packing->used;
        memset(packing->bytes + packing->used, 0, gap); /* the last pack had other volumes' bytes */
        packing->used += gap;
        memcpy(&packing->lists->crcs[packing->used / DATA_BLOCK_BYTES], crcs,
               blocks * sizeof crcs[0]);
    }
    if (buf_slice_data(&bundle.data) != packing->bytes + packing->used)
        memmove(packing->bytes + packing->used, buf_slice_data(&bundle.data), bundle.data.bytes);
    for (uint32_t at = 0; at < blocks; at += frame.blocks) {
        frame = bundle_frame(&bundle.shape, at);
        add_frame(packing, row, at, frame.blocks, frame.bytes, frame.method);
    }
    bundle_fini(&bundle);
    packing->blocks += blocks;
}

static may_yield void share_dictionaries(struct packing *packing)
{
    struct alike_pack pack = {packing->bytes, packing->used, packing->frame_count,
                              packing->lists->frames, packing->lists->volumes};
    struct alike *alike = alike_new(&pack);
    while (alike_step(alike, data_squeezer(packing->service)))
        fiber_yield();
    alike_free(alike);
    packing->used = pack.bytes;
}

/* A shape that nobody has chosen stays when there are more hosts now. It goes when they cannot have
 * its cells any more. */
static bool has_shape(const struct disk_data_pack *pack, const struct map_pack_policy *policy,
                      uint32_t hosts)
{
    if (!policy->by_hosts)
        return pack->data == policy->k && pack->parity == policy->m;
    return pack->parity >= policy->m && (pack->data > 1 || policy->k == 1) &&
           (data_pack_cells(pack) <= hosts || PLANT(DATA_PACKS_TOO_WIDE));
}

/* Make packing->looked that pack. 1, or 0: there is none. */
static may_yield int look_at_pack(struct packing *packing, uint64_t number)
{
    if (number == packing->looked_number)
        return 1;
    packing->looked_number = 0;
    int result = data_pack_look(packing->service, packing->dg->id, number, &packing->looked);
    if (result > 0)
        packing->looked_number = number;
    return result;
}

/* Is the pack as the volume wants it, and is most of it still used? 1 or 0. Makes the policy that
 * of its successor. */
static may_yield int is_good(struct packing *packing, uint64_t number,
                             struct map_pack_policy *policy)
{
    const struct disk_data_pack *pack = &packing->looked;
    int result = look_at_pack(packing, number);
    if (result <= 0)
        return result;
    if (data_pack_is_far(pack) || data_pack_is_evicted(pack)) /* B5 in tier.c */
        return 1;
    if (policy->cools)
        policy->squeeze = data_cool_method(&packing->change, pack, policy->after_s);
    if (data_pack_is_waste(pack) || !data_tier_suits(packing->service, &pack->blob, policy)) {
        if (!data_tier_hurries(packing->service, policy)) /* a hurry takes no parity from a pack */
            data_tier_narrow(packing->service, policy);
        return 0;
    }
    const uint32_t hosts = map_client_view(packing->service->asker.map)->hosts;
    return has_shape(pack, policy, hosts) && pack->method == policy->squeeze;
}

/* Are the row's blocks where their volume wants them? 1 or 0. */
static may_yield int is_in_place(struct packing *packing, const struct data_row *row,
                                 struct map_pack_policy *ret_policy)
{
    struct data_service *service = packing->service;
    const uint64_t number = data_row_pack(row);
    if (!map_view_volume_packs(map_client_view(service->asker.map), row->volume, ret_policy) ||
        (number == 0 && !data_pack_gains(ret_policy)))
        return 1;
    const uint32_t copies = data_group_copies(service, packing->dg->id);
    ret_policy->m = MAX(ret_policy->m, copies - 1); /* F5 */
    if (number == 0)
        data_tier_narrow(service, ret_policy);
    const int good = number == 0 ? 0 : is_good(packing, number, ret_policy);
    const uint32_t hosts_up = map_client_view(service->asker.map)->hosts_up;
    return good != 0 ? good : ret_policy->k + ret_policy->m > hosts_up; /* nobody has the cells */
}

/* ---- backlogs ------------------------------------------------------------------------------- */

/* Does what is_in_place says hold until keeping.from is set back? Else a host may be away for a
 * moment only. */
static bool verdicts_last(const struct data_service *service)
{
    return service->wishes.map == map_client_view(service->asker.map)->header->version;
}

/* The backlog of that kind, which begins at the row or before it from now on. */
static struct data_backlog *note_row(struct data_keeping *keeping, const struct data_row *row,
                                     const struct map_pack_policy *policy)
{
    struct data_backlog *backlog;
    list_for_each (backlog, &keeping->backlogs, link) {
        if (memcmp(policy, &backlog->policy, sizeof *policy) != 0)
            continue;
        if (row->file.ino < backlog->from) {
            backlog->from = row->file.ino;
            backlog->blocks = UNCOUNTED;
        }
        return backlog;
    }
    backlog = mem_alloc(sizeof *backlog);
    *backlog = (struct data_backlog){
        .policy = *policy, .from = row->file.ino, .since_ns = env_now_ns(), .blocks = UNCOUNTED};
    list_push_back(&keeping->backlogs, &backlog->link);
    return backlog;
}

/* Are the row's blocks to come into this pack? 1 or 0. */
static may_yield int is_wanted(struct packing *packing, const struct data_row *row)
{
    const uint64_t number = data_row_pack(row);
    struct map_pack_policy policy;
    int good = is_in_place(packing, row, &policy);
    if (good < 0)
        return good;
    const bool ours = !good && note_row(&packing->dg->keeping, row, &policy) == packing->backlog;
    if (!packing->passed)
        packing->backlog->from = row->file.ino;
    packing->passed |= ours || !verdicts_last(packing->service);
    const bool heir = ours && policy.tier && number != 0 &&
                      (packing->looked.blob.kept || packing->looked.blob.heir);
    if (!ours || (heir && !data_tier_may_rewrite(packing->service)))
        return 0;
    packing->heir |= heir;
    packing->moves |= number != 0;
    return 1;
}

/* Rows that are read together, and then cut into pieces. */
struct batch {
    struct packing *packing;
    uint8_t *data; /* of the first one; the others' follow */
    uint32_t blocks;
    uint32_t lost;   /* of these blocks: they cannot be read */
    uint32_t passed; /* rows, of the whole walk */
    uint32_t count;
    struct data_row rows[BATCH_PIECES];
    uint32_t at[BATCH_PIECES]; /* the blocks before it */
    bool out[BATCH_PIECES];    /* not for this pack: it cannot be read, or others have the same */
    uint32_t crcs[BATCH_BLOCKS];
};

static may_yield int read_row(void *context, uint32_t index)
{
    struct batch *batch = context;
    const struct data_row *row = &batch->rows[index];
    struct data_service *service = batch->packing->service;
    struct data_io *io = data_io_take(service);
    io->group = batch->packing->dg->id;
    io->file = row->file;
    io->first = row->first;
    io->blocks = row->extent.blocks;
    io->data = batch->data + batch->at[index] * (size_t)DATA_BLOCK_BYTES;
    int result = data_read(service, io);
    memcpy(&batch->crcs[batch->at[index]], io->crcs, io->blocks * sizeof io->crcs[0]);
    data_io_give(service, io);
    batch->out[index] = result == -ERR_CORRUPT_DATA; /* it stays where it is, and is told of */
    batch->lost += batch->out[index] ? row->extent.blocks : 0;
    return batch->out[index] ? 0 : result;
}

/* Is there room for one more row, however it is compressed? */
static bool has_room(const struct batch *batch)
{
    const struct packing *packing = batch->packing;
    const uint32_t blocks = batch->blocks + DATA_EXTENT_BLOCKS_MAX;
    return batch->count < BATCH_ROWS && blocks <= BATCH_BLOCKS &&
           packing->used + (blocks + BATCH_PIECES) * DATA_BLOCK_BYTES <= packing->most &&
           packing->frame_count + (batch->count + 1) * ROW_FRAMES_MAX <= FRAMES_MAX;
}

/* The next rows that are wanted. 1: there may be more; 0: these are the last ones. */
static may_yield int next_rows(struct batch *batch, struct store_iter *iter,
                               const struct data_key *end)
{
    struct slice key, value;
    batch->blocks = batch->lost = batch->count = 0;
    while (has_room(batch)) {
        struct data_row *row = &batch->rows[batch->count];
        int result = data_iter_next(iter, end, &batch->passed, &key, &value);
        if (result <= 0)
            return result;
        if (data_row_parse(key, value, row) < 0)
            continue;     /* fsck tells */
        row->crcs = NULL; /* its memory goes when we yield */
        result = is_wanted(batch->packing, row);
        if (result < 0)
            return result;
        if (result == 0)
            continue;
        batch->at[batch->count++] = batch->blocks;
        batch->blocks += row->extent.blocks;
    }
    batch->packing->passed = true; /* others may follow */
    return batch->count > 0;
}

/* They are only counted. */
static int leave_rows(struct batch *batch)
{
    (void)batch;
    return 0;
}

/* Add the part of a row to the pieces, or to the last one if it goes on there. */
static void add_piece(struct batch *batch, const struct data_row *row, uint32_t at, bool out)
{
    const uint32_t count = batch->count;
    struct data_row *last = count ? &batch->rows[count - 1] : NULL;
    const bool follows = last && last->file.ino == row->file.ino && last->end == row->first &&
                         row->first % DATA_EXTENT_BLOCKS_MAX != 0;
    if (follows && !out && !batch->out[count - 1] && !data_row_pack(row) && !data_row_pack(last)) {
        last->end = row->end;
        last->extent.blocks += row->extent.blocks;
        return;
    }
    assert(count < BATCH_PIECES);
    batch->rows[count] = *row;
    batch->at[count] = at;
    batch->out[count] = out;
    batch->count++;
}

/* Equal files have equal pieces, however their rows were written. */
static void cut_pieces(struct batch *batch)
{
    struct data_row rows[BATCH_ROWS];
    bool out[BATCH_ROWS];
    const uint32_t count = batch->count;
    uint32_t at = 0;
    memcpy(rows, batch->rows, count * sizeof rows[0]);
    memcpy(out, batch->out, count * sizeof out[0]);
    batch->count = 0;
    for (uint32_t i = 0; i < count; i++) {
        const struct data_row *row = &rows[i];
        for (uint64_t first = row->first, end; first < row->end; first = end) {
            end = MIN(row->end,
                      round_down(first, (uint64_t)DATA_EXTENT_BLOCKS_MAX) + DATA_EXTENT_BLOCKS_MAX);
            const struct data_row part = data_row_part(row, first, end);
            add_piece(batch, &part, at, out[i]);
            at += part.extent.blocks;
        }
    }
}

/* Leave out what others have, and make known what comes into this pack. */
static may_yield int find_equals(struct batch *batch)
{
    struct packing *packing = batch->packing;
    struct data_piece pieces[BATCH_PIECES];
    uint32_t which[BATCH_PIECES], count = 0;
    for (uint32_t i = 0; i < batch->count; i++) {
        const struct data_row *row = &batch->rows[i];
        const bool packed = data_row_pack(row) && !PLANT(DATA_FAR_CHAINED); /* F1 */
        if (batch->out[i] || packed || row->extent.blocks < PIECE_LEAST)
            continue;
        which[count] = i;
        pieces[count++] =
            (struct data_piece){.shared = row->file.ino,
                                .first = row->first,
                                .blocks = row->extent.blocks,
                                .data = batch->data + batch->at[i] * (size_t)DATA_BLOCK_BYTES};
    }
    int result = data_far_some(&packing->change, &packing->policy, pieces, count);
    for (uint32_t i = 0; i < count && result == 0; i++) {
        const struct data_piece *piece = &pieces[i];
        batch->out[which[i]] = piece->far != 0 || piece->comes;
        packing->found |= piece->far != 0;
        if (!batch->out[which[i]])
            packing->lists->prints[packing->print_count++] = (struct print){
                piece->print, piece->shared, piece->first, packing->dg->id, piece->blocks};
    }
    return result;
}

/* Read the rows, at once to where they will be if they are not compressed. */
static may_yield int take_rows(struct batch *batch)
{
    struct packing *packing = batch->packing;
    const bool raw = packing->policy.squeeze == PACK_RAW;
    struct buf *buf = raw ? buf_get(packing->room) : buf_new(BATCH_BLOCKS * DATA_BLOCK_BYTES);
    const uint32_t offset = raw ? (uint32_t)round_up(packing->used, DATA_BLOCK_BYTES) : 0;
    batch->data = buf->data + offset;
    int result = gather_each(batch->count, (struct gather_width){"data-gather", BATCH_FIBERS},
                             read_row, batch);
    if (result == 0 && packing->policy.dedup) {
        cut_pieces(batch);
        result = find_equals(batch);
    }
    for (uint32_t i = 0; i < batch->count && result == 0; i++) {
        const struct buf_slice data = {buf, offset + batch->at[i] * DATA_BLOCK_BYTES,
                                       batch->rows[i].extent.blocks * DATA_BLOCK_BYTES};
        if (!batch->out[i])
            add_blocks(packing, &batch->rows[i], data, &batch->crcs[batch->at[i]]);
    }
    buf_put(buf);
    return result;
}

/* Call take for the blocks of the backlog, until `most` bytes of them have come, or the pack is
 * full. Returns the number of blocks. */
static may_yield int64_t walk(struct packing *packing, uint32_t most,
                              may_yield int (*take)(struct batch *batch))
{
    const uint32_t group = packing->dg->id;
    const struct data_key from = data_key_make(group, data_shared_file(packing->backlog->from), 0);
    const struct data_key end = data_key_end(group, data_shared_file(UINT64_MAX));
    struct batch *batch = mem_alloc(sizeof *batch);
    struct store_iter *iter = store_iter_new(packing->service->store);
    int64_t blocks = 0;
    int more, result = 0;
    batch->packing = packing;
    batch->passed = 0;
    packing->passed = false;
    store_iter_seek(iter, data_key_slice(&from));
    do {
        more = next_rows(batch, iter, &end);
        result = more < 0 ? more : take(batch);
        blocks += batch->blocks - batch->lost;
    } while (more == 1 && result == 0 && (uint64_t)blocks * DATA_BLOCK_BYTES < most);
    store_iter_free(iter);
    mem_free(batch);
    return result < 0 ? result : blocks;
}

/* Call note for the rows from that record on. policy NULL: the row is in place. */
static may_yield int survey(struct packing *packing, uint64_t first,
                            void (*note)(struct packing *packing, const struct data_row *row,
                                         const struct map_pack_policy *policy))
{
    const uint32_t group = packing->dg->id;
    const struct data_key from = data_key_make(group, data_shared_file(first), 0);
    const struct data_key end = data_key_end(group, data_shared_file(UINT64_MAX));
    struct store_iter *iter = store_iter_new(packing->service->store);
    struct map_pack_policy policy;
    struct slice key, value;
    struct data_row row;
    uint32_t rows = 0;
    int result = 0;
    store_iter_seek(iter, data_key_slice(&from));
    while (result >= 0 && (result = data_iter_next(iter, &end, &rows, &key, &value)) == 1) {
        if (data_row_parse(key, value, &row) < 0)
            continue;    /* fsck tells */
        row.crcs = NULL; /* its memory goes when we yield */
        result = is_in_place(packing, &row, &policy);
        if (result >= 0)
            note(packing, &row, result == 0 ? &policy : NULL);
    }
    store_iter_free(iter);
    return MIN(result, 0);
}

/* Add a new row to its backlog. */
static void sort_row(struct packing *packing, const struct data_row *row,
                     const struct map_pack_policy *policy)
{
    struct data_keeping *keeping = &packing->dg->keeping;
    const uint32_t blocks = row->file.ino > packing->sorted ? row->extent.blocks : 0;
    if (policy)
        note_row(keeping, row, policy)->blocks += blocks;
    if (verdicts_last(packing->service))
        keeping->from = row->file.ino;
}

/* Rows of waste may lie anywhere, and there is new waste all the time. So the walk over all rows
 * gets only a share of the time. */
static may_yield int sort_rows(struct packing *packing)
{
    struct data_keeping *keeping = &packing->dg->keeping;
    const uint64_t began_ns = env_now_ns();
    const bool all = keeping->has_waste && began_ns >= keeping->sort_ns;
    if (all) {
        keeping->from = 0;
        keeping->has_waste = false;
    }
    packing->sorted = keeping->from;
    const int result = survey(packing, packing->sorted, sort_row);
    if (all)
        keeping->sort_ns = env_now_ns() + (env_now_ns() - began_ns) * IDLE_SHARE;
    return result;
}

static void count_row(struct packing *packing, const struct data_row *row,
                      const struct map_pack_policy *policy)
{
    packing->left_blocks += policy ? row->extent.blocks : 0;
}

/* For status: how much is to be packed. It goes through many rows, so not each time. */
static may_yield int count_left(struct packing *packing)
{
    struct data_keeping *keeping = &packing->dg->keeping;
    const uint64_t began_ns = env_now_ns();
    const struct data_backlog *backlog;
    uint64_t first = keeping->from;
    if (began_ns < keeping->count_ns)
        return 0;
    list_for_each (backlog, &keeping->backlogs, link)
        first = MIN(first, backlog->from);
    const int result = survey(packing, first, count_row);
    if (group_epoch(packing->change.group) != packing->change.epoch)
        return -ERR_WRONG_EPOCH; /* another primary counts now */
    keeping->packs.pack_left_bytes = packing->left_blocks * DATA_BLOCK_BYTES;
    keeping->count_ns = env_now_ns() + (env_now_ns() - began_ns) * IDLE_SHARE;
    return result;
}

static void note_packed(struct packing *packing)
{
    struct data_packs *packs = &packing->dg->keeping.packs;
    const uint64_t bytes = packing->blocks * DATA_BLOCK_BYTES;
    packs->pack_left_bytes -= MIN(packs->pack_left_bytes, bytes);
    data_pace_add(&packing->service->packs_made, bytes);
    group_job_charge(packing->service->host, MAP_JOB_PACK, bytes);
}

/* --- its records ------------------------------------------------------------------------------ */

static may_yield int append_row(struct data_change *change, enum disk_data_kind kind,
                                uint64_t number, const struct disk_data_pack *pack)
{
    int result = store_reserve(change->service->store, 0, STORE_FREES);
    if (result < 0)
        return result;
    const struct disk_data_record head = {.kind = kind, .first = number};
    uint8_t payload[sizeof head + sizeof *pack];
    struct disk_data_pack row = *pack;
    if (number == 0)
        row.made_s = group_wall_ns(change->group) / NS_PER_S;
    memcpy(payload, &head, sizeof head);
    memcpy(payload + sizeof head, &row, sizeof row);
    return data_append_plain(change, payload, sizeof payload);
}

int data_pack_append(struct data_change *change, uint64_t number, const struct disk_data_pack *pack)
{
    return append_row(change, DISK_DATA_PACK, number, pack);
}

int data_blob_append(struct data_change *change, const struct data_pack *pack)
{
    return append_row(change, DISK_DATA_BLOB, pack->number, &pack->row);
}

int data_fill_append(struct data_change *change, uint64_t number,
                     const struct disk_data_frame *frames, uint32_t count)
{
    uint8_t *payload = mem_alloc(sizeof(struct disk_data_record) +
                                 MIN(count, (uint32_t)DATA_FRAMES_MAX) * sizeof frames[0]);
    int result = 0;
    for (uint32_t at = 0, some; at < count && result == 0; at += some) {
        some = MIN(count - at, (uint32_t)DATA_FRAMES_MAX);
        const struct disk_data_record head = {
            .kind = DISK_DATA_FILL, .blocks = some, .first = number};
        memcpy(payload, &head, sizeof head);
        memcpy(payload + sizeof head, frames + at, some * sizeof frames[0]);
        result = store_reserve(change->service->store, 0, STORE_FREES);
        if (result == 0)
            result = data_append_plain(change, payload, sizeof head + some * sizeof frames[0]);
    }
    mem_free(payload);
    return result;
}

/* P1, P2 */
static may_yield int write_pack(struct packing *packing)
{
    struct data_stripe stripe = {
        .row = packing->pack, .room = packing->room, .crcs = packing->lists->crcs};
    int result = data_stripe_place(packing->service, &stripe.row);
    if (result == 0)
        result = data_stripe_write(&packing->change, &stripe);
    if (result == 0)
        result = data_fill_append(&packing->change, stripe.number, packing->lists->frames,
                                  packing->frame_count);
    if (result == 0 && packing->print_count > 0)
        data_prints_tell(packing->service, packing->lists->prints, packing->print_count);
    return result;
}

/* Does the pack take no more room than there is taken now? What cannot be compressed comes into
 * packs all the same, or it would be looked at again and again. */
static bool pays(const struct packing *packing)
{
    const struct disk_data_pack *pack = &packing->pack;
    const uint64_t copies = pack->parity + 1ull;
    return packing->moves || packing->policy.tier ||
           (pack->data + pack->parity) * (uint64_t)data_pack_cell_bytes(pack) <=
               copies * packing->blocks * DATA_BLOCK_BYTES;
}

/* Are there enough blocks for a pack, or have they waited for long enough? */
static bool is_due(const struct packing *packing)
{
    const struct data_backlog *backlog = packing->backlog;
    const uint64_t wait_ns = data_rest_s(packing->service, packing->policy.after_s) * NS_PER_S;
    return backlog->blocks * DATA_BLOCK_BYTES >= packing->enough ||
           data_tier_hurries(packing->service, &packing->policy) ||
           env_now_ns() >= backlog->since_ns + wait_ns;
}

/* The same after a count, for the backlog's own number may be too high. 1 or 0. */
static may_yield int is_time(struct packing *packing)
{
    if (!is_due(packing) || env_now_ns() < packing->backlog->retry_ns)
        return 0;
    const int64_t blocks = walk(packing, packing->enough, leave_rows);
    packing->backlog->blocks = blocks > 0 ? (uint64_t)blocks : UNCOUNTED;
    return blocks <= 0 ? (int)blocks : is_due(packing);
}

/* 1: a pack was made, or others had some blocks, and there may be more to do; 0: there was too
 * little. */
static may_yield int make_one(struct packing *packing)
{
    take_room(packing);
    int64_t blocks = walk(packing, packing->most, take_rows);
    if (blocks < 0 || packing->blocks == 0)
        return blocks < 0 ? (int)blocks : packing->found;
    const struct map_pack_policy *policy = &packing->policy;
    if (policy->squeeze == PACK_ZSTD)
        share_dictionaries(packing);
    packing->pack = (struct disk_data_pack){
        .bytes = packing->used,
        .data = (uint8_t)policy->k,
        .parity = (uint8_t)policy->m,
        .method = (uint16_t)policy->squeeze,
        .filled = (uint32_t)packing->blocks,
        .blob = data_tier_new_blob(packing->change.group, policy),
    };
    packing->pack.blob.heir = packing->heir;
    if (!pays(packing))
        return packing->found; /* until there is more */
    const int result = write_pack(packing);
    struct data_backlog *backlog = packing->backlog;
    if (result == 0)
        note_packed(packing);
    else
        backlog->retry_ns = env_now_ns() + (RETRY_NS << MIN(backlog->failures++, 7u));
    return result < 0 ? result : 1;
}

/* As make_one, if it is time. Then packing->passed says whether the backlog may have rows. */
static may_yield int serve(struct packing *packing, struct data_backlog *backlog)
{
    packing->backlog = backlog;
    packing->policy = backlog->policy;
    packing->used = packing->frame_count = packing->print_count = 0;
    packing->blocks = 0;
    packing->moves = packing->heir = packing->found = false;
    packing->passed = true;
    set_size(packing);
    int result = is_time(packing);
    if (result <= 0)
        return result;
    packing->lists = mem_zalloc(sizeof *packing->lists);
    result = make_one(packing);
    mem_free(packing->lists);
    packing->lists = NULL;
    if (result >= 0) {
        backlog->since_ns = env_now_ns();
        backlog->failures = 0;
    }
    if (result != 0)
        backlog->blocks = UNCOUNTED;
    return result;
}

/* Serve backlogs until one makes a pack, or fails. That one is the last in the next pass. */
static may_yield int make(struct packing *packing)
{
    struct list *backlogs = &packing->dg->keeping.backlogs;
    for (struct list *link = backlogs->next, *next; link != backlogs; link = next) {
        struct data_backlog *backlog = container_of(link, struct data_backlog, link);
        const int result = serve(packing, backlog);
        next = link->next; /* serve may have added some */
        if (result == 0 && packing->passed)
            continue;
        list_remove(link);
        if (result != 0) {
            list_push_back(backlogs, link);
            return result;
        }
        mem_free(backlog);
    }
    return 0;
}

bool data_pack_is_held_up(const struct data_keeping *keeping)
{
    const struct data_backlog *backlog;
    list_for_each (backlog, &keeping->backlogs, link) {
        if (backlog->failures > 0)
            return true;
    }
    return false;
}

void data_pack_retry(struct data_keeping *keeping)
{
    struct data_backlog *backlog;
    list_for_each (backlog, &keeping->backlogs, link)
        backlog->retry_ns = 0;
}

int data_pack_some(struct data_service *service, struct data_group *dg, struct group *group)
{
    const uint64_t began_ns = env_now_ns();
    if (began_ns < dg->keeping.again_ns)
        return 0;
    /* What is read has to show what earlier primaries have done (F1 in far.c). */
    if (group_find_serving(service->host, MAP_GROUP_DATA, dg->id, 0, true, &group) < 0)
        return 0;
    struct packing *packing = mem_zalloc(sizeof *packing);
    packing->service = service;
    packing->dg = dg;
    packing->change = data_change_own(service, group, group_epoch(group));
    int result = sort_rows(packing);
    if (result == 0)
        result = count_left(packing);
    if (result == 0)
        result = make(packing);
    if (result == 0 && !data_pack_is_held_up(&dg->keeping))
        dg->keeping.packs.pack_left_bytes = 0; /* the rest waits for more */
    if (result == 0 && !list_empty(&dg->keeping.backlogs))
        dg->keeping.again_ns = env_now_ns() + (env_now_ns() - began_ns) * IDLE_SHARE;
    mem_free(packing);
    return result;
}

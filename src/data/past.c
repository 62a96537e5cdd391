/* SPDX-License-Identifier: MIT */
/* Data that only snapshots see.
 *
 * Problem. A snapshot shows the files of a volume as they were. To take one must not cost more if
 * there are more data, and to overwrite a block must not cost more if there are more snapshots.
 *
 * Way. A volume's snapshots are numbered. A row says which was the newest one when its data came:
 * born. When blocks go that the newest snapshot sees, their part of the row moves to the table
 * PAST. There it says which snapshot is the last one that sees it: ended.
 *
 *     write a | snapshot 4 | write b over it      | snapshot 5 | write c over it
 *     a born 0               a PAST 0..4, b born 4               b PAST 4..5, c born 5
 *
 * So each block on the device still belongs to one row, and space, cleaner, scrub and repair need
 * not know of snapshots. A row may refer to shared blocks (share.c), and moves like others.
 *
 * Invariants.
 * N1. A record says which snapshot was the newest one of the volume when it was appended. So all
 *     members keep the same rows. The primary knows, because a snapshot is a record of the same
 *     log (take.c).
 * N2. Snapshot s sees the rows with born < s <= ended, or that have not ended. Of a block, that is
 *     one row at most.
 * N3. Who reads as of a snapshot looks at the present rows first, and then at those that have
 *     ended. So a row that moves meanwhile is found in one of the two tables.
 * N4. A row goes when no snapshot is left that sees it. Only a primary knows all snapshots. So it
 *     finds such a row and appends its end in one epoch.
 * N5. Repair and scans name a row by its `ended`. That snapshot may have been removed, and N2 does
 *     not hold for it then: a newer row may be born before it. So they look in the other order.
 *
 * Cost. Nothing without snapshots. Then a row for each run of blocks that is written for the first
 * time since the newest one. A read of an old state looks at each state in which the object was
 * changed since.
 *
 * Limits. On a full store, blocks that a snapshot sees cannot be overwritten. */
#include "data/past.h"
#include "data/packer.h"
#include "data/share.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"

#define SWEEP_AGAIN_NS NS_PER_S

/* ---- reading --------------------------------------------------------------------------------- */

static void take_blocks(struct data_sight *sight, const struct data_row *row)
{
    uint64_t first = MAX(row->first, sight->first);
    uint64_t end = MIN(row->end, sight->first + sight->blocks);
    if (row->extent.block == 0 || (sight->snapshot && !data_row_seen(row, sight->snapshot)))
        return;
    for (uint64_t position = first; position < end; position++) {
        struct data_seen *seen = &sight->seen[position - sight->first];
        const uint32_t from = (uint32_t)(position - row->first);
        if (seen->block != 0)
            continue;
        seen->block = row->extent.block + (row->crcs ? from : 0);
        seen->ended = row->ended;
        seen->crc = row->crcs ? data_row_crc(row, from) : 0;
        sight->missing--;
    }
}

/* Present rows that the snapshot sees, too. */
static may_yield int walk_present(struct store_iter *iter, struct data_sight *sight)
{
    struct data_key from = data_key_make(sight->group, sight->file, sight->first);
    struct data_key end = data_key_end(sight->group, sight->file);
    struct slice key;
    struct data_row row;
    int result;
    store_iter_seek(iter, data_key_slice(&from));
    while ((result = data_row_next(iter, &end, &key, &row)) == 1) {
        if (row.first >= sight->first + sight->blocks)
            break;
        take_blocks(sight, &row);
    }
    return MIN(result, 0);
}

/* Rows of the object that have ended. They are ordered by the last snapshot that sees them, and
 * then by place. */
static may_yield int walk_past(struct store_iter *iter, struct data_sight *sight)
{
    const uint64_t object = round_down(sight->first, (uint64_t)DATA_OBJECT_BLOCKS);
    struct data_key from = data_past_key(sight->group, sight->file, sight->first, sight->snapshot);
    struct data_key end =
        data_past_key(sight->group, sight->file, object + DATA_OBJECT_BLOCKS - 1, UINT32_MAX);
    struct slice key;
    struct data_row row;
    store_iter_seek(iter, data_key_slice(&from));
    while (sight->missing > 0) {
        int result = data_row_next(iter, &end, &key, &row);
        if (result <= 0)
            return result;
        if (row.end > sight->first && row.first < sight->first + sight->blocks) {
            take_blocks(sight, &row);
            continue;
        }
        uint32_t ended = row.ended + (row.first >= sight->first); /* the next, if we are behind */
        if (ended == 0)
            return 0;
        from = data_past_key(sight->group, sight->file, sight->first, ended);
        store_iter_seek(iter, data_key_slice(&from));
    }
    return 0;
}

int data_past_look(struct data_service *service, struct data_sight *sight)
{
    const struct data_group *dg = data_group_of(service, sight->group);
    const bool past_first =
        sight->snapshot && sight->names_row && !PLANT(DATA_PAST_MISTAKEN); /* N5 */
    struct store_iter *iter = data_iter_take(service, service->store);
    uint64_t changes;
    int result;
    do {
        changes = dg->changes; /* D4: a hole may be false */
        sight->missing = sight->blocks;
        memset(sight->seen, 0, sight->blocks * sizeof sight->seen[0]);
        result = past_first ? walk_past(iter, sight) : 0;
        if (result == 0 && changes == dg->changes)
            result = walk_present(iter, sight); /* N3 */
        if (result == 0 && sight->snapshot && !past_first)
            result = walk_past(iter, sight);
    } while (result == 0 && sight->missing > 0 && changes != dg->changes);
    data_iter_give(service, iter);
    return result;
}

int data_past_range(struct data_service *service, struct data_io *io)
{
    struct data_sight sight = {.group = io->group,
                               .file = io->file,
                               .first = io->first,
                               .blocks = io->blocks,
                               .snapshot = io->snapshot,
                               .names_row = io->names_row};
    assert(io->snapshot != 0);
    sight.seen = mem_alloc(io->blocks * sizeof sight.seen[0]);
    int result = data_past_look(service, &sight);
    io->run_count = 0;
    for (uint32_t i = 0; i < io->blocks && result == 0; i++) {
        io->crcs[i] = sight.seen[i].crc;
        if (sight.seen[i].block != 0)
            data_run_add(io, i, 1, sight.seen[i].block);
    }
    mem_free(sight.seen);
    return result < 0 ? result : 1;
}

/* Does the row have the position's data, as the snapshot sees it? */
static bool is_seen_at(const struct data_row *row, uint64_t position, uint32_t snapshot)
{
    return row->first <= position && position < row->end && row->extent.block != 0 &&
           data_row_seen(row, snapshot);
}

static may_yield int find_past(struct data_service *service, const struct data_key *from,
                               uint64_t position, uint32_t snapshot, struct data_found *found)
{
    const uint64_t object = round_down(position, (uint64_t)DATA_OBJECT_BLOCKS);
    struct slice first = data_key_slice(from);
    struct data_key end = data_past_key(data_key_group(first), data_key_file(first),
                                        object + DATA_OBJECT_BLOCKS - 1, UINT32_MAX);
    struct store_iter *iter = data_iter_take(service, service->store);
    struct slice key, value;
    bool is_it = false;
    int result = 0;
    store_iter_seek(iter, first);
    while (!is_it && result >= 0 &&
           (result = store_iter_next(iter, data_key_slice(&end), &key, &value)) == 1) {
        result = data_found_set(found, key, value);
        is_it = result == 0 && is_seen_at(&found->row, position, snapshot);
    }
    data_iter_give(service, iter);
    return result < 0 ? result : is_it;
}

int data_past_row(struct data_service *service, uint32_t group, struct file_id file,
                  uint64_t position, uint32_t snapshot, struct data_found *found)
{
    const struct data_group *dg = data_group_of(service, group);
    const uint64_t object = round_down(position, (uint64_t)DATA_OBJECT_BLOCKS);
    struct data_key from = data_past_key(group, file, object, snapshot);
    uint64_t changes;
    int result;
    do {
        changes = dg->changes;                                         /* D4 */
        result = find_past(service, &from, position, snapshot, found); /* N5 */
        if (result == 0 && changes == dg->changes)
            result = data_look_row(service, group, file, position, found);
        if (result == 1 && !is_seen_at(&found->row, position, snapshot))
            result = 0;
    } while (result == 0 && changes != dg->changes);
    return result;
}

/* ---- what no snapshot sees ------------------------------------------------------------------- */

int data_past_purge(struct data_effect *effect)
{
    const struct data_record *data = effect->record;
    uint8_t value[DATA_VALUE_BYTES_MAX];
    for (uint32_t i = 0; i < data->head.blocks; i++) {
        struct disk_data_past past;
        struct data_row row;
        memcpy(&past, data->tail + i * sizeof past, sizeof past);
        struct data_key key = data_past_key_of(effect->group, &past);
        int bytes = store_get(effect->store, data_key_slice(&key), value, sizeof value);
        if (bytes == -ENOENT)
            continue;
        int result =
            bytes < 0 ? bytes
                      : data_row_parse(data_key_slice(&key), slice_of(value, (size_t)bytes), &row);
        if (result < 0)
            return result;
        data_row_free(effect->batch, &row);
        store_batch_del(effect->batch, data_key_slice(&key));
        data_use_note(effect, &row, row.first, row.end, -1);
    }
    return 0;
}

/* Find such rows from *from on, at most DATA_FORGET_MAX, and move *from behind them. Returns the
 * count, or an error; 0: there are no more. */
static may_yield int find_unseen(struct data_service *service, const struct data_group *dg,
                                 struct data_key *from, struct disk_data_past *rows)
{
    struct store_iter *iter = data_iter_take(service, service->store);
    struct data_key end = data_past_end(dg->id);
    struct slice key, value;
    struct data_row row;
    uint32_t weight = 0, passed = 0;
    int count = 0, result = 0;
    store_iter_seek(iter, data_key_slice(from));
    while (weight < DATA_FORGET_MAX &&
           (result = data_iter_next(iter, &end, &passed, &key, &value)) == 1) {
        memcpy(from->bytes, key.data, sizeof from->bytes);
        if (data_row_parse(key, value, &row) < 0)
            continue; /* fsck tells */
        if (snapshots_see(&dg->snapshots, row.file.volume, row.born, row.ended))
            continue;
        rows[count++] = data_past_of(key);
        weight += data_row_weight(&row);
    }
    data_iter_give(service, iter);
    return result < 0 ? result : count;
}

struct sweep {
    struct data_service *service;
    struct data_group *dg;
};

/* After a refusal, no row is read until the group takes records again. */
static may_yield int sweep_once(const struct sweep *sweep, bool was_refused,
                                struct disk_data_past *rows)
{
    const uint32_t id = sweep->dg->id;
    struct data_key from = data_past_begin(id);
    struct group *group;
    int result =
        group_find_serving(sweep->service->host, MAP_GROUP_DATA, id, 0, was_refused, &group);
    if (result < 0)
        return result;
    const uint32_t epoch = group_epoch(group);        /* N4 */
    result = group_wait(group, group_end(group).seq); /* these records may still end rows */
    while (result == 0 && (result = find_unseen(sweep->service, sweep->dg, &from, rows)) > 0) {
        const uint32_t count = (uint32_t)result;
        result = data_append_rows(sweep->service, id, epoch, DISK_DATA_PURGE,
                                  slice_of(rows, count * sizeof *rows), count);
    }
    return result;
}

/* Another primary begins anew by itself. While we stay primary, nobody else would. */
static may_yield void sweep_fiber(void *arg)
{
    struct sweep *sweep = arg;
    struct data_group *dg = sweep->dg;
    struct disk_data_past *rows = mem_alloc(DATA_FORGET_MAX * sizeof *rows);
    int result = 0;
    while (dg->sweeps_again) {
        dg->sweeps_again = false;
        result = sweep_once(sweep, result < 0, rows);
        if (result == 0)
            continue;
        log_debug("data-sweep", "group=%u error=%s", dg->id, error_name(result));
        if (result == -ERR_WRONG_EPOCH || error_retry_class(result) == RETRY_LATER) {
            dg->sweeps_again = true;
            fiber_sleep(SWEEP_AGAIN_NS);
        }
    }
    dg->sweeping = false;
    mem_free(rows);
    mem_free(sweep);
}

void data_past_sweep(struct data_service *service, struct data_group *dg)
{
    dg->sweeps_again = true;
    if (dg->sweeping)
        return;
    struct sweep *sweep = mem_alloc(sizeof *sweep);
    *sweep = (struct sweep){service, dg};
    dg->sweeping = true;
    fiber_spawn("data-sweep", sweep_fiber, sweep);
}

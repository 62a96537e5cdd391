/* SPDX-License-Identifier: MIT */
/* From records to rows: runs on every member, in log order, at run time and in recovery.
 *
 * Writes and cuts first clear a range: rows inside it are deleted, rows that reach into it keep
 * what lies outside. The rest of a row keeps its part of the same run of blocks on the device, with
 * the same checksums; no data is copied. The same batch has the row of the request (replay.c).
 *
 * Promised blocks (fallocate) are rows like others, without a place on the device. They are made
 * where there were holes, or in the place of what is zeroed. A write takes their place.
 *
 * What the newest snapshot sees does not go, but to the table PAST (past.c). Several rows may refer
 * to the same blocks: share.c. */
#include "data/packed.h"
#include "data/past.h"

#include "base/mem.h"
#include "base/plant.h"

/* Promise blocks of one object that have no rows. */
static void promise(const struct data_effect *effect, struct file_id file, uint64_t first,
                    uint64_t end)
{
    while (first < end) {
        struct data_row row = {.file = file, .first = first};
        row.extent.blocks = (uint32_t)MIN(end - first, (uint64_t)DATA_EXTENT_BLOCKS_MAX);
        row.end = first + row.extent.blocks;
        data_row_put(effect->batch, effect->group, &row);
        first = row.end;
    }
}

/* What is promised instead of the blocks [first, end), which had rows. */
static void promise_cleared(const struct data_effect *effect, struct file_id file, uint64_t first,
                            uint64_t end)
{
    const struct data_record *record = effect->record;
    if (record->head.kind == DISK_DATA_CLEAR)
        promise(effect, file, first, end);
    if (record->head.kind != DISK_DATA_SHARE)
        return;
    for (uint32_t i = 0; i < record->head.blocks; i++) {
        const struct disk_data_share run = data_record_share(record, i);
        promise(effect, file, first, MIN(run.first, end));
        first = MAX(first, run.first + run.blocks);
    }
    promise(effect, file, first, end);
}

int data_rows_drop(const struct data_effect *effect, struct file_id file, uint64_t first,
                   uint64_t end, uint32_t ended)
{
    struct store_iter *iter = data_iter_take(effect->service, effect->store);
    struct data_key from, bound;
    struct slice key;
    struct data_row row;
    int result;
    data_object_keys(effect->group, file, first, ended, &from, &bound);
    store_iter_seek(iter, data_key_slice(&from));
    while ((result = data_row_next(iter, &bound, &key, &row)) == 1 && data_key_last(key) < end) {
        data_row_free(effect->batch, &row);
        store_batch_del(effect->batch, key);
    }
    data_iter_give(effect->service, iter);
    return MIN(result, 0);
}

/* The part [first, end) of a row is for snapshots only, from now on.
 * A member that is being scanned may have the part already, from a chunk that is newer than the
 * record. A later record may have split it there. These rows go. */
static may_yield int end_part(struct data_effect *effect, const struct data_row *row,
                              uint64_t first, uint64_t end)
{
    const uint32_t newest = effect->record->head.newest;
    struct data_row part = data_row_part(row, first, end);
    part.ended = newest;
    const uint64_t stale = PLANT(DATA_STALE_PAST_STAYS) ? end - 1 : first;
    const int result = data_rows_drop(effect, part.file, stale, end, newest);
    data_row_put(effect->batch, effect->group, &part);
    for (uint64_t at = first; at < end && effect->record->head.kind == DISK_DATA_SHARE; at++)
        effect->ended[at % DATA_OBJECT_BLOCKS] = true;
    return result;
}

static may_yield int cut_row(struct data_effect *effect, struct slice key,
                             const struct data_row *row)
{
    const struct disk_data_record *head = &effect->record->head;
    assert(row->end > head->first && row->first < head->end);
    if (!PLANT(DATA_OVERWRITE_KEEPS))
        data_row_free(effect->batch, row);
    store_batch_del(effect->batch, key);
    uint64_t first = MAX(row->first, head->first), end = MIN(row->end, head->end);
    data_row_put_around(effect->batch, effect->group, row, first, end);
    promise_cleared(effect, row->file, first, end);
    if (row->born < head->newest && row->extent.block != 0 && !PLANT(DATA_PAST_FREED))
        return end_part(effect, row, first, end);
    data_use_note(effect, row, first, end, -1);
    return 0;
}

/* Clear the rows of the range, or promise the blocks between them. */
static may_yield int change_range(struct data_effect *effect)
{
    const struct disk_data_record *head = &effect->record->head;
    struct data_key from = data_key_make(effect->group, head->file, head->first);
    struct data_key end = data_key_end(effect->group, head->file);
    struct store_iter *iter = data_iter_take(effect->service, effect->store);
    bool fills = head->kind == DISK_DATA_ALLOCATE;
    struct slice key;
    struct data_row row;
    uint64_t at = head->first;
    int result;
    store_iter_seek(iter, data_key_slice(&from));
    while ((result = data_row_next(iter, &end, &key, &row)) == 1) {
        if (row.first >= head->end)
            break;
        if (fills)
            promise(effect, head->file, at, row.first);
        else
            result = cut_row(effect, key, &row);
        at = row.end;
        if (result < 0)
            break;
    }
    data_iter_give(effect->service, iter);
    if (fills && result >= 0)
        promise(effect, head->file, at, head->end);
    return MIN(result, 0);
}

/* The rows for a record's blocks: one per extent, as the local store has placed them. */
static void put_rows(const struct data_effect *effect, const struct store_log_record *record)
{
    const struct data_record *data = effect->record;
    uint64_t first = data->head.first;
    for (uint32_t i = 0; i < record->extent_count; i++) {
        struct data_row row = {
            .file = data->head.file,
            .first = first,
            .end = first + record->extents[i].blocks,
            .extent = {record->extents[i].block, record->extents[i].blocks, 0},
            .born = data->head.newest,
            .crcs = data->tail + 4 * (size_t)(first - data->head.first),
        };
        data_row_put(effect->batch, effect->group, &row);
        first = row.end;
    }
    assert(first == data->head.end); /* data_record_parse saw to it */
}

/* A record that changes which blocks have rows. */
static may_yield int take_effect(struct data_effect *effect, const struct store_log_record *record)
{
    const enum disk_data_kind kind = effect->record->head.kind;
    int result = kind == DISK_DATA_PURGE    ? data_past_purge(effect)
                 : kind == DISK_DATA_FREEZE ? data_freeze_apply(effect)
                 : kind == DISK_DATA_PACK   ? data_pack_apply(effect)
                 : kind == DISK_DATA_BLOB   ? data_pack_apply(effect)
                 : kind == DISK_DATA_FILL   ? data_fill_apply(effect)
                                            : change_range(effect);
    if (result == 0 && kind == DISK_DATA_WRITE)
        put_rows(effect, record);
    if (result == 0 && kind == DISK_DATA_SHARE)
        result = data_share_apply(effect);
    if (result == 0 && kind == DISK_DATA_STREAM)
        result = data_stream_apply(effect);
    if (result == 0)
        result = data_use_settle(effect);
    if (result == 0)
        result = data_pack_settle(effect);
    mem_free(effect->uses);
    mem_free(effect->packs);
    return result;
}

int data_record_effect(struct data_service *service, struct store *store,
                       const struct store_log_record *record, const struct data_record *data,
                       struct store_batch *batch)
{
    struct data_group *dg = data_group_of(service, record->group);
    struct data_effect effect = {.service = service,
                                 .store = store,
                                 .batch = batch,
                                 .group = record->group,
                                 .seq = record->seq,
                                 .record = data};
    data_group_hold(dg); /* D3 */
    int result = take_effect(&effect, record);
    if (result == 0)
        data_replay_put(service, record->group, &data->head.request, batch);
    data_group_release(dg); /* D4: the caller commits the batch before anybody else runs */
    return result;
}

int data_apply(void *context, struct group *group, const struct store_log_record *record,
               struct store_batch *batch)
{
    struct data_service *service = context;
    struct data_record data;
    int result = data_record_parse(record, &data);
    if (result < 0)
        return result;
    struct data_group *dg = data_group_of(service, record->group);
    if (data.head.kind == DISK_DATA_FORGET)
        return data_replay_forget(group_store(group), record->group, &data, batch);
    if (data.head.kind == DISK_DATA_SNAPSHOT || data.head.kind == DISK_DATA_FORGOTTEN) {
        data_snapshots_note(dg, &data.head, batch);
        return 0;
    }
    if (data.head.truncated && !PLANT(DATA_CUT_UNSHARED))
        data_cut_note(service, record->group, data.head.file, data.head.truncated);
    return data_record_effect(service, group_store(group), record, &data, batch);
}

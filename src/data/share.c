/* SPDX-License-Identifier: MIT */
/* Blocks that several files share.
 *
 * Problem. A copy of a file needs the room of the file, and as much time as its bytes take through
 * disks and network, though there is nothing new in it. But each block on a device belongs to one
 * row, and cleaner, scrub, repair, scans and the accounting of space rely on that.
 *
 * Way. Shared blocks get rows of their own, in the table SHARED. These own the blocks, as rows of
 * files own theirs, and say how many rows of files refer to them.
 *
 *     a file's row                    before   [blocks 0 to 63 -> device]
 *     the file is copied: record 9    SHARED   [9: blocks 0 to 63 -> device, 2 rows]
 *                                     file     [blocks 0 to 63 -> 9]      copy [the same -> 9]
 *     block 5 of the copy is written  SHARED   [9: 0 to 4, 2 rows][5, 1 row][6 to 63, 2 rows]
 *                                     copy     [0 to 4 -> 9][5 -> device][6 to 63 -> 9]
 *
 * All that is a matter of one group, and of its log. That is possible because the objects of a copy
 * are in the same groups as those of the file (spread in struct file_place). There are no counts
 * that two groups, or two members, have to agree on.
 *
 * Invariants.
 * S1. A block of the table SHARED is where it is in all files that refer to it: same object, same
 *     place in it. So who looks for it needs only the number of the record.
 * S2. What is in SHARED never changes but for its count. A block goes with the last row that refers
 *     to it. Rows of PAST count like others: what a snapshot sees stays.
 * S3. The record names runs, and not rows. Which blocks the source had is certain, because source
 *     and target are locked until the record has been applied (D2 in service.c).
 * S4. From a snapshot's file, the record is appended in a moment in which the group knows the
 *     snapshot. So what the snapshot sees has not been purged.
 * S5. A member that is being scanned applies records again whose effect its rows may show already
 *     (group/scan.c). Of a row in SHARED, `changed` says which record has counted last, and older
 *     ones do not count again. What a record shares anew replaces what is there under its number.
 *     And the table is the last one in a scan: whatever was counted by rows that were not yet right
 *     is replaced.
 *
 * Blocks may be shared by one file alone: a FREEZE record makes those of a file so. Nothing but
 * their count changes then, so they can be packed while programs use the file (packed.c).
 *
 * Cost. A copy of an object is one record, with rows for each 256 KiB. A read of shared blocks
 * looks into one more row. Once shared, blocks stay in the table, also when one file has them
 * alone.
 *
 * Limits. Writing to shared blocks needs new room, so it may fail on a full store. Files with
 * different numbers of copies are in different groups and share nothing. */
#include "data/share.h"

#include <stdlib.h>

#include "base/mem.h"
#include "base/plant.h"
#include "data/packed.h"
#include "data/past.h"
#include "pack/bundle.h"

#define SOURCE_NS (100 * NS_PER_MS) /* to wait for the source's lock, with the target's */

/* ---- counts, on every member ----------------------------------------------------------------- */

void data_use_note(struct data_effect *effect, const struct data_row *row, uint64_t first,
                   uint64_t end, int32_t change)
{
    const uint64_t shared = data_row_shared(row);
    if (shared == 0 || shared >= effect->seq || (change < 0 && PLANT(DATA_SHARED_KEPT)))
        return; /* S5: a row that refers to what a later record shares */
    if (effect->use_count == effect->use_room) {
        effect->use_room = MAX(2 * effect->use_room, 16u);
        effect->uses = mem_realloc(effect->uses, effect->use_room * sizeof effect->uses[0]);
    }
    effect->uses[effect->use_count++] =
        (struct data_use){shared, first, (uint32_t)(end - first), change};
}

/* Count the row anew, where there is a change. Its blocks may get different numbers. */
static void count_row(struct data_effect *effect, struct slice key, const struct data_row *row,
                      const int32_t *changes)
{
    bool same = true;
    for (uint64_t at = row->first; at < row->end; at++)
        same &= changes[at % DATA_OBJECT_BLOCKS] == 0;
    if (same || (row->changed >= effect->seq && !PLANT(DATA_SHARED_RECOUNTED))) /* S5 */
        return;
    data_row_free(effect->batch, row);
    store_batch_del(effect->batch, key);
    for (uint64_t at = row->first, end; at < row->end; at = end) {
        const int32_t change = changes[at % DATA_OBJECT_BLOCKS];
        for (end = at + 1; end < row->end && changes[end % DATA_OBJECT_BLOCKS] == change;)
            end++;
        struct data_row part = data_row_part(row, at, end);
        const int64_t count = (int64_t)part.born + change;
        if (change != 0)
            part.changed = effect->seq;
        part.born = (uint32_t)MAX(count, 0);
        if (count > (change < 0 && PLANT(DATA_SHARED_FREED)))
            data_row_put(effect->batch, effect->group, &part);
        else
            data_pack_note(effect, &part, -1);
    }
}

static int by_shared(const void *a, const void *b)
{
    const struct data_use *left = a, *right = b;
    return left->shared < right->shared ? -1 : left->shared > right->shared;
}

int data_use_settle(struct data_effect *effect)
{
    if (effect->use_count == 0)
        return 0;
    struct store_iter *iter = data_iter_take(effect->service, effect->store);
    int32_t *changes = mem_alloc(DATA_OBJECT_BLOCKS * sizeof *changes);
    int result = 0;
    qsort(effect->uses, effect->use_count, sizeof effect->uses[0], by_shared);
    for (uint32_t i = 0; i < effect->use_count && result >= 0;) {
        const struct file_id file = data_shared_file(effect->uses[i].shared);
        uint64_t first = UINT64_MAX, end = 0;
        memset(changes, 0, DATA_OBJECT_BLOCKS * sizeof *changes);
        for (; i < effect->use_count && effect->uses[i].shared == file.ino; i++) {
            const struct data_use *use = &effect->uses[i];
            for (uint32_t k = 0; k < use->blocks; k++)
                changes[(use->first + k) % DATA_OBJECT_BLOCKS] += use->change;
            first = MIN(first, use->first);
            end = MAX(end, use->first + use->blocks);
        }
        struct data_key from = data_key_make(effect->group, file, first);
        struct data_key bound = data_key_end(effect->group, file);
        struct slice key;
        struct data_row row;
        store_iter_seek(iter, data_key_slice(&from));
        while ((result = data_row_next(iter, &bound, &key, &row)) == 1) {
            if (row.first >= end)
                break;
            count_row(effect, key, &row, changes);
        }
    }
    mem_free(changes);
    data_iter_give(effect->service, iter);
    return MIN(result, 0);
}

/* ---- a SHARE record, on every member --------------------------------------------------------- */

/* The part [first, end) of a source's row becomes shared, by so many rows. */
static void share_row(const struct data_effect *effect, struct slice key,
                      const struct data_row *row, uint64_t first, uint64_t end, uint32_t users)
{
    data_row_free(effect->batch, row);
    store_batch_del(effect->batch, key);
    data_row_put_around(effect->batch, effect->group, row, first, end);
    struct data_row shared = data_row_part(row, first, end), refers = shared;
    shared.file = data_shared_file(effect->seq);
    shared.ended = 0;
    shared.born = users;
    shared.changed = effect->seq;
    shared.volume = row->file.volume;
    data_row_put(effect->batch, effect->group, &shared);
    refers.extent.block = DATA_SHARED | effect->seq;
    refers.crcs = NULL;
    if (PLANT(DATA_PACK_REVIVES))
        refers.ended = 0;
    data_row_put(effect->batch, effect->group, &refers);
}

/* Has this record just put other data there? It can be only while the member is being scanned. */
static bool is_taken(const struct data_effect *effect, const struct data_row *row)
{
    const struct disk_data_record *head = &effect->record->head;
    bool taken = false;
    if (row->file.ino != head->file.ino || row->file.volume != head->file.volume ||
        row->ended != head->newest)
        return false;
    for (uint64_t at = row->first; at < row->end; at++)
        taken |= effect->ended[at % DATA_OBJECT_BLOCKS];
    return taken;
}

/* Has an earlier run of the record met the row? Only a stale one reaches over several. */
static bool is_met(const struct data_effect *effect, uint32_t index, const struct data_row *row)
{
    for (uint32_t i = 0; i < index; i++) {
        const struct disk_data_share run = data_record_share(effect->record, i);
        if (run.shared == 0 && run.ended == row->ended && run.first + run.blocks > row->first)
            return true;
    }
    return false;
}

/* What the source has of a run of the record becomes shared. */
static may_yield int share_run(const struct data_effect *effect, uint32_t index)
{
    const struct disk_data_share met = data_record_share(effect->record, index), *run = &met;
    const struct disk_data_source source = data_record_source(effect->record);
    const struct file_id file = {.ino = source.ino, .volume = source.volume};
    const uint64_t end = run->first + run->blocks;
    struct data_key from, bound;
    data_object_keys(effect->group, file, run->first, run->ended, &from, &bound);
    struct store_iter *iter = data_iter_take(effect->service, effect->store);
    struct slice key;
    struct data_row row;
    int result;
    store_iter_seek(iter, data_key_slice(&from));
    while ((result = data_row_next(iter, &bound, &key, &row)) == 1) {
        if (row.first >= end)
            break;
        bool own = row.crcs != NULL; /* it has an extent of its own */
        if (own && !is_taken(effect, &row) && !is_met(effect, index, &row))
            share_row(effect, key, &row, MAX(row.first, run->first), MIN(row.end, end), 2);
    }
    data_iter_give(effect->service, iter);
    return MIN(result, 0);
}

/* S5 */
static may_yield int drop_stale(const struct data_effect *effect)
{
    return data_rows_drop(effect, data_shared_file(effect->seq), 0, UINT64_MAX, 0);
}

int data_share_apply(struct data_effect *effect)
{
    const struct disk_data_record *head = &effect->record->head;
    int result = drop_stale(effect);
    for (uint32_t i = 0; i < head->blocks && result == 0; i++) {
        const struct disk_data_share run = data_record_share(effect->record, i);
        const uint64_t shared = run.shared ? run.shared : effect->seq;
        const struct data_row row = {
            .file = head->file,
            .first = run.first,
            .end = run.first + run.blocks,
            .extent = {DATA_SHARED | shared, run.blocks, 0},
            .born = head->newest,
        };
        if (run.shared == 0)
            result = share_run(effect, i);
        data_row_put(effect->batch, effect->group, &row);
        data_use_note(effect, &row, row.first, row.end, 1);
    }
    return result;
}

int data_freeze_apply(struct data_effect *effect)
{
    const struct disk_data_record *head = &effect->record->head;
    struct data_key from, end;
    struct slice key;
    struct data_row row;
    data_object_keys(effect->group, head->file, head->first, head->ended, &from, &end);
    int result = drop_stale(effect);
    struct store_iter *iter = data_iter_take(effect->service, effect->store);
    store_iter_seek(iter, data_key_slice(&from));
    while (result >= 0 && (result = data_row_next(iter, &end, &key, &row)) == 1) {
        if (row.first >= head->end)
            break;
        if (row.crcs) /* it has an extent of its own */
            share_row(effect, key, &row, MAX(row.first, head->first), MIN(row.end, head->end), 1);
    }
    data_iter_give(effect->service, iter);
    return MIN(result, 0);
}

int data_stream_apply(struct data_effect *effect)
{
    const struct disk_data_record *head = &effect->record->head;
    struct disk_data_stream stream;
    memcpy(&stream, effect->record->tail, sizeof stream);
    int result = drop_stale(effect);
    if (result < 0)
        return result;
    const struct data_row refers = {.file = head->file,
                                    .first = head->first,
                                    .end = head->end,
                                    .extent = {DATA_SHARED | effect->seq, head->blocks, 0},
                                    .born = head->newest};
    struct data_row shared = {.file = data_shared_file(effect->seq),
                              .born = 1,
                              .changed = effect->seq,
                              .volume = head->file.volume};
    data_row_put(effect->batch, effect->group, &refers);
    for (uint32_t at = 0; at < head->blocks; at += shared.packed.blocks) {
        const uint64_t pack = stream.pack ? stream.pack : stream.far[at / DATA_EXTENT_BLOCKS_MAX];
        shared.packed = bundle_frame(&stream.shape, at);
        shared.packed.offset = stream.pack ? stream.offset + shared.packed.offset : 0;
        shared.first = head->first + at;
        shared.end = shared.first + shared.packed.blocks;
        shared.extent = (struct store_extent){DATA_PACKED | pack, shared.packed.blocks, 0};
        shared.crcs = (const uint8_t *)&stream.crcs[at];
        data_row_put(effect->batch, effect->group, &shared);
        data_pack_note(effect, &shared, 1);
    }
    return 0;
}

/* ---- on the primary -------------------------------------------------------------------------- */

/* The lock of an inode's blocks is for its past, too. Who copies in the other direction has it and
 * waits for ours, or somebody keeps it for long: then the bytes are copied. */
void data_share_lock(struct data_share *share, struct data_group *dg)
{
    const struct wire_obj_req *body = share->body;
    const uint64_t object = data_position(body->index, 0);
    const struct data_range source = {
        .ino = body->from.ino,
        .first = object + body->offset / DATA_BLOCK_BYTES,
        .end = object + div_up(body->offset + body->bytes, DATA_BLOCK_BYTES),
    };
    if (!share->possible || source.ino == body->file.ino)
        return; /* the target's lock is the same one */
    share->locked = data_lock_try(dg, &share->lock, &source, env_now_ns() + SOURCE_NS);
    share->possible = share->locked;
}

void data_share_end(struct data_share *share, struct data_group *dg)
{
    if (share->locked)
        data_lock_give(dg, &share->lock);
}

/* A record in the making. */
struct share_record {
    struct disk_data_record head;
    struct disk_data_source source;
    struct disk_data_share runs[DATA_SHARE_MAX];
};

/* Add the source's blocks, up to the end of the range or of what one record may have. Returns where
 * that is. */
static uint64_t add_runs(struct share_record *record, const struct data_seen *seen)
{
    const struct disk_data_record *head = &record->head;
    const bool own =
        head->file.ino == record->source.ino && head->file.volume == record->source.volume;
    struct disk_data_share *last = NULL;
    uint32_t pieces = 0; /* about as many as there are rows */
    uint64_t at = head->first;
    for (uint64_t next = 0; at < head->end; at++, seen++) {
        const uint64_t shared = seen->block & DATA_SHARED ? seen->block & ~DATA_SHARED : 0;
        if (seen->block == 0)
            continue;
        if (own && seen->ended == 0)
            break; /* it is the target's already */
        pieces += seen->block != next;
        next = shared ? seen->block : seen->block + 1;
        if (pieces > DATA_SHARE_MAX)
            break;
        if (last && last->first + last->blocks == at && last->shared == shared &&
            last->ended == seen->ended) {
            last->blocks++;
            continue;
        }
        if (record->head.blocks == DATA_SHARE_MAX)
            break;
        last = &record->runs[record->head.blocks++];
        *last = (struct disk_data_share){at, shared, 1, seen->ended};
    }
    return at;
}

int data_copy_check_map(const struct data_service *service, const struct wire_obj_req *body)
{
    struct map_client *map = service->asker.map;
    if (body->from_map == 0 || map_client_view(map)->header->version <= body->from_map)
        return 0;
    return map_client_acting_version(map) > body->from_map ? -ERR_TRUNCATED : -ERR_BUSY;
}

static may_yield int look_source(struct data_change *change, const struct wire_obj_req *body,
                                 struct share_record *record)
{
    struct data_sight sight = {
        .group = change->dg->id,
        .file = body->from,
        .first = record->head.first,
        .blocks = (uint32_t)(record->head.end - record->head.first),
        .snapshot = body->from_cap.snapshot,
    };
    const struct wire_obj_req read = {.file = body->from, .change = body->from_change};
    sight.seen = mem_alloc(sight.blocks * sizeof sight.seen[0]);
    int result = data_past_look(change->service, &sight);
    if (result == 0)
        record->head.end = add_runs(record, sight.seen);
    mem_free(sight.seen);
    if (result == 0 && sight.snapshot == 0 && data_is_cut(change->service, sight.group, &read))
        result = -ERR_TRUNCATED;
    return result == 0 ? data_copy_check_map(change->service, body) : result;
}

int data_share_some(struct data_change *change, const struct data_share *share, uint64_t first,
                    uint64_t end, uint64_t *ret_end)
{
    const struct wire_obj_req *body = share->body;
    struct data_service *service = change->service;
    if (!share->possible)
        return 0;
    int result =
        store_reserve(service->store, 0, STORE_FREES); /* for rows, as deletions need them */
    if (result < 0)
        return result;
    struct share_record *record = mem_zalloc(sizeof *record);
    struct data_io *io = data_io_take(service);
    record->head = (struct disk_data_record){
        .kind = DISK_DATA_SHARE, .file = change->file, .first = first, .request = change->request};
    record->source = (struct disk_data_source){.ino = body->from.ino, .volume = body->from.volume};
    io->group = change->dg->id;
    io->file = change->file;
    io->first = first;
    result = data_look_cut(service, io, end, DATA_SHARE_MAX, &record->head.end);
    data_io_give(service, io);
    if (result >= 0)
        result = look_source(change, body, record);
    const uint64_t reached = record->head.end;
    if (result == 0 && reached > first) {
        const bool done = reached == data_position(body->index, 0) +
                                         (body->offset + body->bytes) / DATA_BLOCK_BYTES &&
                          (body->offset + body->bytes) % DATA_BLOCK_BYTES == 0;
        record->head.request.progress = done ? DATA_PROGRESS_DONE : reached;
        change->source = (struct snapshot_id){body->from.volume, body->from_cap.snapshot};
        result = data_append_plain(change, (uint8_t *)record,
                                   offsetof(struct share_record, runs) +
                                       record->head.blocks * sizeof record->runs[0]);
    }
    mem_free(record);
    *ret_end = reached;
    return result < 0 ? result : reached > first;
}

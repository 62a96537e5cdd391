/* SPDX-License-Identifier: MIT */
/* Rows of a data group after a restore. The flash that they refer to is gone.
 *
 *     a pack with a blob        is evicted
 *     a pack without one        is *lost*: evicted, with no blob to read
 *     blocks on a device        become shared blocks in a lost pack
 *     promised blocks           become holes
 *
 * So a read of what is lost fails with EIO, and never returns zeroes. Such blocks are overwritten
 * and deleted like any others. */
#include "data/restore.h"

#include "data/packed.h"

struct restore {
    struct store_batch batch;
    uint32_t group;
    uint64_t seq;
    uint64_t number; /* of the pack for blocks that were on devices */
    struct disk_data_pack lost;
};

uint64_t data_backup_pack(struct slice key, struct slice value, bool *ret_unsaved)
{
    struct disk_data_pack pack;
    uint64_t number = data_key_pack(key);
    *ret_unsaved = number != 0 && data_pack_parse(key, value, &number, &pack) == 0 &&
                   pack.live > 0 && data_pack_is_unsaved(&pack);
    return number;
}

/* ---- rows ------------------------------------------------------------------------------------ */

static void lose_blocks(struct restore *restore, struct data_row *row)
{
    struct data_row shared = *row;
    if (row->file.volume != DATA_VOLUME_SHARED) { /* as a FREEZE record would */
        shared.file = data_shared_file(++restore->seq);
        shared.ended = 0;
        shared.born = 1;
        shared.changed = restore->seq;
        shared.volume = row->file.volume;
        row->extent.block = DATA_SHARED | restore->seq;
        data_row_put(&restore->batch, restore->group, row);
    }
    shared.extent.block = DATA_PACKED | restore->number;
    shared.packed = (struct disk_data_packed){.bytes = row->extent.blocks * DATA_BLOCK_BYTES,
                                              .blocks = (uint8_t)row->extent.blocks};
    data_row_put(&restore->batch, restore->group, &shared);
    restore->lost.filled = restore->lost.live += row->extent.blocks;
}

static void settle_row(struct restore *restore, struct slice key, struct slice value)
{
    struct disk_data_pack pack;
    struct data_row row;
    uint64_t number;
    if (data_pack_parse(key, value, &number, &pack) == 0 && data_pack_cells(&pack) > 0) {
        pack.blob.state = BLOB_EVICTED;
        store_batch_put(&restore->batch, key, slice_of(&pack, sizeof pack));
    } else if (data_row_parse(key, value, &row) == 0 && data_row_has_extent(&row)) {
        if (row.extent.block == 0)
            store_batch_del(&restore->batch, key);
        else
            lose_blocks(restore, &row);
    }
}

static may_yield int commit(struct store *store, struct store_batch *batch)
{
    if (batch->count == 0)
        return 0;
    (void)store_commit(store, batch);
    store_batch_reset(batch);
    return store_reserve(store, 0, STORE_GROWS);
}

int data_restore_group(struct store *store, uint32_t group, uint64_t *seq)
{
    const struct data_key from = data_key_make(group, (struct file_id){0}, 0);
    const struct data_key end = data_pack_key(group, *seq + 1);
    struct restore restore = {
        .group = group,
        .seq = *seq + 1,
        .number = *seq + 1,
        .lost = {.bytes = PACK_FRAME_MAX, .data = 1, .targets = {1}, .blob.state = BLOB_EVICTED}};
    struct store_iter *iter = store_iter_new(store);
    struct slice key, value;
    int result = 0;
    store_batch_init(&restore.batch);
    store_iter_seek(iter, data_key_slice(&from));
    while (result == 0 &&
           (result = store_iter_next(iter, data_key_slice(&end), &key, &value)) == 1) {
        settle_row(&restore, key, value);
        result = commit(store, &restore.batch);
    }
    if (result == 0 && restore.lost.live > 0) {
        store_batch_put(&restore.batch, data_key_slice(&end),
                        slice_of(&restore.lost, sizeof restore.lost));
        result = commit(store, &restore.batch);
        *seq = restore.seq;
    }
    store_iter_free(iter);
    store_batch_fini(&restore.batch);
    return result;
}

/* ---- which files lack data ------------------------------------------------------------------- */

/* Blocks of a file, of a hold, or shared ones. */
struct range {
    uint32_t group;
    struct file_id file;
    uint64_t first;
    uint64_t end;
};

/* Follow a row one step. 1, and *ret_next; 0: its blocks are in a blob; -ENODATA: they are lost. */
static may_yield int follow(struct store *store, uint32_t group, const struct data_row *row,
                            struct range *ret_next)
{
    const struct data_key key = data_pack_key(group, data_row_pack(row));
    struct disk_data_pack pack;
    *ret_next = (struct range){group, data_shared_file(data_row_shared(row)), row->first, row->end};
    if (data_row_shared(row))
        return 1;
    int result = data_pack_get(store, &key, &pack);
    if (result <= 0 || !data_pack_is_far(&pack))
        return result < 0 ? result : result == 1 && pack.blob.kept ? 0 : -ENODATA;
    const struct file_id hold = {.ino = data_row_pack(row), .volume = DATA_VOLUME_HOLDS + group};
    *ret_next = (struct range){pack.far.group, hold, 0, DATA_POSITION_END};
    return 1;
}

/* 0, or -ENODATA: some of the range is lost. It calls itself `depth` times at most. */
static may_yield int check_range(struct store *store, const struct range *range, uint32_t depth)
{
    const struct data_key from = data_key_make(range->group, range->file, range->first);
    const struct data_key end = data_key_end(range->group, range->file);
    struct store_iter *iter = store_iter_new(store);
    struct slice key;
    struct data_row row;
    struct range next;
    int result = 0;
    store_iter_seek(iter, data_key_slice(&from));
    while (result == 0 && (result = data_row_next(iter, &end, &key, &row)) == 1) {
        if (row.first >= range->end)
            break;
        result = follow(store, range->group, &row, &next);
        if (result == 1)
            result = depth > 0 ? check_range(store, &next, depth - 1) : -ENODATA;
    }
    store_iter_free(iter);
    return MIN(result, 0);
}

int data_restore_incomplete(struct store *store, uint32_t group,
                            void (*fn)(void *context, uint64_t ino), void *context)
{
    enum { DEPTH = 3 }; /* a file, shared blocks, a hold, its shared blocks */
    const struct data_key end =
        data_key_make(group, (struct file_id){.volume = DATA_VOLUME_HOLDS}, 0);
    struct data_key from = data_key_make(group, (struct file_id){0}, 0);
    struct store_iter *iter = store_iter_new(store);
    struct slice key, value;
    int result;
    do {
        store_iter_seek(iter, data_key_slice(&from));
        result = store_iter_next(iter, data_key_slice(&end), &key, &value);
        if (result != 1 || !data_key_is(key))
            break;
        const struct range file = {group, data_key_file(key), 0, DATA_POSITION_END};
        from = data_key_end(group, file.file);
        result = check_range(store, &file, DEPTH);
        if (result == -ENODATA)
            fn(context, file.file.ino);
    } while (result == 0 || result == -ENODATA);
    store_iter_free(iter);
    return result == 1 ? -ERR_CORRUPT_DISK : result;
}

/* SPDX-License-Identifier: MIT */
/* Rows whose data go elsewhere: the cleaner moves them, or a scan copies them to another member.
 * That member does not verify the checksums (it takes ours), so this file verifies all data that it
 * sends. */
#include "data/move.h"

#include "base/plant.h"
#include "data/data_internal.h"

int data_move(void *context, struct slice owner_key, struct store_extent from,
              struct store_extent to, const void *data, struct store_batch *batch)
{
    struct data_service *service = context;
    struct data_found found;
    assert(from.blocks == to.blocks);
    if (!data_key_is(owner_key))
        return -ENOENT;
    int result = data_look_stable(service, owner_key, &found);
    if (result < 0)
        return result;
    bool same = found.row.extent.block == from.block && found.row.extent.blocks == from.blocks;
    if (result == 0 || (!same && !PLANT(DATA_MOVE_BLIND)))
        return -ENOENT;
    if (data_row_bad_blocks(&found.row, data) > 0 && !PLANT(DATA_MOVE_BLIND)) {
        data_repair_queue(service, owner_key);
        return -ERR_CORRUPT_DATA;
    }
    data_group_of(service, data_key_group(owner_key))->moves++;
    found.row.extent = to;
    store_batch_extent_del(batch, from);
    data_row_put(batch, data_key_group(owner_key), &found.row);
    return 0;
}

bool data_extent_of(void *context, struct slice key, struct slice value,
                    struct store_extent *ret_extent)
{
    struct data_row row;
    (void)context;
    if (data_row_parse(key, value, &row) < 0 || !data_row_has_extent(&row))
        return false;
    *ret_extent = row.extent;
    return true;
}

void data_rebase(void *context, struct slice key, void *value, uint32_t value_bytes,
                 struct store_extent extent)
{
    struct disk_data_extent head;
    (void)context;
    assert(data_key_is(key));
    assert(value_bytes >= sizeof head);
    memcpy(&head, value, sizeof head);
    assert(head.blocks == extent.blocks);
    head.block = extent.block;
    memcpy(value, &head, sizeof head);
}

/* Are both rows of data, in one table of one group? */
static bool is_beside(struct slice last, struct slice key)
{
    return data_key_is(last) && data_key_is(key) && memcmp(key.data, last.data, 5) == 0;
}

/* Rows tell of the same blocks only in one file, and of one time if they have ended. */
static bool reaches_back(struct slice last, const struct data_row *row)
{
    const uint64_t end = data_key_last(last) + 1;
    const struct file_id file = data_key_file(last);
    return row->file.ino == file.ino && row->file.volume == file.volume &&
           row->ended == data_key_ended(last) && row->first < end && row->end > end;
}

bool data_reaches_back(void *context, struct slice last, struct slice key, struct slice value)
{
    struct data_row row;
    (void)context;
    return is_beside(last, key) && data_row_parse(key, value, &row) == 0 &&
           reaches_back(last, &row);
}

/* The member's row behind `last`. 1 if that reaches back over it, else 0; or an error. */
static may_yield int find_reaching(struct data_service *service, struct group *group,
                                   struct slice last, struct data_found *found)
{
    struct slice key, value;
    if (!data_key_is(last))
        return 0;
    struct store_iter *iter = data_iter_take(service, group_store(group));
    uint8_t from[DATA_KEY_BYTES + 1] = {0};
    memcpy(from, last.data, DATA_KEY_BYTES);
    store_iter_seek(iter, slice_of(from, sizeof from));
    int result = store_iter_next(iter, (struct slice){0}, &key, &value);
    if (result == 1 && !is_beside(last, key))
        result = 0;
    if (result == 1 && data_found_set(found, key, value) < 0)
        result = -ERR_CORRUPT_DISK;
    data_iter_give(service, iter);
    return result == 1 ? reaches_back(last, &found->row) : result;
}

/* The row goes, but for the blocks [first, end). */
static void shorten(struct group *group, const struct data_found *found, uint64_t first,
                    uint64_t end, struct store_batch *batch)
{
    const struct data_row rest = data_row_part(&found->row, first, end);
    data_row_free(batch, &found->row);
    store_batch_del(batch, data_key_slice(&found->key));
    data_row_put(batch, group_id(group), &rest);
}

/* The primary has cut the row behind the last one since. The record that says so comes again. */
int data_trim(void *context, struct group *group, struct slice last, struct store_batch *batch)
{
    struct data_found found;
    const int result = find_reaching(context, group, last, &found);
    if (result == 1)
        shorten(group, &found, data_key_last(last) + 1, found.row.end, batch);
    return MIN(result, 0);
}

/* The member takes all that it has not been sent for a hole. So it may have promised blocks on both
 * sides of the border in one row, where the primary's row ends before the border. */
int data_keep(void *context, struct group *group, struct slice last, struct slice key,
              struct slice value, struct store_batch *batch)
{
    struct data_found found;
    struct data_row next;
    const int result = find_reaching(context, group, last, &found);
    if (result != 1 || found.row.extent.block != 0 || PLANT(DATA_PROMISE_LOST))
        return MIN(result, 0);
    const bool next_reaches =
        is_beside(last, key) && data_row_parse(key, value, &next) == 0 && reaches_back(last, &next);
    const uint64_t end = next_reaches ? next.first : data_key_last(last) + 1;
    if (found.row.first < end)
        shorten(group, &found, found.row.first, end, batch);
    return 0;
}

/* Read it through the row as it is now. If it has been written meanwhile, what we find does not
 * match the old checksums; the scan's receiver then gets the newer record too, and replaces it. */
static may_yield int reread_row(struct data_service *service, uint32_t group,
                                const struct data_row *row, uint8_t *data)
{
    struct data_io *io = data_io_take(service);
    io->group = group;
    io->file = row->file;
    io->first = row->first;
    io->blocks = row->extent.blocks;
    io->data = data;
    io->snapshot = row->ended;
    io->names_row = true;
    int result = data_read_applied(service, io);
    for (uint32_t i = 0; i < io->blocks && result == 0; i++) {
        if (io->bad[i])
            result = data_repair_block(service, io, i);
        if (result == -ERR_CORRUPT_DATA)
            result = 0; /* stays wrong, and is noticed by readers */
    }
    data_io_give(service, io);
    return result;
}

int data_read_row(void *context, struct slice key, struct slice value, void *data)
{
    struct data_service *service = context;
    uint32_t group = data_key_group(key);
    uint8_t copy[DATA_VALUE_BYTES_MAX];
    struct data_row row;
    int result = data_row_parse(key, value, &row);
    if (result < 0)
        return result;
    memcpy(copy, value.data, value.bytes); /* the caller's may go when we yield */
    row.crcs = copy + (row.crcs - (const uint8_t *)value.data);
    result = store_extent_read(service->store, row.extent, 0, row.extent.blocks, data);
    if (result == 0 && data_row_bad_blocks(&row, data) == 0)
        return 0;
    return reread_row(service, group, &row, data);
}

void data_hold(void *context, struct group *group, bool on)
{
    struct data_group *dg = data_group_of(context, group_id(group));
    if (on)
        data_group_hold(dg);
    else
        data_group_release(dg);
}

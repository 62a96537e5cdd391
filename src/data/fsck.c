/* SPDX-License-Identifier: MIT */
/* Offline check of data groups: rows, and the blocks that they refer to.
 *
 * meta/fsck.c checks whether a row's inode exists, and whether its objects belong in this
 * group. The store has checked that blocks and backpointers agree. This file checks: rows are
 * well formed, and do not overlap; shared blocks have as many users as they say; blocks add up
 * to what the store holds as data (a row lost or kept too long shows as a difference); and, if
 * asked, checksums. */
#include "data/fsck.h"

#include <stdio.h>

#include "base/hash.h"
#include "base/mem.h"
#include "data/far.h"

struct walk {
    struct fsck *fsck;
    bool tell;
    uint32_t group;
    struct file_id file; /* of the row before */
    uint64_t end;
    data_fsck_fn fn;
    void *context;
};

/* At the first row of a group's table; end: the key behind its last. */
static struct store_iter *table_iter(struct store *store, uint32_t group, uint8_t table,
                                     uint8_t end[5])
{
    uint8_t from[5];
    be32_store(from, group);
    be32_store(end, group);
    from[4] = table;
    end[4] = table + 1;
    struct store_iter *iter = store_iter_new(store);
    store_iter_seek(iter, slice_of(from, sizeof from));
    return iter;
}

static void check_run(struct walk *walk, const struct data_row *row)
{
    if (walk->tell && row->file.ino == walk->file.ino && row->file.volume == walk->file.volume &&
        row->first < walk->end)
        fsck_tell(walk->fsck, FSCK_DATA_OVERLAP, "inode %llx, block %llu, group %u",
                  (unsigned long long)row->file.ino, (unsigned long long)row->first, walk->group);
    walk->file = row->file;
    walk->end = row->end;
    if (walk->tell && data_row_has_extent(row))
        walk->fsck->counts.data_bytes += row->extent.blocks * (uint64_t)DATA_BLOCK_BYTES;
    const struct data_fsck_run run = {row->file, walk->group, row->first, row->end};
    if (row->file.volume < DATA_VOLUME_HOLDS) /* else no inode has it */
        walk->fn(walk->context, &run);
}

static may_yield void check_requests(struct fsck *fsck, struct store *store, uint32_t group)
{
    uint8_t end[5];
    struct slice key, value;
    struct disk_data_request row;
    int result;
    struct store_iter *iter = table_iter(store, group, DATA_TABLE_REQUEST, end);
    while ((result = store_iter_next(iter, slice_of(end, sizeof end), &key, &value)) > 0) {
        if (data_request_parse(key, value, &row) < 0)
            fsck_tell(fsck, FSCK_ROW, "group %u, a request's row of %u + %u bytes", group,
                      key.bytes, value.bytes);
    }
    store_iter_free(iter);
    if (result < 0)
        fsck_tell(fsck, FSCK_READ, "requests of group %u: %s", group, error_text(result));
}

/* ---- shared blocks --------------------------------------------------------------------------- */

enum { SHARED_PARTS = 4096 };

/* Each row that refers to a block adds a number that is made from the block's name, and the shared
 * row takes it away as often as it says. So memory is bounded, and all sums are 0 in the end. */
struct shared_sums {
    uint64_t sums[SHARED_PARTS];
    uint64_t some[SHARED_PARTS]; /* one of the records that shared the blocks */
    uint64_t packs[SHARED_PARTS];
};

static void add_uses(struct shared_sums *sums, uint64_t shared, const struct data_row *row,
                     uint64_t times)
{
    const uint32_t part = hash_u64(shared) % SHARED_PARTS;
    sums->some[part] = shared;
    for (uint64_t at = row->first; at < row->end; at++)
        sums->sums[part] += times * hash_u64(hash_u64(shared) + at);
}

/* The same for packs, by how many blocks are in them. */
static void add_packed(struct shared_sums *sums, uint64_t pack, uint64_t blocks)
{
    if (pack != 0)
        sums->packs[hash_u64(pack) % SHARED_PARTS] += blocks * hash_u64(hash_u64(pack));
}

/* Does the other group hold all blocks of the far pack? */
static may_yield void check_far(struct fsck *fsck, const struct data_pack *pack)
{
    const struct disk_data_far *far = &pack->row.far;
    struct store *store = fsck_store(fsck, far->group);
    const struct file_id hold = data_hold_file(pack->group, pack->number);
    const struct data_key from = data_key_make(far->group, hold, far->first);
    const struct data_key end = data_key_end(far->group, hold);
    uint64_t at = far->first;
    struct slice key, value;
    struct data_row row;
    if (!store)
        return; /* told elsewhere */
    struct store_iter *iter = store_iter_new(store);
    store_iter_seek(iter, data_key_slice(&from));
    while (store_iter_next(iter, data_key_slice(&end), &key, &value) == 1 &&
           data_row_parse(key, value, &row) == 0 && row.first <= at)
        at = row.end;
    store_iter_free(iter);
    if (at < far->first + far->blocks)
        fsck_tell(fsck, FSCK_DATA_FAR, "group %u, for pack %llu of group %u", far->group,
                  (unsigned long long)pack->number, pack->group);
}

/* F1 in far.c: are the blocks of a hold in cells of this group? 0, or an error of the store. */
static may_yield int check_held(struct fsck *fsck, struct store *store, uint32_t group,
                                const struct data_row *hold)
{
    const struct file_id shared = data_shared_file(data_row_shared(hold));
    const struct data_key from = data_key_make(group, shared, hold->first);
    const struct data_key end = data_key_end(group, shared);
    struct store_iter *iter = store_iter_new(store);
    struct slice key, value;
    struct data_row row;
    bool in_cells = true;
    int result;
    store_iter_seek(iter, data_key_slice(&from));
    while ((result = store_iter_next(iter, data_key_slice(&end), &key, &value)) == 1 &&
           data_row_parse(key, value, &row) == 0 && row.first < hold->end) {
        const struct data_key number = data_pack_key(group, data_row_pack(&row));
        struct disk_data_pack pack;
        in_cells &= store_get(store, data_key_slice(&number), &pack, sizeof pack) == sizeof pack &&
                    !data_pack_is_far(&pack);
    }
    store_iter_free(iter);
    if (!in_cells)
        fsck_tell(fsck, FSCK_DATA_CHAIN, "group %u, shared by record %llu", group,
                  (unsigned long long)data_row_shared(hold));
    return MIN(result, 0);
}

/* Is there a far pack for each hold? */
static may_yield int check_holds(struct fsck *fsck, struct store *store, uint32_t group)
{
    const struct data_key from =
        data_key_make(group, (struct file_id){.volume = DATA_VOLUME_HOLDS}, 0);
    const struct file_id last = {.ino = UINT64_MAX, .volume = DATA_VOLUME_SHARED - 1};
    const struct data_key end = data_key_end(group, last);
    struct store_iter *iter = store_iter_new(store);
    struct slice key, value;
    int result;
    store_iter_seek(iter, data_key_slice(&from));
    while ((result = store_iter_next(iter, data_key_slice(&end), &key, &value)) == 1) {
        if (!data_key_is(key))
            continue; /* told elsewhere */
        struct data_row row;
        if (data_row_parse(key, value, &row) == 0 && data_row_shared(&row))
            result = check_held(fsck, store, group, &row);
        if (result < 0)
            break;
        const struct file_id hold = data_key_file(key);
        const uint32_t other = hold.volume & ~DATA_VOLUME_HOLDS;
        const struct data_key pack = data_pack_key(other, hold.ino);
        struct store *others = fsck_store(fsck, other);
        struct disk_data_pack far;
        if (others && store_get(others, data_key_slice(&pack), &far, sizeof far) == -ENOENT)
            fsck_tell(fsck, FSCK_DATA_HELD, "group %u, for pack %llu of group %u", group,
                      (unsigned long long)hold.ino, other);
    }
    store_iter_free(iter);
    return result;
}

/* Take away what packs say. */
static may_yield int check_packs(struct fsck *fsck, struct store *store, uint32_t group,
                                 struct shared_sums *sums)
{
    uint8_t end[5];
    struct slice key, value;
    struct data_pack pack = {.group = group};
    int result;
    struct store_iter *iter = table_iter(store, group, DATA_TABLE_PACK, end);
    while ((result = store_iter_next(iter, slice_of(end, sizeof end), &key, &value)) > 0) {
        fsck->counts.packs++;
        if (data_pack_parse(key, value, &pack.number, &pack.row) < 0) {
            fsck_tell(fsck, FSCK_ROW, "group %u, a pack's row of %u + %u bytes", group, key.bytes,
                      value.bytes);
            continue;
        }
        const uint64_t bytes = pack.row.live * (uint64_t)DATA_BLOCK_BYTES;
        add_packed(sums, pack.number, -(uint64_t)pack.row.live);
        fsck->counts.packed_bytes += bytes;
        if (data_pack_is_far(&pack.row) && bytes > 0) {
            fsck->counts.far_bytes += bytes;
            check_far(fsck, &pack);
        }
    }
    store_iter_free(iter);
    for (uint32_t i = 0; i < SHARED_PARTS && result >= 0; i++) {
        if (sums->packs[i] != 0) {
            fsck_tell(fsck, FSCK_DATA_PACKED, "group %u", group);
            break;
        }
    }
    return result;
}

static may_yield int add_all_uses(struct fsck *fsck, struct store *store, uint32_t group,
                                  uint8_t table, struct shared_sums *sums)
{
    uint8_t end[5];
    struct slice key, value;
    struct data_row row;
    int result;
    struct store_iter *iter = table_iter(store, group, table, end);
    while ((result = store_iter_next(iter, slice_of(end, sizeof end), &key, &value)) > 0) {
        if (data_row_parse(key, value, &row) < 0) {
            if (table == DATA_TABLE_SHARED) /* of the others it is told elsewhere */
                fsck_tell(fsck, FSCK_ROW, "group %u, a shared data row of %u + %u bytes", group,
                          key.bytes, value.bytes);
        } else if (table == DATA_TABLE_SHARED) {
            if (data_row_has_extent(&row))
                fsck->counts.data_bytes += row.extent.blocks * (uint64_t)DATA_BLOCK_BYTES;
            add_uses(sums, row.file.ino, &row, -(uint64_t)row.born);
            add_packed(sums, data_row_pack(&row), row.extent.blocks);
        } else if (data_row_shared(&row)) {
            add_uses(sums, data_row_shared(&row), &row, 1);
        }
    }
    store_iter_free(iter);
    return result;
}

static may_yield void check_shared(struct fsck *fsck, struct store *store, uint32_t group)
{
    static const uint8_t tables[] = {DATA_TABLE_EXTENT, DATA_TABLE_PAST, DATA_TABLE_SHARED};
    struct shared_sums *sums = mem_zalloc(sizeof *sums);
    int result = 0;
    for (uint32_t i = 0; i < ARRAY_COUNT(tables) && result >= 0; i++)
        result = add_all_uses(fsck, store, group, tables[i], sums);
    for (uint32_t i = 0; i < SHARED_PARTS && result >= 0; i++) {
        if (sums->sums[i] != 0)
            fsck_tell(fsck, FSCK_DATA_SHARED, "group %u, shared by record %llu", group,
                      (unsigned long long)sums->some[i]);
    }
    if (result >= 0)
        result = check_packs(fsck, store, group, sums);
    if (result >= 0)
        result = check_holds(fsck, store, group);
    if (result < 0)
        fsck_tell(fsck, FSCK_READ, "shared data of group %u: %s", group, error_text(result));
    mem_free(sums);
}

/* What only snapshots see. */
static may_yield void check_past(struct fsck *fsck, struct store *store, uint32_t group)
{
    uint8_t end[5];
    struct slice key, value;
    struct data_row row;
    int result;
    struct store_iter *iter = table_iter(store, group, DATA_TABLE_PAST, end);
    while ((result = store_iter_next(iter, slice_of(end, sizeof end), &key, &value)) > 0) {
        if (data_row_parse(key, value, &row) == 0 && row.born < row.ended && row.extent.block != 0)
            fsck->counts.past_bytes +=
                data_row_shared(&row) ? 0 : row.extent.blocks * (uint64_t)DATA_BLOCK_BYTES;
        else
            fsck_tell(fsck, FSCK_ROW, "group %u, a snapshot's data row of %u + %u bytes", group,
                      key.bytes, value.bytes);
    }
    store_iter_free(iter);
    if (result < 0)
        fsck_tell(fsck, FSCK_READ, "snapshots of group %u: %s", group, error_text(result));
}

void data_fsck_runs(struct fsck *fsck, uint32_t group, bool tell, data_fsck_fn fn, void *context)
{
    struct walk walk = {.fsck = fsck, .tell = tell, .group = group, .fn = fn, .context = context};
    struct store *store = fsck_store(fsck, group);
    uint8_t end[5];
    struct slice key, value;
    int result;
    if (!store)
        return;
    struct store_iter *iter = table_iter(store, group, DATA_TABLE_EXTENT, end);
    while ((result = store_iter_next(iter, slice_of(end, sizeof end), &key, &value)) > 0) {
        struct data_row row;
        if (data_row_parse(key, value, &row) == 0)
            check_run(&walk, &row);
        else if (tell)
            fsck_tell(fsck, FSCK_ROW, "group %u, a data row of %u + %u bytes", group, key.bytes,
                      value.bytes);
    }
    store_iter_free(iter);
    if (result < 0 && tell)
        fsck_tell(fsck, FSCK_READ, "data rows of group %u: %s", group, error_text(result));
    if (tell)
        check_requests(fsck, store, group);
    if (tell)
        check_past(fsck, store, group);
    if (tell)
        check_shared(fsck, store, group);
}

/* ---- one store ------------------------------------------------------------------------------- */

/* Whose data it is, for people. */
static void name_owner(struct slice key, struct file_id file, char text[80])
{
    const struct cell_id cell = cell_of_file(file);
    if (data_key_group(key) == DATA_GROUP_CELLS)
        (void)snprintf(text, 80, "cell %u of pack %llu of group %u", cell.cell,
                       (unsigned long long)cell.pack, cell.group);
    else
        (void)snprintf(text, 80, "group %u, inode %llx", data_key_group(key),
                       (unsigned long long)file.ino);
}

static may_yield void check_data(struct fsck *fsck, struct store *store, uint32_t node,
                                 struct slice key, const struct data_row *row, uint8_t *data)
{
    int result = store_extent_read(store, row->extent, 0, row->extent.blocks, data);
    uint32_t bad = result < 0 ? row->extent.blocks : data_row_bad_blocks(row, data);
    char owner[80];
    if (bad == 0)
        return;
    name_owner(key, row->file, owner);
    fsck_tell(fsck, FSCK_DATA_DAMAGED,
              "target %u, %s, its blocks %llu to %llu: %u bad, at block %llu of the disk", node,
              owner, (unsigned long long)row->first, (unsigned long long)row->end - 1, bad,
              (unsigned long long)row->extent.block);
}

/* Blocks of all data rows of a group's table; those of groups of metadata have other values. */
static may_yield int add_table(struct fsck *fsck, struct store *store, uint32_t node,
                               uint32_t group, uint8_t table, uint64_t *blocks)
{
    uint8_t end[5];
    struct slice key, value;
    int result;
    struct store_iter *iter = table_iter(store, group, table, end);
    struct buf *buf = buf_new(DATA_EXTENT_BLOCKS_MAX * DATA_BLOCK_BYTES);
    while ((result = store_iter_next(iter, slice_of(end, sizeof end), &key, &value)) > 0) {
        struct data_row row;
        if (data_row_parse(key, value, &row) < 0 || !data_row_has_extent(&row))
            continue; /* told by data_fsck_runs if it matters; or it has no blocks of its own */
        *blocks += row.extent.blocks;
        uint8_t copy[DATA_VALUE_BYTES_MAX];
        if (fsck->read_data && row.extent.block != 0) {
            memcpy(copy, row.crcs, row.extent.blocks * sizeof(uint32_t));
            row.crcs = copy;
            check_data(fsck, store, node, key, &row, buf->data);
        }
    }
    buf_put(buf);
    store_iter_free(iter);
    return result;
}

void data_fsck_store(struct fsck *fsck, struct store *store, uint32_t node)
{
    static const uint8_t owners[] = {DATA_TABLE_EXTENT, DATA_TABLE_PAST, DATA_TABLE_SHARED};
    struct store_space space;
    uint64_t blocks = 0;
    int result = 0;
    for (uint32_t i = 0; i < fsck->view->header->group_count && result == 0; i++) {
        const struct map_group *group = &fsck->view->groups[i];
        for (uint32_t t = 0; t < ARRAY_COUNT(owners) && group->kind == MAP_GROUP_DATA; t++) {
            if (result == 0)
                result = add_table(fsck, store, node, group->id, owners[t], &blocks);
        }
    }
    if (result == 0)
        result = add_table(fsck, store, node, DATA_GROUP_CELLS, DATA_TABLE_EXTENT, &blocks);
    store_space(store, &space);
    if (result < 0)
        fsck_tell(fsck, FSCK_READ, "data rows on target %u: %s", node, error_text(result));
    else if (blocks * DATA_BLOCK_BYTES != space.data_bytes)
        fsck_tell(fsck, FSCK_SPACE, "target %u: %llu blocks in use, %llu in rows", node,
                  (unsigned long long)(space.data_bytes / DATA_BLOCK_BYTES),
                  (unsigned long long)blocks);
}

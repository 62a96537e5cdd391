/* SPDX-License-Identifier: MIT */
/* Metadata that only snapshots see.
 *
 * Problem. As in data/past.c: a snapshot shows a volume as it was, costs nothing when it is taken,
 * and little later.
 *
 * Way. The same as there. A row says which snapshot was the volume's newest one when it was
 * written: born. Before a row changes, or goes, that the newest snapshot sees, the old one is
 * written to the table PAST, under the number of that snapshot: ended. The unit is a name, or an
 * inode with all that belongs to it: its bytes and its extended attributes. So the inode's row
 * alone has to say when it was born, since all those changes change it, too.
 *
 *     INODE 7 (born 0), snapshot 4, chmod:  PAST: INODE 7 .. 4     INODE 7 (born 4)
 *                                                 INLINE 7 .. 4    INLINE 7, the same bytes
 *
 * Invariants.
 * V1. What is kept is in the log before the change, in a record of its own: a change has room for
 *     its own rows only. Once is enough, because the row is young then.
 * V2. Snapshot s sees the present row if it was born before s. Else it sees the first version that
 *     ended with s or later, if that one was born before s. Else there was none.
 * V3. Who reads looks at the present row first, and then at those that have ended. So a version is
 *     found though it moves meanwhile.
 * V4. Numbers count in a volume. A directory in which another volume begins is of that one, and has
 *     versions from before. So keys in PAST begin with the volume.
 * V5. A row is not born before the newest snapshot. Else the next change would keep it under the
 *     same key as the version that it replaces. A void snapshot may begin while the old row is
 *     read, so `born` is chosen after that.
 *
 * Not here. Which snapshots there are, and how one is taken: snapshot.c. */
#include "meta/past.h"

#include <stdlib.h>
#include <sys/stat.h>

#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "format/disk_store.h"

enum { KEEP_BYTES = 24 << 10, SWEEP_ROWS = 256, SWEEP_BYTES = 4 << 10 };
enum { LIST_ROWS = 4 * PAST_NAMES }; /* present names that one page looks at */
/* The last inode of a record may bring the names of all its extended attributes. */
static_assert(SWEEP_BYTES + 1024 +
                      META_XATTR_ROWS_MAX * (sizeof(struct disk_change) + META_KEY_MAX) <=
                  GROUP_PAYLOAD_MAX,
              "a record has room for them");

/* The first version that has ended with the snapshot or later: into value, exactly bytes. Returns
 * the last snapshot that sees it; 0: there is none. */
static may_yield int ended_get(struct meta_group *mg, struct slice live, struct snapshot_id last,
                               void *value, uint32_t bytes, uint64_t *seen_seq)
{
    struct snapshot_id found;
    struct group_iter *iter = group_iter_new(mg->group);
    struct meta_key from, end;
    struct slice key, row;
    uint8_t table;
    key_past(&from, live, last);
    last.number = UINT32_MAX;
    key_past(&end, live, last);
    group_iter_seek(iter, key_slice(&from));
    int result = group_iter_next(iter, key_slice(&end), &key, &row, seen_seq);
    if (result == 1 && (!key_past_parts(key, &table, &found) || row.bytes != bytes))
        result = -ERR_CORRUPT_DISK;
    if (result == 1) {
        memcpy(value, row.data, bytes);
        result = (int)found.number;
    }
    group_iter_free(iter);
    return result;
}

/* ---- keeping --------------------------------------------------------------------------------- */

struct keep {
    struct meta_group *mg;
    struct store_batch batch;
};

static may_yield int append_kept(struct keep *keep)
{
    struct meta_group *mg = keep->mg;
    const struct group_append append = {.kind = GROUP_RECORD_BATCH,
                                        .payload = slice_of(keep->batch.bytes, keep->batch.used)};
    uint64_t seq;
    int result = 0;
    if (keep->batch.count == 0)
        return 0;
    do {
        if (result == -ERR_BUSY)
            result = group_wait_room(mg->group);
        if (result >= 0)
            result = mg->dead ? -ERR_NOT_PRIMARY : group_append(mg->group, &append, &seq);
    } while (result == -ERR_BUSY);
    store_batch_reset(&keep->batch);
    return result;
}

static void past_empty_dir(struct disk_inode *row)
{
    row->entries = 0;
    row->split = (struct dir_split){0};
    row->xattr_rows = 0;
    row->nlink = 2;
    row->flags &= ~(uint32_t)(ATTR_ACL | ATTR_ACL_NEW | ATTR_CAPABLE | ATTR_LABELS | ATTR_SPLIT);
}

static may_yield int keep_row(struct keep *keep, struct slice live, struct slice value,
                              struct snapshot_id last)
{
    struct meta_key key;
    key_past(&key, live, last);
    store_batch_put(&keep->batch, key_slice(&key), value);
    return keep->batch.used < KEEP_BYTES ? 0 : append_kept(keep);
}

static may_yield int keep_xattrs(struct keep *keep, uint64_t ino, struct snapshot_id last)
{
    struct group_iter *iter = group_iter_new(keep->mg->group);
    struct meta_key from, end;
    struct slice key, value;
    uint64_t seen_seq = 0;
    int result;
    key_of_ino(&from, keep->mg->id, META_TABLE_XATTR, ino);
    key_of_ino(&end, keep->mg->id, META_TABLE_XATTR, ino + 1);
    group_iter_seek(iter, key_slice(&from));
    while ((result = group_iter_next(iter, key_slice(&end), &key, &value, &seen_seq)) > 0) {
        result = keep_row(keep, key, value, last);
        if (result < 0)
            break;
    }
    group_iter_free(iter);
    return result;
}

/* In the volume around it, a directory in which a volume begins is an empty one. It counts the
 * snapshots of its own volume only, so of each snapshot around it the first state is kept that
 * comes after that (V4). It may have been kept under a later snapshot, which has gone since. */
static may_yield int keep_border(struct keep *keep, struct slice live, const struct disk_inode *row)
{
    struct meta_group *mg = keep->mg;
    const struct map_view *view = map_client_view(mg->service->map);
    const struct map_volume *volume = map_view_volume_at(view, key_ino(live));
    struct disk_inode known, empty = *row;
    uint64_t seen_seq = 0;
    if (!volume || volume->id == 0 || row->volume != volume->id)
        return 0;
    const struct snapshot_id last = {volume->parent,
                                     snapshots_newest(&mg->snapshots, volume->parent)};
    if (last.number == 0)
        return 0;
    const int ended = ended_get(mg, live, last, &known, sizeof known, &seen_seq);
    if (ended != 0 && !(ended > (int)last.number && PLANT(META_BORDER_HIDES)))
        return MIN(ended, 0);
    past_empty_dir(&empty);
    empty.born = 0;
    return keep_row(keep, live, slice_of(&empty, sizeof empty), last);
}

/* The row last: with it, the version is whole. */
static may_yield int keep_inode(struct keep *keep, struct slice live)
{
    struct meta_group *mg = keep->mg;
    uint8_t bytes[META_INLINE_MAX];
    struct disk_inode row;
    struct meta_key key;
    uint64_t seen_seq = 0;
    int result = group_get(mg->group, live, &row, sizeof row, &seen_seq);
    if (result != sizeof row)
        return result == -ENOENT ? 0 : result < 0 ? result : -ERR_CORRUPT_DISK;
    const struct snapshot_id last = {row.volume, snapshots_newest(&mg->snapshots, row.volume)};
    result = S_ISDIR(row.mode) && row.nlink > 0 ? keep_border(keep, live, &row) : 0;
    if (result < 0 || row.born >= last.number || row.nlink == 0 || PLANT(META_PAST_LOST))
        return result; /* no snapshot has a name of it */
    if (((row.flags & ATTR_INLINE) || S_ISLNK(row.mode)) && row.size > 0) {
        key_of_ino(&key, mg->id, META_TABLE_INLINE, key_ino(live));
        result = group_get(mg->group, key_slice(&key), bytes, sizeof bytes, &seen_seq);
        if (result >= 0)
            result = keep_row(keep, key_slice(&key), slice_of(bytes, (size_t)result), last);
    }
    if (result == 0 && row.xattr_rows > 0)
        result = keep_xattrs(keep, key_ino(live), last);
    if (result >= 0)
        result = keep_row(keep, live, slice_of(&row, sizeof row), last);
    key_changed(&key, mg->id, last, key_ino(live));
    store_batch_put(&keep->batch, key_slice(&key), (struct slice){0});
    return result;
}

/* The row of a directory that the batch makes, as group_get. If the batch removes the directory
 * again, any row will do: it leaves no names. */
static int get_made(const struct store_batch *batch, struct slice wanted, struct disk_inode *row)
{
    struct slice key, value;
    uint32_t cursor = 0;
    while (store_batch_next(slice_of(batch->bytes, batch->used), &cursor, &key, &value) > 0) {
        if (!slice_equal(key, wanted))
            continue;
        *row = (struct disk_inode){0};
        if (value.data)
            memcpy(row, value.data, sizeof *row);
        return sizeof *row;
    }
    return -ENOENT;
}

/* The newest snapshot of a directory's volume. */
static may_yield int newest_of_dir(struct meta_group *mg, const struct store_batch *batch,
                                   uint64_t dir, struct snapshot_id *ret_id)
{
    struct disk_inode row;
    struct meta_key key;
    uint64_t seen_seq = 0;
    key_of_ino(&key, mg->id, META_TABLE_INODE, dir);
    int result = group_get(mg->group, key_slice(&key), &row, sizeof row, &seen_seq);
    if (result == -ENOENT)
        result = get_made(batch, key_slice(&key), &row);
    if (result != sizeof row)
        return result < 0 && result != -ENOENT ? result : -ERR_CORRUPT_DISK;
    *ret_id = (struct snapshot_id){row.volume, snapshots_newest(&mg->snapshots, row.volume)};
    return 0;
}

static may_yield int keep_name(struct keep *keep, struct slice live, struct snapshot_id last)
{
    struct disk_dentry row;
    uint64_t seen_seq = 0;
    int result = group_get(keep->mg->group, live, &row, sizeof row, &seen_seq);
    if (result != sizeof row)
        return result == -ENOENT ? 0 : result < 0 ? result : -ERR_CORRUPT_DISK;
    if (row.born >= last.number || PLANT(META_PAST_LOST))
        return 0;
    return keep_row(keep, live, slice_of(&row, sizeof row), last);
}

/* The batch's own bytes, of which value is a part. */
static uint8_t *bytes_in(const struct store_batch *batch, struct slice value)
{
    return batch->bytes + ((const uint8_t *)value.data - batch->bytes);
}

static may_yield int keep_change(struct keep *keep, struct store_batch *batch, struct slice key,
                                 struct slice value)
{
    struct meta_group *mg = keep->mg;
    struct snapshot_id last;
    int result;
    if (key_table(key) == META_TABLE_INODE) {
        struct disk_inode row = {0};
        if (value.data)
            memcpy(&row, value.data, sizeof row);
        if (row.flags & DISK_INODE_QUIET)
            return 0; /* no snapshot shows it (Z3 of below.c) */
        const uint32_t early = PLANT(META_BORN_EARLY) ? snapshots_newest(&mg->snapshots, 0) : 0;
        result = row.flags & DISK_INODE_NEW ? 0 : keep_inode(keep, key);
        row.born = early ? early : snapshots_newest(&mg->snapshots, row.volume); /* V5 */
        if (value.data)
            memcpy(bytes_in(batch, value), &row, sizeof row);
        return result;
    }
    if (key_table(key) != META_TABLE_DENTRY)
        return 0;
    result = newest_of_dir(mg, batch, key_ino(key), &last);
    if (result < 0 || last.number == 0)
        return result;
    if (value.data) {
        struct disk_dentry row;
        memcpy(&row, value.data, sizeof row);
        row.born = last.number;
        memcpy(bytes_in(batch, value), &row, sizeof row);
    }
    return keep_name(keep, key, last);
}

int past_keep(struct meta_group *mg, struct store_batch *batch)
{
    struct keep keep = {.mg = mg};
    struct slice key, value;
    uint32_t cursor = 0;
    int result = 0;
    if (mg->snapshots.count == 0)
        return 0;
    const uint32_t gone = mg->snapshots.gone_next;
    store_batch_init(&keep.batch);
    while (result == 0 &&
           store_batch_next(slice_of(batch->bytes, batch->used), &cursor, &key, &value) > 0)
        result = keep_change(&keep, batch, key, value);
    if (result == 0)
        result = append_kept(&keep);
    if (gone != mg->snapshots.gone_next && !mg->dead)
        past_sweep(mg); /* the sweep for that snapshot may have passed these rows */
    store_batch_fini(&keep.batch);
    return result;
}

int past_known(struct meta_group *mg, struct slice key, struct slice value)
{
    (void)value;
    if (key.bytes != META_KEY_PREFIX + 8 || key_snapshot_id(key).number == 0)
        return -ERR_CORRUPT_DISK;
    snapshots_add(&mg->snapshots, key_snapshot_id(key));
    return 0;
}

/* ---- reading --------------------------------------------------------------------------------- */

static struct snapshot_id asked(const struct meta_op *op)
{
    return (struct snapshot_id){op->req->volume, op->req->snapshot};
}

bool past_has_gone(const struct meta_op *op)
{
    const struct snapshot_id id = asked(op);
    return id.number != 0 && id.number != META_SNAPSHOTS && op->past.ino != 0 &&
           !snapshots_have(&op->mg->snapshots, id);
}

static may_yield int live_get(struct meta_op *op, struct slice key, void *value, uint32_t capacity)
{
    int result = meta_lock_wait(op->mg, key, false, op->deadline_ns); /* T6 */
    return result < 0 ? result : group_get(op->mg->group, key, value, capacity, &op->seen_seq);
}

int past_inode(struct meta_op *op, uint64_t ino, struct disk_inode *ret_row)
{
    const struct snapshot_id id = asked(op);
    struct disk_inode row = {0};
    struct meta_key key;
    if (!snapshots_have(&op->mg->snapshots, id))
        return -ESTALE;
    key_of_ino(&key, op->mg->id, META_TABLE_INODE, ino);
    int result = live_get(op, key_slice(&key), &row, sizeof row);
    bool present = result >= 0;
    if (result != sizeof row && result != -ENOENT)
        return result < 0 ? result : -ERR_CORRUPT_DISK;
    op->past = (struct op_past){.ino = ino, .alike = present && row.volume == id.volume};
    if (op->past.alike && row.born < id.number) {
        *ret_row = row;
        return 0;
    }
    result = ended_get(op->mg, key_slice(&key), asked(op), ret_row, sizeof *ret_row,
                       &op->seen_seq); /* V3 */
    if (result > 0 && ret_row->born < id.number) {
        op->past.ended = (uint32_t)result;
        return 0;
    }
    if (result < 0 || !present || op->past.alike || !S_ISDIR(row.mode) || inode_is_shard(&row))
        return result < 0 ? result : -ESTALE;
    op->past.foreign = true; /* V4 */
    *ret_row = row;
    past_empty_dir(ret_row);
    return 0;
}

/* See to it that op->past tells of the inode. */
static may_yield int look_at(struct meta_op *op, uint64_t ino)
{
    struct disk_inode row;
    return op->past.ino == ino ? 0 : past_inode(op, ino, &row);
}

static may_yield int get_name(struct meta_op *op, struct slice key, struct disk_dentry *ret_row)
{
    int result = look_at(op, key_ino(key));
    if (result < 0 || op->past.foreign)
        return result < 0 ? result : -ENOENT;
    if (op->past.alike) {
        result = live_get(op, key, ret_row, sizeof *ret_row);
        if (result < 0 && result != -ENOENT)
            return result;
        if (result >= 0 && ret_row->born < op->req->snapshot)
            return result;
    }
    result = ended_get(op->mg, key, asked(op), ret_row, sizeof *ret_row, &op->seen_seq);
    if (result < 0)
        return result;
    return result > 0 && ret_row->born < op->req->snapshot ? (int)sizeof *ret_row : -ENOENT;
}

/* A part of the present version counts if that is still what the snapshot sees. */
static may_yield int get_part(struct meta_op *op, struct slice key, void *value, uint32_t capacity)
{
    uint64_t ino = key_ino(key);
    struct disk_inode row;
    int result = look_at(op, ino);
    if (result < 0 || op->past.foreign)
        return result < 0 ? result : -ENOENT;
    if (op->past.ended == 0) {
        int bytes = live_get(op, key, value, capacity);
        result = past_inode(op, ino, &row);
        if (result < 0 || op->past.ended == 0)
            return result < 0 ? result : bytes;
    }
    struct meta_key past;
    key_past(&past, key, (struct snapshot_id){op->req->volume, op->past.ended});
    return group_get(op->mg->group, key_slice(&past), value, capacity, &op->seen_seq);
}

int past_get(struct meta_op *op, struct slice key, void *value, uint32_t capacity)
{
    if (key_table(key) != META_TABLE_DENTRY)
        return get_part(op, key, value, capacity);
    assert(capacity >= sizeof(struct disk_dentry));
    return get_name(op, key, value);
}

/* ---- lists ----------------------------------------------------------------------------------- */

int past_each_xattr(struct meta_op *op, uint64_t ino, past_row_fn fn, void *context)
{
    const struct snapshot_id last = {op->req->volume, op->past.ended};
    const bool is_past = last.number != 0;
    struct group_iter *iter = group_iter_new(op->mg->group);
    struct meta_key from, end, first, behind;
    struct slice key, value;
    int result;
    key_of_ino(&from, op->mg->id, META_TABLE_XATTR, ino);
    key_of_ino(&end, op->mg->id, META_TABLE_XATTR, ino + 1);
    key_past(&first, key_slice(&from), last);
    key_past(&behind, key_slice(&from), (struct snapshot_id){last.volume, last.number + 1});
    group_iter_seek(iter, key_slice(is_past ? &first : &from));
    while ((result = group_iter_next(iter, key_slice(is_past ? &behind : &end), &key, &value,
                                     &op->seen_seq)) > 0) {
        struct meta_key live = from;
        if (is_past) {
            uint32_t bytes = key.bytes - first.bytes;
            memcpy(live.data + live.bytes, (const uint8_t *)key.data + first.bytes, bytes);
            live.bytes += bytes;
            key = key_slice(&live);
        }
        result = fn(context, key, value);
        if (result < 0)
            break;
    }
    group_iter_free(iter);
    return result;
}

static int tell_xattr(void *context, struct slice live, struct slice value)
{
    (void)value;
    return op_tell_xattr(context, live);
}

int past_list_xattrs(struct meta_op *op, uint64_t ino)
{
    struct disk_inode row;
    int result = past_inode(op, ino, &row);
    uint32_t ended;
    do {
        if (result < 0 || row.xattr_rows == 0 || op->past.foreign)
            return result;
        ended = op->past.ended;
        op->tail.bytes = 0;
        result = past_each_xattr(op, ino, tell_xattr, op);
        if (result == 0)
            result = past_inode(op, ino, &row);
    } while (result == 0 && op->past.ended != ended);
    return result;
}

static int by_place(const void *a, const void *b)
{
    const struct past_name *left = a, *right = b;
    if (left->hash != right->hash)
        return left->hash < right->hash ? -1 : 1;
    return slice_compare(slice_of(left->name, left->bytes), slice_of(right->name, right->bytes));
}

static int add_name(struct past_names *names, struct slice live, const struct disk_dentry *row)
{
    struct past_name *to = &names->rows[names->count];
    struct slice name;
    assert(names->count < ARRAY_COUNT(names->rows));
    if (!key_dentry_parts(live, &to->hash, &name))
        return -ERR_CORRUPT_DISK;
    to->row = *row;
    to->bytes = (uint32_t)name.bytes;
    memcpy(to->name, name.data, name.bytes);
    names->count++;
    return 0;
}

/* Present names that the snapshot sees, too. *end: from this hash on, some may be missing. */
static may_yield int list_present(struct meta_op *op, uint64_t dir, uint64_t from,
                                  struct past_names *names, uint64_t *end)
{
    struct group_iter *iter = group_iter_new(op->mg->group);
    struct meta_key first, behind;
    struct slice key, value;
    struct disk_dentry row;
    struct slice name;
    uint64_t hash;
    uint32_t rows = 0;
    int result = 0;
    key_dentry_from(&first, op->mg->id, dir, from);
    key_dentry_from(&behind, op->mg->id, dir, UINT64_MAX);
    group_iter_seek(iter, key_slice(&first));
    while (names->count < PAST_NAMES &&
           (result = group_iter_next(iter, key_slice(&behind), &key, &value, &op->seen_seq)) > 0) {
        if (value.bytes != sizeof row || !key_dentry_parts(key, &hash, &name)) {
            result = -ERR_CORRUPT_DISK;
            break;
        }
        if (++rows > LIST_ROWS && hash > from) { /* else each page would read all newer names */
            *end = hash;
            break;
        }
        memcpy(&row, value.data, sizeof row);
        result = row.born < op->req->snapshot ? add_name(names, key, &row) : 0;
        if (result < 0)
            break;
    }
    if (names->count == PAST_NAMES)
        *end = names->rows[PAST_NAMES - 1].hash;
    group_iter_free(iter);
    return MIN(result, 0);
}

/* A key in PAST as that of the present name. */
static void live_of(struct slice past, struct meta_key *ret_key)
{
    const uint32_t head = META_KEY_PREFIX + 5;
    assert(past.bytes > head + 4);
    ret_key->bytes = past.bytes - META_PAST_MORE;
    memcpy(ret_key->data, past.data, 4);
    ret_key->data[4] = META_TABLE_DENTRY;
    memcpy(ret_key->data + META_KEY_PREFIX, (const uint8_t *)past.data + head,
           ret_key->bytes - META_KEY_PREFIX);
}

/* Names that have ended since, before *end. Of each, the first version that has ended with the
 * snapshot or later counts. */
static may_yield int list_ended(struct meta_op *op, uint64_t dir, uint64_t from,
                                struct past_names *names, uint64_t *end)
{
    const struct snapshot_id none = {op->req->volume, 0};
    struct group_iter *iter = group_iter_new(op->mg->group);
    struct meta_key first, behind, live, judged = {0};
    const uint32_t before = names->count;
    struct slice key, value;
    struct disk_dentry row;
    int result = 0;
    key_dentry_from(&live, op->mg->id, dir, from);
    key_past(&first, key_slice(&live), none);
    key_dentry_from(&live, op->mg->id, dir, *end);
    key_past(&behind, key_slice(&live), none);
    first.bytes -= 4; /* the number */
    behind.bytes -= 4;
    group_iter_seek(iter, key_slice(&first));
    while (names->count < before + PAST_NAMES &&
           (result = group_iter_next(iter, key_slice(&behind), &key, &value, &op->seen_seq)) > 0) {
        struct snapshot_id last;
        uint8_t table;
        if (!key_past_parts(key, &table, &last) || value.bytes != sizeof row) {
            result = -ERR_CORRUPT_DISK;
            break;
        }
        live_of(key, &live);
        if (last.number < op->req->snapshot || slice_equal(key_slice(&live), key_slice(&judged)))
            continue;
        judged = live;
        memcpy(&row, value.data, sizeof row);
        result = row.born < op->req->snapshot ? add_name(names, key_slice(&live), &row) : 0;
        if (result < 0)
            break;
    }
    if (names->count == before + PAST_NAMES)
        *end = names->rows[names->count - 1].hash;
    group_iter_free(iter);
    return MIN(result, 0);
}

/* As past_list_names, but there may be no name before `next`. */
static may_yield int list_some(struct meta_op *op, uint64_t dir, uint64_t from,
                               struct past_names *ret_names)
{
    uint64_t end = UINT64_MAX;
    int result = look_at(op, dir);
    ret_names->count = 0;
    ret_names->next = end;
    if (result < 0 || op->past.foreign)
        return result;
    if (op->past.alike)
        result = list_present(op, dir, from, ret_names, &end);
    if (result == 0)
        result = list_ended(op, dir, from, ret_names, &end); /* V3 */
    if (result < 0)
        return result;
    qsort(ret_names->rows, ret_names->count, sizeof ret_names->rows[0], by_place);
    uint32_t kept = 0; /* not the last hash: there may be more names that have it */
    for (uint32_t i = 0; i < ret_names->count && ret_names->rows[i].hash < end; i++) {
        if (kept == 0 || by_place(&ret_names->rows[kept - 1], &ret_names->rows[i]) != 0)
            ret_names->rows[kept++] = ret_names->rows[i];
    }
    ret_names->count = kept;
    ret_names->next = end;
    return 0;
}

int past_list_names(struct meta_op *op, uint64_t dir, uint64_t from, struct past_names *ret_names)
{
    int result;
    while ((result = list_some(op, dir, from, ret_names)) == 0 && ret_names->count == 0 &&
           ret_names->next != UINT64_MAX && ret_names->next > from) {
        from = ret_names->next;
        fiber_yield();
    }
    return result;
}

/* ---- what no snapshot sees ------------------------------------------------------------------- */

/* Queue the deletion of an inode's version, with all that belongs to it. */
static may_yield int drop_inode(struct meta_group *mg, struct slice past, struct snapshot_id last,
                                struct store_batch *batch)
{
    uint64_t ino = be64_load((const uint8_t *)past.data + META_KEY_PREFIX + 5), seen_seq = 0;
    struct group_iter *iter = group_iter_new(mg->group);
    struct meta_key live, key_of_part, behind;
    struct slice key, value;
    int result;
    store_batch_del(batch, past);
    key_of_ino(&live, mg->id, META_TABLE_INLINE, ino);
    key_past(&key_of_part, key_slice(&live), last);
    store_batch_del(batch, key_slice(&key_of_part));
    key_of_ino(&live, mg->id, META_TABLE_XATTR, ino);
    key_past(&key_of_part, key_slice(&live), last);
    last.number++;
    key_past(&behind, key_slice(&live), last);
    group_iter_seek(iter, key_slice(&key_of_part));
    while ((result = group_iter_next(iter, key_slice(&behind), &key, &value, &seen_seq)) > 0)
        store_batch_del(batch, key);
    group_iter_free(iter);
    return result;
}

/* One row of PAST or CHANGED: queue its deletion if nobody sees it. */
static may_yield int judge_row(struct meta_group *mg, struct slice key, struct slice value,
                               struct store_batch *batch)
{
    struct snapshot_id last;
    uint64_t ino;
    uint8_t table;
    uint32_t born;
    if (key_table(key) == META_TABLE_CHANGED) {
        key_changed_parts(key, &last, &ino);
        if (!snapshots_see(&mg->snapshots, last.volume, 0, last.number))
            store_batch_del(batch, key); /* there is no older one */
        return 0;
    }
    if (!key_past_parts(key, &table, &last))
        return 0; /* fsck tells */
    if (table == META_TABLE_INODE && value.bytes == sizeof(struct disk_inode))
        memcpy(&born, (const uint8_t *)value.data + offsetof(struct disk_inode, born), sizeof born);
    else if (table == META_TABLE_DENTRY && value.bytes == sizeof(struct disk_dentry))
        memcpy(&born, (const uint8_t *)value.data + offsetof(struct disk_dentry, born),
               sizeof born);
    else
        born = 0; /* it goes with its inode, unless a failover has left it without one */
    if (snapshots_see(&mg->snapshots, last.volume, born, last.number))
        return 0;
    if (table == META_TABLE_INODE)
        return drop_inode(mg, key, last, batch);
    store_batch_del(batch, key);
    return 0;
}

/* One record's worth of deletions from *from on, which moves behind them. 1: there may be more. */
static may_yield int sweep_some(struct meta_group *mg, struct meta_key *from)
{
    struct group_iter *iter = group_iter_new(mg->group);
    struct store_batch batch;
    struct meta_key end;
    struct slice key, value;
    uint64_t seen_seq = 0, seq;
    int result = 0;
    key_table_only(&end, mg->id, META_TABLE_CHANGED + 1);
    store_batch_init(&batch);
    group_iter_seek(iter, key_slice(from));
    while (batch.count < SWEEP_ROWS && batch.used < SWEEP_BYTES &&
           (result = group_iter_next(iter, key_slice(&end), &key, &value, &seen_seq)) > 0) {
        from->bytes = key.bytes;
        memcpy(from->data, key.data, key.bytes);
        result = judge_row(mg, key_slice(from), value, &batch);
        if (result < 0)
            break;
    }
    bool more = batch.count >= SWEEP_ROWS || batch.used >= SWEEP_BYTES;
    if (result >= 0 && batch.count > 0)
        result = meta_append(mg, &batch, &seq);
    store_batch_fini(&batch);
    group_iter_free(iter);
    return result < 0 ? result : more;
}

static may_yield void sweep_fiber(void *arg)
{
    struct meta_group *mg = arg;
    int result = 0;
    while (mg->sweeps_again && !mg->dead && result >= 0) {
        struct meta_key from;
        key_table_only(&from, mg->id, META_TABLE_PAST);
        mg->sweeps_again = false;
        while (!mg->dead && (result = sweep_some(mg, &from)) > 0)
            fiber_yield();
    }
    if (result < 0) /* the next primary begins anew */
        log_debug("meta-sweep", "group=%u error=%s", mg->id, error_name(result));
    mg->sweeping_past = false;
    meta_group_put(mg);
}

void past_sweep(struct meta_group *mg)
{
    mg->sweeps_again = true;
    if (mg->sweeping_past)
        return;
    mg->sweeping_past = true;
    fiber_spawn("meta-sweep", sweep_fiber, meta_group_get(mg));
}

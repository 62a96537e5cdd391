/* SPDX-License-Identifier: MIT */
/* CHANGED: what has changed between two snapshots of a volume.
 *
 * Before an inode changes for the first time after a snapshot, a row of CHANGED says so (past.c).
 * So these rows name all inodes that were there with one snapshot and are different with a later
 * one, and the answer costs as much as has changed. What was made since is found by its name: the
 * directory has changed. */
#include <sys/stat.h>

#include "format/wire_snapshot.h"
#include "meta/past.h"

enum { CHANGED_PAGE = 512 };

static bool are_there(const struct meta_op *op, struct snapshot_id older, struct snapshot_id newer)
{
    return snapshots_have(&op->mg->snapshots, older) &&
           (newer.number == 0 || snapshots_have(&op->mg->snapshots, newer));
}

/* The inode as of a snapshot; 0: now. 1, or 0: it had no name there. */
static may_yield int row_as_of(struct meta_op *op, uint64_t ino, uint32_t snapshot,
                               struct disk_inode *ret_row)
{
    const struct wire_meta_req *asked = op->req;
    struct wire_meta_req req = *asked;
    struct meta_key key;
    int result;
    req.snapshot = snapshot;
    op->req = &req;
    *ret_row = (struct disk_inode){0};
    if (snapshot != 0) {
        result = past_inode(op, ino, ret_row);
    } else {
        key_of_ino(&key, op->mg->id, META_TABLE_INODE, ino);
        result = op_get(op, key_slice(&key), ret_row, sizeof *ret_row);
        if (result >= 0 && result != sizeof *ret_row)
            result = -ERR_CORRUPT_DISK;
    }
    op->req = asked;
    if (result == -ESTALE || result == -ENOENT)
        return 0;
    return result < 0 ? result : ret_row->nlink > 0;
}

/* Who writes to a file changes its mtime, and who sets that time changes `modified`. The times of a
 * directory change with the names in it. */
static uint32_t compare(const struct disk_inode *a, const struct disk_inode *b)
{
    const bool is_dir = S_ISDIR(a->mode);
    if (a->mode != b->mode || a->uid != b->uid || a->gid != b->gid ||
        ((a->flags ^ b->flags) & ATTR_FIXED) ||
        (!is_dir && (a->size != b->size || a->mtime.ns != b->mtime.ns)))
        return CHANGED_ITSELF;
    if (!is_dir && a->ctime.ns == b->ctime.ns)
        return 0;
    return (a->xattr_rows > 0 || b->xattr_rows > 0 ? CHANGED_XATTRS : 0) |
           (S_ISREG(a->mode) && a->size > 0 && a->modified != b->modified ? CHANGED_BYTES : 0);
}

static may_yield int tell(struct meta_op *op, uint64_t ino, uint32_t last)
{
    struct disk_inode older, newer;
    struct wire_changed changed = {.ino = ino, .last = last};
    int was = row_as_of(op, ino, op->req->snapshot, &older);
    int is = was < 0 ? was : row_as_of(op, ino, (uint32_t)op->req->size, &newer);
    if (is < 0)
        return is;
    if (!(was && is) && map_view_of_ino(map_client_view(op->service->map), ino)->id != op->mg->id)
        return 0; /* a shard that came or went: shard 0 has changed, too */
    changed.flags = (was ? CHANGED_WAS : 0) | (is ? CHANGED_IS : 0);
    if (was && is)
        changed.flags |= compare(&older, &newer);
    changed.mode = is ? newer.mode : older.mode;
    changed.parent = is ? newer.parent : older.parent;
    memcpy(peer_bytes_add(&op->tail, sizeof changed), &changed, sizeof changed);
    return 0;
}

may_yield int op_changed(struct meta_op *op)
{
    const struct wire_meta_req *req = op->req;
    const struct snapshot_id older = {req->volume, req->snapshot};
    const struct snapshot_id newer = {req->volume, (uint32_t)req->size};
    struct snapshot_id last;
    struct meta_key from, end;
    struct slice key, value;
    uint64_t ino;
    uint32_t count = 0;
    int result;
    if (op_check_volume(op, req->volume) < 0)
        return -EACCES;
    if (older.number == 0 || req->size > UINT32_MAX - 1 || req->offset > UINT32_MAX - 1)
        return -EINVAL;
    if (!are_there(op, older, newer))
        return -ESTALE;
    last = (struct snapshot_id){req->volume, MAX(older.number, (uint32_t)req->offset)};
    key_changed(&from, op->mg->id, last, req->offset ? req->ino2 + 1 : 0);
    last.number = newer.number ? newer.number : UINT32_MAX;
    key_changed(&end, op->mg->id, last, 0);
    struct group_iter *iter = group_iter_new(op->mg->group);
    group_iter_seek(iter, key_slice(&from));
    while ((result = group_iter_next(iter, key_slice(&end), &key, &value, &op->seen_seq)) > 0) {
        if (count++ == CHANGED_PAGE)
            break;
        key_changed_parts(key, &last, &ino);
        result = tell(op, ino, last.number);
        if (result < 0)
            break;
    }
    op->rep.eof = result == 0;
    group_iter_free(iter);
    return are_there(op, older, newer) ? MIN(result, 0) : -ESTALE; /* else rows may have gone */
}

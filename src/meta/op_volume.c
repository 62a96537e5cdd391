/* SPDX-License-Identifier: MIT */
/* VOLUME: where volumes begin and end.
 *
 * Problem. Servers of data know files by (volume, inode) and see no paths. So every inode has to
 * say in which volume it is, at any moment.
 *
 * Way. What is made in a directory is of the directory's volume, for ever. No name leads from one
 * volume to an inode of another, but for the directories of the volumes themselves. So programs get
 * EXDEV where they link or move across a border, as between two disks, and copy instead.
 *
 *     volume create:   map: volume 7 has directory d  ->  d, which is empty, is of volume 7
 *     volume rm:       d is of its parent's volume    ->  map: volume 7 has no directory
 *
 * Invariants.
 * Y1. A directory changes its volume only while it is empty. Only the directory of a volume is of
 *     another one than its parent.
 * Y2. The directory of a volume moves only within the volume of its parent, and is not removed. So
 *     the parents of volumes in the map stay true.
 * Y3. The end of a volume is on media before the map forgets its directory. Else a cold start would
 *     leave a directory that begins no volume, and cannot be removed. Its beginning is on media
 *     before the answer. Else new files would be of the parent, whatever the map says.
 * Y4. The directory is on media before the map names it (client_add_volume). A volume without one
 *     cannot be removed, and a clone would keep its snapshot for ever.
 *
 * Crash cases. Between the two steps, the map names a volume for a directory that has none. Both
 * commands can be repeated, and each leads on from there.
 *
 * Not here. Files without a name (O_TMPFILE) that were made in the empty directory stay what they
 * are, and cannot be linked there. */
#include <sys/stat.h>

#include "base/plant.h"
#include "meta/clone.h"
#include "meta/op.h"
#include "meta/snapshot.h"
#include "meta/take.h"

int op_check_border(const struct txn_inode *dir, const struct txn_inode *inode)
{
    return dir->row.volume == inode->row.volume ? 0 : -EXDEV;
}

int op_check_project(const struct txn_inode *dir, const struct txn_inode *inode)
{
    if (dir->row.volume != inode->row.volume)
        return 0; /* it begins a volume, which counts by itself */
    return dir->row.project == 0 || dir->row.project == inode->row.project ? 0 : -EXDEV;
}

int op_check_begins(const struct txn_inode *dir, const struct txn_inode *inode)
{
    return dir->row.volume == inode->row.volume ? 0 : -EBUSY;
}

/* The settings of the volume have changed in the map. */
static may_yield int tell_site(struct meta_op *op, struct meta_txn *txn)
{
    struct txn_inode *dir;
    if (map_client_view(op->service->map)->header->version < op->req->change)
        return -ERR_STALE_MAP;
    int result = txn_inode(txn, op->req->ino, &dir);
    if (result < 0)
        return result;
    dir->marks |= FEED_BIT(FEED_BORDER);
    dir->dirty = true;
    op_reply_attr(op, dir->ino, &dir->row);
    return S_ISDIR(dir->row.mode) ? 0 : -ENOTDIR;
}

may_yield int op_volume(struct meta_op *op, struct meta_txn *txn)
{
    const struct map_view *view = map_client_view(op->service->map);
    const struct map_volume *found = map_view_volume_at(view, op->req->ino);
    /* A copy, since a newer map may come while this waits for locks. */
    const struct map_volume volume = found ? *found : (struct map_volume){0};
    struct txn_inode *dir, *parent;
    if (op->req->mode == 2)
        return tell_site(op, txn);
    if (op->req->ino == CFS_ROOT_INO)
        return -EINVAL;
    if (op->req->mode == 1 && !found)
        return -ERR_STALE_MAP; /* ours, or the caller is wrong */
    uint32_t wanted = volume.id;
    const struct snapshot_id origin = {volume.origin, volume.origin_snapshot};
    const bool clones = op->req->mode == 1 && origin.number != 0 && !PLANT(META_CLONE_UNCONFIRMED);
    int result = clones ? snapshot_confirm(op->service, origin) : 0; /* K8 of clone.c */
    if (result == 0)
        result = txn_inode(txn, op->req->ino, &dir);
    if (result == 0 && !S_ISDIR(dir->row.mode))
        result = -ENOTDIR;
    if (result == 0 && dir->row.nlink == 0)
        result = -ENOENT;
    if (result == 0)
        result = txn_shard(txn, dir->row.parent, 0, &parent);
    if (result < 0)
        return result;
    if (op->req->mode == 0)
        wanted = parent->row.volume;
    result = op_check_fixed(&dir->row, 0);
    if (result == 0)
        result = op_check_fixed(&parent->row, 0);
    if (result < 0)
        return result;
    if (dir->row.volume != wanted) {
        if (dir->row.entries > 0)
            return -ENOTEMPTY;    /* Y1 */
        result = take_begin(txn); /* behind the one that is being taken */
        if (result < 0)
            return result;
        if (snapshots_newest(&op->mg->snapshots, dir->row.volume) > 0 && op->req->mode == 0)
            return -EBUSY; /* nobody could find them */
        if (op->req->mode == 1)
            result = clone_begin(txn, dir, &volume);
        if (result < 0)
            return result;
        dir->row.volume = wanted;
        txn->unlimited = op->req->mode == 0; /* the parent's limits do not keep a volume */
        /* Numbers count in a volume (V4 of past.c). past_keep sets born only while the group
         * knows a snapshot. */
        if (!PLANT(META_BORN_ELSEWHERE))
            dir->row.born = 0;
        dir->marks |= FEED_BIT(FEED_BORDER);
        op_touch(op, dir);
    }
    op->flushes = true; /* Y3 */
    op_reply_attr(op, dir->ino, &dir->row);
    return 0;
}

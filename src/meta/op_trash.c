/* SPDX-License-Identifier: MIT */
/* TRASH, RESTORE: what was removed, for its owner or root (theory in trash.c). */
#include <sys/stat.h>

#include "meta/ancestor.h"
#include "meta/op.h"
#include "meta/participant.h"
#include "meta/trash.h"

enum { LIST_BYTES = 32 << 10, LIST_ROWS = 4096 }; /* of one answer; others' files count, too */

static bool may_have(const struct meta_op *op, const struct disk_inode *row)
{
    return op->cred.uid == 0 || op->cred.uid == row->uid;
}

/* Is what the row names still there? It was the last name, or one of several. */
static may_yield int is_there(struct meta_op *op, const struct trash_id *id,
                              const struct disk_inode *row)
{
    const struct trash_id last = {row->volume, row->trashed, id->ino, 0};
    uint8_t value[META_TRASH_MAX];
    struct meta_key key;
    if (id->link == 0)
        return row->nlink == 0 && row->trashed == id->second;
    if (row->nlink > 0)
        return 1;
    key_trash(&key, op->mg->id, &last);
    int result = op_get(op, key_slice(&key), value, sizeof value);
    return result == -ENOENT ? 0 : result < 0 ? result : 1;
}

/* Add a row of TRASH to the answer, if it is the caller's. -EACCES: it is not, -ENOENT: it has been
 * restored or deleted since. */
static may_yield int add_entry(struct meta_op *op, const struct trash_id *id, struct slice value)
{
    uint8_t bytes[META_TRASH_MAX + 8] = {0}; /* the value may be an iterator's */
    struct disk_trash trash;
    struct disk_inode row;
    struct meta_key key;
    if (value.bytes <= sizeof trash || value.bytes > META_TRASH_MAX)
        return -ERR_CORRUPT_DISK;
    memcpy(bytes, value.data, value.bytes);
    memcpy(&trash, bytes, sizeof trash);
    key_of_ino(&key, op->mg->id, META_TABLE_INODE, id->ino);
    int result = op_get(op, key_slice(&key), &row, sizeof row);
    if (result != sizeof row)
        return result < 0 ? result : -ERR_CORRUPT_DISK;
    result = is_there(op, id, &row);
    if (result <= 0)
        return result < 0 ? result : -ENOENT;
    if (op_check_volume(op, row.volume) < 0 || !may_have(op, &row))
        return -EACCES;
    result = ancestors_check_trashed(op, trash.dir);
    if (result < 0)
        return result;
    const struct wire_trashed head = {
        .ino = id->ino,
        .dir = trash.dir,
        .size = S_ISDIR(row.mode) ? 0 : row.size,
        .since = trash.since,
        .mode = row.mode,
        .uid = map_rights_id_out(&op->rights, MAP_ID_USER, row.uid),
        .by = map_rights_id_out(&op->rights, MAP_ID_USER, trash.uid),
        .name_bytes = (uint32_t)(value.bytes - sizeof trash),
        .link = id->link,
    };
    uint32_t name_room = (uint32_t)round_up(head.name_bytes, 8);
    memcpy(peer_bytes_add(&op->tail, sizeof head), &head, sizeof head);
    memcpy(peer_bytes_add(&op->tail, name_room), bytes + sizeof trash, name_room);
    return 0;
}

static may_yield int look_up(struct meta_op *op)
{
    uint8_t value[META_TRASH_MAX];
    struct disk_inode row;
    struct meta_key key;
    key_of_ino(&key, op->mg->id, META_TABLE_INODE, op->req->ino);
    int result = op_get(op, key_slice(&key), &row, sizeof row);
    if (result != sizeof row)
        return result < 0 ? result : -ERR_CORRUPT_DISK;
    const struct trash_id id = {row.volume, row.trashed, op->req->ino, 0};
    key_trash(&key, op->mg->id, &id);
    result = op_get(op, key_slice(&key), value, sizeof value);
    return result < 0 ? result : add_entry(op, &id, slice_of(value, (size_t)result));
}

may_yield int op_trash(struct meta_op *op)
{
    const struct wire_meta_req *req = op->req;
    const struct trash_id from = {(uint32_t)(req->offset >> 32), (uint32_t)req->offset, req->ino2,
                                  req->size};
    struct meta_key key_from, end;
    struct slice key, value;
    if (req->mode == 1)
        return look_up(op);
    /* A removal that was answered may not have reached this group yet. */
    int result = participant_await(op->mg, op->deadline_ns);
    if (result < 0)
        return result;
    struct group_iter *iter = group_iter_new(op->mg->group);
    key_trash(&key_from, op->mg->id, &from);
    key_table_only(&end, op->mg->id, META_TABLE_TRASH + 1);
    group_iter_seek(iter, key_slice(&key_from));
    for (uint32_t rows = 0; rows < LIST_ROWS && op->tail.bytes < LIST_BYTES; rows++) {
        result = group_iter_next(iter, key_slice(&end), &key, &value, &op->seen_seq);
        op->rep.eof = result == 0;
        if (result <= 0)
            break;
        const struct trash_id id = key_trash_id(key);
        const bool sees = map_rights_see(&op->rights, map_client_view(op->service->map), id.volume);
        const struct trash_id next =
            sees ? (struct trash_id){id.volume, id.second, id.ino, id.link + 1}
                 : (struct trash_id){.volume = id.volume + 1};
        op->rep.cookie = (uint64_t)next.volume << 32 | next.second;
        op->rep.open_id = next.ino;
        op->rep.ahead = next.link;
        result = sees ? add_entry(op, &id, value) : 0;
        if (result < 0 && result != -EACCES && result != -ENOENT)
            break;
        result = 0;
    }
    group_iter_free(iter);
    return result;
}

/* Another name for something that has some. */
static int may_link(const struct disk_inode *row)
{
    return row->nlink >= META_LINK_MAX ? -EMLINK : op_check_fixed(row, ATTR_FIXED);
}

may_yield int op_restore(struct meta_op *op, struct meta_txn *txn)
{
    struct txn_dentry *dentry;
    struct txn_inode *dir, *inode;
    int result = op_lock_link(op, txn, &dentry, &dir, &inode);
    if (result == 0 && !may_have(op, &inode->row))
        result = -EPERM;
    const bool is_named = result == 0 && inode->row.nlink > 0;
    if (result == 0 && is_named && op->req->offset != 0)
        result = may_link(&inode->row);
    if (result == 0)
        result = trash_take(txn, inode, op->req->mtime, op->req->offset);
    if (result < 0)
        return result;
    bool is_dir = S_ISDIR(inode->row.mode); /* an empty one, so nothing can be above itself */
    result = op_touch_dir(op, dir, 1, is_dir);
    if (result < 0)
        return result;
    inode_link_in(&inode->row, dir->ino);
    txn_dentry_set(txn, dentry, inode->ino, inode->row.mode);
    op_touch(op, inode);
    op_reply_attr(op, inode->ino, &inode->row);
    return 0;
}

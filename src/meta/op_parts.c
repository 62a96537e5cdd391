/* SPDX-License-Identifier: MIT */
/* What several verbs have in common: directories, new inodes, inline data. */
#include <sys/stat.h>

#include "base/plant.h"
#include "meta/clone.h"
#include "meta/op_file.h"
#include "meta/open.h"
#include "meta/relocate.h"
#include "meta/shard.h"

enum { INLINE_READ_TRIES = 16 };
#define AGE_MAX_NS   (3600 * NS_PER_S) /* of a time that a client reports late */
#define AGE_ERROR_NS (50 * NS_PER_MS)  /* an age is told as it was when the request was sent */

uint64_t op_register_open(struct meta_op *op, uint64_t ino)
{
    uint64_t session = op->req->session;
    const struct meta_opening opening = {
        .session = session,
        .ino = ino,
        .id = op->req->open_id,
        .access = op->req->flags & (META_READS | META_WRITES | META_EXECS | META_BY_PROGRAM |
                                    META_PAGES | META_UNWRITTEN | META_APPENDS),
    };
    if (op->mg->dead)
        return 0; /* the request fails (M4) */
    uint64_t id = meta_open_add(op->mg, &opening);
    if (!rpc_session_connected(op->request)) /* its end came before there was anything to end */
        meta_session_closed(op->service, session);
    return id;
}

int op_lock_dir(struct meta_op *op, struct meta_txn *txn, const struct txn_dentry *dentry,
                struct txn_inode **ret_dir)
{
    struct txn_inode *dir;
    int result = dentry ? shard_lock(op, txn, dentry, &dir) : txn_shard(txn, op->req->ino, 0, &dir);
    op->blind = result < 0; /* it may be of a volume that his key does not see */
    if (result < 0)
        return result;
    if (!S_ISDIR(dir->row.mode))
        return -ENOTDIR;
    if (dir->row.nlink == 0)
        return -ENOENT;
    if (dir->shallow)
        return clone_lacks(txn, dir);
    *ret_dir = dir;
    result = op_check_fixed(&dir->row, ATTR_IMMUTABLE);
    if (result == 0)
        result = op_access(op, dir->ino, &dir->row, CRED_WRITE | CRED_EXEC);
    const int searches = result < 0 ? op_access(op, dir->ino, &dir->row, CRED_EXEC) : 0;
    op->blind = searches < 0;
    return op->blind ? searches : result;
}

int op_lock_name(struct meta_op *op, struct meta_txn *txn, struct txn_dentry **ret_dentry,
                 struct txn_inode **ret_dir)
{
    int result = txn_dentry(txn, op->req->ino, op->name, ret_dentry);
    return result < 0 ? result : op_lock_dir(op, txn, *ret_dentry, ret_dir);
}

int op_lock_link(struct meta_op *op, struct meta_txn *txn, struct txn_dentry **ret_dentry,
                 struct txn_inode **ret_dir, struct txn_inode **ret_inode)
{
    if (op->req->ino2 == 0)
        return -ERR_CORRUPT_WIRE;
    int result = op_lock_name(op, txn, ret_dentry, ret_dir);
    if (result < 0 && !op_is_refusal(op, result))
        return result;
    if ((*ret_dentry)->row.ino != 0)
        return -EEXIST;
    if (result == 0)
        result = txn_inode(txn, op->req->ino2, ret_inode);
    if (result == 0)
        result = op_check_border(*ret_dir, *ret_inode);
    return result < 0 ? result : op_check_project(*ret_dir, *ret_inode);
}

void op_set_mtime(const struct meta_op *op, struct disk_inode *row, struct file_time mtime)
{
    if (op->applies) /* times travel by themselves */
        return;
    row->mtime = mtime;
    row->modified = row->change + 1; /* op_touch follows */
    row->modified_at = op->now;
}

/* The holder of a write lease knows the row's time, and programs may have seen his own. Another
 * writer's request may have waited for a later write. utimes may have set a time to come. */
void op_set_mtime_written(const struct meta_op *op, struct disk_inode *row)
{
    const struct wire_meta_req *req = op->req;
    const bool overtaken =
        row->writer != req->session && req->mtime.ns < row->mtime.ns && row->mtime.ns <= op->now.ns;
    op_set_mtime(op, row, req->mtime.ns == 0 || overtaken ? op->now : req->mtime);
}

void op_set_mtime_late(const struct meta_op *op, struct disk_inode *row)
{
    const struct wire_meta_req *req = op->req;
    struct file_time when = {op->now.ns - MIN(req->age_ns, AGE_MAX_NS)};
    bool knew = req->offset >= row->modified;
    if (!knew && when.ns < row->modified_at.ns + AGE_ERROR_NS && !PLANT(META_LATE_MTIME))
        return;
    op_set_mtime_written(op, row);
    row->modified_at = when;
}

void op_touch_then(struct meta_op *op, struct txn_inode *inode)
{
    uint64_t ctime_ns = MAX(inode->row.ctime.ns, op->req->mtime.ns);
    if (inode->row.mtime.ns == op->now.ns)
        ctime_ns = MAX(ctime_ns, op->now.ns);
    op_touch(op, inode);
    inode->row.ctime.ns = ctime_ns;
}

void op_touch(struct meta_op *op, struct txn_inode *inode)
{
    inode->row.ctime = op->now;
    inode->row.change++;
    inode->dirty = true;
    op->sender.changes = true; /* N3 of map/retain.c */
    op->sender.volume = inode->row.volume;
}

int op_touch_dir(struct meta_op *op, struct txn_inode *dir, int names, int subdirs)
{
    assert(S_ISDIR(dir->row.mode));
    if ((names < 0 && dir->row.entries == 0) || (subdirs < 0 && dir->row.nlink <= 2))
        return -ERR_CORRUPT_DISK;
    dir->row.entries += (uint64_t)(int64_t)names;
    dir->row.nlink += (uint32_t)subdirs;
    if (!op->applies)
        dir->row.mtime = op->now;
    const struct file_time before = dir->row.ctime;
    op_touch(op, dir);
    if (inode_is_split(&dir->row)) /* later than what all shards were given, by whatever clock */
        dir->row.ctime.ns = MAX(dir->row.ctime.ns, before.ns + 1);
    if (dir->group == op->mg->id && (names > 0 || inode_is_split(&dir->row)))
        splitter_changes(op->mg, dir->ino, &dir->row, op->req->session);
    if (dir->ino == op->req->ino && dir->group == op->mg->id) {
        meta_attr(op, dir->ino, &dir->row, &op->rep.dir_attr);
        op->rep.dir_attr_valid = 1;
        if (op_lease(op, dir->ino))
            op->rep.dir_attr.flags |= ATTR_LEASED;
    }
    return 0;
}

int op_make_inode(struct meta_op *op, struct meta_txn *txn, const struct txn_inode *dir,
                  uint32_t mode, struct txn_inode **ret_inode)
{
    uint64_t ino;
    int result = 0;
    if (op->cred.uid == MAP_ID_NONE || op->cred.gid == MAP_ID_NONE)
        return -EOVERFLOW; /* nobody could own it */
    const uint32_t shard =
        inode_is_shard(&dir->row) ? shard_number(&dir->row.shards, dir->row.split.index) : 0;
    const uint32_t slot = ino_slot(shard_ino(dir->ino, shard));
    if (op->made)
        ino = op->made;
    else if (S_ISDIR(mode))
        ino = meta_ino_guess_dir(txn->mg, slot, dir->row.nlink == 2);
    else
        result = meta_ino_new(txn->mg, slot, &ino);
    struct txn_inode *inode;
    if (result == 0)
        result = txn_inode_new(txn, ino, &inode);
    if (result == -EEXIST)
        return -ERR_TXN_ABORTED; /* the guess was taken; run again with another */
    if (result < 0)
        return result;
    inode->row = (struct disk_inode){
        .change = 1,
        .rights = op->now,
        .modified = 1,
        .modified_at = op->now,
        .atime = op->now,
        .mtime = op->now,
        .ctime = op->now,
        .btime = op->now,
        .atime_set = 1,
        .parent = dir->ino,
        .volume = dir->row.volume,
        .project = dir->row.project,
        .place = relocate_new(op->service, dir->row.volume),
        .life = meta_life(op->service, ino),
        .nlink = S_ISDIR(mode) ? 2 : 1,
        .flags = S_ISREG(mode) ? ATTR_INLINE : 0,
    };
    cred_inherit(&op->cred, &dir->row, mode, &inode->row);
    inode->dirty = true;
    *ret_inode = inode;
    return op_inherit_acl(op, txn, dir, inode);
}

int op_reply_inline(struct meta_op *op, uint64_t ino, struct disk_inode *row)
{
    struct meta_key key;
    key_of_ino(&key, op->mg->id, META_TABLE_INLINE, ino);
    for (uint32_t i = 0; i < INLINE_READ_TRIES; i++) {
        bool is_link = S_ISLNK(row->mode);
        if (!is_link && !(row->flags & ATTR_INLINE))
            return -ERR_NOT_INLINE;
        op->tail.bytes = 0;
        if (row->size == 0)
            return 0;
        void *room = peer_bytes_add(&op->tail, META_INLINE_MAX);
        int bytes = op_get(op, key_slice(&key), room, META_INLINE_MAX);
        op->tail.bytes = bytes > 0 ? (uint32_t)bytes : 0;
        if (bytes < 0 && bytes != -ENOENT)
            return bytes == -ERANGE ? -ERR_CORRUPT_DISK : bytes;
        if (bytes >= 0 && (uint64_t)bytes == row->size)
            return 0;
        int result = op_inode(op, ino, row); /* it changed between the two reads */
        if (result < 0)
            return result;
    }
    return -ERR_CORRUPT_DISK;
}

int op_inline_load(struct meta_txn *txn, const struct txn_inode *inode, uint8_t *data)
{
    assert(inode->row.flags & ATTR_INLINE);
    memset(data, 0, META_INLINE_MAX);
    if (inode->row.size == 0)
        return 0;
    struct meta_key key;
    key_of_ino(&key, inode->group, META_TABLE_INLINE, inode->ino);
    int bytes = txn_get(txn, key_slice(&key), data, META_INLINE_MAX);
    if (bytes == -ENOENT || bytes == -ERANGE)
        return -ERR_CORRUPT_DISK;
    if (bytes < 0)
        return bytes;
    return (uint64_t)bytes == inode->row.size ? 0 : -ERR_CORRUPT_DISK;
}

void op_inline_store(struct meta_txn *txn, const struct txn_inode *inode, const uint8_t *data,
                     uint32_t bytes)
{
    struct meta_key key;
    assert(bytes <= META_INLINE_MAX);
    key_of_ino(&key, inode->group, META_TABLE_INLINE, inode->ino);
    if (bytes > 0)
        txn_put(txn, key_slice(&key), slice_of(data, bytes));
    else
        txn_del(txn, key_slice(&key));
}

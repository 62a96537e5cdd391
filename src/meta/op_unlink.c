/* SPDX-License-Identifier: MIT */
/* LINK, UNLINK, RMDIR: names of inodes that exist. */
#include <sys/stat.h>

#include "meta/ancestor.h"
#include "meta/op.h"
#include "meta/orphan.h"
#include "meta/trash.h"

#include "base/plant.h"

may_yield int op_link(struct meta_op *op, struct meta_txn *txn)
{
    struct txn_dentry *dentry;
    struct txn_inode *dir, *inode;
    int result = op_lock_link(op, txn, &dentry, &dir, &inode);
    if (result == 0)
        result = op_check_fixed(&inode->row, ATTR_FIXED);
    if (result < 0)
        return result;
    if (S_ISDIR(inode->row.mode))
        return -EPERM;
    bool nameless = inode->row.flags & DISK_INODE_NAMELESS;
    if (inode->row.nlink == 0 && !nameless)
        return -ENOENT;
    if (inode->row.nlink >= META_LINK_MAX)
        return -EMLINK;
    result = op_touch_dir(op, dir, 1, 0);
    if (result < 0)
        return result;
    if (nameless)
        orphan_name(txn, inode);
    txn_dentry_set(txn, dentry, inode->ino, inode->row.mode);
    inode_link_in(&inode->row, dir->ino);
    op_touch(op, inode);
    op_reply_attr(op, inode->ino, &inode->row);
    return 0;
}

/* A name that may be taken away: of a directory, or of anything else. */
struct victim {
    struct txn_dentry *dentry;
    struct txn_inode *dir;
    struct txn_inode *inode;
};

static may_yield int find_victim(struct meta_op *op, struct meta_txn *txn, bool directory,
                                 struct victim *ret_victim)
{
    struct victim victim;
    int result = op_lock_name(op, txn, &victim.dentry, &victim.dir);
    if (result < 0 && !op_is_refusal(op, result))
        return result;
    if (victim.dentry->row.ino == 0)
        return -ENOENT;
    if (result == 0 && S_ISDIR(victim.dentry->row.mode) != directory)
        result = directory ? -ENOTDIR : -EISDIR;
    if (result == 0)
        result = txn_inode(txn, victim.dentry->row.ino, &victim.inode);
    if (result == 0)
        result = cred_delete(&op->cred, &victim.dir->row, &victim.inode->row);
    if (result == 0)
        *ret_victim = victim;
    return result;
}

may_yield int op_unlink(struct meta_op *op, struct meta_txn *txn)
{
    struct victim victim;
    int result = find_victim(op, txn, false, &victim);
    if (result < 0)
        return result;
    struct txn_inode *inode = victim.inode;
    if (inode->row.nlink == 0)
        return -ERR_CORRUPT_DISK;
    result = op_touch_dir(op, victim.dir, PLANT(META_UNLINK_UNCOUNTED) ? 0 : -1, 0);
    if (result < 0)
        return result;
    txn_dentry_remove(txn, victim.dentry);
    inode->row.nlink--;
    op_touch(op, inode);
    trash_add(op, txn, inode, victim.dentry);
    op_reply_remains(op, inode);
    return 0;
}

may_yield int op_rmdir(struct meta_op *op, struct meta_txn *txn)
{
    struct victim victim;
    int result = find_victim(op, txn, true, &victim);
    if (result == 0)
        result = op_check_victim(op, victim.dentry);
    if (result < 0)
        return result;
    struct txn_inode *inode = victim.inode;
    if (inode->row.entries > 0 && !PLANT(META_RMDIR_FULL))
        return -ENOTEMPTY;
    result = op_check_begins(victim.dir, inode);
    if (result < 0)
        return result;
    result = op_touch_dir(op, victim.dir, -1, -1);
    if (result < 0)
        return result;
    txn_dentry_remove(txn, victim.dentry);
    op_touch(op, inode);
    trash_add(op, txn, inode, victim.dentry);
    op_reply_remains(op, inode);
    return 0;
}

/* SPDX-License-Identifier: MIT */
/* CREATE, MKNOD, SYMLINK, MKDIR: a new inode and its name. TMPFILE: an inode without one. */
#include <sys/stat.h>

#include "base/plant.h"
#include "meta/clone.h"
#include "meta/op_file.h"
#include "meta/orphan.h"
#include "meta/quota.h"
#include "meta/writer.h"

/* Name, inode and directory; the name must be free. */
static may_yield int add_new(struct meta_op *op, struct meta_txn *txn, uint32_t mode,
                             struct txn_inode **ret_inode)
{
    struct txn_dentry *dentry;
    struct txn_inode *dir, *inode;
    int result = op_lock_name(op, txn, &dentry, &dir);
    if (result < 0 && !op_is_refusal(op, result))
        return result;
    if (dentry->row.ino != 0)
        return -EEXIST;
    if (result == 0)
        result = op_make_inode(op, txn, dir, mode, &inode);
    if (result == 0)
        result = op_set_label(op, txn, inode);
    if (result < 0)
        return result;
    txn_dentry_set(txn, dentry, inode->ino, mode);
    *ret_inode = inode;
    return op_touch_dir(op, dir, 1, S_ISDIR(mode) ? 1 : 0);
}

/* CREATE of a name that is there: open it. The caller's kernel has checked permissions of the
 * directory only. */
static may_yield int open_existing(struct meta_op *op, struct meta_txn *txn,
                                   const struct txn_dentry *dentry, struct txn_inode **ret_inode)
{
    struct txn_inode *dir, *inode;
    int result = op->cred.checked ? 0 : op_lock_dir(op, txn, dentry, &dir);
    if (result < 0 && !op_is_refusal(op, result)) /* he need not write there, but search */
        return result;
    if (op->req->flags & META_CREATE_EXCL)
        return -EEXIST;
    if (S_ISDIR(dentry->row.mode))
        return -EISDIR;
    uint32_t group;
    result = meta_group_of_ino(op->service, dentry->row.ino, &group);
    if (result < 0)
        return result;
    /* Let the caller look the name up if the inode is of another group, if it is no regular file,
     * or if other clients have to be asked, which takes an OPEN without locks. */
    if (group != op->mg->id || !S_ISREG(dentry->row.mode))
        return -ESTALE;
    result = txn_inode(txn, dentry->row.ino, &inode);
    if (result == 0 && inode->shallow)
        result = clone_lacks(txn, inode);
    if (result == 0 &&
        (writer_is_other(&inode->row, op->req->session) || op_may_be_busy(op, inode->ino)))
        result = -ESTALE;
    if (result == 0 && !PLANT(META_CREATE_UNCHECKED))
        result = op_check_open(op, inode->ino, &inode->row, 0);
    if (result < 0)
        return result;
    op_reply_attr(op, inode->ino, &inode->row);
    *ret_inode = inode;
    return 0;
}

may_yield int op_create(struct meta_op *op, struct meta_txn *txn)
{
    struct txn_dentry *dentry;
    struct txn_inode *inode;
    uint32_t mode = S_IFREG | (op->req->mode & 07777);
    int result = txn_dentry(txn, op->req->ino, op->name, &dentry);
    if (result < 0)
        return result;
    if (dentry->row.ino != 0) {
        result = open_existing(op, txn, dentry, &inode);
    } else {
        result = add_new(op, txn, mode, &inode);
        if (result == 0)
            result = writer_grant(op, txn, inode);
        if (result == 0)
            quota_let_write(op, inode);
        if (result == 0)
            op_reply_attr(op, inode->ino, &inode->row);
    }
    if (result == 0 && (op->req->flags & META_OPEN))
        op_reply_open(op, &inode->row, op_register_open(op, inode->ino));
    return result;
}

may_yield int op_tmpfile(struct meta_op *op, struct meta_txn *txn)
{
    struct txn_inode *dir, *inode;
    if (!(op->req->flags & META_OPEN))
        return -ERR_CORRUPT_WIRE; /* nobody could ever reach it */
    int result = op_lock_dir(op, txn, NULL, &dir);
    if (result == -ENOENT)
        return -EPERM; /* so ext4 says of a removed directory */
    if (result == 0)
        result = op_make_inode(op, txn, dir, S_IFREG | (op->req->mode & 07777), &inode);
    if (result == 0)
        result = op_set_label(op, txn, inode);
    if (result < 0)
        return result;
    inode->row.flags |= DISK_INODE_NAMELESS;
    orphan_make(txn, inode);
    op_reply_attr(op, inode->ino, &inode->row);
    op_reply_open(op, &inode->row, op_register_open(op, inode->ino));
    return 0;
}

may_yield int op_mknod(struct meta_op *op, struct meta_txn *txn)
{
    uint32_t type = op->req->mode & S_IFMT;
    struct txn_inode *inode;
    if (type == 0)
        type = S_IFREG;
    if (type != S_IFREG && type != S_IFIFO && type != S_IFSOCK && type != S_IFCHR &&
        type != S_IFBLK)
        return -EINVAL;
    bool device = type == S_IFCHR || type == S_IFBLK;
    if (device && !op->cred.checked && op->cred.uid != 0)
        return -EPERM;
    int result = add_new(op, txn, type | (op->req->mode & 07777), &inode);
    if (result < 0)
        return result;
    inode->row.rdev = device ? op->req->rdev : 0;
    op_reply_attr(op, inode->ino, &inode->row);
    return 0;
}

may_yield int op_symlink(struct meta_op *op, struct meta_txn *txn)
{
    struct txn_inode *inode;
    if (op->value.bytes == 0)
        return -ENOENT;
    if (op->value.bytes > META_SYMLINK_MAX)
        return -ENAMETOOLONG;
    if (memchr(op->value.data, 0, op->value.bytes))
        return -EINVAL;
    int result = add_new(op, txn, S_IFLNK | 0777, &inode);
    if (result < 0)
        return result;
    inode->row.size = op->value.bytes;
    op_inline_store(txn, inode, op->value.data, op->value.bytes);
    op_reply_attr(op, inode->ino, &inode->row);
    return 0;
}

may_yield int op_mkdir(struct meta_op *op, struct meta_txn *txn)
{
    struct txn_inode *inode;
    int result = add_new(op, txn, S_IFDIR | (op->req->mode & 07777), &inode);
    if (result == 0)
        op_reply_attr(op, inode->ino, &inode->row);
    return result;
}

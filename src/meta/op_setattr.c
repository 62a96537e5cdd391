/* SPDX-License-Identifier: MIT */
#include <sys/stat.h>

#include "format/set_id.h"
#include "meta/op.h"
#include "meta/writer.h"

enum {
    SET_OWNER = META_SET_UID | META_SET_GID,
    SET_TIMES = META_SET_ATIME | META_SET_MTIME,
    SET_TIMES_NOW = META_SET_ATIME_NOW | META_SET_MTIME_NOW,
};

/* The bit that a caller outside the inode's group can neither set nor keep. 0: he is inside. */
static uint32_t lost_by_outsider(const struct meta_op *op, const struct disk_inode *row)
{
    const bool is_doubted = op->cred.as_owner && (op->req->valid & META_SET_MODE);
    const bool keeps = (op->cred.checked && !is_doubted) || op->cred.uid == 0 ||
                       cred_in_group(&op->cred, row->gid);
    return keeps ? 0 : S_ISGID;
}

/* owns: he did before the request. It may have given the inode away. */
static int set_mode(struct meta_op *op, struct disk_inode *row, bool owns)
{
    if (!owns)
        return -EPERM;
    if (op->req->flags & META_DISARMS)
        row->mode = wire_mode_disarmed(row->mode, op->req->mode);
    else
        row->mode = (row->mode & S_IFMT) | (op->req->mode & 07777 & ~lost_by_outsider(op, row));
    return 0;
}

/* Who may give a file away, and to which group. */
static int check_owner(const struct meta_op *op, const struct disk_inode *row)
{
    const struct wire_meta_req *req = op->req;
    if (!cred_owns(&op->cred, row))
        return -EPERM;
    if (op->cred.checked || op->cred.uid == 0)
        return 0;
    if ((req->valid & META_SET_UID) && op->new_uid != row->uid)
        return -EPERM;
    if ((req->valid & META_SET_GID) && op->new_gid != row->gid &&
        !cred_in_group(&op->cred, op->new_gid))
        return -EPERM;
    return 0;
}

static int set_owner(struct meta_op *op, struct disk_inode *row)
{
    const struct wire_meta_req *req = op->req;
    bool sets_uid = req->valid & META_SET_UID, sets_gid = req->valid & META_SET_GID;
    if ((sets_uid && op->new_uid == MAP_ID_NONE) || (sets_gid && op->new_gid == MAP_ID_NONE))
        return -EOVERFLOW;
    int result = check_owner(op, row);
    if (result < 0)
        return result;
    if (!S_ISDIR(row->mode) && !(req->valid & META_SET_MODE))
        row->mode = wire_mode_unprivileged(row->mode) & ~lost_by_outsider(op, row);
    if (sets_uid)
        row->uid = op->new_uid;
    if (sets_gid)
        row->gid = op->new_gid;
    return 0;
}

static may_yield int set_times(struct meta_op *op, struct disk_inode *row, bool owns)
{
    const struct wire_meta_req *req = op->req;
    if (!owns) {
        if (req->valid & SET_TIMES)
            return -EPERM;
        int result = op_access(op, op->req->ino, row, CRED_WRITE);
        if (result < 0)
            return result;
    }
    if (req->valid & META_SET_ATIME)
        row->atime = req->atime;
    if (req->valid & META_SET_ATIME_NOW)
        row->atime = op->now;
    if (req->valid & (META_SET_ATIME | META_SET_ATIME_NOW))
        row->atime_set = row->change + 1; /* op_touch follows */
    if (req->valid & META_SET_MTIME)
        op_set_mtime(op, row, req->mtime);
    if (req->valid & META_SET_MTIME_NOW)
        op_set_mtime(op, row, op->now);
    return 0;
}

may_yield int op_setattr(struct meta_op *op, struct meta_txn *txn)
{
    uint32_t valid = op->req->valid;
    struct txn_inode *inode;
    if (valid & ~(uint32_t)(META_SET_MODE | SET_OWNER | SET_TIMES | SET_TIMES_NOW))
        return -ERR_CORRUPT_WIRE;
    /* The holder of a write lease may not have sent its times yet. And he must hear of set-id bits,
     * because his next write takes them away (P4 in client/posix.c). */
    const bool arms = (valid & META_SET_MODE) && !(op->req->flags & META_DISARMS) &&
                      (op->req->mode & (S_ISUID | S_ISGID));
    int result = arms || (valid & (SET_TIMES | SET_TIMES_NOW))
                     ? writer_lock(op, txn, &inode)
                     : txn_inode(txn, op->req->ino, &inode);
    if (result < 0)
        return result;
    struct disk_inode row = inode->row;
    const bool owns = cred_owns(&op->cred, &row);
    result = op_check_fixed(&row, valid == SET_TIMES_NOW ? ATTR_IMMUTABLE : ATTR_FIXED);
    if (result < 0)
        return result;
    if (valid & SET_OWNER)
        result = set_owner(op, &row);
    txn->unlimited = (valid & SET_OWNER) && op->cred.uid == 0; /* as in XFS */
    if (result == 0 && (valid & META_SET_MODE))
        result = set_mode(op, &row, owns);
    if (result == 0 && (valid & (SET_TIMES | SET_TIMES_NOW)))
        result = set_times(op, &row, owns);
    if (result < 0)
        return result;
    if (row.mode != inode->row.mode || row.uid != inode->row.uid || row.gid != inode->row.gid)
        row.rights = op->now;
    inode->row = row;
    inode->sets_times |= (valid & (SET_TIMES | SET_TIMES_NOW)) != 0;
    if (valid & META_SET_MODE)
        result = op_acl_mode(op, txn, inode);
    /* A kernel has done that for its caller. */
    if (result == 0 && (valid & SET_OWNER) && !op->cred.checked && !S_ISDIR(row.mode) &&
        (row.flags & ATTR_CAPABLE))
        result = op_drop_capability(op, txn, inode);
    if (result < 0)
        return result;
    op_touch(op, inode);
    op_reply_attr(op, inode->ino, &inode->row);
    return 0;
}

/* SPDX-License-Identifier: MIT */
/* GROW: a file's new size, once its bytes are in the objects; where these are; and write leases
 * (writer.c). */
#include "meta/op_file.h"
#include "meta/quota.h"
#include "meta/stray.h"
#include "meta/writer.h"

/* The row says how far, before there is anything. */
static may_yield int expect_room(struct meta_op *op, struct meta_txn *txn, struct txn_inode *inode)
{
    if (op->req->size > META_FILE_SIZE_MAX)
        return -EFBIG;
    int result = inode->row.flags & ATTR_INLINE ? op_spill(op, txn, inode) : 0;
    if (result < 0)
        return result;
    inode->row.promised = MAX(inode->row.promised, op->req->size);
    inode->row.flags |= ATTR_SPARSE;
    return 0;
}

/* The file gets its bytes from another one, and can share its blocks only where these are. It is
 * empty, so nobody looks for bytes in the old place. Nor does anybody put some there from now on:
 * whoever has the write lease gives it back first, the caller, too. What was given up before, and
 * comes late, is deleted with the file (data/route.c). */
static int spread(struct meta_op *op, struct meta_txn *txn, struct txn_inode *inode)
{
    struct disk_inode *row = &inode->row;
    if (row->size > 0 || row->promised > 0 || row->place.spread != 0 ||
        row->place.copies != row->place.before || op->req->ino2 == 0 || op->req->ino2 == inode->ino)
        return 0; /* then the bytes are copied */
    int result = writer_stop(txn, inode);
    if (result == 0)
        row->place.spread = op->req->ino2;
    return result;
}

static may_yield int grow(struct meta_op *op, struct meta_txn *txn, struct txn_inode *inode)
{
    uint64_t size = op->req->size;
    bool is_inline = inode->row.flags & ATTR_INLINE;
    if (op->req->change && op->req->change < inode->row.truncated)
        return -ERR_TRUNCATED;
    if (strays_refuse(op, inode))
        return -ERR_TRUNCATED;
    if (op->req->flags & META_SPREAD)
        return spread(op, txn, inode);
    if (op->req->flags & META_AHEAD)
        return 0; /* quota_let_write follows */
    if (op->req->flags & META_ROOM)
        return expect_room(op, txn, inode);
    if (op->req->flags & META_MOVE_OUT)
        return is_inline ? op_spill(op, txn, inode) : 0;
    if (op->req->flags & META_STRAYS)
        return strays_cut_failed(op, txn, inode);
    if ((op->req->flags & META_WRITTEN) && is_inline && inode->row.size > 0)
        return -ERR_TRUNCATED; /* it was empty when the caller looked */
    if (op->req->flags & META_HOLES)
        inode->row.flags |= ATTR_SPARSE;
    /* The bytes are in an object also if they are few: a copy may have found its source short. */
    const bool spills = (op->req->flags & META_WRITTEN) && is_inline && size > 0;
    const int result = spills ? op_spill(op, txn, inode) : 0;
    return result == 0 && size > inode->row.size ? op_resize(op, txn, inode, size) : result;
}

/* Y1 and Y3 of stray.c */
static may_yield int before_growth(struct meta_op *op, struct meta_txn *txn,
                                   struct txn_inode *inode)
{
    const uint32_t flags = op->req->flags;
    const bool longer = op->req->size > inode->row.size && !(flags & (META_AHEAD | META_ROOM));
    const bool unwritten = longer && !(flags & META_WRITTEN);
    const bool gap =
        (flags & META_GAP) || (unwritten && op_needs_objects(&inode->row, op->req->size));
    const bool grows = gap || longer || (flags & (META_MOVE_OUT | META_ROOM));
    if (grows && (flags & META_STRAYS))
        return -EINVAL; /* it would begin a cut and end it, in turns, and hold up fences */
    return grows ? strays_before_growth(op, txn, inode, gap) : 0;
}

/* A request that only takes or returns a lease, or announces a gap, changes nothing for users. */
static bool is_plain(const struct wire_meta_req *req)
{
    return (req->size == 0 || (req->flags & META_AHEAD)) && req->mtime.ns == 0 &&
           !(req->flags & (META_MOVE_OUT | META_SPREAD | META_ROOM | META_STRAYS | META_UNSURE)) &&
           (req->flags & (META_WRITER | META_WRITER_ENDS | META_GAP));
}

/* Anybody may give a lease back. Who takes it can keep all others waiting. */
static bool needs_right(const struct wire_meta_req *req)
{
    return !is_plain(req) || (req->flags & (META_WRITER | META_AHEAD | META_GAP));
}

may_yield int op_grow(struct meta_op *op, struct meta_txn *txn)
{
    struct txn_inode *inode;
    int result = writer_lock(op, txn, &inode);
    if (result == 0)
        result = op_check_file(&inode->row);
    if (result == 0 && needs_right(op->req))
        result = op_check_use(op, inode->ino, &inode->row, CAP_WRITES);
    if (result == 0 && !is_plain(op->req))
        result = op_check_fixed(&inode->row, ATTR_IMMUTABLE);
    if (result == 0)
        result = before_growth(op, txn, inode);
    if (result == 0 && (op->req->flags & META_WRITER))
        result = op_clean_objects(op, inode);
    if (result == 0)
        result = grow(op, txn, inode);
    if (result < 0)
        return result;
    if (op->req->flags & META_UNSURE)
        strays_suspect(inode);
    if (op->req->mtime.ns != 0 || (op->req->flags & (META_WRITTEN | META_STRAYS)))
        inode->marks |= FEED_BIT(FEED_DATA);
    if (op->req->mtime.ns != 0 && op->req->age_ns != 0)
        op_set_mtime_late(op, &inode->row);
    else if (op->req->mtime.ns != 0)
        op_set_mtime_written(op, &inode->row);
    if (op->req->mtime.ns != 0)
        op_touch_then(op, inode);
    else if (!is_plain(op->req))
        op_touch(op, inode);
    result = writer_grant(op, txn, inode);
    quota_let_write(op, inode);
    op_reply_attr(op, inode->ino, &inode->row);
    return result;
}

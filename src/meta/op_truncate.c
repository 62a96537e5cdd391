/* SPDX-License-Identifier: MIT */
/* TRUNCATE, INLINE_READ, INLINE_WRITE: the size of files, and the data of small ones.
 *
 * A file starts inline. It moves to objects, for good, when it is to become larger than
 * META_INLINE_MAX: under the inode's lock its bytes are written to object 0, then one record clears
 * the flag and deletes the inline row. If that record never comes, the object is overwritten by the
 * next move: the whole of META_INLINE_MAX is written each time, so nothing old shows. Bytes that
 * were fsynced while the file was inline must survive the death of all nodes, and the client does
 * not know that the data group has them now. So the object is durable before the record is made.
 *
 * A truncation is one record, which has the new size. The bytes behind that are strays from then
 * on, and are cut before the answer (Y5 in stray.c).
 *
 * Limits. The deletion of an inline file asks no group of data. So the block of a move that was
 * given up outlives the file, for a day at most (data/lost.c). */
#include <sys/stat.h>

#include "data/data.h"
#include "meta/clone.h"
#include "meta/feed.h"
#include "meta/op_file.h"
#include "meta/relocate.h"
#include "meta/stray.h"
#include "meta/writer.h"

int op_check_file(const struct disk_inode *row)
{
    if (S_ISDIR(row->mode))
        return -EISDIR;
    return S_ISREG(row->mode) ? 0 : -EINVAL;
}

int op_clean_objects(struct meta_op *op, struct txn_inode *inode)
{
    const struct data_truncation truncation = {
        .size = META_INLINE_MAX,
        .order = meta_data_order(op->mg),
        .change = inode->row.change,
        .durable = true,
    };
    bool clean = !(inode->row.flags & DISK_INODE_FILLED);
    if (clean || !(inode->row.flags & ATTR_INLINE) || inode->row.size > 0)
        return 0;
    inode->row.flags &= ~DISK_INODE_FILLED;
    inode->dirty = true;
    return relocate_truncate(op->service, inode, &truncation);
}

int op_spill(struct meta_op *op, struct meta_txn *txn, struct txn_inode *inode)
{
    struct meta_service *service = op->service;
    assert(inode->row.flags & ATTR_INLINE);
    if (inode->row.size > 0) {
        struct buf *buf = buf_new(META_INLINE_MAX);
        const struct data_request write = {
            .type = RPC_OBJ_WRITE,
            .file = txn_object(inode, 0),
            .bytes = META_INLINE_MAX,
            .order = meta_data_order(op->mg),
            .durable = true,
        };
        int result = op_inline_load(txn, inode, buf->data);
        if (result == 0)
            result = data_call(&service->asker, &write, (struct buf_slice){buf, 0, META_INLINE_MAX},
                               env_now_ns() + META_DATA_PATIENCE_NS);
        buf_put(buf);
        if (result < 0)
            return result;
        op_inline_store(txn, inode, NULL, 0);
        /* A write to objects may be under way, because the file was empty when it began: by the
         * client that asks, or by one that shares the write lease. The move overwrote its bytes:
         * refuse its new size, and it begins anew. */
        inode->row.truncated = inode->row.change + 1;
    } else if (!(op->req->flags & META_WRITTEN)) { /* else they were clean when the write began */
        int result = op_clean_objects(op, inode);
        if (result < 0)
            return result;
    }
    inode->row.flags &= ~(uint32_t)ATTR_INLINE; /* M6 */
    inode->dirty = true;
    return 0;
}

/* Inline before and after. */
static may_yield int resize_inline(struct meta_txn *txn, struct txn_inode *inode, uint64_t size)
{
    uint8_t data[META_INLINE_MAX];
    assert(size <= META_INLINE_MAX);
    int result = op_inline_load(txn, inode, data);
    if (result < 0)
        return result;
    op_inline_store(txn, inode, data, (uint32_t)size);
    inode->row.flags |= size > 0 ? DISK_INODE_FILLED : 0;
    inode->row.size = size;
    return 0;
}

int op_resize(struct meta_op *op, struct meta_txn *txn, struct txn_inode *inode, uint64_t size)
{
    int result = 0;
    writer_changes(inode);
    inode->marks |= size != inode->row.size ? FEED_BIT(FEED_DATA) : 0;
    if (size > META_FILE_SIZE_MAX)
        return -EFBIG;
    if (inode->shallow)
        return clone_lacks(txn, inode);
    if ((inode->row.flags & ATTR_INLINE) && size > META_INLINE_MAX)
        result = op_spill(op, txn, inode);
    if (result < 0)
        return result;
    if (inode->row.flags & ATTR_INLINE)
        return size == inode->row.size ? 0 : resize_inline(txn, inode, size);
    uint64_t end = MAX(inode->row.size, inode->row.promised);
    const bool is_unfinished = inode->row.flags & DISK_INODE_CUTTING;
    if (size <= inode->row.size && (size < end || is_unfinished)) { /* room behind the end goes */
        inode->row.truncated = inode->row.change + 1;               /* op_touch follows */
        inode->row.promised = 0;
        strays_leave(op, inode, end);
    }
    inode->row.size = size;
    return 0;
}

static bool has_lost_names(const struct disk_inode *row)
{
    return row->nlink == 0 && !(row->flags & DISK_INODE_NAMELESS);
}

static may_yield int check_truncate(struct meta_op *op, const struct txn_inode *inode)
{
    int result = op_check_file(&inode->row);
    if (result == 0)
        result = op_check_fixed(&inode->row, ATTR_FIXED);
    if (result == 0 && (op->req->flags & (META_WRITES | META_STAYS)) == META_WRITES &&
        has_lost_names(&inode->row))
        result = -ESTALE; /* by a name that means another file by now */
    return result < 0 ? result : op_check_open(op, inode->ino, &inode->row, CRED_WRITE);
}

may_yield int op_truncate(struct meta_op *op, struct meta_txn *txn)
{
    struct txn_inode *inode;
    int result = op_check_busy(op); /* nothing is locked yet */
    if (result >= 0)
        result = writer_lock(op, txn, &inode);
    if (result == 0)
        result = check_truncate(op, inode);
    if (result == 0 && op->req->size > inode->row.size)
        result = strays_before_growth(op, txn, inode, op_needs_objects(&inode->row, op->req->size));
    if (result == 0 && op->req->size > inode->row.size)
        inode->row.flags |= ATTR_SPARSE;
    if (result == 0)
        result = op_resize(op, txn, inode, op->req->size);
    if (result < 0)
        return result;
    inode->row.ahead = MIN(inode->row.ahead, inode->row.size);
    op_set_mtime(op, &inode->row, op->now);
    op_touch(op, inode);
    op_reply_attr(op, inode->ino, &inode->row);
    return 0;
}

may_yield int op_inline_read(struct meta_op *op)
{
    struct disk_inode row;
    int result = op_inode(op, op->req->ino, &row);
    if (result == 0)
        result = op_check_file(&row);
    if (result == 0)
        result = op_check_use(op, op->req->ino, &row, CAP_READS);
    if (result == 0)
        result = op_check_open(op, op->req->ino, &row, CRED_READ);
    if (result == 0)
        result = op_reply_inline(op, op->req->ino, &row);
    if (result == 0)
        op_reply_attr(op, op->req->ino, &row);
    return result;
}

may_yield int op_inline_write(struct meta_op *op, struct meta_txn *txn)
{
    uint64_t offset = op->req->offset;
    uint8_t data[META_INLINE_MAX];
    struct txn_inode *inode;
    if (offset > META_INLINE_MAX || offset + op->value.bytes > META_INLINE_MAX)
        return -EFBIG;
    int result = writer_lock(op, txn, &inode);
    if (result == 0)
        result = op_check_file(&inode->row);
    bool keeps_size = op->req->flags & META_KEEP_SIZE; /* it punches a hole */
    if (result == 0)
        result = op_check_use(op, inode->ino, &inode->row, CAP_WRITES);
    if (result == 0)
        result = op_check_fixed(&inode->row, keeps_size ? ATTR_FIXED : ATTR_IMMUTABLE);
    if (result == 0 && !(inode->row.flags & ATTR_INLINE))
        result = -ERR_NOT_INLINE;
    if (result == 0)
        result = op_inline_load(txn, inode, data);
    if (result < 0)
        return result;
    uint64_t bytes = op->value.bytes;
    if (keeps_size)
        bytes = offset < inode->row.size ? MIN(bytes, inode->row.size - offset) : 0;
    if (bytes > 0)
        memcpy(data + offset, op->value.data, bytes);
    if (!keeps_size)
        inode->row.size = MAX(inode->row.size, offset + bytes);
    op_inline_store(txn, inode, data, (uint32_t)inode->row.size);
    inode->row.flags |= DISK_INODE_FILLED;
    writer_changes(inode);
    inode->marks |= FEED_BIT(FEED_DATA);
    op_set_mtime_written(op, &inode->row);
    if (op->req->mtime.ns)
        op_touch_then(op, inode);
    else
        op_touch(op, inode);
    op_reply_attr(op, inode->ino, &inode->row);
    return 0;
}

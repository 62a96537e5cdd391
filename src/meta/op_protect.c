/* SPDX-License-Identifier: MIT */
/* PROTECT: inodes that chattr(1) has made immutable or append-only, or that a date protects.
 *
 * Problem. Nobody may change such an inode, not even root, until the flag is taken away. Clients
 * write to objects without asking, and keep back what they have written.
 *
 * Rules. They are those of ext4. EPERM stands for what is refused.
 *
 *                                             immutable      append-only
 *     open for writing                        EPERM          EPERM, but for appends
 *     write to what was open before           EPERM          as before
 *     truncate, punch holes                   EPERM          EPERM
 *     mode, owner, times, attributes, lists   EPERM          EPERM
 *     set the times to now                    EPERM          as before
 *     link it, move it, take a name from it   EPERM          EPERM
 *     directory: a new name in it             EPERM          as before
 *     directory: a name less, or another      EPERM          EPERM
 *
 * A file becomes immutable only while nobody has its write lease, not even the client that asks. So
 * all bytes that a program was told are written have come before, also those that it has stored
 * into a mapping. Later, clients may get the lease again, because programs that have the file open
 * for reading and writing need it to read (H7 in client/held_open.c). Those clients do not write.
 * Nobody gets a new capability to write to it, whatever he says (op_sign).
 *
 * In a volume with a date (map/retain.c) all inodes are as if they were immutable, and no flag can
 * be taken away. Rows have DISK_INODE_RETAINED then, from where they are read to where they are
 * written. Times of access stay, too.
 *
 * Limits. A client that had the file open before, and does not obey, could still write to objects:
 * its capability lives on (data/cap.c). In a volume with a date, servers of data refuse that,
 * too. */
#include <sys/stat.h>

#include "meta/op.h"
#include "meta/writer.h"

int op_check_fixed(const struct disk_inode *row, uint32_t flags)
{
    assert((flags & ~(uint32_t)ATTR_FIXED) == 0);
    if (row->flags & DISK_INODE_RECEIVED)
        return -EROFS;
    if (row->flags & DISK_INODE_APPLIED)
        flags = 0; /* the other site has judged */
    return row->flags & (flags | DISK_INODE_RETAINED) ? -EPERM : 0;
}

may_yield int op_protect(struct meta_op *op, struct meta_txn *txn)
{
    uint32_t flags = op->req->mode;
    struct txn_inode *inode;
    if (flags & ~(uint32_t)ATTR_FIXED)
        return -ERR_CORRUPT_WIRE;
    int result = txn_inode(txn, op->req->ino, &inode);
    if (result < 0)
        return result;
    struct disk_inode *row = &inode->row;
    uint32_t changed = (row->flags ^ flags) & ATTR_FIXED;
    if (!S_ISREG(row->mode) && !S_ISDIR(row->mode))
        return -EOPNOTSUPP;
    /* The caller's kernel has checked capabilities, by flags that may be old. */
    if (!cred_owns(&op->cred, row) || (changed && op->cred.uid != 0))
        return -EPERM;
    result = op_check_fixed(row, 0);
    if (result < 0)
        return result;
    if (changed && (row->flags & flags & ATTR_IMMUTABLE))
        return -EPERM; /* it stays immutable: nothing else may change */
    if (changed & flags & ATTR_IMMUTABLE)
        result = writer_stop(txn, inode);
    if (result < 0)
        return result;
    row->flags ^= changed;
    op_touch(op, inode);
    op_reply_attr(op, inode->ino, row);
    return 0;
}

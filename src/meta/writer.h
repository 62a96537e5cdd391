/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_WRITER_H
#define CFS_META_WRITER_H

/* Write leases: who may change a file's bytes, size and times (theory in writer.c). */

#include "meta/op.h"

/* Has somebody else than the session the write lease? */
static inline bool writer_is_other(const struct disk_inode *row, uint64_t session)
{
    return row->writer != 0 && row->writer != session;
}
/* Does the request belong to one who shares it, and may go on sharing it? */
static inline bool writer_shares(const struct meta_op *op, const struct disk_inode *row)
{
    return row->writer == META_WRITERS && !(op->req->flags & META_ALONE) &&
           (op->grows || (op->req->flags & META_WRITER));
}
/* Have the write lease given back, with all that was kept back under it. If the request is one for
 * a shared lease alone, by a session that may write, that session gets it. The caller holds no
 * locks, and reads the inode again. 0; -ERR_BUSY: its holder still sends at the deadline;
 * -ERR_NOT_PRIMARY, errors of the group. */
may_yield must_check int writer_recall(struct meta_op *op, uint64_t ino);
/* Lock a regular file whose bytes, size or times the request changes. -ERR_LEASED: end the
 * transaction, call writer_recall for txn->change.written, and run the verb again.
 * -ERR_TXN_ABORTED: others come first (L8). Errors of txn_inode and op_check_file. */
may_yield must_check int writer_lock(struct meta_op *op, struct meta_txn *txn,
                                     struct txn_inode **ret_inode);
/* Make sure that nobody has the write lease of an inode that is locked, the asking client included.
 * 0, -ERR_LEASED: as of writer_lock. */
must_check int writer_stop(struct meta_txn *txn, const struct txn_inode *inode);
/* Serve the claim of a GETATTR that has read the row. 0; -EAGAIN: it is refused, or nobody shares
 * the lease; -EACCES. */
must_check int writer_claim(struct meta_op *op, const struct disk_inode *row);
/* An answer tells the holder that he has the write lease alone. */
void writer_prolongs(struct meta_group *mg, uint64_t ino);
/* The transaction changes the bytes or the size of a regular file, or lets somebody change them. */
void writer_changes(struct txn_inode *inode);
/* Give the session of the request the write lease, or take it back, as its flags say. The inode is
 * locked by writer_lock, or new. 0, errors of txn_get and feed_read. */
may_yield must_check int writer_grant(struct meta_op *op, struct meta_txn *txn,
                                      struct txn_inode *inode);

#endif

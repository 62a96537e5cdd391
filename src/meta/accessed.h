/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_ACCESSED_H
#define CFS_META_ACCESSED_H

/* Times of access (theory in accessed.c). */

#include "meta/op.h"

/* The answer has the attributes of what the caller is about to read. Add ATTR_UNWATCHED if he may
 * tell of that read later. */
void accessed_grant(struct meta_op *op, const struct disk_inode *row);
/* May the row lack a read that has ended on another client? */
bool accessed_is_untold(const struct meta_op *op, uint64_t ino, const struct disk_inode *row);
/* Have that client tell. Returns when he has, or when his lease has ended. The caller holds no
 * lock, and reads the row again. */
may_yield void accessed_collect(struct meta_op *op, uint64_t ino);

/* Set the time of a read that has ended. A failure leaves the time as it is. */
may_yield void accessed_note_late(struct meta_op *op, const struct wire_release *read);
/* The same for a read that waits: other clients forget the old time first. The answer has the time
 * that stands, and no other attribute. 0; -ERR_BUSY at the deadline; errors of txn_shard and
 * txn_commit. */
may_yield must_check int accessed_note_now(struct meta_op *op, const struct wire_release *read);
/* Is that under way? Then nobody gets a lease on the inode. */
bool accessed_is_noting(const struct meta_group *mg, uint64_t ino);

#endif

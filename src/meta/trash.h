/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_TRASH_H
#define CFS_META_TRASH_H

/* Names that were removed, and can be restored (theory in trash.c). */

#include "meta/op.h"

/* The transaction takes a name of inode, which was `was`, and nlink does not count it any more
 * (that of a directory does): put it into the trash. If the volume has none, and that was the last
 * name, do as orphan_add. */
void trash_add(const struct meta_op *op, struct meta_txn *txn, struct txn_inode *inode,
               const struct txn_dentry *was);
/* Take a name out again; the caller gives the inode one. since, link: as in struct wire_trashed.
 * -ESTALE: it is not there (any more). */
may_yield must_check int trash_take(struct meta_txn *txn, struct txn_inode *inode,
                                    struct file_time since, uint64_t link);
/* Somebody has reached his limit: give up his oldest files, in the background. */
void trash_yield(struct meta_group *mg, const struct quota_id *whose);
/* Something may be in the trash of this group: look after it in the background. */
void trash_sweep(struct meta_group *mg);

#endif

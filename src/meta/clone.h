/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_CLONE_H
#define CFS_META_CLONE_H

/* Volumes that begin as a snapshot of another one (theory in clone.c). */

#include "meta/txn.h"

/* See to it that the inode of this group is not shallow. It may be gone afterwards. Others wait for
 * it, too, so the caller holds no lock. -ERR_BUSY: it takes longer; -ERR_NOT_PRIMARY,
 * -ERR_NO_SPACE, errors of reading the origin. */
may_yield must_check int clone_fill(struct meta_group *mg, uint64_t ino, uint64_t deadline_ns);
/* The same for an inode of any group. */
may_yield must_check int clone_fill_any(struct meta_group *mg, uint64_t ino, uint64_t deadline_ns);

/* The transaction needs what the inode lacks. Returns -ERR_SHALLOW: end it, fill the inode, and run
 * the verb again. */
must_check int clone_lacks(struct meta_txn *txn, const struct txn_inode *inode);
/* Does it change a shallow inode (K2)? As clone_lacks; 0: no. */
must_check int clone_check(struct meta_txn *txn);

/* The empty directory begins a volume, perhaps a clone. -ESTALE: its snapshot is not there. */
must_check int clone_begin(struct meta_txn *txn, struct txn_inode *dir,
                           const struct map_volume *volume);
/* The map has changed: forget what inodes have become in clones that were removed. */
void clone_tidy(struct meta_group *mg);
/* Does a clone stand on that snapshot? */
bool clone_needs(const struct map_view *view, struct snapshot_id id);

#endif

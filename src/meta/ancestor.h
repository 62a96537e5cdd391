/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_ANCESTOR_H
#define CFS_META_ANCESTOR_H

/* A key that renumbers users gets nothing below a closed directory (theory in ancestor.c). */

#include "meta/op.h"

#define ANCESTORS_KEPT_NS (5 * NS_PER_S) /* a directory counts as open for so long (C3) */

/* May the request name its inodes? The caller holds no locks. 0, also under all keys that do not
 * renumber. -EACCES: a directory above is closed. -ESTALE: the inode was removed. -ERR_ELSEWHERE:
 * the shard is not here. -ENAMETOOLONG: it lies too deep. -ERR_BUSY: a server is silent. */
may_yield must_check int ancestors_check(struct meta_op *op, const struct meta_verb *verb);
/* The same for an inode that the answer can do without. row: as the request's snapshot sees it.
 * A move at that moment, or a slow server, may make it false. */
may_yield bool ancestors_are_open(struct meta_op *op, uint64_t ino, const struct disk_inode *row);
/* The same for a name that was removed from dir. 0 also if that directory is gone for good. */
may_yield must_check int ancestors_check_trashed(struct meta_op *op, uint64_t dir);

/* The inode gets a further name, or its first one, in dir. */
void inode_link_in(struct disk_inode *row, uint64_t dir);
/* One of the inode's names moves to dir. */
void inode_move_to(struct disk_inode *row, uint64_t dir);

#endif

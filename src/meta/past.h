/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_PAST_H
#define CFS_META_PAST_H

/* Rows as snapshots see them (theory in past.c). */

#include "meta/op.h"

/* Before a batch is appended: keep what the newest snapshots see of the rows that it changes, and
 * let those rows say when they were born. They are locked. Errors as meta_append. */
may_yield must_check int past_keep(struct meta_group *mg, struct store_batch *batch);
/* A new primary reads which snapshots the group knows, and a row of KNOWN. */
must_check int past_known(struct meta_group *mg, struct slice key, struct slice value);
/* Remove what no snapshot sees any more, in the background. */
void past_sweep(struct meta_group *mg);

/* ---- for verbs that name a snapshot ------------------------------------------------------- */

/* Was the snapshot removed after the verb had found an inode in it? Then rows may have gone while
 * it read them. */
bool past_has_gone(const struct meta_op *op);
/* Read an inode. Not those of volumes inside: they are empty directories there. -ESTALE: it was not
 * there then, or the snapshot is not there any more. */
may_yield must_check int past_inode(struct meta_op *op, uint64_t ino, struct disk_inode *ret_row);
/* Read a row of DENTRY, XATTR or INLINE by the key of the present one. As op_get. */
may_yield must_check int past_get(struct meta_op *op, struct slice key, void *value,
                                  uint32_t capacity);
/* Put the names of an inode's extended attributes into the tail, each with a zero byte. */
may_yield must_check int past_list_xattrs(struct meta_op *op, uint64_t ino);
/* Call fn for each row of them, with the key of the present one, until it fails. past_inode has
 * just been called for the inode, and nobody changes it. */
typedef may_yield int (*past_row_fn)(void *context, struct slice live, struct slice value);
may_yield must_check int past_each_xattr(struct meta_op *op, uint64_t ino, past_row_fn fn,
                                         void *context);
/* Names of a directory, from a hash on. */
enum { PAST_NAMES = 256 };
struct past_name {
    uint64_t hash;
    struct disk_dentry row;
    uint32_t bytes;
    char name[META_NAME_MAX];
};
struct past_names {
    uint32_t count;
    uint64_t next;                         /* the hash to go on from; UINT64_MAX: that was all */
    struct past_name rows[2 * PAST_NAMES]; /* ascending by hash, then by name */
};
may_yield must_check int past_list_names(struct meta_op *op, uint64_t dir, uint64_t from,
                                         struct past_names *ret_names);

#endif

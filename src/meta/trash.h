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
/* How the trash of a group makes room for one owner. It lives as long as the group, and begins as
 * zeroes. */
struct trash_yielding {
    struct meta_group *mg;
    struct quota_id whose;
    struct quota_amount wanted; /* of the next look */
    struct quota_amount share;  /* to be given up */
    struct quota_amount offer;  /* what the last look has found, */
    uint32_t oldest_s;          /* from which second on, */
    uint64_t offered_ns;        /* and when */
    uint32_t from_s;            /* none of his files was removed before */
    bool runs, looks, gives;    /* a fiber does, and what it has yet to do */
};
/* Does the trash of this volume give way to limits? */
bool trash_gives_way(const struct meta_group *mg, uint32_t volume);
/* Do in the background what a QUOTA_TELL asks of the trash. */
void trash_yield(struct meta_group *mg, struct trash_yielding *yielding,
                 const struct wire_quota_tell_req *told);
/* Fill in the trash's part of the answer. */
void trash_offer(const struct trash_yielding *yielding, struct wire_quota_tell_rep *reply);
/* Something may be in the trash of this group: look after it in the background. */
void trash_sweep(struct meta_group *mg);

#endif

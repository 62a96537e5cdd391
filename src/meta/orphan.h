/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_ORPHAN_H
#define CFS_META_ORPHAN_H

/* Inodes without a name. One lives on while it is open, then the reaper deletes it (theory in
 * orphan.c). */

#include "meta/txn.h"

struct meta_orphan {
    struct list link;        /* in mg->orphans, mg->open_orphans or mg->untold_orphans */
    struct htable_node node; /* in mg->orphan_inodes */
    uint64_t ino;
    struct file_time since;
    uint64_t not_before_ns;   /* after a failure to delete it */
    uint64_t linger_end_ns;   /* of a directory that awaits news; 0: it has not waited yet */
    uint64_t round;           /* in which its mark was written; 0: this primary has written none */
    uint64_t ticket;          /* of pins_tell; 0: none */
    struct usage_owner owner; /* of one in mg->open_orphans */
    bool aside;               /* it is there */
    bool told;                /* mounts have heard of it (pins.c) */
    bool small;               /* it was so when it became an orphan (orphan_is_small) */
    bool taken;               /* a fiber works on it */
    bool deleting;            /* the deletion has begun: the inode is gone for everybody else */
};

void orphan_init(struct meta_group *mg);

/* May the file have data in objects? A client that writes to it may not have told a size yet. */
bool orphan_has_objects(const struct disk_inode *row);
/* May a file have bytes behind its end? It has a writer, or a cut has not succeeded (stray.c). */
bool orphan_has_strays(const struct disk_inode *row);
/* Can one record of the group delete the inode, and many like it? */
bool orphan_is_small(const struct meta_group *mg, const struct txn_inode *inode);
/* The transaction deletes such an inode. */
void orphan_delete_small(struct meta_txn *txn, struct txn_inode *inode);
/* The transaction takes the last name of inode: delete the inode with it, or make it an orphan. */
void orphan_add(struct meta_txn *txn, struct txn_inode *inode);
/* It makes inode without a name. The caller has it open. */
void orphan_make(struct meta_txn *txn, struct txn_inode *inode);
/* It gives such an inode its first name. */
void orphan_name(struct meta_txn *txn, struct txn_inode *inode);

/* Hand orphans of this group to the reaper, and take from it those that have a name: those of a
 * committed transaction, */
void orphan_adopt_made(const struct meta_txn *txn);
/* those in the changes of a participant's share. */
void orphan_adopt_changes(struct meta_group *mg, struct slice changes);
/* Hand over one that a new primary finds in the table. -ERR_CORRUPT_DISK: this is no row of an
 * orphan. */
must_check int orphan_adopt_row(struct meta_group *mg, struct slice key, struct slice value);

/* The orphan is open: the reaper does not look at it until orphan_closed. It may be freed when the
 * call returns. */
may_yield void orphan_set_aside(struct meta_group *mg, struct meta_orphan *orphan);
/* Somebody has closed the inode, which may be an orphan. */
void orphan_closed(struct meta_group *mg, uint64_t ino);
/* May its deletion begin? Nobody has it open, and no mount has yet to hear of it. */
bool orphan_is_unused(const struct meta_group *mg, const struct meta_orphan *orphan);
/* Mounts have to hear of it: the reaper does not look at it until orphan_told. */
void orphan_tell(struct meta_group *mg, struct meta_orphan *orphan);
void orphan_told(struct meta_group *mg, uint64_t ino, uint64_t ticket);
/* May deleted files that count for him be about to go? His open ones may: a kernel tells late that
 * a file was closed. */
bool orphan_may_leave(const struct meta_group *mg, const struct quota_id *whose);

/* Has the deletion of this inode begun? Then it counts as gone, even if rows are left. */
bool orphan_is_deleting(const struct meta_group *mg, uint64_t ino);
/* Is it gone for a client with this session (N5 of pins.c)? 0: a server, or the applier. */
bool orphan_is_gone(const struct meta_group *mg, uint64_t ino, uint64_t session);
/* Is the inode an orphan that waits only for the reaper? */
bool orphan_is_leaving(const struct meta_group *mg, uint64_t ino);
/* Make durable that the deletion has begun. Call before the first data are deleted (O2). 0, or as
 * meta_append and group_flush. */
may_yield must_check int orphan_mark(struct meta_group *mg, struct meta_orphan *orphan);
/* Is its mark being written? */
bool orphan_in_round(const struct meta_group *mg, const struct meta_orphan *orphan);
/* It has been deleted. */
void orphan_free(struct meta_group *mg, struct meta_orphan *orphan);
/* The group has ceased. An orphan that a fiber is at stays until that frees it with mem_free. */
void orphan_forget_all(struct meta_group *mg);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_RANGE_ROW_H
#define CFS_META_RANGE_ROW_H

/* File locks as rows of the inode's group, and what happens when some go (theory in range_row.c).
 * */

#include "meta/range_held.h"

/* Goes over the owners of locks on an inode. */
struct range_rows {
    struct group_iter *iter;
    struct meta_key end;
    struct range_held held; /* the present row */
};
struct range_rows *range_rows_new(struct range_pace *pace, uint64_t ino);
void range_rows_free(struct range_rows *rows);
/* 1: the next row is there; 0: there are no more. Errors as in range_held.h. */
may_yield must_check int range_rows_next(struct range_rows *rows, uint64_t *seen_seq);

/* Locks on the inode have gone, and that is in the log: have those who wait for them try. */
void range_wake(struct meta_group *mg, uint64_t ino);

/* Remove the locks of sessions that no longer have the file open; lasting ones when their time is
 * over. Call it when a new primary finds locks. */
void range_sweep(struct meta_group *mg);
/* The same when a session has ended. */
void range_session_ended(struct meta_group *mg, uint64_t session);
/* What the group notes of such sessions, and of waiters: when it begins to serve, and once it is dead. */
void range_init(struct meta_group *mg);
void range_forget(struct meta_group *mg);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_RANGE_ROW_H
#define CFS_META_RANGE_ROW_H

/* File locks as rows of the inode's group, and what happens when some go (theory in range_row.c).
 * */

#include "meta/range_held.h"

/* Goes over owners of locks on an inode: first rows of READER, then rows of LOCK (L10). */
struct range_rows {
    struct group_iter *iter;
    struct meta_key end;       /* in the present table */
    struct meta_key lock_from; /* while that is READER: what comes then */
    struct meta_key lock_end;
    struct range_held held; /* the present row */
};
/* Call one of the next two before range_rows_next. */
struct range_rows *range_rows_new(struct range_pace *pace, uint64_t ino);
/* The owner and his kin. Others may be among them. */
void range_rows_own(struct range_rows *rows, const struct range_owner *owner);
/* All who may stand against a lock of that kind and mode. Others may be among them. */
void range_rows_rivals(struct range_rows *rows, bool flock, uint32_t mode);
/* Leave out the rest of the readers. */
void range_rows_skip_readers(struct range_rows *rows);
void range_rows_free(struct range_rows *rows);
/* 1: the next row is there; 0: there are no more. Errors as in range_held.h. */
may_yield must_check int range_rows_next(struct range_rows *rows, uint64_t *seen_seq);

/* L11. Locks grow by so much weight, which may be negative. moves: an owner takes them from his
 * other sessions. -ENOLCK, -ERR_NOT_PRIMARY. */
may_yield must_check int range_grow(struct meta_group *mg, int64_t weight, bool moves);
/* Is there room outside of the reserve for deletes? The same errors. */
may_yield must_check int range_check_room(struct meta_group *mg);

/* Locks on the inode have gone, and that is in the log: have those who wait for them try. */
void range_wake(struct meta_group *mg, uint64_t ino);

/* Remove the locks of sessions that no longer have the file open; lasting ones when their time is
 * over. Call it when a new primary finds locks. */
void range_sweep(struct meta_group *mg);
/* The same when a session has ended. */
void range_session_ended(struct meta_group *mg, uint64_t session);
/* What the group notes of such sessions and of waiters: when it begins, and once it is dead. */
void range_init(struct meta_group *mg);
void range_forget(struct meta_group *mg);

#endif

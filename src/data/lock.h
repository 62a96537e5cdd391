/* SPDX-License-Identifier: MIT */
#ifndef CFS_DATA_LOCK_H
#define CFS_DATA_LOCK_H

/* Exclusive ranges of a file's blocks, first come first served (lock.c). */

#include "env/env.h"

struct data_group;
struct data_lock_queue;
struct data_lock {
    struct list link; /* in the queue, in order of arrival */
    struct data_lock_queue *queue;
    uint64_t first; /* positions [first, end) */
    uint64_t end;
    bool granted;
    struct waitq wait;
};
/* lock: the caller's memory until given back. */
may_yield void data_lock_take(struct data_group *dg, struct data_lock *lock, uint64_t ino,
                              uint64_t first, uint64_t end);
/* The same, until a deadline. False: it was not free, and is not taken. */
struct data_range {
    uint64_t ino, first, end;
};
may_yield must_check bool data_lock_try(struct data_group *dg, struct data_lock *lock,
                                        const struct data_range *what, uint64_t deadline_ns);
void data_lock_give(struct data_group *dg, struct data_lock *lock);
/* Does anybody hold a lock of the inode in this group? */
bool data_lock_is_taken(const struct data_group *dg, uint64_t ino);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_RANGE_LOCK_H
#define CFS_FORMAT_RANGE_LOCK_H

/* The ranges of a file that one owner has locked, as servers keep them and clients remember them.
 * Pure. */

#include "base/defs.h"
#include "format/format.h"

enum range_mode {
    RANGE_FREE = 0,
    RANGE_SHARED = 1,
    RANGE_EXCLUSIVE = 2,
};
#define RANGE_LAST_MAX ((uint64_t)INT64_MAX) /* as far as a file can reach */

struct range_lock {
    uint64_t first;
    uint64_t last; /* the last byte, not the one behind it */
    uint32_t mode; /* enum range_mode */
    uint32_t zero;
};
FORMAT_SIZE(struct range_lock, 24);

/* Sorted; ranges neither overlap nor touch one of the same mode. So equal locks are equal bytes. */
enum { RANGE_LOCKS_MAX = 250 }; /* in one row; an owner may have several (meta/range_held.c) */
struct range_locks {
    uint32_t count;
    struct range_lock list[RANGE_LOCKS_MAX];
};

/* 0 <= first <= last <= RANGE_LAST_MAX, and a mode that exists? */
bool range_lock_is_valid(const struct range_lock *range);
/* Is it such a list? For bytes from outside. */
bool range_locks_are_valid(const struct range_lock *list, uint32_t count);
/* Have the range in its mode, whatever parts of it were locked before. RANGE_FREE unlocks.
 * -ENOLCK: there would be too many ranges; nothing is changed. */
must_check int range_locks_set(struct range_locks *locks, const struct range_lock *range);
/* The same for a list of any length. ret_list has room for count + RANGE_SET_ADDS, and is not list.
 * Returns its count. */
enum { RANGE_SET_ADDS = 2 };
uint32_t range_list_set(const struct range_lock *list, uint32_t count,
                        const struct range_lock *range, struct range_lock *ret_list);
/* The first range of another owner's list that does not allow range; NULL: there is none. */
const struct range_lock *range_locks_against(const struct range_lock *list, uint32_t count,
                                             const struct range_lock *range);
/* Do the two, of different owners, exclude each other? */
bool range_lock_excludes(const struct range_lock *one, const struct range_lock *other);
uint64_t range_lock_hash(const struct range_lock *range);
/* A short sign of the range and its mode. Never 0. */
uint32_t range_lock_mark(const struct range_lock *range);
/* 0 if and only if nothing is locked. */
uint64_t range_locks_digest(const struct range_lock *list, uint32_t count);

#endif

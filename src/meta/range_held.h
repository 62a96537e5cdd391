/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_RANGE_HELD_H
#define CFS_META_RANGE_HELD_H

/* What one owner has locked of one file, in one row or in pieces (theory in range_held.c).
 *
 * Errors of all that yields: those of group_iter_next and range_pace, -ERR_CORRUPT_DISK. */

#include "meta/meta_internal.h"

enum {
    RANGE_HELD_MAX = 65536,
    RANGE_PIECE_MIN = 100, /* H3 */
    RANGE_PIECES_MAX = RANGE_HELD_MAX / RANGE_PIECE_MIN + 1,
    RANGE_RECORD_BYTES_MAX = GROUP_PAYLOAD_MAX - 4096, /* the rest is for the request's row */
};

/* H6. What one call has looked at. */
struct range_pace {
    struct meta_group *mg;
    uint64_t deadline_ns; /* 0: none */
    uint32_t seen;        /* ranges since it last let others run */
    bool is_long;
};
/* It has looked at so many more. -ERR_NOT_PRIMARY; -ERR_BUSY: its deadline has passed. */
may_yield must_check int range_pace(struct range_pace *pace, uint32_t ranges);

/* His row. Counts of 0 in sum and locks: he has none. */
struct range_held {
    struct range_pace *pace; /* of the call that has read it */
    uint64_t ino;
    struct range_owner owner;
    bool is_reader;           /* it is a row of READER, else of LOCK */
    struct disk_lock_sum sum; /* his rank, and the sum of his pieces; count 0: he has none, */
    struct range_locks locks; /* and these are his ranges */
};
/* Set all but pace and ino from a row of LOCK or READER. -ERR_CORRUPT_DISK. */
must_check int range_held_take(struct range_held *held, struct slice key, struct slice value);
void range_held_key(const struct range_held *held, struct meta_key *ret_key);
/* Do his ranges lie in pieces? */
static inline bool range_held_has_pieces(const struct range_held *held)
{
    return held->sum.count > 0;
}
/* L4 in range_row.c. 0 if and only if he has nothing. */
uint64_t range_held_digest(const struct range_held *held);
/* How many rows he has at most, with his pieces. */
uint32_t range_held_rows_max(const struct range_held *held);

/* The room that his rows take, in ranges. */
uint32_t range_held_weight(const struct range_held *held);

/* His first range that does not allow the range to another owner. 1: there is one; 0: none. */
may_yield must_check int range_held_against(const struct range_held *held,
                                            const struct range_lock *range, uint64_t *seen_seq,
                                            struct range_lock *ret_found);
/* The same for one that has some of its bytes, whatever the modes. */
may_yield must_check int range_held_within(const struct range_held *held,
                                           const struct range_lock *range, uint64_t *seen_seq,
                                           struct range_lock *ret_found);
/* Name him as a holder in a round of mg->waits. */
may_yield must_check int range_held_block(const struct range_held *held, uint64_t round,
                                          uint64_t *seen_seq);

/* These two need the inode's lock, since before the row was read. */
/* Add to *bytes how many bytes of the range he has in its mode at least. */
may_yield must_check int range_held_add_bytes(const struct range_held *held,
                                              const struct range_lock *range, uint64_t *seen_seq,
                                              uint64_t *bytes);
/* As range_locks_set, once in a transaction: change held, and put the rows that change into txn.
 * -ENOLCK: there would be too many ranges. After an error, txn must not be committed. */
enum range_may {
    RANGE_MAY_CUT = 1,  /* a row that gets too long may become pieces */
    RANGE_MAY_READ = 2, /* a row with shared ranges only may become one of READER */
};
struct meta_txn;
may_yield must_check int range_held_set(struct range_held *held, struct meta_txn *txn,
                                        const struct range_lock *range, uint32_t may);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_DISK_LOCK_H
#define CFS_FORMAT_DISK_LOCK_H

/* What a row of LOCK or READER (disk_meta.h) may have but ranges, from FORMAT_LEVEL_PIECES on. */

#include "format/format.h"

/* L8 in meta/range_row.c. A list without it has rank 0. */
struct disk_lock_rank {
    uint64_t rank;
};
FORMAT_SIZE(struct disk_lock_rank, 8);

/* Stands for the rows of an owner in PIECE. No list of ranges has this size. */
struct disk_lock_sum {
    uint64_t rank;
    uint64_t sum;   /* of range_lock_hash of his ranges, */
    uint32_t count; /* and how many they are; not 0 */
    uint32_t zero[5];
};
FORMAT_SIZE(struct disk_lock_sum, 40);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_BASE_SKIP_H
#define CFS_BASE_SKIP_H

#include "base/hash.h"

/* The height of a new node of a skip list, from 1 to max. Each level has a quarter of the nodes of
 * the one below. draws: the list's counter, which this raises. */
static inline uint16_t skip_height(uint64_t *draws, uint16_t max)
{
    uint16_t height = 1;
    for (uint64_t bits = hash_u64((*draws)++); height < max && (bits & 3) == 0; bits >>= 2)
        height++;
    return height;
}

#endif

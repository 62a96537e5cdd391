/* SPDX-License-Identifier: MIT */
#ifndef CFS_STORE_FILL_H
#define CFS_STORE_FILL_H

/* Zeroes behind small writes to a file; see fill.c. Included by store_internal.h. */

/* Of one writer who appends to segments. */
struct fill {
    uint32_t small_count; /* writes in a row */
};

/* Note a write of blocks at block, which is where its segment's writer stands. data has them, and
 * room for room_blocks in all. Returns how many blocks to write: zeroes may have been put behind
 * them. Then the caller must keep his next writes back until this one is complete (F2). */
uint32_t fill_write(struct store *store, struct fill *fill, uint64_t block, uint8_t *data,
                    uint32_t blocks, uint32_t room_blocks);

#endif

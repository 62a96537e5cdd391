/* SPDX-License-Identifier: MIT */
/* Zeroes behind small writes, if the store is a file.
 *
 * Problem. A store's file is sparse, so the host's file system allocates each block at its first
 * write. A flush then has to write the host's bitmap, inode and extent tree, too, one after the
 * other. A program that calls fsync after each small write pays that for every block, in the
 * journal and in the data.
 *
 * Way. A small write that reaches new blocks takes zeroes along. The next small writes find their
 * blocks allocated.
 *
 *     segment   [ written ][ write | zeroes          ][ hole                ]
 *                          ^ filled before            ^ filled
 *
 * F1  Zeroes go only behind the write, and only within its open segment. No write to these blocks
 *     has been submitted. Recovery takes zeroes for the end of the journal.
 * F2  No later write to these blocks is submitted before the zeroes are complete, since a device
 *     may reorder writes. The journal has one write in flight (J2); extent.c holds its writes back.
 * F3  Zeroes follow only SMALL_COUNT small writes in succession, so streams write nothing twice. A
 *     block gets them at most once between two discards or starts. A nearly full host gets none.
 *
 * Crash cases. None, by F1. A start forgets how far segments are filled, and fills them again.
 *
 * Limits. A host that copies on write, as btrfs does, gains nothing. */
#include "store/store_internal.h"

enum : uint32_t { FILL_BLOCKS = 64, SMALL_BLOCKS = 8, SMALL_COUNT = 4 };

uint32_t fill_write(struct store *store, struct fill *fill, uint64_t block, uint8_t *data,
                    uint32_t blocks, uint32_t room_blocks)
{
    struct segment *segment = &store->segments[segment_of(store, block)];
    const uint32_t first = (uint32_t)(block % store->segment_blocks);
    assert(blocks <= room_blocks && first + blocks <= store->segment_blocks);
    fill->small_count = blocks > SMALL_BLOCKS ? 0 : MIN(fill->small_count + 1, SMALL_COUNT);
    uint32_t total = blocks;
    if (first + blocks > segment->filled && fill->small_count == SMALL_COUNT &&
        disk_info(store->disk)->sparse && !disk_is_full(store->disk)) {
        total = MIN(FILL_BLOCKS, store->segment_blocks - first); /* F1 */
        total = MIN(total, room_blocks);
        memset(data + (size_t)blocks * STORE_BLOCK_BYTES, 0,
               (size_t)(total - blocks) * STORE_BLOCK_BYTES);
    }
    segment->filled = MAX(segment->filled, first + total);
    return total;
}

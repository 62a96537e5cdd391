/* SPDX-License-Identifier: MIT */
#ifndef CFS_PACK_CODE_H
#define CFS_PACK_CODE_H

/* Reed-Solomon code: parity cells from k data cells, and any lost cell from any k others. Pure.
 *
 * Cells 0 to k - 1 hold data, the cells from k on hold parity. All have the same length. If k is 1,
 * all cells are equal. Functions take a set of cells as a mask: bit c stands for cell c.
 *
 * The code does not notice a wrong byte. It makes wrong cells from it. So a caller checks the
 * checksums of what he has before, and of what he gets after. */

#include "base/defs.h"

enum {
    CODE_DATA_MAX = 32,
    CODE_PARITY_MAX = 4,
    CODE_CELLS_MAX = CODE_DATA_MAX + CODE_PARITY_MAX,
    CODE_TABLE_BYTES = 32, /* ISA-L's, for each factor */
};

/* The set of count cells from first on. */
static inline uint64_t code_cells(uint32_t first, uint32_t count)
{
    return ((1ull << count) - 1) << first;
}

/* How to make some cells from k others: 4 KiB that do not change after code_init. */
struct code {
    uint64_t have;
    uint64_t want;
    uint8_t tables[CODE_PARITY_MAX * CODE_DATA_MAX * CODE_TABLE_BYTES];
};

/* Prepare to make the cells `want` from the cells `have`.
 * data_cells: k, 1 to CODE_DATA_MAX.   have: exactly k cells.   want: 0 to CODE_PARITY_MAX others.
 * Takes 3 us for k = 8 and 0.2 ms for k = 32, so keep the result for as long as the sets last.
 *
 *     code_init(&code, k, code_cells(0, k), code_cells(k, m));    all parity
 *     code_init(&code, k, have, 1ull << lost);                    one lost cell, data or parity */
void code_init(struct code *code, uint32_t data_cells, uint64_t have, uint64_t want);

/* Make the bytes [from, from + bytes) of the cells `want`. Any range will do, so a caller on a
 * reactor works in steps: 256 KiB of each of 8 + 2 cells take 0.2 ms.
 * cells: cells[c] is where cell c begins. Only cells of the two sets are looked at. */
void code_make(const struct code *code, uint8_t *const *cells, uint32_t from, uint32_t bytes);

#endif

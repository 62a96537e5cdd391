/* SPDX-License-Identifier: MIT */
/* Parity of cells.
 *
 * Problem. The data of k cells must survive the loss of any m of k + m hosts.
 *
 * Way. Bytes are elements of GF(2^8) with the polynomial 0x11d, that of ISA-L. There, + is XOR.
 * Byte i of parity cell k + r is the sum over all data cells c of factor(r, c) * (byte i of c):
 *
 *     factor(r, c) = u(r) * v(c) / ((k + r) XOR c)        u(r) = k + r, v(c) = (k XOR c) / k
 *
 * So each cell is a row of k factors. The row of a data cell is a 1 for itself. The rows of k cells
 * that are there make a matrix. Its inverse gives the data, and from them every other cell.
 *
 * Invariants.
 * C1. Any k rows can be inverted. 1 / ((k + r) XOR c) is a Cauchy matrix: each square part of it
 *     has an inverse. Factors u and v, which are not 0, do not change that.
 * C2. factor(0, c) and factor(r, 0) are 1; u and v are there for that. So the first parity cell is
 *     the XOR of the data, and with k = 1 all cells are equal.
 * C3. factor() does not depend on the number of parity cells. One more can be made later.
 * C4. factor() is a disk format and never changes. code_test.c has its values for k = 8. */
#include "pack/code.h"

#include <isa-l/erasure_code.h>
#include <string.h>

#include "base/assert.h"
#include "base/plant.h"

/* Returns how many cells there are in the set. */
static uint32_t list_cells(uint64_t set, uint8_t list[CODE_CELLS_MAX])
{
    uint32_t count = 0;
    for (; set; set &= set - 1)
        list[count++] = (uint8_t)__builtin_ctzll(set);
    return count;
}

static uint8_t factor(uint32_t data_cells, uint32_t parity, uint32_t cell)
{
    uint8_t k = (uint8_t)data_cells, x = (uint8_t)(data_cells + parity), c = (uint8_t)cell;
    if (PLANT(PACK_PARITY_ALIKE))
        return 1;
    return gf_mul(gf_mul(x, gf_inv(x ^ c)), gf_mul(k ^ c, gf_inv(k)));
}

static void set_row(uint8_t *row, uint32_t data_cells, uint32_t cell)
{
    for (uint32_t c = 0; c < data_cells; c++)
        row[c] = cell < data_cells ? c == cell : factor(data_cells, cell - data_cells, c);
}

/* The factors of a cell, given those of the data, as factors of the cells that are there. */
static void solve_row(uint8_t *ret_row, const uint8_t *row, const uint8_t *inverse, uint32_t count)
{
    memset(ret_row, 0, count);
    for (uint32_t c = 0; c < count; c++) {
        for (uint32_t i = 0; row[c] && i < count; i++)
            ret_row[i] ^= gf_mul(row[c], inverse[c * count + i]);
    }
}

void code_init(struct code *code, uint32_t data_cells, uint64_t have, uint64_t want)
{
    uint8_t rows[CODE_DATA_MAX * CODE_DATA_MAX], inverse[CODE_DATA_MAX * CODE_DATA_MAX];
    uint8_t solved[CODE_PARITY_MAX * CODE_DATA_MAX], row[CODE_DATA_MAX], list[CODE_CELLS_MAX];
    assert(data_cells > 0 && data_cells <= CODE_DATA_MAX);
    assert((have | want) >> (data_cells + CODE_PARITY_MAX) == 0 && (have & want) == 0);
    uint32_t count = list_cells(have, list);
    assert(count == data_cells);
    for (uint32_t i = 0; i < count; i++)
        set_row(rows + i * data_cells, data_cells, list[i]);
    int result = gf_invert_matrix(rows, inverse, (int)data_cells);
    assert(result == 0); /* C1 */
    count = list_cells(want, list);
    assert(count <= CODE_PARITY_MAX);
    for (uint32_t i = 0; i < count; i++) {
        set_row(row, data_cells, list[i]);
        solve_row(solved + i * data_cells, row, inverse, data_cells);
    }
    ec_init_tables((int)data_cells, (int)count, solved, code->tables);
    code->have = have;
    code->want = want;
}

void code_make(const struct code *code, uint8_t *const *cells, uint32_t from, uint32_t bytes)
{
    uint8_t have[CODE_CELLS_MAX], want[CODE_CELLS_MAX], *in[CODE_DATA_MAX], *out[CODE_PARITY_MAX];
    uint32_t in_count = list_cells(code->have, have), out_count = list_cells(code->want, want);
    assert(bytes <= INT32_MAX); /* ISA-L counts them in an int */
    for (uint32_t i = 0; i < in_count; i++)
        in[i] = cells[have[i]] + from;
    for (uint32_t i = 0; i < out_count; i++)
        out[i] = cells[want[i]] + from;
    /* It makes all cells in one pass over the others, so there is nothing to gain from smaller
     * slices. It only reads the tables. */
    ec_encode_data((int)bytes, (int)in_count, (int)out_count, (uint8_t *)(uintptr_t)code->tables,
                   in, out);
}

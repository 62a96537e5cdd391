/* SPDX-License-Identifier: MIT */
/* Cells are lost, and come back from any k others, in every shape. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <string.h>

#include "base/random.h"
#include "pack/code.h"

enum { CELL_BYTES = 700, TRIES = 24, UNTOUCHED = 0xee };

static struct {
    struct random random;
    uint8_t truth[CODE_CELLS_MAX][CELL_BYTES];
    uint8_t bytes[CODE_CELLS_MAX][CELL_BYTES];
    uint8_t *cells[CODE_CELLS_MAX];
} test;

/* Random data, and all parity that there can be. */
static void make_cells(uint32_t data_cells)
{
    struct code code;
    for (uint32_t c = 0; c < CODE_CELLS_MAX; c++) {
        test.cells[c] = test.truth[c];
        for (uint32_t i = 0; i < CELL_BYTES; i++)
            test.truth[c][i] = (uint8_t)random_u64(&test.random);
    }
    code_init(&code, data_cells, code_cells(0, data_cells),
              code_cells(data_cells, CODE_PARITY_MAX));
    code_make(&code, test.cells, 0, CELL_BYTES);
    for (uint32_t c = 0; c < CODE_CELLS_MAX; c++)
        test.cells[c] = test.bytes[c];
}

/* Make the range [from, end) of the cells `want`: it is right, and nothing else changes. */
static void lose(uint32_t data_cells, uint64_t have, uint64_t want, uint32_t from, uint32_t end)
{
    struct code code;
    memset(test.bytes, UNTOUCHED, sizeof test.bytes);
    for (uint32_t c = 0; c < CODE_CELLS_MAX; c++) {
        if (have >> c & 1)
            memcpy(test.bytes[c], test.truth[c], CELL_BYTES);
    }
    code_init(&code, data_cells, have, want);
    uint32_t middle = from + (end - from) / 3;
    code_make(&code, test.cells, from, middle - from);
    code_make(&code, test.cells, middle, end - middle);
    for (uint32_t c = 0; c < CODE_CELLS_MAX; c++) {
        bool made = want >> c & 1, there = have >> c & 1;
        for (uint32_t i = 0; i < CELL_BYTES; i++) {
            bool right = there || (made && i >= from && i < end);
            assert_int_equal(test.bytes[c][i], right ? test.truth[c][i] : UNTOUCHED);
        }
    }
}

/* count of the cells in set */
static uint64_t choose(uint64_t set, uint32_t count)
{
    uint64_t chosen = 0;
    while (count > 0) {
        uint64_t cell = 1ull << random_below(&test.random, CODE_CELLS_MAX);
        if (!(set & cell) || chosen & cell)
            continue;
        chosen |= cell;
        count--;
    }
    return chosen;
}

static void all_shapes(void **state)
{
    for (uint32_t data = 1; data <= CODE_DATA_MAX; data++) {
        make_cells(data);
        for (uint32_t parity = 0; parity <= CODE_PARITY_MAX; parity++) {
            uint64_t all = code_cells(0, data + parity);
            for (uint32_t i = 0; i < TRIES; i++) {
                uint64_t have = choose(all, data);
                uint32_t lost = (uint32_t)random_below(&test.random, parity + 1);
                uint32_t from = (uint32_t)random_below(&test.random, CELL_BYTES);
                uint32_t bytes = (uint32_t)random_below(&test.random, CELL_BYTES - from + 1);
                lose(data, have, choose(all & ~have, lost), from, from + bytes);
            }
        }
    }
}

/* Of 8 + 4 cells, every 8 give the others. */
static void all_losses(void **state)
{
    uint32_t losses = 0;
    make_cells(8);
    for (uint64_t have = 0; have < 1 << 12; have++) {
        if (__builtin_popcountll(have) != 8)
            continue;
        lose(8, have, code_cells(0, 12) & ~have, 0, CELL_BYTES);
        losses++;
    }
    assert_int_equal(losses, 495);
}

static void mirror(void **state)
{
    make_cells(1);
    for (uint32_t c = 1; c <= CODE_PARITY_MAX; c++)
        assert_memory_equal(test.truth[c], test.truth[0], CELL_BYTES);
}

/* C4: what is on disks stays readable. The values are from a program of a few lines that knows only
 * the formula and the polynomial. */
static void factors(void **state)
{
    static const uint8_t expected[CODE_PARITY_MAX][8] = {{1, 1, 1, 1, 1, 1, 1, 1},
                                                         {1, 55, 39, 73, 84, 181, 225, 217},
                                                         {1, 39, 217, 161, 92, 60, 172, 90},
                                                         {1, 73, 161, 239, 220, 132, 15, 24}};
    struct code code;
    code_init(&code, 8, code_cells(0, 8), code_cells(8, CODE_PARITY_MAX));
    memset(test.bytes, 0, sizeof test.bytes);
    for (uint32_t c = 0; c < 8; c++)
        test.bytes[c][c] = 1;
    code_make(&code, test.cells, 0, CELL_BYTES);
    for (uint32_t i = 0; i < CODE_PARITY_MAX; i++)
        assert_memory_equal(test.bytes[8 + i], expected[i], 8);
}

/* The code has no checksums: a wrong byte is a wrong byte at the same place of what is made. */
static void wrong_byte(void **state)
{
    struct code code;
    make_cells(4);
    memcpy(test.bytes, test.truth, sizeof test.bytes);
    code_init(&code, 4, code_cells(1, 4), code_cells(0, 1));
    test.bytes[2][100] ^= 1;
    code_make(&code, test.cells, 0, CELL_BYTES);
    assert_int_not_equal(test.bytes[0][100], test.truth[0][100]);
    test.bytes[0][100] = test.truth[0][100];
    assert_memory_equal(test.bytes[0], test.truth[0], CELL_BYTES);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(all_shapes), cmocka_unit_test(all_losses),
                                       cmocka_unit_test(mirror), cmocka_unit_test(factors),
                                       cmocka_unit_test(wrong_byte)};
    random_init(&test.random, 1);
    return cmocka_run_group_tests_name("pack-code", tests, NULL, NULL);
}

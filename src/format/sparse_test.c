/* SPDX-License-Identifier: MIT */
/* Goal: bytes come back from their sparse form, which is shorter, and no form makes the decoder
 * leave its buffers. Method: random bytes with runs of zeroes, in buffers of the exact size. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/errors.h"
#include "base/random.h"
#include "format/disk_data.h"
#include "format/disk_meta.h"
#include "format/sparse.h"

enum { BYTES_MAX = 400, ROUNDS = 8 };

static void check_cut_forms(struct slice form, uint8_t *back, uint32_t room)
{
    for (uint32_t bytes = 1; bytes < form.bytes; bytes++) {
        uint8_t *cut = memcpy(malloc(bytes), form.data, bytes);
        const int result = sparse_decode(slice_of(cut, bytes), back, room);
        assert_true(result == -ERR_CORRUPT_WIRE || result == (int)(room - (form.bytes - bytes)));
        free(cut);
    }
}

static void test_round_trip(void **state)
{
    struct random random;
    uint32_t shorter = 0;
    random_init(&random, 1);
    for (uint32_t round = 0; round < ROUNDS * BYTES_MAX; round++) {
        const uint32_t bytes = 1 + round % BYTES_MAX;
        uint8_t *plain = malloc(bytes), *form = malloc(bytes), *back = malloc(bytes);
        bool zeroes = false;
        for (uint32_t i = 0; i < bytes; i++) {
            zeroes ^= random_chance(&random, 1, 24);
            plain[i] = zeroes ? 0 : (uint8_t)random_u64(&random);
        }
        const struct slice sparse = slice_of(form, sparse_encode(slice_of(plain, bytes), form));
        assert_true(sparse.bytes < bytes);
        if (sparse.bytes > 0) {
            shorter++;
            assert_int_equal(sparse_decode(sparse, back, bytes), bytes);
            assert_memory_equal(plain, back, bytes);
            assert_int_equal(sparse_decode(sparse, back, bytes - 1), -ERANGE);
            check_cut_forms(sparse, back, bytes);
        }
        free(plain);
        free(form);
        free(back);
    }
    assert_true(shorter > ROUNDS * BYTES_MAX / 2);
}

static void test_random_forms(void **state)
{
    struct random random;
    uint32_t taken = 0;
    random_init(&random, 1);
    for (uint32_t round = 0; round < ROUNDS * BYTES_MAX; round++) {
        const uint32_t bytes = 1 + round % 60;
        uint8_t *form = malloc(bytes);
        for (uint32_t i = 0; i < bytes; i++)
            form[i] = (uint8_t)random_u64(&random);
        const int plain = sparse_plain_bytes(slice_of(form, bytes));
        const uint32_t room = (uint32_t)MAX(plain, 1);
        uint8_t *back = malloc(room);
        assert_int_equal(sparse_decode(slice_of(form, bytes), back, room), plain);
        taken += plain > 0;
        free(form);
        free(back);
    }
    assert_in_range(taken, 1, ROUNDS * BYTES_MAX - 1);
}

static void expect_free(const void *row, uint32_t row_bytes, uint32_t unused_bytes)
{
    uint8_t form[sizeof(struct disk_inode)];
    const uint32_t masks_max = (uint32_t)div_up(row_bytes, 7 * 4);
    assert_in_range(sparse_encode(slice_of(row, row_bytes), form), 1,
                    row_bytes - unused_bytes + masks_max);
}

/* A file that uses no feature has no field of one in its rows, even if all others are full. */
static void test_fields_of_features(void **state)
{
    struct disk_inode inode;
    memset(&inode, 1, sizeof inode);
    inode.promised = inode.ahead = inode.place.spread = 0;
    inode.born = inode.trashed = inode.project = inode.place.moved = 0;
    expect_free(&inode, sizeof inode, 3 * 8 + 4 * 4);

    struct disk_dentry dentry;
    memset(&dentry, 1, sizeof dentry);
    dentry.born = 0;
    expect_free(&dentry, sizeof dentry, sizeof dentry.born);

    struct disk_data_extent extent;
    memset(&extent, 1, sizeof extent);
    extent.born = 0;
    expect_free(&extent, sizeof extent, sizeof extent.born);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_round_trip),
                                       cmocka_unit_test(test_random_forms),
                                       cmocka_unit_test(test_fields_of_features)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}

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
#include "format/sparse.h"

enum { BYTES_MAX = 400, ROUNDS = 8 };

static void check_cut_forms(struct slice form, uint8_t *back, uint32_t room)
{
    for (uint32_t bytes = 1; bytes < form.bytes; bytes++) {
        uint8_t *cut = memcpy(malloc(bytes), form.data, bytes);
        assert_int_equal(sparse_decode(slice_of(cut, bytes), back, room), -ERR_CORRUPT_WIRE);
        free(cut);
    }
}

static void test_round_trip(void **state)
{
    struct random random;
    uint32_t shorter = 0;
    random_init(&random, 1);
    for (uint32_t round = 0; round < ROUNDS * BYTES_MAX; round++) {
        const uint32_t bytes = 1 + round % BYTES_MAX, room = (uint32_t)round_up(bytes, 8);
        uint8_t *plain = malloc(bytes), *form = malloc(bytes), *back = malloc(room);
        bool zeroes = false;
        for (uint32_t i = 0; i < bytes; i++) {
            zeroes ^= random_chance(&random, 1, 24);
            plain[i] = zeroes ? 0 : (uint8_t)random_u64(&random);
        }
        const struct slice sparse = slice_of(form, sparse_encode(slice_of(plain, bytes), form));
        assert_true(sparse.bytes < bytes);
        if (sparse.bytes > 0) {
            shorter++;
            assert_int_equal(sparse_decode(sparse, back, room), bytes);
            assert_memory_equal(plain, back, bytes);
            assert_int_equal(sparse_decode(sparse, back, room - 8), -ERR_CORRUPT_WIRE);
            check_cut_forms(sparse, back, room);
        }
        free(plain);
        free(form);
        free(back);
    }
    assert_true(shorter > ROUNDS * BYTES_MAX / 2);
}

static void test_length_that_lies(void **state)
{
    const uint8_t form[] = {0xff, 0xff, 0xff, 0xff, 0};
    uint8_t back[64];
    assert_int_equal(sparse_decode(slice_of(form, sizeof form), back, sizeof back),
                     -ERR_CORRUPT_WIRE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_round_trip),
                                       cmocka_unit_test(test_length_that_lies)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}

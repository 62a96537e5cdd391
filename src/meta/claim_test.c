/* SPDX-License-Identifier: MIT */
/* Goal: N1 to N4 of claim.c, and its bound. Method: calls in a fixed order.
 * test/sim/whole_test.c has clients and faults. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "meta/claim.h"

enum { FILE_ONE = 20, FILE_TWO, A = 1, B };

static struct claims claims;
static uint64_t numbers;

static bool take(uint64_t ino, uint64_t session, uint64_t from, uint64_t to)
{
    return claims_take(&claims, ino, &(struct claim){session, ++numbers, from, to});
}

static int setup(void **state)
{
    claims_init(&claims);
    claims_begin(&claims, FILE_ONE);
    return !take(FILE_ONE, A, 10, 20);
}

static int teardown(void **state)
{
    claims_fini(&claims);
    return 0;
}

static void test_overlap(void **state)
{
    assert_true(take(FILE_ONE, B, 0, 10) && take(FILE_ONE, B, 20, 30));
    assert_false(take(FILE_ONE, B, 19, 30) || take(FILE_ONE, B, 0, 11));
    assert_true(take(FILE_ONE, A, 15, 25) && take(FILE_ONE, B, 0, 15));
    claims_begin(&claims, FILE_ONE);
    assert_true(take(FILE_ONE, B, 15, 25));
}

static void test_unknown(void **state)
{
    assert_false(take(FILE_TWO, A, 0, 10));
    claims_end(&claims, FILE_ONE);
    assert_false(take(FILE_ONE, A, 10, 20));
}

static void test_late_copy(void **state)
{
    assert_false(claims_take(&claims, FILE_ONE, &(struct claim){A, numbers - 1, 0, 5}));
    assert_true(claims_take(&claims, FILE_ONE, &(struct claim){A, numbers, 10, 20}));
    assert_false(take(FILE_ONE, B, 10, 20));
}

static void test_refused(void **state)
{
    assert_true(take(FILE_ONE, B, 0, 10));
    assert_false(take(FILE_ONE, B, 0, 15));
    assert_false(take(FILE_ONE, A, 5, 6)); /* B's call may go on, and A's has ended */
    assert_true(take(FILE_ONE, B, 0, 15));
}

static void test_bound(void **state)
{
    claims_begin(&claims, FILE_TWO);
    for (uint64_t ino = 100; ino < 100 + CLAIMS_MAX; ino++) {
        claims_begin(&claims, ino);
        assert_true(take(FILE_TWO, A, 0, 10) && claims.count <= CLAIMS_MAX);
    }
    assert_false(take(FILE_ONE, B, 30, 40));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_overlap, setup, teardown),
        cmocka_unit_test_setup_teardown(test_unknown, setup, teardown),
        cmocka_unit_test_setup_teardown(test_late_copy, setup, teardown),
        cmocka_unit_test_setup_teardown(test_refused, setup, teardown),
        cmocka_unit_test_setup_teardown(test_bound, setup, teardown),
    };
    numbers = 1;
    return cmocka_run_group_tests(tests, NULL, NULL);
}

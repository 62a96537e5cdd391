/* SPDX-License-Identifier: MIT */
#include "net/stamp.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#define WALL (1700000000ull * NS_PER_S)

static void test_order(void **state)
{
    struct stamp_clock fast = {0}, slow = {0}, mount = {0};
    (void)state;
    uint64_t first = stamp_make(&fast, WALL + 300 * NS_PER_MS);
    assert_int_equal(first, WALL + 300 * NS_PER_MS);
    assert_true(stamp_hear(&mount, stamp_now(&fast, WALL + 301 * NS_PER_MS), 0, true));
    assert_true(stamp_hear(&slow, stamp_now(&mount, 0), WALL, false));
    uint64_t second = stamp_make(&slow, WALL);
    assert_true(second > first);
    assert_true(stamp_make(&slow, WALL) > second);
    assert_int_equal(stamp_make(&slow, WALL + NS_PER_S), WALL + NS_PER_S);
}

static void test_ahead(void **state)
{
    struct stamp_clock clock = {0};
    (void)state;
    assert_false(stamp_hear(&clock, WALL + 501 * NS_PER_MS, WALL, true));
    assert_int_equal(stamp_now(&clock, WALL), WALL);
    assert_false(stamp_hear(&clock, WALL + 500 * NS_PER_MS, WALL, false));
    assert_true(stamp_hear(&clock, WALL + 500 * NS_PER_MS, WALL, true));
    assert_int_equal(stamp_make(&clock, WALL), WALL + 500 * NS_PER_MS + 1);
    assert_int_equal(stamp_make(&clock, WALL - NS_PER_S), WALL - NS_PER_S); /* it was set back */
    struct stamp_clock mount = {WALL + 3600 * NS_PER_S}; /* of a server that was wrong */
    assert_true(stamp_hear(&mount, WALL, 0, true));
    assert_int_equal(stamp_now(&mount, 0), WALL);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_order), cmocka_unit_test(test_ahead)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}

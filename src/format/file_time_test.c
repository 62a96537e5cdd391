/* SPDX-License-Identifier: MIT */
/* Times of files: which come back as they were, and what becomes of the others. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "format/relatime.h"

static void check(int64_t seconds, long ns, int64_t expected_s, long expected_ns)
{
    const struct timespec time = {seconds, ns};
    struct timespec back = file_time_split(file_time_of(time));
    assert_int_equal(back.tv_sec, expected_s);
    assert_int_equal(back.tv_nsec, expected_ns);
}

static void range(void **state)
{
    static const int64_t kept[] = {
        -2147483647,                   /* 1901-12-13 20:45:53 */
        -1,          0, 1, 2147483648, /* 2038 */
        10413792000,                   /* 2300 */
        16283462400,                   /* 2486-01-01 */
        16299260424,                   /* 2486-07-02 */
    };
    for (size_t i = 0; i < ARRAY_COUNT(kept); i++)
        check(kept[i], 999999999, kept[i], 999999999);
    check(-2147483648, 5, -2147483648, 0);
    check(-5364662400, 5, -2147483648, 0); /* 1800 */
    check(INT64_MIN, 5, -2147483648, 0);
    check(16299260425, 5, 16299260425, 0);
    check(32503680000, 5, 16299260425, 0); /* 3000 */
    check(INT64_MAX, 5, 16299260425, 0);
}

static void clock_time(void **state)
{
    const struct timespec time = {1700000000, 123456789};
    assert_int_equal(file_time_at(1700000000123456789).ns, file_time_of(time).ns);
}

static void read_counts(void **state)
{
    const uint64_t day_ns = 86400 * NS_PER_S;
    struct wire_attr attr = {.atime = {9 * day_ns}, .mtime = {9 * day_ns}, .ctime = {5 * day_ns}};
    assert_true(wire_read_counts(&attr, (struct file_time){9 * day_ns + 1}));
    attr.atime.ns++;
    assert_false(wire_read_counts(&attr, (struct file_time){10 * day_ns}));
    assert_true(wire_read_counts(&attr, (struct file_time){10 * day_ns + 1}));
    attr.ctime.ns = 9 * day_ns + 1;
    assert_true(wire_read_counts(&attr, (struct file_time){9 * day_ns + 2}));
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(range), cmocka_unit_test(clock_time),
                                       cmocka_unit_test(read_counts)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}

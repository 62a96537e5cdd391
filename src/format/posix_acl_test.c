/* SPDX-License-Identifier: MIT */
/* Goal: lists mean what Linux says they mean. Method: lists as setfacl makes them, and what ext4
 * answered for them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include <errno.h>
#include <sys/stat.h>

#include "format/posix_acl.h"

enum { USER_OBJ = 1, USER = 2, GROUP_OBJ = 4, GROUP = 8, MASK = 16, OTHER = 32 };
enum { EXEC = 1, WRITE = 2, READ = 4 };

static struct acl list(const struct acl_entry *entries, uint32_t count)
{
    struct acl acl = {.count = count};
    memcpy(acl.entries, entries, count * sizeof *entries);
    return acl;
}
#define LIST(...)                                                                                  \
    list((const struct acl_entry[]){__VA_ARGS__},                                                  \
         sizeof(const struct acl_entry[]){__VA_ARGS__} / sizeof(struct acl_entry))

/* u::rw-, u:5:rwx, u:6:---, g::r--, g:20:-w-, g:21:r-x, m::rw-, o::--x */
static struct acl full(void)
{
    return LIST({USER_OBJ, 6, 0}, {USER, 7, 5}, {USER, 0, 6}, {GROUP_OBJ, 4, 0}, {GROUP, 2, 20},
                {GROUP, 5, 21}, {MASK, 6, 0}, {OTHER, 1, 0});
}

static int judge(const struct acl *acl, uint32_t uid, uint32_t gid, uint32_t more, uint32_t want)
{
    const struct acl_case who = {uid, gid, &more, 1, .owner = 1, .owner_group = 10};
    return acl_judge(acl, &who, want);
}

static void test_judge(void **state)
{
    const struct acl acl = full();
    assert_int_equal(judge(&acl, 1, 99, 99, READ | WRITE), 0);
    assert_int_equal(judge(&acl, 1, 99, 99, EXEC), -EACCES); /* the owner, not the others */
    assert_int_equal(judge(&acl, 5, 99, 99, READ | WRITE), 0);
    assert_int_equal(judge(&acl, 5, 99, 99, EXEC), -EACCES); /* the mask */
    assert_int_equal(judge(&acl, 6, 10, 20, READ), -EACCES); /* by name, whatever his groups */
    assert_int_equal(judge(&acl, 7, 10, 99, READ), 0);
    assert_int_equal(judge(&acl, 7, 10, 99, WRITE), -EACCES);
    assert_int_equal(judge(&acl, 7, 10, 20, WRITE), 0);
    /* One group has to allow all of it. */
    assert_int_equal(judge(&acl, 7, 10, 20, READ | WRITE), -EACCES);
    assert_int_equal(judge(&acl, 7, 21, 99, EXEC), -EACCES);
    assert_int_equal(judge(&acl, 7, 99, 99, EXEC), 0);
    assert_int_equal(judge(&acl, 7, 99, 99, READ), -EACCES);
}

static void test_modes(void **state)
{
    struct acl acl = full(), plain = LIST({USER_OBJ, 7, 0}, {GROUP_OBJ, 5, 0}, {OTHER, 0, 0});
    assert_int_equal(acl_mode(&acl, S_IFREG | S_ISVTX), S_IFREG | S_ISVTX | 0661);
    acl_set_mode(&acl, 0540);
    assert_int_equal(acl_mode(&acl, 0), 0540);
    assert_int_equal(acl.entries[3].want, 4); /* the group stays; the mask changes */
    assert_true(acl_is_plain(&plain) && !acl_is_plain(&acl));
    assert_int_equal(acl_mode(&plain, 0), 0750);
    acl_set_mode(&plain, 0604);
    assert_int_equal(plain.entries[1].want, 0);

    acl = full();
    assert_int_equal(acl_inherit(&acl, S_IFREG | 0644), S_IFREG | 0640);
    assert_int_equal(acl.entries[6].want, 4);
    assert_int_equal(acl.entries[1].want, 7);
}

static void expect_invalid(struct acl acl)
{
    uint8_t room[META_ACL_MAX];
    struct acl read;
    assert_int_equal(acl_decode(slice_of(room, acl_encode(&acl, room)), &read), -EINVAL);
}

static void test_forms(void **state)
{
    uint8_t room[META_ACL_MAX];
    struct acl acl = full(), read;
    uint32_t bytes = acl_encode(&acl, room);
    assert_int_equal(bytes, 4 + 8 * 8);
    assert_int_equal(acl_decode(slice_of(room, bytes), &read), 0);
    assert_int_equal(read.count, 8);
    assert_memory_equal(read.entries, acl.entries, 64);
    assert_int_equal(acl_decode(slice_of(room, bytes - 1), &read), -EINVAL);
    assert_int_equal(acl_decode(slice_of(room, 4), &read), -EINVAL);
    assert_int_equal(acl_decode(slice_of(room, 0), &read), -EINVAL);
    room[0] = 1;
    assert_int_equal(acl_decode(slice_of(room, bytes), &read), -EINVAL);

    expect_invalid(LIST({USER_OBJ, 6, 0}, {GROUP_OBJ, 4, 0}));
    expect_invalid(LIST({USER_OBJ, 8, 0}, {GROUP_OBJ, 4, 0}, {OTHER, 1, 0}));
    expect_invalid(LIST({GROUP_OBJ, 4, 0}, {USER_OBJ, 6, 0}, {OTHER, 1, 0}));
    expect_invalid(LIST({USER_OBJ, 6, 0}, {USER_OBJ, 6, 0}, {GROUP_OBJ, 4, 0}, {OTHER, 1, 0}));
    expect_invalid(LIST({USER_OBJ, 6, 0}, {USER, 6, 5}, {GROUP_OBJ, 4, 0}, {OTHER, 1, 0}));
    expect_invalid(
        LIST({USER_OBJ, 6, 0}, {3, 6, 5}, {GROUP_OBJ, 4, 0}, {MASK, 7, 0}, {OTHER, 1, 0}));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_judge),
        cmocka_unit_test(test_modes),
        cmocka_unit_test(test_forms),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}

/* SPDX-License-Identifier: MIT */
/* Goal: a key allows what the map says, and nobody gets round it by his numbers.
 * Method: rules by example; translations against a plain table of all small numbers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include <arpa/inet.h>

#include "base/errors.h"
#include "map/map_internal.h"
#include "map/rights.h"

enum { FORGOTTEN = 4, MOUNT = 5, READER = 6, ADMIN = 7, GONE = 8, ENDS = 9 };

static struct map_view view_of(const struct map_header *header, const struct map_key *keys)
{
    static const struct map_site site;
    return (struct map_view){.header = header, .site = &site, .keys = keys, .refs = 1};
}

static void test_admit(void **state)
{
    const struct map_key keys[] = {
        {.number = MOUNT, .role = KEY_MOUNT},
        {.number = READER, .role = KEY_MOUNT, .rights.read_only = 1},
        {.number = ADMIN, .role = KEY_ADMIN},
        {.number = GONE, .role = KEY_MOUNT, .revoked = 1},
        {.number = ENDS, .role = KEY_ADMIN, .rights.ends_ns = 1000},
    };
    const struct map_header header = {.key_count = ARRAY_COUNT(keys)};
    const struct map_view view = view_of(&header, keys);
    static const struct {
        struct rpc_caller caller;
        enum rpc_type type;
        int result;
    } cases[] = {
        {{KEY_MOUNT, MOUNT}, RPC_UNLINK, 0},
        {{KEY_MOUNT, READER}, RPC_HELLO, 0},
        {{KEY_MOUNT, READER}, RPC_OPEN, 0},
        {{KEY_MOUNT, READER}, RPC_LOCK, 0},
        {{KEY_MOUNT, READER}, RPC_OBJ_READ, 0},
        {{KEY_MOUNT, READER}, RPC_GROW, -EROFS},
        {{KEY_MOUNT, READER}, RPC_SETXATTR, -EROFS},
        {{KEY_MOUNT, READER}, RPC_OBJ_WRITE, -EROFS},
        {{KEY_MOUNT, READER}, RPC_OBJ_COPY, -EROFS},
        {{KEY_ADMIN, ADMIN}, RPC_OBJ_WRITE, 0},
        {{KEY_MOUNT, GONE}, RPC_HELLO, -EKEYREJECTED},
        {{KEY_MOUNT, GONE}, RPC_GETATTR, -EKEYREJECTED},
        {{KEY_ADMIN, ENDS}, RPC_GETATTR, 0},
        {{KEY_MOUNT, 77}, RPC_HELLO, 0}, /* a newer map may have it */
        {{KEY_MOUNT, 77}, RPC_MAP_GET, 0},
        {{KEY_MOUNT, 77}, RPC_GETATTR, -ERR_BUSY},
        {{KEY_MOUNT, 77}, RPC_OBJ_WRITE, -ERR_BUSY},
        {{KEY_MOUNT, FORGOTTEN}, RPC_HELLO, -EKEYREJECTED},
        {{KEY_MOUNT, FORGOTTEN}, RPC_MAP_GET, -EKEYREJECTED},
        {{KEY_MOUNT, FORGOTTEN}, RPC_GETATTR, -EKEYREJECTED},
        {{KEY_ADMIN, FORGOTTEN}, RPC_GETATTR, 0},
        {{KEY_ADMIN, 77}, RPC_OBJ_WRITE, 0}, /* of who made the cluster */
        {{KEY_NODE, 77}, RPC_OBJ_WRITE, 0},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++)
        assert_int_equal(map_view_admit(&view, &cases[i].caller, cases[i].type, 999),
                         cases[i].result);
    const struct rpc_caller ends = {KEY_ADMIN, ENDS}, reader = {KEY_MOUNT, READER};
    assert_int_equal(map_view_admit(&view, &ends, RPC_GETATTR, 1000), -EKEYREJECTED);
    assert_int_equal(map_view_admit(NULL, &reader, RPC_GETATTR, 0), -ERR_BUSY);
    assert_int_equal(map_view_rights(&view, &reader)->read_only, 1);
    assert_int_equal(map_view_rights(&view, &ends)->read_only, 0);
    const struct map_rights *left =
        map_view_rights(&view, &(struct rpc_caller){KEY_MOUNT, FORGOTTEN});
    assert_true(left->read_only && left->squash == MAP_SQUASH_ALL && left->volume == UINT32_MAX);
}

/* Every request that changes files is known as one, since a read-only key may send all others. */
static void test_changes(void **state)
{
    static const uint8_t reads[] = {
        RPC_LOOKUP,      RPC_GETATTR,    RPC_READLINK,
        RPC_OPEN,        RPC_RELEASE,    RPC_READDIR,
        RPC_GETXATTR,    RPC_LISTXATTR,  RPC_STATFS,
        RPC_INLINE_READ, RPC_SYNC,       RPC_LOCK,
        RPC_GETLOCK,     RPC_LOCK_CHASE, RPC_OBJ_READ,
        RPC_OBJ_SYNC,    RPC_OBJ_MAP,    RPC_TRASH,
        RPC_CHANGED,     RPC_USAGE,      RPC_LIMITS,
        RPC_CLONE,       RPC_CELL_READ,  RPC_OBJ_WHERE,
        RPC_HOLDERS,     RPC_FEED_CLAIM, RPC_FEED_LIST,
        RPC_FEED_GET,    RPC_FEED_WAIT,  RPC_FEED_SUM,
        RPC_GETATTRS,    RPC_WALK,       RPC_DELEGATE /* which refuses such a key itself */,
        RPC_DELEGATIONS, RPC_PINNER};
    for (uint32_t type = 0; type <= RPC_TYPE_MAX; type++) {
        bool is_read = !rpc_row(type)->in_session || memchr(reads, (int)type, sizeof reads);
        assert_int_equal(rpc_changes(type), !is_read);
    }
}

static void test_ids(void **state)
{
    const struct map_rights mapped = {
        .ids = {{MAP_ID_USER | MAP_ID_GROUP, 0, 100, 10}, {MAP_ID_USER, 20, 0, 5}}};
    struct map_rights squashed = mapped;
    const struct map_rights plain = {.squash = MAP_SQUASH_ROOT, .squash_uid = 98, .squash_gid = 99};
    squashed.squash = MAP_SQUASH_ROOT;
    squashed.squash_uid = 98;
    for (uint32_t id = 0; id < 200; id++) {
        uint32_t user = id < 10 ? id + 100 : id >= 20 && id < 25 ? id - 20 : MAP_ID_NONE;
        uint32_t group = id < 10 ? id + 100 : MAP_ID_NONE;
        assert_int_equal(map_rights_id_in(&mapped, MAP_ID_USER, id), user);
        assert_int_equal(map_rights_id_in(&mapped, MAP_ID_GROUP, id), group);
        assert_int_equal(map_rights_id_in(&squashed, MAP_ID_USER, id), user ? user : 98);
        assert_int_equal(map_rights_id_in(&plain, MAP_ID_GROUP, id), id ? id : 99);
        assert_int_equal(map_rights_id_out(&plain, MAP_ID_GROUP, id), id);
        if (user != MAP_ID_NONE)
            assert_int_equal(map_rights_id_out(&mapped, MAP_ID_USER, user), id);
    }
    assert_int_equal(map_rights_id_out(&mapped, MAP_ID_USER, 7), MAP_ID_OVERFLOW);
    assert_int_equal(map_rights_id_out(&mapped, MAP_ID_GROUP, 0), MAP_ID_OVERFLOW);
    squashed.squash = MAP_SQUASH_ALL;
    assert_int_equal(map_rights_id_in(&squashed, MAP_ID_USER, 150), 98); /* without a number, too */
    assert_true(map_rights_renumber(&plain) && map_rights_renumber(&mapped));
    assert_false(map_rights_renumber(&(struct map_rights){.read_only = 1}));
}

/* Ranges that lie apart, that overlap their own image, and that form a chain. */
static void test_ids_cross(void **state)
{
    static const struct map_id_range tables[][MAP_ID_RANGES_MAX] = {
        {{MAP_ID_USER, 10, 50, 10}},
        {{MAP_ID_USER, 10, 13, 40}},
        {{MAP_ID_USER, 0, 20, 15}, {3, 25, 70, 20}, {MAP_ID_GROUP, 60, 5, 9}, {1, 80, 3, 4}},
    };
    static const struct map_id_range all[MAP_ID_RANGES_MAX] = {{3, 0, 1, MAP_ID_NONE - 1}};
    for (uint32_t i = 0; i < 2 * ARRAY_COUNT(tables); i++) {
        const enum map_id_kind kind = i % 2 ? MAP_ID_USER : MAP_ID_GROUP;
        for (uint32_t id = 0; id < 120; id++) {
            const uint32_t here = map_ids_cross(tables[i / 2], kind, id, true);
            assert_int_equal(map_ids_cross(tables[i / 2], kind, here, false), id);
            assert_true(id < 90 || here == id);
        }
    }
    assert_int_equal(map_ids_cross(tables[0], MAP_ID_USER, 13, true), 53);
    assert_int_equal(map_ids_cross(tables[0], MAP_ID_USER, 53, true), 13);
    assert_int_equal(map_ids_cross(tables[0], MAP_ID_GROUP, 53, true), 53);
    assert_int_equal(map_ids_cross(all, MAP_ID_USER, MAP_ID_NONE - 1, true), 0);
    assert_int_equal(map_ids_cross(all, MAP_ID_USER, MAP_ID_NONE, true), MAP_ID_NONE);
}

static void test_valid(void **state)
{
    static const struct map_rights good[] = {
        {0},
        {.ends_ns = 1, .read_only = 1, .squash = MAP_SQUASH_ALL, .squash_uid = 5},
        {.ids = {{3, 0, 0, UINT32_MAX}}},
        {.ids = {{1, 0, 100, 10}, {2, 5, 105, 10}, {1, 10, 90, 10}}},
    };
    static const struct map_rights bad[] = {
        {.read_only = 2},
        {.squash = 3},
        {.squash_uid = 5},
        {.squash = MAP_SQUASH_ROOT, .squash_gid = UINT32_MAX},
        {.ids = {{4, 0, 0, 1}}},
        {.ids = {{3, 0, 0, 0}}},
        {.ids = {{0, 0, 0, 1}}},
        {.ids = {{3, 1, 0, UINT32_MAX}}},
        {.ids = {{3, 0, 1, UINT32_MAX}}},
        {.ids = {{0}, {3, 0, 0, 1}}},
        {.ids = {{1, 0, 100, 10}, {3, 9, 200, 10}}},
        {.ids = {{1, 0, 100, 10}, {3, 10, 91, 10}}},
    };
    for (size_t i = 0; i < ARRAY_COUNT(good); i++)
        assert_true(map_rights_valid(&good[i], KEY_MOUNT));
    for (size_t i = 0; i < ARRAY_COUNT(bad); i++)
        assert_false(map_rights_valid(&bad[i], KEY_MOUNT));
    assert_true(map_rights_valid(&(struct map_rights){.ends_ns = 1}, KEY_ADMIN));
    assert_false(map_rights_valid(&(struct map_rights){.read_only = 1}, KEY_ADMIN));
}

static bool admits(const struct map_export *export, const char *text)
{
    struct net_addr addr = {.port = 2000};
    assert_int_equal(inet_pton(AF_INET6, text, addr.ip), 1);
    return map_export_admits(export, &addr);
}

static const struct map_key exported = {
    .role = KEY_MOUNT,
    .name = "home",
    .export = {MAP_EXPORT_SYS,
               2,
               {{{[10] = 0xff, 0xff, 10, 16}, 96 + 12}, {{0xfd, [15] = 1}, 128}}},
};

static void test_export_admits(void **state)
{
    const struct map_export *export = &exported.export;
    const struct map_export all = {.flags = MAP_EXPORT_SYS, .net_count = 1}, none = {0};
    assert_true(admits(export, "::ffff:10.16.0.0") && admits(export, "::ffff:10.31.255.255"));
    assert_false(admits(export, "::ffff:10.15.255.255") || admits(export, "::ffff:10.32.0.0"));
    assert_true(admits(export, "fd00::1"));
    assert_false(admits(export, "fd00::3") || admits(export, "::a10:1"));
    assert_true(admits(&all, "::ffff:1.2.3.4") && admits(&all, "::1"));
    assert_false(admits(&none, "::ffff:1.2.3.4"));
}

static void test_export_valid(void **state)
{
    static const char *const names[] = {"", ".", "..", "a/b", "-a", "a b", "a\n"};
    struct map_key bad[8];
    assert_true(map_export_valid(&exported));
    assert_true(map_export_valid(&(struct map_key){.role = KEY_ADMIN, .name = "a/b"}));
    for (size_t i = 0; i < ARRAY_COUNT(bad); i++)
        bad[i] = exported;
    bad[0].role = KEY_ADMIN;
    bad[1].export.flags = 0;
    bad[2].export.flags = MAP_EXPORT_TLS;
    bad[3].export.flags |= 128;
    bad[4].export.net_count = 1; /* the second one is not empty */
    bad[5].export.net_count = MAP_EXPORT_NETS_MAX + 1;
    bad[6].export.nets[1].prefix = 129;
    bad[7].export.nets[0].prefix--; /* its last bit is set */
    for (size_t i = 0; i < ARRAY_COUNT(bad); i++)
        assert_false(map_export_valid(&bad[i]));
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        struct map_key key = exported;
        memcpy(key.name, names[i], strlen(names[i]) + 1);
        assert_false(map_export_valid(&key));
    }
    assert_true(map_export_name_valid("Home_2.old-1"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_export_admits), cmocka_unit_test(test_export_valid),
        cmocka_unit_test(test_admit),         cmocka_unit_test(test_changes),
        cmocka_unit_test(test_ids),           cmocka_unit_test(test_ids_cross),
        cmocka_unit_test(test_valid)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}

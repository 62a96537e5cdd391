/* SPDX-License-Identifier: MIT */
/* Goal: records of two groups count as ordered only if the order of the journals says so; and what
 * a journal says twice, because a checkpoint began, is understood however much of it there is.
 * Method: replicas without a store, and maps made by hand. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/mem.h"
#include "group/group_internal.h"

enum { OURS = 1, THEIRS = 2, EPOCH = 5 };

static struct map_header header;
static struct map_group groups[2];
static struct map_view view = {.header = &header, .groups = groups, .refs = 1};

struct map_view *map_client_view(struct map_client *client)
{
    (void)client;
    return &view;
}

/* What else groups ask of it is not asked here. */
int map_client_change_group(struct map_client *client, uint32_t group, uint32_t epoch,
                            enum group_change_op op, uint32_t node, uint64_t deadline_ns)
{
    fail();
    return 0;
}
void map_client_suspect(struct map_client *client, uint32_t node, uint64_t incarnation)
{
    fail();
}
int map_client_admit(struct map_client *client, const struct map_sender *sender)
{
    fail();
    return 0;
}
void map_client_poke(struct map_client *client)
{
    fail();
}

uint64_t map_lease_regained_ns(const struct map_lease *lease)
{
    fail();
    return 0;
}
uint64_t map_lease_wall_ns(const struct map_lease *lease)
{
    fail();
    return 0;
}
bool map_lease_valid(const struct map_lease *lease)
{
    fail();
    return false;
}

/* ---- order ----------------------------------------------------------------------------------- */

static void set_up(struct group_host *host, struct group **ret_group)
{
    static const struct map_group three = {
        .kind = MAP_GROUP_META,
        .epoch = EPOCH,
        .primary = 1,
        .member_count = 3,
        .members = {{1, MAP_MEMBER_IN_SYNC}, {2, MAP_MEMBER_IN_SYNC}, {3, MAP_MEMBER_IN_SYNC}},
    };
    header = (struct map_header){.version = 1, .copies = 3, .min_in_sync = 1, .group_count = 2};
    groups[0] = groups[1] = three;
    groups[0].id = OURS;
    groups[1].id = THEIRS;
    *host = (struct group_host){.min_in_sync = 1};
    htable_init(&host->groups);
    struct group *group = group_new(host, OURS);
    group->epoch = EPOCH;
    group->role = ROLE_PRIMARY;
    group->in_sync_count = 3;
    *ret_group = group;
}

static void tear_down(struct group_host *host, struct group *group)
{
    htable_remove(&host->groups, &group->node);
    log_reset(&group->log, 0);
    mem_free(group->log.ring);
    mem_free(group);
    htable_fini(&host->groups);
}

static void test_same_members(void **state)
{
    struct group_host host;
    struct group *group;
    (void)state;
    set_up(&host, &group);
    assert_int_equal(group_order_epoch(group), EPOCH);
    assert_true(group_order_holds(group, THEIRS, EPOCH));
    groups[1].members[0] = (struct map_member){3, MAP_MEMBER_IN_SYNC}; /* in another order */
    groups[1].members[2] = (struct map_member){1, MAP_MEMBER_IN_SYNC};
    assert_true(group_order_holds(group, THEIRS, EPOCH));
    assert_false(group_order_holds(group, THEIRS, EPOCH - 1)); /* told before the map changed */
    assert_false(group_order_holds(group, THEIRS, EPOCH + 1)); /* we have an old map */
    groups[0].epoch++;
    assert_false(group_order_holds(group, THEIRS, EPOCH)); /* we do not act by the map yet */
    tear_down(&host, group);
}

static void test_unlike_members(void **state)
{
    struct group_host host;
    struct group *group;
    (void)state;
    set_up(&host, &group);
    groups[1].members[2].node = 4;
    assert_false(group_order_holds(group, THEIRS, EPOCH));
    groups[1].members[2].node = 3;
    groups[1].members[2].state = MAP_MEMBER_JOINING;
    assert_false(group_order_holds(group, THEIRS, EPOCH));
    groups[0].members[2].state = MAP_MEMBER_JOINING;
    group->in_sync_count = 2;
    assert_true(group_order_holds(group, THEIRS, EPOCH)); /* two are the same two */
    tear_down(&host, group);
}

static void test_unsteady(void **state)
{
    struct group_host host;
    struct group *group;
    (void)state;
    set_up(&host, &group);
    group_order_ends(group);
    assert_int_equal(group_order_epoch(group), 0);
    assert_false(group_order_holds(group, THEIRS, EPOCH));
    group->epoch = groups[0].epoch = EPOCH + 1; /* the answer to what was asked */
    assert_true(group_order_holds(group, THEIRS, EPOCH));
    group->in_sync_count = 4; /* one of them will be taken out unasked */
    assert_int_equal(group_order_epoch(group), 0);
    group->in_sync_count = 3;
    group->role = ROLE_RECOVERING;
    assert_int_equal(group_order_epoch(group), 0);
    tear_down(&host, group);
}

/* ---- a log that a checkpoint wrote again ----------------------------------------------------- */

static void replay(struct group_host *host, uint64_t seq, uint32_t epoch)
{
    const struct disk_group_record prefix = {.kind = GROUP_RECORD_NOOP,
                                             .group_kind = MAP_GROUP_META};
    const struct store_log_record record = {
        .group = OURS, .epoch = epoch, .seq = seq, .payload = slice_of(&prefix, sizeof prefix)};
    group_host_log_ops.replay_record(host, &record);
}

/* The power went while it was written again: the rest is still there from the first time. */
static void test_logged_again(void **state)
{
    struct group_host host;
    struct group *group;
    (void)state;
    set_up(&host, &group);
    for (uint64_t seq = 1; seq <= 3; seq++)
        replay(&host, seq, EPOCH);
    replay(&host, 1, EPOCH);
    assert_int_equal(group_last(group), 3);
    replay(&host, 2, EPOCH + 1); /* another one in its place: those behind it are void (I5) */
    assert_int_equal(group_last(group), 2);
    tear_down(&host, group);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_same_members),
        cmocka_unit_test(test_unlike_members),
        cmocka_unit_test(test_unsteady),
        cmocka_unit_test(test_logged_again),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}

/* SPDX-License-Identifier: MIT */
/* Goal: an early flush (flush.c) saves time, and promises no more than a usual one.
 * Method: a writer appends a row, waits for its commit, and then flushes, as a server does for an
 * fsync. Messages and flushes take fixed times. Nodes lose power right after the answer. */
#include "group/group_test_util.h"

#define TRIP_NS  (4 * NS_PER_MS) /* to another node and back */
#define FLUSH_NS (10 * NS_PER_MS)

struct sync {
    bool early;
    uint32_t row;
    int result;
    uint64_t took_ns; /* 0: it runs */
};

static void sync_fiber(void *arg)
{
    struct sync *sync = arg;
    const uint64_t begin_ns = env_now_ns();
    struct group *group;
    struct store_batch batch;
    uint8_t key[9];
    uint64_t seq;
    store_batch_init(&batch);
    store_batch_put(&batch, group_fixture_key(key, GROUP, sync->row), slice_of("row", 3));
    const struct group_append append = {.kind = GROUP_RECORD_BATCH,
                                        .payload = slice_of(batch.bytes, batch.used)};
    int result = group_find_serving(world.hosts[0].groups, MAP_GROUP_META, GROUP, 0, true, &group);
    if (result == 0)
        result = group_append(group, &append, &seq);
    store_batch_fini(&batch);
    if (result == 0 && sync->early)
        group_flush_early(group);
    if (result == 0)
        result = group_wait(group, seq);
    sync->result = result < 0 ? result : group_flush(group);
    sync->took_ns = env_now_ns() - begin_ns;
}

static bool has_ended(void *context)
{
    return ((const struct sync *)context)->took_ns > 0;
}

/* How long it has taken. */
static uint64_t sync_row(uint32_t row, bool early)
{
    struct sync sync = {.early = early, .row = row};
    reactor_spawn(sim_node_reactor(world.hosts[0].sim_node), "sync", sync_fiber, &sync);
    assert_true(sim_run_until(world.sim, has_ended, &sync, sim_now_ns(world.sim) + 60 * NS_PER_S));
    assert_int_equal(sync.result, 0);
    return sync.took_ns;
}

static void start(uint64_t seed)
{
    world_start(seed);
    struct sim_net_config net = *sim_net_config(world.sim);
    net.delay_min_ns = net.delay_max_ns = TRIP_NS / 2;
    sim_net_configure(world.sim, &net);
    set_flush_time(1, NS_PER_MS);
    set_flush_time(2, FLUSH_NS);
    sim_run_for(world.sim, NS_PER_S);
}

static void a_round_trip_is_saved(void **state)
{
    start(1);
    assert_in_range(sync_row(1, false), 2 * TRIP_NS + FLUSH_NS, 2 * TRIP_NS + FLUSH_NS + NS_PER_MS);
    sim_run_for(world.sim, NS_PER_S);
    assert_in_range(sync_row(2, true), TRIP_NS + FLUSH_NS, TRIP_NS + FLUSH_NS + NS_PER_MS);
    sim_free(world.sim);
}

static void look_fiber(void *arg)
{
    struct sync *look = arg;
    struct group *group;
    uint8_t key[9], value[8];
    uint64_t seen = 0;
    look->result =
        group_find_serving(world.hosts[1].groups, MAP_GROUP_META, GROUP, 0, false, &group);
    if (look->result == 0)
        look->result =
            group_get(group, group_fixture_key(key, GROUP, look->row), value, sizeof value, &seen);
}

static void the_member_alone_has_the_row(void **state)
{
    for (uint64_t seed = 1; seed <= 6; seed++) {
        struct sync look = {.row = 1};
        start(seed);
        (void)sync_row(look.row, true);
        for (uint32_t id = 1; id <= 2; id++) {
            world.hosts[id - 1].groups = NULL;
            world.hosts[id - 1].alive = false;
            sim_node_power_off(world.hosts[id - 1].sim_node);
        }
        member(1)->state = MAP_MEMBER_LOST;
        world.group.primary = 2;
        world.group.epoch++;
        restart(2);
        sim_run_for(world.sim, NS_PER_S);
        reactor_spawn(sim_node_reactor(world.hosts[1].sim_node), "look", look_fiber, &look);
        sim_run_for(world.sim, NS_PER_MS);
        assert_int_equal(look.result, 3);
        sim_free(world.sim);
    }
}

/* FL1 */
static void none_begins_beside_a_joining_member(void **state)
{
    start(1);
    set_flush_time(3, 60 * NS_PER_S); /* so it follows the log, and is not taken in */
    world.group.members[world.group.member_count++] = (struct map_member){3, MAP_MEMBER_JOINING};
    tell_all();
    sim_run_for(world.sim, NS_PER_S);
    assert_true(sync_row(1, true) >= 2 * TRIP_NS + FLUSH_NS);
    sim_free(world.sim);
}

/* FL3: the member's connection stays, so only a deadline would end the round. */
static void a_silent_member_costs_no_more_time(void **state)
{
    uint64_t took_ns[2];
    for (uint32_t early = 0; early < 2; early++) {
        start(1);
        sim_pause(world.hosts[1].sim_node, true);
        took_ns[early] = sync_row(1, early);
        assert_int_equal(member(2)->state, MAP_MEMBER_JOINING);
        sim_free(world.sim);
    }
    assert_true(took_ns[true] < took_ns[false] + 100 * NS_PER_MS);
}

static void a_hung_disk_is_waited_for_once(void **state)
{
    for (uint32_t early = 0; early < 2; early++) {
        start(1);
        world.map_ns = 50 * NS_PER_MS;
        set_flush_time(2, 90 * NS_PER_S);
        assert_in_range(sync_row(1, early), 10 * NS_PER_S, 11 * NS_PER_S);
        sim_free(world.sim);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_round_trip_is_saved),
        cmocka_unit_test(the_member_alone_has_the_row),
        cmocka_unit_test(none_begins_beside_a_joining_member),
        cmocka_unit_test(a_silent_member_costs_no_more_time),
        cmocka_unit_test(a_hung_disk_is_waited_for_once),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}

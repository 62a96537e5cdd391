/* SPDX-License-Identifier: MIT */
/* Goal: a record that cannot be applied costs no copy. Method: three nodes on the simulator with
 * real rpc and store, whose content refuses a certain record on some nodes or on all; the map is a
 * stand-in that hands out configurations. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/log.h"
#include "env/sim.h"
#include "format/wire_group.h"
#include "format/wire_map.h"
#include "format/wire_status.h"
#include "group/group.h"
#include "group/group_fixture.h"

enum { NODES = 3, GROUP = 1, POISON = 666, ALL = 7 };

struct host {
    uint32_t id;
    uint32_t starts;
    struct sim_node *sim_node;
    char disk[16];
    struct rpc *rpc;
    struct store *store;
    struct group_host *groups;
};

struct world {
    struct sim *sim;
    struct host hosts[NODES];
    struct map_group group;
    uint32_t refuse; /* bit per node: POISON cannot be applied there */
};

static struct world world;

/* ---- the stand-in for the map ---------------------------------------------------------------- */

struct map_view *map_client_view(struct map_client *client)
{
    static struct map_header header;
    static struct map_node nodes[NODES];
    static struct map_group groups[1];
    static struct map_view view;
    (void)client;
    groups[0] = world.group;
    header = (struct map_header){.version = world.group.epoch,
                                 .node_count = NODES,
                                 .group_count = 1,
                                 .copies = NODES,
                                 .min_in_sync = 1};
    for (uint32_t i = 0; i < NODES; i++)
        group_fixture_node(&nodes[i], i + 1, MAP_NODE_UP, world.hosts[i].starts);
    view = (struct map_view){.header = &header, .nodes = nodes, .groups = groups, .refs = 1};
    return &view;
}

static void tell_fiber(void *arg)
{
    struct host *host = arg;
    fiber_sleep(100 * NS_PER_US);
    if (host->groups)
        group_host_map_changed(host->groups, map_client_view(NULL));
}

static void tell_all(void)
{
    world.group.epoch++;
    for (uint32_t i = 0; i < NODES; i++) {
        if (world.hosts[i].groups) /* who starts looks by itself */
            reactor_spawn(sim_node_reactor(world.hosts[i].sim_node), "tell", tell_fiber,
                          &world.hosts[i]);
    }
}

int map_client_change_group(struct map_client *client, uint32_t group, uint32_t epoch,
                            enum group_change_op op, uint32_t node, uint64_t deadline_ns)
{
    (void)client;
    (void)deadline_ns;
    struct map_member *member = &world.group.members[node - 1];
    if (group != GROUP || epoch != world.group.epoch)
        return -ERR_CAS_FAILED;
    if (op == GROUP_CHANGE_LEAD)
        world.group.primary = node;
    else
        member->state = op == GROUP_CHANGE_IN_SYNC ? MAP_MEMBER_IN_SYNC : MAP_MEMBER_JOINING;
    tell_all();
    return 0;
}

/* ---- content: one row a record --------------------------------------------------------------- */

static int content_apply(void *context, struct group *group, const struct store_log_record *record,
                         struct store_batch *batch)
{
    const struct host *host = context;
    uint8_t key[9];
    (void)group;
    uint32_t number = be32_load(record->payload.data);
    if (number == POISON && (world.refuse & 1u << (host->id - 1)))
        return -ERR_CORRUPT_DISK;
    store_batch_put(batch, group_fixture_key(key, GROUP, number), slice_of("data", 4));
    return 0;
}
static bool content_check(const struct store_log_record *record)
{
    return record->payload.bytes == sizeof(uint32_t);
}
static const struct group_content_ops content = {
    .check_content = content_check,
    .apply = content_apply,
    .serving = group_fixture_serving,
    .ceased = group_fixture_ceased,
    .extent_of = group_fixture_extent_of,
};

/* ---- nodes ----------------------------------------------------------------------------------- */

static void start_fiber(void *arg)
{
    struct host *host = arg;
    const struct group_fixture fixture = {
        .id = host->id,
        .incarnation = host->starts,
        .disk = host->disk,
        .log_memory_bytes = 1 * MIB,
        .content = &content,
        .context = host,
        .store = &host->store,
    };
    struct group_host *groups;
    int result = group_fixture_start(&fixture, &host->rpc, &groups);
    assert(result == 0);
    host->groups = groups;
    group_host_start(groups, (struct map_client *)(void *)&world,
                     (struct map_lease *)(void *)&world);
}

static void host_start(struct host *host)
{
    host->starts++;
    reactor_spawn(sim_node_reactor(host->sim_node), "start", start_fiber, host);
}

static void run_for(uint64_t seconds)
{
    sim_run_for(world.sim, seconds * NS_PER_S);
}

static void world_start(uint64_t seed)
{
    log_set_level(getenv("CFS_LOG") ? LOG_DEBUG : LOG_ERROR);
    world = (struct world){.sim = sim_new(seed)};
    world.group = (struct map_group){
        .id = GROUP, .kind = MAP_GROUP_DATA, .epoch = 1, .primary = 1, .member_count = NODES};
    for (uint32_t i = 0; i < NODES; i++) {
        struct host *host = &world.hosts[i];
        char text[32];
        (void)snprintf(text, sizeof text, "10.0.0.%u", i + 1);
        (void)snprintf(host->disk, sizeof host->disk, "/d%u", i + 1);
        world.group.members[i] = (struct map_member){(uint16_t)(i + 1), MAP_MEMBER_IN_SYNC};
        host->id = i + 1;
        host->sim_node = sim_node_new(world.sim, text);
        host_start(host);
    }
    run_for(1);
}

/* ---- requests -------------------------------------------------------------------------------- */

struct append {
    uint32_t number;
    uint32_t payload_bytes;
    int result;
    bool done;
};

static void append_fiber(void *arg)
{
    struct append *append = arg;
    struct host *host = &world.hosts[world.group.primary - 1];
    uint8_t payload[8] = {0};
    struct group *group;
    uint64_t seq;
    be32_store(payload, append->number);
    const struct group_append record = {.kind = GROUP_RECORD_CONTENT,
                                        .payload = slice_of(payload, append->payload_bytes)};
    append->result = group_find_serving(host->groups, MAP_GROUP_DATA, GROUP, 0, true, &group);
    if (append->result == 0)
        append->result = group_append(group, &record, &seq);
    if (append->result == 0)
        append->result = group_wait(group, seq);
    append->done = true;
}

static int append_sized(uint32_t number, uint32_t payload_bytes)
{
    static struct append append;
    append = (struct append){.number = number, .payload_bytes = payload_bytes};
    reactor_spawn(sim_node_reactor(world.hosts[world.group.primary - 1].sim_node), "append",
                  append_fiber, &append);
    run_for(3);
    assert_true(append.done);
    return append.result;
}

static int append(uint32_t number)
{
    return append_sized(number, sizeof number);
}

struct skip {
    uint64_t seq;
    int result;
    bool done;
};

static void skip_fiber(void *arg)
{
    struct skip *skip = arg;
    struct host *host = &world.hosts[world.group.primary - 1];
    const struct wire_group_skip_req body = {.seq = skip->seq};
    struct map_node node;
    struct net_addr addr;
    group_fixture_node(&node, host->id, MAP_NODE_UP, host->starts);
    map_node_addr(&node, &addr);
    struct rpc_call call = {.type = RPC_GROUP_SKIP,
                            .group = GROUP,
                            .epoch = world.group.epoch,
                            .body = &body,
                            .deadline_ns = env_now_ns() + 10 * NS_PER_S};
    /* From another node, as the operator's tool would. */
    skip->result = rpc_call(world.hosts[host->id % NODES].rpc, &addr, &call);
    rpc_call_fini(&call);
    skip->done = true;
}

static int skip_record(uint64_t seq)
{
    static struct skip skip;
    skip = (struct skip){.seq = seq};
    reactor_spawn(sim_node_reactor(world.hosts[world.group.primary % NODES].sim_node), "skip",
                  skip_fiber, &skip);
    run_for(10);
    assert_true(skip.done);
    return skip.result;
}

/* ---- what the nodes have --------------------------------------------------------------------- */

struct ask_status {
    struct host *host;
    struct wire_status_group row;
    uint32_t count;
};

static void status_fiber(void *arg)
{
    struct ask_status *ask = arg;
    ask->count = group_host_status(ask->host->groups, &ask->row, 1);
}

static struct wire_status_group status_of(uint32_t index)
{
    static struct ask_status ask;
    ask = (struct ask_status){.host = &world.hosts[index]};
    reactor_spawn(sim_node_reactor(ask.host->sim_node), "status", status_fiber, &ask);
    sim_run_for(world.sim, NS_PER_MS);
    assert_int_equal(ask.count, 1);
    return ask.row;
}

struct look {
    struct host *host;
    uint32_t number;
    int result;
    bool done;
};

static void look_fiber(void *arg)
{
    struct look *look = arg;
    uint8_t key[9], value[8];
    look->result = store_get(look->host->store, group_fixture_key(key, GROUP, look->number), value,
                             sizeof value);
    look->done = true;
}

/* How many nodes have the row. */
static uint32_t copies_of(uint32_t number)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < NODES; i++) {
        static struct look look;
        look = (struct look){.host = &world.hosts[i], .number = number};
        reactor_spawn(sim_node_reactor(look.host->sim_node), "look", look_fiber, &look);
        run_for(1);
        assert_true(look.done);
        count += look.result == 4;
    }
    return count;
}

/* ---------------------------------------------------------------------------------------------- */

static void test_poison(void **state)
{
    (void)state;
    world_start(1);
    world.refuse = ALL;
    for (uint32_t i = 1; i <= 5; i++)
        assert_int_equal(append(i), 0);
    assert_true(append(POISON) < 0); /* not acknowledged */
    run_for(10);
    uint64_t record = status_of(0).halted_seq;
    assert_true(record > 5);
    for (uint32_t i = 0; i < NODES; i++) {
        assert_int_equal(status_of(i).state, STATUS_GROUP_HALTED);
        assert_int_equal(status_of(i).halted_seq, record);
        assert_int_equal(status_of(i).halted_error, -ERR_CORRUPT_DISK);
        assert_int_equal(world.group.members[i].state, MAP_MEMBER_IN_SYNC);
    }
    assert_true(append(6) < 0);
    assert_int_equal(copies_of(5), NODES);

    /* a restarted process finds the same, and lives */
    sim_node_crash(world.hosts[0].sim_node);
    world.hosts[0].groups = NULL;
    world.group.members[0].state = MAP_MEMBER_JOINING;
    world.group.primary = 2;
    tell_all();
    sim_node_restart(world.hosts[0].sim_node);
    host_start(&world.hosts[0]);
    run_for(10);
    assert_int_equal(copies_of(5), NODES);
    assert_int_equal(status_of(1).halted_seq, record);

    /* the operator's way on */
    assert_int_equal(skip_record(record + 1), -EINVAL);
    assert_int_equal(skip_record(record), 0);
    run_for(20);
    assert_int_equal(append(7), 0);
    for (uint32_t i = 0; i < NODES; i++) {
        assert_int_equal(status_of(i).state, STATUS_GROUP_SERVING);
        assert_int_equal(world.group.members[i].state, MAP_MEMBER_IN_SYNC);
    }
    run_for(2);
    assert_int_equal(copies_of(5), NODES);
    assert_int_equal(copies_of(7), NODES);
    assert_int_equal(copies_of(POISON), 0);
    sim_free(world.sim);
}

/* The trouble is one copy's own: it is made anew from the others. */
static void one_copy(uint32_t index)
{
    world_start(2 + index);
    world.refuse = 1u << index;
    assert_int_equal(append(1), 0);
    (void)append(POISON); /* the primary that cannot apply it gives no answer */
    run_for(30);
    assert_int_equal(append(2), 0);
    run_for(2);
    for (uint32_t i = 0; i < NODES; i++) {
        assert_int_equal(status_of(i).state, STATUS_GROUP_SERVING);
        assert_int_equal(world.group.members[i].state, MAP_MEMBER_IN_SYNC);
    }
    assert_int_equal(copies_of(1), NODES);
    assert_int_equal(copies_of(POISON), NODES);
    assert_int_equal(copies_of(2), NODES);
    sim_free(world.sim);
}

static void test_bad_primary(void **state)
{
    (void)state;
    one_copy(0);
}

static void test_bad_member(void **state)
{
    (void)state;
    one_copy(1);
}

/* What its form shows to be no record of the group is refused, and nothing halts. */
static void test_refused(void **state)
{
    (void)state;
    world_start(9);
    assert_int_equal(append_sized(1, 7), -ERR_CORRUPT_WIRE);
    assert_int_equal(append(2), 0);
    run_for(2);
    assert_int_equal(copies_of(2), NODES);
    assert_int_equal(copies_of(1), 0);
    sim_free(world.sim);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_poison),
        cmocka_unit_test(test_bad_primary),
        cmocka_unit_test(test_bad_member),
        cmocka_unit_test(test_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}

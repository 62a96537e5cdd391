/* SPDX-License-Identifier: MIT */
/* Goal: a joining member may have very many rows where its primary has few. It deletes them
 * without keeping its node from other work, or its primary waiting. What is left behind those that
 * came does not reach back over them. Method: a slow node on the simulator joins, and the test is
 * its primary. The map is a stand-in. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "env/sim.h"
#include "group/group_fixture.h"
#include "group/group_internal.h"

enum { GROUP = 1, SELF = 1, PRIMARY = 2, NODES = 2, ROWS = 8000 };
#define TURN_NS   (100 * NS_PER_MS)
#define ANSWER_NS (5 * NS_PER_S)

static struct map_header header = {
    .version = 1, .node_count = NODES, .group_count = 1, .copies = 2, .min_in_sync = 1};
static struct map_node nodes[NODES];
static struct map_group map_group = {
    .id = GROUP,
    .kind = MAP_GROUP_META,
    .epoch = 1,
    .primary = PRIMARY,
    .member_count = 2,
    .members = {{SELF, MAP_MEMBER_JOINING}, {PRIMARY, MAP_MEMBER_IN_SYNC}}};
static struct map_view view = {.header = &header, .nodes = nodes, .groups = &map_group, .refs = 1};

static struct {
    struct sim_node *member;
    struct store *store; /* the member's */
    bool emptied;        /* it waits for the scan */
    bool trimmed;        /* behind the row that came */
    uint32_t unfinished; /* answers that say so */
    int result;          /* the last answer */
    bool done;
} test;

struct map_view *map_client_view(struct map_client *client)
{
    (void)client;
    return &view;
}
int map_client_change_group(struct map_client *client, uint32_t group, uint32_t epoch,
                            enum group_change_op op, uint32_t node, uint64_t deadline_ns)
{
    (void)client;
    (void)group;
    (void)epoch;
    (void)op;
    (void)node;
    (void)deadline_ns;
    return -ERR_CAS_FAILED;
}

static bool reaches_back(void *context, struct slice last, struct slice key, struct slice value)
{
    (void)context;
    (void)last;
    (void)key;
    (void)value;
    return false;
}

static int keep(void *context, struct group *group, struct slice last, struct slice key,
                struct slice value, struct store_batch *batch)
{
    (void)context;
    (void)group;
    (void)last;
    (void)key;
    (void)value;
    (void)batch;
    return 0;
}

static may_yield int trim(void *context, struct group *group, struct slice last,
                          struct store_batch *batch);
static const struct group_content_ops content = {.serving = group_fixture_serving,
                                                 .reaches_back = reaches_back,
                                                 .trim = trim,
                                                 .keep = keep,
                                                 .ceased = group_fixture_ceased,
                                                 .extent_of = group_fixture_extent_of};

/* ---- the member ------------------------------------------------------------------------------ */

static may_yield int trim(void *context, struct group *group, struct slice last,
                          struct store_batch *batch)
{
    uint8_t key[9];
    (void)context;
    (void)group;
    test.trimmed = slice_equal(last, group_fixture_key(key, GROUP, ROWS)) && batch->count == 1;
    return 0;
}

static void put_rows(uint32_t count)
{
    struct store_batch batch;
    uint8_t key[9];
    store_batch_init(&batch);
    for (uint32_t i = 0; i < count; i++) {
        store_batch_put(&batch, group_fixture_key(key, GROUP, i), slice_of("old", 3));
        if (batch.count < 1000 && i + 1 < count)
            continue;
        (void)store_commit(test.store, &batch);
        store_batch_reset(&batch);
    }
    store_batch_fini(&batch);
}

static may_yield bool has_row(uint32_t number)
{
    uint8_t key[9], value[3];
    return store_get(test.store, group_fixture_key(key, GROUP, number), value, sizeof value) ==
           sizeof value;
}

static may_yield struct group *start(void)
{
    const struct group_fixture fixture = {.id = SELF,
                                          .incarnation = 1,
                                          .disk = "/d",
                                          .log_memory_bytes = MIB,
                                          .content = &content,
                                          .store = &test.store};
    struct group_host *groups;
    struct rpc *rpc;
    int result = group_fixture_start(&fixture, &rpc, &groups);
    assert_int_equal(result, 0);
    put_rows(ROWS);
    group_host_start(groups, (struct map_client *)(void *)&view, (struct map_lease *)(void *)&view);
    group_host_map_changed(groups, &view);
    return group_find(groups, GROUP);
}

static void join_member_fiber(void *arg)
{
    (void)arg;
    (void)start();
}

/* ---- its primary ----------------------------------------------------------------------------- */

static may_yield void answer_catch_up(void *service, struct rpc_request *request)
{
    const struct wire_catch_up_req *ask = request->body;
    const struct wire_catch_up_rep reply = {.start_seq = ask->held_seq,
                                            .by_scan = ask->state != CATCH_UP_EMPTIED};
    (void)service;
    test.emptied |= ask->state == CATCH_UP_EMPTIED;
    rpc_reply(request, 0, &reply, (struct slice){0}, (struct buf_slice){0});
}

/* We have one row, behind all of the member's. */
static may_yield int send_install(struct rpc *rpc)
{
    const struct wire_install_req body = {.pair_count = 1, .last = 1};
    uint8_t bound[5], key[9], tail[2 * (2 + sizeof bound) + 8 + sizeof key];
    struct writer writer;
    struct net_addr addr;
    be32_store(bound, GROUP);
    writer_init(&writer, tail, sizeof tail);
    bound[4] = SCAN_FIRST_TABLE;
    writer_u16(&writer, sizeof bound);
    writer_put(&writer, bound, sizeof bound);
    bound[4] = SCAN_END_TABLE;
    writer_u16(&writer, sizeof bound);
    writer_put(&writer, bound, sizeof bound);
    writer_u16(&writer, sizeof key);
    writer_u16(&writer, 0);
    writer_u32(&writer, 0);
    writer_put(&writer, group_fixture_key(key, GROUP, ROWS).data, sizeof key);
    struct rpc_call call = {.type = RPC_INSTALL,
                            .group = GROUP,
                            .epoch = map_group.epoch,
                            .body = &body,
                            .tail = {slice_of(tail, sizeof tail)},
                            .deadline_ns = env_now_ns() + ANSWER_NS};
    map_node_addr(&nodes[SELF - 1], &addr);
    int result = rpc_call(rpc, &addr, &call);
    rpc_call_fini(&call);
    return result;
}

static void primary_fiber(void *arg)
{
    const struct rpc_identity identity = {.node = PRIMARY, .incarnation = 1};
    struct rpc *rpc = rpc_new(&identity);
    struct net_addr addr;
    (void)arg;
    map_node_addr(&nodes[PRIMARY - 1], &addr);
    rpc_register(rpc, RPC_CATCH_UP, answer_catch_up, NULL);
    int result = rpc_listen(rpc, &addr);
    assert_int_equal(result, 0);
    while (!test.emptied)
        fiber_sleep(NS_PER_MS);
    sim_node_set_turn(test.member, TURN_NS);
    while ((test.result = send_install(rpc)) == -ERR_GAP)
        test.unfinished++;
    sim_node_set_turn(test.member, 0);
    test.done = true;
}

/* ---------------------------------------------------------------------------------------------- */

static bool is_done(void *context)
{
    (void)context;
    return test.done;
}

static void run_on_member(struct sim *sim, fiber_fn fn)
{
    test.done = false;
    reactor_spawn(sim_node_reactor(test.member), "member", fn, NULL);
    assert_true(sim_run_until(sim, is_done, NULL, sim_now_ns(sim) + 60 * NS_PER_S));
}

static struct sim *begin(void)
{
    struct sim *sim = sim_new(1);
    memset(&test, 0, sizeof test);
    for (uint32_t i = 0; i < NODES; i++)
        group_fixture_node(&nodes[i], i + 1, MAP_NODE_UP, 1);
    test.member = sim_node_new(sim, "10.0.0.1");
    return sim;
}

static void look_fiber(void *arg)
{
    (void)arg;
    for (uint32_t i = 0; i < ROWS; i++)
        assert_false(has_row(i));
    test.done = true;
}

static void test_primary_is_answered(void **state)
{
    (void)state;
    struct sim *sim = begin();
    reactor_spawn(sim_node_reactor(sim_node_new(sim, "10.0.0.2")), "primary", primary_fiber, NULL);
    run_on_member(sim, join_member_fiber);
    assert_int_equal(test.result, 0);
    assert_true(test.unfinished > 0);
    assert_true(test.trimmed);
    run_on_member(sim, look_fiber);
    sim_free(sim);
}

/* A row that appears behind the wipe stays: no batch steps over what those before it deleted. */
static void wipe_fiber(void *arg)
{
    struct group *group = start();
    struct group_wipe wipe;
    uint8_t from[5], to[5];
    (void)arg;
    be32_store(from, GROUP);
    be32_store(to, GROUP);
    from[4] = SCAN_FIRST_TABLE;
    to[4] = SCAN_END_TABLE;
    group_wipe_init(&wipe, slice_of(from, sizeof from), slice_of(to, sizeof to));
    assert_int_equal(group_wipe_some(group, &wipe), 1);
    assert_false(has_row(0));
    put_rows(1);
    while (group_wipe_some(group, &wipe) > 0)
        continue;
    assert_true(has_row(0));
    for (uint32_t i = 1; i < ROWS; i++)
        assert_false(has_row(i));
    test.done = true;
}

static void test_wipe_goes_on(void **state)
{
    (void)state;
    struct sim *sim = begin();
    run_on_member(sim, wipe_fiber);
    sim_free(sim);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_primary_is_answered),
                                       cmocka_unit_test(test_wipe_goes_on)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}

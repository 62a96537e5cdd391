/* SPDX-License-Identifier: MIT */
/* Goal: after damage to the journal, no replica stays valid, even if a start cannot load them.
 * Method: one node on the simulator. Its tree cannot be read at the first start after the damage.
 * The second start finds tree and journal as they were written. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "env/sim.h"
#include "group/group_fixture.h"
#include "group/group_internal.h"
#include "store/store_internal.h"

enum { GROUP = 1 };

struct scene {
    struct sim *sim;
    struct sim_node *node;
    struct store *store;
    struct group_host *groups;
    uint64_t blocks[3]; /* both copies of the tree's root, and an entry of the journal */
    int result;         /* of the start */
    bool valid;         /* the replica, then */
};

struct map_view *map_client_view(struct map_client *client)
{
    WRONG("there is no map");
}
int map_client_change_group(struct map_client *client, uint32_t group, uint32_t epoch,
                            enum group_change_op op, uint32_t node, uint64_t deadline_ns)
{
    WRONG("there is no map");
}

static void start_fiber(void *arg)
{
    static const struct group_content_ops content;
    struct scene *scene = arg;
    const struct group_fixture fixture = {.id = 1,
                                          .incarnation = 1,
                                          .disk = "/d",
                                          .log_memory_bytes = MIB,
                                          .content = &content,
                                          .store = &scene->store};
    struct rpc *rpc;
    scene->result = group_fixture_start(&fixture, &rpc, &scene->groups);
    const struct group *group = scene->result == 0 ? group_find(scene->groups, GROUP) : NULL;
    scene->valid = group && group->valid;
}

static void fill_fiber(void *arg)
{
    struct scene *scene = arg;
    start_fiber(scene);
    struct store *store = scene->store;
    struct group *group = group_new(scene->groups, GROUP);
    group_state_set_valid(group, true);
    scene->result = checkpoint_now(store);
    memcpy(scene->blocks, store->super.root.block, sizeof store->super.root.block);
    scene->blocks[2] = segment_block(store, store->journal.segment) + store->journal.block;
    for (uint32_t i = 0; i < 2 && scene->result == 0; i++) { /* the second proves the first */
        group_state_set_valid(group, true);
        scene->result = store_wait_durable(store, store->journal.next_lsn - 1);
    }
}

/* One life of the node. */
static int run(struct scene *scene, fiber_fn fn)
{
    scene->result = -ERR_TIMED_OUT;
    reactor_spawn(sim_node_reactor(scene->node), "test", fn, scene);
    sim_run_for(scene->sim, 10 * NS_PER_S);
    sim_node_crash(scene->node);
    sim_node_restart(scene->node);
    return scene->result;
}

static void flip(struct scene *scene)
{
    for (uint32_t i = 0; i < ARRAY_COUNT(scene->blocks); i++)
        sim_disk_flip_bit(scene->sim, "/d", scene->blocks[i] * STORE_BLOCK_BYTES + 77, 2);
}

static void test_load_fails_after_damage(void **state)
{
    struct scene scene = {.sim = sim_new(1)};
    scene.node = sim_node_new(scene.sim, "10.0.0.1");
    assert_int_equal(run(&scene, fill_fiber), 0);
    assert_int_equal(run(&scene, start_fiber), 0);
    assert_true(scene.valid);
    flip(&scene);
    assert_int_equal(run(&scene, start_fiber), -ERR_CORRUPT_DISK);
    flip(&scene);
    assert_int_equal(run(&scene, start_fiber), 0);
    assert_false(scene.valid);
    sim_free(scene.sim);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_load_fails_after_damage)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}

/* SPDX-License-Identifier: MIT */
/* Goal: a program does not open a store that has what it does not know, and leaves it as it is.
 * Method: a store gets a level or feature bits. Then it is opened by a node that plays the version
 * before, and by one that does not. */
#include "env/level.h"
#include "store/level.h"
#include "store/store_test_util.h"

enum { DISK_SEGMENTS = 40, CHECKPOINTS = 2 };

struct trial {
    struct world world;
    bool too_old, raises, checkpoints;
    uint32_t compat, ro_compat, incompat;
    bool read_only;
};

/* Only the newest superblocks have the bits. The row is all zeroes. */
static void fill(void *arg)
{
    struct trial *trial = arg;
    struct world *world = &trial->world;
    world_format(world);
    world_open(world);
    if (trial->too_old)
        world->store->level = FORMAT_LEVEL_OLDEST - 1;
    for (uint32_t i = 0; i < CHECKPOINTS; i++)
        CHECK(world, checkpoint_now(world->store) == 0);
    if (trial->raises)
        store_raise_level(world->store, FORMAT_LEVEL_NEWEST);
    world->store->super.compat |= trial->compat;
    world->store->super.ro_compat |= trial->ro_compat;
    world->store->super.incompat |= trial->incompat;
    CHECK(world, store_wait_durable(world->store, test_row_put(world, 0, 0)) == 0);
    if (trial->checkpoints)
        CHECK(world, checkpoint_now(world->store) == 0);
}

static void try_open(void *arg)
{
    struct trial *trial = arg;
    struct world *world = &trial->world;
    const struct store_options options = {
        .memory_bytes = 16 * MIB, .log_ops = &test_no_log, .read_only = trial->read_only};
    world_disk_open(world);
    world->open_result = store_open(world->disk, &options, &world->store);
    if (world->open_result < 0)
        return;
    CHECK(world,
          store_level(world->store) == (trial->raises ? FORMAT_LEVEL_NEWEST : FORMAT_LEVEL_OLDEST));
    CHECK(world, test_row_look(world, 0, 0) == 0);
    struct cache_node *leaf;
    if (trial->checkpoints &&
        cache_get(world->store, &store_tree(world->store)->root, 0, &leaf) == 0) {
        CHECK(world, node_value(leaf->bytes, 0).is_sparse);
        cache_put(world->store, leaf);
    }
}

static void expect(struct trial *trial, bool previous, int result)
{
    struct world *world = &trial->world;
    world_crash(world, true);
    const uint64_t writes = sim_disk_writes(world->sim, "disk");
    reactor_play_previous(sim_node_reactor(world->node), previous);
    world_run(world, try_open, trial);
    assert_int_equal(world->open_result, result);
    assert_true(result == 0 || sim_disk_writes(world->sim, "disk") == writes);
}

static void run(struct trial trial, int by_previous, int by_this)
{
    world_init(&trial.world, 1, DISK_SEGMENTS);
    world_run(&trial.world, fill, &trial);
    expect(&trial, true, by_previous);
    expect(&trial, false, by_this);
    world_fini(&trial.world);
}

static void test_levels(void **state)
{
    run((struct trial){.checkpoints = true}, 0, 0);
    run((struct trial){.too_old = true}, -ERR_WRONG_VERSION, -ERR_WRONG_VERSION);
    run((struct trial){.too_old = true, .raises = true}, -ERR_WRONG_VERSION, 0);
    run((struct trial){.raises = true}, -ERR_WRONG_VERSION, 0);
    run((struct trial){.raises = true, .checkpoints = true}, -ERR_WRONG_VERSION, 0);
}

static void test_feature_bits(void **state)
{
    const uint32_t unknown = 1u << 31;
    const int refused = -ERR_WRONG_VERSION;
    run((struct trial){.checkpoints = true, .compat = unknown}, 0, 0);
    run((struct trial){.checkpoints = true, .ro_compat = unknown}, refused, refused);
    run((struct trial){.checkpoints = true, .ro_compat = unknown, .read_only = true}, 0, 0);
    run((struct trial){.checkpoints = true, .incompat = unknown, .read_only = true}, refused,
        refused);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_levels),
                                       cmocka_unit_test(test_feature_bits)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}

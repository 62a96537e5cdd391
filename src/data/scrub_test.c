/* SPDX-License-Identifier: MIT */
/* Goal: the primary hears of every damaged cell that a scrub finds, also of many, and across a
 * restart. The scrub skips invalid replicas, and waits for a map.
 * Method: real stores on simulated disks, with group and rpc faked. The first host scrubs. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "base/mem.h"
#include "data/cell.h"
#include "data/data_stores.h"
#include "env/sim.h"

enum { MANY = CELLS_DAMAGED_MAX + 3, LARGE = 24 /* cells of 1 MiB */ };
#define TOLD_NS    (10 * NS_PER_S)
#define RESUMED_NS (100 * NS_PER_S) /* an interrupted scrub has ended, and no other has begun */

struct scene {
    struct world world;
    struct data_service *service;
    struct map_client map;
    uint64_t deaf_until_ns;  /* the primary */
    bool told[MANY + LARGE]; /* by pack */
    uint32_t told_count;
    uint32_t bad;     /* the damaged one of the large cells */
    uint64_t stop_at; /* so many bytes are scrubbed before the restart */
};

static void serve_cells(void *context, struct rpc_request *request)
{
    struct scene *scene = context;
    const struct wire_cells_rep reply = {0};
    const struct cell_held *held = request->tail.data;
    const uint32_t count = request->tail.bytes / (uint32_t)sizeof *held;
    uint8_t fates[CELLS_ASKED_MAX];
    if (env_now_ns() < scene->deaf_until_ns) {
        rpc_reply_status(request, -ERR_TIMED_OUT);
        return;
    }
    for (uint32_t i = 0; i < count; i++) {
        scene->told_count += held[i].damaged && !scene->told[held[i].pack];
        scene->told[held[i].pack] |= held[i].damaged;
        fates[i] = CELL_STAYS;
    }
    rpc_reply(request, 0, &reply, slice_of(fates, count), (struct buf_slice){0});
}

static void serve(struct scene *scene, struct store *stores[2])
{
    struct world *world = &scene->world;
    world->hosts = mem_alloc(2 * sizeof *world->hosts);
    world->rpcs = mem_alloc(2 * sizeof *world->rpcs);
    fake_pair_init(world->hosts, world->rpcs, stores, 1);
    rpc_register(&world->rpcs[0], RPC_CELLS, serve_cells, scene);
    scene->service = world->hosts[0].service;
    scene->service->scrub_rate = 4 * MIB;
    scene->service->scrub_every_ns = 86400 * NS_PER_S;
}

static struct world *start(struct scene *scene)
{
    struct store *stores[2];
    data_stores_open(&scene->world, stores, DATA_STORES_BYTES);
    serve(scene, stores);
    return &scene->world;
}

static void restart_fiber(void *arg)
{
    static const struct store_log_ops no_log;
    const struct store_options options = {.memory_bytes = 16 * MIB, .log_ops = &no_log};
    struct scene *scene = arg;
    struct store *stores[2];
    for (uint32_t i = 0; i < 2; i++) {
        struct disk *disk;
        REQUIRE(&scene->world, disk_open(data_stores_disks[i], 0, 0, &disk) == 0);
        REQUIRE(&scene->world, store_open(disk, &options, &stores[i]) == 0);
    }
    scene->deaf_until_ns = 0;
    serve(scene, stores);
}

static bool is_done(void *arg)
{
    return ((struct world *)arg)->done;
}

/* Run fn, kill the node, and start it with a primary that listens. Returns the bytes that it has
 * scrubbed by itself soon after. */
static uint64_t run_and_restart(fiber_fn fn, struct scene *scene)
{
    struct sim *sim = scene->world.sim = sim_new(1);
    struct sim_node *node = sim_node_new(sim, "10.0.0.1");
    reactor_spawn(sim_node_reactor(node), "test", fn, scene);
    assert_true(sim_run_until(sim, is_done, &scene->world, 3600 * NS_PER_S));
    sim_node_crash(node);
    sim_node_restart(node);
    reactor_spawn(sim_node_reactor(node), "test", restart_fiber, scene);
    sim_run_for(sim, RESUMED_NS);
    const uint64_t bytes = scene->service->counters.scrubbed_bytes;
    sim_free(sim);
    if (scene->world.wrong)
        fail_msg("%s", scene->world.wrong);
    return bytes;
}

/* The file's last run. */
static void damage(struct scene *scene, uint32_t group, struct file_id file, uint32_t bytes)
{
    const struct data_key key = data_key_make(group, file, bytes / DATA_BLOCK_BYTES - 1);
    struct data_found found;
    REQUIRE(&scene->world, data_look_stable(scene->service, data_key_slice(&key), &found) == 1);
    sim_disk_flip_bit(scene->world.sim, data_stores_disks[0],
                      found.row.extent.block * DATA_BLOCK_BYTES, 3);
}

static void put(struct scene *scene, uint32_t pack, uint32_t bytes, bool damaged)
{
    const struct cell_id id = {.pack = pack, .group = 5};
    struct buf *buf = buf_new(bytes);
    memset(buf->data, 'c', bytes);
    REQUIRE(&scene->world,
            cell_put(scene->service, 1, &id, 0, (struct buf_slice){buf, 0, bytes}, NULL) == 0);
    buf_put(buf);
    if (damaged)
        damage(scene, DATA_GROUP_CELLS, cell_file(&id), bytes);
}

/* ---- a restart ---- */

static void slow_scrub_fiber(void *arg)
{
    struct scene *scene = arg;
    REQUIRE(&scene->world, data_service_scrub(scene->service, MIB) == 0);
}

static void large_fiber(void *arg)
{
    struct scene *scene = arg;
    struct world *world = start(scene);
    for (uint32_t i = 0; i < LARGE; i++)
        put(scene, i, MIB, i == scene->bad);
    fiber_spawn("scrub", slow_scrub_fiber, scene);
    const struct data_counters *counters = &scene->service->counters;
    while (counters->scrubs == 0 && counters->scrubbed_bytes < scene->stop_at)
        fiber_sleep(100 * NS_PER_MS);
    fiber_sleep(NS_PER_S); /* the place is durable */
    REQUIRE(world, counters->scrub_found == 1);
    world->done = true;
}

static void test_restart_in_the_scrub(void **state)
{
    for (uint32_t bad = 0; bad <= 9; bad += 9) { /* before and after the first stored place */
        struct scene scene = {.deaf_until_ns = UINT64_MAX, .bad = bad, .stop_at = 18 * MIB};
        const uint64_t bytes = run_and_restart(large_fiber, &scene);
        assert_true(scene.told[bad]);
        assert_true(bad == 0 || bytes < LARGE * MIB);
    }
}

static void test_restart_after_the_scrub(void **state)
{
    struct scene scene = {.deaf_until_ns = UINT64_MAX, .bad = 9, .stop_at = UINT64_MAX};
    assert_int_equal(run_and_restart(large_fiber, &scene), LARGE * MIB);
    assert_true(scene.told[scene.bad]);
}

static void test_told_cell_holds_nothing(void **state)
{
    struct scene scene = {.stop_at = UINT64_MAX};
    assert_int_equal(run_and_restart(large_fiber, &scene), 0);
    assert_true(scene.told[scene.bad]);
}

/* ---- more cells than the node remembers ---- */

static void many_fiber(void *arg)
{
    struct scene *scene = arg;
    struct world *world = start(scene);
    for (uint32_t i = 0; i < MANY; i++)
        put(scene, i, DATA_BLOCK_BYTES, true);
    REQUIRE(world, data_service_scrub(scene->service, 0) == 0);
    fiber_sleep(TOLD_NS);
    REQUIRE(world, scene->told_count == MANY);
    world->done = true;
}

static void test_many_cells(void **state)
{
    struct scene scene = {0};
    model_run(many_fiber, &scene.world);
}

/* The primary is away for so long that one cell finds no room. It hears of all others before the
 * scrub ends. */
static void dropped_fiber(void *arg)
{
    struct scene *scene = arg;
    struct world *world = start(scene);
    for (uint32_t i = 0; i < MANY; i++)
        put(scene, i, DATA_BLOCK_BYTES, true);
    for (uint32_t i = 0; i < LARGE; i++)
        put(scene, MANY + i, MIB, false);
    scene->deaf_until_ns = env_now_ns() + 18 * NS_PER_S;
    slow_scrub_fiber(scene);
    fiber_sleep(NS_PER_S);
    REQUIRE(world, scene->told_count == MANY - 1);
    world->done = true;
}

static void test_dropped_cell(void **state)
{
    struct scene scene = {0};
    (void)run_and_restart(dropped_fiber, &scene);
    assert_int_equal(scene.told_count, MANY);
}

/* ---- replicas and the map ---- */

static void invalid_fiber(void *arg)
{
    static const uint8_t block[DATA_BLOCK_BYTES] = {1};
    struct scene *scene = arg;
    struct world *world = start(scene);
    const struct data_counters *counters = &scene->service->counters;
    REQUIRE(world, model_call(world, RPC_OBJ_WRITE, 0, sizeof block, block) == 0);
    fiber_sleep(NS_PER_S); /* all data on the devices */
    damage(scene, FAKE_GROUP, (struct file_id){.ino = INO}, sizeof block);
    for (uint32_t valid = 0; valid < 2; valid++) {
        world->hosts[0].invalid = !valid;
        REQUIRE(world, data_service_scrub(scene->service, 0) == 0);
        fiber_sleep(NS_PER_S);
        REQUIRE(world, counters->scrub_found == valid && counters->repairs == valid);
    }
    world->done = true;
}

static void test_invalid_replica(void **state)
{
    struct scene scene = {0};
    model_run(invalid_fiber, &scene.world);
}

/* The first map counts the cancel of an earlier round. That must not end this one. */
static void map_fiber(void *arg)
{
    struct scene *scene = arg;
    struct world *world = start(scene);
    scene->map.lacks_map = true;
    scene->service->asker.map = &scene->map;
    scene->service->scrub_every_ns = 10 * NS_PER_S;
    put(scene, 0, DATA_BLOCK_BYTES, false);
    fiber_sleep(15 * NS_PER_S);
    REQUIRE(world, scene->service->counters.scrubbed_bytes == 0);
    scene->map.lacks_map = false;
    world->hosts[0].cancels = 1;
    fiber_sleep(2 * NS_PER_S);
    REQUIRE(world, scene->service->counters.scrubs == 1);
    world->done = true;
}

static void test_waits_for_map(void **state)
{
    struct scene scene = {0};
    model_run(map_fiber, &scene.world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_restart_in_the_scrub),
        cmocka_unit_test(test_restart_after_the_scrub),
        cmocka_unit_test(test_told_cell_holds_nothing),
        cmocka_unit_test(test_many_cells),
        cmocka_unit_test(test_dropped_cell),
        cmocka_unit_test(test_invalid_replica),
        cmocka_unit_test(test_waits_for_map),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}

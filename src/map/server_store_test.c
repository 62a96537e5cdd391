/* SPDX-License-Identifier: MIT */
/* Goal: a member of the map group finds its map again, also the largest there can be, which is more
 * than one commit of the store may hold. Method: snapshots are persisted on the simulator's disk as
 * a step of Raft would have it, the store is closed and opened, and what is read is compared.
 * The same holds for a log whose rows are too many to be deleted in one commit. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#undef assert
#include "env/sim.h"
#include "map/map_fixture.h"
#include "map/server_internal.h"

enum { NODE = 1 };

static struct world {
    struct map_view *maps[3]; /* in the order in which they are persisted */
    struct map_view *found[3];
    bool done;
} world;

static struct store *open_store(struct disk *disk)
{
    static const struct store_log_ops log_ops;
    const struct store_options options = {.memory_bytes = 16 * MIB, .log_ops = &log_ops};
    struct store *store;
    int result = store_open(disk, &options, &store);
    assert(result == 0);
    return store;
}

static struct map_server *server_new(struct store *store)
{
    const struct raft_options options = {.node = NODE,
                                         .seed = 1,
                                         .election_min_ns = MAP_ELECTION_MIN_NS,
                                         .election_max_ns = MAP_ELECTION_MAX_NS,
                                         .heartbeat_ns = MAP_RAFT_BEAT_NS,
                                         .gone_stagger_ns = MAP_GONE_STAGGER_NS,
                                         .config = {.voter_count = 1, .voters = {NODE}}};
    struct map_server *server = mem_zalloc(sizeof *server);
    server->store = store;
    server->raft = raft_new(&options);
    server->update = mem_zalloc(sizeof *server->update);
    waitq_init(&server->persist_wake);
    return server;
}

static void server_free(struct map_server *server)
{
    raft_free(server->raft);
    buf_put(server->snapshot);
    mem_free(server->update);
    mem_free(server);
}

/* What a step does that brought a snapshot; area: where the one before is. Returns where it is. */
static uint32_t persist(struct store *store, const struct map_view *map, uint64_t index,
                        uint32_t area)
{
    struct map_server *server = server_new(store);
    server->snapshot_area = area;
    raft_restore_state(server->raft, 1, 0);
    raft_restore_snapshot(server->raft, index, 1, raft_snapshot_config(server->raft));
    server_snapshot_set(server, map_view_bytes(map), map->bytes);
    server->update->persist = RAFT_PERSIST_STATE | RAFT_PERSIST_SNAPSHOT;
    server->update->persist_seq = 1;
    server_persist(server);
    area = server->snapshot_area;
    server_free(server);
    return area;
}

static void test_fiber(void *arg)
{
    (void)arg;
    const struct store_identity identity = {.node = NODE};
    struct disk *disk;
    uint32_t area = 0;
    int result = disk_open("/disk", 1 * GIB, DISK_CREATE, &disk);
    if (result == 0)
        result = store_format(disk, &identity, false);
    assert(result == 0);
    for (uint32_t i = 0; i < ARRAY_COUNT(world.maps); i++) {
        struct map_stored stored;
        struct store *store = open_store(disk);
        uint32_t next = persist(store, world.maps[i], i + 1, area);
        assert(next != area); /* what a crash in between must find is not overwritten */
        area = next;
        result = store_close(store);
        assert(result == 0);
        store = open_store(disk);
        result = map_stored_load(store, NODE, &stored);
        assert(result == 0 && stored.index == i + 1);
        world.found[i] = stored.view;
        result = store_close(store);
        assert(result == 0);
    }
    disk_close(disk);
    world.done = true;
}

static bool done(void *context)
{
    return ((struct world *)context)->done;
}

static void test_snapshots(void **state)
{
    (void)state;
    struct sim *sim = sim_new(1);
    struct sim_node *node = sim_node_new(sim, "10.0.0.1");
    uint32_t nodes = MAP_COMMAND_INIT_NODES_MAX;
    world =
        (struct world){.maps = {fixture_first_map(3, 2, 4, 8),
                                fixture_first_map(nodes, 3, MAP_META_SLOTS, MAP_DATA_GROUPS_MAX),
                                fixture_first_map(5, 3, 16, 64)}};
    assert_true(world.maps[1]->bytes > MIB);
    reactor_spawn(sim_node_reactor(node), "test", test_fiber, NULL);
    assert_true(sim_run_until(sim, done, &world, 60 * NS_PER_S));
    for (uint32_t i = 0; i < ARRAY_COUNT(world.maps); i++) {
        assert_int_equal(world.found[i]->bytes, world.maps[i]->bytes);
        assert_memory_equal(map_view_bytes(world.found[i]), map_view_bytes(world.maps[i]),
                            world.maps[i]->bytes);
        map_view_put(world.maps[i]);
    }
    sim_free(sim);
}

/* ---- the log after a long crash loop (R8 in raft/raft.c) ------------------------------------- */

enum { NOOPS = 100000 }; /* a commit has room for some 47000 deletions */

/* Store entries as their elections would have. */
static void put_noops(struct store *store, uint64_t first, uint64_t last)
{
    const struct wire_raft_entry noop = {.term = 1, .type = RAFT_ENTRY_NOOP};
    const struct disk_raft_state state = {.term = 2};
    uint8_t key[14] = {[4] = SERVER_STORE_TABLE, [5] = 4};
    struct store_batch batch;
    store_batch_init(&batch);
    store_batch_put(&batch, server_state_key(), slice_of(&state, sizeof state));
    for (uint64_t i = first; i <= last; i++) {
        be64_store(key + 6, i);
        store_batch_put(&batch, slice_of(key, sizeof key), slice_of(&noop, sizeof noop));
        if (batch.count == 1000 || i == last) {
            (void)store_commit(store, &batch);
            store_batch_reset(&batch);
        }
    }
    store_batch_fini(&batch);
}

/* A member starts with these rows of its log, and is sent a snapshot (index 0: none). */
static void load_and_install(struct store *store, uint64_t first, uint64_t last, uint64_t index)
{
    struct map_server *server = server_new(store);
    const int result = server_load(server);
    assert(result == 0 && server->stored_first == first && server->stored_last == last);
    const struct raft_message message = {.type = RAFT_SNAPSHOT,
                                         .from = NODE + 1,
                                         .to = NODE,
                                         .term = 2,
                                         .index = index,
                                         .log_term = 2,
                                         .config = *raft_snapshot_config(server->raft)};
    const struct raft_event event = {.type = RAFT_EVENT_MESSAGE, .message = &message};
    raft_start(server->raft, 0);
    raft_step(server->raft, &event, server->update);
    if (server->update->persist)
        server_persist(server);
    server_free(server);
}

static void long_log_fiber(void *arg)
{
    const struct store_identity identity = {.node = NODE};
    const uint64_t half = NOOPS / 2;
    struct disk *disk;
    int result = disk_open("/disk", 1 * GIB, DISK_CREATE, &disk);
    if (result == 0)
        result = store_format(disk, &identity, false);
    assert(result == 0);
    struct store *store = open_store(disk);
    put_noops(store, 1, NOOPS);
    load_and_install(store, 1, NOOPS, half); /* it covers one half, and contradicts the other */
    load_and_install(store, half + 1, half, 0);
    put_noops(store, half - 9, half); /* as if a crash had come before the last commit */
    load_and_install(store, half - 9, half, half + 5);
    load_and_install(store, half + 6, half + 5, 0);
    world.done = true;
}

static void test_long_log(void **state)
{
    (void)state;
    struct sim *sim = sim_new(1);
    world = (struct world){0};
    reactor_spawn(sim_node_reactor(sim_node_new(sim, "10.0.0.1")), "test", long_log_fiber, NULL);
    assert_true(sim_run_until(sim, done, &world, 60 * NS_PER_S));
    sim_free(sim);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_snapshots),
        cmocka_unit_test(test_long_log),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}

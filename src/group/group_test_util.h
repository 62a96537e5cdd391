/* SPDX-License-Identifier: MIT */
#ifndef CFS_GROUP_GROUP_TEST_UTIL_H
#define CFS_GROUP_GROUP_TEST_UTIL_H

/* Three nodes on the simulator, with real rpc and store, and a group on two of them. A small
 * stand-in for the map hands out configurations. For one file of a test program. */

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "env/sim.h"
#include "group/group.h"
#include "group/group_fixture.h"

enum { NODES = 3, GROUP = 1 };

struct host {
    struct world *world;
    uint32_t id;
    struct sim_node *sim_node;
    char disk[16];
    bool alive;
    /* in the node's heap */
    struct rpc *rpc;
    struct store *store;
    struct group_host *groups;
};

struct world {
    struct sim *sim;
    struct host hosts[NODES];
    struct map_group group;
    struct map_group quiet; /* a second one; id 0: there is none */
    uint32_t incarnations[NODES];
    bool started;
    uint64_t map_ns; /* how long a change of the group takes */
};

static struct world world;

/* ---- the stand-in for the map ---------------------------------------------------------------- */

static inline struct map_view *view_now(void)
{
    static struct map_header header;
    static struct map_node nodes[NODES];
    static struct map_group groups[2];
    static struct map_view view;
    groups[0] = world.group;
    groups[1] = world.quiet;
    header = (struct map_header){.version = world.group.epoch,
                                 .node_count = NODES,
                                 .group_count = 1 + (world.quiet.id != 0),
                                 .copies = 2,
                                 .min_in_sync = 1};
    for (uint32_t i = 0; i < NODES; i++) {
        group_fixture_node(&nodes[i], i + 1, MAP_NODE_UP, world.incarnations[i]);
    }
    view = (struct map_view){.header = &header, .nodes = nodes, .groups = groups, .refs = 1};
    return &view;
}

struct map_view *map_client_view(struct map_client *client)
{
    (void)client;
    return view_now();
}

static inline void tell_fiber(void *arg)
{
    struct host *host = arg;
    fiber_sleep(100 * NS_PER_US);
    if (host->groups)
        group_host_map_changed(host->groups, view_now());
}

static inline void tell_all(void)
{
    world.group.epoch++;
    for (uint32_t i = 0; i < NODES; i++) {
        if (world.hosts[i].alive)
            reactor_spawn(sim_node_reactor(world.hosts[i].sim_node), "tell", tell_fiber,
                          &world.hosts[i]);
    }
}

static inline struct map_member *member(uint32_t node)
{
    for (uint32_t i = 0; i < world.group.member_count; i++) {
        if (world.group.members[i].node == node)
            return &world.group.members[i];
    }
    return NULL;
}

may_yield int map_client_change_group(struct map_client *client, uint32_t group, uint32_t epoch,
                                      enum group_change_op op, uint32_t node, uint64_t deadline_ns)
{
    (void)client;
    (void)deadline_ns;
    if (world.map_ns)
        fiber_sleep(world.map_ns);
    if (group != GROUP || epoch != world.group.epoch || !member(node))
        return -ERR_CAS_FAILED;
    member(node)->state = op == GROUP_CHANGE_IN_SYNC ? MAP_MEMBER_IN_SYNC : MAP_MEMBER_JOINING;
    tell_all();
    return 0;
}

/* ---- content: batches, and data that a row of its own keeps ---------------------------------- */

static inline int content_apply(void *context, struct group *group,
                                const struct store_log_record *record, struct store_batch *batch)
{
    (void)context;
    (void)group;
    uint8_t key[9];
    const uint8_t *payload =
        (const uint8_t *)record->payload.data + (record->payload.bytes - sizeof(uint32_t));
    struct slice name = group_fixture_key(key, GROUP, be32_load(payload));
    store_batch_put(batch, name, slice_of("data", 4));
    for (uint32_t i = 0; i < record->extent_count; i++)
        store_batch_extent_add(batch, record->extents[i], name);
    return 0;
}
static const struct group_content_ops content = {
    .apply = content_apply,
    .serving = group_fixture_serving,
    .ceased = group_fixture_ceased,
    .extent_of = group_fixture_extent_of,
};

/* ---- nodes ----------------------------------------------------------------------------------- */

static inline void start_fiber(void *arg)
{
    struct host *host = arg;
    const struct group_fixture fixture = {
        .id = host->id,
        .incarnation = world.incarnations[host->id - 1],
        .disk = host->disk,
        .log_memory_bytes = 1 * MIB,
        .content = &content,
        .store = &host->store,
    };
    struct group_host *groups;
    int result = group_fixture_start(&fixture, &host->rpc, &groups);
    assert(result == 0);
    host->groups = groups;
    group_host_start(groups, (struct map_client *)(void *)&world,
                     (struct map_lease *)(void *)&world);
}

static inline void host_start(struct host *host)
{
    host->alive = true;
    world.incarnations[host->id - 1]++;
    reactor_spawn(sim_node_reactor(host->sim_node), "start", start_fiber, host);
}

static inline void world_begin(uint64_t seed)
{
    world = (struct world){.sim = sim_new(seed)};
    world.group = (struct map_group){
        .id = GROUP, .kind = MAP_GROUP_META, .epoch = 1, .primary = 1, .member_count = 2};
    world.group.members[0] = (struct map_member){1, MAP_MEMBER_IN_SYNC};
    world.group.members[1] = (struct map_member){2, MAP_MEMBER_IN_SYNC};
    for (uint32_t i = 0; i < NODES; i++) {
        struct host *host = &world.hosts[i];
        char text[32];
        (void)snprintf(text, sizeof text, "10.0.0.%u", i + 1);
        (void)snprintf(host->disk, sizeof host->disk, "/d%u", i + 1);
        host->id = i + 1;
        host->sim_node = sim_node_new(world.sim, text);
        host_start(host);
    }
}

static inline void world_start(uint64_t seed)
{
    world_begin(seed);
    sim_run_for(world.sim, 200 * NS_PER_MS);
}

/* Kill a node; the map learns, and, as the real one, drops it and moves the primary. */
static inline void crash(uint32_t id)
{
    struct host *host = &world.hosts[id - 1];
    host->groups = NULL;
    host->alive = false;
    sim_node_crash(host->sim_node);
    if (member(id))
        member(id)->state = MAP_MEMBER_JOINING;
    for (uint32_t i = 0; i < world.group.member_count && world.group.primary == id; i++) {
        if (world.group.members[i].state == MAP_MEMBER_IN_SYNC)
            world.group.primary = world.group.members[i].node;
    }
    tell_all();
}

static inline void restart(uint32_t id)
{
    sim_node_restart(world.hosts[id - 1].sim_node);
    host_start(&world.hosts[id - 1]);
}

static inline void set_flush_time(uint32_t id, uint64_t flush_ns)
{
    const char *disk = world.hosts[id - 1].disk;
    struct sim_disk_config config = *sim_disk_config(world.sim, disk);
    config.flush_min_ns = config.flush_max_ns = flush_ns;
    sim_disk_configure(world.sim, disk, &config);
}

#endif

/* SPDX-License-Identifier: MIT */
/* An upgrade from the version before, under damage and load (--upgrade).
 *
 * The cluster is made by the old version. Every second client stays with it to the end. Then:
 *
 *     TRY      some servers, or all, get the new version, one after the other
 *     BACK     some of them, or all, get the old one again
 *     FORTH    all get the new one. Finalize is asked for at each step, and must be refused until
 *              the last. Then it meets damage, or a server that is just being taken back
 *     REGRET   one server gets the old version. It must be refused, and work again with the new one
 *
 * Most seeds of --everything begin with FORTH.
 *
 * Each change of version is an episode of atlas.c, with a second victim if there are three copies.
 * Other episodes come in between. Nodes that join have the old version. A server ends by a kill or
 * after it has handed over, so the other version always replays its journal. */
#include "upgrade.h"

#include "client/client_lock.h"
#include "env/level.h"
#include "map/admin.h"
#include "world.h"

enum { OPS_PARTS = 12, OPS_PARTS_DIRECT = 8, MOUNTS_MORE = 4 };
#define FINALIZE_NS  (20 * NS_PER_S)
#define HAND_OVER_NS (200 * NS_PER_MS)
#define RACE_NS      (3 * NS_PER_MS)

bool upgrade_goes_on(const struct world *world)
{
    return world->scenario.upgrade && world->upgrade.stage != UPGRADE_DONE;
}

static bool is_final(const struct world *world)
{
    return map_client_view(world->map)->header->level == FORMAT_LEVEL_NEWEST;
}

/* Any that has this version. */
static uint32_t some_node(struct world *world, bool previous)
{
    const uint32_t count = world->cluster.node_count, first = world_below(world, count);
    for (uint32_t i = 0; i < count; i++) {
        const struct cluster_member *member = &world->cluster.members[(first + i) % count];
        if (!member->removed && member->previous == previous)
            return (first + i) % count;
    }
    return UPGRADE_NO_NODE;
}

static void give_work(struct world *world, uint32_t ops)
{
    ops = MIN(ops, world->scenario.ops - world->upgrade.ops);
    world->upgrade.ops += ops;
    for (uint32_t i = 0; i < world->scenario.clients; i++) {
        for (uint32_t load = 0; load < LOAD_KINDS; load++)
            world->clients[i].todo[load] += world->scenario.loads & 1u << load ? ops : 0;
        if (world->scenario.everything && world->clients[i].kernel) /* else leases seldom meet */
            world->clients[i].todo[LOAD_MOUNTS] += MOUNTS_MORE * ops;
    }
}

static may_yield int finalize(struct world *world)
{
    int result = map_client_finalize(world->map, FORMAT_LEVEL_NEWEST, env_now_ns() + FINALIZE_NS);
    world_tell(world, "---- finalize: %s", error_name(result));
    if (result < 0 && result != -ERR_WRONG_VERSION && result != -ERR_TIMED_OUT)
        world_fail(world, "finalize: %s", error_name(result));
    return result;
}

static may_yield void finalize_fiber(void *arg)
{
    struct world *world = arg;
    (void)finalize(world); /* the map tells */
    world->upgrade.asking--;
}

/* All servers know the new level, and the cluster is not at it. Damage may fail a call. */
static may_yield void try_new_formats(struct world *world)
{
    const uint64_t ino = world_new_file(world, world->client, "ranges", 0);
    struct client_file *file;
    int result = 0;
    if (!ino || client_open(world->client, &world_root, ino, &file) < 0)
        return;
    for (uint64_t i = 0; i <= RANGE_LOCKS_MAX && result == 0; i++) {
        const struct client_lock lock = {.owner = 1, .range = {2 * i, 2 * i, RANGE_SHARED, 0}};
        result = client_lock(file, &lock, NULL);
    }
    if (result == 0)
        world_fail(world, "locks lie in pieces before finalize");
    (void)client_release(file); /* ends the locks */
}

static may_yield uint32_t step_forth(struct world *world)
{
    struct upgrade *upgrade = &world->upgrade;
    const uint32_t node = some_node(world, true);
    if (node != UPGRADE_NO_NODE) {
        if (finalize(world) == 0 && !upgrade->may_be_final)
            world_fail(world, "finalize has not waited for node %u",
                       world->cluster.members[node].id);
        return node;
    }
    if (!upgrade->may_be_final && !world->scenario.everything)
        try_new_formats(world);
    upgrade->may_be_final = true;
    upgrade->asking++;
    fiber_spawn("finalize", finalize_fiber, world);
    fiber_sleep(world_between(world, 0, RACE_NS));
    if (upgrade->raced || world_below(world, 2))
        return UPGRADE_NO_NODE;
    upgrade->raced = true;
    return some_node(world, false);
}

uint32_t upgrade_step(struct world *world, bool may_rest)
{
    struct upgrade *upgrade = &world->upgrade;
    if (!world->scenario.upgrade)
        return UPGRADE_NO_NODE;
    while (upgrade->asking > 0)
        world_hold(world, HAND_OVER_NS);
    const uint32_t parts = world->scenario.is_direct ? OPS_PARTS_DIRECT : OPS_PARTS;
    give_work(world, MAX(world->scenario.ops / parts, 1u));
    if (upgrade->stage == UPGRADE_DONE || (may_rest && world_below(world, 4) == 0))
        return UPGRADE_NO_NODE;
    if (upgrade->stage == UPGRADE_FORTH && is_final(world))
        upgrade->stage = UPGRADE_REGRET;
    if (upgrade->stage == UPGRADE_FORTH)
        return step_forth(world);
    const uint32_t node = some_node(world, upgrade->stage == UPGRADE_TRY);
    if (node == UPGRADE_NO_NODE || upgrade->stage == UPGRADE_REGRET || world_below(world, 3) == 0)
        upgrade->stage++;
    return node;
}

static may_yield void hand_over_fiber(void *arg)
{
    node_hand_over(arg);
}

void upgrade_stop(struct world *world, uint32_t node)
{
    struct cluster_member *member = &world->cluster.members[node];
    if (!world->upgrade.asking && world_below(world, 2)) {
        reactor_spawn(sim_node_reactor(member->sim_node), "hand-over", hand_over_fiber,
                      member->node);
        fiber_sleep(world_between(world, 0, HAND_OVER_NS));
    }
    cluster_crash(&world->cluster, node);
    member->previous = !member->previous;
    world_tell(world, "node %u gets the %s version", member->id, member->previous ? "old" : "new");
}

void upgrade_refused(struct world *world, uint32_t node)
{
    struct cluster_member *member = &world->cluster.members[node];
    if (!member->previous || !world->upgrade.may_be_final)
        world_fail(world, "node %u is refused for its version without a reason", member->id);
    member->previous = false;
}

void upgrade_end(struct world *world)
{
    if (!world->scenario.upgrade || world->failed)
        return;
    give_work(world, world->scenario.ops);
    const uint32_t node = some_node(world, true);
    if (node != UPGRADE_NO_NODE)
        world_fail(world, "node %u serves with the old version after finalize",
                   world->cluster.members[node].id);
}

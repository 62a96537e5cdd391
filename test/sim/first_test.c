/* SPDX-License-Identifier: MIT */
/* Goal: a group serves, even if its members lose their memory right after its first election.
 * Method: a client watches the map. Within 2 ms of the first election, all nodes lose power, or
 * their processes die. That is done to the groups of a new cluster, and to
 * those that are added for a volume with more copies. Virtual time; arguments: seeds. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "cluster.h"
#include "map/admin.h"

struct run {
    struct cluster cluster;
    struct sim_node *host;
    struct client *client;
    struct map_client *map;
    uint32_t old_groups; /* that are not watched */
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static may_yield void watch_fiber(void *arg)
{
    struct run *run = arg;
    run->client = cluster_client(&run->cluster, &run->map);
}

static bool is_elected(void *context)
{
    const struct run *run = context;
    const struct map_view *view = run->map ? map_client_view(run->map) : NULL;
    for (uint32_t i = run->old_groups; view && i < view->header->group_count; i++) {
        if (view->groups[i].primary != 0)
            return true;
    }
    return false;
}

static bool is_whole(void *context)
{
    const struct run *run = context;
    return cluster_is_whole(&run->cluster, run->map);
}

static void run_until(struct run *run, bool (*done)(void *context), const char *failure)
{
    struct sim *sim = run->cluster.sim;
    if (!run->failed && !sim_run_until(sim, done, run, sim_now_ns(sim) + 60 * NS_PER_S))
        run->failed = failure;
}

static void strike(struct run *run, bool power)
{
    struct cluster *cluster = &run->cluster;
    run_until(run, is_elected, "no group is elected");
    sim_run_for(cluster->sim, sim_random_u64(cluster->sim) % (2 * NS_PER_MS));
    for (uint32_t i = 0; i < cluster->node_count; i++) {
        if (power)
            cluster_power_off(cluster, i);
        else
            cluster_crash(cluster, i);
    }
    for (uint32_t i = 0; i < cluster->node_count; i++)
        cluster_restart(cluster, i);
    run_until(run, is_whole, "a group waits for ever");
}

static may_yield void more_copies_fiber(void *arg)
{
    struct run *run = arg;
    /* Its answer may die with the nodes. Then the groups are there all the same. */
    const int result = map_client_set_volume(run->map, 0, MAP_VOLUME_REDUNDANCY,
                                             map_redundancy(1, 2), env_now_ns() + 60 * NS_PER_S);
    (void)result;
}

static may_yield void use_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr;
    const struct client_place place = {CFS_ROOT_INO, slice_of("d", 1)};
    CHECK(client_mknod(run->client, &root, &place, S_IFDIR | 0755, 0, &attr));
    run->done = true;
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    struct run *run = calloc(1, sizeof *run);
    const uint32_t nodes = seed % 3 == 0 ? 1 : 3;
    cluster_start(&run->cluster, seed, nodes, MIN(nodes, 2u));
    run->host = sim_node_new(run->cluster.sim, "10.0.0.100");
    reactor_spawn(sim_node_reactor(run->host), "watch", watch_fiber, run);
    strike(run, seed % 2);
    if (!run->failed && nodes > 1) {
        run->old_groups = map_client_view(run->map)->header->group_count;
        reactor_spawn(sim_node_reactor(run->host), "copies", more_copies_fiber, run);
        strike(run, seed % 2);
    }
    if (!run->failed && !cluster_run_fiber(&run->cluster, run->host, use_fiber, run, &run->done))
        run->failed = "nothing is served";
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 12, run_seed);
}

/* SPDX-License-Identifier: MIT */
/* Servers wait for rows, as if their trees were larger than their caches.
 *
 * A simulated store is so small that all its rows are in memory. No read of a row would suspend its
 * fiber, and code that forgets that it may would pass. Each step gives a server another share of
 * reads that wait. The last one stays.
 *
 * Judge. All other loads, and the servers' assertions. */
#include "world.h"

static void step(struct world_client *client)
{
    static const uint32_t ppms[] = {250000, 50000, 50000, 10000};
    struct world *world = client->world;
    const struct cluster_member *member =
        &world->cluster.members[world_below(world, world->cluster.node_count)];
    const uint32_t ppm = ppms[world_below(world, ARRAY_COUNT(ppms))];
    if (member->joins && !member->done)
        return; /* its disk may not be there yet */
    struct sim_disk_config config = *sim_disk_config(world->cluster.sim, member->disk);
    config.miss_ppm = ppm;
    sim_disk_configure(world->cluster.sim, member->disk, &config);
}

const struct load load_misses = {"misses", NULL, step, NULL, NULL};

/* SPDX-License-Identifier: MIT */
/* Goal: K+M survives the loss of M servers at once for M of 3 and 4, whichever they are.
 * Method: a cluster gets M+1 copies, at its start or later. Files are packed, and more are written
 * just before M voters lose their power for good. These are chosen to hurt: the map's leader, and
 * members of the root directory's group. A new mount reads all files and writes more. When the
 * cluster has made good the loss, M more go. 
 * Virtual time; argument: a seed, which picks the shape. */
#include <stdio.h>
#include <stdlib.h>

#include "base/errors.h"
#include "cluster.h"
#include "map/admin.h"
#include "node/node_internal.h"
#include "plain_file.h"

enum { FILES = 6, FILE_BYTES = 700000 };
#define PATIENCE_NS (20 * NS_PER_S)
#define SETTLE_NS   (500 * NS_PER_S)

struct shape {
    uint32_t k, m;
    uint32_t nodes;
    uint32_t copies; /* at the start */
};
static const struct shape shapes[] = {{32, 4, 40, 5}, {5, 4, 13, 2}, {4, 3, 10, 3}};

struct run {
    struct cluster cluster;
    struct shape shape;
    struct sim_node *host;
    struct client *client;
    struct map_client *map;
    uint32_t files;
    const char *failed;
    int error;
    bool done;
};

static may_yield int set(struct run *run, enum map_volume_setting setting, uint64_t value)
{
    return map_client_set_volume(run->map, 0, setting, value, env_now_ns() + PATIENCE_NS);
}

static void write_fiber(void *arg)
{
    struct run *run = arg;
    for (uint32_t i = 0; i < FILES && !run->failed; i++)
        CHECK(plain_file_make(run->client, run->files++, FILE_BYTES));
    run->done = true;
}

/* With a new mount, which has nothing in its caches. */
static void read_fiber(void *arg)
{
    struct run *run = arg;
    run->client = cluster_client(&run->cluster, &run->map);
    for (uint32_t i = 0; i < run->files && !run->failed; i++)
        CHECK(plain_file_check(run->client, i, FILE_BYTES));
    write_fiber(run);
}

static void set_fiber(void *arg)
{
    struct run *run = arg;
    const struct shape *shape = &run->shape;
    const uint64_t redundancy = map_redundancy(shape->k, shape->m);
    while (!cluster_is_whole(&run->cluster, run->map))
        fiber_sleep(NS_PER_S);
    if (shape->copies <= shape->m)
        CHECK(set(run, MAP_VOLUME_REDUNDANCY, redundancy) == -ERR_NO_QUORUM ? 0 : -EBADMSG);
    CHECK(map_client_raise_copies(run->map, shape->m + 1, env_now_ns() + PATIENCE_NS));
    CHECK(set(run, MAP_VOLUME_REDUNDANCY, redundancy));
    CHECK(set(run, MAP_VOLUME_PACK_AFTER, 1));
    run->done = true;
}

/* All copies are there, no voter is dead, and all files are in whole packs of the shape. */
static bool is_settled(const struct run *run)
{
    const struct map_view *view = map_client_view(run->map);
    uint64_t packed = 0, cells = 0;
    for (uint32_t i = 0; i < run->shape.nodes; i++) {
        const struct node *node = run->cluster.members[i].node;
        struct data_packs packs = {0};
        if (node)
            data_service_packs(node->data, &packs);
        if (packs.missing > 0 || (!node && view->nodes[i].voter != MAP_VOTER_NONE))
            return false;
        packed += packs.packed_bytes;
        cells += packs.cell_bytes;
    }
    const uint64_t least = packed * (run->shape.k + run->shape.m) / run->shape.k;
    return packed == run->files * round_up(FILE_BYTES, DATA_BLOCK_BYTES) && cells >= least &&
           cells < least + least / 5 && cluster_is_whole(&run->cluster, run->map);
}

static void settle_fiber(void *arg)
{
    struct run *run = arg;
    const uint64_t end_ns = env_now_ns() + SETTLE_NS;
    while (!is_settled(run) && env_now_ns() < end_ns)
        fiber_sleep(NS_PER_S);
    CHECK(is_settled(run) ? 0 : -ETIME);
    run->done = true;
}

/* How much the loss of a member hurts. 0: it is dead. */
static uint32_t harm(const struct run *run, uint32_t index)
{
    const struct map_view *view = map_client_view(run->map);
    const struct cluster_member *member = &run->cluster.members[index];
    if (!member->node || view->nodes[index].voter != MAP_VOTER_FULL)
        return member->node != NULL;
    if (map_server_is_leader(member->node->map_server))
        return 4;
    return map_group_member_state(map_view_of_ino(view, CFS_ROOT_INO), member->id) ? 3 : 2;
}

static void lose(struct run *run)
{
    for (uint32_t lost = 0; lost < run->shape.m && !run->failed; lost++) {
        uint32_t worst = 0;
        for (uint32_t i = 1; i < run->shape.nodes; i++)
            worst = harm(run, i) > harm(run, worst) ? i : worst;
        cluster_power_off(&run->cluster, worst);
        run->cluster.members[worst].removed = true; /* the cluster is not told */
    }
}

static void step(struct run *run, fiber_fn fn)
{
    if (!run->failed && !cluster_run_fiber(&run->cluster, run->host, fn, run, &run->done))
        CHECK(-ERR_TIMED_OUT);
}

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    (void)asked;
    run->shape = shapes[seed % ARRAY_COUNT(shapes)];
    cluster_start(&run->cluster, seed, run->shape.nodes, run->shape.copies);
    run->host = sim_node_new(run->cluster.sim, "10.0.0.100");
    step(run, read_fiber);
    step(run, set_fiber);
    for (uint32_t round = 0; round < 2; round++) {
        step(run, settle_fiber);
        step(run, write_fiber);
        lose(run);
        step(run, read_fiber);
    }
    printf("%u+%u, %u files\n", run->shape.k, run->shape.m, run->files);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, ARRAY_COUNT(shapes), run_seed);
}

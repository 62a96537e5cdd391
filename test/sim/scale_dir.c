/* SPDX-License-Identifier: MIT */
/* Goal: creates in one directory grow with the number of nodes, by 0.7 of it at least. And the
 * requests to a directory that many mounts change share their writes to the journal.
 * Method: whole nodes. Each has a mount beside it with
 * PROGRAMS programs. A program does what a kernel does for a new file: attributes of the directory,
 * lookup, create. A node computes for WORK_NS each time a fiber runs, so it has a limit. It is
 * about SLOWER times as slow as a real one, so that the run is short, and a directory counts as hot
 * so much sooner. The rate is taken before the directory may be split, and after it is.
 * Arguments: numbers of nodes; none: a small set. Virtual time. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/log.h"
#include "client/client_adapter.h"
#include "cluster.h"
#include "format/disk_node.h"
#include "meta/meta_internal.h"
#include "node/node_internal.h"

enum { PROGRAMS = 16, COPIES = 3, GROUPS_A_NODE = 4, SLOWER = 10 };
#define WORK_NS    (50 * NS_PER_US)
#define SPLIT_NS   (20 * NS_PER_S)
#define MEASURE_NS (200 * NS_PER_MS)

struct run;
struct mount {
    struct run *run;
    struct client *client;
    uint32_t index;
    uint64_t names;
};

struct run {
    struct cluster cluster;
    struct mount mounts[CLUSTER_NODES_MAX];
    uint64_t dir;
    uint32_t group; /* its, */
    uint32_t primary;
    uint32_t shards;
    uint64_t creates;
    bool is_split; /* each shard has its share */
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};
static const struct client_cred before_create = {.checked = true, .echoes = true};

static void program_fiber(void *arg)
{
    struct mount *mount = arg;
    struct run *run = mount->run;
    while (!run->failed) {
        struct wire_attr attr = {0};
        char name[32];
        int bytes = snprintf(name, sizeof name, "%u.%llu", mount->index,
                             (unsigned long long)mount->names++);
        const struct client_place place = {run->dir, slice_of(name, (size_t)bytes)};
        CHECK(client_getattr(mount->client, &before_create, run->dir, &attr));
        CHECK(client_lookup(mount->client, &root, place.dir, place.name, &attr) == -ENOENT
                  ? 0
                  : -EEXIST);
        CHECK(client_mknod(mount->client, &root, &place, S_IFREG | 0644, 0, &attr));
        run->creates++;
    }
}

/* On the primary of the directory. */
static void watch_fiber(void *arg)
{
    struct run *run = arg;
    struct disk_inode row = {0};
    struct meta_group *mg;
    struct meta_key key;
    uint64_t seen_seq = 0;
    CHECK(meta_find_serving(run->cluster.members[run->primary - 1].node->meta, run->group, 0, false,
                            &mg));
    key_of_ino(&key, run->group, META_TABLE_INODE, run->dir);
    while (!run->failed &&
           !(inode_is_split(&row) && row.split.border == shard_start(row.split.shards, 1))) {
        fiber_sleep(20 * NS_PER_MS);
        CHECK(group_get(mg->group, key_slice(&key), &row, sizeof row, &seen_seq));
    }
    run->shards = row.split.shards;
    run->is_split = true;
}

static void mount_fiber(void *arg)
{
    struct mount *mount = arg;
    struct map_client *map;
    mount->client = cluster_client(&mount->run->cluster, &map);
    for (uint32_t i = 0; i < PROGRAMS; i++)
        fiber_spawn("program", program_fiber, mount);
}

static void make_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_place place = {CFS_ROOT_INO, slice_of("dir", 3)};
    const struct client_options options = {.brief = true};
    struct wire_attr attr = {0};
    struct map_client *map;
    struct client *client = cluster_client_as(&run->cluster, &options, &map);
    while (!cluster_is_whole(&run->cluster, map) || !cluster_is_balanced(&run->cluster, map))
        fiber_sleep(200 * NS_PER_MS);
    CHECK(client_mknod(client, &root, &place, S_IFDIR | 0755, 0, &attr));
    run->dir = attr.ino;
    run->group = map_view_of_ino(map_client_view(map), attr.ino)->id;
    run->primary = map_view_of_ino(map_client_view(map), attr.ino)->primary;
    run->done = true;
}

static uint64_t writes_of_all(struct run *run)
{
    uint64_t writes = 0;
    for (uint32_t i = 0; i < run->cluster.node_count; i++)
        writes += sim_disk_writes(run->cluster.sim, run->cluster.members[i].disk);
    return writes;
}

struct figures {
    double whole_rate; /* before it is split */
    double a_write;    /* then: copies of creates in one write to a device */
    double split_s;
    double rate;
    uint32_t shards;
};

static bool is_split(void *context)
{
    const struct run *run = context;
    return run->is_split;
}

/* A cluster is formatted with some nodes at most. The others join. */
static void start(struct run *run, uint32_t nodes)
{
    uint32_t groups = GROUPS_A_NODE;
    while (groups < GROUPS_A_NODE * nodes)
        groups *= 2;
    cluster_start_wide(&run->cluster, 1, MIN(nodes, (uint32_t)DISK_NODE_CONFIG_NODES_MAX), COPIES,
                       groups);
    while (run->cluster.node_count < nodes) {
        const uint32_t index = cluster_add_node(&run->cluster);
        while (!run->cluster.members[index].done)
            sim_run_for(run->cluster.sim, 10 * NS_PER_MS);
        CHECK(run->cluster.members[index].result);
    }
}

/* Creates a second, after a while in which queues settle. */
static double measure_rate(struct run *run, double *ret_a_write)
{
    sim_run_for(run->cluster.sim, MEASURE_NS);
    const uint64_t creates = run->creates, writes = writes_of_all(run);
    sim_run_for(run->cluster.sim, MEASURE_NS);
    const double made = (double)(run->creates - creates);
    *ret_a_write = made * (double)COPIES / (double)(writes_of_all(run) - writes);
    return made * 1e9 / MEASURE_NS;
}

static bool measure(uint32_t nodes, struct figures *ret_figures)
{
    static const struct split_rules never = {.large = UINT64_MAX, .hot = UINT32_MAX};
    struct split_rules rules = SPLIT_RULES;
    struct run *run = calloc(1, sizeof *run);
    double a_write;
    rules.hot /= SLOWER;
    start(run, nodes);
    struct sim *sim = run->cluster.sim;
    cluster_set_split_rules(&run->cluster, &never);
    bool passed = cluster_run_fiber(&run->cluster, cluster_host(&run->cluster, 200), make_fiber,
                                    run, &run->done);
    for (uint32_t i = 0; i < nodes; i++) {
        run->mounts[i] = (struct mount){.run = run, .index = i};
        sim_node_set_work(run->cluster.members[i].sim_node, WORK_NS);
        reactor_spawn(sim_node_reactor(cluster_host(&run->cluster, i + 2)), "mount", mount_fiber,
                      &run->mounts[i]);
    }
    ret_figures->whole_rate = measure_rate(run, &ret_figures->a_write);
    const uint64_t began_ns = sim_now_ns(sim);
    cluster_set_split_rules(&run->cluster, &rules);
    reactor_spawn(sim_node_reactor(run->cluster.members[run->primary - 1].sim_node), "watch",
                  watch_fiber, run);
    passed &= sim_run_until(sim, is_split, run, began_ns + SPLIT_NS);
    ret_figures->shards = run->shards;
    ret_figures->split_s = (double)(sim_now_ns(sim) - began_ns) / 1e9;
    ret_figures->rate = measure_rate(run, &a_write);
    if (run->failed)
        printf("%s: %s\n", run->failed, error_name(run->error));
    passed &= !run->failed;
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    static const uint32_t small[] = {4, 8};
    const int count = argc > 1 ? argc - 1 : (int)sim_rounds(ARRAY_COUNT(small));
    double first = 0; /* rate of a node in the first row */
    bool passed = true;
    log_set_level(getenv("CFS_LOG") ? LOG_DEBUG : LOG_ERROR);
    printf(
        "| nodes | not split, creates/s | in a write | shards | split after s | creates/s | a node "
        "| of the first row |\n|--:|--:|--:|--:|--:|--:|--:|--:|\n");
    for (int i = 0; i < count; i++) {
        const uint32_t nodes = argc > 1 ? (uint32_t)strtoul(argv[i + 1], NULL, 10) : small[i];
        struct figures split;
        if (nodes < 4 || nodes > CLUSTER_NODES_MAX) {
            (void)fprintf(stderr, "scale_dir: from 4 to %d nodes\n", CLUSTER_NODES_MAX);
            return 64;
        }
        passed &= measure(nodes, &split);
        first = i == 0 ? split.rate / nodes : first;
        printf("| %u | %.0f | %.1f | %u | %.1f | %.0f | %.0f | %.2f |\n", nodes, split.whole_rate,
               split.a_write, split.shards, split.split_s, split.rate, split.rate / nodes,
               split.rate / nodes / first);
        (void)fflush(stdout);
        passed &= split.rate / nodes >= 0.7 * first && split.a_write > 2;
    }
    return passed ? 0 : 1;
}

/* SPDX-License-Identifier: MIT */
/* Goal: a paused job does nothing, also across a restart of all nodes; a limited one keeps to its
 * rate; both complete their work afterwards, and no byte is harmed.
 * Method: each kind of work is caused while its job is paused, and then resumed at 1 MiB/s. What is
 * left to do is read from the map and the packs, and not from the jobs' counters. The scrub is in
 * test/system/jobs.py. Virtual time; arguments: seeds. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "cluster_fsck.h"
#include "data/data_internal.h"
#include "group/job.h"
#include "map/admin.h"
#include "node/node_internal.h"
#include "noise.h"
#include "object/object_sim.h"

enum { NODES = 5, COPIES = 3, FILES = 96, FILE_BYTES = 1 << 20, PAUSE_S = 90, WORK_S = 500 };
#define PATIENCE_NS (30 * NS_PER_S)

struct run {
    struct cluster cluster;
    struct object_sim *store;
    struct sim_node *host;
    struct map_client *map;
    struct client *client;
    const struct trial *trial;
    uint32_t dead; /* the index of a node; NODES: none is */
    bool done;
    const char *failed;
    int error;
};

struct trial {
    enum map_job_kind kind;
    may_yield void (*cause)(struct run *run); /* NULL: a node dies */
    bool (*is_over)(struct run *run);
    uint32_t
        slack_mib; /* that a target may be ahead of the rate: its steps at one time; 0: no rate */
};

static const struct client_cred root = {.checked = true};

/* ---- files ----------------------------------------------------------------------------------- */

static struct client_file *open_file(struct run *run, uint32_t index)
{
    char name[16];
    const struct client_place place = {CFS_ROOT_INO,
                                       slice_of(name, (size_t)sprintf(name, "%u", index))};
    struct client_file *file = NULL;
    CHECK(client_create(run->client, &root, &place, S_IFREG | 0644, false, &file));
    return file;
}

static void set(struct run *run, enum map_volume_setting setting, uint64_t value)
{
    CHECK(map_client_set_volume(run->map, 0, setting, value, env_now_ns() + PATIENCE_NS));
}

static void write_files(void *arg)
{
    struct run *run = arg;
    struct client_file *file;
    run->client = cluster_client(&run->cluster, &run->map);
    for (uint32_t i = 0; i < FILES && (file = open_file(run, i)); i++) {
        struct buf *buf = noise_new(i, FILE_BYTES);
        CHECK(client_write(file, 0, (struct buf_slice){buf, 0, FILE_BYTES}));
        CHECK(client_fsync(file));
        CHECK(client_release(file));
        buf_put(buf);
    }
    run->done = true;
}

static void read_files(struct run *run)
{
    struct client_file *file;
    struct client_data data;
    for (uint32_t i = 0; i < FILES && (file = open_file(run, i)); i++) {
        CHECK(client_read(file, 0, FILE_BYTES, &data));
        if (run->failed)
            break;
        EXPECT(noise_is(&data, i, FILE_BYTES));
        client_data_fini(&data);
        CHECK(client_release(file));
    }
}

/* ---- kinds of work --------------------------------------------------------------------------- */

static struct node *node_of(const struct run *run, uint32_t index)
{
    return index == run->dead ? NULL : run->cluster.members[index].node;
}

static struct data_packs packs_of(const struct run *run)
{
    struct data_packs all = {0}, one;
    for (uint32_t i = 0; i < NODES; i++) {
        if (!node_of(run, i))
            continue;
        data_service_packs(node_of(run, i)->data, &one);
        all.packed_bytes += one.packed_bytes;
        all.missing += one.missing;
    }
    return all;
}

static bool is_packed(struct run *run)
{
    return packs_of(run).packed_bytes == (uint64_t)FILES * FILE_BYTES;
}

static bool has_all_copies(struct run *run)
{
    return cluster_all_in_sync(&run->cluster, run->map);
}

static bool has_all_cells(struct run *run)
{
    return has_all_copies(run) && is_packed(run) && packs_of(run).missing == 0;
}

static void drain(struct run *run)
{
    CHECK(cluster_drain(&run->cluster, run->map, NODES - 1));
}

static bool is_drained(struct run *run)
{
    return cluster_is_drained(&run->cluster, run->map, NODES - 1);
}

static void undo_drain(struct run *run)
{
    CHECK(map_client_change_node(run->map, run->cluster.members[NODES - 1].id, MAP_NODE_KEEP, false,
                                 env_now_ns() + PATIENCE_NS));
}

static bool is_balanced(struct run *run)
{
    return cluster_is_balanced(&run->cluster, run->map);
}

static void change_copies(struct run *run)
{
    set(run, MAP_VOLUME_REDUNDANCY, map_redundancy(2, 1));
}

static bool have_moved(struct run *run)
{
    return map_view_volume(map_client_view(run->map), 0)->since == 0;
}

static void pack(struct run *run)
{
    set(run, MAP_VOLUME_PACK_AFTER, 1);
}

static void upload(struct run *run)
{
    CHECK(cluster_add_bucket(run->map, run->store, env_now_ns() + PATIENCE_NS));
    set(run, MAP_VOLUME_UPLOAD, 1);
    set(run, MAP_VOLUME_EVICT_AFTER, 1);
    set(run, MAP_VOLUME_TIER, 1);
}

static bool is_evicted(struct run *run)
{
    struct wire_status_tier tier;
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < NODES; i++) {
        data_service_tier(node_of(run, i)->data, &tier);
        bytes += tier.evicted_bytes;
    }
    return bytes == (uint64_t)FILES * FILE_BYTES;
}

static const struct trial trials[] = {
    {MAP_JOB_REBALANCE, drain, is_drained, 8},  {MAP_JOB_REBALANCE, undo_drain, is_balanced, 8},
    {MAP_JOB_REBUILD, NULL, has_all_copies, 0}, {MAP_JOB_COPIES, change_copies, have_moved, 3},
    {MAP_JOB_PACK, pack, is_packed, 6},         {MAP_JOB_REBUILD, NULL, has_all_cells, 4},
    {MAP_JOB_TIER, upload, is_evicted, 0},
};

/* ---- one trial ------------------------------------------------------------------------------- */

static void order(struct run *run, enum map_job_order what, uint32_t mib_per_s)
{
    CHECK(map_client_order_job(run->map, run->trial->kind, what, mib_per_s,
                               env_now_ns() + PATIENCE_NS));
}

static uint64_t done_by(const struct run *run, uint32_t index)
{
    return node_of(run, index) ? group_job_done_bytes(node_of(run, index)->host, run->trial->kind)
                               : 0;
}

static void pause_job(void *arg)
{
    struct run *run = arg;
    order(run, MAP_JOB_PAUSE, 0);
    if (run->trial->slack_mib)
        order(run, MAP_JOB_RATE, 1);
    run->done = true;
}

/* Within any time, a target does no more than the rate allows, and its slack. */
static void watch_work(struct run *run, uint64_t done[NODES])
{
    uint64_t ahead[NODES] = {0}, ahead_most = 0, all = 0;
    uint32_t seconds = 0;
    for (; seconds < WORK_S && !run->trial->is_over(run); seconds++) {
        fiber_sleep(NS_PER_S);
        for (uint32_t i = 0; i < NODES; i++) {
            const uint64_t more = done_by(run, i) - done[i];
            done[i] += more;
            all += more;
            ahead[i] = MAX(ahead[i] + more, MIB) - MIB;
            ahead_most = MAX(ahead_most, ahead[i]);
        }
    }
    printf("%s: %llu MiB in %u s, at most %llu MiB ahead of the rate\n",
           map_job_name(run->trial->kind), (unsigned long long)(all / MIB), seconds,
           (unsigned long long)(ahead_most / MIB));
    EXPECT(run->trial->is_over(run) && all > 0);
    EXPECT(run->trial->slack_mib == 0 || ahead_most <= run->trial->slack_mib * MIB);
}

static void hold_and_resume(void *arg)
{
    struct run *run = arg;
    uint64_t done[NODES];
    for (uint32_t i = 0; i < NODES; i++)
        done[i] = done_by(run, i);
    if (run->trial->cause)
        run->trial->cause(run);
    fiber_sleep(PAUSE_S * NS_PER_S);
    EXPECT(!run->trial->is_over(run));
    for (uint32_t i = 0; i < NODES; i++)
        EXPECT(done_by(run, i) == done[i]);
    read_files(run);
    order(run, MAP_JOB_RESUME, 0);
    watch_work(run, done);
    if (run->trial->slack_mib)
        order(run, MAP_JOB_RATE, 0);
    read_files(run);
    run->done = true;
}

static void on_mount(struct run *run, fiber_fn fn)
{
    RUN_ON(run->host, fn);
}

static void run_trial(struct run *run, const struct trial *trial)
{
    struct cluster *cluster = &run->cluster;
    run->trial = trial;
    on_mount(run, pause_job);
    for (uint32_t i = 0; i < NODES && trial->kind == MAP_JOB_PACK; i++)
        cluster_crash(cluster, i);
    for (uint32_t i = 0; i < NODES && trial->kind == MAP_JOB_PACK; i++)
        cluster_restart(cluster, i);
    sim_run_for(cluster->sim, PATIENCE_NS);
    if (!trial->cause)
        cluster_crash(cluster, run->dead = 1);
    on_mount(run, hold_and_resume);
    if (!trial->cause)
        cluster_restart(cluster, run->dead);
    run->dead = NODES;
    sim_run_for(cluster->sim, 3 * PATIENCE_NS); /* all is in balance again */
}

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    struct fsck_counts counts;
    (void)asked;
    run->dead = NODES;
    cluster_start(&run->cluster, seed, NODES, COPIES);
    run->store = object_sim_new(run->cluster.sim, "cold");
    run->host = sim_node_new(run->cluster.sim, "10.0.0.100");
    sim_run_for(run->cluster.sim, 5 * NS_PER_S); /* the map knows that all nodes are up */
    on_mount(run, write_files);
    for (size_t i = 0; i < ARRAY_COUNT(trials) && !run->failed; i++)
        run_trial(run, &trials[i]);
    EXPECT(cluster_fsck(&run->cluster, false, &counts) == 0);
    object_sim_free(run->store);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 1, run_seed);
}

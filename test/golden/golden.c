/* SPDX-License-Identifier: MIT */
/* Goal: this program reads the disks and the messages that earlier ones have written.
 *
 * Method: for each format level, a folder has the disks of a simulated cluster that was killed, and
 * messages from its wire. Half of the files are in the stores' trees, and half in their journals.
 * A cluster is started on these disks. It must show the files, answer the messages as before, take
 * a finalize and new files, and pass fsck.
 *
 * usage: golden FOLDER               check all levels that this program knows
 *        golden FOLDER --make LEVEL  write the files of one (./dev golden) */
#include "golden.h"

#include <stdio.h>
#include <stdlib.h>

#include "../sim/cluster_fsck.h"
#include "../sim/plain_file.h"
#include "base/log.h"
#include "env/level.h"
#include "map/admin.h"
#include "node/node_internal.h"
#include "store/store_internal.h"

enum { SEED = 1, NODES = 3, COPIES = 2, BLOCK = 4096, NEW_FILE = 9, NEW_BYTES = 20000 };
#define DISK_BYTES (288 * MIB)
#define PAST_NS    (3600 * (int64_t)NS_PER_S) /* more than it takes to make the disks */
#define WHOLE_NS   (60 * NS_PER_S)
#define REST_NS    (15 * NS_PER_S)

static const char *path_of(const char *folder, uint32_t level, const char *name, char path[512])
{
    (void)snprintf(path, 512, "%s/level-%u/%s.zst", folder, level, name);
    return path;
}

static may_yield void await_whole(struct run *run)
{
    const uint64_t end_ns = env_now_ns() + WHOLE_NS;
    while (!cluster_is_whole(&run->cluster, run->map) && env_now_ns() < end_ns)
        fiber_sleep(10 * NS_PER_MS);
    EXPECT(cluster_is_whole(&run->cluster, run->map));
}

static bool passes(struct run *run, struct sim_node *host, fiber_fn fn)
{
    if (!run->failed)
        EXPECT(cluster_run_fiber(&run->cluster, host, fn, run, &run->done));
    if (run->failed)
        printf("level %u: %s: %s\n", run->level, run->failed, error_name(run->error));
    return !run->failed;
}

/* ---- making ---- */

static may_yield void early_fiber(void *arg)
{
    struct run *run = arg;
    run->client = cluster_client(&run->cluster, &run->map);
    await_whole(run);
    tree_make_early(run);
    run->done = true;
}

static may_yield void checkpoint_fiber_of(void *arg)
{
    struct run *run = arg;
    uint64_t packs = 0;
    for (uint32_t i = 0; i < NODES; i++) {
        struct cluster_member *member = &run->cluster.members[i];
        struct data_packs own;
        data_service_packs(member->node->data, &own);
        packs += own.packs;
        if (reactor_self() == sim_node_reactor(member->sim_node))
            CHECK(checkpoint_now(member->node->store));
    }
    EXPECT(packs > 0);
    run->done = true;
}

static may_yield void late_fiber(void *arg)
{
    struct run *run = arg;
    tree_make_late(run);
    client_leave(run->client);
    run->done = true;
}

static may_yield void reader_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    tree_check(run,
               cluster_client_as(&run->cluster,
                                 &(struct client_options){.brief = true, .noatime = true}, &map));
    fiber_sleep(REST_NS);
    run->done = true;
}

static bool save_disks(struct run *run, const char *path)
{
    static const uint8_t zeroes[BLOCK];
    uint8_t block[BLOCK];
    struct archive disks = {0};
    for (uint64_t at = 0; at < NODES * DISK_BYTES; at += BLOCK) {
        sim_disk_peek(run->cluster.sim, run->cluster.members[at / DISK_BYTES].disk, at % DISK_BYTES,
                      block, BLOCK);
        if (memcmp(block, zeroes, BLOCK) != 0)
            archive_add(&disks, at, slice_of(block, BLOCK), slice_of(NULL, 0));
    }
    return archive_save(&disks, path);
}

static bool make(struct run *run, const char *folder)
{
    char path[512];
    struct cluster *cluster = &run->cluster;
    const bool previous = run->level < FORMAT_LEVEL_NEWEST;
    (previous ? cluster_start_previous : cluster_start_sized)(cluster, SEED, NODES, COPIES,
                                                              DISK_BYTES);
    struct sim_node *hosts[] = {cluster_host(cluster, 2), cluster_host(cluster, 3)};
    for (uint32_t i = 0; i < ARRAY_COUNT(hosts); i++) {
        reactor_play_previous(sim_node_reactor(hosts[i]), previous);
        messages_tap(run, hosts[i]);
    }
    for (uint32_t i = 0; i < NODES; i++)
        messages_tap(run, cluster->members[i].sim_node);
    bool made = passes(run, hosts[0], early_fiber);
    for (uint32_t i = 0; i < NODES; i++)
        made = made && passes(run, cluster->members[i].sim_node, checkpoint_fiber_of);
    made = made && passes(run, hosts[0], late_fiber);
    run->reader = hosts[1];
    return made && passes(run, run->reader, reader_fiber) &&
           save_disks(run, path_of(folder, run->level, "disks", path)) &&
           archive_save(&run->messages, path_of(folder, run->level, "messages", path));
}

/* ---- checking ---- */

/* Whatever else the disks have is of another store, and counts for nothing. */
static void start_on(struct run *run, const struct archive *disks)
{
    static const uint8_t no_superblocks[DISK_SUPER_SLOTS * DISK_SUPER_BYTES];
    struct cluster *cluster = &run->cluster;
    struct slice block;
    uint64_t at;
    cluster_start_sized(cluster, SEED + 1, NODES, COPIES, DISK_BYTES);
    for (uint32_t i = 0; i < NODES; i++) {
        cluster_crash(cluster, i);
        sim_disk_poke(cluster->sim, cluster->members[i].disk, 0, no_superblocks,
                      sizeof no_superblocks);
    }
    for (size_t cursor = 0; archive_next(disks, &cursor, &at, &block);)
        sim_disk_poke(cluster->sim, cluster->members[at / DISK_BYTES].disk, at % DISK_BYTES,
                      block.data, block.bytes);
    run->host = cluster_host(cluster, 2);
    sim_node_jump_wall(run->host, PAST_NS);
    for (uint32_t i = 0; i < NODES; i++) {
        sim_node_jump_wall(cluster->members[i].sim_node, PAST_NS);
        cluster_restart(cluster, i);
    }
}

static may_yield void check_fiber(void *arg)
{
    struct run *run = arg;
    run->client = cluster_client(&run->cluster, &run->map);
    await_whole(run);
    if (!run->failed) {
        EXPECT(map_client_view(run->map)->header->level == run->level);
        tree_check(run, run->client);
        messages_check(run);
        CHECK(map_client_finalize(run->map, FORMAT_LEVEL_NEWEST, env_now_ns() + WHOLE_NS));
        CHECK(plain_file_make(run->client, NEW_FILE, NEW_BYTES));
        CHECK(plain_file_check(run->client, NEW_FILE, NEW_BYTES));
        client_flush_all(run->client);
        fiber_sleep(REST_NS);
    }
    run->done = true;
}

static bool check(struct run *run, const char *folder)
{
    char path[512];
    struct archive disks;
    struct fsck_counts counts;
    if (!archive_load(path_of(folder, run->level, "disks", path), &disks) ||
        !archive_load(path_of(folder, run->level, "messages", path), &run->messages))
        return false;
    start_on(run, &disks);
    return passes(run, run->host, check_fiber) && cluster_fsck(&run->cluster, true, &counts) == 0;
}

int main(int argc, char **argv)
{
    static struct run runs[FORMAT_LEVEL_NEWEST + 1];
    const bool makes = argc == 4 && strcmp(argv[2], "--make") == 0;
    bool passed = argc == 2 || makes;
    log_set_level(getenv("CFS_LOG") ? LOG_DEBUG : LOG_ERROR);
    for (uint32_t level = FORMAT_LEVEL_OLDEST; level <= FORMAT_LEVEL_NEWEST && passed; level++) {
        runs[level].level = level;
        if (!makes)
            passed = check(&runs[level], argv[1]);
        else if (level == strtoul(argv[3], NULL, 10))
            passed = make(&runs[level], argv[1]);
    }
    if (!passed && !makes)
        printf("A format has changed: see \"Changing a format\" in docs/upgrade.md.\n");
    return !passed;
}

/* SPDX-License-Identifier: MIT */
/* What the parts share: their files, and a simulated cluster. */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "../sim/cluster_fsck.h"
#include "env/level.h"
#include "env/sim/sim_internal.h"
#include "format/disk_store.h"
#include "golden.h"

enum { BLOCK = 4096, PATH_BYTES = 512 };
#define DISK_BYTES (288 * MIB)

static const char *path_of(const struct run *run, const char *name, char path[PATH_BYTES])
{
    (void)snprintf(path, PATH_BYTES, "%s/level-%u/%s.zst", run->folder, run->level, name);
    return path;
}

bool run_has(const struct run *run, const char *name)
{
    char path[PATH_BYTES];
    return access(path_of(run, name, path), F_OK) == 0;
}

bool run_save(const struct run *run, const char *name, const struct archive *archive)
{
    char path[PATH_BYTES];
    return archive_save(archive, path_of(run, name, path), !run->released);
}

bool run_load(const struct run *run, const char *name, struct archive *ret_archive)
{
    char path[PATH_BYTES];
    return archive_load(path_of(run, name, path), ret_archive);
}

void run_start(struct run *run, uint64_t seed)
{
    (run->previous ? cluster_start_previous : cluster_start_sized)(&run->cluster, seed, NODES,
                                                                   COPIES, DISK_BYTES);
}

struct sim_node *run_host(struct run *run)
{
    struct sim_node *host = cluster_host(&run->cluster, 2);
    reactor_play_previous(sim_node_reactor(host), run->previous);
    sim_node_jump_wall(host, run->later_ns);
    return host;
}

void run_connect(struct run *run)
{
    const uint64_t end_ns = env_now_ns() + WHOLE_NS;
    run->client = cluster_client(&run->cluster, &run->map);
    while (!cluster_is_whole(&run->cluster, run->map) && env_now_ns() < end_ns)
        fiber_sleep(10 * NS_PER_MS);
    EXPECT(cluster_is_whole(&run->cluster, run->map));
}

bool run_passes(struct run *run, struct sim_node *host, fiber_fn fn)
{
    RUN_ON(host, fn);
    return !run->failed;
}

bool run_fsck(struct cluster *cluster)
{
    struct fsck_counts counts;
    return cluster_fsck(cluster, true, &counts) == 0;
}

bool run_save_disks(const struct run *run, const struct cluster *cluster, const char *name)
{
    static const uint8_t zeroes[BLOCK];
    const uint64_t bytes = cluster->disk_bytes;
    uint8_t block[BLOCK];
    struct archive disks = {0};
    for (uint64_t at = 0; at < NODES * bytes; at += BLOCK) {
        const struct sim_disk *disk =
            sim_disk_find(cluster->sim, cluster->members[at / bytes].disk);
        sim_page_read(sim_disk_page(disk, at % bytes / BLOCK), block);
        if (memcmp(block, zeroes, BLOCK) != 0)
            archive_add(&disks, at, slice_of(block, BLOCK), slice_of(NULL, 0));
    }
    const bool saved = run_save(run, name, &disks);
    free(disks.bytes);
    return saved;
}

/* Whatever else the disks have is of another store, and counts for nothing. */
bool run_load_disks(struct run *run, struct cluster *cluster, const char *name)
{
    static const uint8_t no_superblocks[DISK_SUPER_SLOTS * DISK_SUPER_BYTES];
    const uint64_t bytes = cluster->disk_bytes;
    struct archive disks;
    struct slice block;
    uint64_t at;
    if (!run_load(run, name, &disks))
        return false;
    for (uint32_t i = 0; i < NODES; i++) {
        cluster_crash(cluster, i);
        sim_disk_poke(cluster->sim, cluster->members[i].disk, 0, no_superblocks,
                      sizeof no_superblocks);
    }
    for (size_t cursor = 0; archive_next(&disks, &cursor, &at, &block);)
        sim_disk_poke(cluster->sim, cluster->members[at / bytes].disk, at % bytes, block.data,
                      block.bytes);
    free(disks.bytes);
    run->later_ns = PAST_NS;
    for (uint32_t i = 0; i < NODES; i++) {
        sim_node_jump_wall(cluster->members[i].sim_node, PAST_NS);
        cluster_restart(cluster, i);
    }
    return true;
}

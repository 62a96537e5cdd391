/* SPDX-License-Identifier: MIT */
/* Goal: a group that is copied under writes which overlap each other arrives whole (group/scan.c).
 * Method: programs write ranges of their small files at random while a node is drained. Reads of
 * the disks are slow, so several writes come while the scan reads one row. Then each file must be
 * what was written, and the disks must be clean. Even seeds also punch, allocate, copy and take
 * snapshots. Virtual time; arguments: seeds. */
#include <linux/falloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/random.h"
#include "client/client_volume.h"
#include "cluster_fsck.h"
#include "env/gather.h"

enum { NODES = 3, COPIES = 2, FILES = 16, BLOCKS = 8, BLOCK = 4096, WRITES_MAX = 30000 };
enum { SNAPSHOTS = 2 }; /* with more, rows come faster than such disks let a scan read them */
#define READ_NS  (20 * NS_PER_MS)
#define PAUSE_NS (5 * NS_PER_MS)

static const struct client_cred root = {.checked = true};
static const struct client_cred reads = {.checked = true, .access = META_READS};

struct run {
    struct cluster cluster;
    struct random random;
    struct client *client;
    struct map_client *map;
    struct client_file *files[FILES];
    uint8_t written[FILES][BLOCKS * BLOCK];
    struct client_file *olds[FILES]; /* in the first snapshot */
    uint8_t old_bytes[FILES][BLOCKS * BLOCK];
    uint32_t writes; /* during the drain */
    uint32_t snapshots;
    bool mixes; /* holes, promised and shared blocks, and snapshots among them */
    const char *failed;
    int error;
    bool done;
};

static may_yield void write_blocks(struct run *run, uint32_t file, uint32_t first, uint32_t blocks)
{
    struct buf *buf = buf_new(blocks * BLOCK);
    memset(buf->data, 1 + (int)random_below(&run->random, 255), buf->bytes);
    memcpy(&run->written[file][first * BLOCK], buf->data, buf->bytes);
    CHECK(client_write(run->files[file], first * BLOCK, (struct buf_slice){buf, 0, buf->bytes}));
    CHECK(client_fdatasync(run->files[file]));
    buf_put(buf);
}

static may_yield void change_otherwise(struct run *run, uint32_t file, uint32_t first,
                                       uint32_t blocks)
{
    static const uint32_t modes[] = {0, FALLOC_FL_ZERO_RANGE,
                                     FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE};
    const uint32_t mode = modes[random_below(&run->random, ARRAY_COUNT(modes))];
    char name[16];
    uint32_t silent;
    CHECK(client_fallocate(run->files[file], mode, first * BLOCK, blocks * BLOCK));
    if (mode != 0)
        memset(&run->written[file][first * BLOCK], 0, blocks * BLOCK);
    if (file == 0 && run->snapshots < SNAPSHOTS) {
        const int bytes = snprintf(name, sizeof name, "%u", run->snapshots++);
        const struct client_place place = {CFS_ROOT_INO, slice_of(name, (size_t)bytes)};
        CHECK(client_snapshot(run->client, &root, &place, true, &silent));
    }
}

/* The file gets blocks back from the first snapshot, and shares them with it. */
static may_yield void copy_back(struct run *run, uint32_t file, uint32_t first, uint32_t blocks)
{
    const uint32_t at = first * BLOCK, bytes = blocks * BLOCK;
    EXPECT(client_copy(run->olds[file], at, run->files[file], at, bytes) == (int)bytes);
    memcpy(&run->written[file][at], &run->old_bytes[file][at], bytes);
}

static may_yield void keep_olds(struct run *run)
{
    const struct client_place place = {CFS_ROOT_INO, slice_of("old", 3)};
    char path[] = "/.snapshots/old/a";
    struct wire_attr attr = {0};
    uint32_t silent;
    CHECK(client_snapshot(run->client, &root, &place, true, &silent));
    memcpy(run->old_bytes, run->written, sizeof run->written);
    for (uint32_t i = 0; i < FILES; i++, path[sizeof path - 2]++) {
        CHECK(client_walk(run->client, &root, path, false, &attr));
        CHECK(client_open(run->client, &reads, attr.ino, &run->olds[i]));
    }
}

static may_yield int write_on(void *context, uint32_t file)
{
    struct run *run = context;
    while (!run->failed && !cluster_is_drained(&run->cluster, run->map, 0)) {
        const uint32_t first = (uint32_t)random_below(&run->random, BLOCKS);
        const uint32_t blocks = 1 + (uint32_t)random_below(&run->random, BLOCKS - first);
        const uint64_t kind = run->mixes ? random_below(&run->random, 3) : 0;
        if (kind == 1)
            change_otherwise(run, file, first, blocks);
        else if (kind == 2)
            copy_back(run, file, first, blocks);
        else
            write_blocks(run, file, first, blocks);
        EXPECT(++run->writes < WRITES_MAX);
        fiber_sleep(PAUSE_NS);
    }
    return 0;
}

static may_yield void check_file(struct run *run, struct client *reader, uint32_t file)
{
    static uint8_t bytes[BLOCKS * BLOCK]; /* too large for a fiber */
    struct client_file *open = NULL;
    struct client_data data;
    struct wire_attr attr;
    client_file_attr(run->files[file], &attr);
    CHECK(client_release(run->files[file]));
    CHECK(run->mixes ? client_release(run->olds[file]) : 0);
    CHECK(client_open(reader, &root, attr.ino, &open));
    if (!run->failed)
        CHECK(client_read(open, 0, sizeof bytes, &data));
    if (run->failed)
        return;
    EXPECT(data.bytes == sizeof bytes);
    client_data_copy(&data, bytes);
    client_data_fini(&data);
    EXPECT(memcmp(bytes, run->written[file], sizeof bytes) == 0);
    CHECK(client_release(open));
}

static may_yield void run_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *readers_map;
    run->client = cluster_client(&run->cluster, &run->map);
    for (uint32_t i = 0; i < FILES && !run->failed; i++) {
        const char name = (char)('a' + i);
        const struct client_place place = {CFS_ROOT_INO, slice_of(&name, 1)};
        CHECK(client_create(run->client, &root, &place, S_IFREG | 0600, true, &run->files[i]));
        if (!run->failed)
            write_blocks(run, i, 0, BLOCKS);
    }
    if (run->mixes)
        keep_olds(run);
    CHECK(cluster_drain(&run->cluster, run->map, 0));
    CHECK(gather_each(FILES, (struct gather_width){"writer", FILES}, write_on, run));
    EXPECT(run->writes > 10 * FILES);
    struct client *reader = cluster_client(&run->cluster, &readers_map);
    for (uint32_t i = 0; i < FILES && !run->failed; i++)
        check_file(run, reader, i);
    fiber_sleep(5 * NS_PER_S); /* all is on the disks */
    run->done = true;
}

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    struct fsck_counts counts = {0};
    (void)asked;
    random_init(&run->random, seed);
    run->mixes = seed % 2 == 0;
    cluster_start(&run->cluster, seed, NODES, COPIES);
    for (uint32_t i = 0; i < NODES; i++) {
        const char *disk = run->cluster.members[i].disk;
        struct sim_disk_config slow = *sim_disk_config(run->cluster.sim, disk);
        slow.read_min_ns = slow.read_max_ns = READ_NS;
        sim_disk_configure(run->cluster.sim, disk, &slow);
    }
    RUN_ON(sim_node_new(run->cluster.sim, "10.0.0.100"), run_fiber);
    EXPECT(run->failed || cluster_fsck(&run->cluster, true, &counts) == 0);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 2, run_seed);
}

/* SPDX-License-Identifier: MIT */
/* Goal: a group that is copied under writes which overlap each other arrives whole (group/scan.c).
 * Method: programs write ranges of their small files at random while a node is drained. Reads of
 * the disks are slow, so several writes come while the scan reads one row. Then each file must be
 * what was written, and the disks must be clean. Even seeds also punch, allocate, copy and take
 * snapshots. Each fourth seed, from 3 on, does that in a volume with packs and dedup. Its files
 * have equal bytes, rest now and then, and are cut. The nodes are drained in turn there, snapshots
 * come and go, and a server dies in some drains. Virtual time; arguments: seeds. */
#include <linux/falloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/random.h"
#include "client/client_volume.h"
#include "cluster_fsck.h"
#include "env/gather.h"
#include "map/admin.h"

enum { NODES = 3, COPIES = 2, FILES = 16, BLOCKS = 8, BLOCK = 4096, WRITES_MAX = 30000 };
enum { SNAPSHOTS = 2 }; /* with more, rows come faster than such disks let a scan read them */
enum { PACKED_DRAINS = 6 };
#define READ_NS     (20 * NS_PER_MS)
#define PAUSE_NS    (5 * NS_PER_MS)
#define PATIENCE_NS (30 * NS_PER_S)
#define REST_NS     (4 * NS_PER_S) /* at most; a file is packed after one */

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
    uint32_t drained;   /* the node's index */
    uint32_t writes;    /* during drains */
    uint32_t snapshots; /* that were taken */
    bool mixes;         /* holes, promised and shared blocks, and snapshots among them */
    bool packs;         /* and cuts, and equal bytes */
    const char *failed;
    int error;
    bool done;
};

static may_yield void write_blocks(struct run *run, uint32_t file, uint32_t first, uint32_t blocks)
{
    struct buf *buf = buf_new(blocks * BLOCK);
    memset(buf->data, 1 + (int)random_below(&run->random, run->packs ? 2 : 255), buf->bytes);
    memcpy(&run->written[file][first * BLOCK], buf->data, buf->bytes);
    CHECK(client_write(run->files[file], first * BLOCK, (struct buf_slice){buf, 0, buf->bytes}));
    CHECK(client_fdatasync(run->files[file]));
    buf_put(buf);
}

static may_yield void set_snapshot(struct run *run, uint32_t number, bool exists)
{
    char name[16];
    uint32_t silent;
    const int bytes = snprintf(name, sizeof name, "%u", number);
    const struct client_place place = {CFS_ROOT_INO, slice_of(name, (size_t)bytes)};
    int result;
    do
        result = client_snapshot(run->client, &root, &place, exists, &silent);
    while (result == -EAGAIN); /* a server has died */
    CHECK(result);
}

static may_yield void change_otherwise(struct run *run, uint32_t file, uint32_t first,
                                       uint32_t blocks)
{
    static const uint32_t modes[] = {0, FALLOC_FL_ZERO_RANGE,
                                     FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE};
    const uint32_t mode = modes[random_below(&run->random, ARRAY_COUNT(modes))];
    CHECK(client_fallocate(run->files[file], mode, first * BLOCK, blocks * BLOCK));
    if (mode != 0)
        memset(&run->written[file][first * BLOCK], 0, blocks * BLOCK);
    if (file == 0 && run->snapshots < SNAPSHOTS)
        set_snapshot(run, run->snapshots++, true);
    else if (file == 0 && run->packs)
        set_snapshot(run, --run->snapshots, false);
}

/* The file gets blocks back from the first snapshot, and shares them with it. */
static may_yield void copy_back(struct run *run, uint32_t file, uint32_t first, uint32_t blocks)
{
    const uint32_t at = first * BLOCK, bytes = blocks * BLOCK;
    EXPECT(client_copy(run->olds[file], at, run->files[file], at, bytes) == (int)bytes);
    memcpy(&run->written[file][at], &run->old_bytes[file][at], bytes);
}

/* The file loses its end, and gets its size back. */
static may_yield void cut(struct run *run, uint32_t file, uint32_t first)
{
    const uint32_t size = first * BLOCK + (uint32_t)random_below(&run->random, 2) * BLOCK / 2;
    const uint64_t ino = client_file_ino(run->files[file]);
    struct client_setattr set = {.valid = META_SET_SIZE, .size = size};
    struct wire_attr attr;
    CHECK(client_setattr(run->client, &root, ino, &set, &attr));
    set.size = BLOCKS * BLOCK;
    CHECK(client_setattr(run->client, &root, ino, &set, &attr));
    memset(&run->written[file][size], 0, BLOCKS * BLOCK - size);
}

static may_yield void await_whole(struct run *run)
{
    while (!cluster_is_whole(&run->cluster, run->map))
        fiber_sleep(20 * PAUSE_NS);
}

static may_yield void set_packs(struct run *run)
{
    await_whole(run);
    const uint64_t end_ns = env_now_ns() + PATIENCE_NS;
    CHECK(map_client_set_volume(run->map, 0, MAP_VOLUME_DEDUP, 1 + MAP_DEDUP_ON, end_ns));
    CHECK(map_client_set_volume(run->map, 0, MAP_VOLUME_REDUNDANCY, map_redundancy(1, 1), end_ns));
    CHECK(map_client_set_volume(run->map, 0, MAP_VOLUME_PACK_AFTER, 1, end_ns));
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

static may_yield void kill_server(struct run *run)
{
    const uint32_t victim = (uint32_t)random_below(&run->random, NODES);
    fiber_sleep(random_below(&run->random, REST_NS));
    cluster_crash(&run->cluster, victim);
    fiber_sleep(random_below(&run->random, REST_NS));
    cluster_restart(&run->cluster, victim);
    await_whole(run);
}

/* One more than there are files kills a server. */
static may_yield int write_on(void *context, uint32_t file)
{
    struct run *run = context;
    if (file == FILES) {
        kill_server(run);
        return 0;
    }
    while (!run->failed && !cluster_is_drained(&run->cluster, run->map, run->drained)) {
        const uint32_t first = (uint32_t)random_below(&run->random, BLOCKS);
        const uint32_t blocks = 1 + (uint32_t)random_below(&run->random, BLOCKS - first);
        const uint64_t kind = run->mixes ? random_below(&run->random, 3 + run->packs) : 0;
        if (kind == 1)
            change_otherwise(run, file, first, blocks);
        else if (kind == 2)
            copy_back(run, file, first, blocks);
        else if (kind == 3)
            cut(run, file, first);
        else
            write_blocks(run, file, first, blocks);
        EXPECT(++run->writes < WRITES_MAX);
        const bool rests = run->packs && random_below(&run->random, 8) == 0;
        fiber_sleep(rests ? random_below(&run->random, REST_NS) : PAUSE_NS);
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

/* The node before takes copies again, and that one gives its own away. */
static may_yield void drain_under_writes(struct run *run, uint32_t node)
{
    struct map_client *readers_map;
    if (node != run->drained)
        CHECK(map_client_change_node(run->map, run->cluster.members[run->drained].id, MAP_NODE_KEEP,
                                     false, env_now_ns() + PATIENCE_NS));
    run->drained = node;
    CHECK(cluster_drain(&run->cluster, run->map, node));
    const uint32_t fibers = FILES + (run->packs && random_below(&run->random, 2));
    CHECK(gather_each(fibers, (struct gather_width){"writer", fibers}, write_on, run));
    struct client *reader = cluster_client(&run->cluster, &readers_map);
    for (uint32_t i = 0; i < FILES && !run->failed; i++)
        check_file(run, reader, i);
}

static may_yield void run_fiber(void *arg)
{
    struct run *run = arg;
    run->client = cluster_client(&run->cluster, &run->map);
    if (run->packs)
        set_packs(run);
    for (uint32_t i = 0; i < FILES && !run->failed; i++) {
        const char name = (char)('a' + i);
        const struct client_place place = {CFS_ROOT_INO, slice_of(&name, 1)};
        CHECK(client_create(run->client, &root, &place, S_IFREG | 0600, true, &run->files[i]));
        if (!run->failed)
            write_blocks(run, i, 0, BLOCKS);
    }
    if (run->mixes)
        keep_olds(run);
    for (uint32_t i = 0; i < (run->packs ? PACKED_DRAINS : 1) && !run->failed; i++)
        drain_under_writes(run, i % NODES);
    EXPECT(run->writes > 10 * FILES);
    for (uint32_t i = 0; i < FILES && !run->failed; i++) {
        CHECK(client_release(run->files[i]));
        CHECK(run->mixes ? client_release(run->olds[i]) : 0);
    }
    fiber_sleep(run->packs ? PATIENCE_NS : 5 * NS_PER_S); /* all is packed, and on the disks */
    run->done = true;
}

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    struct fsck_counts counts = {0};
    (void)asked;
    random_init(&run->random, seed);
    run->packs = seed % 4 == 3;
    run->mixes = seed % 2 == 0 || run->packs;
    cluster_start(&run->cluster, seed, NODES, COPIES);
    for (uint32_t i = 0; i < NODES; i++) {
        const char *disk = run->cluster.members[i].disk;
        struct sim_disk_config slow = *sim_disk_config(run->cluster.sim, disk);
        slow.read_min_ns = slow.read_max_ns = READ_NS;
        sim_disk_configure(run->cluster.sim, disk, &slow);
    }
    RUN_ON(sim_node_new(run->cluster.sim, "10.0.0.100"), run_fiber);
    EXPECT(run->failed || cluster_fsck(&run->cluster, true, &counts) == 0);
    EXPECT(!run->packs || (counts.packed_bytes > 0 && counts.far_bytes > 0));
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 3, run_seed);
}

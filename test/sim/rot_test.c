/* SPDX-License-Identifier: MIT */
/* Goal: a damaged block is repaired from another copy, whatever row it belongs to (data/repair.c).
 * Method: a file, its copy and its clone are written to between snapshots. So there are present,
 * past and shared rows, also of files whose objects lie with those of another one. On one node
 * after the other, a bit flips in each row. Even seeds then read the files. A scrub must repair the
 * rest, and nothing may be lost. Virtual time; arguments: seeds. */
#include <stdlib.h>
#include <sys/stat.h>

#include "cluster_fsck.h"
#include "data/extent.h"
#include "format/disk_cipher.h"
#include "new_volume.h"
#include "node/node_internal.h"

enum { NODES = 3, COPIES = 2, BLOCK = 4096, BLOCKS = 64, BYTES = BLOCKS * BLOCK, PAIRS = 4 };
enum { ORIGINAL, COPY, CLONE, KINDS };
#define PATIENCE_NS (20 * NS_PER_S)

static const struct client_cred root = {.checked = true};

struct run {
    struct cluster cluster;
    struct client *client;
    uint64_t volume;
    uint64_t files[KINDS][PAIRS];
    uint32_t victim; /* the node's index */
    uint32_t flipped;
    const char *failed;
    int error;
    bool done;
};

/* Blocks 1 to 3 are written again, each in a round of its own. */
static uint8_t fill_of(uint32_t kind, uint32_t block)
{
    return (uint8_t)(block >= 1 && block <= 3 ? 1 + 4 * kind + block : 'x');
}

static may_yield void write_blocks(struct run *run, uint64_t ino, uint32_t first, uint32_t blocks,
                                   uint8_t fill)
{
    struct client_file *open = NULL;
    CHECK(client_open(run->client, &root, ino, &open));
    if (!open)
        return;
    struct buf *buf = buf_new(blocks * BLOCK);
    memset(buf->data, fill, buf->bytes);
    CHECK(client_write(open, first * BLOCK, (struct buf_slice){buf, 0, buf->bytes}));
    CHECK(client_fdatasync(open));
    CHECK(client_release(open));
    buf_put(buf);
}

static may_yield void snapshot(struct run *run, char name)
{
    const struct client_place place = {run->volume, slice_of(&name, 1)};
    uint32_t silent;
    CHECK(client_snapshot(run->client, &root, &place, true, &silent));
}

static may_yield void make_pair(struct run *run, uint32_t pair)
{
    struct client_file *open[2] = {0};
    for (uint32_t kind = ORIGINAL; kind <= COPY && !run->failed; kind++) {
        const char name = (char)((kind == COPY ? 'A' : 'a') + pair);
        const struct client_place place = {run->volume, slice_of(&name, 1)};
        CHECK(client_create(run->client, &root, &place, S_IFREG | 0600, true, &open[kind]));
        run->files[kind][pair] = open[kind] ? client_file_ino(open[kind]) : 0;
    }
    if (run->failed)
        return;
    write_blocks(run, run->files[ORIGINAL][pair], 0, BLOCKS, 'x');
    EXPECT(client_copy(open[ORIGINAL], 0, open[COPY], 0, BYTES) == BYTES);
    CHECK(client_release(open[ORIGINAL]));
    CHECK(client_release(open[COPY]));
}

static may_yield void make_clone(struct run *run)
{
    const struct client_place place = {CFS_ROOT_INO, slice_of("c", 1)};
    struct wire_attr dir = {0}, attr = {0};
    char path[] = "/c/a";
    snapshot(run, '0');
    CHECK(client_mknod(run->client, &root, &place, S_IFDIR | 0755, 0, &dir));
    CHECK(client_walk(run->client, &root, "/v/.snapshots/0", true, &attr));
    CHECK(client_clone(run->client, &root, &dir, attr.ino, env_now_ns() + PATIENCE_NS));
    for (uint32_t pair = 0; pair < PAIRS; pair++, path[3]++) {
        CHECK(client_walk(run->client, &root, path, true, &attr));
        run->files[CLONE][pair] = attr.ino;
    }
}

static may_yield void fill_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_place place = {CFS_ROOT_INO, slice_of("v", 1)};
    struct wire_attr attr = {0};
    struct map_client *map;
    run->client = cluster_client(&run->cluster, &map);
    CHECK(new_volume(run->client, &place, 0755, &attr));
    run->volume = attr.ino;
    for (uint32_t pair = 0; pair < PAIRS; pair++)
        make_pair(run, pair);
    make_clone(run);
    for (uint32_t block = 1; block <= 3 && !run->failed; block++) {
        for (uint32_t i = 0; i < KINDS * PAIRS; i++) {
            const uint64_t ino = run->files[i / PAIRS][i % PAIRS];
            write_blocks(run, ino, block, 4 - block, fill_of(i / PAIRS, block));
        }
        snapshot(run, (char)('0' + block));
    }
    fiber_sleep(5 * NS_PER_S); /* all is on the disks */
    run->done = true;
}

static may_yield void flip_fiber(void *arg)
{
    struct run *run = arg;
    const struct cluster_member *member = &run->cluster.members[run->victim];
    struct store_iter *iter = store_iter_new(member->node->store);
    const uint64_t start = run->cluster.header.encrypted_disks ? DISK_CIPHER_AREA : 0;
    struct slice key, value;
    struct data_row row;
    run->flipped = 0;
    store_iter_seek(iter, slice_of("\0\0\0\1", 4));
    while (store_iter_next(iter, (struct slice){0}, &key, &value) == 1) {
        const struct group *group = group_find(member->node->host, be32_load(key.data));
        if (!group || group_kind(group) != MAP_GROUP_DATA || !data_key_is(key) ||
            data_row_parse(key, value, &row) < 0 || !row.crcs)
            continue;
        sim_disk_flip_bit(run->cluster.sim, member->disk, start + row.extent.block * BLOCK + 77, 3);
        run->flipped++;
    }
    store_iter_free(iter);
    run->done = true;
}

static may_yield void read_file(struct run *run, uint32_t kind, uint64_t ino)
{
    static uint8_t bytes[BYTES]; /* too large for a fiber */
    struct client_file *open = NULL;
    struct client_data data;
    CHECK(client_open(run->client, &root, ino, &open));
    CHECK(run->failed ? 0 : client_read(open, 0, BYTES, &data));
    if (run->failed)
        return;
    EXPECT(data.bytes == BYTES);
    client_data_copy(&data, bytes);
    client_data_fini(&data);
    for (uint32_t i = 0; i < BYTES; i++)
        EXPECT(bytes[i] == fill_of(kind, i / BLOCK));
    CHECK(client_release(open));
}

static may_yield void read_fiber(void *arg)
{
    struct run *run = arg;
    for (uint32_t i = 0; i < KINDS * PAIRS; i++)
        read_file(run, i / PAIRS, run->files[i / PAIRS][i % PAIRS]);
    run->done = true;
}

static may_yield void scrub_fiber(void *arg)
{
    struct run *run = arg;
    struct data_service *data = run->cluster.members[run->victim].node->data;
    struct data_counters counters;
    CHECK(data_service_scrub(data, 0));
    fiber_sleep(PATIENCE_NS); /* for the repairs that it has queued */
    data_service_counters(data, &counters);
    EXPECT(counters.losses == 0);
    EXPECT(counters.repairs == run->flipped);
    run->done = true;
}

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    struct fsck_counts counts = {0};
    uint32_t flipped = 0;
    (void)asked;
    cluster_start(&run->cluster, seed, NODES, COPIES);
    struct sim_node *host = sim_node_new(run->cluster.sim, "10.0.0.100");
    RUN_ON(host, fill_fiber);
    for (; run->victim < NODES; run->victim++) {
        struct sim_node *server = run->cluster.members[run->victim].sim_node;
        RUN_ON(server, flip_fiber);
        flipped += run->flipped;
        if (seed % 2 == 0)
            RUN_ON(host, read_fiber);
        RUN_ON(server, scrub_fiber);
    }
    EXPECT(flipped >= COPIES * KINDS * PAIRS * 3);
    EXPECT(run->failed || cluster_fsck(&run->cluster, true, &counts) == 0);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 2, run_seed);
}

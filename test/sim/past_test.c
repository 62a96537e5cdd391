/* SPDX-License-Identifier: MIT */
/* Goal: what only snapshots see is packed like all else, and the snapshots stay as they were.
 * Method: a volume is written, and overwritten after each of two snapshots. Then it is to be
 * packed. The offline check counts how much of the past has copies of its own: only what the newest
 * snapshot saw last. After a third snapshot, that is packed, too. Then a node dies, and all
 * snapshots are read. When they are removed, nothing of them is left.
 * At last, the volume's directory changes before and after a snapshot around it has gone. An older
 * one there must not show that. Virtual time; arguments: seeds. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/errors.h"
#include "base/mem.h"
#include "client/client_volume.h"
#include "cluster_fsck.h"
#include "map/admin.h"
#include "new_volume.h"

enum { NODES = 4, COPIES = 2, TIMES = 3, FILES = 4, BYTES = 1 << 20 };
#define PATIENCE_NS (20 * NS_PER_S)
#define PACKED_NS   (60 * NS_PER_S)

struct run {
    struct cluster cluster;
    struct sim_node *host;
    struct client *client;
    struct map_client *map;
    uint64_t volume;
    uint32_t snapshots;
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static struct slice name_of(char what, uint32_t number, char name[16])
{
    int bytes = snprintf(name, 16, "%c%u", what, number);
    return slice_of(name, (size_t)bytes);
}

/* What the file has from time `time` on. */
static void fill(uint8_t *data, uint32_t file, uint32_t time)
{
    for (uint32_t i = 0; i < BYTES; i++)
        data[i] = (uint8_t)(file * 31 + time * 101 + i * 7 + (i >> 8) * 3);
}

static may_yield void write_all(struct run *run)
{
    const uint32_t time = run->snapshots;
    for (uint32_t i = 0; i < FILES && !run->failed; i++) {
        char name[16], path[32];
        struct client_place place = {run->volume, name_of('f', i, name)};
        struct client_file *open = NULL;
        struct wire_attr attr = {0};
        (void)snprintf(path, sizeof path, "/v/%s", name);
        if (time == 0) {
            CHECK(client_create(run->client, &root, &place, S_IFREG | 0644, true, &open));
        } else {
            CHECK(client_walk(run->client, &root, path, true, &attr));
            CHECK(client_open(run->client, &root, attr.ino, &open));
        }
        struct buf *buf = buf_new(BYTES);
        fill(buf->data, i, time);
        if (open) {
            CHECK(client_write(open, 0, (struct buf_slice){buf, 0, BYTES}));
            CHECK(client_release(open));
        }
        buf_put(buf);
    }
}

static may_yield void snapshot(struct run *run, uint32_t number, bool take)
{
    char name[16];
    const struct client_place place = {run->volume, name_of('s', number, name)};
    uint32_t silent;
    CHECK(client_snapshot(run->client, &root, &place, take, &silent));
}

static void fill_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_place place = {CFS_ROOT_INO, slice_of("v", 1)};
    struct wire_attr attr = {0};
    run->client = cluster_client(&run->cluster, &run->map);
    CHECK(new_volume(run->client, &place, 0755, &attr));
    run->volume = attr.ino;
    write_all(run);
    while (run->snapshots < TIMES - 1) {
        snapshot(run, run->snapshots++, true);
        write_all(run);
    }
    CHECK(map_client_set_volume(run->map, 1, MAP_VOLUME_REDUNDANCY, map_redundancy(2, 1),
                                env_now_ns() + PATIENCE_NS));
    CHECK(map_client_set_volume(run->map, 1, MAP_VOLUME_PACK_AFTER, 1, env_now_ns() + PATIENCE_NS));
    run->done = true;
}

static void third_fiber(void *arg)
{
    struct run *run = arg;
    snapshot(run, run->snapshots++, true);
    run->done = true;
}

static void remove_fiber(void *arg)
{
    struct run *run = arg;
    while (run->snapshots > 0 && !run->failed)
        snapshot(run, --run->snapshots, false);
    run->done = true;
}

static may_yield void read_one(struct run *run, uint32_t time, uint32_t file)
{
    const struct client_cred reads = {.checked = true, .access = META_READS};
    struct client_file *open = NULL;
    struct wire_attr attr = {0};
    struct client_data data;
    char path[40];
    (void)snprintf(path, sizeof path, "/v/.snapshots/s%u/f%u", time, file);
    CHECK(client_walk(run->client, &root, path, true, &attr));
    CHECK(client_open(run->client, &reads, attr.ino, &open));
    if (!open)
        return;
    int result = client_read(open, 0, BYTES, &data);
    CHECK(result);
    if (result >= 0) {
        uint8_t *got = mem_alloc(BYTES), *want = mem_alloc(BYTES);
        fill(want, file, time);
        client_data_copy(&data, got);
        CHECK(data.bytes == BYTES && memcmp(got, want, BYTES) == 0 ? 0 : -EBADMSG);
        client_data_fini(&data);
        mem_free(got);
        mem_free(want);
    }
    CHECK(client_release(open));
}

static void read_fiber(void *arg)
{
    struct run *run = arg;
    for (uint32_t time = 0; time < run->snapshots; time++)
        for (uint32_t i = 0; i < FILES && !run->failed; i++)
            read_one(run, time, i);
    run->done = true;
}

static void border_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_place older = {CFS_ROOT_INO, slice_of("older", 5)};
    const struct client_place newer = {CFS_ROOT_INO, slice_of("newer", 5)};
    struct client_setattr set = {.valid = META_SET_MODE, .mode = 0700};
    struct wire_attr attr = {0};
    uint32_t silent;
    CHECK(client_snapshot(run->client, &root, &older, true, &silent));
    CHECK(client_snapshot(run->client, &root, &newer, true, &silent));
    CHECK(client_setattr(run->client, &root, run->volume, &set, &attr));
    CHECK(client_snapshot(run->client, &root, &newer, false, &silent));
    fiber_sleep(PATIENCE_NS); /* all groups know that */
    set.mode = 0711;
    CHECK(client_setattr(run->client, &root, run->volume, &set, &attr));
    CHECK(client_walk(run->client, &root, "/.snapshots/older/v", true, &attr));
    EXPECT(attr.mode == (S_IFDIR | 0755));
    run->done = true;
}

static void step(struct run *run, fiber_fn fn)
{
    if (!run->failed && !cluster_run_fiber(&run->cluster, run->host, fn, run, &run->done))
        CHECK(-ERR_TIMED_OUT);
}

/* What has copies of its own, of what only snapshots see. */
static uint64_t past_bytes(struct run *run)
{
    struct fsck_counts counts = {0};
    sim_run_for(run->cluster.sim, PACKED_NS);
    if (!run->failed && cluster_fsck(&run->cluster, false, &counts) > 0)
        run->failed = "the offline check finds something";
    return counts.past_bytes;
}

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    uint64_t past[3] = {0};
    (void)asked;
    cluster_start(&run->cluster, seed, NODES, COPIES);
    run->host = sim_node_new(run->cluster.sim, "10.0.0.100");
    step(run, fill_fiber);
    past[0] = past_bytes(run);
    step(run, third_fiber);
    past[1] = past_bytes(run);
    if (!run->failed && (past[0] != (uint64_t)FILES * BYTES || past[1] != 0))
        run->failed = "the past is not packed";
    cluster_crash(&run->cluster, (uint32_t)(seed % NODES));
    step(run, read_fiber);
    cluster_restart(&run->cluster, (uint32_t)(seed % NODES));
    step(run, remove_fiber);
    past[2] = past_bytes(run);
    step(run, border_fiber);
    printf("%llu, %llu, %llu KiB of the past have copies\n", (unsigned long long)past[0] >> 10,
           (unsigned long long)past[1] >> 10, (unsigned long long)past[2] >> 10);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 2, run_seed);
}

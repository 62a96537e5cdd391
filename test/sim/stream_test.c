/* SPDX-License-Identifier: MIT */
/* Goal: large streams go into packs at once, and are as safe there as with copies.
 * Method: two mounts write a file each, at the same time, in writes of an odd size, to five nodes
 * with 2+1. The seed chooses what else happens (enum story), and where they write (enum way).
 * Then the files are changed in their
 * packed parts, and all power is lost. Each mount reads the other one's file while one node after
 * the other is dead. In the end the files are deleted, and no pack may be left. Virtual time;
 * arguments: seeds. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/random.h"
#include "cluster_fsck.h"
#include "data/packed.h"
#include "map/admin.h"
#include "node/node_internal.h"
#include "pack/bundle.h"

enum { NODES = 5, COPIES = 2, WRITERS = 2, WRITE_BYTES = 300000, STREAM_MIB = 12 };
enum { FILE_BYTES = OBJECT_BYTES + (STREAM_MIB << 20) + 12345 };
#define PATIENCE_NS (20 * NS_PER_S)
#define STALL_NS    (5 * NS_PER_S)

enum story {
    SLOW_DISKS,  /* the keeper meets packs in the making; every whole MiB must be packed at once */
    NO_CELLS,    /* all nodes refuse cells */
    BUSY,        /* most nodes are: clients compress */
    BUSY_MOUNTS, /* and so are the clients: an idle node compresses, and another one lies */
    CRASH,       /* of a node, at some moment */
    SILENCE,     /* the same, but it is stopped */
    STORIES
};

enum way {
    PLAIN,
    ALLOCATED, /* into room from fallocate */
    EQUAL,     /* with dedup: both write the same, but for one block */
    WAYS
};

struct mount {
    struct run *run;
    struct sim_node *host;
    struct client *client;
    struct map_client *map;
    char name[2];
    uint64_t ino;
    uint8_t *want;
    uint32_t bytes;
};

struct run {
    struct cluster cluster;
    enum story story;
    enum way way;
    struct mount writers[WRITERS];
    uint32_t running;
    uint32_t lies;
    const char *failed;
    int error;
};

static const struct client_cred root = {.checked = true};

/* ---- mounts ---------------------------------------------------------------------------------- */

static void begin_fiber(void *arg)
{
    struct mount *writer = arg;
    struct run *run = writer->run;
    const uint64_t deadline_ns = env_now_ns() + PATIENCE_NS;
    const uint32_t method = run->story >= BUSY ? MAP_SQUEEZE_ZSTD : MAP_SQUEEZE_OFF;
    writer->client = cluster_client(&run->cluster, &writer->map);
    CHECK(map_client_set_volume(writer->map, 0, MAP_VOLUME_REDUNDANCY, map_redundancy(2, 1),
                                deadline_ns));
    CHECK(map_client_set_volume(writer->map, 0, MAP_VOLUME_SQUEEZE, 1 + method, deadline_ns));
    if (run->way == EQUAL)
        CHECK(
            map_client_set_volume(writer->map, 0, MAP_VOLUME_DEDUP, 1 + MAP_DEDUP_ON, deadline_ns));
    run->running--;
}

static int put(const struct mount *writer, struct client_file *file, uint32_t at, uint32_t bytes)
{
    struct buf *buf = buf_new(bytes);
    memcpy(buf->data, writer->want + at, bytes);
    int result = client_write(file, at, (struct buf_slice){buf, 0, bytes});
    buf_put(buf);
    return result;
}

static void write_fiber(void *arg)
{
    struct mount *writer = arg;
    struct run *run = writer->run;
    const struct client_place place = {CFS_ROOT_INO, slice_of(writer->name, 1)};
    const uint64_t began_ns = env_now_ns();
    struct client_setattr cut = {.valid = META_SET_SIZE, .size = FILE_BYTES - 1500000};
    struct client_file *file = NULL;
    struct wire_attr attr = {0};
    CHECK(client_create(writer->client, &root, &place, S_IFREG | 0644, true, &file));
    CHECK(client_lookup(writer->client, &root, place.dir, place.name, &attr));
    writer->ino = attr.ino;
    if (file && run->way == ALLOCATED)
        CHECK(client_fallocate(file, 0, 0, FILE_BYTES));
    for (uint32_t at = 0; at < FILE_BYTES && !run->failed; at += WRITE_BYTES) {
        CHECK(put(writer, file, at, MIN(FILE_BYTES - at, (uint32_t)WRITE_BYTES)));
        fiber_sleep(10 * NS_PER_MS); /* the program computes */
    }
    if (file) {
        CHECK(client_fsync(file));
        EXPECT(env_now_ns() < began_ns + STALL_NS);
        memset(writer->want + 2 * OBJECT_BYTES - 5000, 7, 70000);
        CHECK(put(writer, file, 2 * OBJECT_BYTES - 5000, 70000));
        CHECK(client_setattr(writer->client, &root, writer->ino, &cut, &attr));
        writer->bytes = (uint32_t)cut.size;
        CHECK(client_fsync(file));
        CHECK(client_release(file));
    }
    run->running--;
}

static void read_fiber(void *arg)
{
    struct mount *reader = arg;
    struct run *run = reader->run;
    const struct mount *other = &run->writers[reader == run->writers];
    struct buf *got = buf_new(CLIENT_IO_MAX);
    struct client_file *file = NULL;
    struct client_data data;
    CHECK(client_open(reader->client, &root, other->ino, &file));
    for (uint32_t at = 0; at < other->bytes && !run->failed; at += CLIENT_IO_MAX) {
        CHECK(client_read(file, at, CLIENT_IO_MAX, &data));
        if (run->failed)
            break;
        client_data_copy(&data, got->data);
        EXPECT(data.bytes == MIN(other->bytes - at, (uint32_t)CLIENT_IO_MAX) &&
               memcmp(got->data, other->want + at, data.bytes) == 0);
        client_data_fini(&data);
    }
    if (file)
        CHECK(client_release(file));
    buf_put(got);
    run->running--;
}

static void unlink_fiber(void *arg)
{
    struct mount *writer = arg;
    struct run *run = writer->run;
    CHECK(client_unlink(writer->client, &root, CFS_ROOT_INO, slice_of(writer->name, 1)));
    run->running--;
}

static bool have_ended(void *context)
{
    const struct run *run = context;
    return run->running == 0;
}

static void start_all(struct run *run, fiber_fn fn)
{
    for (uint32_t i = 0; i < WRITERS && !run->failed; i++, run->running++)
        reactor_spawn(sim_node_reactor(run->writers[i].host), "writer", fn, &run->writers[i]);
}

static void await_all(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    EXPECT(sim_run_until(sim, have_ended, run, sim_now_ns(sim) + 5 * PATIENCE_NS));
}

/* ---- what else happens ----------------------------------------------------------------------- */

static void refuse_cell(void *context, struct rpc_request *request)
{
    (void)context;
    rpc_reply(request, -EIO, NULL, (struct slice){0}, (struct buf_slice){0});
}

/* A sound bundle of other bytes. */
static void lie(void *context, struct rpc_request *request)
{
    struct run *run = context;
    struct bundle bundle = {0};
    if (request->payload.bytes > 0) {
        struct buf *buf = buf_new(request->payload.bytes);
        memset(buf->data, 1, buf->bytes);
        bundle_init(&bundle, PACK_RAW, (struct buf_slice){buf, 0, buf->bytes});
        buf_put(buf);
        run->lies++;
    }
    const struct wire_job_rep reply = {.shape = bundle.shape};
    rpc_reply(request, 0, &reply, (struct slice){0}, bundle.data);
    bundle_fini(&bundle);
}

static void replace_handler(struct run *run, uint32_t node, enum rpc_type type, rpc_handler_fn fn)
{
    struct rpc *rpc = run->cluster.members[node].node->data->rpc;
    rpc_unregister(rpc, type);
    rpc_register(rpc, type, fn, run);
}

static void compute_fiber(void *arg)
{
    const struct run *run = arg;
    do {
        (void)env_load_percent(); /* as the work before would have asked */
        fiber_yield();
    } while (run->running > 0);
}

static void make_busy(struct run *run, struct sim_node *host)
{
    sim_node_set_turn(host, 100 * NS_PER_US);
    reactor_spawn(sim_node_reactor(host), "compute", compute_fiber, run);
}

static void slow_disk(struct run *run, uint32_t node)
{
    const char *path = run->cluster.members[node].disk;
    struct sim_disk_config config = *sim_disk_config(run->cluster.sim, path);
    config.flush_min_ns = config.flush_max_ns = 100 * NS_PER_MS;
    sim_disk_configure(run->cluster.sim, path, &config);
}

static void tell_story(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    const uint32_t victim = (uint32_t)(sim_random_u64(sim) % NODES);
    start_all(run, write_fiber);
    for (uint32_t i = 0; i < NODES; i++) {
        if (run->story == SLOW_DISKS)
            slow_disk(run, i);
        if (run->story == NO_CELLS)
            replace_handler(run, i, RPC_CELL_PUT, refuse_cell);
        if (run->story == BUSY || (run->story == BUSY_MOUNTS && i > 0))
            make_busy(run, run->cluster.members[i].sim_node);
        if (run->story == BUSY_MOUNTS && i < WRITERS)
            make_busy(run, run->writers[i].host);
    }
    if (run->story == BUSY_MOUNTS)
        replace_handler(run, 1, RPC_JOB, lie);
    sim_run_for(sim, 150 * NS_PER_MS + sim_random_u64(sim) % (400 * NS_PER_MS));
    if (run->story == CRASH) {
        cluster_crash(&run->cluster, victim);
        cluster_restart(&run->cluster, victim);
    }
    sim_pause(run->cluster.members[victim].sim_node, run->story == SILENCE);
    await_all(run);
    sim_pause(run->cluster.members[victim].sim_node, false);
}

static void judge_counters(struct run *run)
{
    uint64_t streamed = 0, found = 0, bundled = 0, helped = 0;
    for (uint32_t i = 0; i < NODES; i++) {
        const struct data_counters *counters = &run->cluster.members[i].node->data->counters;
        streamed += counters->streamed_bytes / MIB;
        found += counters->streamed_equal_bytes / MIB;
        bundled += counters->bundled_bytes;
        helped += counters->helped_bytes;
    }
    EXPECT(run->story == NO_CELLS || streamed == WRITERS * STREAM_MIB);
    /* One MiB differs. The faster writer may cut two off, and slow disks outlast a wait for it. */
    const bool finds = run->way == EQUAL && run->story != NO_CELLS;
    EXPECT(finds ? found < STREAM_MIB && found >= STREAM_MIB / 2 : found == 0);
    EXPECT((bundled > 0) == (run->story == BUSY));
    EXPECT((helped > 0 || run->lies > 0) == (run->story == BUSY_MOUNTS));
    printf(
        "%llu MiB packed at once, %llu found; clients compressed %llu, other nodes %llu; %u lies\n",
        (unsigned long long)streamed, (unsigned long long)found,
        (unsigned long long)(bundled / MIB), (unsigned long long)(helped / MIB), run->lies);
}

/* ---- all ------------------------------------------------------------------------------------- */

/* Some frames can be compressed, some cannot, and so it is with whole pieces. */
static void mount_init(struct run *run, uint32_t index)
{
    struct mount *writer = &run->writers[index];
    struct random random;
    *writer =
        (struct mount){.run = run,
                       .host = sim_node_new(run->cluster.sim, index ? "10.0.0.101" : "10.0.0.100"),
                       .name = {(char)('a' + index)},
                       .want = calloc(1, FILE_BYTES)};
    random_init(&random, sim_random_u64(run->cluster.sim));
    for (uint32_t at = 0; at + sizeof(uint64_t) <= FILE_BYTES;) {
        const uint64_t word = random_u64(&random);
        memcpy(writer->want + at, &word, sizeof word);
        at += at / MIB == 6 || at / 100000 % 8 == 0 ? 8 : 512;
    }
    if (run->way == EQUAL && index > 0) {
        memcpy(writer->want, run->writers->want, FILE_BYTES);
        writer->want[9 * MIB + 600000] ^= 1;
    }
}

static void read_without_each_node(struct run *run)
{
    for (uint32_t i = 0; i < NODES && !run->failed; i++) {
        sim_run_for(run->cluster.sim, PATIENCE_NS);
        cluster_crash(&run->cluster, i);
        start_all(run, read_fiber);
        await_all(run);
        cluster_restart(&run->cluster, i);
    }
}

static void delete_all(struct run *run)
{
    struct fsck_counts counts;
    start_all(run, unlink_fiber);
    await_all(run);
    sim_run_for(run->cluster.sim, 3 * PATIENCE_NS);
    EXPECT(cluster_fsck(&run->cluster, true, &counts) == 0 && counts.packed_bytes == 0);
}

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    struct fsck_counts counts;
    (void)asked;
    run->story = (enum story)((seed - 1) % STORIES);
    run->way = (enum way)((seed - 1 + (seed - 1) / STORIES) % WAYS);
    cluster_start(&run->cluster, seed, NODES, COPIES);
    struct sim *sim = run->cluster.sim;
    for (uint32_t i = 0; i < WRITERS; i++)
        mount_init(run, i);
    sim_run_for(sim, 5 * NS_PER_S); /* the map knows that all nodes are up */
    start_all(run, begin_fiber);
    await_all(run);
    /* Keepers look every 5 s from their start at 1 s. The writes are under way then. */
    (void)sim_run_until(sim, NULL, NULL, 10700 * NS_PER_MS);
    tell_story(run);
    if (run->story < CRASH)
        judge_counters(run);
    cluster_power_cycle(&run->cluster);
    read_without_each_node(run);
    sim_run_for(sim, PATIENCE_NS);
    EXPECT(cluster_fsck(&run->cluster, true, &counts) == 0);
    delete_all(run);
    if (run->way == EQUAL) { /* prints lead to bytes that have gone */
        start_all(run, write_fiber);
        await_all(run);
        start_all(run, read_fiber);
        await_all(run);
        delete_all(run);
    }
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    for (uint32_t i = 0; i < WRITERS; i++)
        free(run->writers[i].want);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, STORIES * (int)WAYS, run_seed);
}

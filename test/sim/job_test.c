/* SPDX-License-Identifier: MIT */
/* Goal: busy primaries leave parity and blobs to idle nodes, and no byte depends on these.
 * Method: seven nodes with 4+2, of which three are busy. Files are packed, and read while two nodes
 * are dead. Then they are uploaded, evicted and read. With even seeds, idle nodes accept jobs and
 * then refuse them or fall silent. Virtual time; arguments: seeds. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/random.h"
#include "cluster_fsck.h"
#include "data/job.h"
#include "map/admin.h"
#include "node/node_internal.h"
#include "object/object_sim.h"

enum { NODES = 7, BUSY_NODES = 3, COPIES = 3, FILES = 48, FILE_BYTES = 200 * DATA_BLOCK_BYTES };
#define PATIENCE_NS (30 * NS_PER_S)

struct run {
    struct cluster cluster;
    struct object_sim *store;
    struct sim_node *host;
    struct map_client *map;
    struct client *client;
    enum job_kind kind; /* that is being tested */
    uint32_t spoilt;
    uint32_t made;
    bool spoils;
    bool busy;
    bool done;
    const char *failed;
    int error;
};

static const struct client_cred root = {.checked = true};
#define EXPECT(condition) CHECK((condition) ? 0 : -EBADMSG)

static struct data_service *data_of(const struct run *run, uint32_t node)
{
    return run->cluster.members[node].node->data;
}

/* ---- the mount ------------------------------------------------------------------------------- */

static struct buf *bytes_of(uint32_t file)
{
    struct buf *buf = buf_new(FILE_BYTES);
    struct random random;
    random_init(&random, file);
    for (uint32_t at = 0; at < FILE_BYTES; at += sizeof(uint64_t))
        memcpy(buf->data + at, &(uint64_t){random_u64(&random)}, sizeof(uint64_t));
    return buf;
}

static struct client_file *open_file(struct run *run, uint32_t index)
{
    const char name = (char)('A' + index);
    const struct client_place place = {CFS_ROOT_INO, slice_of(&name, 1)};
    struct client_file *file = NULL;
    CHECK(client_create(run->client, &root, &place, S_IFREG | 0644, false, &file));
    return file;
}

static void set(struct run *run, enum map_volume_setting setting, uint64_t value)
{
    CHECK(map_client_set_volume(run->map, 0, setting, value, env_now_ns() + PATIENCE_NS));
}

static void begin(void *arg)
{
    struct run *run = arg;
    run->client = cluster_client(&run->cluster, &run->map);
    set(run, MAP_VOLUME_PACK_AFTER, 1);
    run->done = true;
}

static void add_files(struct run *run)
{
    struct client_file *file;
    for (uint32_t i = 0; i < FILES && (file = open_file(run, run->made)); i++) {
        struct buf *buf = bytes_of(run->made++);
        CHECK(client_write(file, 0, (struct buf_slice){buf, 0, FILE_BYTES}));
        CHECK(client_fsync(file));
        CHECK(client_release(file));
        buf_put(buf);
        fiber_sleep(NS_PER_S); /* so that there are many packs */
    }
}

static void read_files(void *arg)
{
    struct run *run = arg;
    struct client_file *file;
    struct client_data data;
    for (uint32_t i = 0; i < run->made && (file = open_file(run, i)); i++) {
        CHECK(client_read(file, 0, FILE_BYTES, &data));
        if (run->failed)
            break;
        struct buf *got = buf_new(FILE_BYTES), *wanted = bytes_of(i);
        client_data_copy(&data, got->data);
        EXPECT(data.bytes == FILE_BYTES && memcmp(got->data, wanted->data, FILE_BYTES) == 0);
        client_data_fini(&data);
        buf_put(got);
        buf_put(wanted);
        CHECK(client_release(file));
    }
    run->done = true;
}

static void add_bucket(void *arg)
{
    struct run *run = arg;
    struct map_bucket_place place = {.name = "cold"};
    struct map_bucket_secrets secrets = {0};
    struct object_config config;
    object_sim_config(run->store, &config);
    data_bucket_from_config(&config, &place, &secrets);
    CHECK(map_client_add_bucket(run->map, &place, &secrets, env_now_ns() + PATIENCE_NS));
    set(run, MAP_VOLUME_UPLOAD, 1);
    set(run, MAP_VOLUME_EVICT_AFTER, 1);
    set(run, MAP_VOLUME_TIER, 1);
    run->done = true;
}

/* ---- the nodes ------------------------------------------------------------------------------- */

static void compute_fiber(void *arg)
{
    const struct run *run = arg;
    while (run->busy) {
        (void)env_load_percent(); /* as the work before would have asked */
        fiber_yield();
    }
}

/* Every second job of the spoilt kind is done when the primary has given up waiting. */
static void spoil(void *context, struct rpc_request *request)
{
    struct run *run = context;
    const struct wire_job_req *body = request->body;
    uint32_t node = 0;
    while (data_of(run, node)->rpc != request->rpc)
        node++;
    if (body->kind == run->kind && run->spoilt++ % 2 == 0) {
        rpc_reply_status(request, -EIO);
        return;
    }
    if (body->kind == run->kind)
        fiber_sleep(body->kind == JOB_BLOB ? 16 * NS_PER_S : 6 * NS_PER_S);
    data_serve_job(data_of(run, node), request);
}

static bool is_done(void *context)
{
    const struct run *run = context;
    return run->done;
}

static void on_mount(struct run *run, fiber_fn fn)
{
    struct sim *sim = run->cluster.sim;
    if (run->failed)
        return;
    run->done = false;
    reactor_spawn(sim_node_reactor(run->host), "mount", fn, run);
    EXPECT(sim_run_until(sim, is_done, run, sim_now_ns(sim) + 10 * PATIENCE_NS));
}

/* Are all files packed, or evicted? *ret_helped: by how many jobs of helpers. */
static bool have_moved(const struct run *run, uint64_t *ret_helped)
{
    uint64_t bytes = 0;
    *ret_helped = 0;
    for (uint32_t i = 0; i < NODES; i++) {
        const struct data_counters *counters = &data_of(run, i)->counters;
        struct wire_status_tier tier;
        struct data_packs packs;
        data_service_packs(data_of(run, i), &packs);
        data_service_tier(data_of(run, i), &tier);
        bytes += run->kind == JOB_BLOB ? tier.evicted_bytes : packs.packed_bytes;
        *ret_helped += run->kind == JOB_BLOB ? counters->helped_blobs : counters->helped_parities;
    }
    return bytes == run->made * FILE_BYTES;
}

static void write_and_wait(void *arg)
{
    struct run *run = arg;
    uint64_t helped;
    add_files(run);
    for (uint32_t second = 0; second < 120 && !have_moved(run, &helped); second++)
        fiber_sleep(NS_PER_S);
    run->busy = false;
    EXPECT(have_moved(run, &helped));
    EXPECT(run->spoils ? run->spoilt > 0 && helped == 0 : helped > 0);
    printf("helpers did %llu jobs, and spoilt %u\n", (unsigned long long)helped, run->spoilt);
    run->done = true;
}

static void move_under_load(struct run *run, enum job_kind kind)
{
    run->busy = !run->failed;
    run->kind = kind;
    run->spoilt = 0;
    for (uint32_t i = 0; i < NODES; i++) {
        struct sim_node *node = run->cluster.members[i].sim_node;
        if (i < BUSY_NODES) {
            sim_node_set_turn(node, 200 * NS_PER_US);
            reactor_spawn(sim_node_reactor(node), "compute", compute_fiber, run);
        } else if (run->spoils) {
            rpc_unregister(data_of(run, i)->rpc, RPC_JOB);
            rpc_register(data_of(run, i)->rpc, RPC_JOB, spoil, run);
        }
    }
    on_mount(run, write_and_wait);
}

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    struct fsck_counts counts;
    (void)asked;
    run->spoils = seed % 2 == 0;
    cluster_start(&run->cluster, seed, NODES, COPIES);
    struct sim *sim = run->cluster.sim;
    run->store = object_sim_new(sim, "cold");
    run->host = sim_node_new(sim, "10.0.0.100");
    sim_run_for(sim, 5 * NS_PER_S); /* the map knows that all nodes are up */
    on_mount(run, begin);
    move_under_load(run, JOB_PARITY);
    for (uint32_t i = 0; i < BUSY_NODES; i++) {
        cluster_crash(&run->cluster, i);
        cluster_crash(&run->cluster, BUSY_NODES + i);
        on_mount(run, read_files);
        cluster_restart(&run->cluster, i);
        cluster_restart(&run->cluster, BUSY_NODES + i);
        sim_run_for(sim, PATIENCE_NS);
    }
    on_mount(run, add_bucket);
    move_under_load(run, JOB_BLOB);
    sim_run_for(sim, PATIENCE_NS); /* late helpers end */
    on_mount(run, read_files);
    EXPECT(object_sim_reuses(run->store, NULL) == 0);
    sim_run_for(sim, PATIENCE_NS);
    EXPECT(cluster_fsck(&run->cluster, false, &counts) == 0);
    const bool passed = !run->failed;
    printf("%s seed %llu: %s %d\n", passed ? "ok" : "FAILED", (unsigned long long)seed,
           run->failed ? run->failed : "no error", run->error);
    object_sim_free(run->store);
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 2, run_seed);
}

/* SPDX-License-Identifier: MIT */
/* Goal: busy primaries leave parity and blobs to idle nodes, and no byte depends on these.
 * Method: seven nodes with 4+2, of which three are busy. Files are packed, and read while two nodes
 * are dead. Then they are uploaded, evicted and read. With even seeds, idle nodes accept jobs and
 * then refuse them or fall silent, and later damage the blobs of those names. A helper also gets
 * jobs that it must refuse. Virtual time; arguments: seeds. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "cluster_fsck.h"
#include "data/job.h"
#include "data/tier_internal.h"
#include "map/admin.h"
#include "node/node_internal.h"
#include "noise.h"
#include "object/object_sim.h"

enum { NODES = 7, BUSY_NODES = 3, COPIES = 3, FILES = 48, FILE_BYTES = 100 * DATA_BLOCK_BYTES };
#define PATIENCE_NS (30 * NS_PER_S)

enum { NAMES_MAX = 256 };

struct spoilt_blob {
    char name[BLOB_NAME_BYTES];
    bool refused; /* so its helper has not touched it */
};

struct run {
    struct cluster cluster;
    struct object_sim *store;
    struct sim_node *host;
    struct map_client *map;
    struct client *client;
    enum job_kind kind; /* that is being tested */
    uint32_t spoilt;
    uint32_t name_count;
    struct spoilt_blob names[NAMES_MAX];
    struct wire_job_req blob_job; /* the last one that a helper got */
    uint32_t made;
    bool spoils;
    bool busy;
    bool done;
    const char *failed;
    int error;
};

static const struct client_cred root = {.checked = true};

static struct data_service *data_of(const struct run *run, uint32_t node)
{
    return run->cluster.members[node].node->data;
}

/* ---- the mount ------------------------------------------------------------------------------- */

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
        struct buf *buf = noise_new(run->made++, FILE_BYTES);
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
        EXPECT(noise_is(&data, i, FILE_BYTES));
        client_data_fini(&data);
        CHECK(client_release(file));
    }
    run->done = true;
}

static void add_bucket(void *arg)
{
    struct run *run = arg;
    CHECK(cluster_add_bucket(run->map, run->store, env_now_ns() + PATIENCE_NS));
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

static void note_name(struct run *run, const struct data_service *service,
                      const struct wire_job_req *body, bool refused)
{
    const struct data_pack pack = {body->pack, body->group, body->row};
    assert(run->name_count < NAMES_MAX);
    struct spoilt_blob *blob = &run->names[run->name_count++];
    blob_name(service, &pack, pack.row.blob.sent, blob->name);
    blob->refused = refused;
    run->blob_job = *body;
    if (refused)
        object_sim_poke(run->store, blob->name, "", 1);
}

/* J3: the primaries have left these names alone, and no file needs them. */
static void damage_spoilt_blobs(struct run *run)
{
    EXPECT(!run->spoils || run->name_count > 0);
    for (const struct spoilt_blob *blob = run->names; blob < run->names + run->name_count; blob++) {
        uint32_t bytes;
        EXPECT(!blob->refused || (object_sim_peek(run->store, blob->name, &bytes) && bytes == 1));
        object_sim_poke(run->store, blob->name, "", 1);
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
    if (body->kind == JOB_BLOB)
        note_name(run, data_of(run, node), body, run->spoilt % 2 == 0);
    if (body->kind == run->kind && run->spoilt++ % 2 == 0) {
        rpc_reply_status(request, -EIO);
        return;
    }
    if (body->kind == run->kind)
        fiber_sleep(body->kind == JOB_BLOB ? 16 * NS_PER_S : 6 * NS_PER_S);
    data_serve_job(data_of(run, node), request);
}

/* The answer of an idle node to the first one. */
static int ask_helper(struct run *run, struct wire_job_req body, uint32_t payload_bytes)
{
    struct buf *buf = buf_new(payload_bytes + 1);
    memset(buf->data, 0, payload_bytes);
    struct rpc_call call = {.type = RPC_JOB,
                            .body = &body,
                            .payload = {payload_bytes ? buf : NULL, 0, payload_bytes},
                            .deadline_ns = env_now_ns() + PATIENCE_NS};
    int result = cell_ask_target(data_of(run, 0), run->cluster.members[NODES - 1].id, &call);
    rpc_call_fini(&call);
    buf_put(buf);
    return result;
}

/* A real job with one thing changed. */
#define REFUSED(error, change)                                                                     \
    do {                                                                                           \
        struct wire_job_req job = run->blob_job;                                                   \
        change;                                                                                    \
        if (ask_helper(run, job, 0) != (error) && !run->failed)                                    \
            run->failed = #change;                                                                 \
    } while (0)

static void ask_in_vain(void *arg)
{
    struct run *run = arg;
    struct data_service *helper = data_of(run, NODES - 1);
    const struct wire_job_req bundle = {.kind = JOB_BUNDLE, .method = PACK_ZSTD};
    const uint64_t requests = object_sim_counters(run->store)->requests;
    EXPECT(ask_helper(run, bundle, DATA_BLOCK_BYTES) == 0);
    EXPECT(ask_helper(run, bundle, 0) == -EINVAL);
    EXPECT(ask_helper(run, bundle, DATA_BLOCK_BYTES - 1) == -EINVAL);
    EXPECT(ask_helper(run, (struct wire_job_req){.kind = JOB_BUNDLE, .method = PACK_ZSTD + 1},
                      DATA_BLOCK_BYTES) == -EINVAL);
    REFUSED(-EINVAL, job.kind = JOB_KINDS);
    REFUSED(-EINVAL, job.pack = UINT64_MAX);
    REFUSED(-EINVAL, job.row.blob.bucket = MAP_BUCKETS_MAX + 1);
    REFUSED(-EINVAL, job.row.blob.kept = job.row.blob.sent); /* it would overwrite a good blob */
    REFUSED(-EINVAL, job.row.blob.state = BLOB_DEAD);
    REFUSED(-ERR_BUSY, job.row.blob.bucket++); /* its map has no such bucket */
    REFUSED(-ERR_TIMED_OUT, job.row.blob.quiet_s = env_wall_ns() / NS_PER_S + 60);
    REFUSED(-EINVAL, (job.kind = JOB_PARITY, job.row.parity = 1));
    helper->tier->buckets[1]->held_bytes += helper->memory_bytes / 2;
    REFUSED(-ERR_BUSY, (void)"it has no memory");
    helper->tier->buckets[1]->held_bytes -= helper->memory_bytes / 2;
    EXPECT(object_sim_counters(run->store)->requests == requests);
    run->done = true;
}

static void check_refusals(struct run *run)
{
    struct data_service *helper = data_of(run, NODES - 1);
    if (!run->spoils || run->failed)
        return;
    rpc_unregister(helper->rpc, RPC_JOB);
    rpc_register(helper->rpc, RPC_JOB, data_serve_job, helper);
    run->done = false;
    reactor_spawn(sim_node_reactor(run->cluster.members[0].sim_node), "ask", ask_in_vain, run);
    sim_run_for(run->cluster.sim, PATIENCE_NS);
    EXPECT(run->done);
}

static void on_mount(struct run *run, fiber_fn fn)
{
    struct sim *sim = run->cluster.sim;
    if (run->failed)
        return;
    run->done = false;
    reactor_spawn(sim_node_reactor(run->host), "mount", fn, run);
    EXPECT(cluster_run_until_set(sim, &run->done, 10 * PATIENCE_NS));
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
    damage_spoilt_blobs(run);
    check_refusals(run);
    on_mount(run, read_files);
    EXPECT(object_sim_reuses(run->store, NULL) == 0);
    sim_run_for(sim, PATIENCE_NS);
    EXPECT(cluster_fsck(&run->cluster, false, &counts) == 0);
    object_sim_free(run->store);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 2, run_seed);
}

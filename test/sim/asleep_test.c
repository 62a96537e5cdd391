/* SPDX-License-Identifier: MIT */
/* Goal: a mount that works is not fenced because of a server that did not listen: what its
 * programs wrote last would be lost.
 * Method: one mount writes and keeps the bytes back, and another one reads them, so that the
 * inode's primary asks for them. At that moment its connections with the writer break, and at
 * times it is also stopped for a while. The reader finds the bytes, and the map has no fence.
 * Virtual time; arguments: seeds. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "base/errors.h"
#include "cluster.h"

enum { NODES = 3, ROUNDS = 40, BYTES = 4096 };
#define MOMENT_NS (100 * NS_PER_US)  /* within it the primary asks and is answered */
#define SLEEP_NS  (1200 * NS_PER_MS) /* longer than a mount may be silent */
#define MORE_NS   (2 * NS_PER_S)     /* others take its place */
#define STEP_NS   (50 * NS_PER_MS)
#define HEALED_NS (20 * NS_PER_S)

struct run {
    struct cluster cluster;
    struct sim_node *writes;
    struct sim_node *reads;
    struct client *writer;
    struct client *reader;
    struct map_client *map;
    struct client_file *written;
    struct client_file *read;
    uint8_t stamp;
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static void make_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_place place = {CFS_ROOT_INO, slice_of("file", 4)};
    run->writer = cluster_client(&run->cluster, &run->map);
    cluster_await_sync(&run->cluster, run->map);
    CHECK(client_create(run->writer, &root, &place, S_IFREG | 0644, true, &run->written));
    run->done = true;
}

static void open_fiber(void *arg)
{
    struct run *run = arg;
    run->reader = cluster_client(&run->cluster, &run->map);
    CHECK(client_open(run->reader, &root, client_file_ino(run->written), &run->read));
    run->done = true;
}

static void write_fiber(void *arg)
{
    struct run *run = arg;
    struct buf *buf = buf_new(BYTES);
    memset(buf->data, ++run->stamp, BYTES);
    CHECK(client_write(run->written, 0, (struct buf_slice){buf, 0, BYTES}));
    buf_put(buf);
    run->done = true;
}

static void read_fiber(void *arg)
{
    struct run *run = arg;
    struct client_data data = {0};
    uint8_t bytes[BYTES] = {0};
    CHECK(client_read(run->read, 0, BYTES, &data));
    if (data.bytes == BYTES)
        client_data_copy(&data, bytes);
    client_data_fini(&data);
    CHECK(bytes[0] == run->stamp && bytes[BYTES - 1] == run->stamp ? 0 : -EBADMSG);
    run->done = true;
}

static void step(struct run *run, struct sim_node *host, fiber_fn fn)
{
    if (!run->failed && !cluster_run_fiber(&run->cluster, host, fn, run, &run->done))
        CHECK(-ERR_TIMED_OUT);
}

/* As a supervisor does with the process that slept too long. */
static void heal(struct run *run, uint32_t index)
{
    struct cluster *cluster = &run->cluster;
    for (uint64_t ns = 0; ns < HEALED_NS; ns += STEP_NS) {
        sim_run_for(cluster->sim, STEP_NS);
        if (cluster->members[index].fenced) {
            cluster_crash(cluster, index);
            cluster_restart(cluster, index);
        }
        if (cluster_is_whole(cluster, run->map))
            return;
    }
    CHECK(-ERR_TIMED_OUT);
}

static void round_run(struct run *run, bool sleeps)
{
    struct sim *sim = run->cluster.sim;
    const struct map_view *view = map_client_view(run->map);
    uint32_t primary = map_view_of_ino(view, client_file_ino(run->written))->primary;
    struct sim_node *server = run->cluster.members[primary - 1].sim_node;
    step(run, run->writes, write_fiber);
    run->done = false;
    reactor_spawn(sim_node_reactor(run->reads), "read", read_fiber, run);
    sim_run_for(sim, sim_random_u64(sim) % MOMENT_NS);
    if (sleeps)
        sim_pause(server, true);
    sim_reset_conns(server, run->writes);
    if (sleeps)
        sim_run_for(sim, SLEEP_NS + sim_random_u64(sim) % MORE_NS);
    sim_pause(server, false);
    if (!cluster_run_until_set(sim, &run->done, HEALED_NS))
        CHECK(-ERR_TIMED_OUT);
    heal(run, primary - 1);
    CHECK(map_client_view(run->map)->header->fence_count == 0 ? 0 : -ERR_REVOKED);
}

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    cluster_start(&run->cluster, seed, NODES, 3);
    run->writes = sim_node_new(run->cluster.sim, "10.0.0.100");
    run->reads = sim_node_new(run->cluster.sim, "10.0.0.101");
    step(run, run->writes, make_fiber);
    step(run, run->reads, open_fiber);
    for (uint32_t i = 0; i < ROUNDS && !run->failed; i++)
        round_run(run, i % 2);
    bool passed = !run->failed;
    if (!passed || asked)
        printf("%s seed %llu: %s %s\n", passed ? "ok" : "FAILED", (unsigned long long)seed,
               run->failed ? run->failed : "nothing failed",
               run->failed ? error_name(run->error) : "");
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 4, run_seed);
}

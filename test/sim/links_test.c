/* SPDX-License-Identifier: MIT */
/* Goal: of two links of a machine, one is enough, and its loss costs less than a second.
 *
 * Every machine is in two networks. One after the other, each server and the client lose one of
 * their links for some seconds, while the client writes, flushes and reads files on all servers. No
 * call takes a second. Nobody takes it for a death: the groups stay as they are.
 *
 * A mount that is idle has a file's write lease, and a link dies: its own, or that of the file's
 * server. Who reads the file then waits for less than a second, and the mount is not fenced.
 *
 * All servers start while one of the networks is down, and find each other by the other one.
 * Virtual time; arguments: seeds. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/random.h"
#include "cluster.h"

enum { NODES = 3, FILES = 8, CALLS_BEFORE = 200, CUTS = 8, BYTES = 3 * 4096 };
#define STALL_MAX_NS (1 * NS_PER_S)
#define CUT_MIN_NS   (500 * NS_PER_MS)
#define CUT_MAX_NS   (5 * NS_PER_S)
#define GAP_MAX_NS   (4 * NS_PER_S)
#define SETTLED_NS   (15 * NS_PER_S)
#define START_MAX_NS (20 * NS_PER_S)

struct run {
    struct cluster cluster;
    struct sim_node *host;
    struct client *client;
    struct map_client *map;
    struct client *idler; /* on the same host */
    struct client_file *files[FILES];
    uint32_t calls;
    uint64_t longest_ns;
    uint64_t recall_ns; /* the longest */
    uint64_t epochs;    /* the sum of all groups' */
    bool over;
    bool done;
    const char *failed;
    int error;
};

static const struct client_cred root = {.checked = true};

static void begin(struct run *run, uint64_t seed)
{
    *run = (struct run){0};
    cluster_start_linked(&run->cluster, seed, NODES, 2);
    run->host = sim_node_new(run->cluster.sim, "10.0.0.100");
    sim_node_join_net(run->host, "10.1.0.100");
}

static uint64_t epochs_now(const struct run *run)
{
    const struct map_view *view = map_client_view(run->map);
    uint64_t sum = 0;
    for (uint32_t i = 0; i < view->header->group_count; i++)
        sum += view->groups[i].epoch;
    return sum;
}

static void create(struct run *run, struct client *client, uint32_t file)
{
    char name[16];
    (void)snprintf(name, sizeof name, "file%u", file);
    const struct client_place place = {CFS_ROOT_INO, slice_of(name, strlen(name))};
    CHECK(client_create(client, &root, &place, S_IFREG | 0644, true, &run->files[file]));
}

static void write_file(struct run *run, uint32_t file, uint8_t with)
{
    if (run->failed)
        return;
    struct buf *buf = buf_new(BYTES);
    memset(buf->data, with, BYTES);
    CHECK(client_write(run->files[file], 0, (struct buf_slice){buf, 0, BYTES}));
    buf_put(buf);
}

static void check_file(struct run *run, struct client_file *file, uint8_t with)
{
    uint8_t bytes[BYTES];
    struct client_data data = {0};
    if (run->failed)
        return;
    CHECK(client_read(file, 0, BYTES, &data));
    if (!run->failed && data.bytes != BYTES)
        CHECK(-EBADMSG);
    if (!run->failed)
        client_data_copy(&data, bytes);
    if (!run->failed)
        CHECK(bytes[0] == with && memcmp(bytes, bytes + 1, BYTES - 1) == 0 ? 0 : -EBADMSG);
    client_data_fini(&data);
}

static void connect_client(struct run *run)
{
    run->client = cluster_client(&run->cluster, &run->map);
    cluster_await_sync(&run->cluster, run->map);
}

/* ---- under load ------------------------------------------------------------------------------ */

static void load_fiber(void *arg)
{
    struct run *run = arg;
    connect_client(run);
    for (uint32_t i = 0; i < FILES; i++)
        create(run, run->client, i);
    fiber_sleep(SETTLED_NS); /* the last copies have moved to their places */
    run->epochs = epochs_now(run);
    for (uint32_t i = 0; !run->over && !run->failed; i++) {
        uint64_t begin_ns = env_now_ns();
        write_file(run, i % FILES, (uint8_t)i);
        if (!run->failed)
            CHECK(client_fsync(run->files[i % FILES]));
        check_file(run, run->files[i % FILES], (uint8_t)i);
        run->longest_ns = MAX(run->longest_ns, env_now_ns() - begin_ns);
        run->calls++;
        fiber_sleep(5 * NS_PER_MS);
    }
    run->epochs = epochs_now(run) - run->epochs;
    run->done = true;
}

static bool is_under_load(void *context)
{
    const struct run *run = context;
    return run->calls >= CALLS_BEFORE;
}

static bool links_are_cut(uint64_t seed)
{
    struct run *run = malloc(sizeof *run);
    struct random random;
    random_init(&random, seed);
    begin(run, seed);
    reactor_spawn(sim_node_reactor(run->host), "load", load_fiber, run);
    (void)sim_run_until(run->cluster.sim, is_under_load, run,
                        sim_now_ns(run->cluster.sim) + 2 * SETTLED_NS);
    for (uint32_t i = 0; i < CUTS && !run->failed; i++) {
        uint32_t victim = i % (NODES + 1), net = (uint32_t)random_below(&random, 2);
        struct sim_node *node = victim < NODES ? run->cluster.members[victim].sim_node : run->host;
        sim_isolate_in_net(node, net, true);
        sim_run_for(run->cluster.sim, CUT_MIN_NS + random_below(&random, CUT_MAX_NS - CUT_MIN_NS));
        sim_isolate_in_net(node, net, false);
        sim_run_for(run->cluster.sim, random_below(&random, GAP_MAX_NS));
    }
    run->over = true;
    sim_run_for(run->cluster.sim, 10 * NS_PER_S);
    bool passed = run->done && !run->failed && run->longest_ns < STALL_MAX_NS && run->epochs == 0;
    printf("%s seed %llu load: %u rounds, the longest took %llu ms, %llu groups changed, %s%s%s\n",
           passed ? "ok" : "FAILED", (unsigned long long)seed, run->calls,
           (unsigned long long)(run->longest_ns / NS_PER_MS), (unsigned long long)run->epochs,
           run->failed ? run->failed : "nothing failed", run->failed ? ": " : "",
           run->failed ? error_name(run->error) : "");
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

/* ---- an idle mount --------------------------------------------------------------------------- */

/* Another client opens and reads it. */
static void look_at(struct run *run, uint32_t index, uint8_t with)
{
    struct client_file *file;
    if (run->failed)
        return;
    CHECK(client_open(run->client, &root, client_file_ino(run->files[index]), &file));
    if (run->failed)
        return;
    check_file(run, file, with);
    CHECK(client_release(file));
}

static void recall_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    connect_client(run);
    run->idler = cluster_client(&run->cluster, &map);
    for (uint32_t i = 0; i < 2 * (NODES + 1) && !run->failed; i++) {
        uint32_t victim = i % (NODES + 1), net = 0;
        struct sim_node *node = victim < NODES ? run->cluster.members[victim].sim_node : run->host;
        create(run, run->idler, i);
        write_file(run, i, (uint8_t)i);
        look_at(run, i, (uint8_t)i);
        write_file(run, i, (uint8_t)(i + 1));
        fiber_sleep(i < NODES + 1 ? 0 : 3 * NS_PER_S);
        sim_isolate_in_net(node, net, true);
        uint64_t begin_ns = env_now_ns();
        look_at(run, i, (uint8_t)(i + 1));
        run->recall_ns = MAX(run->recall_ns, env_now_ns() - begin_ns);
        write_file(run, i, (uint8_t)(i + 2));
        if (!run->failed)
            CHECK(client_fsync(run->files[i]));
        sim_isolate_in_net(node, net, false);
        fiber_sleep(10 * NS_PER_S);
    }
    const struct map_view *view = map_client_view(run->map);
    bool fenced = view->header->fence_count > 0 || view->header->oldest_version > 0;
    CHECK(fenced ? -ERR_FENCED : 0);
    run->done = true;
}

static bool leases_are_recalled(uint64_t seed)
{
    struct run *run = malloc(sizeof *run);
    begin(run, seed);
    bool done = cluster_run_fiber(&run->cluster, run->host, recall_fiber, run, &run->done);
    bool passed = done && !run->failed && run->recall_ns < STALL_MAX_NS;
    printf("%s seed %llu recall: %llu ms at most, %s%s%s\n", passed ? "ok" : "FAILED",
           (unsigned long long)seed, (unsigned long long)(run->recall_ns / NS_PER_MS),
           run->failed ? run->failed : "nothing failed", run->failed ? ": " : "",
           run->failed ? error_name(run->error) : "");
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

/* ---- start ----------------------------------------------------------------------------------- */

static void start_fiber(void *arg)
{
    struct run *run = arg;
    connect_client(run);
    create(run, run->client, 0);
    write_file(run, 0, 1);
    CHECK(client_fsync(run->files[0]));
    run->done = true;
}

static bool half_is_enough_to_start(uint64_t seed)
{
    struct run *run = malloc(sizeof *run);
    uint32_t net = seed % 2;
    begin(run, seed);
    sim_run_for(run->cluster.sim, 5 * NS_PER_S);
    for (uint32_t i = 0; i < NODES; i++) {
        cluster_crash(&run->cluster, i);
        sim_isolate_in_net(run->cluster.members[i].sim_node, net, true);
    }
    for (uint32_t i = 0; i < NODES; i++)
        cluster_restart(&run->cluster, i);
    uint64_t begin_ns = sim_now_ns(run->cluster.sim);
    bool done = cluster_run_fiber(&run->cluster, run->host, start_fiber, run, &run->done);
    uint64_t took_ns = sim_now_ns(run->cluster.sim) - begin_ns;
    bool passed = done && !run->failed && took_ns < START_MAX_NS;
    printf("%s seed %llu start: serves after %llu ms\n", passed ? "ok" : "FAILED",
           (unsigned long long)seed, (unsigned long long)(took_ns / NS_PER_MS));
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    bool passed = links_are_cut(seed);
    passed &= leases_are_recalled(seed);
    return half_is_enough_to_start(seed) && passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 4, run_seed);
}

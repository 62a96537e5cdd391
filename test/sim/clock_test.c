/* SPDX-License-Identifier: MIT */
/* Goal: a server whose wall clock is wrong gives no file a wrong time, and says that it is wrong.
 * If clocks only differ by some 100 ms, each change has a later stamp than those that it follows.
 * Method: one of three servers is set two days ahead, then two days back, then right again;
 * names are made in directories of all groups meanwhile. Before, on servers whose clocks differ
 * a little, one client makes, moves and changes files; the offline check compares names with
 * inodes. Then all are switched off for a year. Virtual time; arguments: seeds. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "cluster_fsck.h"
#include "format/wire_map.h"
#include "format/wire_status.h"
#include "net/rpc.h"

enum { NODES = 3, COPIES = 2, DIRS = 60, MOVES = 12 };
#define DAYS_NS (2 * 86400 * (int64_t)NS_PER_S)
#define YEAR_NS (366 * 86400 * (int64_t)NS_PER_S)
#define OFF_MAX (2 * (int64_t)NS_PER_S)

struct run {
    struct cluster cluster;
    struct sim_node *host;
    struct rpc *rpc;
    struct client *client;
    struct map_client *map;
    uint32_t made;
    uint32_t wrong;         /* names whose times are not now */
    int64_t said_ms[NODES]; /* how far each server says that its clock is ahead */
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static bool is_now(struct file_time time)
{
    int64_t off_ns = (int64_t)(time.ns - file_time_at(env_wall_ns()).ns);
    return off_ns < OFF_MAX && off_ns > -OFF_MAX;
}

static void ask_status(struct run *run, uint32_t index)
{
    const struct wire_status_req body = {0};
    const struct map_view *view = map_client_view(run->map);
    struct wire_status_rep reply = {0};
    struct net_addr addr;
    map_node_addr(map_view_node(view, run->cluster.members[index].id), &addr);
    struct rpc_call call = {
        .type = RPC_STATUS, .body = &body, .deadline_ns = env_now_ns() + 5 * NS_PER_S};
    int result = rpc_call(run->rpc, &addr, &call);
    if (result < 0 || !rpc_reply_body(&call, &reply, sizeof reply, NULL))
        run->error = result < 0 ? result : -ERR_CORRUPT_WIRE;
    run->said_ms[index] = reply.clock_ahead_ms;
    rpc_call_fini(&call);
}

static void look_fiber(void *arg)
{
    struct run *run = arg;
    const struct rpc_identity identity = {
        .cluster = run->cluster.header.cluster, .incarnation = 1, .session = 77};
    if (!run->client)
        run->client = cluster_client(&run->cluster, &run->map);
    cluster_await_sync(&run->cluster, run->map);
    for (uint32_t i = 0; i < DIRS && run->error == 0; i++) {
        char name[16];
        struct wire_attr attr;
        (void)snprintf(name, sizeof name, "d%u", run->made++);
        const struct client_place place = {CFS_ROOT_INO, slice_of(name, strlen(name))};
        run->error = client_mknod(run->client, &root, &place, S_IFDIR | 0755, 0, &attr);
        const struct client_place below = {attr.ino, slice_of("f", 1)};
        run->wrong += run->error == 0 && !is_now(attr.mtime);
        if (run->error == 0)
            run->error = client_mknod(run->client, &root, &below, S_IFREG | 0644, 0, &attr);
        run->wrong += run->error == 0 && !(is_now(attr.mtime) && is_now(attr.ctime));
    }
    if (!run->rpc)
        run->rpc = rpc_new(&identity);
    for (uint32_t i = 0; i < NODES; i++)
        ask_status(run, i);
    run->done = true;
}

/* Who is wrong by ahead_ns (0: nobody), and only that one, says so. */
static bool look(struct run *run, uint32_t index, int64_t ahead_ns)
{
    sim_run_for(run->cluster.sim, 2 * NS_PER_S);
    run->done = false;
    bool passed = cluster_run_fiber(&run->cluster, run->host, look_fiber, run, &run->done) &&
                  run->error == 0 && run->wrong == 0;
    for (uint32_t i = 0; i < NODES; i++) {
        int64_t off_ms = run->said_ms[i] - (i == index ? ahead_ns / (int64_t)NS_PER_MS : 0);
        passed = passed && off_ms > -1000 && off_ms < 1000;
    }
    return passed;
}

/* A file is made in one directory, moved to another one, and changed: three groups, perhaps. */
static void move_fiber(void *arg)
{
    struct run *run = arg;
    static const struct client_setattr set = {.valid = META_SET_MODE, .mode = 0600};
    struct wire_attr dirs[MOVES], attr;
    char name[16];
    run->client = cluster_client(&run->cluster, &run->map);
    for (uint32_t i = 0; i < MOVES && run->error == 0; i++) {
        (void)snprintf(name, sizeof name, "m%u", i);
        const struct client_place place = {CFS_ROOT_INO, slice_of(name, strlen(name))};
        run->error = client_mknod(run->client, &root, &place, S_IFDIR | 0755, 0, &dirs[i]);
    }
    for (uint32_t i = 0; i < MOVES * MOVES && run->error == 0; i++) {
        (void)snprintf(name, sizeof name, "f%u", i);
        const struct client_place from = {dirs[i % MOVES].ino, slice_of(name, strlen(name))};
        const struct client_place to = {dirs[i / MOVES].ino, from.name};
        run->error = client_mknod(run->client, &root, &from, S_IFREG | 0644, 0, &attr);
        if (run->error == 0)
            run->error = client_rename(run->client, &root, &from, &to, 0);
        if (run->error == 0)
            run->error = client_setattr(run->client, &root, attr.ino, &set, &attr);
    }
    run->done = true;
}

static bool stamps_follow(struct run *run, uint64_t seed)
{
    struct fsck_counts counts;
    cluster_start(&run->cluster, seed, NODES, COPIES);
    run->host = sim_node_new(run->cluster.sim, "10.0.0.100");
    for (uint32_t i = 0; i < NODES; i++)
        sim_node_jump_wall(run->cluster.members[i].sim_node,
                           ((int64_t)(i + seed) % NODES - 1) * 200 * (int64_t)NS_PER_MS);
    sim_run_for(run->cluster.sim, 2 * NS_PER_S);
    bool passed = cluster_run_fiber(&run->cluster, run->host, move_fiber, run, &run->done);
    sim_run_for(run->cluster.sim, 5 * NS_PER_S);
    passed = passed && run->error == 0 && cluster_fsck(&run->cluster, true, &counts) == 0;
    printf("%llu names, %llu of them later than their inodes\n", (unsigned long long)counts.names,
           (unsigned long long)counts.late_names);
    cluster_free(&run->cluster);
    *run = (struct run){0};
    return passed && counts.names > MOVES && counts.late_names == 0;
}

static void year_passes(struct run *run)
{
    for (uint32_t i = 0; i < NODES; i++)
        cluster_power_off(&run->cluster, i);
    sim_node_jump_wall(run->host, YEAR_NS);
    for (uint32_t i = 0; i < NODES; i++) {
        sim_node_jump_wall(run->cluster.members[i].sim_node, YEAR_NS);
        cluster_restart(&run->cluster, i);
    }
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    struct run *run = calloc(1, sizeof *run);
    uint32_t index = (uint32_t)(seed % NODES);
    bool passed = stamps_follow(run, seed);
    cluster_start(&run->cluster, seed, NODES, COPIES);
    run->host = sim_node_new(run->cluster.sim, "10.0.0.100");
    struct sim_node *server = run->cluster.members[index].sim_node;
    passed = passed && look(run, index, 0);
    sim_node_jump_wall(server, DAYS_NS);
    passed = passed && look(run, index, DAYS_NS);
    sim_node_jump_wall(server, -2 * DAYS_NS);
    passed = passed && look(run, index, -DAYS_NS);
    sim_node_jump_wall(server, DAYS_NS);
    passed = passed && look(run, index, 0);
    year_passes(run);
    passed = passed && look(run, index, 0);
    printf("%s seed %llu made %u, %u with a wrong time; clocks ahead %" PRId64 " %" PRId64
           " %" PRId64 " ms, error %s\n",
           passed ? "ok" : "FAILED", (unsigned long long)seed, run->made, run->wrong,
           run->said_ms[0], run->said_ms[1], run->said_ms[2], error_name(run->error));
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 3, run_seed);
}

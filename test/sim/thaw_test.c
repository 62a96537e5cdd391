/* SPDX-License-Identifier: MIT */
/* Goal: a mount that was fenced while it wrote does not hold up others when it is back, nor they
 * it: its request for the write lease and the recall that it has to answer meet (H11 in
 * client/held.c).
 * Method: one of several mounts writes to a file. It stops, or its connections do, for longer than
 * a lease, while the others write to the file, too. Then it goes on. No call takes much longer than
 * such a stop and a lease. Virtual time; arguments: seeds. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "base/random.h"
#include "client/client_adapter.h"
#include "cluster.h"

enum { NODES = 3, MOUNTS = 4, ROUNDS = 8, PART = 3 << 20, PIECE = 20000 };
#define STOP_MIN_NS  (1500 * NS_PER_MS)
#define STOP_MAX_NS  (3500 * NS_PER_MS)
#define ALONE_MAX_NS (200 * NS_PER_MS)
#define THINK_NS     (10 * NS_PER_MS)
#define CALL_MAX_NS  (7 * NS_PER_S)
#define END_NS       (30 * NS_PER_S)
#define REST_NS      (5 * NS_PER_S) /* then one mount gets the write lease alone again */

struct mount {
    struct run *run;
    struct sim_node *host;
    struct client *client;
    struct client_file *file;
    uint32_t index;
    bool done;
};

struct run {
    struct cluster cluster;
    struct mount mounts[MOUNTS];
    struct random random;
    uint64_t ino;
    bool maps; /* programs could have mapped the file: a mount needs the lease alone */
    uint64_t longest_ns;
    uint64_t calls;
    bool stop;
    const char *failed;
    int error;
};

static const struct client_cred root = {.checked = true};

static void open_fiber(void *arg)
{
    struct mount *mount = arg;
    struct run *run = mount->run;
    struct map_client *map;
    const struct client_place place = {CFS_ROOT_INO, slice_of("file", 4)};
    mount->client = cluster_client(&run->cluster, &map);
    if (run->ino == 0)
        CHECK(client_create(mount->client, &root, &place, S_IFREG | 0644, true, &mount->file));
    else
        CHECK(client_open(mount->client, &root, run->ino, &mount->file));
    if (!run->failed)
        run->ino = client_file_ino(mount->file);
    if (!run->failed && run->maps)
        client_file_use(mount->file, CLIENT_USE_WRITE);
    mount->done = true;
}

static may_yield int write_some(struct mount *mount)
{
    struct run *run = mount->run;
    uint32_t bytes = 1 + (uint32_t)random_below(&run->random, PIECE);
    uint64_t offset = (uint64_t)mount->index * PART + random_below(&run->random, PART - bytes);
    struct buf *buf = buf_new(bytes);
    memset(buf->data, (int)mount->index + 1, bytes);
    int result = client_write(mount->file, offset, (struct buf_slice){buf, 0, bytes});
    buf_put(buf);
    return result == -EIO ? 0 : result; /* lost, for the fence */
}

static void work_fiber(void *arg)
{
    struct mount *mount = arg;
    struct run *run = mount->run;
    struct wire_attr attr;
    while (!run->stop && !run->failed) {
        uint64_t begun_ns = env_now_ns();
        if (random_chance(&run->random, 1, 8))
            CHECK(client_getattr(mount->client, &root, run->ino, &attr));
        else
            CHECK(write_some(mount));
        run->longest_ns = MAX(run->longest_ns, env_now_ns() - begun_ns);
        run->calls++;
        fiber_sleep(random_below(&run->random, THINK_NS));
    }
    mount->done = true;
}

static bool all_done(void *context)
{
    const struct run *run = context;
    for (uint32_t i = 0; i < MOUNTS; i++) {
        if (!run->mounts[i].done)
            return false;
    }
    return true;
}

static void work(struct mount *mount)
{
    mount->done = false;
    reactor_spawn(sim_node_reactor(mount->host), "work", work_fiber, mount);
}

static void stop_mount(struct run *run, uint64_t mount, bool cut, bool on)
{
    struct sim_node *host = run->mounts[mount].host;
    if (!cut)
        sim_pause(host, on);
    else
        cluster_cut_off(&run->cluster, host, on);
}

static bool play(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    uint64_t first = random_below(&run->random, MOUNTS);
    bool cut = random_chance(&run->random, 1, 2);
    run->stop = false;
    work(&run->mounts[first]);
    sim_run_for(sim, random_below(&run->random, ALONE_MAX_NS));
    stop_mount(run, first, cut, true);
    for (uint32_t i = 0; i < MOUNTS; i++) {
        if (i != first)
            work(&run->mounts[i]);
    }
    sim_run_for(sim, STOP_MIN_NS + random_below(&run->random, STOP_MAX_NS - STOP_MIN_NS));
    stop_mount(run, first, cut, false);
    sim_run_for(sim, NS_PER_S);
    run->stop = true;
    bool ended = sim_run_until(sim, all_done, run, sim_now_ns(sim) + END_NS);
    sim_run_for(sim, REST_NS);
    return ended && !run->failed && run->longest_ns < CALL_MAX_NS;
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    struct run *run = calloc(1, sizeof *run);
    random_init(&run->random, seed);
    run->maps = seed % 2;
    cluster_start(&run->cluster, seed, NODES, 2);
    bool passed = true;
    for (uint32_t i = 0; i < MOUNTS && passed; i++) {
        char addr[16];
        struct mount *mount = &run->mounts[i];
        (void)snprintf(addr, sizeof addr, "10.0.0.%u", 100 + i);
        *mount = (struct mount){.run = run, .index = i};
        mount->host = sim_node_new(run->cluster.sim, addr);
        passed = cluster_run_fiber(&run->cluster, mount->host, open_fiber, mount, &mount->done);
    }
    for (uint32_t i = 0; i < ROUNDS && passed; i++)
        passed = play(run);
    printf("%s seed %llu, %llu calls, the longest %.2f s, %s %d\n", passed ? "ok" : "FAILED",
           (unsigned long long)seed, (unsigned long long)run->calls, (double)run->longest_ns / 1e9,
           run->failed ? run->failed : "no error", run->error);
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 4, run_seed);
}

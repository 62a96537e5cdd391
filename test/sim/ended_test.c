/* SPDX-License-Identifier: MIT */
/* Goal: nobody waits for commands and mounts that have ended: neither who looks at a file that they
 * wrote, nor who changes what they have seen, nor a snapshot after a server has died.
 * Method: some clients make directories all over the cluster. Commands end without a word, mounts
 * say that they end. Then each server dies once, and a mount takes snapshots: at once, and all that
 * are there answer. Virtual time; arguments: seeds. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "client/client_volume.h"
#include "cluster.h"

enum { NODES = 3, CLIENTS = 4, DIRS = 12, FILE_BYTES = 20000 };
#define AT_ONCE_NS NS_PER_S            /* less than a wait for somebody who does not answer */
#define CHANGE_NS  (META_LEASE_NS / 2) /* less than what is left of a lease of his */

struct run {
    struct cluster cluster;
    struct sim_node *mounts;
    struct sim_node *others;
    struct client *client;
    struct map_client *map;
    uint32_t made;
    uint32_t written;
    uint32_t taken;
    uint64_t longest_ns;
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static struct client_place place_of(const char *kind, uint32_t number, char name[16])
{
    int bytes = snprintf(name, 16, "%s%u", kind, number);
    return (struct client_place){CFS_ROOT_INO, slice_of(name, (size_t)bytes)};
}

static void mount_fiber(void *arg)
{
    struct run *run = arg;
    struct client_file *file;
    char name[16];
    const struct client_place place = place_of("open", 0, name);
    run->client = cluster_client(&run->cluster, &run->map);
    CHECK(client_create(run->client, &root, &place, S_IFREG | 0644, true, &file));
    run->done = true;
}

/* Long enough for objects. */
static may_yield void write_file(struct run *run, struct client *client)
{
    char name[16];
    const struct client_place place = place_of("f", run->written++, name);
    struct client_file *file;
    struct buf *buf = buf_new(FILE_BYTES);
    memset(buf->data, 'x', FILE_BYTES);
    int result = client_create(client, &root, &place, S_IFREG | 0644, true, &file);
    CHECK(result);
    if (result == 0) {
        CHECK(client_write(file, 0, (struct buf_slice){buf, 0, FILE_BYTES}));
        CHECK(client_release(file));
    }
    buf_put(buf);
}

static void other_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    struct wire_attr attr;
    char name[16];
    const struct client_options options = {.brief = run->made / DIRS % 2};
    struct client *client = cluster_client_as(&run->cluster, &options, &map);
    for (uint32_t i = 0; i < DIRS; i++) {
        const struct client_place place = place_of("d", run->made++, name);
        CHECK(client_mknod(client, &root, &place, S_IFDIR | 0755, 0, &attr));
        CHECK(client_getattr(client, &root, attr.ino, &attr));
    }
    write_file(run, client);
    client_flush_all(client);
    if (!options.brief)
        client_leave(client);
    run->done = true;
}

static void look_fiber(void *arg)
{
    struct run *run = arg;
    char name[16];
    struct wire_attr attr = {0};
    uint64_t begun_ns = env_now_ns();
    const struct client_place place = place_of("f", run->written - 1, name);
    CHECK(client_lookup(run->client, &root, place.dir, place.name, &attr));
    CHECK(client_getattr(run->client, &root, attr.ino, &attr));
    CHECK(attr.size == FILE_BYTES ? 0 : -EBADMSG);
    run->longest_ns = MAX(run->longest_ns, env_now_ns() - begun_ns);
    run->done = true;
}

/* A directory of the last client. He has had a lease on it if he was a mount. */
static void change_fiber(void *arg)
{
    struct run *run = arg;
    char name[16];
    uint64_t begun_ns = env_now_ns();
    const struct client_place place = place_of("d", run->made - 1, name);
    struct wire_attr attr = {0};
    CHECK(client_lookup(run->client, &root, place.dir, place.name, &attr));
    const struct client_place inner = {attr.ino, place.name};
    CHECK(client_mknod(run->client, &root, &inner, S_IFDIR | 0755, 0, &attr));
    if (env_now_ns() - begun_ns >= CHANGE_NS)
        run->failed = "a lease of a client that has ended is waited out";
    run->done = true;
}

static void snapshot_fiber(void *arg)
{
    struct run *run = arg;
    char name[16], dir[16];
    const struct client_place place = place_of("s", run->taken++, name);
    struct wire_attr attr;
    uint32_t silent = 0;
    for (uint32_t i = 0; i < DIRS; i++) /* until all groups have a primary */
        CHECK(client_lookup(run->client, &root, CFS_ROOT_INO, place_of("d", i, dir).name, &attr));
    uint64_t begun_ns = env_now_ns();
    CHECK(client_snapshot(run->client, &root, &place, true, &silent));
    run->longest_ns = MAX(run->longest_ns, env_now_ns() - begun_ns);
    CHECK(silent == 0 ? 0 : -EBADMSG);
    run->done = true;
}

static bool is_whole(void *context)
{
    struct run *run = context;
    return cluster_is_whole(&run->cluster, run->map);
}

static void run_fiber(struct run *run, struct sim_node *host, fiber_fn fn)
{
    run->done = false;
    if (!run->failed && !cluster_run_fiber(&run->cluster, host, fn, run, &run->done))
        run->failed = "it does not end";
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    struct run *run = calloc(1, sizeof *run);
    cluster_start(&run->cluster, seed, NODES, 2);
    struct sim *sim = run->cluster.sim;
    run->mounts = sim_node_new(sim, "10.0.0.100");
    run->others = sim_node_new(sim, "10.0.0.101");
    run_fiber(run, run->mounts, mount_fiber);
    for (uint32_t i = 0; i < NODES && !run->failed; i++) {
        for (uint32_t j = 0; j < CLIENTS; j++) {
            run_fiber(run, run->others, other_fiber);
            sim_node_crash(run->others);
            sim_node_restart(run->others);
            run_fiber(run, run->mounts, look_fiber);
            run_fiber(run, run->mounts, change_fiber);
        }
        if (!sim_run_until(sim, is_whole, run, sim_now_ns(sim) + 60 * NS_PER_S))
            run->failed = "a server does not come back";
        cluster_crash(&run->cluster, i);
        run_fiber(run, run->mounts, snapshot_fiber);
        cluster_restart(&run->cluster, i);
    }
    if (!run->failed && run->longest_ns >= AT_ONCE_NS)
        run->failed = "somebody is waited for";
    printf("%u snapshots in %.2f s at most\n", run->taken, (double)run->longest_ns / 1e9);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 4, run_seed);
}

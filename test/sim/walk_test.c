/* SPDX-License-Identifier: MIT */
/* Goal: a path takes about one round trip whatever its depth, and its walk finds what lookups one
 * after the other would find.
 * Method: walks of several depths are timed, from a host beside the servers and from a distant one
 * (the table of ADR-0056). Then a second mount moves, replaces and closes directories that servers
 * have guesses about, also while the steps of a walk are on their way. Arguments: seeds. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/hash.h"
#include "place.h"
#include "cluster.h"

enum { NODES = 12, TREES = 6, RACES = 60, PATH_BYTES = 512 };
#define HOP_NS (100 * NS_PER_US)
#define FAR_NS (10 * NS_PER_MS)

struct run {
    struct cluster cluster;
    struct client *maker;  /* changes things */
    struct client *walker; /* a command */
    struct client *mount;
    uint64_t trip_ns; /* from the host to a server and back */
    const char *path; /* of the walk that races */
    int raced;
    bool races;
    bool far;
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};
static const struct client_cred user = {.uid = 1000, .gid = 1000};

static uint64_t make(struct run *run, uint64_t dir, const char *name, uint32_t mode)
{
    const struct client_place place = place_in(dir, name);
    struct wire_attr attr = {0};
    CHECK(client_mknod(run->maker, &root, &place, mode, 0, &attr));
    return attr.ino;
}

/* The inode, or an error. */
static int64_t walk(struct run *run, const char *path)
{
    struct wire_attr attr;
    const int result = client_walk(run->walker, &user, path, true, &attr);
    return result < 0 ? result : attr.nlink == 0 ? -EINVAL : (int64_t)attr.ino;
}

/* ---- how long it takes ----------------------------------------------------------------------- */

/* As a kernel does it. */
static uint64_t plod(struct run *run, struct client *client, const char *path)
{
    struct wire_attr attr = {.ino = CFS_ROOT_INO};
    while (*path && !run->failed) {
        const struct slice name = slice_of(path + 1, strcspn(path + 1, "/"));
        CHECK(client_lookup(client, &root, attr.ino, name, &attr));
        path += name.bytes + 1;
    }
    return attr.ino;
}

static uint64_t make_path(struct run *run, const char *top, uint32_t depth, char *path)
{
    uint64_t ino = make(run, CFS_ROOT_INO, top, S_IFDIR | 0755);
    int used = snprintf(path, PATH_BYTES, "/%s", top);
    for (uint32_t i = 2; i <= depth; i++) {
        (void)make(run, ino, "first", S_IFDIR); /* that one may stay in its parent's group */
        ino = make(run, ino, "n", i < depth ? S_IFDIR | 0755 : S_IFREG | 0644);
        used += snprintf(path + used, PATH_BYTES - (size_t)used, "/n");
    }
    return ino;
}

enum { BY_NAME, FIRST_WALK, LATER_WALK, MOUNT_AGAIN, WAYS };

/* Adds how long each way takes. */
static void time_tree(struct run *run, uint32_t depth, uint32_t number, uint64_t ns[WAYS])
{
    char top[32], path[PATH_BYTES];
    (void)snprintf(top, sizeof top, "t%d-%u-%u", run->far, depth, number);
    const uint64_t ino = make_path(run, top, depth, path);
    for (uint32_t i = 0; i < 2; i++) { /* connections are made, and groups give leases */
        EXPECT(plod(run, run->mount, path) == ino && plod(run, run->walker, path) == ino);
        fiber_sleep(2 * META_LEASE_NS);
    }
    for (uint32_t way = 0; way < WAYS; way++) {
        const uint64_t began_ns = env_now_ns();
        EXPECT(ino == (way == BY_NAME       ? plod(run, run->walker, path)
                       : way == MOUNT_AGAIN ? plod(run, run->mount, path)
                                            : (uint64_t)walk(run, path)));
        ns[way] += env_now_ns() - began_ns;
    }
}

static void time_all(struct run *run)
{
    uint64_t ns[WAYS];
    for (uint32_t i = 0; i < 4 * TREES; i++) /* servers connect to each other */
        time_tree(run, 17, i, ns);
    for (uint32_t depth = 2; depth <= 16; depth *= 2) {
        double trips[WAYS];
        memset(ns, 0, sizeof ns);
        for (uint32_t i = 0; i < TREES; i++)
            time_tree(run, depth, i, ns);
        for (uint32_t way = 0; way < WAYS; way++)
            trips[way] = (double)ns[way] / (double)TREES / (double)run->trip_ns;
        printf("%s host, %2u names, in round trips: name by name %.1f, first walk %.1f, later walk "
               "%.1f, a mount again %.1f\n",
               run->far ? "far" : "near", depth, trips[BY_NAME], trips[FIRST_WALK],
               trips[LATER_WALK], trips[MOUNT_AGAIN]);
        EXPECT(trips[FIRST_WALK] < (run->far ? 1.5 : depth + 2.5));
        EXPECT(trips[LATER_WALK] < (run->far ? 1.1 : 2.5) && trips[MOUNT_AGAIN] < 4);
    }
}

/* ---- what it finds --------------------------------------------------------------------------- */

static void exchange(struct run *run)
{
    const struct client_place live = place_in(CFS_ROOT_INO, "live"),
                              stage = place_in(CFS_ROOT_INO, "stage");
    CHECK(client_rename(run->maker, &root, &live, &stage, META_RENAME_EXCHANGE));
}

static void set_mode(struct run *run, uint64_t ino, uint32_t mode)
{
    const struct client_setattr set = {.valid = META_SET_MODE, .mode = mode};
    struct wire_attr attr;
    CHECK(client_setattr(run->maker, &root, ino, &set, &attr));
}

static void race_fiber(void *arg)
{
    struct run *run = arg;
    run->raced = (int)MIN(walk(run, run->path), (int64_t)0);
    run->races = false;
}

/* The secret is there only while its directory is not live. Servers guess that it is live, and it
 * is again when a slow step comes to the root. */
static void race(struct run *run, uint32_t number)
{
    struct sim_net_config net = *sim_net_config(run->cluster.sim);
    struct wire_attr live;
    char name[16], path[PATH_BYTES];
    (void)snprintf(name, sizeof name, "r%u", number);
    (void)snprintf(path, sizeof path, "/live/%s/secret", name);
    CHECK(client_walk(run->maker, &root, "/live", true, &live));
    const uint64_t dir = make(run, live.ino, name, S_IFDIR | 0755);
    EXPECT(walk(run, path) == -ENOENT);
    exchange(run);
    (void)make(run, dir, "secret", S_IFREG | 0644);
    run->path = path;
    run->races = true;
    fiber_spawn("race", race_fiber, run);
    fiber_sleep(HOP_NS / 2);
    net.slow_ppm = 400000;
    net.slow_ns = 100 * NS_PER_MS;
    sim_net_configure(run->cluster.sim, &net);
    fiber_sleep(HOP_NS);
    net.slow_ppm = 0;
    sim_net_configure(run->cluster.sim, &net);
    fiber_sleep(2 * HOP_NS);
    CHECK(client_unlink(run->maker, &root, dir, slice_of("secret", 6)));
    exchange(run);
    while (run->races)
        fiber_sleep(NS_PER_MS);
    EXPECT(run->raced == -ENOENT);
}

static void check_changes(struct run *run)
{
    char path[PATH_BYTES];
    struct wire_attr attr;
    const int64_t live = (int64_t)make_path(run, "live", 5, path);
    const int64_t staged = (int64_t)make_path(run, "stage", 5, path);
    for (uint32_t i = 0; i < 4; i++) {
        EXPECT(walk(run, "/live/n/n/n/n") == (i % 2 ? staged : live));
        EXPECT(plod(run, run->mount, "/live/n/n/n/n") == (uint64_t)(i % 2 ? staged : live));
        exchange(run);
        fiber_sleep(i < 2 ? 0 : 5 * META_LEASE_NS);
    }
    const uint64_t middle = (uint64_t)walk(run, "/live/n/n");
    set_mode(run, middle, 0700);
    EXPECT(walk(run, "/live/n/n/n/n") == -EACCES && walk(run, "/live/n/n/none") == -EACCES);
    set_mode(run, middle, 0711);
    set_mode(run, (uint64_t)live, 0600);
    CHECK(client_walk(run->walker, &user, "/live/n/n/n/n", true, &attr));
    EXPECT(attr.mode == (S_IFREG | 0600));
    EXPECT(walk(run, "/live/n/none/n") == -ENOENT && walk(run, "/live/n/n/n/n/n") == -ENOTDIR);
    const struct client_place link = place_in(middle, "link");
    CHECK(client_symlink(run->maker, &root, &link, slice_of("../../../stage/n", 16), &attr));
    EXPECT(walk(run, "//live/n/n/link/n/./n/../n//n") == staged);
    EXPECT(walk(run, "/live/n/n/n/..") == (int64_t)middle);
    const int64_t deep = (int64_t)make_path(run, "deep", 100, path);
    EXPECT(walk(run, path) == deep);
    for (uint32_t i = 0; i < RACES && !run->failed; i++)
        race(run, i);
}

/* ---- what it remembers (client/relaxed.c) ---------------------------------------------------- */

/* Two names of one path have the same place in the table. Neither pushes the other one out. */
static void check_rivals(struct run *run)
{
    const struct client_cred stale = {.checked = true, .stale_ns = 3600 * NS_PER_S};
    const struct client_place from = place_in(CFS_ROOT_INO, "rival"),
                              to = place_in(CFS_ROOT_INO, "gone");
    const uint64_t dir = make(run, CFS_ROOT_INO, "rival", S_IFDIR | 0755);
    const uint16_t place = (uint16_t)hash_bytes(from.name.data, from.name.bytes, from.dir);
    char name[16], path[PATH_BYTES];
    struct wire_attr attr;
    uint32_t number = 0;
    do
        (void)snprintf(name, sizeof name, "%u", number++);
    while ((uint16_t)hash_bytes(name, strlen(name), dir) != place);
    const uint64_t ino = make(run, dir, name, S_IFREG | 0644);
    (void)snprintf(path, sizeof path, "/rival/%s", name);
    CHECK(client_walk(run->walker, &stale, path, true, &attr));
    CHECK(client_rename(run->maker, &root, &from, &to, 0));
    CHECK(client_walk(run->walker, &stale, path, true, &attr));
    EXPECT(attr.ino == ino && walk(run, path) == -ENOENT);
}

static void run_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    run->mount = cluster_client(&run->cluster, &map);
    run->walker = cluster_client_as(&run->cluster, &(struct client_options){.brief = true}, &map);
    run->maker = cluster_client_as(&run->cluster, &(struct client_options){.brief = true}, &map);
    cluster_await_sync(&run->cluster, map);
    time_all(run);
    if (!run->far) {
        check_changes(run);
        check_rivals(run);
    }
    run->done = true;
}

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    cluster_start(&run->cluster, seed, NODES, 2);
    struct sim_net_config net = *sim_net_config(run->cluster.sim);
    net.delay_min_ns = net.delay_max_ns = HOP_NS;
    net.far_ns = FAR_NS - HOP_NS;
    sim_net_configure(run->cluster.sim, &net);
    for (uint32_t far = 0; far < 2 && !run->failed; far++) {
        struct sim_node *host = cluster_host(&run->cluster, far + 1);
        sim_node_set_site(host, far);
        run->far = far;
        run->trip_ns = 2 * (far ? FAR_NS : HOP_NS);
        RUN_ON(host, run_fiber);
    }
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 1, run_seed);
}

/* SPDX-License-Identifier: MIT */
/* Goal: a new primary knows of a mount's leases, also if the mount had changed
 * nothing for so long that its rows were due to go (meta/replay.c).
 * Method: a mount is idle for that long, and then looks at a file. It is cut off, and the primary
 * dies. Another mount must wait for the lease.
 * Virtual time; arguments: seeds. */
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "client/client_internal.h"
#include "client/delegated_internal.h"
#include "cluster.h"
#include "meta/meta_internal.h"

enum { NODES = 3, TRIES_MAX = 100 };
#define PURGED_NS (META_REPLAY_TTL_NS * 3 / 2 + 60 * NS_PER_S)

struct run {
    struct cluster cluster;
    struct sim_node *holder_host, *other_host;
    struct client *holder, *other;
    struct map_client *map; /* the holder's */
    uint64_t file;
    uint64_t asked_ns; /* for the last lease */
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static may_yield uint64_t make(struct run *run, const char *name)
{
    const struct client_place place = {CFS_ROOT_INO, slice_of(name, strlen(name))};
    struct wire_attr attr = {0};
    CHECK(client_mknod(run->holder, &root, &place, S_IFREG | 0644, 0, &attr));
    return attr.ino;
}

static void begin_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_options options = {0};
    run->holder = cluster_client_as(&run->cluster, &options, &run->map);
    run->file = make(run, "file");
    run->done = true;
}

static void other_begins_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    run->other = cluster_client(&run->cluster, &map);
    run->done = true;
}

static void lose_primary(struct run *run)
{
    const uint32_t primary = map_view_of_ino(map_client_view(run->map), CFS_ROOT_INO)->primary;
    cluster_crash(&run->cluster, cluster_index_of(&run->cluster, primary));
}

/* ---- a lease --------------------------------------------------------------------------------- */

static void lease_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr = {0};
    for (uint32_t i = 0; i < TRIES_MAX && !(attr.flags & ATTR_LEASED); i++) {
        fiber_sleep(META_LEASE_NS / 2);
        run->asked_ns = sim_now_ns(run->cluster.sim);
        CHECK(client_getattr(run->holder, &root, run->file, &attr));
    }
    EXPECT(attr.flags & ATTR_LEASED);
    run->done = true;
}

static void change_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_setattr set = {.valid = META_SET_MODE, .mode = 0600};
    struct wire_attr attr;
    CHECK(client_setattr(run->other, &root, run->file, &set, &attr));
    EXPECT(sim_now_ns(run->cluster.sim) >= run->asked_ns + META_LEASE_NS);
    run->done = true;
}

static void play_lease(struct run *run)
{
    RUN_ON(run->holder_host, lease_fiber);
    sim_run_for(run->cluster.sim, PURGED_NS);
    RUN_ON(run->holder_host, lease_fiber);
    sim_isolate(run->holder_host, true);
    lose_primary(run);
    RUN_ON(run->other_host, change_fiber);
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    struct run *run = calloc(1, sizeof *run);
    cluster_start(&run->cluster, seed, NODES, 2);
    run->holder_host = sim_node_new(run->cluster.sim, "10.0.0.100");
    run->other_host = sim_node_new(run->cluster.sim, "10.0.0.101");
    RUN_ON(run->holder_host, begin_fiber);
    RUN_ON(run->other_host, other_begins_fiber);
    if (!run->failed)
        play_lease(run);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 1, run_seed);
}

/* SPDX-License-Identifier: MIT */
/* Goal: what goes wrong only after hours, or billions of events, does not.
 * Method: the seeds take these scenes in turn.
 * 1. A mount is idle until its rows are due to go (meta/replay.c), and then looks at a file. It is
 *    cut off, and the primary dies. Another mount must wait for the lease.
 *    In those hours a hard mount is cut off that has missed the answer to an unlink. The name is
 *    made again. The unlink must fail, and leave the new file. A later change must happen.
 * 2. It waits that long for a name in a delegated directory, and then makes a file. It is cut off
 *    for a moment, and the primary dies. Another mount must find the new file.
 * 3. The orders of an epoch are nearly used up (meta_next_order). Truncations must go on to cut
 *    data, also those of the next primary.
 * 4. A mount takes a lease, and is killed. A primary that gets no change must forget it.
 * 5. A process of a mount makes billions of changes. Its next one must not be refused.
 * Virtual time; arguments: seeds. */
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "client/client_internal.h"
#include "client/delegated_internal.h"
#include "client/kept.h"
#include "cluster.h"
#include "meta/meta_internal.h"
#include "node/node_internal.h"

enum { NODES = 3, TRIES_MAX = 100, OBJECTS = 8 };
#define PURGED_NS (META_REPLAY_TTL_NS * 3 / 2 + 60 * NS_PER_S)
#define LOOK_NS   (40 * NS_PER_MS) /* so often that the mount answers all by itself */
#define CUT_NS    (300 * NS_PER_MS)

struct run {
    struct cluster cluster;
    struct sim_node *holder_host, *other_host, *hard_host;
    struct client *holder, *other, *hard;
    struct map_client *map; /* the holder's */
    struct map_client *other_map;
    struct client_kept *kept;
    uint64_t file;
    uint64_t log_seq;
    int unlinked, made;
    uint64_t asked_ns; /* for the last lease */
    bool delegates;
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static may_yield uint64_t make_by(struct run *run, struct client *client, const char *name)
{
    const struct client_place place = {CFS_ROOT_INO, slice_of(name, strlen(name))};
    struct wire_attr attr = {0};
    CHECK(client_mknod(client, &root, &place, S_IFREG | 0644, 0, &attr));
    return attr.ino;
}

static may_yield uint64_t make(struct run *run, const char *name)
{
    return make_by(run, run->holder, name);
}

static void begin_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_options options = {.delegates = run->delegates};
    run->holder = cluster_client_as(&run->cluster, &options, &run->map);
    run->file = make(run, "file");
    run->done = true;
}

static void other_begins_fiber(void *arg)
{
    struct run *run = arg;
    run->other = cluster_client(&run->cluster, &run->other_map);
    run->done = true;
}

static void lose_primary(struct run *run)
{
    const uint32_t primary = map_view_of_ino(map_client_view(run->map), CFS_ROOT_INO)->primary;
    cluster_crash(&run->cluster, cluster_index_of(&run->cluster, primary));
}

static struct meta_group *served(const struct run *run)
{
    const struct map_group *home = map_view_of_ino(map_client_view(run->map), CFS_ROOT_INO);
    const uint32_t index = cluster_index_of(&run->cluster, home->primary);
    return group_user(group_find(run->cluster.members[index].node->host, home->id));
}

static void find_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr;
    CHECK(client_lookup(run->other, &root, CFS_ROOT_INO, slice_of("new", 3), &attr));
    run->done = true;
}

/* ---- a hard mount that is cut off for hours -------------------------------------------------- */

static void hard_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    const struct client_options options = {.hard = true};
    run->hard = cluster_client_as(&run->cluster, &options, &map);
    (void)make_by(run, run->hard, "new");
    run->done = true;
}

static void unlink_fiber(void *arg)
{
    struct run *run = arg;
    run->unlinked = client_unlink(run->hard, &root, CFS_ROOT_INO, slice_of("new", 3));
}

/* By then the mount has no connection, so nothing can have arrived. */
static void later_fiber(void *arg)
{
    struct run *run = arg;
    fiber_sleep(600 * NS_PER_S);
    run->made = make_by(run, run->hard, "later") != 0;
}

static bool has_grown(void *context)
{
    struct run *run = context;
    return group_end(served(run)->group).seq > run->log_seq;
}

static void again_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_place place = {CFS_ROOT_INO, slice_of("new", 3)};
    struct wire_attr attr;
    CHECK(client_mknod(run->other, &root, &place, S_IFREG | 0644, 0, &attr));
    run->done = true;
}

static void cut_hard_off(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    run->hard_host = sim_node_new(sim, "10.0.0.102");
    RUN_ON(run->hard_host, hard_fiber);
    sim_run_for(sim, 30 * NS_PER_S);
    run->log_seq = group_end(served(run)->group).seq;
    reactor_spawn(sim_node_reactor(run->hard_host), "unlink", unlink_fiber, run);
    reactor_spawn(sim_node_reactor(run->hard_host), "later", later_fiber, run);
    EXPECT(sim_run_until(sim, has_grown, run, sim_now_ns(sim) + NS_PER_S));
    sim_isolate(run->hard_host, true);
    RUN_ON(run->other_host, again_fiber);
}

static void let_hard_return(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    sim_isolate(run->hard_host, false);
    sim_run_for(sim, 60 * NS_PER_S);
    RUN_ON(run->other_host, find_fiber);
    EXPECT(run->unlinked == -EIO && run->made);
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
    cut_hard_off(run);
    RUN_ON(run->holder_host, lease_fiber);
    sim_run_for(run->cluster.sim, PURGED_NS);
    let_hard_return(run);
    RUN_ON(run->holder_host, lease_fiber);
    sim_isolate(run->holder_host, true);
    lose_primary(run);
    RUN_ON(run->other_host, change_fiber);
}

/* ---- a delegation ---------------------------------------------------------------------------- */

static void delegate_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr;
    for (uint32_t i = 0; i < TRIES_MAX && !delegated_is_ours(run->holder, CFS_ROOT_INO); i++) {
        fiber_sleep(LOOK_NS);
        (void)make(run, "x");
        CHECK(client_unlink(run->holder, &root, CFS_ROOT_INO, slice_of("x", 1)));
    }
    const uint64_t end_ns = env_now_ns() + PURGED_NS;
    while (env_now_ns() < end_ns && !run->failed) {
        fiber_sleep(LOOK_NS);
        EXPECT(client_lookup(run->holder, &root, CFS_ROOT_INO, slice_of("x", 1), &attr) == -ENOENT);
    }
    (void)make(run, "first"); /* the mount asks how much room there is */
    fiber_sleep(LOOK_NS);
    EXPECT(delegated_is_ours(run->holder, CFS_ROOT_INO));
    run->done = true;
}

static void make_fiber(void *arg)
{
    struct run *run = arg;
    (void)make(run, "new");
    run->done = true;
}

static void play_delegation(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    run->done = false;
    reactor_spawn(sim_node_reactor(run->holder_host), "holder", delegate_fiber, run);
    EXPECT(cluster_run_until_set(sim, &run->done, 2 * PURGED_NS));
    sim_isolate(run->holder_host, true);
    RUN_ON(run->holder_host, make_fiber);
    lose_primary(run);
    run->done = false;
    reactor_spawn(sim_node_reactor(run->other_host), "other", find_fiber, run);
    sim_run_for(sim, CUT_NS);
    sim_isolate(run->holder_host, false);
    EXPECT(cluster_run_until_set(sim, &run->done, META_OP_PATIENCE_NS));
}

/* ---- the orders of an epoch ------------------------------------------------------------------ */

static may_yield int resize(struct run *run, uint64_t size)
{
    const struct client_setattr set = {.valid = META_SET_SIZE, .size = size};
    struct wire_attr attr;
    return client_setattr(run->holder, &root, run->file, &set, &attr);
}

/* A byte in each of some objects is cut, and must not come back when the file grows. */
static void cut_fiber(void *arg)
{
    struct run *run = arg;
    struct client_file *file = NULL;
    struct buf *byte = buf_new(1);
    byte->data[0] = 1;
    CHECK(client_open(run->holder, &root, run->file, &file));
    for (uint64_t i = 1; i < OBJECTS && !run->failed; i++)
        CHECK(client_write(file, i * OBJECT_BYTES, (struct buf_slice){byte, 0, 1}));
    CHECK(resize(run, 0));
    CHECK(resize(run, OBJECTS * (uint64_t)OBJECT_BYTES));
    for (uint64_t i = 1; i < OBJECTS && !run->failed; i++) {
        struct client_data data = {0};
        CHECK(client_read(file, i * OBJECT_BYTES, 1, &data));
        client_data_copy(&data, byte->data);
        EXPECT(data.bytes == 1 && byte->data[0] == 0);
        client_data_fini(&data);
    }
    if (file)
        CHECK(client_release(file));
    buf_put(byte);
    run->done = true;
}

static void play_orders(struct run *run)
{
    RUN_ON(run->holder_host, cut_fiber);
    struct meta_group *mg = served(run);
    mg->order = (mg->order | UINT32_MAX) - 3;
    for (uint32_t i = 0; i < 5; i++) {
        RUN_ON(run->holder_host, cut_fiber);
        sim_run_for(run->cluster.sim, NS_PER_S); /* in truth, it has days for its new epoch */
    }
    EXPECT(served(run) == mg);
    lose_primary(run);
    RUN_ON(run->holder_host, cut_fiber);
}

/* ---- a mount that was killed ----------------------------------------------------------------- */

static void play_killed(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    RUN_ON(run->holder_host, lease_fiber);
    sim_node_crash(run->holder_host);
    run->map = run->other_map;
    lose_primary(run);
    sim_run_for(sim, META_OP_PATIENCE_NS);
    EXPECT(served(run)->lessees.count == 1);
    sim_run_for(sim, META_REPLAY_TTL_NS / 2 + PURGED_NS); /* the first look only finds the row */
    EXPECT(served(run)->lessees.count == 0 && served(run)->callers.count == 0);
}

/* ---- a process that has made billions of changes --------------------------------------------- */

static void next_process_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_options options = {.kept = run->kept};
    run->kept->life++;
    run->holder = cluster_client_as(&run->cluster, &options, &run->map);
    client_files_restored(run->holder);
    if (run->kept->life == 1)
        run->holder->slots.seq += UINT32_MAX + 1000ull;
    (void)make(run, run->kept->life == 1 ? "first" : "second");
    run->done = true;
}

static void play_life(struct run *run)
{
    run->kept = cluster_kept_new(1);
    for (uint32_t i = 0; i < 2; i++) {
        sim_node_crash(run->holder_host);
        sim_node_restart(run->holder_host);
        RUN_ON(run->holder_host, next_process_fiber);
    }
    sim_node_crash(run->holder_host);
    cluster_kept_free(run->kept);
}

static void (*const scenes[])(struct run *run) = {play_lease, play_delegation, play_orders,
                                                  play_killed, play_life};

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    struct run *run = calloc(1, sizeof *run);
    cluster_start(&run->cluster, seed, NODES, 2);
    run->holder_host = sim_node_new(run->cluster.sim, "10.0.0.100");
    run->other_host = sim_node_new(run->cluster.sim, "10.0.0.101");
    void (*play)(struct run *run) = scenes[(seed - 1) % ARRAY_COUNT(scenes)];
    run->delegates = play == play_delegation;
    RUN_ON(run->holder_host, begin_fiber);
    RUN_ON(run->other_host, other_begins_fiber);
    if (!run->failed)
        play(run);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, ARRAY_COUNT(scenes), run_seed);
}

/* SPDX-License-Identifier: MIT */
/* Goal: a server that was cut off itself does not fence a mount for its silence (meta/recall.c).
 * Method: one mount has the write lease of a file, and another one appends. The file's primary is
 * cut off from everybody before the first mount answers the recall. It comes back at once, within
 * its own lease, just after that, or when it has been replaced. Files lie on all servers in turn,
 * so the map's leader is among them. With even seeds the connection breaks, too. 
 * In another scene the first mount is dead, and the primary loses heartbeats again and again, but
 * keeps its lease. It has to fence the mount all the same.
 * Or the mount gets another write lease while its fence waits for a server. When it is silent
 * again, it has to be fenced again.
 * Or it loses its connection for a moment, and so do many other clients. Arguments: seeds. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "client/client_internal.h"
#include "cluster.h"
#include "meta/meta.h"
#include "node/node_internal.h"

enum { NODES = 3, RECORD_BYTES = 20000, TRIES_MAX = 200, CROWD = 10000 };
#define RECALL_NS (100 * NS_PER_MS)
#define CALM_NS   (20 * NS_PER_S)
#define LOSS_NS   (700 * NS_PER_MS) /* more than two heartbeats, less than a server's lease */
#define HEARD_NS  (100 * NS_PER_MS)
#define SILENT_NS (1000 * NS_PER_MS) /* a little less than a mount may be */
#define FENCE_NS  (5 * NS_PER_S)

struct run {
    struct cluster cluster;
    struct sim_node *holder_host, *rival_host;
    struct map_client *map; /* the holder's */
    struct map_client *rival_map;
    struct client *holder, *rival;
    struct client_file *file; /* the holder's */
    uint32_t node;            /* the index of its primary */
    uint32_t names;
    uint32_t stays_out; /* 0, or the id of a node that has no copy of it */
    struct client_file *second;
    uint32_t looks; /* that have ended */
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static may_yield void append(struct run *run, struct client_file *file)
{
    struct buf *buf = buf_new(RECORD_BYTES);
    memset(buf->data, 1, RECORD_BYTES);
    CHECK(client_append(file, (struct buf_slice){buf, 0, RECORD_BYTES}, false));
    CHECK(client_fsync(file));
    buf_put(buf);
}

/* A new directory whose primary is run->node. */
static may_yield uint64_t make_dir(struct run *run)
{
    for (uint32_t i = 0; i < TRIES_MAX && !run->failed; i++) {
        char name[16];
        struct wire_attr attr = {0};
        const int bytes = snprintf(name, sizeof name, "dir%u", run->names++);
        const struct client_place place = {CFS_ROOT_INO, slice_of(name, (uint64_t)bytes)};
        CHECK(client_mknod(run->holder, &root, &place, S_IFDIR | 0755, 0, &attr));
        const struct map_group *group = map_view_of_ino(map_client_view(run->map), attr.ino);
        bool fits = group->primary == run->cluster.members[run->node].id;
        for (uint32_t k = 0; k < group->member_count; k++)
            fits = fits && group->members[k].node != run->stays_out;
        if (fits)
            return attr.ino;
    }
    CHECK(-ENOENT);
    return 0;
}

static void hold_fiber(void *arg)
{
    struct run *run = arg;
    run->holder = cluster_client(&run->cluster, &run->map);
    const struct client_place place = {make_dir(run), slice_of("file", 4)};
    CHECK(client_create(run->holder, &root, &place, S_IFREG | 0644, true, &run->file));
    if (!run->failed)
        append(run, run->file);
    run->done = true;
}

static void rival_fiber(void *arg)
{
    struct run *run = arg;
    struct client_file *file;
    run->rival = cluster_client(&run->cluster, &run->rival_map);
    CHECK(client_open(run->rival, &root, client_file_ino(run->file), &file));
    if (!run->failed)
        append(run, file);
    run->done = true;
}

static void play(struct run *run, uint64_t cut_ns, bool resets)
{
    struct sim *sim = run->cluster.sim;
    struct sim_node *primary = run->cluster.members[run->node].sim_node;
    RUN_ON(run->holder_host, hold_fiber);
    if (run->failed)
        return;
    run->done = false;
    sim_pause(run->holder_host, true);
    reactor_spawn(sim_node_reactor(run->rival_host), "rival", rival_fiber, run);
    sim_run_for(sim, RECALL_NS);
    EXPECT(!run->done);
    if (resets) {
        sim_reset_conns(primary, run->holder_host);
        sim_run_for(sim, NS_PER_MS); /* the primary hears of it */
    }
    sim_isolate(primary, true);
    sim_pause(run->holder_host, false);
    sim_run_for(sim, cut_ns);
    sim_isolate(primary, false);
    sim_run_for(sim, CALM_NS);
    EXPECT(run->done);
    EXPECT(map_client_view(run->map)->header->fence_count == 0);
}

static void cut_from_servers(struct run *run, bool on)
{
    const struct cluster_member *members = run->cluster.members;
    for (uint32_t i = 1; i < NODES; i++)
        sim_partition(members[run->node].sim_node, members[(run->node + i) % NODES].sim_node, on);
}

static void play_poor_network(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    RUN_ON(run->holder_host, hold_fiber);
    if (run->failed)
        return;
    const uint64_t ino = client_file_ino(run->file);
    sim_pause(run->holder_host, true);
    reactor_spawn(sim_node_reactor(run->rival_host), "rival", rival_fiber, run);
    for (uint64_t ns = 0; ns < FENCE_NS; ns += LOSS_NS + HEARD_NS) {
        sim_run_for(sim, HEARD_NS);
        cut_from_servers(run, true);
        sim_run_for(sim, LOSS_NS);
        cut_from_servers(run, false);
    }
    const struct map_view *view = map_client_view(run->rival_map);
    EXPECT(map_view_of_ino(view, ino)->primary == run->cluster.members[run->node].id);
    EXPECT(view->header->fence_count == 1);
}

/* ---- a lease while the fence settles --------------------------------------------------------- */

/* Two files of a group that goes on without a certain node. So does the map. */
static void hold_two_fiber(void *arg)
{
    struct run *run = arg;
    run->holder = cluster_client(&run->cluster, &run->map);
    CHECK(map_client_wait_newer(run->map, 0, env_now_ns() + CALM_NS));
    const struct map_view *view = map_client_view(run->map);
    for (uint32_t i = 0; i < view->header->group_count && !run->failed; i++) {
        const struct map_group *group = &view->groups[i];
        const uint32_t third = 1 + 2 + 3 - group->members[0].node - group->members[1].node;
        if (group->kind == MAP_GROUP_META && !cluster_is_leader(run->map, third)) {
            run->node = cluster_index_of(&run->cluster, group->primary);
            run->stays_out = third;
        }
    }
    struct client_place place = {make_dir(run), slice_of("file", 4)};
    CHECK(client_create(run->holder, &root, &place, S_IFREG | 0644, true, &run->file));
    place.name = slice_of("second", 6);
    CHECK(client_create(run->holder, &root, &place, S_IFREG | 0644, true, &run->second));
    if (!run->failed)
        append(run, run->file);
    run->done = true;
}

static void look_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr;
    if (!run->rival)
        run->rival = cluster_client(&run->cluster, &run->rival_map);
    const uint64_t ino = client_file_ino(run->looks == 0 ? run->file : run->second);
    CHECK(client_getattr(run->rival, &root, ino, &attr));
    run->looks++;
}

static void take_second_fiber(void *arg)
{
    struct run *run = arg;
    while (run->holder->fenced_ns == 0)
        fiber_sleep(NS_PER_MS);
    fiber_sleep(NS_PER_MS); /* it acts by the new map */
    CHECK(client_inode_ask_writer(run->second->inode, true, 0));
    EXPECT(held_alone(run->second->inode));
    run->done = true;
}

static uint64_t fence_of_holder(const struct run *run)
{
    const struct map_view *view = map_client_view(run->cluster.members[run->node].node->map);
    return view->header->fence_count > 0 ? view->fences[0].version : 0;
}

static bool is_fenced(void *context)
{
    return fence_of_holder(context) != 0;
}

static void play_second_lease(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    RUN_ON(run->holder_host, hold_two_fiber);
    if (run->failed)
        return;
    struct sim_node *slow =
        run->cluster.members[cluster_index_of(&run->cluster, run->stays_out)].sim_node;
    sim_pause(run->holder_host, true);
    reactor_spawn(sim_node_reactor(run->rival_host), "rival", look_fiber, run);
    sim_run_for(sim, SILENT_NS);
    sim_pause(slow, true);
    EXPECT(sim_run_until(sim, is_fenced, run, sim_now_ns(sim) + FENCE_NS));
    const uint64_t first = fence_of_holder(run);
    sim_pause(run->holder_host, false);
    RUN_ON(run->holder_host, take_second_fiber);
    EXPECT(run->looks == 0); /* else the scene tells nothing */
    sim_pause(run->holder_host, true);
    sim_pause(slow, false);
    sim_run_for(sim, FENCE_NS);
    reactor_spawn(sim_node_reactor(run->rival_host), "rival", look_fiber, run);
    sim_run_for(sim, FENCE_NS);
    EXPECT(run->looks == 2);
    EXPECT(fence_of_holder(run) > first);
}

/* ---- many connections break ------------------------------------------------------------------ */

/* On the primary. */
static void crowd_fiber(void *arg)
{
    struct run *run = arg;
    for (uint64_t session = 1; session <= CROWD; session++)
        meta_session_closed(run->cluster.members[run->node].node->meta, session);
    run->done = true;
}

static void play_crowd(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    struct sim_node *primary = run->cluster.members[run->node].sim_node;
    RUN_ON(run->holder_host, hold_fiber);
    if (run->failed)
        return;
    sim_pause(run->holder_host, true);
    sim_reset_conns(primary, run->holder_host);
    sim_run_for(sim, NS_PER_MS); /* the primary hears of it */
    RUN_ON(primary, crowd_fiber);
    run->done = false;
    reactor_spawn(sim_node_reactor(run->rival_host), "rival", rival_fiber, run);
    sim_run_for(sim, RECALL_NS);
    sim_pause(run->holder_host, false);
    sim_run_for(sim, FENCE_NS);
    EXPECT(run->done);
    EXPECT(map_client_view(run->map)->header->fence_count == 0);
}

static bool run_seed(uint64_t seed, bool asked)
{
    static const uint64_t cuts_ms[] = {0, 1100, 1600, 2200, 3000, 5000, 12000};
    static void (*const others[])(struct run *run) = {
        play_poor_network,
        play_second_lease,
        play_crowd,
    };
    (void)asked;
    struct run *run = calloc(1, sizeof *run);
    cluster_start(&run->cluster, seed, NODES, 2);
    run->holder_host = sim_node_new(run->cluster.sim, "10.0.0.100");
    run->rival_host = sim_node_new(run->cluster.sim, "10.0.0.101");
    run->node = (uint32_t)(seed % NODES);
    sim_run_for(run->cluster.sim, CALM_NS);
    const uint64_t scene = seed / NODES % (ARRAY_COUNT(cuts_ms) + ARRAY_COUNT(others));
    if (scene >= ARRAY_COUNT(cuts_ms))
        others[scene - ARRAY_COUNT(cuts_ms)](run);
    else
        play(run, cuts_ms[scene] * NS_PER_MS, seed % 2 == 0);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 30, run_seed);
}

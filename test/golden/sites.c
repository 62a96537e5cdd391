/* SPDX-License-Identifier: MIT */
/* The disks of two joined sites that were killed while their line was cut. Each has changes that
 * the other lacks. Both are started on these disks. They must find each other by the sealed keys in
 * their maps, send what their feeds hold, and pass fsck.
 *
 * One map has a bucket too: a restore (bucket.c) never opens the secrets that are sealed there. */
#include "../sim/pair.h"
#include "../sim/plain_file.h"
#include "client/client_volume.h"
#include "env/level.h"
#include "golden.h"
#include "map/admin.h"
#include "object/object_sim.h"

enum { SITES = 2, FILE_BYTES = 20000, SEED_STEP = 4 };

static const char *const names[SITES] = {"site-a", "site-b"};

/* The simulator encrypts the disks of some clusters. Those could not be compressed. */
struct pair *sites_start(struct run *run, uint64_t seed)
{
    static struct pair pair;
    struct cluster *other = &pair.clusters[1];
    pair = (struct pair){.all = {{.cluster = &run->cluster}, {.cluster = other}},
                         .sites = {&pair.all[0], &pair.all[1]},
                         .site_count = SITES};
    for (pair.seed = seed;; pair.seed += SEED_STEP) {
        run_start(run, pair.seed);
        cluster_start_beside(other, run->cluster.sim, 1, NODES, COPIES, run->previous);
        if (!other->header.encrypted_disks)
            break;
        cluster_free(&run->cluster);
    }
    pair.sim = run->cluster.sim;
    pair_make_host(&pair);
    reactor_play_previous(sim_node_reactor(pair.host), run->previous);
    run->own = &pair;
    return &pair;
}

static may_yield void make_fiber(void *arg)
{
    struct run *run = arg;
    struct pair *pair = run->own;
    const struct client_place from = {CFS_ROOT_INO, text("from")};
    const struct client_place to = {CFS_ROOT_INO, text("to")};
    pair_connect(pair);
    pair_join(pair, 0);
    struct client *a = pair->sites[0]->mounts[0], *b = pair->sites[1]->mounts[0];
    struct object_sim *store = object_sim_new(pair->sim, "cold");
    CHECK(cluster_add_bucket(client_map(a), store, env_now_ns() + WHOLE_NS));
    tree_write(run, a, "changed", text("old"));
    tree_write(run, a, "removed", text("removed"));
    tree_write(run, b, "from", text("moved"));
    pair_settle(pair);
    pair_cut_both(pair, true);
    tree_write(run, b, "changed", text("new"));
    CHECK(client_unlink(b, &pair_root, CFS_ROOT_INO, text("removed")));
    CHECK(client_rename(a, &pair_root, &from, &to, 0));
    for (uint32_t i = 0; i < SITES; i++) {
        CHECK(plain_file_make(pair->sites[i]->mounts[0], i, FILE_BYTES));
        client_flush_all(pair->sites[i]->mounts[0]);
    }
    fiber_sleep(REST_NS);
    EXPECT(tree_has(a, "/changed", text("old")));
    EXPECT(!pair->failed);
    client_leave(a);
    client_leave(b);
    object_sim_free(store);
    run->done = true;
}

bool sites_make(struct run *run)
{
    struct pair *pair = sites_start(run, MAKE_SEED);
    bool made = run_passes(run, pair->host, make_fiber);
    for (uint32_t i = 0; i < SITES; i++)
        made = made && run_save_disks(run, pair->sites[i]->cluster, names[i]);
    return made;
}

static may_yield void check_site(struct run *run, struct client *client)
{
    struct wire_attr attr;
    EXPECT(map_client_view(client_map(client))->header->level == run->level);
    EXPECT(tree_has(client, "/changed", text("new")));
    EXPECT(tree_has(client, "/to", text("moved")));
    EXPECT(client_walk(client, &pair_root, "/from", false, &attr) == -ENOENT);
    EXPECT(client_walk(client, &pair_root, "/removed", false, &attr) == -ENOENT);
    for (uint32_t i = 0; i < SITES; i++)
        CHECK(plain_file_check(client, i, FILE_BYTES));
}

static may_yield void check_fiber(void *arg)
{
    struct run *run = arg;
    struct pair *pair = run->own;
    uint8_t key[MAP_BLOB_KEY_BYTES];
    pair_connect(pair);
    pair_settle(pair);
    if (!pair->failed) {
        for (uint32_t i = 0; i < SITES; i++)
            check_site(run, pair->sites[i]->mounts[0]);
        pair_compare(pair);
        CHECK(map_client_bucket_key(client_map(pair->sites[0]->mounts[0]), 1,
                                    env_now_ns() + WHOLE_NS, key));
        fiber_sleep(REST_NS);
    }
    EXPECT(!pair->failed);
    run->done = true;
}

bool sites_check(struct run *run)
{
    struct pair *pair = sites_start(run, CHECK_SEED);
    for (uint32_t i = 0; i < SITES; i++) {
        if (!run_load_disks(run, pair->sites[i]->cluster, names[i]))
            return false;
    }
    sim_node_jump_wall(pair->host, run->later_ns);
    return run_passes(run, pair->host, check_fiber) && run_fsck(pair->sites[0]->cluster) &&
           run_fsck(pair->sites[1]->cluster);
}

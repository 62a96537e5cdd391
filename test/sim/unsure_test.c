/* SPDX-License-Identifier: MIT */
/* Goal: a voter with a damaged journal makes no majority, also after a further restart. The map
 * goes on when the third voter is back, or when the operator accepts the loss. A damaged learner
 * waits for its vote, and a leader hands over to a sound voter. Method: the last block of a
 * journal becomes unreadable while a voter is dead. Virtual time; arguments: seeds. */
#include <stdlib.h>

#include "cluster.h"
#include "env/reactor_internal.h"
#include "map/handover.h"
#include "map/server_internal.h"
#include "node/node_internal.h"
#include "store/store_internal.h"

enum { LEADER = 0, DAMAGED = 1, DEAD = 2, SPARE = 3 };

struct run {
    struct cluster cluster;
    uint32_t drained;
    const char *failed;
    int error;
    bool done;
};

static bool finds_leader(struct cluster *cluster, uint64_t seconds)
{
    sim_run_for(cluster->sim, seconds * NS_PER_S);
    for (uint32_t i = 0; i < cluster->node_count; i++) {
        const struct cluster_member *member = &cluster->members[i];
        if (sim_node_up(member->sim_node) && member->node->map_server &&
            map_server_is_leader(member->node->map_server))
            return true;
    }
    return false;
}

static void restart_damaged(struct cluster *cluster, uint32_t index)
{
    const struct cluster_member *member = &cluster->members[index];
    const struct store *store = member->node->store;
    const uint64_t tail = segment_block(store, store->journal.segment) + store->journal.block;
    /* An encrypted store begins behind the header with its key. */
    const uint64_t offset = store->disk->part_offset + (tail - 1) * STORE_BLOCK_BYTES;
    cluster_crash(cluster, index);
    sim_disk_break(cluster->sim, member->disk, offset, STORE_BLOCK_BYTES);
    cluster_restart(cluster, index);
}

static may_yield void drain(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    (void)cluster_client(&run->cluster, &map);
    CHECK(cluster_drain(&run->cluster, map, run->drained));
    run->done = true;
}

/* V4 in map/controller_voters.c */
static void promotion_waits(struct run *run, uint64_t seed)
{
    struct cluster *cluster = &run->cluster;
    cluster_start(cluster, seed, 4, 3);
    EXPECT(finds_leader(cluster, 3));
    restart_damaged(cluster, SPARE);
    EXPECT(finds_leader(cluster, 5));
    cluster_crash(cluster, DEAD);
    EXPECT(finds_leader(cluster, 5));
    run->drained = 1;
    RUN_ON(cluster_host(cluster, 1), drain);
    EXPECT(finds_leader(cluster, 10));
    const struct raft *raft = cluster->members[SPARE].node->map_server->raft;
    EXPECT(raft_is_unsure(raft) && raft_config(raft)->learner_count == 1);
    cluster_restart(cluster, DEAD);
    EXPECT(finds_leader(cluster, 10));
    EXPECT(!raft_is_unsure(raft) && raft_config(raft)->learner_count == 0);
}

static may_yield void hand_over(void *arg)
{
    struct run *run = arg;
    map_server_hand_over(run->cluster.members[LEADER].node->map_server);
    run->done = true;
}

/* Three sure voters of five go on. The unsure one would be the leader's first choice. A drained
 * leader needs a sixth node, which takes its place. */
static void heir_is_sure(struct run *run, uint64_t seed, bool is_drained)
{
    struct cluster *cluster = &run->cluster;
    cluster_start(cluster, seed, is_drained ? 6 : 5, 4);
    EXPECT(finds_leader(cluster, 5));
    const struct map_server *leader = cluster->members[LEADER].node->map_server;
    EXPECT(map_server_is_leader(leader) && raft_config(leader->raft)->voter_count == 5);
    cluster_crash(cluster, DEAD);
    restart_damaged(cluster, DAMAGED);
    EXPECT(finds_leader(cluster, 5));
    EXPECT(map_server_is_leader(leader));
    EXPECT(raft_is_unsure(cluster->members[DAMAGED].node->map_server->raft));
    run->drained = LEADER;
    if (is_drained)
        RUN_ON(cluster_host(cluster, 1), drain);
    else
        RUN_ON(cluster->members[LEADER].sim_node, hand_over);
    EXPECT(finds_leader(cluster, is_drained ? 10 : 0) && !map_server_is_leader(leader));
}

static void vote_waits(struct run *run, uint64_t seed)
{
    struct cluster *cluster = &run->cluster;
    const struct cluster_member *member = &cluster->members[DAMAGED];
    cluster_start(cluster, seed, 3, 3);
    EXPECT(finds_leader(cluster, 3));
    cluster_crash(cluster, DEAD);
    restart_damaged(cluster, DAMAGED);
    EXPECT(!finds_leader(cluster, 10));
    EXPECT(member->node->store->health.journal_damaged);

    cluster_power_off(cluster, DAMAGED);
    cluster_restart(cluster, DAMAGED);
    EXPECT(!finds_leader(cluster, 4));
    EXPECT(!member->node->store->health.journal_damaged);

    cluster->accepts_map_loss = seed % 2;
    if (cluster->accepts_map_loss)
        cluster_crash(cluster, DAMAGED);
    cluster_restart(cluster, cluster->accepts_map_loss ? DAMAGED : DEAD);
    EXPECT(finds_leader(cluster, 4));
    EXPECT(!raft_is_unsure(member->node->map_server->raft));
}

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    if (seed % 5 == 4 || seed % 5 == 0) /* 5: each scene gets encrypted disks, too */
        heir_is_sure(run, seed, seed % 5 == 0);
    else if (seed % 5 == 3)
        promotion_waits(run, seed);
    else
        vote_waits(run, seed);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 5, run_seed);
}

/* SPDX-License-Identifier: MIT */
/* Goal: members whose disks roll back cost no safety, and the group goes on when all voters are
 * there (unsure.c). Method: a disk is copied, and later put back. raft_cluster.c judges safety. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#undef assert
#include "raft/raft_cluster.h"

#define SETTLE_NS (6 * NS_PER_S)

static struct {
    struct cluster_disk disk;
    struct cluster_entry entries[CLUSTER_DISK_ENTRIES];
} copies[CLUSTER_NODES_MAX + 1];

static void copy_disk(const struct cluster *cluster, uint32_t id)
{
    copies[id].disk = cluster->nodes[id].disk;
    memcpy(copies[id].entries, copies[id].disk.entries, sizeof copies[id].entries);
}

static void roll_back(struct cluster *cluster, uint32_t id, uint32_t vote)
{
    cluster_crash(cluster, id, false);
    cluster->nodes[id].disk = copies[id].disk;
    cluster->nodes[id].disk.vote = vote;
    memcpy(copies[id].disk.entries, copies[id].entries, sizeof copies[id].entries);
    cluster_restart(cluster, id);
}

static void commit(struct cluster *cluster, uint32_t count)
{
    const uint64_t before = cluster->committed;
    assert_int_not_equal(cluster_leader(cluster), 0);
    for (uint32_t i = 0; i < count; i++)
        assert_int_equal(cluster_propose(cluster, cluster_leader(cluster), i), 0);
    cluster_run(cluster, 100 * NS_PER_MS);
    assert_int_equal(cluster->committed, before + count);
}

/* Node 1 leads, and all disks have been copied. */
static struct cluster *begin(uint64_t seed, uint32_t voters)
{
    struct cluster *cluster = cluster_new(seed, voters, voters);
    cluster_run(cluster, NS_PER_S);
    assert_int_equal(cluster_leader(cluster), 1);
    for (uint32_t id = 1; id <= voters; id++)
        copy_disk(cluster, id);
    return cluster;
}

static void end_whole(struct cluster *cluster)
{
    cluster_heal(cluster);
    cluster_run(cluster, SETTLE_NS);
    commit(cluster, 1);
    for (uint32_t id = 1; id <= cluster->node_count; id++) {
        assert_int_equal(cluster->nodes[id].applied, cluster->committed);
        assert_int_not_equal(cluster->nodes[id].disk.vote, RAFT_VOTE_UNSURE);
    }
    cluster_free(cluster);
}

static void test_forgotten_entry(void **state)
{
    struct cluster *cluster = begin(1, 3);
    cluster->nodes[3].side = 1;
    commit(cluster, 3);
    roll_back(cluster, 2, RAFT_VOTE_UNSURE);
    cluster->nodes[2].side = 1;
    cluster_run(cluster, SETTLE_NS);
    assert_int_equal(cluster_leader(cluster), 0);
    end_whole(cluster);
}

/* A voter elects a new leader and forgets it. Node 1 still believes that it leads. */
static void test_forgotten_vote(void **state)
{
    struct cluster *cluster = begin(1, 3);
    cluster->nodes[1].side = 1;
    cluster->nodes[2].gone_ns[1] = cluster->nodes[3].gone_ns[1] = cluster->now_ns + 1;
    cluster_run(cluster, 200 * NS_PER_MS);
    commit(cluster, 1);
    const uint32_t voter = cluster_leader(cluster) == 2 ? 3 : 2;
    roll_back(cluster, voter, RAFT_VOTE_UNSURE);
    cluster->nodes[voter].side = 1;
    assert_int_equal(cluster_propose(cluster, 1, 7), 0);
    assert_int_equal(cluster_read(cluster, 1, true), 0);
    cluster_run(cluster, SETTLE_NS);
    assert_int_equal(cluster->reads_confirmed, 0);
    assert_int_equal(cluster_leader(cluster), 0);
    end_whole(cluster);
}

/* From the log or by a snapshot, and also if the operator has taken the mark away. */
static void test_sent_again(void **state)
{
    for (uint32_t i = 0; i < 4; i++) {
        struct cluster *cluster = begin(1, 3);
        commit(cluster, i % 2 ? 3 : 110);
        roll_back(cluster, 2, i / 2 ? 2 : RAFT_VOTE_UNSURE);
        cluster_run(cluster, NS_PER_S);
        assert_int_equal(cluster->nodes[2].applied, cluster->committed);
        assert_int_equal(cluster->elections, 1);
        end_whole(cluster);
    }
}

/* Three sure voters of five go on. The mark outlasts a new term while the fifth is away. */
static void test_one_away(void **state)
{
    struct cluster *cluster = begin(1, 5);
    cluster->nodes[1].side = 1;
    roll_back(cluster, 2, RAFT_VOTE_UNSURE);
    cluster_run(cluster, SETTLE_NS);
    commit(cluster, 1);
    assert_true(cluster->nodes[2].disk.term > copies[2].disk.term);
    assert_int_equal(cluster->nodes[2].disk.vote, RAFT_VOTE_UNSURE);
    end_whole(cluster);
}

/* Any number of voters is unsure. Only the last one is certain to hold the newest entries. */
static void test_many_unsure(void **state)
{
    for (uint32_t voters = 1; voters <= 5; voters++) {
        for (uint32_t unsure = 1; unsure <= voters; unsure++) {
            struct cluster *cluster = begin(unsure, voters);
            commit(cluster, 3);
            copy_disk(cluster, voters);
            for (uint32_t id = 1; id <= unsure; id++)
                roll_back(cluster, id, RAFT_VOTE_UNSURE);
            end_whole(cluster);
        }
    }
}

/* A minority at most is unsure at a time. */
static void random_fault(struct cluster *cluster)
{
    const uint32_t id = 1 + (uint32_t)random_below(&cluster->random, cluster->node_count);
    const uint64_t pick = random_below(&cluster->random, 16);
    uint32_t others = 0;
    for (uint32_t i = 1; i <= cluster->node_count; i++)
        others += i != id && cluster->nodes[i].disk.vote == RAFT_VOTE_UNSURE;
    if (pick < 3 && others < cluster->node_count / 2) {
        roll_back(cluster, id, RAFT_VOTE_UNSURE);
    } else if (pick == 3) {
        copy_disk(cluster, id);
    } else if (pick == 4) {
        cluster_crash(cluster, id, true);
        cluster_restart(cluster, id);
    } else if (pick == 5 || pick == 6) {
        cluster_partition(cluster);
    } else if (pick == 7) {
        cluster_heal(cluster);
    }
}

static void test_random(void **state)
{
    for (uint64_t seed = 1; seed <= 60; seed++) {
        struct cluster *cluster = begin(seed, seed % 2 ? 3 : 5);
        cluster->drop_percent = cluster->double_percent = cluster->slow_percent = 5;
        for (uint32_t i = 0; i < 300; i++) {
            cluster_run(cluster, random_below(&cluster->random, 250 * NS_PER_MS));
            for (uint32_t id = 1; id <= cluster->node_count; id++) {
                (void)cluster_propose(cluster, id, i); /* refusals are fine */
                (void)cluster_read(cluster, id, i % 2);
            }
            random_fault(cluster);
        }
        cluster->drop_percent = cluster->double_percent = cluster->slow_percent = 0;
        end_whole(cluster);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_forgotten_entry), cmocka_unit_test(test_forgotten_vote),
        cmocka_unit_test(test_sent_again),      cmocka_unit_test(test_one_away),
        cmocka_unit_test(test_many_unsure),     cmocka_unit_test(test_random),
    };
    if (argc > 1)
        cmocka_set_test_filter(argv[1]);
    return cmocka_run_group_tests(tests, NULL, NULL);
}

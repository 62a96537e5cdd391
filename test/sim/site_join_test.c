/* SPDX-License-Identifier: MIT */
/* Goal: a site joins though the node that it asks is in trouble. Method: that node is cut off from
 * the others of its cluster, first both ways, and then one way. Virtual time; arguments: seeds. */
#include "node/node_internal.h"
#include "pair.h"

#define ADMIN_NS (60 * NS_PER_S)

static void cut_from_last(struct pair *pair, bool to_it, bool from_it)
{
    const struct cluster_member *members = pair->sites[0]->cluster->members;
    for (uint32_t i = 0; i < PAIR_NODES - 1; i++) {
        sim_partition_one_way(members[i].sim_node, members[PAIR_NODES - 1].sim_node, to_it);
        sim_partition_one_way(members[PAIR_NODES - 1].sim_node, members[i].sim_node, from_it);
    }
}

static may_yield void trouble_fiber(void *arg)
{
    struct pair *pair = arg;
    const struct node *node = pair->sites[0]->cluster->members[PAIR_NODES - 1].node;
    fiber_sleep(700 * NS_PER_MS);
    cut_from_last(pair, false, false);
    while (map_client_view(node->map)->site->settings.invited_ns == 0)
        fiber_sleep(10 * NS_PER_US);
    cut_from_last(pair, true, false);
    fiber_sleep(4 * NS_PER_S);
    cut_from_last(pair, false, false);
}

/* The node that is asked has not heard of the invitation yet. Then it asks the map's leader for a
 * key, gets no answer, and asks again. */
static may_yield void join_at_a_node_in_trouble(struct pair *pair)
{
    const struct cluster *cluster = pair->sites[0]->cluster;
    struct map_client *map = client_map(pair->sites[0]->mounts[0]);
    struct site_invitation invitation;
    struct net_addr addr;
    map_node_addr(&cluster->map_nodes[PAIR_NODES - 1], &addr);
    cut_from_last(pair, true, true);
    if (!PAIR_CHECK(pair, site_invite(map, env_now_ns() + ADMIN_NS, &invitation)))
        return;
    fiber_spawn("trouble", trouble_fiber, pair);
    PAIR_CHECK(
        pair, site_join(pair->sites[1]->mounts[0], &invitation, &addr, 1, env_now_ns() + ADMIN_NS));
    do
        pair_hold(pair, 4 * NS_PER_S);
    while (!cluster_is_whole(cluster, map));
}

static may_yield void run_fiber(void *arg)
{
    struct pair *pair = arg;
    pair_connect(pair);
    while (!cluster_is_whole(pair->sites[0]->cluster, client_map(pair->sites[0]->mounts[0])))
        pair_hold(pair, NS_PER_S);
    join_at_a_node_in_trouble(pair);
    pair_settle(pair);
    pair->done = true;
}

int main(int argc, char **argv)
{
    static struct pair pair;
    return pair_test_main(argc, argv, 1, &pair, run_fiber);
}

/* SPDX-License-Identifier: MIT */
/* Goal: a site joins though the node that it asks is in trouble. Method: that node is cut off from
 * the others of its cluster, first both ways, and then one way.
 * Its invitation is good again only until the site has called, or its key was taken back.
 * Virtual time; arguments: seeds. */
#include "map/admin.h"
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

static const struct map_site_settings *inviter_settings(const struct pair *pair)
{
    return &map_client_view(client_map(pair->sites[0]->mounts[0]))->site->settings;
}

/* A stranger who knows the secret asks in the name of the second site. */
static may_yield int ask_to_join(struct pair *pair, const struct site_invitation *invitation)
{
    const struct wire_site_join_req req = {
        .cluster = map_client_view(client_map(pair->sites[1]->mounts[0]))->header->cluster,
        .secret = {invitation->secret[0], invitation->secret[1]},
        .after = invitation->after};
    struct rpc_call call = {.type = RPC_SITE_JOIN, .body = &req};
    struct rpc_identity identity = {.secret = invitation->asker};
    char stranger[KEY_TEXT_MAX];
    struct net_addr addr;
    key_stranger(&invitation->cluster, invitation->print, stranger);
    PAIR_CHECK(pair, net_key_get(stranger, &identity.dial.key));
    map_node_addr(&pair->sites[0]->cluster->map_nodes[0], &addr);
    struct rpc *rpc = rpc_new(&identity);
    do {
        pair_hold(pair, NS_PER_S); /* all have the newest map */
        call.deadline_ns = env_now_ns() + ADMIN_NS;
        (void)rpc_call(rpc, &addr, &call);
        rpc_call_fini(&call);
    } while (call.status == -ERR_BUSY || call.status == -ERR_CONN_LOST); /* to his older one */
    pair_hold(pair, NS_PER_S);
    return call.status;
}

/* Who has lost the answer may ask again, and nobody else. Who has lost the key by an administrator
 * may not. */
static may_yield void revoked_stays_out(struct pair *pair)
{
    struct client *client = pair->sites[0]->mounts[0];
    struct map_client *map = client_map(client);
    struct site_invitation invitation;
    if (!PAIR_CHECK(pair, site_invite(map, env_now_ns() + ADMIN_NS, &invitation)))
        return;
    struct site_invitation stolen = invitation;
    invitation.asker = 1;
    stolen.asker = 2;
    for (uint32_t i = 0; i < 3; i++)
        PAIR_CHECK(pair, ask_to_join(pair, &invitation));
    PAIR_EXPECT(pair, ask_to_join(pair, &stolen) == -EALREADY);
    PAIR_CHECK(pair,
               map_client_revoke_key(map, inviter_settings(pair)->key, env_now_ns() + ADMIN_NS));
    PAIR_EXPECT(pair, ask_to_join(pair, &invitation) == -EACCES);
    PAIR_CHECK(pair, site_set_state(client, MAP_SITE_NONE, env_now_ns() + ADMIN_NS));
}

/* It has a key, and has never called. */
static may_yield void forgotten_stays_out(struct pair *pair)
{
    struct client *client = pair->sites[0]->mounts[0];
    struct site_invitation invitation;
    if (!PAIR_CHECK(pair, site_invite(client_map(client), env_now_ns() + ADMIN_NS, &invitation)))
        return;
    PAIR_CHECK(pair, ask_to_join(pair, &invitation));
    PAIR_CHECK(pair, site_set_state(client, MAP_SITE_NONE, env_now_ns() + ADMIN_NS));
    PAIR_EXPECT(pair, ask_to_join(pair, &invitation) == -EACCES);
}

static may_yield void used_is_over(struct pair *pair, const struct site_invitation *invitation)
{
    const uint64_t key = inviter_settings(pair)->key;
    PAIR_EXPECT(pair, ask_to_join(pair, invitation) == -EACCES);
    PAIR_EXPECT(pair, inviter_settings(pair)->key == key);
}

/* The node that is asked has not heard of the invitation yet. Then it asks the map's leader for a
 * key, gets no answer, and asks again. */
static may_yield void join_at_a_node_in_trouble(struct pair *pair,
                                                struct site_invitation *invitation)
{
    const struct cluster *cluster = pair->sites[0]->cluster;
    struct map_client *map = client_map(pair->sites[0]->mounts[0]);
    struct net_addr addr;
    map_node_addr(&cluster->map_nodes[PAIR_NODES - 1], &addr);
    cut_from_last(pair, true, true);
    if (!PAIR_CHECK(pair, site_invite(map, env_now_ns() + ADMIN_NS, invitation)))
        return;
    invitation->asker = 3;
    fiber_spawn("trouble", trouble_fiber, pair);
    PAIR_CHECK(pair,
               site_join(pair->sites[1]->mounts[0], invitation, &addr, 1, env_now_ns() + ADMIN_NS));
    do
        pair_hold(pair, 4 * NS_PER_S);
    while (!cluster_is_whole(cluster, map));
}

static may_yield void run_fiber(void *arg)
{
    struct pair *pair = arg;
    struct site_invitation invitation = {0};
    pair_connect(pair);
    while (!cluster_is_whole(pair->sites[0]->cluster, client_map(pair->sites[0]->mounts[0])))
        pair_hold(pair, NS_PER_S);
    revoked_stays_out(pair);
    forgotten_stays_out(pair);
    join_at_a_node_in_trouble(pair, &invitation);
    pair_settle(pair);
    used_is_over(pair, &invitation);
    pair->done = true;
}

int main(int argc, char **argv)
{
    static struct pair pair;
    return pair_test_main(argc, argv, 1, &pair, run_fiber);
}

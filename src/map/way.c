/* SPDX-License-Identifier: MIT */
/* Finds relays for clients that cannot reach a server directly (net/way.c), the addresses of nodes
 * for the servers that pass messages on, and all addresses of a node (net/reach.c). */
#include "map/client_internal.h"
#include "map/rights.h"
#include "net/revoked.h"

static const struct map_node *node_at(const struct map_client *client, const struct net_addr *addr)
{
    const struct map_view *view = client->view;
    return view ? map_node_at(view->nodes, view->header->node_count, addr) : NULL;
}

/* Any live server on another host: clients begin with different ones. Each turn goes on to the
 * next host, since a cut takes all nodes of a host. */
static bool find_relay(void *context, const struct net_addr *to, uint32_t turn,
                       struct net_addr *ret_via, uint32_t *ret_node)
{
    const struct map_client *client = context;
    const struct map_view *view = client->view;
    const struct map_node *target = node_at(client, to);
    if (!target || target->state != MAP_NODE_UP)
        return false;
    uint32_t count = 0;
    uint32_t others[MAP_NODES_MAX];
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        if (view->nodes[i].state == MAP_NODE_UP && view->nodes[i].host != target->host)
            others[count++] = i;
    }
    if (count == 0)
        return false;
    uint32_t at = (uint32_t)(rpc_identity(client->rpc)->session % count);
    for (uint32_t left = turn % count; left > 0; left--) {
        const uint32_t host = view->nodes[others[at]].host;
        for (uint32_t i = 0; i <= count && view->nodes[others[at]].host == host; i++)
            at = (at + 1) % count;
    }
    map_node_addr(&view->nodes[others[at]], ret_via);
    *ret_node = target->id;
    return true;
}

static bool find_addr(void *context, uint32_t node, struct net_addr *ret_addr)
{
    const struct map_client *client = context;
    const struct map_node *found = client->view ? map_view_node(client->view, node) : NULL;
    if (!found || found->state != MAP_NODE_UP)
        return false;
    map_node_addr(found, ret_addr);
    return true;
}

static bool find_addrs(void *context, const struct net_addr *addr, struct net_addrs *ret_addrs)
{
    const struct map_client *client = context;
    const struct map_node *found = node_at(client, addr);
    if (!found && client->member) /* members have to find each other before there is a map */
        found = client->member_node_at(client->member, addr);
    if (found)
        map_node_addrs(found, ret_addrs);
    return found != NULL;
}

static bool find_addrs_in(void *context, const struct net_addr *addr, struct net_addrs *ret_addrs)
{
    const struct map_view *view = context;
    const struct map_node *found = map_node_at(view->nodes, view->header->node_count, addr);
    if (found)
        map_node_addrs(found, ret_addrs);
    return found != NULL;
}

void map_view_guide(struct map_view *view, struct rpc *rpc)
{
    rpc_set_guide(rpc, &(struct rpc_guide){.addrs = find_addrs_in, .context = view});
    rpc_review_addrs(rpc);
}

void map_client_guide(struct map_client *client)
{
    const struct rpc_guide guide = {
        .relay = find_relay, .addr = find_addr, .addrs = find_addrs, .context = client};
    rpc_set_guide(client->rpc, &guide);
}

void map_view_tell_revoked(const struct map_view *view, struct rpc *rpc)
{
    for (uint32_t i = 0; i < view->header->key_count; i++) {
        if (view->keys[i].revoked && view->keys[i].role != KEY_MOUNT)
            rpc_hear_revoked(rpc, view->keys[i].number);
    }
}

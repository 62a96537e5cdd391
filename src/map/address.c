/* SPDX-License-Identifier: MIT */
#include "map/address.h"

#include "map/map.h"

void map_node_addr(const struct map_node *node, struct net_addr *ret_addr)
{
    *ret_addr = (struct net_addr){.port = node->port};
    memcpy(ret_addr->ip, node->ip, sizeof ret_addr->ip);
}

void map_node_addrs(const struct map_node *node, struct net_addrs *ret_addrs)
{
    static const uint8_t none[sizeof node->other_ip];
    *ret_addrs = (struct net_addrs){.count = 1};
    map_node_addr(node, &ret_addrs->at[0]);
    if (memcmp(node->other_ip, none, sizeof none) == 0)
        return;
    ret_addrs->at[ret_addrs->count].port = node->port;
    memcpy(ret_addrs->at[ret_addrs->count++].ip, node->other_ip, sizeof node->other_ip);
}

void map_node_set_addrs(struct map_node *node, const struct net_addrs *addrs)
{
    assert(addrs->count > 0);
    node->port = addrs->at[0].port;
    memcpy(node->ip, addrs->at[0].ip, sizeof node->ip);
    if (addrs->count > 1)
        memcpy(node->other_ip, addrs->at[1].ip, sizeof node->other_ip);
}

const struct map_node *map_node_at(const struct map_node *nodes, uint32_t count,
                                   const struct net_addr *addr)
{
    struct net_addrs here;
    for (uint32_t i = 0; i < count; i++) {
        map_node_addrs(&nodes[i], &here);
        for (uint32_t j = 0; j < here.count; j++) {
            if (memcmp(&here.at[j], addr, sizeof *addr) == 0)
                return &nodes[i];
        }
    }
    return NULL;
}

bool map_node_is_replaced(const struct map_node *node)
{
    return node->port == 0 && node->intent == MAP_NODE_REMOVE;
}

/* Each device that joins has an invitation of its own. */
bool map_node_same_device(const struct map_node *one, const struct map_node *other)
{
    return one->host == other->host && one->invitation == other->invitation;
}

const struct map_node *map_node_first(const struct map_node *nodes, uint32_t count, uint32_t host)
{
    const struct map_node *first = NULL;
    for (uint32_t i = 0; i < count; i++) {
        if (nodes[i].host == host && !map_node_is_replaced(&nodes[i]) &&
            (!first || nodes[i].target < first->target))
            first = &nodes[i];
    }
    return first;
}

uint32_t map_view_slices(const struct map_view *view, const struct map_node *first)
{
    const struct map_node *end = view->nodes + view->header->node_count, *next = first;
    while (next < end && map_node_same_device(next, first))
        next++;
    return (uint32_t)(next - first);
}

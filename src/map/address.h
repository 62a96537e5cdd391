/* SPDX-License-Identifier: MIT */
#ifndef CFS_MAP_ADDRESS_H
#define CFS_MAP_ADDRESS_H

/* Where the nodes of a map are. */

#include "env/net_addr.h"
#include "format/map_format.h"

struct map_client;
struct map_view;
struct rpc;

/* The first address: the node's name in net/. */
void map_node_addr(const struct map_node *node, struct net_addr *ret_addr);
void map_node_addrs(const struct map_node *node, struct net_addrs *ret_addrs);
void map_node_set_addrs(struct map_node *node, const struct net_addrs *addrs);
/* Tell an rpc that follows no map of the nodes' addresses in this one, which must outlive it. */
void map_view_guide(struct map_view *view, struct rpc *rpc);
/* Of count nodes, the one with this address, be it the first or the other; or NULL. */
const struct map_node *map_node_at(const struct map_node *nodes, uint32_t count,
                                   const struct net_addr *addr);
/* Has another device taken its place? Then it has no address, and leaves the map soon. */
bool map_node_is_replaced(const struct map_node *node);
/* Are these two targets parts of one device? */
bool map_node_same_device(const struct map_node *one, const struct map_node *other);
/* Of count nodes, the first target of a host, whose address people know it by; or NULL. */
const struct map_node *map_node_first(const struct map_node *nodes, uint32_t count, uint32_t host);

/* Ask at these addresses from now on, not at those that the client began with. */
void map_client_set_seeds(struct map_client *client, const struct net_addr *seeds, uint32_t count);
/* The last count seeds are spares: a new client asks them after the others, and in their order.
 * Call it before the first yield after map_client_start. At least one seed is no spare. */
void map_client_set_spares(struct map_client *client, uint32_t count);
enum { MAP_SLICES_MAX = 16 }; /* of a device that joins */
/* How many targets share the device whose first target this is. They follow it in the view. */
struct map_view;
uint32_t map_view_slices(const struct map_view *view, const struct map_node *first);

#endif

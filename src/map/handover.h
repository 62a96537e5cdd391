/* SPDX-License-Identifier: MIT */
#ifndef CFS_MAP_HANDOVER_H
#define CFS_MAP_HANDOVER_H

/* A node that is about to end lets others take over, in these two steps. */

#include "map/map.h"

/* If we lead, let another voter lead. Returns when all nodes have had time to report to it. */
may_yield void map_server_hand_over(struct map_server *server);
/* Give the lease up for good, and tell the leader. Returns when the map has given this node's
 * groups to others, or after a second. The process must end then. */
may_yield void map_lease_give_up(struct map_lease *lease);

#endif

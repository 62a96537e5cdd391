/* SPDX-License-Identifier: MIT */
#ifndef CFS_MAP_TOUCH_H
#define CFS_MAP_TOUCH_H

/* Whether a server may have been cut off, even for less than its lease (map_lease.c). */

#include "map/map.h"

/* Since when the leader has acknowledged this node's heartbeats without a gap. 0: it always has.
 * UINT64_MAX: there is a gap now. */
uint64_t map_client_in_touch_ns(const struct map_client *client);

#endif

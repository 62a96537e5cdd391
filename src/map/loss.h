/* SPDX-License-Identifier: MIT */
#ifndef CFS_MAP_LOSS_H
#define CFS_MAP_LOSS_H

/* What the map says of groups whose only copy has been given up (M13 in machine.c). */

#include "map/map.h"

/* Volumes with smaller ids were there at the last such loss. 0: there was none. */
uint32_t map_view_lost_below(const struct map_view *view);
/* Has the volume one copy, and was it there at such a loss? */
bool map_view_is_damaged(const struct map_view *view, const struct map_volume *volume);

#endif

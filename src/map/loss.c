/* SPDX-License-Identifier: MIT */
#include "map/loss.h"

uint32_t map_view_lost_below(const struct map_view *view)
{
    const struct map_class *class = &view->header->classes[1];
    uint32_t below = 0;
    for (uint32_t i = 0; i < class->count; i++)
        below = MAX(below, (uint32_t)view->groups[class->first + i].lost_below);
    return below;
}

bool map_view_is_damaged(const struct map_view *view, const struct map_volume *volume)
{
    return volume->root != 0 && map_view_volume_copies(view, volume->id) == 1 &&
           volume->id < map_view_lost_below(view);
}

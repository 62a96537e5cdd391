/* SPDX-License-Identifier: MIT */
#ifndef CFS_MAP_SITE_H
#define CFS_MAP_SITE_H

/* The other site in the map, and what volumes want of it (theory in site.c). */

#include "map/map.h"

/* Are changes noted for another site? */
static inline bool map_view_has_site(const struct map_view *view)
{
    return view->site->settings.state != MAP_SITE_NONE;
}
/* Where the changes of the volume go, or would if there were another site. Never MAP_SEND_INHERIT.
 * A volume that this map does not have is not sent. */
enum map_send map_view_volume_send(const struct map_view *view, uint32_t volume);
/* Are the changes of the volume noted? */
static inline bool map_view_sends(const struct map_view *view, uint32_t volume)
{
    return map_view_has_site(view) && map_view_volume_send(view, volume) != MAP_SEND_OFF;
}
/* The same of an inode in that volume. The directory of a volume that is not sent is there on both
 * sites, if the volume around it is sent. */
bool map_view_sends_inode(const struct map_view *view, uint64_t ino, uint32_t volume);
/* May only the other site change the volume? */
bool map_view_receives(const struct map_view *view, uint32_t volume);
/* May mounts change the volume before servers hear of it (meta/delegation.c)? Not if it has limits
 * or a date, or if only the other site may change it. */
bool map_view_delegates(const struct map_view *view, uint32_t volume);
bool map_view_refuses_locks(const struct map_view *view, uint32_t volume);
/* Has a volume that is sent files which are not in the feeds yet? */
bool map_view_is_unseeded(const struct map_view *view);
/* May changes travel at this time? */
bool map_site_is_open(const struct map_site_settings *settings, uint64_t wall_ns);
/* Has nobody ended the invitation by which the other site has joined? (X5) */
bool map_site_may_join_again(const struct map_site_settings *settings);

bool map_site_valid(const struct map_site_settings *settings);
bool map_send_valid(const struct map_volume *volume);
/* Decrypt our key at the other site. False: there is none, or this authority has not sealed it. */
must_check bool map_site_open(const struct map_site *site, const char *authority,
                              char ret_key[KEY_TEXT_MAX]);

#endif

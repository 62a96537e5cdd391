/* SPDX-License-Identifier: MIT */
/* The other site in the map.
 *
 * All servers have to know whether a change is to be noted for the other site, and any of them may
 * have to speak to it. So the settings are a row of the map. Our key at the other site is sealed as
 * the secrets of a bucket are (server_bucket.c).
 *
 * Invariants.
 * X1. When a volume begins to be sent, the same change of the map calls it unseeded. It stays so
 *     until all that it had then is in the feeds (site/seed.c).
 * X2. A volume is sent only if the volume around it is. So each name that travels has a directory
 *     on both sites. Volume 0 is always sent. A clone never is: its inodes are made when somebody
 *     looks at them.
 * X3. The numbers of a site only grow. So no two sites ever make the same inode number.
 * X4. When the other site is replaced or forgotten, what this one has received becomes its own to
 *     send. Else a new, empty site would be the only one that may change it.
 * X5. An invitation outlasts the pairing, since the answer with the key may be lost. It ends before
 *     the first turn of the other site, and before an administrator takes that site's key back.
 *     Meanwhile it is good only for the session that has used it first. */
#include "map/site.h"

#include "base/errors.h"
#include "map/map_internal.h"
#include "map/rights.h"

enum map_send map_view_volume_send(const struct map_view *view, uint32_t id)
{
    enum map_send send = MAP_SEND_INHERIT;
    for (const struct map_volume *volume; (volume = map_view_volume(view, id));
         id = volume->parent) {
        if (volume->send == MAP_SEND_OFF || volume->origin_snapshot != 0) /* X2 */
            return MAP_SEND_OFF;
        if (send == MAP_SEND_INHERIT)
            send = (enum map_send)volume->send;
        if (id == 0)
            return send == MAP_SEND_INHERIT ? MAP_SEND_BOTH : send;
    }
    return MAP_SEND_OFF;
}

bool map_view_sends_inode(const struct map_view *view, uint64_t ino, uint32_t volume)
{
    const struct map_volume *row = map_view_volume(view, volume);
    return map_view_sends(view, row && row->root == ino ? row->parent : volume);
}

bool map_view_receives(const struct map_view *view, uint32_t volume)
{
    return view->site->settings.state == MAP_SITE_PAIRED &&
           map_view_volume_send(view, volume) == MAP_SEND_IN;
}

bool map_view_delegates(const struct map_view *view, uint32_t volume)
{
    const struct map_volume *row = map_view_volume(view, volume);
    return (!row || row->limits == 0) && !map_view_retains(view, volume) &&
           !map_view_receives(view, volume);
}

bool map_view_refuses_locks(const struct map_view *view, uint32_t id)
{
    if (view->site->settings.state != MAP_SITE_PAIRED || !map_view_sends(view, id))
        return false;
    const struct map_volume *volume = map_view_volume(view, id);
    while (volume->locks == MAP_LOCKS_INHERIT && volume->id != 0)
        volume = map_view_volume(view, volume->parent);
    return volume->locks == MAP_LOCKS_REFUSED;
}

bool map_view_is_unseeded(const struct map_view *view)
{
    for (uint32_t i = 0; i < view->header->volume_count; i++) {
        const struct map_volume *volume = &view->volumes[i];
        if (volume->unseeded && volume->root != 0 && map_view_sends(view, volume->id))
            return true;
    }
    return false;
}

bool map_site_is_open(const struct map_site_settings *settings, uint64_t wall_ns)
{
    const uint32_t minute = (uint32_t)(wall_ns / (60 * NS_PER_S) % MAP_SITE_DAY_MINUTES);
    const uint32_t from = settings->from_minute, to = settings->to_minute;
    return from < to ? minute >= from && minute < to : minute >= from || minute < to;
}

bool map_site_may_join_again(const struct map_site_settings *settings)
{
    return settings->state == MAP_SITE_PAIRED && settings->invited_ns != 0;
}

bool map_site_valid(const struct map_site_settings *settings)
{
    return settings->state <= MAP_SITE_ALONE && settings->number <= settings->last_number &&
           settings->last_number <= MAP_SITE_NUMBER_MAX && settings->paused <= 1 &&
           settings->from_minute < MAP_SITE_DAY_MINUTES &&
           settings->to_minute < MAP_SITE_DAY_MINUTES &&
           settings->addr_count <= MAP_SITE_ADDRS_MAX && map_id_ranges_valid(settings->ids) &&
           memchr(settings->hook, 0, sizeof settings->hook);
}

bool map_send_valid(const struct map_volume *volume)
{
    return volume->send <= (volume->id == 0 ? MAP_SEND_IN : MAP_SEND_OFF) && /* X2 */
           volume->locks <= MAP_LOCKS_REFUSED;
}

/* ---- the machine ----------------------------------------------------------------------------- */

void machine_site_changed(const struct map_view *view, struct map_draft *draft, bool anew)
{
    const uint64_t version = view->header->version + 1;
    for (uint32_t i = 0; i < view->header->volume_count; i++) {
        struct map_volume *volume = &draft->volumes[i];
        if (!map_view_sends(draft->view, volume->id) || (!anew && map_view_sends(view, volume->id)))
            continue;
        volume->unseeded = (uint16_t)(version % UINT16_MAX + 1); /* X1 */
        draft->site->since = version;
    }
}

int machine_site_set(const struct map_view *view, const struct map_site *site,
                     struct map_draft *ret_draft)
{
    const struct map_site_settings *known = &view->site->settings, *wanted = &site->settings;
    if (wanted->version != known->version)
        return -ERR_CAS_FAILED;
    if (!map_site_valid(wanted) || wanted->number < known->number ||
        wanted->last_number < known->last_number) /* X3 */
        return -EINVAL;
    map_draft_copy(ret_draft, view);
    if (site->nonce != 0)
        *ret_draft->site = *site;
    ret_draft->site->since = view->site->since;
    ret_draft->site->settings = *wanted;
    ret_draft->site->settings.version = view->header->version + 1;
    const bool anew = memcmp(&known->peer, &wanted->peer, sizeof known->peer) != 0;
    machine_site_changed(view, ret_draft, anew);
    for (uint32_t i = 0; anew && wanted->key == 0 && i < view->header->volume_count; i++)
        ret_draft->volumes[i].unseeded = 0; /* who joins is empty, and takes the other's root */
    for (uint32_t i = 0; anew && known->state != MAP_SITE_NONE && i < view->header->volume_count;
         i++) {
        if (ret_draft->volumes[i].send == MAP_SEND_IN) /* X4 */
            ret_draft->volumes[i].send = MAP_SEND_OUT;
    }
    return 0;
}

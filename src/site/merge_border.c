/* SPDX-License-Identifier: MIT */
/* Where volumes begin. Both sites need the same borders, since no name crosses one.
 *
 * A directory changes its volume only while it is empty (meta/op_volume.c). If we have put
 * something there meanwhile, the volume wins: our entries leave a directory that becomes one, and a
 * volume that the other site has ended stays.
 *
 * The direction and the locks of a volume travel with its border. All other settings are each
 * site's own.
 *
 * The map knows no terms. So the applier confirms its term before it sets anything, and asks for
 * SITE_ADMIN_NS at most from then on. A former applier would put old settings back. */
#include "base/plant.h"
#include "client/client_volume.h"
#include "map/admin.h"
#include "site/admin.h"
#include "site/merge.h"

/* 0: we are still the applier, and may change the map until that time. Any failure ends our term.
 */
static may_yield int confirm(struct site *site, uint64_t *ret_deadline_ns)
{
    *ret_deadline_ns = env_now_ns() + SITE_ADMIN_NS;
    return PLANT(SITE_DEPOSED_SETS) || site_claim(site, site->term) == 0 ? 0 : -ERR_NOT_APPLIER;
}

static may_yield int set_volume(struct merge *merge)
{
    const struct wire_feed_inode *theirs = &merge->theirs->head;
    struct map_client *map = client_map(merge->site->client);
    uint64_t deadline_ns = 0;
    uint32_t id;
    int result = site_volume_at(merge->site, theirs->ino, &id);
    if (result == 0)
        result = confirm(merge->site, &deadline_ns);
    if (result == 0)
        result = site_set_send_here(merge->site->client, id,
                                    (enum map_send)offer_mirror_send(theirs->send), deadline_ns);
    return result < 0
               ? result
               : map_client_set_volume(map, id, MAP_VOLUME_LOCKS, theirs->locks, deadline_ns);
}

/* The settings come first: no program is to find the volume without them. */
static may_yield int begin_volume(struct merge *merge)
{
    struct client *client = merge->site->client;
    struct map_volume volume = {.root = merge->ours.head.ino};
    uint64_t deadline_ns;
    int result = site_volume_at(merge->site, merge->ours.head.root, &volume.parent);
    if (result == 0)
        result = confirm(merge->site, &deadline_ns);
    if (result == 0)
        result = client_add_volume(client, &site_root, &volume, deadline_ns);
    if (result == 0 || result == -EEXIST) /* a clone of ours begins there meanwhile */
        result = set_volume(merge);
    return result < 0 ? result : client_set_volume(client, &site_root, volume.root, true);
}

/* No later merge would remove the volume, so a former applier does, too. But the next one may have
 * made the directory a volume again, with the same id. So a recent look has to say that it is none.
 */
static may_yield int remove_volume(struct site *site, uint64_t ino, uint32_t id)
{
    for (;;) {
        const uint64_t deadline_ns = env_now_ns() + 2 * SITE_ADMIN_NS;
        struct offer ours = {0};
        const int result = site_look(site, ino, 0, &ours);
        const bool begins = ours.head.begins;
        offer_fini(&ours);
        if (result < 0 || begins)
            return result < 0 ? result : -ERR_CHANGED;
        if (env_now_ns() + SITE_ADMIN_NS < deadline_ns)
            return map_client_remove_volume(client_map(site->client), id, deadline_ns);
    }
}

static may_yield int end_volume(struct merge *merge)
{
    const uint64_t ino = merge->ours.head.ino;
    uint32_t id;
    int result = site_volume_at(merge->site, ino, &id);
    if (result == 0)
        result = client_set_volume(merge->site->client, &site_root, ino, false);
    return result < 0 ? result : remove_volume(merge->site, ino, id);
}

static may_yield int empty_dir(struct merge *merge, bool begins)
{
    const struct wire_feed_inode *ours = &merge->ours.head;
    struct own_entry own = {0};
    if (!begins && ours->send == MAP_SEND_OFF)
        return -EBUSY;
    int result = merge->batch->hard ? merge_find_own(merge, ours->ino, &own) : 0;
    if (result < 0 || own.ino == 0)
        return result < 0 ? result : MERGE_BLOCKED;
    const struct client_place at = {ours->ino, slice_of(own.name, own.name_bytes)};
    return begins ? merge_evict(merge, own.ino, at, SITE_CONFLICT_VOLUME, own.stamp) : -EBUSY;
}

int merge_border(struct merge *merge)
{
    const struct wire_feed_inode *ours = &merge->ours.head;
    const bool begins = offer_lives(merge->theirs) && merge->theirs->head.begins;
    if (begins == ours->begins)
        return begins ? set_volume(merge) : MERGE_NEXT;
    if (ours->size > 0)
        return empty_dir(merge, begins);
    int result = begins ? begin_volume(merge) : end_volume(merge);
    merge->batch->progress |= result == 0;
    return result == -ENOTEMPTY ? -ERR_CHANGED : result;
}

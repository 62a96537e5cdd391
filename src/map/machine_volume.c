/* SPDX-License-Identifier: MIT */
/* Volumes in the map.
 *
 * W1. A directory has one volume at most, and a volume one directory. So whoever begins to make a
 *     volume and dies can be followed by another, who finds what is there.
 * W2. Ids are never given twice: rows of inodes and objects keep them.
 * W3. A volume that was removed stays in the map without a directory. Deleted files may be open,
 *     and their objects are still to be found.
 * W4. Who makes a file, or moves one (meta/mover.c), goes by the newest map that he has. So once
 *     all have gone through their files by a map, no file goes by an older one.
 * W5. Each cell of a pack is on another host. So a volume gets a redundancy only if there are as
 *     many hosts as cells: a host that is down may come back, one that is drained does not count.
 *     Hosts may go later all the same; claudefs status tells then.
 * W6. Data are of no use without their names and the map. So a redundancy for m = 3 or 4 losses
 *     needs a cluster with m + 1 copies, and 2m + 1 hosts for the map group (controller_voters.c).
 *     The cluster's copies never shrink.
 * W7. A new volume and a new setting are acknowledged only when every server that may act has them.
 *     A lease does not bound the age of a server's map. With an old one it would delete past the
 *     trash, keep too few copies, send nothing to the other site, or remove a clone's snapshot.
 *     Only quotas may lag (meta/quota.c). */
#include "base/errors.h"
#include "base/plant.h"
#include "format/disk_meta.h"
#include "map/loss.h"
#include "map/map_internal.h"
#include "map/site.h"

enum { CLASS_SHARE = 4 }; /* of as many groups as the first class has */

int machine_volume_add(const struct map_view *view, const struct map_volume *volume,
                       struct map_draft *ret_draft)
{
    const struct map_volume *parent = map_view_volume(view, volume->parent);
    const struct map_volume *origin = map_view_volume(view, volume->origin);
    struct map_size size = map_size_of(view->header);
    if (!(volume->root & META_INO_DIR))
        return -EINVAL;
    if (!parent || parent->root == 0 || parent->retain_s != 0 || !origin || origin->root == 0 ||
        map_view_volume_at(view, volume->root) || /* W1 */
        volume->id != view->header->last_volume + 1 || size.volumes == MAP_VOLUMES_MAX)
        return -ERR_CAS_FAILED;
    size.volumes++;
    map_draft_new(ret_draft, size);
    machine_copy_but_nodes(ret_draft, view);
    memcpy(ret_draft->nodes, view->nodes, size.nodes * sizeof view->nodes[0]);
    ret_draft->header->volume_count = size.volumes;
    ret_draft->header->last_volume = volume->id; /* W2 */
    ret_draft->volumes[size.volumes - 1] =
        (struct map_volume){.id = volume->id,
                            .parent = volume->parent,
                            .root = volume->root,
                            .origin = volume->origin,
                            .origin_snapshot = volume->origin_snapshot};
    /* Only files with the same number of copies can share blocks. */
    const struct map_volume *chosen = map_view_redundancy_from(view, volume->origin);
    if (volume->origin_snapshot != 0 && chosen) {
        ret_draft->volumes[size.volumes - 1].pack_k = chosen->pack_k;
        ret_draft->volumes[size.volumes - 1].pack_m = chosen->pack_m;
    }
    return 0;
}

int machine_volume_remove(const struct map_view *view, const struct map_volume *volume,
                          struct map_draft *ret_draft)
{
    const struct map_volume *known = map_view_volume(view, volume->id);
    if (volume->id == 0)
        return -EINVAL;
    if (!known || known->root == 0 || known->retain_s != 0)
        return -ERR_CAS_FAILED;
    map_draft_copy(ret_draft, view);
    ret_draft->volumes[known - view->volumes].root = 0; /* W3 */
    return 0;
}

/* A copy with a class of groups for so many copies, if there is none yet. -ERR_CAS_FAILED: the map
 * has no room for it. */
static int add_class(const struct map_view *view, uint32_t copies, struct map_draft *ret_draft)
{
    struct map_size size = map_size_of(view->header);
    struct map_class class = {size.groups, MAX(view->header->classes[0].count / CLASS_SHARE, 1u)};
    if (copies == 0 || view->header->classes[copies].count > 0) {
        map_draft_copy(ret_draft, view);
        return 0;
    }
    if (class.count > MAP_GROUPS_MAX - size.groups)
        return -ERR_CAS_FAILED;
    size.groups += class.count;
    map_draft_new(ret_draft, size);
    *ret_draft->header = *view->header;
    ret_draft->header->group_count = size.groups;
    ret_draft->header->classes[copies] = class;
    memcpy(ret_draft->nodes, view->nodes, size.nodes * sizeof view->nodes[0]);
    memcpy(ret_draft->groups, view->groups, class.first * sizeof view->groups[0]);
    memcpy(ret_draft->meta_slots, view->meta_slots, MAP_META_SLOTS * sizeof view->meta_slots[0]);
    *ret_draft->site = *view->site;
    memcpy(ret_draft->volumes, view->volumes, size.volumes * sizeof view->volumes[0]);
    memcpy(ret_draft->keys, view->keys, size.keys * sizeof view->keys[0]);
    memcpy(ret_draft->buckets, view->buckets, size.buckets * sizeof view->buckets[0]);
    memcpy(ret_draft->fences, view->fences, size.fences * sizeof view->fences[0]);
    machine_place_class(ret_draft, copies);
    return 0;
}

/* Would a volume get one copy that some group of that class refuses (M13)? */
static bool meets_loss(const struct map_view *view, const struct map_volume *wanted)
{
    const struct map_volume *known = map_view_volume(view, wanted->id);
    bool meets = false;
    if (!known || wanted->id >= map_view_lost_below(view))
        return false; /* volumes inside it are later ones */
    struct map_draft draft;
    map_draft_copy(&draft, view);
    draft.volumes[known - view->volumes].pack_k = wanted->pack_k;
    draft.volumes[known - view->volumes].pack_m = wanted->pack_m;
    for (uint32_t i = 0; i < view->header->volume_count; i++)
        meets |= map_view_is_damaged(draft.view, &draft.volumes[i]) &&
                 !map_view_is_damaged(view, &view->volumes[i]);
    map_draft_drop(&draft);
    return meets;
}

int machine_may_keep(const struct map_view *view, const struct map_volume *wanted)
{
    if (!map_redundancy_valid(wanted))
        return -EINVAL;
    if (meets_loss(view, wanted))
        return -ERR_GIVEN_UP;
    if (wanted->pack_k == 0) /* as the parent's */
        return 0;
    if (view->header->copies < map_redundancy_copies(wanted->pack_m)) /* W6 */
        return -ERR_NO_QUORUM;
    const uint32_t hosts = map_redundancy_hosts(wanted->pack_k, wanted->pack_m); /* W5 */
    bool has_hosts = map_view_hosts(view, true) >= hosts || PLANT(MAP_HOSTS_UNCOUNTED);
    if (map_view_hosts(view, false) == 0) /* a new class would have no members */
        has_hosts = false;
    return has_hosts ? 0 : -ERR_NO_QUORUM;
}

static int set_redundancy(const struct map_view *view, const struct map_volume *known,
                          const struct map_volume *wanted, struct map_draft *ret_draft)
{
    int result = machine_may_keep(view, wanted);
    if (result == 0)
        result = add_class(view, wanted->pack_k ? wanted->pack_m + 1 : 0, ret_draft);
    if (result < 0)
        return result == -ERR_NO_QUORUM || result == -ERR_GIVEN_UP ? -ERR_CAS_FAILED : result;
    ret_draft->volumes[known - view->volumes].pack_k = wanted->pack_k;
    ret_draft->volumes[known - view->volumes].pack_m = wanted->pack_m;
    for (uint32_t i = 0; i < view->header->volume_count; i++) {
        struct map_volume *row = &ret_draft->volumes[i];
        if (map_view_volume_copies(view, row->id) !=
            map_view_volume_copies(ret_draft->view, row->id))
            row->since = view->header->version + 1;
    }
    return 0;
}

/* N1 of retain.c */
static int set_date(const struct map_view *view, const struct map_volume *known, uint64_t retain_s,
                    struct map_draft *ret_draft)
{
    if (retain_s <= known->retain_s && !PLANT(MAP_RETAIN_EARLIER))
        return -ERR_CAS_FAILED;
    map_draft_copy(ret_draft, view);
    ret_draft->volumes[known - view->volumes].retain_s = retain_s;
    return 0;
}

static int end_date(const struct map_view *view, const struct map_volume *known, uint64_t retain_s,
                    struct map_draft *ret_draft)
{
    if (retain_s == 0 || retain_s != known->retain_s)
        return -ERR_CAS_FAILED;
    map_draft_copy(ret_draft, view);
    ret_draft->volumes[known - view->volumes].retain_s = 0;
    return 0;
}

bool machine_volume_has(const struct map_volume *known, const struct map_volume *wanted,
                        enum map_volume_setting setting)
{
    switch (setting) {
    case MAP_VOLUME_REDUNDANCY:
        return known->pack_k == wanted->pack_k && known->pack_m == wanted->pack_m;
    case MAP_VOLUME_TRASH:
        return known->trash_s == wanted->trash_s;
    case MAP_VOLUME_PACK_AFTER:
        return known->pack_after_s == wanted->pack_after_s;
    case MAP_VOLUME_SQUEEZE:
        return known->squeeze == wanted->squeeze;
    case MAP_VOLUME_DEDUP:
        return known->dedup == wanted->dedup;
    case MAP_VOLUME_TIER:
        return known->tier == wanted->tier;
    case MAP_VOLUME_UPLOAD:
        return known->upload_s == wanted->upload_s;
    case MAP_VOLUME_EVICT_SPACE:
        return known->evict_percent == wanted->evict_percent && known->evict_s == 0;
    case MAP_VOLUME_EVICT_AFTER:
        return known->evict_s == wanted->evict_s && known->evict_percent == 0;
    case MAP_VOLUME_SEND:
        return known->send == wanted->send;
    case MAP_VOLUME_LOCKS:
        return known->locks == wanted->locks;
    case MAP_VOLUME_SEEDED: /* or it has to be done once more */
        return known->unseeded != wanted->unseeded;
    case MAP_VOLUME_LIMITS: /* each change has another version */
        return known->limits == 0 && wanted->limits == 0;
    case MAP_VOLUME_RETAIN:
    case MAP_VOLUME_FREE:
        break; /* retain.c */
    }
    return false;
}

/* Settings that are no more than a number. */
static int set_number(const struct map_view *view, const struct map_volume *known,
                      const struct map_volume *wanted, enum map_volume_setting setting,
                      struct map_draft *ret_draft)
{
    struct map_volume row = *known;
    if (setting == MAP_VOLUME_EVICT_SPACE || setting == MAP_VOLUME_EVICT_AFTER)
        row.evict_s = row.evict_percent = 0;
    if (setting == MAP_VOLUME_TRASH)
        row.trash_s = wanted->trash_s;
    else if (setting == MAP_VOLUME_PACK_AFTER)
        row.pack_after_s = wanted->pack_after_s;
    else if (setting == MAP_VOLUME_SQUEEZE && wanted->squeeze <= MAP_SQUEEZE_AUTO + 1)
        row.squeeze = wanted->squeeze;
    else if (setting == MAP_VOLUME_DEDUP && wanted->dedup <= MAP_DEDUP_ON + 1)
        row.dedup = wanted->dedup;
    else if (setting == MAP_VOLUME_LIMITS)
        row.limits = wanted->limits ? view->header->version + 1 : 0;
    else if (setting == MAP_VOLUME_TIER)
        row.tier = wanted->tier;
    else if (setting == MAP_VOLUME_UPLOAD)
        row.upload_s = wanted->upload_s;
    else if (setting == MAP_VOLUME_EVICT_SPACE)
        row.evict_percent = wanted->evict_percent;
    else if (setting == MAP_VOLUME_EVICT_AFTER)
        row.evict_s = wanted->evict_s;
    else if (setting == MAP_VOLUME_SEND)
        row.send = wanted->send;
    else if (setting == MAP_VOLUME_LOCKS)
        row.locks = wanted->locks;
    else if (setting == MAP_VOLUME_SEEDED)
        row.unseeded = 0;
    else
        return -EINVAL;
    if (!map_tier_valid(view, &row) || !map_send_valid(&row))
        return -EINVAL;
    map_draft_copy(ret_draft, view);
    ret_draft->volumes[known - view->volumes] = row;
    if (setting == MAP_VOLUME_SEND)
        machine_site_changed(view, ret_draft, false);
    return 0;
}

int machine_volume_set(const struct map_view *view, const struct map_volume *volume,
                       enum map_volume_setting setting, struct map_draft *ret_draft)
{
    const struct map_volume *known = map_view_volume(view, volume->id);
    if (!known || known->root == 0 || machine_volume_has(known, volume, setting))
        return -ERR_CAS_FAILED;
    if (setting == MAP_VOLUME_REDUNDANCY)
        return set_redundancy(view, known, volume, ret_draft);
    if (setting == MAP_VOLUME_RETAIN)
        return set_date(view, known, volume->retain_s, ret_draft);
    if (setting == MAP_VOLUME_FREE)
        return end_date(view, known, volume->retain_s, ret_draft);
    return set_number(view, known, volume, setting, ret_draft);
}

int machine_volumes_moved(struct map_draft *draft, uint64_t version)
{
    bool changed = false;
    for (uint32_t i = 0; i < draft->header->volume_count; i++) {
        struct map_volume *row = &draft->volumes[i];
        if (row->since == 0 || row->since > version)
            continue;
        row->since = 0; /* W4 */
        changed = true;
    }
    return changed ? 0 : -ERR_CAS_FAILED;
}

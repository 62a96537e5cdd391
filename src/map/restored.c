/* SPDX-License-Identifier: MIT */
/* The first map of a cluster that is restored from a bucket (backup/restore.c).
 *
 * Rows depend on groups, slots and volumes, so these stay. Nodes, keys and fences were the lost
 * cluster's. Each group has one LOST member, so the controller elects it by its log (M3). */
#include "map/bucket.h"
#include "map/map_internal.h"

struct map_view *map_restored_new(const struct map_view *lost,
                                  const struct map_server_options *first,
                                  const struct map_bucket *buckets)
{
    struct map_size size = map_size_of(lost->header);
    struct map_draft draft;
    size.nodes = first->node_count;
    size.keys = size.fences = 0;
    map_draft_new(&draft, size);
    machine_set_first(&draft, first->header, first->nodes);
    draft.header->meta_groups = lost->header->meta_groups;
    draft.header->last_volume = lost->header->last_volume;
    memcpy(draft.header->classes, lost->header->classes, sizeof lost->header->classes);
    memcpy(draft.meta_slots, lost->meta_slots, MAP_META_SLOTS * sizeof draft.meta_slots[0]);
    draft.site->settings.number = lost->site->settings.number; /* it has no other site any more */
    draft.site->settings.last_number = lost->site->settings.last_number;
    memcpy(draft.volumes, lost->volumes, size.volumes * sizeof draft.volumes[0]);
    memcpy(draft.buckets, buckets, size.buckets * sizeof buckets[0]);
    for (uint32_t i = 0; i < size.groups; i++) {
        struct map_group *group = &draft.groups[i];
        *group = lost->groups[i];
        memset(group->members, 0, sizeof group->members);
        group->members[0] = (struct map_member){(uint16_t)first->nodes[0].id, MAP_MEMBER_LOST};
        group->member_count = 1;
        group->primary = 0;
        group->epoch++;
    }
    return map_draft_finish(&draft, lost->header->version + 1);
}

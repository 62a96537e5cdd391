/* SPDX-License-Identifier: MIT */
#include <stdlib.h>

#include "base/crc32c.h"
#include "base/errors.h"
#include "base/hash.h"
#include "base/mem.h"
#include "format/wire_meta.h"
#include "map/bucket.h"
#include "map/map_internal.h"
#include "map/placement.h"
#include "map/rights.h"
#include "map/site.h"

/* A map is one run of bytes behind its view. It is shared by reference and never changed once made.
 */

struct map_size map_size_of(const struct map_header *header)
{
    return (struct map_size){header->node_count, header->group_count, header->volume_count,
                             header->key_count,  header->fence_count, header->bucket_count};
}

static uint32_t map_bytes(struct map_size size)
{
    return (uint32_t)(sizeof(struct map_header) + size.nodes * sizeof(struct map_node) +
                      size.groups * sizeof(struct map_group) + MAP_META_SLOTS * sizeof(uint32_t) +
                      sizeof(struct map_site) + size.volumes * sizeof(struct map_volume) +
                      size.keys * sizeof(struct map_key) +
                      size.buckets * sizeof(struct map_bucket) +
                      size.fences * sizeof(struct map_fence));
}

/* Point draft and view at the parts of the bytes behind the view. */
static void lay_out(struct map_draft *draft, struct map_view *view, struct map_size size)
{
    uint8_t *bytes = (uint8_t *)(view + 1);
    draft->view = view;
    draft->header = (struct map_header *)(void *)bytes;
    draft->nodes = (struct map_node *)(void *)(draft->header + 1);
    draft->groups = (struct map_group *)(void *)(draft->nodes + size.nodes);
    draft->meta_slots = (uint32_t *)(void *)(draft->groups + size.groups);
    draft->site = (struct map_site *)(void *)(draft->meta_slots + MAP_META_SLOTS);
    draft->volumes = (struct map_volume *)(void *)(draft->site + 1);
    draft->keys = (struct map_key *)(void *)(draft->volumes + size.volumes);
    draft->buckets = (struct map_bucket *)(void *)(draft->keys + size.keys);
    draft->fences = (struct map_fence *)(void *)(draft->buckets + size.buckets);
    view->header = draft->header;
    view->nodes = draft->nodes;
    view->groups = draft->groups;
    view->meta_slots = draft->meta_slots;
    view->site = draft->site;
    view->volumes = draft->volumes;
    view->keys = draft->keys;
    view->buckets = draft->buckets;
    view->fences = draft->fences;
    view->refs = 1;
    view->bytes = map_bytes(size);
}

void map_draft_new(struct map_draft *draft, struct map_size size)
{
    assert(size.nodes <= MAP_NODES_MAX && size.groups <= MAP_GROUPS_MAX);
    assert(size.volumes <= MAP_VOLUMES_MAX && size.keys <= MAP_KEYS_MAX &&
           size.fences <= MAP_FENCES_MAX && size.buckets <= MAP_BUCKETS_MAX);
    static_assert(sizeof(struct map_header) + MAP_NODES_MAX * sizeof(struct map_node) +
                          MAP_GROUPS_MAX * sizeof(struct map_group) +
                          MAP_META_SLOTS * sizeof(uint32_t) + sizeof(struct map_site) +
                          MAP_VOLUMES_MAX * sizeof(struct map_volume) +
                          MAP_KEYS_MAX * sizeof(struct map_key) +
                          MAP_BUCKETS_MAX * sizeof(struct map_bucket) +
                          MAP_FENCES_MAX * sizeof(struct map_fence) <=
                      WIRE_PAYLOAD_MAX,
                  "the largest map is one message");
    static_assert(sizeof(struct map_view) % 8 == 0, "the map behind the view is aligned");
    struct map_view *view = mem_zalloc(sizeof *view + map_bytes(size));
    lay_out(draft, view, size);
    draft->header->magic = MAP_MAGIC;
    draft->header->node_count = size.nodes;
    draft->header->group_count = size.groups;
    draft->header->volume_count = size.volumes;
    draft->header->key_count = (uint16_t)size.keys;
    draft->header->bucket_count = (uint16_t)size.buckets;
    draft->header->fence_count = size.fences;
}

void map_draft_copy_but_fences(struct map_draft *draft, const struct map_view *view,
                               uint32_t fence_count)
{
    struct map_size size = map_size_of(view->header);
    size.fences = fence_count;
    map_draft_new(draft, size);
    size.fences = 0;
    memcpy(draft->header, view->header, map_bytes(size));
    draft->header->fence_count = fence_count;
}

void map_draft_copy(struct map_draft *draft, const struct map_view *view)
{
    uint32_t fence_count = view->header->fence_count;
    map_draft_copy_but_fences(draft, view, fence_count);
    memcpy(draft->fences, view->fences, fence_count * sizeof draft->fences[0]);
}

static uint32_t map_crc(const struct map_header *header, uint32_t bytes)
{
    struct map_header zeroed = *header;
    zeroed.crc = 0;
    uint32_t crc = crc32c(0, &zeroed, sizeof zeroed);
    return crc32c(crc, header + 1, bytes - sizeof zeroed);
}

struct map_view *map_draft_view(struct map_draft *draft)
{
    struct map_view *view = draft->view;
    view->hosts = map_view_hosts(view, true);
    view->hosts_up = map_view_hosts(view, false);
    draft->view = NULL;
    return view;
}

struct map_view *map_draft_finish(struct map_draft *draft, uint64_t version)
{
    assert(draft->view && draft->view->refs == 1);
    draft->header->version = version;
    draft->header->crc = map_crc(draft->header, draft->view->bytes);
    return map_draft_view(draft);
}

void map_draft_drop(struct map_draft *draft)
{
    map_view_put(draft->view);
    draft->view = NULL;
}

struct map_node *map_draft_node(const struct map_draft *draft, uint32_t node)
{
    const struct map_node *found = map_view_node(draft->view, node);
    return found ? &draft->nodes[found - draft->view->nodes] : NULL;
}

struct map_group *map_draft_group(const struct map_draft *draft, uint32_t group)
{
    const struct map_group *found = map_view_group(draft->view, group);
    return found ? &draft->groups[found - draft->view->groups] : NULL;
}

/* ---- validation --------------------------------------------------------------------------- */

static bool text_ends(const char *text)
{
    return memchr(text, 0, MAP_NAME_BYTES) != NULL;
}

bool map_node_valid(const struct map_node *node)
{
    return node->id <= MAP_NODES_MAX && node->state <= MAP_NODE_DOWN &&
           node->voter <= MAP_VOTER_LEARNER && node->intent <= MAP_NODE_REMOVE && node->host != 0 &&
           node->host <= MAP_NODES_MAX && node->dense <= 1 && text_ends(node->name) &&
           text_ends(node->rack);
}

static bool nodes_valid(const struct map_view *view)
{
    uint32_t before = 0;
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        const struct map_node *node = &view->nodes[i];
        if (node->id <= before || !map_node_valid(node))
            return false;
        before = node->id;
    }
    return true;
}

static bool members_valid(const struct map_view *view, const struct map_group *group)
{
    bool primary_found = group->primary == 0;
    for (uint32_t i = 0; i < group->member_count; i++) {
        const struct map_member *member = &group->members[i];
        if (member->state < MAP_MEMBER_IN_SYNC || member->state > MAP_MEMBER_LOST ||
            !map_view_node(view, member->node))
            return false;
        for (uint32_t j = 0; j < i; j++) {
            if (group->members[j].node == member->node)
                return false;
        }
        if (member->node == group->primary && member->state == MAP_MEMBER_IN_SYNC)
            primary_found = true;
        if (member->state == MAP_MEMBER_LOST && group->primary != 0)
            return false;
    }
    return primary_found;
}

bool map_group_valid(const struct map_view *view, const struct map_group *group)
{
    return group->id != 0 && group->id <= MAP_GROUPS_MAX && group->epoch != 0 &&
           group->member_count != 0 && group->member_count <= MAP_MEMBERS_MAX &&
           group->copies <= MAP_COPIES_MAX &&
           (group->kind == MAP_GROUP_META || group->kind == MAP_GROUP_DATA) &&
           members_valid(view, group);
}

static bool groups_valid(const struct map_view *view)
{
    uint32_t before = 0;
    uint32_t meta_groups = view->header->meta_groups;
    for (uint32_t i = 0; i < view->header->group_count; i++) {
        const struct map_group *group = &view->groups[i];
        enum map_group_kind kind = i < meta_groups ? MAP_GROUP_META : MAP_GROUP_DATA;
        if (group->id <= before || group->kind != (uint32_t)kind || !map_group_valid(view, group))
            return false;
        before = group->id;
    }
    return meta_groups > 0 && meta_groups < view->header->group_count;
}

/* All groups of data belong to one class, and have its number of copies. */
static bool classes_valid(const struct map_view *view)
{
    const struct map_header *header = view->header;
    uint32_t groups = 0;
    for (uint32_t copies = 0; copies <= MAP_COPIES_MAX; copies++) {
        const struct map_class *class = &header->classes[copies];
        if (class->count > header->group_count ||
            (class->count && class->first < header->meta_groups) ||
            class->first > header->group_count - class->count)
            return false;
        for (uint32_t i = 0; i < class->count; i++) {
            if (view->groups[class->first + i].copies != copies)
                return false;
        }
        groups += class->count;
    }
    return header->classes[0].count > 0 && groups == header->group_count - header->meta_groups;
}

/* The groups are valid: their ids ascend, and those of metadata come first. */
static bool slots_valid(const struct map_view *view)
{
    const uint32_t count = view->header->meta_groups;
    const uint32_t dense = view->groups[count - 1].id == count ? count : 0;
    for (uint32_t i = 0; i < MAP_META_SLOTS; i++) {
        if (view->meta_slots[i] >= 1 && view->meta_slots[i] <= dense)
            continue;
        const struct map_group *group = map_view_group(view, view->meta_slots[i]);
        if (!group || group->kind != MAP_GROUP_META)
            return false;
    }
    return true;
}

bool map_redundancy_valid(const struct map_volume *volume)
{
    if (volume->pack_k <= 1) /* as the parent's, or copies */
        return volume->pack_m < (volume->pack_k ? MAP_COPIES_MAX : 1);
    return volume->pack_k <= MAP_PACK_K_MAX && volume->pack_m > 0 &&
           volume->pack_m < MAP_COPIES_MAX;
}

/* A parent comes before its volumes, so the way up ends at volume 0. */
static bool volumes_valid(const struct map_view *view)
{
    for (uint32_t i = 0; i < view->header->volume_count; i++) {
        const struct map_volume *volume = &view->volumes[i];
        if (!map_redundancy_valid(volume) || volume->since > view->header->version ||
            volume->limits > view->header->version || volume->squeeze > MAP_SQUEEZE_AUTO + 1 ||
            volume->dedup > MAP_DEDUP_ON + 1 || !map_tier_valid(view, volume) ||
            !map_send_valid(volume))
            return false;
        if (i == 0 ? volume->id != 0 || volume->root != CFS_ROOT_INO
                   : volume->id <= view->volumes[i - 1].id || volume->parent >= volume->id ||
                         !map_view_volume(view, volume->parent))
            return false;
    }
    uint32_t count = view->header->volume_count;
    return count > 0 && view->volumes[count - 1].id <= view->header->last_volume;
}

static bool keys_valid(const struct map_view *view)
{
    uint64_t before = 0;
    for (uint32_t i = 0; i < view->header->key_count; i++) {
        const struct map_key *key = &view->keys[i];
        if (key->number <= before || key->role > KEY_NODE || key->revoked > 1 ||
            !text_ends(key->name) || !map_rights_valid(&key->rights, key->role) ||
            !map_export_valid(key))
            return false;
        before = key->number;
    }
    return true;
}

/* Each fence by itself, and all in order. */
bool map_fences_valid(const struct map_view *view)
{
    uint64_t before = 0;
    for (uint32_t i = 0; i < view->header->fence_count; i++) {
        const struct map_fence *fence = &view->fences[i];
        if (fence->session <= before || fence->version <= view->header->oldest_version ||
            fence->version > view->header->version)
            return false;
        before = fence->session;
    }
    return true;
}

bool map_header_valid(const struct map_header *header)
{
    return header->version != 0 && header->oldest_version <= header->version &&
           header->copies != 0 && header->copies <= MAP_COPIES_MAX && header->min_in_sync != 0 &&
           header->min_in_sync <= header->copies && header->copies_wanted <= MAP_COPIES_MAX &&
           header->readable_data <= 1 && header->encrypted_disks <= 1;
}

static bool view_valid(const struct map_view *view)
{
    if (!map_header_valid(view->header) || !map_site_valid(&view->site->settings))
        return false;
    for (uint32_t i = 0; i < view->header->bucket_count; i++) {
        if (!map_bucket_valid(&view->buckets[i].place))
            return false;
    }
    return nodes_valid(view) && groups_valid(view) && slots_valid(view) && classes_valid(view) &&
           volumes_valid(view) && keys_valid(view) && map_fences_valid(view);
}

bool map_draft_sound(const struct map_draft *draft)
{
    return map_crc(draft->header, draft->view->bytes) == draft->header->crc;
}

int map_view_new(const void *bytes, uint32_t count, struct map_view **ret_view)
{
    struct map_header header;
    if (count < sizeof header)
        return -ERR_CORRUPT_WIRE;
    memcpy(&header, bytes, sizeof header);
    if (header.magic != MAP_MAGIC || header.node_count > MAP_NODES_MAX ||
        header.group_count > MAP_GROUPS_MAX || header.volume_count > MAP_VOLUMES_MAX ||
        header.key_count > MAP_KEYS_MAX || header.bucket_count > MAP_BUCKETS_MAX ||
        header.fence_count > MAP_FENCES_MAX || count != map_bytes(map_size_of(&header)))
        return -ERR_CORRUPT_WIRE;
    struct map_draft draft;
    map_draft_new(&draft, map_size_of(&header));
    memcpy(draft.header, bytes, count);
    if (!map_draft_sound(&draft) || !view_valid(draft.view)) {
        map_draft_drop(&draft);
        return -ERR_CORRUPT_WIRE;
    }
    *ret_view = map_draft_view(&draft);
    return 0;
}

/* ---- reading ------------------------------------------------------------------------------ */

struct map_view *map_view_get(struct map_view *view)
{
    assert(view->refs > 0);
    view->refs++;
    return view;
}

void map_view_put(struct map_view *view)
{
    if (!view)
        return;
    assert(view->refs > 0);
    if (--view->refs == 0)
        mem_free(view);
}

const void *map_view_bytes(const struct map_view *view)
{
    return view->header;
}

const struct map_node *map_view_node(const struct map_view *view, uint32_t node)
{
    return bsearch(&node, view->nodes, view->header->node_count, sizeof view->nodes[0], map_by_id);
}

const struct map_key *map_view_key(const struct map_view *view, uint64_t number)
{
    return bsearch(&number, view->keys, view->header->key_count, sizeof view->keys[0],
                   map_by_number);
}

const struct map_volume *map_view_volume(const struct map_view *view, uint32_t id)
{
    if (view->header->volume_count == 0) /* only in tests: volume 0 is always there */
        return NULL;
    return bsearch(&id, view->volumes, view->header->volume_count, sizeof view->volumes[0],
                   map_by_id);
}

const struct map_volume *map_view_volume_at(const struct map_view *view, uint64_t root)
{
    for (uint32_t i = 0; root != 0 && i < view->header->volume_count; i++) {
        if (view->volumes[i].root == root)
            return &view->volumes[i];
    }
    return NULL;
}

const struct map_volume *map_view_redundancy_from(const struct map_view *view, uint32_t volume)
{
    const struct map_volume *found = map_view_volume(view, volume);
    while (found && found->pack_k == 0 && found->id != 0)
        found = map_view_volume(view, found->parent); /* less than before */
    return found;
}

uint32_t map_view_volume_copies(const struct map_view *view, uint32_t volume)
{
    const struct map_volume *found = map_view_redundancy_from(view, volume);
    return found && found->pack_k ? found->pack_m + 1 : 0;
}

/* What nobody has chosen: as many losses are survived as by the copies, and one more host is there
 * than there are cells, so that what a lost one had can be made anew. */
static uint32_t usual_k(const struct map_view *view, uint32_t m)
{
    static const uint32_t sizes[] = {8, 4};
    for (uint32_t i = 0; i < ARRAY_COUNT(sizes) && m > 0; i++) {
        if (view->hosts > sizes[i] + m)
            return sizes[i];
    }
    return 1;
}

bool map_view_volume_packs(const struct map_view *view, uint32_t volume,
                           struct map_pack_policy *ret_policy)
{
    const struct map_volume *found = map_view_volume(view, volume);
    struct map_pack_policy policy = {.after_s = found ? 0 : MAP_PACK_NEVER};
    while (found) {
        if (policy.k == 0) {
            policy.k = found->pack_k;
            policy.m = found->pack_m;
        }
        policy.after_s = policy.after_s ? policy.after_s : found->pack_after_s;
        policy.squeeze = policy.squeeze ? policy.squeeze : found->squeeze;
        policy.dedup = policy.dedup ? policy.dedup : found->dedup;
        found = found->id ? map_view_volume(view, found->parent) : NULL; /* less than before */
    }
    if (policy.k == 0) {
        policy.by_hosts = 1;
        policy.m = view->header->copies - 1;
        policy.k = usual_k(view, policy.m);
    }
    policy.after_s = policy.after_s ? policy.after_s : MAP_PACK_AFTER_S;
    const struct map_tier_policy tier = map_view_volume_tier(view, volume);
    if (tier.bucket != 0) {
        policy.tier = volume + 1;
        policy.after_s = MIN(policy.after_s, tier.upload_s);
        if (policy.squeeze == 0 || policy.squeeze == MAP_SQUEEZE_AUTO + 1)
            policy.squeeze = MAP_SQUEEZE_ZSTD + 1; /* a later change would be a second upload */
    }
    policy.squeeze = policy.squeeze ? policy.squeeze - 1 : (uint32_t)MAP_SQUEEZE_OFF;
    policy.cools = policy.squeeze == MAP_SQUEEZE_AUTO;
    policy.squeeze = policy.cools ? (uint32_t)MAP_SQUEEZE_LZ4 : policy.squeeze;
    policy.dedup = policy.dedup ? policy.dedup - 1 : (uint32_t)MAP_DEDUP_OFF;
    *ret_policy = policy;
    return policy.after_s != MAP_PACK_NEVER;
}

uint32_t map_view_hosts(const struct map_view *view, bool with_down)
{
    bool counted[MAP_NODES_MAX + 1] = {0};
    uint32_t hosts = 0;
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        const struct map_node *node = &view->nodes[i];
        bool is_there = node->state == MAP_NODE_UP || (with_down && node->state == MAP_NODE_DOWN);
        if (!is_there || node->intent != MAP_NODE_KEEP || counted[node->host])
            continue;
        counted[node->host] = true;
        hosts++;
    }
    return hosts;
}

void map_view_holders(const struct map_view *view, uint64_t weights[MAP_NODES_MAX])
{
    bool dense = false;
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        const struct map_node *node = &view->nodes[i];
        weights[i] = node->state != MAP_NODE_NEW && node->intent == MAP_NODE_KEEP;
        dense |= node->dense != 0;
    }
    if (dense)
        placement_prefer_fast(view->nodes, view->header->node_count, map_view_copies_most(view),
                              weights);
    for (uint32_t i = 0; i < view->header->node_count; i++) /* nobody takes their place at once */
        weights[i] = view->nodes[i].state == MAP_NODE_UP ? weights[i] : 0;
}

bool map_view_retains(const struct map_view *view, uint32_t volume)
{
    const struct map_volume *found = map_view_volume(view, volume);
    return found && found->retain_s != 0;
}

bool map_view_retains_any(const struct map_view *view)
{
    for (uint32_t i = 0; i < view->header->volume_count; i++) {
        if (view->volumes[i].retain_s != 0)
            return true;
    }
    return false;
}

bool map_view_volume_inside(const struct map_view *view, uint32_t volume, uint32_t other)
{
    while (volume > other) {
        const struct map_volume *found = map_view_volume(view, volume);
        if (!found)
            return false;
        volume = found->parent; /* less than before */
    }
    return volume == other;
}

const struct map_group *map_view_group(const struct map_view *view, uint32_t group)
{
    /* Ids are dense from 1 in every map made so far; search only if not. */
    uint32_t count = view->header->group_count;
    if (group >= 1 && group <= count && view->groups[group - 1].id == group)
        return &view->groups[group - 1];
    return bsearch(&group, view->groups, count, sizeof view->groups[0], map_by_id);
}

const struct map_group *map_view_of_ino(const struct map_view *view, uint64_t ino)
{
    const struct map_group *group = map_view_group(view, view->meta_slots[ino_slot(ino)]);
    assert(group);
    return group;
}

void map_view_copies(const struct map_view *view, uint32_t ret_wanted[MAP_COPIES_MAX + 1])
{
    bool used[MAP_COPIES_MAX + 1] = {0};
    bool moving = false;
    bool is_plain = view->header->classes[0].count + view->header->meta_groups ==
                    view->header->group_count; /* there are no other classes */
    for (uint32_t i = 0; i < view->header->volume_count && !is_plain; i++) {
        if (view->volumes[i].root == 0)
            continue; /* it was removed, and had no files */
        used[map_view_volume_copies(view, view->volumes[i].id)] = true;
        moving |= view->volumes[i].since != 0;
    }
    for (uint32_t copies = 0; copies <= MAP_COPIES_MAX; copies++) {
        bool counts = copies != 0 && (used[copies] || moving);
        ret_wanted[copies] = counts ? copies : view->header->copies;
    }
}

uint32_t map_view_copies_most(const struct map_view *view)
{
    uint32_t wanted[MAP_COPIES_MAX + 1], most = 0;
    map_view_copies(view, wanted);
    for (uint32_t i = 0; i < ARRAY_COUNT(wanted); i++)
        most = MAX(most, i == 0 || view->header->classes[i].count > 0 ? wanted[i] : 0);
    return most;
}

const struct map_class *map_view_class(const struct map_view *view, uint32_t copies)
{
    return &view->header->classes[MIN(copies, (uint32_t)MAP_COPIES_MAX)];
}

const struct map_group *map_view_of_object(const struct map_view *view, struct file_id file,
                                           uint32_t index)
{
    const struct map_class *class = map_view_class(view, file.copies);
    if (class->count == 0)
        return NULL;
    const uint64_t seed = hash_u64(file.spread ? file.spread : file.ino);
    return &view->groups[class->first + hash_u64(seed + index) % class->count];
}

uint32_t map_group_in_sync_count(const struct map_group *group)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < group->member_count; i++)
        count += group->members[i].state == MAP_MEMBER_IN_SYNC;
    return count;
}

uint32_t map_group_member_state(const struct map_group *group, uint32_t node)
{
    for (uint32_t i = 0; i < group->member_count; i++) {
        if (group->members[i].node == node)
            return group->members[i].state;
    }
    return 0;
}

struct map_member *map_group_member(struct map_group *group, uint32_t node)
{
    for (uint32_t i = 0; i < group->member_count; i++) {
        if (group->members[i].node == node)
            return &group->members[i];
    }
    return NULL;
}

bool map_group_never_active(const struct map_group *group)
{
    for (uint32_t i = 0; i < group->member_count; i++) {
        if (group->members[i].state != MAP_MEMBER_JOINING)
            return false;
    }
    return true;
}

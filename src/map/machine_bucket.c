/* SPDX-License-Identifier: MIT */
/* The rows of buckets, and the tier settings of volumes (theory in server_bucket.c). */
#include "base/errors.h"
#include "map/bucket.h"
#include "map/map_internal.h"

static bool is_text(const char *text, size_t room)
{
    return text[0] != '\0' && memchr(text, 0, room);
}

bool map_bucket_valid(const struct map_bucket_place *place)
{
    return is_text(place->name, sizeof place->name) &&
           is_text(place->endpoint, sizeof place->endpoint) &&
           is_text(place->bucket, sizeof place->bucket) &&
           memchr(place->region, 0, sizeof place->region);
}

bool map_tier_valid(const struct map_view *view, const struct map_volume *volume)
{
    return (volume->tier <= view->header->bucket_count || volume->tier == MAP_TIER_OFF) &&
           volume->evict_percent <= MAP_EVICT_PERCENT_MAX &&
           (volume->evict_percent == 0 || volume->evict_s == 0);
}

uint32_t map_view_bucket_named(const struct map_view *view, const char *name)
{
    for (uint32_t i = 0; i < view->header->bucket_count; i++) {
        if (strcmp(view->buckets[i].place.name, name) == 0)
            return i + 1;
    }
    return 0;
}

struct map_tier_policy map_view_volume_tier(const struct map_view *view, uint32_t volume)
{
    const struct map_volume *found = map_view_volume(view, volume);
    struct map_tier_policy policy = {0};
    while (found) {
        policy.bucket = policy.bucket ? policy.bucket : found->tier;
        policy.upload_s = policy.upload_s ? policy.upload_s : found->upload_s;
        if (policy.evict_percent == 0 && policy.evict_s == 0) {
            policy.evict_percent = found->evict_percent;
            policy.evict_s = found->evict_s;
        }
        found = found->id ? map_view_volume(view, found->parent) : NULL; /* less than before */
    }
    policy.bucket = policy.bucket == MAP_TIER_OFF ? 0 : policy.bucket;
    policy.upload_s = policy.upload_s ? policy.upload_s : MAP_PACK_AFTER_S;
    if (policy.evict_percent == 0 && policy.evict_s == 0)
        policy.evict_percent = MAP_EVICT_PERCENT;
    return policy;
}

int machine_may_add_bucket(const struct map_view *view, const struct map_bucket_place *place)
{
    if (!map_bucket_valid(place))
        return -EINVAL;
    const struct map_bucket *known =
        map_view_bucket(view, map_view_bucket_named(view, place->name));
    if (!known)
        return view->header->bucket_count < MAP_BUCKETS_MAX ? 0 : -ENOSPC;
    const bool same = strcmp(known->place.endpoint, place->endpoint) == 0 &&
                      strcmp(known->place.bucket, place->bucket) == 0;
    return same ? 0 : -EEXIST; /* U1 */
}

int machine_bucket_add(const struct map_view *view, const struct map_bucket *bucket,
                       struct map_draft *ret_draft)
{
    struct map_size size = map_size_of(view->header);
    int result = machine_may_add_bucket(view, &bucket->place);
    if (result < 0)
        return result == -EINVAL ? result : -ERR_CAS_FAILED;
    uint32_t number = map_view_bucket_named(view, bucket->place.name);
    if (number == 0)
        number = ++size.buckets;
    map_draft_new(ret_draft, size);
    machine_copy_but_nodes(ret_draft, view);
    memcpy(ret_draft->nodes, view->nodes, size.nodes * sizeof view->nodes[0]);
    ret_draft->header->bucket_count = (uint16_t)size.buckets;
    ret_draft->buckets[number - 1] = *bucket;
    return 0;
}

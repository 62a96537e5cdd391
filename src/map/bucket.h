/* SPDX-License-Identifier: MIT */
#ifndef CFS_MAP_BUCKET_H
#define CFS_MAP_BUCKET_H

/* Buckets in the map, and what volumes want of them (theory in server_bucket.c). */

#include "map/map.h"

/* Numbers begin at 1. NULL: this map has no such bucket. */
static inline const struct map_bucket *map_view_bucket(const struct map_view *view, uint32_t number)
{
    return number > 0 && number <= view->header->bucket_count ? &view->buckets[number - 1] : NULL;
}
/* The number of the bucket with this name, or 0. */
uint32_t map_view_bucket_named(const struct map_view *view, const char *name);

/* The settings of struct map_volume, with inheritance and defaults applied. */
struct map_tier_policy {
    uint32_t bucket; /* 0: the volume has none */
    uint32_t upload_s;
    uint32_t evict_percent; /* exactly one of these two is 0 */
    uint32_t evict_s;
};
struct map_tier_policy map_view_volume_tier(const struct map_view *view, uint32_t volume);

/* Decrypt a bucket's secrets. False: the row was not sealed with this authority. */
must_check bool map_bucket_open(const struct map_bucket *bucket, const char *authority,
                                struct map_bucket_secrets *ret_secrets);
/* The row with these secrets. Other secrets for the same place and authority need another nonce. */
struct map_bucket map_bucket_seal(const struct map_bucket_place *place,
                                  const struct map_bucket_secrets *secrets, const char *authority,
                                  uint64_t nonce);
/* Names of objects begin with this number. So the key is enough to find them. */
uint64_t map_bucket_folder(const uint8_t blob_key[MAP_BLOB_KEY_BYTES]);
/* The number of the bucket that gets backups now, or 0. */
static inline uint32_t map_view_backup_bucket(const struct map_view *view)
{
    for (uint32_t i = 0; i < view->header->bucket_count; i++) {
        if (view->buckets[i].place.backup_s != 0 && !view->buckets[i].place.borrowed)
            return i + 1;
    }
    return 0;
}

/* The first map of a restored cluster: its first node has all groups. buckets: in the place of the
 * lost map's. The caller's. */
struct map_view *map_restored_new(const struct map_view *lost,
                                  const struct map_server_options *first,
                                  const struct map_bucket *buckets);
/* Let a newly formatted node begin with that map, if it is a voter. */
void map_restored_keep(struct store *store, uint32_t node, const struct map_view *view);

#endif

/* SPDX-License-Identifier: MIT */
/* Packs go to a bucket after a second, and leave flash after another one. Now and then an
 * administrator lets them stay on flash, or takes a volume out of the bucket. Every second seed
 * also has backups of the metadata there. LOAD_PACKS makes the packs.
 *
 * Judge. All other loads, whose files are read from blobs and written to again; fsck; and no name
 * in the bucket may have had two bodies, except the roots of backups. */
#include <string.h>

#include "data/data.h"
#include "map/admin.h"
#include "object/object_sim.h"
#include "world.h"

enum { RARE = 16, BACKUP_S = 5, HOUR_S = 3600 };
#define PATIENCE_NS (10 * NS_PER_S)

/* At the end, too: the last judges are to read from blobs. */
static may_yield void send_all(struct world *world)
{
    world_set_volume(world, world->map, 0, MAP_VOLUME_EVICT_AFTER, 1);
    world_set_volume(world, world->map, 0, MAP_VOLUME_TIER, 1);
}

static may_yield void setup(struct world *world)
{
    struct map_bucket_place place = {.name = "cold"};
    struct map_bucket_secrets secrets = {0};
    struct object_config config;
    object_sim_config(world->store, &config);
    data_bucket_from_config(&config, &place, &secrets);
    place.backup_s = world->scenario.seed / 2 % 2 ? BACKUP_S : 0;
    int result = map_client_add_bucket(world->map, &place, &secrets, env_now_ns() + PATIENCE_NS);
    if (result < 0)
        world_fail(world, "the bucket cannot be added: %s", error_name(result));
    world_set_volume(world, world->map, 0, MAP_VOLUME_UPLOAD, 1);
    send_all(world);
}

static may_yield void step(struct world_client *client)
{
    struct world *world = client->world;
    const struct map_view *view = map_client_view(client->map);
    if (world_below(world, RARE) != 0 || !view)
        return;
    const uint32_t volume = world_below(world, view->header->volume_count);
    const bool stays = world_below(world, 4) == 0;
    if (world_below(world, 2))
        world_set_volume(world, client->map, volume, MAP_VOLUME_EVICT_AFTER, stays ? HOUR_S : 1);
    else
        world_set_volume(world, client->map, volume, MAP_VOLUME_TIER, stays ? MAP_TIER_OFF : 1);
}

static uint32_t check(struct world *world)
{
    for (const char *key = ""; (key = object_sim_next(world->store, key)) != NULL;) {
        if (!strstr(key, "/root-") && object_sim_reuses(world->store, key) > 0)
            world_fail(world, "%s in the bucket has had two bodies", key);
    }
    return 0;
}

const struct load load_tier = {"tier", setup, step, send_all, check};

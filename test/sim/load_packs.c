/* SPDX-License-Identifier: MIT */
/* What rests for a second is packed, by a code that an administrator changes now and then.
 *
 * Judge. All other loads, whose files are packed, read from packs, and written to again; fsck,
 * which counts what is in packs; and in the end no cell may be missing (cluster_is_whole). */
#include <errno.h>

#include "changes.h"
#include "map/admin.h"
#include "world.h"

enum { RARE = 16, DATA_MAX = 4 };
#define PATIENCE_NS (10 * NS_PER_S)

void world_set_volume(struct world *world, struct map_client *map, uint32_t volume,
                      enum map_volume_setting setting, uint64_t value)
{
    int result = map_client_set_volume(map, volume, setting, value, env_now_ns() + PATIENCE_NS);
    world_tell(world, "volume %u gets setting %u: %llu: %d", volume, setting,
               (unsigned long long)value, result);
    if (result < 0 && result != -ERR_NO_QUORUM && result != -ERR_TIMED_OUT && result != -ENOENT)
        world_fail(world, "volume %u, setting %u: %s", volume, setting, error_name(result));
}

void world_set_redundancy(struct world *world, struct map_client *map, uint32_t volume,
                          uint32_t data)
{
    /* Fewer cells with parity than there are copies to lose could lose data. */
    const uint32_t parity = world->scenario.copies - 1;
    if (parity > 0 && data + parity <= changes_live(world))
        world_set_volume(world, map, volume, MAP_VOLUME_REDUNDANCY, map_redundancy(data, parity));
}

static void setup(struct world *world)
{
    world_set_volume(world, world->map, 0, MAP_VOLUME_PACK_AFTER, 1);
    if (world->scenario.seed % 2 && (world->scenario.loads & 1u << LOAD_STREAMS))
        world_set_volume(world, world->map, 0, MAP_VOLUME_DEDUP, 1 + MAP_DEDUP_ON);
}

static void step(struct world_client *client)
{
    struct world *world = client->world;
    const struct map_view *view = map_client_view(client->map);
    if (world_below(world, RARE) != 0 || !view)
        return;
    const uint32_t volume = world_below(world, view->header->volume_count);
    switch (world_below(world, 4)) {
    case 0:
        world_set_volume(world, client->map, volume, MAP_VOLUME_SQUEEZE,
                         1 + world_below(world, MAP_SQUEEZE_AUTO + 1));
        return;
    case 1:
        world_set_volume(world, client->map, volume, MAP_VOLUME_DEDUP,
                         1 + world_below(world, MAP_DEDUP_ON + 1));
        return;
    default:
        break;
    }
    world_set_redundancy(world, client->map, volume, 1 + world_below(world, DATA_MAX));
}

const struct load load_packs = {"packs", setup, step, NULL, NULL};

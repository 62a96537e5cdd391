/* SPDX-License-Identifier: MIT */
/* An administrator changes the number of copies of volumes, while programs use their files.
 *
 * Judge. All other loads, whose files move; fsck, which tells of objects that were left; and in the
 * end no volume may have files to move (cluster_is_whole). */
#include <errno.h>

#include "changes.h"
#include "map/admin.h"
#include "world.h"

enum { RARE = 8, MORE = 3 };
#define PATIENCE_NS (10 * NS_PER_S)

static void step(struct world_client *client)
{
    struct world *world = client->world;
    const struct map_view *view = map_client_view(client->map);
    if (world_below(world, RARE) != 0 || !view)
        return;
    uint32_t volume = world_below(world, view->header->volume_count);
    uint32_t most = MIN(changes_live(world), (uint32_t)MAP_COPIES_USUAL);
    uint32_t copies = world->scenario.copies + world_below(world, MORE); /* fewer could lose data */
    if (copies > most)
        copies = 0; /* as the cluster has */
    int result = map_client_set_volume(client->map, volume, MAP_VOLUME_REDUNDANCY,
                                       copies ? map_redundancy(1, copies - 1) : 0,
                                       env_now_ns() + PATIENCE_NS);
    world_tell(world, "client%u wants %u copies of volume %u: %d", client->index, copies, volume,
               result);
    if (result < 0 && result != -ERR_NO_QUORUM && result != -ERR_TIMED_OUT && result != -ENOENT)
        world_fail(world, "volume %u cannot have %u copies: %s", volume, copies,
                   error_name(result));
}

const struct load load_copies = {"copies", NULL, step, NULL, NULL};

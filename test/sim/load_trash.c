/* SPDX-License-Identifier: MIT */
/* What clients remove stays in the trash for a while, and some of it comes back.
 *
 * An administrator changes for how long. Each client makes files and directories of its own,
 * removes them, and restores them. A directory is mostly in another group than its name, so its
 * removal and its return are transactions of two groups.
 *
 * Judge. What was restored is there, by its old number. All other loads, whose files go to the
 * trash, too; and fsck, which tells of what is neither there nor to be deleted. */
#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>

#include "client/client_trash.h"
#include "map/admin.h"
#include "world.h"

enum { RARE = 8 };
#define PATIENCE_NS (10 * NS_PER_S)

static may_yield void set_time(struct world *world, struct map_client *map)
{
    static const uint32_t times_s[] = {0, 1, 8, 3600, 3600};
    uint32_t time_s = times_s[world_below(world, ARRAY_COUNT(times_s))];
    int result =
        map_client_set_volume(map, 0, MAP_VOLUME_TRASH, time_s, env_now_ns() + PATIENCE_NS);
    world_tell(world, "files stay in the trash for %u s: %d", time_s, result);
    if (result < 0 && result != -ERR_TIMED_OUT)
        world_fail(world, "no trash: %s", error_name(result));
}

static may_yield void setup(struct world *world)
{
    set_time(world, world->map);
}

/* Servers did not answer in time, or there is no room. */
static bool is_fine(struct world *world, int result)
{
    return result == 0 || result == -EIO || world_is_full(world, result);
}

static may_yield void step(struct world_client *client)
{
    struct world *world = client->world;
    const bool is_dir = world_below(world, 2);
    struct wire_attr attr, there;
    char name[32];
    if (world_below(world, RARE) == 0) {
        set_time(world, client->map);
        return;
    }
    int bytes = snprintf(name, sizeof name, "trash%u.%llu",
                         client->index + world->cluster.site * SCENARIO_CLIENTS_MAX,
                         (unsigned long long)world->ops);
    const struct client_place place = {CFS_ROOT_INO, slice_of(name, (size_t)bytes)};
    int result = client_mknod(client->client, &world_root, &place,
                              is_dir ? S_IFDIR | 0755 : S_IFREG | 0644, 0, &attr);
    if (result == 0)
        result = is_dir ? client_rmdir(client->client, &world_root, place.dir, place.name)
                        : client_unlink(client->client, &world_root, place.dir, place.name);
    if (!is_fine(world, result))
        world_fail(world, "/%s cannot be made and removed: %s", name, error_name(result));
    if (result < 0)
        return;
    result = client_restore(client->client, &world_root, &(struct client_trash_id){.ino = attr.ino},
                            &place, &there);
    if (result != -ESTALE && !is_fine(world, result)) /* ESTALE: its time may have been over */
        world_fail(world, "/%s cannot be restored: %s", name, error_name(result));
    if (result < 0)
        return;
    result = client_lookup(client->client, &world_root, place.dir, place.name, &there);
    if (!is_fine(world, result) || (result == 0 && there.ino != attr.ino))
        world_fail(world, "/%s is not there after it was restored: %s", name, error_name(result));
}

const struct load load_trash = {"trash", setup, step, NULL, NULL};

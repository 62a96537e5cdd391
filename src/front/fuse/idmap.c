/* SPDX-License-Identifier: MIT */
/* Who calls, on a mount with the option idmap.
 *
 * Problem. owner.c has to know whether the caller is an inode's owner. But such a mount can be
 * mounted again with other numbers. Linux then names the caller only when he makes something, and
 * never says by which mount he has come.
 *
 * Way. /proc tells who he is. statmount(2) tells how the mounts in his namespace show the owner.
 * He is the owner if one of them says so, or if the numbers are equal.
 *
 *     stored 1001 --> a mount's range (1000, 101000, 10) --> shown 101001 = the caller?
 *
 * Invariants.
 * Y1. A caller gains nothing if Linux does not tell. Without ranges, only equal numbers count. If
 *     /proc does not show him, he is nobody.
 * Y2. A caller who has had his answer may be gone, and his number may be that of a thread of root.
 *
 * Limits. Only root can make such a mount, so all of them count, also one that the caller cannot
 * reach. One that is detached does not count. Nothing tells the ranges before Linux 6.15, or if our
 * process is not root's.
 *
 * Not here. Most calls need none of this, because the kernel's word counts for them (sure.c). */
#include "front/fuse/idmap.h"

#include "base/mem.h"
#include "env/mount_ids.h"
#include "front/fuse/aside.h"
#include "front/fuse/patience.h"

struct fuse_idmap {
    uint32_t thread;
    uint32_t device;
    int result;
    struct mount_ranges ids[2]; /* by enum fuse_id_kind */
};

static int64_t on_helper(void *arg)
{
    struct fuse_idmap *map = arg;
    map->result = mount_ids_read(map->thread, map->device, map->ids, map->ids + FUSE_GROUP);
    return 0;
}

static may_yield struct fuse_idmap *map_new(struct fuse_request *request)
{
    struct fuse_idmap *map = mem_alloc(sizeof *map);
    map->thread = request->head.pid;
    map->device = request->front->notifier.device_number;
    map->result = map->device ? 0 : -EOPNOTSUPP;
    map->ids[FUSE_USER].count = map->ids[FUSE_GROUP].count = 0;
    if (map->result == 0 && request->device->aside)
        fuse_aside_call(request->device->aside, on_helper, map);
    return map;
}

bool fuse_idmap_learn(struct fuse_request *request)
{
    if (!request->front->options.idmap)
        return true;
    char text[FUSE_CALLER_TEXT];
    const uint32_t uid =
        fuse_caller_status(request, text) ? fuse_status_id(text, "\nUid:") : FUSE_ID_UNKNOWN;
    if (uid == 0)
        return request->replied; /* Y2 */
    if (uid != FUSE_ID_UNKNOWN && !request->idmap)
        request->idmap = map_new(request);
    return true; /* Y1 */
}

bool fuse_idmap_tells(struct fuse_request *request)
{
    return fuse_idmap_learn(request) && request->idmap && request->idmap->result == 0;
}

static bool walk(const struct fuse_request *request, enum fuse_id_kind kind, bool to_shown,
                 uint32_t *at, uint32_t *id)
{
    const struct mount_ranges *ids = request->idmap ? &request->idmap->ids[kind] : NULL;
    if (*at == 0) {
        *at = 1;
        return true;
    }
    while (ids && *at <= ids->count) {
        const struct mount_range *range = &ids->ranges[(*at)++ - 1];
        const uint32_t first = to_shown ? range->stored : range->shown;
        if (*id >= first && *id - first < range->count) {
            *id = (to_shown ? range->shown : range->stored) + (*id - first);
            return true;
        }
    }
    return false;
}

bool fuse_idmap_shown(const struct fuse_request *request, enum fuse_id_kind kind, uint32_t stored,
                      uint32_t *at, uint32_t *ret_shown)
{
    *ret_shown = stored;
    return walk(request, kind, true, at, ret_shown);
}

bool fuse_idmap_stored(const struct fuse_request *request, enum fuse_id_kind kind, uint32_t shown,
                       uint32_t *at, uint32_t *ret_stored)
{
    *ret_stored = shown;
    return walk(request, kind, false, at, ret_stored);
}

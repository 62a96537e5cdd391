/* SPDX-License-Identifier: MIT */
#include "client/client_volume.h"

#include <string.h>

#include "base/mem.h"
#include "client/client_internal.h"
#include "env/gather.h"
#include "map/admin.h"

#define RETAIN_TRY_NS (4 * NS_PER_S) /* below SNAPSHOT_FLUSHED_NS: mounts keep nothing back */
enum { FLUSH_FIBERS = 64 };

/* The number of the snapshot that has the name now. META_SNAPSHOTS: none has it; 0: not known. */
static may_yield uint32_t number_of(struct client *client, const struct client_cred *cred,
                                    const struct client_place *place)
{
    const struct slice name = slice_of(META_SNAPSHOTS_NAME, strlen(META_SNAPSHOTS_NAME));
    const uint64_t list = client_past_list(client, place->dir, name);
    struct wire_attr attr;
    struct past_id id;
    const int result = list ? client_lookup(client, cred, list, place->name, &attr) : -EINVAL;
    if (result == -ENOENT)
        return META_SNAPSHOTS;
    return result == 0 && client_past_find(client, attr.ino, &id) ? id.snapshot : 0;
}

static may_yield int ask_snapshot(struct client *client, const struct client_cred *cred,
                                  const struct client_place *place, uint32_t mode,
                                  uint32_t *ret_silent)
{
    struct meta_call meta = {
        .type = RPC_SNAPSHOT,
        .req = {.ino = place->dir, .mode = mode, .change = env_entropy_u64() | 1},
        .name = place->name,
    };
    if (mode == 0)
        meta.req.offset = number_of(client, cred, place);
    int result = meta_call(client, cred, &meta);
    *ret_silent = result != 0    ? 0
                  : meta.rep.eof ? CLIENT_SILENT_UNKNOWN
                                 : (uint32_t)meta.rep.open_id;
    meta_call_fini(&meta);
    return result;
}

int client_snapshot(struct client *client, const struct client_cred *cred,
                    const struct client_place *place, bool take, uint32_t *ret_silent)
{
    return ask_snapshot(client, cred, place, take ? 1 : 0, ret_silent);
}

int client_flush_mounts(struct client *client, const struct client_cred *cred, uint64_t ino,
                        uint32_t *ret_silent)
{
    const struct client_place place = {ino, slice_of("-", 1)}; /* of no snapshot */
    return ask_snapshot(client, cred, &place, 2, ret_silent);
}

/* A group without a primary is passed over: it may never have one again. */
static may_yield int flush_group(void *context, uint32_t index)
{
    struct client *client = context;
    const struct map_group *group = &map_client_view(client->map)->groups[index];
    uint32_t cold_starts;
    return group->primary == 0 ? 0 : MIN(client_sync_group(client, group->id, &cold_starts), 0);
}

static may_yield int flush_groups(struct client *client)
{
    return gather_each(map_client_view(client->map)->header->group_count,
                       (struct gather_width){"client-flush", FLUSH_FIBERS}, flush_group, client);
}

/* N4 of map/retain.c */
int client_retain(struct client *client, const struct client_cred *cred, uint64_t ino,
                  uint64_t until_s, uint32_t *ret_silent)
{
    const struct map_volume *volume = map_view_volume_at(map_client_view(client->map), ino);
    if (!volume)
        return -EINVAL;
    const uint32_t id = volume->id;
    int result = client_flush_mounts(client, cred, ino, ret_silent);
    const uint64_t deadline_ns = env_now_ns() + RETAIN_TRY_NS;
    if (result == 0)
        result = flush_groups(client);
    if (result == 0)
        result = map_client_set_volume(client->map, id, MAP_VOLUME_RETAIN, until_s, deadline_ns);
    if (result < 0)
        return result;
    return flush_groups(client) < 0 ? -ERR_TIMED_OUT : 0;
}

/* Y4 of meta/op_volume.c. A flush succeeds also if a cold start has taken the directory before. */
int client_add_volume(struct client *client, const struct client_cred *cred,
                      const struct map_volume *volume, uint64_t deadline_ns)
{
    struct wire_attr attr;
    int result = client_sync_inode(client, volume->root);
    if (result == 0)
        result = client_getattr_plain(client, cred, volume->root, &attr);
    return result < 0 ? result : map_client_add_volume(client->map, volume, deadline_ns);
}

int client_set_volume(struct client *client, const struct client_cred *cred, uint64_t ino,
                      bool begins)
{
    struct meta_call meta = {.type = RPC_VOLUME, .req = {.ino = ino, .mode = begins}};
    return meta_call_change(client, cred, &meta);
}

#define WITHDRAW_NS (10 * NS_PER_S)

/* Its snapshot or its directory has gone. In the map, it would keep or revive the snapshot. */
static may_yield int withdraw_clone(struct client *client, const struct client_cred *cred,
                                    uint64_t dir)
{
    const int result = client_set_volume(client, cred, dir, false);
    const uint64_t deadline_ns = env_now_ns() + WITHDRAW_NS;
    const struct map_volume *volume = map_view_volume_at(map_client_view(client->map), dir);
    if (result < 0 && result != -ESTALE && result != -ENOENT)
        return result;
    return volume ? map_client_remove_volume(client->map, volume->id, deadline_ns) : 0;
}

int client_clone(struct client *client, const struct client_cred *cred, const struct wire_attr *dir,
                 uint64_t origin, uint64_t deadline_ns)
{
    const struct map_view *view = map_client_view(client->map);
    const struct map_volume *from = NULL;
    struct past_id id = {0};
    if (client_is_past(origin) && client_past_find(client, origin, &id))
        from = map_view_volume_at(view, id.ino);
    if (!from || from->id != id.volume || id.snapshot == META_SNAPSHOTS)
        return -EINVAL;
    const struct map_volume volume = {.root = dir->ino,
                                      .parent = dir->volume,
                                      .origin = id.volume,
                                      .origin_snapshot = id.snapshot};
    int result = client_add_volume(client, cred, &volume, deadline_ns);
    if (result < 0)
        return result;
    result = client_set_volume(client, cred, dir->ino, true);
    if (result != -ESTALE && result != -ENOENT)
        return result;
    const int withdrawn = withdraw_clone(client, cred, dir->ino);
    return withdrawn < 0 ? withdrawn : result;
}

int client_schedule(struct client *client, const struct client_cred *cred, uint64_t ino,
                    const struct wire_schedule *set, struct wire_schedule *ret_schedule)
{
    struct meta_call meta = {.type = RPC_SCHEDULE, .req = {.ino = ino}};
    if (set)
        meta.value = slice_of(set, sizeof *set);
    int result = meta_call(client, cred, &meta);
    if (result == 0 && meta.tail.bytes != sizeof *ret_schedule)
        result = -ERR_CORRUPT_WIRE;
    if (result == 0)
        memcpy(ret_schedule, meta.tail.data, sizeof *ret_schedule);
    meta_call_fini(&meta);
    return result;
}

/* ---- what has changed ------------------------------------------------------------------------ */

static int take_changed(struct client_changes *changes, struct slice tail)
{
    struct wire_changed changed;
    if (tail.bytes % sizeof changed != 0)
        return -ERR_CORRUPT_WIRE;
    for (uint64_t at = 0; at < tail.bytes; at += sizeof changed) {
        memcpy(&changed, (const uint8_t *)tail.data + at, sizeof changed);
        if (changed.ino == 0 || client_is_past(changed.ino))
            return -ERR_CORRUPT_WIRE;
        if (changes->count == changes->room) {
            changes->room = MAX(2 * changes->room, 64u);
            changes->all = mem_realloc(changes->all, changes->room * sizeof changes->all[0]);
        }
        changes->all[changes->count++] = changed;
    }
    return 0;
}

/* All that one group knows of, page by page. */
static may_yield int ask_for_changed(struct client *client, struct wire_meta_req *req,
                                     uint32_t group, struct client_changes *changes)
{
    struct wire_meta_rep rep = {0};
    int result = 0;
    req->ino2 = req->offset = 0;
    while (result == 0 && !rep.eof) {
        const uint32_t before = changes->count;
        struct slice tail;
        struct map_ask call = {
            .type = RPC_CHANGED,
            .route = MAP_ROUTE_GROUP,
            .group = group,
            .body = req,
        };
        result = client_call(client, &call);
        if (result == 0 && !rpc_reply_body(&call.rpc, &rep, sizeof rep, &tail))
            result = -ERR_CORRUPT_WIRE;
        if (result == 0)
            result = take_changed(changes, slice_of(tail.data, MIN(rep.tail_bytes, tail.bytes)));
        map_ask_fini(&call);
        if (result == 0 && !rep.eof && changes->count == before)
            result = -ERR_CORRUPT_WIRE;
        if (result == 0 && changes->count > before) {
            req->ino2 = changes->all[changes->count - 1].ino;
            req->offset = changes->all[changes->count - 1].last;
        }
    }
    return result;
}

int client_changed(struct client *client, uint64_t older, uint64_t newer,
                   struct client_changes *ret_changes)
{
    struct map_view *view = map_view_get(map_client_view(client->map));
    struct wire_meta_req req = {
        .session = client->session, .flags = META_CRED_CHECKED, .ino = CFS_ROOT_INO};
    struct past_id from = {0}, to = {.ino = newer};
    int result = 0;
    *ret_changes = (struct client_changes){0};
    if (!client_past_find(client, older, &from) ||
        (client_is_past(newer) && !client_past_find(client, newer, &to)))
        result = -ESTALE;
    else if (from.ino != to.ino || from.snapshot == META_SNAPSHOTS ||
             to.snapshot == META_SNAPSHOTS || (to.snapshot != 0 && to.snapshot < from.snapshot))
        result = -EINVAL;
    req.volume = from.volume;
    req.snapshot = from.snapshot;
    req.size = to.snapshot;
    for (uint32_t i = 0; i < view->header->group_count && result == 0; i++) {
        if (view->groups[i].kind == MAP_GROUP_META)
            result = ask_for_changed(client, &req, view->groups[i].id, ret_changes);
    }
    map_view_put(view);
    return result;
}

void client_changes_fini(struct client_changes *changes)
{
    mem_free(changes->all);
    *changes = (struct client_changes){0};
}

struct map_asker *client_asker(struct client *client)
{
    return &client->asker;
}

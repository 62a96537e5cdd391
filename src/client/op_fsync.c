/* SPDX-License-Identifier: MIT */
/* fsync: the size and times, the data groups written to, the inode's group; all at once. */
#include "client/client_internal.h"

#include <string.h>

#include "base/assert.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"

static may_yield int sync_meta(struct client *client, uint64_t ino, uint32_t *ret_group,
                               uint32_t *ret_cold_starts)
{
    struct meta_call meta = {.type = RPC_SYNC, .req.ino = ino};
    int result = meta_call(client, NULL, &meta);
    *ret_group = meta.call.answered_by_group;
    *ret_cold_starts = meta.call.cold_starts;
    meta_call_fini(&meta);
    return result;
}

int client_sync_group(struct client *client, uint32_t group, uint32_t *ret_cold_starts)
{
    struct wire_obj_req req = {.session = client->session};
    struct map_ask call = {
        .type = RPC_OBJ_SYNC,
        .route = MAP_ROUTE_GROUP,
        .group = group,
        .body = &req,
    };
    int result = client_call(client, &call);
    if (result >= 0)
        *ret_cold_starts = call.cold_starts;
    map_ask_fini(&call);
    return result;
}

struct sync_group {
    struct gather *gather;
    struct client *client;
    void *work; /* of the fiber that waits for it */
    uint32_t group;
    uint32_t cold_starts; /* when it answered */
};

static may_yield void sync_group_fiber(void *arg)
{
    struct sync_group *sync = arg;
    fiber_set_work(sync->work);
    int result = PLANT(CLIENT_FSYNC_PARTIAL)
                     ? 0
                     : client_sync_group(sync->client, sync->group, &sync->cold_starts);
    gather_done(sync->gather, result < 0 ? result : 0);
}

/* Ask the groups of the dirty rows and the inode's own; syncs: room for all of them. */
static may_yield int ask_groups(struct client_inode *inode, struct sync_group *syncs,
                                uint32_t *ret_count)
{
    struct gather gather;
    uint32_t count = 0;
    gather_init(&gather);
    const struct map_group *home = inode->ino ? client_inode_home(inode) : NULL;
    uint32_t home_id = home ? home->id : 0;
    for (uint32_t i = 0; i < inode->dirty_count; i++) {
        const struct client_dirty *dirty = &inode->dirty[i];
        if (dirty->group == home_id)
            continue; /* the SYNC below */
        gather.pending++;
        syncs[count] =
            (struct sync_group){&gather, inode->client, fiber_work(), dirty->group, dirty->life};
        fiber_spawn("client-sync", sync_group_fiber, &syncs[count++]);
    }
    int own_result = 0;
    if (inode->ino) {
        struct sync_group *own = &syncs[count++];
        own_result = sync_meta(inode->client, inode->ino, &own->group, &own->cold_starts);
    }
    int result = gather_wait(&gather);
    *ret_count = count;
    return result < 0 ? result : own_result;
}

/* The program was killed or interrupted. What it would have been told is for the next fsync. */
static bool nobody_listens(void)
{
    return client_patience_over(0);
}

static may_yield int sync_groups(struct client_inode *inode)
{
    uint64_t covers = inode->client->changes;
    struct sync_group *syncs = mem_alloc((inode->dirty_count + 1) * sizeof *syncs);
    uint32_t count;
    bool lost = false;
    int result = ask_groups(inode, syncs, &count);
    if (result == 0 && nobody_listens())
        result = -EIO;
    for (uint32_t i = 0; result == 0 && i < count; i++)
        lost |= client_dirty_flushed(inode, syncs[i].group, covers, syncs[i].cold_starts);
    mem_free(syncs);
    if (!lost)
        return result;
    log_warn("client-fsync",
             "ino=%llx why=\"all servers of a group restarted since the last write\" "
             "effect=\"fsync fails once: what was written since the last one may be lost\"",
             (unsigned long long)inode->ino);
    return -EIO;
}

/* What an earlier process changed may belong to any inode (kept.c). */
static may_yield int sync_before(struct client *client)
{
    struct client_inode *before = client->before;
    uint64_t began = client->changes;
    if (!before || before->dirty_count == 0)
        return 0;
    int result = sync_groups(before);
    if (result < 0 && !nobody_listens())
        client_dirty_told(before, began);
    return result;
}

/* times: also those that the client has kept back. */
static may_yield int sync_inode(struct client *client, uint64_t ino, bool times)
{
    struct client_inode *inode = client_inode_take(client, ino);
    uint64_t began = client->changes;
    int result = times ? client_inode_flush(inode) : behind_settle(inode);
    if (result == 0)
        result = delegated_sync(client, ino);
    if (result == 0)
        result = sync_before(client);
    if (result == 0)
        result = sync_groups(inode);
    if (result < 0 && !nobody_listens())
        client_dirty_told(inode, began);
    const int unheard = nobody_listens() ? 0 : loss_tell_unheard(inode);
    client_inode_put(inode);
    return result < 0 ? result : unheard;
}

int client_sync_inode(struct client *client, uint64_t ino)
{
    return sync_inode(client, ino, true);
}

static may_yield int sync_file(struct client_file *file, bool times)
{
    int result = sync_inode(file->client, file->inode->ino, times);
    int error = nobody_listens() ? -EIO : client_file_error(file);
    return result < 0 ? result : error;
}

int client_fsync(struct client_file *file)
{
    return sync_file(file, true);
}

int client_fdatasync(struct client_file *file)
{
    return sync_file(file, false);
}

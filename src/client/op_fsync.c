/* SPDX-License-Identifier: MIT */
/* fsync: send what was kept back, and have each group flush that has a change of the inode.
 *
 *     bytes to objects --> size to the inode's group --> SYNC of that group --.
 *                     `--> OBJ_SYNC of the other groups ----------------------+--> answer
 *
 * The request with the size announces the SYNC, so all disks flush at the same time. A group that
 * changes after its OBJ_SYNC was sent is asked again. What counts as durable is in dirty.c. */
#include "client/client_internal.h"

#include <string.h>

#include "base/assert.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"

static may_yield int sync_meta(struct client *client, uint64_t ino, uint32_t *ret_group,
                               uint32_t *ret_cold_starts)
{
    /* O_SYNC asks between two parts of a call (H31 in held.c). */
    const struct client_inode *inode = client_inode_find(client, ino);
    struct meta_call meta = {.type = RPC_SYNC,
                             .req = {.ino = ino, .flags = inode ? held_part_flags(inode) : 0}};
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

/* The flushes that one fsync has asked for. */
struct round {
    struct client_inode *inode;
    void *work; /* of the fiber that waits for it */
    struct gather gather;
    struct list flushes;
    uint64_t covers;   /* the dirty rows up to this change have been asked for, */
    uint32_t left_out; /* but for that of this group */
};

struct flush {
    struct list link;
    struct round *round;
    uint64_t covers; /* the client's changes when it was asked for */
    uint32_t group;
    uint32_t cold_starts; /* when it answered */
};

static void round_begin(struct round *round, struct client_inode *inode)
{
    *round = (struct round){.inode = inode, .work = fiber_work()};
    gather_init(&round->gather);
    list_init(&round->flushes);
}

static struct flush *flush_new(struct round *round, uint32_t group)
{
    struct flush *flush = mem_alloc(sizeof *flush);
    *flush =
        (struct flush){.round = round, .covers = round->inode->client->changes, .group = group};
    list_init(&flush->link);
    list_push_back(&round->flushes, &flush->link);
    return flush;
}

static may_yield void flush_fiber(void *arg)
{
    struct flush *flush = arg;
    struct round *round = flush->round;
    fiber_set_work(round->work);
    int result = PLANT(CLIENT_FSYNC_PARTIAL)
                     ? 0
                     : client_sync_group(round->inode->client, flush->group, &flush->cold_starts);
    gather_done(&round->gather, MIN(result, 0));
}

/* Ask the groups that have changed since the last call, but for the inode's own (D2 in dirty.c). */
static void round_ask_others(struct round *round)
{
    const struct client_inode *inode = round->inode;
    const struct map_group *home = inode->ino ? client_inode_home(inode) : NULL;
    const uint32_t home_id = home ? home->id : 0;
    for (uint32_t i = 0; i < inode->dirty_count; i++) {
        const struct client_dirty *dirty = &inode->dirty[i];
        const bool asked = (dirty->last <= round->covers && dirty->group != round->left_out) ||
                           (round->covers != 0 && PLANT(CLIENT_FSYNC_HASTY));
        if (asked || dirty->group == home_id)
            continue;
        struct flush *flush = flush_new(round, dirty->group);
        flush->cold_starts = dirty->life;
        round->gather.pending++;
        fiber_spawn("client-sync", flush_fiber, flush);
    }
    round->covers = inode->client->changes;
    round->left_out = home_id;
}

static may_yield int round_ask_all(struct round *round)
{
    const struct client_inode *inode = round->inode;
    round_ask_others(round);
    if (!inode->ino)
        return 0;
    struct flush *own = flush_new(round, 0);
    return sync_meta(inode->client, inode->ino, &own->group, &own->cold_starts);
}

/* The program was killed or interrupted. What it would have been told is for the next fsync. */
static bool nobody_listens(void)
{
    return client_patience_over(0);
}

/* Wait for the answers. result: of the fsync so far. */
static may_yield int round_end(struct round *round, int result)
{
    const int others = gather_wait(&round->gather);
    bool lost = false;
    if (result == 0)
        result = others;
    if (result == 0 && nobody_listens())
        result = -EIO;
    for (struct list *link; (link = list_pop_front(&round->flushes));) {
        struct flush *flush = list_entry(link, struct flush, link);
        if (result == 0)
            lost |=
                client_dirty_flushed(round->inode, flush->group, flush->covers, flush->cold_starts);
        mem_free(flush);
    }
    if (!lost)
        return result;
    log_warn("client-fsync",
             "ino=%llx why=\"all servers of a group restarted since the last write\" "
             "effect=\"fsync fails once: what was written since the last one may be lost\"",
             (unsigned long long)round->inode->ino);
    return -EIO;
}

/* What an earlier process changed may belong to any inode (kept.c). */
static may_yield int sync_before(struct client *client)
{
    struct client_inode *before = client->before;
    uint64_t began = client->changes;
    if (!before || before->dirty_count == 0)
        return 0;
    struct round round;
    round_begin(&round, before);
    int result = round_end(&round, round_ask_all(&round));
    if (result < 0 && !nobody_listens())
        client_dirty_told(before, began);
    return result;
}

/* Send what the client has kept back. Groups of data flush while the size or time is on its way. */
static may_yield int send_kept(struct round *round, bool times)
{
    struct client_inode *inode = round->inode;
    inode->behind.syncs++;
    int result = behind_await_bytes(inode);
    if (result == 0) {
        round_ask_others(round);
        result = times ? client_inode_flush(inode) : behind_settle(inode);
    }
    inode->behind.syncs--;
    return result;
}

/* times: also those that the client has kept back. */
static may_yield int sync_inode(struct client *client, uint64_t ino, bool times)
{
    struct client_inode *inode = client_inode_take(client, ino);
    uint64_t began = client->changes;
    struct round round;
    round_begin(&round, inode);
    int result = send_kept(&round, times);
    if (result == 0)
        result = delegated_sync(client, ino);
    if (result == 0)
        result = sync_before(client);
    if (result == 0)
        result = round_ask_all(&round);
    result = round_end(&round, result);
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

/* SPDX-License-Identifier: MIT */
/* Inodes that the client has open or has changed (theory in client.c; known.c decides how long
 * their attributes may be used).
 *
 * An entry lives while it has references, and for longer if there is a modification time to be sent
 * or if there are changes that an fsync through a later open would have to cover (dirty.c). */
#include "client/client_internal.h"

#include <string.h>

#include "base/assert.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "format/wire_snapshot.h"

#define FLUSH_NS (400 * NS_PER_MS) /* then we say that it takes longer */

struct client_inode *client_inode_find(struct client *client, uint64_t ino)
{
    struct htable_node *node = htable_first(&client->inodes, hash_u64(ino));
    return node ? container_of(node, struct client_inode, node) : NULL;
}

struct client_inode *client_inode_take(struct client *client, uint64_t ino)
{
    struct client_inode *inode = client_inode_find(client, ino);
    if (!inode) {
        inode = mem_zalloc(sizeof *inode);
        inode->client = client;
        inode->ino = ino;
        inode->server_ino = client_past_ino(client, ino);
        fiber_mutex_init(&inode->meta_lock);
        fiber_mutex_init(&inode->late_lock);
        fiber_mutex_init(&inode->writer_lock);
        fiber_mutex_init(&inode->append_lock);
        held_init(&inode->held);
        behind_init(&inode->behind);
        list_init(&inode->lazy.link);
        list_init(&inode->lazy.turn);
        list_init(&inode->changed_link);
        list_init(&inode->unregistered);
        htable_insert(&client->inodes, &inode->node, hash_u64(ino));
    }
    return client_inode_get(inode);
}

struct client_inode *client_inode_get(struct client_inode *inode)
{
    client_linger_end(inode);
    inode->refs++;
    return inode;
}

void client_inode_free(struct client_inode *inode)
{
    assert(inode->refs == 0 && !inode->mtime_lazy.ns);
    client_linger_end(inode);
    loss_forget(inode);
    list_remove(&inode->changed_link);
    list_remove(&inode->lazy.link);
    list_remove(&inode->lazy.turn);
    htable_remove(&inode->client->inodes, &inode->node);
    mem_free(inode->inline_data);
    mem_free(inode->dirty);
    mem_free(inode);
}

void client_inode_put(struct client_inode *inode)
{
    assert(inode->refs > 0);
    if (--inode->refs > 0)
        return;
    if (inode->mtime_lazy.ns)
        return; /* a sender of lazy.c will come by, and put it again */
    if (inode->dirty_count || inode->behind.unheard)
        client_linger(inode);
    else
        client_inode_free(inode);
}

void client_on_latched(struct client *client, client_latched_fn fn)
{
    client->latched = fn;
}

void client_latch(struct client *client, uint64_t ino, bool latched)
{
    struct client_inode *inode = client_inode_find(client, ino);
    if (!inode || inode->held.latched == latched)
        return;
    inode->held.latched = latched;
    waitq_wake_all(&inode->held.wait);
}

bool client_is_latched(struct client *client, uint64_t ino)
{
    const struct client_inode *inode = client_inode_find(client, ino);
    return inode && inode->held.latched;
}

const struct map_group *client_inode_home(const struct client_inode *inode)
{
    const struct map_view *view = map_client_view(inode->client->map);
    return view ? map_view_of_ino(view, inode->ino) : NULL;
}

int client_inode_refresh(struct client_inode *inode)
{
    struct wire_attr attr;
    struct meta_call meta = {
        .type = RPC_GETATTR,
        .req = {.ino = inode->ino,
                .flags = inode->held.users > 0 ? META_WRITER : held_part_flags(inode)},
    };
    return meta_call_attr(inode->client, NULL, &meta, &attr);
}

void client_inode_lazy_mtime(struct client_inode *inode, struct file_time mtime)
{
    assert(mtime.ns > 0);
    inode->mtime_lazy.ns = MAX(inode->mtime_lazy.ns, mtime.ns);
    inode->mtime_at_ns = env_now_ns();
    inode->mtime_change = inode->attr.change;
    kept_mtime_note(inode);
    lazy_send_later(inode);
}

/* Has the server refused the late time, because an earlier write of ours came just before it?
 * That write may have its answer already, and the next one may be on its way. */
static bool is_crossed(const struct client_inode *inode, const struct meta_call *meta)
{
    const struct file_time set = meta->rep.attr.mtime;
    const bool is_ours =
        set.ns == inode->behind.told_mtime.ns || set.ns == inode->behind.own_mtime.ns;
    return is_ours && set.ns < meta->req.mtime.ns && inode->mtime_lazy.ns != 0;
}

/* 1: it was crossed, and is to be sent again. */
static may_yield int send_late_once(struct client_inode *inode, uint32_t flags)
{
    struct wire_attr attr;
    struct meta_call meta = {.type = RPC_GROW, .req = {.ino = inode->ino, .flags = flags}};
    if (inode->mtime_lazy.ns) {
        meta.req.offset = inode->mtime_change;
        meta.req.mtime = inode->mtime_lazy;
        meta.req.age_ns = env_now_ns() - inode->mtime_at_ns + 1;
    }
    const uint32_t unsure = inode->unsure;
    meta.req.flags |= unsure > 0 ? META_UNSURE : 0;
    int result = meta_call_attr(inode->client, NULL, &meta, &attr);
    if (result != -ERR_CANCELED && result != -EIO)
        inode->unsure -= MIN(unsure, inode->unsure);
    if (result == 0 && is_crossed(inode, &meta)) {
        inode->mtime_change = attr.change;
        kept_mtime_note(inode);
        lazy_send_later(inode);
        return 1;
    }
    if (result != -ERR_CANCELED)
        client_inode_told(inode, meta.req.mtime, meta.req.mtime); /* or nobody will ever know */
    if (inode->unsure > 0)
        lazy_send_later(inode); /* with its age: others may have set a time since */
    return result;
}

/* Under late_lock. Writes that are sent from now on have the late time, so they do not cross it. */
static may_yield int send_late(struct client_inode *inode, uint32_t flags)
{
    int result = send_late_once(inode, flags);
    if (result == 1)
        result = send_late_once(inode, 0);
    return MIN(result, 0);
}

int client_inode_send_late(struct client_inode *inode)
{
    if (!inode->mtime_lazy.ns)
        return 0;
    fiber_mutex_lock(&inode->late_lock); /* it may be on its way already */
    int result = inode->mtime_lazy.ns ? send_late(inode, 0) : 0;
    fiber_mutex_unlock(&inode->late_lock);
    return result;
}

int client_inode_flush(struct client_inode *inode)
{
    int settled = behind_settle(inode);
    return settled < 0 ? settled : client_inode_send_late(inode);
}

int client_inode_ask_writer(struct client_inode *inode, bool alone, uint64_t end)
{
    struct wire_attr attr;
    struct meta_call meta = {
        .type = RPC_GROW,
        .req = {.ino = inode->ino,
                .size = end,
                .flags = META_WRITER | (alone ? META_ALONE : 0) | (end ? META_AHEAD : 0)},
        .deadline_ns = client_deadline_ns(inode->client, env_now_ns()), /* the lock's wait counts */
    };
    fiber_mutex_lock(&inode->writer_lock);
    meta.req.grant = wire_grant(inode->behind.life, inode->behind.grants);
    if (inode->behind.fenced) /* a shared lease would hide whether others have written (ship.c) */
        meta.req.flags |= META_ALONE;
    meta.req.flags |= held_hurry_flags(inode);
    int result = meta_call_attr(inode->client, NULL, &meta, &attr);
    fiber_mutex_unlock(&inode->writer_lock);
    if (result != -ERR_CROSSED)
        return result;
    fiber_sleep(CLIENT_BACKOFF_MIN_NS); /* a recall is here, or on its way */
    return 0;
}

/* While one program closes the file, another one may open it, write, and close it, too: its bytes
 * may still wait here, and need the lease. */
bool client_inode_is_written(const struct client_inode *inode)
{
    return inode->writing_files > 0 || (inode->behind.end > 0 && !PLANT(CLIENT_LEASE_DROPPED));
}

int client_inode_end_writer(struct client_inode *inode)
{
    client_access_flush(inode->client, inode->ino);
    fiber_mutex_lock(&inode->writer_lock);
    fiber_mutex_lock(&inode->late_lock);
    bool again = inode->held.writer != CLIENT_READS_ONLY; /* it is ours again */
    bool ends = inode->client->ends || (!again && !client_inode_is_written(inode));
    int result = ends || inode->mtime_lazy.ns ? send_late(inode, ends ? META_WRITER_ENDS : 0) : 0;
    fiber_mutex_unlock(&inode->late_lock);
    fiber_mutex_unlock(&inode->writer_lock);
    return result;
}

void client_flush_ahead(struct client *client, uint64_t ns)
{
    uint64_t until_ns = env_now_ns() + MIN(ns, SNAPSHOT_FLUSHED_NS);
    if (!PLANT(CLIENT_SNAPSHOT_UNFLUSHED))
        client->flushed_until_ns = MAX(client->flushed_until_ns, until_ns);
}

/* Send all that is kept back (W5 in meta/snapshot.c). */
static may_yield int flush_all(struct client *client)
{
    const uint64_t until_ns = env_now_ns() + FLUSH_NS;
    uint64_t count;
    if (PLANT(CLIENT_SNAPSHOT_UNFLUSHED))
        return 0;
    client_flush_ahead(client, SNAPSHOT_FLUSHED_NS);
    struct htable_node **nodes = htable_nodes(&client->inodes, &count);
    for (uint64_t i = 0; i < count; i++) {
        struct client_inode *inode = container_of(nodes[i], struct client_inode, node);
        client_inode_get(inode);
        behind_hurry(inode);
    }
    int result = 0;
    for (uint64_t i = 0; i < count; i++) {
        struct client_inode *inode = container_of(nodes[i], struct client_inode, node);
        if (result == 0 && env_now_ns() >= until_ns)
            result = -ERR_BUSY;
        if (result == 0 && client_inode_flush(inode) == -EIO)
            result = -ERR_BUSY;
        client_inode_put(inode);
    }
    mem_free(nodes);
    return delegated_flush(client, until_ns) ? result : -ERR_BUSY;
}

/* These messages leave the leases on an inode as they are. */
enum { RECALL_OTHERS = RECALL_FLUSH | RECALL_DIRECTORY | RECALL_IF_RUNS | RECALL_IF_WRITES };

static may_yield int serve_other(struct client *client, const struct wire_recall_req *req)
{
    if (req->flags & RECALL_FLUSH)
        return flush_all(client);
    if (req->flags & RECALL_DIRECTORY)
        return delegated_recall(client, req);
    return client_check_use(client, req);
}

static may_yield int serve_held(struct client_inode *inode, const struct wire_recall_req *req)
{
    const uint64_t late_ns = env_now_ns() + CLIENT_PAGES_NS;
    const int result = held_recall(client_inode_get(inode), req);
    if (!(req->flags & RECALL_WRITER) && env_now_ns() >= late_ns) {
        inode->client->stats.late_recalls++;
        log_warn("client-pages", "ino=%llx effect=\"mappings may have shown old bytes\"",
                 (unsigned long long)inode->ino);
    }
    client_inode_put(inode);
    return result;
}

void client_serve_recall(void *context, struct rpc_request *request)
{
    const struct wire_recall_req *req = request->body;
    const struct wire_recall_rep reply = {0};
    struct client *client = context;
    struct client_inode *inode = client_inode_find(client, req->ino);
    int result = 0;
    client->stats.recalls += !(req->flags & RECALL_FLUSH);
    if (req->flags & RECALL_OTHERS) {
        result = serve_other(client, req);
        rpc_reply(request, result, result < 0 ? NULL : &reply, (struct slice){0},
                  (struct buf_slice){0});
        return;
    }
    if (!inode || !(req->flags & RECALL_WRITER))
        known_recalled(client, req->ino, req->change);
    /* First the pages. An adapter that asks for attributes and drops the answer because it was told
     * to forget them, goes on with the pages that it has. */
    if ((req->flags & (RECALL_PAGES | RECALL_WRITER)) && inode)
        result = serve_held(inode, req);
    if ((req->flags & RECALL_LEASE) && client->forget &&
        !((req->flags & RECALL_READS) && client->accesses.unwanted))
        client->forget(client->forget_context, req->ino, request->tail, false);
    if ((req->flags & RECALL_READS) && req->group != 0)
        result = client_access_group_recalled(client, req->ino) ? result : -ERR_BUSY;
    else if (result == 0)
        client_access_recalled(client, req->ino,
                               (req->flags & RECALL_LEASE) && request->tail.bytes == 0);
    rpc_reply(request, result, result < 0 ? NULL : &reply, (struct slice){0},
              (struct buf_slice){0});
}

int client_inode_grow(struct client_inode *inode, uint64_t size, const struct client_end *begun,
                      uint32_t flags)
{
    struct file_time late = inode->mtime_lazy; /* the request carries it, or a newer one */
    /* Bytes that only move are no news: programs may have seen the time that is kept back. */
    bool moves = (flags & META_MOVE_OUT) && late.ns;
    struct meta_call meta = {
        .type = RPC_GROW,
        .req =
            {
                .ino = inode->ino,
                .size = size,
                .change = begun ? begun->change : 0,
                .lives = begun ? begun->life + 1 : 0,
                .mtime = moves ? late : client_now(inode->client),
                .flags = flags,
            },
    };
    struct wire_attr attr;
    int result = meta_call_attr(inode->client, NULL, &meta, &attr);
    if (result != -ERR_CANCELED)
        client_inode_told(inode, late, meta.req.mtime);
    return result;
}

struct file_time client_now(const struct client *client)
{
    return file_time_at(env_wall_ns() + (uint64_t)client->clock_ns);
}

uint64_t client_when_ns(const struct client *client, struct file_time then)
{
    const struct file_time now = client_now(client);
    return env_now_ns() - (now.ns > then.ns ? now.ns - then.ns : 0);
}

void client_inode_told(struct client_inode *inode, struct file_time mtime, struct file_time sent)
{
    if (sent.ns != 0)
        inode->behind.own_mtime = sent;
    /* The server would take our own change for one that a later write has not known of. */
    if (sent.ns != 0 && inode->mtime_lazy.ns > sent.ns && inode->attr.mtime.ns == sent.ns) {
        inode->mtime_change = inode->attr.change;
        kept_mtime_note(inode);
    }
    if (mtime.ns == 0 || inode->mtime_lazy.ns != mtime.ns || inode->unsure > 0)
        return; /* there was none; or there is a later one; or more has to go with it */
    known_time_told(inode->client, inode->ino);
    inode->mtime_lazy.ns = 0;
    kept_mtime_sent(inode);
}

struct file_time client_inode_seen(const struct client_inode *inode, const struct client_end *end)
{
    if (end->mtime.ns == 0)
        return end->mtime;
    /* An earlier request may have had the time of a later write. Another mount's time must not be
     * sent: ship.c would take his write for ours. */
    const struct file_time own = inode->behind.own_mtime;
    const bool counts = own.ns == inode->attr.mtime.ns && own.ns <= client_now(inode->client).ns;
    const uint64_t shown_ns = MAX(inode->mtime_lazy.ns, counts ? own.ns : 0);
    return (struct file_time){MAX(end->mtime.ns, shown_ns)};
}

int client_inode_tell(struct client_inode *inode, uint64_t size, const struct client_end *end,
                      uint32_t flags)
{
    struct file_time late = inode->mtime_lazy, seen = client_inode_seen(inode, end);
    struct meta_call meta = {
        .type = RPC_GROW,
        .leans_on = end->version,
        .kept = end->kept,
        .req =
            {
                .ino = inode->ino,
                .size = size,
                .change = end->change,
                .lives = end->life + 1,
                .mtime = seen.ns ? seen : client_now(inode->client),
                .flags = META_WRITTEN | flags,
            },
    };
    struct wire_attr attr;
    inode->behind.told_mtime = meta.req.mtime;
    inode->behind.told_end = size;
    int result = meta_call_attr(inode->client, NULL, &meta, &attr);
    if (result == 0)
        client_inode_told(inode, late, meta.req.mtime);
    return result;
}

/* SPDX-License-Identifier: MIT */
/* The namespace service.
 *
 * Problem. Names, inodes and their attributes, for many clients at once, with the results that
 * POSIX names, on groups that move between nodes and on nodes that die.
 *
 * Picture. A verb on its way:
 *
 *     RPC -> dispatch.c (table of verbs) -> op.c: decode and check, find the group's state
 *       reading:  op_<verb>.c reads applied + prepared rows ---------------+
 *       changing: replay.c (done before?) -> op_<verb>.c in a transaction  |
 *                 (txn.c: lock, read, change, commit; again if aborted)    |
 *       -> group_wait: all that the answer depends on has committed <------+
 *       -> reply
 *
 * Where rows live. An inode number's top 12 bits are its slot, the map gives the slot's group. The
 * names in a directory are in the group of the directory's inode. A file is born in the slot of
 * its directory, so most verbs concern one group; a directory's slot is random, which spreads
 * the load. A large or hot directory is split over groups (shard.c).
 *
 * Invariants (those of transactions are in txn.c).
 * M1. A directory's inode counts its names (entries) and its subdirectories (nlink - 2), in the
 *     same record that changes them. Inode and names are in one group; so are a shard and its
 *     names.
 * M2. An inode without names has nlink 0 and a row in ORPHAN or in TRASH, or is gone.
 * M3. A file inode's number is used once, even if the group loses all memory: the reservation of
 *     numbers is durable before the first use (serving.c). A directory's is random and checked.
 * M4. A reply leaves when everything that it depends on has committed, and only if this node still
 *     serves the group then.
 * M5. A changing request writes a row that says what it did, in the record of its changes. A
 *     repetition reads that row.
 * M6. A file moved to objects never comes back inline; size and data of an inline file change
 *     in one record.
 *
 * Crash cases. All state is in the group's log; memory (locks, opens, results on their way) is
 * rebuilt or given up by the serving hook (serving.c).
 *
 * Limits. Names are scanned to print a path.
 *
 * Not here. Replication (group), data (data), caching and retries (client). */
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "map/site.h"
#include "meta/clone.h"
#include "meta/feed.h"
#include "meta/meta_internal.h"
#include "meta/participant.h"
#include "meta/past.h"
#include "meta/quota.h"
#include "meta/recall.h"
#include "meta/relocate.h"
#include "meta/lost.h"
#include "meta/take.h"

struct meta_service *meta_service_new(void)
{
    struct meta_service *service = mem_zalloc(sizeof *service);
    htable_init(&service->sessions);
    leases_init(&service->leases);
    htable_init(&service->pins.pinners);
    waitq_init(&service->feed_wait);
    fiber_mutex_init(&service->move_mutex);
    fiber_mutex_init(&service->snapshot_mutex);
    fiber_mutex_init(&service->lock_slices);
    service->split_rules = SPLIT_RULES;
    return service;
}

void meta_service_set_secret(struct meta_service *service, const struct siphash_key *secret)
{
    service->secret = *secret;
}

void meta_service_start(struct meta_service *service, struct rpc *rpc, struct group_host *host,
                        struct map_client *map)
{
    assert(!service->rpc);
    service->rpc = rpc;
    service->host = host;
    service->map = map;
    map_asker_start(&service->asker, rpc, map);
    meta_register_verbs(service);
    meta_register_participant(service);
    rpc_register(rpc, RPC_SNAPSHOT_META, take_serve, service);
    rpc_register_inline(rpc, RPC_PINNER, pins_serve, service);
    rpc_register(rpc, RPC_FILES, lost_serve, service);
    rpc_register(rpc, RPC_QUOTA_ASK, quota_serve_ask, service);
    rpc_register(rpc, RPC_QUOTA_TELL, quota_serve_tell, service);
}

void meta_map_changed(struct meta_service *service, const struct map_view *view)
{
    for (uint32_t i = 0; i < view->header->group_count; i++) {
        const struct map_group *row = &view->groups[i];
        struct group *group =
            row->kind == MAP_GROUP_META ? group_find(service->host, row->id) : NULL;
        struct meta_group *mg = group ? group_user(group) : NULL;
        if (mg)
            participant_map_changed(mg, view);
        if (mg && (mg->loaded || PLANT(META_MOVED_UNLOADED))) { /* else meta_serving starts them */
            meta_mover_kick(mg);
            clone_tidy(mg);
        }
    }
}

/* Records of meta groups are batches; values hold no extents. */
static int refuse_content(void *context, struct group *group, const struct store_log_record *record,
                          struct store_batch *batch)
{
    (void)context;
    (void)batch;
    log_error("meta-record", "group=%u seq=%llu why=\"not a batch\"", group_id(group),
              (unsigned long long)record->seq);
    return -ERR_CORRUPT_DISK;
}

static bool no_content(const struct store_log_record *record)
{
    (void)record;
    return false;
}

static bool no_extent(void *context, struct slice key, struct slice value,
                      struct store_extent *ret_extent)
{
    (void)context;
    (void)key;
    (void)value;
    (void)ret_extent;
    return false;
}

static void no_rebase(void *context, struct slice key, void *value, uint32_t value_bytes,
                      struct store_extent extent)
{
    (void)context;
    (void)key;
    (void)value;
    (void)value_bytes;
    (void)extent;
    WRONG("metadata has no extents");
}

const struct group_content_ops meta_content_ops = {
    .check_row = meta_row_is_valid,
    .check_content = no_content,
    .apply = refuse_content,
    .serving = meta_serving,
    .ceased = meta_ceased,
    .extent_of = no_extent,
    .rebase = no_rebase,
};

int meta_group_of_ino(const struct meta_service *service, uint64_t ino, uint32_t *ret_group)
{
    const struct map_view *view = service->map ? map_client_view(service->map) : NULL;
    if (!view)
        return -ERR_STALE_MAP;
    *ret_group = map_view_of_ino(view, ino)->id;
    return 0;
}

void meta_note_fixed(const struct meta_service *service, bool applies, struct disk_inode *row)
{
    const struct map_view *view = service->map ? map_client_view(service->map) : NULL;
    if (view && map_view_retains(view, row->volume))
        row->flags |= DISK_INODE_RETAINED;
    if (applies)
        row->flags |= DISK_INODE_APPLIED;
    else if (view && map_view_receives(view, row->volume))
        row->flags |= DISK_INODE_RECEIVED;
}

int meta_find_serving(struct meta_service *service, uint32_t group_number, uint32_t epoch,
                      bool for_write, struct meta_group **ret_mg)
{
    struct group *group;
    int result =
        group_find_serving(service->host, MAP_GROUP_META, group_number, epoch, for_write, &group);
    if (result < 0)
        return result;
    struct meta_group *mg = group_user(group);
    if (!mg)
        return -ERR_RECOVERING;
    assert(!mg->dead && mg->group == group);
    *ret_mg = meta_group_get(mg);
    return 0;
}

static bool in_order(const struct meta_group *mg, const struct meta_record *record)
{
    const struct meta_order *orders = record->orders;
    for (uint32_t i = 0; i < record->order_count; i++) {
        if (orders[i].epoch != 0 && !group_order_holds(mg->group, orders[i].group, orders[i].epoch))
            return false;
    }
    return true;
}

/* Names and inodes say when they were written, and a decision says it to all who take part.
 * Returns how many rows come into the feed. */
static uint32_t put_stamps(struct store_batch *batch, uint64_t stamp)
{
    uint32_t cursor = 0, fed = 0;
    struct slice key, value;
    while (store_batch_next(slice_of(batch->bytes, batch->used), &cursor, &key, &value) > 0) {
        const uint8_t table = key_table(key);
        uint32_t at = table == META_TABLE_INODE     ? offsetof(struct disk_inode, stamp)
                      : table == META_TABLE_DENTRY  ? offsetof(struct disk_dentry, stamp)
                      : table == META_TABLE_DECIDED ? offsetof(struct disk_decided, stamp)
                                                    : 0;
        if (!value.data)
            continue;
        uint8_t *own = batch->bytes + ((const uint8_t *)value.data - batch->bytes);
        if (at != 0)
            memcpy(own + at, &stamp, sizeof stamp);
        if (table == META_TABLE_FEED)
            feed_stamp(own, value.bytes, stamp);
        fed += table == META_TABLE_FEED;
    }
    return fed;
}

int meta_append_after(struct meta_group *mg, const struct meta_record *record, uint64_t *ret_seq)
{
    struct store_batch *batch = record->batch;
    struct usage_change usage;
    int result = record->is_old ? 0 : past_keep(mg, batch);
    if (result == 0)
        result = usage_measure_here(mg, slice_of(batch->bytes, batch->used), &usage);
    if (result == 0 && record->told)
        result = below_tell(&usage.below, record->told);
    if (result < 0)
        return result;
    below_settle(&usage.below);
    mg->gone_change = MAX(mg->gone_change, usage.gone_change);
    const uint32_t fed =
        record->is_old
            ? 0
            : put_stamps(batch, record->stamp ? record->stamp : rpc_stamp(mg->service->rpc));
    const struct group_append append = {
        .kind = GROUP_RECORD_BATCH,
        .payload = slice_of(batch->bytes, batch->used),
        .sender = record->sender,
    };
    assert(batch->used > 0);
    if (batch->used > GROUP_PAYLOAD_MAX)
        return -E2BIG;
    for (;;) {
        if (mg->dead) /* T8 */
            return -ERR_NOT_PRIMARY;
        if (!in_order(mg, record))
            return -ERR_UNORDERED;
        if (record->change && recall_due(mg, record->change)) /* E2 of lease.c */
            return -ERR_LEASED;
        result = record->terms ? feed_check(mg, record->terms) : 0;
        if (result < 0)
            return result;
        struct quota_lack lack = {.forced = record->forced};
        const bool allowed = !record->limited || quota_allows(mg, &usage, &lack);
        result = allowed ? usage_append(mg, &append, &usage, ret_seq) : quota_ask(mg, &lack);
        if (allowed && result == 0 && fed > 0)
            feed_grown(mg, fed);
        if (allowed && result != -ERR_BUSY)
            return result;
        if (allowed)
            result = group_wait_room(mg->group);
        if (result < 0)
            return result;
    }
}

int meta_append(struct meta_group *mg, struct store_batch *batch, uint64_t *ret_seq)
{
    const struct meta_record record = {.batch = batch};
    return meta_append_after(mg, &record, ret_seq);
}

uint32_t meta_life(const struct meta_service *service, uint64_t ino)
{
    return map_view_of_ino(map_client_view(service->map), ino)->cold_starts;
}

/* This node stays the primary. After a failure, a later order asks again. */
static may_yield void epoch_fiber(void *arg)
{
    struct meta_group *mg = arg;
    if (!mg->dead) { /* else it would take the lead from the next primary */
        const uint32_t epoch = group_epoch(mg->group), self = rpc_identity(mg->service->rpc)->node;
        const uint64_t end_ns = env_now_ns() + META_PEER_PATIENCE_NS;
        const int result = map_client_change_group(mg->service->map, mg->id, epoch,
                                                   GROUP_CHANGE_LEAD, self, end_ns);
        log_info("meta-epoch", "group=%u epoch=%u result=%s why=\"half of its orders are used\"",
                 mg->id, epoch, error_name(result));
        fiber_sleep_until(end_ns);
    }
    mg->asks_epoch = false;
    meta_group_put(mg);
}

uint64_t meta_next_order(struct meta_group *mg)
{
    /* The group of a former primary goes on as a backup, in the epoch of the next one. */
    if (mg->dead && !PLANT(META_FORMER_OUTRANKS))
        return (uint32_t)++mg->order;
    const uint64_t first = (uint64_t)group_epoch(mg->group) << 32;
    mg->order = MAX(mg->order, first) + 1;
    if (mg->order - first > UINT32_MAX / 2 && !mg->asks_epoch) {
        mg->asks_epoch = true;
        fiber_spawn("meta-epoch", epoch_fiber, meta_group_get(mg));
    }
    return mg->order;
}

struct data_order meta_data_order(struct meta_group *mg)
{
    return (struct data_order){meta_next_order(mg), &mg->dead};
}

int meta_order_of(struct meta_group *mg, bool flush, uint32_t *ret_epoch)
{
    *ret_epoch = flush ? 0 : group_order_epoch(mg->group);
    return *ret_epoch ? 0 : group_flush(mg->group);
}

int meta_wait(struct meta_group *mg, uint64_t seq)
{
    if (mg->dead)
        return -ERR_NOT_PRIMARY;
    int result = group_wait(mg->group, seq);
    return mg->dead ? -ERR_NOT_PRIMARY : result;
}

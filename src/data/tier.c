/* SPDX-License-Identifier: MIT */
/* The tier: packs in the bucket of an S3 store.
 *
 * Problem. Flash is small. A bucket is large, but it may be away, slow or full. It may lie, and a
 * request that has failed may take effect much later.
 *
 * Way. A *blob* is a second place of a pack. The pack's row says all about it, so the rows are the
 * durable queues of uploads and deletes. Nothing is ever found by listing the bucket.
 *
 *              intent, PUT, read back            probe, record, cells go
 *     FLASH ---------------------------> FLASH --------------------------> EVICTED
 *                                        kept  <-------------------------- reads GET ranges
 *                                                recall: GET, cells, record
 *     nothing refers to it: DEAD --DELETE--> DELETED --no PUT can arrive; DELETE--> no row
 *
 * One fiber goes through the packs of the groups that the target leads, and fills short queues.
 * Each bucket has workers that empty them. tier_policy.c decides, and tier_job.c acts.
 *
 * A blob never changes. To remove its dead bytes, or to move it to another bucket, the tier recalls
 * the pack. The packer then puts the live blocks into a new pack, and the old one dies.
 *
 * Invariants (test/model/tier.pml).
 * B1. A name is in the row, durably, before its first PUT. The pack was still in use after that, so
 *     the keeper sees the name when it finds the pack unused.
 * B2. A name has one body. A new epoch takes a new name, and so does the repair of a verified blob.
 *     So a former primary never writes to the blob that counts. A helper that has failed (job.c)
 *     counts as a former primary.
 * B3. Cells go only after the whole blob was read back, and the row says so durably. From then on
 *     the row always names a verified blob.
 * B4. Blobs are deleted only when nothing can refer to the pack again (P3 in packed.c). The row
 *     goes after a DELETE that began when no PUT could arrive any more.
 * B5. The fiber that makes and mends packs never waits for a bucket. Its PACK records leave the
 *     blob alone, and BLOB records leave the targets alone. A pack has one worker at a time.
 * B6. A name counts only if it has had a single PUT. One that has failed may arrive late, and the
 *     store may damage it. Such a name is tried until the store works, so that an outage does not
 *     use up names. Then it is deleted, and the pack is uploaded under a new one.
 *
 * Failures. The primary dies: the next one goes on from the row. Cells that no row names go when
 * their host asks (cell_ask.c). The bucket fails: the queue grows, and nothing is evicted. Reads of
 * evicted packs wait (fetch.c). Writers wait once flash is full (client/call.c).
 *
 * Limits. An evicted pack is as safe as its store. An attempt that a former primary has left stays
 * in the bucket until the pack dies. */
#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "data/tier_internal.h"
#include "group/job.h"

#define LOOK_NS      NS_PER_S
#define PAUSE_MIN_NS (100 * NS_PER_MS) /* between two looks, and after a worker's first failure */
#define PAUSE_MAX_NS (8 * NS_PER_S)
enum { IDLE_SHARE = 10 };

void tier_poke(struct data_tier *tier)
{
    tier->poked = true;
    waitq_wake_all(&tier->wake);
}

/* ---- workers --------------------------------------------------------------------------------- */

struct worker {
    struct list link; /* in data_tier.workers */
    struct tier_entry entry;
};

static bool is_taken(struct data_tier *tier, const struct tier_entry *entry)
{
    const struct worker *worker;
    list_for_each (worker, &tier->workers, link) {
        if (worker->entry.group == entry->group && worker->entry.pack == entry->pack)
            return true;
    }
    return false;
}

/* The queues take turns. */
static enum tier_job take_entry(struct tier_bucket *bucket, struct worker *worker)
{
    for (uint32_t i = 0; i < TIER_JOBS; i++) {
        bucket->turn = (bucket->turn + 1) % TIER_JOBS;
        struct tier_queue *queue = &bucket->queues[bucket->turn];
        if ((bucket->turn == TIER_UPLOAD || bucket->turn == TIER_EVICT) &&
            !group_job_may(bucket->service->host, MAP_JOB_TIER))
            continue;
        struct tier_entry entry;
        while (tier_queue_take(queue, &entry)) {
            if (is_taken(bucket->service->tier, &entry)) /* B5 */
                continue;
            worker->entry = entry;
            return (enum tier_job)bucket->turn;
        }
    }
    return TIER_NO_JOB;
}

static may_yield void worker_fiber(void *arg)
{
    struct tier_bucket *bucket = arg;
    struct data_tier *tier = bucket->service->tier;
    struct worker *worker = mem_zalloc(sizeof *worker);
    uint64_t pause_ns = PAUSE_MIN_NS;
    list_push_back(&tier->workers, &worker->link);
    for (;;) {
        worker->entry = (struct tier_entry){0};
        const enum tier_job job = take_entry(bucket, worker);
        if (job == TIER_NO_JOB) {
            (void)waitq_wait(&bucket->work, 0);
            continue;
        }
        int result = tier_work(bucket, job, &worker->entry);
        if (result == 1) {
            pause_ns = PAUSE_MIN_NS;
            tier_poke(tier);
        }
        if (result >= 0)
            continue;
        log_debug("data-tier", "group=%u pack=%llu job=%u error=%s effect=\"tried again\"",
                  worker->entry.group, (unsigned long long)worker->entry.pack, job,
                  error_name(result));
        tier_queue_failed(&bucket->queues[job], result == -ERR_NO_BUCKET);
        fiber_sleep(pause_ns);
        pause_ns = MIN(2 * pause_ns, PAUSE_MAX_NS);
    }
}

static struct tier_bucket *bucket_start(struct data_service *service)
{
    struct tier_bucket *bucket = mem_zalloc(sizeof *bucket);
    bucket->service = service;
    waitq_init(&bucket->work);
    waitq_init(&bucket->memory);
    for (uint32_t i = 0; i < TIER_WORKERS; i++)
        fiber_spawn("data-tier-work", worker_fiber, bucket);
    return bucket;
}

/* ---- looking --------------------------------------------------------------------------------- */

/* One pass over all packs. */
struct look {
    struct data_service *service;
    uint64_t again_s; /* then something is due, even if no row changes */
    uint64_t flash_packs;
    uint32_t rows;
    struct wire_status_tier counted;
    struct tier_garbage garbage[MAP_BUCKETS_MAX + 1];
};

static void count_blob(struct look *look, const struct disk_data_pack *row)
{
    struct wire_status_tier *counted = &look->counted;
    struct tier_garbage *garbage = &look->garbage[row->blob.bucket];
    const uint64_t dead_bytes = tier_dead_bytes(row);
    counted->deletes += row->live == 0 && row->blob.sent > 0 && row->blob.state != BLOB_DELETED;
    counted->lost_bytes += data_pack_is_lost(row) ? row->live * (uint64_t)DATA_BLOCK_BYTES : 0;
    if (row->live == 0 || row->blob.kept == 0)
        return;
    counted->blobs++;
    counted->blob_bytes += row->bytes;
    counted->dead_bytes += dead_bytes;
    counted->evicted_bytes += data_pack_is_evicted(row) ? row->bytes : 0;
    garbage->bytes += row->bytes - (row->blob.rewrite ? dead_bytes : 0);
    garbage->dead_bytes += row->blob.rewrite ? 0 : dead_bytes;
}

static void look_at_pack(struct look *look, const struct data_pack *pack, uint64_t now_s)
{
    const struct tier_plan plan = tier_decide(look->service, pack, now_s);
    count_blob(look, &pack->row);
    look->flash_packs += pack->row.blob.state == BLOB_FLASH && plan.bucket != 0;
    if (plan.job == TIER_NO_JOB) {
        if (plan.due_s > now_s)
            look->again_s = MIN(look->again_s, plan.due_s);
        return;
    }
    look->again_s = 0;
    tier_queue_add(&look->service->tier->buckets[plan.bucket]->queues[plan.job],
                   (struct tier_entry){plan.rank, pack->number, pack->group});
    if (plan.job == TIER_UPLOAD) {
        look->counted.queue_bytes += pack->row.bytes;
        look->counted.oldest_s = MAX(look->counted.oldest_s, now_s - MIN(now_s, plan.due_s));
    }
}

static may_yield void look_at_group(struct look *look, uint32_t id)
{
    struct data_service *service = look->service;
    const struct data_key from = data_pack_key(id, 0), end = data_pack_key(id, UINT64_MAX);
    struct data_pack pack = {.group = id};
    struct slice key, value;
    struct group *group;
    int result;
    if (group_find_serving(service->host, MAP_GROUP_DATA, id, 0, false, &group) < 0)
        return;
    const uint64_t now_s = tier_now_s(group);
    struct store_iter *iter = data_iter_take(service, service->store);
    store_iter_seek(iter, data_key_slice(&from));
    while ((result = data_iter_next(iter, &end, &look->rows, &key, &value)) == 1) {
        if (data_pack_parse(key, value, &pack.number, &pack.row) == 0) /* else fsck tells */
            look_at_pack(look, &pack, now_s);
    }
    data_iter_give(service, iter);
    if (result < 0)
        look->again_s = 0;
}

/* Returns when to look again if nothing changes. */
static may_yield uint64_t look_at_all(struct data_service *service)
{
    const uint32_t buckets = map_client_view(service->asker.map)->header->bucket_count;
    struct data_tier *tier = service->tier;
    struct look look = {.service = service, .again_s = UINT64_MAX};
    for (uint32_t number = 1; number <= buckets; number++) {
        if (!tier->buckets[number])
            tier->buckets[number] = bucket_start(service);
        for (uint32_t job = 0; job < TIER_JOBS; job++)
            tier_queue_open(&tier->buckets[number]->queues[job]);
    }
    uint64_t count;
    struct htable_node **nodes = htable_nodes(&service->groups, &count);
    for (uint64_t i = 0; i < count; i++)
        look_at_group(&look, container_of(nodes[i], struct data_group, node)->id);
    mem_free(nodes);
    for (uint32_t number = 1; number <= buckets; number++) {
        struct tier_bucket *bucket = tier->buckets[number];
        for (uint32_t job = 0; job < TIER_JOBS; job++)
            tier_queue_close(&bucket->queues[job]);
        tier_set_garbage(bucket, look.garbage[number]);
        tier->poked |= bucket->collects;
        waitq_wake_all(&bucket->work);
    }
    tier->counted = look.counted;
    tier->flash_packs = look.flash_packs;
    return look.again_s;
}

/* A number that changes with the map, with the groups that serve here, and with their rows.
 * If a group serves, *now_s becomes the cluster's time. */
static uint64_t state_of(struct data_service *service, uint64_t *now_s)
{
    uint64_t count,
        state = map_client_view(service->asker.map)->header->version * 2 + service->tier->hurry;
    struct htable_node **nodes = htable_nodes(&service->groups, &count);
    struct group *group;
    for (uint64_t i = 0; i < count; i++) {
        const struct data_group *dg = container_of(nodes[i], struct data_group, node);
        if (group_find_serving(service->host, MAP_GROUP_DATA, dg->id, 0, false, &group) < 0)
            continue;
        state += hash_u64(dg->changes ^ hash_u64(dg->id));
        *now_s = tier_now_s(group);
    }
    mem_free(nodes);
    return state;
}

/* In a hurry the packer must not wait for files to rest, nor after a pack that found no room.
 * rescan: it has passed blocks that narrower packs can take now. */
static void wake_packer(struct data_service *service, bool rescan)
{
    uint64_t count;
    struct htable_node **nodes = htable_nodes(&service->groups, &count);
    for (uint64_t i = 0; i < count; i++) {
        struct data_keeping *keeping = &container_of(nodes[i], struct data_group, node)->keeping;
        keeping->rests_ns = 0;
        data_pack_retry(keeping);
        keeping->wake_ns = MIN(keeping->wake_ns, env_now_ns());
        keeping->rescan |= rescan;
    }
    mem_free(nodes);
}

static may_yield void tier_fiber(void *arg)
{
    struct data_service *service = arg;
    struct data_tier *tier = service->tier;
    const struct map_view *view;
    uint64_t seen = 0, now_s = 0, again_s = 0;
    while (!(view = map_client_view(service->asker.map)) || view->header->bucket_count == 0)
        (void)!map_client_wait_newer(service->asker.map, view ? view->header->version : 0, 0);
    for (;;) {
        const uint64_t began_ns = env_now_ns();
        const bool hurried = tier->hurry;
        tier_measure(service);
        if (tier->hurry)
            wake_packer(service, !hurried && service->wishes.lack_hosts);
        const uint64_t state = state_of(service, &now_s);
        if (tier->poked || state != seen || now_s >= again_s) {
            tier->poked = false;
            seen = state;
            again_s = look_at_all(service);
        }
        fiber_sleep(MAX(PAUSE_MIN_NS, (env_now_ns() - began_ns) * IDLE_SHARE));
        if (!tier->poked)
            (void)waitq_wait(&tier->wake, began_ns + LOOK_NS);
    }
}

void data_tier_start(struct data_service *service)
{
    service->tier = mem_zalloc(sizeof *service->tier);
    list_init(&service->tier->workers);
    waitq_init(&service->tier->wake);
    for (uint32_t bucket = 0; bucket <= MAP_BUCKETS_MAX; bucket++) {
        list_init(&service->tier->fetches[bucket].list);
        waitq_init(&service->tier->fetches[bucket].room);
    }
    rpc_register(service->rpc, RPC_TIER_CHECK, tier_serve_check, service);
    rpc_register(service->rpc, RPC_TIER_WARM, tier_serve_warm, service);
    fiber_spawn("data-tier", tier_fiber, service);
}

void data_service_tier(const struct data_service *service, struct wire_status_tier *ret_status)
{
    const struct data_tier *tier = service->tier;
    *ret_status = tier->counted;
    ret_status->upload_rate = data_pace_rate(&tier->uploaded);
    ret_status->writers_wait = tier->stalled_ns != 0 && group_host_refuses(service->host);
    blob_status(tier, ret_status);
}

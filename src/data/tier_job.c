/* SPDX-License-Identifier: MIT */
/* The steps that move a pack between flash and its bucket (invariants in tier.c). */
#include "base/mem.h"
#include "base/plant.h"
#include "data/job.h"
#include "data/tier_internal.h"
#include "group/job.h"
#include "object/object.h"

#define SKEW_NS (600 * NS_PER_S) /* by which the clocks of two primaries may differ */
enum { NAMES_MAX = 4 };          /* that one upload tries before others have their turn */
enum { MEMORY_SHARE = 8 };       /* of the node's, for packs on their way */

struct job {
    struct data_service *service;
    struct tier_bucket *bucket;
    struct data_change change;
    struct data_pack pack;
};

static may_yield int log_blob(struct job *job)
{
    return data_blob_append(&job->change, &job->pack);
}

/* Each bucket has its own share, so an absent one does not stop the others. One pack always
 * fits. */
static bool has_memory(const struct job *job)
{
    const struct tier_bucket *bucket = job->bucket;
    const uint32_t buckets = map_client_view(job->service->asker.map)->header->bucket_count;
    const uint64_t most = job->service->memory_bytes / MEMORY_SHARE / buckets;
    return bucket->held_bytes == 0 || bucket->held_bytes + job->pack.row.bytes <= most;
}

static may_yield void take_memory(const struct job *job)
{
    while (!has_memory(job))
        (void)waitq_wait(&job->bucket->memory, 0); /* the holders have deadlines */
    job->bucket->held_bytes += job->pack.row.bytes;
}

static void give_memory(const struct job *job)
{
    job->bucket->held_bytes -= job->pack.row.bytes;
    waitq_wake_all(&job->bucket->memory);
}

/* ---- to the bucket --------------------------------------------------------------------------- */

/* B2. Does the next upload go on with the name of the last one? */
static bool keeps_name(const struct job *job)
{
    const struct disk_blob *blob = &job->pack.row.blob;
    return blob->sent != blob->kept && blob->epoch == job->change.epoch;
}

/* B1. -ESTALE: nothing refers to the pack any more. */
static may_yield int log_intent(struct job *job, uint64_t patience_ns, bool for_helper)
{
    struct disk_blob *blob = &job->pack.row.blob;
    struct disk_data_pack now;
    if (!keeps_name(job))
        blob->sent++;
    /* No later attempt shares a helper's name (J3 in job.c). */
    blob->epoch = for_helper && !PLANT(DATA_JOB_NAME_AGAIN) ? 0 : job->change.epoch;
    const uint64_t late_s = (patience_ns + OBJECT_LATE_NS + SKEW_NS) / NS_PER_S;
    blob->quiet_s = MAX(blob->quiet_s, tier_now_s(job->change.group) + late_s);
    int result = log_blob(job);
    if (result == 0)
        result = group_flush(job->change.group);
    if (result == 0)
        result = data_pack_look(job->service, job->pack.group, job->pack.number, &now);
    if (result < 0)
        return result;
    if (map_view_volume_tier(map_client_view(job->service->asker.map), blob->volume).bucket !=
        blob->bucket)
        job->change.dg->keeping.rescan = true; /* the packer may have seen it without a bucket */
    return result == 1 && now.live > 0 ? 0 : -ESTALE;
}

/* Under a limit of bandwidth, uploads take long and need little of a core. */
static may_yield uint32_t find_helper(const struct job *job)
{
    const struct map_view *view = map_client_view(job->service->asker.map);
    const bool limited = map_view_bucket(view, job->pack.row.blob.bucket)->place.bytes_per_s != 0;
    return limited ? 0 : data_job_helper(job->service, job->pack.row.bytes);
}

int data_tier_help(struct data_service *service, const struct data_pack *pack)
{
    const struct disk_blob *blob = &pack->row.blob;
    const struct job job = {
        .service = service, .bucket = service->tier->buckets[blob->bucket], .pack = *pack};
    const uint64_t patience_ns = blob_patience_ns(&pack->row);
    if (blob->state != BLOB_FLASH || blob->sent == blob->kept) /* B2 */
        return -EINVAL;
    if (!job.bucket || tier_is_borrowed(service, blob->bucket) || !has_memory(&job))
        return -ERR_BUSY;
    /* B4. The job's way here may use up half of the margin for clocks. */
    if ((env_wall_ns() + patience_ns + OBJECT_LATE_NS + SKEW_NS / 2) / NS_PER_S > blob->quiet_s)
        return -ERR_TIMED_OUT;
    take_memory(&job);
    int result = blob_put(service, pack, false, env_now_ns() + patience_ns);
    give_memory(&job);
    return result;
}

/* -EALREADY: try it under a new name. */
static may_yield int upload_once(struct job *job)
{
    take_memory(job);
    const uint64_t patience_ns = blob_patience_ns(&job->pack.row);
    const uint64_t deadline_ns = env_now_ns() + patience_ns; /* before quiet_s is computed */
    const bool tried = keeps_name(job);
    const uint32_t helper = tried ? 0 : find_helper(job);
    int result = log_intent(job, patience_ns, helper != 0);
    if (result == 0 && helper)
        result = data_job_give(job->service, helper, JOB_BLOB, &job->pack) ? 0 : -ERR_BUSY;
    else if (result == 0)
        result = blob_put(job->service, &job->pack, tried, deadline_ns);
    give_memory(job);
    return result;
}

static may_yield int upload(struct job *job)
{
    int result = upload_once(job);
    for (uint32_t names = 1; result == -EALREADY && names < NAMES_MAX; names++) { /* B6 */
        job->pack.row.blob.epoch = 0;
        result = upload_once(job);
    }
    if (result < 0)
        return result;
    data_pace_add(&job->service->tier->uploaded, job->pack.row.bytes);
    group_job_charge(job->service->host, MAP_JOB_TIER, job->pack.row.bytes);
    job->pack.row.blob.kept = job->pack.row.blob.sent;
    return log_blob(job);
}

/* B3. The upload may be months ago, so the bucket must show that it still has the blob. */
static may_yield int evict(struct job *job)
{
    struct data_tier *tier = job->service->tier;
    struct data_pack cells = job->pack;
    tier->freed_bytes += data_pack_cells(&cells.row) * (uint64_t)data_pack_cell_bytes(&cells.row);
    int result = PLANT(DATA_BLOB_UNPROBED) ? 0 : blob_probe(job->service, &job->pack);
    if (result == -ERR_CORRUPT_DATA && !tier_is_borrowed(job->service, job->pack.row.blob.bucket))
        result = upload(job);
    job->pack.row.blob.state = BLOB_EVICTED;
    if (result == 0)
        result = log_blob(job);
    if (result == 0)
        result = group_flush(job->change.group);
    if (result < 0)
        return result;
    data_stripe_drop(job->service, &cells);
    tier->stalled_ns = 0;
    tier->evicted_ns = env_now_ns();
    return 0;
}

/* ---- back to flash --------------------------------------------------------------------------- */

/* Make cells from the blob, and set the targets in the job's row. */
static may_yield int make_cells(struct job *job)
{
    struct data_pack *pack = &job->pack;
    take_memory(job);
    struct buf *room = data_stripe_room(pack->row.data * data_pack_cell_bytes(&pack->row));
    memset(room->data + pack->row.bytes, 0, room->size - pack->row.bytes);
    int result = blob_get(job->service, pack, room->data);
    if (result == 0)
        result = data_stripe_place(job->service, &pack->row);
    if (result == 0) {
        const struct data_stripe stripe = {.row = pack->row, .room = room, .number = pack->number};
        result = data_stripe_put(&job->change, &stripe);
        struct group *group; /* if it has another primary, these cells may be that one's */
        if (result < 0 && group_find_serving(job->service->host, MAP_GROUP_DATA, job->change.dg->id,
                                             job->change.epoch, false, &group) == 0)
            data_stripe_drop(job->service, pack);
    }
    buf_put(room);
    give_memory(job);
    return result;
}

static may_yield int recall(struct job *job)
{
    struct data_keeping *keeping = &job->change.dg->keeping;
    job->pack.row.blob.state = BLOB_FLASH;
    job->pack.row.blob.since_s = tier_now_s(job->change.group);
    keeping->recalls++;
    int result = make_cells(job);
    if (result == 0)
        result = data_pack_append(&job->change, job->pack.number, &job->pack.row);
    if (result == 0)
        result = log_blob(job);
    keeping->recalls--;
    if (result < 0)
        return result;
    keeping->rescan = true; /* the packer has passed its blocks while it was evicted */
    tier_heat_forget(job->service->tier, &job->pack);
    return 0;
}

/* ---- garbage --------------------------------------------------------------------------------- */

static may_yield int collect(struct job *job)
{
    struct tier_garbage garbage = job->bucket->garbage;
    const uint64_t dead_bytes = MIN(tier_dead_bytes(&job->pack.row), garbage.dead_bytes);
    garbage.bytes -= dead_bytes;
    garbage.dead_bytes -= dead_bytes;
    tier_set_garbage(job->bucket, garbage);
    job->pack.row.blob.rewrite = 1;
    if (PLANT(DATA_BLOB_DELETED_LIVE))
        return blob_delete(job->service, &job->pack);
    return log_blob(job);
}

int data_tier_bury(struct data_change *change, struct data_pack *pack)
{
    assert(pack->row.live == 0 && pack->row.blob.sent > 0);
    pack->row.blob.state = BLOB_DEAD;
    pack->row.blob.since_s = tier_now_s(change->group);
    return data_blob_append(change, pack);
}

/* B4 */
static may_yield int delete_blobs(struct job *job)
{
    static const struct disk_data_pack none;
    const bool quiet = tier_now_s(job->change.group) >= job->pack.row.blob.quiet_s;
    int result = blob_delete(job->service, &job->pack);
    if (result < 0)
        return result;
    if (quiet || PLANT(DATA_BLOB_LATE_PUT))
        return data_pack_append(&job->change, job->pack.number, &none);
    job->pack.row.blob.state = BLOB_DELETED;
    return log_blob(job);
}

static may_yield int run(struct job *job, enum tier_job kind)
{
    switch (kind) {
    case TIER_UPLOAD:
        return upload(job);
    case TIER_EVICT:
        return evict(job);
    case TIER_RECALL:
        return recall(job);
    case TIER_COLLECT:
        return collect(job);
    case TIER_DELETE:
        return delete_blobs(job);
    case TIER_NO_JOB:
        break;
    }
    WRONG("it has no queue");
}

int tier_work(struct tier_bucket *bucket, enum tier_job kind, const struct tier_entry *entry)
{
    struct data_service *service = bucket->service;
    struct group *group;
    if (group_find_serving(service->host, MAP_GROUP_DATA, entry->group, 0, true, &group) < 0)
        return 0;
    struct job job = {.service = service,
                      .bucket = bucket,
                      .change = data_change_own(service, group, group_epoch(group)),
                      .pack = {.number = entry->pack, .group = entry->group}};
    int result = data_pack_look(service, entry->group, entry->pack, &job.pack.row);
    if (result <= 0)
        return result;
    const struct tier_plan plan = tier_decide(service, &job.pack, tier_now_s(group));
    if (plan.job != kind || service->tier->buckets[plan.bucket] != bucket)
        return 0;
    job.pack.row.blob.bucket = plan.bucket;
    result = run(&job, kind);
    return result < 0 ? result : 1;
}

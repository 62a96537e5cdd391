/* SPDX-License-Identifier: MIT */
/* When packs move between flash and a bucket (theory in tier.c). Nothing here waits.
 *
 *     a device is fuller than    then
 *     the volume's percentage    uploaded packs leave it, the oldest first
 *     85 %                       the same for volumes that evict by time
 *     90 %                       hurry: files are packed and uploaded at once; nothing is recalled
 *     94 % or more               writers wait while packs leave: new packs need that room
 *     100 %                      writers wait, until nothing was evicted for STALL_NS
 *
 * What a target knows of the others is some seconds old. Between two reports it evicts as much as
 * one device has too much. All primaries do that, so together they free enough on all devices.
 *
 * A pack is hot when programs have read its live bytes twice within an hour. So one pass over all
 * files, such as a backup, recalls little. */
#include "base/hash.h"
#include "base/mem.h"
#include "base/plant.h"
#include "data/restore.h"
#include "data/tier_internal.h"

#define STALL_NS    (300 * NS_PER_S)
#define REPORT_NS   (5 * NS_PER_S)  /* within which each target's room is told anew */
#define MOVING_NS   (10 * NS_PER_S) /* after an eviction, the next one is likely */
#define SPARE_BYTES (512 * MIB)     /* that are kept for new packs, at most */
#define LEAST_BYTES (5 * MIB) /* of a pack: a few of these fit the reserve for cells (cell.c) */
#define CUT_NS      (10 * NS_PER_S) /* more than lies between two requests of a backup */
#define HEAT_NS     (3600 * NS_PER_S)
enum { SPARE_PERCENT = 6, PACKERS = 4 /* that may send cells to one target at a time */ };
enum { HURRY_PERCENT = 90, COLLECT_START_PERCENT = 13, COLLECT_STOP_PERCENT = 7, HOT_READS = 2 };

/* ---- flash ----------------------------------------------------------------------------------- */

/* By how many bytes the target is fuller than the percentage. */
static uint64_t excess_bytes(const struct data_service *service, const struct map_node *node,
                             uint32_t percent)
{
    if (!node || node->state != MAP_NODE_UP)
        return 0;
    const uint64_t usable = (uint64_t)((double)node->size_bytes * service->tier->usable);
    const uint64_t wanted = usable / 100 * (100 - percent);
    return wanted - MIN(wanted, service->room[node->id]);
}

void tier_measure(struct data_service *service)
{
    const struct map_view *view = map_client_view(service->asker.map);
    struct data_tier *tier = service->tier;
    struct store_space space;
    uint64_t room_bytes = 0;
    store_space(service->store, &space);
    data_cells_look(service);
    const uint64_t usable_bytes = MIN(space.used_bytes + space.free_bytes, space.size_bytes);
    tier->usable = (double)usable_bytes / (double)space.size_bytes;
    tier->least_bytes = UINT64_MAX;
    tier->hurry = group_host_refuses(service->host);
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        const struct map_node *node = &view->nodes[i];
        room_bytes += service->room[node->id];
        if (node->dense || node->state != MAP_NODE_UP)
            continue;
        tier->least_bytes = MIN(tier->least_bytes, service->room[node->id]);
        tier->hurry |= excess_bytes(service, node, HURRY_PERCENT) > 0;
    }
    if (room_bytes != tier->room_bytes || env_now_ns() >= tier->room_ns + REPORT_NS) {
        tier->poked |= room_bytes != tier->room_bytes || tier->freed_bytes > 0;
        tier->room_bytes = room_bytes;
        tier->room_ns = env_now_ns();
        tier->freed_bytes = 0;
    }
    if (!tier->hurry && group_free_bytes(service->store) > 0)
        tier->stalled_ns = 0;
}

bool data_tier_needs_room(const struct data_service *service, uint32_t volume)
{
    const uint64_t evicted_ns = service->tier->evicted_ns;
    struct store_space space;
    if (evicted_ns == 0 || env_now_ns() >= evicted_ns + MOVING_NS)
        return false;
    store_space(service->store, &space);
    const uint64_t spare = (space.used_bytes + space.free_bytes) / 100 * SPARE_PERCENT;
    return space.free_bytes < MIN(spare, SPARE_BYTES) &&
           map_view_volume_tier(map_client_view(service->asker.map), volume).bucket != 0;
}

bool data_tier_makes_room(struct data_service *service, uint32_t volume)
{
    struct data_tier *tier = service->tier;
    const struct map_view *view = map_client_view(service->asker.map);
    if (tier->flash_packs == 0 && map_view_volume_tier(view, volume).bucket == 0)
        return false;
    if (tier->stalled_ns == 0)
        tier->stalled_ns = env_now_ns();
    return env_now_ns() < tier->stalled_ns + STALL_NS;
}

/* ---- for the packer -------------------------------------------------------------------------- */

bool data_tier_hurries(const struct data_service *service, const struct map_pack_policy *policy)
{
    return policy->tier != 0 && service->tier->hurry;
}

uint64_t data_tier_pack_bytes(const struct data_service *service)
{
    const uint64_t room = MIN(service->tier->least_bytes, group_free_bytes(service->store));
    return MIN(MAX(room / PACKERS, LEAST_BYTES), (uint64_t)PACK_BYTES_MAX);
}

struct disk_blob data_tier_new_blob(const struct group *group, const struct map_pack_policy *policy)
{
    if (policy->tier == 0)
        return (struct disk_blob){0};
    return (struct disk_blob){.salt = env_entropy_u64(),
                              .since_s = tier_now_s(group),
                              .volume = policy->tier - 1,
                              .state = BLOB_FLASH};
}

bool data_tier_suits(const struct data_service *service, const struct disk_blob *blob,
                     const struct map_pack_policy *policy)
{
    const struct map_view *view = map_client_view(service->asker.map);
    if (blob->state == BLOB_NONE)
        return policy->tier == 0;
    return blob->sent == 0 || blob->bucket == map_view_volume_tier(view, blob->volume).bucket;
}

/* Without this, one dead server of three would keep all data from the bucket. Parity goes last, so
 * the pack survives as many losses as its group does now. */
void data_tier_narrow(const struct data_service *service, struct map_pack_policy *policy)
{
    const struct map_view *view = map_client_view(service->asker.map);
    const uint32_t hosts = view->hosts_up;
    const bool too_few = policy->tier != 0 && policy->k + policy->m > view->hosts;
    if (!(too_few || data_tier_hurries(service, policy)) || hosts == 0)
        return;
    policy->m = MIN(policy->m, hosts - 1);
    policy->k = MIN(policy->k, hosts - policy->m);
}

/* ---- backups (backup/backup.c) --------------------------------------------------------------- */

void data_backup_prepare(struct data_service *service, uint64_t floor)
{
    struct data_tier *tier = service->tier;
    tier->poked |= tier->floor_s != floor / NS_PER_S;
    tier->floor_s = floor / NS_PER_S;
    tier->cut_ns = env_now_ns() + CUT_NS;
}

void data_backup_answered(struct data_service *service)
{
    service->tier->cut_ns = 0;
}

bool data_tier_may_rewrite(const struct data_service *service)
{
    return env_now_ns() >= service->tier->cut_ns;
}

bool tier_is_borrowed(const struct data_service *service, uint32_t bucket)
{
    return map_view_bucket(map_client_view(service->asker.map), bucket)->place.borrowed;
}

/* K3. Stamps may be half a second ahead of the clock. A floor in the future is from before the
 * clock was set back. */
static bool cut_needs(const struct data_service *service, const struct disk_blob *dead,
                      uint64_t now_s)
{
    const uint64_t floor_s = service->tier->floor_s;
    return map_view_backup_bucket(map_client_view(service->asker.map)) != 0 &&
           (dead->since_s + 2 > floor_s || floor_s > now_s + 1) && !PLANT(BACKUP_BLOB_DELETED);
}

/* ---- heat and garbage ------------------------------------------------------------------------ */

/* Packs that share a slot push each other out. */
static uint32_t slot_of(const struct data_pack *pack)
{
    return hash_u64(pack->number ^ hash_u64(pack->group)) % TIER_HEATS;
}

static struct tier_heat *heat_slot(struct data_tier *tier, const struct data_pack *pack)
{
    if (!tier->heats)
        tier->heats = mem_zalloc(TIER_HEATS * sizeof tier->heats[0]);
    return &tier->heats[slot_of(pack)];
}

static uint64_t heat_bytes(struct data_tier *tier, const struct data_pack *pack)
{
    const struct tier_heat *heat = heat_slot(tier, pack);
    const bool counts =
        heat->pack == pack->number && heat->group == pack->group && env_now_ns() < heat->until_ns;
    return counts ? heat->bytes : 0;
}

static bool is_hot(struct data_tier *tier, const struct data_pack *pack)
{
    return heat_bytes(tier, pack) >= HOT_READS * (pack->row.bytes - tier_dead_bytes(&pack->row));
}

void tier_heat_add(struct data_tier *tier, const struct data_pack *pack, uint32_t bytes)
{
    struct tier_heat *heat = heat_slot(tier, pack);
    const bool was_hot = is_hot(tier, pack);
    if (heat_bytes(tier, pack) == 0)
        *heat = (struct tier_heat){pack->number, pack->group, 0, env_now_ns() + HEAT_NS};
    heat->bytes += bytes;
    if (!was_hot && is_hot(tier, pack))
        tier_poke(tier);
}

void tier_heat_forget(struct data_tier *tier, const struct data_pack *pack)
{
    heat_slot(tier, pack)->bytes -= heat_bytes(tier, pack);
}

void tier_note_bad(struct data_tier *tier, const struct data_pack *pack)
{
    if (pack->row.blob.state != BLOB_FLASH)
        return;
    if (!tier->bad)
        tier->bad = mem_zalloc(TIER_HEATS * sizeof tier->bad[0]);
    tier->bad[slot_of(pack)] = (struct tier_bad){pack->number, pack->group, pack->row.blob.kept};
    tier_poke(tier);
}

static bool is_bad(const struct data_tier *tier, const struct data_pack *pack)
{
    const struct tier_bad *bad = tier->bad ? &tier->bad[slot_of(pack)] : NULL;
    return bad && bad->pack == pack->number && bad->group == pack->group &&
           bad->attempt == pack->row.blob.kept;
}

uint64_t tier_dead_bytes(const struct disk_data_pack *row)
{
    return row->live < row->filled ? (uint64_t)row->bytes * (row->filled - row->live) / row->filled
                                   : 0;
}

void tier_set_garbage(struct tier_bucket *bucket, struct tier_garbage garbage)
{
    const uint64_t percent = bucket->collects ? COLLECT_STOP_PERCENT : COLLECT_START_PERCENT;
    bucket->garbage = garbage;
    bucket->collects = garbage.dead_bytes * 100 > garbage.bytes * percent;
}

/* ---- one pack -------------------------------------------------------------------------------- */

int tier_may_recall(const struct data_service *service, const struct disk_data_pack *row)
{
    if (row->data + row->parity > map_client_view(service->asker.map)->hosts_up)
        return -EHOSTDOWN;
    return service->tier->hurry ? -ERR_NO_SPACE : 0;
}

/* Is the room of its cells needed, or are too few of them left to be of use? */
static bool must_leave(const struct data_service *service, const struct disk_data_pack *row,
                       const struct map_tier_policy *policy)
{
    const struct map_view *view = map_client_view(service->asker.map);
    const uint32_t percent = policy->evict_percent ? policy->evict_percent : MAP_EVICT_PERCENT_MAX;
    uint32_t away = 0;
    for (uint32_t c = 0; c < data_pack_cells(row); c++) {
        const struct map_node *node = map_view_node(view, row->targets[c]);
        if (excess_bytes(service, node, percent) > service->tier->freed_bytes)
            return true;
        away += !node || node->intent == MAP_NODE_REMOVE;
    }
    return away > row->parity;
}

/* For a live pack with cells. */
static void plan_flash(const struct data_service *service, const struct disk_data_pack *row,
                       const struct map_tier_policy *policy, uint64_t now_s, struct tier_plan *plan)
{
    const bool hurry = service->tier->hurry;
    struct map_pack_policy packs;
    if (plan->bucket != policy->bucket || (data_pack_is_waste(row) && !hurry))
        return;                /* the packer replaces it */
    if (row->blob.kept == 0) { /* its files had rested for after_s when it was made */
        (void)map_view_volume_packs(map_client_view(service->asker.map), row->blob.volume, &packs);
        plan->due_s = row->blob.since_s + policy->upload_s - packs.after_s;
        plan->job = hurry || now_s >= plan->due_s ? TIER_UPLOAD : TIER_NO_JOB;
        return;
    }
    plan->due_s = policy->evict_s ? row->blob.since_s + policy->evict_s : 0;
    if ((plan->due_s != 0 && now_s >= plan->due_s) || must_leave(service, row, policy))
        plan->job = TIER_EVICT;
}

static struct tier_plan plan_pack(const struct data_service *service, const struct data_pack *pack,
                                  uint64_t now_s)
{
    const struct disk_data_pack *row = &pack->row;
    const struct disk_blob *blob = &row->blob;
    const struct map_tier_policy policy =
        map_view_volume_tier(map_client_view(service->asker.map), blob->volume);
    struct tier_plan plan = {.job = TIER_NO_JOB,
                             .bucket = blob->sent ? blob->bucket : policy.bucket,
                             .rank = blob->since_s};
    if (plan.bucket == 0 && data_pack_is_unsaved(row)) /* its volume has left the tier since */
        plan.bucket = map_view_backup_bucket(map_client_view(service->asker.map));
    const struct tier_bucket *bucket = service->tier->buckets[plan.bucket];
    if (!bucket || blob->state == BLOB_NONE || data_pack_is_lost(row))
        return plan;
    if (blob->state >= BLOB_DEAD) {
        plan.due_s = blob->state == BLOB_DELETED ? blob->quiet_s : 0;
        plan.job =
            now_s >= plan.due_s && !cut_needs(service, blob, now_s) ? TIER_DELETE : TIER_NO_JOB;
        return plan;
    }
    if (row->live == 0)
        return plan; /* it is being made, or the keeper buries it */
    const uint64_t dead_percent = tier_dead_bytes(row) * 100 / row->bytes;
    if (bucket->collects && blob->kept && !blob->rewrite && dead_percent >= COLLECT_STOP_PERCENT &&
        !tier_is_borrowed(service, plan.bucket)) {
        plan.job = TIER_COLLECT;
        plan.rank = 100 - dead_percent;
    } else if (data_pack_is_unsaved(row)) { /* cuts wait for it */
        plan =
            (struct tier_plan){.job = TIER_UPLOAD, .bucket = plan.bucket, .due_s = blob->since_s};
    } else if (blob->state == BLOB_FLASH && is_bad(service->tier, pack)) {
        plan = (struct tier_plan){.job = TIER_UPLOAD, .bucket = plan.bucket, .due_s = now_s};
    } else if (blob->state == BLOB_FLASH) {
        plan_flash(service, row, &policy, now_s, &plan);
    } else if (tier_may_recall(service, row) == 0) {
        const bool hot = is_hot(service->tier, pack);
        plan.job = hot || blob->rewrite || plan.bucket != policy.bucket ? TIER_RECALL : TIER_NO_JOB;
        plan.rank = hot ? 0 : plan.rank;
    }
    return plan;
}

struct tier_plan tier_decide(const struct data_service *service, const struct data_pack *pack,
                             uint64_t now_s)
{
    struct tier_plan plan = plan_pack(service, pack, now_s);
    const bool writes = plan.job == TIER_UPLOAD || plan.job == TIER_DELETE;
    if (writes && tier_is_borrowed(service, plan.bucket))
        plan.job = TIER_NO_JOB;
    return plan;
}

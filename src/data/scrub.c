/* SPDX-License-Identifier: MIT */
/* The scrub finds damage in data that no client reads, before the other copies are damaged, too.
 * From time to time it reads all extents slowly, in physical order, and queues damaged ones for
 * repair.
 *
 * When the operator pauses it or changes its rate, it ends, and later goes on from the place that
 * the store has kept (SC4 in store/scrub.c). So a pause holds nothing (J1 in group/job.c).
 *
 * After damage to the journal it begins at once (SC5). Groups get all their rows anew then, but
 * cells have no log and no copy: only the scrub finds those whose blocks were used again.
 *
 * Only this node's memory knows of a damaged cell until its primary is told. So the stored place
 * stays before the cell for that long (SC6). */
#include "data/data_internal.h"

#include "base/log.h"
#include "data/cell.h"
#include "group/job.h"

#define FIRST_PAUSE_NS  (3600 * NS_PER_S)
#define RESUME_PAUSE_NS (60 * NS_PER_S) /* to go on with one that a restart has stopped */
#define PAUSED_LOOK_NS  NS_PER_S
#define QUEUE_PAUSE_NS  (10 * NS_PER_MS)
#define TELL_WAIT_NS    (15 * NS_PER_S) /* for primaries to hear of damaged cells */

/* One call of store_scrub. */
struct pass {
    struct data_service *service;
    bool dropped; /* there was no room for a damaged cell */
};

/* Wait until the service can remember one more damaged row. */
static may_yield void await_room(const struct data_service *service, struct slice key)
{
    const bool is_cell = data_key_group(key) == DATA_GROUP_CELLS;
    const uint64_t deadline_ns = env_now_ns() + TELL_WAIT_NS;
    while (is_cell ? cell_damage_is_full(service) && env_now_ns() < deadline_ns
                   : service->queue_count == DATA_REPAIR_QUEUE_MAX)
        fiber_sleep(QUEUE_PAUSE_NS);
}

static may_yield int check_extent(struct pass *pass, struct slice owner_key,
                                  struct store_extent extent, const void *data)
{
    struct data_service *service = pass->service;
    struct data_found found;
    const struct map_job wanted = group_job_wanted(service->host, MAP_JOB_SCRUB);
    if (memcmp(&wanted, &service->scrub_wanted, sizeof wanted) != 0)
        return -ERR_CANCELED;
    if (!data_key_is(owner_key) || data_look_stable(service, owner_key, &found) != 1 ||
        found.row.extent.block != extent.block || found.row.extent.blocks != extent.blocks)
        return 0; /* not ours, or gone or moved since */
    service->counters.scrubbed_bytes += (uint64_t)extent.blocks * DATA_BLOCK_BYTES;
    group_job_charge(service->host, MAP_JOB_SCRUB, (uint64_t)extent.blocks * DATA_BLOCK_BYTES);
    if (data_row_bad_blocks(&found.row, data) == 0)
        return 0;
    if (group_job_skips(service->host, data_key_group(owner_key)))
        return 0; /* the row may be outdated, so this is no damage */
    service->counters.scrub_found++;
    await_room(service, owner_key);
    data_repair_queue(service, owner_key);
    if (data_key_group(owner_key) == DATA_GROUP_CELLS)
        pass->dropped |= !cell_damage_find(service->cells, data_key_file(owner_key));
    return 0;
}

static may_yield int scrub_extent(void *context, struct slice owner_key, struct store_extent extent,
                                  const void *data)
{
    struct pass *pass = context;
    int result = check_extent(pass, owner_key, extent, data);
    if (result < 0)
        return result;
    return pass->dropped || cell_damage_is_untold(pass->service) ? STORE_SCRUB_HOLD : 0;
}

int data_service_scrub(struct data_service *service, uint64_t rate_bytes_per_s)
{
    struct pass pass = {.service = service};
    assert(service->store);
    int result = store_scrub(service->store, rate_bytes_per_s, scrub_extent, &pass);
    if (result == 0)
        service->counters.scrubs++;
    return result;
}

void data_service_set_scrub(struct data_service *service, uint64_t rate_bytes_per_s,
                            uint64_t every_ns)
{
    assert(!service->store);
    service->scrub_rate = rate_bytes_per_s;
    service->scrub_every_ns = every_ns;
}

/* Until all is read, or the operator cancels the round. Results of data_service_scrub. */
static may_yield int scrub_round(struct data_service *service)
{
    while (!map_client_view(service->asker.map)) /* it has the count of earlier cancels */
        fiber_sleep(PAUSED_LOOK_NS);
    const uint16_t cancels = group_job_wanted(service->host, MAP_JOB_SCRUB).cancels;
    int result = -ERR_CANCELED;
    while (result == -ERR_CANCELED) {
        const struct map_job wanted = group_job_wanted(service->host, MAP_JOB_SCRUB);
        const uint64_t rate = wanted.mib_per_s ? wanted.mib_per_s * MIB : service->scrub_rate;
        if (wanted.cancels != cancels)
            return 0;
        service->scrub_wanted = wanted;
        if (wanted.paused)
            fiber_sleep(PAUSED_LOOK_NS);
        else
            result = data_service_scrub(service, MIN(rate, service->scrub_rate));
    }
    return result;
}

static may_yield uint64_t first_pause_ns(struct store *store)
{
    struct store_health health;
    store_health(store, &health);
    if (health.journal_damaged)
        return 0;
    return store_scrub_interrupted(store) ? RESUME_PAUSE_NS : FIRST_PAUSE_NS;
}

void data_scrub_fiber(void *arg)
{
    struct data_service *service = arg;
    uint64_t first_ns = first_pause_ns(service->store);
    uint64_t pause_ns = MIN(service->scrub_every_ns, first_ns);
    while (service->scrub_rate > 0) {
        fiber_sleep(pause_ns);
        pause_ns = service->scrub_every_ns;
        int result = scrub_round(service);
        if (result < 0 && result != -ERR_BUSY)
            log_warn("data-scrub", "error=%s why=\"%s\" effect=\"goes on in %llu s\"",
                     error_name(result), error_text(result),
                     (unsigned long long)(pause_ns / NS_PER_S));
    }
}

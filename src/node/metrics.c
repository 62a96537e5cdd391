/* SPDX-License-Identifier: MIT */
/* The samples of one target. What STATUS says anyway is taken from its reply. */
#include "env/metrics.h"
#include "format/metric.h"
#include "format/wire_status.h"
#include "node/node_internal.h"

static void put_device(struct node *node, const struct wire_status_rep *status,
                       struct writer *samples)
{
    struct store_health health;
    struct data_counters data;
    store_health(node->store, &health);
    data_service_counters(node->data, &data);
    metric_put_labeled(samples, METRIC_MEMORY_CACHE, "store", health.memory_bytes);
    metric_put(samples, METRIC_DEVICE_SIZE, status->size_bytes);
    metric_put(samples, METRIC_DEVICE_USED, status->used_bytes);
    metric_put(samples, METRIC_DEVICE_FREE, status->free_bytes);
    metric_put_labeled(samples, METRIC_DEVICE_WRITTEN, "data", status->written_data);
    metric_put_labeled(samples, METRIC_DEVICE_WRITTEN, "metadata", status->written_meta);
    metric_put_labeled(samples, METRIC_DEVICE_WRITTEN, "moved", status->written_moved);
    metric_put(samples, METRIC_DEVICE_FLUSHES, health.flushes);
    metric_put_labeled(samples, METRIC_DAMAGED, "data", status->data_errors);
    metric_put_labeled(samples, METRIC_DAMAGED, "metadata", status->node_errors);
    metric_put_labeled(samples, METRIC_REPAIRED, "data", status->data_repairs);
    metric_put_labeled(samples, METRIC_REPAIRED, "metadata", status->node_repairs);
    metric_put(samples, METRIC_LOST, status->data_losses);
    metric_put(samples, METRIC_SCRUBBED, data.scrubbed_bytes);
}

static void put_tier(const struct wire_status_tier *tier, struct writer *samples)
{
    metric_put(samples, METRIC_TIER, tier->blob_bytes);
    metric_put(samples, METRIC_TIER_EVICTED, tier->evicted_bytes);
    metric_put(samples, METRIC_TIER_QUEUE, tier->queue_bytes);
    metric_put(samples, METRIC_TIER_LAG, tier->queue_bytes ? tier->oldest_s * NS_PER_S : 0);
    metric_put(samples, METRIC_TIER_FAILING, tier->failing);
    if (tier->backup_age_ms)
        metric_put(samples, METRIC_BACKUP_AGE, tier->backup_age_ms * NS_PER_MS);
    metric_put(samples, METRIC_BACKUP_OVERDUE, tier->backup_error != 0);
}

static void put_site(const struct site_stats *site, struct writer *samples)
{
    metric_put_labeled(samples, METRIC_SITE_LINE, "out", site->sent_bytes);
    metric_put_labeled(samples, METRIC_SITE_LINE, "in", site->received_bytes);
    metric_put(samples, METRIC_SITE_MERGED, site->merged);
    metric_put(samples, METRIC_SITE_CONFLICTS, site->conflicts);
}

void node_metrics(struct node *node, const struct wire_status_rep *status,
                  const struct wire_status_tier *tier, struct writer *samples)
{
    const int64_t ahead_ms = status->clock_ahead_ms;
    metric_put(samples, METRIC_REACTOR_UP, 1);
    metric_put(samples, METRIC_UPTIME, status->uptime_ms * NS_PER_MS);
    metric_put(samples, METRIC_MEMORY, status->memory_bytes);
    metric_put_labeled(samples, METRIC_MEMORY_CACHE, "buffers", buf_pool_bytes());
    metric_put(samples, METRIC_SEND_QUEUE, net_backlog());
    metric_put(samples, METRIC_CLOCK_ERROR, (uint64_t)MAX(ahead_ms, -ahead_ms) * NS_PER_MS);
    env_metrics(samples);
    put_device(node, status, samples);
    group_host_metrics(node->host, samples);
    metric_put(samples, METRIC_PACKED, status->packed_bytes);
    metric_put(samples, METRIC_PACKED_DISK, status->cell_bytes);
    metric_put(samples, METRIC_PACK_QUEUE, status->pack_left_bytes);
    metric_put(samples, METRIC_PARTS_MISSING, status->cells_missing);
    put_tier(tier, samples);
    put_site(site_stats(node->site), samples);
    rpc_metrics(node->rpc, samples);
}

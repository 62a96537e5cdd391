/* SPDX-License-Identifier: MIT */
/* The tier in the status: what buckets have, what waits for them, and what fails. */
#include <jansson.h>
#include <stdio.h>
#include <string.h>

#include "cmd/report.h"
#include "cmd/status_internal.h"
#include "cmd/tier_admin.h"
#include "map/bucket.h"

void status_tier_add(struct status_view *view, struct reader *tail)
{
    struct wire_status_tier *all = &view->tier, one;
    reader_copy(tail, &one, sizeof one);
    if (!reader_ok(tail))
        return;
    if (view->nameless && one.error[0])
        snprintf(one.error, sizeof one.error, "a bucket has failed: claudefs status says why");
    all->blobs += one.blobs;
    all->blob_bytes += one.blob_bytes;
    all->evicted_bytes += one.evicted_bytes;
    all->dead_bytes += one.dead_bytes;
    all->queue_bytes += one.queue_bytes;
    all->oldest_s = MAX(all->oldest_s, one.oldest_s);
    all->lost_bytes += one.lost_bytes;
    all->deletes += one.deletes;
    all->upload_rate += one.upload_rate;
    all->backup_age_ms = MAX(all->backup_age_ms, one.backup_age_ms);
    all->backup_error = MIN(all->backup_error, one.backup_error);
    all->failing |= one.failing;
    all->writers_wait |= one.writers_wait;
    if (one.error[0] && (!all->error[0] || one.error_age_s < all->error_age_s)) {
        memcpy(all->error, one.error, sizeof all->error - 1);
        all->error_age_s = one.error_age_s;
    }
}

void status_tier_judge(struct status_view *view, const struct map_view *map)
{
    for (uint32_t i = 0; i < map->header->bucket_count; i++) {
        if (map->buckets[i].place.borrowed)
            status_add_reason(view, STATUS_WARN, "bucket-unclaimed",
                              report_text("nothing is uploaded to %s since the restore. If the old "
                                          "cluster is gone: claudefs bucket claim",
                                          map->buckets[i].place.name));
    }
    if (view->tier.lost_bytes)
        status_add_reason(
            view, STATUS_WARN, "restore-incomplete",
            report_text("%s of files did not come back with the restore: replace or "
                        "remove those that it has named. Snapshots and the trash count, too",
                        report_bytes(view->tier.lost_bytes)));
    if (view->tier.backup_error)
        status_add_reason(view, STATUS_WARN, "backup-overdue",
                          report_text("the backup of metadata is overdue: %s",
                                      tier_backup_why(view->tier.backup_error)));
    if (view->tier.writers_wait)
        status_add_reason(
            view, STATUS_WARN, "flash-full",
            "flash is full: writers wait for the bucket, and get ENOSPC after 5 minutes");
    if (view->tier.failing)
        status_add_reason(view, STATUS_WARN, "bucket-failing", report_text("%s", view->tier.error));
}

void status_tier_print(const struct status_view *view)
{
    const struct wire_status_tier *tier = &view->tier;
    if (view->map.bucket_count == 0)
        return;
    printf("  tier      %s in %llu blobs   %s not on flash   %s reclaimable\n",
           report_bytes(tier->blob_bytes), (unsigned long long)tier->blobs,
           report_bytes(tier->evicted_bytes), report_bytes(tier->dead_bytes));
    printf("            queue %s   oldest %s   %s/s   %llu blobs to delete\n",
           report_bytes(tier->queue_bytes),
           tier->queue_bytes ? report_duration(tier->oldest_s * 1000) : "-",
           report_bytes(tier->upload_rate), (unsigned long long)tier->deletes);
    printf("            last backup of metadata: %s\n",
           tier->backup_age_ms ? report_text("%s ago", report_duration(tier->backup_age_ms))
                               : "none known");
    if (tier->error[0])
        printf("            last error, %s ago: %s\n", report_duration(tier->error_age_s * 1000),
               tier->error);
}

json_t *status_tier_json(const struct status_view *view)
{
    const struct wire_status_tier *tier = &view->tier;
    const struct {
        const char *name;
        uint64_t value;
    } numbers[] = {
        {"buckets", view->map.bucket_count},     {"blobs", tier->blobs},
        {"blob_bytes", tier->blob_bytes},        {"evicted_bytes", tier->evicted_bytes},
        {"reclaimable_bytes", tier->dead_bytes}, {"queue_bytes", tier->queue_bytes},
        {"oldest_age_s", tier->oldest_s},        {"rate_bytes_per_s", tier->upload_rate},
        {"pending_deletes", tier->deletes},      {"lost_bytes", tier->lost_bytes},
    };
    json_t *root = json_object();
    for (uint32_t i = 0; i < ARRAY_COUNT(numbers); i++)
        json_object_set_new(root, numbers[i].name, json_integer((json_int_t)numbers[i].value));
    json_object_set_new(root, "backup_age_s",
                        tier->backup_age_ms ? json_integer((json_int_t)tier->backup_age_ms / 1000)
                                            : json_null());
    json_object_set_new(root, "failing", json_boolean(tier->failing));
    json_object_set_new(root, "writers_wait", json_boolean(tier->writers_wait));
    json_object_set_new(root, "last_error",
                        tier->error[0] ? json_string(tier->error) : json_null());
    json_object_set_new(root, "last_error_age_s",
                        tier->error[0] ? json_integer((json_int_t)tier->error_age_s) : json_null());
    return root;
}

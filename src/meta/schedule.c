/* SPDX-License-Identifier: MIT */
/* Snapshots that are taken by themselves.
 *
 * Problem. Who needs a snapshot has not taken one.
 *
 * Way. A volume says how many snapshots it keeps of each period: hours, days, weeks, months. The
 * group that has the volume's directory takes the first one of each period, and removes the oldest
 * when there are more than that. Periods are those of UTC, and of the clock that the cluster has
 * agreed on. The volume's row says which period has its snapshot, so a new primary leads on.
 *
 *     hourly-2026-12-24T10   daily-2026-12-24   weekly-2026-12-21   monthly-2026-12
 *
 * Invariants.
 * U1. Only snapshots that the schedule has taken are removed by it.
 * U2. A period that nobody could take a snapshot in has none: the present one comes next. So a
 *     cluster that was off for a month does not begin with a month's work.
 * U3. If the noted period begins more than a day from now, the clock was wrong or is wrong. Such a
 *     period holds up no snapshot.
 *
 * Crash cases. The primary dies between the snapshot and the row that says so: the next one finds a
 * snapshot of that name, and goes by it. */
#include "meta/schedule.h"

#include <time.h>

#include "base/log.h"
#include "format/wire_snapshot.h"
#include "meta/snapshot.h"
#include "meta/snapshot_row.h"

enum { HOUR_S = 3600, DAY_S = 24 * HOUR_S, WEEK_DAYS = 7, MONDAY = 3 /* 1970 began on Thursday */ };
#define LOOK_NS     (60 * NS_PER_S) /* clocks may be set, and volumes removed */
#define PATIENCE_NS (30 * NS_PER_S)

/* ---- periods --------------------------------------------------------------------------------- */

uint64_t schedule_period_begin(enum disk_period period, uint64_t now_s)
{
    uint64_t days = now_s / DAY_S;
    time_t now = (time_t)now_s;
    struct tm parts;
    switch (period) {
    case PERIOD_HOUR:
        return now_s - now_s % HOUR_S;
    case PERIOD_WEEK:
        return (days - (days + MONDAY) % WEEK_DAYS) * DAY_S;
    case PERIOD_MONTH:
        return gmtime_r(&now, &parts) ? (days - (uint64_t)(parts.tm_mday - 1)) * DAY_S : 0;
    case PERIOD_DAY:
    default:
        return days * DAY_S;
    }
}

uint32_t schedule_name(enum disk_period period, uint64_t begin_s, char name[SCHEDULE_NAME_BYTES])
{
    time_t begin = (time_t)begin_s;
    struct tm parts = {0};
    (void)gmtime_r(&begin, &parts);
    switch (period) {
    case PERIOD_HOUR:
        return (uint32_t)strftime(name, SCHEDULE_NAME_BYTES, "hourly-%Y-%m-%dT%H", &parts);
    case PERIOD_WEEK:
        return (uint32_t)strftime(name, SCHEDULE_NAME_BYTES, "weekly-%Y-%m-%d", &parts);
    case PERIOD_MONTH:
        return (uint32_t)strftime(name, SCHEDULE_NAME_BYTES, "monthly-%Y-%m", &parts);
    case PERIOD_DAY:
    default:
        return (uint32_t)strftime(name, SCHEDULE_NAME_BYTES, "daily-%Y-%m-%d", &parts);
    }
}

/* ---- one volume ------------------------------------------------------------------------------ */

/* Take the snapshot of a period that has none yet, and note that. */
static may_yield int take_due(struct meta_group *mg, uint32_t volume, enum disk_period period,
                              uint64_t begin_s)
{
    char name[SCHEDULE_NAME_BYTES];
    const struct snapshot_wish wish = {
        .volume = volume,
        .name = slice_of(name, schedule_name(period, begin_s, name)),
        .token = begin_s + period,
        .period = period,
        .deadline_ns = env_now_ns() + PATIENCE_NS,
    };
    struct snapshot_taken taken;
    struct disk_series series;
    uint64_t seen_seq = 0;
    int result = snapshot_take(mg, &wish, &taken);
    if (result < 0 && result != -EEXIST) {
        if (!mg->dead)
            log_warn("snapshot-missed", "volume=%u name=%s error=%s effect=\"tried again\"", volume,
                     name, error_name(result));
        return result;
    }
    if (taken.silent > 0)
        log_warn("snapshot-silent",
                 "volume=%u name=%s mounts=%u effect=\"what their programs "
                 "wrote last may be missing\"",
                 volume, name, taken.silent);
    fiber_mutex_lock(&mg->service->snapshot_mutex); /* who takes one changes the row, too */
    result = mg->dead ? -ERR_NOT_PRIMARY : snapshot_series_get(mg, volume, &series, &seen_seq);
    if (result == 0) {
        series.taken[period - 1] = begin_s;
        result = snapshot_series_put(mg, volume, &series);
    }
    fiber_mutex_unlock(&mg->service->snapshot_mutex);
    return result;
}

/* U1. Under the mutex, nobody removes a snapshot that was counted, or changes how many stay. */
static may_yield int remove_old(struct meta_group *mg, uint32_t volume, enum disk_period period)
{
    struct snapshot_row found;
    struct disk_series series = {0};
    uint64_t seen_seq = 0;
    uint32_t count = 0;
    fiber_mutex_lock(&mg->service->snapshot_mutex);
    int result = mg->dead ? -ERR_NOT_PRIMARY : snapshot_series_get(mg, volume, &series, &seen_seq);
    const uint32_t keep = series.keep[period - 1];
    for (uint32_t pass = 0; pass < 2 && result >= 0 && keep > 0; pass++) {
        struct snapshot_id from = {volume, 1};
        while ((pass == 0 || count > keep) &&
               (result = snapshot_row_next(mg, from, &found, &seen_seq)) == 1) {
            from.number = found.id.number + 1;
            if (found.row.state != SNAPSHOT_READY || found.row.period != period)
                continue;
            if (pass == 0) {
                count++;
                continue;
            }
            result = snapshot_remove(mg, &found);
            if (result == -EBUSY)
                result = 0; /* a clone needs it: it stays, and does not count */
            if (result < 0)
                break;
            count--;
        }
    }
    fiber_mutex_unlock(&mg->service->snapshot_mutex);
    return MIN(result, 0);
}

/* 1: the volume has a schedule; 0: none. */
static may_yield int look_after(struct meta_group *mg, uint32_t volume)
{
    struct disk_series series;
    uint64_t seen_seq = 0, now_s = group_wall_ns(mg->group) / NS_PER_S;
    int result = snapshot_series_get(mg, volume, &series, &seen_seq), has = 0;
    if (result == 0 && map_view_retains(map_client_view(mg->service->map), volume))
        return 1; /* nothing changes there, and none may be removed */
    for (uint32_t period = 1; period <= PERIODS && result == 0; period++) {
        uint64_t begin_s = schedule_period_begin(period, now_s);
        if (series.keep[period - 1] == 0)
            continue;
        has = 1;
        const uint64_t taken_s = series.taken[period - 1];
        if (taken_s < begin_s || taken_s > now_s + DAY_S) /* U2, U3 */
            result = take_due(mg, volume, period, begin_s);
        if (result == 0)
            result = remove_old(mg, volume, period);
    }
    return result < 0 ? result : has;
}

/* ---- all volumes of a group ------------------------------------------------------------------ */

/* Does one of them have a schedule? Errors, too, say so. */
static may_yield bool look_after_all(struct meta_group *mg)
{
    struct map_view *view = map_view_get(map_client_view(mg->service->map));
    bool has = false;
    for (uint32_t i = 0; i < view->header->volume_count && !mg->dead; i++) {
        const struct map_volume *volume = &view->volumes[i];
        if (volume->root != 0 && map_view_of_ino(view, volume->root)->id == mg->id)
            has |= look_after(mg, volume->id) != 0;
    }
    map_view_put(view);
    return has;
}

static may_yield void schedule_fiber(void *arg)
{
    struct meta_group *mg = arg;
    bool has = true;
    while (!mg->dead && (has || mg->schedule_changed)) {
        mg->schedule_changed = false;
        has = look_after_all(mg);
        if (has && !mg->dead && !mg->schedule_changed)
            (void)waitq_wait(&mg->schedule_wait, env_now_ns() + LOOK_NS);
    }
    mg->scheduling = false;
    meta_group_put(mg);
}

void schedule_kick(struct meta_group *mg)
{
    mg->schedule_changed = true;
    waitq_wake_all(&mg->schedule_wait);
    if (mg->scheduling)
        return;
    mg->scheduling = true;
    fiber_spawn("meta-schedule", schedule_fiber, meta_group_get(mg));
}

/* ---- the verb -------------------------------------------------------------------------------- */

static may_yield int set_schedule(struct meta_op *op, uint32_t volume, struct disk_series *series)
{
    struct wire_schedule schedule;
    memcpy(&schedule, op->value.data, sizeof schedule);
    for (uint32_t i = 0; i < PERIODS; i++) {
        if (schedule.keep[i] > SNAPSHOT_KEEP_MAX)
            return -EINVAL;
        if (series->keep[i] == 0)
            series->taken[i] = 0; /* the first one is taken at once */
        series->keep[i] = schedule.keep[i];
    }
    return snapshot_series_put(op->mg, volume, series);
}

may_yield int op_schedule(struct meta_op *op)
{
    const struct map_volume *volume =
        map_view_volume_at(map_client_view(op->service->map), op->req->ino);
    struct wire_schedule schedule;
    struct disk_series series;
    if (!volume || (op->value.bytes != 0 && op->value.bytes != sizeof schedule))
        return -EINVAL;
    const uint32_t id = volume->id;
    fiber_mutex_lock(&op->service->snapshot_mutex);
    int result =
        op->mg->dead ? -ERR_NOT_PRIMARY : snapshot_series_get(op->mg, id, &series, &op->seen_seq);
    if (result == 0 && op->value.bytes > 0)
        result = set_schedule(op, id, &series);
    fiber_mutex_unlock(&op->service->snapshot_mutex);
    if (result < 0)
        return result;
    if (op->value.bytes > 0 && !op->mg->dead)
        schedule_kick(op->mg);
    memcpy(schedule.keep, series.keep, sizeof schedule.keep);
    memcpy(peer_bytes_add(&op->tail, sizeof schedule), &schedule, sizeof schedule);
    return 0;
}

/* SPDX-License-Identifier: MIT */
#include "cmd/job_admin.h"

#include <jansson.h>
#include <stdio.h>
#include <string.h>
#include <sysexits.h>

#include "base/errors.h"
#include "base/mem.h"
#include "cmd/node_admin.h"
#include "cmd/report.h"
#include "cmd/status_internal.h"
#include "map/admin.h"

#define ORDER_TIMEOUT_NS (15 * NS_PER_S)
enum { JOB_SCHEMA = 1 };

static const struct {
    const char *does;
    const char *paused; /* what follows from a pause */
    const char *cause;  /* why it would begin again after a cancel, */
    const char *ends;   /* and how to end that */
} texts[MAP_JOBS] = {
    [MAP_JOB_REBUILD] = {"makes missing copies anew", "missing copies are not made anew",
                         "it runs whenever data have fewer copies than they should",
                         "start the servers that are down"},
    [MAP_JOB_REBALANCE] = {"moves data among servers", "drains do not end, new servers stay empty",
                           "no server is draining, and other moves run whenever servers are "
                           "unevenly full",
                           NULL},
    [MAP_JOB_PACK] = {"packs files that rest", "files keep their copies, and take more room",
                      "it runs whenever files have rested for their volume's pack_after",
                      "claudefs volume set PATH pack_after=never"},
    [MAP_JOB_SCRUB] = {"looks for damage", "damage is found only by reads", NULL, NULL},
    [MAP_JOB_TIER] = {"moves packs to buckets", "new data reach no bucket, and flash may fill",
                      "it runs whenever a volume with a tier has packs that its bucket lacks",
                      "claudefs volume set PATH tier=off"},
    [MAP_JOB_COPIES] = {"changes a volume's copies", "files keep their old number of copies",
                        "it runs until all files have the copies that their volume wants",
                        "claudefs volume set PATH redundancy=..., with the old value"},
};

void job_judge(struct status_view *view)
{
    for (uint32_t kind = 0; kind < MAP_JOBS; kind++) {
        if (view->map.jobs[kind].paused)
            status_add_reason(
                view, STATUS_WARN, "job-paused",
                report_text("%s is paused: %s", map_job_name(kind), texts[kind].paused));
    }
}

/* ---- ls ------------------------------------------------------------------------------------- */

struct job_row {
    struct map_job wanted;
    uint64_t done_bytes;
    uint64_t left_bytes;
    bool left_known;
};

static void rows_of(const struct status_view *view, struct job_row rows[MAP_JOBS])
{
    for (uint32_t kind = 0; kind < MAP_JOBS; kind++)
        rows[kind] =
            (struct job_row){.wanted = view->map.jobs[kind],
                             .left_known = kind != MAP_JOB_REBALANCE && kind != MAP_JOB_COPIES};
    rows[MAP_JOB_REBUILD].left_bytes = view->protect.degraded_bytes;
    rows[MAP_JOB_TIER].left_bytes = view->tier.queue_bytes;
    for (uint32_t i = 0; i < view->target_count; i++) {
        const struct wire_status_rep *reply = &view->targets[i].reply;
        for (uint32_t kind = 0; kind < MAP_JOBS; kind++)
            rows[kind].done_bytes += reply->job_bytes[kind];
        rows[MAP_JOB_REBUILD].left_bytes += view->packs.missing ? reply->mend_left_bytes : 0;
        rows[MAP_JOB_PACK].left_bytes += reply->pack_left_bytes;
        rows[MAP_JOB_SCRUB].left_bytes += reply->scrub_total_bytes - reply->scrub_done_bytes;
    }
    /* These two count what is left only while they run. */
    rows[MAP_JOB_PACK].left_known = !rows[MAP_JOB_PACK].wanted.paused;
    rows[MAP_JOB_SCRUB].left_known = !rows[MAP_JOB_SCRUB].wanted.paused;
}

static void print_text(const struct job_row rows[MAP_JOBS])
{
    printf("JOB        STATE   RATE        DONE       LEFT       WHAT IT DOES\n");
    for (uint32_t kind = 0; kind < MAP_JOBS; kind++) {
        const struct job_row *row = &rows[kind];
        printf("%-10s %-7s %-11s %-10s %-10s %s\n", map_job_name(kind),
               row->wanted.paused ? "paused" : "on",
               row->wanted.mib_per_s
                   ? report_text("%s/s", report_bytes(row->wanted.mib_per_s * MIB))
                   : "-",
               report_bytes(row->done_bytes), row->left_known ? report_bytes(row->left_bytes) : "?",
               texts[kind].does);
    }
}

static json_t *json_bytes(bool known, uint64_t bytes)
{
    return known ? json_integer((json_int_t)bytes) : json_null();
}

static void print_json(const struct job_row rows[MAP_JOBS])
{
    json_t *jobs = json_object();
    for (uint32_t kind = 0; kind < MAP_JOBS; kind++) {
        const struct job_row *row = &rows[kind];
        json_object_set_new(
            jobs, map_job_name(kind),
            json_pack("{s:b, s:o, s:o, s:o}", "paused", (int)row->wanted.paused, "rate_bytes_per_s",
                      json_bytes(row->wanted.mib_per_s, row->wanted.mib_per_s * MIB), "done_bytes",
                      json_bytes(true, row->done_bytes), "left_bytes",
                      json_bytes(row->left_known, row->left_bytes)));
    }
    report_json(json_pack("{s:i, s:o}", "schema", JOB_SCHEMA, "jobs", jobs));
}

struct listing {
    struct session_seeds seeds;
    bool json;
};

static may_yield int act_list(void *context, struct map_client *map)
{
    const struct listing *listing = context;
    struct status_view *view = mem_alloc(sizeof *view);
    struct job_row rows[MAP_JOBS];
    status_gather(&listing->seeds, NULL, view);
    if (!view->has_map) /* the servers were slow this time */
        view->map = *map_client_view(map)->header;
    rows_of(view, rows);
    mem_free(view);
    if (listing->json)
        print_json(rows);
    else
        print_text(rows);
    return EX_OK;
}

int command_job_list(const struct command_line *line)
{
    struct listing listing = {.json = command_flag(line, "json")};
    const int exit_code = session_find_seeds(line, &listing.seeds);
    return exit_code == EX_OK ? session_map(&listing.seeds, act_list, &listing) : exit_code;
}

/* ---- orders --------------------------------------------------------------------------------- */

struct order {
    enum map_job_kind kind;
    enum map_job_order what;
    uint32_t mib_per_s;
};

static int refuse(const char *what, const char *why, const char *fix)
{
    return report_error(
        EX_USAGE,
        &(struct report){.what = what, .why = why, .effect = "nothing was changed", .fix = fix});
}

static const char *done_text(const struct order *order)
{
    if (order->what == MAP_JOB_PAUSE)
        return report_text("is paused after the steps that have begun: %s",
                           texts[order->kind].paused);
    if (order->what == MAP_JOB_CANCEL)
        return "ends its present round; the next one goes on from there";
    if (order->what == MAP_JOB_RESUME)
        return "goes on";
    return order->mib_per_s ? report_text("does at most %s/s for each reactor",
                                          report_bytes(order->mib_per_s * MIB))
                            : "has no limit";
}

static may_yield int act_order(void *context, struct map_client *map)
{
    const struct order *order = context;
    const int result = map_client_order_job(map, order->kind, order->what, order->mib_per_s,
                                            env_now_ns() + ORDER_TIMEOUT_NS);
    if (result < 0)
        return report_error(
            report_exit_code(result),
            &(struct report){
                .what = report_text("cannot change the job %s", map_job_name(order->kind)),
                .why = result == -EPERM ? "your key is not an admin's" : error_text(result),
                .effect = report_effect(result),
                .fix = result == -EPERM ? "run it as root on a server" : "see: claudefs status"});
    printf("%s %s\n", map_job_name(order->kind), done_text(order));
    return EX_OK;
}

static int refuse_cancel(enum map_job_kind kind)
{
    const char *name = map_job_name(kind), *ends = texts[kind].ends;
    return refuse(report_text("%s cannot be canceled: it would begin again at once", name),
                  texts[kind].cause,
                  report_text("claudefs job pause %s%s%s", name, ends ? "; or end the cause: " : "",
                              ends ? ends : ""));
}

/* Drains are the only moves that somebody has ordered. */
static int cancel_drains(const struct command_line *line)
{
    uint32_t count = 0;
    const int exit_code = node_undo_drains(line, &count);
    return exit_code == EX_OK && count == 0 ? refuse_cancel(MAP_JOB_REBALANCE) : exit_code;
}

static int give(const struct command_line *line, struct order order)
{
    const char *name = line->arguments[0];
    struct session_seeds seeds;
    while (order.kind < MAP_JOBS && strcmp(map_job_name(order.kind), name) != 0)
        order.kind++;
    if (order.kind == MAP_JOBS)
        return refuse(report_text("there is no job '%s'", name), NULL, "claudefs job ls lists all");
    if (!map_job_takes(order.kind, order.what) && order.what == MAP_JOB_RATE)
        return refuse("the tier has no rate here", "each bucket has limits of its own",
                      "repeat claudefs bucket add with --bandwidth");
    if (!map_job_takes(order.kind, order.what))
        return order.kind == MAP_JOB_REBALANCE ? cancel_drains(line) : refuse_cancel(order.kind);
    const int exit_code = session_find_seeds(line, &seeds);
    return exit_code == EX_OK ? session_map(&seeds, act_order, &order) : exit_code;
}

int command_job_pause(const struct command_line *line)
{
    return give(line, (struct order){.what = MAP_JOB_PAUSE});
}

int command_job_resume(const struct command_line *line)
{
    return give(line, (struct order){.what = MAP_JOB_RESUME});
}

int command_job_cancel(const struct command_line *line)
{
    return give(line, (struct order){.what = MAP_JOB_CANCEL});
}

int command_job_rate(const struct command_line *line)
{
    const char *text = line->arguments[1];
    uint64_t bytes = 0;
    if (strcmp(text, "none") != 0 &&
        (!command_parse_size(text, &bytes) || bytes < MIB || bytes > TIB))
        return refuse(report_text("'%s' is not a rate", text), NULL,
                      "write bytes a second, from 1M to 1T, or none");
    return give(line, (struct order){.what = MAP_JOB_RATE, .mib_per_s = (uint32_t)(bytes / MIB)});
}

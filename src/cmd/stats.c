/* SPDX-License-Identifier: MIT */
/* The samples come from all targets by STATUS, or from a mount by an extended attribute. So the
 * command needs no HTTP. Equal samples of several reactors are merged. */
#include "cmd/stats.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/xattr.h>
#include <sysexits.h>

#include "base/mem.h"
#include "cmd/mount_show.h"
#include "cmd/report.h"
#include "cmd/status_internal.h"
#include "format/metric.h"

enum { FIGURES_MAX = 1024 };

/* All samples of one moment. */
struct figures {
    struct metric_sample rows[FIGURES_MAX];
    uint32_t count;
    uint64_t at_ns;
    uint64_t lives;  /* sum of the incarnations of those who have answered */
    uint32_t silent; /* targets */
};

struct job {
    const char *place; /* of the mount; NULL: the servers are asked */
    struct session_seeds seeds;
    uint64_t host; /* 0: all */
    uint64_t for_ns;
    struct figures before, now;
};

/* ---- gathering ------------------------------------------------------------------------------- */

static struct metric_sample *find(struct figures *figures, enum metric metric, const char *label)
{
    for (uint32_t i = 0; i < figures->count; i++) {
        if (figures->rows[i].metric == metric && strcmp(figures->rows[i].label, label) == 0)
            return &figures->rows[i];
    }
    return NULL;
}

static void add(struct figures *figures, struct slice bytes)
{
    struct metric_sample sample;
    struct reader samples;
    reader_init(&samples, bytes.data, bytes.bytes);
    while (metric_next(&samples, &sample)) {
        struct metric_sample *sum = find(figures, sample.metric, sample.label);
        if (sum)
            metric_merge(sum, &sample);
        else if (figures->count < FIGURES_MAX)
            figures->rows[figures->count++] = sample;
    }
}

/* bytes: METRIC_SAMPLES_BYTES_MAX to work in. These return an exit code. */
static int take_mount(const struct job *job, uint8_t *bytes, struct figures *figures)
{
    ssize_t got = getxattr(job->place, FUSE_SAMPLES, bytes, METRIC_SAMPLES_BYTES_MAX);
    if (got < 0)
        return report_error(EX_UNAVAILABLE, &(struct report){.what = "the mount gives no figures",
                                                             .where = job->place,
                                                             .why = strerror(errno)});
    add(figures, slice_of(bytes, (size_t)got));
    return EX_OK;
}

static int take_view(const struct job *job, const struct status_view *view, uint8_t *bytes,
                     struct figures *figures)
{
    struct writer cluster;
    for (uint32_t i = 0; i < view->target_count; i++) {
        const struct status_target *target = &view->targets[i];
        if (job->host != 0 && target->host != job->host)
            continue;
        if (target->answered)
            add(figures, target->samples);
        figures->lives += target->reply.incarnation;
        figures->silent += !target->answered;
    }
    if (figures->count == 0)
        return report_error(EX_UNAVAILABLE,
                            &(struct report){.what = "there are no figures",
                                             .where = job->seeds.text,
                                             .why = figures->silent ? "no server answers"
                                                                    : "there is no such server",
                                             .fix = "claudefs status lists the servers"});
    writer_init(&cluster, bytes, METRIC_SAMPLES_BYTES_MAX);
    if (job->host == 0)
        status_metrics(view, &cluster);
    add(figures, slice_of(bytes, writer_bytes(&cluster)));
    return EX_OK;
}

static may_yield int take_servers(const struct job *job, uint8_t *bytes, struct figures *figures)
{
    struct rpc *rpc;
    struct status_answers answers = {.seeds = &job->seeds,
                                     .samples = true,
                                     .patient = true,
                                     .refused = session_rpc(&job->seeds, &rpc)};
    if (answers.refused == 0)
        status_ask(rpc, &answers);
    if (!answers.map)
        return session_refused(&job->seeds, answers.refused ? answers.refused : -ERR_TIMED_OUT);
    struct status_view *view = mem_alloc(sizeof *view);
    status_judge(&answers, view);
    int exit_code = take_view(job, view, bytes, figures);
    mem_free(view);
    status_answers_fini(&answers);
    return exit_code;
}

static may_yield int take(const struct job *job, struct figures *figures)
{
    uint8_t *bytes = mem_alloc(METRIC_SAMPLES_BYTES_MAX);
    int exit_code =
        job->place ? take_mount(job, bytes, figures) : take_servers(job, bytes, figures);
    figures->at_ns = env_now_ns();
    mem_free(bytes);
    return exit_code;
}

/* Leave in now what was counted since before. False: the two are not of the same processes. */
static bool subtract(struct figures *now, const struct figures *before)
{
    for (uint32_t i = 0; i < before->count; i++) {
        const struct metric_sample *old = &before->rows[i];
        const enum metric_type type = metric_row(old->metric)->type;
        if (type != METRIC_COUNTER && type != METRIC_HISTOGRAM)
            continue;
        struct metric_sample *sample = find(now, old->metric, old->label);
        if (!sample || sample->value < old->value)
            return false;
        sample->value -= old->value;
        sample->histogram.sum_ns -= old->histogram.sum_ns;
        for (uint32_t j = 0; j < HISTOGRAM_BUCKETS; j++)
            sample->histogram.buckets[j] -= old->histogram.buckets[j];
    }
    return now->lives == before->lives;
}

/* ---- printing -------------------------------------------------------------------------------- */

static const char *value_text(const struct metric_sample *sample)
{
    const enum metric_unit unit = metric_row(sample->metric)->unit;
    return unit == METRIC_BYTES     ? report_bytes(sample->value)
           : unit == METRIC_SECONDS ? report_latency(sample->value)
                                    : report_text("%" PRIu64, sample->value);
}

/* As in the table; of operations, the most frequent first. */
static int compare(const void *one, const void *other)
{
    const struct metric_sample *a = one, *b = other;
    if (a->metric != b->metric)
        return a->metric < b->metric ? -1 : 1;
    if (metric_row(a->metric)->type == METRIC_HISTOGRAM && a->value != b->value)
        return a->value > b->value ? -1 : 1;
    return strcmp(a->label, b->label);
}

bool stats_is_waiting(const char *operation)
{
    return operation && (strcmp(operation, rpc_row(RPC_FEED_WAIT)->name) == 0 ||
                         strcmp(operation, rpc_row(RPC_SITE_WAIT)->name) == 0);
}

/* seconds: over which they were counted; 0: since the start. */
static void print_operations(struct figures *figures, enum metric errors, double seconds)
{
    printf("%-16s %10s %9s %8s %10s %10s %10s\n", "OPERATION", "COUNT",
           seconds > 0 ? "A SECOND" : "", "ERRORS", "MEAN", "MEDIAN", "99 %");
    for (uint32_t i = 0; i < figures->count; i++) {
        const struct metric_sample *sample = &figures->rows[i];
        if (metric_row(sample->metric)->type != METRIC_HISTOGRAM || sample->value == 0 ||
            stats_is_waiting(sample->label))
            continue;
        const struct metric_sample *failed = find(figures, errors, sample->label);
        printf("%-16s %10" PRIu64 " %9s %8" PRIu64 " %10s %10s %10s\n", sample->label,
               sample->value,
               seconds > 0 ? report_text("%.1f", (double)sample->value / seconds) : "",
               failed ? failed->value : 0, report_latency(sample->histogram.sum_ns / sample->value),
               report_latency(histogram_quantile_ns(&sample->histogram, 0.5)),
               report_latency(histogram_quantile_ns(&sample->histogram, 0.99)));
    }
}

static void print_others(const struct figures *figures, enum metric errors, double seconds)
{
    printf("\n%-40s %12s\n", "FIGURE", "VALUE");
    for (uint32_t i = 0; i < figures->count; i++) {
        const struct metric_sample *sample = &figures->rows[i];
        const struct metric_row *row = metric_row(sample->metric);
        if (row->type == METRIC_HISTOGRAM || sample->metric == errors || sample->value == 0)
            continue;
        printf("%-40s %12s", report_text("%s %s", row->name, sample->label), value_text(sample));
        if (seconds > 0 && row->type == METRIC_COUNTER && row->unit == METRIC_BYTES)
            printf(" %12s/s", report_bytes((uint64_t)((double)sample->value / seconds)));
        printf("\n");
    }
}

/* ---- the command ----------------------------------------------------------------------------- */

static may_yield int stats_fiber(void *context)
{
    struct job *job = context;
    struct figures *now = &job->now;
    int exit_code = job->for_ns ? take(job, &job->before) : EX_OK;
    if (exit_code != EX_OK)
        return exit_code;
    fiber_sleep(job->for_ns);
    exit_code = take(job, now);
    if (exit_code != EX_OK)
        return exit_code;
    if (job->for_ns && !subtract(now, &job->before))
        return report_error(EX_TEMPFAIL,
                            &(struct report){.what = "cannot say what happened in that time",
                                             .why = "a process has started, ended or fallen silent",
                                             .fix = "try again"});
    const double seconds = job->for_ns ? (double)(now->at_ns - job->before.at_ns) / NS_PER_S : 0;
    const enum metric errors = job->place ? METRIC_MOUNT_ERRORS : METRIC_REQUEST_ERRORS;
    qsort(now->rows, now->count, sizeof now->rows[0], compare);
    print_operations(now, errors, seconds);
    print_others(now, errors, seconds);
    if (now->silent)
        printf("\n%u reactors do not answer, and are not counted: claudefs status\n", now->silent);
    return EX_OK;
}

/* An exit code. It makes sure that the mount answers: a stopped one would hold us for ever. */
static int find_mount(const char *path, const char **ret_place)
{
    static const char what[] = "cannot show the figures of a mount";
    struct mount_told told;
    int result = mount_hear(path, &told);
    if (mount_is_unheard(result))
        return mount_unheard(what, path, result);
    if (result < 0)
        return report_error(
            EX_NOINPUT,
            &(struct report){.what = what,
                             .where = path,
                             .why = result == -EINVAL ? "it is not on ClaudeFS" : strerror(-result),
                             .fix = "findmnt -t fuse.claudefs lists the mounts"});
    *ret_place = told.place;
    return EX_OK;
}

static int plan(const struct command_line *line, struct job *job)
{
    const char *time = command_value(line, "for");
    if (time && (!command_parse_time(time, &job->for_ns) || job->for_ns == 0))
        return report_error(EX_USAGE, &(struct report){.what = "--for is no time",
                                                       .where = time,
                                                       .fix = "write it as 500ms, 10s or 2m"});
    if (!command_number(line, "node", 1, MAP_NODES_MAX, &job->host))
        return EX_USAGE;
    if (line->count > 0 && job->host != 0)
        return report_error(EX_USAGE,
                            &(struct report){.what = "--node does not go with the PATH of a mount",
                                             .fix = "leave out --node, or PATH"});
    return line->count > 0 ? find_mount(line->arguments[0], &job->place)
                           : session_find_seeds(line, &job->seeds);
}

int command_stats(const struct command_line *line)
{
    struct job *job = mem_zalloc(sizeof *job);
    int exit_code = plan(line, job);
    if (exit_code == EX_OK)
        exit_code = session_run("stats", stats_fiber, job);
    if (exit_code < 0)
        exit_code = session_refused(&job->seeds, exit_code);
    mem_free(job);
    return exit_code;
}

/* SPDX-License-Identifier: MIT */
/* claudefs top. All targets count for the same while (net/rpc_top.c). Their rows are then added up
 * three times: by mount, by user, and by operation. */
#include "cmd/stats.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/mem.h"
#include "cmd/report.h"
#include "cmd/status_internal.h"
#include "format/wire_top.h"
#include "map/map.h"

#define ANSWER_NS (2 * NS_PER_S) /* beyond the time of counting */
enum { LINES_SHOWN = 6, NAME_COLUMNS = 34 };

enum by { BY_MOUNT, BY_USER, BY_OPERATION };

struct job {
    struct session_seeds seeds;
    uint64_t for_ms;
    uint64_t rounds; /* 0: no end */
    struct rpc *rpc;
};

/* What all targets have counted. */
struct round {
    struct wire_top_row *rows;
    size_t count;
    uint64_t uncounted;
    uint32_t silent; /* targets */
    int error;       /* of one of these */
};

/* ---- asking ---------------------------------------------------------------------------------- */

static void take(struct round *round, const struct status_question *question)
{
    struct wire_top_rep reply;
    struct slice tail;
    if (question->result < 0 || !rpc_reply_body(&question->call, &reply, sizeof reply, &tail)) {
        round->silent++;
        round->error = round->error == -EPERM ? -EPERM : question->result;
        return;
    }
    const size_t count = MIN(tail.bytes / sizeof *round->rows, (size_t)TOP_ROWS_MAX);
    round->rows = mem_realloc(round->rows, (round->count + count) * sizeof *round->rows);
    for (size_t i = 0; i < count; i++) {
        struct wire_top_row *row = &round->rows[round->count];
        memcpy(row, (const uint8_t *)tail.data + i * sizeof *row, sizeof *row);
        round->count += !stats_is_waiting(rpc_row(row->type)->name);
    }
    round->uncounted += reply.uncounted;
}

static may_yield void watch(const struct job *job, const struct map_view *map, struct round *round)
{
    const struct wire_top_req request = {.for_ms = job->for_ms};
    const uint64_t deadline_ns = env_now_ns() + job->for_ms * NS_PER_MS + ANSWER_NS;
    const uint32_t count = map->header->node_count;
    struct status_question *questions = mem_zalloc(count * sizeof *questions);
    for (uint32_t i = 0; i < count; i++) {
        map_node_addr(&map->nodes[i], &questions[i].addr);
        questions[i].call =
            (struct rpc_call){.type = RPC_TOP, .body = &request, .deadline_ns = deadline_ns};
    }
    status_ask_all(job->rpc, questions, count);
    for (uint32_t i = 0; i < count; i++) {
        take(round, &questions[i]);
        rpc_call_fini(&questions[i].call);
    }
    mem_free(questions);
}

/* ---- adding up ------------------------------------------------------------------------------- */

static uint64_t key_of(const struct wire_top_row *row, enum by by)
{
    return by == BY_MOUNT ? row->session : by == BY_USER ? row->uid : row->type;
}

static int compare_keys(const void *one, const void *other, void *context)
{
    const enum by *by = context;
    const uint64_t a = key_of(one, *by), b = key_of(other, *by);
    return a < b ? -1 : a > b;
}

/* Who keeps the servers busy for longest comes first. */
static int compare_durations(const void *one, const void *other)
{
    const struct wire_top_row *a = one, *b = other;
    return a->duration_ns > b->duration_ns ? -1 : a->duration_ns < b->duration_ns;
}

/* sums: room for as many as the round has rows. Returns their count. */
static size_t add_up(const struct round *round, enum by by, struct wire_top_row *sums)
{
    size_t count = 0;
    qsort_r(round->rows, round->count, sizeof *round->rows, compare_keys, &by);
    for (size_t i = 0; i < round->count; i++) {
        const struct wire_top_row *row = &round->rows[i];
        if (count == 0 || key_of(&sums[count - 1], by) != key_of(row, by)) {
            sums[count++] = *row;
            continue;
        }
        sums[count - 1].requests += row->requests;
        sums[count - 1].duration_ns += row->duration_ns;
        sums[count - 1].received_bytes += row->received_bytes;
        sums[count - 1].sent_bytes += row->sent_bytes;
    }
    qsort(sums, count, sizeof *sums, compare_durations);
    return count;
}

/* ---- printing -------------------------------------------------------------------------------- */

/* A client chooses its name, so it must not reach the terminal as it is. The end tells most. */
static const char *client_text(const char *name)
{
    const size_t length = strlen(name), cut = length > NAME_COLUMNS ? length - NAME_COLUMNS + 3 : 0;
    char *text = mem_strdup(name + cut);
    for (char *at = text; *at; at++)
        *at = *at >= ' ' && *at <= '~' ? *at : '?';
    return report_text("%s%s", cut ? "..." : "", text);
}

static const char *name_of(const struct status_view *view, const struct wire_top_row *row,
                           enum by by)
{
    if (by == BY_OPERATION)
        return rpc_row(row->type)->name ? rpc_row(row->type)->name : "?";
    if (by == BY_USER)
        return row->uid == TOP_NO_USER ? "(file data: no user is known)"
                                       : report_text("%u", row->uid);
    for (uint32_t i = 0; i < view->client_count; i++) {
        if (view->clients[i].session == row->session)
            return client_text(view->clients[i].name);
    }
    return report_text("session %" PRIu64, row->session);
}

static void print_by(const struct job *job, const struct status_view *view,
                     const struct round *round, enum by by)
{
    static const char *const titles[] = {"MOUNT", "USER", "OPERATION"};
    struct wire_top_row *sums = mem_alloc(round->count * sizeof *sums);
    const size_t count = add_up(round, by, sums);
    printf("%-*s %11s %10s %10s %10s\n", NAME_COLUMNS, titles[by], "REQUESTS/S", "READ/S",
           "WRITTEN/S", "MEAN");
    for (size_t i = 0; i < MIN(count, (size_t)LINES_SHOWN); i++) {
        const struct wire_top_row *sum = &sums[i];
        printf("%-*s %11.1f %10s %10s %10s\n", NAME_COLUMNS, name_of(view, sum, by),
               (double)sum->requests * 1000 / (double)job->for_ms,
               report_bytes(sum->sent_bytes * 1000 / job->for_ms),
               report_bytes(sum->received_bytes * 1000 / job->for_ms),
               report_latency(sum->duration_ns / MAX(sum->requests, (uint64_t)1)));
    }
    printf("%s\n", count > LINES_SHOWN ? report_text("and %zu more", count - LINES_SHOWN) : "");
    mem_free(sums);
}

/* The command may run for days, so its texts end with each round. */
static void print_round(const struct job *job, const struct status_answers *answers,
                        const struct round *round)
{
    struct mem_heap *heap = mem_heap_new(true), *before = mem_heap_set(heap);
    struct status_view *view = mem_alloc(sizeof *view);
    status_judge(answers, view);
    if (job->rounds == 0)
        printf("\033[H\033[J"); /* clear the terminal */
    for (enum by by = BY_MOUNT; by <= BY_OPERATION; by++)
        print_by(job, view, round, by);
    if (round->silent)
        printf("%u reactors are not counted: %s\n", round->silent, error_text(round->error));
    if (round->uncounted)
        printf("%" PRIu64 " requests are not counted: too many have asked\n", round->uncounted);
    fflush(stdout);
    (void)mem_heap_set(before);
    mem_heap_destroy(heap);
}

/* ---- the command ----------------------------------------------------------------------------- */

/* An exit code. */
static may_yield int one_round(const struct job *job)
{
    struct status_answers answers = {.seeds = &job->seeds};
    struct round round = {0};
    int exit_code = EX_OK;
    status_ask(job->rpc, &answers);
    if (!answers.map)
        return session_refused(&job->seeds, answers.refused ? answers.refused : -ERR_TIMED_OUT);
    watch(job, answers.map, &round);
    if (round.rows)
        print_round(job, &answers, &round);
    else
        exit_code = report_error(
            round.error == -EPERM ? EX_NOPERM : EX_UNAVAILABLE,
            &(struct report){.what = "cannot watch the servers",
                             .where = job->seeds.text,
                             .why = round.error == -EPERM      ? "your key is not an admin's"
                                    : round.error == -ERR_BUSY ? "too many others watch them"
                                                               : error_text(round.error)});
    mem_free(round.rows);
    status_answers_fini(&answers);
    return exit_code;
}

static may_yield int top_fiber(void *context)
{
    struct job *job = context;
    int result = session_rpc(&job->seeds, &job->rpc); /* then an exit code */
    for (uint64_t done = 0; result == 0 && (job->rounds == 0 || done < job->rounds); done++)
        result = one_round(job);
    return result;
}

int command_top(const struct command_line *line)
{
    struct job job = {.rounds = isatty(STDOUT_FILENO) ? 0 : 1};
    const char *time = command_value(line, "every");
    uint64_t every_ns = 2 * NS_PER_S;
    if (time && (!command_parse_time(time, &every_ns) || every_ns < 100 * NS_PER_MS ||
                 every_ns > TOP_MS_MAX * NS_PER_MS))
        return report_error(EX_USAGE, &(struct report){.what = "--every is no time that fits",
                                                       .where = time,
                                                       .fix = "write one from 100ms to 5s"});
    if (!command_number(line, "rounds", 1, UINT32_MAX, &job.rounds))
        return EX_USAGE;
    job.for_ms = every_ns / NS_PER_MS;
    int exit_code = session_find_seeds(line, &job.seeds);
    if (exit_code == EX_OK)
        exit_code = session_run("top", top_fiber, &job);
    return exit_code >= 0 ? exit_code : session_refused(&job.seeds, exit_code);
}

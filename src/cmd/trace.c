/* SPDX-License-Identifier: MIT */
/* claudefs trace. Each round takes from all targets the requests that they have answered since the
 * last one (net/rpc_trace.c). It sorts them by time, finds their paths (trace_paths.c), and prints
 * those about the traced file or tree. For a file, servers leave out most others themselves.
 *
 * A trace says when it is not complete: a target had no room, did not answer, or has begun anew. */
#include "cmd/stats.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sysexits.h>

#include "base/crc32c.h"
#include "base/mem.h"
#include "client/client_where.h"
#include "cmd/files_internal.h"
#include "cmd/report.h"
#include "cmd/status_internal.h"
#include "cmd/trace_print.h"

#define ROUND_NS  (100 * NS_PER_MS)
#define ANSWER_NS (2 * NS_PER_S)
#define NAMES_NS  NS_PER_S /* between two questions for the names of mounts */
enum { LIST_PAGES_MAX = 16, LIST_PAGE_BYTES = 64 << 10 };

enum target_state { TARGET_NEW, TARGET_TRACES, TARGET_SILENT };

struct tracer {
    struct file_job *job;
    struct rpc *rpc;
    bool json;
    bool begun;
    struct wire_trace_req request;
    struct trace_paths *paths;
    uint8_t targets[MAP_NODES_MAX + 1]; /* by id: enum target_state */
    struct wire_status_client mounts[STATUS_ROWS_MAX];
    uint32_t mount_count;
    uint64_t mounts_ns; /* when they were asked for */
    struct client_holders holders;
    struct trace_named named;
};

struct round {
    struct status_question *questions; /* the names of the events lie in their answers */
    uint32_t *targets;                 /* of each question */
    uint32_t question_count;
    struct trace_event *events;
    size_t count;
    uint64_t lost;
};

/* An administrator may see all names, whoever he is on this machine. */
static const struct client_cred root = {0};

/* ---- what the paths need --------------------------------------------------------------------- */

/* HOLDERS recalls no lease, so the trace does not change what mounts do. */
static may_yield int ask_parent(void *context, uint64_t ino, uint64_t *ret_dir)
{
    struct tracer *tracer = context;
    const int result =
        client_holders(tracer->job->client, &root, ino, (struct slice){0}, &tracer->holders);
    if (result == 0)
        *ret_dir = tracer->holders.parent;
    return result;
}

static may_yield void ask_names(void *context, struct trace_paths *paths, uint64_t dir)
{
    const struct tracer *tracer = context;
    struct client_readdir what = {.dir = dir, .bytes = LIST_PAGE_BYTES};
    bool more = true;
    for (uint32_t i = 0; more && i < LIST_PAGES_MAX; i++) {
        struct client_dir_page page;
        struct client_dirent entry;
        if (client_readdir(tracer->job->client, &root, &what, &page) < 0)
            return; /* the paths have numbers then */
        while (more && client_dir_next(&page, &entry) == 1)
            more = trace_paths_listed(paths, dir, entry.name, entry.ino);
        more = more && !page.eof;
        what.cookie = page.cookie;
        client_dir_page_fini(&page);
    }
}

/* ---- names of mounts ------------------------------------------------------------------------- */

static may_yield void ask_mounts(struct tracer *tracer)
{
    struct status_answers answers = {.seeds = &tracer->job->seeds};
    status_ask(tracer->rpc, &answers);
    if (answers.map) {
        struct mem_heap *heap = mem_heap_new(true), *before = mem_heap_set(heap);
        struct status_view *view = mem_alloc(sizeof *view);
        status_judge(&answers, view);
        memcpy(tracer->mounts, view->clients, view->client_count * sizeof view->clients[0]);
        tracer->mount_count = view->client_count;
        (void)mem_heap_set(before);
        mem_heap_destroy(heap);
    }
    status_answers_fini(&answers);
    tracer->mounts_ns = env_now_ns();
}

static const char *mount_find_name(const struct tracer *tracer, uint64_t session)
{
    for (uint32_t i = 0; i < tracer->mount_count; i++) {
        if (tracer->mounts[i].session == session)
            return tracer->mounts[i].name;
    }
    return NULL;
}

static may_yield const char *mount_of(struct tracer *tracer, uint64_t session)
{
    if (!mount_find_name(tracer, session) && env_now_ns() >= tracer->mounts_ns + NAMES_NS)
        ask_mounts(tracer);
    return mount_find_name(tracer, session);
}

/* ---- a round --------------------------------------------------------------------------------- */

static void tell_gap(const struct tracer *tracer, uint32_t target, const char *why)
{
    const struct map_node *node =
        map_view_node(map_client_view(client_map(tracer->job->client)), target);
    char text[256];
    (void)snprintf(text, sizeof text, "node %u: %s", node ? node->host : 0, why);
    trace_print_gap(tracer->json, 0, text);
}

static may_yield void ask_targets(struct tracer *tracer, struct round *round)
{
    const struct map_view *map = map_client_view(client_map(tracer->job->client));
    round->questions = mem_zalloc(map->header->node_count * sizeof *round->questions);
    round->targets = mem_alloc(map->header->node_count * sizeof *round->targets);
    for (uint32_t i = 0; i < map->header->node_count; i++) {
        const struct map_node *node = &map->nodes[i];
        struct status_question *question = &round->questions[round->question_count];
        if (node->state != MAP_NODE_UP && tracer->targets[node->id] != TARGET_TRACES)
            continue;
        map_node_addr(node, &question->addr);
        question->call = (struct rpc_call){
            .type = RPC_TRACE, .body = &tracer->request, .deadline_ns = env_now_ns() + ANSWER_NS};
        round->targets[round->question_count++] = node->id;
    }
    status_ask_all(tracer->rpc, round->questions, round->question_count);
}

/* 0, TRACE_BEGUN, or why the target has told nothing. */
static int take_events(struct round *round, const struct status_question *question)
{
    struct wire_trace_rep reply;
    struct reader reader;
    if (question->result < 0)
        return question->result;
    if (!rpc_reply_body(&question->call, &reply, sizeof reply, NULL))
        return -ERR_CORRUPT_WIRE;
    const struct msg *msg = question->call.reply;
    round->lost += reply.lost;
    if (msg->payload_bytes == 0)
        return question->result;
    if (msg->payload_bytes > TRACE_BYTES_MAX ||
        crc32c(0, msg->payload->data, msg->payload_bytes) != reply.events_crc)
        return -ERR_CORRUPT_WIRE;
    const size_t most = round->count + msg->payload_bytes / sizeof(struct wire_trace_event) + 1;
    round->events = mem_realloc(round->events, most * sizeof *round->events);
    reader_init(&reader, msg->payload->data, msg->payload_bytes);
    while (reader_left(&reader) > 0) {
        struct wire_trace_event head;
        reader_copy(&reader, &head, sizeof head);
        const char *names = reader_take(&reader, round_up(head.name_bytes + head.name2_bytes, 8));
        if (!reader_ok(&reader))
            return -ERR_CORRUPT_WIRE;
        round->events[round->count++] =
            (struct trace_event){head, slice_of(names, head.name_bytes),
                                 slice_of(names + head.name_bytes, head.name2_bytes)};
    }
    return question->result;
}

/* 0, or an error that ends the trace. */
static int take_answers(struct tracer *tracer, struct round *round)
{
    for (uint32_t i = 0; i < round->question_count; i++) {
        const int result = round->questions[i].result;
        if (result == -EPERM || result == -EKEYREJECTED || (result == -ERR_BUSY && !tracer->begun))
            return result;
    }
    if (!tracer->begun)
        trace_print_head(tracer->json);
    for (uint32_t i = 0; i < round->question_count; i++) {
        const int result = take_events(round, &round->questions[i]);
        uint8_t *state = &tracer->targets[round->targets[i]];
        if (result < 0 && *state != TARGET_SILENT)
            tell_gap(tracer, round->targets[i], error_text(result));
        if (result == TRACE_BEGUN && tracer->begun)
            tell_gap(tracer, round->targets[i], "it is traced only from now on");
        *state = result < 0 ? TARGET_SILENT : TARGET_TRACES;
    }
    tracer->begun = true;
    return 0;
}

static int compare_times(const void *one, const void *other)
{
    const struct trace_event *a = one, *b = other;
    return a->head.wall_ns < b->head.wall_ns ? -1 : a->head.wall_ns > b->head.wall_ns;
}

static may_yield void show_events(struct tracer *tracer, struct round *round)
{
    const uint64_t self = client_session(tracer->job->client);
    uint64_t unknown = 0;
    if (round->count > 0)
        qsort(round->events, round->count, sizeof *round->events, compare_times);
    for (size_t i = 0; i < round->count; i++)
        trace_paths_preview(tracer->paths, &round->events[i]);
    for (size_t i = 0; i < round->count; i++) {
        const struct trace_event *event = &round->events[i];
        if (event->head.session == self)
            continue;
        const enum trace_place place = trace_paths_follow(tracer->paths, event, &tracer->named);
        /* Mounts tell of a close late, so its file is often gone. */
        unknown += place == TRACE_UNKNOWN && event->head.type != RPC_RELEASE;
        if (place == TRACE_INSIDE)
            trace_print_event(tracer->json, event, &tracer->named,
                              mount_of(tracer, event->head.session));
    }
    if (round->lost > 0)
        trace_print_gap(tracer->json, round->lost, "they came faster than they were read");
    if (unknown > 0)
        trace_print_gap(tracer->json, unknown, "their files were gone before they had a path");
}

/* An exit code. */
static may_yield int one_round(struct tracer *tracer)
{
    struct round round = {0};
    ask_targets(tracer, &round);
    const int result = take_answers(tracer, &round);
    if (result == 0)
        show_events(tracer, &round);
    for (uint32_t i = 0; i < round.question_count; i++)
        rpc_call_fini(&round.questions[i].call);
    mem_free(round.questions);
    mem_free(round.targets);
    mem_free(round.events);
    if (result == 0 && fflush(stdout) != 0)
        return report_error(EX_IOERR, &(struct report){.what = "cannot write the trace",
                                                       .why = error_text(-errno)});
    if (result == 0)
        return EX_OK;
    const bool busy = result == -ERR_BUSY;
    return report_error(
        busy ? EX_TEMPFAIL : EX_NOPERM,
        &(struct report){.what = "cannot trace",
                         .where = tracer->job->seeds.text,
                         .why = busy               ? "too many others trace already"
                                : result == -EPERM ? "your key is not an admin's"
                                                   : "your key does not count any more",
                         .fix = busy ? "end one of their traces" : "run it as root on a server"});
}

/* ---- the command ----------------------------------------------------------------------------- */

static may_yield int find_top(struct tracer *tracer, struct trace_top *ret_top)
{
    struct file_job *job = tracer->job;
    const char *path = file_first_path(job);
    struct trace_top top = {.shown = file_shown(job, path)};
    struct wire_attr attr;
    uint64_t dir;
    int result = client_walk(job->client, &root, path, true, &attr);
    if (result == 0)
        result = ask_parent(tracer, attr.ino, &dir);
    if (result == -EINVAL)
        return report_error(EX_USAGE, &(struct report){.what = "cannot trace in a snapshot",
                                                       .where = top.shown,
                                                       .fix = "trace the present path: that shows "
                                                              "reads of its snapshots, too"});
    if (result < 0)
        return file_failed(job, "trace", path, result);
    top.ino = attr.ino;
    top.is_dir = S_ISDIR(attr.mode);
    if (client_walk_parent(job->client, &root, path, &top.dir, &top.name) < 0)
        top.dir = 0; /* the path ends in no name */
    *ret_top = top;
    return EX_OK;
}

/* 0: no end. False: it is no time. */
static bool time_of(const struct command_line *line, uint64_t *ret_ns)
{
    const char *time = command_value(line, "for");
    *ret_ns = 0;
    return !time || (command_parse_time(time, ret_ns) && *ret_ns > 0);
}

static may_yield int follow(struct tracer *tracer, const struct trace_top *top)
{
    const struct trace_source source = {ask_parent, ask_names, tracer};
    uint64_t for_ns;
    (void)time_of(tracer->job->line, &for_ns); /* command_trace has checked it */
    if (!top->is_dir)
        tracer->request = (struct wire_trace_req){.inos = {top->ino, top->dir}};
    tracer->paths = trace_paths_new(top, &source);
    uint64_t asked_ns = env_now_ns();
    const uint64_t end_ns = for_ns ? asked_ns + for_ns : UINT64_MAX;
    int exit_code = one_round(tracer);
    while (exit_code == EX_OK && asked_ns < end_ns) {
        fiber_sleep(ROUND_NS - MIN(env_now_ns() - asked_ns, ROUND_NS - 1));
        asked_ns = env_now_ns();
        exit_code = one_round(tracer);
    }
    trace_paths_free(tracer->paths);
    return exit_code;
}

static may_yield int trace_run(struct file_job *job)
{
    struct tracer *tracer = mem_zalloc(sizeof *tracer);
    struct trace_top top = {0};
    tracer->job = job;
    tracer->json = command_flag(job->line, "json");
    const int result = session_rpc(&tracer->job->seeds, &tracer->rpc);
    int exit_code = result < 0 ? session_refused(&job->seeds, result) : find_top(tracer, &top);
    if (exit_code == EX_OK)
        exit_code = follow(tracer, &top);
    mem_free(tracer);
    return exit_code;
}

int command_trace(const struct command_line *line)
{
    uint64_t for_ns;
    if (!time_of(line, &for_ns))
        return report_error(EX_USAGE, &(struct report){.what = "--for is no time",
                                                       .where = command_value(line, "for"),
                                                       .fix = "write one such as 30s or 2h"});
    return file_path_run(line, trace_run);
}

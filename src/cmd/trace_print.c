/* SPDX-License-Identifier: MIT */
#include "cmd/trace_print.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <time.h>

#include "base/errors.h"
#include "base/mem.h"
#include "cmd/report.h"

enum { MOUNT_COLUMNS = 24 };
#define COLUMNS "%-12s %-24s %5s %-12s %-9s %8s  "

static const char *harmless(const char *text)
{
    char *copy = mem_strdup(text);
    report_tame(copy);
    return copy;
}

static const char *operation_of(const struct wire_trace_event *head)
{
    return rpc_row(head->type)->name ? rpc_row(head->type)->name : "?";
}

static const char *result_of(const struct wire_trace_event *head)
{
    return head->status >= 0 ? "ok" : error_name(head->status);
}

/* The name in the request, if it is not part of the path. */
static const char *subject_of(const struct trace_event *event)
{
    if (event->name.bytes == 0 ||
        (!(event->head.flags & TRACE_XATTR) && event->head.type != RPC_SNAPSHOT))
        return NULL;
    return report_text("%.*s", (int)event->name.bytes, (const char *)event->name.data);
}

/* The end of a mount's name tells most. */
static const char *mount_text(const char *mount, uint64_t session)
{
    if (!mount)
        return report_text("%" PRIu64, session);
    const size_t length = strlen(mount);
    return harmless(length > MOUNT_COLUMNS
                        ? report_text("...%s", mount + length - (MOUNT_COLUMNS - 3))
                        : mount);
}

static const char *path_text(const char *path)
{
    return path[0] ? harmless(path) : "(outside)";
}

static void print_text(const struct trace_event *event, const struct trace_named *named,
                       const char *mount)
{
    const struct wire_trace_event *head = &event->head;
    const time_t second = (time_t)(head->wall_ns / NS_PER_S);
    const char *subject = subject_of(event);
    struct tm at = {0};
    (void)localtime_r(&second, &at);
    printf(COLUMNS "%s",
           report_text("%02d:%02d:%02d.%03d", at.tm_hour, at.tm_min, at.tm_sec,
                       (int)(head->wall_ns % NS_PER_S / NS_PER_MS)),
           mount_text(mount, head->session),
           head->uid == TRACE_NO_USER ? "-" : report_text("%u", head->uid), operation_of(head),
           result_of(head), report_latency(head->duration_ns), path_text(named->path));
    if (head->ino2 != 0)
        printf(" %s %s", head->type == RPC_RENAME ? "to" : "from", path_text(named->other));
    if (subject)
        printf(" %s", harmless(subject));
    if (head->flags & TRACE_RANGE)
        printf(" (%s at %" PRIu64 ")", report_bytes(head->bytes), head->offset);
    if (head->flags & TRACE_SIZE)
        printf(" (size %" PRIu64 ")", head->offset);
    printf("%s\n", head->snapshot ? " (in a snapshot)" : "");
}

static json_t *json_number(bool counts, uint64_t value)
{
    return counts ? json_integer((json_int_t)MIN(value, (uint64_t)INT64_MAX)) : json_null();
}

static void print_line(json_t *line)
{
    (void)json_dumpf(line, stdout, JSON_COMPACT | JSON_ENSURE_ASCII);
    putchar('\n');
    json_decref(line);
}

static void print_json(const struct trace_event *event, const struct trace_named *named,
                       const char *mount)
{
    const struct wire_trace_event *head = &event->head;
    const bool range = head->flags & TRACE_RANGE;
    const struct {
        const char *name;
        json_t *value;
    } fields[] = {
        {"kind", json_string("request")},
        {"time_ns", json_number(true, head->wall_ns)},
        {"mount", report_json_text(mount)},
        {"session", json_string(report_text("%" PRIu64, head->session))},
        {"uid", json_number(head->uid != TRACE_NO_USER, head->uid)},
        {"operation", json_string(operation_of(head))},
        {"result", json_string(result_of(head))},
        {"duration_ns", json_number(true, head->duration_ns)},
        {"path", report_json_text(named->path[0] ? named->path : NULL)},
        {"other_path", report_json_text(named->other[0] ? named->other : NULL)},
        {"name", report_json_text(subject_of(event))},
        {"offset", json_number(range, head->offset)},
        {"bytes", json_number(range, head->bytes)},
        {"size", json_number(head->flags & TRACE_SIZE, head->offset)},
        {"snapshot", json_boolean(head->snapshot != 0)},
    };
    json_t *line = json_object();
    for (size_t i = 0; i < ARRAY_COUNT(fields); i++)
        json_object_set_new(line, fields[i].name, fields[i].value);
    print_line(line);
}

void trace_print_head(bool json)
{
    if (json)
        print_line(json_pack("{s:s, s:i}", "kind", "begin", "schema", 1));
    else
        printf(COLUMNS "PATH\n", "TIME", "MOUNT", "USER", "OPERATION", "RESULT", "TOOK");
}

/* The command may run for days, so the texts of a line end with it. */
void trace_print_event(bool json, const struct trace_event *event, const struct trace_named *named,
                       const char *mount)
{
    struct mem_heap *heap = mem_heap_new(true), *before = mem_heap_set(heap);
    if (json)
        print_json(event, named, mount);
    else
        print_text(event, named, mount);
    (void)mem_heap_set(before);
    mem_heap_destroy(heap);
}

void trace_print_gap(bool json, uint64_t count, const char *why)
{
    fflush(stdout);
    if (json)
        print_line(json_pack("{s:s, s:o, s:s}", "kind", "gap", "requests",
                             json_number(count > 0, count), "why", why));
    else if (count > 0)
        fprintf(stderr, "claudefs: up to %" PRIu64 " requests are missing here: %s\n", count, why);
    else
        fprintf(stderr, "claudefs: requests may be missing here: %s\n", why);
}

/* SPDX-License-Identifier: MIT */
/* claudefs info: where a file's bytes are, and who holds it. The command gathers a JSON document,
 * and prints that or makes its text from it, so both say the same. */
#include <jansson.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sysexits.h>

#include "base/mem.h"
#include "client/client_where.h"
#include "client/past.h"
#include "cmd/files_internal.h"
#include "cmd/report.h"
#include "cmd/status_internal.h"
#include "map/bucket.h"

enum { INFO_SCHEMA = 1 };
#define BYTES_DEFAULT (256 * MIB)
#define BYTES_MAX     (64 * GIB) /* the document is in memory */

struct info {
    struct file_job *job;
    const char *path;
    struct wire_attr attr;
    uint64_t from; /* the bytes that are asked about */
    uint64_t end;
    struct client_holders holders;
    struct client_where where;
};

static const char *const kind_names[WHERE_KINDS] = {"copies", "pack", "blob", "equal", "lost"};
static const struct {
    uint32_t flag;
    const char *name;
} holdings[] = {{HOLDER_WRITE_LEASE, "write lease"},
                {HOLDER_READ_LEASE, "read lease"},
                {HOLDER_WRITES, "open for writing"},
                {HOLDER_READS, "open for reading"}};

/* ---- gathering ------------------------------------------------------------------------------ */

static const struct map_view *map_of(const struct info *info)
{
    return map_client_view(client_map(info->job->client));
}

/* state: if the target is up. A node has the name of its first target. */
static json_t *json_target(const struct map_view *map, uint32_t id, const char *state)
{
    const struct map_node *target = map_view_node(map, id), *first = map->nodes;
    if (!target)
        return json_pack("{s:s, s:i, s:s}", "node", "?", "target", (int)id, "state", "removed");
    while (first->host != target->host)
        first++;
    return json_pack("{s:o, s:i, s:s}", "node",
                     report_json_text(report_text("%.*s", (int)sizeof first->name, first->name)),
                     "target", (int)id, "state", target->state == MAP_NODE_UP ? state : "down");
}

static json_t *json_members(const struct map_view *map, const struct map_group *group)
{
    json_t *list = json_array();
    for (uint32_t i = 0; group && i < group->member_count; i++) {
        const struct map_member *member = &group->members[i];
        const char *state = member->node == group->primary        ? "primary"
                            : member->state == MAP_MEMBER_IN_SYNC ? "up"
                                                                  : "catching up";
        json_array_append_new(list, json_target(map, member->node, state));
    }
    return list;
}

/* from, to: the run's bytes in the file. */
static json_t *json_run(const struct info *info, const struct wire_where *run, uint64_t from,
                        uint64_t to)
{
    const struct map_view *map = map_of(info);
    const struct map_bucket *bucket = map_view_bucket(map, run->bucket);
    json_t *row = json_pack("{s:I, s:I, s:s, s:i}", "offset", (json_int_t)from, "bytes",
                            (json_int_t)(to - from), "kind", kind_names[run->kind], "group",
                            (int)info->where.group);
    if (run->kind == WHERE_COPIES)
        json_object_set_new(row, "copies",
                            json_members(map, map_view_group(map, info->where.group)));
    else
        json_object_set_new(row, "pack", json_integer((json_int_t)run->pack));
    if (run->kind == WHERE_CELLS) {
        json_t *data = json_array(), *parity = json_array();
        for (uint32_t i = 0; i < (uint32_t)run->data + run->parity; i++)
            json_array_append_new(i < run->data ? data : parity,
                                  json_target(map, run->targets[i], "up"));
        json_object_set_new(row, "data_cells", data);
        json_object_set_new(row, "parity_cells", parity);
    }
    if (run->kind == WHERE_FAR)
        json_object_set_new(row, "held_by_group", json_integer(run->far_group));
    if (bucket) {
        json_object_set_new(row, "bucket", report_json_text(bucket->place.name));
        json_object_set_new(row, "blob", report_json_text(run->blob));
    }
    return row;
}

static void add_plain(json_t *runs, const char *kind, uint64_t from, uint64_t to)
{
    if (from < to)
        json_array_append_new(runs, json_pack("{s:I, s:I, s:s}", "offset", (json_int_t)from,
                                              "bytes", (json_int_t)(to - from), "kind", kind));
}

static may_yield int add_objects(struct info *info, struct client_file *file, json_t *runs)
{
    const struct client_where *where = &info->where;
    uint64_t at = info->from, told = info->from;
    while (at < info->end) {
        const uint64_t object = round_down(at, OBJECT_BYTES);
        const int result = client_where(file, (uint32_t)(object / OBJECT_BYTES),
                                        (uint32_t)((at - object) / DATA_BLOCK_BYTES), &info->where);
        if (result < 0)
            return result;
        for (const struct wire_where *run = where->runs; run < where->runs + where->count; run++) {
            const uint64_t first = object + run->first * (uint64_t)DATA_BLOCK_BYTES;
            at = first + run->blocks * (uint64_t)DATA_BLOCK_BYTES;
            if (first >= info->end)
                break;
            add_plain(runs, "hole", told, first);
            told = MIN(at, info->end);
            json_array_append_new(runs, json_run(info, run, MAX(first, info->from), told));
        }
        if (where->count < WHERE_RUNS_MAX)
            at = object + OBJECT_BYTES;
    }
    add_plain(runs, "hole", told, info->end);
    return 0;
}

static may_yield int add_runs(struct info *info, json_t *runs)
{
    struct client_file *file;
    info->end = S_ISREG(info->attr.mode) ? MIN(info->end, info->attr.size) : 0;
    if (info->attr.flags & ATTR_INLINE)
        add_plain(runs, "inline", info->from, info->end);
    if ((info->attr.flags & ATTR_INLINE) || info->from >= info->end)
        return 0;
    int result = file_open(info->job, info->path, &file);
    if (result < 0)
        return result;
    result = add_objects(info, file, runs);
    (void)client_release(file); /* only read */
    return result;
}

/* The names of sessions are known to those who keep the map. */
static may_yield json_t *json_holders(const struct info *info)
{
    const struct client_holders *holders = &info->holders;
    struct status_view *view = mem_zalloc(sizeof *view);
    json_t *list = json_array();
    if (holders->count > 0)
        status_gather(&info->job->seeds, NULL, view);
    for (const struct wire_holder *one = holders->all; one < holders->all + holders->count; one++) {
        const char *name = NULL;
        json_t *has = json_array();
        for (uint32_t i = 0; i < view->client_count; i++)
            name = view->clients[i].session == one->session ? view->clients[i].name : name;
        if (holders->writers_share && (one->flags & HOLDER_WRITES))
            json_array_append_new(has, json_string("shared write lease"));
        for (size_t i = 0; i < ARRAY_COUNT(holdings); i++) {
            if (one->flags & holdings[i].flag)
                json_array_append_new(has, json_string(holdings[i].name));
        }
        json_array_append_new(list, json_pack("{s:s, s:o, s:o}", "session",
                                              report_text("%llu", (unsigned long long)one->session),
                                              "client", report_json_text(name), "has", has));
    }
    mem_free(view);
    return list;
}

/* Holders are asked for first, because the walk recalls a write lease. If the path does not end
 * with a plain name of the file, only what is left after the walk can be told. */
static may_yield int find(struct info *info)
{
    struct client *client = info->job->client;
    const struct client_cred *cred = &info->job->cred;
    struct slice name;
    uint64_t dir;
    const bool asked = client_walk_parent(client, cred, info->path, &dir, &name) == 0 &&
                       client_holders(client, cred, dir, name, &info->holders) == 0;
    const int result = client_walk(client, cred, info->path, true, &info->attr);
    if (result < 0 || (asked && info->holders.ino == info->attr.ino))
        return result;
    info->holders.count = 0;
    if (client_is_past(info->attr.ino))
        return 0;
    return client_holders(client, cred, info->attr.ino, (struct slice){0}, &info->holders);
}

static may_yield json_t *json_info(const struct info *info, json_t *runs)
{
    json_t *holders = json_holders(info);
    const uint64_t ino = client_past_ino(info->job->client, info->attr.ino);
    const struct map_group *group = map_view_of_ino(map_of(info), ino);
    return json_pack("{s:i, s:o, s:I, s:i, s:I, s:{s:i, s:o}, s:o, s:b, s:O}", "schema",
                     INFO_SCHEMA, "path", report_json_text(file_shown(info->job, info->path)),
                     "inode", (json_int_t)ino, "volume", (int)info->attr.volume, "size",
                     (json_int_t)info->attr.size, "metadata", "group", (int)group->id, "copies",
                     json_members(map_of(info), group), "holders", holders, "more_holders",
                     info->holders.count == HOLDERS_MAX, "runs", runs);
}

/* ---- text ----------------------------------------------------------------------------------- */

static const char *text_at(const json_t *object, const char *key)
{
    return json_string_value(json_object_get(object, key));
}

static unsigned long long number_at(const json_t *object, const char *key)
{
    return (unsigned long long)json_integer_value(json_object_get(object, key));
}

static void print_targets(const json_t *object, const char *key, const char *before)
{
    const json_t *list = json_object_get(object, key);
    for (size_t i = 0; i < json_array_size(list); i++) {
        const char *state = text_at(json_array_get(list, i), "state");
        printf("%s%s", i ? ", " : before, text_at(json_array_get(list, i), "node"));
        if (strcmp(state, "up") != 0)
            printf(" (%s)", state);
    }
}

static void print_run(const json_t *run)
{
    printf("%-10s %-10s %-7s", report_bytes(number_at(run, "offset")),
           report_bytes(number_at(run, "bytes")), text_at(run, "kind"));
    if (number_at(run, "group"))
        printf("group %llu", number_at(run, "group"));
    if (number_at(run, "pack"))
        printf(", pack %llu", number_at(run, "pack"));
    print_targets(run, "copies", ": ");
    print_targets(run, "data_cells", ": data on ");
    print_targets(run, "parity_cells", "; parity on ");
    if (number_at(run, "held_by_group"))
        printf(": group %llu has the same bytes", number_at(run, "held_by_group"));
    if (text_at(run, "blob"))
        printf("; in bucket %s as %s", text_at(run, "bucket"), text_at(run, "blob"));
    printf("\n");
}

static void print_holder(const json_t *holder, const char *label)
{
    const json_t *has = json_object_get(holder, "has");
    const char *client = text_at(holder, "client");
    printf("%-10s %s (session %s)", label, client ? client : "a client",
           text_at(holder, "session"));
    for (size_t i = 0; i < json_array_size(has); i++)
        printf("%s%s", i ? ", " : ": ", json_string_value(json_array_get(has, i)));
    printf("\n");
}

static void print_text(const struct info *info, const json_t *root)
{
    const json_t *metadata = json_object_get(root, "metadata");
    const json_t *holders = json_object_get(root, "holders"), *runs = json_object_get(root, "runs");
    printf("path       %s\ninode      %#llx in volume %llu, %s\nmetadata   group %llu",
           report_safe(text_at(root, "path")), number_at(root, "inode"), number_at(root, "volume"),
           S_ISDIR(info->attr.mode) ? "a directory" : report_bytes(info->attr.size),
           number_at(metadata, "group"));
    print_targets(metadata, "copies", ": ");
    printf("\n%s", json_array_size(holders) ? "" : "held by    nobody\n");
    for (size_t i = 0; i < json_array_size(holders); i++)
        print_holder(json_array_get(holders, i), i ? "" : "held by");
    if (info->holders.count == HOLDERS_MAX)
        printf("           and maybe others\n");
    if (json_array_size(runs) > 0)
        printf("\nOFFSET     BYTES      WHERE\n");
    for (size_t i = 0; i < json_array_size(runs); i++)
        print_run(json_array_get(runs, i));
    if (S_ISREG(info->attr.mode) && info->end < info->attr.size)
        printf("and %s more: --offset %llu\n", report_bytes(info->attr.size - info->end),
               (unsigned long long)info->end);
}

/* ---- the command ---------------------------------------------------------------------------- */

static may_yield int show(struct info *info)
{
    json_t *runs = json_array();
    int result = find(info);
    if (result == 0)
        result = add_runs(info, runs);
    if (result == 0) {
        json_t *root = json_info(info, runs);
        if (command_flag(info->job->line, "json"))
            report_json(json_incref(root));
        else
            print_text(info, root);
        json_decref(root);
    }
    json_decref(runs);
    const char *argument = info->job->line->arguments[0];
    if (result == -ENOENT && !info->job->mount.place && !file_remote(argument))
        return report_error(
            EX_NOINPUT,
            &(struct report){.what = report_text("cannot look at %s", report_safe(argument)),
                             .why =
                                 "it is on no mount of ClaudeFS, and the cluster has no such path",
                             .fix = "name a path on a mount, or write cfs:/PATH"});
    return result < 0 ? file_failed(info->job, "look at", info->path, result) : EX_OK;
}

static may_yield int run_info(struct file_job *job)
{
    uint64_t from = 0, bytes = BYTES_DEFAULT;
    if (!command_size(job->line, "offset", 0, META_FILE_SIZE_MAX, &from) ||
        !command_size(job->line, "bytes", 1, BYTES_MAX, &bytes))
        return EX_USAGE;
    struct info *info = mem_zalloc(sizeof *info);
    info->job = job;
    info->path = file_first_path(job);
    info->from = from;
    info->end = from + bytes;
    const int exit_code = show(info);
    mem_free(info);
    return exit_code;
}

int command_info(const struct command_line *line)
{
    return file_path_run(line, run_info);
}

/* SPDX-License-Identifier: MIT */
/* A status for people (80 columns, 24 lines for up to eight nodes) and for programs. */
#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <string.h>

#include "base/errors.h"
#include "cmd/explain.h"
#include "cmd/report.h"
#include "cmd/status_internal.h"

enum { STATUS_SCHEMA = 1, COLUMNS = 80, REASONS_SHOWN = 4 };

static const char *const health_names[] = {"ok", "warn", "error"};

static const struct status_node *find_node(const struct status_view *view, uint32_t id)
{
    for (uint32_t i = 0; i < view->node_count; i++) {
        if (view->nodes[i].id == id)
            return &view->nodes[i];
    }
    return NULL;
}

static const char *node_name(const struct status_view *view, uint32_t id)
{
    const struct status_node *node = find_node(view, id);
    return node ? node->name : "?";
}

/* Of devices of one class. */
struct room {
    uint64_t size_bytes;
    uint64_t used_bytes;
    uint64_t free_bytes;
};

struct totals {
    struct room fast; /* all, if there are no others */
    struct room dense;
    uint64_t data_errors;
    uint64_t data_repairs;
    uint64_t data_losses;
    uint64_t node_errors;
    uint64_t node_repairs;
    uint64_t wire_refused;
    uint32_t up;
    uint32_t encrypted;
};

/* The state of a node that leaves does not say whether it runs. */
static bool is_up(const struct status_view *view, const struct status_node *node)
{
    if (!node->leaving)
        return strcmp(node->state, "up") == 0;
    bool up = node->answered;
    for (uint32_t i = 0; i < view->target_count; i++) {
        const struct status_target *target = &view->targets[i];
        const bool is_empty =
            strcmp(target->state, "drained") == 0 || strcmp(target->state, "removed") == 0;
        if (target->host == node->id && (target->answered || !is_empty))
            up &= target->up && target->reply.lease_valid;
    }
    return up;
}

static struct totals totals_of(const struct status_view *view)
{
    struct totals totals = {0};
    for (uint32_t i = 0; i < view->node_count; i++) {
        const struct wire_status_rep *reply = &view->nodes[i].reply;
        totals.data_errors += reply->data_errors;
        totals.data_repairs += reply->data_repairs;
        totals.data_losses += reply->data_losses;
        totals.node_errors += reply->node_errors;
        totals.node_repairs += reply->node_repairs;
        totals.wire_refused += reply->wire_refused;
        totals.up += is_up(view, &view->nodes[i]);
        totals.encrypted += reply->encrypted;
    }
    for (uint32_t i = 0; i < view->target_count; i++) {
        const struct wire_status_rep *reply = &view->targets[i].reply;
        struct room *room = view->targets[i].dense ? &totals.dense : &totals.fast;
        room->size_bytes += reply->size_bytes;
        room->used_bytes += reply->used_bytes;
        room->free_bytes += reply->free_bytes;
    }
    return totals;
}

/* What a cluster of one or two servers does not survive, or NULL. This is no matter of health: all
 * works as it can, and scripts wait for "ok" after init. */
static const char *warning_of(const struct status_view *view)
{
    if (!view->has_map || view->map.copies_wanted == 1)
        return NULL;
    if (view->map.copies == 1)
        return STATUS_ONE_COPY;
    uint32_t staying = 0;
    for (uint32_t i = 0; i < view->node_count; i++)
        staying += !view->nodes[i].leaving;
    if (staying < 3 && view->voters == 1) /* a third server gets a vote by itself */
        return "one server has the map: if its disk fails, all is lost. Add a server";
    return NULL;
}

/* ---- text ----------------------------------------------------------------------------------- */

static void print_head(const struct status_view *view)
{
    static const char *const words[] = {"OK", "WARN", "ERROR"};
    char cluster[37];
    uuid_print(&view->map.cluster, cluster);
    cluster[8] = '\0';
    int used =
        printf("claudefs  %s  map %" PRIu64, view->has_map ? cluster : "?", view->map.version);
    printf("%*s\n", COLUMNS - used, words[view->health]);
    if (view->reason_count == 0)
        printf("  health    ok\n");
    for (uint32_t i = 0; i < view->reason_count && i < REASONS_SHOWN; i++)
        printf("  %-9s %s (claudefs explain %s)\n", i ? "" : "health", view->reasons[i],
               view->codes[i]);
    if (view->reason_count > REASONS_SHOWN)
        printf("            and %u more (--json has all)\n", view->reason_count - REASONS_SHOWN);
    const char *warning = warning_of(view);
    if (warning)
        printf("  WARNING   %s\n", warning);
}

static const char *encrypted_text(const struct status_view *view, uint32_t count)
{
    return count == view->node_count ? ", encrypted" : report_text(", %u encrypted", count);
}

static void print_protect(const struct status_view *view)
{
    const struct status_protect *protect = &view->protect;
    uint64_t all = protect->full_bytes + protect->degraded_bytes + protect->lost_bytes;
    uint32_t groups = protect->full_groups + protect->degraded_groups + protect->lost_groups;
    double percent = all      ? 100.0 * (double)protect->full_bytes / (double)all
                     : groups ? 100.0 * protect->full_groups / groups
                              : 0.0;
    if (percent > 99.99 && protect->full_bytes < all)
        percent = 99.99;
    if (!view->has_map)
        return;
    printf("  protect   %.2f %% complete (%s)   %s degraded   %s lost\n", percent,
           report_bytes(protect->full_bytes), report_bytes(protect->degraded_bytes),
           report_bytes(protect->lost_bytes));
}

static double packs_ratio(const struct status_packs *packs)
{
    return packs->packed_bytes ? (double)packs->cell_bytes / (double)packs->packed_bytes : 0.0;
}

static void print_packs(const struct status_packs *packs)
{
    const char *equal = packs->equal_bytes
                            ? report_text("%s equal to others   ", report_bytes(packs->equal_bytes))
                            : "";
    if (packs->packs > 0)
        printf("  packed    %s of files take %s (%.2f)   %s%" PRIu64 " parts missing\n",
               report_bytes(packs->packed_bytes), report_bytes(packs->cell_bytes),
               packs_ratio(packs), equal, packs->missing);
}

/* What an operator can do is said once for each group. */
static const char *halt_fix(const struct wire_status_group *group)
{
    return report_text("restart its servers; if that does not help: claudefs group skip %u %llu",
                       group->group, (unsigned long long)group->halted_seq);
}

static void print_halts(const struct status_view *view)
{
    for (uint32_t i = 0; i < view->halt_count; i++) {
        const struct wire_status_group *group = &view->halts[i].group;
        if (group->role == 1)
            printf("  halted    group %u at record %" PRIu64 ": %s\n            %s\n", group->group,
                   group->halted_seq, error_text(group->halted_error), halt_fix(group));
    }
}

const char *status_job_head(bool *any)
{
    const char *head = *any ? "            " : "  jobs      ";
    *any = true;
    return head;
}

static void print_catch_up(const struct status_view *view, bool *any)
{
    uint64_t done = 0;
    uint64_t total = 0;
    uint64_t rate = 0;
    if (view->job_count == 0)
        return;
    for (uint32_t i = 0; i < view->job_count; i++) {
        done += view->jobs[i].group.catch_up_done_bytes;
        total += view->jobs[i].group.catch_up_total_bytes;
        rate += view->jobs[i].group.catch_up_rate;
    }
    printf("%scatch-up of %u groups", status_job_head(any), view->job_count);
    if (total > 0)
        printf("   %.0f %%   %s of %s", 100.0 * (double)done / (double)total, report_bytes(done),
               report_bytes(total));
    if (rate > 0)
        printf("   %s/s", report_bytes(rate));
    if (rate > 0 && total > done)
        printf("   eta %s", report_duration((total - done) * 1000 / rate));
    printf("\n");
}

static void print_scrubs(const struct status_view *view, bool *any)
{
    uint64_t done = 0, total = 0, rate = 0;
    uint32_t count = 0;
    for (uint32_t i = 0; i < view->target_count; i++) {
        const struct wire_status_rep *reply = &view->targets[i].reply;
        count += reply->scrub_total_bytes > 0;
        done += reply->scrub_done_bytes;
        total += reply->scrub_total_bytes;
        rate += reply->scrub_total_bytes ? reply->scrub_rate : 0;
    }
    if (count == 0)
        return;
    printf("%sscrub of %u target%s   %.0f %%   %s of %s   %s/s\n", status_job_head(any), count,
           count == 1 ? "" : "s", 100.0 * (double)done / (double)total, report_bytes(done),
           report_bytes(total), report_bytes(rate));
}

static void print_jobs(const struct status_view *view)
{
    bool any = false;
    print_catch_up(view, &any);
    print_scrubs(view, &any);
    status_packs_print_jobs(view, &any);
    if (!any)
        printf("%snone\n", status_job_head(&any));
}

/* The dense devices of a node, which are in its own line, too. */
static void print_dense(const struct status_view *view, uint32_t host)
{
    for (uint32_t i = 0; i < view->target_count; i++) {
        const struct status_target *target = &view->targets[i];
        const struct wire_status_rep *reply = &target->reply;
        if (!target->dense || target->host != host)
            continue;
        printf("  dense  %-7.7s %5.7s  %-20.21s %10s %10s\n", target->state,
               reply->pid ? report_text("%u", reply->pid) : "-", target->addr,
               target->answered ? report_bytes(reply->used_bytes) : "-",
               report_bytes(reply->size_bytes));
    }
}

static void print_nodes(const struct status_view *view)
{
    printf("NODE     STATE     PID  ADDR                       USED       SIZE     MEMORY\n");
    for (uint32_t i = 0; i < view->node_count; i++) {
        const struct status_node *node = &view->nodes[i];
        const struct wire_status_rep *reply = &node->reply;
        const char *pid = reply->pid ? report_text("%u", reply->pid) : "-";
        printf("%-8.8s %-7.7s %5.7s  %-20.21s %10s %10s %10s\n", node->name, node->state, pid,
               node->addr, node->answered ? report_bytes(reply->used_bytes) : "-",
               reply->size_bytes ? report_bytes(reply->size_bytes) : "-",
               node->answered ? report_bytes(reply->memory_bytes) : "-");
        if (node->other_addr[0])
            printf("%23s%s\n", "", node->other_addr);
        print_dense(view, node->id);
        if (node->note)
            printf("         %s\n", node->note);
        if (node->fix)
            printf("         %s\n", node->fix);
    }
}

void status_print_text(const struct status_view *view)
{
    struct totals totals = totals_of(view);
    print_head(view);
    if (view->has_map) {
        printf("  data      %s raw   %s used   %s free   %u %s%s\n",
               report_bytes(totals.fast.size_bytes), report_bytes(totals.fast.used_bytes),
               report_bytes(totals.fast.free_bytes), view->wanted_copies,
               view->wanted_copies == 1 ? "copy" : "copies",
               totals.encrypted ? encrypted_text(view, totals.encrypted) : "");
        if (totals.dense.size_bytes)
            printf("  dense     %s raw   %s used   %s free, for packed files\n",
                   report_bytes(totals.dense.size_bytes), report_bytes(totals.dense.used_bytes),
                   report_bytes(totals.dense.free_bytes));
        print_protect(view);
        print_packs(&view->packs);
        status_tier_print(view);
        status_site_print(view);
        print_halts(view);
        printf("  servers   %u of %u up   map leader %s   %u of %u voters up\n", totals.up,
               view->node_count, view->leader ? node_name(view, view->leader) : "none",
               view->voters_up, view->voters);
        printf("  clients   %u%s%.50s%s\n", view->client_count, view->client_count ? "   " : "",
               view->client_count ? view->clients[0].name : "",
               view->client_count > 1 ? ", ... (--json lists all)" : "");
        status_fabric_print(view);
        printf("  damage    found %" PRIu64 " data blocks, %" PRIu64
               " tree nodes; repaired %" PRIu64 ", %" PRIu64 "; lost %" PRIu64 "\n",
               totals.data_errors, totals.node_errors, totals.data_repairs, totals.node_repairs,
               totals.data_losses);
        print_jobs(view);
        status_page_print(view);
    }
    print_nodes(view);
}

/* ---- JSON ----------------------------------------------------------------------------------- */

static json_t *json_u64(uint64_t value)
{
    return json_integer((json_int_t)value);
}

/* What a target's scrubs have found, and how much it writes for each byte that it is given. */
static json_t *json_device(const struct wire_status_rep *reply)
{
    uint64_t all = reply->written_data + reply->written_moved + reply->written_meta;
    double times = reply->written_data ? (double)all / (double)reply->written_data : 0.0;
    return json_pack("{s:o, s:o, s:o, s:o, s:o, s:o}", "scrubs", json_u64(reply->scrubs),
                     "scrub_found", json_u64(reply->scrub_found), "written_data_bytes",
                     json_u64(reply->written_data), "written_moved_bytes",
                     json_u64(reply->written_moved), "written_metadata_bytes",
                     json_u64(reply->written_meta), "write_amplification",
                     reply->written_data ? json_real(times) : json_null());
}

static json_t *json_targets(const struct status_view *view, uint32_t host)
{
    json_t *list = json_array();
    for (uint32_t i = 0; i < view->target_count; i++) {
        const struct status_target *target = &view->targets[i];
        if (target->host != host)
            continue;
        json_array_append_new(
            list, json_pack("{s:i, s:s, s:s, s:s, s:o, s:o, s:o, s:i, s:i, s:o, s:s?}", "id",
                            (int)target->id, "addr", target->addr, "state", target->state, "class",
                            target->dense ? "dense" : "fast", "used_bytes",
                            json_u64(target->reply.used_bytes), "size_bytes",
                            json_u64(target->reply.size_bytes), "free_bytes",
                            json_u64(target->reply.free_bytes), "groups", (int)target->groups,
                            "primaries", (int)target->primaries, "device",
                            json_device(&target->reply), "page", status_page_url(&target->reply)));
    }
    return list;
}

static json_t *json_nodes(const struct status_view *view)
{
    json_t *list = json_array();
    for (uint32_t i = 0; i < view->node_count; i++) {
        const struct status_node *node = &view->nodes[i];
        const struct wire_status_rep *reply = &node->reply;
        json_array_append_new(
            list,
            json_pack(
                "{s:s, s:i, s:s, s:i, s:s, s:s*, s:o, s:o, s:o, s:o, s:o, s:I, s:b, s:b, s:b, s:o, "
                "s:s*, s:s*, s:s*, s:b}",
                "name", node->name, "id", (int)node->id, "state", node->state, "pid",
                (int)reply->pid, "addr", node->addr, "other_addr",
                node->other_addr[0] ? node->other_addr : NULL, "used_bytes",
                json_u64(reply->used_bytes), "size_bytes", json_u64(reply->size_bytes),
                "free_bytes", json_u64(reply->free_bytes), "memory_bytes",
                json_u64(reply->memory_bytes), "uptime_ms", json_u64(reply->uptime_ms),
                "clock_ahead_ms", (json_int_t)reply->clock_ahead_ms, "voter", (int)node->voter,
                "leader", view->leader && view->leader == node->id, "encrypted",
                (int)reply->encrypted, "targets", json_targets(view, node->id), "note", node->note,
                "fix", node->fix, "rack", node->rack[0] ? node->rack : NULL, "up",
                is_up(view, node)));
    }
    return list;
}

static void json_scrubs(const struct status_view *view, json_t *list)
{
    for (uint32_t i = 0; i < view->target_count; i++) {
        const struct wire_status_rep *reply = &view->targets[i].reply;
        uint64_t left = reply->scrub_total_bytes - reply->scrub_done_bytes;
        if (reply->scrub_total_bytes == 0)
            continue;
        json_array_append_new(
            list,
            json_pack("{s:s, s:s, s:i, s:o, s:o, s:o, s:o}", "kind", "scrub", "node",
                      node_name(view, view->targets[i].host), "target", (int)view->targets[i].id,
                      "done_bytes", json_u64(reply->scrub_done_bytes), "total_bytes",
                      json_u64(reply->scrub_total_bytes), "rate_bytes_per_s",
                      json_u64(reply->scrub_rate), "eta_s",
                      reply->scrub_rate ? json_u64(left / reply->scrub_rate) : json_null()));
    }
}

static json_t *json_jobs(const struct status_view *view)
{
    json_t *list = json_array();
    for (uint32_t i = 0; i < view->job_count; i++) {
        const struct wire_status_group *group = &view->jobs[i].group;
        uint64_t left = group->catch_up_total_bytes -
                        MIN(group->catch_up_done_bytes, group->catch_up_total_bytes);
        json_array_append_new(
            list,
            json_pack("{s:s, s:s, s:i, s:o, s:o, s:o, s:o}", "kind", "catch-up", "node",
                      node_name(view, view->jobs[i].node), "group", (int)group->group, "done_bytes",
                      json_u64(group->catch_up_done_bytes), "total_bytes",
                      json_u64(group->catch_up_total_bytes), "rate_bytes_per_s",
                      json_u64(group->catch_up_rate), "eta_s",
                      group->catch_up_rate ? json_u64(left / group->catch_up_rate) : json_null()));
    }
    json_scrubs(view, list);
    status_packs_json_jobs(view, list);
    return list;
}

static json_t *json_halts(const struct status_view *view)
{
    json_t *list = json_array();
    for (uint32_t i = 0; i < view->halt_count; i++) {
        const struct wire_status_group *group = &view->halts[i].group;
        json_array_append_new(
            list,
            json_pack("{s:i, s:s, s:b, s:o, s:s, s:s, s:s}", "group", (int)group->group, "node",
                      node_name(view, view->halts[i].node), "primary", (int)group->role, "record",
                      json_u64(group->halted_seq), "error", error_name(group->halted_error), "why",
                      error_text(group->halted_error), "fix", halt_fix(group)));
    }
    return list;
}

static json_t *json_clients(const struct status_view *view)
{
    json_t *list = json_array();
    for (uint32_t i = 0; i < view->client_count; i++)
        json_array_append_new(list, json_pack("{s:s, s:o, s:o}", "name", view->clients[i].name,
                                              "session", json_u64(view->clients[i].session),
                                              "idle_ms", json_u64(view->clients[i].idle_ms)));
    return list;
}

static json_t *json_packs(const struct status_packs *packs)
{
    json_t *files = json_array();
    for (uint32_t i = 0; i < packs->file_count; i++)
        json_array_append_new(files, json_string(packs->files[i]));
    return json_pack(
        "{s:o, s:o, s:o, s:o, s:o, s:o, s:o, s:o, s:o, s:o, s:o}", "packs", json_u64(packs->packs),
        "packed_bytes", json_u64(packs->packed_bytes), "equal_bytes", json_u64(packs->equal_bytes),
        "disk_bytes", json_u64(packs->cell_bytes), "ratio",
        packs->packed_bytes ? json_real(packs_ratio(packs)) : json_null(), "missing_parts",
        json_u64(packs->missing), "parts_without_node", json_u64(packs->homeless),
        "uncounted_groups", json_u64(packs->uncounted), "unreadable_packs", json_u64(packs->away),
        "unreadable_bytes", json_u64(packs->away_bytes), "unreadable_files", files);
}

static json_t *json_texts(const char *const *texts, uint32_t count)
{
    json_t *list = json_array();
    for (uint32_t i = 0; i < count; i++)
        json_array_append_new(list, json_string(texts[i]));
    return list;
}

/* One for each reason. */
static json_t *json_fixes(const struct status_view *view)
{
    json_t *list = json_array();
    for (uint32_t i = 0; i < view->reason_count; i++) {
        struct explanation known;
        const bool found = explain_find(view->codes[i], &known);
        json_array_append_new(list, found ? json_string(known.fix) : json_null());
    }
    return list;
}

json_t *status_json(const struct status_view *view)
{
    char cluster[37];
    struct totals totals = totals_of(view);
    const struct status_protect *protect = &view->protect;
    uuid_print(&view->map.cluster, cluster);
    json_t *root = json_pack("{s:i, s:s, s:o, s:s, s:o, s:i, s:o}", "schema", STATUS_SCHEMA,
                             "health", health_names[view->health], "reasons",
                             json_texts(view->reasons, view->reason_count), "cluster", cluster,
                             "map_version", json_u64(view->map.version), "copies",
                             (int)view->wanted_copies, "nodes", json_nodes(view));
    json_object_set_new(root, "codes", json_texts(view->codes, view->reason_count));
    const char *warning = warning_of(view);
    json_object_set_new(root, "warnings", json_texts(&warning, warning != NULL));
    json_object_set_new(root, "leader",
                        view->leader ? json_string(node_name(view, view->leader)) : json_null());
    json_object_set_new(
        root, "protect",
        json_pack("{s:o, s:o, s:o, s:i, s:i, s:i}", "full_bytes", json_u64(protect->full_bytes),
                  "degraded_bytes", json_u64(protect->degraded_bytes), "lost_bytes",
                  json_u64(protect->lost_bytes), "full_groups", (int)protect->full_groups,
                  "degraded_groups", (int)protect->degraded_groups, "lost_groups",
                  (int)protect->lost_groups));
    json_object_set_new(
        root, "damage",
        json_pack("{s:o, s:o, s:o, s:o, s:o, s:o}", "data_errors", json_u64(totals.data_errors),
                  "data_repairs", json_u64(totals.data_repairs), "data_losses",
                  json_u64(totals.data_losses), "metadata_errors", json_u64(totals.node_errors),
                  "metadata_repairs", json_u64(totals.node_repairs), "wire_refused",
                  json_u64(totals.wire_refused)));
    json_object_set_new(root, "packed", json_packs(&view->packs));
    json_object_set_new(root, "tier", status_tier_json(view));
    json_object_set_new(root, "site", site_summary_json(&view->site));
    json_object_set_new(root, "halted", json_halts(view));
    json_object_set_new(root, "jobs", json_jobs(view));
    json_object_set_new(root, "clients", json_clients(view));
    json_object_set_new(root, "fabric", status_fabric_json(view));
    json_object_set_new(root, "fixes", json_fixes(view));
    return root;
}

void status_print_json(const struct status_view *view)
{
    json_t *root = status_json(view);
    json_dumpf(root, stdout, JSON_INDENT(2));
    printf("\n");
    json_decref(root);
}

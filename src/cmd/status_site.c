/* SPDX-License-Identifier: MIT */
/* The other site in the status, and claudefs site status, which adds the volumes. */
#include <errno.h>
#include <jansson.h>
#include <stdio.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/errors.h"
#include "base/mem.h"
#include "cmd/explain.h"
#include "cmd/files_internal.h"
#include "cmd/report.h"
#include "cmd/site_admin.h"
#include "cmd/status_internal.h"
#include "cmd/volume_setting.h"
#include "format/metric.h"
#include "map/address.h"
#include "map/rights.h"
#include "map/site.h"

#define STATUS_NS      (2 * NS_PER_S)
#define SITE_STATUS_NS (10 * NS_PER_S)
enum { PATH_ROOM = 4096 };

/* It has an rpc of its own, because a client tells its rpc how nodes are reached. */
static struct client *client_beside(struct rpc *rpc, const struct session_seeds *seeds)
{
    const struct rpc_identity identity = {.cluster = rpc_identity(rpc)->cluster,
                                          .secret = env_entropy_u64() | 1};
    struct rpc *own = rpc_new(&identity);
    struct map_client *map = map_client_start(own, seeds->addrs, seeds->count, NULL, NULL);
    map_client_set_spares(map, seeds->spare_count);
    return client_new(own, map, &(struct client_options){.brief = true});
}

/* Else the cluster may have no majority, and a wait would be in vain. */
static bool all_answer(const struct status_answers *answers)
{
    bool all = answers->leader != 0;
    for (uint32_t i = 0; i < answers->map->header->node_count; i++)
        all &= answers->map->nodes[i].state != MAP_NODE_UP || answers->targets[i].result >= 0;
    return all;
}

void status_site_ask(struct rpc *rpc, struct status_answers *answers)
{
    const struct map_view *view = answers->map;
    const uint64_t deadline_ns =
        env_now_ns() + (answers->patient && all_answer(answers) ? SITE_STATUS_NS : STATUS_NS);
    struct site_state state;
    if (!answers->client || !map_view_has_site(view))
        return;
    if (!*answers->client)
        *answers->client = client_beside(rpc, answers->seeds);
    struct client *client = *answers->client;
    if (map_client_wait_newer(client_map(client), view->header->version - 1, deadline_ns) < 0) {
        answers->site =
            (struct site_summary){.line = SITE_LINE_UNKNOWN,
                                  .settings = view->site->settings,
                                  .rep = {.silent_ns = UINT64_MAX, .line_error = -ERR_TIMED_OUT}};
        return;
    }
    site_summary_ask(client, deadline_ns, &answers->site, &state);
    site_state_fini(&state);
}

static const char *down_text(const struct wire_site_state_rep *rep)
{
    const bool has_why = rep->line_error != 0 && rep->line_error != -ENOTCONN;
    const char *why = has_why ? report_text(": %s", error_text(rep->line_error)) : "";
    if (rep->silent_ns == UINT64_MAX)
        return report_text("the other site has not been heard yet%s", why);
    return report_text("the other site was last heard %s ago%s",
                       report_duration(rep->silent_ns / NS_PER_MS), why);
}

void status_site_judge(struct status_view *view)
{
    const struct site_summary *site = &view->site;
    const char *where = site->there ? ", there" : "";
    if (site->line == SITE_LINE_DOWN && site->rep.line_error == -EKEYREJECTED)
        status_add_reason(
            view, STATUS_WARN, "site-refused",
            "the other site refuses this one's key: it has replaced or forgotten this site");
    else if (site->line == SITE_LINE_DOWN)
        status_add_reason(view, STATUS_WARN, "site-down", down_text(&site->rep));
    if (site->line == SITE_LINE_UNKNOWN || site->silent)
        status_add_reason(view, STATUS_WARN, "site-unknown",
                          "servers did not say in time what the other site lacks");
    if (site->line == SITE_LINE_PAUSED)
        status_add_reason(view, STATUS_WARN, "site-paused",
                          report_text("nothing travels between the sites until claudefs site "
                                      "resume%s",
                                      where));
    if (site->line == SITE_LINE_ALONE)
        status_add_reason(view, STATUS_WARN, "site-alone",
                          site->there ? "the other site has failed over, and goes on without this "
                                        "one: claudefs site resume, there"
                                      : "this site has failed over: claudefs site resume, invite "
                                        "or forget");
    if (site->rep.stuck_ino != 0)
        status_add_reason(view, STATUS_WARN, "site-stuck",
                          report_text("a change of inode %llu cannot be taken from the other "
                                      "site: %s",
                                      (unsigned long long)site->rep.stuck_ino,
                                      error_text(site->rep.stuck_error)));
    if (site->conflicts > 0)
        status_add_reason(view, STATUS_WARN, "site-conflicts",
                          report_text("%llu conflict%s between the sites: claudefs conflict ls",
                                      (unsigned long long)site->conflicts,
                                      site->conflicts == 1 ? "" : "s"));
}

void status_site_print(const struct status_view *view)
{
    const struct site_summary *site = &view->site;
    if (site->line != SITE_LINE_NONE)
        printf("  site      %s   to send %s   to receive %s\n", site_line_text(site),
               site_way_text(&site->out), site_way_text(&site->in));
}

/* What is not known has no sample, so that no graph shows it as 0. */
static void put_way(struct writer *samples, const char *name, const struct site_way *way)
{
    if (!way->known && way->bytes == 0)
        return;
    metric_put_labeled(samples, METRIC_CLUSTER_SITE_LAG_BYTES, name, way->bytes);
    metric_put_labeled(samples, METRIC_CLUSTER_SITE_LAG, name, way->ns);
}

void status_site_metrics(const struct status_view *view, struct writer *samples)
{
    const struct site_summary *site = &view->site;
    if (site->line == SITE_LINE_NONE)
        return;
    put_way(samples, "out", &site->out);
    put_way(samples, "in", &site->in);
    if (site->line == SITE_LINE_UNKNOWN)
        return;
    metric_put(samples, METRIC_CLUSTER_SITE_DOWN, site->line == SITE_LINE_DOWN);
    metric_put(samples, METRIC_CLUSTER_SITE_STUCK, site->rep.stuck_ino != 0);
    metric_put(samples, METRIC_CLUSTER_CONFLICTS, site->conflicts);
}

/* ---- claudefs site status -------------------------------------------------------------------- */

struct showing {
    struct file_job *job;
    const struct site_summary *site;
    struct site_state state;
    json_t *volumes; /* NULL: print text */
};

/* send: NULL if this site does not have the volume yet. */
static may_yield void show_volume(struct showing *showing, uint64_t root, const char *send)
{
    const struct site_summary *site = showing->site;
    const struct site_way out = site_way_of(site, &site->out, &showing->state.out, root);
    const struct site_way in = site_way_of(site, &site->in, &showing->state.in, root);
    char path[PATH_ROOM];
    const bool has_path =
        (!site->silent || root == CFS_ROOT_INO) && /* each would wait a minute */
        client_path(showing->job->client, &showing->job->cred, root, path, sizeof path) == 0;
    if (showing->volumes)
        json_array_append_new(showing->volumes,
                              json_pack("{s:o, s:s?, s:o, s:o}", "path",
                                        report_json_text(has_path ? path : NULL), "send", send,
                                        "out", site_way_json(&out), "in", site_way_json(&in)));
    else
        printf("%-4s  %-20s  %-20s  %s\n", send ? send : "-", site_way_text(&out),
               site_way_text(&in),
               has_path       ? report_safe(path)
               : site->silent ? "(not known)"
                              : "(no path here)");
}

static may_yield void show_volumes(struct showing *showing)
{
    struct client *client = showing->job->client;
    struct map_view *view = map_view_get(map_client_view(client_map(client)));
    const struct map_rights rights = *client_rights(client);
    const struct site_lag *in = &showing->state.in;
    for (uint32_t i = 0; i < view->header->volume_count; i++) {
        const struct map_volume *volume = &view->volumes[i];
        if (volume->root != 0 && map_rights_see(&rights, view, volume->id))
            show_volume(showing, volume->root, volume_send_text(view, volume->id));
    }
    for (uint32_t i = 0; i < in->count && rights.volume == 0; i++) {
        if (!map_view_volume_at(view, in->sums[i].root))
            show_volume(showing, in->sums[i].root, NULL);
    }
    map_view_put(view);
}

static const char *fix_of(const char *code)
{
    struct explanation known;
    return explain_find(code, &known) ? known.fix : "";
}

/* For how long a site may still join; 0: none may. */
static uint64_t invited_ms(const struct map_site_settings *settings)
{
    const uint64_t now_ns = env_wall_ns();
    const bool is_open = settings->state != MAP_SITE_PAIRED && now_ns < settings->invited_ns;
    return is_open ? (settings->invited_ns - now_ns) / NS_PER_MS : 0;
}

static may_yield void show_json(struct showing *showing, const struct status_view *view)
{
    json_t *root = site_summary_json(showing->site), *problems = json_array();
    if (json_is_null(root))
        root = json_pack("{s:s}", "line", "none");
    showing->volumes = json_array();
    if (showing->site->line != SITE_LINE_NONE)
        show_volumes(showing);
    for (uint32_t i = 0; i < view->reason_count; i++)
        json_array_append_new(problems, json_pack("{s:s, s:s, s:s}", "code", view->codes[i], "text",
                                                  view->reasons[i], "fix", fix_of(view->codes[i])));
    json_object_set_new(root, "volumes", showing->volumes);
    json_object_set_new(root, "problems", problems);
    const uint64_t open_ms = invited_ms(&showing->site->settings);
    json_object_set_new(root, "invitation_s",
                        open_ms ? json_integer((json_int_t)(open_ms / 1000)) : json_null());
    json_object_set_new(root, "settings", site_settings_json(&showing->site->settings));
    report_json(root);
}

static may_yield void show_text(struct showing *showing, const struct status_view *view)
{
    const struct site_summary *site = showing->site;
    const struct wire_site_state_rep *rep = &site->rep;
    char peer[37];
    const uint64_t open_ms = invited_ms(&site->settings);
    if (open_ms != 0)
        printf("an invitation is open for %s more: no site has joined by it yet\n",
               report_duration(open_ms));
    if (site->line == SITE_LINE_NONE) {
        printf("this cluster has no other site%s\n",
               open_ms ? "" : " (claudefs site invite makes one)");
        return;
    }
    uuid_print(&site->settings.peer, peer);
    printf("other site %.8s: %s\n", peer, site_line_text(site));
    for (uint32_t i = 0; i < view->reason_count; i++)
        printf("  problem      %s\n  fix          %s\n", view->reasons[i], fix_of(view->codes[i]));
    if (rep->silent_ns != UINT64_MAX)
        printf("  line         round trip %s   sent %s   received %s\n",
               rep->round_ns ? report_latency(rep->round_ns) : "-", report_bytes(rep->sent_bytes),
               report_bytes(rep->received_bytes));
    printf("  to send      %s\n  to receive   %s\n", site_way_text(&site->out),
           site_way_text(&site->in));
    printf("  conflicts    %s\n",
           site->silent ? "unknown" : report_text("%llu", (unsigned long long)site->conflicts));
    site_settings_print(&site->settings);
    printf("SEND  TO SEND               TO RECEIVE            VOLUME\n");
    show_volumes(showing);
}

static may_yield int act_status(struct file_job *job)
{
    struct status_view *view = mem_zalloc(sizeof *view);
    struct showing showing = {.job = job, .site = &view->site};
    site_summary_ask(job->client, env_now_ns() + SITE_STATUS_NS, &view->site, &showing.state);
    status_site_judge(view);
    if (command_flag(job->line, "json"))
        show_json(&showing, view);
    else
        show_text(&showing, view);
    const enum status_health health = view->health;
    site_state_fini(&showing.state);
    mem_free(view);
    return health;
}

/* ---- claudefs site status --unsent ----------------------------------------------------------- */

/* context: a JSON list, or NULL for text. */
static void show_unsent(void *context, const struct site_unsent *unsent)
{
    const char *word = unsent->is_removed ? "removed" : "changed";
    if (context)
        json_array_append_new(context, json_pack("{s:s, s:o, s:I}", "state", word, "path",
                                                 report_json_text(unsent->path), "inode",
                                                 (json_int_t)unsent->ino));
    else if (unsent->path)
        printf("%s  %s\n", word, report_safe(unsent->path));
    else
        printf("inode    %llu (find -inum finds it)\n", (unsigned long long)unsent->ino);
    if (!context && !unsent->path && !isatty(STDOUT_FILENO)) /* a filter may drop that line */
        fprintf(stderr, "inode %llu has changed, and its path is not known: use find -inum\n",
                (unsigned long long)unsent->ino);
}

static may_yield int act_unsent(struct file_job *job)
{
    const struct map_view *view = map_client_view(client_map(job->client));
    const char *why =
        !map_view_has_site(view) ? "this cluster has no other site"
        : map_view_is_unseeded(view)
            ? "this site has not listed all its files yet: the other one may lack any of them"
            : NULL;
    json_t *list = command_flag(job->line, "json") ? json_array() : NULL;
    const int result = why ? -EAGAIN : site_list_unsent(job->client, show_unsent, list);
    if (result == 0 && list)
        report_json(json_pack("{s:O}", "unsent", list));
    json_decref(list);
    if (result == 0)
        return EX_OK;
    why = why ? why : result == -EPERM ? "your key is not an admin's" : error_text(result);
    return report_error(
        report_exit_code(result),
        &(struct report){.what = "cannot list what has not been sent",
                         .why = why,
                         .fix = result == -EPERM ? NULL : "see claudefs site status"});
}

int command_site_status(const struct command_line *line)
{
    return file_job_run(line, command_flag(line, "unsent") ? act_unsent : act_status);
}

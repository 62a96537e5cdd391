/* SPDX-License-Identifier: MIT */
/* Scripts wait for a lag of 0 before they switch a site off. So a way counts as *known* only if all
 * of it was counted after the question was asked. */
#include "cmd/site_state.h"

#include <jansson.h>
#include <stdio.h>

#include "base/errors.h"
#include "cmd/demo_dir.h"
#include "cmd/key_rights.h"
#include "cmd/report.h"
#include "map/site.h"

static const struct {
    const char *word;
    const char *here;
    const char *there;
} lines[] = {
    [SITE_LINE_NONE] = {"none", "no other site", NULL},
    [SITE_LINE_UP] = {"up", "line up", NULL},
    [SITE_LINE_DOWN] = {"down", "line down", NULL},
    [SITE_LINE_UNKNOWN] = {"unknown", "state unknown", NULL},
    [SITE_LINE_PAUSED] = {"paused", "paused", "paused by the other site"},
    [SITE_LINE_CLOSED] = {"closed", "closed by the schedule",
                          "closed by the other site's schedule"},
    [SITE_LINE_SEEDS] = {"listing", "listing the files", "the other site lists its files"},
    [SITE_LINE_ALONE] = {"alone", "failed over", "the other site has failed over"},
};

/* ---- asking ---------------------------------------------------------------------------------- */

/* root 0: of all volumes. */
static struct site_way way_of(const struct site_lag *lag, uint64_t root, uint64_t wall_ns)
{
    struct site_way way = {0};
    for (const struct wire_feed_sum *sum = lag->sums; lag->count && sum < lag->sums + lag->count;
         sum++) {
        if (root != 0 && sum->root != root)
            continue;
        way.bytes += sum->bytes;
        way.inodes += sum->inodes;
        if (sum->oldest != 0 && sum->oldest < wall_ns)
            way.ns = MAX(way.ns, wall_ns - sum->oldest);
    }
    return way;
}

struct site_way site_way_of(const struct site_summary *summary, const struct site_way *whole,
                            const struct site_lag *lag, uint64_t root)
{
    struct site_way way = way_of(lag, root, summary->wall_ns);
    way.known = whole->known;
    return way;
}

bool site_summary_is_heard(const struct site_summary *summary)
{
    return summary->settings.state != MAP_SITE_NONE && summary->rep.line_error == 0 &&
           summary->rep.silent_ns != UINT64_MAX;
}

static void judge_line(struct site_summary *summary, enum wire_site_rest rest, int result)
{
    static const enum site_line of_rest[SITE_RESTS] = {
        [SITE_RUNS] = SITE_LINE_UP,       [SITE_PAUSED] = SITE_LINE_PAUSED,
        [SITE_CLOSED] = SITE_LINE_CLOSED, [SITE_SEEDS] = SITE_LINE_SEEDS,
        [SITE_ALONE] = SITE_LINE_ALONE,
    };
    const struct wire_site_state_rep *rep = &summary->rep;
    if (rest != SITE_RUNS) {
        summary->line = of_rest[rest];
    } else if (result < 0) {
        summary->line = SITE_LINE_UNKNOWN;
    } else if (!site_summary_is_heard(summary)) {
        summary->line = SITE_LINE_DOWN;
    } else {
        summary->line = of_rest[rep->peer_rest];
        summary->there = rep->peer_rest != SITE_RUNS;
    }
}

void site_summary_ask(struct client *client, uint64_t deadline_ns, struct site_summary *ret_summary,
                      struct site_state *ret_state)
{
    const uint64_t begin_ns = env_now_ns();
    const struct map_view *view = map_client_view(client_map(client));
    const enum wire_site_rest rest = site_rest_at(view, env_wall_ns());
    struct site_summary summary = {.settings = view->site->settings};
    *ret_state = (struct site_state){0};
    if (map_view_has_site(view)) {
        int result = site_ask_state(client, deadline_ns, ret_state);
        summary.wall_ns = env_wall_ns();
        summary.silent = result < 0;
        summary.rep = ret_state->line;
        summary.conflicts = ret_state->conflicts;
        summary.out = way_of(&ret_state->out, 0, summary.wall_ns);
        summary.in = way_of(&ret_state->in, 0, summary.wall_ns);
        summary.out.known = result == 0 && !ret_state->out.partial;
        summary.in.known =
            !ret_state->in.partial && summary.rep.lag_age_ns <= env_now_ns() - begin_ns;
        judge_line(&summary, rest, result);
    }
    *ret_summary = summary;
}

/* ---- texts ----------------------------------------------------------------------------------- */

const char *site_line_text(const struct site_summary *summary)
{
    return summary->there ? lines[summary->line].there : lines[summary->line].here;
}

const char *site_way_text(const struct site_way *way)
{
    if (way->bytes == 0)
        return way->known ? "0 B" : "unknown";
    return report_text("%s%s, %s", report_bytes(way->bytes), way->known ? "" : "+",
                       report_duration(way->ns / NS_PER_MS));
}

/* These three return NULL for what is not set. */

static const char *schedule_text(const struct map_site_settings *settings)
{
    const uint32_t from = settings->from_minute, to = settings->to_minute;
    if (from == to)
        return NULL;
    return report_text("%02u:%02u-%02u:%02u", from / 60, from % 60, to / 60, to % 60);
}

static const char *ids_text(const struct map_site_settings *settings)
{
    char text[KEY_RIGHTS_TEXT] = "";
    key_ids_print(settings->ids, text);
    return text[0] ? report_text("%s", text) : NULL;
}

static const char *addresses_text(const struct map_site_settings *settings)
{
    const char *all = NULL;
    for (uint32_t i = 0; i < settings->addr_count; i++) {
        struct net_addr addr = {.port = settings->addrs[i].port};
        char text[NET_ADDR_TEXT_MAX];
        memcpy(addr.ip, settings->addrs[i].ip, sizeof addr.ip);
        net_addr_print(&addr, text);
        all = report_text("%s%s%s", all ? all : "", all ? "," : "", text);
    }
    return all;
}

void site_settings_print(const struct map_site_settings *settings)
{
    const char *schedule = schedule_text(settings), *ids = ids_text(settings);
    const uint64_t rate = settings->bytes_per_s;
    printf("  rate         %s\n", rate ? report_text("%s/s", report_bytes(rate)) : "no limit");
    printf("  schedule     %s\n", schedule ? report_text("%s UTC", schedule) : "always");
    printf("  idmap        %s\n", ids ? ids : "none");
    printf("  on-conflict  %s\n", settings->hook[0] ? report_safe(settings->hook) : "none");
    if (settings->addr_count > 0)
        printf("  addresses    %s\n", addresses_text(settings));
}

/* ---- JSON ------------------------------------------------------------------------------------ */

/* A number that is a lower bound says nothing if it is 0. */
static json_t *json_lag(uint64_t bytes, bool known)
{
    return bytes || known ? json_integer((json_int_t)bytes) : json_null();
}

static json_t *json_seconds(uint64_t ns)
{
    return ns == UINT64_MAX ? json_null() : json_real((double)(ns / NS_PER_MS) / 1000);
}

json_t *site_way_json(const struct site_way *way)
{
    return json_pack("{s:o, s:o, s:o, s:b}", "lag_bytes", json_lag(way->bytes, way->known), "lag_s",
                     json_seconds(way->bytes || way->known ? way->ns : UINT64_MAX), "inodes",
                     json_lag(way->inodes, way->known), "known", (int)way->known);
}

json_t *site_summary_json(const struct site_summary *summary)
{
    const struct wire_site_state_rep *rep = &summary->rep;
    const uint64_t bytes = summary->out.bytes + summary->in.bytes;
    const bool known = summary->out.known && summary->in.known;
    char peer[37];
    if (summary->line == SITE_LINE_NONE)
        return json_null();
    uuid_print(&summary->settings.peer, peer);
    json_t *root =
        json_pack("{s:s, s:s, s:b, s:s, s:o, s:o, s:o, s:o, s:I}", "peer", peer, "line",
                  lines[summary->line].word, "by_peer", (int)summary->there, "text",
                  site_line_text(summary), "lag_bytes", json_lag(bytes, known), "lag_s",
                  json_seconds(bytes || known ? MAX(summary->out.ns, summary->in.ns) : UINT64_MAX),
                  "out", site_way_json(&summary->out), "in", site_way_json(&summary->in),
                  "conflicts", (json_int_t)summary->conflicts);
    json_object_update_new(root, json_pack("{s:s?, s:o, s:o, s:I, s:I, s:i}", "error",
                                           rep->line_error ? error_text(rep->line_error) : NULL,
                                           "silent_s", json_seconds(rep->silent_ns), "round_trip_s",
                                           json_seconds(rep->round_ns ? rep->round_ns : UINT64_MAX),
                                           "sent_bytes", (json_int_t)rep->sent_bytes,
                                           "received_bytes", (json_int_t)rep->received_bytes,
                                           "fetches", (int)rep->fetches));
    json_object_set_new(root, "stuck",
                        rep->stuck_ino
                            ? json_pack("{s:I, s:s}", "inode", (json_int_t)rep->stuck_ino, "why",
                                        error_text(rep->stuck_error))
                            : json_null());
    return root;
}

json_t *site_settings_json(const struct map_site_settings *settings)
{
    return json_pack("{s:o, s:s?, s:s?, s:o, s:s?}", "rate_bytes_per_s",
                     json_lag(settings->bytes_per_s, false), "schedule", schedule_text(settings),
                     "idmap", ids_text(settings), "on_conflict",
                     report_json_text(settings->hook[0] ? settings->hook : NULL), "addresses",
                     addresses_text(settings));
}

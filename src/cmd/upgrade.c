/* SPDX-License-Identifier: MIT */
/* claudefs upgrade: who runs which version, and the end of an upgrade (theory in map/level.c). */
#include "cmd/upgrade.h"

#include <cmd/version.h> /* made by meson.build */
#include <jansson.h>
#include <stdio.h>
#include <sysexits.h>

#include "base/log.h"
#include "base/mem.h"
#include "cmd/report.h"
#include "cmd/status_internal.h"
#include "map/admin.h"

#define FINALIZE_TIMEOUT_NS (15 * NS_PER_S)
#define LOOK_AGAIN_NS       (50 * NS_PER_MS)
enum { START_MS = 10000 }; /* a server that has run so long is not waited for */

#define OTHER_VERSION "it has the formats of another version than " CLAUDEFS_VERSION
#define SAME_VERSION  "install the version that the other servers run (claudefs upgrade status)"

const char *upgrade_release(void)
{
    return CLAUDEFS_VERSION;
}

const char *upgrade_refuse_disk(const char *path)
{
    log_error("server-version", "disk=%s why=\"%s\" effect=\"the disk is unharmed\" fix=\"%s\"",
              path, OTHER_VERSION, SAME_VERSION);
    return OTHER_VERSION "; " SAME_VERSION;
}

/* A node, by the oldest of its processes. */
struct server {
    const struct status_node *node;
    const char *release; /* NULL: it does not answer */
    uint32_t level;      /* 0: it has never been up */
    bool holds_back;
};

/* STAGE_UNKNOWN: a server has a newer map than ours, or the map has no leader. A finalize may then
 * have happened, or may wait in the map's log. */
enum stage { STAGE_NONE, STAGE_MIXED, STAGE_READY, STAGE_UNKNOWN };
static const char *const stage_names[] = {"none", "mixed", "ready", "unknown"};

struct upgrade {
    const struct session_seeds *seeds;
    bool json;
    struct status_view view;
    struct server servers[STATUS_NODES_MAX]; /* as view.nodes */
    enum stage stage;
    bool any_ahead;         /* a server knows the next level, as far as the map tells */
    const char *in_the_way; /* their names, with commas */
};

static struct server server_of(const struct status_view *view, const struct status_node *node)
{
    struct server server = {.node = node, .level = UINT32_MAX};
    for (uint32_t i = 0; i < view->target_count; i++) {
        const struct status_target *target = &view->targets[i];
        if (target->host != node->id)
            continue;
        server.holds_back |= target->holds_back;
        if (target->level >= server.level)
            continue;
        server.level = target->level;
        server.release = target->answered
                             ? report_safe(report_text("%.*s", (int)sizeof target->reply.release,
                                                       target->reply.release))
                             : NULL;
    }
    return server;
}

/* The map learns a server's level when the server joins. Until then it has that of the last run. */
static bool lacks_a_start(const struct status_view *view)
{
    for (uint32_t i = 0; i < view->target_count; i++) {
        const struct wire_status_rep *reply = &view->targets[i].reply;
        if (view->targets[i].answered && reply->uptime_ms < START_MS &&
            (!reply->lease_valid || reply->map_version > view->map.version))
            return true;
    }
    return false;
}

/* A server has a newer map than ours, which may be finalized. The server that gave us ours may be
 * cut off, and not know yet that it has lost its leader. */
static bool is_overtaken(const struct status_view *view)
{
    for (uint32_t i = 0; i < view->target_count; i++) {
        if (view->targets[i].answered && view->targets[i].reply.map_version > view->map.version)
            return true;
    }
    return false;
}

/* False after a report. */
static may_yield bool look(struct upgrade *upgrade)
{
    const struct status_view *view = &upgrade->view;
    const uint64_t end_ns = env_now_ns() + START_MS * NS_PER_MS;
    status_gather(upgrade->seeds, NULL, &upgrade->view);
    while ((lacks_a_start(view) || (view->leader && is_overtaken(view))) && env_now_ns() < end_ns) {
        fiber_sleep(LOOK_AGAIN_NS);
        status_gather(upgrade->seeds, NULL, &upgrade->view);
    }
    if (!view->has_map) {
        (void)session_refused(upgrade->seeds, -ERR_TIMED_OUT);
        return false;
    }
    upgrade->in_the_way = NULL;
    upgrade->any_ahead = false;
    for (uint32_t i = 0; i < view->target_count; i++)
        upgrade->any_ahead |= view->targets[i].level > view->map.level;
    for (uint32_t i = 0; i < view->node_count; i++) {
        const char *before = upgrade->in_the_way, *name = view->nodes[i].name;
        upgrade->servers[i] = server_of(view, &view->nodes[i]);
        if (upgrade->servers[i].holds_back)
            upgrade->in_the_way = before ? report_text("%s, %s", before, name) : name;
    }
    upgrade->stage = !view->leader || is_overtaken(view) ? STAGE_UNKNOWN
                     : !upgrade->any_ahead               ? STAGE_NONE
                     : upgrade->in_the_way               ? STAGE_MIXED
                                                         : STAGE_READY;
    return true;
}

static void print_old_clients(const struct status_view *view, uint32_t level)
{
    bool any = false;
    for (uint32_t i = 0; i < view->client_count; i++) {
        if (view->clients[i].level >= level)
            continue;
        if (!any)
            printf(
                "\nThese clients know only format level %u. They work on, but upgrade them before "
                "the next upgrade of the servers:\n",
                level - 1);
        printf("  %s\n", view->clients[i].name);
        any = true;
    }
}

/* A silent node may have gone back to the old version. The map knows only its last level. */
static void print_doubts(const struct upgrade *upgrade)
{
    for (uint32_t i = 0; i < upgrade->view.node_count; i++) {
        const struct server *server = &upgrade->servers[i];
        if (!server->release)
            printf("%s does not answer. It needs a version that knows level %u.\n",
                   server->node->name, upgrade->view.map.level);
        else if (strcmp(server->node->state, "joining") == 0)
            printf("%s has not joined yet, so its level may be that of its last run.\n",
                   server->node->name);
    }
}

static void print_drained(const struct upgrade *upgrade)
{
    for (uint32_t i = 0; i < upgrade->view.node_count; i++) {
        const struct server *server = &upgrade->servers[i];
        if (server->holds_back && strcmp(server->node->state, "drained") == 0)
            printf("%s is drained. You may remove it instead (claudefs node remove).\n",
                   server->node->name);
    }
}

static void print_text(const struct upgrade *upgrade)
{
    const struct status_view *view = &upgrade->view;
    printf("The cluster is at format level %u.\n\n%-20s %-8s %-12s %s\n", view->map.level, "NODE",
           "STATE", "VERSION", "KNOWS LEVEL");
    for (uint32_t i = 0; i < view->node_count; i++) {
        const struct server *server = &upgrade->servers[i];
        printf("%-20s %-8s %-12s %s\n", server->node->name, server->node->state,
               server->release ? server->release : "?",
               server->level ? report_text("%u", server->level) : "?");
    }
    if (upgrade->stage == STAGE_UNKNOWN)
        printf("\nThe servers that were asked have no map leader, or an old map.\n"
               "So these levels may be old.\n"
               "A finalize that has timed out may still take effect.\n"
               "Next: claudefs status\n");
    else if (upgrade->stage == STAGE_NONE)
        printf("\nThere is nothing to finalize.\n");
    else if (upgrade->stage == STAGE_MIXED)
        printf("\nAn upgrade is under way. You can still go back.\n"
               "Next: start the new version on %s, one at a time.\n",
               upgrade->in_the_way);
    else
        printf("\nAll servers run the new version. You can still go back.\n"
               "Next: claudefs upgrade finalize\n");
    if (upgrade->any_ahead)
        print_drained(upgrade);
    else
        print_doubts(upgrade);
    print_old_clients(view, view->map.level + upgrade->any_ahead);
}

static void print_json(const struct upgrade *upgrade)
{
    const struct status_view *view = &upgrade->view;
    json_t *nodes = json_array(), *clients = json_array();
    for (uint32_t i = 0; i < view->node_count; i++) {
        const struct server *server = &upgrade->servers[i];
        json_array_append_new(
            nodes, json_pack("{s:o, s:s, s:o, s:i}", "name", report_json_text(server->node->name),
                             "state", server->node->state, "version",
                             report_json_text(server->release), "level", (int)server->level));
    }
    for (uint32_t i = 0; i < view->client_count; i++)
        json_array_append_new(clients, json_pack("{s:o, s:i}", "name",
                                                 report_json_text(view->clients[i].name), "level",
                                                 (int)view->clients[i].level));
    report_json(json_pack("{s:i, s:s, s:o, s:o}", "level", (int)view->map.level, "upgrade",
                          stage_names[upgrade->stage], "nodes", nodes, "clients", clients));
}

static may_yield int act_status(void *context, struct map_client *map)
{
    struct upgrade *upgrade = context;
    if (!look(upgrade))
        return EX_UNAVAILABLE;
    if (upgrade->json)
        print_json(upgrade);
    else
        print_text(upgrade);
    return EX_OK;
}

static int not_finalized(const struct upgrade *upgrade, int result)
{
    struct report report = {.what = "cannot finalize the upgrade",
                            .why = error_text(result),
                            .effect = "nothing was changed",
                            .fix = "see: claudefs upgrade status"};
    if (result == -EPERM) {
        report.why = "your key is not an admin's";
        report.fix = "run it as root on a server";
    } else if (result == -ERR_TIMED_OUT) {
        report.effect = "it may still take effect, so do not go back to the old version yet";
    } else if (upgrade->stage == STAGE_UNKNOWN) {
        report.effect = "this command has changed nothing. The map has no leader, or ours is old. "
                        "So an earlier "
                        "finalize that has timed out may still take effect";
    }
    if (result != -ERR_WRONG_VERSION)
        return report_error(report_exit_code(result), &report);
    report.why =
        report_text("not up with the new version: %s",
                    upgrade->in_the_way ? upgrade->in_the_way : "a server that has just ended");
    report.fix =
        "bring each up with that version, on all its disks (claudefs status names a dead one); "
        "remove a server that is gone: claudefs node remove";
    return report_error(EX_TEMPFAIL, &report);
}

static may_yield int act_finalize(void *context, struct map_client *map)
{
    struct upgrade *upgrade = context;
    if (!look(upgrade))
        return EX_UNAVAILABLE;
    const uint32_t level = upgrade->view.map.level + 1;
    if (upgrade->stage == STAGE_NONE) {
        printf("The cluster is at format level %u. There is nothing to finalize.\n", level - 1);
        return EX_OK;
    }
    if (!upgrade->any_ahead)
        return report_error(
            EX_TEMPFAIL,
            &(struct report){.what = "cannot finalize the upgrade",
                             .why = "the map has no leader, or ours is old. So it is not known "
                                    "which versions the servers run",
                             .effect = "nothing was changed",
                             .fix = "see: claudefs status"});
    if (upgrade->in_the_way) /* the map may not know yet, and take the request later */
        return not_finalized(upgrade, -ERR_WRONG_VERSION);
    int result = map_client_finalize(map, level, env_now_ns() + FINALIZE_TIMEOUT_NS);
    if (result < 0)
        return not_finalized(upgrade, result);
    printf("The cluster is at format level %u now. The old version cannot run a server any more.\n",
           level);
    print_old_clients(&upgrade->view, level);
    return EX_OK;
}

static int run(const struct command_line *line, bool json,
               may_yield int (*act)(void *context, struct map_client *map))
{
    struct session_seeds seeds;
    int exit_code = session_find_seeds(line, &seeds);
    if (exit_code != EX_OK)
        return exit_code;
    struct upgrade *upgrade = mem_zalloc(sizeof *upgrade);
    upgrade->seeds = &seeds;
    upgrade->json = json;
    exit_code = session_map(&seeds, act, upgrade);
    mem_free(upgrade);
    return exit_code;
}

int command_upgrade_status(const struct command_line *line)
{
    return run(line, command_flag(line, "json"), act_status);
}

int command_upgrade_finalize(const struct command_line *line)
{
    return run(line, false, act_finalize);
}

/* SPDX-License-Identifier: MIT */
#include "cmd/session.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sysexits.h>

#include "base/assert.h"
#include "base/errors.h"
#include "base/log.h"
#include "cmd/demo_dir.h"
#include "cmd/keys.h"
#include "cmd/mount_show.h"
#include "cmd/report.h"
#include "env/linux.h"
#include "map/admin.h"
#include "map/map.h"
#include "net/rpc.h"
#include "session/peers.h"

enum { ANNOUNCED_MAX = 16 }; /* arguments */
#define CONNECT_TIMEOUT_NS (5 * NS_PER_S)
#define ELECTION_NS        (15 * NS_PER_S)
#define LOOK_AGAIN_NS      (50 * NS_PER_MS)

struct task {
    may_yield int (*fn)(void *context);
    void *context;
};

static may_yield int task_fiber(void *context)
{
    const struct task *task = context;
    disk_use_keyring(&keys_of_disks);
    const int result = task->fn(task->context);
    keys_keep_renewed();
    return result;
}

int session_run(const char *name, may_yield int (*fn)(void *context), void *context)
{
    struct task task = {fn, context};
    struct reactor *reactor;
    int result = linux_reactor_new(&reactor);
    return result < 0 ? result : session_run_on(reactor, name, task_fiber, &task);
}

int session_find(const struct command_line *line, struct demo *ret_demo,
                 struct session_seeds *ret_seeds)
{
    const char *dir = command_value(line, "dir"), *addresses = command_value(line, "cluster"), *why;
    *ret_demo = (struct demo){0};
    if (addresses)
        return session_seeds_at(addresses, ret_seeds);
    int result = session_locate(dir, ret_demo, &addresses, &why);
    if (result == 0) {
        const int exit_code = session_seeds_at(addresses, ret_seeds);
        if (exit_code == EX_OK && ret_demo->node_count == 0)
            peers_of_server(dir, ret_seeds);
        return exit_code;
    }
    struct mount_told told;
    if (result == -ENOENT && !dir && mount_hear(".", &told) == 0) {
        const int exit_code = session_seeds_at(told.addresses, ret_seeds);
        ret_seeds->mounted_by = told.given[0] ? told.given : NULL;
        return exit_code;
    }
    if (result == -ENOENT && !dir)
        return report_error(EX_NOINPUT,
                            &(struct report){.what = "no cluster is named, and this user has none",
                                             .fix = "add --cluster HOST:PORT, or go to where it is "
                                                    "mounted; or try one out: claudefs demo up"});
    int exit_code = demo_dir_require(dir, ret_demo); /* it reports, unless the demo is new */
    return exit_code == EX_OK ? session_seeds_at(demo_addresses(ret_demo), ret_seeds) : exit_code;
}

int session_find_seeds(const struct command_line *line, struct session_seeds *ret_seeds)
{
    struct demo demo;
    return session_find(line, &demo, ret_seeds);
}

int session_seeds_at(const char *addresses, struct session_seeds *ret_seeds)
{
    const char *why;
    if (session_parse_seeds(addresses, ret_seeds, &why) == 0)
        return EX_OK;
    return report_error(EX_USAGE, &(struct report){.what = "no servers are there",
                                                   .where = addresses,
                                                   .why = why,
                                                   .fix = SESSION_SEEDS_FIX});
}

int session_refused(const struct session_seeds *seeds, int result)
{
    return report_error(EX_UNAVAILABLE,
                        &(struct report){.what = "cannot reach the cluster",
                                         .where = seeds->text,
                                         .why = session_why(result),
                                         .effect = "nothing was done",
                                         .fix = session_lacks_key(result)
                                                    ? keys_advice()
                                                    : "is it running? claudefs status"});
}

struct order {
    const struct session_seeds *seeds;
    may_yield int (*act)(void *context, struct map_client *map);
    void *context;
};

static may_yield int map_start(const struct session_seeds *seeds, struct map_client **ret_map)
{
    struct rpc *rpc;
    const int result = session_rpc(seeds, &rpc);
    return result < 0 ? result : session_follow(seeds, rpc, "", CONNECT_TIMEOUT_NS, ret_map);
}

static may_yield int order_fiber(void *context)
{
    const struct order *order = context;
    struct map_client *map = NULL;
    const int result = map_start(order->seeds, &map);
    return result == 0 ? order->act(order->context, map) : session_refused(order->seeds, result);
}

int session_map(const struct session_seeds *seeds,
                may_yield int (*act)(void *context, struct map_client *map), void *context)
{
    struct order order = {seeds, act, context};
    int exit_code = session_run("order", order_fiber, &order);
    return exit_code >= 0 ? exit_code : session_refused(seeds, exit_code);
}

int session_need_leader(struct map_client *map)
{
    struct net_addr leader;
    for (const uint64_t end_ns = env_now_ns() + ELECTION_NS; env_now_ns() < end_ns;) {
        if (map_client_leader(map, &leader))
            return EX_OK;
        map_client_poke(map);
        fiber_sleep(LOOK_AGAIN_NS);
    }
    return report_error(EX_TEMPFAIL,
                        &(struct report){.what = "the cluster takes no orders now",
                                         .why = "it has no map leader",
                                         .effect = "nothing was changed",
                                         .fix = "start the servers that claudefs status names"});
}

static void warn_unannounced(int result)
{
    if (result < 0)
        log_warn("audit", "why=\"%s\" effect=\"the audit log lacks this command\"",
                 session_why(result));
}

void session_announce(struct map_client *map, const struct command_line *line)
{
    const struct command_option *options = line->command->options;
    const char *text = line->command->name;
    for (uint32_t i = 0; options[i].name; i++) {
        if (line->values[i] && !line->values[i][0]) /* a value might be a secret */
            text = report_text("%s --%s", text, options[i].name);
    }
    for (int i = 0; i < MIN(line->count, (int)ANNOUNCED_MAX); i++)
        text = report_text("%s %s", text, line->arguments[i]);
    if (line->count > ANNOUNCED_MAX)
        text = report_text("%s and %d more", text, line->count - ANNOUNCED_MAX);
    warn_unannounced(map_client_announce(map, text, env_now_ns() + CONNECT_TIMEOUT_NS));
}

struct announcement {
    struct session_seeds seeds;
    const struct command_line *line;
};

static may_yield int announce_fiber(void *context)
{
    const struct announcement *announcement = context;
    struct map_client *map = NULL;
    const int result = map_start(&announcement->seeds, &map);
    if (result == 0)
        session_announce(map, announcement->line);
    return result;
}

void session_announce_at(const char *addresses, const struct command_line *line)
{
    struct announcement announcement = {.line = line};
    const char *why;
    const int result = session_parse_seeds(addresses, &announcement.seeds, &why);
    warn_unannounced(result < 0 ? result : session_run("announce", announce_fiber, &announcement));
}

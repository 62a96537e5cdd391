/* SPDX-License-Identifier: MIT */
#include "cmd/session.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sysexits.h>

#include "base/assert.h"
#include "base/errors.h"
#include "client/client.h"
#include "client/kept.h"
#include "cmd/demo_dir.h"
#include "cmd/keys.h"
#include "cmd/mount_show.h"
#include "cmd/report.h"
#include "cmd/serve.h"
#include "env/linux.h"
#include "map/map.h"
#include "map/rights.h"
#include "net/rpc.h"

#define CONNECT_TIMEOUT_NS (5 * NS_PER_S)

struct run {
    struct reactor *reactor;
    may_yield int (*fn)(void *context);
    void *context;
    int result;
};

static may_yield void run_fiber(void *arg)
{
    struct run *run = arg;
    disk_use_keyring(&keys_of_disks);
    run->result = run->fn(run->context);
    linux_reactor_stop(run->reactor);
}

int session_run(const char *name, may_yield int (*fn)(void *context), void *context)
{
    struct run run = {.fn = fn, .context = context};
    int result = linux_reactor_new(&run.reactor);
    if (result < 0)
        return result;
    reactor_spawn(run.reactor, name, run_fiber, &run);
    result = linux_reactor_run(run.reactor);
    linux_reactor_free(run.reactor);
    return result < 0 ? result : run.result;
}

int session_addresses(const struct command_line *line, struct demo *ret_demo,
                      const char **ret_addresses)
{
    char path[DEMO_PATH_MAX];
    const char *dir = command_value(line, "dir"), *why;
    *ret_demo = (struct demo){0};
    *ret_addresses = command_value(line, "cluster");
    if (*ret_addresses)
        return EX_OK;
    int result = demo_dir_resolve(dir, path);
    if (result == 0)
        result = demo_dir_load(path, ret_demo, &why);
    if (result == -ENOENT)
        *ret_addresses = serve_addresses(dir);
    if (*ret_addresses)
        return EX_OK;
    struct mount_told told;
    if (result == -ENOENT && !dir && mount_hear(".", &told) == 0) {
        *ret_addresses = told.addresses;
        return EX_OK;
    }
    if (result == -ENOENT && !dir)
        return report_error(EX_NOINPUT,
                            &(struct report){.what = "no cluster is named, and this user has none",
                                             .fix = "add --cluster HOST:PORT, or go to where it is "
                                                    "mounted; or try one out: claudefs demo up"});
    int exit_code = demo_dir_require(dir, ret_demo);
    if (exit_code == EX_OK)
        *ret_addresses = demo_addresses(ret_demo);
    return exit_code;
}

int session_find_seeds(const struct command_line *line, struct session_seeds *ret_seeds)
{
    struct demo demo;
    const char *addresses;
    int exit_code = session_addresses(line, &demo, &addresses);
    return exit_code == EX_OK ? session_seeds_at(addresses, ret_seeds) : exit_code;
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

int session_rpc(uint64_t session, struct rpc **ret_rpc)
{
    const struct rpc_identity identity = {.session = session ? session : env_entropy_u64() | 1};
    int result = keys_use();
    if (result == 0)
        *ret_rpc = rpc_new(&identity);
    return result;
}

static bool lacks_key(int result)
{
    return result == -ENOKEY || result == -EKEYREJECTED || result == -EPERM;
}

int session_refused(const struct session_seeds *seeds, int result)
{
    const char *why = result == -ERR_TIMED_OUT  ? "no server answers"
                      : result == -EKEYREJECTED ? "your key for it does not count any more"
                      : lacks_key(result)       ? "you have no key for it"
                                                : error_text(result);
    return report_error(EX_UNAVAILABLE,
                        &(struct report){.what = "cannot reach the cluster",
                                         .where = seeds->text,
                                         .why = why,
                                         .effect = "nothing was done",
                                         .fix = lacks_key(result)
                                                    ? keys_advice()
                                                    : "is it running? claudefs status"});
}

struct order {
    const struct session_seeds *seeds;
    may_yield int (*act)(void *context, struct map_client *map);
    void *context;
};

static may_yield int order_fiber(void *context)
{
    const struct order *order = context;
    const struct session_seeds *seeds = order->seeds;
    struct rpc *rpc;
    struct map_client *map = NULL;
    int result = session_rpc(0, &rpc);
    if (result == 0) {
        map = map_client_start(rpc, seeds->addrs, seeds->count, NULL, NULL);
        result = map_client_wait_newer(map, 0, env_now_ns() + CONNECT_TIMEOUT_NS);
    }
    if (result == 0)
        return order->act(order->context, map);
    return session_refused(seeds, result);
}

int session_map(const struct session_seeds *seeds,
                may_yield int (*act)(void *context, struct map_client *map), void *context)
{
    struct order order = {seeds, act, context};
    int exit_code = session_run("order", order_fiber, &order);
    return exit_code >= 0 ? exit_code : session_refused(seeds, exit_code);
}

int session_client(const struct session_seeds *seeds, const char *name, uint64_t timeout_ns,
                   const struct client_options *options, struct client **ret_client)
{
    struct client_kept *kept = options->kept;
    struct rpc *rpc = NULL;
    int result = session_rpc(kept ? kept->session : 0, &rpc);
    if (result < 0)
        return result;
    if (kept)
        kept->session = rpc_identity(rpc)->session;
    struct map_client *map = map_client_start(rpc, seeds->addrs, seeds->count, NULL, NULL);
    map_client_set_name(map, name);
    result = timeout_ns ? map_client_wait_newer(map, 0, env_now_ns() + timeout_ns) : 0;
    if (result < 0)
        return result;
    *ret_client = client_new(rpc, map, options);
    const struct map_view *view = map_client_view(map);
    const struct map_volume *volume =
        view ? map_view_volume(view, map_client_rights(map)->volume) : NULL;
    if (volume && volume->id != 0 && (!kept || kept->root == 0))
        client_set_root(*ret_client, volume->root);
    return 0;
}

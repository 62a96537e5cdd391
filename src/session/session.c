/* SPDX-License-Identifier: MIT */
#include "session/session.h"

#include "base/assert.h"
#include "base/mem.h"
#include "client/client.h"
#include "client/kept.h"
#include "env/key.h"
#include "env/linux.h"
#include "map/address.h"
#include "map/rights.h"
#include "session/demo_dir.h"
#include "session/keys.h"
#include "session/peers.h"
#include "session/serve_dir.h"

struct run {
    struct reactor *reactor;
    may_yield int (*fn)(void *context);
    void *context;
    int result;
};

static may_yield void run_fiber(void *arg)
{
    struct run *run = arg;
    run->result = run->fn(run->context);
    linux_reactor_stop(run->reactor);
}

int session_run_on(struct reactor *reactor, const char *name, may_yield int (*fn)(void *context),
                   void *context)
{
    struct run run = {.reactor = reactor, .fn = fn, .context = context};
    reactor_spawn(run.reactor, name, run_fiber, &run);
    int result = linux_reactor_run(run.reactor);
    linux_reactor_free(run.reactor);
    return result < 0 ? result : run.result;
}

int session_locate(const char *dir, struct demo *ret_demo, const char **ret_addresses,
                   const char **ret_why)
{
    char path[DEMO_PATH_MAX];
    int result = demo_dir_resolve(dir, path);
    if (result == 0)
        result = demo_dir_load(path, ret_demo, ret_why);
    const char *addresses = result == 0         ? demo_addresses(ret_demo)
                            : result == -ENOENT ? serve_addresses(dir)
                                                : NULL;
    if (!addresses)
        return result;
    *ret_addresses = addresses;
    return 0;
}

/* kept: may be NULL. */
static int rpc_of(const struct session_seeds *seeds, const struct client_kept *kept,
                  struct rpc **ret_rpc)
{
    struct rpc_identity identity = client_identity(kept);
    if (seeds)
        identity.cluster = seeds->cluster;
    int result = keys_use();
    if (result == 0)
        *ret_rpc = rpc_new(&identity);
    return result;
}

int session_rpc(const struct session_seeds *seeds, struct rpc **ret_rpc)
{
    return rpc_of(seeds, NULL, ret_rpc);
}

static struct map_client *map_start(struct rpc *rpc, const struct session_seeds *seeds)
{
    struct map_client *map = map_client_start(rpc, seeds->addrs, seeds->count, NULL, NULL);
    map_client_set_spares(map, seeds->spare_count);
    return map;
}

int session_follow(const struct session_seeds *seeds, struct rpc *rpc, const char *name,
                   uint64_t timeout_ns, struct map_client **ret_map)
{
    struct map_client *map = map_start(rpc, seeds);
    map_client_set_name(map, name);
    const int result = timeout_ns ? map_client_wait_newer(map, 0, env_now_ns() + timeout_ns) : 0;
    if (result < 0)
        return result;
    if (timeout_ns)
        peers_renew(seeds, map_client_view(map));
    *ret_map = map;
    return 0;
}

bool session_lacks_key(int result)
{
    return result == -ENOKEY || result == -EKEYREJECTED || result == -EPERM;
}

const char *session_why(int result)
{
    return result == -ERR_TIMED_OUT       ? "no server answers"
           : result == -EKEYREJECTED      ? "your key for it does not count any more"
           : result == -ERR_WRONG_VERSION ? "its version and this program's are too far apart"
           : session_lacks_key(result)    ? "you have no key for it"
                                          : error_text(result);
}

static struct client *client_at_root(struct rpc *rpc, struct map_client *map,
                                     const struct client_options *options)
{
    const struct client_kept *kept = options->kept;
    struct client *client = client_new(rpc, map, options);
    const struct map_view *view = map_client_view(map);
    const struct map_volume *volume =
        view ? map_view_volume(view, map_client_rights(map)->volume) : NULL;
    if (volume && volume->id != 0 && (!kept || kept->root == 0))
        client_set_root(client, volume->root);
    return client;
}

/* Servers would refuse to a lesser key what an earlier mount has left, and it would be lost. */
static bool may_send(struct map_client *map, const struct client_kept *kept)
{
    const struct map_rights *rights = map_client_rights(map);
    const bool same_users =
        !map_rights_renumber(rights) || map_rights_holder(rights, 0) == kept->holder;
    return !kept_has_unsent(kept) || (!rights->read_only && same_users &&
                                      map_rights_see(rights, map_client_view(map), kept->volume));
}

int session_client(const struct session_seeds *seeds, const char *name, uint64_t timeout_ns,
                   const struct client_options *options, struct client **ret_client)
{
    struct client_kept *kept = options->kept;
    struct rpc *rpc = NULL;
    int result = rpc_of(seeds, kept, &rpc);
    if (result < 0)
        return result;
    if (kept)
        kept->secret = rpc_identity(rpc)->secret;
    if (kept && !timeout_ns) /* a seed may be of another cluster by now */
        rpc_set_cluster(rpc, &kept->cluster);
    struct map_client *map = NULL;
    result = session_follow(seeds, rpc, name, timeout_ns, &map);
    keys_keep_renewed();
    if (result == 0 && kept && timeout_ns) {
        const struct format_uuid *cluster = &map_client_view(map)->header->cluster;
        if (kept->life > 1 &&
            (memcmp(&kept->cluster, cluster, sizeof *cluster) != 0 || !may_send(map, kept)))
            return -ERR_WRONG_CLUSTER;
        kept->cluster = *cluster;
        kept->volume = map_client_rights(map)->volume;
        kept->holder = map_rights_holder(map_client_rights(map), 0);
    }
    if (result == 0)
        *ret_client = client_at_root(rpc, map, options);
    return result;
}

/* ---- with a key of its own ------------------------------------------------------------------- */

/* Neither of the two can be ended. So an attempt that has failed stays with its key, and the next
 * one goes on with it: who tries again and again takes no more memory. */
struct attempt {
    struct rpc *rpc;
    struct map_client *map;
    struct attempt *next;
};

static struct attempt *attempt_take(struct net_key *key, const struct session_seeds *seeds)
{
    struct attempt *attempt = *net_key_context(key);
    if (attempt) {
        *net_key_context(key) = attempt->next;
        map_client_set_seeds(attempt->map, seeds->addrs, seeds->count);
        return attempt;
    }
    attempt = mem_zalloc(sizeof *attempt);
    attempt->rpc =
        rpc_new(&(struct rpc_identity){.secret = env_entropy_u64() | 1, .dial.key = key});
    attempt->map = map_start(attempt->rpc, seeds);
    return attempt;
}

/* The first map may be older than the key. It would not tell its limits, nor its volume. */
static may_yield int await_key(struct map_client *map, const struct key_owner *owner,
                               uint64_t deadline_ns)
{
    int result = map_client_wait_newer(map, 0, deadline_ns);
    while (result == 0) {
        const struct map_view *view = map_client_view(map);
        const struct map_key *key = map_view_key(view, owner->number);
        if (key || owner->role != KEY_MOUNT)
            return key && key->revoked ? -EKEYREJECTED : 0;
        result = map_client_wait_newer(map, view->header->version, deadline_ns);
    }
    return result;
}

int session_client_as(const struct session_seeds *seeds, const char *key, const char *name,
                      uint64_t timeout_ns, const struct client_options *options,
                      struct client **ret_client)
{
    struct key_owner owner;
    struct net_key *named = NULL;
    assert(!options->kept && timeout_ns > 0);
    int result = key_read(key, &owner);
    if (result == 0)
        result = net_key_get(key, &named);
    if (result < 0)
        return result;
    struct attempt *attempt = attempt_take(named, seeds);
    map_client_set_name(attempt->map, name);
    result = await_key(attempt->map, &owner, env_now_ns() + timeout_ns);
    if (result < 0) {
        attempt->next = *net_key_context(named);
        *net_key_context(named) = attempt;
        return result;
    }
    *ret_client = client_at_root(attempt->rpc, attempt->map, options);
    mem_free(attempt);
    return 0;
}

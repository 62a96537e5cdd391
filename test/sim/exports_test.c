/* SPDX-License-Identifier: MIT */
/* Goal: what a gateway builds on. Clients with different keys live on one reactor, and each has its
 * own rights. client_may says what servers then do. The owner of a file opens it if he says so.
 * Method: one host has a client for each key. For each key, user and file, client_may is compared
 * with real opens. Then a key is taken back, and the host is cut off. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/log.h"
#include "base/mem.h"
#include "client/client_internal.h"
#include "client/client_posix.h"
#include "cluster.h"
#include "env/key.h"
#include "format/posix_acl.h"
#include "map/admin.h"
#include "map/rights.h"
#include "session/session.h"

enum { NODES = 3, ANNA = 1000, BOB = 1001, TEAM = 2000, FAR = 50000, FILES = 40 };
enum { PLAIN, READS, SQUASHED, ALL_ANNA, MAPPED, KEYS };
#define PATIENCE_NS (10 * NS_PER_S)

struct run {
    struct cluster cluster;
    struct session_seeds seeds;
    char texts[KEYS][KEY_TEXT_MAX];
    struct client *clients[KEYS];
    struct client *admin;
    uint64_t files[FILES];
    uint64_t own; /* Anna's, with mode 0 */
    uint32_t failed;
    bool done;
};

static const struct client_cred root = {.checked = true};
static const struct client_options options = {.io_timeout_ns = 2 * NS_PER_S};

#define IS(wanted, is) expect(run, #is, is, wanted)
static void expect(struct run *run, const char *what, int64_t is, int64_t wanted)
{
    if (is == wanted)
        return;
    printf("%s: %lld, not %lld\n", what, (long long)is, (long long)wanted);
    run->failed++;
}

static int open_for(struct client *client, struct client_cred cred, uint64_t ino, uint32_t access)
{
    struct client_file *file;
    cred.access = access;
    int result = client_open(client, &cred, ino, &file);
    return result < 0 ? result : client_release(file);
}

/* ---- the administrator ----------------------------------------------------------------------- */

static uint64_t make(struct run *run, const char *name, uint32_t uid, uint32_t gid, uint32_t mode)
{
    const struct client_place place = {CFS_ROOT_INO, slice_of(name, strlen(name))};
    const struct client_cred owner = {.uid = uid, .gid = gid, .checked = true};
    struct wire_attr attr = {0};
    IS(0, client_mknod(run->admin, &owner, &place, S_IFREG | mode, 0, &attr));
    return attr.ino;
}

static uint16_t any_bits(void)
{
    return env_entropy_u64() & 7;
}

static void make_files(struct run *run)
{
    static const uint32_t owners[] = {0, ANNA, BOB, FAR}, groups[] = {0, ANNA, TEAM, FAR, BOB};
    for (uint32_t i = 0; i < FILES; i++) {
        char name[16];
        uint8_t value[META_ACL_MAX];
        const struct acl acl = {6,
                                {{1, any_bits(), 0},
                                 {2, any_bits(), BOB},
                                 {4, any_bits(), 0},
                                 {8, any_bits(), TEAM},
                                 {16, any_bits(), 0},
                                 {32, any_bits(), 0}}};
        (void)snprintf(name, sizeof name, "%u", i);
        run->files[i] = make(run, name, owners[i % 4], groups[i % 5], env_entropy_u64() & 0777);
        if (i % 3 == 0)
            IS(0, client_setxattr(run->admin, &root, run->files[i],
                                  slice_of(META_ACL_ACCESS, strlen(META_ACL_ACCESS)),
                                  slice_of(value, acl_encode(&acl, value)), 0));
        if (i % 11 == 0)
            IS(0, client_protect(run->admin, &root, run->files[i], ATTR_IMMUTABLE));
    }
    run->own = make(run, "own", ANNA, ANNA, 0);
}

static void admin_fiber(void *arg)
{
    static const struct map_rights rights[KEYS] = {
        [READS] = {.read_only = 1},
        [SQUASHED] = {.squash = MAP_SQUASH_ROOT, .squash_uid = BOB, .squash_gid = TEAM},
        [ALL_ANNA] = {.squash = MAP_SQUASH_ALL, .squash_uid = ANNA, .squash_gid = ANNA},
        [MAPPED] = {.ids = {{MAP_ID_USER | MAP_ID_GROUP, 0, ANNA, 1001}}},
    };
    const struct map_export export = {.flags = MAP_EXPORT_SYS, .net_count = 1};
    const struct map_key bad = {.role = KEY_MOUNT, .name = "a/b", .export = export};
    struct run *run = arg;
    struct map_client *map;
    run->admin = cluster_client(&run->cluster, &map);
    IS(0, map_client_wait_newer(map, 0, env_now_ns() + PATIENCE_NS));
    IS(-EINVAL, map_client_add_key(map, &bad, env_now_ns() + PATIENCE_NS, run->texts[0]));
    for (uint32_t i = 0; i < KEYS; i++) {
        struct map_key key = {.role = KEY_MOUNT, .rights = rights[i], .export = export};
        (void)snprintf(key.name, sizeof key.name, "export%u", i);
        IS(0, map_client_add_key(map, &key, env_now_ns() + PATIENCE_NS, run->texts[i]));
    }
    make_files(run);
    run->done = true;
}

static void revoke_fiber(void *arg)
{
    struct run *run = arg;
    struct key_owner owner = {0};
    IS(0, key_read(run->texts[SQUASHED], &owner));
    IS(0, map_client_revoke_key(client_map(run->admin), owner.number, env_now_ns() + PATIENCE_NS));
    fiber_sleep(NS_PER_S);
    run->done = true;
}

/* ---- the gateway ----------------------------------------------------------------------------- */

static int connect_as(struct run *run, const char *key, struct client **ret_client)
{
    return session_client_as(&run->seeds, key, "gateway", 3 * NS_PER_S, &options, ret_client);
}

static struct mem_heap *own_heap(void)
{
    struct mem_heap *heap = mem_heap_set(NULL);
    (void)mem_heap_set(heap);
    return heap;
}

static void cut_off_fiber(void *arg)
{
    struct run *run = arg;
    struct client *client;
    IS(-EINVAL, connect_as(run, "no key", &client));
    IS(-ERR_TIMED_OUT, connect_as(run, run->texts[PLAIN], &client));
    const uint64_t bytes = mem_heap_bytes(own_heap());
    for (uint32_t i = 0; i < 20; i++)
        IS(-ERR_TIMED_OUT, connect_as(run, run->texts[PLAIN], &client));
    IS(true, mem_heap_bytes(own_heap()) < bytes + 16384);
    run->done = true;
}

static void compare(struct run *run, struct client *client, uint32_t uid, uint64_t ino)
{
    static const uint32_t accesses[] = {META_EXECS, META_WRITES, META_READS};
    const uint32_t more = uid == BOB ? TEAM : ANNA;
    const struct client_cred cred = {.uid = uid, .gid = uid, .groups = &more, .group_count = 1};
    struct wire_attr attr = {0};
    uint32_t may = 0, does = 0;
    IS(0, client_getattr(client, &cred, ino, &attr));
    IS(0, client_may(client, &cred, &attr, &may));
    for (uint32_t i = 0; i < ARRAY_COUNT(accesses); i++)
        does |= (uint32_t)(open_for(client, cred, ino, accesses[i]) == 0) << i;
    IS(does, may);
}

static void open_own(struct run *run)
{
    const uint32_t access = META_READS | META_WRITES | META_BY_OWNER;
    const struct client_cred anna = {.uid = ANNA, .access = access},
                             bob = {.uid = BOB, .access = access};
    const struct client_setattr cut = {.valid = META_SET_SIZE, .size = 1};
    struct wire_attr attr;
    IS(-EACCES, open_for(run->clients[PLAIN], anna, run->own, META_READS));
    for (uint32_t i = 0; i < KEYS; i++) {
        const int for_anna = i == READS ? -EROFS : i == MAPPED ? -EACCES : 0;
        const int for_bob = i == READS ? -EROFS : i == ALL_ANNA ? 0 : -EACCES;
        IS(for_anna, open_for(run->clients[i], anna, run->own, access));
        IS(for_bob, open_for(run->clients[i], bob, run->own, access));
        IS(for_anna, client_setattr(run->clients[i], &anna, run->own, &cut, &attr));
        IS(for_bob, client_setattr(run->clients[i], &bob, run->own, &cut, &attr));
    }
}

static void gateway_fiber(void *arg)
{
    static const uint32_t users[] = {0, 1, ANNA, BOB, MAP_ID_OVERFLOW};
    struct run *run = arg;
    for (uint32_t i = 0; i < KEYS; i++)
        IS(0, connect_as(run, run->texts[i], &run->clients[i]));
    for (uint32_t i = 0; i < KEYS * FILES && run->failed == 0; i++) {
        for (uint32_t j = 0; j < ARRAY_COUNT(users); j++)
            compare(run, run->clients[i % KEYS], users[j], run->files[i / KEYS]);
    }
    if (run->failed == 0)
        open_own(run);
    run->done = true;
}

static uint64_t calls_of(const struct client *client)
{
    struct rpc_stats stats;
    rpc_stats(client->rpc, &stats);
    return stats.calls;
}

static void revoked_fiber(void *arg)
{
    struct run *run = arg;
    struct client *client;
    IS(0, open_for(run->clients[PLAIN], root, run->own, META_READS));
    IS(true, open_for(run->clients[SQUASHED], root, run->files[1], META_STAYS) < 0);
    fiber_sleep(60 * NS_PER_S);
    const uint64_t asked = calls_of(run->clients[SQUASHED]);
    fiber_sleep(60 * NS_PER_S);
    IS(true, calls_of(run->clients[SQUASHED]) <= asked + 14);
    IS(-EKEYREJECTED, connect_as(run, run->texts[SQUASHED], &client));
    run->done = true;
}

static void step(struct run *run, struct sim_node *host, fiber_fn fn)
{
    run->done = false;
    if (run->failed == 0)
        IS(true, cluster_run_fiber(&run->cluster, host, fn, run, &run->done));
}

int main(void)
{
    struct run *run = calloc(1, sizeof *run);
    log_set_level(LOG_ERROR);
    cluster_start(&run->cluster, 1, NODES, 2);
    for (uint32_t i = 0; i < NODES; i++)
        map_node_addr(&run->cluster.map_nodes[i], &run->seeds.addrs[run->seeds.count++]);
    struct sim_node *admin = sim_node_new(run->cluster.sim, "10.0.0.100");
    struct sim_node *gateway = sim_node_new(run->cluster.sim, "10.0.0.101");
    step(run, admin, admin_fiber);
    cluster_cut_off(&run->cluster, gateway, true);
    step(run, gateway, cut_off_fiber);
    cluster_cut_off(&run->cluster, gateway, false);
    step(run, gateway, gateway_fiber);
    step(run, admin, revoke_fiber);
    step(run, gateway, revoked_fiber);
    const bool passed = run->failed == 0;
    printf("%s\n", passed ? "ok" : "FAILED");
    cluster_free(&run->cluster);
    free(run);
    return passed ? 0 : 1;
}

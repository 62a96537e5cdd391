/* SPDX-License-Identifier: MIT */
/* Goal: a key that was taken back counts nowhere within a second, also on connections that were
 * open before and through a server that passes messages on. Other keys go on.
 * Method: an administrator gives out keys; their owners work on hosts of their own, one of them cut
 * off from the root's server. He takes one key after the other back while they work. In the end he
 * gives out keys until he is refused, and can still take back one that the map does not list, as a
 * server's. */
#include <stdio.h>
#include <stdlib.h>

#include "base/log.h"
#include "cluster.h"
#include "env/key.h"
#include "map/admin.h"

enum { OWNERS = 3, RELAYED = 2, NODES = 3, UNLISTED = 4711 };
#define PATIENCE_NS (10 * NS_PER_S)
#define REVOKED_NS  NS_PER_S

struct owner {
    struct run *run;
    char text[KEY_TEXT_MAX];
    uint64_t number;
    uint32_t looks;       /* that were answered */
    uint64_t answered_ns; /* the last one */
    int refusal;
};

struct run {
    struct cluster cluster;
    struct owner owners[OWNERS];
    uint64_t revoked_ns[OWNERS];
    uint32_t primary; /* of the root */
    uint32_t failed;
    bool done;
};

static const struct client_cred root = {.checked = true};

static void owner_fiber(void *arg)
{
    struct owner *owner = arg;
    const char *texts[1] = {owner->text};
    struct map_client *map;
    struct client *client;
    struct wire_attr attr;
    owner->run->failed += net_use_keys(texts, 1) < 0;
    client = cluster_client(&owner->run->cluster, &map);
    while (owner->refusal == 0) {
        /* Not the root's attributes: a client tells those also while no server answers. */
        int result = client_lookup(client, &root, CFS_ROOT_INO, slice_of("absent", 6), &attr);
        if (result == -ENOENT) {
            owner->looks++;
            owner->answered_ns = sim_now_ns(owner->run->cluster.sim);
            fiber_sleep(NS_PER_MS);
        } else {
            owner->refusal = result;
        }
    }
}

static void admin_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    struct client *client = cluster_client(&run->cluster, &map);
    run->failed += map_client_wait_newer(map, 0, env_now_ns() + PATIENCE_NS) < 0;
    for (uint32_t i = 0; i < OWNERS; i++) {
        struct map_key key = {.role = KEY_MOUNT};
        struct key_owner said = {0};
        (void)snprintf(key.name, sizeof key.name, "owner%u", i);
        run->failed +=
            map_client_add_key(map, &key, env_now_ns() + PATIENCE_NS, run->owners[i].text) < 0;
        run->failed += key_read(run->owners[i].text, &said) < 0 || said.role != KEY_MOUNT;
        run->owners[i].number = said.number;
    }
    struct wire_attr attr;
    run->failed += client_lookup(client, &root, CFS_ROOT_INO, slice_of("x", 1), &attr) != -ENOENT;
    run->primary = map_view_of_ino(map_client_view(map), CFS_ROOT_INO)->primary;
    run->done = true;
}

static void revoke_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    (void)cluster_client(&run->cluster, &map);
    fiber_sleep(3 * NS_PER_S); /* the one who is cut off has found his way */
    for (uint32_t i = 1; i < OWNERS; i++) {
        run->failed +=
            map_client_revoke_key(map, run->owners[i].number, env_now_ns() + PATIENCE_NS) < 0;
        run->revoked_ns[i] = sim_now_ns(run->cluster.sim);
        fiber_sleep(2 * REVOKED_NS);
    }
    run->done = true;
}

static void fill_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    struct map_key key = {.role = KEY_MOUNT};
    char text[KEY_TEXT_MAX];
    int result = 0;
    (void)cluster_client(&run->cluster, &map);
    run->failed += map_client_wait_newer(map, 0, env_now_ns() + PATIENCE_NS) < 0;
    for (uint32_t i = 0; result == 0; i++) {
        (void)snprintf(key.name, sizeof key.name, "more%u", i);
        result = map_client_add_key(map, &key, env_now_ns() + PATIENCE_NS, text);
    }
    run->failed += result != -ENOSPC;
    run->failed += map_client_revoke_key(map, UNLISTED, env_now_ns() + PATIENCE_NS) < 0;
    run->done = true;
}

int main(void)
{
    struct run *run = calloc(1, sizeof *run);
    log_set_level(LOG_ERROR);
    cluster_start(&run->cluster, 1, NODES, 2);
    struct sim_node *admin = sim_node_new(run->cluster.sim, "10.0.0.100");
    bool done = cluster_run_fiber(&run->cluster, admin, admin_fiber, run, &run->done);
    for (uint32_t i = 0; i < OWNERS; i++) {
        char ip[16];
        (void)snprintf(ip, sizeof ip, "10.0.0.%u", 101 + i);
        struct sim_node *host = sim_node_new(run->cluster.sim, ip);
        run->owners[i].run = run;
        if (i == RELAYED)
            sim_partition(host, run->cluster.members[run->primary - 1].sim_node, true);
        reactor_spawn(sim_node_reactor(host), "owner", owner_fiber, &run->owners[i]);
    }
    run->done = false;
    done = done && cluster_run_fiber(&run->cluster, admin, revoke_fiber, run, &run->done);
    run->done = false;
    done = done && cluster_run_fiber(&run->cluster, admin, fill_fiber, run, &run->done);
    bool passed = done && run->failed == 0 && run->owners[0].refusal == 0;
    for (uint32_t i = 0; i < OWNERS; i++) {
        const struct owner *owner = &run->owners[i];
        passed = passed && owner->looks > 100;
        if (i > 0) /* a server that passes messages on only closes the connection */
            passed = passed && (owner->refusal < 0 || i == RELAYED) &&
                     owner->answered_ns < run->revoked_ns[i] + REVOKED_NS;
        printf("owner %u: %u looks, %s\n", i, owner->looks,
               owner->refusal ? error_name(owner->refusal) : "no refusal");
    }
    printf("%s\n", passed ? "ok" : "FAILED");
    cluster_free(&run->cluster);
    free(run);
    return passed ? 0 : 1;
}

/* SPDX-License-Identifier: MIT */
/* Goal: a key that was taken back counts nowhere within a second, also on connections that were
 * open before and through a server that passes messages on. Other keys go on.
 * Method: an administrator gives out keys; their owners work on hosts of their own, one of them cut
 * off from the root's server. He takes one key after the other back while they work. In the end he
 * gives out keys until he is refused, and can still take back one that the map does not list, as a
 * server's. By then the map has forgotten the keys that he took back. They get nothing, not even a
 * map. He goes on giving out and taking back, and an administrator's key is never forgotten.
 * He takes back one more of these, and all servers start again. Its owner keeps asking them.
 *
 * Second goal: an invitation gives keys to one stranger only, for ten minutes. Method: two
 * strangers know it, and send the same requests.
 *
 * Third goal: a server's key that was taken back plays no server. Method: a thief listens with one,
 * and a client calls him before and after. */
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/log.h"
#include "cluster.h"
#include "env/key.h"
#include "format/wire_map.h"
#include "format/wire_net.h"
#include "map/admin.h"
#include "map/rights.h"
#include "map/server_internal.h"
#include "node/node_internal.h"

enum {
    OWNERS = 3,
    RELAYED = 2,
    NODES = 3,
    UNLISTED = 4711,
    STOLEN = 4712,
    TURNS = 20,
    RESTARTS = 3
};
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
    struct rpc *thief;
    char last_admin[KEY_TEXT_MAX];
    uint32_t asking;            /* fibers that do so with this key */
    uint32_t granted, rejected; /* of their requests */
    uint32_t primary;           /* of the root */
    uint32_t failed;
    bool wants_new_leader;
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

/* Give out a key and take it back. Returns its number. */
static uint64_t add_and_revoke(struct run *run, struct map_client *map, enum key_role role)
{
    const struct map_key key = {.role = role, .name = "brief"};
    char text[KEY_TEXT_MAX];
    struct key_owner said = {0};
    run->failed += map_client_add_key(map, &key, env_now_ns() + PATIENCE_NS, text) < 0 ||
                   key_read(text, &said) < 0 ||
                   map_client_revoke_key(map, said.number, env_now_ns() + PATIENCE_NS) < 0;
    return said.number;
}

/* The map is full of keys that count. */
static void go_on(struct run *run, struct map_client *map, uint64_t revoked_admin)
{
    const struct map_key admin = {.role = KEY_ADMIN, .name = "admin"};
    char text[KEY_TEXT_MAX];
    fiber_sleep(REVOKED_NS);
    const struct map_view *view = map_client_view(map);
    const uint32_t count = view->header->key_count;
    const uint64_t newest = map_view_newest_mount_key(view);
    for (uint32_t i = 0; i < OWNERS; i++)
        run->failed += (map_view_key(view, run->owners[i].number) != NULL) != (i == 0);
    run->failed += map_client_revoke_key(map, newest, env_now_ns() + PATIENCE_NS) < 0;
    for (uint32_t i = 0; i < TURNS; i++)
        (void)add_and_revoke(run, map, KEY_MOUNT);
    /* The newest key for mounting stays: it tells that older ones are forgotten. */
    run->failed += map_client_add_key(map, &admin, env_now_ns() + PATIENCE_NS, text) != -ENOSPC;
    run->failed +=
        map_client_revoke_key(map, run->owners[0].number, env_now_ns() + PATIENCE_NS) < 0;
    run->failed += map_client_add_key(map, &admin, env_now_ns() + PATIENCE_NS, run->last_admin) < 0;
    fiber_sleep(REVOKED_NS);
    view = map_client_view(map);
    run->failed += view->header->key_count != count || !map_view_key(view, revoked_admin) ||
                   map_view_key(view, run->owners[0].number);
}

static void forgotten_fiber(void *arg)
{
    struct run *run = arg;
    const char *texts[1] = {run->owners[1].text};
    struct map_client *map;
    run->failed += net_use_keys(texts, 1) < 0;
    (void)cluster_client(&run->cluster, &map);
    const int result = map_client_wait_newer(map, 0, env_now_ns() + PATIENCE_NS);
    printf("a forgotten key asks for a map: %s\n", result < 0 ? error_name(result) : "it gets one");
    run->failed += result == 0;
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
    const uint64_t revoked_admin = add_and_revoke(run, map, KEY_ADMIN);
    for (uint32_t i = 0; result == 0; i++) {
        (void)snprintf(key.name, sizeof key.name, "more%u", i);
        result = map_client_add_key(map, &key, env_now_ns() + PATIENCE_NS, text);
    }
    run->failed += result != -ENOSPC;
    run->failed += map_client_revoke_key(map, UNLISTED, env_now_ns() + PATIENCE_NS) < 0;
    run->failed += run->owners[0].refusal != 0;
    go_on(run, map, revoked_admin);
    run->done = true;
}

/* An invitation would give him the authority. */
static void ask_fiber(void *arg)
{
    struct run *run = arg;
    struct rpc *rpc = rpc_new(&(struct rpc_identity){0});
    const struct wire_node_invite_req body = {0};
    struct net_addr addr;
    map_node_addr(&run->cluster.map_nodes[run->asking++], &addr);
    for (;;) {
        struct rpc_call call = {
            .type = RPC_NODE_INVITE, .body = &body, .deadline_ns = env_now_ns() + PATIENCE_NS};
        const int result = rpc_call(rpc, &addr, &call);
        rpc_call_fini(&call);
        run->granted += result == 0;
        run->rejected += result == -EKEYREJECTED;
        fiber_sleep(NS_PER_MS);
    }
}

static void revoked_admin_fiber(void *arg)
{
    struct run *run = arg;
    const char *texts[1] = {run->last_admin};
    struct key_owner said = {0};
    struct map_client *map;
    (void)cluster_client(&run->cluster, &map);
    run->failed += key_read(run->last_admin, &said) < 0 ||
                   map_client_revoke_key(map, said.number, env_now_ns() + PATIENCE_NS) < 0;
    run->failed += net_use_keys(texts, 1) < 0;
    for (uint32_t i = 0; i < NODES; i++)
        fiber_spawn("ask", ask_fiber, run);
    run->done = true;
}

/* The map's leader is ready before its own node has the newest map. */
static void restart_all(struct run *run)
{
    struct sim_node *host = sim_node_new(run->cluster.sim, "10.0.0.111");
    run->done = false;
    run->failed += !cluster_run_fiber(&run->cluster, host, revoked_admin_fiber, run, &run->done);
    for (uint32_t round = 0; round < RESTARTS; round++) {
        for (uint32_t i = 0; i < NODES; i++)
            cluster_crash(&run->cluster, i);
        for (uint32_t i = 0; i < NODES; i++)
            cluster_restart(&run->cluster, i);
        run->rejected = 0;
        sim_run_for(run->cluster.sim, PATIENCE_NS / 2);
        run->failed += run->rejected == 0;
    }
    printf("a revoked key asks for invitations: it gets %u\n", run->granted);
    run->failed += run->granted;
}

/* ---- invitations ----------------------------------------------------------------------------- */

struct guest {
    struct run *run;
    struct rpc *rpc;
    const struct wire_node_invite_rep *invitation;
    uint16_t port;
    int result; /* 1: he is asking */
};

static struct guest guest_new(struct run *run, const struct wire_node_invite_rep *invitation)
{
    struct rpc_identity identity = {.secret = env_entropy_u64() | 1};
    char stranger[KEY_TEXT_MAX];
    key_stranger(&run->cluster.header.cluster, invitation->print, stranger);
    run->failed += net_key_get(stranger, &identity.dial.key) < 0;
    return (struct guest){run, rpc_new(&identity), invitation, 7000, 1};
}

static may_yield int guest_ask(struct guest *guest)
{
    struct wire_node_add_req body = {
        .secret = guest->invitation->secret,
        .node = {.invitation = guest->invitation->number, .port = guest->port, .size_bytes = GIB}};
    int result = -ERR_BUSY;
    for (uint32_t i = 0; result < 0 && result != -EACCES && result != -EALREADY; i++) {
        struct rpc_call call = {
            .type = RPC_NODE_ADD, .body = &body, .deadline_ns = env_now_ns() + NS_PER_S};
        struct net_addr addr;
        fiber_sleep(i < NODES ? 0 : 100 * NS_PER_MS);
        map_node_addr(&guest->run->cluster.map_nodes[i % NODES], &addr);
        result = rpc_call(guest->rpc, &addr, &call);
        rpc_call_fini(&call);
    }
    return result;
}

static void guest_fiber(void *arg)
{
    struct guest *guest = arg;
    guest->result = guest_ask(guest);
}

static void expect(struct run *run, const char *what, int result, int wanted)
{
    if (result != wanted)
        printf("%s: %d, not %d\n", what, result, wanted);
    run->failed += result != wanted;
}

/* main starts the map's leader anew. */
static may_yield void change_leader(struct run *run)
{
    run->wants_new_leader = true;
    while (run->wants_new_leader)
        fiber_sleep(NS_PER_MS);
}

static may_yield void ask_at_once(struct run *run, struct guest *one, struct guest *other)
{
    fiber_spawn("guest", guest_fiber, one);
    guest_fiber(other);
    while (one->result == 1)
        fiber_sleep(NS_PER_MS);
    expect(run, "two at once", one->result + other->result, -EALREADY);
}

static void invitations_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_node_invite_rep tokens[4] = {0};
    struct map_client *map;
    (void)cluster_client(&run->cluster, &map);
    const uint64_t invited_ns = env_now_ns();
    for (uint32_t i = 0; i < ARRAY_COUNT(tokens); i++)
        run->failed += map_client_invite(map, env_now_ns() + PATIENCE_NS, &tokens[i]) < 0;
    struct guest honest = guest_new(run, &tokens[0]), thief = guest_new(run, &tokens[0]);
    expect(run, "the first", guest_ask(&honest), 0);
    expect(run, "the second", guest_ask(&thief), -EALREADY);
    change_leader(run);
    expect(run, "the second, at another leader", guest_ask(&thief), -EALREADY);
    expect(run, "the first again", guest_ask(&honest), 0);
    /* The node comes again with a new invitation, which takes the place of the old in the map. */
    honest.invitation = thief.invitation = &tokens[1];
    ask_at_once(run, &honest, &thief);
    thief.invitation = &tokens[0];
    thief.port = 7100;
    expect(run, "one that has left the map", guest_ask(&thief), -EALREADY);
    fiber_sleep(invited_ns + 595 * NS_PER_S - env_now_ns());
    thief.invitation = &tokens[2];
    thief.port = 7200;
    expect(run, "in the tenth minute", guest_ask(&thief), 0);
    fiber_sleep(75 * NS_PER_S);
    thief.invitation = &tokens[3];
    thief.port = 7300;
    expect(run, "in the twelfth minute", guest_ask(&thief), -EACCES);
    run->done = true;
}

static void restart_leader(struct cluster *cluster)
{
    for (uint32_t i = 0; i < NODES; i++) {
        if (!server_leads(cluster->members[i].node->map_server))
            continue;
        cluster_crash(cluster, i);
        sim_run_for(cluster->sim, PATIENCE_NS);
        cluster_restart(cluster, i);
        return;
    }
    WRONG("the map has no leader");
}

static bool invitations_hold(void)
{
    static struct run run;
    cluster_start(&run.cluster, 1, NODES, 2);
    reactor_spawn(sim_node_reactor(sim_node_new(run.cluster.sim, "10.0.0.100")), "guests",
                  invitations_fiber, &run);
    while (!run.done && sim_now_ns(run.cluster.sim) < 1000 * NS_PER_S) {
        sim_run_for(run.cluster.sim, 100 * NS_PER_MS);
        if (run.wants_new_leader)
            restart_leader(&run.cluster);
        run.wants_new_leader = false;
    }
    cluster_free(&run.cluster);
    return run.done && run.failed == 0;
}

/* ---- a revoked server ------------------------------------------------------------------------ */

#define THIEF "10.0.0.120"

static void thief_fiber(void *arg)
{
    struct run *run = arg;
    char text[KEY_TEXT_MAX];
    struct net_addr addr;
    run->thief = rpc_new(&(struct rpc_identity){.node = 1, .incarnation = 1});
    run->failed += key_new_numbered(SIM_AUTHORITY, KEY_NODE, STOLEN, text) < 0 ||
                   net_use_keys(&(const char *){text}, 1) < 0 ||
                   net_addr_parse(THIEF ":7000", &addr) < 0 || rpc_listen(run->thief, &addr) < 0;
}

static int ping_thief(struct rpc *rpc)
{
    struct net_addr addr;
    const struct wire_ping_req body = {0};
    struct rpc_call call = {
        .type = RPC_PING, .body = &body, .deadline_ns = env_now_ns() + NS_PER_S};
    int result = net_addr_parse(THIEF ":7000", &addr);
    if (result == 0)
        result = rpc_call(rpc, &addr, &call);
    rpc_call_fini(&call);
    return result;
}

static void victim_fiber(void *arg)
{
    struct run *run = arg;
    struct rpc *rpc = rpc_new(&(struct rpc_identity){.secret = 5});
    struct net_addr seed;
    map_node_addr(&run->cluster.map_nodes[0], &seed);
    struct map_client *map = map_client_start(rpc, &seed, 1, NULL, NULL);
    run->failed += map_client_wait_newer(map, 0, env_now_ns() + PATIENCE_NS) < 0;
    run->failed += ping_thief(rpc) != -ERR_UNKNOWN_RPC; /* his answer */
    run->failed += map_client_revoke_key(map, STOLEN, env_now_ns() + PATIENCE_NS) < 0;
    fiber_sleep(REVOKED_NS);
    run->failed += rpc_has_session(run->thief, rpc_identity(rpc)->session);
    const int result = ping_thief(rpc);
    printf("a revoked server is called: %s\n", error_name(result));
    run->failed += result != -ERR_CONN_REFUSED;
    run->done = true;
}

static bool thief_is_left(struct run *run, struct sim_node *victim)
{
    reactor_spawn(sim_node_reactor(sim_node_new(run->cluster.sim, THIEF)), "thief", thief_fiber,
                  run);
    run->done = false;
    return cluster_run_fiber(&run->cluster, victim, victim_fiber, run, &run->done);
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
    done = done && thief_is_left(run, admin);
    run->done = false;
    done = done && cluster_run_fiber(&run->cluster, admin, fill_fiber, run, &run->done);
    run->done = false;
    struct sim_node *late = sim_node_new(run->cluster.sim, "10.0.0.110");
    done = done && cluster_run_fiber(&run->cluster, late, forgotten_fiber, run, &run->done);
    restart_all(run);
    bool passed = done && run->failed == 0;
    for (uint32_t i = 0; i < OWNERS; i++) {
        const struct owner *owner = &run->owners[i];
        passed = passed && owner->looks > 100;
        if (i > 0) /* a server that passes messages on only closes the connection */
            passed = passed && (owner->refusal < 0 || i == RELAYED) &&
                     owner->answered_ns < run->revoked_ns[i] + REVOKED_NS;
        printf("owner %u: %u looks, %s\n", i, owner->looks,
               owner->refusal ? error_name(owner->refusal) : "no refusal");
    }
    cluster_free(&run->cluster);
    free(run);
    passed = invitations_hold() && passed;
    printf("%s\n", passed ? "ok" : "FAILED");
    return passed ? 0 : 1;
}

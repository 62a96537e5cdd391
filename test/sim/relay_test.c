/* SPDX-License-Identifier: MIT */
/* Goal: who speaks through relays has the role of his own key, no more and no less (net/relay.c).
 * Method: for each role, a client of our own goes through no relay, one, two and three. It claims
 * each role in each RELAY. Then it asks for what only administrators get, and for what only nodes
 * get, as a client and as a node. He also names a session, or a lane of one, with its secret and
 * without (net/rpc_hello.c). Virtual time; arguments: seeds. */
#include <stdio.h>
#include <stdlib.h>

#include "cluster.h"
#include "env/key.h"
#include "format/wire_net.h"
#include "map/admin.h"
#include "net/rpc_internal.h"

enum { NODES = 4, HOPS_MAX = NODES - 1, QUESTION = 7, SECRET = 4711 };
#define PATIENCE_NS (10 * NS_PER_S)

struct attempt {
    enum key_role role;    /* of his key */
    enum key_role claimed; /* in each RELAY */
    uint32_t hops;
    bool as_node; /* in HELLO */
    enum rpc_type type;
    uint64_t session, lane_of, secret; /* in HELLO */
};

struct run {
    struct cluster cluster;
    char keys[KEY_NODE + 1][KEY_TEXT_MAX];
    struct rpc *rpc; /* only encodes */
    struct conn *conn;
    struct waitq wait;
    bool answered;
    int status;
    uint32_t served, refused, wrong;
    const char *failed;
    int error;
    bool done;
};

static void message(struct conn *conn, void *context, struct msg *msg)
{
    struct run *run = context;
    if (!run->answered && (msg->header->request_id == QUESTION || msg->header->status < 0)) {
        run->answered = true;
        run->status = msg->header->status;
        waitq_wake_all(&run->wait);
    }
    msg_free(msg);
}

static void closed(struct conn *conn, void *context, int error)
{
    struct run *run = context;
    run->conn = NULL;
    waitq_wake_all(&run->wait);
}

static void say(struct run *run, struct wire_header header, const void *body, uint32_t bytes)
{
    const uint32_t head_bytes = rpc_encode(run->rpc, &header, body, bytes, NULL, 0);
    conn_send(run->conn, run->rpc->scratch, head_bytes, (struct buf_slice){0});
}

/* Does the question get past the door? It is empty, so the service may say anything but EPERM. */
static may_yield bool is_served(struct run *run, const struct attempt *attempt)
{
    static const struct conn_ops ops = {.message = message, .closed = closed};
    const uint64_t deadline_ns = env_now_ns() + PATIENCE_NS;
    const struct wire_hello_req hello = {.node = attempt->as_node ? NODES + 1 : 0,
                                         .level = FORMAT_LEVEL_NEWEST,
                                         .incarnation = 1,
                                         .session = attempt->session,
                                         .lane_of = attempt->lane_of,
                                         .secret = attempt->secret};
    const struct wire_body empty = {0};
    struct net_dial dial = {0};
    struct net_addr addr;
    map_node_addr(&run->cluster.map_nodes[0], &addr);
    CHECK(net_key_get(run->keys[attempt->role], &dial.key));
    CHECK(net_connect_by(dial, &addr, deadline_ns, &ops, run, &run->conn));
    if (run->failed)
        return false;
    run->answered = false;
    for (uint32_t hop = 1; hop <= attempt->hops; hop++) {
        const struct wire_relay_req req = {.node = 1 + hop, .role = attempt->claimed};
        say(run, (struct wire_header){.type = RPC_RELAY}, &req, sizeof req);
    }
    say(run, (struct wire_header){.type = RPC_HELLO}, &hello, sizeof hello);
    say(run, (struct wire_header){.type = (uint16_t)attempt->type, .request_id = QUESTION}, &empty,
        sizeof empty);
    while (run->conn && !run->answered && !run->failed)
        CHECK(waitq_wait(&run->wait, deadline_ns));
    if (run->conn)
        conn_close(run->conn);
    return run->answered && run->status != -EPERM;
}

static may_yield void judge(struct run *run, const struct attempt *attempt, bool may)
{
    const bool served = is_served(run, attempt);
    if (served != may)
        printf("role %d, claimed %d, %u relays, as a %s: %s is %s (%d)\n", attempt->role,
               attempt->claimed, attempt->hops, attempt->as_node ? "node" : "client",
               rpc_row(attempt->type)->name, served ? "served" : "refused", run->status);
    run->served += served;
    run->refused += !served;
    run->wrong += served != may;
}

static may_yield void make_keys(struct run *run)
{
    const struct map_key mount = {.role = KEY_MOUNT, .name = "mount"};
    const struct map_key admin = {.role = KEY_ADMIN, .name = "admin"};
    const uint64_t deadline_ns = env_now_ns() + PATIENCE_NS;
    char authority[KEY_TEXT_MAX];
    struct map_client *map;
    (void)cluster_client(&run->cluster, &map);
    CHECK(map_client_wait_newer(map, 0, deadline_ns));
    CHECK(map_client_add_key(map, &mount, deadline_ns, run->keys[KEY_MOUNT]));
    CHECK(map_client_add_key(map, &admin, deadline_ns, run->keys[KEY_ADMIN]));
    cluster_authority(&run->cluster, authority);
    CHECK(key_new(authority, KEY_NODE, run->keys[KEY_NODE]));
    while (!run->failed && !cluster_is_whole(&run->cluster, map))
        fiber_sleep(50 * NS_PER_MS);
}

/* A node's key may speak for others, so it claims nothing. */
static may_yield void try_all(struct run *run, enum key_role role, uint32_t hops)
{
    const enum key_role most = role == KEY_NODE ? KEY_STRANGER : KEY_NODE;
    for (enum key_role claimed = KEY_STRANGER; claimed <= most; claimed++) {
        for (uint32_t as_node = 0; as_node <= 1 && !run->failed; as_node++) {
            const bool greeted = as_node ? role == KEY_NODE && hops == 0 : hops <= 1;
            struct attempt attempt = {.role = role,
                                      .claimed = claimed,
                                      .hops = hops,
                                      .as_node = as_node,
                                      .type = RPC_TOP};
            judge(run, &attempt, greeted && role >= KEY_ADMIN);
            attempt.type = RPC_FILES;
            judge(run, &attempt, greeted && role == KEY_NODE);
        }
    }
}

/* His own session, that of another one, and both at once. */
static may_yield void try_sessions(struct run *run, enum key_role role, uint32_t hops)
{
    const uint64_t numbers[] = {0, rpc_session_of(SECRET), rpc_session_of(SECRET + 1)};
    for (uint32_t i = 0; i < ARRAY_COUNT(numbers); i++) {
        for (uint32_t j = 0; j < ARRAY_COUNT(numbers); j++) {
            const struct attempt attempt = {.role = role,
                                            .hops = hops,
                                            .type = RPC_PING,
                                            .session = numbers[i],
                                            .lane_of = numbers[j],
                                            .secret = SECRET};
            judge(run, &attempt, role == KEY_NODE || i + j <= 1);
        }
    }
}

static void run_fiber(void *arg)
{
    struct run *run = arg;
    waitq_init(&run->wait);
    run->rpc = rpc_new(&(struct rpc_identity){0});
    make_keys(run);
    for (enum key_role role = KEY_MOUNT; role <= KEY_NODE; role++) {
        for (uint32_t hops = 0; hops <= HOPS_MAX; hops++)
            try_all(run, role, hops);
        try_sessions(run, role, 0);
        try_sessions(run, role, 1);
    }
    EXPECT(run->wrong == 0);
    run->done = true;
}

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    cluster_start(&run->cluster, seed, NODES, 2);
    RUN_ON(sim_node_new(run->cluster.sim, "10.0.0.100"), run_fiber);
    printf("%u served, %u refused\n", run->served, run->refused);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 1, run_seed);
}

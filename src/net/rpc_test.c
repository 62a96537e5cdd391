/* SPDX-License-Identifier: MIT */
/* Goal: what a caller gave up on one connection is not begun after what it sends on the next one
 * (I6); whoever waits for a process that is known to be dead is told (rpc_cut); a server can ask
 * a client over the client's connection, until that ends; answers count that came while the
 * caller was stopped; overdue calls do not each wait for a silent peer; requests that time out do
 * not pile up before a slow peer.
 * Method: two rpc objects that pass for one caller, as the ends of its older and its newer
 * connection would, and a server that counts. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/log.h"
#include "env/key.h"
#include "env/sim.h"
#include "format/wire_meta.h"
#include "format/wire_net.h"
#include "format/wire_top.h"
#include "format/wire_trace.h"
#include "net/rpc_internal.h"

enum { PINGS_MAX = 8 };
#define PATIENCE_NS (60 * NS_PER_S)

struct world {
    struct sim *sim;
    struct sim_node *server;
    struct sim_node *client;
    struct rpc *server_rpc;
    struct net_addr addr;
    uint32_t served;
    bool deaf; /* the server takes requests and never answers */
    int listening;
    int results[PINGS_MAX];
    uint32_t result_count;
    bool done;
};

static void serve_ping(void *context, struct rpc_request *request)
{
    struct world *world = context;
    const struct wire_ping_rep reply = {0};
    world->served++;
    if (!world->deaf)
        rpc_reply(request, 0, &reply, (struct slice){0}, (struct buf_slice){0});
}

static void serve_slowly(void *context, struct rpc_request *request)
{
    struct world *world = context;
    fiber_sleep(10 * NS_PER_MS);
    assert_true(request->rpc->held_bytes <= request->rpc->limits.memory_bytes / 2);
    world->served++;
    rpc_reply_status(request, 0);
}

static void serve_at_once(void *context, struct rpc_request *request)
{
    rpc_reply_status(request, 0);
}

static void server_fiber(void *arg)
{
    struct world *world = arg;
    const struct rpc_identity identity = {.node = 1, .incarnation = 77};
    struct rpc *rpc = world->server_rpc = rpc_new(&identity);
    rpc_set_limits(rpc, &(struct rpc_limits){.memory_bytes = 1}); /* the least there is */
    rpc_register_inline(rpc, RPC_PING, serve_ping, world);
    rpc_register(rpc, RPC_OBJ_WRITE, serve_slowly, world);
    rpc_register(rpc, RPC_GETATTR, serve_at_once, world);
    rpc_register(rpc, RPC_LOOKUP, serve_at_once, world);
    world->listening = rpc_listen(rpc, &world->addr);
}

/* The caller, having made so many connections so far. */
static struct rpc *caller(uint64_t session, uint64_t connections)
{
    const struct rpc_identity identity = {.incarnation = 1, .session = session};
    struct rpc *rpc = rpc_new(&identity);
    rpc->connections = connections;
    return rpc;
}

static void ping(struct world *world, struct rpc *rpc)
{
    const struct wire_ping_req body = {0};
    struct rpc_call call = {
        .type = RPC_PING, .body = &body, .deadline_ns = env_now_ns() + PATIENCE_NS};
    world->results[world->result_count++] = rpc_call(rpc, &world->addr, &call);
    rpc_call_fini(&call);
}

static bool is_done(void *context)
{
    return ((struct world *)context)->done;
}

static void world_run(struct world *world, fiber_fn body)
{
    *world = (struct world){.sim = sim_new(1)};
    struct sim_node *server = world->server = sim_node_new(world->sim, "10.0.0.1");
    world->client = sim_node_new(world->sim, "10.0.0.2");
    assert_int_equal(net_addr_parse("10.0.0.1:7000", &world->addr), 0);
    reactor_spawn(sim_node_reactor(server), "server", server_fiber, world);
    sim_run_for(world->sim, NS_PER_S);
    assert_int_equal(world->listening, 0);
    reactor_spawn(sim_node_reactor(world->client), "client", body, world);
    assert_true(
        sim_run_until(world->sim, is_done, world, sim_now_ns(world->sim) + 3600 * NS_PER_S));
    sim_free(world->sim);
}

static void old_and_new(void *arg)
{
    struct world *world = arg;
    struct rpc *before = caller(5, 0), *now = caller(5, 9), *other = caller(6, 0);
    ping(world, before); /* its connection is the first */
    ping(world, other);
    ping(world, now);    /* the tenth: what comes on the first is void now */
    ping(world, before); /* closed meanwhile, or while this was on the way */
    fiber_sleep(NS_PER_S);
    ping(world, before); /* the second: older, too, and refused at HELLO */
    ping(world, now);
    ping(world, other);
    world->done = true;
}

/* The last process has made more connections than the next one. */
static void dead_and_next(void *arg)
{
    struct world *world = arg;
    struct rpc *dead = caller(5, 9);
    ping(world, dead);
    ping(world, rpc_new(&(struct rpc_identity){.incarnation = 1, .session = 5, .life = 1}));
    ping(world, dead);
    assert_true(world->served == 2 && world->results[1] == 0 && world->results[2] < 0);
    world->done = true;
}

static void test_old_connection(void **state)
{
    static const int expected[] = {0, 0, 0, -ERR_CONN_LOST, -ERR_CONN_LOST, 0, 0};
    struct world world;
    world_run(&world, dead_and_next);
    world_run(&world, old_and_new);
    assert_int_equal(world.result_count, ARRAY_COUNT(expected));
    assert_memory_equal(world.results, expected, sizeof expected);
    assert_int_equal(world.served, 5);
}

static void no_caller(void *arg)
{
    struct world *world = arg;
    struct rpc *one = caller(0, 0), *two = caller(0, 5); /* no session: anybody */
    ping(world, one);
    ping(world, two);
    ping(world, one);
    world->done = true;
}

static void test_no_session(void **state)
{
    struct world world;
    world_run(&world, no_caller);
    for (uint32_t i = 0; i < 3; i++)
        assert_int_equal(world.results[i], 0);
}

struct cutter {
    struct world *world;
    struct rpc *rpc;
};

static void cut_fiber(void *arg)
{
    struct cutter *cutter = arg;
    fiber_sleep(100 * NS_PER_MS);
    rpc_cut(cutter->rpc, &cutter->world->addr);
}

static void cut_one(void *arg)
{
    struct world *world = arg;
    struct cutter cutter = {world, caller(5, 0)};
    rpc_cut(cutter.rpc, &world->addr); /* never spoken to: nothing to do */
    world->deaf = true;
    fiber_spawn("cut", cut_fiber, &cutter);
    ping(world, cutter.rpc);
    world->deaf = false;
    ping(world, cutter.rpc); /* the next call connects anew */
    world->done = true;
}

static void test_cut(void **state)
{
    struct world world;
    world_run(&world, cut_one);
    assert_int_equal(world.results[0], -ERR_CONN_LOST);
    assert_int_equal(world.results[1], 0);
    assert_int_equal(world.served, 2);
}

/* ---- the wait before a connection asks for a fabric ------------------------------------------ */

/* The simulator has no fabric. So these stand in for env (meson.build), and the server says no. */
static uint32_t ask_after, fabric_wishes;
uint32_t __wrap_fabric_ask_after(void);
void __wrap_fabric_wish(const struct net_addr *server, struct wire_fabric_req *ret_wish);

uint32_t __wrap_fabric_ask_after(void)
{
    return ask_after;
}

void __wrap_fabric_wish(const struct net_addr *server, struct wire_fabric_req *ret_wish)
{
    *ret_wish = (struct wire_fabric_req){.step = FABRIC_ASK};
    fabric_wishes++;
}

/* Over a new connection. The first call makes it, and does not count. */
static uint32_t calls_until_asked(struct world *world, struct rpc *rpc)
{
    uint32_t calls = 0;
    rpc_cut(rpc, &world->addr);
    for (fabric_wishes = 0; fabric_wishes == 0; calls++) {
        world->result_count = 0;
        ping(world, rpc);
    }
    return calls - 1;
}

static void fabric_waits(void *arg)
{
    struct world *world = arg;
    struct rpc *rpc = caller(5, 0);
    assert_int_equal(calls_until_asked(world, rpc), 1);
    for (uint32_t i = 1; i <= 3; i++)
        assert_int_equal(calls_until_asked(world, rpc), 1 + (16 << i));
    fiber_sleep(2 * RPC_FABRIC_HALVING_NS);
    assert_int_equal(calls_until_asked(world, rpc), 1 + (16 << 2));
    fiber_sleep(4 * RPC_FABRIC_HALVING_NS);
    assert_int_equal(calls_until_asked(world, rpc), 1);
    assert_int_equal(calls_until_asked(world, rpc), 1 + (16 << 1));
    world->done = true;
}

static void test_fabric_wait(void **state)
{
    struct world world;
    ask_after = 1;
    world_run(&world, fabric_waits);
    ask_after = 0;
}

/* ---- a caller that is stopped --------------------------------------------------------------- */

static void ping_fiber(void *arg)
{
    struct cutter *pinger = arg;
    ping(pinger->world, pinger->rpc);
}

/* On the server: the requests are here, and the client has not been answered. */
static void stop_client(void *arg)
{
    struct world *world = arg;
    sim_pause(world->client, true);
    fiber_sleep(2 * PATIENCE_NS);
    sim_pause(world->client, false);
}

static void sleep_over_it(void *arg)
{
    struct world *world = arg;
    struct cutter pinger = {world, caller(5, 0)};
    ping(world, pinger.rpc);
    for (uint32_t i = 1; i < PINGS_MAX; i++)
        fiber_spawn("ping", ping_fiber, &pinger);
    reactor_spawn(sim_node_reactor(world->server), "stop", stop_client, world);
    while (world->result_count < PINGS_MAX)
        fiber_sleep(NS_PER_MS);
    world->done = true;
}

static void test_stopped(void **state)
{
    struct world world;
    world_run(&world, sleep_over_it);
    for (uint32_t i = 0; i < PINGS_MAX; i++)
        assert_int_equal(world.results[i], 0);
    assert_int_equal(world.served, PINGS_MAX);
}

/* Calls whose time was over before they began, one after the other. Returns how long they took. */
static uint64_t ping_overdue(struct world *world, struct rpc *rpc, int wanted)
{
    const struct wire_ping_req body = {0};
    const uint64_t begin_ns = env_now_ns();
    for (uint32_t i = 0; i < 100; i++) {
        struct rpc_call call = {.type = RPC_PING, .body = &body, .deadline_ns = 1};
        assert_int_equal(rpc_call(rpc, &world->addr, &call), wanted);
        rpc_call_fini(&call);
    }
    return env_now_ns() - begin_ns;
}

static void come_overdue(void *arg)
{
    struct world *world = arg;
    struct rpc *rpc = caller(5, 0);
    ping(world, rpc);
    world->deaf = true;
    assert_true(ping_overdue(world, rpc, -ERR_TIMED_OUT) < 100 * NS_PER_MS);
    fiber_sleep(NS_PER_S); /* until the server has had them all */
    world->deaf = false;
    ping(world, rpc);
    (void)ping_overdue(world, rpc, 0); /* so does a process that was stopped between two calls */
    world->done = true;
}

static void test_overdue(void **state)
{
    struct world world;
    world_run(&world, come_overdue);
}

/* ---- a server asks a client ----------------------------------------------------------------- */

struct question {
    struct world *world;
    uint64_t session;
    uint64_t deadline_ns; /* from now on; 0: none */
    int result;
    uint64_t took_ns;
    bool done;
};

/* On the server. */
static void ask_fiber(void *arg)
{
    struct question *question = arg;
    const struct wire_ping_req body = {0};
    uint64_t begin_ns = env_now_ns();
    struct rpc_call call = {.type = RPC_PING,
                            .body = &body,
                            .deadline_ns =
                                question->deadline_ns ? begin_ns + question->deadline_ns : 0};
    question->result = rpc_call_session(question->world->server_rpc, question->session, &call);
    question->took_ns = env_now_ns() - begin_ns;
    question->done = true;
    rpc_call_fini(&call);
}

static void ask(struct question *question)
{
    reactor_spawn(sim_node_reactor(question->world->server), "ask", ask_fiber, question);
}

static int answer_of(struct question question)
{
    ask(&question);
    while (!question.done)
        fiber_sleep(NS_PER_MS);
    return question.result;
}

static void asked_back(void *arg)
{
    struct world *world = arg;
    struct rpc *one = caller(5, 0), *other = caller(6, 0), *newer = caller(5, 7);
    struct question to5 = {.world = world, .session = 5, .deadline_ns = 20 * NS_PER_S};
    int *results = world->results + PINGS_MAX / 2;
    ping(world, one);
    ping(world, other);
    results[0] = answer_of(to5); /* nobody serves it there */
    rpc_register_inline(newer, RPC_PING, serve_ping, world);
    ping(world, newer);
    results[1] = answer_of(to5); /* over the newer connection */
    to5.session = 7;
    results[2] = answer_of(to5); /* who is that? */
    world->done = true;
}

static void test_asked_back(void **state)
{
    static const int expected[] = {-ERR_UNKNOWN_RPC, 0, -ERR_CONN_LOST};
    struct world world;
    world_run(&world, asked_back);
    assert_memory_equal(world.results + PINGS_MAX / 2, expected, sizeof expected);
    assert_int_equal(world.served, 4); /* three by the server, one by the client */
}

static void count_lost(void *context, const struct net_addr *addr, uint32_t node, int error)
{
    uint32_t *count = context;
    assert_int_equal(node, 1);
    assert_int_equal(error, -ERR_CONN_LOST);
    ++*count;
}

/* A question without a deadline of its own ends with the client's connection, and all who asked to
 * hear of lost peers do. */
static void lost_while_asked(void *arg)
{
    struct world *world = arg;
    struct rpc *rpc = caller(5, 0);
    uint32_t first = 0, second = 0;
    struct question question = {.world = world, .session = 5};
    rpc_on_peer_lost(rpc, count_lost, &first);
    rpc_on_peer_lost(rpc, count_lost, &second);
    rpc_register_inline(rpc, RPC_PING, serve_ping, world);
    ping(world, rpc);
    world->deaf = true;
    ask(&question);
    fiber_sleep(NS_PER_S);
    assert_false(question.done);
    sim_reset_conns(world->client, world->server);
    fiber_sleep(NS_PER_S);
    assert_true(question.done);
    world->results[0] = question.result;
    assert_int_equal(first, 1);
    assert_int_equal(second, 1);
    world->done = true;
}

static void test_lost_while_asked(void **state)
{
    struct world world;
    world_run(&world, lost_while_asked);
    assert_int_equal(world.results[0], -ERR_CONN_LOST);
}

/* ---- more than fits in memory --------------------------------------------------------------- */

enum { WRITERS = 6 };

struct large_write {
    struct world *world;
    struct rpc *rpc;
};

static void write_fiber(void *arg)
{
    struct large_write *writer = arg;
    struct world *world = writer->world;
    uint8_t body[WIRE_FIXED_MAX] = {0};
    struct buf *buf = buf_new(WIRE_PAYLOAD_MAX);
    struct rpc_call call = {.type = RPC_OBJ_WRITE,
                            .body = body,
                            .payload = {buf, 0, buf->bytes},
                            .deadline_ns = env_now_ns() + 60 * NS_PER_S};
    memset(buf->data, 0, buf->bytes);
    world->results[0] |= rpc_call(writer->rpc, &world->addr, &call);
    world->result_count++;
    rpc_call_fini(&call);
    buf_put(buf);
}

/* Each is as large as a message may be: one at a time fits. */
static void write_together(void *arg)
{
    struct world *world = arg;
    struct large_write writers[WRITERS];
    for (uint32_t i = 0; i < WRITERS; i++) {
        writers[i] = (struct large_write){.world = world, .rpc = caller(10 + i, 0)};
        fiber_spawn("write", write_fiber, &writers[i]);
    }
    while (world->result_count < WRITERS)
        fiber_sleep(NS_PER_MS);
    world->done = true;
}

static void test_little_memory(void **state)
{
    struct world world;
    world_run(&world, write_together);
    assert_int_equal(world.results[0], 0);
    assert_int_equal(world.served, WRITERS);
}

/* ---- a slow peer ----------------------------------------------------------------------------- */

enum { REPEATERS = 4, REPEATS = 50, REPEAT_BYTES = 512 << 10 };
#define REPEAT_NS (200 * NS_PER_MS)

struct jammed {
    struct world *world;
    struct rpc *rpc;
    struct buf *buf;
    uint32_t sent; /* requests; each has its number as its epoch */
    uint32_t last; /* that the server has got */
    uint32_t timeouts;
    uint32_t ended; /* fibers */
};

static void serve_in_order(void *context, struct rpc_request *request)
{
    struct jammed *jammed = context;
    assert_true(request->header->epoch > jammed->last);
    jammed->last = request->header->epoch;
    rpc_reply_status(request, 0);
}

static int write_within(struct jammed *jammed, uint64_t ns)
{
    uint8_t body[WIRE_FIXED_MAX] = {0};
    struct rpc_call call = {.type = RPC_OBJ_WRITE,
                            .epoch = ++jammed->sent,
                            .body = body,
                            .payload = {jammed->buf, 0, REPEAT_BYTES},
                            .deadline_ns = env_now_ns() + ns};
    const int result = rpc_call(jammed->rpc, &jammed->world->addr, &call);
    rpc_call_fini(&call);
    assert_in_range(net_backlog(), 0, JAM_BYTES + REPEATERS * (REPEAT_BYTES + 4096)); /* J1 */
    return result;
}

/* The last call is patient. It begins during a jam. */
static void repeat_fiber(void *arg)
{
    struct jammed *jammed = arg;
    for (uint32_t i = 0; i < REPEATS; i++)
        jammed->timeouts += write_within(jammed, REPEAT_NS) == -ERR_TIMED_OUT;
    assert_int_equal(write_within(jammed, 10 * NS_PER_S), 0);
    jammed->ended++;
}

/* Ten times as much is sent as the line takes. */
static void repeat_slowly(void *arg)
{
    struct world *world = arg;
    struct jammed jammed = {.world = world, .rpc = caller(5, 0), .buf = buf_new(REPEAT_BYTES)};
    struct sim_net_config slow = *sim_net_config(world->sim);
    slow.bytes_per_us = 1;
    sim_net_configure(world->sim, &slow);
    memset(jammed.buf->data, 0, REPEAT_BYTES);
    rpc_unregister(world->server_rpc, RPC_OBJ_WRITE);
    rpc_register(world->server_rpc, RPC_OBJ_WRITE, serve_in_order, &jammed);
    for (uint32_t i = 0; i < REPEATERS; i++)
        fiber_spawn("repeat", repeat_fiber, &jammed);
    while (jammed.ended < REPEATERS)
        fiber_sleep(REPEAT_NS);
    assert_int_equal(jammed.timeouts, REPEATERS * REPEATS);
    assert_int_equal(jammed.rpc->stats.conns, 1);
    assert_int_equal(jammed.buf->refs, 1);
    buf_put(jammed.buf);
    world->done = true;
}

static void test_slow_peer(void **state)
{
    struct world world;
    world_run(&world, repeat_slowly);
}

/* ---- roles ----------------------------------------------------------------------------------- */

static void use_key(const char *authority, enum key_role role)
{
    const struct format_uuid cluster = {{0}};
    char text[KEY_TEXT_MAX];
    uint8_t print[KEY_PRINT_BYTES];
    const char *texts[1] = {text};
    assert_int_equal(key_print(authority, print), 0);
    if (role == KEY_STRANGER)
        key_stranger(&cluster, print, text);
    else
        assert_int_equal(key_new(authority, role, text), 0);
    assert_int_equal(net_use_keys(texts, 1), 0);
}

/* Ask for something with a new connection. */
static void ask_as(struct world *world, uint32_t node, enum rpc_type type)
{
    const struct rpc_identity identity = {.node = node, .incarnation = 1, .secret = node ? 0 : 5};
    const uint8_t body[WIRE_FIXED_MAX] __attribute__((aligned(8))) = {0};
    struct rpc_call call = {.type = type, .body = body, .deadline_ns = env_now_ns() + PATIENCE_NS};
    world->results[world->result_count++] = rpc_call(rpc_new(&identity), &world->addr, &call);
    rpc_call_fini(&call);
}

static void roles(void *arg)
{
    struct world *world = arg;
    use_key(SIM_AUTHORITY, KEY_STRANGER);
    ask_as(world, 0, RPC_PING);
    use_key(SIM_AUTHORITY, KEY_MOUNT);
    ask_as(world, 0, RPC_PING);
    ask_as(world, 3, RPC_PING); /* he is no node */
    ask_as(world, 0, RPC_NODE_CHANGE);
    use_key(SIM_AUTHORITY, KEY_ADMIN);
    ask_as(world, 0, RPC_NODE_CHANGE); /* he may, but nobody serves it here */
    ask_as(world, 0, RPC_RAFT);
    use_key(SIM_AUTHORITY, KEY_NODE);
    ask_as(world, 3, RPC_RAFT);
    use_key("authority 00000000000000000000000000000000 7", KEY_NODE);
    ask_as(world, 3, RPC_PING);
    world->done = true;
}

static void test_roles(void **state)
{
    static const int expected[] = {-EPERM,           0,      -ERR_CONN_LOST,   -EPERM,
                                   -ERR_UNKNOWN_RPC, -EPERM, -ERR_UNKNOWN_RPC, -EKEYREJECTED};
    struct world world;
    world_run(&world, roles);
    assert_int_equal(world.result_count, ARRAY_COUNT(expected));
    assert_memory_equal(world.results, expected, sizeof expected);
}

/* Only some servers have the map group, and honest callers look for it. */
static void searches(void *arg)
{
    struct world *world = arg;
    struct rpc_stats stats;
    use_key(SIM_AUTHORITY, KEY_ADMIN);
    ask_as(world, 0, RPC_NODE_CHANGE);
    ask_as(world, 0, RPC_RAFT);
    rpc_stats(world->server_rpc, &stats);
    world->results[world->result_count++] = (int)stats.refused;
    world->done = true;
}

static void test_search_is_no_refusal(void **state)
{
    static const int expected[] = {-ERR_UNKNOWN_RPC, -EPERM, 1};
    struct world world;
    world_run(&world, searches);
    assert_memory_equal(world.results, expected, sizeof expected);
}

/* The one who listens has a key for mounting. */
static void meets_impostor(void *arg)
{
    struct world *world = arg;
    use_key(SIM_AUTHORITY, KEY_MOUNT);
    assert_int_equal(net_addr_parse("10.0.0.2:7000", &world->addr), 0);
    server_fiber(world);
    assert_int_equal(world->listening, 0);
    ask_as(world, 0, RPC_PING);
    world->done = true;
}

static void test_impostor(void **state)
{
    struct world world;
    world_run(&world, meets_impostor);
    assert_int_equal(world.results[0], -EKEYREJECTED);
    assert_int_equal(world.served, 0);
}

static void ignore_end(struct rpc_async *async)
{
}

/* Each user asks twice, and there are more users than rows. */
static void watched(void *arg)
{
    enum { WATCHERS = 5, TOO_MANY = 3 };
    struct world *world = arg;
    struct rpc *rpc = caller(5, 0);
    struct rpc_async watchers[WATCHERS + 1];
    for (uint32_t i = 0; i <= WATCHERS; i++) {
        const struct wire_top_req top = {.for_ms = TOP_MS_MAX + (i == WATCHERS)};
        watchers[i] = (struct rpc_async){
            .call = {.type = RPC_TOP, .body = &top, .deadline_ns = env_now_ns() + PATIENCE_NS},
            .done = ignore_end};
        rpc_send(rpc, &world->addr, &watchers[i]);
    }
    for (uint32_t i = 0; i < 2 * (TOP_ROWS_MAX + TOO_MANY); i++) {
        const struct wire_meta_req req = {.uid = i % (TOP_ROWS_MAX + TOO_MANY)};
        struct rpc_call call = {
            .type = RPC_GETATTR, .body = &req, .deadline_ns = env_now_ns() + PATIENCE_NS};
        world->results[0] |= rpc_call(rpc, &world->addr, &call);
        rpc_call_fini(&call);
    }
    fiber_sleep(2 * TOP_MS_MAX * NS_PER_MS);
    struct wire_top_rep reply;
    struct wire_top_row row;
    struct slice tail = {0};
    world->results[1] = watchers[WATCHERS - 1].call.status;
    world->results[2] = watchers[WATCHERS].call.status;
    if (rpc_reply_body(&watchers[0].call, &reply, sizeof reply, &tail))
        world->results[3] = (int)reply.uncounted / 2;
    for (uint32_t i = 0; i < tail.bytes / sizeof row; i++) {
        memcpy(&row, (const uint8_t *)tail.data + i * sizeof row, sizeof row);
        world->results[4] += row.session == 5 && row.uid == i && row.requests == 2;
    }
    world->done = true;
}

static void test_top(void **state)
{
    static const int expected[] = {0, -ERR_BUSY, -EINVAL, 3, TOP_ROWS_MAX};
    struct world world;
    world_run(&world, watched);
    assert_memory_equal(world.results, expected, sizeof expected);
}

struct traced {
    int status;
    uint32_t events;
    uint64_t lost;
};

static may_yield struct traced trace(struct world *world, struct rpc *rpc, uint64_t ino)
{
    const struct wire_trace_req req = {.inos = {ino}};
    struct wire_trace_rep reply = {0};
    struct rpc_call call = {
        .type = RPC_TRACE, .body = &req, .deadline_ns = env_now_ns() + PATIENCE_NS};
    struct traced traced = {.status = rpc_call(rpc, &world->addr, &call)};
    if (rpc_reply_body(&call, &reply, sizeof reply, NULL))
        traced.events = call.reply->payload_bytes / (uint32_t)sizeof(struct wire_trace_event);
    traced.lost = reply.lost;
    rpc_call_fini(&call);
    return traced;
}

/* Each request claims names that it does not have. */
static may_yield void look_at(struct world *world, struct rpc *rpc, uint64_t ino, uint32_t count)
{
    const struct wire_meta_req req = {.ino = ino, .name_bytes = 9000, .name2_bytes = 9};
    for (uint32_t i = 0; i < count; i++) {
        struct rpc_call call = {
            .type = RPC_LOOKUP, .body = &req, .deadline_ns = env_now_ns() + PATIENCE_NS};
        assert_int_equal(rpc_call(rpc, &world->addr, &call), 0);
        rpc_call_fini(&call);
    }
}

static void tracing(void *arg)
{
    enum { FIT = TRACE_BYTES_MAX / sizeof(struct wire_trace_event) };
    struct world *world = arg;
    struct rpc *mount = caller(5, 0), *tracers[TRACES_MAX + 1];
    for (uint32_t i = 0; i <= TRACES_MAX; i++) {
        tracers[i] = caller(10 + i, 0);
        assert_int_equal(trace(world, tracers[i], i == 0 ? 0 : 7).status,
                         i < TRACES_MAX ? TRACE_BEGUN : -ERR_BUSY);
    }
    look_at(world, mount, 7, 2);
    look_at(world, mount, 8, FIT + 1);
    const struct traced all = trace(world, tracers[0], 0), some = trace(world, tracers[1], 7);
    assert_true(all.status == 0 && all.events == FIT && all.lost == 3);
    assert_true(some.status == 0 && some.events == 2 && some.lost == 0);
    const struct traced again = trace(world, tracers[0], 0);
    assert_true(again.events == 0 && again.lost == 0);

    rpc_cut(tracers[2], &world->addr); /* its process dies */
    fiber_sleep(NS_PER_S);
    assert_int_equal(world->server_rpc->trace_count, TRACES_MAX - 1);
    fiber_sleep(TRACE_IDLE_MS * NS_PER_MS); /* the others are stopped */
    assert_int_equal(world->server_rpc->trace_count, 0);
    look_at(world, mount, 7, 1);
    const struct traced anew = trace(world, tracers[1], 7);
    assert_true(anew.status == TRACE_BEGUN && anew.events == 0);
    world->done = true;
}

static void test_trace(void **state)
{
    struct world world;
    world_run(&world, tracing);
}

int main(void)
{
    log_set_level(LOG_ERROR);
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_old_connection),
                                       cmocka_unit_test(test_no_session),
                                       cmocka_unit_test(test_cut),
                                       cmocka_unit_test(test_fabric_wait),
                                       cmocka_unit_test(test_stopped),
                                       cmocka_unit_test(test_overdue),
                                       cmocka_unit_test(test_asked_back),
                                       cmocka_unit_test(test_lost_while_asked),
                                       cmocka_unit_test(test_little_memory),
                                       cmocka_unit_test(test_slow_peer),
                                       cmocka_unit_test(test_top),
                                       cmocka_unit_test(test_trace),
                                       cmocka_unit_test(test_roles),
                                       cmocka_unit_test(test_search_is_no_refusal),
                                       cmocka_unit_test(test_impostor)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}

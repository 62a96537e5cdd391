/* SPDX-License-Identifier: MIT */
/* Goal: strangers at the port cost a server little memory, no time that its heartbeats need, and no
 * healthy client his place (rpc_door.c).
 * Method: a server and its guests in one reactor over loopback; raw sockets play those who send
 * halves, read nothing, ask for too much, or talk nonsense. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <arpa/inet.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/log.h"
#include "base/mem.h"
#include "base/random.h"
#include "env/gather.h"
#include "env/linux.h"
#include "env/tls_test_util.h"
#include "format/wire_data.h"
#include "format/wire_map.h"
#include "format/wire_status.h"
#include "format/wire_net.h"
#include "net/rpc_internal.h"

enum {
    STRANGERS = 8, /* more than have room */
    READS = 60,
    MESSAGES = 128, /* a type and caller */
    STORM = 400,
};
#define MEMORY  (16 * MIB)
#define STALL   (300 * NS_PER_MS)
#define PATIENT (1200 * NS_PER_MS) /* a fifth of it is more than TCP waits before it tries again */
#define TIMEOUT (30 * NS_PER_S)

struct world {
    struct reactor *reactor;
    fiber_fn body;
    struct rpc *server;
    struct rpc *client;
    struct net_addr addr;
    uint32_t served;
    uint32_t served_before; /* the last heartbeat or STATUS */
    uint64_t held_max;
    bool done;
};

/* ---- the server ----------------------------------------------------------------------------- */

static void note_memory(struct world *world)
{
    world->held_max = MAX(world->held_max, world->server->held_bytes + net_backlog());
}

static void serve_any(void *service, struct rpc_request *request)
{
    struct world *world = service;
    uint64_t body[WIRE_FIXED_MAX / 8] = {0}; /* what a handler looks at */
    memcpy(body, request->body, rpc_row(request->header->type)->request_bytes);
    world->served++;
    note_memory(world);
    rpc_reply(request, 0, body, request->tail, (struct buf_slice){0});
}

static void serve_marked(void *service, struct rpc_request *request)
{
    struct world *world = service;
    world->served_before = world->served;
    rpc_reply_status(request, 0);
}

static void serve_read(void *service, struct rpc_request *request)
{
    struct world *world = service;
    const struct wire_obj_req *body = request->body;
    const struct wire_obj_rep reply = {0};
    struct buf *buf = buf_new(MIN(body->bytes, (uint32_t)DATA_IO_MAX));
    note_memory(world);
    fiber_yield(); /* the device */
    world->served++;
    rpc_reply(request, 0, &reply, (struct slice){0}, (struct buf_slice){buf, 0, buf->bytes});
    buf_put(buf);
}

static void start_server(struct world *world)
{
    const struct rpc_identity identity = {.node = 1, .incarnation = 77};
    const struct rpc_limits limits = {.memory_bytes = MEMORY, .stall_ns = STALL};
    world->server = rpc_new(&identity);
    rpc_set_limits(world->server, &limits);
    for (uint32_t type = 0; type <= RPC_TYPE_MAX; type++) {
        rpc_handler_fn handler = type == RPC_OBJ_READ                            ? serve_read
                                 : (type == RPC_NODE_BEAT || type == RPC_STATUS) ? serve_marked
                                                                                 : serve_any;
        enum rpc_mode mode = rpc_row(type)->mode;
        if (mode == RPC_MODE_INLINE && type != RPC_HELLO && type != RPC_TRACE)
            rpc_register_inline(world->server, type, serve_any, world);
        else if (mode != RPC_MODE_INLINE && mode != RPC_MODE_NONE && type != RPC_TOP &&
                 type != RPC_FABRIC) /* net's own */
            rpc_register(world->server, type, handler, world);
    }
    assert_int_equal(net_addr_parse("127.0.0.1:0", &world->addr), 0);
    assert_int_equal(rpc_listen(world->server, &world->addr), 0);
    listener_addr(world->server->listener, &world->addr);
}

static void main_fiber(void *arg)
{
    struct world *world = arg;
    test_use_key();
    start_server(world);
    const struct rpc_identity identity = {.session = 5};
    world->client = rpc_new(&identity);
    world->body(world);
    world->done = true;
    linux_reactor_stop(world->reactor);
}

static void world_run(struct world *world, fiber_fn body)
{
    *world = (struct world){.body = body, .served_before = UINT32_MAX};
    assert_int_equal(linux_reactor_new(&world->reactor), 0);
    reactor_spawn(world->reactor, "main", main_fiber, world);
    assert_int_equal(linux_reactor_run(world->reactor), 0);
    assert_true(world->done);
    linux_reactor_free(world->reactor);
}

/* ---- guests --------------------------------------------------------------------------------- */

/* Header and body; the payload is the caller's to send. Returns the bytes written. */
static size_t put(uint8_t *out, uint32_t type, const void *body, uint32_t body_bytes,
                  uint32_t payload_bytes)
{
    struct wire_header header = {
        .type = (uint16_t)type, .body_bytes = body_bytes, .payload_bytes = payload_bytes};
    memcpy(out + sizeof header, body, body_bytes);
    wire_header_seal(&header, out + sizeof header);
    memcpy(out, &header, sizeof header);
    return sizeof header + body_bytes;
}

static size_t put_hello(uint8_t *out, uint32_t node)
{
    const struct wire_hello_req hello = {.body.fixed_bytes = sizeof hello,
                                         .level = FORMAT_LEVEL_NEWEST,
                                         .node = node,
                                         .incarnation = node};
    return put(out, RPC_HELLO, &hello, sizeof hello, 0);
}

static size_t put_read(uint8_t *out)
{
    const struct wire_obj_req read = {.body.fixed_bytes = sizeof read, .bytes = DATA_IO_MAX};
    return put(out, RPC_OBJ_READ, &read, sizeof read, 0);
}

static int ping(struct world *world)
{
    const struct wire_ping_req body = {0};
    struct rpc_call call = {.type = RPC_PING, .body = &body, .deadline_ns = env_now_ns() + TIMEOUT};
    int result = rpc_call(world->client, &world->addr, &call);
    rpc_call_fini(&call);
    return result;
}

static int write_much(struct world *world)
{
    const struct wire_obj_req body = {0};
    struct buf *buf = buf_new(WIRE_PAYLOAD_MAX);
    struct rpc_call call = {.type = RPC_OBJ_WRITE,
                            .body = &body,
                            .payload = {buf, 0, buf->bytes},
                            .deadline_ns = env_now_ns() + TIMEOUT};
    memset(buf->data, 0, buf->bytes);
    int result = rpc_call(world->client, &world->addr, &call);
    rpc_call_fini(&call);
    buf_put(buf);
    return result;
}

/* Until only the healthy client is connected. */
static bool strangers_leave(struct world *world)
{
    uint64_t end_ns = env_now_ns() + TIMEOUT;
    while (world->server->accepted > 1 && env_now_ns() < end_ns)
        fiber_sleep(10 * NS_PER_MS);
    return world->server->accepted == 1;
}

static void wait_served(struct world *world, uint32_t count)
{
    uint64_t end_ns = env_now_ns() + TIMEOUT;
    while (world->served < count && env_now_ns() < end_ns)
        fiber_sleep(NS_PER_MS);
}

/* ---- halves --------------------------------------------------------------------------------- */

static void halves(void *arg)
{
    struct world *world = arg;
    const struct rpc_limits limits = {.memory_bytes = MEMORY, .stall_ns = PATIENT};
    struct test_peer guests[STRANGERS + 2];
    size_t bytes = WIRE_PAYLOAD_MAX + 1024, sent[STRANGERS] = {0};
    uint8_t *data = mem_zalloc(bytes);
    const struct wire_obj_req body = {.body.fixed_bytes = sizeof body};
    size_t head = put_hello(data, 0);
    head += put(data + head, RPC_OBJ_WRITE, &body, sizeof body, WIRE_PAYLOAD_MAX);
    rpc_set_limits(world->server, &limits);
    for (uint32_t i = 0; i < STRANGERS + 2; i++)
        test_peer_connect(&guests[i], &world->addr);
    (void)test_peer_push(&guests[STRANGERS], data,
                         20); /* half a header; the last one says nothing at all */
    for (uint32_t round = 0; round < 20; round++) {
        for (uint32_t i = 0; i < STRANGERS; i++)
            sent[i] +=
                test_peer_push(&guests[i], data + sent[i], head + WIRE_PAYLOAD_MAX - 1 - sent[i]);
        note_memory(world);
        assert_int_equal(ping(world), 0);
    }
    assert_int_equal(write_much(world), 0); /* it waits until some of them have been cut off */
    assert_true(strangers_leave(world));
    assert_int_equal(world->server->held_bytes, 0);
    for (uint32_t i = 0; i < STRANGERS + 2; i++)
        test_peer_close(&guests[i]);
    mem_free(data);
}

static void test_halves(void **state)
{
    struct world world;
    world_run(&world, halves);
    assert_true(world.held_max > MEMORY / 4);
    assert_true(world.held_max <= MEMORY / 2);
}

/* Slower than the patience as a whole, but it moves. */
static void slow(void *arg)
{
    struct world *world = arg;
    enum { PIECE = 128 << 10 };
    uint8_t *data = mem_zalloc(WIRE_PAYLOAD_MAX + 1024);
    const struct wire_obj_req body = {.body.fixed_bytes = sizeof body};
    size_t bytes = put_hello(data, 0);
    bytes += put(data + bytes, RPC_OBJ_WRITE, &body, sizeof body, WIRE_PAYLOAD_MAX);
    bytes += WIRE_PAYLOAD_MAX;
    struct test_peer guest;
    test_peer_connect(&guest, &world->addr);
    for (size_t at = 0; at < bytes;) {
        at += test_peer_push(&guest, data + at, MIN(bytes - at, (size_t)PIECE));
        fiber_sleep(STALL / 10);
    }
    wait_served(world, 1);
    test_peer_close(&guest);
    mem_free(data);
}

static void test_slow(void **state)
{
    struct world world;
    world_run(&world, slow);
    assert_int_equal(world.served, 1);
}

/* ---- reads ---------------------------------------------------------------------------------- */

static void ask_much(const struct test_peer *guest, uint32_t count)
{
    uint8_t data[32 << 10];
    size_t bytes = put_hello(data, 0);
    while (count-- > 0)
        bytes += put_read(data + bytes);
    assert_int_equal(test_peer_push(guest, data, bytes), bytes);
}

/* One reads nothing, one reads late; a third is served meanwhile. */
static void no_reader(void *arg)
{
    struct world *world = arg;
    struct test_peer deaf, late;
    size_t got = 0, all = (size_t)READS * DATA_IO_MAX;
    uint8_t *data = mem_alloc(DATA_IO_MAX);
    uint64_t end_ns = env_now_ns() + TIMEOUT;
    test_peer_connect(&deaf, &world->addr);
    test_peer_connect(&late, &world->addr);
    ask_much(&deaf, READS);
    ask_much(&late, READS);
    for (uint32_t i = 0; i < 20; i++)
        assert_int_equal(ping(world), 0);
    while (got < all && env_now_ns() < end_ns) {
        int count = SSL_read(late.ssl, data, DATA_IO_MAX);
        got += count > 0 ? (size_t)count : 0;
        if (count > 0)
            continue;
        fiber_yield();
    }
    assert_true(got >= all);
    test_peer_close(&late);
    assert_true(strangers_leave(world));
    assert_true(world->served < 20 + 2 * READS); /* what nobody reads is not read for him */
    assert_int_equal(world->server->held_bytes + net_backlog(), 0);
    test_peer_close(&deaf);
    mem_free(data);
}

static void test_no_reader(void **state)
{
    struct world world;
    world_run(&world, no_reader);
    assert_true(world.held_max <= MEMORY / 2 + MIB);
}

/* A request of a type that has no fiber waits behind unread replies. */
static void inline_waits(void *arg)
{
    struct world *world = arg;
    uint8_t data[4096], body[4000] = {0};
    const struct wire_body begin = {.fixed_bytes = sizeof begin};
    const struct rpc_limits limits = {.memory_bytes = MEMORY, .stall_ns = TIMEOUT};
    const uint64_t end_ns = env_now_ns() + TIMEOUT;
    struct test_peer guest;
    rpc_set_limits(world->server, &limits);
    test_peer_connect(&guest, &world->addr);
    assert_true(test_peer_write(&guest, data, (int)put_hello(data, 0)) > 0);
    memcpy(body, &begin, sizeof begin);
    const int bytes = (int)put(data, RPC_PING, body, sizeof body, 0);
    while (list_empty(&world->server->request_waiters) && env_now_ns() < end_ns) {
        assert_int_equal(test_peer_write(&guest, data, bytes), bytes);
        fiber_yield();
    }
    const uint64_t asked = world->server->stats.requests;
    assert_true(world->served < asked);
    while (world->served < asked)
        assert_true(test_peer_read(&guest, data, sizeof data) > 0);
    test_peer_close(&guest);
}

static void test_inline_waits(void **state)
{
    struct world world;
    world_run(&world, inline_waits);
}

/* All arrive in one piece, the heartbeat last. */
static void beat_last(void *arg)
{
    struct world *world = arg;
    uint8_t data[16 << 10];
    const struct wire_node_beat_req beat = {.body.fixed_bytes = sizeof beat};
    const struct wire_map_get_req other = {.body.fixed_bytes = sizeof other};
    struct test_peer guest;
    test_peer_connect(&guest, &world->addr);
    size_t bytes = put_hello(data, 9);
    for (uint32_t i = 0; i < 50; i++)
        bytes += put(data + bytes, RPC_MAP_GET, &other, sizeof other, 0);
    bytes += put(data + bytes, RPC_NODE_BEAT, &beat, sizeof beat, 0);
    assert_int_equal(test_peer_push(&guest, data, bytes), bytes);
    wait_served(world, 50);
    test_peer_close(&guest);
}

static void test_beat_first(void **state)
{
    struct world world;
    world_run(&world, beat_last);
    assert_int_equal(world.served, 50);
    assert_int_equal(world.served_before, 0);
}

/* ---- floods --------------------------------------------------------------------------------- */

static void be_patient(struct world *world)
{
    const struct rpc_limits limits = {.memory_bytes = MEMORY, .stall_ns = 100 * TIMEOUT};
    rpc_set_limits(world->server, &limits);
}

/* Say HELLO, repeat one request, and read nothing. The server has to end that before it keeps so
 * many bytes of answers. */
static void flood(struct world *world, struct test_peer *guest, uint32_t type, uint32_t body_bytes,
                  uint64_t kept_max)
{
    uint8_t data[16 << 10], body[4000] = {0};
    const struct wire_body begin = {.fixed_bytes = sizeof begin};
    const uint64_t end_ns = env_now_ns() + TIMEOUT;
    size_t bytes = put_hello(data, 0), at = 0;
    assert_int_equal(test_peer_push(guest, data, bytes), bytes);
    memcpy(body, &begin, sizeof begin);
    for (bytes = 0; bytes + sizeof(struct wire_header) + body_bytes <= sizeof data;)
        bytes += put(data + bytes, type, body, body_bytes, 0);
    while (world->server->accepted > 0) {
        at = (at + test_peer_push(guest, data + at, bytes - at)) % bytes;
        fiber_yield();
        assert_in_range(net_backlog(), 0, kept_max);
        assert_true(env_now_ns() < end_ns);
    }
    test_peer_close(guest);
}

static int refuse_all(void *context, const struct rpc_caller *caller, uint32_t type)
{
    return -EKEYREJECTED;
}

static bool is_here(void *context, uint32_t node, struct net_addr *ret_addr)
{
    *ret_addr = ((const struct world *)context)->addr;
    return true;
}

static void stranger_floods(void *arg)
{
    struct world *world = arg;
    struct test_peer guest;
    be_patient(world);
    test_peer_connect_keyless(&guest, &world->addr);
    flood(world, &guest, RPC_PING, 0, 64 << 10); /* he may not */
    test_peer_connect_keyless(&guest, &world->addr);
    flood(world, &guest, RPC_NODE_ADD, 200, 128 << 10); /* he may */
}

static void refused_floods(void *arg)
{
    struct world *world = arg;
    struct test_peer guest;
    be_patient(world);
    rpc_set_gate(world->server, &(struct rpc_gate){.admit = refuse_all});
    test_peer_connect(&guest, &world->addr);
    flood(world, &guest, RPC_PING, 0, MIB / 2);
}

static void client_floods(void *arg)
{
    struct world *world = arg;
    struct test_peer guest;
    be_patient(world);
    test_peer_connect(&guest, &world->addr);
    flood(world, &guest, RPC_PING, 8, MEMORY); /* they wait, and the others are answered "busy" */
}

/* The server passes the requests on to itself. */
static void relayed_floods(void *arg)
{
    struct world *world = arg;
    const struct wire_relay_req req = {.body.fixed_bytes = sizeof req, .node = 1};
    struct test_peer guest;
    uint8_t data[256];
    be_patient(world);
    rpc_set_guide(world->server, &(struct rpc_guide){.addr = is_here, .context = world});
    test_peer_connect(&guest, &world->addr);
    const size_t bytes = put(data, RPC_RELAY, &req, sizeof req, 0);
    assert_int_equal(test_peer_push(&guest, data, bytes), bytes);
    while (list_empty(&world->server->conns) ||
           !list_last(&world->server->conns, struct rpc_conn, link)->relayed)
        fiber_sleep(NS_PER_MS);
    flood(world, &guest, RPC_PING, 4000, 2 * MEMORY);
    assert_true(world->served > 1000);
}

#define TEST_OF(body)                                                                              \
    static void test_##body(void **state)                                                          \
    {                                                                                              \
        struct world world;                                                                        \
        world_run(&world, body);                                                                   \
    }
TEST_OF(stranger_floods)
TEST_OF(refused_floods)
TEST_OF(client_floods)
TEST_OF(relayed_floods)

/* ---- places --------------------------------------------------------------------------------- */

enum { CLIENTS_MAX = MEMORY / (64 << 10), PLACES = CLIENTS_MAX + CLIENTS_MAX / 4 };

static void greet(const struct test_peer *guest)
{
    const struct wire_hello_req hello = {.body.fixed_bytes = sizeof hello,
                                         .level = FORMAT_LEVEL_NEWEST,
                                         .session = rpc_session_of(9),
                                         .secret = 9};
    uint8_t data[256];
    assert_true(test_peer_write(guest, data, (int)put(data, RPC_HELLO, &hello, sizeof hello, 0)) >
                0);
    assert_true(test_peer_read(guest, data, sizeof data) > 0);
}

static int refuse_one(void *context, const struct rpc_caller *caller, uint32_t type)
{
    return *(const bool *)context ? -EKEYREJECTED : 0;
}

/* A stranger and a refused caller say HELLO, and then nothing. So does a client, who may. */
static void idlers(void *arg)
{
    struct world *world = arg;
    struct test_peer stranger, refused;
    bool refuses = false;
    be_patient(world);
    rpc_set_gate(world->server, &(struct rpc_gate){refuse_one, &refuses});
    assert_int_equal(ping(world), 0);
    test_peer_connect_keyless(&stranger, &world->addr);
    greet(&stranger);
    refuses = true;
    test_peer_connect(&refused, &world->addr);
    greet(&refused);
    assert_false(rpc_has_session(world->server, rpc_session_of(9))); /* they keep no locks */
    rpc_set_limits(world->server, &(struct rpc_limits){.memory_bytes = MEMORY, .stall_ns = STALL});
    timer_arm(&world->server->sweep, env_now_ns());
    assert_true(strangers_leave(world));
    assert_true(rpc_has_session(world->server, 5));
    test_peer_close(&stranger);
    test_peer_close(&refused);
}
TEST_OF(idlers)

/* He announces a large message, for which the server would keep memory. */
static void stranger_is_brief(void *arg)
{
    struct world *world = arg;
    const struct wire_node_add_req body = {.body.fixed_bytes = sizeof body};
    struct test_peer stranger;
    uint8_t data[1024];
    be_patient(world);
    assert_int_equal(ping(world), 0);
    test_peer_connect_keyless(&stranger, &world->addr);
    greet(&stranger);
    const size_t bytes = put(data, RPC_NODE_ADD, &body, sizeof body, WIRE_PAYLOAD_MAX);
    assert_int_equal(test_peer_push(&stranger, data, bytes), bytes);
    assert_true(strangers_leave(world));
    test_peer_close(&stranger);
}
TEST_OF(stranger_is_brief)

/* Connections that say nothing take all places. A client and a node get in, and stay. */
static void squatters(void *arg)
{
    struct world *world = arg;
    struct rpc *callers[] = {world->client,
                             rpc_new(&(struct rpc_identity){.node = 2, .incarnation = 1})};
    int fds[PLACES];
    be_patient(world);
    for (uint32_t round = 0; round < 2 * ARRAY_COUNT(callers); round++) {
        const uint32_t before = world->server->stats.conns;
        for (uint32_t i = 0; i < PLACES; i++) {
            fds[i] = test_peer_dial(&world->addr);
            while (world->server->stats.conns <= before + i)
                fiber_yield();
        }
        assert_in_range(world->server->accepted, CLIENTS_MAX, PLACES);
        world->client = callers[round % ARRAY_COUNT(callers)];
        assert_int_equal(ping(world), 0);
        assert_int_equal(world->client->connections, 1);
        for (uint32_t i = 0; i < PLACES; i++)
            close(fds[i]);
    }
}
TEST_OF(squatters)

/* Mounts take all places that they can get. An administrator still has one. */
static void mounts_crowd(void *arg)
{
    struct world *world = arg;
    static struct test_peer mounts[CLIENTS_MAX];
    const struct rpc_limits fewest = {.memory_bytes = 1, .stall_ns = 100 * TIMEOUT};
    uint32_t count = 0;
    rpc_set_limits(world->server, &fewest); /* each place costs a handshake */
    for (; !rpc_door_full(world->server, KEY_MOUNT); count++) {
        assert_true(count < CLIENTS_MAX);
        test_peer_connect(&mounts[count], &world->addr);
        greet(&mounts[count]);
    }
    assert_false(rpc_door_full(world->server, KEY_ADMIN));
    assert_int_equal(ping(world), 0);
    while (count > 0)
        test_peer_close(&mounts[--count]);
}
TEST_OF(mounts_crowd)

/* ---- turns ---------------------------------------------------------------------------------- */

/* One sends hundreds of requests, and then another one a single request. */
static void storm(void *arg)
{
    struct world *world = arg;
    uint8_t *data = mem_alloc(STORM * 256);
    const struct wire_map_get_req other = {.body.fixed_bytes = sizeof other};
    const struct wire_status_req status = {0};
    struct rpc_call call = {
        .type = RPC_STATUS, .body = &status, .deadline_ns = env_now_ns() + TIMEOUT};
    struct test_peer guest;
    assert_int_equal(ping(world), 0);
    test_peer_connect(&guest, &world->addr);
    size_t bytes = put_hello(data, 0);
    bytes += put(data + bytes, RPC_MAP_GET, &other, sizeof other, 0);
    assert_int_equal(test_peer_push(&guest, data, bytes), bytes);
    wait_served(world, 2); /* both are known */
    bytes = 0;
    for (uint32_t i = 2; i < STORM; i++)
        bytes += put(data + bytes, RPC_MAP_GET, &other, sizeof other, 0);
    assert_int_equal(test_peer_push(&guest, data, bytes), bytes);
    mem_free(data);
    assert_int_equal(rpc_call(world->client, &world->addr, &call), 0);
    rpc_call_fini(&call);
    wait_served(world, STORM);
    test_peer_close(&guest);
}

static void test_storm(void **state)
{
    struct world world;
    world_run(&world, storm);
    assert_int_equal(world.served, STORM);
    assert_true(world.served_before < STORM / 4);
}

static int admit_one(void *context, const struct rpc_caller *caller, uint32_t type)
{
    return ((const struct world *)context)->served == 0 ? 0 : -EKEYREJECTED;
}

/* Two orders arrive in one piece. The key counts no more when it is the turn of the second. */
static void revoked_meanwhile(void *arg)
{
    struct world *world = arg;
    const struct wire_node_invite_req order = {.body.fixed_bytes = sizeof order};
    struct test_peer guest;
    uint8_t data[1024];
    rpc_set_gate(world->server, &(struct rpc_gate){admit_one, world});
    test_peer_connect(&guest, &world->addr);
    size_t bytes = put_hello(data, 0);
    for (uint32_t i = 0; i < 2; i++)
        bytes += put(data + bytes, RPC_NODE_INVITE, &order, sizeof order, 0);
    assert_int_equal(test_peer_push(&guest, data, bytes), bytes);
    wait_served(world, 1);
    while (world->server->requests_now > 0)
        fiber_yield();
    assert_int_equal(world->served, 1);
    test_peer_close(&guest);
}
TEST_OF(revoked_meanwhile)

/* ---- nonsense ------------------------------------------------------------------------------- */

/* A message of that type, sound for env, whose body is of any length and content. */
static size_t put_nonsense(struct random *random, uint8_t *out, uint32_t type)
{
    uint32_t fixed = rpc_row(type)->request_bytes, room = fixed + 200;
    uint32_t body_bytes = (uint32_t)random_below(random, room);
    uint32_t payload_bytes =
        (uint32_t)random_below(random, 3) * (uint32_t)random_below(random, 3000);
    uint8_t body[WIRE_FIXED_MAX + 200 + 1];
    for (uint32_t i = 0; i < body_bytes; i++)
        body[i] = (uint8_t)random_u64(random);
    struct wire_body begin = {.fixed_bytes = (uint16_t)random_below(random, room)};
    if (random_chance(random, 3, 4))
        memcpy(body, &begin, sizeof begin);
    size_t bytes = put(out, type, body, body_bytes, payload_bytes);
    if (random_chance(random, 1, 8)) { /* an answer to nobody */
        struct wire_header header;
        memcpy(&header, out, sizeof header);
        header.flags = WIRE_REPLY;
        header.request_id = random_u64(random);
        wire_header_seal(&header, out + sizeof header);
        memcpy(out, &header, sizeof header);
    }
    memset(out + bytes, 0, payload_bytes);
    return bytes + payload_bytes;
}

/* Types that nobody knows are all alike, but for those beside a known one and at the ends. */
static bool is_amid_unknown(uint32_t type)
{
    return type > 0 && type < RPC_TYPE_MAX && !rpc_row(type - 1)->name && !rpc_row(type)->name &&
           !rpc_row(type + 1)->name;
}

static void nonsense(void *arg)
{
    struct world *world = arg;
    struct random random;
    uint8_t data[8 << 10];
    random_init(&random, 7);
    for (uint32_t round = 0; round <= 2 * (RPC_TYPE_MAX + 1); round++) {
        uint32_t type = round / 2; /* once by a client, once by one who says he is a node */
        struct test_peer guest;
        if (is_amid_unknown(type))
            continue;
        test_peer_connect(&guest, &world->addr);
        (void)test_peer_push(&guest, data, put_hello(data, round % 2));
        for (uint32_t i = 0; i < MESSAGES; i++) {
            size_t bytes = put_nonsense(&random, data, type);
            if (i == MESSAGES - 1)
                bytes = random_below(&random, bytes); /* and it breaks off */
            (void)test_peer_push(&guest, data, bytes);
            if (i % 16 == 0)
                fiber_yield();
        }
        test_peer_close(&guest);
        assert_int_equal(ping(world), 0);
    }
    assert_true(strangers_leave(world));
    assert_int_equal(world->server->held_bytes, 0);
    assert_int_equal(world->server->requests_now, 0);
}

static void test_nonsense(void **state)
{
    struct world world;
    world_run(&world, nonsense);
    assert_true(world.served > 1000);
}

static may_yield int write_beside(void *context, uint32_t index)
{
    struct world *owns = context;
    return write_much(&owns[index]);
}

/* D11. Together they have queued more than the server gives to all clients. They connect first:
 * on a busy machine, one would have sent all before the next one's handshake ends. */
static void own_clients(void *arg)
{
    enum { COUNT = 2 * MEMORY / WIRE_PAYLOAD_MAX };
    struct world *world = arg;
    struct world owns[COUNT];
    rpc_set_limits(world->server, &(struct rpc_limits){.memory_bytes = MEMORY});
    for (uint32_t i = 0; i < COUNT; i++) {
        owns[i] = *world;
        owns[i].client = rpc_new(&(struct rpc_identity){.session = 10 + i});
        assert_int_equal(ping(&owns[i]), 0);
    }
    const uint32_t pings = world->served;
    const struct gather_width width = {"own", COUNT};
    assert_int_equal(gather_each(COUNT, width, write_beside, owns), 0);
    assert_int_equal(world->served - pings, COUNT);
}

static void test_own_clients(void **state)
{
    struct world world;
    world_run(&world, own_clients);
}

int main(void)
{
    log_set_level(LOG_ERROR);
    (void)signal(SIGPIPE, SIG_IGN); /* OpenSSL writes to sockets that may be closed */
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_beat_first),
        cmocka_unit_test(test_storm),
        cmocka_unit_test(test_own_clients),
        cmocka_unit_test(test_halves),
        cmocka_unit_test(test_slow),
        cmocka_unit_test(test_no_reader),
        cmocka_unit_test(test_nonsense),
        cmocka_unit_test(test_inline_waits),
        cmocka_unit_test(test_stranger_floods),
        cmocka_unit_test(test_refused_floods),
        cmocka_unit_test(test_client_floods),
        cmocka_unit_test(test_relayed_floods),
        cmocka_unit_test(test_revoked_meanwhile),
        cmocka_unit_test(test_idlers),
        cmocka_unit_test(test_stranger_is_brief),
        cmocka_unit_test(test_squatters),
        cmocka_unit_test(test_mounts_crowd),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}

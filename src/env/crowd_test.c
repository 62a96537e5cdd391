/* SPDX-License-Identifier: MIT */
/* Goal: a server that has more handshakes than it can do in time still lets callers in (T5 and T6
 * in linux/linux_tls.c).
 * Method: plain sockets send the first message of a handshake, all at once. The test counts
 * answers, and measures no times. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <netinet/in.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "env/key.h"
#include "env/linux.h"

enum { CROWD = 200, MANY = 8, TURN_MS_MAX = 8192 };
#define PATIENCE_NS (100 * NS_PER_S)

struct world {
    struct reactor *reactor;
    struct net_addr addr;
    void (*scene)(struct world *world);
    int crowd[CROWD];
    uint32_t accepted, closed; /* connections of the server */
    struct waitq progress;
};

static void heard(struct conn *conn, void *context, struct msg *msg)
{
    fail();
}

static void closed(struct conn *conn, void *context, int error)
{
    struct world *world = context;
    world->closed++;
    waitq_wake_all(&world->progress);
}

static const struct conn_ops ops = {.message = heard, .closed = closed};

static void accepted(struct listener *listener, void *context, struct conn *conn)
{
    struct world *world = context;
    conn_set_ops(conn, &ops, world);
    world->accepted++;
    waitq_wake_all(&world->progress);
}

/* It does not yield after its first message, so the server finds all at once. */
static may_yield void crowd_comes(struct world *world)
{
    uint8_t hello[4096];
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    SSL *ssl = SSL_new(context);
    BIO *out = BIO_new(BIO_s_mem());
    SSL_set_bio(ssl, BIO_new(BIO_s_mem()), out);
    assert_int_equal(SSL_get_error(ssl, SSL_connect(ssl)), SSL_ERROR_WANT_READ);
    const int bytes = BIO_read(out, hello, sizeof hello);
    SSL_free(ssl);
    SSL_CTX_free(context);
    const struct sockaddr_in addr = {.sin_family = AF_INET,
                                     .sin_port = htons(world->addr.port),
                                     .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    for (uint32_t i = 0; i < CROWD; i++) {
        world->crowd[i] = socket(AF_INET, SOCK_STREAM, 0);
        assert_int_equal(connect(world->crowd[i], (const void *)&addr, sizeof addr), 0);
    }
    while (world->accepted < CROWD)
        assert_int_equal(waitq_wait(&world->progress, env_now_ns() + PATIENCE_NS), 0);
    for (uint32_t i = 0; i < CROWD; i++)
        assert_int_equal(send(world->crowd[i], hello, (size_t)bytes, 0), bytes);
}

/* How many have the server's part of the handshake? An alert is none. */
static uint32_t answered(const struct world *world)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < CROWD; i++) {
        uint8_t type;
        count += recv(world->crowd[i], &type, 1, MSG_PEEK | MSG_DONTWAIT) == 1 &&
                 type == SSL3_RT_HANDSHAKE;
    }
    return count;
}

static may_yield void newcomer_goes_first(struct world *world)
{
    struct conn *conn;
    const uint64_t end_ns = env_now_ns() + PATIENCE_NS;
    crowd_comes(world);
    assert_int_equal(net_connect(&world->addr, end_ns, &ops, world, &conn), 0);
    assert_in_range(answered(world), 0, CROWD - 1);
    while (answered(world) < CROWD && env_now_ns() < end_ns)
        fiber_sleep(10 * NS_PER_MS);
    assert_int_equal(answered(world), CROWD);
    conn_close(conn);
}

static may_yield void who_left_costs_nothing(struct world *world)
{
    crowd_comes(world);
    for (uint32_t i = 0; i < CROWD; i++)
        assert_int_equal(shutdown(world->crowd[i], SHUT_WR), 0);
    while (world->closed < CROWD)
        assert_int_equal(waitq_wait(&world->progress, env_now_ns() + PATIENCE_NS), 0);
    assert_int_equal(answered(world), 0);
}

/* Turns of the reactor get longer, until one of them answers many. */
static may_yield void long_turns_do_not_slow(struct world *world)
{
    crowd_comes(world);
    uint32_t before = 0;
    for (int turn_ms = 1; answered(world) < before + MANY; turn_ms *= 2) {
        assert_in_range(turn_ms, 1, TURN_MS_MAX);
        before = answered(world);
        (void)poll(NULL, 0, turn_ms);
        fiber_sleep(1);
    }
}

static may_yield void main_fiber(void *arg)
{
    struct world *world = arg;
    char authority[KEY_TEXT_MAX], key[KEY_TEXT_MAX];
    struct listener *listener;
    waitq_init(&world->progress);
    assert_int_equal(key_new_authority(&(struct format_uuid){{1}}, authority), 0);
    assert_int_equal(key_new(authority, KEY_NODE, key), 0);
    assert_int_equal(net_use_keys(&(const char *){key}, 1), 0);
    assert_int_equal(net_addr_parse("127.0.0.1:0", &world->addr), 0);
    assert_int_equal(net_listen(&world->addr, accepted, world, &listener), 0);
    listener_addr(listener, &world->addr);
    world->scene(world);
    for (uint32_t i = 0; i < CROWD; i++)
        close(world->crowd[i]);
    while (world->closed < CROWD)
        assert_int_equal(waitq_wait(&world->progress, env_now_ns() + PATIENCE_NS), 0);
    linux_reactor_stop(world->reactor);
}

static void play(void (*scene)(struct world *world))
{
    static struct world world;
    world = (struct world){.scene = scene};
    assert_int_equal(linux_reactor_new(&world.reactor), 0);
    reactor_spawn(world.reactor, "main", main_fiber, &world);
    assert_int_equal(linux_reactor_run(world.reactor), 0);
    linux_reactor_free(world.reactor);
}

static void test_newcomer(void **state)
{
    play(newcomer_goes_first);
}

static void test_left(void **state)
{
    play(who_left_costs_nothing);
}

static void test_long_turns(void **state)
{
    play(long_turns_do_not_slow);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_newcomer), cmocka_unit_test(test_left),
                                       cmocka_unit_test(test_long_turns)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}

/* SPDX-License-Identifier: MIT */
/* Goal: only who has a key of the same authority gets a connection, and each end knows what the
 * other one may be. Only a node's key makes a server.
 * Method: over loopback, a server with a key is called with keys of all kinds. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "env/env_test_util.h"
#include "env/key.h"
#include "env/linux.h"

#define PATIENCE_NS (20 * NS_PER_S)

struct world {
    struct reactor *reactor;
    struct net_addr addr;
    char authorities[2][KEY_TEXT_MAX]; /* of two clusters */
    struct key_owner seen;             /* by the server, with the last message */
    uint32_t messages;
    struct waitq progress;
};

static const struct format_uuid clusters[2] = {{{1}}, {{2}}};

/* ---- the server ------------------------------------------------------------------------------ */

static void heard(struct conn *conn, void *context, struct msg *msg)
{
    struct world *world = context;
    world->seen = *conn_owner(conn);
    world->messages++;
    msg_free(msg);
    waitq_wake_all(&world->progress);
}

static void closed(struct conn *conn, void *context, int error)
{
    (void)conn;
    (void)context;
    (void)error;
}

static const struct conn_ops ops = {.message = heard, .closed = closed};

static void accepted(struct listener *listener, void *context, struct conn *conn)
{
    (void)listener;
    conn_set_ops(conn, &ops, context);
}

static void serve(struct world *world, enum key_role role)
{
    char text[KEY_TEXT_MAX];
    const char *texts[1] = {text};
    struct listener *listener;
    assert_int_equal(key_new(world->authorities[0], role, text), 0);
    assert_int_equal(net_use_keys(texts, 1), 0);
    assert_int_equal(net_addr_parse("127.0.0.1:0", &world->addr), 0);
    assert_int_equal(net_listen(&world->addr, accepted, world, &listener), 0);
    listener_addr(listener, &world->addr);
}

/* ---- callers --------------------------------------------------------------------------------- */

/* Call the server with these keys; the server goes on with its own. What net_connect says. */
static int call(struct world *world, const char *const *texts, uint32_t count)
{
    struct conn *conn;
    uint32_t before = world->messages;
    assert_int_equal(net_use_keys(texts, count), 0);
    int result = net_connect(&world->addr, env_now_ns() + PATIENCE_NS, &ops, world, &conn);
    if (result < 0)
        return result;
    assert_int_equal(conn_owner(conn)->role, KEY_NODE);
    assert_memory_equal(&conn_owner(conn)->cluster, &clusters[0], sizeof clusters[0]);
    test_send(conn, 1, 10, 0);
    while (world->messages == before)
        assert_int_equal(waitq_wait(&world->progress, env_now_ns() + PATIENCE_NS), 0);
    conn_close(conn);
    return 0;
}

static void texts_are_checked(struct world *world)
{
    struct key_owner owner;
    char text[KEY_TEXT_MAX];
    uint8_t print[KEY_PRINT_BYTES], same[KEY_PRINT_BYTES];
    assert_int_equal(key_read(world->authorities[0], &owner), 0);
    assert_int_equal(owner.role, KEY_STRANGER);
    assert_int_equal(key_new(world->authorities[0], KEY_ADMIN, text), 0);
    assert_int_equal(key_read(text, &owner), 0);
    assert_int_equal(owner.role, KEY_ADMIN);
    assert_true(owner.number != 0);
    assert_memory_equal(&owner.cluster, &clusters[0], sizeof clusters[0]);
    assert_int_equal(key_print(text, print), 0);
    assert_int_equal(key_print(world->authorities[0], same), 0);
    assert_memory_equal(print, same, sizeof same);
    char other[KEY_TEXT_MAX];
    assert_int_equal(key_new(text, KEY_NODE, other), -EINVAL); /* it may not sign */
    text[200] ^= 1;
    assert_int_equal(key_read(text, &owner), -EINVAL);
    assert_int_equal(key_read("", &owner), -EINVAL);
}

/* Neither a stranger nor a key of any role takes them for a server. */
static void impostors_are_left(struct world *world)
{
    char text[KEY_TEXT_MAX];
    const char *texts[1] = {text};
    uint8_t print[KEY_PRINT_BYTES];
    assert_int_equal(key_print(world->authorities[0], print), 0);
    for (enum key_role impostor = KEY_MOUNT; impostor < KEY_NODE; impostor++) {
        serve(world, impostor);
        key_stranger(&clusters[0], print, text);
        assert_int_equal(call(world, texts, 1), -EKEYREJECTED);
        for (enum key_role role = KEY_MOUNT; role <= KEY_NODE; role++) {
            assert_int_equal(key_new(world->authorities[0], role, text), 0);
            assert_int_equal(call(world, texts, 1), -EKEYREJECTED);
        }
    }
}

/* A server of the other site, say, could send anything as a certificate. */
static void renewals_are_checked(struct world *world, char key[KEY_TEXT_MAX])
{
    char certificate[KEY_TEXT_MAX], other[KEY_TEXT_MAX];
    struct key_owner owner, wrong;
    assert_int_equal(key_read(key, &owner), 0);
    assert_false(key_is_due(&owner));
    assert_int_equal(net_use_keys(&(const char *){key}, 1), 0);
    while (key_next_end_s() == owner.ends_s)
        fiber_sleep(10 * NS_PER_MS);
    assert_int_equal(net_renew_key("nonsense"), -EINVAL);
    assert_int_equal(key_certify(key, &owner, certificate), -EINVAL); /* it may not sign */
    assert_int_equal(key_certify(world->authorities[1], &owner, certificate), 0);
    assert_int_equal(net_renew_key(certificate), -EINVAL);
    assert_int_equal(key_new_numbered(world->authorities[0], owner.role, owner.number, other), 0);
    assert_int_equal(net_renew_key(other), -EINVAL); /* for another secret */
    wrong = owner;
    wrong.role = KEY_ADMIN;
    assert_int_equal(key_certify(world->authorities[0], &wrong, certificate), 0);
    assert_int_equal(net_renew_key(certificate), -EINVAL);
    assert_false(linux_key_update(key));

    assert_int_equal(key_certify(world->authorities[0], &owner, certificate), 0);
    assert_null(strstr(certificate, "PRIVATE"));
    assert_int_equal(net_renew_key(certificate), 0);
    assert_int_equal(net_renew_key(certificate), -EINVAL); /* it does not last longer */
    assert_true(linux_key_update(key));
    assert_int_equal(call(world, &(const char *){key}, 1), 0);
    assert_true(world->seen.number == owner.number && world->seen.ends_s > owner.ends_s);
}

static void main_fiber(void *arg)
{
    struct world *world = arg;
    char mount[KEY_TEXT_MAX], foreign[KEY_TEXT_MAX], stranger[KEY_TEXT_MAX];
    const char *both[2] = {foreign, mount};
    const char *one[1] = {mount}, *wrong[1] = {foreign}, *none[1] = {stranger};
    uint8_t print[KEY_PRINT_BYTES];
    waitq_init(&world->progress);
    for (uint32_t i = 0; i < 2; i++)
        assert_int_equal(key_new_authority(&clusters[i], world->authorities[i]), 0);
    texts_are_checked(world);
    serve(world, KEY_NODE);
    assert_int_equal(key_new(world->authorities[0], KEY_MOUNT, mount), 0);
    assert_int_equal(key_new(world->authorities[1], KEY_ADMIN, foreign), 0);
    assert_int_equal(call(world, one, 1), 0);
    assert_int_equal(world->seen.role, KEY_MOUNT);
    assert_int_equal(call(world, both, 2), 0); /* the right one is chosen */
    assert_int_equal(world->seen.role, KEY_MOUNT);
    assert_int_equal(call(world, wrong, 1), -EKEYREJECTED);
    assert_int_equal(key_print(world->authorities[0], print), 0);
    key_stranger(&clusters[0], print, stranger);
    assert_int_equal(call(world, none, 1), 0);
    assert_int_equal(world->seen.role, KEY_STRANGER);
    print[5] ^= 1;
    key_stranger(&clusters[0], print, stranger);
    assert_int_equal(call(world, none, 1), -EKEYREJECTED);
    renewals_are_checked(world, mount);
    impostors_are_left(world);
    linux_reactor_stop(world->reactor);
}

static void test_keys(void **state)
{
    static struct world world;
    assert_int_equal(linux_reactor_new(&world.reactor), 0);
    reactor_spawn(world.reactor, "main", main_fiber, &world);
    assert_int_equal(linux_reactor_run(world.reactor), 0);
    assert_int_equal(world.messages, 4);
    linux_reactor_free(world.reactor);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_keys)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}

/* SPDX-License-Identifier: MIT */
/* Goal: what somebody between two ends changes, drops, repeats or moves never reaches the other
 * end as data, whether it was encrypted or readable; and nobody but the server decides which.
 * Method: both ends in memory, and a wire in between that the test writes to. That the records are
 * those of TLS 1.3, OpenSSL shows at the other end, here and in linux_test. */
#include "base/random.h"
#include "env/env_test_util.h"
#include "env/linux/linux_internal.h"
#include "env/tls_test_util.h"

enum { WIRE_ROOM = 1 << 20, KEY_ENDS = 1 << 23, KINDS = 2, PIECE = 1000 };

struct ends {
    struct linux_tls from;
    struct linux_tls to;
    struct buf *wire;
};

static void ends_meet(struct ends *ends, bool readable)
{
    *ends = (struct ends){.from.readable = readable, .to.readable = readable};
    for (uint32_t i = 0; i < TLS_SECRET_BYTES; i++) {
        ends->from.sends.secret[i] = ends->to.receives.secret[i] = (uint8_t)i;
        ends->to.sends.secret[i] = ends->from.receives.secret[i] = (uint8_t)(i + 100);
    }
    linux_records_begin(&ends->from);
    linux_records_begin(&ends->to);
    ends->wire = buf_new(WIRE_ROOM);
    ends->wire->bytes = 0;
    ends->from.out = ends->wire;
}

static void ends_part(struct ends *ends)
{
    linux_tls_fini(&ends->from);
    linux_tls_fini(&ends->to);
    buf_put(ends->wire);
}

static int open_next(struct linux_tls *tls, const uint8_t *data, size_t bytes, uint8_t *room)
{
    tls->in = data;
    tls->in_bytes = bytes;
    return linux_tls_open(tls, room);
}

/* Records of all sizes, over several keys, cut anywhere. */
static void test_all_arrives(void **state)
{
    static uint8_t data[3 * RECORD_BYTES], back[sizeof data], room[RECORD_BYTES];
    struct ends ends;
    struct random random;
    random_init(&random, 1);
    ends_meet(&ends, true);
    ends.from.sends.number = ends.to.receives.number = KEY_ENDS - 100;
    for (uint32_t i = 0; i < 500; i++) {
        uint32_t bytes = 1 + (uint32_t)random_below(&random, i % 9 ? 200 : sizeof data), got = 0;
        test_pattern(data, bytes, i);
        ends.wire->bytes = 0;
        ends.from.update_asked = i % 100 == 99;
        linux_tls_seal(&ends.from, data, bytes, i % 2);
        assert_true(ends.wire->bytes <= linux_tls_room(bytes, 1));
        assert_true(ends.wire->bytes >= linux_tls_missing(&ends.to, bytes));
        for (uint32_t at = 0; at < ends.wire->bytes;) {
            uint32_t piece = (uint32_t)random_below(&random, ends.wire->bytes - at) + 1;
            ends.to.in = ends.wire->data + at;
            ends.to.in_bytes = piece;
            at += piece;
            while (ends.to.in_bytes > 0) {
                int opened = linux_tls_open(&ends.to, room);
                assert_true(opened >= 0 && got + (uint32_t)opened <= bytes);
                memcpy(back + got, room, (size_t)opened);
                got += (uint32_t)opened;
            }
        }
        assert_int_equal(got, bytes);
        assert_memory_equal(back, data, bytes);
    }
    assert_true(ends.from.sends.number < 500); /* new keys were taken */
    ends_part(&ends);
}

/* No bit of a record can be another one, and no byte can be missing. */
static void test_changed(void **state)
{
    uint8_t data[PIECE], room[RECORD_BYTES], record[PIECE + 100];
    test_pattern(data, sizeof data, 1);
    for (uint32_t kind = 0; kind < KINDS; kind++) {
        uint32_t bits = PIECE * 8;
        for (uint32_t bit = 0; bit <= bits; bit++) { /* the last time nothing is changed */
            struct ends ends;
            ends_meet(&ends, true);
            linux_tls_seal(&ends.from, data, sizeof data, kind);
            uint32_t bytes = ends.wire->bytes;
            bits = bytes * 8;
            memcpy(record, ends.wire->data, bytes);
            if (bit < bits)
                record[bit / 8] ^= (uint8_t)(1u << bit % 8);
            int opened = open_next(&ends.to, record, bytes, room);
            assert_true(bit < bits ? opened <= 0 : opened == PIECE);
            ends_part(&ends);
        }
    }
}

/* One record too few, one twice, two in another order, one of another kind, or of our own. */
static void test_moved(void **state)
{
    enum { DROPPED, REPEATED, SWAPPED, RELABELLED, MIRRORED, WAYS };
    uint8_t data[PIECE], room[RECORD_BYTES];
    test_pattern(data, sizeof data, 1);
    for (uint32_t way = 0; way < KINDS * WAYS; way++) {
        struct ends ends;
        bool readable = way % KINDS;
        ends_meet(&ends, true);
        linux_tls_seal(&ends.from, data, sizeof data, readable);
        uint32_t first = ends.wire->bytes;
        linux_tls_seal(&ends.from, data, sizeof data, readable);
        uint8_t *wire = ends.wire->data;
        if (way / KINDS == RELABELLED)
            wire[0] = readable ? 23 : 201;
        struct linux_tls *to = way / KINDS == MIRRORED ? &ends.from : &ends.to;
        bool skips = way / KINDS == DROPPED || way / KINDS == SWAPPED;
        if (way / KINDS == REPEATED)
            assert_int_equal(open_next(to, wire, first, room), PIECE);
        assert_int_equal(open_next(to, wire + (skips ? first : 0), first, room), -ERR_CORRUPT_WIRE);
        ends_part(&ends);
    }
}

/* A connection that encrypts takes nothing readable, even from who has its keys. */
static void test_not_agreed(void **state)
{
    uint8_t data[PIECE] = {0}, room[RECORD_BYTES];
    struct ends ends;
    ends_meet(&ends, false);
    linux_tls_seal(&ends.from, data, sizeof data, true);
    assert_int_equal(open_next(&ends.to, ends.wire->data, ends.wire->bytes, room),
                     -ERR_CORRUPT_WIRE);
    ends_part(&ends);
}

/* ---- another hand ---------------------------------------------------------------------------- */

static void gone(struct conn *conn, void *context, int error)
{
    linux_reactor_stop(context);
}

static const struct conn_ops echo_ops = {.message = test_send_back, .closed = gone};

static void accepted(struct listener *listener, void *context, struct conn *conn)
{
    conn_set_ops(conn, &echo_ops, context);
}

/* OpenSSL takes a new key before each message, and wants us to do so. */
static void new_keys(void *arg)
{
    struct net_addr addr;
    struct listener *listener;
    struct test_peer peer;
    uint8_t back[sizeof(struct wire_header) + PIECE];
    struct wire_header header = {.type = TEST_RPC_TYPE, .payload_bytes = PIECE};
    wire_header_seal(&header, NULL);
    test_use_key();
    assert_int_equal(net_addr_parse("127.0.0.1:0", &addr), 0);
    assert_int_equal(net_listen(&addr, accepted, arg, &listener), 0);
    listener_addr(listener, &addr);
    test_peer_connect(&peer, &addr);
    for (uint32_t i = 0; i < 20; i++) {
        assert_int_equal(SSL_key_update(peer.ssl, SSL_KEY_UPDATE_REQUESTED), 1);
        assert_int_equal(test_peer_write(&peer, &header, sizeof header), sizeof header);
        test_pattern(back, PIECE, i);
        assert_int_equal(test_peer_write(&peer, back, PIECE), PIECE);
        for (int got = 0, count; got < (int)sizeof back; got += count) {
            count = test_peer_read(&peer, back + got, (int)sizeof back - got);
            assert_true(count > 0);
        }
        assert_true(test_pattern_is(back + sizeof header, PIECE, i));
    }
    test_peer_close(&peer);
}

/* ---- who decides ----------------------------------------------------------------------------- */

struct shake {
    struct tls_step step;
    struct linux_tls tls;
    struct waitq ended;
    uint8_t input[16 << 10];
};

static void shake_stepped(struct tls_step *step)
{
    waitq_wake_all(&container_of(step, struct shake, step)->ended);
}

/* Do the next step of one end with what the other one has put out. */
static may_yield int shake_on(struct linux_reactor *reactor, struct shake *shake,
                              const struct buf *heard, struct buf *says)
{
    memcpy(shake->input, heard->data, heard->bytes);
    shake->tls.in = shake->input;
    shake->tls.in_bytes = heard->bytes;
    shake->tls.out = says;
    says->bytes = 0;
    assert_true(linux_tls_step(reactor, &shake->step));
    assert_int_equal(waitq_wait(&shake->ended, env_now_ns() + 20 * NS_PER_S), 0);
    return shake->step.result;
}

/* The client's result. between: somebody between the ends takes its offer away. */
static may_yield int shake_hands(struct linux_reactor *reactor, bool wanted, bool between,
                                 struct shake ends[2])
{
    struct buf *words[2] = {buf_new(16 << 10), buf_new(16 << 10)};
    for (uint32_t i = 0; i < 2; i++) {
        ends[i] = (struct shake){.step = {.tls = &ends[i].tls, .done = shake_stepped}};
        waitq_init(&ends[i].ended);
        assert_int_equal(linux_tls_init(&ends[i].tls, reactor->keys, i == 0), 0);
    }
    ends[1].tls.readable = wanted;
    words[1]->bytes = 0;
    assert_int_equal(shake_on(reactor, &ends[0], words[1], words[0]), 0);
    uint8_t *offer = memmem(words[0]->data, words[0]->bytes, "claudefs-readable", 17);
    assert_non_null(offer);
    *offer ^= between;
    assert_int_equal(shake_on(reactor, &ends[1], words[0], words[1]), 0);
    int result = shake_on(reactor, &ends[0], words[1], words[0]);
    if (result > 0)
        assert_int_equal(shake_on(reactor, &ends[1], words[0], words[1]), 1);
    buf_put(words[0]);
    buf_put(words[1]);
    return result;
}

static void decide(void *arg)
{
    struct reactor *reactor = arg;
    static struct shake ends[2];
    test_use_key();
    for (uint32_t way = 0; way < 4; way++) {
        bool wanted = way % 2, between = way / 2;
        int result = shake_hands(linux_of(reactor), wanted, between, ends);
        assert_int_equal(result, between ? -ERR_CORRUPT_WIRE : 1);
        for (uint32_t i = 0; i < 2; i++) {
            if (!between)
                assert_int_equal(ends[i].tls.readable, wanted);
            linux_tls_fini(&ends[i].tls);
        }
    }
    linux_reactor_stop(reactor);
}

static void run(fiber_fn fn)
{
    struct reactor *reactor;
    assert_int_equal(linux_reactor_new(&reactor), 0);
    reactor_spawn(reactor, "main", fn, reactor);
    assert_int_equal(linux_reactor_run(reactor), 0);
    linux_reactor_free(reactor);
}

static void test_new_keys(void **state)
{
    run(new_keys);
}

static void test_server_decides(void **state)
{
    run(decide);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_all_arrives), cmocka_unit_test(test_changed),
        cmocka_unit_test(test_moved),       cmocka_unit_test(test_not_agreed),
        cmocka_unit_test(test_new_keys),    cmocka_unit_test(test_server_decides),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}

/* SPDX-License-Identifier: MIT */
/* Goal: a client that has a key and lies can only end its own link (F6 in fabric/fabric_link.c).
 * The server's owner gets nothing of the lie, and no room that it has granted is lost.
 * Method: both ends of a link lie in one reactor. The test speaks for the client, past its rules.
 *
 *     env_fabric_link_test [IP]    by the provider tcp; or by verbs, at the address of a device */
#include <stdlib.h>

#include "env/env_test_util.h"
#include "env/fabric/fabric_internal.h"
#include "env/gather.h"
#include "env/tls_test_util.h"

enum { BYTES = 64 << 10, ANSWERED = 100 };
#define PATIENCE_NS (60 * NS_PER_S)

struct end {
    struct conn *conn; /* NULL: it is over */
    struct fabric_port *port;
    struct fabric_link *link;
    uint32_t messages;
    uint32_t rooms; /* that it has granted */
    int error;
};

static const char *ip = "127.0.0.1";
static struct reactor *reactor;
static struct net_addr addr;
static struct end server, client;
static uint8_t memory[2 * BYTES]; /* the client's */

#define AWAIT(condition)                                                                           \
    for (const uint64_t end_ns = env_now_ns() + PATIENCE_NS; !(condition); fiber_sleep(NS_PER_MS)) \
    assert(env_now_ns() < end_ns)

/* ---- a link ---------------------------------------------------------------------------------- */

/* The server answers only the request with the number ANSWERED. */
static void arrived(struct conn *conn, void *context, struct msg *msg)
{
    struct end *end = context;
    struct wire_header reply = {.type = TEST_RPC_TYPE,
                                .flags = WIRE_REPLY,
                                .request_id = msg->header->request_id,
                                .payload_bytes = BYTES};
    end->messages++;
    if (end == &server && reply.request_id == ANSWERED) {
        struct buf *buf = buf_new(BYTES);
        test_pattern(buf->data, BYTES, reply.request_id);
        wire_header_seal(&reply, &reply + 1);
        conn_send(conn, &reply, sizeof reply, (struct buf_slice){buf, 0, BYTES});
        buf_put(buf);
    }
    msg_free(msg);
}

static int room(struct conn *conn, void *context, const struct wire_header *header)
{
    ((struct end *)context)->rooms++;
    return 1;
}

static void closed(struct conn *conn, void *context, int error)
{
    struct end *end = context;
    *end = (struct end){.port = end->port, .messages = end->messages, .error = error};
}

static const struct conn_ops ops = {.message = arrived, .closed = closed, .room = room};

static void accepted(struct listener *listener, void *context, struct conn *conn)
{
    server.conn = conn;
    conn_set_ops(conn, &ops, &server);
}

static may_yield int meet(void *context, uint32_t index)
{
    return fabric_meet(index ? client.port : server.port);
}

static may_yield void ports_meet(void)
{
    struct wire_fabric_req wish;
    struct wire_fabric_terms terms;
    server = client = (struct end){0};
    assert(net_connect(&addr, 0, &ops, &client, &client.conn) == 0);
    AWAIT(server.conn);
    fabric_wish(&addr, &wish);
    assert(fabric_listen(&wish, &terms, &server.port) == 0);
    assert(fabric_dial(&terms, &client.port) == 0);
    assert(gather_each(2, (struct gather_width){"meet", 2}, meet, NULL) == 0);
}

static void attach(struct end *end)
{
    fabric_attach(end->port, end->conn);
    end->link = container_of(end->conn->detour, struct fabric_link, detour);
}

static may_yield void link_begin(void)
{
    ports_meet();
    attach(&server);
    attach(&client);
    link_tell_state(client.link);
    link_tell_state(server.link);
    AWAIT(server.link->heard && client.link->heard);
}

static may_yield void link_finish(void)
{
    if (client.conn)
        conn_close(client.conn);
    AWAIT(!server.conn);
    AWAIT(list_empty(&fabric_self()->links) && fabric_self()->port_count == 0);
}

/* ---- the client's words ---------------------------------------------------------------------- */

static struct wire_header head_of(uint64_t id, uint32_t payload_bytes)
{
    struct wire_header head = {
        .type = TEST_RPC_TYPE, .request_id = id, .payload_bytes = payload_bytes};
    wire_header_seal(&head, &head + 1);
    return head;
}

static void say(struct wire_fabric_note_req note, struct wire_header head)
{
    poll_link(client.link);
    link_send_note(client.link, &note, &head);
}

/* A note that names the first half of the memory. The link drops the key at its end. */
static struct wire_fabric_note_req window(enum wire_note_kind kind)
{
    static const struct fabric_memory half = {.start = memory, .bytes = BYTES};
    struct port_rma rma = {.data = memory};
    struct port_key **key = &client.link->keys[KEYS_MAX - 1].key;
    if (!*key)
        *key = port_register(client.port, &half, PORT_PEER_READS | PORT_PEER_WRITES);
    port_name(client.port, *key, memory, &rma);
    client.link->awake = true; /* it serves RMA */
    return (struct wire_fabric_note_req){
        .kind = kind, .address = rma.address, .key = rma.key, .bytes = BYTES};
}

/* One frame with these bytes, and the doorbell. */
static void frame(const void *data, uint32_t bytes)
{
    struct fabric_link *link = client.link;
    struct buf out = {.data = port_slot(link->port, true, link->filled), .size = PORT_SLOT_BYTES};
    const struct wire_frame begin = {.after = link->tls_sent, .taken = link->taken};
    uint8_t text[sizeof begin + 256];
    memcpy(mempcpy(text, &begin, sizeof begin), data, bytes);
    link->records.out = &out;
    linux_tls_seal(&link->records, text, (uint32_t)sizeof begin + bytes, false);
    link->records.out = NULL;
    link->frame_bytes[link->filled++ % PORT_SLOTS] = (uint16_t)out.bytes;
    link_tell_state(link);
    poll_link(link);
}

/* ---- lies that end the link ------------------------------------------------------------------ */

static void fetch_with_a_foreign_key(void)
{
    struct wire_fabric_note_req note = window(NOTE_FETCH);
    note.key += 1000;
    say(note, head_of(1, BYTES));
}

static void fetch_beyond_the_key(void)
{
    struct wire_fabric_note_req note = window(NOTE_FETCH);
    note.address += BYTES / 2;
    say(note, head_of(1, BYTES));
}

static void fetch_with_a_stale_key(void)
{
    const struct wire_fabric_note_req note = window(NOTE_FETCH);
    port_key_drop(client.link->keys[KEYS_MAX - 1].key);
    client.link->keys[KEYS_MAX - 1].key = NULL;
    say(note, head_of(1, BYTES));
}

static void fetch_without_a_tag(void)
{
    say(window(NOTE_FETCH), head_of(1, BYTES));
}

static void fetch_of_another_length(void)
{
    say(window(NOTE_FETCH), head_of(1, 2 * BYTES));
}

static void offer_of_a_foreign_key(void)
{
    struct wire_fabric_note_req note = window(NOTE_OFFER);
    note.key += 1000;
    say(note, head_of(ANSWERED, 0));
}

static void offer_twice(void)
{
    say(window(NOTE_OFFER), head_of(1, 0));
    say(window(NOTE_OFFER), head_of(1, 0));
}

static void offer_too_many(void)
{
    for (uint64_t id = 0; id <= WINDOWS_MAX; id++)
        say(window(NOTE_OFFER), head_of(id, 0));
}

static void place_at_the_server(void)
{
    say(window(NOTE_PLACED), head_of(1, BYTES));
}

static void credit_for_frames_never_sent(void)
{
    client.link->taken++;
    link_tell_state(client.link);
}

static void more_frames_than_slots(void)
{
    client.link->filled = client.link->posted += PORT_SLOTS + 1;
    link_tell_state(client.link);
}

static void repeat_a_frame(void)
{
    struct fabric_link *link = client.link;
    const struct wire_header head = head_of(1, 0);
    frame(&head, sizeof head);
    memcpy(port_slot(link->port, true, 2), port_slot(link->port, true, 1), PORT_SLOT_BYTES);
    link->frame_bytes[link->filled++] = link->frame_bytes[1];
    link_tell_state(link);
}

/* The room for it would be lost for as long as the client says nothing more. */
static void begin_a_large_message_in_a_frame(void)
{
    const struct wire_header head = head_of(1, WIRE_PAYLOAD_MAX);
    frame(&head, sizeof head);
}

static void read_the_servers_memory(void)
{
    static struct port_rma rma;
    (void)window(NOTE_OFFER);
    rma = (struct port_rma){.data = server.port->slots, .bytes = 1, .key = 1};
    if (server.port->slots_key) /* a key has few bits, and can be guessed */
        port_name(server.port, server.port->slots_key, server.port->slots, &rma);
    rma.data = client.port->slots;
    rma.local = client.port->slots_key;
    assert(port_move(client.port, &rma, false) == 0);
    poll_link(client.link);
    while (client.conn && client.link->port) {
        poll_link(server.link);
        assert(!rma.op.done);
        fiber_sleep(NS_PER_MS);
    }
}

static may_yield void lies_end_the_link(void)
{
#define LIE(name, messages)                                                                        \
    {                                                                                              \
        #name, name, messages                                                                      \
    }
    static const struct {
        const char *name;
        may_yield void (*tell)(void);
        uint32_t messages; /* that were sound */
    } lies[] = {
        LIE(read_the_servers_memory, 0),
        LIE(fetch_with_a_foreign_key, 0),
        LIE(fetch_beyond_the_key, 0),
        LIE(fetch_with_a_stale_key, 0),
        LIE(fetch_without_a_tag, 0),
        LIE(fetch_of_another_length, 0),
        LIE(offer_of_a_foreign_key, 1),
        LIE(offer_twice, 1),
        LIE(offer_too_many, WINDOWS_MAX),
        LIE(place_at_the_server, 0),
        LIE(credit_for_frames_never_sent, 0),
        LIE(more_frames_than_slots, 0),
        LIE(repeat_a_frame, 1),
        LIE(begin_a_large_message_in_a_frame, 0),
    };
    for (size_t i = 0; i < ARRAY_COUNT(lies); i++) {
        print_message("%s\n", lies[i].name);
        link_begin();
        lies[i].tell();
        AWAIT(!server.conn);
        assert(server.messages == lies[i].messages);
        link_finish();
    }
}

/* ---- others ---------------------------------------------------------------------------------- */

/* The owner has granted room for it, and would never hear of it again. */
static may_yield void a_large_note_begins_before_the_link(void)
{
    static struct {
        struct wire_header header;
        struct wire_fabric_note_req note;
        uint8_t rest[2 * MSG_SMALL];
    } large;
    large.note.body.fixed_bytes = sizeof large.note;
    large.note.sent = large.note.taken = 1;
    large.header = (struct wire_header){.type = RPC_FABRIC_NOTE,
                                        .body_bytes = sizeof large - sizeof large.header};
    wire_header_seal(&large.header, &large.note);
    ports_meet();
    conn_send_plain(client.conn, &large, MSG_SMALL, (struct buf_slice){0});
    AWAIT(server.rooms == 1);
    attach(&server);
    conn_send_plain(client.conn, (uint8_t *)&large + MSG_SMALL, sizeof large - MSG_SMALL,
                    (struct buf_slice){0});
    AWAIT(!server.conn || server.link->heard);
    assert(server.error == -ERR_CORRUPT_WIRE);
    fabric_port_close(client.port);
    link_finish();
}

static bool is_unfinished(void)
{
    struct conn_progress progress;
    conn_progress(server.conn, &progress);
    return progress.unfinished;
}

/* By that, the owner ends a connection that holds room and stands still. */
static may_yield void half_a_message_is_unfinished(void)
{
    const struct wire_header head = head_of(1, 2 * MSG_SMALL);
    link_begin();
    AWAIT(!is_unfinished());
    frame(&head, sizeof head);
    AWAIT(server.rooms == 1);
    AWAIT(conn_backlog(server.conn) == 0);
    assert(is_unfinished());
    link_finish();
}

static may_yield void a_client_dies_in_a_transfer(void)
{
    for (uint32_t turns = 0; turns < 8; turns++) {
        const struct wire_header head = head_of(ANSWERED, 0);
        link_begin();
        conn_send_offer(client.conn, &head, sizeof head, (struct fabric_room){NULL, BYTES});
        test_send(client.conn, 1, 8, 4 << 20);
        AWAIT(server.messages > 0);
        for (uint32_t i = 0; i < turns; i++)
            fiber_sleep(1);
        link_finish();
        assert(net_backlog() == 0);
    }
}

/* Two memories may overlap. A request for one of them then may have the key of the other. */
static may_yield void memory_goes_while_it_is_used(void)
{
    struct fabric_memory first = {.start = memory, .bytes = sizeof memory}, second = first;
    const struct wire_header head = head_of(ANSWERED, 0);
    link_begin();
    fabric_memory_add(&first);
    fabric_memory_add(&second);
    conn_send_offer(client.conn, &head, sizeof head, (struct fabric_room){memory, BYTES});
    fabric_memory_remove(&first);
    AWAIT(client.messages == 1 || !client.conn);
    assert(client.conn && test_pattern_is(memory, BYTES, ANSWERED));
    fabric_memory_remove(&second);
    link_finish();
}

static may_yield void run(void *arg)
{
    may_yield void (*const *test)(void) = arg;
    struct listener *listener;
    char text[64];
    test_use_key();
    net_encrypt_data(false);
    fabric_start(FABRIC_SERVER);
    (void)snprintf(text, sizeof text, "%s:0", ip);
    assert(net_addr_parse(text, &addr) == 0 && net_listen(&addr, accepted, NULL, &listener) == 0);
    listener_addr(listener, &addr);
    (*test)();
    linux_reactor_stop(reactor);
}

static void in_a_reactor(void **state)
{
    assert_int_equal(linux_reactor_new(&reactor), 0);
    reactor_spawn(reactor, "main", run, state);
    assert_int_equal(linux_reactor_run(reactor), 0);
    linux_reactor_free(reactor);
}

int main(int argc, char **argv)
{
#define TEST(name)                                                                                 \
    {                                                                                              \
        #name, in_a_reactor, NULL, NULL, (void *)(uintptr_t)name                                   \
    }
    const struct CMUnitTest tests[] = {
        TEST(lies_end_the_link),
        TEST(a_large_note_begins_before_the_link),
        TEST(half_a_message_is_unfinished),
        TEST(a_client_dies_in_a_transfer),
        TEST(memory_goes_while_it_is_used),
    };
    ip = argc > 1 ? argv[1] : ip;
    setenv("CLAUDEFS_FABRIC", argc > 1 ? "verbs" : "tcp", 1);
    setenv("CLAUDEFS_FABRIC_POLL_US", "1000000", 1);
    return cmocka_run_group_tests(tests, NULL, NULL);
}

/* SPDX-License-Identifier: MIT */
/* A row of spoken: one end of a fabric's link, whose other end says anything by both lanes.
 *
 * The input is a byte of enum terms, and a list of events: a byte of enum act, then what arrives.
 * The port and the connection are fakes that take all that is sent. */
#include "decoder.h"
#include "env/fabric/fabric_internal.h"

enum terms { SERVES = 1, SEALED = 2, SHORT_OF_ROOM = 4 };
enum act { BY_TLS, BY_FRAME, BY_BARE_FRAME, OWNER_READS, OWNER_WRITES, OWNER_RESUMES, ACTS };
enum { EVENTS_MAX = 256, TRUE_MESSAGES = 3 };

static struct {
    struct conn conn;
    struct fabric_port port;
    struct fabric_link *link;
    struct msg_parser parser; /* of the connection */
    struct linux_tls peer;
    struct buf_slice payload;
    uint8_t terms;
    uint32_t frames, messages, requests;
} end;

/* ---- below the link ------------------------------------------------------------------------- */

INSTEAD_OF(port_receive);
int __wrap_port_receive(struct fabric_port *port, uint32_t frame)
{
    port->receives[frame % PORT_SLOTS].done = false;
    return 0;
}

INSTEAD_OF(port_send);
int __wrap_port_send(struct fabric_port *port, uint32_t frame, uint32_t bytes)
{
    assert(bytes <= PORT_SLOT_BYTES);
    return 0;
}

INSTEAD_OF(port_move);
int __wrap_port_move(struct fabric_port *port, struct port_rma *rma, bool writes)
{
    memset(rma->data, 0, rma->bytes);
    rma->op.done = true;
    return rma->key == 0 ? 0 : -ERR_CONN_LOST;
}

INSTEAD_OF(port_poll);
int __wrap_port_poll(struct fabric_port *port)
{
    return 0;
}

INSTEAD_OF(port_register);
struct port_key *__wrap_port_register(struct fabric_port *port, const struct fabric_memory *memory,
                                      uint32_t access)
{
    return mem_alloc(1);
}

INSTEAD_OF(port_key_drop);
void __wrap_port_key_drop(struct port_key *key)
{
    mem_free(key);
}

INSTEAD_OF(port_name);
void __wrap_port_name(const struct fabric_port *port, struct port_key *key, const uint8_t *start,
                      struct port_rma *rma)
{
}

INSTEAD_OF(port_stop);
void __wrap_port_stop(struct fabric_port *port)
{
}

INSTEAD_OF(fabric_port_close);
void __wrap_fabric_port_close(struct fabric_port *port)
{
}

static void swallow(struct conn *conn, const void *head, uint32_t head_bytes,
                    const struct buf_slice *payload)
{
    decoder_use(head, head_bytes);
}

static void ignore(struct conn *conn)
{
}

/* ---- its owner ------------------------------------------------------------------------------ */

static struct wire_header head_of(uint16_t type, uint16_t flags, uint64_t id, uint32_t bytes)
{
    struct wire_header head = {
        .type = type, .flags = flags, .request_id = id, .payload_bytes = bytes};
    wire_header_seal(&head, "");
    return head;
}

static void arrived(struct conn *conn, void *context, struct msg *msg)
{
    const struct buf_slice payload =
        msg->header->type == RPC_OBJ_READ ? end.payload : (struct buf_slice){0};
    const struct wire_header reply =
        head_of(msg->header->type, WIRE_REPLY, msg->header->request_id, payload.bytes);
    assert(msg->header->type != RPC_FABRIC_NOTE &&
           msg->payload_bytes == msg->header->payload_bytes);
    decoder_use(msg->body, msg->body_bytes);
    if (msg->payload_bytes > 0)
        decoder_use(msg->payload->data, msg->payload_bytes);
    if (!(msg->header->flags & WIRE_REPLY))
        conn_send(conn, &reply, sizeof reply, payload);
    end.messages++;
    msg_free(msg);
}

static int room(struct conn *conn, void *context, const struct wire_header *header)
{
    return !(end.terms & SHORT_OF_ROOM);
}

static void closed(struct conn *conn, void *context, int error)
{
}

static void ask(bool reads)
{
    const struct wire_header head = head_of(reads ? RPC_OBJ_READ : RPC_OBJ_WRITE, 0, ++end.requests,
                                            reads ? 0 : end.payload.bytes);
    if (reads)
        conn_send_offer(&end.conn, &head, sizeof head,
                        (struct fabric_room){NULL, end.payload.bytes});
    else
        conn_send(&end.conn, &head, sizeof head, end.payload);
}

/* ---- events --------------------------------------------------------------------------------- */

/* What a paused connection does not read was never sent. */
static void by_tls(const uint8_t *data, size_t bytes)
{
    while (bytes > 0 && !end.conn.over && !end.conn.paused) {
        struct msg *msg = NULL;
        if (msg_parser_waits(&end.parser))
            msg_parser_begin(&end.parser);
        int result = msg_parser_feed(&end.parser, &data, &bytes, &msg);
        if (result == PARSED_MESSAGE)
            conn_deliver(&end.conn, msg);
        else if (result == PARSED_ROOM)
            result = conn_ask_room(&end.conn, &end.parser.header);
        if (result < 0)
            conn_abort(&end.conn, result);
    }
}

static void by_frame(struct slice text, bool seals)
{
    struct port_op *op = &end.port.receives[(end.frames + 1) % PORT_SLOTS];
    if (op->done || (seals ? linux_tls_room(text.bytes, 0) : text.bytes) > PORT_SLOT_BYTES)
        return;
    struct buf out = {.data = port_slot(&end.port, false, ++end.frames), .size = PORT_SLOT_BYTES};
    end.peer.out = &out;
    if (seals)
        linux_tls_seal(&end.peer, text.data, text.bytes, false);
    else
        memcpy(out.data, text.data, text.bytes);
    end.peer.out = NULL;
    *op = (struct port_op){.bytes = seals ? out.bytes : text.bytes, .done = true};
}

static void happen(struct slice event)
{
    struct reader at;
    reader_init(&at, event.data, event.bytes);
    const uint32_t act = decoder_byte(&at) % ACTS;
    if (act == BY_TLS)
        by_tls(at.cursor, reader_left(&at));
    else if (act == BY_FRAME || act == BY_BARE_FRAME)
        by_frame(decoder_rest(&at), act == BY_FRAME && end.terms & SEALED);
    else if (act != OWNER_RESUMES)
        ask(act == OWNER_READS);
    else if (end.link->owner_paused)
        conn_resume(&end.conn);
    while (link_poll(end.link))
        continue;
}

/* It does not yield, so neither the fabric's timer nor the link's hook runs. */
bool spoken_fabric(struct reader *input)
{
    static const struct conn_ops ops = {.message = arrived, .closed = closed, .room = room};
    static uint8_t slots[2 * PORT_SLOTS * PORT_SLOT_BYTES];
    static struct linux_reactor spare; /* for its room to seal a record */
    struct reactor *reactor = reactor_self();
    const struct env_backend *usual = reactor->backend;
    struct env_backend backend = *usual;
    struct fabric fabric = {.reactor = &spare};
    struct slice event;
    backend.conn_send = swallow;
    backend.conn_close = backend.conn_resume = ignore;
    reactor->backend = &backend;
    reactor->fabric = &fabric;
    list_init(&fabric.links);
    list_init(&fabric.memories);
    poll_init(&fabric);

    memset(&end, 0, sizeof end);
    end.terms = decoder_byte(input);
    end.payload = (struct buf_slice){buf_new(WINDOW_BYTES_MIN), 0, WINDOW_BYTES_MIN};
    end.port.terms.provider = end.terms & SEALED ? FABRIC_TCP : FABRIC_SHM;
    end.port.terms.windows = 1;
    end.port.serves = end.terms & SERVES;
    end.port.slots = slots;
    if (end.terms & SEALED)
        linux_records_begin(&end.peer);
    msg_parser_init(&end.parser);
    conn_init(&end.conn, reactor, &(struct net_addr){0});
    conn_set_ops(&end.conn, &ops, NULL);
    fabric_attach(&end.port, &end.conn);
    end.link = container_of(end.conn.detour, struct fabric_link, detour);

    for (uint32_t i = 0; i < EVENTS_MAX && end.link->port && fuzz_next(input, &event); i++)
        happen(event);

    if (!end.conn.over)
        conn_close(&end.conn);
    link_free(end.link);
    msg_parser_fini(&end.parser);
    linux_records_end(&end.peer);
    timer_cancel(&fabric.timer);
    reactor->fabric = NULL;
    reactor->backend = usual;
    return end.messages >= TRUE_MESSAGES;
}

/* ---- true events ---------------------------------------------------------------------------- */

/* Frames come before all messages by TLS but the first NOTE_STATE. */
static void put_event(struct writer *input, uint8_t act, const void *data, size_t bytes)
{
    const struct wire_frame frame = {.taken = 1};
    const size_t before = act == BY_FRAME ? sizeof frame : 0;
    writer_u16(input, (uint16_t)(1 + before + bytes));
    writer_put(input, &act, 1);
    writer_put(input, &frame, before);
    writer_put(input, data, bytes);
}

static void put_note(struct writer *input, uint8_t act, uint32_t kind, struct wire_header tail)
{
    struct {
        struct wire_header head;
        struct wire_fabric_note_req note;
        struct wire_header tail;
    } message = {{.type = RPC_FABRIC_NOTE, .body_bytes = sizeof message.note + sizeof tail},
                 {.body.fixed_bytes = sizeof message.note,
                  .kind = kind,
                  .awake = 1,
                  .sent = 3,
                  .taken = 1,
                  .bytes = WINDOW_BYTES_MIN},
                 tail};
    wire_header_seal(&message.head, &message.note);
    put_event(input, act, &message, sizeof message);
}

void spoken_fabric_make_server(struct writer *input)
{
    const struct wire_header ping = head_of(RPC_PING, 0, 1, 0);
    writer_put(input, &(uint8_t){SERVES | SEALED}, 1);
    put_note(input, BY_TLS, NOTE_STATE, ping);
    put_event(input, BY_FRAME, &ping, sizeof ping);
    put_note(input, BY_FRAME, NOTE_OFFER, head_of(RPC_OBJ_READ, 0, 2, 0));
    put_event(input, BY_TLS, &ping, sizeof ping);
    /* It has no tag, so it is delivered only if the terms lose SEALED. */
    put_note(input, BY_TLS, NOTE_FETCH, head_of(RPC_OBJ_WRITE, 0, 3, WINDOW_BYTES_MIN));
    put_event(input, OWNER_RESUMES, "", 0);
}

void spoken_fabric_make_client(struct writer *input)
{
    const struct wire_header written = head_of(RPC_OBJ_WRITE, WIRE_REPLY, 2, 0),
                             ping = head_of(RPC_PING, 0, 1, 0);
    writer_put(input, "", 1);
    put_event(input, OWNER_READS, "", 0);
    put_event(input, OWNER_WRITES, "", 0);
    put_note(input, BY_TLS, NOTE_STATE, ping);
    put_note(input, BY_FRAME, NOTE_PLACED, head_of(RPC_OBJ_READ, WIRE_REPLY, 1, WINDOW_BYTES_MIN));
    put_event(input, BY_FRAME, &written, sizeof written);
    put_event(input, BY_TLS, &ping, sizeof ping);
    const struct wire_header large = head_of(RPC_OBJ_READ, WIRE_REPLY, 3, MSG_SMALL + 1);
    put_event(input, BY_TLS, &large, sizeof large);
    put_event(input, OWNER_RESUMES, "", 0);
    put_event(input, BY_TLS, mem_zalloc(large.payload_bytes), large.payload_bytes);
}

/* ---- before there is a link: the request FABRIC and its answer ------------------------------ */

static bool bargains;

/* The helper would open the port by libfabric. */
INSTEAD_OF(linux_thread_start);
int __wrap_linux_thread_start(const char *name, void (*fn)(void *arg), void *arg,
                              struct linux_thread **ret_thread)
{
    if (!bargains)
        return __real_linux_thread_start(name, fn, arg, ret_thread);
    struct fabric_port *port = arg;
    assert(port->terms.provider < FABRIC_PROVIDERS);
    port->task_result = 0;
    return 0;
}

INSTEAD_OF(linux_thread_join);
void __wrap_linux_thread_join(struct linux_thread *thread)
{
    if (!bargains)
        __real_linux_thread_join(thread);
}

/* A byte with our providers, a client's wish, and a server's terms. */
bool spoken_fabric_terms(struct reader *input)
{
    static struct linux_reactor spare;
    struct fabric fabric = {
        .reactor = &spare, .host = 1, .providers = decoder_byte(input) % (1u << FABRIC_PROVIDERS)};
    struct wire_fabric_req wish;
    struct wire_fabric_terms theirs, ours;
    struct fabric_port *port;
    reader_copy(input, &wish, sizeof wish);
    reader_copy(input, &theirs, sizeof theirs);
    list_init(&fabric.ports);
    reactor_self()->fabric = &fabric;
    bargains = true;
    const bool listens = fabric_listen(&wish, &ours, &port) == 0;
    assert(!listens || (fabric.providers & wish.providers) >> ours.provider & 1);
    const bool dials = fabric_dial(&theirs, &port) == 0;
    bargains = false;
    reactor_self()->fabric = NULL;
    return listens && dials;
}

void spoken_fabric_make_terms(struct writer *input)
{
    const uint8_t providers = 1 << FABRIC_SHM | 1 << FABRIC_TCP;
    const struct wire_fabric_req wish = {.providers = providers, .host = 1};
    const struct wire_fabric_terms terms = {.provider = FABRIC_TCP};
    writer_put(input, &providers, sizeof providers);
    writer_put(input, &wish, sizeof wish);
    writer_put(input, &terms, sizeof terms);
}

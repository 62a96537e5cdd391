/* SPDX-License-Identifier: MIT */
/* A link: a TLS connection, and an endpoint of libfabric beside it.
 *
 * Problem. A fabric is fast while both ends poll. TLS knows who is there, wakes a sleeper, and
 * notices a death. The owner of the connection wants one stream of messages.
 *
 * Picture. The link stands between the connection and its owner. Each message takes one lane.
 *
 *     conn_send --+-- small, and both ends are awake --> frames --> link_poll ---+--> owner
 *                 +-- else ----------------------------> TLS -----> tls_message -+
 *                 `-- a large payload: RMA by the server, and a note (fabric_window.c)
 *
 * Invariants.
 * F1. Messages arrive in the order in which they were sent. A frame says how many messages went by
 *     TLS before it. A message by TLS that follows frames has a NOTE_STATE before it, which says
 *     how many frames were sent. The connection is paused until those have been delivered.
 * F2. No frame is forgotten. An end that hears that the other one sleeps, or goes to sleep itself,
 *     sends NOTE_STATE if frames have left since the last one. That is the doorbell.
 * F3. A frame is sent only if the other end has a slot for it. So nothing queues here: a message
 *     without slots goes by TLS, and counts in the backlog there.
 * F4. Frames that leave the host are TLS records, with keys that came over the connection. A frame
 *     that was forged, repeated or dropped ends the link. Frames on shm are plain.
 * F5. The endpoint ends with the connection, in the same call. The other end's death and a revoked
 *     key end the connection. Any failure of the endpoint ends the connection, too.
 * F6. Nothing that the other end says is believed. What does not fit these rules ends the link.
 * F7. Only the turn hook frees a link, so a caller may look at `port` after any delivery.
 * F8. Room that the owner has granted is for a message that the owner gets. Until then the
 *     connection is unfinished (conn_progress), so the owner can end one that stands still.
 *
 * Not here. Who polls: fabric_poll.c. libfabric: fabric_port.h. The terms: net/rpc_fabric.c. */
#include "env/fabric/fabric_internal.h"

#include <string.h>

#include "base/log.h"

enum { SEAL_ROOM = 64 }; /* what a record adds to a frame, with a new key before it */

static struct fabric_link *link_of(struct conn_detour *detour)
{
    return container_of(detour, struct fabric_link, detour);
}

/* ---- the end --------------------------------------------------------------------------------- */

/* F5 */
static void link_stop(struct fabric_link *link)
{
    if (!link->port)
        return;
    port_stop(link->port);
    windows_fini(link);
    link->fabric->status.links[link->port->terms.provider]--;
    fabric_port_close(link->port);
    link->port = NULL;
}

void link_free(struct fabric_link *link)
{
    link_stop(link);
    list_remove(&link->link);
    list_remove(&link->poll_link);
    list_remove(&link->end.link);
    msg_parser_fini(&link->parser);
    linux_records_end(&link->records);
    mem_free(link->plain);
    mem_free(link);
}

/* The connection is over. */
static void link_detach(struct fabric_link *link)
{
    link_stop(link);
    link->conn->detour = NULL;
    link->conn = NULL;
    turn_hook_schedule(&link->end);
}

void link_break(struct fabric_link *link, int error)
{
    char peer[NET_ADDR_TEXT_MAX];
    if (!link->port)
        return;
    net_addr_print(&link->conn->peer, peer);
    log_info("fabric-lost", "peer=%s why=\"%s\"", peer,
             link->port->why[0] ? link->port->why : error_text(error));
    link->error = error;
    link_stop(link);
    turn_hook_schedule(&link->end);
}

/* F7 */
static void link_end(struct turn_hook *hook)
{
    struct fabric_link *link = container_of(hook, struct fabric_link, end);
    if (link->conn)
        conn_abort(link->conn, link->error);
    assert(!link->conn);
    link_free(link);
}

/* ---- sending --------------------------------------------------------------------------------- */

struct note_message {
    struct wire_header header;
    struct wire_fabric_note_req note;
    uint8_t tail[NOTE_HEAD_MAX];
};

/* The note and the tail are set. Returns the length of all. */
static uint32_t note_seal(struct note_message *message, uint32_t tail_bytes)
{
    message->note.body = (struct wire_body){.fixed_bytes = sizeof message->note};
    message->header = (struct wire_header){
        .type = RPC_FABRIC_NOTE, .body_bytes = (uint32_t)sizeof message->note + tail_bytes};
    wire_header_seal(&message->header, &message->note);
    return (uint32_t)sizeof message->header + message->header.body_bytes;
}

void link_tell_state(struct fabric_link *link)
{
    struct note_message message;
    message.note = (struct wire_fabric_note_req){
        .kind = NOTE_STATE, .awake = link->awake, .sent = link->filled, .taken = link->taken};
    link->marked = link->filled;
    link->told = link->taken;
    link->spoke = true;
    conn_send_plain(link->conn, &message, note_seal(&message, 0), (struct buf_slice){0});
}

static void frames_post(struct fabric_link *link)
{
    while (link->port && link->posted != link->filled) {
        int result =
            port_send(link->port, link->posted, link->frame_bytes[link->posted % PORT_SLOTS]);
        if (result == -EAGAIN)
            return;
        if (result < 0)
            link_break(link, result);
        link->posted++;
    }
}

static uint32_t frame_room(const struct fabric_link *link)
{
    return PORT_SLOT_BYTES - (uint32_t)sizeof(struct wire_frame) - (link->sealed ? SEAL_ROOM : 0);
}

/* Fill the next slot from the parts, which become shorter. */
static void frame_fill(struct fabric_link *link, struct slice parts[2])
{
    uint8_t *slot = port_slot(link->port, true, link->filled);
    uint8_t *text = link->sealed ? link->fabric->reactor->record : slot;
    const struct wire_frame frame = {.after = link->tls_sent, .taken = link->taken};
    uint32_t bytes = sizeof frame, room = frame_room(link);
    memcpy(text, &frame, sizeof frame);
    for (uint32_t i = 0; i < 2; i++) {
        const uint32_t run = (uint32_t)MIN(parts[i].bytes, (size_t)room);
        if (run == 0)
            continue;
        memcpy(text + bytes, parts[i].data, run);
        parts[i] = slice_of((const uint8_t *)parts[i].data + run, parts[i].bytes - run);
        bytes += run;
        room -= run;
    }
    if (link->sealed) { /* F4 */
        struct buf out = {.data = slot, .size = PORT_SLOT_BYTES};
        link->records.out = &out;
        linux_tls_seal(&link->records, text, bytes, false);
        link->records.out = NULL;
        bytes = out.bytes;
    }
    link->frame_bytes[link->filled++ % PORT_SLOTS] = (uint16_t)bytes;
    link->told = link->taken;
    link->moved_bytes += bytes;
}

/* F3 */
static bool fits_frames(const struct fabric_link *link, uint32_t bytes)
{
    return link->awake && link->peer_awake && bytes <= FRAMED_BYTES_MAX &&
           link->filled - link->peer_taken + div_up(bytes, frame_room(link)) <= PORT_SLOTS;
}

void link_send(struct fabric_link *link, const void *head, uint32_t head_bytes,
               struct buf_slice payload)
{
    poll_sends(link);
    if (fits_frames(link, head_bytes + payload.bytes)) {
        struct slice parts[2] = {
            slice_of(head, head_bytes),
            slice_of(payload.bytes ? buf_slice_data(&payload) : NULL, payload.bytes)};
        while (parts[0].bytes + parts[1].bytes > 0)
            frame_fill(link, parts);
        link->fabric->status.messages++;
        frames_post(link);
        return;
    }
    if (link->marked != link->filled || link->taken - link->told >= PORT_SLOTS / 2)
        link_tell_state(link); /* F1; or the other end is short of slots */
    link->tls_sent += link->spoke;
    conn_send_plain(link->conn, head, head_bytes, payload);
}

void link_send_note(struct fabric_link *link, const struct wire_fabric_note_req *note,
                    const struct wire_header *head)
{
    struct note_message message;
    const uint32_t head_bytes = (uint32_t)sizeof *head + head->body_bytes;
    assert(head_bytes <= sizeof message.tail);
    message.note = *note;
    memcpy(message.tail, head, head_bytes);
    link_send(link, &message, note_seal(&message, head_bytes), (struct buf_slice){0});
}

/* ---- receiving ------------------------------------------------------------------------------- */

static bool delivers(const struct fabric_link *link)
{
    return link->port && !link->owner_paused && link->fetch.state == WINDOW_FREE;
}

static bool owes_frames(const struct fabric_link *link)
{
    return (int32_t)(link->owed - link->taken) > 0;
}

static int ask_room(struct fabric_link *link, const struct wire_header *header)
{
    if (header->type == RPC_FABRIC_NOTE)
        return -ERR_CORRUPT_WIRE; /* notes are small */
    const int result = link->ops->room ? link->ops->room(link->conn, link->context, header) : 1;
    link->owner_paused = result == 0;
    return result;
}

bool link_ask_room(struct fabric_link *link, const struct wire_header *header)
{
    const int result = ask_room(link, header);
    if (result < 0)
        link_break(link, result);
    return result >= 0;
}

void link_deliver(struct fabric_link *link, struct msg *msg)
{
    link->ops->message(link->conn, link->context, msg);
}

/* A large note may have begun before the link: F8. */
static bool note_read(const struct msg *msg, struct wire_fabric_note_req *ret_note,
                      struct slice *ret_tail)
{
    struct reader reader;
    reader_init(&reader, msg->body, msg->body_bytes);
    if (msg->payload_bytes > 0 || !msg_is_small(msg->header) ||
        !wire_body_take(&reader, ret_note, sizeof *ret_note))
        return false;
    *ret_tail = slice_of(reader.cursor, reader_left(&reader));
    return true;
}

/* It is the next one of the stream, by either lane. */
static void message_take(struct fabric_link *link, struct msg *msg)
{
    struct wire_fabric_note_req note;
    struct slice tail;
    poll_hears(link);
    if (msg->header->type != RPC_FABRIC_NOTE) {
        if (msg->header->flags & WIRE_REPLY)
            windows_answered(link, msg->header->request_id);
        link_deliver(link, msg);
        return;
    }
    int result = note_read(msg, &note, &tail) ? windows_take(link, &note, tail) : -ERR_CORRUPT_WIRE;
    msg_free(msg);
    if (result < 0)
        link_break(link, result);
}

/* F6. Counts that come by the two lanes may overtake each other. */
static bool credit_take(struct fabric_link *link, uint32_t taken)
{
    if ((int32_t)(taken - link->posted) > 0)
        return false;
    if ((int32_t)(taken - link->peer_taken) > 0)
        link->peer_taken = taken;
    return true;
}

/* 1: the next frame is open. 0: it has not come. */
static int frame_open(struct fabric_link *link)
{
    const struct port_op *op = &link->port->receives[link->taken % PORT_SLOTS];
    const uint8_t *text = port_slot(link->port, false, link->taken);
    struct wire_frame frame;
    if (!op->done || !link->heard)
        return 0;
    int bytes = (int)op->bytes;
    if (link->sealed) { /* F4 */
        link->records.in = text;
        link->records.in_bytes = op->bytes;
        bytes = linux_tls_open(&link->records, link->plain);
        text = link->plain;
    }
    if (bytes <= (int)sizeof frame || link->records.in_bytes > 0)
        return -ERR_CORRUPT_WIRE;
    memcpy(&frame, text, sizeof frame);
    link->after = frame.after;
    link->cursor = text + sizeof frame;
    link->left = (size_t)bytes - sizeof frame;
    link->in_frame = true;
    link->moved_bytes += op->bytes;
    return credit_take(link, frame.taken) ? 1 : -ERR_CORRUPT_WIRE;
}

/* Use the open frame, or its beginning. */
static int frame_take(struct fabric_link *link)
{
    struct msg *msg = NULL;
    if (msg_parser_waits(&link->parser))
        msg_parser_begin(&link->parser);
    int result = msg_parser_feed(&link->parser, &link->cursor, &link->left, &msg);
    const struct wire_header *header = &link->parser.header;
    if (result == PARSED_ROOM && header->body_bytes + header->payload_bytes > FRAMED_BYTES_MAX)
        return -ERR_CORRUPT_WIRE;
    if (result == PARSED_ROOM)
        return MIN(ask_room(link, header), 0);
    if (result < 0)
        return result;
    link->in_frame = false;
    result = link->left > 0 ? -ERR_CORRUPT_WIRE : port_receive(link->port, link->taken++);
    if (result < 0 || !msg) {
        msg_free(msg);
        return result == -EAGAIN ? -ERR_CONN_LOST : result; /* its queue is longer than our slots */
    }
    link->fabric->status.messages++;
    message_take(link, msg);
    return 0;
}

/* True: there were some. */
static bool frames_take(struct fabric_link *link)
{
    const uint32_t before = link->taken;
    int result = 0;
    while (result >= 0 && delivers(link)) {
        result = link->in_frame ? 1 : frame_open(link);
        if (result <= 0 || (int32_t)(link->after - link->tls_heard) > 0) /* F1 */
            break;
        const bool in_turn = link->after == link->tls_heard && !link->tls_inside;
        result = in_turn ? frame_take(link) : -ERR_CORRUPT_WIRE;
    }
    if (result < 0)
        link_break(link, result);
    return link->taken != before;
}

static bool takes_tls(const struct fabric_link *link)
{
    return delivers(link) && !owes_frames(link);
}

/* F6 */
static bool tls_is_in_turn(const struct fabric_link *link)
{
    return takes_tls(link) && link->taken == link->owed && link->parser.header_have == 0;
}

static bool state_take(struct fabric_link *link, const struct wire_fabric_note_req *note)
{
    if (!credit_take(link, note->taken) || (int32_t)(note->sent - link->taken) > PORT_SLOTS)
        return false;
    link->heard = true;
    link->owed = note->sent;
    link->peer_awake = note->awake;
    if (!link->peer_awake && link->marked != link->filled)
        link_tell_state(link); /* F2 */
    if (owes_frames(link))
        poll_link(link);
    return true;
}

static void tls_message(struct conn *conn, void *context, struct msg *msg)
{
    struct fabric_link *link = context;
    struct wire_fabric_note_req note;
    struct slice tail;
    const bool is_state = msg->header->type == RPC_FABRIC_NOTE && note_read(msg, &note, &tail) &&
                          note.kind == NOTE_STATE;
    const bool is_next = !is_state && tls_is_in_turn(link);
    link->tls_inside = false;
    if (is_next) {
        link->tls_heard += link->heard;
        message_take(link, msg);
    } else {
        msg_free(msg);
        if (link->port && !(is_state && state_take(link, &note)))
            link_break(link, -ERR_CORRUPT_WIRE);
    }
    if (link->conn)
        conn->paused = !takes_tls(link); /* F1 */
}

static int tls_room(struct conn *conn, void *context, const struct wire_header *header)
{
    struct fabric_link *link = context;
    if (!tls_is_in_turn(link))
        return link->port ? -ERR_CORRUPT_WIRE : link->error;
    link->tls_inside = true;
    return ask_room(link, header);
}

bool link_poll(struct fabric_link *link)
{
    if (!link->port)
        return false;
    const int done = port_poll(link->port);
    if (done < 0)
        link_break(link, done);
    frames_post(link);
    bool worked = done != 0;
    worked |= link->port && windows_poll(link);
    worked |= frames_take(link);
    if (takes_tls(link) && link->conn->paused) {
        conn_resume_plain(link->conn);
        worked = true;
    }
    return worked;
}

bool link_has_duty(const struct fabric_link *link)
{
    const bool receives =
        owes_frames(link) || link->fetch.state != WINDOW_FREE || link->conn->paused;
    return link->posted != link->filled || link->port->sending > 0 || link->moving_count > 0 ||
           (receives && !link->owner_paused);
}

/* ---- between the connection and its owner ---------------------------------------------------- */

static void tls_closed(struct conn *conn, void *context, int error)
{
    struct fabric_link *link = context;
    link_detach(link);
    link->ops->closed(conn, link->context, error);
}

static void tls_sent(struct conn *conn, void *context)
{
    const struct fabric_link *link = context;
    if (link->ops->sent)
        link->ops->sent(conn, link->context);
}

static void owner_sends(struct conn_detour *detour, const void *head, uint32_t head_bytes,
                        struct buf_slice payload)
{
    struct fabric_link *link = link_of(detour);
    if (link->port && !windows_send(link, head, payload))
        link_send(link, head, head_bytes, payload);
}

static void owner_pauses(struct conn_detour *detour, bool paused)
{
    struct fabric_link *link = link_of(detour);
    assert(link->owner_paused != paused);
    link->owner_paused = paused;
    if (!paused)
        poll_link(link);
}

static void owner_closes(struct conn_detour *detour)
{
    link_detach(link_of(detour));
}

/* F8 */
static void owner_looks(struct conn_detour *detour, struct conn_progress *progress)
{
    const struct fabric_link *link = link_of(detour);
    const bool in_message = link->parser.header_have > 0 || link->fetch.state != WINDOW_FREE;
    progress->unfinished |= in_message && !link->owner_paused;
    progress->bytes += link->moved_bytes;
}

static void records_begin(struct fabric_link *link, const struct wire_fabric_terms *terms)
{
    static_assert(sizeof terms->keys[0].frames == TLS_SECRET_BYTES, "a secret of TLS");
    memcpy(link->records.sends.secret, terms->keys[link->serves].frames, TLS_SECRET_BYTES);
    memcpy(link->records.receives.secret, terms->keys[!link->serves].frames, TLS_SECRET_BYTES);
    linux_records_begin(&link->records);
    link->plain = mem_alloc(RECORD_BYTES);
}

void fabric_attach(struct fabric_port *port, struct conn *conn)
{
    static const struct conn_ops ops = {tls_message, tls_closed, tls_room, tls_sent};
    struct fabric_link *link = mem_zalloc(sizeof *link);
    assert(!conn->detour && !conn->over);
    link->detour = (struct conn_detour){owner_sends, owner_pauses, owner_closes, owner_looks};
    link->fabric = fabric_self();
    link->conn = conn;
    link->port = port;
    link->ops = conn->ops;
    link->context = conn->context;
    link->serves = port->serves;
    link->sealed = port->terms.provider != FABRIC_SHM;
    link->owner_paused = conn->paused;
    link->filled = link->posted = link->marked = link->peer_taken = 1; /* port_meet */
    link->taken = link->told = link->owed = 1;
    port->why[0] = '\0';
    if (link->sealed)
        records_begin(link, &port->terms);
    windows_init(link, &port->terms);
    msg_parser_init(&link->parser);
    turn_hook_init(&link->end, link_end);
    list_init(&link->poll_link);
    list_push_back(&link->fabric->links, &link->link);
    link->fabric->status.links[port->terms.provider]++;
    conn_set_ops(conn, &ops, link);
    conn->detour = &link->detour;
}

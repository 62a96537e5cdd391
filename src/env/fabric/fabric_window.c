/* SPDX-License-Identifier: MIT */
/* Large payloads: the server reads and writes memory of the client (other theory in fabric_link.c).
 *
 *     a read    client: OFFER(request) -> server: RMA write, then PLACED(reply) -> client
 *     a write   client: FETCH(request) -> server: room, RMA read, delivery; the reply as always
 *
 * W1. Only the client gives keys away. The server registers its memory for local use alone.
 * W2. A window is open until the reply has come. A caller that gives up earlier breaks the link,
 *     because nothing else stops a server that is late.
 * W3. Only file data takes a window. Where it leaves the host, it does so only in a cluster that
 *     does not encrypt file data. Then a GMAC in the sealed note proves that nobody has changed it.
 * W4. The checksums of the blocks are in the head, and the owner checks them as always. So what was
 *     written into a device is read back for that.
 * W5. A fetch holds the stream back, so requests begin in their order. A reply with a window may be
 *     overtaken, as by a faster disk.
 * W6. A payload that is being written counts in the backlog of the connection.
 *
 * If there is no window, or the provider refuses the memory, a payload goes as any other. */
#include "env/fabric/fabric_internal.h"

#include <openssl/evp.h>
#include <string.h>

enum { TAG_MAKE, TAG_CHECK, TAG_BYTES = 16, NONCE_BYTES = 12 };

/* ---- tags: W3 -------------------------------------------------------------------------------- */

static EVP_CIPHER_CTX *tag_key(const uint8_t key[16])
{
    EVP_CIPHER_CTX *cipher = EVP_CIPHER_CTX_new();
    const bool made = cipher && EVP_EncryptInit_ex(cipher, EVP_aes_128_gcm(), NULL, key, NULL);
    assert(made);
    return cipher;
}

static void tag_of(EVP_CIPHER_CTX *cipher, uint64_t number, struct slice data,
                   uint8_t ret_tag[TAG_BYTES])
{
    uint8_t nonce[NONCE_BYTES] = {0};
    int done;
    memcpy(nonce, &number, sizeof number);
    const bool made = EVP_EncryptInit_ex(cipher, NULL, NULL, NULL, nonce) &&
                      EVP_EncryptUpdate(cipher, NULL, &done, data.data, (int)data.bytes) &&
                      EVP_EncryptFinal_ex(cipher, ret_tag, &done) &&
                      EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_AEAD_GET_TAG, TAG_BYTES, ret_tag);
    assert(made); /* nothing in it depends on the data */
}

static void tag_make(struct fabric_link *link, const struct port_rma *rma,
                     struct wire_fabric_note_req *note)
{
    note->nonce = ++link->nonce;
    if (link->sealed)
        tag_of(link->tags[TAG_MAKE], note->nonce, slice_of(rma->data, rma->bytes), note->tag);
}

static bool tag_fits(struct fabric_link *link, const struct msg *msg,
                     const struct wire_fabric_note_req *note)
{
    uint8_t tag[TAG_BYTES];
    if (!link->sealed)
        return true;
    tag_of(link->tags[TAG_CHECK], note->nonce, slice_of(msg->payload->data, msg->payload_bytes),
           tag);
    return CRYPTO_memcmp(tag, note->tag, TAG_BYTES) == 0;
}

/* ---- keys ------------------------------------------------------------------------------------ */

void fabric_memory_add(struct fabric_memory *memory)
{
    list_push_back(&fabric_self()->memories, &memory->link);
}

static bool memory_has_windows(const struct fabric_memory *memory)
{
    const struct fabric_link *link;
    list_for_each (link, &fabric_self()->links, link) {
        for (uint32_t i = 0; i < WINDOWS_MAX; i++) {
            if (link->windows[i].memory == memory)
                return true;
        }
    }
    return false;
}

void fabric_memory_remove(struct fabric_memory *memory)
{
    struct fabric_link *link;
    list_remove(&memory->link);
    while (memory_has_windows(memory)) /* each call has a deadline */
        fiber_sleep(NS_PER_MS);
    list_for_each (link, &fabric_self()->links, link) {
        for (uint32_t i = 0; i < KEYS_MAX; i++) {
            if (link->keys[i].memory != memory)
                continue;
            port_key_drop(link->keys[i].key);
            link->keys[i].memory = NULL;
            link->keys[i].key = NULL;
        }
    }
}

static bool memory_has(const struct fabric_memory *memory, const struct port_rma *rma)
{
    const uintptr_t at = (uintptr_t)rma->data - (uintptr_t)memory->start;
    return at <= memory->bytes && rma->bytes <= memory->bytes - at;
}

static const struct fabric_memory *memory_find(struct fabric *fabric, const struct port_rma *rma)
{
    const struct fabric_memory *memory;
    list_for_each (memory, &fabric->memories, link) {
        if (memory_has(memory, rma))
            return memory;
    }
    return NULL;
}

/* NULL: the link has too many, or the provider has refused it. That is not tried again. */
static struct port_key *key_kept(struct fabric_link *link, const struct fabric_memory *memory,
                                 uint32_t access)
{
    uint32_t free_index = KEYS_MAX;
    for (uint32_t i = 0; i < KEYS_MAX; i++) {
        if (link->keys[i].memory == memory)
            return link->keys[i].key;
        free_index = link->keys[i].memory ? free_index : i;
    }
    if (free_index == KEYS_MAX)
        return NULL;
    link->keys[free_index].memory = memory;
    return link->keys[free_index].key = port_register(link->port, memory, access);
}

static struct port_key *key_own(struct fabric_link *link, struct window *window, uint32_t access)
{
    struct fabric_memory run = window->memory ? *window->memory : (struct fabric_memory){0};
    run.start = window->rma.data;
    run.bytes = window->rma.bytes;
    return window->own_key = port_register(link->port, &run, access);
}

/* Client: give the window its address and key. */
static bool window_name(struct fabric_link *link, struct window *window, uint32_t access)
{
    const struct fabric_memory *memory = window->memory = memory_find(link->fabric, &window->rma);
    struct port_key *kept =
        memory ? key_kept(link, memory, PORT_PEER_READS | PORT_PEER_WRITES) : NULL;
    if (!kept && !key_own(link, window, access))
        return false;
    port_name(link->port, kept ? kept : window->own_key, kept ? memory->start : window->rma.data,
              &window->rma);
    return true;
}

/* Server: let the provider use our side of the RMA (W1). */
static bool window_reach(struct fabric_link *link, struct window *window)
{
    struct fabric_memory *arena = &link->fabric->arena;
    if (!link->port->needs_local_keys)
        return true;
    arena->start = buf_arena();
    arena->bytes = buf_arena_bytes();
    struct port_key *kept =
        memory_has(arena, &window->rma) ? key_kept(link, arena, PORT_LOCAL) : NULL;
    window->rma.local = kept ? kept : key_own(link, window, PORT_LOCAL);
    return window->rma.local != NULL;
}

/* ---- the table ------------------------------------------------------------------------------- */

static struct window *window_find(struct fabric_link *link, uint64_t request_id)
{
    for (uint32_t i = 0; link->window_count > 0 && i < WINDOWS_MAX; i++) {
        if (link->windows[i].state != WINDOW_FREE && link->windows[i].request_id == request_id)
            return &link->windows[i];
    }
    return NULL;
}

/* NULL: all are in use. */
static struct window *window_take(struct fabric_link *link, enum window_state state,
                                  uint64_t request_id)
{
    for (uint32_t i = 0; i < WINDOWS_MAX; i++) {
        if (link->windows[i].state != WINDOW_FREE)
            continue;
        link->window_count++;
        link->windows[i] = (struct window){.state = state, .request_id = request_id};
        return &link->windows[i];
    }
    return NULL;
}

static void window_clear(struct window *window)
{
    port_key_drop(window->own_key);
    buf_put(window->buf);
    msg_free(window->msg);
    *window = (struct window){0};
}

static void window_give(struct fabric_link *link, struct window *window)
{
    assert(window->state != WINDOW_FREE && link->window_count > 0);
    link->window_count--;
    window_clear(window);
}

void windows_init(struct fabric_link *link, const struct wire_fabric_terms *terms)
{
    link->has_windows = terms->windows;
    if (!link->sealed)
        return;
    link->tags[TAG_MAKE] = tag_key(terms->keys[link->serves].windows);
    link->tags[TAG_CHECK] = tag_key(terms->keys[!link->serves].windows);
}

/* The backlog ends with the connection. */
void windows_fini(struct fabric_link *link)
{
    for (uint32_t i = 0; i < WINDOWS_MAX; i++)
        window_clear(&link->windows[i]);
    window_clear(&link->fetch);
    link->window_count = link->moving_count = 0;
    for (uint32_t i = 0; i < KEYS_MAX; i++)
        port_key_drop(link->keys[i].key);
    memset(link->keys, 0, sizeof link->keys);
    EVP_CIPHER_CTX_free(link->tags[TAG_MAKE]);
    EVP_CIPHER_CTX_free(link->tags[TAG_CHECK]);
}

/* W3 */
static bool is_for_window(const struct fabric_link *link, const struct wire_header *head,
                          uint64_t bytes)
{
    return link->has_windows && bytes >= WINDOW_BYTES_MIN && bytes <= WIRE_PAYLOAD_MAX &&
           rpc_row(head->type)->file_data && sizeof *head + head->body_bytes <= NOTE_HEAD_MAX;
}

/* ---- the client ------------------------------------------------------------------------------ */

/* The window has its memory. False: it is given back, and nothing was sent. */
static bool window_open(struct fabric_link *link, struct window *window,
                        const struct wire_header *head)
{
    const bool lends = window->state == WINDOW_LENT;
    if (!window_name(link, window, lends ? PORT_PEER_READS : PORT_PEER_WRITES)) {
        window_give(link, window);
        return false;
    }
    struct wire_fabric_note_req note = {.kind = lends ? NOTE_FETCH : NOTE_OFFER,
                                        .address = window->rma.address,
                                        .key = window->rma.key,
                                        .bytes = window->rma.bytes};
    if (lends)
        tag_make(link, &window->rma, &note);
    poll_link(link); /* only verbs needs no help of ours */
    link_send_note(link, &note, head);
    return true;
}

static struct fabric_link *working_link(const struct conn *conn)
{
    struct fabric_link *link =
        conn->detour ? container_of(conn->detour, struct fabric_link, detour) : NULL;
    return link && link->port && !link->serves ? link : NULL;
}

static bool offer(struct fabric_link *link, const struct wire_header *head, struct fabric_room room)
{
    struct window *window = window_take(link, WINDOW_OFFERED, head->request_id);
    if (!window)
        return false;
    window->buf = room.data ? NULL : buf_new(room.bytes);
    window->rma.data = room.data ? room.data : window->buf->data;
    window->rma.bytes = room.bytes;
    return window_open(link, window, head);
}

void conn_send_offer(struct conn *conn, const void *head, uint32_t head_bytes,
                     struct fabric_room room)
{
    struct fabric_link *link = working_link(conn);
    const bool offered = link && is_for_window(link, head, room.bytes) &&
                         (offer(link, head, room) ||
                          (room.data && offer(link, head, (struct fabric_room){NULL, room.bytes})));
    if (!offered)
        conn_send(conn, head, head_bytes, (struct buf_slice){0});
}

static bool lend(struct fabric_link *link, const struct wire_header *head, struct buf_slice payload)
{
    struct window *window = window_take(link, WINDOW_LENT, head->request_id);
    if (!window)
        return false;
    window->buf = buf_get(payload.buf);
    window->rma.data = buf_slice_data(&payload);
    window->rma.bytes = payload.bytes;
    return window_open(link, window, head);
}

/* W2 */
void conn_withdraw(struct conn *conn, uint64_t request_id)
{
    struct fabric_link *link = working_link(conn);
    if (link && window_find(link, request_id))
        link_break(link, -ERR_CONN_LOST);
}

void windows_answered(struct fabric_link *link, uint64_t request_id)
{
    struct window *window = link->serves ? NULL : window_find(link, request_id);
    if (window)
        window_give(link, window);
}

/* A payload in the room of the caller, or the copy of one that lies in a device. */
struct placed {
    struct buf buf;
    struct buf *copy;
};

static void placed_drop(struct buf *buf)
{
    struct placed *placed = container_of(buf, struct placed, buf);
    buf_put(placed->copy);
    mem_free(placed);
}

static int payload_of(const struct window *window, struct msg *msg)
{
    const struct fabric_memory *memory = window->memory;
    const uint32_t bytes = msg->payload_bytes;
    if (window->buf) {
        msg->payload = buf_get(window->buf);
        msg->payload->bytes = bytes;
        return 0;
    }
    struct placed *placed = mem_alloc(sizeof *placed);
    placed->copy = memory && memory->copy_out ? buf_new(bytes) : NULL; /* W4 */
    placed->buf = (struct buf){.data = placed->copy ? placed->copy->data : window->rma.data,
                               .size = bytes,
                               .bytes = bytes,
                               .refs = 1,
                               .drop = placed_drop,
                               .owner = window->rma.data};
    msg->payload = &placed->buf;
    return placed->copy ? memory->copy_out(memory, placed->buf.data, window->rma.data, bytes) : 0;
}

static int placed_take(struct fabric_link *link, const struct wire_fabric_note_req *note,
                       struct msg **msg)
{
    struct window *window = window_find(link, (*msg)->header->request_id);
    (*msg)->payload_bytes = (*msg)->header->payload_bytes;
    if (!window || window->state != WINDOW_OFFERED || (*msg)->payload_bytes == 0 ||
        (*msg)->payload_bytes > window->rma.bytes)
        return -ERR_CORRUPT_WIRE;
    int result = payload_of(window, *msg);
    window_give(link, window);
    if (result < 0)
        return -ERR_CONN_LOST;
    link->moved_bytes += (*msg)->payload_bytes;
    return tag_fits(link, *msg, note) ? 0 : -ERR_CORRUPT_WIRE;
}

/* ---- the server ------------------------------------------------------------------------------ */

static struct msg *msg_of(const struct wire_header *header, const void *body)
{
    struct msg *msg = msg_new(header->body_bytes);
    *msg->header = *header;
    memcpy(msg->body, body, header->body_bytes);
    return msg;
}

static int offer_take(struct fabric_link *link, const struct wire_fabric_note_req *note,
                      const struct wire_header *header)
{
    const bool sound = header->payload_bytes == 0 && !window_find(link, header->request_id);
    struct window *window = sound ? window_take(link, WINDOW_OFFERED, header->request_id) : NULL;
    if (!window)
        return -ERR_CORRUPT_WIRE;
    window->rma = (struct port_rma){
        .bytes = (uint32_t)note->bytes, .address = note->address, .key = note->key};
    return 0;
}

/* W5 */
static int fetch_take(struct fabric_link *link, const struct wire_fabric_note_req *note,
                      struct msg **msg)
{
    const struct wire_header *header = (*msg)->header;
    if (header->payload_bytes != note->bytes)
        return -ERR_CORRUPT_WIRE;
    link->fetch = (struct window){
        .state = WINDOW_DUE,
        .rma = {.bytes = header->payload_bytes, .address = note->address, .key = note->key},
        .msg = *msg,
        .note = *note};
    *msg = NULL;
    if (link_ask_room(link, header))
        poll_link(link);
    return 0;
}

/* False: it has not begun, or the link is broken. */
static bool window_move(struct fabric_link *link, struct window *window, bool writes)
{
    const int result = port_move(link->port, &window->rma, writes);
    if (result == 0)
        window->state = WINDOW_MOVING;
    else if (result != -EAGAIN)
        link_break(link, result);
    return result == 0;
}

static bool place(struct fabric_link *link, const struct wire_header *head,
                  struct buf_slice payload)
{
    struct window *window = window_find(link, head->request_id);
    if (!window || window->state != WINDOW_OFFERED)
        return false;
    const bool fits =
        is_for_window(link, head, payload.bytes) && payload.bytes <= window->rma.bytes;
    window->rma.data = fits ? buf_slice_data(&payload) : NULL;
    window->rma.bytes = payload.bytes;
    if (!fits || !window_reach(link, window)) {
        window_give(link, window);
        return false;
    }
    window->state = WINDOW_DUE;
    window->buf = buf_get(payload.buf);
    window->msg = msg_of(head, head + 1);
    link->moving_count++;
    conn_resized(link->conn, 0, payload.bytes); /* W6 */
    poll_link(link);
    (void)window_move(link, window, true); /* else windows_poll tries again */
    return true;
}

static void placed_tell(struct fabric_link *link, struct window *window)
{
    struct wire_fabric_note_req note = {.kind = NOTE_PLACED, .bytes = window->rma.bytes};
    struct msg *reply = window->msg;
    tag_make(link, &window->rma, &note);
    window->msg = NULL;
    window_give(link, window);
    link->moving_count--;
    link->fabric->status.written_bytes += note.bytes;
    link->moved_bytes += note.bytes;
    conn_sent(link->conn, note.bytes);
    link_send_note(link, &note, reply->header);
    msg_free(reply);
}

static bool fetch_begin(struct fabric_link *link, struct window *fetch)
{
    if (!fetch->msg->payload) {
        fetch->msg->payload = buf_new(fetch->rma.bytes);
        fetch->msg->payload_bytes = fetch->rma.bytes;
        fetch->rma.data = fetch->msg->payload->data;
        if (!window_reach(link, fetch))
            link_break(link, -ERR_CONN_LOST);
    }
    return link->port && window_move(link, fetch, false);
}

static void fetch_end(struct fabric_link *link, struct window *fetch)
{
    struct msg *msg = fetch->msg;
    if (!tag_fits(link, msg, &fetch->note)) {
        link_break(link, -ERR_CORRUPT_WIRE);
        return;
    }
    fetch->msg = NULL;
    window_clear(fetch);
    link->fabric->status.read_bytes += msg->payload_bytes;
    link->moved_bytes += msg->payload_bytes;
    link_deliver(link, msg);
}

/* A link that breaks meanwhile has no windows any more. */
bool windows_poll(struct fabric_link *link)
{
    bool worked = false;
    for (uint32_t i = 0; link->moving_count > 0 && i < WINDOWS_MAX; i++) {
        struct window *window = &link->windows[i];
        if (window->state == WINDOW_DUE)
            worked |= window_move(link, window, true);
        else if (window->state == WINDOW_MOVING && window->rma.op.done)
            placed_tell(link, window);
    }
    if (link->fetch.state == WINDOW_DUE && !link->owner_paused)
        worked |= fetch_begin(link, &link->fetch);
    else if (link->fetch.state == WINDOW_MOVING && link->fetch.rma.op.done)
        fetch_end(link, &link->fetch);
    return worked;
}

/* ---- both ------------------------------------------------------------------------------------ */

bool windows_send(struct fabric_link *link, const struct wire_header *head,
                  struct buf_slice payload)
{
    if (head->flags & WIRE_REPLY)
        return link->serves && place(link, head, payload);
    return !link->serves && is_for_window(link, head, payload.bytes) && lend(link, head, payload);
}

/* F6 in fabric_link.c. NULL: it is not a message that such a note may carry. */
static struct msg *tail_read(const struct fabric_link *link,
                             const struct wire_fabric_note_req *note, struct slice tail)
{
    struct wire_header header;
    if (tail.bytes < sizeof header)
        return NULL;
    memcpy(&header, tail.data, sizeof header);
    const uint8_t *body = (const uint8_t *)tail.data + sizeof header;
    const bool is_reply = header.flags & WIRE_REPLY;
    const bool sound =
        wire_header_check(&header) == 0 && tail.bytes == sizeof header + header.body_bytes &&
        wire_header_check_crc(&header, body) == 0 && is_for_window(link, &header, note->bytes) &&
        is_reply != link->serves && is_reply == (note->kind == NOTE_PLACED); /* W1 */
    return sound ? msg_of(&header, body) : NULL;
}

int windows_take(struct fabric_link *link, const struct wire_fabric_note_req *note,
                 struct slice tail)
{
    struct msg *msg = tail_read(link, note, tail);
    int result = -ERR_CORRUPT_WIRE;
    if (msg && note->kind == NOTE_OFFER)
        result = offer_take(link, note, msg->header);
    else if (msg && note->kind == NOTE_FETCH)
        result = fetch_take(link, note, &msg);
    else if (msg && note->kind == NOTE_PLACED)
        result = placed_take(link, note, &msg);
    if (result == 0 && msg)
        link_deliver(link, msg);
    else
        msg_free(msg);
    return result;
}

/* SPDX-License-Identifier: MIT */
/* A TCP connection: a stream of messages each way, under TLS (linux_tls.c, linux_record.c).
 *
 *     socket -> take_wire --TLS--> take_bytes -> message       (paused: both hold what they have)
 *     conn_send -> plain --TLS--> parts -> socket
 *
 * It begins with a handshake, whose steps run on another thread. What is to be sent waits for it.
 *
 * Receiving. Between large messages one multishot receive is armed. The kernel takes buffers from a
 * ring that all connections share (small enough to stay in the cache), and TLS decrypts from them:
 * large payloads into their place, others by way of msg_parser. After a large message the
 * connection counts as bulk, and uses one receive at a time until small messages prevail again:
 *
 *     MULTISHOT --large message: cancel--> (last completion) --> SHARED --> MULTISHOT
 *
 * With epoll, or without a buffer ring, each connection has a buffer of its own (OWN).
 *
 * A connection is paused while its owner has no room for more. No receive is armed then.
 * Bytes that had already been received are held, and are used first when the connection resumes.
 *
 * Sending: linux_send.c.
 *
 * C1. ops_pending counts armed receives, sends, and notifications to come. The conn is freed when
 *     it is over and none is pending, because a completion must find its op, and the kernel its
 *     bytes.
 * C2. After conn->over no callback reaches the owner.
 * C3. backlog_bytes is the sum of all plain parts, and of all parts not yet taken by the kernel.
 * C4. While a step of the handshake is under way, it alone has the TLS and its buffers. */
#include "env/linux/linux_conn.h"

#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { SHAKE_OUT_BYTES = 16 << 10 }; /* certificates are short */

static void hold(struct held *held, const uint8_t *data, size_t bytes)
{
    if (bytes == 0)
        return;
    held->data = mem_realloc(held->data, held->bytes + bytes);
    memcpy(held->data + held->bytes, data, bytes);
    held->bytes += bytes;
}

static struct held held_take(struct held *held)
{
    struct held taken = *held;
    *held = (struct held){0};
    return taken;
}

static void maybe_free(struct linux_conn *conn)
{
    if (!conn->base.over || conn->ops_pending > 0) /* C1 */
        return;
    linux_send_fini(conn);
    msg_parser_fini(&conn->parser);
    linux_tls_fini(&conn->tls);
    buf_put(conn->tls.out);
    mem_free(conn->shaken.data);
    mem_free(conn->wire.data);
    mem_free(conn->held.data);
    mem_free(conn->recv_buffer);
    linux_socket_close(conn->linux_reactor, conn->fd);
    mem_free(conn);
}

bool linux_conn_op_ended(struct linux_conn *conn)
{
    assert(conn->ops_pending > 0);
    conn->ops_pending--;
    bool over = conn->base.over;
    maybe_free(conn);
    return over;
}

void linux_conn_fail(struct linux_conn *conn, int error)
{
    if (conn->base.over)
        return;
    shutdown(conn->fd, SHUT_RDWR); /* ends what is armed */
    waitq_wake_all(&conn->shake);
    conn_over(&conn->base, error);
    assert(conn->base.over);
}

void linux_conn_close(struct conn *base)
{
    struct linux_conn *conn = linux_conn_of(base);
    assert(base->over);
    shutdown(conn->fd, SHUT_RDWR);
    maybe_free(conn);
}

/* ---- handshake ------------------------------------------------------------------------------ */

static void take_wire(struct linux_conn *conn, const uint8_t *data, size_t bytes);
static void recv_on(struct linux_conn *conn);

/* Send what a step has put out. If it is the last word, it leaves now. */
static void step_send(struct linux_conn *conn, bool last)
{
    struct buf *out = conn->tls.out;
    if (last) {
        (void)!send(conn->fd, out->data, out->bytes, MSG_DONTWAIT | MSG_NOSIGNAL);
    } else if (out->bytes > 0) {
        linux_send_raw(conn, out);
    }
    buf_put(out);
    conn->tls.out = NULL;
}

/* Do the next step, with what has come. */
static void shake_on(struct linux_conn *conn, const uint8_t *data, size_t bytes)
{
    assert(!conn->tls.out);
    hold(&conn->shaken, data, bytes);
    conn->tls.in = conn->shaken.data;
    conn->tls.in_bytes = bytes;
    conn->tls.out = buf_new(SHAKE_OUT_BYTES);
    conn->tls.out->bytes = 0;
    conn->ops_pending++;
    if (linux_tls_step(conn->linux_reactor, &conn->step))
        return;
    conn->ops_pending--;
    linux_conn_fail(conn, -ERR_BUSY); /* the caller sees to the rest */
}

static void shake_ended(struct linux_conn *conn)
{
    conn->open = true;
    conn->base.owner = conn->step.owner;
    waitq_wake_all(&conn->shake);
    if (!list_empty(&conn->plain))
        linux_send_soon(conn);
}

static void step_done(struct tls_step *step)
{
    struct linux_conn *conn = container_of(step, struct linux_conn, step);
    struct held rest = held_take(&conn->shaken);
    size_t taken = rest.bytes - conn->tls.in_bytes; /* all, unless it was the last step */
    step_send(conn, step->result < 0 || conn->base.over);
    if (step->result < 0)
        linux_conn_fail(conn, step->result);
    if (step->result > 0 && !conn->base.over)
        shake_ended(conn);
    if (!conn->base.over && rest.bytes > taken)
        take_wire(conn, rest.data + taken, rest.bytes - taken);
    mem_free(rest.data);
    if (!linux_conn_op_ended(conn))
        recv_on(conn);
}

may_yield int linux_conn_shake(struct conn *base, uint64_t deadline_ns)
{
    struct linux_conn *conn = linux_conn_of(base);
    int result = 0;
    conn->ops_pending++; /* C1 */
    while (result == 0 && !conn->open && !base->over)
        result = waitq_wait(&conn->shake, deadline_ns);
    if (base->over)
        result = conn->step.result < 0 ? conn->step.result : -ERR_CONN_LOST;
    else if (result < 0)
        conn_close(base);
    (void)linux_conn_op_ended(conn);
    return result;
}

/* ---- receiving ------------------------------------------------------------------------------ */

/* How much is certain to come, if that is worth a buffer of its own; else 0. */
static uint32_t large_bytes(const struct linux_conn *conn)
{
    uint32_t bytes;
    if (!msg_parser_room(&conn->parser, &bytes) || bytes <= RECV_BUFFER_BYTES)
        return 0;
    return linux_tls_missing(&conn->tls, MIN(bytes, (uint32_t)SEAL_BYTES));
}

static enum recv_mode recv_mode_next(const struct linux_conn *conn)
{
    if (large_bytes(conn) > 0)
        return RECV_LARGE;
    if (!conn->linux_reactor->recv_ring)
        return RECV_OWN;
    return conn->bulk_count ? RECV_SHARED : RECV_MULTISHOT;
}

static void recv_shared(struct linux_conn *conn)
{
    struct io_uring_sqe *sqe = linux_sqe(conn->linux_reactor, &conn->recv_op);
    if (conn->recv_mode == RECV_SHARED)
        io_uring_prep_recv(sqe, conn->fd, NULL, 0, 0);
    else
        io_uring_prep_recv_multishot(sqe, conn->fd, NULL, 0, 0);
    sqe->flags |= IOSQE_BUFFER_SELECT;
    sqe->buf_group = RECV_GROUP;
}

static void recv_arm(struct linux_conn *conn)
{
    struct linux_reactor *linux_reactor = conn->linux_reactor;
    struct iovec room = {conn->recv_buffer, RECV_BUFFER_BYTES};
    conn->recv_mode = recv_mode_next(conn);
    conn->recv_canceled = false;
    conn->recv_armed = true;
    conn->ops_pending++;
    bool large = conn->recv_mode == RECV_LARGE;
    if (large) {
        conn->recv_large = buf_new(large_bytes(conn));
        room = (struct iovec){conn->recv_large->data, conn->recv_large->bytes};
    }
    if (large || conn->recv_mode == RECV_OWN)
        linux_reactor->engine->recv(linux_reactor, &conn->recv_op, conn->fd, room, large);
    else
        recv_shared(conn);
}

/* Receive more, unless somebody has to end with what is there: the owner, or a step of the
 * handshake. */
static void recv_on(struct linux_conn *conn)
{
    if (!conn->recv_armed && !conn->base.paused && !conn->tls.out)
        recv_arm(conn);
}

static void message_arrived(struct linux_conn *conn, struct msg *msg)
{
    if (msg->payload_bytes >= RECORD_BYTES)
        conn->bulk_count = RECV_BULK_MESSAGES;
    else if (conn->bulk_count > 0)
        conn->bulk_count--;
    conn_deliver(&conn->base, msg); /* may close the connection */
}

/* 0 (perhaps paused now), or the error for which the connection ends. */
static int large_begins(struct linux_conn *conn)
{
    int result = conn_ask_room(&conn->base, &conn->parser.header);
    if (result > 0)
        msg_parser_begin(&conn->parser);
    return MIN(result, 0);
}

static void take_bytes(struct linux_conn *conn, const uint8_t *data, size_t bytes)
{
    while (!conn->base.over && !conn->base.paused) {
        struct msg *msg;
        int result = msg_parser_feed(&conn->parser, &data, &bytes, &msg);
        if (result == PARSED_MORE)
            return;
        if (result == PARSED_MESSAGE) {
            message_arrived(conn, msg);
            continue;
        }
        if (result == PARSED_ROOM)
            result = large_begins(conn);
        if (result < 0)
            linux_conn_fail(conn, result);
    }
    if (!conn->base.over)
        hold(&conn->held, data, bytes);
}

/* Decrypt a record into its place. As linux_tls_open. */
static int take_record(struct linux_conn *conn)
{
    uint32_t bytes;
    void *room = msg_parser_room(&conn->parser, &bytes);
    if (room && bytes >= RECORD_BYTES) {
        int opened = linux_tls_open(&conn->tls, room);
        struct msg *msg = opened > 0 ? msg_parser_filled(&conn->parser, (uint32_t)opened) : NULL;
        if (msg)
            message_arrived(conn, msg);
        return opened;
    }
    /* One of its own: whoever gets a message may have other connections resumed. */
    struct buf *record = buf_new(RECORD_BYTES);
    int opened = linux_tls_open(&conn->tls, record->data);
    if (opened > 0)
        take_bytes(conn, record->data, (size_t)opened);
    buf_put(record);
    return opened;
}

static void take_records(struct linux_conn *conn, const uint8_t *data, size_t bytes)
{
    int result = conn->base.ops ? 1 : -ERR_CORRUPT_WIRE; /* who was called does not speak first */
    conn->tls.in = data;
    conn->tls.in_bytes = bytes;
    while (result > 0 && conn->tls.in_bytes > 0 && !conn->base.over && !conn->base.paused)
        result = take_record(conn); /* a whole one: TLS keeps only the beginning of the next */
    if (result < 0)
        linux_conn_fail(conn, result);
    else if (!conn->base.over)
        hold(&conn->wire, conn->tls.in, conn->tls.in_bytes);
    conn->tls.in_bytes = 0;
}

static void take_wire(struct linux_conn *conn, const uint8_t *data, size_t bytes)
{
    if (!conn->open)
        shake_on(conn, data, bytes);
    else if (conn->base.paused)
        hold(&conn->wire, data, bytes);
    else
        take_records(conn, data, bytes);
}

/* While a multishot receive is armed, a large message turns out to come, or has to wait. */
static void multishot_end(struct linux_conn *conn)
{
    uint32_t bytes = 0;
    (void)msg_parser_room(&conn->parser, &bytes);
    bool needed = !conn->base.paused && bytes < RECORD_BYTES;
    if (conn->base.over || conn->recv_canceled || needed)
        return;
    conn->linux_reactor->engine->cancel(conn->linux_reactor, &conn->recv_op);
    conn->recv_canceled = true;
    conn->bulk_count = RECV_BULK_MESSAGES;
}

/* ENOBUFS: all buffers were in use in this turn; by now they have been given back. */
static bool recv_goes_on(int result)
{
    return result == -ENOBUFS || result == -EINTR || result == -EAGAIN || result == -ECANCELED;
}

static void recv_complete(struct linux_op *op, int result, uint32_t flags)
{
    struct linux_conn *conn = container_of(op, struct linux_conn, recv_op);
    struct linux_reactor *linux_reactor = conn->linux_reactor;
    uint16_t index = (uint16_t)(flags >> IORING_CQE_BUFFER_SHIFT);
    struct buf *large = conn->recv_large;
    const uint8_t *data = large ? large->data
                          : conn->recv_mode == RECV_OWN
                              ? conn->recv_buffer
                              : linux_reactor->recv_buffers + (size_t)index * RECV_BUFFER_BYTES;
    conn->recv_large = NULL;
    if (result > 0 && !conn->base.over)
        take_wire(conn, data, (size_t)result);
    else if (result <= 0 && !recv_goes_on(result))
        linux_conn_fail(conn, -ERR_CONN_LOST);
    buf_put(large);
    if (flags & IORING_CQE_F_BUFFER)
        linux_recv_give(linux_reactor, index);
    if (flags & IORING_CQE_F_MORE) {
        multishot_end(conn);
        return;
    }
    conn->recv_armed = false;
    if (!linux_conn_op_ended(conn))
        recv_on(conn);
}

void linux_conn_resume(struct conn *base)
{
    struct linux_conn *conn = linux_conn_of(base);
    struct held held = held_take(&conn->held);
    conn->ops_pending++; /* C1: it is not freed before we return */
    if (msg_parser_waits(&conn->parser))
        msg_parser_begin(&conn->parser);
    take_bytes(conn, held.data, held.bytes);
    mem_free(held.data);
    held = held_take(&conn->wire);
    if (!conn->base.over && !conn->base.paused)
        take_records(conn, held.data, held.bytes);
    else
        hold(&conn->wire, held.data, held.bytes);
    mem_free(held.data);
    conn->bulk_count = RECV_BULK_MESSAGES; /* what would have to be held stays with the kernel */
    if (!linux_conn_op_ended(conn))
        recv_on(conn);
}

void linux_conn_progress(struct conn *base, struct conn_progress *ret_progress)
{
    struct linux_conn *conn = container_of(base, struct linux_conn, base);
    bool in_message = !conn->open || (conn->parser.header_have > 0 && !base->paused);
    *ret_progress = (struct conn_progress){.unfinished = in_message || base->backlog_bytes > 0,
                                           .receiving = in_message};
    linux_paths_progress(conn->fd, ret_progress);
}

/* ---- a new one ------------------------------------------------------------------------------- */

struct conn *linux_conn_new(struct linux_reactor *linux_reactor, int fd,
                            const struct net_addr *peer, bool same_host, struct linux_ring *ring,
                            bool connects)
{
    struct linux_conn *conn = mem_zalloc(sizeof *conn);
    if (linux_tls_init(&conn->tls, ring, connects) < 0) {
        mem_free(conn);
        return NULL;
    }
    conn_init(&conn->base, &linux_reactor->base, peer);
    conn->linux_reactor = linux_reactor;
    conn->fd = fd;
    conn->recv_op.complete = recv_complete;
    msg_parser_init(&conn->parser);
    linux_send_init(conn, same_host);
    waitq_init(&conn->shake);
    conn->tls.readable = !connects && linux_reactor->base.readable_data;
    conn->step = (struct tls_step){.tls = &conn->tls, .fd = fd, .done = step_done};
    /* A multishot receive takes megabytes before it can be paused, so a new connection starts as
     * bulk. */
    conn->bulk_count = RECV_BULK_MESSAGES;
    if (!linux_reactor->recv_ring)
        conn->recv_buffer = mem_alloc(RECV_BUFFER_BYTES);
    if (connects)
        shake_on(conn, NULL, 0);
    else
        recv_arm(conn);
    return &conn->base;
}

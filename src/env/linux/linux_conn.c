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
 * Sending. The messages of a turn gather as plain parts. At the end of the turn up to SEAL_BYTES of
 * them are encrypted, small ones together, and one sendmsg takes the result. One sendmsg at a time
 * keeps the order.
 *
 * A completion for every small message would end the reactor's next sleep before it began. So small
 * messages are sent QUIET: the send does not wait for room (MSG_DONTWAIT), sends everything or
 * fails (MSG_WAITALL), and completes visibly only if it failed. When the system call that submitted
 * such sends returns, each of them has either failed or is done (linux_conns_settle). A send that
 * failed for lack of room is repeated as one that waits. Large messages to another host are sent
 * without a copy. Their parts are held until the kernel says that it no longer needs them. Both
 * need io_uring.
 *
 * C1. ops_pending counts armed receives, sends, and notifications to come. The conn is freed when
 *     it is over and none is pending, because a completion must find its op, and the kernel its
 *     bytes.
 * C2. After conn->over no callback reaches the owner.
 * C3. backlog_bytes is the sum of all plain parts, and of all parts not yet taken by the kernel.
 * C4. While a step of the handshake is under way, it alone has the TLS and its buffers. */
#include "env/linux/linux_internal.h"

#include <linux/tcp.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

struct part {
    struct list link;
    struct buf *buf;
    uint32_t offset;
    uint32_t bytes;
    bool readable; /* not to be encrypted */
};

enum { SHAKE_OUT_BYTES = 16 << 10 }; /* certificates are short */

enum recv_mode {
    RECV_MULTISHOT,
    RECV_SHARED, /* one receive into a buffer of the ring */
    RECV_OWN,    /* ... of the connection */
    RECV_LARGE,  /* one that waits until so much of a payload is there */
};

/* Bytes that were received and cannot be used yet. */
struct held {
    uint8_t *data;
    size_t bytes;
};

struct linux_conn {
    struct conn base;
    struct linux_reactor *linux_reactor;
    int fd;
    uint32_t ops_pending;
    struct linux_op recv_op;
    enum recv_mode recv_mode;
    bool recv_canceled;  /* the multishot receive was told to end */
    uint32_t bulk_count; /* small messages until it is bulk no more */
    struct msg_parser parser;
    uint8_t *recv_buffer;   /* RECV_OWN */
    struct buf *recv_large; /* RECV_LARGE */
    bool recv_armed;
    struct linux_tls tls;
    struct tls_step step;
    struct held shaken; /* C4: what the step reads */
    struct waitq shake; /* of linux_conn_shake */
    bool open;          /* the handshake has ended */
    struct held wire;   /* as it came, while paused */
    struct held held;   /* decrypted, while paused */
    struct list plain;  /* parts to be encrypted */
    struct linux_op send_op;
    struct list sender_link; /* linux_reactor->senders */
    struct list parts;
    struct buf *head_buf; /* where heads gather */
    bool sending;
    bool send_wait;         /* the peer's window was full: the next send waits for room */
    struct list quiet_link; /* linux_reactor->quiet, while a quiet send has not been settled */
    uint32_t quiet_bytes;
    bool zerocopy; /* the peer is another host and the kernel can */
    struct msghdr send_msg;
    struct iovec send_iov[SEND_PARTS_MAX];
};

/* A send without copy: what the kernel may still read. */
struct zerocopy_send {
    struct linux_op op;
    struct linux_conn *conn;
    struct list parts;
};

static struct linux_conn *linux_conn_of(struct conn *conn)
{
    return container_of(conn, struct linux_conn, base);
}

static struct part *part_new(struct linux_reactor *linux_reactor, struct buf *buf, uint32_t offset,
                             uint32_t bytes)
{
    struct list *link = list_pop_front(&linux_reactor->free_parts);
    struct part *part = link ? list_entry(link, struct part, link) : mem_alloc(sizeof *part);
    *part = (struct part){.buf = buf_get(buf), .offset = offset, .bytes = bytes};
    list_init(&part->link);
    return part;
}

static void parts_free(struct linux_reactor *linux_reactor, struct list *parts)
{
    struct list *link;
    while ((link = list_pop_front(parts)) != NULL) {
        struct part *part = list_entry(link, struct part, link);
        buf_put(part->buf);
        list_push_front(&linux_reactor->free_parts, &part->link);
    }
}

void linux_parts_free(struct linux_reactor *linux_reactor)
{
    struct list *link;
    while ((link = list_pop_front(&linux_reactor->free_parts)) != NULL)
        mem_free(list_entry(link, struct part, link));
}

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
    parts_free(conn->linux_reactor, &conn->parts);
    buf_put(conn->head_buf);
    list_remove(&conn->sender_link);
    parts_free(conn->linux_reactor, &conn->plain);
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

/* One operation less; true if the connection is over (and perhaps gone). */
static bool op_ended(struct linux_conn *conn)
{
    assert(conn->ops_pending > 0);
    conn->ops_pending--;
    bool over = conn->base.over;
    maybe_free(conn);
    return over;
}

/* The connection failed, or its peer closed it. */
static void fail(struct linux_conn *conn, int error)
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

static void sender_schedule(struct linux_conn *conn);
static struct part *part_add(struct linux_conn *conn, struct list *parts, struct buf *buf,
                             uint32_t offset, uint32_t bytes);
static void take_wire(struct linux_conn *conn, const uint8_t *data, size_t bytes);
static void recv_on(struct linux_conn *conn);

/* Send what a step has put out. If it is the last word, it leaves now. */
static void step_send(struct linux_conn *conn, bool last)
{
    struct buf *out = conn->tls.out;
    if (last) {
        (void)!send(conn->fd, out->data, out->bytes, MSG_DONTWAIT | MSG_NOSIGNAL);
    } else if (out->bytes > 0) {
        conn_resized(&conn->base, 0, out->bytes);
        part_add(conn, &conn->parts, out, 0, out->bytes);
        sender_schedule(conn);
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
    fail(conn, -ERR_BUSY); /* the caller sees to the rest */
}

static void shake_ended(struct linux_conn *conn)
{
    conn->open = true;
    conn->base.owner = conn->step.owner;
    waitq_wake_all(&conn->shake);
    if (!list_empty(&conn->plain))
        sender_schedule(conn);
}

static void step_done(struct tls_step *step)
{
    struct linux_conn *conn = container_of(step, struct linux_conn, step);
    struct held rest = held_take(&conn->shaken);
    size_t taken = rest.bytes - conn->tls.in_bytes; /* all, unless it was the last step */
    step_send(conn, step->result < 0 || conn->base.over);
    if (step->result < 0)
        fail(conn, step->result);
    if (step->result > 0 && !conn->base.over)
        shake_ended(conn);
    if (!conn->base.over && rest.bytes > taken)
        take_wire(conn, rest.data + taken, rest.bytes - taken);
    mem_free(rest.data);
    if (!op_ended(conn))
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
    (void)op_ended(conn);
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
            fail(conn, result);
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
        fail(conn, result);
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
        fail(conn, -ERR_CONN_LOST);
    buf_put(large);
    if (flags & IORING_CQE_F_BUFFER)
        linux_recv_give(linux_reactor, index);
    if (flags & IORING_CQE_F_MORE) {
        multishot_end(conn);
        return;
    }
    conn->recv_armed = false;
    if (!op_ended(conn))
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
    if (!op_ended(conn))
        recv_on(conn);
}

void linux_conn_progress(struct conn *base, struct conn_progress *ret_progress)
{
    struct linux_conn *conn = container_of(base, struct linux_conn, base);
    bool in_message = !conn->open || (conn->parser.header_have > 0 && !base->paused);
    struct tcp_info info = {0};
    socklen_t bytes = sizeof info;
    (void)getsockopt(conn->fd, IPPROTO_TCP, TCP_INFO, &info, &bytes); /* else: no progress */
    *ret_progress = (struct conn_progress){
        .unfinished = in_message || base->backlog_bytes > 0,
        .bytes = info.tcpi_bytes_received + info.tcpi_bytes_acked,
    };
    /* Nothing leaves through an interface that is down. A peer without room has a small window. */
    bool stuck = info.tcpi_notsent_bytes > 0 && info.tcpi_snd_wnd >= info.tcpi_snd_mss;
    if (info.tcpi_unacked > 0 || stuck)
        ret_progress->silent_ns = MAX(info.tcpi_last_ack_recv, 1u) * NS_PER_MS;
}

/* ---- sending -------------------------------------------------------------------------------- */

static uint64_t send_gather(struct linux_conn *conn)
{
    uint32_t count = 0;
    uint64_t bytes = 0;
    struct part *part;
    list_for_each (part, &conn->parts, link) {
        if (count == SEND_PARTS_MAX)
            break;
        conn->send_iov[count].iov_base = part->buf->data + part->offset;
        conn->send_iov[count].iov_len = part->bytes;
        bytes += part->bytes;
        count++;
    }
    conn->send_msg = (struct msghdr){.msg_iov = conn->send_iov, .msg_iovlen = count};
    return bytes;
}

/* Parts that have left: freed, or kept in hold. */
static void parts_consume(struct linux_conn *conn, uint64_t bytes, struct list *hold)
{
    while (bytes > 0) {
        struct part *part = list_first(&conn->parts, struct part, link);
        uint32_t taken = (uint32_t)MIN(bytes, (uint64_t)part->bytes);
        bytes -= taken;
        struct part *gone = part;
        if (taken < part->bytes)
            gone = part_new(conn->linux_reactor, part->buf, part->offset, taken);
        part->offset += taken;
        part->bytes -= taken;
        list_remove(&gone->link);
        list_push_back(hold, &gone->link);
    }
}

static bool sender_idle(const struct linux_conn *conn)
{
    return list_empty(&conn->sender_link);
}

static void sender_schedule(struct linux_conn *conn)
{
    if (sender_idle(conn))
        list_push_back(&conn->linux_reactor->senders, &conn->sender_link);
}

/* Handle the result of a send, with a copy or without. */
static void sent(struct linux_conn *conn, int result, struct list *hold)
{
    assert(conn->sending);
    conn->sending = false;
    if (conn->base.over)
        return;
    if (result < 0 && result != -EINTR && result != -EAGAIN) {
        fail(conn, -ERR_CONN_LOST); /* freed when the receive has ended */
        return;
    }
    if (result > 0) {
        parts_consume(conn, (uint64_t)result, hold);
        conn_sent(&conn->base, (uint64_t)result); /* C3 */
    }
    if (!list_empty(&conn->parts) || !list_empty(&conn->plain))
        sender_schedule(conn);
}

/* Completes a send that waited for room or a quiet one that failed. linux_conns_settle calls it for
 * quiet sends that succeeded. */
static void send_complete(struct linux_op *op, int result, uint32_t flags)
{
    struct linux_conn *conn = container_of(op, struct linux_conn, send_op);
    struct list gone;
    list_init(&gone);
    conn->send_wait = !list_empty(&conn->quiet_link) && result < (int64_t)conn->quiet_bytes;
    list_remove(&conn->quiet_link);
    sent(conn, result, &gone);
    parts_free(conn->linux_reactor, &gone);
    (void)op_ended(conn); /* nothing follows */
}

static void zerocopy_complete(struct linux_op *op, int result, uint32_t flags)
{
    struct zerocopy_send *send = container_of(op, struct zerocopy_send, op);
    struct linux_conn *conn = send->conn;
    if (!(flags & IORING_CQE_F_NOTIF))
        sent(conn, result, &send->parts);
    if (flags & IORING_CQE_F_MORE)
        return; /* the notification is to come */
    parts_free(conn->linux_reactor, &send->parts);
    mem_free(send);
    (void)op_ended(conn); /* nothing follows */
}

static void seal_gathered(struct linux_conn *conn, uint32_t *gathered)
{
    linux_tls_seal(&conn->tls, conn->linux_reactor->record, *gathered, false);
    *gathered = 0;
}

/* Small pieces go into a record together. */
static void seal_piece(struct linux_conn *conn, const struct part *part, uint32_t bytes,
                       uint32_t *gathered)
{
    const uint8_t *data = part->buf->data + part->offset;
    bool alone = bytes > RECORD_BYTES / 4;
    if (alone || *gathered + bytes > RECORD_BYTES)
        seal_gathered(conn, gathered);
    if (alone) {
        linux_tls_seal(&conn->tls, data, bytes, part->readable);
        return;
    }
    memcpy(conn->linux_reactor->record + *gathered, data, bytes);
    *gathered += bytes;
}

/* How much is to be encrypted now. */
static uint32_t seal_bytes(const struct linux_conn *conn)
{
    uint32_t count = 0, bytes = 0;
    const struct part *part;
    list_for_each (part, &conn->plain, link) {
        if (count++ == SEND_PARTS_MAX || bytes == SEAL_BYTES)
            break;
        bytes += MIN(part->bytes, SEAL_BYTES - bytes);
    }
    return bytes;
}

/* Turn plain parts into one to be sent. */
static void seal(struct linux_conn *conn)
{
    uint32_t bytes = seal_bytes(conn), left = bytes, gathered = 0;
    struct buf *out = buf_new(linux_tls_room(bytes, SEND_PARTS_MAX));
    struct list gone;
    list_init(&gone);
    out->bytes = 0;
    conn->tls.out = out;
    while (left > 0) {
        struct part *part = list_first(&conn->plain, struct part, link);
        uint32_t piece = MIN(part->bytes, left);
        seal_piece(conn, part, piece, &gathered);
        part->offset += piece;
        part->bytes -= piece;
        left -= piece;
        if (part->bytes == 0) {
            list_remove(&part->link);
            list_push_back(&gone, &part->link);
        }
    }
    seal_gathered(conn, &gathered);
    conn->tls.out = NULL;
    parts_free(conn->linux_reactor, &gone);
    conn_resized(&conn->base, bytes, out->bytes); /* C3 */
    part_add(conn, &conn->parts, out, 0, out->bytes);
    buf_put(out);
}

/* Fibers that wait for the backlog need the completion, and so does what is yet to be encrypted. */
static bool may_be_quiet(const struct linux_conn *conn, uint64_t bytes)
{
    return !conn->linux_reactor->epoll && !conn->send_wait && bytes <= SEND_QUIET_MAX &&
           list_empty(&conn->plain) && list_empty(&conn->base.backlog_waiters);
}

static void send_start(struct linux_conn *conn)
{
    struct linux_reactor *linux_reactor = conn->linux_reactor;
    uint64_t bytes = send_gather(conn);
    if (conn->zerocopy && bytes >= SEND_ZEROCOPY_MIN) {
        struct zerocopy_send *send = mem_alloc(sizeof *send);
        *send = (struct zerocopy_send){.op.complete = zerocopy_complete, .conn = conn};
        list_init(&send->parts);
        struct io_uring_sqe *sqe = linux_sqe(linux_reactor, &send->op);
        io_uring_prep_sendmsg_zc(sqe, conn->fd, &conn->send_msg, MSG_NOSIGNAL);
    } else if (may_be_quiet(conn, bytes)) {
        const unsigned flags = MSG_NOSIGNAL | MSG_DONTWAIT | MSG_WAITALL;
        struct io_uring_sqe *sqe = linux_sqe(linux_reactor, &conn->send_op);
        io_uring_prep_sendmsg(sqe, conn->fd, &conn->send_msg, flags);
        io_uring_sqe_set_flags(sqe, IOSQE_CQE_SKIP_SUCCESS);
        conn->quiet_bytes = (uint32_t)bytes;
        list_push_back(&linux_reactor->quiet, &conn->quiet_link);
    } else {
        linux_reactor->engine->send(linux_reactor, &conn->send_op, conn->fd, &conn->send_msg);
    }
    conn->sending = true;
    conn->ops_pending++;
}

void linux_conns_flush(struct linux_reactor *linux_reactor)
{
    struct list *link;
    while ((link = list_pop_front(&linux_reactor->senders)) != NULL) {
        struct linux_conn *conn = list_entry(link, struct linux_conn, sender_link);
        if (conn->sending || conn->base.over)
            continue;
        if (conn->open && !list_empty(&conn->plain))
            seal(conn);
        if (!list_empty(&conn->parts))
            send_start(conn);
    }
}

void linux_conns_settle(struct linux_reactor *linux_reactor)
{
    while (!list_empty(&linux_reactor->quiet)) {
        struct linux_conn *conn = list_first(&linux_reactor->quiet, struct linux_conn, quiet_link);
        send_complete(&conn->send_op, (int)conn->quiet_bytes, 0);
    }
}

static struct part *part_add(struct linux_conn *conn, struct list *parts, struct buf *buf,
                             uint32_t offset, uint32_t bytes)
{
    if (!list_empty(parts)) {
        struct part *last = list_last(parts, struct part, link);
        if (last->buf == buf && last->offset + last->bytes == offset) {
            last->bytes += bytes; /* a sendmsg under way has its own length */
            return last;
        }
    }
    struct part *part = part_new(conn->linux_reactor, buf, offset, bytes);
    list_push_back(parts, &part->link);
    return part;
}

static void head_add(struct linux_conn *conn, const void *head, uint32_t head_bytes)
{
    struct buf *buf = conn->head_buf;
    if (buf && buf->refs == 1)
        buf->bytes = 0; /* all of it has left */
    if (!buf || buf->bytes + head_bytes > buf->size) {
        buf_put(buf);
        buf = conn->head_buf = buf_new(MAX(head_bytes, (uint32_t)SEND_HEAD_BUF_BYTES));
        buf->bytes = 0;
    }
    memcpy(buf->data + buf->bytes, head, head_bytes);
    part_add(conn, &conn->plain, buf, buf->bytes, head_bytes);
    buf->bytes += head_bytes;
}

void linux_conn_send(struct conn *base, const void *head, uint32_t head_bytes,
                     const struct buf_slice *payload)
{
    struct linux_conn *conn = linux_conn_of(base);
    const struct wire_header *header = head;
    head_add(conn, head, head_bytes);
    if (payload->bytes)
        part_add(conn, &conn->plain, payload->buf, payload->offset, payload->bytes)->readable =
            conn->tls.readable && rpc_row(header->type)->file_data;
    sender_schedule(conn);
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
    conn->send_op.complete = send_complete;
    conn->zerocopy = linux_reactor->zerocopy && (!same_host || linux_reactor->zerocopy_always);
    msg_parser_init(&conn->parser);
    list_init(&conn->sender_link);
    list_init(&conn->quiet_link);
    list_init(&conn->parts);
    list_init(&conn->plain);
    waitq_init(&conn->shake);
    conn->tls.readable = !connects && linux_reactor->base.readable_data;
    conn->step = (struct tls_step){.tls = &conn->tls, .done = step_done};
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

/* SPDX-License-Identifier: MIT */
/* The sending half of a TCP connection (linux_conn.c has the other, and invariants C1 to C4).
 *
 * The messages of a turn gather as plain parts. At the end of the turn up to SEAL_BYTES of
 * them are encrypted, small ones together, and one sendmsg takes the result. One sendmsg at a time
 * keeps the order.
 *
 * A completion for every small message would end the reactor's next sleep before it began. So small
 * messages are sent QUIET: the send does not wait for room (MSG_DONTWAIT), sends everything or
 * fails (MSG_WAITALL), and completes visibly only if it failed. When the system call that submitted
 * such sends returns, each of them has either failed or is done (linux_conns_settle). A send that
 * failed for lack of room is repeated as one that waits. That needs io_uring.
 *
 * File data that is not encrypted stays in the buffer into which the disk has read it. Only the
 * frames of its records are made, and the kernel gets both in turn:
 *
 *     frames    |header|      |tag, header|      |tag|
 *     data             |16 KiB|           |16 KiB|
 *
 * Large sends to another host ask io_uring not to copy either (SENDMSG_ZC). If all their parts are
 * registered (linux_arena.c), it need not even pin them.
 *
 * S1. The parts of such a send are held until the kernel says that it no longer needs them.
 * S2. If the kernel says that it has copied them after all, the connection does not ask again. A
 *     late copy costs more than an early one.
 * S3. A kernel may refuse such a send: it is too old for a flag, or the user may lock no more
 *     memory. Then the same bytes are sent in a plainer way. The connection goes on.
 * S4. Memory of others (buf->drop) is copied. If they changed it after its tag was made, the peer
 *     would end the connection. */
#include "env/linux/linux_conn.h"

#include <string.h>

#ifndef IORING_SEND_ZC_REPORT_USAGE /* Linux 6.2 */
#define IORING_SEND_ZC_REPORT_USAGE  (1u << 3)
#define IORING_NOTIF_USAGE_ZC_COPIED (1u << 31)
#endif
#define ZEROCOPY_REST_NS NS_PER_S /* after a lack of memory */

/* ---- parts ---------------------------------------------------------------------------------- */

struct part {
    struct list link;
    struct buf *buf;
    uint32_t offset;
    uint32_t bytes;
    bool readable; /* not to be encrypted */
};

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

void linux_send_soon(struct linux_conn *conn)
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
        linux_conn_fail(conn, -ERR_CONN_LOST); /* freed when the receive has ended */
        return;
    }
    if (result > 0) {
        parts_consume(conn, (uint64_t)result, hold);
        if (conn->kernel.seals) {
            conn->kernel.key_bytes += (uint64_t)result;
            conn->linux_reactor->base.counts.kernel_tls_bytes += (uint64_t)result;
        }
        conn_sent(&conn->base, (uint64_t)result); /* C3 */
    }
    if (!list_empty(&conn->parts) || !list_empty(&conn->plain))
        linux_send_soon(conn);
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
    (void)linux_conn_op_ended(conn); /* nothing follows */
}

/* ---- without a copy ------------------------------------------------------------------------- */

/* What the kernel may still read. */
struct zerocopy_send {
    struct linux_op op;
    struct linux_conn *conn;
    struct list parts;
    uint32_t bytes; /* of these */
    uint16_t flags; /* of the request */
};

/* S3. False: the error is the connection's. */
static bool zerocopy_refused(const struct zerocopy_send *send, int error)
{
    struct linux_conn *conn = send->conn;
    struct linux_reactor *linux_reactor = conn->linux_reactor;
    if (error == -ENOMEM || error == -ENOBUFS)
        conn->zerocopy_ns = MAX(conn->zerocopy_ns, env_now_ns() + ZEROCOPY_REST_NS);
    else if (error == -EINVAL && (send->flags & IORING_RECVSEND_FIXED_BUF))
        linux_reactor->zerocopy_lacks |= IORING_RECVSEND_FIXED_BUF;
    else if (error == -EINVAL && (send->flags & IORING_SEND_ZC_REPORT_USAGE))
        linux_reactor->zerocopy_lacks |= IORING_SEND_ZC_REPORT_USAGE;
    else if (error == -EINVAL || error == -EOPNOTSUPP)
        conn->zerocopy_ns = UINT64_MAX;
    else
        return false;
    linux_reactor->base.counts.zerocopy_refusals++;
    return true;
}

/* S2. A send that has failed is reported as copied, too. */
static void zerocopy_count(const struct zerocopy_send *send, uint32_t usage)
{
    struct env_counts *counts = &send->conn->linux_reactor->base.counts;
    if (send->bytes > 0 && (usage & IORING_NOTIF_USAGE_ZC_COPIED)) {
        counts->zerocopy_copied_bytes += send->bytes;
        send->conn->zerocopy_ns = UINT64_MAX;
    } else {
        counts->zerocopy_bytes += send->bytes;
    }
    if (send->flags & IORING_RECVSEND_FIXED_BUF)
        counts->zerocopy_registered_bytes += send->bytes;
}

static void zerocopy_complete(struct linux_op *op, int result, uint32_t flags)
{
    struct zerocopy_send *send = container_of(op, struct zerocopy_send, op);
    struct linux_conn *conn = send->conn;
    if (flags & IORING_CQE_F_NOTIF) {
        zerocopy_count(send, (uint32_t)result);
    } else {
        send->bytes = (uint32_t)MAX(result, 0);
        sent(conn, zerocopy_refused(send, result) ? -EAGAIN : result, &send->parts);
    }
    if (flags & IORING_CQE_F_MORE)
        return; /* S1: the notification is to come */
    parts_free(conn->linux_reactor, &send->parts);
    mem_free(send);
    (void)linux_conn_op_ended(conn); /* nothing follows */
}

static bool is_registered(const struct linux_conn *conn)
{
    for (size_t i = 0; i < conn->send_msg.msg_iovlen; i++) {
        const struct iovec *part = &conn->send_iov[i];
        if (!linux_arena_has(conn->linux_reactor, part->iov_base, part->iov_len))
            return false;
    }
    return true;
}

static void zerocopy_start(struct linux_conn *conn)
{
    struct linux_reactor *linux_reactor = conn->linux_reactor;
    struct zerocopy_send *send = mem_alloc(sizeof *send);
    *send = (struct zerocopy_send){.op.complete = zerocopy_complete, .conn = conn};
    list_init(&send->parts);
    send->flags = IORING_SEND_ZC_REPORT_USAGE;
    if (is_registered(conn))
        send->flags |= IORING_RECVSEND_FIXED_BUF;
    send->flags &= (uint16_t)~linux_reactor->zerocopy_lacks;
    struct io_uring_sqe *sqe = linux_sqe(linux_reactor, &send->op);
    io_uring_prep_sendmsg_zc(sqe, conn->fd, &conn->send_msg, MSG_NOSIGNAL);
    sqe->ioprio = send->flags; /* sqe->buf_index is 0 */
}

/* ---- records -------------------------------------------------------------------------------- */

/* Plain parts become records in conn->tls.out, and the data between them. */
struct sealing {
    struct linux_conn *conn;
    uint32_t gathered; /* in linux_reactor->record */
    uint32_t queued;   /* of tls.out: so much is among the parts to be sent */
};

static void seal_gathered(struct sealing *sealing)
{
    struct linux_conn *conn = sealing->conn;
    linux_tls_seal(&conn->tls, conn->linux_reactor->record, sealing->gathered, false);
    sealing->gathered = 0;
}

static void queue_sealed(struct sealing *sealing, uint32_t end)
{
    struct linux_conn *conn = sealing->conn;
    part_add(conn, &conn->parts, conn->tls.out, sealing->queued, end - sealing->queued);
    sealing->queued = end;
}

/* S4 */
static bool stays_in_place(const struct part *part, uint32_t bytes)
{
    return part->readable && bytes >= RECORD_BYTES && !part->buf->drop;
}

static void seal_in_place(struct sealing *sealing, const struct part *part, uint32_t bytes)
{
    struct linux_conn *conn = sealing->conn;
    for (uint32_t done = 0; done < bytes; done += RECORD_BYTES) {
        const uint32_t offset = part->offset + done;
        const uint32_t count = MIN(bytes - done, (uint32_t)RECORD_BYTES);
        queue_sealed(sealing, linux_tls_frame(&conn->tls, part->buf->data + offset, count));
        part_add(conn, &conn->parts, part->buf, offset, count);
    }
}

/* Small pieces go into a record together. */
static void seal_piece(struct sealing *sealing, const struct part *part, uint32_t bytes)
{
    struct linux_conn *conn = sealing->conn;
    const uint8_t *data = part->buf->data + part->offset;
    bool alone = bytes > RECORD_BYTES / 4;
    if (alone || sealing->gathered + bytes > RECORD_BYTES)
        seal_gathered(sealing);
    if (stays_in_place(part, bytes)) {
        seal_in_place(sealing, part, bytes);
    } else if (alone) {
        linux_tls_seal(&conn->tls, data, bytes, part->readable);
    } else {
        memcpy(conn->linux_reactor->record + sealing->gathered, data, bytes);
        sealing->gathered += bytes;
    }
}

/* How much is to be sealed now, and how much of that stays in place. */
static uint32_t seal_bytes(const struct linux_conn *conn, uint32_t *ret_in_place)
{
    uint32_t count = 0, bytes = 0, in_place = 0;
    const struct part *part;
    list_for_each (part, &conn->plain, link) {
        if (count++ == SEND_PARTS_MAX || bytes == SEAL_BYTES)
            break;
        const uint32_t piece = MIN(part->bytes, SEAL_BYTES - bytes);
        in_place += stays_in_place(part, piece) ? piece : 0;
        bytes += piece;
    }
    *ret_in_place = in_place;
    return bytes;
}

/* Turn plain parts into those to be sent. */
static void seal(struct linux_conn *conn)
{
    uint32_t in_place;
    const uint32_t bytes = seal_bytes(conn, &in_place);
    struct buf *out = buf_new(linux_tls_room(bytes, SEND_PARTS_MAX) - in_place);
    struct sealing sealing = {.conn = conn};
    struct list gone;
    list_init(&gone);
    out->bytes = 0;
    conn->tls.out = out;
    for (uint32_t left = bytes; left > 0;) {
        struct part *part = list_first(&conn->plain, struct part, link);
        uint32_t piece = MIN(part->bytes, left);
        seal_piece(&sealing, part, piece);
        part->offset += piece;
        part->bytes -= piece;
        left -= piece;
        if (part->bytes == 0) {
            list_remove(&part->link);
            list_push_back(&gone, &part->link);
        }
    }
    seal_gathered(&sealing);
    queue_sealed(&sealing, out->bytes);
    conn->tls.out = NULL;
    parts_free(conn->linux_reactor, &gone);
    conn_resized(&conn->base, bytes, out->bytes + in_place); /* C3 */
    conn->linux_reactor->base.counts.in_place_bytes += in_place;
    buf_put(out);
}

/* ---- the end of a turn ---------------------------------------------------------------------- */

/* Fibers that wait for the backlog need the completion, and so does what is yet to be encrypted. */
static bool may_be_quiet(const struct linux_conn *conn, uint64_t bytes)
{
    return !conn->linux_reactor->epoll && !conn->kernel.seals && !conn->send_wait &&
           bytes <= SEND_QUIET_MAX && list_empty(&conn->plain) &&
           list_empty(&conn->base.backlog_waiters);
}

static void send_start(struct linux_conn *conn)
{
    struct linux_reactor *linux_reactor = conn->linux_reactor;
    uint64_t bytes = send_gather(conn);
    if (bytes >= SEND_ZEROCOPY_MIN && env_now_ns() >= conn->zerocopy_ns && !conn->kernel.seals) {
        zerocopy_start(conn);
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
        if (conn->open && linux_ktls_prepare(conn) < 0) {
            shutdown(conn->fd, SHUT_RDWR); /* the receive ends, and with it the connection */
            continue;
        }
        while (conn->kernel.seals && (link = list_pop_front(&conn->plain)) != NULL)
            list_push_back(&conn->parts, link);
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
    conn->kernel.bulk_bytes += payload->bytes >= RECORD_BYTES ? payload->bytes : 0;
    if (payload->bytes)
        part_add(conn, &conn->plain, payload->buf, payload->offset, payload->bytes)->readable =
            conn->tls.readable && rpc_row(header->type)->file_data;
    linux_send_soon(conn);
}

void linux_send_raw(struct linux_conn *conn, struct buf *buf)
{
    conn_resized(&conn->base, 0, buf->bytes);
    part_add(conn, &conn->parts, buf, 0, buf->bytes);
    linux_send_soon(conn);
}

void linux_send_init(struct linux_conn *conn, bool same_host)
{
    const struct linux_reactor *linux_reactor = conn->linux_reactor;
    const bool zerocopy = linux_reactor->zerocopy && (!same_host || linux_reactor->zerocopy_always);
    conn->zerocopy_ns = zerocopy ? 0 : UINT64_MAX;
    conn->send_op.complete = send_complete;
    list_init(&conn->sender_link);
    list_init(&conn->quiet_link);
    list_init(&conn->parts);
    list_init(&conn->plain);
}

void linux_send_fini(struct linux_conn *conn)
{
    parts_free(conn->linux_reactor, &conn->parts);
    parts_free(conn->linux_reactor, &conn->plain);
    buf_put(conn->head_buf);
    list_remove(&conn->sender_link);
}

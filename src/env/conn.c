/* SPDX-License-Identifier: MIT */
/* Connections and listeners: the part that is the same on every network.
 *
 * I1. After conn_over or conn_close no callback is made (conn->over).
 * I2. A fiber that waits for the backlog never touches the conn after the connection is over. The
 *     result is put into its wait record, which is on its own stack.
 * I3. At the other end of a connection that we have made is a node's key. The handshake takes any
 *     key of the cluster, but a caller believes maps, and hands over data and secrets. */
#include "base/plant.h"
#include "env/backlog.h"
#include "env/reactor_internal.h"

struct backlog_wait {
    struct list link;
    struct waitq queue; /* of one fiber */
    bool over;
};

void conn_init(struct conn *conn, struct reactor *reactor, const struct net_addr *peer)
{
    *conn = (struct conn){.reactor = reactor, .peer = *peer};
    list_init(&conn->backlog_waiters);
}

static void backlog_release(struct conn *conn)
{
    struct list *link;
    while ((link = list_pop_front(&conn->backlog_waiters)) != NULL) {
        struct backlog_wait *wait = list_entry(link, struct backlog_wait, link);
        wait->over = true;
        waitq_wake_all(&wait->queue);
    }
}

static void backlog_set(struct conn *conn, uint64_t bytes)
{
    conn->reactor->backlog_bytes += bytes - conn->backlog_bytes;
    if (conn->is_client)
        conn->reactor->client_backlog_bytes += bytes - conn->backlog_bytes;
    conn->backlog_bytes = bytes;
}

void conn_resized(struct conn *conn, uint64_t old_bytes, uint64_t new_bytes)
{
    assert(old_bytes <= conn->backlog_bytes);
    backlog_set(conn, conn->backlog_bytes - old_bytes + new_bytes);
}

void conn_sent(struct conn *conn, uint64_t bytes)
{
    struct backlog_wait *wait;
    assert(bytes <= conn->backlog_bytes);
    backlog_set(conn, conn->backlog_bytes - bytes);
    conn->sent_bytes += bytes;
    list_for_each (wait, &conn->backlog_waiters, link)
        waitq_wake_all(&wait->queue);
    if (conn->ops && conn->ops->sent)
        conn->ops->sent(conn, conn->context);
}

/* End the callbacks, and wake the fibers that wait for the backlog. */
static void end(struct conn *conn)
{
    conn->over = true;
    backlog_set(conn, 0);
    backlog_release(conn);
}

void conn_over(struct conn *conn, int error)
{
    assert(error < 0);
    if (conn->over)
        return;
    end(conn);
    if (conn->ops)
        conn->ops->closed(conn, conn->context, error);
}

void conn_abort(struct conn *conn, int error)
{
    conn_over(conn, error);
    conn->reactor->backend->conn_close(conn);
}

int conn_ask_room(struct conn *conn, const struct wire_header *header)
{
    assert(!conn->over && !conn->paused);
    bool asks = conn->ops->room && !msg_is_small(header);
    int result = asks ? conn->ops->room(conn, conn->context, header) : 1;
    conn->paused = result == 0;
    return result;
}

void conn_deliver(struct conn *conn, struct msg *msg)
{
    assert(!conn->over && conn->ops);
    conn->ops->message(conn, conn->context, msg);
}

int net_connect_by(struct net_dial dial, const struct net_addr *addr, uint64_t deadline_ns,
                   const struct conn_ops *ops, void *context, struct conn **ret_conn)
{
    struct reactor *reactor = fiber_running()->reactor;
    struct conn *conn;
    int error = reactor->backend->net_connect(reactor, addr, deadline_ns, dial, &conn);
    if (error)
        return error;
    if (conn->owner.role != KEY_NODE && !PLANT(NET_ANY_KEY_SERVES)) { /* I3 */
        conn_close(conn);
        return -EKEYREJECTED;
    }
    conn_set_ops(conn, ops, context);
    *ret_conn = conn;
    return 0;
}

int net_connect(const struct net_addr *addr, uint64_t deadline_ns, const struct conn_ops *ops,
                void *context, struct conn **ret_conn)
{
    return net_connect_by((struct net_dial){0}, addr, deadline_ns, ops, context, ret_conn);
}

void net_encrypt_data(bool encrypt)
{
    reactor_self()->readable_data = !encrypt;
}

must_check int net_listen(const struct net_addr *addr,
                          void (*accepted)(struct listener *listener, void *context,
                                           struct conn *conn),
                          void *context, struct listener **ret_listener)
{
    struct reactor *reactor = reactor_self();
    struct listener *listener;
    assert(accepted);
    int error = reactor->backend->net_listen(reactor, addr, &listener);
    if (error)
        return error;
    listener->accepted = accepted;
    listener->context = context;
    *ret_listener = listener;
    return 0;
}

void listener_addr(const struct listener *listener, struct net_addr *ret_addr)
{
    *ret_addr = listener->addr;
}

void listener_close(struct listener *listener)
{
    assert(listener->reactor == reactor_self());
    listener->reactor->backend->listener_close(listener);
}

void conn_set_ops(struct conn *conn, const struct conn_ops *ops, void *context)
{
    assert(ops && ops->message && ops->closed);
    conn->ops = ops;
    conn->context = context;
}

void conn_peer_addr(const struct conn *conn, struct net_addr *ret_addr)
{
    *ret_addr = conn->peer;
}

const struct key_owner *conn_owner(const struct conn *conn)
{
    return &conn->owner;
}

void conn_send_plain(struct conn *conn, const void *head, uint32_t head_bytes,
                     struct buf_slice payload)
{
    backlog_set(conn, conn->backlog_bytes + head_bytes + payload.bytes);
    conn->reactor->backend->conn_send(conn, head, head_bytes, &payload);
}

void conn_send(struct conn *conn, const void *head, uint32_t head_bytes, struct buf_slice payload)
{
    const struct wire_header *header = head;
    assert(conn->reactor == reactor_self() && !conn->over);
    assert(header->magic == WIRE_MAGIC && header->payload_bytes == payload.bytes);
    assert(head_bytes == sizeof *header + header->body_bytes);
    assert(payload.bytes == 0 || payload.offset + payload.bytes <= payload.buf->size);
    if (conn->detour)
        conn->detour->send(conn->detour, head, head_bytes, payload);
    else
        conn_send_plain(conn, head, head_bytes, payload);
}

uint64_t conn_backlog(const struct conn *conn)
{
    return conn->backlog_bytes;
}

uint64_t conn_sent_bytes(const struct conn *conn)
{
    return conn->sent_bytes;
}

/* Not inlined, because gcc would take a list on the stack for a pointer that outlives its frame. */
static __attribute__((noinline)) void backlog_wait_begin(struct conn *conn,
                                                         struct backlog_wait *wait)
{
    waitq_init(&wait->queue);
    list_push_back(&conn->backlog_waiters, &wait->link);
}

may_yield must_check int conn_wait_backlog(struct conn *conn, uint64_t limit_bytes,
                                           uint64_t deadline_ns)
{
    struct backlog_wait wait = {.over = false};
    int result = 0;
    assert(!conn->over && limit_bytes > 0);
    backlog_wait_begin(conn, &wait);
    while (result == 0 && !wait.over && conn->backlog_bytes >= limit_bytes)
        result = waitq_wait(&wait.queue, deadline_ns);
    list_remove(&wait.link);
    return wait.over ? -ERR_CONN_LOST : result;
}

void conn_close(struct conn *conn)
{
    assert(conn->reactor == reactor_self());
    assert(!conn->over);
    if (conn->detour)
        conn->detour->close(conn->detour);
    end(conn);
    conn->reactor->backend->conn_close(conn);
}

uint64_t net_backlog(void)
{
    return reactor_self()->backlog_bytes;
}

void conn_set_client(struct conn *conn)
{
    assert(!conn->is_client);
    conn->is_client = true;
    conn->reactor->client_backlog_bytes += conn->backlog_bytes;
}

uint64_t net_server_backlog(void)
{
    const struct reactor *reactor = reactor_self();
    return reactor->backlog_bytes - reactor->client_backlog_bytes;
}

void conn_pause(struct conn *conn)
{
    assert(conn->reactor == reactor_self() && !conn->over && (conn->detour || !conn->paused));
    if (conn->detour)
        conn->detour->pause(conn->detour, true);
    else
        conn->paused = true;
}

void conn_resume_plain(struct conn *conn)
{
    assert(conn->reactor == reactor_self() && !conn->over && conn->paused);
    conn->paused = false;
    conn->reactor->backend->conn_resume(conn);
}

void conn_resume(struct conn *conn)
{
    if (conn->detour)
        conn->detour->pause(conn->detour, false);
    else
        conn_resume_plain(conn);
}

void conn_progress(struct conn *conn, struct conn_progress *ret_progress)
{
    assert(!conn->over);
    conn->reactor->backend->conn_progress(conn, ret_progress);
    if (conn->detour)
        conn->detour->progress(conn->detour, ret_progress);
}

static void ignore_message(struct conn *conn, void *context, struct msg *msg)
{
    (void)conn;
    (void)context;
    msg_free(msg);
}

static void ignore_end(struct conn *conn, void *context, int error)
{
    (void)conn;
    (void)context;
    (void)error;
}

const struct conn_ops conn_ops_ignore = {.message = ignore_message, .closed = ignore_end};

/* SPDX-License-Identifier: MIT */
/* Connections.
 *
 * Problem. Anybody can connect. He may send records slowly, or ask for much and read nothing. That
 * must cost bounded memory, and must not keep others out.
 *
 * Picture.
 *   accept -> reader fiber -> a fiber for each call -> queue -> writer fiber
 *                          `-> a reply: wakes who has asked (link_ask)
 *
 * Invariants.
 * N1. A record has at most NFS_RECORD_MAX bytes. A longer one ends the connection.
 * N2. A link has at most LINK_CALLS_MAX calls whose reply has not left, and all links together
 *     serve CALLS_MAX. A session has fewer slots than that, so replies to callbacks get through.
 * N3. Records and queued replies count as held. While HELD_MAX is reached, no further call is read,
 *     but for one of each idle link, up to twice that. Whoever waits for room closes the link that
 *     has stood still for longest in the middle of a record.
 * N4. At LINKS_MAX, a new connection closes the stranger that is idle for longest; if there is
 *     none, another link. Clients connect again by themselves.
 * N5. At most STRANGERS_MAX strangers are in the middle of a large record. So they cannot use up
 *     the room, and who waits for his turn among them closes only strangers.
 * N6. A call that has waited for STALLED_NS does not go on if this machine has lost its address.
 *     Its client repeats it at another gateway, and a late write could undo newer ones. The
 *     gateway ends, because only that is safe at any moment. A call that has not begun, because it
 *     had no room or the process stood still, only ends its link.
 *
 * Limits. Datagrams serve the small programs only, DATAGRAMS_MAX at a time. N6 does not cover them.
 * It sees no loss if ip_nonlocal_bind is set or no descriptor is free, and none of a link-local
 * address. */
#include "front/nfs/link.h"

#include "base/mem.h"
#include "format/metric.h"
#include "front/nfs/roster.h"

enum {
    LINKS_MAX = 8192,
    LINK_CALLS_MAX = 48,
    CALLS_MAX = 256,
    STRANGERS_MAX = 16,
    DATAGRAMS_MAX = 32,
    DATAGRAM_BYTES = 4096,
    AHEAD_BYTES = 4096,
    FRAGMENTS_MAX = 1024,
    PARTS_MAX = 16,
    ASK_BYTES = 8192,
};
#define LAST_FRAGMENT 0x80000000u
#define HELD_MAX      (48 * MIB)
#define STALLED_NS    NS_PER_S
#define CHECK_NS      (STALLED_NS / 4) /* N6 */
#define PATIENCE_NS   (60 * NS_PER_S)  /* with a peer in the middle of a record */
#define ASK_NS        (5 * NS_PER_S)

struct nfs_links {
    struct list all; /* accepted and open; the one that is idle for longest first */
    uint32_t count;
    uint32_t serving;
    struct list served; /* struct record, of those calls; the oldest first */
    bool is_watched;    /* N6 */
    uint64_t served_ns; /* when a call ended last */
    uint32_t datagrams;
    uint32_t xid;
    uint64_t held_bytes;
    struct waitq room;
    uint32_t strangers; /* N5 */
    struct waitq strangers_turn;
};

struct nfs_link {
    struct list link;
    struct nfs_gateway *gateway;
    struct stream *stream;
    struct stream_way way;
    uint32_t refs;
    uint32_t calls;
    bool accepted, closed, trusted, tls, wants_tls;
    bool is_at_ours;     /* this machine was seen to have its address */
    bool is_put_off;     /* its next record waits for room */
    bool receiving;      /* the peer owes the rest of a record */
    uint64_t checked_ns; /* N6 */
    uint64_t moved_ns;   /* when bytes went last, or had to begin to */
    struct list queue;   /* struct record */
    struct waitq queued;
    struct list asks; /* struct waiter */
    uint32_t ahead_at, ahead_end;
    uint8_t ahead[AHEAD_BYTES];
};

struct record {
    struct list link;
    struct nfs_link *from;
    struct buf_slice bytes;
    uint64_t begun_ns; /* of a call */
    bool is_reply;
};

struct waiter {
    struct list link;
    uint32_t xid;
    struct buf *reply;
    struct waitq wait;
};

struct nfs_links *links_new(void)
{
    struct nfs_links *links = mem_zalloc(sizeof *links);
    list_init(&links->all);
    list_init(&links->served);
    waitq_init(&links->room);
    waitq_init(&links->strangers_turn);
    links->xid = (uint32_t)env_entropy_u64();
    return links;
}

void links_metrics(const struct nfs_links *links, struct writer *samples)
{
    metric_put(samples, METRIC_NFS_CONNECTIONS, links->count);
    metric_put(samples, METRIC_NFS_PENDING, links->serving);
}

bool links_are_stuck(const struct nfs_links *links)
{
    return links->serving >= CALLS_MAX && env_now_ns() >= links->served_ns + STALLED_NS;
}

bool links_put_off(const struct nfs_links *links, const struct net_addr *machine)
{
    const struct nfs_link *link;
    list_for_each (link, &links->all, link) {
        if (link->is_put_off && memcmp(link->way.peer.ip, machine->ip, sizeof machine->ip) == 0)
            return true;
    }
    return false;
}

/* ---- life ------------------------------------------------------------------------------------ */

struct nfs_link *link_get(struct nfs_link *link)
{
    link->refs++;
    return link;
}

void link_put(struct nfs_link *link)
{
    if (!link || --link->refs > 0)
        return;
    assert(link->closed && list_empty(&link->queue));
    stream_free(link->stream);
    mem_free(link);
}

static void close_link(struct nfs_link *link)
{
    struct waiter *waiter;
    if (link->closed)
        return;
    link->closed = true;
    link->gateway->links->count -= link->accepted;
    list_remove(&link->link);
    stream_end(link->stream);
    waitq_wake_all(&link->queued);
    waitq_wake_all(&link->gateway->links->room);
    list_for_each (waiter, &link->asks, link)
        waitq_wake_all(&waiter->wait);
}

void link_end(struct nfs_link *link)
{
    if (link)
        close_link(link);
    link_put(link);
}

bool link_is_open(const struct nfs_link *link)
{
    return link && !link->closed;
}

bool link_has_tls(const struct nfs_link *link)
{
    return link->tls;
}

void link_trust(struct nfs_link *link)
{
    if (link)
        link->trusted = true;
}

bool link_start_tls(struct nfs_link *link)
{
    link->wants_tls = link->gateway->options.tls && !link->tls && link->calls == 1;
    return link->wants_tls;
}

/* ---- sending --------------------------------------------------------------------------------- */

static struct buf *hold(struct nfs_link *link, struct buf *buf)
{
    link->gateway->links->held_bytes += buf->size;
    return buf;
}

static void release(struct nfs_link *link, struct buf *buf)
{
    if (!buf)
        return;
    link->gateway->links->held_bytes -= buf->size;
    waitq_wake_all(&link->gateway->links->room);
    buf_put(buf);
}

static void record_free(struct nfs_link *link, struct record *record)
{
    link->calls -= record->is_reply;
    list_remove(&record->link);
    release(link, record->bytes.buf);
    mem_free(record);
}

/* Consumes bytes, which begin with room for the mark. */
static void send_record(struct nfs_link *link, struct buf_slice bytes, bool is_reply)
{
    struct record *record = mem_alloc(sizeof *record);
    *record = (struct record){.bytes = bytes, .is_reply = is_reply};
    be32_store(buf_slice_data(&bytes), LAST_FRAGMENT | (bytes.bytes - NFS_MARK_BYTES));
    if (list_empty(&link->queue) && !link->receiving)
        link->moved_ns = env_now_ns();
    hold(link, bytes.buf);
    list_push_back(&link->queue, &record->link);
    waitq_wake_all(&link->queued);
    if (link->closed) /* the writer may be gone */
        record_free(link, record);
}

static may_yield void write_some(struct nfs_link *link)
{
    struct iovec parts[PARTS_MAX];
    struct record *record;
    uint32_t count = 0;
    list_for_each (record, &link->queue, link) {
        parts[count++] = (struct iovec){buf_slice_data(&record->bytes), record->bytes.bytes};
        if (count == PARTS_MAX)
            break;
    }
    int64_t sent = stream_write(link->stream, parts, count, env_now_ns() + PATIENCE_NS);
    link->moved_ns = env_now_ns();
    if (sent < 0)
        close_link(link);
    while (sent > 0) {
        record = list_first(&link->queue, struct record, link);
        const uint32_t part = (uint32_t)MIN(sent, (int64_t)record->bytes.bytes);
        record->bytes.offset += part;
        record->bytes.bytes -= part;
        sent -= part;
        if (record->bytes.bytes == 0)
            record_free(link, record);
    }
}

static may_yield void writer_fiber(void *arg)
{
    struct nfs_link *link = arg;
    while (!link->closed) {
        if (list_empty(&link->queue))
            (void)waitq_wait(&link->queued, 0); /* no deadline */
        else
            write_some(link);
    }
    while (!list_empty(&link->queue))
        record_free(link, list_first(&link->queue, struct record, link));
    link_put(link);
}

/* ---- receiving ------------------------------------------------------------------------------- */

/* Small pieces come by way of ahead, so that a small record takes one system call. */
static may_yield bool receive(struct nfs_link *link, uint8_t *data, uint32_t bytes)
{
    while (bytes > 0) {
        uint32_t part = MIN(bytes, link->ahead_end - link->ahead_at);
        memcpy(data, link->ahead + link->ahead_at, part);
        link->ahead_at += part;
        if (part == 0) {
            const bool large = bytes >= AHEAD_BYTES;
            const int64_t got =
                stream_read(link->stream, large ? data : link->ahead, large ? bytes : AHEAD_BYTES,
                            link->receiving ? env_now_ns() + PATIENCE_NS : 0);
            if (got < 0)
                return false;
            link->moved_ns = env_now_ns();
            link->ahead_at = 0;
            link->ahead_end = large ? 0 : (uint32_t)got;
            part = large ? (uint32_t)got : 0;
        }
        data += part;
        bytes -= part;
    }
    return true;
}

static void close_stalled(struct nfs_links *links, bool only_strangers)
{
    struct nfs_link *link, *worst = NULL;
    list_for_each (link, &links->all, link) {
        if ((link->receiving || !list_empty(&link->queue)) && !(only_strangers && link->trusted) &&
            (!worst || link->moved_ns < worst->moved_ns))
            worst = link;
    }
    if (worst && env_now_ns() >= worst->moved_ns + STALLED_NS)
        close_link(worst);
}

/* N2, N3 */
static may_yield void await_room(struct nfs_link *link)
{
    struct nfs_links *links = link->gateway->links;
    uint64_t look_ns = env_now_ns() + STALLED_NS / 8;
    while (link->accepted && !link->closed) {
        const bool is_full = links->held_bytes >= (link->calls == 0 ? 2 * HELD_MAX : HELD_MAX);
        if (!is_full && link->calls < LINK_CALLS_MAX && links->serving < CALLS_MAX)
            return;
        if (is_full && env_now_ns() >= look_ns) { /* others' calls may wake it all the time */
            close_stalled(links, false);
            look_ns = env_now_ns() + STALLED_NS / 8;
        } else {
            (void)waitq_wait(&links->room, is_full ? look_ns : 0); /* either ends the wait */
        }
    }
}

/* N5. Returns whether it has taken a turn. */
static may_yield bool await_turn(struct nfs_link *link, uint32_t bytes)
{
    struct nfs_links *links = link->gateway->links;
    while (link->accepted && !link->trusted && !link->closed && bytes > AHEAD_BYTES) {
        if (links->strangers < STRANGERS_MAX) {
            links->strangers++;
            return true;
        }
        if (waitq_wait(&links->strangers_turn, env_now_ns() + STALLED_NS) < 0)
            close_stalled(links, true);
    }
    return false;
}

static may_yield struct buf *receive_fragments(struct nfs_link *link, bool *ret_has_turn)
{
    struct buf *buf = NULL;
    uint32_t at = 0;
    uint8_t mark[NFS_MARK_BYTES];
    for (uint32_t i = 0; i < FRAGMENTS_MAX && receive(link, mark, sizeof mark); i++) {
        const bool last = be32_load(mark) & LAST_FRAGMENT;
        const uint32_t bytes = be32_load(mark) & ~LAST_FRAGMENT;
        if (bytes > NFS_RECORD_MAX - at) /* N1 */
            break;
        if (!buf) {
            const uint32_t room = last ? MAX(bytes, 1u) : NFS_RECORD_MAX;
            *ret_has_turn = await_turn(link, room);
            link->is_put_off = true;
            await_room(link);
            link->is_put_off = false;
            buf = hold(link, buf_new(room));
            link->moved_ns = env_now_ns();
        }
        link->receiving = true;
        if (link->closed || !receive(link, buf->data + at, bytes))
            break;
        at += bytes;
        if (last) {
            link->receiving = false;
            buf->bytes = at;
            return buf;
        }
    }
    release(link, buf);
    return NULL;
}

/* Held. NULL: the connection is of no more use. */
static may_yield struct buf *receive_record(struct nfs_link *link)
{
    struct nfs_links *links = link->gateway->links;
    bool has_turn = false;
    struct buf *buf = receive_fragments(link, &has_turn);
    links->strangers -= has_turn;
    if (has_turn)
        waitq_wake_one(&links->strangers_turn);
    return buf;
}

static may_yield void call_fiber(void *arg)
{
    struct record *record = arg;
    struct nfs_link *link = record->from;
    const struct buf_slice reply = call_serve(link->gateway, link, &link->way, record->bytes.buf);
    if (reply.buf)
        send_record(link, reply, true);
    else
        link->calls--;
    link->gateway->links->serving--;
    link->gateway->links->served_ns = env_now_ns();
    record_free(link, record);
    link_put(link);
}

static void take_reply(struct nfs_link *link, struct buf *buf)
{
    struct waiter *waiter;
    list_for_each (waiter, &link->asks, link) {
        if (waiter->xid == be32_load(buf->data) && !waiter->reply) {
            waiter->reply = buf_get(buf);
            waitq_wake_all(&waiter->wait);
        }
    }
    release(link, buf);
}

/* RFC 9289. Bytes that came before our answer would count as if TLS had protected them. */
static may_yield void shake_hands(struct nfs_link *link)
{
    struct nfs_gateway *gateway = link->gateway;
    while (!link->closed && link->calls > 0)
        (void)waitq_wait(&gateway->links->room, 0); /* the writer has a deadline */
    link->wants_tls = false;
    link->receiving = true;
    link->tls = link->ahead_at == link->ahead_end && list_empty(&link->queue) &&
                stream_start_tls(link->stream, gateway->options.tls, env_now_ns() + ASK_NS) == 0;
    link->receiving = false;
    if (!link->tls)
        close_link(link);
}

static bool has_lost_address(const struct nfs_link *link)
{
    return link->is_at_ours && stream_addr_check_local(&link->way.local) == -EADDRNOTAVAIL;
}

/* N6 */
static void check_addresses(const struct nfs_gateway *gateway)
{
    const struct nfs_link *checked = NULL;
    const struct record *call;
    list_for_each (call, &gateway->links->served, link) {
        if (env_now_ns() < call->begun_ns + STALLED_NS)
            return;
        if (call->from != checked && has_lost_address(call->from))
            gateway->options.end_for_address(&call->from->way.local);
        checked = call->from;
    }
}

static may_yield void watch_fiber(void *arg)
{
    const struct nfs_gateway *gateway = arg;
    while (gateway->links->serving > 0) {
        fiber_sleep(CHECK_NS);
        check_addresses(gateway);
    }
    gateway->links->is_watched = false;
}

static may_yield void take_call(struct nfs_link *link, struct buf *buf)
{
    enum { FLAVOR_AT = 24 };
    struct nfs_links *links = link->gateway->links;
    struct record *record = mem_alloc(sizeof *record);
    *record = (struct record){.from = link_get(link), .bytes.buf = buf, .begun_ns = env_now_ns()};
    list_push_back(&links->served, &record->link);
    link->calls++;
    links->serving++;
    if (!links->is_watched)
        fiber_spawn("nfs-watch", watch_fiber, link->gateway);
    links->is_watched = true;
    list_remove(&link->link);
    list_push_back(&links->all, &link->link);
    if (buf->bytes < FLAVOR_AT + 4 || be32_load(buf->data + FLAVOR_AT) != ONC_TLS) {
        fiber_spawn("nfs-call", call_fiber, record);
        return;
    }
    call_fiber(record); /* the next bytes may be no record */
    if (link->wants_tls)
        shake_hands(link);
}

/* N2. Others may have taken the room while the record came. False: the link is closed. */
static may_yield bool await_place(struct nfs_link *link)
{
    struct nfs_links *links = link->gateway->links;
    while (!link->closed && links->serving >= CALLS_MAX)
        (void)waitq_wait(&links->room, 0);             /* no deadline */
    if (env_now_ns() >= link->checked_ns + CHECK_NS) { /* N6 */
        link->checked_ns = env_now_ns();
        if (has_lost_address(link))
            close_link(link);
    }
    return !link->closed;
}

static may_yield void reader_fiber(void *arg)
{
    struct nfs_link *link = arg;
    struct buf *buf;
    for (uint32_t i = 1; !link->closed && (buf = receive_record(link)); i++) {
        if (buf->bytes >= 8 && be32_load(buf->data + 4) == ONC_REPLY)
            take_reply(link, buf);
        else if (link->accepted && await_place(link))
            take_call(link, buf);
        else
            release(link, buf);
        if (i % LINK_CALLS_MAX == 0)
            fiber_yield(); /* a flood of replies would never wait */
    }
    link_end(link);
}

static struct nfs_link *link_new(struct nfs_gateway *gateway, struct stream *stream)
{
    struct nfs_link *link = mem_zalloc(sizeof *link);
    link->gateway = gateway;
    link->stream = stream;
    link->refs = 2;
    stream_addrs(stream, &link->way.peer, &link->way.local);
    list_init(&link->link);
    list_init(&link->queue);
    list_init(&link->asks);
    waitq_init(&link->queued);
    fiber_spawn("nfs-reader", reader_fiber, link);
    fiber_spawn("nfs-writer", writer_fiber, link);
    return link;
}

/* ---- listening ------------------------------------------------------------------------------- */

struct door {
    struct nfs_gateway *gateway;
    struct stream_listener *listener;
    struct stream_port *port;
};

/* N4 */
static void close_idlest(struct nfs_links *links)
{
    struct nfs_link *link;
    list_for_each (link, &links->all, link) {
        if (!link->trusted) {
            close_link(link);
            return;
        }
    }
    close_link(list_first(&links->all, struct nfs_link, link));
}

static may_yield void accept_fiber(void *arg)
{
    const struct door *door = arg;
    struct nfs_links *links = door->gateway->links;
    for (;;) {
        struct nfs_link *link = link_new(door->gateway, stream_accept(door->listener));
        if (links->count == LINKS_MAX)
            close_idlest(links);
        link->accepted = true;
        link->is_at_ours = door->gateway->options.end_for_address &&
                           stream_addr_check_local(&link->way.local) == 0;
        links->count++;
        list_push_back(&links->all, &link->link);
        if (link->way.local.port == door->gateway->addr.port)
            roster_greet(door->gateway, &link->way.local);
        fiber_yield();
    }
}

struct datagram {
    const struct door *door;
    struct stream_way way;
    struct buf *buf;
};

static may_yield void datagram_fiber(void *arg)
{
    struct datagram *datagram = arg;
    const struct door *door = datagram->door;
    const struct buf_slice reply = call_serve(door->gateway, NULL, &datagram->way, datagram->buf);
    if (reply.buf)
        stream_port_send(door->port, buf_slice_data(&reply) + NFS_MARK_BYTES,
                         reply.bytes - NFS_MARK_BYTES, &datagram->way);
    door->gateway->links->datagrams--;
    buf_put(reply.buf);
    buf_put(datagram->buf);
    mem_free(datagram);
}

static may_yield void port_fiber(void *arg)
{
    enum { PROGRAM_AT = 12 };
    const struct door *door = arg;
    struct nfs_links *links = door->gateway->links;
    for (;; fiber_yield()) {
        struct datagram got = {.door = door, .buf = buf_new(DATAGRAM_BYTES)};
        got.buf->bytes = stream_port_receive(door->port, got.buf->data, DATAGRAM_BYTES, &got.way);
        /* A forged sender is easy to give here, so no file is read or changed. */
        if (links->datagrams == DATAGRAMS_MAX || got.buf->bytes < PROGRAM_AT + 4 ||
            be32_load(got.buf->data + PROGRAM_AT) == ONC_NFS ||
            be32_load(got.buf->data + PROGRAM_AT) == ONC_TRUNK) {
            buf_put(got.buf);
            continue;
        }
        links->datagrams++;
        fiber_spawn("nfs-datagram", datagram_fiber,
                    memcpy(mem_alloc(sizeof got), &got, sizeof got));
    }
}

int links_listen(struct nfs_gateway *gateway, struct net_addr *addr)
{
    struct door door = {.gateway = gateway};
    int result = stream_listen(addr, &door.listener);
    if (result < 0)
        return result;
    result = stream_port_open(addr, &door.port);
    struct door *kept = memcpy(mem_alloc(sizeof door), &door, sizeof door);
    fiber_spawn("nfs-accept", accept_fiber, kept);
    if (result == 0)
        fiber_spawn("nfs-port", port_fiber, kept);
    return result;
}

/* ---- asking ---------------------------------------------------------------------------------- */

int link_connect(struct nfs_gateway *gateway, const struct net_addr *to,
                 const struct net_addr *from, struct nfs_link **ret_link)
{
    struct stream *stream;
    if (gateway->addr.port == 0) /* it has no network */
        return -ENETUNREACH;
    const int result = stream_connect(to, from, env_now_ns() + ASK_NS, &stream);
    if (result == 0)
        *ret_link = link_get(link_new(gateway, stream));
    return result;
}

static void send_ask(struct nfs_link *link, const struct link_ask *ask, uint32_t xid)
{
    struct onc_call head = {xid,          ONC_CALL,       ONC_VERSION, ask->program,
                            ask->version, ask->procedure, ask->cred};
    struct onc_auth verifier = {0};
    struct buf *buf = buf_new(ASK_BYTES + ask->bulk_bytes);
    const struct xdr_item items[] = {XDR_ITEM(onc_call, &head), XDR_ITEM(onc_auth, &verifier),
                                     ask->arguments};
    uint32_t at = NFS_MARK_BYTES;
    for (uint32_t i = 0; i < ARRAY_COUNT(items); i++)
        at += xdr_write(buf->data + at, buf->size - at, items[i]).bytes;
    send_record(link, (struct buf_slice){buf, 0, at}, false);
}

int link_ask(struct nfs_link *link, struct link_ask *ask)
{
    const uint64_t deadline_ns = env_now_ns() + (ask->timeout_ns ? ask->timeout_ns : ASK_NS);
    struct waiter waiter = {.xid = ++link->gateway->links->xid};
    struct onc_accepted head = {0};
    int result = 0;
    ask->reply = NULL;
    waitq_init(&waiter.wait);
    list_push_back(&link_get(link)->asks, &waiter.link);
    send_ask(link, ask, waiter.xid);
    while (!waiter.reply && result == 0)
        result = link->closed ? -ERR_CONN_LOST : waitq_wait(&waiter.wait, deadline_ns);
    list_remove(&waiter.link);
    link_put(link);
    if (!waiter.reply)
        return result;
    xdr_read(&ask->results, slice_of(waiter.reply->data, waiter.reply->bytes));
    if (!xdr_onc_accepted(&ask->results, &head) || head.verdict != ONC_ACCEPTED ||
        head.status != ONC_SUCCESS) {
        buf_put(waiter.reply);
        return -EPROTO;
    }
    ask->reply = waiter.reply;
    return 0;
}

int link_ask_for(struct nfs_link *link, struct link_ask *ask, struct xdr_item results)
{
    int result = link_ask(link, ask);
    if (result == 0 && !xdr_item(&ask->results, results))
        result = -EPROTO;
    buf_put(ask->reply);
    ask->reply = NULL;
    return result;
}

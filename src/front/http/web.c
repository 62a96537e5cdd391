/* SPDX-License-Identifier: MIT */
/* The HTTP server of servers and mounts.
 *
 * Problem. Prometheus and a browser want a few texts. The reactor that makes them also serves
 * files, and anybody on the machine can connect. So a peer must not cost much, whatever it does,
 * and an idle server must cost nothing.
 *
 * Picture.
 *   env/stream.h ----> accept fiber -> fiber per connection: read the head, answer, close
 *                                                                            |
 *                                          a route's file, or its last body <-'
 * Invariants.
 * H1. A connection has one request, of at most WEB_HEAD_BYTES_MAX, and no body is read.
 * H2. There are at most WEB_CONNECTIONS_MAX connections, and each has deadlines. A further one
 *     ends the one that has waited longest for its peer, so peers that stay silent or do not read
 *     keep nobody out. One that waits for its body is not ended: the delay is ours.
 * H3. A route makes one body at a time, and pauses before the next. All who asked before it began
 *     get that body. So an answer is never older than its request, and a flood costs no more work.
 * H4. At a loopback address, Host has to name loopback. A site that points its own name at
 *     127.0.0.1 (DNS rebinding) sends that name, and is refused. Other sites cannot read answers.
 *
 * Limits. A flood of connections delays others, since they are accepted at a fixed pace.
 *
 * Not here. TLS, logins, and requests that change something. What the texts say: cmd/monitor.c. */
#include "front/http/web.h"

#include "base/mem.h"
#include "env/stream.h"
#include "front/http/request.h"

#define READ_NS       (10 * NS_PER_S)
#define WRITE_NS      (30 * NS_PER_S)
#define MAKE_PAUSE_NS (250 * NS_PER_MS)
#define STEP_PAUSE_NS (2 * NS_PER_MS) /* after each accept, and each part of a head */

#define FIXED_HEADERS                                                                              \
    "Connection: close\r\n"                                                                        \
    "Cache-Control: no-store\r\n"                                                                  \
    "X-Content-Type-Options: nosniff\r\n"                                                          \
    "Cross-Origin-Resource-Policy: same-origin\r\n"                                                \
    "Content-Security-Policy: default-src 'self'; frame-ancestors 'none'\r\n"

struct body {
    struct text text;
    uint64_t begun_ns;
    uint32_t refs;
};

/* Of a route with a function (H3). */
struct maker {
    struct fiber_mutex mutex;
    struct body *last; /* NULL: nobody is interested in it */
    uint32_t askers;
    uint64_t next_ns;
};

struct web {
    struct web_options options;
    struct stream_listener *listener;
    struct list connections; /* those that wait for their peers, the oldest first */
    uint32_t connection_count;
    struct waitq changed;
    struct maker makers[WEB_ROUTES_MAX];
};

struct connection {
    struct list link;
    struct web *web;
    struct stream *stream;
    char head[WEB_HEAD_BYTES_MAX];
};

static bool is_loopback(const struct net_addr *addr)
{
    static const uint8_t ipv6[16] = {[15] = 1};
    return stream_addr_is_ipv4(addr) ? addr->ip[12] == 127
                                     : memcmp(addr->ip, ipv6, sizeof ipv6) == 0;
}

/* ---- bodies ---------------------------------------------------------------------------------- */

static void body_put(struct body *body)
{
    if (!body || --body->refs > 0)
        return;
    text_fini(&body->text);
    mem_free(body);
}

static may_yield struct body *body_get(struct web *web, const struct web_route *route)
{
    struct maker *maker = &web->makers[route - web->options.routes];
    const uint64_t asked_ns = env_now_ns();
    maker->askers++;
    fiber_mutex_lock(&maker->mutex);
    if (!maker->last || maker->last->begun_ns < asked_ns) {
        fiber_sleep_until(MAX(maker->next_ns, asked_ns));
        body_put(maker->last);
        maker->last = mem_alloc(sizeof *maker->last);
        *maker->last = (struct body){.begun_ns = env_now_ns(), .refs = 1};
        route->make(web->options.context, &maker->last->text);
        maker->next_ns = env_now_ns() + MAKE_PAUSE_NS;
    }
    struct body *body = maker->last;
    if (--maker->askers > 0)
        body->refs++;
    else
        maker->last = NULL; /* its reference is the caller's now */
    fiber_mutex_unlock(&maker->mutex);
    return body;
}

/* ---- one connection -------------------------------------------------------------------------- */

/* Errors of web_request_parse; -E2BIG; -ERR_CONN_LOST: the peer has gone, or is too slow. */
static may_yield int receive(struct connection *connection, struct web_request *ret_request)
{
    const uint64_t deadline_ns = env_now_ns() + READ_NS;
    size_t bytes = 0;
    while (bytes < sizeof connection->head) {
        const int64_t got = stream_read(connection->stream, connection->head + bytes,
                                        sizeof connection->head - bytes, deadline_ns);
        if (got < 0 || env_now_ns() >= deadline_ns)
            return -ERR_CONN_LOST;
        bytes += (size_t)got;
        int result = web_request_parse(slice_of(connection->head, bytes), ret_request);
        if (result != -EAGAIN)
            return result;
        fiber_sleep(STEP_PAUSE_NS);
    }
    return -E2BIG;
}

static may_yield bool send_all(struct stream *stream, struct slice bytes, uint64_t deadline_ns)
{
    for (size_t done = 0; done < bytes.bytes;) {
        struct iovec rest = {(void *)((uintptr_t)bytes.data + done), bytes.bytes - done};
        const int64_t put = stream_write(stream, &rest, 1, deadline_ns);
        if (put < 0 || env_now_ns() >= deadline_ns)
            return false;
        done += (size_t)put;
    }
    return true;
}

static may_yield void answer(const struct connection *connection, const char *status,
                             const char *type, struct slice body, bool head_only)
{
    const uint64_t deadline_ns = env_now_ns() + WRITE_NS;
    struct text head = {0};
    text_print(&head, "HTTP/1.1 %s\r\nContent-Type: %s\r\nContent-Length: %u\r\n%s\r\n", status,
               type, body.bytes, FIXED_HEADERS);
    if (send_all(connection->stream, slice_of(head.data, head.bytes), deadline_ns) && !head_only)
        (void)send_all(connection->stream, body, deadline_ns); /* the connection ends in any case */
    text_fini(&head);
}

static may_yield void refuse(const struct connection *connection, int why, bool head_only)
{
    static const struct {
        int error;
        const char *status;
        const char *text;
    } rows[] = {
        {-EPROTO, "400 Bad Request", "This is no request of HTTP/1.\n"},
        {-EACCES, "403 Forbidden",
         "This port answers only to the names 127.0.0.1 and localhost.\n"},
        {-ENOENT, "404 Not Found", "There is no such page. Metrics are at /metrics.\n"},
        {-E2BIG, "431 Request Header Fields Too Large", "The head of the request is too long.\n"},
        {-EOPNOTSUPP, "501 Not Implemented", "Only GET and HEAD are served.\n"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(rows); i++) {
        if (rows[i].error == why)
            answer(connection, rows[i].status, "text/plain",
                   slice_of(rows[i].text, strlen(rows[i].text)), head_only);
    }
}

/* H2 */
static may_yield struct body *await_body(struct connection *connection,
                                         const struct web_route *route)
{
    struct web *web = connection->web;
    list_remove(&connection->link);
    struct body *body = body_get(web, route);
    list_push_back(&web->connections, &connection->link);
    waitq_wake_all(&web->changed);
    return body;
}

/* 0, or why it is refused. */
static may_yield int serve(struct connection *connection, const struct web_request *request)
{
    const struct web_options *options = &connection->web->options;
    if (is_loopback(&options->addr) && !request->names_loopback) /* H4 */
        return -EACCES;
    for (uint32_t i = 0; i < options->route_count; i++) {
        const struct web_route *route = &options->routes[i];
        if (!slice_equal(request->path, slice_of(route->path, strlen(route->path))))
            continue;
        struct body *body = route->make ? await_body(connection, route) : NULL;
        answer(connection, "200 OK", route->type,
               body ? slice_of(body->text.data, body->text.bytes)
                    : slice_of(route->file, strlen(route->file)),
               request->head_only);
        body_put(body);
        return 0;
    }
    return -ENOENT;
}

static may_yield void connection_fiber(void *arg)
{
    struct connection *connection = arg;
    struct web *web = connection->web;
    struct web_request request = {0};
    int result = receive(connection, &request);
    if (result == 0)
        result = serve(connection, &request);
    if (result < 0)
        refuse(connection, result, request.head_only);
    stream_free(connection->stream);
    list_remove(&connection->link);
    mem_free(connection);
    web->connection_count--;
    waitq_wake_all(&web->changed);
}

/* ---- listening ------------------------------------------------------------------------------- */

/* H2 */
static may_yield void make_room(struct web *web)
{
    while (web->connection_count == WEB_CONNECTIONS_MAX) {
        if (!list_empty(&web->connections)) /* its fiber fails at the next read or write */
            stream_end(list_first(&web->connections, struct connection, link)->stream);
        (void)waitq_wait(&web->changed, 0);
    }
}

static may_yield void accept_fiber(void *arg)
{
    struct web *web = arg;
    for (;;) {
        struct stream *stream = stream_accept(web->listener);
        make_room(web);
        struct connection *connection = mem_alloc(sizeof *connection);
        connection->web = web;
        connection->stream = stream;
        list_init(&connection->link);
        list_push_back(&web->connections, &connection->link);
        web->connection_count++;
        fiber_spawn("web-connection", connection_fiber, connection);
        fiber_sleep(STEP_PAUSE_NS);
    }
}

int web_start(const struct web_options *options, uint16_t *ret_port)
{
    struct net_addr addr = options->addr;
    struct stream_listener *listener;
    assert(options->route_count <= WEB_ROUTES_MAX);
    const int result = stream_listen(&addr, &listener);
    if (result < 0)
        return result;
    struct web *web = mem_alloc(sizeof *web); /* lives as long as the process */
    *web = (struct web){.options = *options, .listener = listener};
    list_init(&web->connections);
    waitq_init(&web->changed);
    for (uint32_t i = 0; i < options->route_count; i++)
        fiber_mutex_init(&web->makers[i].mutex);
    fiber_spawn("web-accept", accept_fiber, web);
    *ret_port = addr.port;
    return 0;
}

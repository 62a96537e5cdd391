/* SPDX-License-Identifier: MIT */
/* The HTTP server of servers and mounts.
 *
 * Problem. Prometheus and a browser want a few texts. The reactor that makes them also serves
 * files, and anybody on the machine can connect. So a peer must not cost much, whatever it does,
 * and an idle server must cost nothing.
 *
 * Picture.
 *   socket -> epoll -> accept fiber -> fiber per connection: read the head, answer, close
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
 * H5. The reactor waits for an epoll descriptor, not for the socket. A ring holds what it waits for
 *     until some time after its process has died, and the successor wants the port at once.
 *
 * Limits. A flood of connections delays others, since they are accepted at a fixed pace.
 *
 * Not here. TLS, logins, and requests that change something. What the texts say: cmd/monitor.c. */
#include "front/http/web.h"

#include <netinet/in.h>
#include <poll.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/mem.h"
#include "env/linux.h"
#include "front/http/request.h"

#define READ_NS         (10 * NS_PER_S)
#define WRITE_NS        (30 * NS_PER_S)
#define MAKE_PAUSE_NS   (250 * NS_PER_MS)
#define STEP_PAUSE_NS   (2 * NS_PER_MS) /* after each accept, and each part of a head */
#define ACCEPT_RETRY_NS NS_PER_S        /* when the process has no more descriptors */
enum { BACKLOG = 128 };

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
    int socket;
    int epoll;
    struct list connections; /* those that wait for their peers, the oldest first */
    uint32_t connection_count;
    struct waitq changed;
    struct maker makers[WEB_ROUTES_MAX];
};

struct connection {
    struct list link;
    struct web *web;
    int fd;
    char head[WEB_HEAD_BYTES_MAX];
};

static const uint8_t ipv4_prefix[12] = {[10] = 0xff, 0xff};

static bool is_ipv4(const struct net_addr *addr)
{
    return memcmp(addr->ip, ipv4_prefix, sizeof ipv4_prefix) == 0;
}

static bool is_loopback(const struct net_addr *addr)
{
    static const uint8_t ipv6[16] = {[15] = 1};
    return is_ipv4(addr) ? addr->ip[12] == 127 : memcmp(addr->ip, ipv6, sizeof ipv6) == 0;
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
        if (env_now_ns() >= deadline_ns || linux_fd_poll(connection->fd, POLLIN, deadline_ns) < 0)
            return -ERR_CONN_LOST;
        ssize_t got =
            read(connection->fd, connection->head + bytes, sizeof connection->head - bytes);
        if (got == 0 || (got < 0 && errno != EAGAIN))
            return -ERR_CONN_LOST;
        bytes += got > 0 ? (size_t)got : 0;
        int result = web_request_parse(slice_of(connection->head, bytes), ret_request);
        if (result != -EAGAIN)
            return result;
        fiber_sleep(STEP_PAUSE_NS);
    }
    return -E2BIG;
}

static may_yield bool send_all(int fd, struct slice bytes, uint64_t deadline_ns)
{
    for (size_t done = 0; done < bytes.bytes;) {
        ssize_t put = send(fd, (const char *)bytes.data + done, bytes.bytes - done, MSG_NOSIGNAL);
        if (put >= 0)
            done += (size_t)put;
        else if (errno != EAGAIN || env_now_ns() >= deadline_ns ||
                 linux_fd_poll(fd, POLLOUT, deadline_ns) < 0)
            return false;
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
    if (send_all(connection->fd, slice_of(head.data, head.bytes), deadline_ns) && !head_only)
        (void)send_all(connection->fd, body, deadline_ns); /* the connection ends in any case */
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
    close(connection->fd);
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
            (void)shutdown(list_first(&web->connections, struct connection, link)->fd, SHUT_RDWR);
        (void)waitq_wait(&web->changed, 0);
    }
}

static may_yield void accept_fiber(void *arg)
{
    struct web *web = arg;
    for (;;) {
        int fd = accept4(web->socket, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (fd < 0) {
            const bool empty = errno == EAGAIN || errno == ECONNABORTED;
            if (!empty || linux_fd_poll(web->epoll, POLLIN, 0) < 0)
                fiber_sleep(ACCEPT_RETRY_NS);
            continue;
        }
        make_room(web);
        struct connection *connection = mem_alloc(sizeof *connection);
        connection->web = web;
        connection->fd = fd;
        list_init(&connection->link);
        list_push_back(&web->connections, &connection->link);
        web->connection_count++;
        fiber_spawn("web-connection", connection_fiber, connection);
        fiber_sleep(STEP_PAUSE_NS);
    }
}

/* A socket, or -errno. */
static int listen_at(const struct net_addr *addr, uint16_t *ret_port)
{
    union {
        struct sockaddr any;
        struct sockaddr_in in;
        struct sockaddr_in6 in6;
    } name = {.in6 = {.sin6_family = AF_INET6, .sin6_port = __builtin_bswap16(addr->port)}};
    socklen_t bytes = sizeof name;
    const int on = 1;
    if (is_ipv4(addr)) {
        name.in.sin_family = AF_INET; /* the port lies at the same place */
        memcpy(&name.in.sin_addr, addr->ip + sizeof ipv4_prefix, sizeof name.in.sin_addr);
    } else {
        memcpy(&name.in6.sin6_addr, addr->ip, sizeof addr->ip);
    }
    int fd = socket(name.any.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return -errno;
    if (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) < 0 ||
        bind(fd, &name.any, bytes) < 0 || listen(fd, BACKLOG) < 0 ||
        getsockname(fd, &name.any, &bytes) < 0) {
        int result = -errno;
        close(fd);
        return result;
    }
    *ret_port = __builtin_bswap16(name.in6.sin6_port);
    return fd;
}

/* H5. A descriptor that is readable while fd is, or -errno. */
static int watch(int fd)
{
    struct epoll_event event = {.events = EPOLLIN};
    int epoll = epoll_create1(EPOLL_CLOEXEC);
    if (epoll >= 0 && epoll_ctl(epoll, EPOLL_CTL_ADD, fd, &event) == 0)
        return epoll;
    int result = -errno;
    if (epoll >= 0)
        close(epoll);
    return result;
}

int web_start(const struct web_options *options, uint16_t *ret_port)
{
    uint16_t port = 0;
    assert(options->route_count <= WEB_ROUTES_MAX);
    int fd = listen_at(&options->addr, &port);
    if (fd < 0)
        return fd;
    int epoll = watch(fd);
    if (epoll < 0) {
        close(fd);
        return epoll;
    }
    struct web *web = mem_alloc(sizeof *web); /* lives as long as the process */
    *web = (struct web){.options = *options, .socket = fd, .epoll = epoll};
    list_init(&web->connections);
    waitq_init(&web->changed);
    for (uint32_t i = 0; i < options->route_count; i++)
        fiber_mutex_init(&web->makers[i].mutex);
    fiber_spawn("web-accept", accept_fiber, web);
    *ret_port = port;
    return 0;
}

/* SPDX-License-Identifier: MIT */
/* Sockets for protocols that are not ours. Each call tries at once, and waits for readiness only if
 * it must.
 *
 * The reactor waits for an epoll descriptor instead of a listening socket. A ring holds what it
 * waits for until some time after its process has died, and the successor wants the port at
 * once. */
#include "env/stream.h"

#include <ifaddrs.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/mem.h"
#include "env/linux.h"

#define RETRY_NS (100 * NS_PER_MS) /* when the process has no more descriptors */
enum { BACKLOG = 1024, IPV4_AT = 12, KEEP_IDLE_S = 120 };

struct stream {
    int fd;
    SSL *ssl;
    struct stream_way way;
};

struct stream_listener {
    int fd;
    int epoll;
};

struct stream_port {
    struct stream_listener socket;
    struct net_addr addr;
};

struct stream_tls {
    SSL_CTX *context;
    const char *protocol;
};

/* ---- addresses ------------------------------------------------------------------------------- */

union name {
    struct sockaddr any;
    struct sockaddr_in in;
    struct sockaddr_in6 in6;
};

static const struct net_addr any_ipv4 = {.ip = {[10] = 0xff, 0xff}}, any_ipv6;

bool stream_addr_is_ipv4(const struct net_addr *addr)
{
    return memcmp(addr->ip, any_ipv4.ip, IPV4_AT) == 0;
}

bool stream_addr_is_any(const struct net_addr *addr)
{
    return memcmp(addr->ip, (stream_addr_is_ipv4(addr) ? any_ipv4 : any_ipv6).ip, 16) == 0;
}

/* For a socket that is bound to like. */
static union name name_for(const struct net_addr *like, const struct net_addr *addr)
{
    union name name = {
        .in6 = {.sin6_family = AF_INET6, .sin6_port = __builtin_bswap16(addr->port)}};
    if (stream_addr_is_ipv4(like)) {
        name.in.sin_family = AF_INET; /* the port lies at the same place */
        memcpy(&name.in.sin_addr, addr->ip + IPV4_AT, sizeof name.in.sin_addr);
    } else {
        memcpy(&name.in6.sin6_addr, addr->ip, sizeof addr->ip);
    }
    return name;
}

static struct net_addr addr_of(const union name *name)
{
    struct net_addr addr = any_ipv4;
    addr.port = __builtin_bswap16(name->in6.sin6_port);
    if (name->any.sa_family == AF_INET)
        memcpy(addr.ip + IPV4_AT, &name->in.sin_addr, sizeof name->in.sin_addr);
    else
        memcpy(addr.ip, &name->in6.sin6_addr, sizeof addr.ip);
    return addr;
}

static struct net_addr addr_here(int fd)
{
    union name name = {0};
    socklen_t bytes = sizeof name;
    (void)getsockname(fd, &name.any, &bytes); /* fd is a socket */
    return addr_of(&name);
}

static void set_option(int fd, int level, int option, int value)
{
    (void)setsockopt(fd, level, option, &value, sizeof value); /* all kernels know ours */
}

static int fail(int fd)
{
    const int result = -errno;
    close(fd);
    return result;
}

/* A socket, or -errno. */
static int bound(const struct net_addr *addr, int type)
{
    union name name = name_for(addr, addr);
    int fd = socket(name.any.sa_family, type | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0 && errno == EAFNOSUPPORT && stream_addr_is_any(addr)) {
        name = name_for(&any_ipv4, addr);
        fd = socket(AF_INET, type | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    }
    if (fd < 0)
        return -errno;
    if (name.any.sa_family == AF_INET6)
        set_option(fd, IPPROTO_IPV6, IPV6_V6ONLY, 0);
    if (type == SOCK_STREAM)
        set_option(fd, SOL_SOCKET, SO_REUSEADDR, 1);
    return bind(fd, &name.any, sizeof name) < 0 ? fail(fd) : fd;
}

static int bound_to_ip(const struct net_addr *addr, int type)
{
    struct net_addr ip = *addr;
    ip.port = 0;
    return bound(&ip, type);
}

int stream_addr_check_local(const struct net_addr *addr)
{
    const int fd = bound_to_ip(addr, SOCK_DGRAM);
    if (fd < 0)
        return fd;
    close(fd);
    return 0;
}

uint64_t stream_addrs_mark(void)
{
    struct ifaddrs *all;
    uint64_t mark = 0;
    if (getifaddrs(&all) < 0)
        return 0;
    for (const struct ifaddrs *one = all; one; one = one->ifa_next) {
        const int family = one->ifa_addr ? one->ifa_addr->sa_family : AF_UNSPEC;
        if (family == AF_INET)
            mark += hash_bytes(one->ifa_addr, sizeof(struct sockaddr_in), 0);
        if (family == AF_INET6)
            mark += hash_bytes(one->ifa_addr, sizeof(struct sockaddr_in6), 0);
    }
    freeifaddrs(all);
    return mark;
}

static int watch(int fd, struct stream_listener *ret_listener)
{
    struct epoll_event event = {.events = EPOLLIN};
    const int epoll = epoll_create1(EPOLL_CLOEXEC);
    if (epoll < 0)
        return fail(fd);
    if (epoll_ctl(epoll, EPOLL_CTL_ADD, fd, &event) < 0) {
        const int result = fail(epoll);
        close(fd);
        return result;
    }
    *ret_listener = (struct stream_listener){fd, epoll};
    return 0;
}

/* After a call on the socket has failed. */
static may_yield void await_next(const struct stream_listener *listener)
{
    const bool empty = errno == EAGAIN || errno == ECONNABORTED;
    if (!empty || linux_fd_poll(listener->epoll, POLLIN, 0) < 0)
        fiber_sleep(RETRY_NS);
}

/* ---- TCP ------------------------------------------------------------------------------------- */

int stream_listen(struct net_addr *addr, struct stream_listener **ret_listener)
{
    struct stream_listener listener;
    const int fd = bound(addr, SOCK_STREAM);
    if (fd < 0)
        return fd;
    const int result = listen(fd, BACKLOG) < 0 ? fail(fd) : watch(fd, &listener);
    if (result < 0)
        return result;
    addr->port = addr_here(fd).port;
    *ret_listener = memcpy(mem_alloc(sizeof listener), &listener, sizeof listener);
    return 0;
}

static struct stream *stream_new(int fd, struct net_addr peer)
{
    struct stream *stream = mem_alloc(sizeof *stream);
    *stream = (struct stream){.fd = fd, .way = {peer, addr_here(fd)}};
    set_option(fd, IPPROTO_TCP, TCP_NODELAY, 1);
    set_option(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
    set_option(fd, IPPROTO_TCP, TCP_KEEPIDLE, KEEP_IDLE_S);
    return stream;
}

struct stream *stream_accept(struct stream_listener *listener)
{
    for (;;) {
        union name name = {0};
        socklen_t bytes = sizeof name;
        const int fd = accept4(listener->fd, &name.any, &bytes, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (fd >= 0)
            return stream_new(fd, addr_of(&name));
        await_next(listener);
    }
}

enum { LOW_PORT_FIRST = 665, LOW_TRIES = 16 }; /* the range of Linux's own RPC client */

/* To a port below 1024, if the peer has one, too, and this process may. */
static int bound_low(const struct net_addr *to)
{
    struct net_addr any = stream_addr_is_ipv4(to) ? any_ipv4 : any_ipv6;
    int fd = -EADDRINUSE;
    for (uint32_t i = 0; to->port < IPPORT_RESERVED && i < LOW_TRIES && fd == -EADDRINUSE; i++) {
        any.port =
            (uint16_t)(LOW_PORT_FIRST + env_entropy_u64() % (IPPORT_RESERVED - LOW_PORT_FIRST));
        fd = bound(&any, SOCK_STREAM);
    }
    return fd >= 0 ? fd : bound_to_ip(&any, SOCK_STREAM);
}

int stream_connect(const struct net_addr *to, const struct net_addr *from, uint64_t deadline_ns,
                   struct stream **ret_stream)
{
    const union name name = name_for(to, to);
    const int fd = from ? bound_to_ip(from, SOCK_STREAM) : bound_low(to);
    int error = 0;
    socklen_t bytes = sizeof error;
    if (fd < 0)
        return fd;
    if (connect(fd, &name.any, sizeof name) < 0 && errno != EINPROGRESS)
        return fail(fd);
    int result = linux_fd_poll(fd, POLLOUT, deadline_ns);
    if (result >= 0)
        result = getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &bytes) < 0 ? -errno : -error;
    if (result < 0) {
        close(fd);
        return result;
    }
    *ret_stream = stream_new(fd, *to);
    return 0;
}

void stream_addrs(const struct stream *stream, struct net_addr *ret_peer,
                  struct net_addr *ret_local)
{
    *ret_peer = stream->way.peer;
    *ret_local = stream->way.local;
}

/* A call has returned done, which is no success. Wait until it is worth another try. */
static may_yield int await(struct stream *stream, int64_t done, uint32_t events,
                           uint64_t deadline_ns)
{
    if (stream->ssl) {
        const int why = SSL_get_error(stream->ssl, (int)done);
        ERR_clear_error();
        if (why != SSL_ERROR_WANT_READ && why != SSL_ERROR_WANT_WRITE)
            return -ERR_CONN_LOST;
        events = why == SSL_ERROR_WANT_READ ? POLLIN : POLLOUT;
    } else if (done == 0 || errno != EAGAIN) {
        return -ERR_CONN_LOST;
    }
    const int result = linux_fd_poll(stream->fd, events, deadline_ns);
    return result >= 0 ? 0 : result == -ERR_TIMED_OUT ? result : -ERR_CONN_LOST;
}

int64_t stream_read(struct stream *stream, void *data, size_t bytes, uint64_t deadline_ns)
{
    int64_t result = 0;
    while (result == 0) {
        ERR_clear_error();
        result = stream->ssl ? SSL_read(stream->ssl, data, (int)bytes)
                             : recv(stream->fd, data, bytes, 0);
        if (result <= 0)
            result = await(stream, result, POLLIN, deadline_ns);
    }
    return result;
}

int64_t stream_write(struct stream *stream, struct iovec *parts, uint32_t count,
                     uint64_t deadline_ns)
{
    const struct msghdr message = {.msg_iov = parts, .msg_iovlen = count};
    int64_t result = 0;
    while (result == 0) {
        ERR_clear_error();
        result = stream->ssl ? SSL_write(stream->ssl, parts->iov_base, (int)parts->iov_len)
                             : sendmsg(stream->fd, &message, MSG_NOSIGNAL);
        if (result <= 0)
            result = await(stream, result, POLLOUT, deadline_ns);
    }
    return result;
}

void stream_end(struct stream *stream)
{
    (void)shutdown(stream->fd, SHUT_RDWR); /* it may have ended before */
}

void stream_free(struct stream *stream)
{
    SSL_free(stream->ssl);
    close(stream->fd);
    mem_free(stream);
}

/* ---- TLS ------------------------------------------------------------------------------------- */

static int choose_protocol(SSL *ssl, const uint8_t **ret_name, uint8_t *ret_bytes,
                           const uint8_t *offers, unsigned bytes, void *context)
{
    const struct stream_tls *tls = context;
    const struct slice ours = slice_of(tls->protocol, strlen(tls->protocol));
    for (unsigned at = 0; at < bytes && offers[at] < bytes - at; at += 1 + offers[at]) {
        if (slice_equal(ours, slice_of(offers + at + 1, offers[at]))) {
            *ret_name = offers + at + 1;
            *ret_bytes = offers[at];
            return SSL_TLSEXT_ERR_OK;
        }
    }
    return SSL_TLSEXT_ERR_ALERT_FATAL;
}

int stream_tls_new(const char *certificate_path, const char *key_path, const char *protocol,
                   struct stream_tls **ret_tls, const char **ret_why)
{
    SSL_CTX *context = SSL_CTX_new(TLS_server_method());
    if (!context || SSL_CTX_use_certificate_chain_file(context, certificate_path) != 1 ||
        SSL_CTX_use_PrivateKey_file(context, key_path, SSL_FILETYPE_PEM) != 1 ||
        SSL_CTX_check_private_key(context) != 1) {
        const unsigned long error = ERR_get_error();
        const char *why = ERR_SYSTEM_ERROR(error) ? error_text(-ERR_GET_REASON(error))
                                                  : ERR_reason_error_string(error);
        *ret_why = why ? why : "they are no certificate and its key";
        ERR_clear_error();
        SSL_CTX_free(context);
        return -EINVAL;
    }
    struct stream_tls *tls = mem_alloc(sizeof *tls);
    *tls = (struct stream_tls){context, protocol};
    SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION);
    SSL_CTX_set_num_tickets(context, 0); /* the client of Linux stumbles over them */
    SSL_CTX_set_mode(context, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_RELEASE_BUFFERS);
    SSL_CTX_set_alpn_select_cb(context, choose_protocol, tls);
    *ret_tls = tls;
    return 0;
}

int stream_start_tls(struct stream *stream, struct stream_tls *tls, uint64_t deadline_ns)
{
    assert(!stream->ssl);
    stream->ssl = SSL_new(tls->context);
    int result = stream->ssl && SSL_set_fd(stream->ssl, stream->fd) == 1 ? 0 : -ERR_CONN_LOST;
    while (result == 0) {
        ERR_clear_error();
        const int done = SSL_accept(stream->ssl);
        if (done == 1)
            break;
        result = await(stream, done, POLLIN, deadline_ns);
    }
    return result;
}

/* ---- UDP ------------------------------------------------------------------------------------- */

/* It names the local address: an answer has to come from where the question went. */
union control {
    struct cmsghdr head;
    uint8_t room[CMSG_SPACE(sizeof(struct in6_pktinfo))];
};

int stream_port_open(const struct net_addr *addr, struct stream_port **ret_port)
{
    struct stream_port port;
    const int fd = bound(addr, SOCK_DGRAM);
    const int result = fd < 0 ? fd : watch(fd, &port.socket);
    if (result < 0)
        return result;
    port.addr = addr_here(fd);
    if (stream_addr_is_ipv4(&port.addr))
        set_option(fd, IPPROTO_IP, IP_PKTINFO, 1);
    else
        set_option(fd, IPPROTO_IPV6, IPV6_RECVPKTINFO, 1);
    *ret_port = memcpy(mem_alloc(sizeof port), &port, sizeof port);
    return 0;
}

/* Where the address lies in the control message, and in a net_addr. */
struct info_form {
    int level, type;
    size_t bytes, info_at, ip_at;
};

static struct info_form info_form(const struct stream_port *port)
{
    if (stream_addr_is_ipv4(&port->addr))
        return (struct info_form){IPPROTO_IP, IP_PKTINFO, sizeof(struct in_pktinfo),
                                  offsetof(struct in_pktinfo, ipi_spec_dst), IPV4_AT};
    return (struct info_form){IPPROTO_IPV6, IPV6_PKTINFO, sizeof(struct in6_pktinfo),
                              offsetof(struct in6_pktinfo, ipi6_addr), 0};
}

uint32_t stream_port_receive(struct stream_port *port, void *data, uint32_t room,
                             struct stream_way *ret_way)
{
    const struct info_form form = info_form(port);
    for (;;) {
        union name name = {0};
        union control control = {0};
        struct iovec part = {data, room};
        struct msghdr message = {&name, sizeof name, &part, 1, &control, sizeof control, 0};
        const ssize_t bytes = recvmsg(port->socket.fd, &message, 0);
        if (bytes < 0)
            await_next(&port->socket);
        else if (message.msg_flags & MSG_TRUNC)
            fiber_yield(); /* a flood of them would never wait */
        if (bytes < 0 || (message.msg_flags & MSG_TRUNC))
            continue;
        *ret_way = (struct stream_way){addr_of(&name), port->addr};
        if (control.head.cmsg_level == form.level && control.head.cmsg_type == form.type)
            memcpy(ret_way->local.ip + form.ip_at, control.room + CMSG_LEN(0) + form.info_at,
                   16 - form.ip_at);
        return (uint32_t)bytes;
    }
}

void stream_port_send(struct stream_port *port, void *data, uint32_t bytes,
                      const struct stream_way *way)
{
    const struct info_form form = info_form(port);
    union name name = name_for(&port->addr, &way->peer);
    union control control = {.room = {0}};
    struct iovec part = {data, bytes};
    const struct msghdr message = {&name, sizeof name, &part, 1, &control, CMSG_SPACE(form.bytes),
                                   0};
    control.head.cmsg_len = CMSG_LEN(form.bytes);
    control.head.cmsg_level = form.level;
    control.head.cmsg_type = form.type;
    memcpy(control.room + CMSG_LEN(0) + form.info_at, way->local.ip + form.ip_at, 16 - form.ip_at);
    (void)sendmsg(port->socket.fd, &message, MSG_NOSIGNAL); /* the peer asks again */
}

/* SPDX-License-Identifier: MIT */
/* Listening and connecting (TCP). What happens on a connection is in linux_conn.c. */
#include "env/linux/linux_internal.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <limits.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/log.h"

enum {
    LISTEN_BACKLOG = 1024,
    USER_TIMEOUT_MS = 15000, /* unacknowledged bytes end a connection after this */
    KEEPALIVE_IDLE_S = 5,    /* a silent peer is asked after this, then every INTERVAL */
    KEEPALIVE_INTERVAL_S = 3,
    /* Descriptors that connections to us leave for disks and connections of our own: one in
     * RESERVE_SHARE, at most RESERVE_MAX. */
    RESERVE_SHARE = 4,
    RESERVE_MAX = 1024,
};
#define REFUSAL_LOG_PAUSE_NS (10 * NS_PER_S)
/* When accepting fails (out of descriptors), try again after this. */
static const uint64_t accept_retry_ns = 100 * NS_PER_MS;

union sockaddr_any {
    struct sockaddr any;
    struct sockaddr_in in;
    struct sockaddr_in6 in6;
};

struct linux_listener {
    struct listener base;
    struct linux_op op;
    struct linux_ring *ring; /* the keys that it began with */
    struct timer retry;
    int fd;
    int fd_end; /* connections have lower descriptors */
    bool closed;
    bool in_callback;
    uint32_t refused; /* since the last line of it in the log */
    uint64_t refusal_log_ns;
};

static const uint8_t mapped_prefix[12] = {0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff};

static socklen_t to_sockaddr(const struct net_addr *addr, union sockaddr_any *out)
{
    *out = (union sockaddr_any){0};
    if (memcmp(addr->ip, mapped_prefix, sizeof mapped_prefix) == 0) {
        out->in.sin_family = AF_INET;
        out->in.sin_port = htons(addr->port);
        memcpy(&out->in.sin_addr, addr->ip + 12, 4);
        return sizeof out->in;
    }
    out->in6.sin6_family = AF_INET6;
    out->in6.sin6_port = htons(addr->port);
    memcpy(&out->in6.sin6_addr, addr->ip, 16);
    return sizeof out->in6;
}

static void from_sockaddr(const union sockaddr_any *in, struct net_addr *ret_addr)
{
    *ret_addr = (struct net_addr){0};
    if (in->any.sa_family == AF_INET) {
        memcpy(ret_addr->ip, mapped_prefix, sizeof mapped_prefix);
        memcpy(ret_addr->ip + 12, &in->in.sin_addr, 4);
        ret_addr->port = ntohs(in->in.sin_port);
    } else if (in->any.sa_family == AF_INET6) {
        memcpy(ret_addr->ip, &in->in6.sin6_addr, 16);
        ret_addr->port = ntohs(in->in6.sin6_port);
    }
}

/* multipath: MPTCP, if the kernel has it. A listener only allows it: whoever calls by TCP gets a
 * plain TCP socket (ADR-0021, ADR-0044). */
static int socket_open(const union sockaddr_any *addr, bool multipath)
{
    int fd =
        multipath ? socket(addr->any.sa_family, SOCK_STREAM | SOCK_CLOEXEC, IPPROTO_MPTCP) : -1;
    if (fd < 0)
        fd = socket(addr->any.sa_family, SOCK_STREAM | SOCK_CLOEXEC, IPPROTO_TCP);
    return fd < 0 ? -errno : fd;
}

/* MPTCP costs CPU time. It is of use only if this host may add paths (ip mptcp). */
static int socket_to_dial(const union sockaddr_any *addr, struct net_dial dial)
{
    const int fd = socket_open(addr, dial.far || dial.two_links);
    if (fd < 0 || dial.far || !dial.two_links || linux_mptcp_adds_paths(fd))
        return fd;
    close(fd);
    return socket_open(addr, false);
}

/* Best effort: a connection works without each of these. */
static void socket_tune(int fd)
{
    int one = 1;
    int idle_s = KEEPALIVE_IDLE_S;
    int interval_s = KEEPALIVE_INTERVAL_S;
    unsigned timeout_ms = USER_TIMEOUT_MS;
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
    (void)setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &one, sizeof one);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &idle_s, sizeof idle_s);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &interval_s, sizeof interval_s);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &timeout_ms, sizeof timeout_ms);
}

/* The address of our end; zeroes if the socket is gone. */
static void own_addr(int fd, struct net_addr *ret_addr)
{
    union sockaddr_any own = {0};
    socklen_t bytes = sizeof own;
    *ret_addr = (struct net_addr){0};
    if (getsockname(fd, &own.any, &bytes) == 0)
        from_sockaddr(&own, ret_addr);
}

/* Closes fd if it cannot be used: -ENOKEY. */
static int conn_start(struct reactor *reactor, int fd, const struct net_addr *peer,
                      struct linux_ring *ring, bool connects, struct conn **ret_conn)
{
    struct net_addr own;
    own_addr(fd, &own);
    bool same_host = memcmp(own.ip, peer->ip, sizeof own.ip) == 0;
    *ret_conn = linux_conn_new(linux_of(reactor), fd, peer, same_host, ring, connects);
    if (*ret_conn)
        return 0;
    linux_socket_close(linux_of(reactor), fd);
    return -ENOKEY;
}

/* ---- listening ------------------------------------------------------------------------------ */

static void accept_arm(struct linux_listener *listener)
{
    struct linux_reactor *linux_reactor = linux_of(listener->base.reactor);
    linux_reactor->engine->accept(linux_reactor, &listener->op, listener->fd);
}

/* The kernel gives the lowest free descriptor, so its number tells how many are in use. */
static int descriptors_end(void)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) < 0 || limit.rlim_cur > INT_MAX)
        return INT_MAX;
    int count = (int)limit.rlim_cur;
    return count - MIN(count / RESERVE_SHARE, (int)RESERVE_MAX);
}

static void note_refusal(struct linux_listener *listener, int error)
{
    uint64_t now_ns = env_now_ns();
    listener->refused++;
    if (now_ns < listener->refusal_log_ns)
        return;
    log_warn(
        "connections-refused",
        "port=%u times=%u error=%s why=\"%d descriptors are in use, the rest is kept for disks "
        "and other servers\" effect=\"new clients wait\" fix=\"raise the limit of open files "
        "(ulimit -n, LimitNOFILE=)\"",
        listener->base.addr.port, listener->refused, error_name(error), listener->fd_end);
    listener->refused = 0;
    listener->refusal_log_ns = now_ns + REFUSAL_LOG_PAUSE_NS;
}

static void accept_one(struct linux_listener *listener, int fd)
{
    if (fd >= listener->fd_end) {
        close(fd);
        note_refusal(listener, -EMFILE);
        return;
    }
    union sockaddr_any from = {0};
    socklen_t bytes = sizeof from;
    struct net_addr peer;
    if (getpeername(fd, &from.any, &bytes) < 0) {
        close(fd); /* already gone again */
        return;
    }
    from_sockaddr(&from, &peer);
    socket_tune(fd);
    struct conn *conn;
    if (conn_start(listener->base.reactor, fd, &peer, listener->ring, false, &conn) < 0)
        return; /* a stranger does not listen */
    listener->base.accepted(&listener->base, listener->base.context, conn);
}

static void accept_retry(struct timer *timer)
{
    accept_arm(container_of(timer, struct linux_listener, retry));
}

static void listener_free(struct linux_listener *listener)
{
    close(listener->fd);
    mem_free(listener);
}

static void accept_complete(struct linux_op *op, int result, uint32_t flags)
{
    struct linux_listener *listener = container_of(op, struct linux_listener, op);
    bool more = flags & IORING_CQE_F_MORE;
    if (listener->closed) {
        if (result >= 0)
            close(result);
        if (!more)
            listener_free(listener);
        return;
    }
    listener->in_callback = true;
    if (result >= 0)
        accept_one(listener, result);
    listener->in_callback = false;
    if (more)
        return;
    if (listener->closed)
        listener_free(listener);
    else if (result >= 0)
        accept_arm(listener); /* the engine wants it renewed */
    else {
        if (result == -EMFILE || result == -ENFILE)
            note_refusal(listener, result);
        timer_arm(&listener->retry, env_now_ns() + accept_retry_ns);
    }
}

static int listen_on(int fd, const union sockaddr_any *addr, socklen_t addr_bytes)
{
    int one = 1;
    if (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one) < 0 ||
        bind(fd, &addr->any, addr_bytes) < 0 || listen(fd, LISTEN_BACKLOG) < 0)
        return -errno;
    return 0;
}

int linux_net_listen(struct reactor *reactor, const struct net_addr *addr,
                     struct listener **ret_listener)
{
    union sockaddr_any sockaddr;
    socklen_t bytes = to_sockaddr(addr, &sockaddr);
    int fd = socket_open(&sockaddr, true);
    if (fd < 0)
        return fd;
    int result = listen_on(fd, &sockaddr, bytes);
    if (result == 0 && getsockname(fd, &sockaddr.any, &bytes) < 0)
        result = -errno;
    if (result < 0) {
        close(fd);
        return result;
    }
    struct linux_listener *listener = mem_zalloc(sizeof *listener);
    listener->base.reactor = reactor;
    from_sockaddr(&sockaddr, &listener->base.addr);
    listener->op.complete = accept_complete;
    listener->ring = linux_of(reactor)->keys;
    timer_init(&listener->retry, accept_retry);
    listener->fd = fd;
    listener->fd_end = descriptors_end();
    accept_arm(listener);
    *ret_listener = &listener->base;
    return 0;
}

void linux_listener_close(struct listener *base)
{
    struct linux_listener *listener = container_of(base, struct linux_listener, base);
    bool waiting_to_retry = listener->retry.heap_index != 0;
    assert(!listener->closed);
    listener->closed = true;
    timer_cancel(&listener->retry);
    if (waiting_to_retry && !listener->in_callback)
        listener_free(listener);
    else
        shutdown(listener->fd, SHUT_RDWR); /* ends the accept, which frees the listener */
}

/* ---- connecting ----------------------------------------------------------------------------- */

static may_yield int connect_wait(struct linux_reactor *linux_reactor, int fd,
                                  const union sockaddr_any *addr, socklen_t bytes,
                                  uint64_t deadline_ns)
{
    struct linux_wait wait;
    linux_wait_init(&wait);
    linux_reactor->engine->connect(linux_reactor, &wait.op, fd, &addr->any, bytes);
    return linux_wait(&wait, deadline_ns);
}

static int connect_error(int result)
{
    switch (result) {
    case -ECONNREFUSED:
        return -ERR_CONN_REFUSED;
    case -ECANCELED:
    case -ETIMEDOUT:
        return -ERR_TIMED_OUT;
    case -EHOSTUNREACH:
    case -ENETUNREACH:
    case -EACCES:
    case -EPERM:
        return result;
    default:
        return -ERR_CONN_LOST;
    }
}

/* True if the socket is connected to itself. On loopback that happens when nobody listens on a port
 * and the kernel picks that very port for our end. */
static bool met_itself(int fd, const struct net_addr *to)
{
    struct net_addr own;
    own_addr(fd, &own);
    return memcmp(&own, to, sizeof own) == 0;
}

int linux_net_connect(struct reactor *reactor, const struct net_addr *addr, uint64_t deadline_ns,
                      struct net_dial dial, struct conn **ret_conn)
{
    union sockaddr_any sockaddr;
    socklen_t bytes = to_sockaddr(addr, &sockaddr);
    int fd = linux_of(reactor)->hung_up ? -ENETUNREACH : socket_to_dial(&sockaddr, dial);
    if (fd < 0)
        return fd;
    linux_socket_note(linux_of(reactor), fd);
    socket_tune(fd);
    int result = connect_wait(linux_of(reactor), fd, &sockaddr, bytes, deadline_ns);
    if (result == 0 && met_itself(fd, addr))
        result = -ECONNREFUSED;
    if (result < 0) {
        linux_socket_close(linux_of(reactor), fd);
        return connect_error(result);
    }
    struct linux_ring *ring = dial.key ? dial.key->ring : linux_of(reactor)->keys;
    result = conn_start(reactor, fd, addr, ring, true, ret_conn);
    return result < 0 ? result : linux_conn_shake(*ret_conn, deadline_ns);
}

/* SPDX-License-Identifier: MIT */
/* The epoll engine, for kernels that lack io_uring or forbid it (ADR-0042).
 *
 * Problem. The code above asks for an operation and gets its completion. epoll only says that a
 * descriptor is ready, and takes one entry for each descriptor.
 *
 * Way. A request waits in the watch of its descriptor. When that is ready, we make the system call
 * ourselves, without blocking. A send is tried at once, because there usually is room.
 *
 *     request --await--> watch --serve: ready, and not EAGAIN--> done --deliver--> complete
 *                          `------------epoll_cancel-------------^
 *
 * P1. An entry is armed only while a request waits in its watch, and for one event (EPOLLONESHOT).
 *     The kernel keeps an entry until the last copy of its descriptor is closed, and the keeper of
 *     a mount has such copies. A disarmed entry stays silent, so owners close without telling us.
 * P2. All events of a wait are served before the first completion runs. So no event is about a
 *     descriptor that a completion has closed.
 * P3. The timer rings at the reactor's next deadline or before it. It is set only if that deadline
 *     is earlier than its own. The timeout of epoll_wait would count in milliseconds.
 *
 * Limits. A receive costs two system calls, and a send costs one. WORKERS_MAX writes of
 * linux_fd_writev_apart run at a time, and further ones wait for their turn.
 *
 * Not here. Disks: without a ring, linux_disk.c uses system calls that block. */
#include "env/linux/linux_internal.h"

#include <fcntl.h>
#include <poll.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include "env/blocking.h"

enum {
    EVENTS_MAX = 64, /* descriptors served in one turn */
    WORKERS_MAX = 256,
    ALWAYS_TOLD = EPOLLERR | EPOLLHUP,
};
static_assert(POLLIN == EPOLLIN && POLLOUT == EPOLLOUT && (POLLERR | POLLHUP) == ALWAYS_TOLD,
              "the events of poll are passed on unchanged");

struct epoll_watch {
    struct list ops; /* in the order of their coming */
    int fd;
    uint32_t armed; /* the events of the entry; 0: it is disarmed, or there is none */
};

struct linux_epoll {
    int fd;
    int timer_fd;
    uint64_t timer_ns;            /* when it rings; 0: it is not set */
    struct epoll_watch **watches; /* by descriptor; NULL: nobody has waited for it yet */
    size_t watch_count;
    struct list done;
    struct blocking *workers; /* NULL: none was needed yet */
};

/* ---- watches -------------------------------------------------------------------------------- */

static struct epoll_watch *watch_of(struct linux_epoll *epoll, int fd)
{
    size_t index = (size_t)fd, had = epoll->watch_count;
    if (index >= had) {
        epoll->watch_count = 2 * index + 1;
        epoll->watches = mem_realloc(epoll->watches, epoll->watch_count * sizeof *epoll->watches);
        memset(epoll->watches + had, 0, (epoll->watch_count - had) * sizeof *epoll->watches);
    }
    if (!epoll->watches[index]) {
        struct epoll_watch *watch = mem_alloc(sizeof *watch);
        *watch = (struct epoll_watch){.fd = fd};
        list_init(&watch->ops);
        epoll->watches[index] = watch;
    }
    return epoll->watches[index];
}

static void finish(struct linux_epoll *epoll, struct linux_op *op, int result)
{
    op->epoll.watch = NULL;
    op->epoll.result = result;
    list_remove(&op->epoll.link);
    list_push_back(&epoll->done, &op->epoll.link);
}

/* Arm the entry for these events, too. If the kernel refuses, all requests of the watch end. */
static void arm(struct linux_epoll *epoll, struct epoll_watch *watch, uint32_t events)
{
    events |= watch->armed | ALWAYS_TOLD;
    if (events == watch->armed)
        return;
    struct epoll_event entry = {.events = events | EPOLLONESHOT, .data.ptr = watch};
    if (epoll_ctl(epoll->fd, EPOLL_CTL_MOD, watch->fd, &entry) == 0 ||
        (errno == ENOENT && epoll_ctl(epoll->fd, EPOLL_CTL_ADD, watch->fd, &entry) == 0)) {
        watch->armed = events;
        return;
    }
    int error = -errno; /* EPERM: a plain file, which is always ready */
    watch->armed = 0;
    while (!list_empty(&watch->ops)) {
        struct linux_op *op = list_first(&watch->ops, struct linux_op, epoll.link);
        const struct epoll_request *request = &op->epoll;
        uint32_t ready = request->events & (EPOLLIN | EPOLLOUT);
        finish(epoll, op, error == -EPERM ? request->attempt(request, ready) : error);
    }
}

static void await(struct linux_epoll *epoll, struct linux_op *op)
{
    if (op->epoll.fd < 0) {
        finish(epoll, op, -EBADF);
        return;
    }
    op->epoll.watch = watch_of(epoll, op->epoll.fd);
    list_push_back(&op->epoll.watch->ops, &op->epoll.link);
    arm(epoll, op->epoll.watch, op->epoll.events);
}

static void serve(struct linux_epoll *epoll, struct epoll_watch *watch, uint32_t events)
{
    struct linux_op *op, *after;
    uint32_t wanted = 0;
    watch->armed = 0; /* P1 */
    list_for_each_safe (op, after, &watch->ops, epoll.link) {
        uint32_t ready = events & (op->epoll.events | ALWAYS_TOLD);
        int result = ready ? op->epoll.attempt(&op->epoll, ready) : -EAGAIN;
        if (result == -EAGAIN)
            wanted |= op->epoll.events;
        else
            finish(epoll, op, result);
    }
    if (!list_empty(&watch->ops))
        arm(epoll, watch, wanted);
}

/* ---- the system calls ----------------------------------------------------------------------- */

static int result_of(ssize_t returned)
{
    return returned < 0 ? -errno : (int)returned;
}

static int try_poll(const struct epoll_request *request, uint32_t ready)
{
    return (int)ready;
}

static int try_read(const struct epoll_request *request, uint32_t ready)
{
    return result_of(read(request->fd, request->room.iov_base, request->room.iov_len));
}

static int try_recv(const struct epoll_request *request, uint32_t ready)
{
    const struct iovec *room = &request->room;
    return result_of(recv(request->fd, room->iov_base, room->iov_len, MSG_DONTWAIT));
}

static int try_send(const struct epoll_request *request, uint32_t ready)
{
    return result_of(sendmsg(request->fd, request->msg, MSG_DONTWAIT | MSG_NOSIGNAL));
}

static int try_accept(const struct epoll_request *request, uint32_t ready)
{
    return result_of(accept4(request->fd, NULL, NULL, SOCK_CLOEXEC));
}

static int try_connected(const struct epoll_request *request, uint32_t ready)
{
    int error;
    socklen_t bytes = sizeof error;
    return getsockopt(request->fd, SOL_SOCKET, SO_ERROR, &error, &bytes) < 0 ? -errno : -error;
}

/* ---- requests ------------------------------------------------------------------------------- */

static void begin(struct linux_op *op, int fd, uint32_t events, epoll_attempt_fn attempt)
{
    op->epoll = (struct epoll_request){.fd = fd, .events = events, .attempt = attempt};
    list_init(&op->epoll.link);
}

static void epoll_poll(struct linux_reactor *reactor, struct linux_op *op, int fd, uint32_t events)
{
    begin(op, fd, events, try_poll);
    await(reactor->epoll, op);
}

static void epoll_read(struct linux_reactor *reactor, struct linux_op *op, int fd,
                       struct iovec room)
{
    begin(op, fd, EPOLLIN, try_read);
    op->epoll.room = room;
    await(reactor->epoll, op);
}

static void epoll_recv(struct linux_reactor *reactor, struct linux_op *op, int fd,
                       struct iovec room, bool all)
{
    begin(op, fd, EPOLLIN, try_recv);
    op->epoll.room = room;
    await(reactor->epoll, op);
}

static void epoll_send(struct linux_reactor *reactor, struct linux_op *op, int fd,
                       struct msghdr *msg)
{
    begin(op, fd, EPOLLOUT, try_send);
    op->epoll.msg = msg;
    int result = try_send(&op->epoll, EPOLLOUT);
    if (result == -EAGAIN)
        await(reactor->epoll, op);
    else
        finish(reactor->epoll, op, result);
}

static void epoll_accept(struct linux_reactor *reactor, struct linux_op *op, int fd)
{
    begin(op, fd, EPOLLIN, try_accept);
    if (fcntl(fd, F_SETFL, O_NONBLOCK) < 0)
        finish(reactor->epoll, op, -errno);
    else
        await(reactor->epoll, op);
}

static void epoll_connect(struct linux_reactor *reactor, struct linux_op *op, int fd,
                          const struct sockaddr *addr, socklen_t addr_bytes)
{
    begin(op, fd, EPOLLOUT, try_connected);
    int result = result_of(fcntl(fd, F_SETFL, O_NONBLOCK));
    if (result == 0)
        result = result_of(connect(fd, addr, addr_bytes));
    if (result == -EINPROGRESS)
        await(reactor->epoll, op);
    else
        finish(reactor->epoll, op, result);
}

static void epoll_nop(struct linux_reactor *reactor, struct linux_op *op)
{
    begin(op, -1, 0, NULL);
    finish(reactor->epoll, op, 0);
}

static void epoll_cancel(struct linux_reactor *reactor, struct linux_op *op)
{
    struct epoll_watch *watch = op->epoll.watch;
    if (!watch)
        return; /* it has its result */
    finish(reactor->epoll, op, -ECANCELED);
    if (!list_empty(&watch->ops))
        return;
    (void)epoll_ctl(reactor->epoll->fd, EPOLL_CTL_DEL, watch->fd, NULL); /* P1; E2: it is open */
    watch->armed = 0;
}

struct writev_call {
    int fd;
    const struct iovec *parts;
    int part_count;
};

static int64_t do_writev(void *arg)
{
    const struct writev_call *call = arg;
    return TEMP_FAILURE_RETRY(writev(call->fd, call->parts, call->part_count));
}

static may_yield int64_t epoll_writev_apart(struct linux_reactor *reactor, int fd,
                                            const struct iovec *parts, int part_count)
{
    struct linux_epoll *epoll = reactor->epoll;
    struct writev_call call = {fd, parts, part_count};
    int result = epoll->workers ? 0 : blocking_new(1, WORKERS_MAX, &epoll->workers);
    return result < 0 ? result : blocking_call(epoll->workers, do_writev, &call);
}

/* ---- the end of a turn ---------------------------------------------------------------------- */

/* P3 */
static int timer_set(struct linux_epoll *epoll, uint64_t deadline_ns)
{
    if (deadline_ns == 0 || (epoll->timer_ns != 0 && epoll->timer_ns <= deadline_ns))
        return 0;
    const struct itimerspec when = {.it_value = {.tv_sec = (time_t)(deadline_ns / NS_PER_S),
                                                 .tv_nsec = (long)(deadline_ns % NS_PER_S)}};
    epoll->timer_ns = deadline_ns;
    return result_of(timerfd_settime(epoll->timer_fd, TFD_TIMER_ABSTIME, &when, NULL));
}

/* Requests that end meanwhile complete in the next turn, so that timers and fibers get theirs. */
static void deliver(struct linux_epoll *epoll)
{
    const struct list *last = epoll->done.prev;
    for (struct list *link = NULL; link != last && (link = list_pop_front(&epoll->done));) {
        struct linux_op *op = list_entry(link, struct linux_op, epoll.link);
        op->complete(op, op->epoll.result, 0);
    }
}

static int epoll_turn(struct linux_reactor *reactor, bool sleeps, uint64_t deadline_ns)
{
    struct linux_epoll *epoll = reactor->epoll;
    struct epoll_event events[EVENTS_MAX];
    sleeps = sleeps && list_empty(&epoll->done);
    int result = sleeps ? timer_set(epoll, deadline_ns) : 0;
    if (result < 0)
        return result;
    int count = epoll_wait(epoll->fd, events, EVENTS_MAX, sleeps ? -1 : 0);
    if (count < 0 && errno != EINTR)
        return -errno;
    for (int i = 0; i < count; i++) {
        if (events[i].data.ptr)
            serve(epoll, events[i].data.ptr, events[i].events);
        else
            epoll->timer_ns = 0;
    }
    deliver(epoll); /* P2 */
    return 0;
}

/* ---- start and end -------------------------------------------------------------------------- */

static void epoll_free(struct linux_epoll *epoll)
{
    if (epoll->workers)
        blocking_free(epoll->workers);
    for (size_t i = 0; i < epoll->watch_count; i++)
        mem_free(epoll->watches[i]);
    mem_free(epoll->watches);
    if (epoll->timer_fd >= 0)
        close(epoll->timer_fd);
    close(epoll->fd);
    mem_free(epoll);
}

static void epoll_fini(struct linux_reactor *reactor)
{
    epoll_free(reactor->epoll);
}

static void epoll_disown(struct linux_reactor *reactor)
{
    close(reactor->epoll->timer_fd);
    close(reactor->epoll->fd);
}

static const struct linux_engine epoll_engine = {
    .poll = epoll_poll,
    .read = epoll_read,
    .recv = epoll_recv,
    .send = epoll_send,
    .accept = epoll_accept,
    .connect = epoll_connect,
    .nop = epoll_nop,
    .cancel = epoll_cancel,
    .writev_apart = epoll_writev_apart,
    .wait = epoll_turn,
    .fini = epoll_fini,
    .disown = epoll_disown,
};

int linux_epoll_init(struct linux_reactor *reactor)
{
    int fd = epoll_create1(EPOLL_CLOEXEC);
    if (fd < 0)
        return -errno;
    struct linux_epoll *epoll = mem_zalloc(sizeof *epoll);
    epoll->fd = fd;
    list_init(&epoll->done);
    /* By edge, so nobody has to read the timer. It has no watch. */
    struct epoll_event entry = {.events = EPOLLIN | EPOLLET, .data.ptr = NULL};
    epoll->timer_fd = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC);
    if (epoll->timer_fd < 0 || epoll_ctl(fd, EPOLL_CTL_ADD, epoll->timer_fd, &entry) < 0) {
        int error = -errno;
        epoll_free(epoll);
        return error;
    }
    reactor->epoll = epoll;
    reactor->engine = &epoll_engine;
    return 0;
}

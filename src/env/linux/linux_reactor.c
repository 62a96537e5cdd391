/* SPDX-License-Identifier: MIT */
/* The reactor on Linux.
 *
 * Problem. One thread has to serve disk, network, timers and fibers, with one wait per turn, and no
 * CPU time when there is nothing to do.
 *
 * Picture of a turn:
 *
 *     reactor_turn (timers, fibers, hooks) -> sends -> engine: wait if nothing runs, completions
 *
 * L1. Everything that waits for the kernel is a request to the engine (linux_engine.h). It is
 *     chosen once, when the reactor is made.
 * L2. Sleep ends at the first completion or timer. Without timers only a completion ends it, so an
 *     idle reactor costs nothing. */
#include "env/linux/linux_internal.h"

#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <time.h>
#include <unistd.h>

#include "base/log.h"
#include "env/fabric/fabric_internal.h"
#include "env/guest.h"

#define ENGINE_VARIABLE "CLAUDEFS_ENGINE"

static uint64_t clock_ns(clockid_t clock)
{
    struct timespec now;
    clock_gettime(clock, &now);
    return (uint64_t)now.tv_sec * NS_PER_S + (uint64_t)now.tv_nsec;
}

uint64_t linux_now_ns(void)
{
    return clock_ns(CLOCK_MONOTONIC);
}

static uint64_t now_ns(struct reactor *reactor)
{
    (void)reactor;
    return clock_ns(CLOCK_MONOTONIC);
}

static uint64_t cpu_ns(struct reactor *reactor)
{
    (void)reactor;
    return clock_ns(CLOCK_THREAD_CPUTIME_ID);
}

static uint64_t wall_ns(struct reactor *reactor)
{
    (void)reactor;
    return clock_ns(CLOCK_REALTIME);
}

static uint64_t entropy(struct reactor *reactor)
{
    (void)reactor;
    uint64_t word;
    ssize_t got = getrandom(&word, sizeof word, 0);
    assert(got == sizeof word); /* man page: never short below 256 bytes */
    return word;
}

static uint32_t pid(struct reactor *reactor)
{
    (void)reactor;
    return (uint32_t)getpid();
}

static void kick(struct reactor *reactor)
{
    (void)reactor; /* only ever from the reactor's own thread: it looks before it sleeps */
}

static const struct env_backend linux_backend = {
    .now_ns = now_ns,
    .wall_ns = wall_ns,
    .cpu_ns = cpu_ns,
    .entropy = entropy,
    .pid = pid,
    .kick = kick,
    .disk_open = linux_disk_open,
    .disk_close = linux_disk_close,
    .disk_submit = linux_disk_submit,
    .disk_full = linux_disk_full,
    .key_new = linux_key_new,
    .key_look = linux_key_look,
    .key_stranger = linux_key_stranger,
    .key_certify = linux_key_certify,
    .net_renew_key = linux_net_renew_key,
    .net_use_keys = linux_net_use_keys,
    .net_connect = linux_net_connect,
    .net_listen = linux_net_listen,
    .listener_close = linux_listener_close,
    .conn_send = linux_conn_send,
    .conn_close = linux_conn_close,
    .conn_resume = linux_conn_resume,
    .conn_progress = linux_conn_progress,
    .http_new = linux_http_new,
    .http_cancel = linux_http_cancel,
    .http_free = linux_http_free,
    .http_perform = linux_http_perform,
};

static void wait_complete(struct linux_op *op, int result, uint32_t flags)
{
    struct linux_wait *wait = container_of(op, struct linux_wait, op);
    assert(!(flags & IORING_CQE_F_MORE));
    wait->result = result;
    wait->done = true;
    waitq_wake_one(&wait->ended);
}

void linux_wait_init(struct linux_wait *wait)
{
    *wait = (struct linux_wait){.op.complete = wait_complete};
    waitq_init(&wait->ended);
}

may_yield int linux_wait(struct linux_wait *wait, uint64_t deadline_ns)
{
    struct linux_reactor *linux_reactor = linux_of(reactor_self());
    while (!wait->done) {
        if (waitq_wait(&wait->ended, deadline_ns) == 0 || wait->done)
            continue;
        linux_reactor->engine->cancel(linux_reactor, &wait->op);
        deadline_ns = 0;
    }
    return wait->result;
}

/* ---- start ---------------------------------------------------------------------------------- */

/* Raise the limit of descriptors to what the administrator allows. The usual 1024 is meant for
 * programs that use select(). A failure does no harm. */
static void descriptors_raise(void)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) < 0 || limit.rlim_cur == limit.rlim_max)
        return;
    limit.rlim_cur = limit.rlim_max;
    (void)setrlimit(RLIMIT_NOFILE, &limit);
}

static bool epoll_is_wanted(void)
{
    const char *wanted = getenv(ENGINE_VARIABLE);
    if (!wanted || !wanted[0])
        return false;
    if (strcmp(wanted, "epoll") == 0)
        return true;
    log_warn("engine-unknown", "effect=\"the variable is ignored\" "
                               "fix=\"set " ENGINE_VARIABLE "=epoll, or unset it\"");
    return false;
}

static int any_engine_init(struct linux_reactor *linux_reactor)
{
    if (epoll_is_wanted()) { /* io_uring is not even tried: a filter may kill for that */
        linux_reactor->epoll_why = ENGINE_VARIABLE " asks for it";
        return linux_epoll_init(linux_reactor);
    }
    int result = linux_uring_init(linux_reactor);
    if (result == 0)
        return 0;
    linux_reactor->epoll_why = linux_uring_why(result);
    return linux_epoll_init(linux_reactor);
}

static int reactor_new(int (*engine_init)(struct linux_reactor *), struct reactor **ret_reactor)
{
    struct linux_reactor *linux_reactor = mem_zalloc(sizeof *linux_reactor);
    int result = engine_init(linux_reactor);
    if (result < 0) {
        mem_free(linux_reactor);
        return result;
    }
    reactor_init(&linux_reactor->base, &linux_backend, NULL);
    const char *play = secure_getenv("CFS_PLAY");
    linux_reactor->base.plays_previous = play && strcmp(play, "previous") == 0;
    if (!linux_reactor->epoll)
        linux_reactor->base.counts.ring_entries = linux_reactor->ring.sq.ring_entries;
    linux_reactor->signal_fd = -1;
    list_init(&linux_reactor->senders);
    list_init(&linux_reactor->quiet);
    list_init(&linux_reactor->free_disk_ops);
    list_init(&linux_reactor->free_parts);
    *ret_reactor = &linux_reactor->base;
    return 0;
}

int guest_reactor_new(struct reactor **ret_reactor)
{
    return reactor_new(any_engine_init, ret_reactor);
}

int linux_reactor_new(struct reactor **ret_reactor)
{
    descriptors_raise();
    return reactor_new(any_engine_init, ret_reactor);
}

int linux_reactor_new_uring(struct reactor **ret_reactor)
{
    descriptors_raise();
    linux_thread_wake_soon();
    return reactor_new(linux_uring_init, ret_reactor);
}

const char *linux_reactor_why_epoll(struct reactor *reactor)
{
    return linux_of(reactor)->epoll_why;
}

/* ---- run ------------------------------------------------------------------------------------ */

int linux_reactor_run(struct reactor *reactor)
{
    struct linux_reactor *linux_reactor = linux_of(reactor);
    struct reactor_scope before = reactor_enter(reactor);
    int result = 0;
    linux_reactor->stop = false;
    while (result == 0 && !linux_reactor->stop) {
        reactor_turn(reactor);
        linux_conns_flush(linux_reactor);
        bool sleeps = !reactor_runnable(reactor) && !linux_reactor->stop;
        result = linux_reactor->engine->wait(linux_reactor, sleeps, reactor_next_deadline(reactor));
    }
    reactor_leave(before);
    return result;
}

void linux_reactor_stop(struct reactor *reactor)
{
    linux_of(reactor)->stop = true;
}

void linux_reactor_free(struct reactor *reactor)
{
    struct linux_reactor *linux_reactor = linux_of(reactor);
    fabric_free(reactor->fabric);
    linux_reactor->engine->fini(linux_reactor);
    linux_keys_free(linux_reactor);
    linux_sockets_close(linux_reactor);
    mem_free(linux_reactor->dialed);
    linux_disk_requests_free(linux_reactor);
    linux_parts_free(linux_reactor);
    mem_free(reactor->timers);
    if (linux_reactor->signal_fd >= 0)
        close(linux_reactor->signal_fd);
    reactor_drop(reactor);
    reactor_fini(reactor);
    mem_free(linux_reactor);
}

/* ---- signals -------------------------------------------------------------------------------- */

static void signal_arm(struct linux_reactor *linux_reactor)
{
    linux_reactor->engine->poll(linux_reactor, &linux_reactor->signal_op, linux_reactor->signal_fd,
                                POLLIN);
}

static void signal_arrived(struct linux_op *op, int result, uint32_t flags)
{
    struct linux_reactor *linux_reactor = container_of(op, struct linux_reactor, signal_op);
    struct signalfd_siginfo info;
    while (result >= 0 && read(linux_reactor->signal_fd, &info, sizeof info) == sizeof info) {
        for (uint32_t i = 0; i < linux_reactor->signal_count; i++) {
            struct signal_row *row = &linux_reactor->signals[i];
            if (row->signo == (int)info.ssi_signo)
                row->fn(row->context, row->signo);
        }
    }
    signal_arm(linux_reactor);
}

int linux_reactor_on_signal(struct reactor *reactor, int signo,
                            void (*fn)(void *context, int signo), void *context)
{
    struct linux_reactor *linux_reactor = linux_of(reactor);
    if (linux_reactor->signal_count == LINUX_SIGNALS_MAX)
        return -ENOSPC;
    struct signal_row *row = &linux_reactor->signals[linux_reactor->signal_count++];
    *row = (struct signal_row){signo, fn, context};
    sigset_t set;
    sigemptyset(&set);
    for (uint32_t i = 0; i < linux_reactor->signal_count; i++)
        sigaddset(&set, linux_reactor->signals[i].signo);
    if (sigprocmask(SIG_BLOCK, &set, NULL) < 0)
        return -errno;
    bool first = linux_reactor->signal_fd < 0;
    int fd = signalfd(linux_reactor->signal_fd, &set, SFD_NONBLOCK | SFD_CLOEXEC);
    if (fd < 0)
        return -errno;
    linux_reactor->signal_fd = fd;
    if (first) {
        linux_reactor->signal_op.complete = signal_arrived;
        struct reactor_scope before = reactor_enter(reactor);
        signal_arm(linux_reactor);
        reactor_leave(before);
    }
    return 0;
}

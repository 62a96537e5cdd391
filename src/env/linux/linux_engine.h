/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_LINUX_ENGINE_H
#define CFS_ENV_LINUX_ENGINE_H

/* An engine is the kernel's way of waiting: it takes requests, and reports their completions. There
 * are two, linux_uring.c and linux_epoll.c.
 *
 * E1. complete is called only from wait, never by the function that takes the request.
 * E2. The op, its descriptor and its memory stay until the last completion. That is the one without
 *     IORING_CQE_F_MORE.
 * E3. A result is that of the system call, or -errno. */

#include <sys/socket.h>
#include <sys/uio.h>

#include "env/env.h"

struct linux_reactor;

/* What the epoll engine keeps of a request. */
struct epoll_request;
/* Make the system call, after these events. -EAGAIN: the request goes on waiting. */
typedef int (*epoll_attempt_fn)(const struct epoll_request *request, uint32_t ready);
struct epoll_request {
    struct list link;          /* in its watch, or among those that are done */
    struct epoll_watch *watch; /* NULL: it is done */
    epoll_attempt_fn attempt;
    union {
        struct iovec room;
        struct msghdr *msg;
    };
    int fd;
    uint32_t events;
    int result;
};

/* One request at a time. flags: IORING_CQE_F_*. */
struct linux_op {
    void (*complete)(struct linux_op *op, int result, uint32_t flags);
    struct epoll_request epoll;
};

struct linux_engine {
    /* The result has the events that have come (POLLIN, ...). */
    void (*poll)(struct linux_reactor *reactor, struct linux_op *op, int fd, uint32_t events);
    /* Read from a pipe that has no other reader. */
    void (*read)(struct linux_reactor *reactor, struct linux_op *op, int fd, struct iovec room);
    /* all: the whole room is certain to be filled, so the engine may wait for that. */
    void (*recv)(struct linux_reactor *reactor, struct linux_op *op, int fd, struct iovec room,
                 bool all);
    /* It waits for room, and may send only a part. */
    void (*send)(struct linux_reactor *reactor, struct linux_op *op, int fd, struct msghdr *msg);
    /* It may complete many times (E2). */
    void (*accept)(struct linux_reactor *reactor, struct linux_op *op, int fd);
    void (*connect)(struct linux_reactor *reactor, struct linux_op *op, int fd,
                    const struct sockaddr *addr, socklen_t addr_bytes);
    /* Only complete, with 0. */
    void (*nop)(struct linux_reactor *reactor, struct linux_op *op);
    /* The request completes soon: with -ECANCELED, or with its result if that was there before. */
    void (*cancel)(struct linux_reactor *reactor, struct linux_op *op);
    /* As linux_fd_writev_apart. */
    may_yield int64_t (*writev_apart)(struct linux_reactor *reactor, int fd,
                                      const struct iovec *parts, int part_count);
    /* Start this turn's requests, and handle completions. sleeps: wait for the first one, but not
     * beyond the deadline (0: none). 0, or the -errno with which the engine has failed for good. */
    int (*wait)(struct linux_reactor *reactor, bool sleeps, uint64_t deadline_ns);
    /* Requests that are under way are dropped. */
    void (*fini)(struct linux_reactor *reactor);
    /* As guest_disown, for the descriptors of the engine. */
    void (*disown)(struct linux_reactor *reactor);
};

/* Give the reactor its engine. 0 or -errno. */
must_check int linux_uring_init(struct linux_reactor *reactor);
must_check int linux_epoll_init(struct linux_reactor *reactor);

/* One request that a fiber waits for. */
struct linux_wait {
    struct linux_op op;
    struct waitq ended;
    int result;
    bool done;
};
void linux_wait_init(struct linux_wait *wait);
/* Suspend until the request with wait->op has completed; its result. At the deadline (0: never) the
 * request is canceled. */
may_yield int linux_wait(struct linux_wait *wait, uint64_t deadline_ns);

#endif

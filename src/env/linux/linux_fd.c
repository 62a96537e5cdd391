/* SPDX-License-Identifier: MIT */
/* Other file descriptors (linux.h). They are non-blocking: the call is tried at once, on this
 * thread, and the fiber waits for readiness only if the call would block. So when data is there, a
 * read costs one system call and no kernel worker. */
#include "env/linux/linux_internal.h"

#include <poll.h>
#include <string.h>
#include <unistd.h>

may_yield int linux_fd_poll(int fd, uint32_t events, uint64_t deadline_ns)
{
    struct linux_reactor *linux_reactor = linux_of(reactor_self());
    struct linux_wait wait;
    linux_wait_init(&wait);
    linux_reactor->engine->poll(linux_reactor, &wait.op, fd, events);
    int result = linux_wait(&wait, deadline_ns);
    return result == -ECANCELED ? -ERR_TIMED_OUT : result;
}

may_yield int64_t linux_fd_read(int fd, void *data, size_t bytes)
{
    for (;;) {
        ssize_t got = read(fd, data, bytes);
        if (got >= 0)
            return got;
        if (errno == EINTR)
            continue;
        if (errno != EAGAIN)
            return -errno;
        int ready = linux_fd_poll(fd, POLLIN, 0);
        if (ready < 0)
            return ready;
    }
}

may_yield int64_t linux_fd_writev(int fd, const struct iovec *parts, int part_count)
{
    for (;;) {
        ssize_t put = writev(fd, parts, part_count);
        if (put >= 0)
            return put;
        if (errno == EINTR)
            continue;
        if (errno != EAGAIN)
            return -errno;
        int ready = linux_fd_poll(fd, POLLOUT, 0);
        if (ready < 0)
            return ready;
    }
}

may_yield int64_t linux_fd_writev_apart(int fd, const struct iovec *parts, int part_count)
{
    struct linux_reactor *linux_reactor = linux_of(reactor_self());
    return linux_reactor->engine->writev_apart(linux_reactor, fd, parts, part_count);
}

/* ---- commands ------------------------------------------------------------------------------- */

enum { COMMAND_BYTES = 80 }; /* the end of an entry of double size */

struct linux_command {
    struct linux_op op;
    int fd;
    void (*done)(void *context, int result);
    void *context;
};

static void command_complete(struct linux_op *op, int result, uint32_t flags)
{
    const struct linux_command *command = container_of(op, struct linux_command, op);
    command->done(command->context, result);
}

struct linux_command *linux_command_new(int fd, void (*done)(void *context, int result),
                                        void *context)
{
    struct linux_command *command = mem_alloc(sizeof *command);
    *command = (struct linux_command){
        .op.complete = command_complete, .fd = fd, .done = done, .context = context};
    return command;
}

void linux_command_send(struct linux_command *command, uint32_t op, const struct iovec *parts,
                        uint32_t part_count, struct slice bytes)
{
    struct linux_reactor *linux_reactor = linux_of(reactor_self());
    assert(!linux_reactor->epoll && bytes.bytes <= COMMAND_BYTES);
    struct io_uring_sqe *sqe = linux_sqe(linux_reactor, &command->op);
    io_uring_prep_rw(IORING_OP_URING_CMD, sqe, command->fd, parts, part_count, 0);
    sqe->cmd_op = op;
    uint8_t *room = (uint8_t *)sqe + offsetof(struct io_uring_sqe, cmd);
    memset(room, 0, COMMAND_BYTES);
    memcpy(room, bytes.data, bytes.bytes);
    (void)!io_uring_submit(&linux_reactor->ring); /* after a failure the turn's end does it */
}

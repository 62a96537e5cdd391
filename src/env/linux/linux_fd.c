/* SPDX-License-Identifier: MIT */
/* Other file descriptors (linux.h). They are non-blocking: the call is tried at once, on this
 * thread, and the fiber waits for readiness only if the call would block. So when data is there, a
 * read costs one system call and no kernel worker. */
#include "env/linux/linux_internal.h"

#include <poll.h>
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

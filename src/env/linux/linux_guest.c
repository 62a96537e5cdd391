/* SPDX-License-Identifier: MIT */
/* A reactor in somebody else's program.
 *
 * Problem. A command ends with its process, so it never closes its connections. A library must. And
 * the child of a fork must not keep them: servers would not notice the death of the parent.
 *
 * Way. The reactor knows the descriptors of the connections that it has made. To end them, it shuts
 * the sockets down. Each connection then fails and is freed in the usual way.
 *
 * G1. dialed[fd] is true from socket(2) until close(2) of a connection that was made here. */
#include "env/fabric/fabric_internal.h"
#include "env/guest.h"
#include "env/linux/linux_internal.h"

#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#define HANG_UP_NS NS_PER_S
#define LOOK_NS    (200 * NS_PER_US)

void linux_socket_note(struct linux_reactor *linux_reactor, int fd)
{
    const size_t had = linux_reactor->dialed_room, index = (size_t)fd;
    if (index >= had) {
        linux_reactor->dialed_room = 2 * (index + 1);
        linux_reactor->dialed = mem_realloc(linux_reactor->dialed, linux_reactor->dialed_room);
        memset(linux_reactor->dialed + had, 0, linux_reactor->dialed_room - had);
    }
    linux_reactor->dialed[index] = true;
}

void linux_socket_close(struct linux_reactor *linux_reactor, int fd)
{
    if ((size_t)fd < linux_reactor->dialed_room)
        linux_reactor->dialed[fd] = false;
    close(fd);
}

void linux_sockets_close(struct linux_reactor *linux_reactor)
{
    for (size_t fd = 0; fd < linux_reactor->dialed_room; fd++) {
        if (linux_reactor->dialed[fd])
            linux_socket_close(linux_reactor, (int)fd);
    }
}

/* False: there is none left. */
static bool sockets_shut(const struct linux_reactor *linux_reactor)
{
    bool any = false;
    for (size_t fd = 0; fd < linux_reactor->dialed_room; fd++) {
        if (linux_reactor->dialed[fd])
            (void)shutdown((int)fd, SHUT_RDWR); /* fails until its connect has been submitted */
        any |= linux_reactor->dialed[fd];
    }
    return any;
}

void guest_hang_up(void)
{
    struct linux_reactor *linux_reactor = linux_of(reactor_self());
    const uint64_t deadline_ns = env_now_ns() + HANG_UP_NS; /* a paused one notices nothing */
    linux_reactor->hung_up = true;
    fabric_cancel(linux_reactor->base.fabric);
    while (sockets_shut(linux_reactor) && env_now_ns() < deadline_ns)
        fiber_sleep(LOOK_NS);
}

void guest_await_helpers(void)
{
    while (linux_tls_is_busy(linux_of(reactor_self())) || fabric_is_busy(fabric_self()))
        fiber_sleep(LOOK_NS);
}

bool guest_process_begin(void)
{
    return OPENSSL_init_crypto(OPENSSL_INIT_ADD_ALL_DIGESTS,
                               NULL); /* with no option it does nothing */
}

void guest_thread_end(void)
{
    OPENSSL_thread_stop();
}

void guest_disown(struct reactor *reactor)
{
    struct linux_reactor *linux_reactor = linux_of(reactor);
    linux_sockets_close(linux_reactor);
    linux_tls_disown(linux_reactor);
    linux_reactor->engine->disown(linux_reactor);
}

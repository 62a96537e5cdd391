/* SPDX-License-Identifier: MIT */
/* What a daemon tells its keeper: devices, and that the mount is in use.
 *
 * Messages wait in the socket until the daemon has ended, and the keeper sleeps until then. A
 * device that waits there is open: the kernel keeps the mount. */
#include "front/fuse/keep.h"

#include <poll.h>
#include <string.h>
#include <sys/socket.h>

#include "base/log.h"

enum { KIND_DEVICE = 'd', KIND_READY = 'r' };

int fuse_send_fd(int socket, char kind, int fd)
{
    struct iovec part = {&kind, 1};
    union {
        struct cmsghdr align;
        char bytes[CMSG_SPACE(sizeof fd)];
    } control = {0};
    struct msghdr message = {.msg_iov = &part,
                             .msg_iovlen = 1,
                             .msg_control = &control,
                             .msg_controllen = sizeof control};
    struct cmsghdr *head = CMSG_FIRSTHDR(&message);
    head->cmsg_level = SOL_SOCKET;
    head->cmsg_type = SCM_RIGHTS;
    head->cmsg_len = CMSG_LEN(sizeof fd);
    memcpy(CMSG_DATA(head), &fd, sizeof fd);
    return sendmsg(socket, &message, MSG_NOSIGNAL | MSG_DONTWAIT) < 0 ? -errno : 0;
}

/* A keeper of an older version reads only the first byte. */
struct ready {
    char kind;
    uint32_t device_number;
};

static int send_ready(const struct fuse_keep *keep)
{
    const struct ready ready = {KIND_READY, fuse_keep_device(keep)};
    return send(keep->keeper, &ready, sizeof ready, MSG_NOSIGNAL | MSG_DONTWAIT) < 0 ? -errno : 0;
}

void fuse_keep_tell(const struct fuse_keep *keep, int fd)
{
    if (keep->keeper < 0)
        return;
    int result = fd < 0 ? send_ready(keep) : fuse_send_fd(keep->keeper, KIND_DEVICE, fd);
    if (result < 0)
        log_warn("fuse-keeper", "error=%s effect=\"the mount ends with this process\"",
                 error_name(result));
}

bool fuse_keep_is_kept(const struct fuse_keep *keep)
{
    struct pollfd peer = {.fd = keep->keeper};
    return keep->keeper >= 0 && poll(&peer, 1, 0) == 0; /* else it has hung up */
}

bool fuse_device_has_ended(int fd)
{
    struct pollfd device = {.fd = fd};
    return poll(&device, 1, 0) > 0 && (device.revents & POLLERR);
}

void fuse_keep_hear(int socket, struct fuse_keep_fds *fds, bool *ret_ready)
{
    for (;;) {
        struct ready ready;
        char kind = 0;
        const ssize_t bytes = recv(socket, &ready, sizeof ready, MSG_PEEK | MSG_DONTWAIT);
        if (bytes <= 0)
            return;
        if (bytes == sizeof ready && ready.kind == KIND_READY)
            fds->device_number = ready.device_number;
        int fd = fuse_receive_fd(socket, MSG_DONTWAIT, &kind);
        if (kind == 0)
            return;
        if (kind == KIND_READY)
            *ret_ready = true;
        else if (fd >= 0 && fds->device_count < FUSE_DEVICES_MAX)
            fds->devices[fds->device_count++] = fd;
    }
}

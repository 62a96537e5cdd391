/* SPDX-License-Identifier: MIT */
#include "cmd/supervisor.h"

#include <errno.h>
#include <linux/capability.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/errors.h"
#include "base/log.h"

enum { FEEDS_PER_TIMEOUT = 3 }; /* so one message may be lost */

bool supervisor_present(void)
{
    return getenv("NOTIFY_SOCKET") != NULL;
}

/* name: a path, or @ and an abstract name. */
static int send_to(const char *name, const char *lines)
{
    struct sockaddr_un addr = {.sun_family = AF_UNIX};
    size_t bytes = strlen(name);
    if ((name[0] != '/' && name[0] != '@') || bytes >= sizeof addr.sun_path)
        return -EINVAL;
    memcpy(addr.sun_path, name, bytes);
    if (name[0] == '@')
        addr.sun_path[0] = '\0';
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0)
        return -errno;
    ssize_t put = sendto(fd, lines, strlen(lines), MSG_NOSIGNAL, (const struct sockaddr *)&addr,
                         (socklen_t)(offsetof(struct sockaddr_un, sun_path) + bytes));
    int result = put < 0 ? -errno : 0;
    close(fd);
    return result;
}

void supervisor_tell(const char *lines)
{
    const char *name = getenv("NOTIFY_SOCKET");
    int result = name ? send_to(name, lines) : 0;
    if (result < 0)
        log_warn("supervisor", "socket=%s error=%s effect=\"it may start this server again\"", name,
                 error_name(result));
}

uint64_t supervisor_period_ns(void)
{
    const char *timeout_us = getenv("WATCHDOG_USEC");
    const char *pid = getenv("WATCHDOG_PID");
    if (!supervisor_present() || !timeout_us || (pid && strtol(pid, NULL, 10) != getpid()))
        return 0;
    return MIN(strtoull(timeout_us, NULL, 10), (unsigned long long)UINT32_MAX) * 1000 /
           FEEDS_PER_TIMEOUT;
}

/* The kernel takes it out of the ambient set, too. */
int supervisor_return_rights(void)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3] = {0};
    const uint32_t lent = CAP_TO_MASK(CAP_DAC_OVERRIDE);
    if (geteuid() == 0 || !supervisor_present())
        return 0;
    if (syscall(SYS_capget, &header, sets) < 0)
        return -errno;
    sets[0].effective &= ~lent;
    sets[0].permitted &= ~lent;
    sets[0].inheritable &= ~lent;
    return syscall(SYS_capset, &header, sets) < 0 ? -errno : 0;
}

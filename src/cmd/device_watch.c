/* SPDX-License-Identifier: MIT */
/* A device that has gone away.
 *
 * Problem. The store learns of a failed device when a write fails. An idle server writes nothing,
 * so the cluster would count on copies that are gone. And writes to a deleted file even succeed.
 *
 * The kernel tells without any I/O. It sets the size of a pulled block device to 0, and unlinks the
 * device's name in /dev. A deleted file has no link left either. So the watch keeps a descriptor,
 * and looks at size and links. The path may lead elsewhere meanwhile: links in /dev/disk come and
 * go, and a file can be moved.
 *
 * Not here: a device that is still there and fails its requests. The next write finds that
 * (store_fence). */
#include "cmd/device_watch.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "env/env.h"

#define LOOK_NS NS_PER_S

struct watch {
    int fd;
    off_t bytes; /* -1: it has no size, like a character device */
    void (*gone)(void *context, const char *why);
    void *context;
};

/* NULL: it is there. */
static const char *why_gone(const struct watch *watch)
{
    struct stat now;
    if (fstat(watch->fd, &now) == 0 && now.st_nlink == 0)
        return S_ISREG(now.st_mode) ? "its file was deleted" : "it was removed";
    const off_t bytes = lseek(watch->fd, 0, SEEK_END);
    if (bytes >= 0 && bytes < watch->bytes)
        return bytes == 0 ? "it is gone: it has no bytes" : "it has shrunk";
    return NULL;
}

static may_yield void watch_fiber(void *arg)
{
    struct watch *watch = arg;
    const char *why;
    while (!(why = why_gone(watch)))
        fiber_sleep(LOOK_NS);
    watch->gone(watch->context, why);
    close(watch->fd);
    mem_free(watch);
}

int device_watch(const char *path, void (*gone)(void *context, const char *why), void *context)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return -errno;
    struct watch *watch = mem_alloc(sizeof *watch);
    *watch = (struct watch){fd, lseek(fd, 0, SEEK_END), gone, context};
    fiber_spawn("device-watch", watch_fiber, watch);
    return 0;
}

/* SPDX-License-Identifier: MIT */
/* Registered buffers.
 *
 * Problem. The kernel pins the pages of each direct request and of each send without a copy. For
 * memory that is registered with the ring it does so once. But pinned memory is never given back,
 * and counts against a limit that all processes of the user share.
 *
 * Way. A reactor with a disk reserves addresses, and base/buf.c cuts its buffers from their front.
 * Nothing is registered at first. When a request reaches beyond what is, a longer front takes the
 * place of registered buffer 0. It is one buffer, because a send can name only one.
 *
 *     | registered | cut, not used by the kernel yet |  untouched addresses  |
 *
 * A1. The new buffer includes the old one, so a request that is queued finds its memory in either.
 *     The kernel keeps the old one for requests under way, and also if it refuses the new one.
 * A2. After a refusal nothing more is registered. Requests for other memory work, too.
 * A3. A reactor takes one part in LIMIT_SHARE of RLIMIT_MEMLOCK at most. Rings count against the
 *     same limit, and the next process of the user needs one.
 * A4. The reactor's own thread touches the pages first, so they are on its NUMA node. */
#include "env/linux/linux_internal.h"

#include <linux/capability.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { ARENA_BYTES = 24 << 20, STEP_BYTES = 1 << 20, LIMIT_SHARE = 8 };

static bool may_lock_all(void)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3] = {0};
    return syscall(SYS_capget, &header, sets) == 0 &&
           (sets[CAP_TO_INDEX(CAP_IPC_LOCK)].effective & CAP_TO_MASK(CAP_IPC_LOCK));
}

/* A3 */
static uint64_t bytes_max(void)
{
    struct rlimit limit;
    if (may_lock_all() || getrlimit(RLIMIT_MEMLOCK, &limit) < 0)
        return ARENA_BYTES;
    return MIN(round_down(limit.rlim_cur / LIMIT_SHARE, STEP_BYTES), (uint64_t)ARENA_BYTES);
}

void linux_arena_begin(struct linux_reactor *linux_reactor)
{
    if (linux_reactor->arena_tried || linux_reactor->epoll)
        return;
    linux_reactor->arena_tried = true;
    linux_reactor->arena_bytes_max = bytes_max();
    if (buf_arena() || linux_reactor->arena_bytes_max == 0)
        return; /* an earlier reactor of this thread has made it, or it is of no use */
    void *memory =
        mmap(NULL, ARENA_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (memory != MAP_FAILED)
        buf_arena_set(memory, ARENA_BYTES);
}

bool linux_arena_has(struct linux_reactor *linux_reactor, const void *data, uint64_t bytes)
{
    uint64_t *registered = &linux_reactor->base.counts.registered_bytes;
    if (!buf_in_arena(data, bytes))
        return false;
    const uint64_t end = (uint64_t)((const uint8_t *)data - buf_arena()) + bytes;
    if (end <= *registered || end > linux_reactor->arena_bytes_max)
        return end <= *registered;
    const struct iovec front = {buf_arena(), round_up(end, STEP_BYTES)};
    struct io_uring *ring = &linux_reactor->ring;
    int result = *registered ? io_uring_register_buffers_update_tag(ring, 0, &front, NULL, 1)
                             : io_uring_register_buffers(ring, &front, 1); /* A1 */
    if (result < 0)
        linux_reactor->arena_bytes_max = *registered; /* A2 */
    else
        *registered = front.iov_len;
    return result >= 0;
}

/* SPDX-License-Identifier: MIT */
/* Closes that have happened, and that the kernel has yet to tell of.
 *
 * Problem. The last close of a file ends its locks, and lets others run it or write to it. Linux
 * tells of that close by a RELEASE, for which the program does not wait. So the program may have
 * ended, and the next one may be asking on another mount, before we have heard of it.
 *
 * Way. Linux has made the RELEASE before the close returns, unless a read ahead or a writeback
 * still has the file. Then it does so when it takes their answer. A RELEASE can wait in two places:
 * in the device, and behind FUSE_BACKGROUND_MAX such requests that have no answer. So we look
 * until both are empty, and wait for the file's requests that have come by then. A second round
 * finds the RELEASE that one of them has caused.
 *
 *     nothing waits in the kernel --> the file's READs, WRITEs and RELEASEs end --> once more
 *
 * Invariants.
 * Y1. If both rounds end, each RELEASE has been served whose close came before the question.
 * Y2. Requests that come later are not waited for. So a busy file delays no answer for long.
 *
 * Limits. The caller has a deadline. Slow reads may hold a RELEASE back for longer. */
#include "front/fuse/releases.h"

#define LOOK_NS (200 * NS_PER_US) /* what is never answered wakes nobody */

enum { ROUNDS = 2 };

static may_yield bool has_read_all(const struct fuse_front *front)
{
    struct fuse_device *queues = front->devices[FUSE_QUEUES_CHANNEL];
    struct fuse_device *device = queues ? queues : front->devices[0];
    return (!device->is_empty || device->is_empty(device)) &&
           front->background_count < FUSE_BACKGROUND_MAX;
}

/* The file's request that is oldest among those that may be in the background. NULL: none. */
static const struct fuse_request *oldest_of(const struct fuse_front *front, uint64_t ino)
{
    const struct fuse_request *request;
    list_for_each (request, &front->backgrounds, background) {
        if (request->head.nodeid == ino)
            return request;
    }
    return NULL;
}

static may_yield bool round_ends(struct fuse_front *front, uint64_t ino, uint64_t deadline_ns)
{
    while (!has_read_all(front)) {
        if (env_now_ns() >= deadline_ns)
            return false;
        (void)waitq_wait(&front->idle, env_now_ns() + LOOK_NS);
    }
    const uint64_t read_ns = env_now_ns();
    for (const struct fuse_request *request;
         (request = oldest_of(front, ino)) && request->begun_ns <= read_ns;) { /* Y2 */
        if (waitq_wait(&front->idle, deadline_ns) < 0)
            return false;
    }
    return true;
}

void fuse_releases_await(void *context, uint64_t ino, uint64_t deadline_ns)
{
    for (uint32_t round = 0; round < ROUNDS && round_ends(context, ino, deadline_ns); round++)
        continue;
}

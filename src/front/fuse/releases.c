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
 * Y2. A round waits for no request of the file that comes later.
 *
 * Limits. A busy kernel may never be seen empty. Nor does it say which READs and WRITEs are in the
 * background, so all count. The caller then gives up after some tries. */
#include "front/fuse/releases.h"

#include <string.h>

#define LOOK_NS (200 * NS_PER_US) /* what is never answered wakes nobody */

enum { ROUNDS = 2 };

static may_yield bool has_read_all(const struct fuse_front *front)
{
    struct fuse_device *queues = front->devices[FUSE_QUEUES_CHANNEL];
    struct fuse_device *device = queues ? queues : front->devices[0];
    return (!device->is_empty || device->is_empty(device)) &&
           front->background_count < FUSE_BACKGROUND_MAX;
}

/* The arguments of READ and WRITE begin with the handle. A RELEASE has taken its own away. */
static bool may_keep(const struct fuse_request *request, uint64_t open_id)
{
    struct client_opened opened;
    uint64_t fh = 0;
    memcpy(&fh, request->buf->data + sizeof request->head,
           MIN(sizeof fh, request->head.len - sizeof request->head));
    const struct client_file *file = fuse_handle_find(&request->front->handles, fh);
    if (!file || open_id == 0)
        return true;
    client_file_opened(file, &opened);
    return opened.open_id == open_id;
}

/* The oldest request that may keep such a file open. NULL: none. */
static const struct fuse_request *oldest_of(const struct fuse_front *front,
                                            const struct client_closing *closing)
{
    const struct fuse_request *request;
    list_for_each (request, &front->backgrounds, background) {
        if (request->head.nodeid == closing->ino && may_keep(request, closing->open_id))
            return request;
    }
    return NULL;
}

static may_yield bool round_ends(struct fuse_front *front, const struct client_closing *closing)
{
    while (!has_read_all(front)) {
        if (env_now_ns() >= closing->deadline_ns)
            return false;
        (void)waitq_wait(&front->idle, env_now_ns() + LOOK_NS);
    }
    const uint64_t read_ns = env_now_ns();
    for (const struct fuse_request *request;
         (request = oldest_of(front, closing)) && request->begun_ns <= read_ns;) { /* Y2 */
        if (waitq_wait(&front->idle, closing->deadline_ns) < 0)
            return false;
    }
    return true;
}

bool fuse_releases_await(void *context, const struct client_closing *closing)
{
    for (uint32_t round = 0; round < ROUNDS; round++) {
        if (!round_ends(context, closing))
            return false;
    }
    return true;
}

/* SPDX-License-Identifier: MIT */
/* Closes that have happened, and that the kernel has yet to tell of.
 *
 * Problem. The last close of a file ends its locks, and lets others run it or write to it. Linux
 * tells of that close by a RELEASE, for which the program does not wait. So the program may have
 * ended, and the next one may be asking on another mount, before we have heard of it.
 *
 * Way. Linux has made the RELEASE before the close returns, unless a read ahead or a writeback
 * still has the file. Then it does so when it takes their answer. A RELEASE can wait in two places:
 * in the device, and in a queue for one of the FUSE_BACKGROUND_MAX *seats* of such requests. So we
 * look until it can be in neither, and wait for the file's requests that have come by then. A
 * second round finds the RELEASE that one of them has caused.
 *
 *     nothing older waits in the kernel --> the file's requests in the background end --> once more
 *
 * A busy kernel may never have a free seat. But its queue is in order: while the RELEASE waits
 * there, older requests have all seats. So later ones do not count.
 * - A RELEASE or a writeback may wait for any time. It is later if its file was opened later.
 * - Linux makes other READs and WRITEs only while a seat is free. So they do not wait, and those
 *   are later that come after the device was empty. But threads may race for the last seat.
 *
 * Invariants.
 * Y1. If both rounds end, each RELEASE has been served whose close came before the question.
 * Y2. A round waits for no request that is known to be later.
 *
 * Limits. Programs that call msync(2) may keep all seats taken for ever, and a writeback does not
 * say when it was made. So after WRITEBACKS_NS they count like other WRITEs, and Y1 may fail. Y1
 * also needs that at most RACERS threads have lost a race. Over io_uring each core has a queue of
 * its own. Then the other cores must have at most RACERS seats, and a round lasts as long as a
 * queue has no free entry. */
#include "front/fuse/releases.h"

#include <string.h>

#include "front/fuse/patience.h"

static_assert(offsetof(struct fuse_read_in, read_flags) ==
              offsetof(struct fuse_write_in, write_flags));

#define LOOK_NS       (200 * NS_PER_US)
#define WRITEBACKS_NS (250 * NS_PER_MS)

enum { ROUNDS = 2, RACERS = FUSE_BACKGROUND_MAX / 2 };

/* The arguments of READ and WRITE are alike. Those of a RELEASE begin with the handle, too. */
static struct fuse_read_in arguments_of(const struct fuse_request *request)
{
    struct fuse_read_in in = {0};
    memcpy(&in, request->buf->data + sizeof request->head,
           MIN(sizeof in, request->head.len - sizeof request->head));
    return in;
}

static bool may_have_waited(const struct fuse_request *request)
{
    return fuse_is_release(request->head.opcode) ||
           (request->head.opcode == FUSE_WRITE &&
            (arguments_of(request).read_flags & FUSE_WRITE_CACHE));
}

void fuse_background_add(struct fuse_request *request)
{
    struct fuse_front *front = request->front;
    request->seat_ns = request->begun_ns;
    if (may_have_waited(request)) {
        const struct fuse_handle *row = fuse_handle_row(&front->handles, arguments_of(request).fh);
        request->seat_ns = row ? row->opened_ns : 0;
    }
    list_push_back(&front->backgrounds, &request->background);
    front->background_count++;
}

/* Is a seat left by the requests that may be older than empty_ns? The device is empty. */
static bool has_passed(const struct fuse_front *front, uint64_t empty_ns)
{
    const struct fuse_request *request;
    uint32_t older = 0;
    if (front->background_count < FUSE_BACKGROUND_MAX && !front->devices[FUSE_QUEUES_CHANNEL])
        return true;
    const bool is_late = env_now_ns() >= empty_ns + WRITEBACKS_NS;
    list_for_each (request, &front->backgrounds, background) {
        const bool is_excused = is_late && request->head.opcode == FUSE_WRITE;
        older += (is_excused ? request->begun_ns : request->seat_ns) <= empty_ns;
    }
    return older + RACERS < FUSE_BACKGROUND_MAX;
}

/* A timer wakes us just after the reader has read all, and before answers bring new requests. So
 * the device of a busy mount is seen empty, too. */
static may_yield bool reads_all(const struct fuse_front *front, uint64_t deadline_ns)
{
    struct fuse_device *queues = front->devices[FUSE_QUEUES_CHANNEL];
    struct fuse_device *device = queues ? queues : front->devices[0];
    uint64_t empty_ns = UINT64_MAX; /* when it was first seen so */
    while (env_now_ns() < deadline_ns) {
        if (!device->is_empty || device->is_empty(device)) {
            empty_ns = MIN(empty_ns, env_now_ns());
            if (has_passed(front, empty_ns))
                return true;
        }
        fiber_sleep(LOOK_NS);
    }
    return false;
}

/* During a write(2) or direct I/O, a local file is open, too. A RELEASE takes its handle away. */
static bool may_keep(const struct fuse_request *request, uint64_t open_id)
{
    struct client_opened opened;
    const struct fuse_read_in in = arguments_of(request);
    const bool reads_pages =
        request->head.opcode == FUSE_READ && !(in.read_flags & FUSE_READ_LOCKOWNER);
    if (!reads_pages && !may_have_waited(request))
        return false;
    const struct client_file *file = fuse_handle_find(&request->front->handles, in.fh);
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
    if (!reads_all(front, closing->deadline_ns))
        return false;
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

/* SPDX-License-Identifier: MIT */
/* Reads of pages that end before the kernel's size.
 *
 * Problem. A program has passed the kernel's check of the size, and then the file is cut. Its READ
 * gets fewer bytes than it wants. Linux fills the pages up with zeroes, and should take the end for
 * the new size. But it does not if it has heard anything of the inode since it sent the READ, or
 * while a truncation runs here (fuse_read_update_size). The program then reads zeroes up to the old
 * size. `cat f` beside `echo hello > f` is enough. No error would make Linux begin the call anew.
 *
 * Way. The answer waits until the kernel's size is small enough. A visit looks at that size
 * (visit.c). If it is too large, another visit brings the true one. Linux notes it at once, and
 * then waits for the pages that the READ has locked. So that visit ends only after the answer.
 *
 *     READ -> short -> the kernel's size? -> too large -> bring the size -> read again --.
 *               ^              `-> small enough -> answer                                |
 *               `------------------------------------------------------------------------'
 *
 * Invariants.
 * E1. No visit is made for the usual end of a file. One is if the READ gets nothing, or if a
 *     smaller size was noted, and the kernel has not been seen to have it (sizes.c).
 * E2. These visits ask no server. A recall may wait for the READ's pages, and a server for that.
 * E3. Who brings the size zeroes the rest of the last page afterwards. So no other answer about the
 *     inode leaves until he has ended, and writers are kept out (T6 in tail.c).
 * E4. A visit looks only when no greater size is on its way, and none will be sent (G1 in sizes.c).
 * E5. If the file has grown meanwhile, the READ begins anew. Its old end would count as a cut, and
 *     the kernel would not get a size that a program was told.
 *
 * Limits. The answer leaves after WAIT_NS in any case, and at once if no visit is possible. It
 * leaves after LOCK_NS if a writer here has the lock: he may wait for the READ's page. A reader who
 * stands still between his page and the size gets zeroes if the file grows meanwhile. */
#include "front/fuse/short_read.h"

#include "base/plant.h"
#include "front/fuse/tail.h"
#include "front/fuse/visit.h"

#define WAIT_NS      (250 * NS_PER_MS) /* a recall may wait for it, and then for a writeback */
#define LOCK_NS      (50 * NS_PER_MS)  /* a writer with the lock may wait for our page */
#define PAUSE_MIN_NS (50 * NS_PER_US)
#define PAUSE_MAX_NS (10 * NS_PER_MS)

enum { OVERTAKES_MAX = 8 }; /* the next writer at the end waits for our page */

/* E3. A call that has the lock may be the truncation. The kernel then gets the size from that.
 * A visit that has it may serve a question, whose drop waits for our page. */
static may_yield bool keeps_writers_out(struct fuse_front *front, uint64_t ino,
                                        struct fuse_short *state)
{
    state->lock = state->lock ? state->lock : fuse_visit_share(front, ino);
    return state->lock || !fuse_tail_has_writers(front, ino) ||
           fuse_visit_lock(front, ino, env_now_ns() + state->pause_ns, &state->lock) == 0;
}

/* The kernel may have dropped the last visit's answer, or taken a late size after it. */
static may_yield void bring_size(struct fuse_front *front, struct fuse_short *state,
                                 const struct client_file *file, uint64_t end)
{
    if (state->has_brought)
        fiber_sleep(state->pause_ns);
    else
        fuse_drop_begins(front, &state->drop, client_file_ino(file)); /* E3 */
    state->has_brought = true;
    fuse_visit_shorten(front, file, end, state->began_ns + WAIT_NS);
}

static may_yield bool is_before_size(struct fuse_request *request, struct fuse_short *state,
                                     const struct client_file *file, uint64_t end)
{
    struct fuse_front *front = request->front;
    const uint64_t ino = request->head.nodeid;
    uint64_t size;
    state->began_ns = state->began_ns ? state->began_ns : env_now_ns();
    const uint64_t deadline_ns = state->began_ns + WAIT_NS;
    fuse_note_short(front, file, end); /* E4 */
    fuse_await_stores(front, ino, end);
    if (request->replied || env_now_ns() >= deadline_ns ||
        fuse_visit_size(front, file, deadline_ns, &size) < 0 || size <= end)
        return false;
    state->pause_ns = MIN(MAX(2 * state->pause_ns, PAUSE_MIN_NS), PAUSE_MAX_NS);
    if (!keeps_writers_out(front, ino, state))
        return !client_is_mixed(front->client, ino) || env_now_ns() < state->began_ns + LOCK_NS;
    bring_size(front, state, file, end);
    return true;
}

/* E5 */
static bool is_overtaken(struct fuse_short *state, const struct client_file *file, uint64_t end)
{
    struct wire_attr attr;
    client_file_attr(file, &attr);
    return attr.size > end && state->overtakes++ < OVERTAKES_MAX;
}

bool fuse_short_is_early(struct fuse_request *request, struct fuse_short *state,
                         const struct client_file *file, const struct fuse_read_in *in,
                         uint32_t bytes)
{
    const uint64_t end = in->offset + bytes;
    if ((in->read_flags & FUSE_READ_LOCKOWNER) || /* only a direct read names one */
        (bytes > 0 && !fuse_may_be_longer(request->front, request->head.nodeid, end)) ||
        PLANT(FUSE_SHORT_READ_EARLY)) /* E1 */
        return false;
    return is_overtaken(state, file, end) || is_before_size(request, state, file, end) ||
           is_overtaken(state, file, end);
}

void fuse_short_end(struct fuse_front *front, struct fuse_short *state)
{
    if (state->has_brought) {
        fuse_visit_await_shortened(front, state->drop.ino);
        fuse_drop_ends(front, &state->drop);
    }
    if (state->lock)
        fuse_visit_unlock(state->lock);
}

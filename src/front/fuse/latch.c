/* SPDX-License-Identifier: MIT */
/* Latches: calls that change the kernel's pages after their answer.
 *
 * Problem. When ftruncate or fallocate has its answer, the kernel zeroes the new room or the hole
 * in its pages. After copy_file_range it throws away all pages that were touched, also their other
 * bytes. The thread may stand still before that, and no request tells when it is done.
 *
 * Way. Such a call leaves a latch on the inode. It has the inode's lock until it ends. So the latch
 * goes when somebody else is seen to have the lock, or when the same thread makes another call.
 * Most latches go that way, and cost nothing. If somebody has to wait, a visit takes the lock.
 * A recall learns in the same way that a write has had its last part (append.c).
 *
 * Invariants.
 * Z1. The write lease stays here while there is a latch (H20 in client/held_recall.c). So the last
 *     close waits, too. Else the zeroes would cover what another mount has written meanwhile.
 * Z2. An open for reading and writing waits for the latch. Else the kernel might throw away what is
 *     stored through a new mapping.
 * Z3. A close waits for the visit, since a later one would keep the mount busy. But a visit needs a
 *     server. So a close leaves the latch to the RELEASE if the mount is cut off, or if the close
 *     has waited for io_timeout.
 * Z4. If the call makes the kernel's size grow, questions of other threads wait for it (T12 in
 *     tail.c). Threads outside of our pid namespace count as one, or each lseek would wait.
 *
 * Crash. The next daemon latches all files that are open for writing. A recall waits only a
 * moment for such a latch (H20 in client/held_recall.c).
 *
 * Limits. A latch goes after ENDED_NS in any case: who has the lock may wait for the recall. It
 * goes after LOOK_NS if no visit is possible. A fence takes the lease in spite of it. */
#include "front/fuse/latch.h"

#include "base/hash.h"
#include "base/mem.h"
#include "front/fuse/fuse_internal.h"
#include "front/fuse/patience.h"
#include "front/fuse/visit.h"

#define LOOK_NS  (20 * NS_PER_MS)  /* then we look whether the latch has gone in another way */
#define ROOT_NS  (200 * NS_PER_MS) /* J5 in append.c */
#define ENDED_NS (5 * NS_PER_S)

static struct fuse_latch *row_of(struct fuse_front *front, uint64_t ino)
{
    return &front->latches[hash_u64(ino) % FUSE_WAITED];
}

void fuse_latch(const struct fuse_request *request, uint64_t ino)
{
    *row_of(request->front, ino) = (struct fuse_latch){.ino = ino, .thread = request->head.pid};
    client_latch(request->front->client, ino, true);
}

void fuse_latch_adds(const struct fuse_request *request, uint64_t ino)
{
    fuse_latch(request, ino);
    row_of(request->front, ino)->adds = true;
}

bool fuse_latch_is_adding(const struct fuse_request *request)
{
    const struct fuse_latch *row = row_of(request->front, request->head.nodeid);
    return row->ino == request->head.nodeid && row->adds && row->thread != request->head.pid;
}

void fuse_latch_has_added(const struct fuse_request *request)
{
    struct fuse_latch *row = row_of(request->front, request->head.nodeid);
    if (row->ino == request->head.nodeid)
        row->adds = false;
}

static void unlatch(struct fuse_front *front, uint64_t ino)
{
    struct fuse_latch *row = row_of(front, ino);
    if (row->ino == ino)
        *row = (struct fuse_latch){0};
    client_latch(front->client, ino, false);
}

void fuse_latch_passed(const struct fuse_request *request, uint64_t ino)
{
    unlatch(request->front, ino);
    if (request->head.opcode != FUSE_WRITE) /* that may be the next part */
        client_parts_end(request->front->client, ino);
}

/* Z3 */
static bool may_close_wait(const struct fuse_request *request)
{
    return !fuse_is_cut_off(request->front) && !client_is_due(request->patience.until_ns);
}

/* flush: the request that waits, if it is a FLUSH; else NULL. */
static may_yield void visit_until_unlatched(struct fuse_front *front, uint64_t ino,
                                            const struct fuse_request *flush)
{
    const uint64_t end_ns = env_now_ns() + ENDED_NS;
    const struct fuse_latch *row = row_of(front, ino);
    int result = -ERR_TIMED_OUT;
    while (result == -ERR_TIMED_OUT && env_now_ns() < end_ns) {
        if (!client_is_latched(front->client, ino) || (flush && !may_close_wait(flush)))
            return;
        const uint32_t writer = row->ino == ino ? row->thread : 0;
        result = fuse_visit_pass(front, ino, writer, env_now_ns() + LOOK_NS);
    }
    if (result == -EOPNOTSUPP)
        fiber_sleep(LOOK_NS);
    if (result < 0)
        unlatch(front, ino);
}

void fuse_latch_await(const struct fuse_request *request)
{
    struct fuse_front *front = request->front;
    const uint64_t ino = request->head.nodeid;
    const struct fuse_latch *row = row_of(front, ino);
    if (row->ino == ino && row->thread != 0 && row->thread == request->head.pid)
        unlatch(front, ino);
    visit_until_unlatched(front, ino, request->head.opcode == FUSE_FLUSH ? request : NULL);
}

void fuse_latch_closes(const struct fuse_request *request)
{
    fuse_latch_await(request);
    if (may_close_wait(request))
        fuse_visit_await(request->front, request->head.nodeid);
}

/* The client ends the wait for a call that stands still. */
static may_yield void visit_until_appended(struct fuse_front *front, uint64_t ino)
{
    const uint64_t root_ns = env_now_ns() + ROOT_NS;
    int result = -ERR_TIMED_OUT;
    while (result == -ERR_TIMED_OUT) {
        if (client_part_ns(front->client, ino) == 0)
            return;
        result = fuse_visit_pass(front, ino, client_part_caller(front->client, ino),
                                 env_now_ns() + LOOK_NS);
        if (result == -ERR_TIMED_OUT && env_now_ns() >= root_ns &&
            fuse_visit_needs_root(front, ino, env_now_ns() + ROOT_NS))
            break;
    }
    if (result < 0)
        fuse_append_await(front, ino);
}

/* A recall waits for the latch of this inode, or for the end of a call in parts. */
struct waiter {
    struct list link; /* in front->latch_waiters */
    struct fuse_front *front;
    uint64_t ino;
    bool is_asked; /* since it has last looked */
};

static may_yield void waiter_fiber(void *arg)
{
    struct waiter *waiter = arg;
    fuse_serving_resumes(waiter->front); /* a visit takes us for a request */
    while (waiter->is_asked) {
        waiter->is_asked = false;
        visit_until_unlatched(waiter->front, waiter->ino, NULL);
        visit_until_appended(waiter->front, waiter->ino);
    }
    fuse_serving_pauses(waiter->front);
    list_remove(&waiter->link);
    mem_free(waiter);
}

void fuse_latch_recalled(void *context, uint64_t ino)
{
    struct fuse_front *front = context;
    struct waiter *waiter;
    list_for_each (waiter, &front->latch_waiters, link) {
        if (waiter->ino == ino) {
            waiter->is_asked = true;
            return;
        }
    }
    waiter = mem_alloc(sizeof *waiter);
    *waiter = (struct waiter){.front = front, .ino = ino, .is_asked = true};
    list_push_back(&front->latch_waiters, &waiter->link);
    fiber_spawn("fuse-latch", waiter_fiber, waiter);
}

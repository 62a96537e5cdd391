/* SPDX-License-Identifier: MIT */
/* The tail of a file: bytes of other mounts that the kernel takes for a hole.
 *
 * Problem. If a write through pages begins behind the end that the kernel knows, the kernel zeroes
 * its pages between that end and the write (truncate_pagecache_range in fuse_perform_write, since
 * Linux 7.3 and in the stable kernels of that time). The pages stay valid. The kernel does the same
 * after SETATTR, FALLOCATE and COPY_FILE_RANGE. But another mount may have made the file longer,
 * and a READ brings those bytes along with the last page. Programs would read zeroes there. If a
 * program has stored into that page through a mapping, the zeroes would go to the servers, too.
 *
 *                  kernel's size      true size      write
 *     last page    |aaaaaaaaaa|bbbbbbbbbbbbb|......|    |cccc
 *                             `-- zeroed ---------'
 *
 * No request tells of a write before the kernel has zeroed. A writer may stand still for any time
 * between reading the size and zeroing, and again before its WRITE.
 *
 * Way. Zeroes behind the kernel's size do no harm: no read gets them, and the kernel writes a page
 * back only up to its size. So the size grows over the bytes of others only while no writer can be
 * under way, and only when zeroed pages are gone. A writer has the lock of the inode all the time.
 * Direct I/O would need none of this, but the kernel cannot change to it once a file is open.
 *
 * Invariants. All but T3 hold while programs can write to the file's pages, and during T7.
 * T1. A question brings such a size only while the inode's lock is taken: by a visit (visit.c), or
 *     by the call that asks. The kernel drops its pages first. No answer about a name brings one.
 * T2. A WRITE behind the kernel's size is answered when the pages in between are gone.
 * T3. Other verbs have the lock. The kernel is told their size before their answer, so it has
 *     nothing to zero. It writes no page back during a truncation, so no page is dropped then.
 * T4. But what a program has stored behind the end has to be zeroed. It can have done so only if
 *     the write lease is ours alone. Then the kernel zeroes, and the lease stays until the call has
 *     ended (latch.c). So it is for holes.
 * T5. A visit would wait for an asker who has the lock. /proc says which call asks. If it does not,
 *     the question waits for a visit until no WRITE has been under way for UNKNOWN_NS. If a size
 *     came without the lock, the next WRITE counts as one behind the old size.
 * T6. A thread that learns a smaller size zeroes the rest of the last page, without the lock. A
 *     writer may just have copied bytes there, and would send zeroes. So a visit brings such a size
 *     while the lock is taken. No other answer leaves until that visit has ended.
 * T7. A call that sets attributes also sets the kernel's size, at any time after our answer. That
 *     would undo a later size. So it counts as a writer until the size has changed.
 * T8. A writeback zeroes the last page behind the kernel's size, too. So T2 also holds for direct
 *     writes beside a mapping. A truncation cannot drop that page, so an FSYNC does.
 * T9. The kernel also writes back without an FSYNC. So if a truncation makes its size grow over
 *     such zeroes, the page is dropped after the answer. Until then writebacks leave them out.
 * T10. link(2) asks only to check rights, and may have the lock of the root, which a visit needs.
 *     If none comes, its question brings no size. Its LINK does, as in T3 and T7.
 * T11. A writeback makes no file longer. The kernel's size may be from before a cut.
 *
 * Limits. After T5, or if no visit is possible, a writer that stands still may zero true bytes.
 * T6 needs a visit. In T9 the kernel may have the new size before the answer, and drops nothing
 * then. A mapping shows the zeroes until our drop, and a zero that is stored among them is lost.
 * If the true size stays, find_zeroes misses zeroes among which a program has stored. The next
 * daemon does not know the kernel's size, so it spares no tail before it has dropped the pages.
 *
 * Not here. How the kernel is told a size (sizes.c). */
#include "front/fuse/tail.h"
#include "front/fuse/patience.h"

#include <unistd.h>

#include "base/hash.h"
#include "base/plant.h"
#include "front/fuse/latch.h"
#include "front/fuse/visit.h"

#define UNKNOWN_NS (20 * NS_PER_MS)
#define NOWHERE    UINT64_MAX

/* ---- questions for the size ------------------------------------------------------------------ */

bool fuse_tail_has_writers(struct fuse_front *front, uint64_t ino)
{
    return client_is_mixed(front->client, ino) || fuse_size_is_set(front, ino); /* T7 */
}

bool fuse_tail_at_risk(struct fuse_front *front, uint64_t ino)
{
    return fuse_tail_has_writers(front, ino) && client_has_grown(front->client, ino);
}

bool fuse_tail_grows(struct fuse_front *front, const struct wire_attr *attr)
{
    return fuse_tail_has_writers(front, attr->ino) &&
           attr->size > fuse_kernel_size(front, attr->ino);
}

/* T6 */
bool fuse_tail_shrinks(struct fuse_front *front, const struct wire_attr *attr)
{
    return (fuse_tail_has_writers(front, attr->ino) || client_may_mix(front->client, attr->ino)) &&
           fuse_is_cut(front, attr) && !PLANT(FUSE_CUT_UNGUARDED);
}

/* A listing has no attributes of open files (client/op_readdir.c). */
bool fuse_tail_withholds(struct fuse_front *front, const struct wire_attr *attr)
{
    return fuse_tail_grows(front, attr) || fuse_tail_shrinks(front, attr);
}

static struct fuse_late *late_row(struct fuse_front *front, uint64_t ino)
{
    return &front->lates[hash_u64(ino) % FUSE_WAITED];
}

/* T5 */
static void note_late(struct fuse_front *front, uint64_t ino, uint64_t from)
{
    struct fuse_late *late = late_row(front, ino);
    if (from != NOWHERE)
        *late = (struct fuse_late){ino, late->ino == ino ? MIN(late->from, from) : from};
}

/* T5. While a WRITE is under way, the asker is not who has the lock. */
static may_yield int try_lock(struct fuse_request *request, struct fuse_visit **ret_visit)
{
    const uint64_t ino = request->head.nodeid;
    for (;;) {
        const bool wrote = fuse_through_writes(request->front, ino);
        const int result =
            fuse_visit_lock(request->front, ino, env_now_ns() + UNKNOWN_NS, ret_visit);
        if (result != -ERR_TIMED_OUT || (!wrote && !fuse_through_writes(request->front, ino)))
            return result;
    }
}

int fuse_tail_guard(struct fuse_request *request, bool by_file, bool new_rights,
                    struct fuse_guard *ret_guard)
{
    struct fuse_front *front = request->front;
    const uint64_t ino = request->head.nodeid;
    const enum fuse_lock_state state = fuse_caller_lock(request, by_file);
    struct fuse_guard guard = {.late_from = NOWHERE};
    int result = 0;
    if (state == FUSE_HAS_NO_LOCK && !PLANT(FUSE_SIZE_UNGUARDED))
        result = fuse_visit_lock(front, ino, request->patience.until_ns, &guard.visit);
    else if (state == FUSE_MAY_HAVE_LOCK)
        result = try_lock(request, &guard.visit);
    else if (state == FUSE_HAS_DIR_LOCK)
        result = fuse_visit_lock(front, ino, env_now_ns() + (new_rights ? VISIT_NS : UNKNOWN_NS),
                                 &guard.visit);
    if (result == -ERR_TIMED_OUT && state != FUSE_MAY_HAVE_LOCK)
        return state == FUSE_HAS_DIR_LOCK ? -EDEADLK : -EIO;
    if (result < 0)
        guard.late_from = fuse_kernel_size(front, ino);
    note_late(front, ino, guard.late_from);
    *ret_guard = guard;
    return 0;
}

void fuse_tail_unguard(struct fuse_request *request, const struct fuse_guard *guard)
{
    /* A WRITE may have come before the size. */
    note_late(request->front, request->head.nodeid, guard->late_from);
    if (guard->visit)
        fuse_visit_unlock(guard->visit);
}

/* ---- writes ---------------------------------------------------------------------------------- */

uint64_t fuse_tail_zeroed(struct fuse_front *front, uint64_t ino)
{
    struct fuse_late *late = late_row(front, ino);
    uint64_t from = fuse_tail_at_risk(front, ino) ? fuse_kernel_size(front, ino) : NOWHERE;
    if (late->ino == ino) {
        from = MIN(from, late->from);
        *late = (struct fuse_late){0};
    }
    return from;
}

/* T2. A write has its last page locked until our answer if, and only if, that page is not valid.
 * Nobody could drop it then, and nobody needs to. */
void fuse_tail_mend(struct fuse_request *request, const struct fuse_write_in *in, uint64_t from)
{
    const uint64_t ino = request->head.nodeid, page_bytes = (uint64_t)getpagesize();
    const uint64_t page = in->offset / page_bytes * page_bytes;
    uint64_t to = in->offset;
    if (from < to && page < to && to + in->size <= page + page_bytes &&
        !fuse_has_page(request, ino, page))
        to = page;
    if (from < to && !PLANT(FUSE_TAIL_UNMENDED))
        fuse_drop_range(request->front, ino, from, to);
}

/* ---- writebacks (T9) ------------------------------------------------------------------------- */

/* Write all but the zeroes within the tail. */
static may_yield int write_around(struct client_file *file, uint64_t offset, struct buf_slice data,
                                  struct fuse_span tail)
{
    const uint8_t *bytes = buf_slice_data(&data);
    int result = 0;
    for (uint32_t from = 0, at = 0; at <= data.bytes && result >= 0; at++) {
        const bool in_tail = offset + at >= tail.from && offset + at < tail.to;
        if (at < data.bytes && (!in_tail || bytes[at] != 0))
            continue;
        if (at > from)
            result = client_write(file, offset + from,
                                  (struct buf_slice){data.buf, data.offset + from, at - from});
        from = at + 1;
    }
    return result;
}

/* T11 */
static uint32_t bytes_in_file(struct fuse_front *front, const struct client_file *file,
                              uint64_t offset, uint32_t bytes)
{
    struct wire_attr attr;
    client_file_attr(file, &attr);
    if (offset + bytes <= attr.size || !fuse_size_zeroed(front, attr.ino) || /* it has no row */
        !fuse_is_cut(front, &attr))
        return bytes;
    return (uint32_t)(MAX(attr.size, offset) - offset);
}

/* A writeback ends within a page only at the kernel's size. */
int fuse_tail_write_back(struct fuse_request *request, struct client_file *file, uint64_t offset,
                         struct buf_slice data)
{
    data.bytes = bytes_in_file(request->front, file, offset, data.bytes);
    if (data.bytes == 0)
        return 0;
    const struct fuse_span *tail = fuse_through_tail(request->front, request->head.nodeid);
    uint64_t *zeroed = fuse_size_zeroed(request->front, request->head.nodeid);
    const uint64_t end = offset + data.bytes;
    if (tail && zeroed && *zeroed == tail->from)
        return write_around(file, offset, data, *tail);
    if (zeroed && end % (uint64_t)getpagesize() != 0)
        *zeroed = end;
    return client_write(file, offset, data);
}

/* The kernel's size is about to grow to the true one. A writeback may have begun during the
 * truncation, and comes only after it. That is assumed if the truncation changes the true size. The
 * kernel then usually drops the page before the program goes on, so no later store is lost. */
static void spare_tail(struct fuse_request *request, struct fuse_passage *tail, uint64_t true_size,
                       bool changes)
{
    const uint64_t from = fuse_kernel_size(request->front, request->head.nodeid);
    const uint64_t to = MIN(true_size, round_up(from, (uint64_t)getpagesize()));
    if (from >= to)
        return;
    fuse_tail_begin(request, tail, from, to);
    if (changes)
        *fuse_size_zeroed(request->front, request->head.nodeid) = from; /* it has a row: from > 0 */
}

/* Else the page shows it. The kernel's size has grown, so later writebacks zero nothing there. */
static may_yield void find_zeroes(struct fuse_request *request, const struct fuse_span *tail)
{
    if (!fuse_has_zeroes(request, tail->from, (uint32_t)(tail->to - tail->from)))
        return;
    uint64_t *zeroed = fuse_size_zeroed(request->front, tail->ino);
    if (zeroed)
        *zeroed = tail->from;
}

/* Only a direct read names a lock owner. It brings no page. */
void fuse_tail_read(struct fuse_request *request, const struct fuse_read_in *in)
{
    uint64_t *zeroed = fuse_size_zeroed(request->front, request->head.nodeid);
    if (zeroed && *zeroed - in->offset < in->size && !(in->read_flags & FUSE_READ_LOCKOWNER))
        *zeroed = 0;
}

/* ---- other verbs (T3, T4) -------------------------------------------------------------------- */

/* The kernel cuts its pages only if it takes the file for longer. Pages into which programs may
 * store are read under the write lease, so they are right. */
int fuse_tail_before_cut(struct fuse_request *request, uint64_t size, struct fuse_passage *tail)
{
    struct client *client = request->front->client;
    const uint64_t ino = request->head.nodeid;
    struct wire_attr attr;
    if (!client_is_mixed(client, ino) && !client_has_grown(client, ino))
        return 0;
    int result = client_getattr(client, &request->cred, ino, &attr);
    if (result < 0 || attr.size == 0 || !client_has_grown(client, ino))
        return result;
    if (client_is_mixed(client, ino))
        spare_tail(request, tail, attr.size, size != attr.size);
    fuse_store_size(request, &attr, false);
    if (!list_empty(&tail->link) && size == attr.size)
        find_zeroes(request, &tail->span);
    return 0;
}

/* zeroed_to: the kernel zeroes from its size to there. */
static bool is_told(struct fuse_request *request, uint64_t ino, uint64_t zeroed_to)
{
    if (zeroed_to <= fuse_sure_size(request->front, ino))
        return true;
    if (!client_stores_alone(request->front->client, ino))
        return PLANT(FUSE_ADDED_UNTOLD);
    fuse_latch(request, ino);
    return true;
}

bool fuse_tail_after_cut(struct fuse_request *request, const struct wire_attr *attr)
{
    struct fuse_front *front = request->front;
    const bool grown = client_has_grown(front->client, attr->ino);
    if (attr->size == 0 || (grown ? attr->size <= fuse_sure_size(front, attr->ino)
                                  : is_told(request, attr->ino, attr->size)))
        return false;
    fuse_store_size(request, attr, false);
    return true;
}

void fuse_tail_secure(struct fuse_request *request, const struct wire_attr *attr,
                      uint64_t zeroed_to)
{
    struct fuse_front *front = request->front;
    if (attr->size > 0 && client_has_grown(front->client, attr->ino))
        fuse_store_size(request, attr, true);
    else if (attr->size > 0 && !is_told(request, attr->ino, zeroed_to))
        fuse_store_size(request, attr, false);
}

void fuse_tail_synced(struct fuse_request *request, const struct client_file *file)
{
    struct fuse_front *front = request->front;
    struct wire_attr attr;
    client_file_attr(file, &attr);
    const bool ends_in_page = fuse_kernel_size(front, attr.ino) % (uint64_t)getpagesize() != 0;
    if (ends_in_page && fuse_tail_at_risk(front, attr.ino) && fuse_tail_grows(front, &attr))
        fuse_store_size(request, &attr, true);
}

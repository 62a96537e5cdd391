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
 * Invariants. T1 and T2 hold while the file is open for writing through pages.
 * T1. A question brings such a size only while the inode's lock is taken: by a visit (visit.c), or
 *     by the lseek that asks. The kernel drops its pages first. No answer about a name brings one.
 * T2. A WRITE behind the kernel's size is answered when the pages in between are gone.
 * T3. Before the kernel zeroes for other verbs, it is told the true size. Those verbs have the
 *     lock. The kernel writes no page back during a truncation, so no page is dropped then.
 * T4. Other calls ask while they have the lock, too. So a question waits only UNKNOWN_NS for a
 *     visit, unless /proc says that its call has no lock. If a size came without the lock, the next
 *     WRITE counts as one behind the old size.
 *
 * Limits. After T4, or if no visit is possible, a writer that stands still may zero true bytes.
 * T3 does not cover what another mount writes into the range that the verb is just adding. A CREATE
 * that finds a file which is open here brings its size without the lock.
 *
 * Not here. How the kernel is told a size (notify.c). */
#include "front/fuse/tail.h"
#include "front/fuse/patience.h"

#include <unistd.h>

#include "base/hash.h"
#include "front/fuse/visit.h"

#define UNKNOWN_NS (20 * NS_PER_MS)
#define NOWHERE    UINT64_MAX

/* ---- questions for the size ------------------------------------------------------------------ */

static bool has_writers(struct fuse_front *front, uint64_t ino)
{
    return client_uses(front->client, ino, CLIENT_USE_WRITE) > 0;
}

bool fuse_tail_at_risk(struct fuse_front *front, uint64_t ino)
{
    return has_writers(front, ino) && client_has_grown(front->client, ino, false);
}

/* A listing has no attributes of open files (client/op_readdir.c). */
bool fuse_tail_withholds(struct fuse_front *front, const struct wire_attr *attr)
{
    return has_writers(front, attr->ino) && attr->size > fuse_kernel_size(front, attr->ino);
}

static struct fuse_late *late_row(struct fuse_front *front, uint64_t ino)
{
    return &front->lates[hash_u64(ino) % FUSE_WAITED];
}

/* T4 */
static void note_late(struct fuse_front *front, uint64_t ino, uint64_t from)
{
    struct fuse_late *late = late_row(front, ino);
    if (from != NOWHERE)
        *late = (struct fuse_late){ino, late->ino == ino ? MIN(late->from, from) : from};
}

int fuse_tail_guard(struct fuse_request *request, bool by_file, struct fuse_guard *ret_guard)
{
    struct fuse_front *front = request->front;
    struct fuse_guard guard = {.late_from = NOWHERE};
    const uint64_t ino = request->head.nodeid;
    const enum fuse_lock_state state = fuse_caller_lock(request, by_file);
    const uint64_t end_ns =
        state == FUSE_HAS_NO_LOCK ? request->patience.until_ns : env_now_ns() + UNKNOWN_NS;
    int result = state == FUSE_HAS_LOCK ? 0 : fuse_visit_lock(front, ino, end_ns, &guard.visit);
    if (result == -ERR_TIMED_OUT && state == FUSE_HAS_NO_LOCK)
        return -EIO;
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

/* Writes of a file exclude each other. So any WRITE proves that no other writer has an old size. */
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
    if (from < to)
        fuse_drop_range(request->front, ino, from, to);
}

/* ---- other verbs (T3) ------------------------------------------------------------------------ */

/* Pages into which programs may store are read under the write lease, so they are right. */
int fuse_tail_before_cut(struct fuse_request *request)
{
    struct client *client = request->front->client;
    struct wire_attr attr;
    if (!client_is_mixed(client, request->head.nodeid))
        return 0;
    int result = client_getattr(client, &request->cred, request->head.nodeid, &attr);
    if (result == 0 && attr.size > 0 && client_has_grown(client, attr.ino, false))
        fuse_store_size(request, &attr, FUSE_STORE_BRIEFLY);
    return result;
}

void fuse_tail_secure(struct fuse_request *request, const struct wire_attr *attr)
{
    if (attr->size > 0 && client_has_grown(request->front->client, attr->ino, false))
        fuse_store_size(request, attr, FUSE_STORE_DROPS);
}

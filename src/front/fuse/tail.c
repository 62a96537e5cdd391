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
 * T7. A call that sets attributes or makes a link also sets the kernel's size, at any time after
 *     our answer. That would undo a later size. So it counts as a writer from its request until the
 *     size has changed.
 * T8. A writeback zeroes the last page behind the kernel's size, too. So T2 also holds for direct
 *     writes beside a mapping. A truncation cannot drop that page, so an FSYNC does.
 * T9. The kernel also writes back without an FSYNC, and unseen during a truncation. So if that
 *     makes its size grow within a page that it has, the rest of the page is *spared*: writebacks
 *     leave out its zeroes, and questions wait, until the page is gone. The kernel drops it before
 *     the call returns, but only if the answer changes its size. So it is told one more byte first,
 *     if need be.
 * T10. link(2) asks only to check rights, and may have the lock of the root, which a visit needs.
 *     If none comes, its question brings no size. Its LINK does, as in T3 and T7.
 * T11. A writeback makes no file longer. The kernel's size may be from before a cut.
 * T12. A question shows no room that a call is still adding. A load from there would get SIGBUS.
 *     A store of the size would let programs in before the kernel has zeroed (T4). So it waits for
 *     the lock.
 *
 * Crash. Spared bytes are noted in the kept memory. The next daemon has no rows of sizes, so a
 * visit looks at the kernel's size before a truncation, and before a direct write (T8).
 *
 * Limits. After T5, or if no visit is possible, a writer that stands still may zero true bytes.
 * T6 needs a visit, and so do T8 and T9 for a file without a row. During T9, mappings, splice(2)
 * and reads that are under way may show zeroes behind the old size, and the one more byte. After a
 * truncation that fails, T9 outlasts the call.
 *
 * Not here. How the kernel is told a size (sizes.c). */
#include "front/fuse/tail.h"
#include "front/fuse/keep.h"
#include "front/fuse/patience.h"

#include <unistd.h>

#include "base/hash.h"
#include "base/plant.h"
#include "front/fuse/latch.h"
#include "front/fuse/visit.h"

#define UNKNOWN_NS (20 * NS_PER_MS)
#define NOWHERE    UINT64_MAX

/* ---- questions for the size ------------------------------------------------------------------ */

void fuse_setter_begins(struct fuse_front *front, struct fuse_setter *setter, uint64_t ino)
{
    setter->ino = PLANT(FUSE_SETTER_OVERTAKEN) ? 0 : ino;
    list_push_back(&front->setters, &setter->link);
}

static bool has_setter(const struct fuse_front *front, uint64_t ino)
{
    const struct fuse_setter *setter;
    list_for_each (setter, &front->setters, link) {
        if (setter->ino == ino)
            return true;
    }
    return false;
}

bool fuse_tail_has_writers(struct fuse_front *front, uint64_t ino)
{
    return client_is_mixed(front->client, ino) || has_setter(front, ino) ||
           fuse_size_is_set(front, ino); /* T7 */
}

bool fuse_tail_awaits_call(const struct fuse_request *request, const struct wire_attr *attr)
{
    if (fuse_size_is_set(request->front, attr->ino) && fuse_tail_grows(request->front, attr))
        return true; /* T7, also if the file is not open */
    return !PLANT(FUSE_ROOM_SHOWN_EARLY) &&
           (fuse_latch_is_adding(request) ||
            (has_setter(request->front, attr->ino) &&
             attr->size > fuse_sure_size(request->front, attr->ino)));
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

bool fuse_tail_withholds(struct fuse_front *front, const struct wire_attr *attr)
{
    return fuse_tail_grows(front, attr) || fuse_tail_shrinks(front, attr);
}

/* T1, T6. Under the lock, a greater size is lowered to the row's (G4 in sizes.c). */
bool fuse_tail_holds_back(struct fuse_front *front, const struct wire_attr *attr, bool is_locked)
{
    return is_locked ? fuse_tail_grows(front, attr) && !fuse_has_size(front, attr->ino)
                     : fuse_tail_withholds(front, attr);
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
    fuse_latch_has_added(request);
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

/* Without a visit, the write goes on as one that does not make the file longer. */
void fuse_tail_before_direct(struct fuse_request *request)
{
    const uint64_t ino = request->head.nodeid;
    if (client_is_mixed(request->front->client, ino) && !fuse_has_size(request->front, ino) &&
        !PLANT(FUSE_DIRECT_UNSIZED))
        (void)!fuse_learn_size(request);
}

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

/* ---- spared bytes (T9) ----------------------------------------------------------------------- */

static struct fuse_spares *spares_of(const struct fuse_front *front)
{
    return &front->options.keep->memory->spares;
}

/* The file's next row from *at on; NULL: there is none. */
static struct fuse_spare *next_spare(const struct fuse_front *front, uint64_t ino, uint32_t *at)
{
    struct fuse_spares *spares = spares_of(front);
    while (*at < spares->top) {
        struct fuse_spare *spare = &spares->rows[(*at)++];
        if (spare->ino == ino)
            return spare;
    }
    return NULL;
}

static bool has_spare(const struct fuse_front *front, uint64_t ino)
{
    return next_spare(front, ino, &(uint32_t){0}) != NULL;
}

static bool is_spared(const struct fuse_front *front, uint64_t ino, uint64_t offset)
{
    const struct fuse_spare *spare;
    for (uint32_t at = 0; (spare = next_spare(front, ino, &at));) {
        if (spare->from <= offset && offset < spare->to)
            return true;
    }
    return false;
}

/* -ENOMEM: no row is free. */
static int spare_begin(const struct fuse_front *front, uint64_t ino, uint64_t from, uint64_t to)
{
    struct fuse_spares *spares = spares_of(front);
    struct fuse_spare *spare = next_spare(front, 0, &(uint32_t){0});
    if (!spare && spares->top == FUSE_SPARES)
        return -ENOMEM;
    spare = spare ? spare : &spares->rows[spares->top++];
    *spare = (struct fuse_spare){.from = from, .to = to, .number = ++spares->count};
    __atomic_store_n(&spare->ino, ino, __ATOMIC_RELEASE);
    return 0;
}

static void spare_end(const struct fuse_front *front, struct fuse_spare *spare)
{
    struct fuse_spares *spares = spares_of(front);
    spare->ino = 0;
    while (spares->top > 0 && spares->rows[spares->top - 1].ino == 0)
        spares->top--;
}

uint64_t fuse_tail_mark(const struct fuse_front *front)
{
    return spares_of(front)->count;
}

void fuse_tail_dropped(const struct fuse_front *front, uint64_t ino, uint64_t mark)
{
    struct fuse_spares *spares = spares_of(front);
    for (uint32_t at = 0; at < spares->top; at++) {
        if ((ino == 0 || spares->rows[at].ino == ino) && spares->rows[at].number <= mark)
            spare_end(front, &spares->rows[at]);
    }
}

void fuse_tail_filled(const struct fuse_request *request, uint64_t offset, uint32_t bytes)
{
    struct fuse_spare *spare;
    for (uint32_t at = 0; (spare = next_spare(request->front, request->head.nodeid, &at));) {
        if (spare->is_inside && offset <= spare->from && spare->to <= offset + bytes)
            spare_end(request->front, spare);
    }
}

/* The kernel has the true size. So a page that it lacks now gets no such zeroes. */
static may_yield void spares_confirm(struct fuse_request *request)
{
    const uint64_t ino = request->head.nodeid;
    struct fuse_spare *spare;
    for (uint32_t at = 0; (spare = next_spare(request->front, ino, &at));) {
        const uint64_t number = spare->number;
        spare->is_inside = true;
        if (!fuse_has_page(request, ino, spare->from - 1) && spare->number == number &&
            !client_is_due(request->patience.until_ns))
            spare_end(request->front, spare);
    }
}

/* ---- writebacks ------------------------------------------------------------------------------ */

/* T9. The page cannot go before our answer, so its row stays. */
static may_yield int write_around(struct fuse_request *request, struct client_file *file,
                                  uint64_t offset, struct buf_slice data)
{
    const uint8_t *bytes = buf_slice_data(&data);
    int result = 0;
    for (uint32_t from = 0, at = 0; at <= data.bytes && result >= 0; at++) {
        if (at < data.bytes &&
            (bytes[at] != 0 || !is_spared(request->front, request->head.nodeid, offset + at)))
            continue;
        if (at > from)
            result = client_write(file, offset + from,
                                  (struct buf_slice){data.buf, data.offset + from, at - from});
        from = at + 1;
    }
    return result;
}

/* T11 */
static uint32_t bytes_in_file(const struct client_file *file, uint64_t offset, uint32_t bytes)
{
    struct wire_attr attr;
    client_file_attr(file, &attr);
    return (uint32_t)MIN((uint64_t)bytes, MAX(attr.size, offset) - offset);
}

int fuse_tail_write_back(struct fuse_request *request, struct client_file *file, uint64_t offset,
                         struct buf_slice data)
{
    data.bytes = bytes_in_file(file, offset, data.bytes);
    if (data.bytes == 0)
        return 0;
    return has_spare(request->front, request->head.nodeid)
               ? write_around(request, file, offset, data)
               : client_write(file, offset, data);
}

/* ---- other verbs (T3, T4) -------------------------------------------------------------------- */

/* T9. The kernel's size is about to grow to the true one. */
static may_yield int spare_tail(struct fuse_request *request, const struct wire_attr *attr)
{
    struct fuse_front *front = request->front;
    const int result = fuse_has_size(front, attr->ino) ? 0 : fuse_learn_size(request);
    if (result < 0)
        return result;
    const uint64_t from = fuse_kernel_size(front, attr->ino);
    const uint64_t to = MIN(attr->size, round_up(from, (uint64_t)getpagesize()));
    return from < to ? spare_begin(front, attr->ino, from, to) : 0;
}

/* T9, before a truncation or after it. grows: others may have written behind the kernel's size.
 * It begins the drop if bytes are spared. */
static may_yield int spare_and_store(struct fuse_request *request, const struct wire_attr *attr,
                                     bool grows, struct fuse_drop *drop)
{
    struct fuse_front *front = request->front;
    const uint64_t ino = request->head.nodeid;
    const int result = grows && client_is_mixed(front->client, ino) ? spare_tail(request, attr) : 0;
    if (result < 0)
        return result;
    if (has_spare(front, ino) && list_empty(&drop->link))
        fuse_drop_begins(front, drop, ino);
    if (grows)
        fuse_store_size(request, attr, false);
    spares_confirm(request);
    return 0;
}

/* The kernel cuts its pages only if it takes the file for longer. Pages into which programs may
 * store are read under the write lease, so they are right. */
int fuse_tail_before_cut(struct fuse_request *request, struct fuse_drop *drop)
{
    struct fuse_front *front = request->front;
    struct client *client = front->client;
    const uint64_t ino = request->head.nodeid;
    struct wire_attr attr;
    if (!client_is_mixed(client, ino) && !client_has_grown(client, ino))
        return 0;
    int result = client_getattr(client, &request->cred, ino, &attr);
    if (result == 0)
        result =
            spare_and_store(request, &attr, attr.size > 0 && client_has_grown(client, ino), drop);
    if (!has_spare(front, ino))
        fuse_drop_ends(front, drop);
    return result;
}

/* zeroed_to: the kernel zeroes from its size to there. */
static bool is_told(struct fuse_request *request, uint64_t ino, uint64_t zeroed_to)
{
    if (zeroed_to <= fuse_sure_size(request->front, ino))
        return true;
    if (!client_stores_alone(request->front->client, ino))
        return PLANT(FUSE_ADDED_UNTOLD);
    fuse_latch_adds(request, ino);
    return true;
}

/* Others may have written while the truncation waited for them, or into its new room since. */
int fuse_tail_after_cut(struct fuse_request *request, const struct wire_attr *attr,
                        struct fuse_drop *drop)
{
    struct fuse_front *front = request->front;
    const bool grown = client_has_grown(front->client, attr->ino);
    const bool stores = attr->size > 0 && (grown ? attr->size > fuse_sure_size(front, attr->ino)
                                                 : !is_told(request, attr->ino, attr->size));
    const bool spares = stores && !PLANT(FUSE_LATE_GROWTH_UNSPARED);
    const int result = spares ? spare_and_store(request, attr, true, drop) : 0;
    if (result < 0)
        return result;
    if (stores && !spares)
        fuse_store_size(request, attr, false);
    const bool may_stay =
        !fuse_has_size(front, attr->ino) || fuse_kernel_size(front, attr->ino) == attr->size;
    if (may_stay && has_spare(front, attr->ino) && !request->replied) { /* T9 */
        fuse_note_end(front, attr->ino, attr->size + 1);
        (void)fuse_send_size(front, attr->ino, attr->size + 1);
    }
    return stores;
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

/* SPDX-License-Identifier: MIT */
/* Writes through pages that a READ overtakes.
 *
 * Problem. Linux copies a program's bytes into a valid page, unlocks the page, and sends the WRITE
 * later (fuse_fill_write_pages). The writer may stand still in between for any time: it waits for
 * its next page, for a writeback, or for a core. If the page is dropped then, a READ brings it back
 * without the new bytes. It stays valid after the write. If a program stores into it through a
 * mapping, its writeback undoes the write on the servers, too.
 *
 *     writer   copy, unlock ............................. WRITE
 *     others                 drop -> READ -> store (old bytes) ...... writeback
 *
 * Way. No request tells of the copy. But writers of a file exclude each other, so the copy came
 * after our answer to the last WRITE. If a READ of the same bytes has come since then, the WRITE is
 * *overtaken*, and we put its bytes into the pages ourselves (FUSE_NOTIFY_STORE). A drop would not
 * do: it writes such a page back first. A direct write beside pages always counts as overtaken:
 * Linux drops them only once, before the first of its WRITEs. We drop them again (op_file.c), so it
 * needs O1 and O2 only. Pages may come while it waits, so each direct write but an append counts.
 *
 * Invariants.
 * O1. An overtaken WRITE goes to the client after the writebacks that came before it.
 * O2. A writeback that comes while it is served is given its bytes.
 * O3. It is answered when the pages have its bytes, and all writebacks from before have come.
 * O4. A writer has its last page locked until our answer if that page is not valid. So bytes are
 *     put there only when the lock was seen to be free. Else the page is dropped after the answer.
 * O5. A thread overtakes its own write only if that has several pages, and its source is a mapping
 *     of the same file. So its own READs count only then, and only after a drop of ours.
 * O6. Linux zeroes a new hole in its pages only after our answer, and programs may store beside
 *     it. So writebacks wait while the hole is made, and get its zeroes until its pages are gone.
 * O7. The next daemon drops pages at each recall, until it has dropped all. A write may wait for
 *     that recall with its last page locked (O4). That page has no bytes, so drops go around it.
 *
 * Crash. The next daemon knows no READs, so it takes the first WRITE of each file for overtaken.
 * It takes a hole that it serves again for made, from its first moment on.
 *
 * Limits. A reader has its page locked until it runs again. If it stands still for WAKE_NS, its
 * page is taken for the writer's (O4), and has old bytes for a moment after the write. A store of a
 * program into the very bytes of an overtaken write may reach the page, but not the servers.
 *
 * Not here. READs that come while the client has the write (H10 in client/held_pages.c). */
#include "front/fuse/through.h"
#include "front/fuse/fuse_internal.h"

#include <string.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/plant.h"

#define WAKE_NS  (20 * NS_PER_MS)
#define VALID_NS NS_PER_S /* in older kernels, a writer's locked page passes for valid */

void fuse_through_init(struct fuse_through *through)
{
    list_init(&through->passages);
    waitq_init(&through->passed);
}

void fuse_through_resume(struct fuse_through *through)
{
    through->unknown_ns = env_now_ns() + 1;
}

static bool overlaps(const struct fuse_span *a, const struct fuse_span *b)
{
    return a->ino == b->ino && a->from < b->to && b->from < a->to;
}

/* ---- READs since the last WRITE -------------------------------------------------------------- */

static struct fuse_settled *settled_row(struct fuse_front *front, uint64_t ino)
{
    return &front->through.settled[hash_u64(ino) % FUSE_SETTLED];
}

void fuse_through_settle(struct fuse_front *front, uint64_t ino, uint64_t ns)
{
    struct fuse_settled *row = settled_row(front, ino);
    *row = (struct fuse_settled){ino, row->ino == ino ? MAX(row->ns, ns) : ns};
}

static void note_fetch(struct fuse_through *through, const struct fuse_span *span)
{
    struct fuse_fetch *fetch = &through->fetches[through->fetch_count++ % FUSE_FETCHES];
    if (fetch->span.ino != 0)
        through->unknown_ns = MAX(through->unknown_ns, fetch->came_ns + 1);
    *fetch = (struct fuse_fetch){*span, env_now_ns()};
}

/* The bytes of a write that pages may lack. */
struct doubt {
    uint64_t from;
    uint64_t to;    /* not behind from: none */
    bool last_read; /* a READ of the last page is known */
};

static struct doubt doubt_of(struct fuse_front *front, const struct fuse_span *write)
{
    const struct fuse_through *through = &front->through;
    const struct fuse_settled *row = settled_row(front, write->ino);
    const uint64_t since_ns = row->ino == write->ino ? row->ns : 0, page = (uint64_t)getpagesize();
    const bool own_count = write->from / page != (write->to - 1) / page &&
                           front->forgot_ns[hash_u64(write->ino) % FUSE_NAMED] > since_ns; /* O5 */
    struct doubt doubt = {.from = write->to, .to = write->from};
    if (through->unknown_ns > since_ns)
        doubt = (struct doubt){.from = write->from, .to = write->to};
    for (uint64_t back = 1; back <= MIN(through->fetch_count, (uint64_t)FUSE_FETCHES); back++) {
        const struct fuse_fetch *fetch =
            &through->fetches[(through->fetch_count - back) % FUSE_FETCHES];
        if (fetch->came_ns < since_ns)
            break;
        const bool own = write->thread != 0 && fetch->span.thread == write->thread;
        if (!overlaps(&fetch->span, write) || (own && !own_count))
            continue;
        const uint64_t from = MAX(fetch->span.from, write->from);
        const uint64_t to = MIN(fetch->span.to, write->to);
        doubt.from = MIN(doubt.from, from);
        doubt.to = MAX(doubt.to, to);
        doubt.last_read = doubt.last_read || to == write->to;
    }
    return doubt;
}

static bool is_overtaken(struct fuse_front *front, const struct fuse_passage *write)
{
    if (write->kind != FUSE_PASS_WRITE)
        return write->kind == FUSE_PASS_DIRECT;
    const struct doubt doubt = doubt_of(front, &write->span);
    return doubt.from < doubt.to;
}

/* ---- requests under way ---------------------------------------------------------------------- */

static bool is_under_way(const struct fuse_through *through, enum fuse_passage_kind kind,
                         const struct fuse_span *span, uint64_t last)
{
    const struct fuse_passage *other;
    list_for_each (other, &through->passages, link) {
        if (other->kind == kind && other->number <= last && overlaps(&other->span, span))
            return true;
    }
    return false;
}

/* Wait for the requests of that kind and those bytes that have come by now. */
static may_yield void await_passages(struct fuse_through *through, enum fuse_passage_kind kind,
                                     const struct fuse_span *span)
{
    const uint64_t last = through->passage_count;
    while (is_under_way(through, kind, span, last))
        (void)waitq_wait(&through->passed, 0); /* they have their own patience */
}

/* O2, O6 */
static may_yield void patch_writeback(struct fuse_front *front, const struct fuse_passage *back)
{
    const struct fuse_passage *write;
    while (is_under_way(&front->through, FUSE_PASS_HOLE, &back->span, back->number))
        (void)waitq_wait(&front->through.passed, 0); /* it has its own patience */
    list_for_each (write, &front->through.passages, link) {
        if (!overlaps(&write->span, &back->span))
            continue;
        const uint64_t from = MAX(write->span.from, back->span.from);
        const uint64_t count = MIN(write->span.to, back->span.to) - from;
        uint8_t *to = back->bytes + (from - back->span.from);
        if (is_overtaken(front, write) && !write->request->patience.dropped)
            memcpy(to, write->bytes + (from - write->span.from), count);
        else if (write->kind == FUSE_PASS_ZEROES)
            memset(to, 0, count);
    }
}

void fuse_passage_begin(struct fuse_request *request, struct fuse_passage *passage,
                        enum fuse_passage_kind kind, uint64_t offset, struct slice bytes)
{
    struct fuse_front *front = request->front;
    *passage = (struct fuse_passage){
        .kind = kind,
        .request = request,
        .number = ++front->through.passage_count,
        .span = {request->head.nodeid, offset, offset + bytes.bytes, request->head.pid},
        .bytes = (uint8_t *)(uintptr_t)bytes.data,
    };
    list_push_back(&front->through.passages, &passage->link);
    if (kind == FUSE_PASS_READ && client_uses(front->client, passage->span.ino, CLIENT_USE_WRITE))
        note_fetch(&front->through, &passage->span);
    else if (kind == FUSE_PASS_WRITEBACK)
        patch_writeback(front, passage);
    else if (is_overtaken(front, passage))
        await_passages(&front->through, FUSE_PASS_WRITEBACK, &passage->span); /* O1 */
}

static void passage_add(struct fuse_request *request, struct fuse_passage *passage,
                        enum fuse_passage_kind kind, uint64_t from, uint64_t to)
{
    struct fuse_through *through = &request->front->through;
    *passage = (struct fuse_passage){.kind = kind,
                                     .request = request,
                                     .number = ++through->passage_count,
                                     .span = {request->head.nodeid, from, to, request->head.pid}};
    list_push_back(&through->passages, &passage->link);
}

void fuse_hole_begin(struct fuse_request *request, struct fuse_passage *hole, uint64_t from,
                     uint64_t to)
{
    passage_add(request, hole, FUSE_PASS_HOLE, from, to);
    await_passages(&request->front->through, FUSE_PASS_WRITEBACK, &hole->span);
}

void fuse_hole_resume(struct fuse_request *request, struct fuse_passage *hole, uint64_t from,
                      uint64_t to)
{
    passage_add(request, hole, FUSE_PASS_ZEROES, from, to);
}

void fuse_hole_mend(struct fuse_request *request, struct fuse_passage *hole)
{
    if (PLANT(FUSE_HOLE_UNMENDED))
        return;
    hole->kind = FUSE_PASS_ZEROES;
    waitq_wake_all(&request->front->through.passed);
    fuse_drop_range(request->front, hole->span.ino, hole->span.from, hole->span.to);
}

/* O7 */
void fuse_write_parks(struct fuse_request *request, const struct fuse_passage *write,
                      struct fuse_passage *last_page)
{
    const uint64_t ino = write->span.ino, page_bytes = (uint64_t)getpagesize();
    const uint64_t last = round_down(write->span.to - 1, page_bytes);
    if (!client_has_old_pages(request->front->client, ino) || PLANT(FUSE_WRITE_UNPARKED) ||
        fuse_has_page(request, ino, last))
        return;
    passage_add(request, last_page, FUSE_PASS_LOCKED, last, last + page_bytes);
    fuse_read_parks(request->front, last_page);
}

const struct fuse_span *fuse_through_parked(const struct fuse_front *front,
                                            const struct fuse_span *span)
{
    const struct fuse_span *first = NULL;
    const struct fuse_passage *read;
    list_for_each (read, &front->through.passages, link) {
        if (read->parked && !read->request->replied && overlaps(&read->span, span) &&
            (!first || read->span.from < first->from))
            first = &read->span;
    }
    return first;
}

bool fuse_through_writes(const struct fuse_front *front, uint64_t ino)
{
    const struct fuse_span all = {.ino = ino, .to = UINT64_MAX};
    return is_under_way(&front->through, FUSE_PASS_WRITE, &all, UINT64_MAX) ||
           is_under_way(&front->through, FUSE_PASS_DIRECT, &all, UINT64_MAX);
}

void fuse_passage_end(struct fuse_front *front, struct fuse_passage *passage)
{
    if (list_empty(&passage->link))
        return;
    list_remove(&passage->link);
    if (passage->kind == FUSE_PASS_WRITE)
        fuse_through_settle(front, passage->span.ino, env_now_ns());
    waitq_wake_all(&front->through.passed);
}

/* ---- the pages ------------------------------------------------------------------------------- */

/* O4. was_read: a reader may have the lock. */
static may_yield bool is_free(struct fuse_request *request, uint64_t page, bool was_read)
{
    const uint64_t ino = request->head.nodeid;
    const bool valid = fuse_has_page(request, ino, page);
    if (!valid && !was_read)
        return false;
    return fuse_await_page(request, page, valid && was_read ? VALID_NS : WAKE_NS);
}

bool fuse_passage_mend(struct fuse_request *request, const struct fuse_passage *write)
{
    struct fuse_front *front = request->front;
    const struct fuse_span *span = &write->span;
    struct doubt doubt = doubt_of(front, span);
    if (doubt.from >= doubt.to || PLANT(FUSE_OVERTAKEN_UNMENDED))
        return false;
    const uint64_t page_bytes = (uint64_t)getpagesize();
    const uint64_t last = (span->to - 1) / page_bytes * page_bytes;
    const bool in_part = doubt.to > last && (span->from > last || span->to < last + page_bytes);
    await_passages(&front->through, FUSE_PASS_READ, span);
    const bool locked = in_part && !is_free(request, last, doubt.last_read);
    if (locked)
        doubt.to = last;
    if (doubt.from >= doubt.to)
        return true;
    fuse_store_bytes(request, doubt.from,
                     slice_of(write->bytes + (doubt.from - span->from), doubt.to - doubt.from));
    (void)fuse_has_page(request, span->ino, last); /* O3: its answer comes behind writebacks */
    /* A store into a page that is gone makes up zeroes behind the kernel's size. */
    return locked || (in_part && client_has_grown(front->client, span->ino));
}

/* SPDX-License-Identifier: MIT */
/* The tail of a file's last page: bytes of other mounts that the kernel takes for a hole.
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
 * Way. No request tells of a write before the kernel has zeroed. So we note from where on the
 * kernel may zero true bytes, and have those pages dropped when the WRITE comes.
 *
 * Invariants.
 * T1. If a READ has given bytes behind the kernel's size, a WRITE behind that size is answered when
 *     their page is gone. The kernel writes a changed page back first, but only up to its size.
 * T2. Before other verbs that zero, the kernel is told a size that covers those bytes. It writes no
 *     page back during a truncation, so T1 would not work there.
 * T3. A writer reads the size first, and then waits for the last page while a READ has it locked.
 *     So it may zero by the old size after we have stored a new one, also in a page that was read
 *     anew. The first WRITE after such a store drops those pages, too.
 * T4. Readers ask for the size after a store. They get no answer while such a writer may exist:
 *     until a WRITE comes, or until WRITER_RUNS_NS after the last READ. Writes of a file exclude
 *     each other, so any WRITE proves that no other writer has an old size. A size of whole pages
 *     has no last page to wait for, so most databases never wait here.
 * T5. From such a WRITE until its pages are gone, questions for the size wait (fuse_await_drops).
 *
 * Limits. A writer may stand still for longer than T4 waits. Readers may then get zeroes until its
 * WRITE comes. A program that stores into the last page between a late zeroing (T3) and the drop
 * has the zeroes written back. A listing may bring the new size without T3 and T4.
 *
 * Not here. How the kernel is told a size (notify.c). */
#include "front/fuse/tail.h"
#include "front/fuse/fuse_internal.h"

#include <unistd.h>

#include "base/assert.h"
#include "base/hash.h"
#include "base/mem.h"

#define WRITER_RUNS_NS (20 * NS_PER_MS) /* a program that was woken has run by then */
#define PATIENCE_NS    NS_PER_S
#define LOCKED_NS      (200 * NS_PER_MS) /* patience for a page that our own answer may unlock */
#define NOWHERE        UINT64_MAX

/* Of an open file that programs write through pages, from its first READ on. */
struct fuse_tail {
    struct htable_node node; /* in front->tails, while the file is open */
    struct fuse_front *front;
    uint64_t ino;
    uint32_t refs;
    uint32_t reads;  /* under way */
    uint32_t writes; /* under way */
    uint32_t drops;  /* under way, for writes */
    uint64_t writes_begun;
    uint64_t read_ns;   /* when the last READ ended; 0: before the last WRITE */
    uint64_t from;      /* the next write may have zeroed true bytes from here on; or NOWHERE */
    uint64_t ahead_end; /* T1: the kernel keeps bytes up to here, behind its size; 0: none */
    struct waitq changed;
};

struct fuse_tail_write {
    struct fuse_tail *tail;
    struct fuse_drop drop;
    uint32_t refs;
    uint64_t from, to;  /* what the kernel may have zeroed; nothing unless from < to */
    uint64_t ahead_end; /* the part of that which goes before the answer; 0: none, or it is gone */
    uint64_t end;       /* of the write */
};

/* ---- the table ------------------------------------------------------------------------------- */

static struct fuse_tail *find(const struct fuse_front *front, uint64_t ino)
{
    for (struct htable_node *node = htable_first(&front->tails, hash_u64(ino)); node;
         node = htable_next(node)) {
        struct fuse_tail *tail = container_of(node, struct fuse_tail, node);
        if (tail->ino == ino)
            return tail;
    }
    return NULL;
}

static void put(struct fuse_tail *tail)
{
    assert(tail->refs > 0);
    waitq_wake_all(&tail->changed);
    if (--tail->refs == 0)
        mem_free(tail);
}

void fuse_tail_release(struct fuse_front *front, const struct client_file *file)
{
    struct fuse_tail *tail = find(front, client_file_ino(file));
    if (!tail || !client_file_only(file))
        return;
    htable_remove(&front->tails, &tail->node);
    put(tail);
}

void fuse_tail_dropped(struct fuse_front *front, uint64_t ino)
{
    struct fuse_tail *tail = find(front, ino);
    if (tail)
        tail->ahead_end = 0;
}

/* ---- reads ----------------------------------------------------------------------------------- */

struct fuse_tail *fuse_tail_read_begins(struct fuse_front *front, const struct client_file *file)
{
    if (client_file_used(file) != CLIENT_USE_WRITE && !client_file_beside(file, CLIENT_USE_WRITE))
        return NULL;
    const uint64_t ino = client_file_ino(file);
    struct fuse_tail *tail = find(front, ino);
    if (!tail) {
        tail = mem_alloc(sizeof *tail);
        *tail = (struct fuse_tail){.front = front, .ino = ino, .refs = 1, .from = NOWHERE};
        waitq_init(&tail->changed);
        htable_insert(&front->tails, &tail->node, hash_u64(ino));
    }
    tail->refs++;
    tail->reads++;
    return tail;
}

void fuse_tail_read_gives(struct fuse_tail *tail, uint64_t end, bool kept)
{
    if (!tail || !client_has_grown(tail->front->client, tail->ino, false))
        return;
    const uint64_t size = fuse_kernel_size(tail->front, tail->ino);
    if (end <= size)
        return;
    tail->from = MIN(tail->from, size);
    if (kept)
        tail->ahead_end = MAX(tail->ahead_end, end);
}

void fuse_tail_read_ends(struct fuse_tail *tail)
{
    if (!tail)
        return;
    assert(tail->reads > 0);
    tail->reads--;
    tail->read_ns = env_now_ns();
    put(tail);
}

/* ---- writes ---------------------------------------------------------------------------------- */

struct fuse_tail_write *fuse_tail_write_begins(struct fuse_front *front, uint64_t ino,
                                               const struct fuse_write_in *in)
{
    struct fuse_tail *tail = find(front, ino);
    if (!tail)
        return NULL;
    struct fuse_tail_write *write = mem_alloc(sizeof *write);
    *write = (struct fuse_tail_write){.tail = tail,
                                      .refs = 1,
                                      .from = tail->from,
                                      .to = in->offset,
                                      .end = in->offset + in->size};
    if (write->from < write->to) {
        fuse_drop_begins(front, &write->drop, ino); /* T5 */
        write->ahead_end = MIN(tail->ahead_end, write->to);
        tail->drops++;
    }
    if (write->from < write->to || tail->ahead_end <= write->end) { /* nothing stays ahead */
        tail->from = NOWHERE;
        tail->ahead_end = 0;
    }
    tail->refs++;
    tail->writes++;
    tail->writes_begun++;
    waitq_wake_all(&tail->changed);
    return write;
}

static void write_put(struct fuse_tail_write *write)
{
    if (--write->refs > 0)
        return;
    put(write->tail);
    mem_free(write);
}

/* The write's own page may be locked until the answer, so the request does not wait for all this.
 */
static may_yield void drop_fiber(void *arg)
{
    struct fuse_tail_write *write = arg;
    struct fuse_tail *tail = write->tail;
    if (write->ahead_end > write->from)
        fuse_drop_range(tail->front, tail->ino, write->from, write->ahead_end);
    write->ahead_end = 0;
    waitq_wake_all(&tail->changed);
    fuse_drop_range(tail->front, tail->ino, write->from, write->to);
    fuse_drop_ends(tail->front, &write->drop);
    tail->drops--;
    waitq_wake_all(&tail->changed);
    write_put(write);
}

/* T1. If the kernel has lost that page since, and the write lies in it, the write has locked it. */
static may_yield void await_ahead(const struct fuse_tail_write *write)
{
    const bool may_be_locked = write->end <= round_up(write->ahead_end, (uint64_t)getpagesize());
    const uint64_t end_ns = env_now_ns() + (may_be_locked ? LOCKED_NS : PATIENCE_NS);
    while (write->ahead_end > 0 && waitq_wait(&write->tail->changed, end_ns) == 0)
        continue;
}

void fuse_tail_write_ends(struct fuse_tail_write *write)
{
    if (!write)
        return;
    if (write->from < write->to) {
        write->refs++;
        fiber_spawn("fuse-tail", drop_fiber, write);
        await_ahead(write);
    }
    assert(write->tail->writes > 0);
    write->tail->writes--;
    write->tail->read_ns = 0;
    write_put(write);
}

/* ---- new sizes ------------------------------------------------------------------------------- */

struct fuse_tail *fuse_tail_growth_begins(struct fuse_front *front, uint64_t ino, uint64_t old_size)
{
    struct fuse_tail *tail = find(front, ino);
    if (!tail)
        return NULL;
    tail->refs++;
    tail->from = MIN(tail->from, old_size); /* T3 */
    return tail;
}

/* T4 */
static may_yield void await_writer(struct fuse_tail *tail, uint64_t end_ns)
{
    const uint64_t begun = tail->writes_begun;
    while (tail->writes == 0 && tail->writes_begun == begun) {
        uint64_t until_ns = tail->read_ns ? MIN(end_ns, tail->read_ns + WRITER_RUNS_NS) : 0;
        if (tail->reads > 0)
            until_ns = end_ns;
        if (env_now_ns() >= until_ns)
            return;
        (void)waitq_wait(&tail->changed, until_ns); /* the state tells */
    }
}

void fuse_tail_growth_ends(struct fuse_tail *tail, uint64_t old_size, uint64_t size)
{
    if (!tail)
        return;
    const uint64_t end_ns = env_now_ns() + PATIENCE_NS;
    tail->from = MIN(tail->from, old_size); /* a WRITE may have come before the store's effect */
    if (tail->ahead_end <= size)
        tail->ahead_end = 0;
    if (old_size == 0 || old_size % (uint64_t)getpagesize() != 0)
        await_writer(tail, end_ns);
    while (tail->drops > 0 && waitq_wait(&tail->changed, end_ns) == 0)
        continue;
    put(tail);
}

void fuse_tail_secure(struct fuse_front *front, uint64_t ino)
{
    struct fuse_tail *tail = find(front, ino);
    if (!tail || tail->ahead_end == 0)
        return;
    const uint64_t end = tail->ahead_end;
    tail->ahead_end = 0;
    fuse_store_size(front, ino, end); /* T2 */
}

/* SPDX-License-Identifier: MIT */
/* Stragglers: calls of a notifier that outlive their daemon.
 *
 * Problem. Some calls of the notifier change a file in the kernel. A store puts a size or bytes
 * there (notify.c). A visit brings a cut, and then zeroes the rest of the last page (tail.c). Such
 * a call may wait for a page, or for a core. Its daemon holds other answers back until it has
 * ended. The next daemon has to do the same. Else the call would undo what programs do meanwhile.
 *
 * Way. The notifier notes each such call in the kept memory, for as long as it is under way. It
 * does so also after its daemon's death. The next daemon looks at these rows once, and then watches
 * those that were in use.
 *
 *     notifier:     row -> is my daemon the last one? -> system call -> row is free
 *     next daemon:  I am the last one -> rows in use? -> answers wait .......'
 *
 * Invariants.
 * N1. Either the next daemon sees a call's row, or the call is not made. Each side writes first.
 * N2. No answer has a size while a straggler may still set one (G1 in sizes.c).
 * N3. A straggler that changes pages counts as a drop, so questions wait. Programs' writes wait,
 *     too. A visit of the dead daemon keeps the inode's lock meanwhile (T6 in tail.c).
 * N4. READs and writebacks do not wait for such a one. It may wait for their pages.
 *
 * Limits. The wait ends after FUSE_STRAGGLE_NS, as a daemon's wait for its own calls does. It takes
 * that long if the notifier was killed, too. Calls beyond FUSE_CALLS at once are not noted. */
#include "front/fuse/stragglers.h"

#include <string.h>

#include "base/hash.h"
#include "base/mem.h"
#include "base/plant.h"
#include "front/fuse/keep.h"

#define LOOK_NS (500 * NS_PER_US) /* the notifier cannot wake us */

/* ---- the notifier ---------------------------------------------------------------------------- */

struct fuse_call fuse_call_of(uint64_t life, struct slice notification)
{
    struct {
        struct fuse_out_header head;
        struct fuse_notify_store_out what;
    } store = {0};
    memcpy(&store, notification.data, MIN((size_t)notification.bytes, sizeof store));
    return (struct fuse_call){
        .life = life,
        .ino = store.head.error == FUSE_NOTIFY_STORE ? store.what.nodeid : 0,
        .effect = notification.bytes < store.head.len ? FUSE_SETS_SIZE : FUSE_CHANGES_PAGES,
    };
}

static bool pass_row(struct fuse_call *row, uint64_t from_life, uint64_t to_life)
{
    return __atomic_compare_exchange_n(&row->life, &from_life, to_life, false, __ATOMIC_SEQ_CST,
                                       __ATOMIC_SEQ_CST);
}

/* NULL: none is free. */
static struct fuse_call *take_row(struct fuse_calls *calls, struct fuse_call call)
{
    for (uint32_t i = 0; i < FUSE_CALLS; i++) {
        struct fuse_call *row = &calls->rows[(hash_u64(call.ino) + i) % FUSE_CALLS];
        if (!pass_row(row, 0, call.life))
            continue;
        __atomic_store_n(&row->effect, call.effect, __ATOMIC_SEQ_CST);
        __atomic_store_n(&row->ino, call.ino, __ATOMIC_SEQ_CST);
        return row;
    }
    return NULL;
}

int fuse_call_begin(struct fuse_calls *calls, struct fuse_call call, struct fuse_call **ret_row)
{
    *ret_row = call.ino ? take_row(calls, call) : NULL;
    if (call.ino == 0 || __atomic_load_n(&calls->life, __ATOMIC_SEQ_CST) <= call.life) /* N1 */
        return 0;
    fuse_call_end(ret_row, call.life);
    return -ESRCH;
}

/* The next daemon may have given up the row, and another notifier may have it. */
void fuse_call_end(struct fuse_call **row, uint64_t life)
{
    if (*row)
        (void)pass_row(*row, life, 0);
    *row = NULL;
}

/* ---- the next daemon ------------------------------------------------------------------------- */

struct straggler {
    struct list link; /* in front->stragglers */
    struct fuse_front *front;
    struct fuse_call *row;
    struct fuse_call call;
    struct fuse_drop drop;
};

static may_yield void straggler_fiber(void *arg)
{
    struct straggler *straggler = arg;
    const uint64_t end_ns = env_now_ns() + FUSE_STRAGGLE_NS, life = straggler->call.life;
    while (__atomic_load_n(&straggler->row->life, __ATOMIC_SEQ_CST) == life &&
           env_now_ns() < end_ns)
        fiber_sleep(LOOK_NS);
    fuse_call_end(&straggler->row, life);
    list_remove(&straggler->link);
    fuse_drop_ends(straggler->front, &straggler->drop);
    mem_free(straggler);
}

static void watch(struct fuse_front *front, struct fuse_call *row, struct fuse_call call)
{
    struct straggler *straggler = mem_alloc(sizeof *straggler);
    *straggler = (struct straggler){.front = front, .row = row, .call = call};
    list_push_back(&front->stragglers, &straggler->link);
    fuse_drop_begins(front, &straggler->drop,
                     call.effect == FUSE_CHANGES_PAGES ? call.ino : 0); /* N3 */
    fiber_spawn("fuse-straggler", straggler_fiber, straggler);
}

/* A row may still have the inode of an earlier call. Its new call is refused then. */
void fuse_stragglers_resume(struct fuse_front *front)
{
    struct keep_memory *memory = front->options.keep->memory;
    __atomic_store_n(&memory->calls.life, memory->client.life, __ATOMIC_SEQ_CST); /* N1 */
    for (uint32_t i = 0; i < FUSE_CALLS; i++) {
        struct fuse_call *row = &memory->calls.rows[i], call;
        call.life = __atomic_load_n(&row->life, __ATOMIC_SEQ_CST);
        call.ino = __atomic_load_n(&row->ino, __ATOMIC_SEQ_CST);
        call.effect = __atomic_load_n(&row->effect, __ATOMIC_SEQ_CST);
        if (call.life != 0 && !PLANT(FUSE_STRAGGLER_UNAWAITED))
            watch(front, row, call);
    }
}

static bool has_straggler(const struct fuse_front *front, uint64_t ino, enum fuse_effect effect)
{
    const struct straggler *straggler;
    list_for_each (straggler, &front->stragglers, link) {
        if (straggler->call.ino == ino && straggler->call.effect == effect)
            return true;
    }
    return false;
}

void fuse_stragglers_await(struct fuse_front *front, uint64_t ino, enum fuse_effect effect)
{
    while (has_straggler(front, ino, effect))
        (void)waitq_wait(&front->dropped, 0); /* its fiber has a deadline */
}

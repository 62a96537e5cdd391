/* SPDX-License-Identifier: MIT */
/* Removals and renames that Linux has yet to finish after their answer.
 *
 * Problem. The calling thread counts a link down, or moves a name, when it runs on. That may be at
 * any time after our answer, and nothing tells us. Until then, other threads must not be told the
 * new count (links.c), nor may they keep the old name (C6 in changed.c).
 *
 * Way. The call has the lock of its directory until it ends. So it has ended when its thread asks
 * again, or when another such call comes in that directory. That is the rule for a busy program,
 * and costs nothing. Otherwise we tell the kernel to forget a name there that does not exist. That
 * *probe* waits for the lock, and changes nothing.
 *
 *     fuse_ending_new -> fuse_ending_follows -> doubtful --a later request, or the probe--> ended
 *
 * Invariants.
 * X1. No request waits for a probe. Whoever has the lock may wait for that request.
 * X2. A name counts as leaving for a lease after the end. A LOOKUP from before may be under way,
 *     and its lease counts from then.
 *
 * Crash. Doubtful calls are noted in the kept memory, so the next daemon goes on with them.
 *
 * Limits. Some kernels from 6.19 to 7.1 take no lock for a name that they lack. A call then counts
 * as ended when the probe is sent. The next daemon knows of FUSE_DOUBTS calls at most. */
#include "front/fuse/ending.h"

#include "base/mem.h"
#include "front/fuse/keep.h"

#define NO_NAME ".claudefs-has-the-call-ended"

/* A probe is sent so long after the verb. A dropped answer costs more than a name without time. */
static const uint64_t probe_ns[FUSE_ENDING_KINDS] = {[FUSE_LOSES_LINK] = ANSWER_LATE_NS,
                                                     [FUSE_LEAVES_NAME] = META_LEASE_NS};

struct fuse_ending {
    struct htable_node node; /* in endings.by_key */
    struct list doubtful;    /* in endings.doubtful, or in no list */
    struct timer timer;      /* for the probe; after the end, for X2 */
    struct fuse_front *front;
    struct fuse_doubt call;
    struct fuse_doubt *kept; /* its row while it is doubtful; or NULL */
    bool is_probed;          /* the probe's fiber ends it */
    bool has_ended;
};

void fuse_endings_init(struct fuse_endings *endings)
{
    for (uint32_t kind = 0; kind < FUSE_ENDING_KINDS; kind++)
        htable_init(&endings->by_key[kind]);
    list_init(&endings->doubtful);
}

static void ending_free(struct fuse_ending *ending)
{
    timer_cancel(&ending->timer);
    htable_remove(&ending->front->endings.by_key[ending->call.kind], &ending->node);
    mem_free(ending);
}

/* X2. A program may rename one name again and again. Only the last end counts. */
static void linger(struct fuse_ending *ending)
{
    struct htable *table = &ending->front->endings.by_key[ending->call.kind];
    for (struct htable_node *node = htable_first(table, ending->node.hash); node;) {
        struct fuse_ending *other = container_of(node, struct fuse_ending, node);
        node = htable_next(node);
        if (other != ending && other->has_ended && !other->is_probed)
            ending_free(other);
    }
    timer_arm(&ending->timer, env_now_ns() + META_LEASE_NS);
}

static void end(struct fuse_ending *ending)
{
    list_remove(&ending->doubtful);
    if (ending->kept)
        ending->kept->dir = 0;
    ending->kept = NULL;
    ending->has_ended = true;
    if (ending->is_probed)
        return;
    if (ending->call.kind == FUSE_LEAVES_NAME)
        linger(ending);
    else
        ending_free(ending);
}

static may_yield void probe_fiber(void *arg)
{
    struct fuse_ending *ending = arg;
    struct fuse_notice *notice =
        fuse_forget_name(ending->front, ending->call.dir, slice_of(NO_NAME, sizeof NO_NAME - 1), 0);
    (void)fuse_notice_await(notice, 0); /* as long as the thread stands still */
    fuse_notice_put(notice);
    ending->is_probed = false;
    end(ending);
}

static void timer_due(struct timer *timer)
{
    struct fuse_ending *ending = container_of(timer, struct fuse_ending, timer);
    if (ending->has_ended) {
        ending_free(ending);
    } else if (!ending->front->ended && !ending->front->leaves) {
        ending->is_probed = true;
        fiber_spawn("fuse-ending", probe_fiber, ending);
    }
}

/* A request that has its answer tells nothing: it may be older than the call. */
static bool is_later(const struct fuse_request *request, const struct fuse_ending *ending)
{
    return !request->replied && request->head.unique != ending->call.unique;
}

static bool is_of_thread(const struct fuse_ending *ending, const struct fuse_request *request)
{
    return ending->call.thread != 0 && ending->call.thread == request->head.pid;
}

static struct fuse_ending *ending_new(struct fuse_front *front, struct fuse_doubt call)
{
    struct fuse_ending *ending = mem_alloc(sizeof *ending);
    *ending = (struct fuse_ending){.front = front, .call = call};
    list_init(&ending->doubtful);
    timer_init(&ending->timer, timer_due);
    htable_insert(&front->endings.by_key[call.kind], &ending->node, call.key);
    return ending;
}

struct fuse_ending *fuse_ending_new(const struct fuse_request *request, enum fuse_ending_kind kind,
                                    uint64_t key)
{
    struct fuse_endings *endings = &request->front->endings;
    struct fuse_ending *ending, *after;
    list_for_each_safe (ending, after, &endings->doubtful, doubtful) {
        if (is_later(request, ending) &&
            (is_of_thread(ending, request) || ending->call.dir == request->node))
            end(ending);
    }
    return ending_new(request->front, (struct fuse_doubt){request->node, key, request->head.unique,
                                                          request->head.pid, kind});
}

/* NULL: no row is free. */
static struct fuse_doubt *keep_doubt(const struct fuse_ending *ending)
{
    struct fuse_doubt *rows = ending->front->options.keep->memory->doubts, call = ending->call;
    for (struct fuse_doubt *row = rows; row < rows + FUSE_DOUBTS; row++) {
        if (row->dir != 0)
            continue;
        call.dir = 0;
        *row = call;
        __atomic_store_n(&row->dir, ending->call.dir, __ATOMIC_RELEASE); /* M3 in keep.c */
        return row;
    }
    return NULL;
}

static void doubt(struct fuse_ending *ending, struct fuse_doubt *kept)
{
    ending->kept = kept;
    list_push_back(&ending->front->endings.doubtful, &ending->doubtful);
    timer_arm(&ending->timer, env_now_ns() + probe_ns[ending->call.kind]);
}

void fuse_ending_follows(struct fuse_ending *ending, bool happens)
{
    if (happens)
        doubt(ending, keep_doubt(ending));
    else
        ending_free(ending);
}

void fuse_endings_resume(struct fuse_front *front)
{
    struct fuse_doubt *rows = front->options.keep->memory->doubts;
    for (struct fuse_doubt *row = rows; row < rows + FUSE_DOUBTS; row++) {
        if (row->dir != 0)
            doubt(ending_new(front, *row), row);
    }
}

bool fuse_is_ending(const struct fuse_request *request, enum fuse_ending_kind kind, uint64_t key)
{
    bool is_ending = false;
    struct htable_node *node = htable_first(&request->front->endings.by_key[kind], key);
    while (node && !is_ending) {
        struct fuse_ending *ending = container_of(node, struct fuse_ending, node);
        const bool ends = !list_empty(&ending->doubtful) && is_later(request, ending) &&
                          is_of_thread(ending, request);
        node = htable_next(node);
        is_ending = kind == FUSE_LEAVES_NAME || !(ends || ending->has_ended);
        if (ends)
            end(ending);
    }
    return is_ending;
}

static struct fuse_ending *due_of(const struct fuse_front *front, uint64_t ino)
{
    struct htable_node *node = htable_first(&front->endings.by_key[FUSE_LOSES_LINK], ino);
    while (node && list_empty(&container_of(node, struct fuse_ending, node)->doubtful))
        node = htable_next(node);
    return node ? container_of(node, struct fuse_ending, node) : NULL;
}

bool fuse_ending_is_due(const struct fuse_front *front, uint64_t ino)
{
    return due_of(front, ino) != NULL;
}

void fuse_ending_passed(struct fuse_front *front, uint64_t ino)
{
    for (struct fuse_ending *ending; (ending = due_of(front, ino));)
        end(ending);
}

/* SPDX-License-Identifier: MIT */
/* Throttles: a client has no more bytes of files under way than its link carries in a moment.
 *
 * Problem. A connection carries its messages in order. On a slow link, megabytes of files stand
 * before everything else. An answer to a recall comes too late, so servers fence a client that
 * works. Attempts time out in the queue, and their repetitions queue behind them. Then the link is
 * busy, and nothing arrives in time.
 *
 * Way. Such requests wait here, before they are sent. The *limit* says how many bytes may be under
 * way. Each answer tells how long the link has held its request up. That is its whole time, less
 * that of the server and that of the shortest round trip (rpc_call.fixed_ns). Say that the link has
 * taken Q, and B bytes have arrived meanwhile. Then B * THROTTLE_QUEUE_NS / Q bytes would
 * take as long as we want. The limit moves towards that.
 *
 *     outside --throttle_enter--> waiting --there is room--> inside --throttle_leave--> outside
 *
 * Invariants.
 * N1. A slow server or a long distance makes no limit smaller. A queue does. A timeout sets the
 *     limit back to the first one at most. Reads from the hosts of packed data count as a queue.
 * N2. A limit grows only to GROWTH times what has arrived at once. Small requests prove nothing.
 *     A request that a server refuses for its bucket counts as arrived. It is repeated for
 *     minutes, and takes seconds each time. Other files would else wait behind it.
 * N3. Passes get inside in the order in which they came, but for N4.
 * N4. A group that has owed an answer for much longer than its bytes need is *stalled*. It has the
 *     limit for itself, and holds up no other group. The time in which replies of its server
 *     arrive does not count: a new client does not know yet how long bytes need.
 * N5. Waiting behind bytes that arrive is no silence of servers. So it is excused, unless the
 *     request's own group is stalled.
 *
 * Limits. There is one limit for all servers, because the client's own link is the usual limit.
 * One server behind a slow link makes it smaller for all. If a fast link becomes slow at once, what
 * is under way has to drain first (jam.c). All users of a mount wait in the same line.
 *
 * Not here. Requests about metadata: a server may hold one until a recall has made us send data. */
#include "net/throttle.h"

#include "base/assert.h"
#include "base/mem.h"
#include "base/plant.h"

enum {
    GROWTH = 8,
    SHRINK = 4, /* one answer leaves so much of a limit at least, as a divisor */
    MAX_BYTES = 1 << 30,
};
#define STALL_MIN_NS NS_PER_S
#define STALL_MAX_NS (8 * NS_PER_S)
#define LOOK_NS      (100 * NS_PER_MS)

/* What is under way for one group. */
struct throttle_share {
    struct htable_node node; /* in throttle.shares */
    struct list link;        /* in throttle.busy, unless bytes is 0 */
    uint64_t bytes;
    uint64_t since_ns;    /* the group has owed an answer since then; 0: it owes none */
    uint64_t arriving_ns; /* as in rpc_call */
    bool stalled;
};

void throttle_init(struct throttle *throttle, uint64_t first_bytes)
{
    assert(first_bytes >= THROTTLE_MIN_BYTES);
    *throttle = (struct throttle){.limit_bytes = first_bytes, .first_bytes = first_bytes};
    list_init(&throttle->waiting);
    htable_init(&throttle->shares);
    list_init(&throttle->busy);
}

uint32_t throttle_piece_bytes(const struct throttle *throttle)
{
    return 1u << (63 - __builtin_clzll(throttle->limit_bytes));
}

/* ---- who gets inside ------------------------------------------------------------------------- */

static struct throttle_share *share_of(struct throttle *throttle, uint32_t group)
{
    struct htable_node *node = htable_first(&throttle->shares, group);
    if (node)
        return container_of(node, struct throttle_share, node);
    struct throttle_share *share = mem_zalloc(sizeof *share);
    htable_insert(&throttle->shares, &share->node, group);
    return share;
}

/* N4. It stays so when the limit shrinks. */
static bool is_stalled(const struct throttle *throttle, struct throttle_share *share)
{
    const uint64_t needed_ns = share->bytes / throttle->limit_bytes * THROTTLE_QUEUE_NS;
    const uint64_t stall_ns = MIN(STALL_MIN_NS + 2 * needed_ns, STALL_MAX_NS);
    share->stalled |=
        share->since_ns != 0 && env_now_ns() > MAX(share->since_ns, share->arriving_ns) + stall_ns;
    return share->stalled && !PLANT(NET_THROTTLE_HOGGED);
}

static bool has_room(const struct throttle *throttle)
{
    struct throttle_share *share;
    uint64_t used = throttle->used_bytes;
    if (used < throttle->limit_bytes || PLANT(NET_THROTTLE_OPEN))
        return true;
    list_for_each (share, &throttle->busy, link) {
        if (is_stalled(throttle, share))
            used -= share->bytes;
    }
    return used < throttle->limit_bytes;
}

static void let_in(struct throttle *throttle, struct throttle_pass *pass)
{
    struct throttle_share *share = pass->share;
    if (share->bytes == 0)
        list_push_back(&throttle->busy, &share->link);
    if (share->since_ns == 0)
        share->since_ns = env_now_ns();
    share->bytes += pass->bytes;
    throttle->used_bytes += pass->bytes;
    list_remove(&pass->link);
    pass->state = THROTTLE_INSIDE;
    pass->since_ns = env_now_ns();
    pass->arrived_bytes = throttle->arrived_bytes;
    waitq_wake_all(&pass->wait);
}

static void admit(struct throttle *throttle)
{
    for (struct list *link = throttle->waiting.next; link != &throttle->waiting;) {
        struct throttle_pass *pass = list_entry(link, struct throttle_pass, link);
        struct throttle_share *share = pass->share;
        const bool stalled = is_stalled(throttle, share);
        link = link->next;
        if (stalled ? share->bytes < throttle->limit_bytes : has_room(throttle))
            let_in(throttle, pass);
        else if (!stalled)
            return; /* N3 */
    }
}

bool throttle_enter(struct throttle_pass *pass, uint32_t group)
{
    assert(pass->bytes > 0);
    if (pass->state == THROTTLE_OUTSIDE) {
        pass->state = THROTTLE_WAITING;
        pass->share = share_of(pass->throttle, group);
        pass->excused_ns = env_now_ns();
        waitq_init(&pass->wait);
        list_push_back(&pass->throttle->waiting, &pass->link);
        admit(pass->throttle);
    }
    return pass->state == THROTTLE_INSIDE;
}

uint64_t *throttle_arriving_ns(const struct throttle_pass *pass)
{
    return pass->state == THROTTLE_INSIDE ? &pass->share->arriving_ns : NULL;
}

uint64_t throttle_wait(struct throttle_pass *pass, uint64_t deadline_ns)
{
    struct throttle *throttle = pass->throttle;
    assert(pass->state == THROTTLE_WAITING);
    const uint64_t look_ns = env_now_ns() + LOOK_NS;
    (void)waitq_wait(&pass->wait, deadline_ns ? MIN(deadline_ns, look_ns) : look_ns);
    if (throttle->waiting.next == &pass->link)
        admit(throttle); /* a group may have become stalled */
    if (is_stalled(throttle, pass->share) || throttle->moved_ns < pass->excused_ns)
        return 0;
    const uint64_t more_ns = throttle->moved_ns - pass->excused_ns; /* N5 */
    pass->excused_ns = throttle->moved_ns;
    return more_ns;
}

/* ---- what an attempt tells ------------------------------------------------------------------- */

static void resize(struct throttle *throttle, uint64_t bytes)
{
    const uint64_t least = MAX(throttle->limit_bytes / SHRINK, (uint64_t)THROTTLE_MIN_BYTES);
    throttle->limit_bytes = bytes < least ? least : MIN(bytes, (uint64_t)MAX_BYTES);
}

static void learn(struct throttle *throttle, const struct throttle_pass *pass,
                  const struct rpc_call *call)
{
    const uint64_t took_ns = env_now_ns() - pass->since_ns;
    const uint64_t queue_ns =
        took_ns - MIN(PLANT(NET_THROTTLE_BLIND) ? 0 : call->fixed_ns, took_ns); /* N1 */
    throttle->arrived_bytes += call->status == -ERR_NO_BUCKET ? pass->bytes : pass->carried;
    const uint64_t arrived =
        MIN(throttle->arrived_bytes - pass->arrived_bytes, (uint64_t)MAX_BYTES);
    const uint64_t fitting =
        arrived * THROTTLE_QUEUE_NS / MAX(queue_ns, THROTTLE_QUEUE_NS / GROWTH);
    const bool is_slow = queue_ns > THROTTLE_QUEUE_NS;
    resize(throttle, is_slow ? MIN(fitting, throttle->limit_bytes)
                             : MAX(fitting, throttle->limit_bytes)); /* N2 */
}

static void give_back(struct throttle *throttle, const struct throttle_pass *pass,
                      const struct rpc_call *call)
{
    struct throttle_share *share = pass->share;
    const bool is_done = call->reply && (call->status >= 0 || call->status == -ERR_NO_BUCKET);
    throttle->used_bytes -= pass->bytes;
    share->bytes -= pass->bytes;
    if (share->bytes == 0)
        list_remove(&share->link);
    if (is_done || call->queued) {
        share->since_ns = share->bytes > 0 ? env_now_ns() : 0;
        share->stalled = false;
        throttle->moved_ns = env_now_ns();
    }
    if (share->bytes == 0 && !is_stalled(throttle, share))
        share->since_ns = 0; /* it has refused the request, or nobody wants the answer */
    if (is_done)
        learn(throttle, pass, call);
    else if (call->queued)
        resize(throttle, 0);
    else if (!call->reply && call->status == -ERR_TIMED_OUT)
        throttle->limit_bytes =
            MIN(throttle->limit_bytes, throttle->first_bytes); /* the link has to prove it anew */
}

void throttle_leave(struct throttle_pass *pass, const struct rpc_call *call)
{
    if (pass->state == THROTTLE_OUTSIDE)
        return;
    if (pass->state == THROTTLE_INSIDE)
        give_back(pass->throttle, pass, call);
    else
        list_remove(&pass->link);
    pass->state = THROTTLE_OUTSIDE;
    admit(pass->throttle);
}

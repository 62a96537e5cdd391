/* SPDX-License-Identifier: MIT */
/* Mounts that hear of an orphan before it is deleted (front/fuse/pins.c has their side).
 *
 * Problem. A program can have an inode without an open file: by O_PATH, as its working directory,
 * or by a bind mount. Linux tells nobody of that. Such an inode has to outlive its last name. A
 * server could note each inode that a kernel has cached, but that is memory without a bound.
 *
 * Way. A server notes only which mounts have such a kernel (*pinners*). It tells them of orphans
 * that nobody has open, many in one round. A mount that still has one registers it like an open
 * file, and then answers.
 *
 *     reaper --pins_tell--> queue --round: REMOVED--> pinner --OPEN, if its kernel has the inode
 *       ^---------orphan_told--------- all have answered <--'
 *
 * Invariants.
 * N1. While there is a pinner, no record deletes an inode together with its last name (orphan.c).
 * N2. An orphan is told of once. It has no name, so no kernel gets it after that.
 * N3. A key for one volume hears of no other one. An orphan waits only for those who hear of it.
 * N4. Rounds begin the further apart, the more pinners there are. None waits for an earlier one.
 * N5. Only pinners and servers find an orphan that is being told of, or was. Other clients may have
 *     old names, and need ESTALE to look them up again (orphan_is_gone).
 * N6. A round waits for the term of a node's lease. The term begins anew after a gap between the
 *     node's heartbeats. If its lease runs out, the round ends, and the orphans are told of again.
 * N7. A server forgets no pinner while it is cut off, nor in its grace after that. The mount's
 *     other requests may overtake its next PINNER. N5 would refuse them, also the OPEN of a pin.
 * N8. A server knows a pinner before its kernel gets an inode of that server. A request that can
 *     give it one says META_PINS, since it may overtake PINNER. Only MKDIR gives an inode of
 *     another server without a request to that one (client/pins.c).
 *
 * The order of these steps is explored by test/model/pins.pml, but for N3 and N4.
 *
 * Crash cases. The table is in memory. A mount says again that it is a pinner when it has lost a
 * connection, or when a group has a new epoch. The reaper gives it as much time as for open files.
 * The next primary tells of the same orphans again.
 *
 * Limits. An orphan waits for PAUSE_MAX_NS and that term. That is less than a
 * write at its quota waits for room (steward.c). A mount that is silent for that term loses the
 * inodes of the round. Until its connection ends, all deletions that it hears of are that late.
 * A server notices no outage that leaves it its heartbeats (map_client_in_touch_ns). */
#include "meta/pins.h"

#include <string.h>

#include "base/hash.h"
#include "base/mem.h"
#include "base/plant.h"
#include "map/rights.h"
#include "map/touch.h"
#include "meta/orphan.h"

#define TERM_NS         MAP_LEASE_NS     /* N6 */
#define AWAY_NS         (10 * NS_PER_MS) /* then we look who is back, and who is waited for */
#define PAUSE_MIN_NS    (10 * NS_PER_MS) /* between two rounds */
#define PAUSE_MAX_NS    (300 * NS_PER_MS)
#define PAUSE_PINNER_NS NS_PER_MS /* N4 */

struct pinner {
    struct htable_node node; /* in pins.pinners */
    struct meta_service *service;
    uint64_t session;
    struct rpc_caller caller;
    uint64_t closed_ns; /* when it has lost its last connection; 0: never */
    struct timer timer; /* armed then: it stays at least as long as its pins */
};

struct removed {
    struct meta_group *mg; /* NULL: the reaper has it back */
    uint64_t ino;
    uint64_t ticket;
    uint32_t volume; /* 0 also: it was not read */
};

/* ---- pinners --------------------------------------------------------------------------------- */

static struct pinner *find(const struct meta_service *service, uint64_t session)
{
    struct htable_node *node = htable_first(&service->pins.pinners, hash_u64(session));
    return node ? container_of(node, struct pinner, node) : NULL;
}

static void pinner_free(struct pinner *pinner)
{
    timer_cancel(&pinner->timer);
    htable_remove(&pinner->service->pins.pinners, &pinner->node);
    mem_free(pinner);
}

static void away_too_long(struct timer *timer)
{
    struct pinner *pinner = container_of(timer, struct pinner, timer);
    const uint64_t now_ns = env_now_ns();
    const uint64_t back_ns = MIN(group_regained_ns(pinner->service->host), now_ns);
    if (rpc_has_session(pinner->service->rpc, pinner->session))
        return;
    if (back_ns != 0 && now_ns < back_ns + META_REOPEN_GRACE_NS && !PLANT(META_PINNER_FORGOTTEN))
        timer_arm(timer, back_ns + META_REOPEN_GRACE_NS); /* N7 */
    else
        pinner_free(pinner);
}

void pins_session_closed(struct meta_service *service, uint64_t session)
{
    struct pinner *pinner = find(service, session);
    if (!pinner)
        return;
    pinner->closed_ns = env_now_ns();
    timer_arm(&pinner->timer, env_now_ns() + META_SESSION_GRACE_NS);
}

void pins_meet(struct meta_service *service, uint64_t session, const struct rpc_request *request)
{
    if (find(service, session) || !rpc_has_session(service->rpc, session))
        return;
    struct pinner *pinner = mem_alloc(sizeof *pinner);
    *pinner = (struct pinner){.service = service, .session = session, .caller = request->caller};
    timer_init(&pinner->timer, away_too_long);
    htable_insert(&service->pins.pinners, &pinner->node, hash_u64(session));
}

void pins_serve(void *context, struct rpc_request *request)
{
    struct meta_service *service = context;
    const struct wire_pinner_req *req = request->body;
    struct pinner *pinner = find(service, req->session);
    if (pinner)
        pinner_free(pinner);
    if (!req->leaves)
        pins_meet(service, req->session, request);
    rpc_reply(request, 0, &(struct wire_pinner_rep){0}, (struct slice){0}, (struct buf_slice){0});
}

bool pins_wanted(const struct meta_service *service)
{
    return service->pins.pinners.count > 0;
}

bool pins_has(const struct meta_service *service, uint64_t session)
{
    return find(service, session) != NULL;
}

/* ---- rounds ---------------------------------------------------------------------------------- */

/* What one pinner is told. */
struct notice {
    struct rpc_async async;
    struct round *round;
    uint64_t session;
    struct rpc_caller caller;
    enum { NOTICE_DUE, NOTICE_SENT, NOTICE_OVER } state;
};

struct round {
    struct meta_service *service;
    uint64_t began_ns;
    struct notice *notices;
    uint32_t notice_count;
    uint32_t open; /* notices that are not over */
    struct waitq over;
    uint32_t count;
    struct removed removed[];
};

static const struct map_rights *rights_of(const struct notice *notice)
{
    return map_view_rights(map_client_view(notice->round->service->map), &notice->caller);
}

/* N3 */
static bool hears_of(const struct notice *notice, const struct removed *removed)
{
    const struct map_view *view = map_client_view(notice->round->service->map);
    return map_rights_see(rights_of(notice), view, removed->volume) || PLANT(META_REMOVED_SHOWN);
}

static void notice_end(struct notice *notice)
{
    notice->state = NOTICE_OVER;
    if (--notice->round->open == 0)
        waitq_wake_all(&notice->round->over);
}

/* A mount whose process is being replaced is told again. So is a silent one, if its term has begun
 * anew. */
static void answered(struct rpc_async *async)
{
    struct notice *notice = container_of(async, struct notice, async);
    const int status = async->call.status;
    const bool is_away =
        status == -ERR_CONN_LOST || status == -ERR_BUSY || status == -ERR_TIMED_OUT;
    rpc_call_fini(&async->call);
    notice->state = NOTICE_DUE;
    if (!is_away || PLANT(META_PINNER_ONCE))
        notice_end(notice);
}

/* N6. When a mount counts as silent that has not answered since then. */
static uint64_t term_end_ns(const struct meta_service *service, uint64_t since_ns)
{
    const bool has_lease = group_regained_ns(service->host) != UINT64_MAX;
    const uint64_t in_touch_ns = MIN(map_client_in_touch_ns(service->map), env_now_ns());
    return MAX(since_ns, has_lease ? in_touch_ns : 0) + TERM_NS;
}

static bool is_awaited(const struct round *round, const struct pinner *pinner)
{
    const struct meta_service *service = round->service;
    return pinner && env_now_ns() < term_end_ns(service, round->began_ns) &&
           (rpc_has_session(service->rpc, pinner->session) ||
            env_now_ns() < term_end_ns(service, pinner->closed_ns));
}

/* inos: room for those of the round. */
static void notice_send(struct notice *notice, uint64_t *inos)
{
    const struct round *round = notice->round;
    const struct wire_removed_req req = {0};
    uint32_t count = 0;
    for (uint32_t i = 0; i < round->count; i++) {
        if (hears_of(notice, &round->removed[i]))
            inos[count++] = round->removed[i].ino;
    }
    if (count == 0 || !is_awaited(round, find(round->service, notice->session))) {
        notice_end(notice);
        return;
    }
    notice->state = NOTICE_SENT;
    notice->async = (struct rpc_async){
        .done = answered,
        .call = {.type = RPC_REMOVED,
                 .body = &req,
                 .tail = {slice_of(inos, count * sizeof *inos)},
                 .deadline_ns = term_end_ns(round->service, round->began_ns)},
    };
    rpc_send_session(round->service->rpc, notice->session, &notice->async);
}

static bool is_told(const struct round *round, const struct removed *removed)
{
    for (uint32_t i = 0; i < round->notice_count && round->open > 0; i++) {
        if (round->notices[i].state != NOTICE_OVER && hears_of(&round->notices[i], removed))
            return false;
    }
    return true;
}

/* Orphans of one volume mostly follow each other, and have one answer. */
static void hand_back(struct round *round)
{
    bool told = false;
    for (uint32_t i = 0; i < round->count; i++) {
        struct removed *removed = &round->removed[i];
        if (i == 0 || removed->volume != removed[-1].volume)
            told = is_told(round, removed);
        if (!told || !removed->mg)
            continue;
        orphan_told(removed->mg, removed->ino, removed->ticket);
        meta_group_put(removed->mg);
        removed->mg = NULL;
    }
}

static may_yield void read_volume(struct removed *removed)
{
    struct meta_group *mg = removed->mg;
    struct disk_inode row;
    struct meta_key key;
    uint64_t seen_seq = 0;
    key_of_ino(&key, mg->id, META_TABLE_INODE, removed->ino);
    if (!mg->dead &&
        group_get(mg->group, key_slice(&key), &row, sizeof row, &seen_seq) == sizeof row)
        removed->volume = row.volume;
}

/* Make a notice for each pinner. */
static may_yield void round_begin(struct round *round)
{
    const struct htable *pinners = &round->service->pins.pinners;
    bool has_limits = false;
    round->notices = mem_alloc((pinners->count + 1) * sizeof round->notices[0]);
    for (struct htable_node *node = NULL; (node = htable_walk(pinners, node)) != NULL;) {
        const struct pinner *pinner = container_of(node, struct pinner, node);
        struct notice *notice = &round->notices[round->notice_count++];
        *notice =
            (struct notice){.round = round, .session = pinner->session, .caller = pinner->caller};
        has_limits |= rights_of(notice)->volume != 0;
    }
    for (uint32_t i = 0; has_limits && i < round->count; i++)
        read_volume(&round->removed[i]);
    round->open = round->notice_count;
    round->began_ns = env_now_ns();
}

static may_yield void round_fiber(void *arg)
{
    struct round *round = arg;
    uint64_t *inos = mem_alloc(round->count * sizeof *inos);
    round_begin(round);
    do {
        for (uint32_t i = 0; i < round->notice_count; i++) {
            if (round->notices[i].state == NOTICE_DUE)
                notice_send(&round->notices[i], inos);
        }
        if (round->open > 0)
            (void)waitq_wait(&round->over, env_now_ns() + AWAY_NS);
        hand_back(round);
    } while (round->open > 0);
    mem_free(inos);
    mem_free(round->notices);
    mem_free(round);
}

static void round_spawn(struct meta_service *service, const struct removed *removed, uint32_t count)
{
    struct round *round = mem_zalloc(sizeof *round + count * sizeof *removed);
    round->service = service;
    round->count = count;
    waitq_init(&round->over);
    memcpy(round->removed, removed, count * sizeof *removed);
    fiber_spawn("meta-removed", round_fiber, round);
}

/* N4 */
static may_yield void tell_fiber(void *arg)
{
    struct meta_service *service = arg;
    struct meta_pins *pins = &service->pins;
    while (pins->count > 0) {
        const uint64_t pause_ns = MAX(PAUSE_MIN_NS, pins->pinners.count * PAUSE_PINNER_NS);
        for (uint32_t at = 0; at < pins->count; at += REMOVED_INOS_MAX)
            round_spawn(service, pins->queue + at,
                        MIN(pins->count - at, (uint32_t)REMOVED_INOS_MAX));
        pins->count = 0;
        fiber_sleep(MIN(pause_ns, PAUSE_MAX_NS));
    }
    mem_free(pins->queue);
    pins->queue = NULL;
    pins->room = 0;
    pins->tells = false;
}

uint64_t pins_tell(struct meta_group *mg, uint64_t ino)
{
    struct meta_pins *pins = &mg->service->pins;
    if (pins->count == pins->room) {
        pins->room = MAX(2 * pins->room, 64u);
        pins->queue = mem_realloc(pins->queue, pins->room * sizeof pins->queue[0]);
    }
    pins->queue[pins->count++] =
        (struct removed){.mg = meta_group_get(mg), .ino = ino, .ticket = ++pins->tickets};
    if (!pins->tells)
        fiber_spawn("meta-pins", tell_fiber, mg->service);
    pins->tells = true;
    return pins->tickets;
}

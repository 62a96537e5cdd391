/* SPDX-License-Identifier: MIT */
/* Messages of a server to clients: leases are recalled.
 *
 * All clients concerned are told at once. A client that answers has done what was asked. One that
 * does not is waited out: what it was granted ends by its own clock within META_LEASE_NS, and here
 * LEASE_MARGIN_NS later. For a client without a connection, that time began when it lost the last
 * one: so a dead mount costs one wait, not one for each of its files. If its next process connects
 * before that, it is asked.
 *
 * Clients forget names only while nobody changes names in that directory. Two clients that do may
 * wait for each other: each change waits until the other client has forgotten the old name. The
 * one that can begin anew is then refused, lets go of the directory, and comes again. That takes
 * recalls of names in one directory. test/model/names.pml shows who else waits for a lease's end.
 *
 * A client may have much to send before it gives a write lease back. It answers -ERR_BUSY at least
 * every half second meanwhile, and is asked again. One that has just lost its connection is asked
 * again when it is back: to fence a mount may cost its programs what they wrote last. A new primary
 * lets what he sends wait for the leases of the last one (stranger.c). So he has time until after
 * that. On a full link, the recall and its answer may take seconds. So silence counts from the
 * last sign of that (net/pulse.c). Other leases need no such patience: they end by the clock.
 *
 * A server that is cut off hears no client, and its request for a fence would arrive when it is
 * back. So silence counts only after the server has had its lease for a whole term. A shorter gap
 * between its heartbeats puts the fence off by one more term. */
#include "meta/recall.h"

#include <string.h>

#include "base/hash.h"
#include "base/mem.h"
#include "base/plant.h"
#include "env/gather.h"
#include "format/wire_snapshot.h"
#include "map/touch.h"
#include "meta/open.h"
#include "meta/stranger.h"
#include "net/pulse.h"

enum { FENCES_AT_ONCE = 64 };
#define TERM_NS  (META_LEASE_NS + LEASE_MARGIN_NS)
#define AWAY_NS  (10 * NS_PER_MS)  /* then we look whether a client has a connection again */
#define SENT_NS  (200 * NS_PER_MS) /* from the end of that wait to his answer */
#define FLUSH_NS (2 * NS_PER_S)

/* One message to one client. */
struct recall {
    struct rpc_async async;
    struct wire_recall_req req;
    struct gather *gather;
    uint64_t session;
    uint64_t *asked;   /* NULL, or its place in recall_asked.sessions */
    uint64_t until_ns; /* then nothing that it was granted goes on */
    uint64_t limit_ns; /* 0, or until when a full link is waited for */
    struct rpc_vigil vigil;
    int status;
    bool again;
};

struct recalls {
    struct recall *all;
    uint32_t count;
    uint32_t room;
};

/* until_ns: may be 0, if it is not known. */
static void recalls_add(struct recalls *recalls, uint64_t session, uint64_t until_ns)
{
    if (recalls->count == recalls->room) {
        recalls->room = MAX(2 * recalls->room, 8u);
        recalls->all = mem_realloc(recalls->all, recalls->room * sizeof recalls->all[0]);
    }
    recalls->all[recalls->count++] = (struct recall){.session = session, .until_ns = until_ns};
}

static bool recalls_have(const struct recalls *recalls, uint64_t session)
{
    for (uint32_t i = 0; i < recalls->count; i++) {
        if (recalls->all[i].session == session)
            return true;
    }
    return false;
}

static void answered(struct rpc_async *async)
{
    struct recall *recall = container_of(async, struct recall, async);
    if (async->call.status == -ERR_CONN_LOST && !recall->again && !PLANT(META_RECALL_ONCE)) {
        recall->again = true; /* a newer connection of the client may have replaced that one */
        rpc_send_session(async->rpc, recall->session, async);
        return;
    }
    const bool is_excused = recall->limit_ns != 0 && rpc_vigil_end(&recall->vigil);
    recall->status = async->call.status;
    if (recall->status == -ERR_TIMED_OUT && is_excused)
        recall->status = -ERR_BUSY;
    if (recall->asked && recall->status >= 0)
        *recall->asked = 0; /* L3 of writer.c: others may take much longer */
    rpc_call_fini(&async->call);
    gather_done(recall->gather, 0);
}

/* When has all ended that a client without a connection was granted, here or by another primary? */
static uint64_t away_end_ns(const struct meta_group *mg, uint64_t session)
{
    return MAX(lease_away_end_ns(&mg->service->leases, session), mg->since_ns + TERM_NS);
}

/* Send one message to each, and wait for the answers. Where none came, until_ns says when it can do
 * no harm any more. */
static may_yield void tell_all(struct meta_group *mg, const struct recalls *recalls,
                               const struct wire_recall_req *what, struct slice name)
{
    struct gather gather;
    uint64_t begun_ns = env_now_ns();
    const uint64_t end_ns =
        MAX(begun_ns, what->flags & RECALL_WRITER ? mg->since_ns + SENT_NS : 0) + TERM_NS;
    gather_init(&gather);
    gather.pending = recalls->count;
    for (uint32_t i = 0; i < recalls->count; i++) {
        struct recall *recall = &recalls->all[i];
        recall->req = *what;
        recall->gather = &gather;
        recall->async = (struct rpc_async){
            .done = answered,
            .call = {.type = RPC_RECALL,
                     .body = &recall->req,
                     .tail = {name},
                     .deadline_ns = recall->until_ns ? recall->until_ns : end_ns},
        };
        rpc_send_session(mg->service->rpc, recall->session, &recall->async);
        if (recall->limit_ns != 0)
            rpc_vigil_begin(&recall->vigil, &recall->async, TERM_NS, recall->limit_ns);
    }
    (void)gather_wait(&gather); /* each says for itself how it went */
    for (uint32_t i = 0; i < recalls->count; i++) {
        struct recall *recall = &recalls->all[i];
        if (recall->status >= 0)
            recall->until_ns = 0;
        else if (recall->until_ns == 0 && recall->status == -ERR_CONN_LOST)
            recall->until_ns = away_end_ns(mg, recall->session);
        else if (recall->until_ns == 0)
            recall->until_ns = begun_ns + TERM_NS;
    }
}

/* tell_all, and wait until those who have not answered can do no harm. One without a connection may
 * get a new process meanwhile, and is asked again. The order of the recalls changes. */
static may_yield void tell_or_outwait(struct meta_group *mg, const struct recalls *recalls,
                                      const struct wire_recall_req *what, struct slice name)
{
    struct recalls away = *recalls;
    uint64_t until_ns = 0;
    while (away.count > 0) {
        tell_all(mg, &away, what, name);
        const uint32_t told = away.count;
        away.count = 0;
        for (uint32_t i = 0; i < told; i++) {
            const struct recall recall = away.all[i];
            if (recall.status != -ERR_CONN_LOST || env_now_ns() + AWAY_NS >= recall.until_ns)
                continue;
            away.all[i] = away.all[away.count];
            away.all[away.count++] = recall;
        }
        if (away.count > 0)
            fiber_sleep(AWAY_NS);
    }
    for (uint32_t i = 0; i < recalls->count; i++)
        until_ns = MAX(until_ns, recalls->all[i].until_ns);
    if (env_now_ns() < until_ns)
        fiber_sleep_until(until_ns);
}

/* ---- leases ------------------------------------------------------------------------------ */

static bool item_is_kept(const struct meta_group *mg, const struct lease_item *item, uint64_t but)
{
    struct lease_holder holder;
    uint64_t session;
    if (lease_holders(&mg->service->leases, item, but, env_now_ns(), &holder, 1) > 0)
        return true;
    return item->data && meta_open_sessions(mg, item->ino, but, META_PAGES, &session, 1) > 0;
}

bool recall_due(const struct meta_group *mg, const struct lease_change *change)
{
    if (change->session == 0 || change->shows || PLANT(META_LEASES_IGNORED))
        return false;
    if (change->count > 0 && strangers_left(mg, change->session))
        return true;
    for (uint32_t i = 0; i < change->count; i++) {
        if (item_is_kept(mg, &change->items[i], change->session))
            return true;
    }
    return false;
}

static void find_holders(struct meta_group *mg, const struct lease_item *item, uint64_t but,
                         struct recalls *recalls)
{
    uint32_t room = 8, count;
    struct lease_holder *holders = NULL;
    do {
        room *= 8;
        holders = mem_realloc(holders, room * sizeof *holders);
        count = lease_holders(&mg->service->leases, item, but, env_now_ns(), holders, room);
    } while (count == room);
    for (uint32_t i = 0; i < count; i++)
        recalls_add(recalls, holders[i].session, holders[i].until_ns);
    mem_free(holders);
}

static void find_openers(struct meta_group *mg, uint64_t ino, uint64_t but, uint32_t access,
                         struct recalls *recalls)
{
    uint32_t room = 8, count;
    uint64_t *sessions = NULL;
    do {
        room *= 8;
        sessions = mem_realloc(sessions, room * sizeof *sessions);
        count = meta_open_sessions(mg, ino, but, access, sessions, room);
    } while (count == room);
    for (uint32_t i = 0; i < count; i++) {
        if (!recalls_have(recalls, sessions[i]))
            recalls_add(recalls, sessions[i], 0);
    }
    mem_free(sessions);
}

static may_yield void recall_item(struct meta_group *mg, const struct lease_item *item,
                                  uint64_t but)
{
    const struct wire_recall_req what = {
        .ino = item->ino,
        .change = item->change,
        .flags =
            RECALL_LEASE | (item->data ? RECALL_PAGES : 0) | (item->is_read ? RECALL_READS : 0),
    };
    struct recalls recalls = {0};
    const uint64_t began_ns = env_now_ns();
    find_holders(mg, item, but, &recalls);
    if (item->data)
        find_openers(mg, item->ino, but, META_PAGES, &recalls);
    tell_or_outwait(mg, &recalls, &what, item->name);
    for (uint32_t i = 0; i < recalls.count && item->data && !mg->dead; i++)
        meta_open_pages_gone(mg, item->ino, recalls.all[i].session, began_ns);
    mem_free(recalls.all);
}

static may_yield void recall_all(struct meta_group *mg, const struct lease_change *change)
{
    struct leases *leases = &mg->service->leases;
    uint64_t began_ns = env_now_ns();
    for (uint32_t i = 0; i < change->count; i++) {
        if (!change->items[i].is_read) /* U3 of accessed.c */
            lease_rest(leases, change->items[i].ino, began_ns);
    }
    for (uint32_t i = 0; i < change->count; i++)
        recall_item(mg, &change->items[i], change->session);
    if (strangers_left(mg, change->session))
        fiber_sleep_until(mg->strangers_ns);
    for (uint32_t i = 0; i < change->count; i++)
        lease_told(leases, &change->items[i], change->session, began_ns);
}

void recall_reads(struct meta_group *mg, uint64_t ino, const struct lease_holder *reader)
{
    const struct wire_recall_req what = {.ino = ino, .flags = RECALL_READS};
    struct recall recall = {.session = reader->session, .until_ns = reader->until_ns};
    tell_or_outwait(mg, &(struct recalls){&recall, 1, 1}, &what, (struct slice){0});
}

void recall_strange_reads(struct meta_group *mg, uint64_t ino)
{
    const struct wire_recall_req what = {.ino = ino, .flags = RECALL_READS, .group = mg->id};
    const uint32_t count = strangers_list(mg, NULL, 0);
    uint64_t *sessions = mem_alloc((count + 1) * sizeof *sessions);
    struct recalls recalls = {0};
    (void)strangers_list(mg, sessions, count);
    for (uint32_t i = 0; i < count; i++)
        recalls_add(&recalls, sessions[i], mg->strangers_ns);
    mem_free(sessions);
    tell_or_outwait(mg, &recalls, &what, (struct slice){0});
    mem_free(recalls.all);
}

/* ---- recalls of leases, and who waits for them ------------------------------------------- */

struct lease_recall {
    struct list link; /* in mg->recalls */
    struct meta_group *mg;
    struct lease_change change; /* its names lie in bytes */
    uint32_t refs;
    bool yields;  /* who waits for it can begin anew, */
    bool crossed; /* and shall */
    bool done;
    struct waitq wait;
    uint8_t bytes[];
};

static struct lease_recall *recall_new(struct meta_group *mg, const struct lease_change *change)
{
    uint32_t bytes = 0;
    for (uint32_t i = 0; i < change->count; i++)
        bytes += (uint32_t)change->items[i].name.bytes;
    struct lease_recall *recall = mem_zalloc(sizeof *recall + bytes);
    uint8_t *place = recall->bytes;
    recall->mg = meta_group_get(mg);
    recall->change = *change;
    recall->refs = 1;
    waitq_init(&recall->wait);
    for (uint32_t i = 0; i < change->count; i++) {
        struct slice *name = &recall->change.items[i].name;
        if (name->bytes > 0)
            memcpy(place, name->data, name->bytes);
        name->data = place;
        place += name->bytes;
    }
    list_push_back(&mg->recalls, &recall->link);
    return recall;
}

static void recall_put(struct lease_recall *recall)
{
    if (--recall->refs == 0)
        mem_free(recall);
}

static may_yield void recall_fiber(void *arg)
{
    struct lease_recall *recall = arg;
    recall_all(recall->mg, &recall->change);
    list_remove(&recall->link);
    meta_group_put(recall->mg);
    recall->done = true;
    waitq_wake_all(&recall->wait);
    recall_put(recall);
}

void recall_apart(struct meta_group *mg, const struct lease_change *change)
{
    fiber_spawn("meta-recall", recall_fiber, recall_new(mg, change));
}

static bool names_in(const struct lease_change *change, uint64_t dir)
{
    for (uint32_t i = 0; i < change->count; i++) {
        if (change->items[i].ino == dir && change->items[i].name.bytes > 0)
            return true;
    }
    return false;
}

/* Does the change have to wait for the client that the recall is for, and it for this one? */
static bool crosses(const struct lease_recall *recall, const struct lease_change *change)
{
    uint64_t other = recall->change.session;
    for (uint32_t i = 0; i < change->count && other != change->session; i++) {
        const struct lease_item *item = &change->items[i];
        if (item->name.bytes > 0 && names_in(&recall->change, item->ino) &&
            lease_held(&recall->mg->service->leases, item, other, env_now_ns()))
            return true;
    }
    return false;
}

int recall_leases(struct meta_group *mg, const struct lease_change *change, bool yields)
{
    struct lease_recall *recall;
    list_for_each (recall, &mg->recalls, link) {
        if (!crosses(recall, change) || PLANT(META_CROSSING_UNSEEN))
            continue;
        if (yields)
            return -ERR_CROSSED;
        recall->crossed = recall->yields;
        waitq_wake_all(&recall->wait);
    }
    recall = recall_new(mg, change);
    recall->yields = yields;
    recall->refs++;
    fiber_spawn("meta-recall", recall_fiber, recall);
    while (!recall->done && !recall->crossed)
        (void)waitq_wait(&recall->wait, 0); /* it ends when the leases do */
    int result = recall->done ? 0 : -ERR_CROSSED;
    recall_put(recall);
    return result;
}

/* ---- write leases ------------------------------------------------------------------------ */

/* Clients that did not answer a recall. Their writes may still be on their way. */
struct silent {
    struct meta_group *mg;
    uint64_t deadline_ns;
    uint32_t count;
    uint64_t *sessions;
};

static may_yield int fence_one(void *context, uint32_t index)
{
    const struct silent *silent = context;
    const struct meta_group *mg = silent->mg;
    uint64_t session = silent->sessions[index];
    struct meta_fenced *fenced = &mg->service->fenced[hash_u64(session) % META_LEAVERS];
    if (fenced->session != session || fenced->since_ns <= mg->since_ns)
        *fenced = (struct meta_fenced){session, env_now_ns(), false};
    if (fenced->settled)
        return 0; /* once is enough for all files of a dead mount */
    const uint64_t since_ns = fenced->since_ns;
    int result = PLANT(META_FENCE_FORGOTTEN)
                     ? 0
                     : map_client_fence(mg->service->map, session, silent->deadline_ns);
    /* The mount may have heard of the fence, and got another lease, before the fence settled. */
    if (result == 0 && fenced->session == session && fenced->since_ns == since_ns)
        fenced->settled = true;
    return result;
}

void recall_unfence(struct meta_service *service, uint64_t session)
{
    struct meta_fenced *fenced = &service->fenced[hash_u64(session) % META_LEAVERS];
    if (fenced->session == session)
        fenced->session = 0;
}

/* Could a missing answer be our own fault? missed_ns: since when answers are missing. Gaps between
 * heartbeats that leave us our lease excuse one term only. Else a server on a poor network would
 * never fence a dead mount. */
static bool was_cut_off(const struct meta_group *mg, uint64_t missed_ns)
{
    const uint64_t now_ns = env_now_ns(), term_began_ns = now_ns - MIN(now_ns, TERM_NS);
    if (mg->dead || group_regained_ns(mg->service->host) > term_began_ns)
        return true;
    return missed_ns > term_began_ns && map_client_in_touch_ns(mg->service->map) > term_began_ns;
}

static bool is_unanswered(const struct recall *recall)
{
    return recall->status == -ERR_TIMED_OUT || recall->status == -ERR_CONN_LOST;
}

int recall_writers(struct meta_group *mg, const struct lease_item *item, struct recall_asked *asked,
                   uint64_t deadline_ns)
{
    const struct wire_recall_req what = {
        .ino = item->ino,
        .change = item->change,
        .flags = asked->delegated_in ? RECALL_DIRECTORY : RECALL_WRITER,
        .rivals = asked->rivals,
        .group = asked->delegated_in,
    };
    struct recalls recalls = {0};
    struct silent silent = {mg, deadline_ns, 0,
                            mem_alloc((asked->count + 1) * sizeof asked->sessions[0])};
    uint64_t until_ns = 0, missed_ns = UINT64_MAX;
    bool spared = false;
    for (uint32_t i = 0; i < asked->count; i++)
        recalls_add(&recalls, asked->sessions[i], 0);
    while (recalls.count > 0 && env_now_ns() < deadline_ns && !mg->dead) {
        uint32_t count = recalls.count;
        bool away = false, excused = false;
        for (uint32_t i = 0; i < count; i++) {
            recalls.all[i].asked = &asked->sessions[i];
            recalls.all[i].limit_ns = deadline_ns;
        }
        tell_all(mg, &recalls, &what, (struct slice){0});
        recalls.count = 0;
        for (uint32_t i = 0; i < count; i++) {
            const struct recall recall = recalls.all[i];
            bool comes = recall.status == -ERR_CONN_LOST && env_now_ns() < recall.until_ns &&
                         !PLANT(META_AWAY_IS_SILENT);
            if (!comes && is_unanswered(&recall) && was_cut_off(mg, missed_ns))
                comes = excused = true;
            away |= comes;
            if (comes || recall.status == -ERR_BUSY) {
                asked->sessions[recalls.count] = recall.session;
                recalls.all[recalls.count++] = (struct recall){.session = recall.session};
            } else if (recall.status < 0 && asked->waits &&
                       meta_open_by(mg, item->ino, recall.session, 0)) {
                spared = true;
            } else if (recall.status < 0) {
                silent.sessions[silent.count++] = recall.session;
                until_ns = MAX(until_ns, recall.until_ns);
            }
        }
        asked->count = recalls.count;
        missed_ns = excused ? MIN(missed_ns, env_now_ns()) : UINT64_MAX;
        if (away)
            fiber_sleep(AWAY_NS);
    }
    asked->count = 0;
    const struct gather_width width = {"meta-fence", FENCES_AT_ONCE};
    int result = gather_each(silent.count, width, fence_one, &silent);
    if (env_now_ns() < until_ns)
        fiber_sleep_until(until_ns);
    mem_free(silent.sessions);
    mem_free(recalls.all);
    return recalls.count > 0 || spared || result < 0 ? -ERR_BUSY : (int)silent.count;
}

/* ---- programs that run ------------------------------------------------------------------- */

/* Without a connection for so long that its leases have ended, or it never had one: others can ask
 * in the name of a session (door.c). */
static bool is_gone(const struct meta_group *mg, uint64_t session, bool *ret_never)
{
    const struct meta_leaver *leaver = &mg->service->leavers[hash_u64(session) % META_LEAVERS];
    *ret_never = leaver->session != session;
    return *ret_never || env_now_ns() >= leaver->at_ns + TERM_NS;
}

bool recall_awaits_return(struct meta_group *mg, uint64_t session, uint64_t deadline_ns)
{
    bool never;
    const bool is_new = env_now_ns() < mg->strangers_ns; /* clients are still finding us */
    if ((!is_new && is_gone(mg, session, &never)) || env_now_ns() + AWAY_NS >= deadline_ns)
        return false;
    fiber_sleep(AWAY_NS);
    return true;
}

/* A mount whose process is being replaced is asked again. So is one that has yet to hear of closes
 * (C1 in client/closing.c). One behind a full link is waited for (net/pulse.c). If a client does
 * not answer in time, its registration counts: a program may go on from its pages. */
bool recall_is_in_use(struct meta_group *mg, uint64_t ino, uint64_t but, uint32_t access,
                      uint64_t deadline_ns)
{
    struct wire_recall_req what = {
        .ino = ino, .flags = access == META_EXECS ? RECALL_IF_RUNS : RECALL_IF_WRITES};
    struct recalls recalls = {0};
    find_openers(mg, ino, but, access | META_BY_PROGRAM, &recalls);
    bool used = recalls.count > 0 && PLANT(META_BUSY_UNASKED);
    const uint64_t began_ns = env_now_ns();
    uint64_t end_ns = began_ns + TERM_NS;
    while (recalls.count > 0 && !used && !mg->dead && env_now_ns() < end_ns) {
        what.change = MAX(env_now_ns() - began_ns, 1u);
        for (uint32_t i = 0; i < recalls.count; i++)
            recalls.all[i].limit_ns = deadline_ns;
        tell_all(mg, &recalls, &what, (struct slice){0});
        uint32_t away = 0;
        for (uint32_t i = 0; i < recalls.count; i++) {
            const uint64_t session = recalls.all[i].session;
            const int status = recalls.all[i].status;
            bool never;
            used |= status == -ETXTBSY || status == -ERR_TIMED_OUT || status == -ERR_BUSY;
            if (status == -EAGAIN) {
                used |= env_now_ns() >= deadline_ns;
                end_ns = env_now_ns() + TERM_NS;
            }
            if (status == -EAGAIN || (status == -ERR_CONN_LOST && !is_gone(mg, session, &never)))
                recalls.all[away++] = (struct recall){.session = session};
        }
        recalls.count = away;
        if (away > 0)
            fiber_sleep(AWAY_NS);
    }
    mem_free(recalls.all);
    return used;
}

/* ---- snapshots --------------------------------------------------------------------------- */

static void find_flushers(struct meta_group *mg, bool everybody, struct recalls *recalls)
{
    uint32_t others = everybody ? meta_sessions(mg->service, NULL, 0) : 0;
    uint32_t early = env_now_ns() < meta_grace_end_ns(mg) ? strangers_list(mg, NULL, 0) : 0;
    uint64_t *sessions = mem_alloc((others + early + 1) * sizeof *sessions);
    (void)meta_sessions(mg->service, sessions, others);
    (void)strangers_list(mg, sessions + others, early);
    for (uint32_t i = 0; i < others + early; i++)
        recalls_add(recalls, sessions[i], 0);
    mem_free(sessions);
}

uint32_t recall_flush(struct meta_group *mg, bool everybody)
{
    const struct wire_recall_req what = {.flags = RECALL_FLUSH};
    struct recalls recalls = {0};
    uint64_t begun_ns = env_now_ns();
    uint32_t silent = 0, count;
    bool never = false;
    mg->service->flushed_until_ns =
        begun_ns + SNAPSHOT_FLUSHED_NS; /* who comes later hears of it */
    find_flushers(mg, everybody, &recalls);
    while (recalls.count > 0 && env_now_ns() < begun_ns + FLUSH_NS && !mg->dead) {
        bool away = false, early = env_now_ns() < meta_grace_end_ns(mg);
        tell_all(mg, &recalls, &what, (struct slice){0});
        count = 0;
        for (uint32_t i = 0; i < recalls.count; i++) {
            const struct recall recall = recalls.all[i];
            if (recall.status >= 0)
                continue;
            if (recall.status == -ERR_CONN_LOST && is_gone(mg, recall.session, &never) &&
                !(never && early)) {
                silent += !never;
                continue;
            }
            away |= recall.status == -ERR_CONN_LOST;
            recalls.all[count++] =
                (struct recall){.session = recall.session, .status = recall.status};
        }
        recalls.count = count;
        if (away)
            fiber_sleep(AWAY_NS);
    }
    for (uint32_t i = 0; i < recalls.count; i++) {
        const bool is_connected = recalls.all[i].status != -ERR_CONN_LOST;
        (void)is_gone(mg, recalls.all[i].session, &never);
        silent += is_connected || !never || meta_session_here(mg->service, recalls.all[i].session);
    }
    mem_free(recalls.all);
    return silent;
}

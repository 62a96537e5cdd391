/* SPDX-License-Identifier: MIT */
/* fsync: everything acknowledged is on the media of every in-sync member (I9 of the design's
 * durability contract). Concurrent callers share a round: the next round covers all callers that
 * wait for the mutex while a round runs.
 *
 * A round covers committed records. An *early* round does not wait for that. Its request follows
 * the records to the members, so their disks work while acknowledgements and answers travel.
 *
 *     usual   PREPARE -> ack -> answer -> SYNC -> GROUP_FLUSH -> disks -> answer
 *     early   PREPARE, GROUP_FLUSH -> disks -> answer
 *                    `-> ack -> answer -> SYNC -^
 *
 * FL1. An early round begins only if all members are in sync. One that joins might be taken in
 *      between the round and the commit, with a flush that lacks the records (reach in join.c).
 * FL2. It counts only if its records are committed in its epoch. Otherwise nothing has happened.
 * FL3. Nobody waits for it beyond its epoch: it may have asked a member that has gone silent. */
#include "base/assert.h"
#include "base/mem.h"
#include "base/plant.h"
#include "env/gather.h"
#include "group/group_internal.h"

#define FLUSH_TIMEOUT_NS (10 * NS_PER_S)

struct member_flush {
    struct rpc_async async;
    struct gather *round;
    struct member *member;
    uint32_t epoch;
};

static void member_flushed(struct rpc_async *async)
{
    struct member_flush *flush = container_of(async, struct member_flush, async);
    int status = async->call.status;
    struct group *group = flush->member->group;
    /* Its device failed, or hangs: it takes records, but will never have them on its media. */
    if (status == -ERR_FENCED || status == -ERR_TIMED_OUT) {
        if (group->epoch == flush->epoch && group_is_primary(group))
            member_drop(flush->member);
        status = -ERR_GAP; /* not ours: try again without it */
    }
    rpc_call_fini(&async->call);
    gather_done(flush->round, status);
}

/* One try, in the present epoch, on all but one. */
static may_yield int flush_once(struct group *group, uint64_t seq, uint32_t but)
{
    struct gather round;
    struct member_flush flushes[MAP_MEMBERS_MAX];
    const struct wire_group_flush_req body = {.seq = seq};
    gather_init(&round);
    for (uint32_t i = 0; i < group->member_count; i++) {
        const struct member *member = &group->members[i];
        /* A member on its way into the map's in-sync set belongs to them (join.c). */
        if (!member->flushed || member->node == but || PLANT(GROUP_FLUSH_ALONE))
            continue;
        flushes[i] = (struct member_flush){
            .async.call = {.type = RPC_GROUP_FLUSH,
                           .group = group->id,
                           .epoch = group->epoch,
                           .body = &body,
                           .deadline_ns = env_now_ns() + FLUSH_TIMEOUT_NS},
            .async.done = member_flushed,
            .round = &round,
            .member = &group->members[i],
            .epoch = group->epoch,
        };
        round.pending++;
        rpc_send(group->host->rpc, &member->addr, &flushes[i].async);
    }
    int result = store_wait_durable(host_store(group->host), group->last_lsn);
    int flushed = gather_wait(&round);
    return result < 0 ? result : flushed;
}

/* Of what we knew to be committed in a reign; in a later one, seq may name other records. */
static bool reigns(const struct group *group, uint32_t reign)
{
    return group_is_primary(group) && group->reign == reign;
}

/* Have all members been sent the whole log? FL1. */
static bool all_follow(const struct group *group)
{
    for (uint32_t i = 0; i < group->member_count; i++) {
        const struct member *member = &group->members[i];
        if (member->state != MAP_MEMBER_IN_SYNC || member->sent_seq < group_last(group))
            return false;
    }
    return true;
}

static may_yield void early_fiber(void *arg)
{
    struct group *group = arg;
    const uint32_t reign = group->reign, epoch = group->early_epoch;
    const uint64_t covers = group_last(group);
    group_send_now(group);
    if (group->role == ROLE_PRIMARY && group->epoch == epoch && all_follow(group)) {
        const int result = flush_once(group, covers, 0);
        if (result == 0 && reigns(group, reign) && group->epoch == epoch &&
            group->commit_seq >= covers) /* FL2 */
            group->durable_seq = MAX(group->durable_seq, covers);
    }
    group->early_epoch = 0;
    waitq_wake_all(&group->state_waitq);
}

void group_flush_early(struct group *group)
{
    /* While a round runs, the next one gathers more by waiting. */
    if (group->early_epoch != 0 || group->flush_mutex.owner ||
        group->durable_seq >= group_last(group))
        return;
    group->early_epoch = group->epoch;
    fiber_spawn("group-flush", early_fiber, group);
}

static may_yield void await_early(struct group *group, uint32_t reign)
{
    while (group->early_epoch != 0 && reigns(group, reign) &&
           (group->epoch == group->early_epoch || PLANT(GROUP_EARLY_OUTLASTS))) /* FL3 */
        (void)waitq_wait(&group->state_waitq, 0);
}

/* Is a member being dropped? A round before the new epoch would wait for that member again. */
static bool drops_member(const struct group *group)
{
    for (uint32_t i = 0; i < group->member_count; i++) {
        if (group->members[i].dropping)
            return true;
    }
    return false;
}

int group_flush(struct group *group)
{
    uint64_t seq = group_last(group);
    uint32_t reign = group->reign;
    int result = group_wait(group, seq);
    if (result < 0)
        return result;
    fiber_mutex_lock(&group->flush_mutex);
    await_early(group, reign);
    while (reigns(group, reign) && group->durable_seq < seq) {
        uint64_t covers = group->commit_seq;
        uint32_t epoch = group->epoch;
        assert(covers >= seq);
        result = drops_member(group) ? -ERR_GAP : flush_once(group, covers, 0);
        if (result == 0 && group->epoch == epoch)
            group->durable_seq = MAX(group->durable_seq, covers);
        if (result == -ERR_FENCED)
            break;
        result = 0;
        if (group->durable_seq < seq)
            fiber_sleep(GROUP_RETRY_NS); /* a member was lost: its removal makes a new epoch */
    }
    fiber_mutex_unlock(&group->flush_mutex);
    if (!reigns(group, reign) || group->durable_seq < seq)
        return result < 0 ? result : -ERR_NOT_PRIMARY;
    return 0;
}

struct log_flush {
    struct group *group;
    uint32_t but;
    uint32_t refs;
    uint64_t end_ns;
    int result; /* 1: not known yet */
    struct waitq waitq;
};

static void log_flush_put(struct log_flush *flush)
{
    if (--flush->refs == 0)
        mem_free(flush);
}

static may_yield void log_flush_fiber(void *arg)
{
    struct log_flush *flush = arg;
    struct group *group = flush->group;
    uint64_t seq = group_last(group);
    uint32_t epoch = group->epoch;
    int result;
    while ((result = flush_once(group, seq, flush->but)) < 0 && group->epoch == epoch &&
           env_now_ns() < flush->end_ns)
        fiber_sleep(GROUP_RETRY_NS); /* a member does not hold all of it yet */
    flush->result = result;
    waitq_wake_all(&flush->waitq);
    log_flush_put(flush);
}

int group_flush_log(struct group *group, uint32_t but)
{
    uint64_t end_ns = env_now_ns() + GROUP_SILENCE_NS;
    struct log_flush *flush = mem_alloc(sizeof *flush);
    *flush =
        (struct log_flush){.group = group, .but = but, .refs = 2, .end_ns = end_ns, .result = 1};
    waitq_init(&flush->waitq);
    group_send_soon(group);
    fiber_spawn("group-flush", log_flush_fiber, flush); /* our own device may hang, too */
    while (flush->result == 1 && env_now_ns() < end_ns)
        (void)waitq_wait(&flush->waitq, end_ns);
    int result = flush->result == 1 ? -ERR_TIMED_OUT : flush->result;
    log_flush_put(flush);
    return result;
}

void serve_group_flush(void *service, struct rpc_request *request)
{
    struct group_host *host = service;
    const struct wire_group_flush_req *flush = request->body;
    struct group *group = request_of_primary(host, request);
    if (!group)
        return;
    int result = -ERR_GAP;
    if (group_last(group) >= flush->seq)
        result = store_wait_durable(host_store(host), group->last_lsn);
    const struct wire_group_flush_rep reply = {.durable_seq = flush->seq};
    rpc_reply(request, result, &reply, (struct slice){0}, (struct buf_slice){0});
}

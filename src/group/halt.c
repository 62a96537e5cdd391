/* SPDX-License-Identifier: MIT */
/* A replica that cannot apply a committed record halts.
 *
 * Problem. If a record cannot be applied, either this copy is damaged, or the record is wrong, and
 * then no copy can apply it. If every replica gave up its state in the second case, the last copy
 * would be lost.
 *
 *     apply fails at record n: halted. Table and log stay as they are; the process serves on
 *       as primary:  serves no more, still sends its log (RECOVERING). Has another in-sync member
 *                    applied n? Then the trouble is ours: that member is made primary
 *       as member:   the primary has applied n? Then it drops us, and we are copied anew (join.c)
 *       all halted:  nothing moves. Status names group and record; the operator mends the cause and
 *                    restarts a node, or skips the record
 *
 * H1. A halted replica changes nothing in its table until a *serving* primary copies it anew. By
 *     then another copy is known to be good.
 * H2. No client got an answer that depends on record n, or on a later one, unless a former primary
 *     had applied it: answers leave after apply. So n is skipped by ending the log before it, in a
 *     new epoch, as a new primary ends the logs of others (I5). Clients repeat the requests behind
 *     the later records.
 * H3. A record is skipped only when each in-sync member says that it has halted at this very
 *     record: if one has applied it, the record is good. */
#include "base/assert.h"
#include "base/errors.h"
#include "base/log.h"
#include "base/plant.h"
#include "group/group_internal.h"

#define HALT_ASK_NS (1 * NS_PER_S)

/* Does another in-sync member stand where a halted primary does? */
enum standing {
    STANDS_UNKNOWN, /* no answer, or it has not come so far */
    STANDS_HALTED,  /* at the same record */
    STANDS_AHEAD,   /* it has applied the record */
};

static may_yield enum standing ask_member(struct group *group, uint32_t index)
{
    struct wire_reconcile_rep reply = {0};
    uint64_t seq = group->halted_seq;
    int result = group_ask_reconcile(group, &group->members[index], &reply);
    if (result < 0 || group->halted_seq != seq || !reply.valid)
        return STANDS_UNKNOWN;
    if (reply.applied_seq >= seq)
        return STANDS_AHEAD;
    return reply.halted && reply.applied_seq + 1 == seq ? STANDS_HALTED : STANDS_UNKNOWN;
}

static may_yield void look_for_better(struct group *group)
{
    uint32_t epoch = group->epoch;
    for (uint32_t i = 0; i < group->member_count && group->epoch == epoch; i++) {
        uint32_t node = group->members[i].node;
        if (group->members[i].state != MAP_MEMBER_IN_SYNC || ask_member(group, i) != STANDS_AHEAD ||
            group->epoch != epoch)
            continue;
        int result = map_client_change_group(group->host->map, group->id, epoch, GROUP_CHANGE_LEAD,
                                             node, env_now_ns() + GROUP_SILENCE_NS);
        log_info("group-hand-over", "group=%u epoch=%u node=%u result=%s", group->id, epoch, node,
                 error_name(result));
        return;
    }
}

static may_yield void halt_fiber(void *arg)
{
    struct group *group = arg;
    while (group->halted_seq) {
        if (group_is_primary(group))
            look_for_better(group);
        else if (group->role == ROLE_MEMBER)
            group_ask_copy(group);
        if (group->halted_seq)
            (void)waitq_wait(&group->state_waitq, env_now_ns() + HALT_ASK_NS);
    }
    group->halt_runs = false;
}

void group_halt(struct group *group, int error)
{
    assert(error < 0 && !group->halted_seq);
    group->halted_seq = group->applied_seq + 1;
    group->halted_error = error;
    log_error("group-halted",
              "group=%u record=%llu error=%s why=\"%s\" effect=\"this copy stays as it was before "
              "the record\" fix=\"see: claudefs status\"",
              group->id, (unsigned long long)group->halted_seq, error_name(error),
              error_text(error));
    if (PLANT(GROUP_HALT_DISCARDS)) {
        group_state_set_valid(group, false);
        group->role = ROLE_NONE;
    }
    if (group->role == ROLE_PRIMARY) {
        group_stop_serving(group);
        group->role = ROLE_RECOVERING;
        group->recover_epoch = 0;
        fiber_spawn("group-recover", recover_fiber, group);
    }
    group_wake_applied(group, UINT64_MAX);
    waitq_wake_all(&group->room_waitq);
    waitq_wake_all(&group->state_waitq);
    if (group->halt_runs)
        return;
    group->halt_runs = true;
    fiber_spawn("group-halt", halt_fiber, group);
}

void group_unhalt(struct group *group)
{
    if (group->halted_seq)
        log_info("group-resumed", "group=%u record=%llu", group->id,
                 (unsigned long long)group->halted_seq);
    group->halted_seq = 0;
    group->halted_error = 0;
}

/* ---- GROUP_SKIP ------------------------------------------------------------------------------ */

void group_skip_in_new_epoch(struct group *group)
{
    uint64_t seq = group->skip_seq;
    group->skip_seq = 0;
    if (seq == 0 || seq != group->halted_seq || group->role != ROLE_RECOVERING)
        return;
    log_warn("group-skip",
             "group=%u epoch=%u record=%llu last=%llu effect=\"the group goes on without this "
             "record and those behind it, none of which was acknowledged\"",
             group->id, group->epoch, (unsigned long long)seq,
             (unsigned long long)group_last(group));
    group_log_cut(group, seq - 1); /* H2; ends the halt */
}

static may_yield int skip(struct group *group, uint64_t seq)
{
    uint32_t epoch = group->epoch;
    if (!group_is_primary(group))
        return -ERR_NOT_PRIMARY;
    if (seq == 0 || group->halted_seq != seq)
        return -EINVAL;
    for (uint32_t i = 0; i < group->member_count; i++) {
        bool counts = group->members[i].state == MAP_MEMBER_IN_SYNC;
        if (counts && ask_member(group, i) != STANDS_HALTED) /* H3 */
            return -ERR_BUSY;
        if (group->epoch != epoch || group->halted_seq != seq)
            return -ERR_WRONG_EPOCH;
    }
    group->skip_seq = seq;
    int result = map_client_change_group(group->host->map, group->id, epoch, GROUP_CHANGE_LEAD,
                                         group->host->options.node, env_now_ns() + 2 * NS_PER_S);
    uint64_t end_ns = env_now_ns() + GROUP_SILENCE_NS;
    while (result == 0 && group->epoch == epoch && env_now_ns() < end_ns)
        (void)waitq_wait(&group->state_waitq, env_now_ns() + GROUP_RETRY_NS);
    return result < 0 ? result : group->halted_seq == seq ? -ERR_BUSY : 0;
}

void serve_group_skip(void *service, struct rpc_request *request)
{
    const struct wire_group_skip_req *body = request->body;
    struct group *group = request_group(service, request);
    if (!group)
        return;
    rpc_reply_status(request, skip(group, body->seq));
}

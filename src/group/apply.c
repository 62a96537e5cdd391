/* SPDX-License-Identifier: MIT */
/* Applying committed records to the store, one at a time, in order, on every member; and again,
 * the same way, when the journal is replayed. */
#include "base/assert.h"
#include "base/log.h"
#include "base/mem.h"
#include "group/group_internal.h"

/* What record means for the table, into batch. */
static may_yield int record_batch(struct group *group, struct group_record *record,
                                  struct store_batch *batch)
{
    switch ((enum group_record_kind)record->kind) {
    case GROUP_RECORD_NOOP:
        return 0;
    case GROUP_RECORD_BATCH:
        return store_batch_append_bytes(batch, record_payload(record));
    case GROUP_RECORD_CONTENT: {
        const struct store_log_record content = {
            .group = group->id,
            .epoch = record->epoch,
            .seq = record->seq,
            .payload = record_payload(record),
            .extents = record->extents,
            .extent_count = record->extent_count,
        };
        return group_ops(group)->apply(group_context(group), group, &content, batch);
    }
    default:
        return -ERR_CORRUPT_DISK;
    }
}

static void apply_batch(struct group *group, const struct group_record *record,
                        struct store_batch *batch)
{
    group_state_applied(group, batch, record->seq, record->epoch);
    group->last_lsn = store_apply(host_store(group->host), group->id, record->seq, batch);
    group->bytes += batch->extent_bytes;
    group->applied_seq = record->seq;
    group->applied_epoch = record->epoch;
    if (group->host->watch)
        group->host->watch(group->host->watch_context, group->id, batch);
}

/* The batch is not kept: each group would hold room for its largest record for ever. */
static may_yield int apply_one(struct group *group, struct group_record *record)
{
    struct store_batch batch;
    store_batch_init(&batch);
    int result = record_batch(group, record, &batch);
    if (result >= 0)
        apply_batch(group, record, &batch);
    store_batch_fini(&batch);
    return MIN(result, 0);
}

void group_host_watch(struct group_host *host, group_watch_fn fn, void *context)
{
    host->watch = fn;
    host->watch_context = context;
}

/* A busy group has hundreds of them. If each answer of a member woke all, a request would cost the
 * more the more there are. */
struct applied_waiter {
    struct list link; /* in group->applied_waiters */
    uint64_t seq;
    struct waitq wait;
};

void group_await_applied(struct group *group, uint64_t seq)
{
    struct applied_waiter waiter = {.seq = seq};
    struct list *before = group->applied_waiters.prev;
    while (before != &group->applied_waiters &&
           list_entry(before, struct applied_waiter, link)->seq > seq)
        before = before->prev;
    waitq_init(&waiter.wait);
    list_add_between(&waiter.link, before, before->next);
    (void)waitq_wait(&waiter.wait, 0); /* no deadline */
    list_remove(&waiter.link);
}

void group_wake_applied(struct group *group, uint64_t seq)
{
    while (!list_empty(&group->applied_waiters)) {
        struct applied_waiter *first =
            list_first(&group->applied_waiters, struct applied_waiter, link);
        if (first->seq > seq)
            break;
        list_remove(&first->link);
        waitq_wake_all(&first->wait);
    }
}

static bool more(const struct group *group)
{
    return !group->halted_seq && group->applied_seq < MIN(group->commit_seq, group->apply_limit);
}

static may_yield void apply_fiber(void *arg)
{
    struct group *group = arg;
    while (more(group)) {
        struct group_record *record = log_at(&group->log, group->applied_seq + 1);
        record->refs++; /* apply may yield; the log stays, but be sure */
        int result = apply_one(group, record);
        if (result < 0) {
            record_put(record);
            group_halt(group, result);
            break;
        }
        if (record->kind == GROUP_RECORD_BATCH)
            overlay_drop(&group->overlay, record);
        assert(group->window_bytes >= record->data.bytes);
        group->window_bytes -= record->data.bytes;
        record_put(record);
        uint64_t share = group->host->options.log_memory_bytes / MAX(group->host->group_count, 1u);
        log_trim(&group->log, group_needed_seq(group), MAX(share, (uint64_t)GROUP_LOG_BYTES_MIN));
        group_wake_applied(group, group->applied_seq);
        waitq_wake_all(&group->room_waitq);
    }
    group->applying = false;
    waitq_wake_all(&group->state_waitq);
}

void group_apply_kick(struct group *group)
{
    if (group->applying || !more(group))
        return;
    group->applying = true;
    fiber_spawn("group-apply", apply_fiber, group);
}

/* Recovery: the same record, found in the journal, at the same point. */
int group_replay_apply(void *context, uint32_t id, uint64_t seq)
{
    struct group_host *host = context;
    struct group *group = group_find(host, id);
    if (!group)
        return -ERR_CORRUPT_DISK; /* a mark without its record */
    /* Not what we remember from the last mark: a scan may have begun since, with changes that are
     * not ours to replay (I7). */
    int result = group_state_load(group);
    if (result < 0 || seq <= group->applied_seq)
        return result; /* the checkpoint is newer than this mark */
    struct group_record *record = log_at(&group->log, seq);
    if (!record || seq != group->applied_seq + 1)
        return -ERR_CORRUPT_DISK;
    return apply_one(group, record);
}

int group_apply_held(struct group *group)
{
    assert(group->role == ROLE_NONE && !group->applying);
    int result = 0;
    while (result == 0 && group->applied_seq < group_last(group))
        result = apply_one(group, log_at(&group->log, group->applied_seq + 1));
    return result;
}

/* SPDX-License-Identifier: MIT */
#include "meta/take.h"

#include "base/plant.h"
#include "format/wire_snapshot.h"
#include "meta/past.h"
#include "meta/recall.h"

int take_begin(struct meta_txn *txn)
{
    struct meta_group *mg = txn->mg;
    if (txn->begun)
        return 0;
    bool waits = !PLANT(META_SNAPSHOT_UNHELD);
    if (waits)
        snapshot_hold_await(&mg->hold, txn->deadline_ns);
    if (mg->dead)
        return -ERR_NOT_PRIMARY;
    if (waits && snapshot_holds(&mg->hold))
        return -ERR_BUSY;
    txn->begun = true;
    mg->changing++;
    return 0;
}

void take_end(struct meta_group *mg)
{
    assert(mg->changing > 0);
    if (--mg->changing == 0)
        waitq_wake_all(&mg->changed);
}

/* Nothing new begins, and all that has begun has ended. */
static may_yield int hold(struct meta_group *mg, const struct wire_snapshot_step *step)
{
    if (!snapshot_hold_begin(&mg->hold, step->attempt, step->hold_ms))
        return -ERR_CANCELED; /* another one is being taken */
    while (mg->changing > 0 && snapshot_held_by(&mg->hold, step->attempt) && !mg->dead)
        (void)waitq_wait(&mg->changed, mg->hold.until_ns);
    return mg->changing == 0 && snapshot_held_by(&mg->hold, step->attempt) ? 0 : -ERR_CANCELED;
}

static may_yield int append_note(struct meta_group *mg, struct snapshot_id id, bool there)
{
    struct store_batch batch;
    struct meta_key key;
    uint64_t seq;
    key_snapshot(&key, mg->id, META_TABLE_KNOWN, id);
    store_batch_init(&batch);
    if (there)
        store_batch_put(&batch, key_slice(&key), (struct slice){0});
    else
        store_batch_del(&batch, key_slice(&key));
    int result = meta_append(mg, &batch, &seq);
    store_batch_fini(&batch);
    if (result == 0 && there)
        snapshots_add(&mg->snapshots, id);
    else if (result == 0)
        snapshots_remove(&mg->snapshots, id);
    return result < 0 ? result : meta_wait(mg, seq);
}

/* The group knows the snapshot from now on, or not any more. */
static may_yield int note(struct meta_group *mg, struct snapshot_id id, bool there)
{
    fiber_mutex_lock(&mg->hold.noting);
    int result = mg->dead                                          ? -ERR_NOT_PRIMARY
                 : there && snapshots_are_gone(&mg->snapshots, id) ? -ERR_CANCELED
                                                                   : append_note(mg, id, there);
    fiber_mutex_unlock(&mg->hold.noting);
    return result;
}

static may_yield int take_step(struct meta_group *mg, const struct wire_snapshot_step *step,
                               struct wire_snapshot_done *done)
{
    const struct snapshot_id id = {step->volume, step->number};
    bool flushes = step->what == SNAPSHOT_FLUSH || step->what == SNAPSHOT_FLUSH_REST;
    int result;
    if (step->attempt == 0 || (step->number == 0 && !flushes))
        return -EINVAL;
    switch (step->what) {
    case SNAPSHOT_FLUSH:
    case SNAPSHOT_FLUSH_REST:
        done->silent = recall_flush(mg, step->what == SNAPSHOT_FLUSH);
        return 0;
    case SNAPSHOT_HOLD:
        return hold(mg, step);
    case SNAPSHOT_MARK:
        if (!snapshot_held_by(&mg->hold, step->attempt))
            return -ERR_CANCELED;
        return note(mg, id, true);
    case SNAPSHOT_RELEASE:
        return snapshot_hold_end(&mg->hold, step->attempt);
    case SNAPSHOT_KEEP:
        return snapshots_have(&mg->snapshots, id) ? group_flush(mg->group) : -ERR_CANCELED;
    case SNAPSHOT_FORGET:
        result = note(mg, id, false);
        if (result == 0)
            past_sweep(mg);
        return result < 0 ? result : group_flush(mg->group); /* W7 of snapshot.c */
    default:
        return -EINVAL;
    }
}

void take_serve(void *context, struct rpc_request *request)
{
    struct meta_service *service = context;
    struct wire_snapshot_done done = {0};
    struct meta_group *mg;
    int result =
        meta_find_serving(service, request->header->group, request->header->epoch, true, &mg);
    if (result == 0) {
        result = take_step(mg, request->body, &done);
        meta_group_put(mg);
    }
    rpc_reply(request, result, result < 0 ? NULL : &done, (struct slice){0}, (struct buf_slice){0});
}

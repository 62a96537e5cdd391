/* SPDX-License-Identifier: MIT */
/* The end of a transaction: prepare, decide, finish (theory in txn.c). */
#include <sys/stat.h>

#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "meta/clone.h"
#include "meta/feed.h"
#include "meta/peer.h"
#include "meta/recall.h"
#include "meta/shard.h"
#include "meta/take.h"
#include "meta/txn.h"

enum { SETTLED_PER_RECORD = 32, FINISH_BACKOFF_MAX_MS = 2000 };

struct decided_part {
    uint32_t group;
    uint32_t order_epoch; /* of what it did about the decision */
    bool told;
};

/* A decision that is being sent to the participants, by a fiber of its own. */
struct meta_decided {
    struct list link; /* in mg->settled, once all have answered */
    struct meta_group *mg;
    struct wire_txn_id id;
    uint64_t seq;   /* of the decision; 0: applied long ago */
    uint64_t stamp; /* of its rows */
    bool commit;
    bool durable; /* the decision is */
    uint32_t part_count;
    struct decided_part parts[META_PARTS_MAX];
};

static void write_inodes(struct meta_txn *txn)
{
    for (uint32_t i = 0; i < txn->inode_count; i++) {
        struct txn_inode *inode = &txn->inodes[i];
        if (!inode->dirty)
            continue;
        struct meta_key key;
        if (inode->made)
            inode->row.flags |= DISK_INODE_NEW;
        inode->row.flags &= ~DISK_INODE_NOTED;
        if (S_ISREG(inode->row.mode) && inode->row.writer == 0)
            inode->row.ahead = 0;
        if (inode->quiet)
            inode->row.flags |= DISK_INODE_QUIET;
        key_of_ino(&key, inode->group, META_TABLE_INODE, inode->ino);
        txn_put(txn, key_slice(&key), slice_of(&inode->row, sizeof inode->row));
        inode->dirty = false;
        const struct lease_item item = {
            .ino = inode->ino, .data = inode->data, .change = inode->row.change - 1};
        if (inode->group == txn->mg->id && !inode->quiet)
            lease_change_add(&txn->change, &item);
    }
}

/* flush: make all shares durable, also those that were prepared already. all: go on after one has
 * refused. Each may have leases to recall, and the first would grant new ones before the last had
 * begun. */
static may_yield int prepare_parts(struct meta_txn *txn, bool flush, bool all)
{
    struct meta_group *mg = txn->mg;
    int first = 0;
    for (uint32_t i = 0; i < 2 * txn->part_count; i++) {
        struct txn_part *part = &txn->parts[i % txn->part_count];
        if ((part->group == txn->guard_group) != (i >= txn->part_count))
            continue; /* T9: that one in a second round */
        struct slice changes = slice_of(part->batch.bytes, part->batch.used);
        bool unlike = !group_order_likely(mg->group, part->group);
        const struct peer_prepare what = {changes, txn->change.session, flush || unlike,
                                          txn->keeps_names};
        int result = peer_prepare(mg->service, part->group, &txn->id, &what, &part->order_epoch);
        if (first == 0 && !PLANT(META_DECIDES_UNPREPARED))
            first = MIN(result, 0);
        if (first < 0 && (!all || env_now_ns() >= txn->deadline_ns))
            break;
    }
    return first;
}

/* ---- forgetting decisions ----------------------------------------------------------------- */

static void note_flushed(struct meta_decided *const *all, uint32_t count, uint32_t group)
{
    for (uint32_t i = 0; i < count; i++) {
        for (uint32_t j = 0; j < all[i]->part_count; j++) {
            if (all[i]->parts[j].group == group)
                all[i]->parts[j].order_epoch = 0;
        }
    }
}

/* The participants' changes must be durable before the rows are removed (T5). One flush per group
 * serves all decisions whose order the journals do not keep. */
static may_yield int flush_parts(struct meta_group *mg, struct meta_decided *const *all,
                                 uint32_t count)
{
    const struct peer_finish again = {.commit = true, .flush = true}; /* they have done it */
    for (uint32_t i = 0; i < count; i++) {
        for (uint32_t j = 0; j < all[i]->part_count; j++) {
            struct decided_part *part = &all[i]->parts[j];
            if (part->order_epoch == 0 ||
                group_order_holds(mg->group, part->group, part->order_epoch))
                continue;
            int result =
                peer_finish(mg->service, part->group, &all[i]->id, &again, &part->order_epoch);
            if (result < 0)
                return result;
            note_flushed(all, count, part->group);
        }
    }
    return 0;
}

/* Remove the rows in one record. */
static may_yield int remove_rows(struct meta_group *mg, struct meta_decided *const *all,
                                 uint32_t count)
{
    struct meta_order *orders = mem_alloc(count * META_PARTS_MAX * sizeof *orders);
    uint32_t order_count = 0;
    struct store_batch batch;
    uint64_t seq;
    store_batch_init(&batch);
    for (uint32_t i = 0; i < count; i++) {
        struct meta_key key;
        key_txn(&key, mg->id, META_TABLE_DECIDED, &all[i]->id);
        store_batch_del(&batch, key_slice(&key));
        for (uint32_t j = 0; j < all[i]->part_count; j++)
            orders[order_count++] =
                (struct meta_order){all[i]->parts[j].group, all[i]->parts[j].order_epoch};
    }
    const struct meta_record record = {
        .batch = &batch, .orders = orders, .order_count = order_count};
    int result = meta_append_after(mg, &record, &seq);
    store_batch_fini(&batch);
    mem_free(orders);
    return result;
}

/* Remove the rows of decisions that all participants know, when there are many. If that fails, the
 * next decision tries again. */
static may_yield void forget_some(struct meta_group *mg)
{
    struct meta_decided *some[SETTLED_PER_RECORD];
    int result = 0;
    mg->forgetting = true;
    while (result == 0 && !mg->dead && mg->settled_count >= SETTLED_PER_RECORD) {
        for (uint32_t i = 0; i < SETTLED_PER_RECORD; i++)
            some[i] = list_entry(list_pop_front(&mg->settled), struct meta_decided, link);
        mg->settled_count -= SETTLED_PER_RECORD;
        result = flush_parts(mg, some, SETTLED_PER_RECORD);
        if (result == 0)
            result = remove_rows(mg, some, SETTLED_PER_RECORD);
        if (PLANT(META_DECISIONS_LEFT))
            result = 0;
        for (uint32_t i = 0; i < SETTLED_PER_RECORD; i++) {
            if (result == 0)
                mem_free(some[i]);
            else
                list_push_back(&mg->settled, &some[i]->link);
        }
        mg->settled_count += result == 0 ? 0 : SETTLED_PER_RECORD;
    }
    if (result < 0)
        log_debug("meta-settled", "group=%u error=%s", mg->id, error_name(result));
    mg->forgetting = false;
}

static may_yield void settle(struct meta_decided *decided)
{
    struct meta_group *mg = decided->mg;
    take_end(mg);
    if (mg->dead || !decided->commit) {
        mem_free(decided);
    } else {
        list_push_back(&mg->settled, &decided->link);
        mg->settled_count++;
        if (!mg->forgetting)
            forget_some(mg);
    }
    meta_group_put(mg);
}

/* ---- telling ------------------------------------------------------------------------------ */

static may_yield int tell(struct meta_decided *decided, struct decided_part *part, bool flush)
{
    struct meta_group *mg = decided->mg;
    struct peer_finish how = {.commit = decided->commit, .stamp = decided->stamp};
    bool unlike = !group_order_likely(mg->group, part->group);
    if (decided->commit && !decided->durable && !PLANT(META_DECISION_UNFLUSHED)) { /* T5 */
        int result = meta_order_of(mg, flush || unlike, &how.order_epoch);
        if (result < 0)
            return result;
        decided->durable = how.order_epoch == 0;
    }
    return peer_finish(mg->service, part->group, &decided->id, &how, &part->order_epoch);
}

/* Send FINISH to all participants that have not answered yet. Returns the first error, or 0. */
static may_yield int tell_all(struct meta_decided *decided)
{
    int first = 0;
    for (uint32_t i = 0; i < decided->part_count; i++) {
        struct decided_part *part = &decided->parts[i];
        if (part->told)
            continue;
        int result = tell(decided, part, false);
        if (result == -ERR_UNORDERED)
            result = tell(decided, part, true);
        part->told = result >= 0;
        first = first ? first : MIN(result, 0);
    }
    return first;
}

static may_yield void finish_fiber(void *arg)
{
    struct meta_decided *decided = arg;
    struct meta_group *mg = decided->mg;
    uint64_t backoff_ms = 10;
    /* The next primary sends a commit if we cease. Only we can send an abort, since no other node
     * knows the locks. */
    while (!mg->dead || !decided->commit) {
        int result = decided->commit ? meta_wait(mg, decided->seq) : 0;
        if (result == 0)
            result = tell_all(decided);
        if (result == 0 || !decided->commit)
            break; /* who was not reached hears of an abort when it asks */
        fiber_sleep(backoff_ms * NS_PER_MS);
        backoff_ms = MIN(2 * backoff_ms, (uint64_t)FINISH_BACKOFF_MAX_MS);
    }
    settle(decided);
}

static void spawn_finish(struct meta_group *mg, const struct meta_decided *what)
{
    assert(what->part_count > 0);
    struct meta_decided *decided = mem_alloc(sizeof *decided);
    *decided = *what;
    decided->mg = meta_group_get(mg);
    mg->changing++; /* until all participants know */
    list_init(&decided->link);
    fiber_spawn("meta-finish", finish_fiber, decided);
}

void txn_resume(struct meta_group *mg, const struct wire_txn_id *id,
                const struct disk_decided *head, const uint32_t *groups)
{
    assert(head->group_count <= META_PARTS_MAX);
    struct meta_decided decided = {
        .id = *id, .commit = true, .part_count = head->group_count, .stamp = head->stamp};
    for (uint32_t i = 0; i < head->group_count; i++)
        decided.parts[i].group = groups[i];
    spawn_finish(mg, &decided);
}

void txn_forget_settled(struct meta_group *mg)
{
    struct list *link;
    while ((link = list_pop_front(&mg->settled)))
        mem_free(list_entry(link, struct meta_decided, link));
    mg->settled_count = 0;
}

/* ---- deciding ----------------------------------------------------------------------------- */

/* The decision names the participants that have something to write. */
static void put_decided(struct meta_txn *txn)
{
    uint8_t value[sizeof(struct disk_decided) + META_PARTS_MAX * sizeof(uint32_t)];
    struct disk_decided head = {0};
    struct meta_key key;
    for (uint32_t i = 0; i < txn->part_count; i++) {
        if (txn->parts[i].batch.count > 0)
            memcpy(value + sizeof head + sizeof(uint32_t) * head.group_count++,
                   &txn->parts[i].group, sizeof(uint32_t));
    }
    if (head.group_count == 0)
        return;
    memcpy(value, &head, sizeof head);
    key_txn(&key, txn->mg->id, META_TABLE_DECIDED, &txn->id);
    store_batch_put(&txn->batch, key_slice(&key),
                    slice_of(value, sizeof head + head.group_count * sizeof(uint32_t)));
}

/* Tell all participants, readers, too, so that they unlock. */
static void spread(struct meta_txn *txn, uint64_t seq)
{
    struct meta_decided decided = {
        .id = txn->id, .commit = txn->decided, .seq = seq, .stamp = txn->stamp};
    for (uint32_t i = 0; i < txn->part_count; i++)
        decided.parts[decided.part_count++].group = txn->parts[i].group;
    if (txn->part_count > 0)
        spawn_finish(txn->mg, &decided);
}

static may_yield int append_decision(struct meta_txn *txn, uint64_t *ret_seq)
{
    struct meta_order orders[META_PARTS_MAX];
    for (uint32_t i = 0; i < txn->part_count; i++)
        orders[i] = (struct meta_order){txn->parts[i].group, txn->parts[i].order_epoch};
    txn->stamp = rpc_stamp(txn->mg->service->rpc); /* all have prepared */
    const struct meta_record record = {
        .batch = &txn->batch,
        .orders = orders,
        .order_count = txn->part_count,
        .change = &txn->change,
        .sender = txn->sender,
        .stamp = txn->stamp,
        .terms = &txn->terms,
        .limited = true,
        .forced = txn->unlimited,
        .told = txn->told.dir ? &txn->told : NULL,
    };
    return meta_append_after(txn->mg, &record, ret_seq);
}

static may_yield int prepare_and_decide(struct meta_txn *txn, bool has_shards, uint64_t *ret_seq)
{
    int result = prepare_parts(txn, false, has_shards);
    if (result < 0)
        return result;
    if (has_shards && !PLANT(META_SHARD_ECHO_LATE)) /* S5 of shard.c; clocks differ in speed */
        fiber_sleep(SHARD_ECHO_NS + SHARD_ECHO_NS / 8);
    put_decided(txn);
    result = append_decision(txn, ret_seq);
    if (result != -ERR_UNORDERED)
        return result;
    result = prepare_parts(txn, true, false);
    return result < 0 ? result : append_decision(txn, ret_seq);
}

int txn_commit(struct meta_txn *txn)
{
    uint64_t seq = 0;
    assert(!txn->decided);
    int result = take_begin(txn);
    if (result == 0)
        result = clone_check(txn); /* no snapshot can come in between */
    if (result < 0)
        return result;
    feed_mark(txn);
    const bool has_shards = shard_write_all(txn);
    write_inodes(txn);
    if (txn->steps > 1)
        txn_drop_overwritten(txn);
    if (txn->part_count > 0 && recall_due(txn->mg, &txn->change))
        return -ERR_LEASED; /* before others have work with it */
    if (txn->guard_group != 0 && txn->guard_group != txn->mg->id && !list_empty(&txn->locks.held))
        meta_locks_prepared(&txn->locks); /* T9 */
    result = prepare_and_decide(txn, has_shards, &seq);
    txn->decided = result == 0;
    if (txn->decided && txn->guard_group != 0 && !PLANT(META_MOVE_VOLATILE))
        (void)!group_flush(txn->mg->group); /* T10; if we are deposed, the caller's wait fails */
    meta_locks_unprepared(&txn->locks);     /* the verb may read its rows */
    if (result < 0)
        return result;
    assert(seq > txn->seen_seq);
    txn->seen_seq = seq;
    spread(txn, seq);
    return 0;
}

void txn_end(struct meta_txn *txn)
{
    list_remove(&txn->link);
    meta_locks_release(&txn->locks);
    if (!txn->decided)
        spread(txn, 0);
    if (txn->begun)
        take_end(txn->mg);
    for (uint32_t i = 0; i < txn->part_count; i++)
        store_batch_fini(&txn->parts[i].batch);
    for (uint32_t i = 0; i < txn->inode_count; i++)
        mem_free(txn->inodes[i].shards);
    store_batch_fini(&txn->batch);
    if (txn->inodes != txn->room.inodes)
        mem_free(txn->inodes);
    if (txn->steps > 0) {
        mem_free(txn->dentries);
        mem_free(txn->orphans);
    }
}

int txn_find_outcome(struct meta_group *mg, const struct wire_txn_id *id,
                     struct txn_outcome *ret_outcome)
{
    const struct meta_txn *txn;
    list_for_each (txn, &mg->running, link) {
        if (!txn->decided && txn->id.number == id->number && txn->id.epoch == id->epoch) {
            *ret_outcome = (struct txn_outcome){TXN_RUNNING, 0};
            return 0;
        }
    }
    struct meta_key key;
    uint8_t value[sizeof(struct disk_decided) + META_PARTS_MAX * sizeof(uint32_t)];
    uint64_t seen_seq = 0;
    key_txn(&key, mg->id, META_TABLE_DECIDED, id);
    int found = group_get(mg->group, key_slice(&key), value, sizeof value, &seen_seq);
    if (found < 0 && found != -ENOENT)
        return found;
    int result = meta_wait(mg, seen_seq);
    if (result == 0 && found >= 0)
        result = group_flush(mg->group); /* T5: before anybody acts on it */
    struct disk_decided head = {0};
    if (found >= (int)sizeof head)
        memcpy(&head, value, sizeof head);
    bool commit = found >= 0 || PLANT(META_PRESUMES_COMMIT);
    if (result == 0)
        *ret_outcome = (struct txn_outcome){commit ? TXN_COMMITTED : TXN_ABORTED, head.stamp};
    return result;
}

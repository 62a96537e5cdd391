/* SPDX-License-Identifier: MIT */
/* Transactions over rows of one or several groups.
 *
 * Problem. A verb reads some rows, decides, and writes some rows. Others do the same at the same
 * time, the rows may lie in several groups, and any node may die at any moment. Either all changes
 * happen or none, and no reader may see half of them.
 *
 * Picture. One group: lock, read, append one record, unlock, wait for the record to commit, reply.
 * Several groups, seen from the coordinator (the primary of the group that was asked):
 *
 *     TXN_LOCK key  -> participant: lock, read, value back          (as often as needed)
 *     TXN_PREPARE   -> participant: record "PREPARED row", committed; readers wait from now on
 *     one record here: own changes + what the request did + DECIDED row        <- the decision
 *     committed here; TXN_FINISH -> participant: changes, no PREPARED row, unlock
 *     all have answered: the DECIDED row is removed, with those of 31 other transactions
 *
 * State of a participant's share:
 *     (none) --lock--> LOCKED --prepare--> PREPARED --finish--> (none)
 *                        | finish(abort)        | 1 s: asks the coordinator's group (TXN_STATUS)
 *                        | 6 s                  |
 *                        | by the map another process coordinates now: at once
 *                        v                      v
 *                      (none)            finish, as it was decided; unknown: abort
 *
 * Invariants.
 * T1. Rows are written only under a lock on them, on the inode they belong to, or when new.
 * T2. All locks are held when the first PREPARE is sent (growing phase over). So a share that has
 *     only read may be forgotten after that, and a new primary re-locks only keys to be written.
 * T3. PREPARE is refused unless the share still holds all its locks. A share that was lost does not
 *     begin anew with a later LOCK.
 * T4. The decision is one record of the coordinator's log. Every primary of that group knows the
 *     outcome: no DECIDED row and not running in memory means aborted, for ever (presumed abort).
 * T5. The order of a transaction's records survives a power loss of the whole cluster. A decision
 *     survives only with all PREPARED rows, a participant's finish only with the decision, and the
 *     removal of the DECIDED row only with every finish. Groups with the same members have this
 *     order in their journals (group/order.c). Between other groups, the earlier record is made
 *     durable before the later one is appended. Each answer says which of the two holds
 *     (order_epoch), and the group that appends checks that again when it appends.
 * T6. Readers wait on keys of PREPARED shares. The decision is visible at the coordinator only when
 *     all participants have prepared, so a reader that has seen the new state there waits for the
 *     rest.
 * T7. Locks of one group are released when its record has been appended: later records come after
 *     it in the log, and replies wait for their records.
 * T8. A change that depends on rows read before this node ceased to be primary is never appended
 *     after that (meta_group.dead).
 * T9. One lock guards rows that others read without a lock: the parents of directories
 *     (op_rename.c). It may be forgotten after its PREPARE. So its group is asked last, when
 *     readers wait at all other keys, those of the coordinator included.
 * T10. The decision of a transaction with that lock is durable before any lock is released. The
 *     next one relies on parents in groups in which it writes nothing, so T5 gives it no order.
 *
 * So an fsync makes durable all changes of its group, and all changes of other groups that these
 * depend on, for example the directories above a new file.
 *
 * Crash cases. Participant's primary dies: LOCKED is forgotten and PREPARE refused by the next one;
 * PREPARED is a row, its keys are locked again before the next one serves. Coordinator dies before
 * the decision: shares ask and hear "unknown"; after it: the next one finds the row and sends
 * FINISH.
 *
 * Limits. META_PARTS_MAX groups; the changes in one group fit a row (STORE_VALUE_MAX). Deadlocks
 * are not detected: a lock that is not free soon aborts the transaction, and the verb runs again.
 *
 * Not here. Rows as structs (txn_rows.c), commit (txn_commit.c), the other side (participant.c),
 * who runs verbs again (op.c). */
#include "meta/txn.h"

#include "base/hash.h"
#include "base/mem.h"
#include "base/plant.h"
#include "meta/peer.h"

void txn_begin(struct meta_txn *txn, struct meta_group *mg, uint64_t session, uint64_t deadline_ns)
{
    assert(mg->loaded || PLANT(META_MOVED_UNLOADED));
    txn->mg = mg;
    list_init(&txn->link);
    txn->id = (struct wire_txn_id){0};
    meta_locks_init(&txn->locks, mg);
    store_batch_init(&txn->batch);
    txn->rights = NULL;
    txn->sender = NULL;
    txn->seen_seq = 0;
    txn->deadline_ns = deadline_ns;
    txn->stamp = 0;
    txn->part_count = 0;
    txn->inode_count = 0;
    txn->dentry_count = 0;
    txn->orphan_count = 0;
    txn->decided = false;
    txn->reaping = false;
    txn->keeps_names = false;
    txn->guard_group = 0;
    txn->trashes = false;
    txn->begun = false;
    txn->unlimited = false;
    txn->foreign = false;
    txn->flushes = false;
    txn->terms = (struct feed_terms){0};
    txn->told.dir = 0;
    txn->change.session = session;
    txn->change.written = 0;
    txn->change.shows = false;
    txn->change.count = 0;
    txn->unlocked_ino = 0;
    txn->named_ino = 0;
    txn->shallow = 0;
    txn->routed.dir = 0;
    txn->delegated = txn->change.is_alone = false;
    txn->steps = 0;
    txn->asker = (struct delegation_asker){0};
    txn->inodes = txn->room.inodes;
    txn->dentries = txn->room.dentries;
    txn->orphans = txn->room.orphans;
    txn->inodes_max = TXN_INODES_MAX;
}

void txn_take_inodes(struct meta_txn *txn, uint32_t inodes)
{
    assert(inodes > 0 && txn->inode_count == 0);
    txn->change.is_alone = true;
    txn->inodes_max = inodes;
    txn->inodes = mem_alloc(inodes * sizeof *txn->inodes);
}

void txn_take_steps(struct meta_txn *txn, uint32_t steps, uint32_t inodes)
{
    assert(steps > 0 && txn->dentry_count == 0);
    txn_take_inodes(txn, steps * inodes);
    txn->steps = steps;
    txn->delegated = true; /* G2 of delegation.c */
    txn->dentries = mem_alloc(steps * sizeof txn->room.dentries);
    txn->orphans = mem_alloc(steps * sizeof txn->room.orphans);
}

/* Its own lock deadline: soon, so that a deadlock costs little. */
static uint64_t lock_deadline(const struct meta_txn *txn)
{
    return MIN(txn->deadline_ns, env_now_ns() + META_LOCK_PATIENCE_NS);
}

static struct txn_part *find_part(struct meta_txn *txn, uint32_t group)
{
    for (uint32_t i = 0; i < txn->part_count; i++) {
        if (txn->parts[i].group == group)
            return &txn->parts[i];
    }
    return NULL;
}

static void name_txn(struct meta_txn *txn)
{
    struct meta_group *mg = txn->mg;
    txn->id = (struct wire_txn_id){
        .group = mg->id,
        .epoch = group_epoch(mg->group),
        .number = ++mg->txn_number,
    };
    list_push_back(&mg->running, &txn->link);
}

static may_yield int remote_lock_get(struct meta_txn *txn, struct slice key, void *value,
                                     uint32_t capacity)
{
    uint32_t group = key_group(key);
    const bool goes_on = find_part(txn, group) != NULL;
    if (!goes_on) {
        assert(txn->part_count < META_PARTS_MAX);
        if (txn->part_count == 0)
            name_txn(txn);
        struct txn_part *part = &txn->parts[txn->part_count++];
        part->group = group;
        store_batch_init(&part->batch);
    }
    const struct peer_locker locker = {txn->id, txn->asker.session, goes_on};
    return peer_lock_get(txn->mg->service, &locker, key, value, capacity);
}

int txn_lock_get(struct meta_txn *txn, struct slice key, void *value, uint32_t capacity)
{
    assert(!txn->decided);
    if (key_group(key) != txn->mg->id)
        return remote_lock_get(txn, key, value, capacity);
    int result = meta_lock_take(&txn->locks, key, lock_deadline(txn));
    return result < 0 ? result : group_get(txn->mg->group, key, value, capacity, &txn->seen_seq);
}

/* The last change of the row in this transaction. False: there is none. */
static bool find_change(const struct meta_txn *txn, struct slice wanted, struct slice *ret_value)
{
    struct slice key, value;
    uint32_t cursor = 0;
    bool found = false;
    while (store_batch_next(slice_of(txn->batch.bytes, txn->batch.used), &cursor, &key, &value) > 0)
        if (slice_equal(key, wanted)) {
            *ret_value = value;
            found = true;
        }
    return found;
}

int txn_get(struct meta_txn *txn, struct slice key, void *value, uint32_t capacity)
{
    struct slice changed;
    assert(key_group(key) == txn->mg->id);
    if (txn->steps > 1 && find_change(txn, key, &changed)) {
        if (!changed.data || changed.bytes > capacity)
            return changed.data ? -ERANGE : -ENOENT;
        memcpy(value, changed.data, changed.bytes);
        return (int)changed.bytes;
    }
    return group_get(txn->mg->group, key, value, capacity, &txn->seen_seq);
}

static struct store_batch *batch_of(struct meta_txn *txn, struct slice key)
{
    assert(!txn->decided);
    if (key_group(key) == txn->mg->id)
        return &txn->batch;
    struct txn_part *part = find_part(txn, key_group(key));
    assert(part); /* T1 */
    return &part->batch;
}

void txn_put(struct meta_txn *txn, struct slice key, struct slice value)
{
    store_batch_put(batch_of(txn, key), key, value);
}

void txn_del(struct meta_txn *txn, struct slice key)
{
    if (key_table(key) == META_TABLE_INODE && key_group(key) == txn->mg->id &&
        !PLANT(META_DELETED_UNTOLD)) {
        const struct lease_item gone = {.ino = key_ino(key), .data = true};
        lease_change_add(&txn->change, &gone);
    }
    store_batch_del(batch_of(txn, key), key);
}

struct change {
    struct htable_node node;
    struct slice key;
    struct slice value;
    bool overwritten;
};

void txn_drop_overwritten(struct meta_txn *txn)
{
    struct store_batch all = txn->batch;
    struct change *changes = mem_zalloc((all.count + 1) * sizeof *changes), *end = changes;
    struct htable by_key;
    uint32_t cursor = 0;
    htable_init(&by_key);
    for (; store_batch_next(slice_of(all.bytes, all.used), &cursor, &end->key, &end->value) > 0;
         end++) {
        const uint64_t hash = hash_bytes(end->key.data, end->key.bytes, 0);
        for (struct htable_node *n = htable_first(&by_key, hash); n; n = htable_next(n)) {
            struct change *earlier = container_of(n, struct change, node);
            earlier->overwritten |= slice_equal(earlier->key, end->key);
        }
        htable_insert(&by_key, &end->node, hash);
    }
    store_batch_init(&txn->batch);
    for (const struct change *change = changes; change < end; change++) {
        if (!change->overwritten && change->value.data)
            store_batch_put(&txn->batch, change->key, change->value);
        else if (!change->overwritten)
            store_batch_del(&txn->batch, change->key);
    }
    htable_fini(&by_key);
    mem_free(changes);
    store_batch_fini(&all);
}

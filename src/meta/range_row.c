/* SPDX-License-Identifier: MIT */
/* File locks: flock(2), fcntl(2).
 *
 * Problem. A lock has to hold between all mounts. It must survive the death of servers, and must
 * not survive that of the program, mount or machine that has it.
 *
 * Way. Locks are rows of the inode's group, one for each owner, changed by the verb LOCK under the
 * inode's lock. A row with many ranges has pieces (range_held.c), which come and go with it. So
 * each member has them, and so does the next primary, before it answers anybody. Who waits is in
 * the memory of the primary only (range_wait.c). It gives nobody a lock that he has not asked for
 * just now: when a lock goes, it calls those who may try.
 *
 *     client: LOCK ----> refused, and in the queue
 *                        another one's LOCK (unlock) commits
 *     client: LOCK <---- LOCK_CALL: try now
 *        `-------------> a row
 *
 * Readers. Each rank of a large job may share a lock of the same file. So an owner who has shared
 * ranges only is a *reader*, and his row is in a table of its own. A call finds its owner's row by
 * the key. Only a call for an exclusive lock goes through the readers, up to the first in its way.
 *
 * Locks that last. The programs behind an NFS gateway outlive it, and go on at another one. So an
 * owner can say that his locks last. His rows then have the number of the session's key, too. Rows
 * with the same owner and key are *kin*: they are of one owner, whatever their sessions.
 *
 *     session A: LOCK ---> row (A, owner, key)
 *     A ends               the row stays, and refuses others, for META_LOCK_LASTS_NS
 *     session B: LOCK ---> the range moves to row (B, owner, key), in one record
 *
 * A reclaim is such a LOCK that fails unless he has the whole range already. So it proves that
 * nobody else has had the range meanwhile.
 *
 * Invariants.
 * L1. Locks of different owners that exclude each other are never in the table together.
 * L2. Who has a lock has the file open, and its session has registered that (open.c). A row whose
 *     session has not is swept away, but not before clients had time to register (as for orphans).
 * L3. The sweep holds the inode's lock from its look at the registrations to the record that
 *     removes the rows. A client that comes back registers first, waits for that lock, and then
 *     asks for its locks. So it hears of each that it has lost.
 * L4. Each LOCK and GETLOCK says what the client believes to have (a digest). If that is not so,
 *     the answer is EIO.
 * L5. A lasting row is swept no earlier than META_LOCK_LASTS_NS after its session last ended. That
 *     time is in the primary's memory. The next primary begins it anew, so it only grows.
 * L6. Kin do not exclude each other, and no byte is in two of their rows. The key in a row is that
 *     of the connection: session and owner are no secrets, since GETLOCK tells them.
 * L7. Who closes a file gives back what he has in that session only. The gateway that he has left
 *     does that some day, and must not end what he has reclaimed elsewhere.
 * L8. A new row gets a greater *rank* than all others of its file: its place in the group's log.
 *     GETLOCK names the first range in the way of the owner with the least rank, as Linux does.
 *     Rows that were made before FORMAT_LEVEL_PIECES have rank 0.
 * L9. A file has one round of its queue at a time. Locks that go meanwhile share one more round.
 *     A round may take many turns (H6 in range_held.c), so rounds would pile up otherwise. No fiber
 *     waits for a client.
 * L10. An owner has one row, in READER or in LOCK. It changes its table in one record. GETLOCK
 *     reads READER first, and no row moves there while a GETLOCK is under way in the group. So it
 *     misses nobody. A round or a chase may miss one, and is repeated then.
 * L11. Programs need locks to make room, so locks may use the reserve for deletes. But they grow by
 *     DEBT_MAX at most after a primary has last seen room outside of it.
 *
 * Crash cases. The client dies: its session ends after META_SESSION_GRACE_NS, then the sweep comes.
 * The primary dies: the next one has the rows; clients ask again when they get the new map. All
 * servers die: locks that were not yet on disk are lost, and L4 tells their owners.
 *
 * Limits. RANGE_HELD_MAX ranges of an owner: ENOLCK. Each lock reads the rows of all owners who are
 * no readers, and a GETLOCK for an exclusive lock reads all rows. A call that is lost costs who
 * waits some seconds: clients ask again by themselves. A range that lies in more than KIN_MAX other
 * sessions, or in more of their pieces than one record can change, is not moved: ENOLCK. A lasting
 * lock does not keep a file that has lost its last name.
 *
 * Not here. The verbs (op_lock.c), deadlocks (client/deadlock.c). */
#include "meta/range_row.h"

#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "meta/open.h"
#include "meta/txn.h"

enum { SWEPT_MAX = 1024 }; /* rows in one record */
static_assert((int)RANGE_PIECES_MAX < SWEPT_MAX, "an owner goes in one record");
enum { ROW_RANGES = 16 };                       /* a row takes as long to read as so many ranges */
enum { DEBT_MAX = 16384, DEBT_UNASKED = 1024 }; /* weights (range_held_weight) */
enum { ABSENT_MAX = 65536 };
#define CALL_NS        NS_PER_S
#define LATE_NS        (NS_PER_S / 2) /* who is called has from this time to twice as much */
#define SWEEP_RETRY_NS (2 * NS_PER_S)

/* ---- rows --------------------------------------------------------------------------------- */

/* Cut the key to so many bytes, and make the first key behind all that begin with these. */
static void span(struct meta_key *from, uint32_t bytes, struct meta_key *ret_end)
{
    from->bytes = META_KEY_PREFIX + bytes;
    *ret_end = *from;
    while (ret_end->data[ret_end->bytes - 1] == UINT8_MAX) /* no table has that number */
        ret_end->bytes--;
    ret_end->data[ret_end->bytes - 1]++;
}

struct range_rows *range_rows_new(struct range_pace *pace, uint64_t ino)
{
    struct range_rows *rows = mem_alloc(sizeof *rows);
    rows->held.pace = pace;
    rows->held.ino = ino;
    rows->iter = group_iter_new(pace->mg->group);
    return rows;
}

/* The readers whose keys begin with so many bytes of his, and then all rows of LOCK. */
static void begin_with(struct range_rows *rows, const struct range_owner *owner, uint32_t bytes)
{
    const uint32_t group = rows->held.pace->mg->id;
    struct meta_key from;
    key_reader(&from, group, rows->held.ino, owner);
    span(&from, bytes, &rows->end);
    group_iter_seek(rows->iter, key_slice(&from));
    key_of_ino(&rows->lock_from, group, META_TABLE_LOCK, rows->held.ino);
    span(&rows->lock_from, sizeof rows->held.ino, &rows->lock_end);
}

void range_rows_own(struct range_rows *rows, const struct range_owner *owner)
{
    begin_with(rows, owner, owner->lasts ? READER_KIN_BYTES : READER_KEY_BYTES);
    if (owner->lasts)
        return;
    key_lock(&rows->lock_from, rows->held.pace->mg->id, rows->held.ino, owner);
    span(&rows->lock_from, LOCK_KEY_BYTES, &rows->lock_end);
}

void range_rows_skip_readers(struct range_rows *rows)
{
    if (rows->lock_from.bytes == 0)
        return;
    group_iter_seek(rows->iter, key_slice(&rows->lock_from));
    rows->end = rows->lock_end;
    rows->lock_from.bytes = 0;
}

void range_rows_rivals(struct range_rows *rows, bool flock, uint32_t mode)
{
    begin_with(rows, &(struct range_owner){.flock = flock}, READER_KIND_BYTES);
    if (mode != RANGE_EXCLUSIVE)
        range_rows_skip_readers(rows);
}

/* The inode's rows in the table of the key, from there on. */
static void rows_from(struct range_rows *rows, struct meta_key from)
{
    group_iter_seek(rows->iter, key_slice(&from));
    span(&from, sizeof rows->held.ino, &rows->end);
    rows->lock_from.bytes = 0;
}

void range_rows_free(struct range_rows *rows)
{
    group_iter_free(rows->iter);
    mem_free(rows);
}

int range_rows_next(struct range_rows *rows, uint64_t *seen_seq)
{
    struct slice key, value;
    int result = group_iter_next(rows->iter, key_slice(&rows->end), &key, &value, seen_seq);
    if (result == 0 && rows->lock_from.bytes > 0) {
        range_rows_skip_readers(rows);
        result = group_iter_next(rows->iter, key_slice(&rows->end), &key, &value, seen_seq);
    }
    if (result <= 0)
        return result;
    result = range_held_take(&rows->held, key, value);
    if (result == 0)
        result = range_pace(rows->held.pace, ROW_RANGES + rows->held.locks.count);
    return result < 0 ? result : 1;
}

/* ---- room --------------------------------------------------------------------------------- */

int range_check_room(struct meta_group *mg)
{
    int result = store_reserve(group_store(mg->group), 0, STORE_GROWS);
    if (result == 0)
        result = group_wait_space(mg->group, false);
    if (mg->dead)
        return -ERR_NOT_PRIMARY;
    return result == -ERR_NO_SPACE ? -ENOLCK : result;
}

int range_grow(struct meta_group *mg, int64_t weight, bool moves)
{
    if (weight > 0 && mg->lock_debt + weight > DEBT_UNASKED) {
        const int result = range_check_room(mg);
        if (result == 0)
            mg->lock_debt = 0;
        else if (result != -ENOLCK || mg->lock_debt + weight > (moves ? 2 * DEBT_MAX : DEBT_MAX))
            return result;
    }
    mg->lock_debt = MAX(mg->lock_debt + weight, (int64_t)0);
    return 0;
}

/* ---- calling ------------------------------------------------------------------------------ */

struct waker {
    struct meta_group *mg;
    uint64_t ino;
    struct list link; /* in mg->wakers */
    bool is_stale;    /* locks have gone since its round began */
};

struct calling {
    struct rpc_async async;
    struct meta_group *mg;
    uint64_t ino;
    struct range_call who;
};

/* Who does not answer, or does not wait any more, has given his place to the next. */
static void answered(struct rpc_async *async)
{
    struct calling *calling = container_of(async, struct calling, async);
    struct meta_group *mg = calling->mg;
    if (async->call.status < 0 &&
        range_waits_remove(&mg->waits, calling->ino, &calling->who.owner, &calling->who.range))
        range_wake(mg, calling->ino);
    rpc_call_fini(&async->call);
    meta_group_put(mg);
    mem_free(calling);
}

static void call_owner(struct meta_group *mg, uint64_t ino, const struct range_call *who)
{
    const struct wire_lock_call_req req = {
        .ino = ino,
        .owner = who->owner.id,
        .flags = LOCK_CALL_TRY | (who->owner.flock ? LOCK_CALL_FLOCK : 0),
        .range = range_lock_mark(&who->range),
    };
    struct calling *calling = mem_alloc(sizeof *calling);
    *calling = (struct calling){.mg = meta_group_get(mg), .ino = ino, .who = *who};
    calling->async.done = answered;
    calling->async.call = (struct rpc_call){
        .type = RPC_LOCK_CALL, .body = &req, .deadline_ns = env_now_ns() + CALL_NS};
    rpc_send_session(mg->service->rpc, who->owner.session, &calling->async);
    if (mg->late_timer.heap_index == 0)
        timer_arm(&mg->late_timer, env_now_ns() + LATE_NS);
}

static void was_late(void *mg, uint64_t ino)
{
    range_wake(mg, ino);
}

static void late_due(struct timer *timer)
{
    struct meta_group *mg = container_of(timer, struct meta_group, late_timer);
    if (range_waits_age(&mg->waits, was_late, mg))
        timer_arm(timer, env_now_ns() + LATE_NS);
}

/* Of one kind of locks, until all waiters are known to be blocked. */
static may_yield int name_holders(struct range_pace *pace, uint64_t ino, uint64_t round, bool flock)
{
    const struct range_waits *waits = &pace->mg->waits;
    struct range_rows *rows = range_rows_new(pace, ino);
    uint64_t seen_seq = 0;
    uint32_t mode;
    int result = 0;
    range_rows_rivals(rows, flock, RANGE_EXCLUSIVE);
    while (result == 0 && (mode = range_waits_mode(waits, round, ino, flock)) != RANGE_FREE) {
        if (mode == RANGE_SHARED)
            range_rows_skip_readers(rows);
        result = range_rows_next(rows, &seen_seq);
        if (result <= 0)
            break;
        result = range_held_block(&rows->held, round, &seen_seq);
    }
    range_rows_free(rows);
    return result;
}

static may_yield void wake_fiber(void *arg)
{
    struct waker *waker = arg;
    struct meta_group *mg = waker->mg;
    struct range_call calls[RANGE_CALLS_MAX];
    struct range_pace pace = {.mg = mg};
    while (waker->is_stale && !mg->dead) {
        const uint64_t round = range_waits_begin(&mg->waits);
        waker->is_stale = false;
        if (name_holders(&pace, waker->ino, round, false) < 0 ||
            name_holders(&pace, waker->ino, round, true) < 0)
            continue; /* they ask again by themselves */
        const uint32_t count = range_waits_end(&mg->waits, round, waker->ino, calls);
        for (uint32_t i = 0; i < count; i++)
            call_owner(mg, waker->ino, &calls[i]);
    }
    list_remove(&waker->link);
    meta_group_put(mg);
    mem_free(waker);
}

void range_wake(struct meta_group *mg, uint64_t ino)
{
    struct waker *waker;
    if (mg->dead || !range_waits_any(&mg->waits, ino))
        return;
    list_for_each (waker, &mg->wakers, link) {
        if (waker->ino == ino) { /* L9 */
            waker->is_stale = true;
            return;
        }
    }
    waker = mem_alloc(sizeof *waker);
    *waker = (struct waker){.mg = meta_group_get(mg), .ino = ino, .is_stale = true};
    list_push_back(&mg->wakers, &waker->link);
    fiber_spawn("meta-lock-wake", wake_fiber, waker);
}

/* ---- sessions whose locks last --------------------------------------------------------------- */

struct absent {
    struct htable_node node; /* in mg->absent */
    uint64_t session;
    uint64_t until_ns;
};

static struct absent *absent_find(const struct meta_group *mg, uint64_t session)
{
    struct htable_node *node = htable_first(&mg->absent, hash_u64(session));
    return node ? container_of(node, struct absent, node) : NULL;
}

static void absent_free(struct meta_group *mg, struct absent *absent)
{
    htable_remove(&mg->absent, &absent->node);
    mem_free(absent);
}

/* L5. Its time begins when a sweep first finds it gone, and there is room to note that. */
static bool has_run_out(struct meta_group *mg, uint64_t session)
{
    struct absent *absent = absent_find(mg, session);
    if (!absent && mg->absent.count < ABSENT_MAX) {
        absent = mem_zalloc(sizeof *absent);
        absent->session = session;
        absent->until_ns = env_now_ns() + META_LOCK_LASTS_NS;
        htable_insert(&mg->absent, &absent->node, hash_u64(session));
    }
    return absent && env_now_ns() >= absent->until_ns;
}

/* A whole sweep began at swept_ns. Forget those whose time was over by then, and sweep again when
 * that of the next one is. */
static void absent_review(struct meta_group *mg, uint64_t swept_ns)
{
    uint64_t next_ns = UINT64_MAX;
    struct htable_node *node = htable_walk(&mg->absent, NULL);
    const bool was_full = mg->absent.count == ABSENT_MAX;
    while (node) {
        struct absent *absent = container_of(node, struct absent, node);
        node = htable_walk(&mg->absent, node);
        if (absent->until_ns <= swept_ns)
            absent_free(mg, absent);
        else
            next_ns = MIN(next_ns, absent->until_ns);
    }
    mg->sweep_wanted |= was_full && mg->absent.count < ABSENT_MAX; /* others found no room */
    if (next_ns != UINT64_MAX)
        timer_arm(&mg->absent_timer, next_ns);
}

static void absent_due(struct timer *timer)
{
    range_sweep(container_of(timer, struct meta_group, absent_timer));
}

void range_init(struct meta_group *mg)
{
    range_waits_init(&mg->waits);
    list_init(&mg->wakers);
    timer_init(&mg->late_timer, late_due);
    htable_init(&mg->absent);
    timer_init(&mg->absent_timer, absent_due);
}

void range_forget(struct meta_group *mg)
{
    struct htable_node *node;
    assert(mg->dead);
    range_waits_free(&mg->waits);
    timer_cancel(&mg->late_timer);
    timer_cancel(&mg->absent_timer);
    while ((node = htable_any(&mg->absent)))
        absent_free(mg, container_of(node, struct absent, node));
}

void range_session_ended(struct meta_group *mg, uint64_t session)
{
    struct absent *absent = absent_find(mg, session);
    if (absent && !PLANT(META_LOCKS_OLD_ABSENCE))
        absent_free(mg, absent); /* L5: it was back meanwhile */
    range_sweep(mg);
}

/* ---- sweeping ----------------------------------------------------------------------------- */

static bool is_left(struct meta_group *mg, uint64_t ino, const struct range_owner *owner)
{
    if (mg->dead || meta_open_by(mg, ino, owner->session, 0) || PLANT(META_LOCKS_OF_DEAD))
        return false;
    return !owner->lasts || has_run_out(mg, owner->session);
}

/* Delete those that are left of the inode's next rows, from *at on, and move *at behind these.
 * Returns the count of their owners, or errors of range_held_set. */
static may_yield int delete_left(struct meta_txn *txn, struct meta_key *at)
{
    static const struct range_lock everything = {.last = RANGE_LAST_MAX};
    struct range_pace pace = {.mg = txn->mg};
    struct range_rows *rows = range_rows_new(&pace, key_ino(key_slice(at)));
    struct range_held *held = &rows->held;
    uint32_t passed = 0;
    int result, count = 0;
    rows_from(rows, *at);
    while ((result = range_rows_next(rows, &txn->seen_seq)) > 0) {
        if (passed + txn->batch.count + range_held_rows_max(held) > SWEPT_MAX &&
            !PLANT(META_LOCKS_LEFT_AT_ONCE))
            break;
        if (!is_left(txn->mg, held->ino, &held->owner)) {
            passed++;
            continue;
        }
        result = range_grow(txn->mg, -(int64_t)range_held_weight(held), false);
        if (result == 0)
            result = range_held_set(held, txn, &everything, 0);
        if (result < 0)
            break;
        count++;
    }
    if (result > 0)
        range_held_key(held, at);
    else
        *at = rows->end;
    range_rows_free(rows);
    return result < 0 ? result : count;
}

/* One record of the sweep, from the row *at on. Its inode may be gone. *at moves on, after an error
 * to the next inode. Errors of a transaction. */
static may_yield int sweep_some(struct meta_group *mg, struct meta_key *at)
{
    const uint64_t ino = key_ino(key_slice(at));
    struct meta_txn txn;
    struct disk_inode inode;
    struct meta_key key, first = *at;
    txn_begin(&txn, mg, 0, env_now_ns() + META_OP_PATIENCE_NS);
    key_of_ino(&key, mg->id, META_TABLE_INODE, ino);
    int result = txn_lock_get(&txn, key_slice(&key), &inode, sizeof inode); /* L3 */
    if (result >= 0 || result == -ENOENT)
        result = delete_left(&txn, at);
    const int count = result;
    if (count > 0)
        result = txn_commit(&txn);
    txn_end(&txn);
    if (result < 0) {
        span(&first, sizeof ino, at);
    } else if (count > 0) {
        log_info("meta-locks-gone", "ino=%llx owners=%d why=\"their sessions have ended\"",
                 (unsigned long long)ino, count);
        range_wake(mg, ino);
    }
    return result;
}

/* The table's next row, from *at on, that is left. 1: it is in *at; 0: there is none. */
static may_yield int find_left(struct meta_group *mg, enum meta_table table, struct meta_key *at)
{
    struct group_iter *iter = group_iter_new(mg->group);
    struct meta_key end;
    struct slice key, value;
    uint64_t seen_seq = 0;
    int result;
    key_table_only(&end, mg->id, table + 1);
    group_iter_seek(iter, key_slice(at));
    while ((result = group_iter_next(iter, key_slice(&end), &key, &value, &seen_seq)) > 0) {
        struct range_owner owner;
        if (!meta_row_is_valid(key, value)) {
            result = -ERR_CORRUPT_DISK;
            break;
        }
        key_lock_owner(key, &owner);
        if (is_left(mg, key_ino(key), &owner)) {
            at->bytes = key.bytes;
            memcpy(at->data, key.data, key.bytes);
            break;
        }
    }
    group_iter_free(iter);
    return mg->dead ? -ERR_NOT_PRIMARY : result;
}

/* Where it fails, the other inodes do not wait for that one. Returns the first error, or 0. */
static may_yield int sweep_table(struct meta_group *mg, enum meta_table table)
{
    struct meta_key at;
    int result, failed = 0;
    key_table_only(&at, mg->id, table);
    while ((result = find_left(mg, table, &at)) > 0) {
        result = sweep_some(mg, &at);
        if (failed == 0)
            failed = result;
        fiber_yield(); /* a new iterator does not know how long we have run */
    }
    return failed < 0 ? failed : result;
}

/* Only a call of his own session makes an owner a reader. So none that is left is missed. */
static may_yield int sweep(struct meta_group *mg)
{
    const int readers = sweep_table(mg, META_TABLE_READER);
    const int others = sweep_table(mg, META_TABLE_LOCK);
    return readers < 0 ? readers : others;
}

static may_yield void sweep_fiber(void *arg)
{
    struct meta_group *mg = arg;
    while (mg->sweep_wanted && !mg->dead) {
        uint64_t grace_end_ns = meta_grace_end_ns(mg);
        if (env_now_ns() < grace_end_ns) { /* L2 */
            fiber_sleep_until(grace_end_ns);
            continue;
        }
        mg->sweep_wanted = false;
        const uint64_t begun_ns = env_now_ns();
        int result = sweep(mg);
        if (result == 0 && !mg->dead)
            absent_review(mg, begun_ns);
        if (result == 0 || mg->dead)
            continue;
        log_info("meta-locks-sweep", "group=%u error=%s effect=\"tried again later\"", mg->id,
                 error_name(result));
        mg->sweep_wanted = true;
        fiber_sleep(SWEEP_RETRY_NS);
    }
    mg->sweeping = false;
    meta_group_put(mg);
}

void range_sweep(struct meta_group *mg)
{
    mg->sweep_wanted = true;
    if (mg->sweeping || mg->dead)
        return;
    mg->sweeping = true;
    fiber_spawn("meta-lock-sweep", sweep_fiber, meta_group_get(mg));
}

/* SPDX-License-Identifier: MIT */
/* The ranges of one owner of locks.
 *
 * Problem. A program that locks records may have tens of thousands of ranges. A row has room for
 * RANGE_LOCKS_MAX, and a lock call must not read, write or send them all.
 *
 * Way. Few ranges lie in the owner's row. When they no longer fit, the file's bytes are cut into
 * *pieces* for him. Each piece is a row with the ranges in its bytes, and its key has its last
 * byte, the *seam*. So one seek finds the piece of a byte. His own row then has the count of his
 * ranges and the sum of their hashes. That sum is his digest, and a change corrects it without a
 * look at other pieces.
 *
 *     LOCK    (owner) -> count, sum
 *     PIECE   | ==  =  == |  = ===   =  = =|   ==  =                     |
 *             0       seam            seam                RANGE_LAST_MAX
 *
 * A change reads the pieces from the byte before its range to the byte behind it, and the next one
 * if too few ranges are left. It deals their ranges out evenly to as few pieces as will do. The
 * last of these keeps the last seam, so most changes replace one row and delete none.
 *
 * Invariants.
 * H1. An owner's row and his pieces change in one record. He has pieces if and only if his row is
 *     a sum. It stays a sum until he has no range: his client no longer knows them (O5 in
 *     client/locker.c).
 * H2. No range crosses a seam. The pieces together are one list as in format/range_lock.h.
 * H3. Each piece has RANGE_PIECE_MIN ranges at least, unless its seam is RANGE_LAST_MAX. That one
 *     has no row if it is empty. So one record can delete all pieces of an owner.
 * H4. Who reads without the inode's lock gets each piece as it is at one moment, and goes on
 *     behind its seam. So he sees each byte that is locked all the time, though seams move.
 * H5. A row becomes pieces only at FORMAT_LEVEL_PIECES, and not for a client of the level before.
 * H6. A call that has looked at RANGES_FREE ranges goes on in slices. All such calls of a reactor
 *     take turns, so that a turn has one slice however many they are. Short calls pass them.
 *
 * Crash cases. None of their own, by H1.
 *
 * Limits. RANGE_HELD_MAX ranges: ENOLCK. A call reads each piece that its range touches, of each
 * owner, up to the first lock that is in its way. */
#include "meta/range_held.h"

#include "base/mem.h"
#include "env/level.h"
#include "format/disk_store.h"
#include "meta/txn.h"

/* Of the pieces that a change reads, only the first and the last have ranges outside of its own. */
enum { KEPT_MAX = 2 * RANGE_LOCKS_MAX, MADE_MAX = KEPT_MAX + RANGE_SET_ADDS };
enum { RANGES_FREE = 1 << 14, RANGES_SLICE = 1 << 17 /* about a millisecond */ };
enum { KEY_RANGES = 2 }; /* a key and a rank take the room of so many */
enum { DEALT_MAX = (MADE_MAX + RANGE_LOCKS_MAX - 1) / RANGE_LOCKS_MAX };
enum { CHANGE_BYTES = sizeof(struct disk_change) + META_KEY_PREFIX + PIECE_KEY_BYTES };
static_assert(2 * RANGE_PIECE_MIN <= RANGE_LOCKS_MAX, "H3 holds for the halves of a piece");
static_assert((RANGE_PIECES_MAX + DEALT_MAX + 2) * CHANGE_BYTES + sizeof(struct disk_lock_sum) +
                      MADE_MAX * sizeof(struct range_lock) <=
                  RANGE_RECORD_BYTES_MAX,
              "each change of one owner fits into a record");

static void take_list(struct range_locks *locks, struct slice value)
{
    locks->count = value.bytes / sizeof locks->list[0];
    memcpy(locks->list, value.data, locks->count * sizeof locks->list[0]);
}

int range_held_take(struct range_held *held, struct slice key, struct slice value)
{
    if (!meta_row_is_valid(key, value))
        return -ERR_CORRUPT_DISK;
    key_lock_owner(key, &held->owner);
    held->is_reader = key_table(key) == META_TABLE_READER;
    held->sum = (struct disk_lock_sum){0};
    const uint32_t rest = value.bytes % sizeof held->locks.list[0];
    const bool is_sum = value.bytes == sizeof held->sum;
    take_list(&held->locks, slice_of(value.data, is_sum ? 0 : value.bytes));
    if (is_sum)
        memcpy(&held->sum, value.data, sizeof held->sum);
    else if (rest == sizeof(struct disk_lock_rank))
        memcpy(&held->sum.rank, (const uint8_t *)value.data + value.bytes - rest,
               sizeof held->sum.rank);
    const bool is_known = (rest == 0 && !held->is_reader) || env_level() >= FORMAT_LEVEL_PIECES;
    return is_known && held->sum.count <= RANGE_HELD_MAX ? 0 : -ERR_CORRUPT_DISK;
}

void range_held_key(const struct range_held *held, struct meta_key *ret_key)
{
    (held->is_reader ? key_reader : key_lock)(ret_key, held->pace->mg->id, held->ino, &held->owner);
}

uint64_t range_held_digest(const struct range_held *held)
{
    return range_held_has_pieces(held) ? held->sum.sum | 1
                                       : range_locks_digest(held->locks.list, held->locks.count);
}

uint32_t range_held_rows_max(const struct range_held *held)
{
    return range_held_has_pieces(held) ? 2 + held->sum.count / RANGE_PIECE_MIN : 1;
}

uint32_t range_held_weight(const struct range_held *held)
{
    const uint32_t count = held->sum.count + held->locks.count;
    return count ? count + KEY_RANGES : 0;
}

/* ---- reading -------------------------------------------------------------------------------- */

int range_pace(struct range_pace *pace, uint32_t ranges)
{
    struct fiber_mutex *slices = &pace->mg->service->lock_slices;
    pace->seen += ranges;
    if (pace->seen >= RANGES_FREE + (pace->is_long ? RANGES_SLICE : 0)) {
        pace->seen = 0;
        pace->is_long = true;
        fiber_mutex_lock(slices);
        fiber_yield();
        fiber_mutex_unlock(slices);
        if (pace->deadline_ns && env_now_ns() > pace->deadline_ns)
            return -ERR_BUSY;
    }
    return pace->mg->dead ? -ERR_NOT_PRIMARY : 0;
}

/* Goes over an owner's pieces. A row with ranges counts as his only piece. */
struct walk {
    const struct range_held *held;
    struct group_iter *iter;         /* NULL: he has none */
    const struct range_locks *locks; /* of the present piece */
    uint64_t seam;
    bool is_stored; /* it is a row of PIECE */
    struct range_locks *room;
};

static struct walk walk_begin(const struct range_held *held)
{
    struct walk walk = {.held = held, .locks = &held->locks, .seam = RANGE_LAST_MAX};
    if (range_held_has_pieces(held)) {
        walk.iter = group_iter_new(held->pace->mg->group);
        walk.locks = walk.room = mem_alloc(sizeof *walk.room);
    }
    return walk;
}

static void walk_end(struct walk *walk)
{
    if (walk->iter)
        group_iter_free(walk->iter);
    mem_free(walk->room);
}

/* Go to the piece that has this byte. */
static may_yield int walk_to(struct walk *walk, uint64_t byte, uint64_t *seen_seq)
{
    const struct range_held *held = walk->held;
    struct meta_group *mg = held->pace->mg;
    struct meta_key from, end;
    struct slice key, value;
    uint64_t seq;
    int result;
    if (!walk->iter)
        return 0;
    key_piece(&from, mg->id, held->ino, &held->owner, byte);
    key_piece(&end, mg->id, held->ino, &held->owner, UINT64_MAX);
    do { /* H4: a seam may be put where the iterator has passed deleted ones */
        if (mg->dead)
            return -ERR_NOT_PRIMARY;
        seq = group_end(mg->group).seq;
        group_iter_seek(walk->iter, key_slice(&from));
        result = group_iter_next(walk->iter, key_slice(&end), &key, &value, seen_seq);
    } while (result >= 0 && seq != group_end(mg->group).seq);
    if (result > 0 && !meta_row_is_valid(key, value))
        result = -ERR_CORRUPT_DISK;
    if (result < 0)
        return result;
    walk->is_stored = result > 0;
    walk->seam = walk->is_stored ? key_piece_seam(key) : RANGE_LAST_MAX;
    take_list(walk->room, walk->is_stored ? value : slice_of("", 0));
    return range_pace(held->pace, walk->locks->count);
}

int range_held_against(const struct range_held *held, const struct range_lock *range,
                       uint64_t *seen_seq, struct range_lock *ret_found)
{
    if (range->mode == RANGE_FREE)
        return 0;
    struct walk walk = walk_begin(held);
    int result = 0;
    for (uint64_t byte = range->first; byte <= range->last && result == 0; byte = walk.seam + 1) {
        result = walk_to(&walk, byte, seen_seq);
        const struct range_lock *found =
            result < 0 ? NULL : range_locks_against(walk.locks->list, walk.locks->count, range);
        if (found) {
            *ret_found = *found;
            result = 1;
        }
    }
    walk_end(&walk);
    return result;
}

int range_held_within(const struct range_held *held, const struct range_lock *range,
                      uint64_t *seen_seq, struct range_lock *ret_found)
{
    const struct range_lock any = {range->first, range->last, RANGE_EXCLUSIVE, 0};
    return range_held_against(held, &any, seen_seq, ret_found);
}

int range_held_block(const struct range_held *held, uint64_t round, uint64_t *seen_seq)
{
    struct range_waits *waits = &held->pace->mg->waits;
    struct walk walk = walk_begin(held);
    int result = 0;
    for (uint64_t byte = 0; byte <= RANGE_LAST_MAX && result == 0; byte = walk.seam + 1) {
        if (walk.iter)
            byte = range_waits_wanted(waits, round, held->ino, &held->owner, byte);
        if (byte > RANGE_LAST_MAX)
            break;
        result = walk_to(&walk, byte, seen_seq);
        if (result < 0)
            break;
        range_waits_hold(waits, round, held->ino, &held->owner, walk.locks);
        result = range_pace(held->pace, waits->count * walk.locks->count);
    }
    walk_end(&walk);
    return result;
}

int range_held_add_bytes(const struct range_held *held, const struct range_lock *range,
                         uint64_t *seen_seq, uint64_t *bytes)
{
    struct walk walk = walk_begin(held);
    int result = 0;
    for (uint64_t byte = range->first; byte <= range->last && result == 0; byte = walk.seam + 1) {
        result = walk_to(&walk, byte, seen_seq);
        for (uint32_t i = 0; result == 0 && i < walk.locks->count; i++) {
            const struct range_lock *lock = &walk.locks->list[i];
            const uint64_t first = MAX(lock->first, range->first);
            const uint64_t last = MIN(lock->last, range->last);
            *bytes += first <= last && lock->mode >= range->mode ? last - first + 1 : 0;
        }
    }
    walk_end(&walk);
    return result;
}

/* ---- changing ------------------------------------------------------------------------------- */

/* Pieces in a row that are made anew. */
struct change {
    struct disk_lock_sum rest; /* of the ranges in all other pieces */
    uint64_t seam;             /* the last one */
    uint32_t old_count;
    uint64_t old_seams[RANGE_PIECES_MAX]; /* of those that have rows */
    uint32_t kept_count;
    struct range_lock kept[KEPT_MAX]; /* their ranges, but for those inside the new one */
    uint32_t made_count;
    struct range_lock made[MADE_MAX];
};

/* Take the walk's piece into the change. -ERR_CORRUPT_DISK: H2 or H3 does not hold. */
static int take_piece(struct change *change, const struct walk *walk,
                      const struct range_lock *range)
{
    if (walk->is_stored) {
        if (change->old_count == RANGE_PIECES_MAX || walk->locks->count > change->rest.count)
            return -ERR_CORRUPT_DISK;
        change->old_seams[change->old_count++] = walk->seam;
        change->rest.count -= walk->locks->count;
    }
    change->seam = walk->seam;
    for (uint32_t i = 0; i < walk->locks->count; i++) {
        const struct range_lock *lock = &walk->locks->list[i];
        const uint32_t count = change->kept_count;
        change->rest.sum -= walk->is_stored ? range_lock_hash(lock) : 0;
        if (lock->first >= range->first && lock->last <= range->last)
            continue;
        if (count == KEPT_MAX || (count > 0 && change->kept[count - 1].last >= lock->first))
            return -ERR_CORRUPT_DISK;
        change->kept[change->kept_count++] = *lock;
    }
    return 0;
}

/* Read the pieces that change, and make their new list. */
static may_yield int plan(struct change *change, const struct range_held *held,
                          const struct range_lock *range, uint64_t *seen_seq)
{
    struct walk walk = walk_begin(held);
    int result;
    change->rest = held->sum;
    change->old_count = change->kept_count = 0;
    for (uint64_t byte = range->first - (range->first > 0);; byte = walk.seam + 1) {
        result = walk_to(&walk, byte, seen_seq);
        if (result == 0)
            result = take_piece(change, &walk, range);
        if (result < 0)
            break;
        const bool is_last = walk.seam == RANGE_LAST_MAX;
        if (!is_last && walk.seam <= range->last)
            continue;
        change->made_count = range_list_set(change->kept, change->kept_count, range, change->made);
        if (is_last || change->made_count >= RANGE_PIECE_MIN) /* H3 */
            break;
    }
    walk_end(&walk);
    return result;
}

static void put_pieces(const struct change *change, const struct range_held *held,
                       struct meta_txn *txn)
{
    const uint32_t count = (change->made_count + RANGE_LOCKS_MAX - 1) / RANGE_LOCKS_MAX;
    uint64_t seams[DEALT_MAX];
    struct meta_key key;
    for (uint32_t i = 0; i < count; i++) {
        const uint32_t from = change->made_count * i / count;
        const uint32_t end = change->made_count * (i + 1) / count;
        seams[i] = i == count - 1 ? change->seam : change->made[end - 1].last;
        key_piece(&key, held->pace->mg->id, held->ino, &held->owner, seams[i]);
        txn_put(txn, key_slice(&key),
                slice_of(&change->made[from], (end - from) * sizeof change->made[0]));
    }
    for (uint32_t old = 0; old < change->old_count; old++) {
        bool stays = false;
        for (uint32_t i = 0; i < count; i++)
            stays |= seams[i] == change->old_seams[old];
        key_piece(&key, held->pace->mg->id, held->ino, &held->owner, change->old_seams[old]);
        if (!stays)
            txn_del(txn, key_slice(&key));
    }
}

static may_yield int set_in_pieces(struct range_held *held, struct meta_txn *txn,
                                   const struct range_lock *range)
{
    struct change *change = mem_alloc(sizeof *change);
    int result = plan(change, held, range, &txn->seen_seq);
    if (result == 0 && change->rest.count + change->made_count > RANGE_HELD_MAX)
        result = -ENOLCK;
    if (result == 0) {
        struct disk_lock_sum sum = change->rest;
        sum.count += change->made_count;
        for (uint32_t i = 0; i < change->made_count; i++)
            sum.sum += range_lock_hash(&change->made[i]);
        if (sum.sum != held->sum.sum || sum.count != held->sum.count)
            put_pieces(change, held, txn);
        held->sum = sum;
        held->locks.count = 0;
    }
    mem_free(change);
    return result;
}

static void put_list(const struct range_held *held, struct meta_txn *txn, struct slice key)
{
    const struct disk_lock_rank rank = {.rank = held->sum.rank};
    const uint32_t bytes = held->locks.count * sizeof held->locks.list[0];
    uint8_t value[sizeof held->locks.list + sizeof rank];
    memcpy(value, held->locks.list, bytes);
    memcpy(value + bytes, &rank, sizeof rank);
    txn_put(txn, key, slice_of(value, bytes + (rank.rank ? sizeof rank : 0)));
}

/* L10 in range_row.c */
static bool only_reads(const struct range_held *held)
{
    const struct range_lock all = {0, RANGE_LAST_MAX, RANGE_SHARED, 0};
    return held->locks.count > 0 && !range_locks_against(held->locks.list, held->locks.count, &all);
}

int range_held_set(struct range_held *held, struct meta_txn *txn, const struct range_lock *range,
                   uint32_t may)
{
    const uint32_t changes = txn->batch.count;
    const uint64_t before = range_held_digest(held);
    const bool has_pieces = range_held_has_pieces(held);
    struct meta_key key;
    int result = has_pieces ? -ENOLCK : range_locks_set(&held->locks, range);
    if (result == -ENOLCK && (has_pieces || (may & RANGE_MAY_CUT)))
        result = set_in_pieces(held, txn, range);
    if (result < 0 || (range_held_digest(held) == before && txn->batch.count == changes))
        return result;
    const bool is_reader = only_reads(held) && (held->is_reader || (may & RANGE_MAY_READ));
    range_held_key(held, &key);
    if (range_held_digest(held) == 0 || (before != 0 && is_reader != held->is_reader))
        txn_del(txn, key_slice(&key));
    held->is_reader = is_reader;
    range_held_key(held, &key);
    if (range_held_has_pieces(held))
        txn_put(txn, key_slice(&key), slice_of(&held->sum, sizeof held->sum));
    else if (held->locks.count > 0)
        put_list(held, txn, key_slice(&key));
    return 0;
}

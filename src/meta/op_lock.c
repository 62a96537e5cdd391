/* SPDX-License-Identifier: MIT */
/* LOCK, GETLOCK, LOCK_CHASE: file locks (theory in range_row.c). */
#include "base/mem.h"
#include "base/plant.h"
#include "env/level.h"
#include "map/rights.h"
#include "map/site.h"
#include "meta/op.h"
#include "meta/open.h"
#include "meta/range_row.h"
#include "meta/recall.h"
#include "net/level.h"
#include "store/level.h"

enum { BLOCKERS_MAX = 16, KIN_MAX = 8 };
#define ALL_BLOCKERS UINT32_MAX

static int take_range(const struct meta_op *op, struct range_owner *ret_owner,
                      struct range_lock *ret_range)
{
    const struct wire_meta_req *req = op->req;
    const bool lasts = req->flags & META_LOCK_LASTS;
    *ret_owner = (struct range_owner){.session = req->session,
                                      .id = req->open_id,
                                      .flock = req->flags & META_LOCK_FLOCK,
                                      .lasts = lasts,
                                      .key = lasts ? op->request->caller.key : 0};
    *ret_range = (struct range_lock){.first = req->offset, .last = req->size, .mode = req->mode};
    if ((req->flags & META_LOCK_RECLAIMS) && (!lasts || ret_range->mode == RANGE_FREE))
        return -ERR_CORRUPT_WIRE;
    return range_lock_is_valid(ret_range) ? 0 : -ERR_CORRUPT_WIRE;
}

/* What stands against a lock, and what its owner has already. */
struct look {
    struct range_pace pace;
    struct range_lock range;
    struct range_held own;
    uint32_t blocker_count;
    struct range_owner blockers[BLOCKERS_MAX]; /* the first of them */
    struct wire_lock oldest; /* the first range in the way, of the one with the least rank */
    uint64_t oldest_rank;
    uint32_t kin_count;     /* rows of his other sessions that have some of the range */
    struct range_held *kin; /* the first KIN_MAX of them */
};

static void look_free(struct look *look)
{
    mem_free(look->kin);
    mem_free(look);
}

static may_yield int look_at_own(struct look *look, const struct range_held *held,
                                 uint64_t *seen_seq)
{
    struct range_lock found;
    if (range_owner_is(&held->owner, &look->own.owner)) {
        look->own = *held;
        return 0;
    }
    if (!range_owner_is_kin(&held->owner, &look->own.owner))
        return 0;
    const int result = range_held_within(held, &look->range, seen_seq, &found);
    if (result > 0 && ++look->kin_count <= KIN_MAX) {
        look->kin = mem_realloc(look->kin, look->kin_count * sizeof *look->kin);
        look->kin[look->kin_count - 1] = *held;
    }
    return MIN(result, 0);
}

static may_yield int look_at_rival(struct look *look, const struct range_held *held,
                                   uint64_t *seen_seq)
{
    const struct range_owner *own = &look->own.owner;
    const bool is_older = look->blocker_count == 0 || held->sum.rank < look->oldest_rank;
    struct range_lock found;
    if (held->owner.flock != own->flock || range_owner_is(&held->owner, own) ||
        range_owner_is_kin(&held->owner, own) || (look->blocker_count == BLOCKERS_MAX && !is_older))
        return 0;
    const int result = range_held_against(held, &look->range, seen_seq, &found);
    if (result <= 0)
        return result;
    if (is_older) {
        look->oldest = (struct wire_lock){held->owner.session, held->owner.id, found};
        look->oldest_rank = held->sum.rank;
    }
    if (look->blocker_count < BLOCKERS_MAX)
        look->blockers[look->blocker_count++] = held->owner;
    return 0;
}

static may_yield int look_at_rows(struct look *look, uint32_t enough, uint64_t *seen_seq)
{
    struct range_rows *rows = range_rows_new(&look->pace, look->own.ino);
    int result;
    range_rows_own(rows, &look->own.owner);
    while ((result = range_rows_next(rows, seen_seq)) > 0 &&
           (result = look_at_own(look, &rows->held, seen_seq)) == 0)
        continue;
    range_rows_rivals(rows, look->own.owner.flock, look->range.mode);
    while (result == 0 && look->range.mode != RANGE_FREE && look->blocker_count < enough &&
           (result = range_rows_next(rows, seen_seq)) > 0)
        result = look_at_rival(look, &rows->held, seen_seq);
    range_rows_free(rows);
    return result;
}

/* enough: so many blockers end the look. 0; -EIO: the owner has not what it believes to have (L4).
 * End *ret_look with look_free. */
static may_yield int look_up(struct meta_op *op, uint32_t enough, uint64_t *seen_seq,
                             struct look **ret_look)
{
    struct look *look = mem_zalloc(sizeof *look);
    look->pace = (struct range_pace){.mg = op->mg, .deadline_ns = op->deadline_ns};
    look->own.pace = &look->pace;
    look->own.ino = op->req->ino;
    int result = take_range(op, &look->own.owner, &look->range);
    if (result == 0)
        result = look_at_rows(look, enough, seen_seq);
    const uint64_t digest = range_held_digest(&look->own);
    if (result == 0 && op->req->change != 0 && op->req->change != digest &&
        !PLANT(META_LOCK_LOSS_HIDDEN))
        result = -EIO;
    if (result < 0)
        look_free(look);
    else
        *ret_look = look;
    return result;
}

/* -ENOENT unless he has the whole range already. By L6 no byte is counted twice. */
static may_yield int check_reclaim(const struct look *look, uint64_t *seen_seq)
{
    const struct range_lock *range = &look->range;
    uint64_t bytes = 0;
    int result = range_held_add_bytes(&look->own, range, seen_seq, &bytes);
    for (uint32_t i = 0; i < look->kin_count && result == 0; i++)
        result = range_held_add_bytes(&look->kin[i], range, seen_seq, &bytes);
    return result == 0 && bytes != range->last - range->first + 1 ? -ENOENT : result;
}

/* V1 in map/level.c. The record goes to our disk, and to the members. */
static bool level_has_pieces(const struct meta_op *op)
{
    const uint32_t level =
        MIN(store_level(group_store(op->mg->group)), rpc_level(op->service->rpc));
    return (PLANT(LEVEL_PIECES_EARLY) ? env_level() : level) >= FORMAT_LEVEL_PIECES;
}

/* L6. Take the range out of his other rows, as look has them. */
static may_yield int trim_kin(const struct meta_op *op, struct meta_txn *txn, struct look *look)
{
    const struct range_lock gone = {.first = look->range.first, .last = look->range.last};
    int result = op->req->flags & META_LOCK_RECLAIMS ? check_reclaim(look, &txn->seen_seq) : 0;
    for (uint32_t i = 0; i < look->kin_count && result == 0; i++)
        result =
            range_held_set(&look->kin[i], txn, &gone, level_has_pieces(op) ? RANGE_MAY_CUT : 0);
    return result;
}

static int64_t weight_of(const struct look *look)
{
    int64_t weight = range_held_weight(&look->own);
    for (uint32_t i = 0; i < look->kin_count; i++)
        weight += range_held_weight(&look->kin[i]);
    return weight;
}

/* What the owner's row may become. */
static uint32_t freedom_of(const struct meta_op *op, bool is_new)
{
    if (!level_has_pieces(op))
        return 0;
    return (op->request->peer_level >= FORMAT_LEVEL_PIECES ? RANGE_MAY_CUT : 0) |
           (is_new || op->mg->getlocks == 0 ? RANGE_MAY_READ : 0); /* L10 */
}

static may_yield int change_rows(struct meta_op *op, struct meta_txn *txn, struct look *look)
{
    const bool is_new = range_held_digest(&look->own) == 0;
    const uint32_t in_pieces = look->own.sum.count;
    if (look->range.mode == RANGE_FREE && !(op->req->flags & META_LOCK_TAKES))
        look->kin_count = 0; /* L7 */
    if (look->kin_count > KIN_MAX)
        return -ENOLCK;
    const bool moves = look->kin_count > 0;
    const int64_t weight = weight_of(look);
    if (is_new && level_has_pieces(op)) /* L8 */
        look->own.sum.rank = group_end(op->mg->group).seq + 1;
    int result = trim_kin(op, txn, look);
    if (result == 0)
        result = range_held_set(&look->own, txn, &look->range, freedom_of(op, is_new));
    if (result == 0 && txn->batch.used > RANGE_RECORD_BYTES_MAX) /* only with kin */
        return -ENOLCK;
    if (result == 0 && look->own.sum.count > in_pieces && !moves)
        result = range_check_room(op->mg); /* he would leave nothing of the reserve to others */
    if (result == 0)
        result = range_grow(op->mg, weight_of(look) - weight, moves);
    if (result < 0)
        return result;
    if (!txn_empty(txn) && look->range.mode != RANGE_EXCLUSIVE && (!is_new || moves))
        txn->unlocked_ino = op->req->ino; /* perhaps there is less now */
    if (range_held_has_pieces(&look->own))
        op->rep.attr.change = range_held_digest(&look->own); /* the request's row keeps attr */
    return 0;
}

/* L2. A client that has lost its connection may ask before it has registered its files again. */
static bool may_lock(const struct meta_op *op)
{
    return op->req->mode == RANGE_FREE || env_now_ns() < meta_grace_end_ns(op->mg) ||
           meta_open_by(op->mg, op->req->ino, op->req->session, 0);
}

/* Anybody may open a file for nothing. Only who may use its bytes may keep others from them. */
static int check_locker(const struct meta_op *op, const struct txn_inode *inode)
{
    if (S_ISREG(inode->row.mode) && op_check_use(op, inode->ino, &inode->row, CAP_READS) < 0 &&
        op_check_use(op, inode->ino, &inode->row, CAP_WRITES) < 0)
        return -EACCES;
    if (map_view_refuses_locks(map_client_view(op->service->map), inode->row.volume))
        return -ENOLCK; /* it would not hold on the other site */
    return 0;
}

/* A mount's locks end with its session. */
static bool plays_gateway(const struct meta_op *op)
{
    const struct rpc_caller *caller = &op->request->caller;
    return (op->req->flags & META_LOCK_LASTS) && caller->role == KEY_MOUNT &&
           !map_view_is_gateway(map_client_view(op->service->map), caller->key);
}

may_yield int op_lock(struct meta_op *op, struct meta_txn *txn)
{
    struct txn_inode *inode;
    struct look *look;
    if (plays_gateway(op))
        return -EPERM;
    int result = may_lock(op) ? txn_shard(txn, op->req->ino, 0, &inode) : -ERR_BUSY;
    if (result == -ESTALE && op->req->mode == RANGE_FREE)
        return 0; /* its locks are swept */
    if (result == 0 && op->req->mode != RANGE_FREE)
        result = check_locker(op, inode);
    if (result == 0)
        result = look_up(op, 1, &txn->seen_seq, &look);
    if (result < 0)
        return result;
    if (op->mg->dead) {
        result = -ERR_NOT_PRIMARY;
    } else if (look->blocker_count > 0 && !PLANT(META_LOCKS_SHARED)) { /* L1 */
        result = op->req->flags & META_LOCK_RECLAIMS ? -ENOENT : -EAGAIN;
        if ((op->req->flags & META_LOCK_WAITS) &&
            range_waits_add(&op->mg->waits, op->req->ino, &look->own.owner, &look->range))
            range_wake(op->mg, op->req->ino);
    } else {
        if (range_waits_remove(&op->mg->waits, op->req->ino, &look->own.owner, &look->range))
            range_wake(op->mg, op->req->ino);
        result = change_rows(op, txn, look);
    }
    look_free(look);
    return result;
}

may_yield int op_getlock(struct meta_op *op)
{
    struct disk_inode row;
    struct meta_key key;
    struct look *look;
    key_of_ino(&key, op->mg->id, META_TABLE_INODE, op->req->ino);
    op->mg->getlocks++; /* L10. A move that has begun ends during the wait. */
    int result = meta_lock_wait(op->mg, key_slice(&key), true, op->deadline_ns); /* L3 */
    if (result == 0)
        result = op_inode(op, op->req->ino, &row);
    if (result == 0)
        result = look_up(op, ALL_BLOCKERS, &op->seen_seq, &look);
    op->mg->getlocks--;
    if (result < 0)
        return result;
    struct wire_lock found = look->oldest;
    result = look->blocker_count > 0;
    if (look->range.mode == RANGE_FREE && range_held_has_pieces(&look->own)) {
        found = (struct wire_lock){.session = look->own.owner.session, .owner = look->own.owner.id};
        result = range_held_within(&look->own, &look->range, &op->seen_seq, &found.range);
    }
    if (result > 0)
        memcpy(peer_bytes_add(&op->tail, sizeof found), &found, sizeof found);
    look_free(look);
    return MIN(result, 0);
}

/* ---- deadlocks (theory in client/deadlock.c) ------------------------------------------------ */

/* Does the holder wait, in the end, for the one who asks? Its client knows what it waits for. */
static may_yield void ask_holder(struct meta_op *op, const struct range_owner *holder,
                                 struct wire_chase *chase)
{
    const struct wire_lock_call_req req = {
        .ino = op->req->ino,
        .owner = holder->id,
        .flags = LOCK_CALL_CHASE,
        .chase = *chase,
    };
    struct wire_lock_call_rep reply;
    struct rpc_call call = {
        .type = RPC_LOCK_CALL, .body = &req, .deadline_ns = env_now_ns() + LOCK_CHASE_NS};
    int result = rpc_call_session(op->service->rpc, holder->session, &call);
    if (result >= 0 && rpc_reply_body(&call, &reply, sizeof reply, NULL))
        *chase = reply.chase;
    rpc_call_fini(&call);
}

/* Theory in client/closing.c. A silent holder stays. One whose process is being replaced is asked
 * again. So is one who has yet to find a new primary. */
static may_yield uint32_t ask_closed(struct meta_op *op, const struct range_owner *holder,
                                     const struct wire_chase *chase)
{
    const struct wire_lock_call_req req = {
        .ino = op->req->ino,
        .owner = holder->id,
        .flags = LOCK_CALL_CLOSED | (holder->flock ? LOCK_CALL_FLOCK : 0),
        .chase = *chase,
    };
    const uint64_t deadline_ns = env_now_ns() + LOCK_CHASE_NS;
    int result;
    if (holder->lasts)
        return HOLDERS_STAY; /* NFS clients wait for their closes */
    do {
        struct rpc_call call = {.type = RPC_LOCK_CALL, .body = &req, .deadline_ns = deadline_ns};
        result = rpc_call_session(op->service->rpc, holder->session, &call);
        rpc_call_fini(&call);
    } while (result == -ERR_CONN_LOST &&
             recall_awaits_return(op->mg, holder->session, deadline_ns));
    return result == -ENOENT ? HOLDERS_GONE : result == -EAGAIN ? HOLDERS_LEAVE : HOLDERS_STAY;
}

static may_yield uint32_t ask_all_closed(struct meta_op *op, const struct look *look,
                                         const struct wire_chase *chase)
{
    uint32_t least = HOLDERS_GONE;
    for (uint32_t i = 0; i < look->blocker_count && least != HOLDERS_STAY; i++) {
        const uint32_t said = ask_closed(op, &look->blockers[i], chase);
        least = MIN(least, said);
    }
    return least;
}

may_yield int op_lock_chase(struct meta_op *op)
{
    struct wire_chase chase;
    struct look *look;
    if (op->value.bytes != sizeof chase)
        return -ERR_CORRUPT_WIRE;
    memcpy(&chase, op->value.data, sizeof chase);
    int result = look_up(op, BLOCKERS_MAX, &op->seen_seq, &look);
    if (result < 0)
        return result;
    if (op->req->valid == LOCK_CALL_CLOSED) /* no steps are left, so no deadlock is chased */
        chase = (struct wire_chase){.found = ask_all_closed(op, look, &chase)};
    for (uint32_t i = 0; i < look->blocker_count && !chase.found && chase.steps > 0; i++) {
        const struct range_owner *holder = &look->blockers[i];
        chase.steps--;
        if (holder->session == chase.session && holder->id == chase.owner)
            chase.found = 1;
        else
            ask_holder(op, holder, &chase);
    }
    look_free(look);
    memcpy(peer_bytes_add(&op->tail, sizeof chase), &chase, sizeof chase);
    return 0;
}

/* SPDX-License-Identifier: MIT */
/* LOCK, GETLOCK, LOCK_CHASE: file locks (theory in range_row.c). */
#include "base/mem.h"
#include "base/plant.h"
#include "map/site.h"
#include "meta/op.h"
#include "meta/open.h"
#include "meta/range_row.h"

enum { OWNERS_MAX = 4096, BLOCKERS_MAX = 16 };

static int take_range(const struct meta_op *op, struct range_owner *ret_owner,
                      struct range_lock *ret_range)
{
    const struct wire_meta_req *req = op->req;
    *ret_owner = (struct range_owner){req->session, req->open_id, req->flags & META_LOCK_FLOCK};
    *ret_range = (struct range_lock){.first = req->offset, .last = req->size, .mode = req->mode};
    return range_lock_is_valid(ret_range) ? 0 : -ERR_CORRUPT_WIRE;
}

/* What stands against a lock, and what its owner has already. */
struct look {
    struct range_owner owner;
    struct range_lock range;
    struct range_locks own;
    uint32_t owner_count;
    uint32_t blocker_count;
    struct range_owner blockers[BLOCKERS_MAX]; /* the first of them */
    struct range_lock blocked_by;              /* a range of the first */
};

static void look_at(struct look *look, const struct range_rows *rows)
{
    look->owner_count++;
    if (range_owner_is(&rows->owner, &look->owner)) {
        look->own = rows->locks;
        return;
    }
    if (rows->owner.flock != look->owner.flock)
        return;
    const struct range_lock *against =
        range_locks_against(rows->locks.list, rows->locks.count, &look->range);
    if (!against || look->blocker_count == BLOCKERS_MAX)
        return;
    if (look->blocker_count == 0)
        look->blocked_by = *against;
    look->blockers[look->blocker_count++] = rows->owner;
}

/* 0; -EIO: the owner has not what it believes to have (L4). End *ret_look with mem_free. */
static may_yield int look_up(struct meta_op *op, uint64_t *seen_seq, struct look **ret_look)
{
    struct look *look = mem_zalloc(sizeof *look);
    int result = take_range(op, &look->owner, &look->range);
    if (result == 0) {
        struct range_rows *rows = range_rows_new(op->mg, op->req->ino);
        while ((result = range_rows_next(rows, seen_seq)) > 0)
            look_at(look, rows);
        range_rows_free(rows);
    }
    uint64_t digest = range_locks_digest(look->own.list, look->own.count);
    if (result == 0 && op->req->change != 0 && op->req->change != digest &&
        !PLANT(META_LOCK_LOSS_HIDDEN))
        result = -EIO;
    if (result < 0)
        mem_free(look);
    else
        *ret_look = look;
    return result;
}

static int change_row(struct meta_op *op, struct meta_txn *txn, struct look *look)
{
    uint64_t before = range_locks_digest(look->own.list, look->own.count);
    if (before == 0 && look->range.mode != RANGE_FREE && look->owner_count >= OWNERS_MAX)
        return -ENOLCK;
    int result = range_locks_set(&look->own, &look->range);
    if (result < 0 || range_locks_digest(look->own.list, look->own.count) == before)
        return result;
    struct meta_key key;
    key_lock(&key, op->mg->id, op->req->ino, &look->owner);
    if (look->own.count > 0)
        txn_put(txn, key_slice(&key),
                slice_of(look->own.list, look->own.count * sizeof look->own.list[0]));
    else
        txn_del(txn, key_slice(&key));
    if (look->range.mode != RANGE_EXCLUSIVE) /* perhaps there is less than before */
        txn->unlocked_ino = op->req->ino;
    return 0;
}

/* L2. A client that has lost its connection may ask before it has registered its files again. */
static bool may_lock(const struct meta_op *op)
{
    return op->req->mode == RANGE_FREE || env_now_ns() < meta_grace_end_ns(op->mg) ||
           meta_open_by(op->mg, op->req->ino, op->req->session);
}

may_yield int op_lock(struct meta_op *op, struct meta_txn *txn)
{
    struct txn_inode *inode;
    struct look *look;
    int result = may_lock(op) ? txn_inode(txn, op->req->ino, &inode) : -ERR_BUSY;
    if (result == -ESTALE && op->req->mode == RANGE_FREE)
        return 0; /* its locks are swept */
    if (result == 0 && op->req->mode != RANGE_FREE &&
        map_view_refuses_locks(map_client_view(op->service->map), inode->row.volume))
        return -ENOLCK; /* it would not hold on the other site */
    if (result == 0)
        result = look_up(op, &txn->seen_seq, &look);
    if (result < 0)
        return result;
    if (op->mg->dead) {
        result = -ERR_NOT_PRIMARY;
    } else if (look->blocker_count > 0 && !PLANT(META_LOCKS_SHARED)) { /* L1 */
        result = -EAGAIN;
        if (op->req->flags & META_LOCK_WAITS)
            range_waits_add(&op->mg->waits, op->req->ino, &look->owner, &look->range);
    } else {
        range_waits_remove(&op->mg->waits, op->req->ino, &look->owner, &look->range);
        result = change_row(op, txn, look);
    }
    mem_free(look);
    return result;
}

may_yield int op_getlock(struct meta_op *op)
{
    struct disk_inode row;
    struct meta_key key;
    struct look *look;
    key_of_ino(&key, op->mg->id, META_TABLE_INODE, op->req->ino);
    int result = meta_lock_wait(op->mg, key_slice(&key), true, op->deadline_ns); /* L3 */
    if (result == 0)
        result = op_inode(op, op->req->ino, &row);
    if (result == 0)
        result = look_up(op, &op->seen_seq, &look);
    if (result < 0)
        return result;
    if (look->blocker_count > 0) {
        const struct wire_lock found = {
            .session = look->blockers[0].session,
            .owner = look->blockers[0].id,
            .range = look->blocked_by,
        };
        memcpy(peer_bytes_add(&op->tail, sizeof found), &found, sizeof found);
    }
    mem_free(look);
    return 0;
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

may_yield int op_lock_chase(struct meta_op *op)
{
    struct wire_chase chase;
    struct look *look;
    if (op->value.bytes != sizeof chase)
        return -ERR_CORRUPT_WIRE;
    memcpy(&chase, op->value.data, sizeof chase);
    int result = look_up(op, &op->seen_seq, &look);
    if (result < 0)
        return result;
    for (uint32_t i = 0; i < look->blocker_count && !chase.found && chase.steps > 0; i++) {
        const struct range_owner *holder = &look->blockers[i];
        chase.steps--;
        if (holder->session == chase.session && holder->id == chase.owner)
            chase.found = 1;
        else
            ask_holder(op, holder, &chase);
    }
    mem_free(look);
    memcpy(peer_bytes_add(&op->tail, sizeof chase), &chase, sizeof chase);
    return 0;
}

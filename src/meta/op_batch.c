/* SPDX-License-Identifier: MIT */
/* BATCH: the steps that a mount has taken in its delegated directories (theory in delegation.c).
 *
 * A step is an ordinary verb, with the same checks. All steps run in one transaction, so they make
 * one record, and a row that several of them change is written once. If one fails, none happens.
 * The mount then sends fewer at a time, until it has found that one.
 *
 * A step of a mount that was fenced meets a directory that is no longer the mount's. It has to come
 * alone, and then has leases recalled like any other change. */
#include <sys/stat.h>

#include "base/mem.h"
#include "base/plant.h"
#include "map/site.h"
#include "meta/op.h"

enum {
    STEP_INODES = 4, /* of a rename */
    GROW_FLAGS = META_WRITER | META_ALONE | META_WRITER_ENDS | META_WRITTEN | META_HOLES |
                 META_INSIDE | META_UNCHANGED,
};
/* The trash goes by the time of a step, so the mount's clock is believed only so far. */
#define CLOCK_ERROR_NS (60 * NS_PER_S)

static const struct {
    uint32_t flags; /* of the request, that count */
    bool is_step;
    bool makes;
    bool grows; /* it needs room */
} kinds[RPC_TYPE_MAX + 1] = {
    [RPC_CREATE] = {META_CREATE_EXCL, true, true, true},
    [RPC_MKNOD] = {0, true, true, true},
    [RPC_MKDIR] = {0, true, true, true},
    [RPC_SYMLINK] = {0, true, true, true},
    [RPC_LINK] = {0, true, false, true},
    [RPC_UNLINK] = {0, true, false, false},
    [RPC_RMDIR] = {0, true, false, false},
    [RPC_RENAME] = {META_RENAME_NOREPLACE, true, false, false},
    [RPC_SETATTR] = {0, true, false, false},
    [RPC_INLINE_WRITE] = {META_UNCHANGED, true, false, true},
    [RPC_GROW] = {GROW_FLAGS, true, false, false},
};

/* Count the steps, and see whether one needs room. -ERR_CORRUPT_WIRE. */
static int survey(struct slice steps, bool *ret_grows)
{
    struct reader reader;
    struct wire_step step;
    struct slice tail;
    int count = 0;
    reader_init(&reader, steps.data, steps.bytes);
    *ret_grows = false;
    for (; wire_step_next(&reader, &step, &tail); count++) {
        if (step.type > RPC_TYPE_MAX || !kinds[step.type].is_step)
            return -ERR_CORRUPT_WIRE;
        *ret_grows |= kinds[step.type].grows;
    }
    const bool fits = count > 0 && count <= BATCH_STEPS_MAX && steps.bytes <= BATCH_BYTES_MAX;
    return reader_ok(&reader) && fits ? count : -ERR_CORRUPT_WIRE;
}

static bool is_here(const struct meta_op *op, uint64_t ino)
{
    uint32_t group;
    return ino == 0 || (meta_group_of_ino(op->service, ino, &group) == 0 && group == op->mg->id);
}

/* The number is the session's, fits the directory, and no inode has it. */
static may_yield int check_made(struct meta_op *op, struct meta_txn *txn,
                                const struct wire_step *step)
{
    struct txn_inode *inode;
    const uint64_t number = step->made & (META_INO_DIR - 1);
    const uint64_t kind = step->type == RPC_MKDIR ? META_INO_DIR : 0;
    if (step->made != ((uint64_t)ino_slot(step->req.ino) << META_INO_BITS | kind | number) ||
        step->proof != op_numbers_proof(op, number))
        return -EACCES;
    txn->reaping = true;
    const int result = txn_inode(txn, step->made, &inode);
    txn->reaping = false;
    return result == -ESTALE ? 0 : result < 0 ? result : -EEXIST;
}

static may_yield int check_name(struct meta_txn *txn, uint64_t dir, struct slice name, uint64_t ino)
{
    struct txn_dentry *dentry;
    const int result = txn_dentry(txn, dir, name, &dentry);
    return result < 0 || dentry->row.ino == ino ? result : -ERR_CHANGED;
}

/* Else the error of a step would tell a key for one volume which names another volume has. */
static may_yield bool is_hidden(struct meta_op *op, uint64_t ino)
{
    struct disk_inode row;
    return op->rights.volume != 0 && ino != 0 && op_peek_inode(op, ino, &row) == -EACCES;
}

/* No directory gets another parent by a step. The check for loops does not see what earlier steps
 * have moved. */
static may_yield int check_rename(struct meta_op *op, struct meta_txn *txn,
                                  const struct wire_step *step)
{
    struct txn_dentry *from;
    const int result = txn_dentry(txn, step->req.ino, op->name, &from);
    if (result == 0 && S_ISDIR(from->row.mode) && step->req.ino != step->req.ino2)
        return -ERR_CORRUPT_WIRE;
    return result < 0 ? result : check_name(txn, step->req.ino2, op->name2, step->named2);
}

/* Is all as the mount has found it? */
static may_yield int check_step(struct meta_op *op, struct meta_txn *txn,
                                const struct wire_step *step)
{
    const struct wire_meta_req *req = &step->req;
    const bool has_name = meta_verb(step->type)->flags & META_VERB_NAME;
    const uint64_t subject = wire_step_subject(step);
    struct txn_inode *inode;
    if (!is_here(op, req->ino) || !is_here(op, req->ino2) || !is_here(op, step->named) ||
        !is_here(op, step->named2) || has_name != (req->name_bytes > 0) ||
        (kinds[step->type].makes && (step->named != 0 || req->name2_bytes > 0)) ||
        (step->type == RPC_RENAME && req->ino2 == 0))
        return -ERR_CORRUPT_WIRE;
    if (is_hidden(op, req->ino) || is_hidden(op, req->ino2))
        return -EACCES;
    int result = kinds[step->type].makes ? check_made(op, txn, step) : 0;
    if (PLANT(META_STEP_BLIND))
        return result;
    if (result == 0 && has_name)
        result = check_name(txn, req->ino, op->name, step->named);
    if (result == 0 && step->type == RPC_RENAME)
        result = check_rename(op, txn, step);
    if (result < 0 || subject == 0)
        return result;
    result = txn_inode(txn, subject, &inode);
    if (result < 0)
        return result;
    const bool same = step->change == 0 || step->change == inode->row.change;
    return same && inode->row.nlink > 0 ? 0 : -ERR_CHANGED;
}

/* The mount has not opened the file at the server, and needs a capability for its objects. */
static may_yield int reply_leased(struct meta_op *op, struct meta_txn *txn)
{
    const struct wire_attr *attr = &op->rep.attr;
    struct txn_inode *inode;
    const int result = txn_inode(txn, attr->ino, &inode);
    if (result < 0)
        return result;
    const struct wire_leased leased = {
        .ino = attr->ino,
        .place = attr->place,
        .spread_proof = attr->spread_proof,
        .cap = op_sign(op, inode->ino, &inode->row, CAP_READS | CAP_WRITES),
    };
    memcpy(peer_bytes_add(&op->tail, sizeof leased), &leased, sizeof leased);
    return 0;
}

/* op->req is that of the step. */
static may_yield int take_step(struct meta_op *op, struct meta_txn *txn,
                               const struct wire_step *step, struct slice tail)
{
    const struct meta_verb *verb = meta_verb(step->type);
    int result = op_decode(op, verb, tail);
    op->made = step->made;
    op->grows = step->type == RPC_GROW;
    txn->asker.dir = step->req.ino;
    if (result == 0)
        result = check_step(op, txn, step);
    if (result == 0)
        result = verb->change(op, txn);
    if (result == -ERR_ELSEWHERE) /* it was split while the mount was fenced */
        result = -ERR_CHANGED;
    if (result == 0 && txn->part_count > 0)
        result = -EXDEV;
    if (result == 0 && step->type == RPC_MKDIR && txn->delegated)
        result = delegation_extend(op->mg, op->req->session, step->made);
    if (result == 0 && op->grows && (op->req->flags & META_WRITER))
        result = reply_leased(op, txn);
    return result;
}

static may_yield int take_steps(struct meta_op *op, struct meta_txn *txn)
{
    const struct wire_meta_req *req = op->req;
    const struct slice steps = op->value;
    const uint64_t now_ns = op->now.ns;
    struct reader reader;
    struct wire_step step;
    struct slice tail;
    int result = 0;
    reader_init(&reader, steps.data, steps.bytes);
    while (result == 0 && wire_step_next(&reader, &step, &tail)) {
        step.req.session = req->session;
        step.req.shard = 0;
        if (step.type == RPC_GROW)
            step.req.lives = 0; /* its bytes cannot be written again; step.change guards it */
        step.req.slot = req->slot;
        step.req.slot_seq = req->slot_seq;
        step.req.flags &= kinds[step.type].flags | META_CRED_CHECKED;
        op->req = &step.req;
        op->now.ns = MAX(step.now.ns, now_ns - CLOCK_ERROR_NS);
        op->now.ns = MIN(op->now.ns, now_ns + CLOCK_ERROR_NS);
        result = take_step(op, txn, &step, tail);
    }
    op->req = req;
    op->value = steps;
    op->now.ns = now_ns;
    op->rep = (struct wire_meta_rep){0};
    return result;
}

may_yield int op_batch(struct meta_op *op, struct meta_txn *txn)
{
    bool grows;
    const int count = survey(op->value, &grows);
    if (count < 0)
        return count;
    if (map_rights_renumber(&op->rights) || op->applies)
        return -EACCES;
    const int room = grows ? store_reserve(group_store(op->mg->group), 0, STORE_GROWS) : 0;
    int result = op_reply_delegations(op);
    txn_take_steps(txn, (uint32_t)count, STEP_INODES);
    if (result == 0)
        result = take_steps(op, txn);
    if (result < 0)
        return result;
    const uint32_t volume = txn->inodes[0].row.volume;
    for (uint32_t i = 1; i < txn->inode_count; i++) {
        if (txn->inodes[i].row.volume != volume)
            return -EXDEV; /* the map is asked about one (N3 of map/retain.c) */
    }
    const bool fits = room == 0 && map_view_delegates(map_client_view(op->service->map), volume);
    txn->unlimited = txn->delegated && delegation_excuses(op->mg, op->req->session, fits);
    return txn->unlimited ? 0 : room;
}

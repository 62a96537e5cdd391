/* SPDX-License-Identifier: MIT */
/* The way of a request through the service (picture in meta.c). */
#include "meta/op.h"

#include <sys/stat.h>

#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "data/cap.h"
#include "format/xattr_name.h"
#include "map/site.h"
#include "meta/accessed.h"
#include "meta/ancestor.h"
#include "meta/clone.h"
#include "meta/feed.h"
#include "meta/open.h"
#include "meta/orphan.h"
#include "meta/past.h"
#include "meta/recall.h"
#include "meta/range_row.h"
#include "meta/replay.h"
#include "meta/rival.h"
#include "meta/shard.h"
#include "meta/snapshot.h"
#include "meta/stranger.h"
#include "meta/stray.h"
#include "meta/take.h"
#include "meta/writer.h"

enum { RETRY_PAUSE_MIN_US = 200, RETRY_PAUSE_MAX_US = 50000 };

/* ---- decoding ----------------------------------------------------------------------------- */

bool op_name_is_parent(struct slice name)
{
    return slice_equal(name, slice_of("..", 2));
}

int op_check_name(struct slice name)
{
    if (name.bytes > META_NAME_MAX)
        return -ENAMETOOLONG;
    if (name.bytes == 0)
        return -ENOENT;
    const char *text = name.data;
    if (memchr(text, '/', name.bytes) || memchr(text, 0, name.bytes))
        return -EINVAL;
    if (text[0] == '.' && (name.bytes == 1 || (name.bytes == 2 && text[1] == '.')))
        return -EINVAL;
    return 0;
}

static int check_label(struct slice label)
{
    const uint8_t *end = memchr(label.data, 0, label.bytes);
    if (!end)
        return -ERR_CORRUPT_WIRE;
    return xattr_name_check(slice_of(label.data, (size_t)(end - (const uint8_t *)label.data)));
}

/* The list of a volume's snapshots has that name in its directory. */
static int check_list_name(const struct meta_op *op, uint64_t dir, struct slice name)
{
    const struct slice list = slice_of(META_SNAPSHOTS_NAME, strlen(META_SNAPSHOTS_NAME));
    const struct map_view *view = map_client_view(op->service->map);
    return slice_equal(name, list) && map_view_volume_at(view, dir) ? -EPERM : 0;
}

/* Only servers ask without a session. They only read, and get nothing that a session holds. */
static bool needs_session(const struct meta_op *op, const struct meta_verb *verb)
{
    const enum rpc_type type = verb->type;
    return op->request->caller.role != KEY_NODE || verb->change || (op->req->flags & META_LEASE) ||
           type == RPC_OPEN || type == RPC_RELEASE || type == RPC_DELEGATE ||
           type == RPC_DELEGATIONS;
}

/* check_volume judges the inode as the request's snapshot sees it. So a verb that reads what is
 * there now must not name one. Verbs for any inode judge by themselves. */
static int check_snapshot(const struct wire_meta_req *req, const struct meta_verb *verb)
{
    if (req->snapshot == 0)
        return 0;
    if (verb->change)
        return -EROFS;
    switch ((int)verb->type) {
    case RPC_LOOKUP:
    case RPC_GETATTR:
    case RPC_READLINK:
    case RPC_OPEN:
    case RPC_READDIR:
    case RPC_GETXATTR:
    case RPC_LISTXATTR:
    case RPC_INLINE_READ:
    case RPC_SYNC:
    case RPC_GETLOCK:
    case RPC_ANCESTOR:
        return 0;
    default:
        return verb->flags & META_VERB_ANY_INO ? 0 : -EINVAL;
    }
}

static int check_names(struct meta_op *op, const struct meta_verb *verb)
{
    const bool parent = (verb->flags & META_VERB_PARENT) && op_name_is_parent(op->name);
    int result = (verb->flags & META_VERB_NAME) && !parent ? op_check_name(op->name) : 0;
    if (result == 0 && (verb->flags & META_VERB_NAME2))
        result = op_check_name(op->name2);
    op->misnamed = result < 0;
    return result;
}

int op_decode(struct meta_op *op, const struct meta_verb *verb, struct slice tail)
{
    const struct wire_meta_req *req = op->req;
    struct reader reader;
    reader_init(&reader, tail.data, tail.bytes);
    op->name = slice_of(reader_take(&reader, req->name_bytes), req->name_bytes);
    op->name2 = slice_of(reader_take(&reader, req->name2_bytes), req->name2_bytes);
    if (!reader_ok(&reader) || req->group_count > META_GROUPS_MAX)
        return -ERR_CORRUPT_WIRE;
    op->cred.group_count = req->group_count;
    reader_copy(&reader, op->cred.groups, req->group_count * sizeof op->cred.groups[0]);
    op_take_caller(op);
    op->value = slice_of(reader_take(&reader, req->value_bytes), req->value_bytes);
    if (!reader_ok(&reader) || req->ino == 0 ||
        (req->shard > 0 && (req->shard >= SHARD_NUMBERS || !shard_takes(verb))))
        return -ERR_CORRUPT_WIRE;
    if (req->session == 0 && needs_session(op, verb))
        return -ERR_CORRUPT_WIRE;
    if (verb->change && (req->slot >= META_SLOTS_PER_SESSION || req->slot_seq == 0))
        return -ERR_CORRUPT_WIRE;
    int result = check_snapshot(req, verb);
    if (result == 0)
        result = check_names(op, verb);
    if (result == 0 && verb->change && (verb->flags & META_VERB_NAME))
        result = check_list_name(op, req->ino, op->name);
    if (result == 0 && verb->change && (verb->flags & META_VERB_NAME2))
        result = check_list_name(op, req->ino2, op->name2);
    if (result == 0 && (verb->flags & META_VERB_XATTR))
        result = xattr_name_check(op->name);
    if (result == 0 && (verb->flags & META_VERB_LABEL) && op->name2.bytes > 0)
        result = check_label(op->name2);
    return result;
}

/* ---- for verbs ---------------------------------------------------------------------------- */

int op_get(struct meta_op *op, struct slice key, void *value, uint32_t capacity)
{
    if (op->req->snapshot)
        return past_get(op, key, value, capacity);
    int result = meta_lock_wait(op->mg, key, false, op->deadline_ns); /* T6 */
    return result < 0 ? result : group_get(op->mg->group, key, value, capacity, &op->seen_seq);
}

static bool has_lease(const struct meta_op *op, uint64_t ino)
{
    for (uint32_t i = 0; i < op->leased_count; i++) {
        if (op->leased[i] == ino)
            return true;
    }
    return false;
}

static bool may_lease(const struct meta_op *op, uint64_t ino)
{
    uint64_t session = op->req->session;
    const uint64_t place = ino == op->req->ino ? shard_ino(ino, op->req->shard) : ino;
    uint32_t group;
    return (op->req->flags & META_LEASE) && meta_group_of_ino(op->service, place, &group) == 0 &&
           group == op->mg->id && !splitter_gives(op->mg, ino) &&
           !accessed_is_noting(op->mg, ino) && rpc_session_connected(op->request) &&
           stranger_is_known(op->mg, session);
}

bool op_may_watch(struct meta_op *op, uint64_t ino)
{
    struct disk_inode row;
    struct meta_key key;
    if (!(op->req->flags & META_LEASE))
        return false;
    const bool renumbers = map_rights_renumber(&op->rights);
    if (op->rights.volume == 0 && !renumbers)
        return true;
    key_of_ino(&key, op->mg->id, META_TABLE_INODE, ino);
    const int bytes = group_get(op->mg->group, key_slice(&key), &row, sizeof row, &op->seen_seq);
    return bytes == sizeof row && !op->mg->dead &&
           map_rights_see(&op->rights, map_client_view(op->service->map), row.volume) &&
           (!renumbers || op_key_searches(op, ino, &row) == 0) &&
           ancestors_are_open(op, ino, &row) && !op->mg->dead;
}

bool op_lease_one(struct meta_op *op, uint64_t ino)
{
    return may_lease(op, ino) &&
           lease_grant(&op->service->leases, ino, op->req->session, env_now_ns());
}

bool op_lease_stands(const struct meta_op *op, uint64_t ino)
{
    const struct lease_item item = {.ino = ino};
    return lease_held(&op->service->leases, &item, op->req->session, env_now_ns());
}

/* Who has the write lease alone gets a lease though the inode rests. His kernel would ask before
 * each read of its own pages. True: he has one now, and the row has to be read again (E1). */
static bool lease_to_writer(struct meta_op *op, uint64_t ino, const struct disk_inode *row)
{
    const uint64_t session = op->req->session;
    if (!S_ISREG(row->mode) || row->writer != session || has_lease(op, ino) ||
        op->leased_count == OP_LEASES_MAX || !may_lease(op, ino))
        return false;
    lease_keep(&op->service->leases, &(struct lease_item){.ino = ino}, session, env_now_ns());
    op->leased[op->leased_count++] = ino;
    return true;
}

bool op_lease(struct meta_op *op, uint64_t ino)
{
    if (has_lease(op, ino))
        return true;
    if (op->leased_count == OP_LEASES_MAX || !op_lease_one(op, ino))
        return false;
    op->leased[op->leased_count++] = ino;
    return true;
}

int op_peek_inode(struct meta_op *op, uint64_t ino, struct disk_inode *ret_row)
{
    struct meta_key key;
    key_of_ino(&key, op->mg->id, META_TABLE_INODE, ino);
    int result = op->req->snapshot ? past_inode(op, ino, ret_row)
                                   : op_get(op, key_slice(&key), ret_row, sizeof *ret_row);
    if (op->req->snapshot && result == 0)
        result = sizeof *ret_row;
    if (result == -ENOENT || result == -ESTALE)
        return ino == op->req->ino && op->req->shard > 0 ? -ERR_ELSEWHERE : -ESTALE;
    if (result == -ERANGE || (result >= 0 && (result != sizeof *ret_row || ret_row->mode == 0)))
        return -ERR_CORRUPT_DISK;
    if (result >= 0 && ret_row->nlink == 0 &&
        orphan_is_gone(op->mg, ino, op->applies ? 0 : op->req->session))
        return -ESTALE;
    if (result >= 0)
        meta_note_fixed(op->service, op->applies, ret_row);
    if (result >= 0 && op_check_volume(op, ret_row->volume) < 0 && !PLANT(META_VOLUME_OPEN))
        return -EACCES;
    if (result >= 0 && inode_is_split(ret_row) && !op->req->snapshot)
        splitter_reads(op->mg, ino, ret_row);
    return result < 0 ? result : 0;
}

/* A mount that registers its open files for a recall waits for no other recall. */
static struct delegation_asker reader_of(const struct meta_op *op)
{
    const bool hands_over =
        op->request && op->request->header->type == RPC_OPEN && (op->req->flags & META_HANDS_OVER);
    const uint64_t session = op->req->session ? op->req->session : DELEGATION_SERVER;
    return (struct delegation_asker){.session = hands_over || op->req->snapshot ? 0 : session};
}

int op_await_dir(struct meta_op *op, uint64_t dir)
{
    const struct delegation_asker asker = reader_of(op);
    return delegation_await(op->mg, &asker, dir, op->deadline_ns);
}

bool op_is_delegated(const struct meta_op *op, uint64_t ino, const struct disk_inode *row)
{
    const struct delegation_asker asker = reader_of(op);
    return delegation_hides(op->mg, &asker, delegation_dir_of(ino, row));
}

static may_yield int read_unwritten(struct meta_op *op, struct rival *rival,
                                    struct disk_inode *ret_row)
{
    const uint64_t ino = rival->ino;
    bool as_writer = false, collected = false;
    if (op_may_watch(op, ino))
        (void)op_lease(op, ino);
    for (;;) {
        const uint64_t ends = op->mg->delegations.ends;
        int result = op_peek_inode(op, ino, ret_row);
        if (result == 0)
            result = op_await_dir(op, delegation_dir_of(ino, ret_row)); /* G1 of delegation.c */
        if (result > 0 || (result == 0 && ends != op->mg->delegations.ends))
            continue;
        if (result == 0 && has_lease(op, ino) && !op_lease_stands(op, ino))
            op->leased_count = 0;
        if (result == 0 && !as_writer && lease_to_writer(op, ino, ret_row)) {
            as_writer = true;
            continue;
        }
        if (result == 0 && !collected && accessed_is_untold(op, ino, ret_row)) {
            accessed_collect(op, ino); /* a read that begins later need not show */
            collected = true;
            continue;
        }
        if (result < 0 || !writer_is_other(ret_row, op->req->session) || writer_shares(op, ret_row))
            return result;
        /* The holder is about to change the row, and must not have to ask us first. */
        lease_drop(&op->service->leases, ino, op->req->session);
        op->leased_count = 0;
        rival_waits(op->mg, rival);
        result = writer_recall(op, ino); /* L2 of writer.c */
        if (result < 0)
            return result;
    }
}

int op_inode(struct meta_op *op, uint64_t ino, struct disk_inode *ret_row)
{
    if (op->req->snapshot)
        return op_peek_inode(op, ino, ret_row);
    struct rival rival = {.ino = ino, .session = op->req->session, .looks = true};
    list_init(&rival.link);
    const int result = read_unwritten(op, &rival, ret_row);
    rival_ends(op->mg, &rival);
    return result;
}

void meta_attr(const struct meta_op *op, uint64_t ino, const struct disk_inode *row,
               struct wire_attr *ret_attr)
{
    const struct disk_usage usage = usage_of_inode(row, false);
    *ret_attr = (struct wire_attr){
        .ino = ino,
        .size = S_ISDIR(row->mode) ? DISK_BLOCK_BYTES : row->size,
        .blocks = usage.bytes / 512,
        .atime = row->atime,
        .mtime = row->mtime,
        .ctime = row->ctime,
        .btime = row->btime,
        .change = row->change,
        .mode = row->mode,
        .nlink = row->nlink,
        .uid = row->uid,
        .gid = row->gid,
        .rdev = inode_rdev(row),
        .flags = row->flags & ATTR_LASTING & (op->applies ? ~(uint32_t)ATTR_FIXED : UINT32_MAX),
        .volume = row->volume,
        .place = row->place,
    };
    ret_attr->flags |= row->flags & ATTR_SPLIT;
    ret_attr->flags |= strays_possible(op->service, ino, row) ? ATTR_STRAYS : 0;
    ret_attr->spread_proof = cap_spread_proof(&op->service->secret, attr_object(ret_attr, 0));
}

void op_reply_attr(struct meta_op *op, uint64_t ino, const struct disk_inode *row)
{
    assert(row->mode != 0);
    meta_attr(op, ino, row, &op->rep.attr);
    op->rep.attr_valid = 1;
    op->rep.snapshot = op->req->snapshot;
    op->rep.project = row->project;
    if (op->req->snapshot) {
        op->rep.attr.flags |= ATTR_LEASED | ATTR_NAME_LEASED; /* nobody changes it */
        return;
    }
    /* Those who share a write lease tell the others nothing. Nor does a reader who tells late. */
    const bool moves =
        row->writer == META_WRITERS || (op->locks && accessed_is_untold(op, ino, row));
    const bool may_be_closed = /* E10 of lease.c */
        S_ISDIR(row->mode) && row->uid != op->cred.uid && map_rights_renumber(&op->rights);
    if (!moves && (op->locks && !may_be_closed ? op_lease(op, ino) : has_lease(op, ino)))
        op->rep.attr.flags |= ATTR_LEASED;
    if (row->writer == META_WRITERS)
        op->rep.attr.flags |= ATTR_WRITERS;
    else if (row->writer == op->req->session)
        op->rep.attr.flags |= ATTR_WRITER;
    if (op->rep.attr.flags & ATTR_WRITER)
        writer_prolongs(op->mg, ino);
    op->rep.ahead = S_ISREG(row->mode) ? row->ahead : 0;
    op->rep.grants = S_ISREG(row->mode) ? row->grants : 0;
}

void op_reply_remains(struct meta_op *op, const struct txn_inode *inode)
{
    if (inode->row.nlink == 0 && !inode->shards)
        meta_attr(op, inode->ino, &inode->row, &op->rep.attr);
    else if (!S_ISDIR(inode->row.mode))
        op->rep.attr = (struct wire_attr){.ino = inode->ino, .nlink = inode->row.nlink};
}

int op_admit(const struct meta_op *op)
{
    /* Such a request must not count as a program's change instead: it would get a mark, and no
     * term would shut it out (F4 in feed.c). */
    if (op->applies && op->request->caller.role != KEY_NODE)
        return -EPERM;
    return group_admit(op->service->host, &op->sender);
}

int op_admit_data(struct meta_op *op, struct meta_txn *txn)
{
    int result = take_begin(txn);
    assert(txn->inode_count > 0); /* the first one is whose data change */
    op->sender.changes = true;
    op->sender.volume = txn->inodes[0].row.volume;
    return result < 0 ? result : op_admit(op);
}

/* ---- serving ------------------------------------------------------------------------------ */

/* The file is registered again, and gets a capability. The request may ask for more than the first
 * time, or come with another key. So it is judged anew. */
static may_yield int open_again(struct meta_op *op, uint64_t ino)
{
    struct disk_inode row;
    op->rep.open_id = op_register_open(op, ino);
    const int result = op_peek_inode(op, ino, &row);
    if (result < 0)
        return result == -ESTALE ? 0 : result;
    if (!map_rights_renumber(&op->rights) || op_check_open(op, ino, &row, 0) == 0)
        op_reply_open(op, &row, op->rep.open_id);
    return 0;
}

/* What happened the first time, with the inode's present attributes if it is here. */
static may_yield int reply_again(struct meta_op *op, const struct disk_request *done)
{
    struct disk_inode row;
    uint32_t group;
    op->rep.attr = done->attr;
    if (!done->attr_valid)
        return 0;
    op->rep.attr_valid = 1;
    uint64_t ino = done->attr.ino;
    if (meta_group_of_ino(op->service, ino, &group) < 0 || group != op->mg->id)
        return 0;
    if (done->type == RPC_TRUNCATE && ino == op->req->ino && strays_cut_again(op) < 0)
        return -ERR_BUSY;
    const bool opens =
        done->type == RPC_CREATE || done->type == RPC_TMPFILE || done->type == RPC_FEED_STEP;
    const int result = opens && (op->req->flags & META_OPEN) ? open_again(op, ino) : 0;
    if (result == 0 && op_inode(op, ino, &row) == 0)
        op_reply_attr(op, ino, &row);
    return result;
}

static void put_request_row(struct meta_op *op, const struct meta_verb *verb, struct meta_txn *txn)
{
    struct disk_request row = {
        .slot_seq = op->req->slot_seq,
        .type = verb->type,
        .attr_valid = op->rep.attr_valid,
        .attr = op->rep.attr,
    };
    struct meta_key key;
    row.attr.flags &= ATTR_INLINE | ATTR_SPLIT;
    key_request(&key, op->mg->id, op->req->session, op->req->slot);
    txn_put(txn, key_slice(&key), slice_of(&row, sizeof row));
}

/* Undo what a failed attempt left in memory and in the reply. */
static void undo_attempt(struct meta_op *op)
{
    if (op->rep.open_id && !op->mg->dead)
        meta_open_withdraw(op->mg, op->req->session, op->rep.attr.ino, op->rep.open_id);
    op->rep = (struct wire_meta_rep){0};
    op->tail.bytes = 0;
    op->leased_count = 0;
    op->cut.end = 0;
}

/* The verb's name is locked, and the answer tells what it means now. */
static void lease_name(struct meta_op *op, const struct meta_verb *verb)
{
    if ((verb->flags & META_VERB_NAME) && op->rep.attr_valid && op_lease(op, op->req->ino))
        op->rep.attr.flags |= ATTR_NAME_LEASED;
}

/* E6 of lease.c. What lies in other groups does the same there. */
static void keep_names(const struct meta_op *op)
{
    const struct wire_meta_req *req = op->req;
    const struct lease_item to = {.ino = req->ino2, .name = op->name2};
    const struct lease_item from = {.ino = req->ino, .name = op->name};
    lease_keep(&op->service->leases, &to, req->session, env_now_ns());
    if (req->flags & META_RENAME_EXCHANGE)
        lease_keep(&op->service->leases, &from, req->session, env_now_ns());
}

static may_yield int attempt(struct meta_op *op, const struct meta_verb *verb, struct rival *rival)
{
    struct meta_txn txn;
    op->now = file_time_at(group_wall_ns(op->mg->group));
    txn_begin(&txn, op->mg, op->req->session, op->deadline_ns);
    txn.sender = &op->sender;
    txn.rights = &op->rights;
    txn.asker = (struct delegation_asker){reader_of(op).session, op->req->ino, true};
    if (verb->flags & META_VERB_NAME)
        txn.routed = (struct txn_routed){op->req->ino, op->name, op->req->shard};
    int result = op->applies ? feed_admit(op, &txn, verb->type) : 0;
    if (result == 0)
        result = verb->change(op, &txn);
    if (result == 0)
        lease_name(op, verb);
    if (result == 0 && !txn_empty(&txn)) {
        if (op->req->slot_seq != 0)
            put_request_row(op, verb, &txn);
        result = txn_commit(&txn);
    }
    op->seen_seq = MAX(op->seen_seq, txn.seen_seq);
    if (result == 0) {
        op->flushes |= txn.flushes;
        if (txn.keeps_names)
            keep_names(op);
        orphan_adopt_made(&txn);
        if (txn.unlocked_ino)
            range_wake(op->mg, txn.unlocked_ino);
    } else {
        undo_attempt(op);
    }
    txn_end(&txn);
    op->shallow = txn.shallow;
    op->foreign |= txn.foreign;
    bool late = result == 0 && txn.change.shows;
    txn.change.shows = false;
    if ((result == -EDQUOT || result == -ERR_BUSY) && op->windows && !op->tight) {
        op->tight = true;
        return -ERR_TXN_ABORTED;
    }
    if (result != -ERR_LEASED && !(late && recall_due(op->mg, &txn.change)))
        return result;
    if (txn.change.written != 0) {
        rival_waits(op->mg, rival); /* the holder may ask again before the recall has ended */
        int recalled = writer_recall(op, txn.change.written);
        return recalled < 0 ? recalled : result;
    }
    int recalled = recall_leases(op->mg, &txn.change, op->req->flags & META_YIELDS);
    return recalled < 0 ? recalled : result;
}

/* Run the verb until it is not aborted. The pauses grow, so that rivals do not collide again. */
static may_yield int change_on(struct meta_op *op, const struct meta_verb *verb,
                               struct rival *rival)
{
    uint64_t pause_us = RETRY_PAUSE_MIN_US;
    for (;;) {
        op->is_early = false;
        int result = attempt(op, verb, rival);
        if (result == -ERR_SHALLOW) {
            result = clone_fill_any(op->mg, op->shallow, op->deadline_ns);
            if (result == 0)
                continue;
        }
        if (result != -ERR_TXN_ABORTED && result != -ERR_LEASED)
            return result;
        if (result == -ERR_LEASED || op->is_early)
            rival_waits(op->mg, rival);
        rival->changes |= result == -ERR_LEASED;
        if (op->mg->dead)
            return -ERR_NOT_PRIMARY;
        if (env_now_ns() >= op->deadline_ns)
            return -ERR_BUSY;
        if (op->is_early)
            rival_await_turn(op, env_now_ns() + RETRY_PAUSE_MAX_US * NS_PER_US);
        if (result == -ERR_LEASED || op->is_early)
            continue; /* nobody uses it any more */
        fiber_sleep((pause_us / 2 + random_below(&op->mg->random, pause_us)) * NS_PER_US);
        pause_us = MIN(2 * pause_us, (uint64_t)RETRY_PAUSE_MAX_US);
    }
}

static may_yield int change(struct meta_op *op, const struct meta_verb *verb)
{
    struct rival rival = {.ino = op->req->ino, .session = op->req->session};
    list_init(&rival.link);
    int result = change_on(op, verb, &rival);
    rival_ends(op->mg, &rival);
    return result;
}

static may_yield int await_change(const struct meta_op *op)
{
    int result = meta_wait(op->mg, op->seen_seq);
    return result == 0 && op->flushes ? group_flush(op->mg->group) : result;
}

static may_yield int change_once(struct meta_op *op, const struct meta_verb *verb)
{
    struct meta_replay *replay;
    struct disk_request done;
    int result = meta_replay_begin(op->mg, op->req, op->deadline_ns, &op->seen_seq, &done, &replay);
    if (result < 0)
        return result;
    if (result == 1) {
        result = done.type == verb->type ? reply_again(op, &done) : -ERR_CORRUPT_WIRE;
        op->flushes =
            map_view_has_site(map_client_view(op->service->map)); /* it may have wanted that */
        int waited = await_change(op);
        return waited < 0 ? waited : result;
    }
    if (op->req->flags & META_ASK) {
        meta_replay_end(replay);
        return -ERR_CANCELED;
    }
    bool freeing = verb->flags & META_VERB_FREEING;
    result = store_reserve(group_store(op->mg->group), 0, freeing ? STORE_FREES : STORE_GROWS);
    if (result == 0 && !freeing)
        result = group_wait_space(op->mg->group, false);
    if (result == 0)
        result = ancestors_check(op, verb);
    if (result == 0)
        result = change(op, verb);
    if (result == 0 && op->cut.end != 0)
        result = strays_cut_left(op);
    if (result == 0 && (op->req->flags & META_SYNC_FOLLOWS) &&
        (verb->type == RPC_GROW || verb->type == RPC_INLINE_WRITE))
        group_flush_early(op->mg->group);
    int waited = await_change(op); /* M4: failures, too */
    meta_replay_end(replay);
    if (waited < 0 && result == 0)
        undo_attempt(op);
    return waited < 0 ? waited : result;
}

static may_yield int read_verb(struct meta_op *op, const struct meta_verb *verb)
{
    int result = ancestors_check(op, verb);
    if (result == -ERR_NOT_PRIMARY)
        return result;
    op->now = file_time_at(group_wall_ns(op->mg->group));
    if (result == 0)
        result = op->req->snapshot == META_SNAPSHOTS ? snapshot_read_list(op, verb->type)
                                                     : verb->read(op);
    if (op->rep.snapshot == 0)
        op->rep.snapshot = op->req->snapshot;
    if (result == 0 && op->req->snapshot)
        result = snapshot_date(op);
    if ((result == 0 || result == -ENOENT || result == -ENODATA) && past_has_gone(op))
        result = -ESTALE;
    int waited = meta_wait(op->mg, op->seen_seq); /* M4; it is an answer only if we still serve */
    return waited < 0 ? waited : result;
}

int meta_serve_self(struct meta_group *mg, const struct meta_verb *verb, uint64_t ino, bool waits,
                    struct wire_meta_rep *ret_rep)
{
    const struct wire_meta_req req = {.ino = ino};
    struct meta_op op = {
        .service = mg->service,
        .mg = mg,
        .req = &req,
        .sender = {.is_server = true},
        .deadline_ns = env_now_ns() + META_OP_PATIENCE_NS,
        .locks = true,
        .waits = waits,
    };
    int result = change(&op, verb);
    int waited = meta_wait(mg, op.seen_seq);
    *ret_rep = op.rep;
    return waited < 0 ? waited : result;
}

/* Is the inode's group the one that was addressed? */
static int check_place(const struct meta_op *op, const struct meta_verb *verb)
{
    uint32_t group;
    if (verb->flags & META_VERB_ANY_INO)
        return 0;
    int result = meta_group_of_ino(op->service, shard_ino(op->req->ino, op->req->shard), &group);
    if (result < 0)
        return result;
    return group == op->mg->id ? 0 : -ERR_STALE_MAP;
}

/* Who sees one volume gets no answer about inodes of others, whatever the verb reads of them. */
static may_yield int check_volume(struct meta_op *op, const struct meta_verb *verb)
{
    struct disk_inode row;
    bool many = verb->flags & META_VERB_ANY_INO || verb->type == RPC_RELEASE;
    many |= op->req->snapshot == META_SNAPSHOTS; /* it looks by itself */
    int result = op->rights.volume == 0 || many ? 0 : op_peek_inode(op, op->req->ino, &row);
    return result == -ESTALE || result == -ERR_ELSEWHERE ? 0 : result; /* the verb finds none */
}

static may_yield int run(struct meta_op *op, const struct meta_verb *verb)
{
    if ((op->req->flags & META_PINS) && !op->grows && rpc_session_connected(op->request))
        pins_meet(op->service, op->req->session, op->request);
    int result = check_place(op, verb);
    if (result == 0)
        result = check_volume(op, verb);
    if (result < 0)
        return result;
    if (rpc_session_connected(op->request))
        meta_session_touch(op->service, op->req->session);
    if (op->mg->root_missing) {
        result = meta_root_make(op->mg);
        if (result < 0)
            return result;
    }
    return verb->change ? change_once(op, verb) : read_verb(op, verb);
}

void meta_serve(struct meta_service *service, const struct meta_verb *verb,
                struct rpc_request *request)
{
    struct meta_op op = {
        .service = service,
        .req = request->body,
        .request = request,
        .sender = map_sender_of(request),
        .rights = *map_view_rights(map_client_view(service->map), &request->caller),
        .deadline_ns = env_now_ns() + META_OP_PATIENCE_NS,
        .locks = verb->change != NULL,
        .grows = verb->type == RPC_GROW,
        .applies = ((const struct wire_meta_req *)request->body)->flags & META_APPLIES,
    };
    int result = meta_find_serving(service, request->header->group, request->header->epoch,
                                   verb->change != NULL, &op.mg);
    if (result == 0) {
        result = op_admit(&op);
        if (result == 0)
            result = op_decode(&op, verb, request->tail);
        if (result == 0)
            result = run(&op, verb);
        if (verb->change)
            op.rep.end = group_end(op.mg->group);
        meta_group_put(op.mg);
    }
    if (result == -ERR_NO_SPACE && group_host_makes_room(service->host))
        result = -ERR_BUSY;
    if (result == -ERR_ELSEWHERE) {
        op.rep = (struct wire_meta_rep){0};
        shard_map_put(&op.elsewhere, &op.rep);
        rpc_reply(request, result, &op.rep, (struct slice){0}, (struct buf_slice){0});
    } else if (result < 0 && op_is_refused(&op, result)) {
        rpc_refuse(request, result);
    } else if (result < 0) {
        rpc_reply_status(request, result);
    } else {
        op_show_owner(&op, &op.rep.attr);
        op_show_owner(&op, &op.rep.dir_attr);
        op.rep.tail_bytes = op.tail.bytes;
        if (env_now_ns() < service->flushed_until_ns && !PLANT(META_LATER_UNTOLD))
            op.rep.flush_ms =
                (uint32_t)((service->flushed_until_ns - env_now_ns()) / NS_PER_MS) + 1;
        rpc_reply(request, 0, &op.rep, slice_of(op.tail.data, op.tail.bytes),
                  (struct buf_slice){0});
    }
    peer_bytes_fini(&op.tail);
}

/* SPDX-License-Identifier: MIT */
/* USAGE, LIMITS, LIMIT, PROJECT: what is there, and what may be (theory in usage.c, quota.c). */
#include "meta/quota.h"

#include "meta/participant.h"

enum { PAGE = 512 };

/* ---- what is there --------------------------------------------------------------------------- */

/* Root sees all; others see their own, and what is nobody's in particular. */
static bool may_know(const struct meta_op *op, const struct quota_id *whose)
{
    const struct meta_cred *cred = &op->cred;
    if (cred->uid == 0 || whose->kind == QUOTA_VOLUME || whose->kind == QUOTA_PROJECT)
        return true;
    return whose->kind == QUOTA_USER ? whose->id == cred->uid : cred_in_group(cred, whose->id);
}

/* Ids as the asker numbers them, and back. */
static bool id_kind(uint32_t kind, enum map_id_kind *ret_kind)
{
    *ret_kind = kind == QUOTA_USER ? MAP_ID_USER : MAP_ID_GROUP;
    return kind == QUOTA_USER || kind == QUOTA_GROUP;
}

static uint32_t id_in(const struct meta_op *op, uint32_t kind, uint32_t id)
{
    enum map_id_kind numbers;
    return id_kind(kind, &numbers) ? map_rights_id_in(&op->rights, numbers, id) : id;
}

static uint32_t id_out(const struct meta_op *op, uint32_t kind, uint32_t id)
{
    enum map_id_kind numbers;
    return id_kind(kind, &numbers) ? map_rights_id_out(&op->rights, numbers, id) : id;
}

may_yield int op_usage(struct meta_op *op)
{
    const struct wire_meta_req *req = op->req;
    struct quota_id whose = {.volume = req->volume, .kind = req->mode, .id = req->rdev};
    struct wire_usage rows[PAGE];
    uint32_t count = 1;
    int result;
    if (whose.kind >= QUOTA_KINDS)
        return -ERR_CORRUPT_WIRE;
    if (op_check_volume(op, whose.volume) < 0)
        return -EACCES;
    /* A change that was answered may not have reached this group yet. */
    result = participant_await(op->mg, op->deadline_ns);
    if (result < 0)
        return result;
    if (req->size == 1) {
        whose.id = id_in(op, whose.kind, whose.id);
        if (!may_know(op, &whose))
            return -EPERM;
        const struct disk_usage has = quota_has(op->mg, &whose);
        rows[0] =
            (struct wire_usage){.id = whose.id, .has = {has.bytes, has.inodes}, .dirs = has.dirs};
    } else {
        count = quota_list(op->mg, &whose, PAGE, rows);
        op->rep.cookie = count > 0 ? (uint64_t)rows[count - 1].id + 1 : 0;
    }
    op->rep.eof = count < PAGE || op->rep.cookie > UINT32_MAX;
    for (uint32_t i = 0; i < count; i++) {
        whose.id = rows[i].id;
        if (!may_know(op, &whose))
            continue;
        rows[i].id = id_out(op, whose.kind, whose.id);
        memcpy(peer_bytes_add(&op->tail, sizeof rows[i]), &rows[i], sizeof rows[i]);
    }
    return 0;
}

/* ---- what may be ----------------------------------------------------------------------------- */

static may_yield int get_limit(struct meta_group *mg, const struct quota_id *whose,
                               struct quota_amount *ret_most)
{
    struct meta_key key;
    uint64_t seen_seq = 0;
    key_limit(&key, mg->id, whose);
    int result = group_get(mg->group, key_slice(&key), ret_most, sizeof *ret_most, &seen_seq);
    return result < 0 || result == sizeof *ret_most ? MIN(result, 0) : -ERR_CORRUPT_DISK;
}

int limit_find(struct meta_group *mg, const struct quota_id *whose, struct quota_amount *ret_most)
{
    struct quota_id all = *whose;
    int result = get_limit(mg, whose, ret_most);
    all.id = QUOTA_ALL;
    if (result == -ENOENT && whose->id != 0) /* root and the volume have none of all others */
        result = get_limit(mg, &all, ret_most);
    if (result == -ENOENT)
        *ret_most = (struct quota_amount){QUOTA_NO_LIMIT, QUOTA_NO_LIMIT};
    return result == -ENOENT ? 0 : result;
}

static const struct map_volume *volume_of(const struct meta_op *op)
{
    return map_view_volume_at(map_client_view(op->service->map), op->req->ino);
}

static void tell_limit(struct meta_op *op, const struct quota_id *whose,
                       const struct quota_amount *most)
{
    struct wire_limit row = {.whose = *whose, .most = *most};
    if (!may_know(op, whose) && whose->id != QUOTA_ALL)
        return;
    if (whose->id != QUOTA_ALL)
        row.whose.id = id_out(op, whose->kind, whose->id);
    memcpy(peer_bytes_add(&op->tail, sizeof row), &row, sizeof row);
}

static may_yield int list_limits(struct meta_op *op, const struct quota_id *from)
{
    struct group_iter *iter = group_iter_new(op->mg->group);
    struct quota_id behind = {.volume = from->volume, .kind = from->kind + 1};
    struct meta_key first, end;
    struct slice key, value;
    struct quota_amount most;
    uint32_t count = 0;
    int result = 0;
    key_limit(&first, op->mg->id, from);
    key_limit(&end, op->mg->id, &behind);
    group_iter_seek(iter, key_slice(&first));
    while (count < PAGE &&
           (result = group_iter_next(iter, key_slice(&end), &key, &value, &op->seen_seq)) > 0) {
        const struct quota_id whose = key_limit_id(key);
        if (value.bytes != sizeof most) {
            result = -ERR_CORRUPT_DISK;
            break;
        }
        memcpy(&most, value.data, sizeof most);
        tell_limit(op, &whose, &most);
        op->rep.cookie = (uint64_t)whose.id + 1;
        count++;
    }
    op->rep.eof = count < PAGE || op->rep.cookie > UINT32_MAX;
    group_iter_free(iter);
    return MIN(result, 0);
}

may_yield int op_limits(struct meta_op *op)
{
    const struct wire_meta_req *req = op->req;
    const struct map_volume *volume = volume_of(op);
    struct quota_amount most;
    if (!volume || req->mode >= QUOTA_KINDS)
        return -EINVAL;
    struct quota_id whose = {.volume = volume->id, .kind = req->mode, .id = req->rdev};
    if (req->size != 1)
        return list_limits(op, &whose);
    whose.id = id_in(op, whose.kind, whose.id);
    if (!may_know(op, &whose))
        return -EPERM;
    int result = limit_find(op->mg, &whose, &most);
    if (result == 0)
        tell_limit(op, &whose, &most);
    return result;
}

may_yield int op_limit(struct meta_op *op)
{
    const struct map_volume *volume = volume_of(op);
    struct store_batch batch;
    struct wire_limit limit;
    struct meta_key key;
    if (!volume || op->value.bytes != sizeof limit)
        return -EINVAL;
    memcpy(&limit, op->value.data, sizeof limit);
    const bool is_plain = limit.whose.kind == QUOTA_VOLUME || limit.whose.id == 0;
    if (limit.whose.kind >= QUOTA_KINDS || limit.whose.zero != 0 ||
        (is_plain && (limit.whose.kind != QUOTA_VOLUME || limit.whose.id != 0)))
        return -EINVAL; /* user, group and project 0 have none */
    limit.whose.volume = volume->id;
    key_limit(&key, op->mg->id, &limit.whose);
    store_batch_init(&batch);
    if (op->req->mode == 1)
        store_batch_del(&batch, key_slice(&key));
    else
        store_batch_put(&batch, key_slice(&key), slice_of(&limit.most, sizeof limit.most));
    int result = meta_append(op->mg, &batch, &op->seen_seq);
    store_batch_fini(&batch);
    return result < 0 ? result : group_flush(op->mg->group); /* Q7 */
}

/* ---- projects -------------------------------------------------------------------------------- */

may_yield int op_project(struct meta_op *op, struct meta_txn *txn)
{
    struct txn_inode *inode;
    int result = txn_inode(txn, op->req->ino, &inode);
    if (result < 0)
        return result;
    if (inode->row.project != op->req->rdev) {
        if (op->cred.uid != 0)
            return -EPERM; /* a user could leave his project, and its limit with it */
        result = op_check_fixed(&inode->row, ATTR_FIXED);
        inode->row.project = op->req->rdev;
        op_touch(op, inode);
    }
    if (result == 0)
        op_reply_attr(op, inode->ino, &inode->row);
    return result;
}

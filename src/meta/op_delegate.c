/* SPDX-License-Identifier: MIT */
/* DELEGATE, DELEGATIONS: a mount gets a directory, keeps it, and gives it back (theory in
 * delegation.c).
 *
 * A mount decides only what is simple. So a directory stays with the server if it has access
 * control lists, flags of chattr or shards, or if its volume has a rule that servers apply to each
 * change. The same holds for single files: the mount is told their names, and nothing else. */
#include <sys/stat.h>

#include "base/plant.h"
#include "map/site.h"
#include "meta/op.h"
#include "meta/open.h"
#include "meta/stranger.h"

enum { PAGE_BYTES = 96 << 10 };
#define NOT_SIMPLE                                                                                 \
    (ATTR_ACL | ATTR_ACL_NEW | ATTR_FIXED | ATTR_SPLIT | DISK_INODE_SHALLOW | DISK_INODE_CUTTING)

uint64_t op_numbers_proof(const struct meta_op *op, uint64_t number)
{
    const uint64_t words[] = {op->req->session, op->mg->id, number / DELEGATED_NUMBERS,
                              RPC_DELEGATE, 0};
    return siphash(&op->service->secret, words, ARRAY_COUNT(words));
}

int op_reply_delegations(struct meta_op *op)
{
    struct wire_delegations head = {.now = op->now};
    if ((op->req->mode & DELEGATION_NUMBERS) &&
        delegation_state(op->mg, op->req->session) != DELEGATIONS_NONE) {
        int result = meta_ino_range(op->mg, DELEGATED_NUMBERS, &head.numbers.first);
        if (result < 0)
            return result;
        head.numbers.proof = op_numbers_proof(op, head.numbers.first);
    }
    head.state = delegation_state(op->mg, op->req->session);
    assert(op->tail.bytes == 0);
    memcpy(peer_bytes_add(&op->tail, sizeof head), &head, sizeof head);
    return 0;
}

/* ---- DELEGATE -------------------------------------------------------------------------------- */

static bool is_trusted(struct meta_op *op)
{
    const uint64_t session = op->req->session;
    return !op->rights.read_only && !map_rights_renumber(&op->rights) && !op->applies &&
           rpc_session_connected(op->request) && !strangers_left(op->mg, session) &&
           (!(op->req->flags & META_LEASE) || stranger_is_known(op->mg, session));
}

/* Can the directory be delegated, as its row is? */
static bool is_simple(const struct meta_op *op, const struct disk_inode *dir)
{
    return S_ISDIR(dir->mode) && dir->nlink > 0 && !(dir->flags & NOT_SIMPLE) &&
           map_view_delegates(map_client_view(op->service->map), dir->volume);
}

static bool is_leased_elsewhere(const struct meta_op *op, uint64_t ino, struct slice name)
{
    const struct lease_item item = {.ino = ino, .name = name};
    return lease_held_elsewhere(&op->service->leases, &item, op->req->session, env_now_ns()) &&
           !PLANT(META_DELEGATED_LEASED);
}

/* G2. 0; -EAGAIN: it stays with the server. */
static may_yield int grant(struct meta_op *op, struct disk_inode *dir)
{
    const uint64_t ino = op->req->ino;
    const struct slice none = {0};
    struct meta_key key;
    if (!is_simple(op, dir) || !is_trusted(op) || is_leased_elsewhere(op, ino, none) ||
        store_reserve(group_store(op->mg->group), 0, STORE_GROWS) < 0)
        return -EAGAIN;
    key_of_ino(&key, op->mg->id, META_TABLE_INODE, ino);
    int result = delegation_begin(op->mg, op->req, ino);
    const bool granted = result == 0;
    if (result == 0)
        result = meta_lock_wait(op->mg, key_slice(&key), true, op->deadline_ns);
    if (result == 0)
        result = op_peek_inode(op, ino, dir);
    if (result == 0 && (!is_simple(op, dir) || is_leased_elsewhere(op, ino, none)))
        result = -EAGAIN;
    if (result < 0 && granted)
        delegation_undo(op->mg, op->req, ino);
    return result;
}

/* G2. May the mount change this file by itself? Then *ret_row is its row. */
static may_yield bool is_covered(struct meta_op *op, const struct disk_inode *dir,
                                 const struct disk_dentry *dentry, struct slice name,
                                 struct disk_inode *ret_row)
{
    const uint64_t ino = dentry->ino;
    struct meta_key key;
    uint32_t group;
    if (meta_group_of_ino(op->service, ino, &group) < 0 || group != op->mg->id)
        return false;
    key_of_ino(&key, group, META_TABLE_INODE, ino);
    if (meta_lock_wait(op->mg, key_slice(&key), true, env_now_ns()) < 0 ||
        op_peek_inode(op, ino, ret_row) < 0)
        return false;
    if ((ret_row->flags & DISK_INODE_FILLED) && (ret_row->flags & ATTR_INLINE) &&
        ret_row->size == 0)
        return false; /* its write lease waits for a group of data (op_clean_objects) */
    return ret_row->parent == op->req->ino && ret_row->nlink == 1 && ret_row->writer == 0 &&
           ret_row->xattr_rows == 0 && !(ret_row->flags & NOT_SIMPLE) &&
           ret_row->volume == dir->volume && ret_row->project == dir->project &&
           !meta_open_elsewhere(op->mg, ino, op->req->session) &&
           !is_leased_elsewhere(op, ino, (struct slice){0}) &&
           !is_leased_elsewhere(op, op->req->ino, name);
}

/* G2. Delegate a directory below, if it is empty. Then *ret_row is its row. */
static may_yield bool adds_empty_dir(struct meta_op *op, const struct disk_inode *dir, uint64_t ino,
                                     struct disk_inode *ret_row)
{
    struct meta_key key;
    uint32_t group;
    if (!(op->req->mode & DELEGATION_EMPTY_DIRS) ||
        meta_group_of_ino(op->service, ino, &group) < 0 || group != op->mg->id ||
        delegation_exists(op->mg, ino) || delegation_begin(op->mg, op->req, ino) < 0)
        return false;
    key_of_ino(&key, group, META_TABLE_INODE, ino);
    const bool fits = meta_lock_wait(op->mg, key_slice(&key), true, env_now_ns()) == 0 &&
                      op_peek_inode(op, ino, ret_row) == 0 && is_simple(op, ret_row) &&
                      ret_row->entries == 0 && ret_row->xattr_rows == 0 &&
                      ret_row->volume == dir->volume && ret_row->project == dir->project &&
                      !is_leased_elsewhere(op, ino, (struct slice){0});
    if (!fits)
        delegation_undo(op->mg, op->req, ino);
    return fits;
}

/* 1: added; 0: the page is full, and the cookie says where to go on; -ERR_CORRUPT_DISK, -EAGAIN. */
static may_yield int add_name(struct meta_op *op, const struct disk_inode *dir, struct slice key,
                              struct slice value)
{
    uint8_t copy[META_NAME_MAX + 1] = {0}; /* the key is the iterator's */
    struct disk_dentry dentry;
    struct disk_inode row;
    struct wire_attr attr;
    struct slice name;
    if (!key_dentry_parts(key, &op->rep.cookie, &name) || value.bytes != sizeof dentry)
        return -ERR_CORRUPT_DISK;
    if (op->tail.bytes >= PAGE_BYTES)
        return 0;
    memcpy(&dentry, value.data, sizeof dentry);
    name.data = memcpy(copy, name.data, name.bytes);
    /* The mount moves and removes a directory by its name as soon as it has that one, too. */
    if (S_ISDIR(dentry.mode) && is_leased_elsewhere(op, op->req->ino, name))
        return -EAGAIN;
    const bool covered = S_ISDIR(dentry.mode) ? adds_empty_dir(op, dir, dentry.ino, &row)
                                              : is_covered(op, dir, &dentry, name, &row);
    const struct wire_dirent head = {.ino = dentry.ino,
                                     .mode = dentry.mode,
                                     .name_bytes = (uint16_t)name.bytes,
                                     .attr_bytes = covered ? sizeof attr : 0};
    const uint32_t name_room = (uint32_t)round_up(name.bytes, 8);
    memcpy(peer_bytes_add(&op->tail, sizeof head), &head, sizeof head);
    memcpy(peer_bytes_add(&op->tail, name_room), copy, name_room);
    if (covered) {
        meta_attr(op, dentry.ino, &row, &attr);
        memcpy(peer_bytes_add(&op->tail, sizeof attr), &attr, sizeof attr);
    }
    return 1;
}

static may_yield int add_names(struct meta_op *op, const struct disk_inode *dir)
{
    struct group_iter *iter = group_iter_new(op->mg->group);
    struct meta_key from, end;
    struct slice key, value;
    int result;
    key_dentry_from(&from, op->mg->id, op->req->ino, op->req->offset);
    key_dentry_from(&end, op->mg->id, op->req->ino, UINT64_MAX);
    group_iter_seek(iter, key_slice(&from));
    do {
        result = group_iter_next(iter, key_slice(&end), &key, &value, &op->seen_seq);
        op->rep.eof = result == 0;
    } while (result > 0 && (result = add_name(op, dir, key, value)) > 0);
    group_iter_free(iter);
    return result;
}

may_yield int op_delegate(struct meta_op *op)
{
    const uint64_t ino = op->req->ino;
    struct disk_inode dir;
    int result = op_peek_inode(op, ino, &dir);
    if (result < 0)
        return result;
    if (op->req->mode & DELEGATION_GOES_ON) {
        const bool held =
            delegation_exists(op->mg, ino) && delegation_is_held(op->mg, op->req->session, ino);
        result = held ? 0 : -EAGAIN;
    } else if (S_ISDIR(dir.mode) && dir.entries > op->req->size) {
        op->rep.cookie = dir.entries;
        return 0;
    } else {
        result = grant(op, &dir);
    }
    if (result == 0)
        result = op_reply_delegations(op);
    if (result == 0)
        result = add_names(op, &dir);
    delegation_settle(op->mg, op->req->session); /* a directory below may have been undone */
    if (result < 0)
        return result;
    meta_attr(op, ino, &dir, &op->rep.attr);
    op->rep.attr_valid = 1;
    op->rep.project = dir.project;
    op->rep.ahead = dir.xattr_rows;
    return 0;
}

/* ---- DELEGATIONS ----------------------------------------------------------------------------- */

may_yield int op_delegations(struct meta_op *op)
{
    const uint64_t session = op->req->session;
    const uint32_t count = op->value.bytes / (uint32_t)sizeof(uint64_t);
    struct reader reader;
    if (op->req->snapshot || count > DELEGATIONS_INOS_MAX || op->req->size > count)
        return -ERR_CORRUPT_WIRE;
    const bool keeps = (op->req->flags & META_LEASE) && !PLANT(META_DELEGATED_UNLEASED) &&
                       (delegation_state(op->mg, session) != DELEGATIONS_NONE ||
                        delegation_is_held(op->mg, session, 0));
    reader_init(&reader, op->value.data, op->value.bytes);
    for (uint32_t i = 0; i < count; i++) {
        const struct lease_item item = {.ino = reader_u64(&reader)};
        if (item.ino == 0)
            return -ERR_CORRUPT_WIRE;
        if (i >= op->req->size)
            delegation_return(op->mg, session, item.ino, op->req->change);
        else if (keeps && op_may_watch(op, item.ino))
            lease_keep(&op->service->leases, &item, session, env_now_ns()); /* G5 */
    }
    if (op->req->mode & DELEGATION_ENDS_ALL)
        delegation_return(op->mg, session, 0, op->req->change);
    const int result = delegation_keep(op->mg, session);
    delegation_settle(op->mg, session);
    return result < 0 ? result : op_reply_delegations(op);
}

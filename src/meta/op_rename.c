/* SPDX-License-Identifier: MIT */
/* RENAME: one name becomes another, in the same or another directory, replacing what is there, or
 * two names are exchanged. With META_RENAME_WHITEOUT the old name then stands for a character
 * device 0, 0: an overlay takes it for a mark that hides the name in its lower layers.
 *
 * A directory that gets another parent must not end up below itself. All such moves in the cluster
 * are serialized by one lock (a key in the root's group that is never written), so the chain of
 * parents above the target directory does not change during the walk. The walk needs no locks: only
 * moves change parents, and readers wait for moves that are decided but not finished. The lock is
 * in memory only; T3 and T9 in txn.c say why a new primary of that group does no harm.
 *
 * Each such move is on media before the next one walks (T10). Else a loss of all power could take a
 * move out of a directory, and leave the later move of that directory into the moved one.
 *
 * The target directory is locked before the walk. Else it could be removed meanwhile, and come back
 * below the moved one, from the trash or from the other site. Those above it are not empty. */
#include <sys/stat.h>

#include "meta/ancestor.h"
#include "meta/shard.h"
#include "meta/stranger.h"
#include "meta/trash.h"

#include "base/plant.h"

struct rename {
    struct meta_op *op;
    struct meta_txn *txn;
    struct txn_dentry *from;
    struct txn_dentry *to;
    struct txn_inode *from_dir;
    struct txn_inode *to_dir;
    struct txn_inode *moved;  /* under from */
    struct txn_inode *target; /* under to, or NULL */
    bool exchange;
    bool whiteout;
};

static may_yield int lock_names(struct rename *rename)
{
    const struct meta_op *op = rename->op;
    uint64_t dir = op->req->ino, dir2 = op->req->ino2;
    bool in_order = dir < dir2 || (dir == dir2 && slice_compare(op->name, op->name2) <= 0);
    int result = 0;
    if (in_order)
        result = txn_dentry(rename->txn, dir, op->name, &rename->from);
    if (result == 0)
        result = txn_dentry(rename->txn, dir2, op->name2, &rename->to);
    if (result == 0 && !in_order)
        result = txn_dentry(rename->txn, dir, op->name, &rename->from);
    return result;
}

struct wanted {
    uint64_t ino;
    const struct txn_dentry *dentry; /* as the directory of this name; NULL: as an inode */
};

static bool is_before(const struct wanted *a, const struct wanted *b)
{
    if (a->ino != b->ino || !a->dentry || !b->dentry)
        return a->ino < b->ino;
    return a->dentry->shard < b->dentry->shard;
}

/* Directories and inodes, in the order of their numbers. */
static may_yield int lock_inodes(struct rename *rename)
{
    const struct txn_dentry *from = rename->from, *to = rename->to;
    struct wanted all[] = {
        {from->dir, from}, {to->dir, to}, {from->row.ino, NULL}, {to->row.ino, NULL}};
    struct txn_inode *inode;
    int result = 0;
    for (uint32_t i = 1; i < ARRAY_COUNT(all); i++) {
        for (uint32_t j = i; j > 0 && is_before(&all[j], &all[j - 1]); j--) {
            const struct wanted swap = all[j];
            all[j] = all[j - 1];
            all[j - 1] = swap;
        }
    }
    for (uint32_t i = 0; i < ARRAY_COUNT(all) && result == 0; i++) {
        if (all[i].dentry)
            result = shard_lock(rename->op, rename->txn, all[i].dentry, &inode);
        else if (all[i].ino != 0)
            result = txn_inode(rename->txn, all[i].ino, &inode);
    }
    return result;
}

/* All are locked. */
static may_yield int take_inodes(struct rename *rename)
{
    int result = op_lock_dir(rename->op, rename->txn, rename->from, &rename->from_dir);
    if (result == 0)
        result = op_lock_dir(rename->op, rename->txn, rename->to, &rename->to_dir);
    if (result == 0)
        result = txn_inode(rename->txn, rename->from->row.ino, &rename->moved);
    if (result == 0 && rename->to->row.ino)
        result = txn_inode(rename->txn, rename->to->row.ino, &rename->target);
    return result;
}

/* All parents of a live directory are alive. So if ino is gone, the directory at the start of the
 * walk was removed. */
static may_yield int read_parent(struct meta_txn *txn, uint64_t ino, uint64_t *ret_parent)
{
    struct meta_group *mg = txn->mg;
    struct disk_inode row;
    struct meta_key key;
    uint32_t group;
    int result = meta_group_of_ino(mg->service, ino, &group);
    if (result < 0)
        return result;
    key_of_ino(&key, group, META_TABLE_INODE, ino);
    if (group == mg->id) {
        result = meta_lock_wait(mg, key_slice(&key), false, env_now_ns() + META_LOCK_PATIENCE_NS);
        if (result == 0)
            result = txn_get(txn, key_slice(&key), &row, sizeof row);
    } else {
        result = peer_lock_get(mg->service, NULL, key_slice(&key), &row, sizeof row);
    }
    if (result == -ERR_BUSY)
        return -ERR_TXN_ABORTED;
    if (result == -ENOENT)
        return -ESTALE;
    if (result < 0)
        return result;
    if (result != sizeof row || row.parent == 0)
        return -ERR_CORRUPT_DISK;
    if (!S_ISDIR(row.mode))
        return -ENOTDIR;
    if (row.nlink == 0 && !PLANT(META_REMOVED_BELOW)) /* its parent is where it once was */
        return -ENOENT;
    *ret_parent = row.parent;
    return 0;
}

int op_check_move(struct meta_txn *txn, uint64_t ino, uint64_t dir)
{
    struct meta_key key;
    uint32_t group;
    uint8_t nothing;
    int result = meta_group_of_ino(txn->mg->service, CFS_ROOT_INO, &group);
    if (result < 0)
        return result;
    key_table_only(&key, group, META_TABLE_RENAME);
    result = txn_lock_get(txn, key_slice(&key), &nothing, sizeof nothing);
    if (result != -ENOENT)
        return result < 0 ? result : -ERR_CORRUPT_DISK;
    txn->guard_group = PLANT(META_GUARD_EARLY) ? 0 : group;
    for (uint32_t depth = 0; depth < META_DEPTH_MAX; depth++) {
        if (dir == ino && !PLANT(META_RENAME_UNCHECKED))
            return -EINVAL;
        if (dir == CFS_ROOT_INO)
            return 0;
        result = read_parent(txn, dir, &dir);
        if (result < 0)
            return result;
    }
    return -ENAMETOOLONG;
}

/* Directories that change their parent. */
static may_yield int check_tree(struct rename *rename)
{
    const struct txn_dentry *from = rename->from, *to = rename->to;
    if (from->dir == to->dir)
        return 0;
    int result = S_ISDIR(from->row.mode) ? op_check_move(rename->txn, from->row.ino, to->dir) : 0;
    if (result == 0 && rename->exchange && S_ISDIR(to->row.mode))
        result = op_check_move(rename->txn, to->row.ino, from->dir);
    return result;
}

static may_yield int check_rights(const struct rename *rename)
{
    const struct meta_cred *cred = &rename->op->cred;
    bool other_dir = rename->from->dir != rename->to->dir;
    int result = cred_delete(cred, &rename->from_dir->row, &rename->moved->row);
    if (result == 0 && rename->target)
        result = cred_delete(cred, &rename->to_dir->row, &rename->target->row);
    if (result == 0 && other_dir && S_ISDIR(rename->moved->row.mode)) /* its ".." changes */
        result = op_access(rename->op, rename->moved->ino, &rename->moved->row, CRED_WRITE);
    if (result == 0 && other_dir && rename->exchange && S_ISDIR(rename->target->row.mode))
        result = op_access(rename->op, rename->target->ino, &rename->target->row, CRED_WRITE);
    return result;
}

static int check_target(const struct rename *rename)
{
    const bool other_dir = rename->from->dir != rename->to->dir;
    int result = op_check_border(rename->to_dir, rename->from_dir);
    if (result == 0 && other_dir)
        result = op_check_project(rename->to_dir, rename->moved);
    if (result == 0 && other_dir && rename->exchange)
        result = op_check_project(rename->from_dir, rename->target);
    if (result < 0 || !rename->target || rename->exchange)
        return result;
    result = op_check_begins(rename->to_dir, rename->target);
    if (result < 0)
        return result;
    bool is_dir = S_ISDIR(rename->moved->row.mode);
    if (S_ISDIR(rename->target->row.mode)) {
        if (!is_dir)
            return -EISDIR;
        return rename->target->row.entries > 0 ? -ENOTEMPTY : 0;
    }
    return is_dir ? -ENOTDIR : 0;
}

static int is_dir(const struct txn_inode *inode)
{
    return inode && S_ISDIR(inode->row.mode) ? 1 : 0;
}

static int touch_dirs(struct rename *rename)
{
    struct meta_op *op = rename->op;
    int from_names = rename->exchange || rename->whiteout ? 0 : -1;
    int to_names = rename->target ? 0 : 1;
    int moved = is_dir(rename->moved), target = is_dir(rename->target);
    int from_subdirs = rename->exchange ? target - moved : -moved;
    int to_subdirs = moved - target;
    if (rename->from_dir == rename->to_dir)
        return op_touch_dir(op, rename->to_dir, from_names + to_names, from_subdirs + to_subdirs);
    int result = op_touch_dir(op, rename->from_dir, from_names, from_subdirs);
    return result < 0 ? result : op_touch_dir(op, rename->to_dir, to_names, to_subdirs);
}

/* E6 of lease.c. Of an exchange, the other directory may be of another group, and is not asked. */
static int keep_names(struct rename *rename)
{
    const struct meta_op *op = rename->op;
    struct meta_group *mg = op->mg;
    uint64_t session = op->req->session, now_ns = env_now_ns();
    const struct lease_item from = {.ino = rename->from->dir, .name = rename->from->name};
    bool held = rename->exchange || now_ns < mg->strangers_ns ||
                lease_held(&mg->service->leases, &from, session, now_ns);
    if (!(op->req->flags & META_LEASE) || !held)
        return 0;
    if (!stranger_is_known(mg, session))
        return -ERR_TXN_ABORTED; /* it soon is */
    rename->txn->keeps_names = !PLANT(META_LEASE_LEFT_BEHIND);
    return 0;
}

/* What the old name becomes. */
static may_yield int leave_whiteout(struct rename *rename)
{
    struct txn_inode *inode;
    int result = op_make_inode(rename->op, rename->txn, rename->from_dir, S_IFCHR, &inode);
    if (result == 0)
        txn_dentry_set(rename->txn, rename->from, inode->ino, S_IFCHR);
    return result;
}

static void apply(struct rename *rename)
{
    struct meta_op *op = rename->op;
    struct disk_dentry from = rename->from->row, to = rename->to->row;
    txn_dentry_set(rename->txn, rename->to, from.ino, from.mode);
    inode_move_to(&rename->moved->row, rename->to->dir);
    op_touch(op, rename->moved);
    if (rename->exchange) {
        txn_dentry_set(rename->txn, rename->from, to.ino, to.mode);
        inode_move_to(&rename->target->row, rename->from->dir);
        op_touch(op, rename->target);
        return;
    }
    if (!rename->whiteout)
        txn_dentry_remove(rename->txn, rename->from);
    if (!rename->target)
        return;
    op_touch(op, rename->target);
    if (!S_ISDIR(rename->target->row.mode))
        rename->target->row.nlink--;
    trash_add(op, rename->txn, rename->target, rename->to);
    op_reply_remains(op, rename->target);
}

/* The error tells what a name means, so it is only for one who may search the directories. both:
 * it also tells of the new name. */
static may_yield int tell_of_names(struct rename *rename, bool both, int error)
{
    struct meta_op *op = rename->op;
    int result = op_lock_dir(op, rename->txn, rename->from, &rename->from_dir);
    if ((result == 0 || op_is_refusal(op, result)) && both)
        result = op_lock_dir(op, rename->txn, rename->to, &rename->to_dir);
    return result < 0 && !op_is_refusal(op, result) ? result : error;
}

may_yield int op_rename(struct meta_op *op, struct meta_txn *txn)
{
    uint32_t flags = op->req->flags & (META_RENAME_NOREPLACE | META_RENAME_EXCHANGE);
    struct rename rename = {
        .op = op,
        .txn = txn,
        .exchange = flags == META_RENAME_EXCHANGE,
        .whiteout = op->req->flags & META_RENAME_WHITEOUT,
    };
    if (op->req->ino2 == 0)
        return -ERR_CORRUPT_WIRE;
    if ((flags & META_RENAME_EXCHANGE) && ((flags & META_RENAME_NOREPLACE) || rename.whiteout))
        return -EINVAL;
    if (rename.whiteout && !op->cred.checked && op->cred.uid != 0)
        return -EPERM; /* as of mknod */
    int result = lock_names(&rename);
    if (result < 0)
        return result;
    const bool lacks = rename.from->row.ino == 0 || (rename.exchange && rename.to->row.ino == 0);
    if (lacks || ((flags & META_RENAME_NOREPLACE) && rename.to->row.ino != 0))
        return tell_of_names(&rename, rename.exchange || !lacks, lacks ? -ENOENT : -EEXIST);
    result = lock_inodes(&rename);
    if (result < 0)
        return result;
    result = check_tree(&rename);
    if (result == -EINVAL && !PLANT(META_REMOVED_BELOW)) /* this finds a removed one, too */
        return tell_of_names(&rename, true, result);
    if (result == 0)
        result = take_inodes(&rename);
    if (result == 0)
        result = check_rights(&rename);
    if (result < 0)
        return result;
    if (rename.moved == rename.target)
        return 0; /* two names of one file, or one name: nothing happens */
    result = check_target(&rename);
    if (result == 0)
        result = op_check_victim(op, rename.to);
    if (result < 0)
        return result;
    if (rename.target && rename.target->row.nlink == 0)
        return -ERR_CORRUPT_DISK;
    result = keep_names(&rename);
    if (result == 0)
        result = touch_dirs(&rename);
    if (result == 0)
        apply(&rename);
    if (result == 0 && rename.whiteout)
        result = leave_whiteout(&rename);
    return result;
}

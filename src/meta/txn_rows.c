/* SPDX-License-Identifier: MIT */
/* Inodes and names as structs under lock; written to the batches by the commit. */
#include "meta/txn.h"

#include "map/rights.h"
#include "meta/orphan.h"
#include "meta/shard.h"

#include <sys/stat.h>

static struct txn_inode *add_inode(struct meta_txn *txn, uint64_t ino, uint32_t group)
{
    assert(txn->inode_count < txn->inodes_max);
    struct txn_inode *inode = &txn->inodes[txn->inode_count++];
    *inode = (struct txn_inode){.ino = ino, .group = group};
    return inode;
}

/* G1 of delegation.c, for a row of the coordinator's group that a delegation of dir would cover. */
static int check_delegation(struct meta_txn *txn, uint64_t dir, bool is_file)
{
    struct delegation_asker asker = txn->asker;
    if (txn->delegated && dir != 0 && delegation_is_held(txn->mg, asker.session, dir))
        return 0;
    if (txn->steps > 1)
        return -ERR_CHANGED;
    if (txn->delegated)
        txn->delegated = txn->change.is_alone = false;
    asker.changes &= !is_file && txn->steps == 0; /* G6 */
    return delegation_check(txn->mg, &asker, dir);
}

int txn_shard(struct meta_txn *txn, uint64_t ino, uint32_t shard, struct txn_inode **ret_inode)
{
    uint32_t group;
    int result = meta_group_of_ino(txn->mg->service, shard_ino(ino, shard), &group);
    if (result < 0)
        return result;
    for (uint32_t i = 0; i < txn->inode_count; i++) {
        if (txn->inodes[i].ino == ino && txn->inodes[i].group == group) {
            *ret_inode = &txn->inodes[i];
            return 0;
        }
    }
    struct meta_key key;
    struct disk_inode row;
    key_of_ino(&key, group, META_TABLE_INODE, ino);
    result = txn_lock_get(txn, key_slice(&key), &row, sizeof row);
    if (result == -ENOENT)
        return -ESTALE;
    if (result < 0)
        return result == -ERANGE ? -ERR_CORRUPT_DISK : result;
    if (result != sizeof row || row.mode == 0)
        return -ERR_CORRUPT_DISK;
    if (txn->rights &&
        !map_rights_see(txn->rights, map_client_view(txn->mg->service->map), row.volume)) {
        txn->foreign = true;
        return -EACCES;
    }
    if (row.nlink == 0 && !txn->reaping &&
        orphan_is_gone(txn->mg, ino, txn->terms.applier ? 0 : txn->change.session))
        return -ESTALE;
    if (group == txn->mg->id)
        result = check_delegation(txn, delegation_dir_of(ino, &row), !S_ISDIR(row.mode));
    if (result < 0)
        return result;
    struct txn_inode *inode = add_inode(txn, ino, group);
    inode->row = row;
    inode->row.flags &= ~(DISK_INODE_NEW | DISK_INODE_QUIET);
    inode->was = (struct txn_before){row.mtime, row.mode,  row.uid,     row.gid,
                                     row.nlink, row.flags, row.project, row.writer != 0};
    meta_note_fixed(txn->mg->service, txn->terms.applier != 0, &inode->row);
    inode->shallow = row.flags & DISK_INODE_SHALLOW;
    *ret_inode = inode;
    return 0;
}

int txn_inode(struct meta_txn *txn, uint64_t ino, struct txn_inode **ret_inode)
{
    struct txn_inode *inode;
    int result = txn_shard(txn, ino, 0, &inode);
    if (result == 0 && inode_is_split(&inode->row) && !inode->shards)
        result = shard_lock_all(txn, inode);
    if (result == 0)
        *ret_inode = inode;
    return result;
}

int txn_inode_new(struct meta_txn *txn, uint64_t ino, struct txn_inode **ret_inode)
{
    uint32_t group;
    int result = meta_group_of_ino(txn->mg->service, ino, &group);
    if (result < 0)
        return result;
    if (group != txn->mg->id || (ino & META_INO_DIR)) { /* files' numbers here are never reused */
        struct meta_key key;
        struct disk_inode row;
        key_of_ino(&key, group, META_TABLE_INODE, ino);
        result = txn_lock_get(txn, key_slice(&key), &row, sizeof row);
        if (result != -ENOENT)
            return result < 0 ? result : -EEXIST;
    }
    struct txn_inode *inode = add_inode(txn, ino, group);
    inode->made = true;
    *ret_inode = inode;
    return 0;
}

/* The client's word counts for the name of its request. Steps know of no shards. */
static void route(const struct meta_txn *txn, uint64_t dir, struct slice name,
                  struct txn_dentry *dentry)
{
    const struct shard_map *guess = shard_routes_find(&txn->mg->service->routes, dir);
    dentry->routed =
        txn->steps > 0 || (txn->routed.dir == dir && slice_equal(txn->routed.name, name));
    if (dentry->routed)
        dentry->shard = txn->steps > 0 ? 0 : txn->routed.shard;
    else
        dentry->shard = shard_of(guess, shard_place(name_hash(name)));
}

int txn_dentry(struct meta_txn *txn, uint64_t dir, struct slice name,
               struct txn_dentry **ret_dentry)
{
    for (uint32_t i = 0; i < txn->dentry_count; i++) {
        if (txn->dentries[i].dir == dir && slice_equal(txn->dentries[i].name, name)) {
            *ret_dentry = &txn->dentries[i];
            return 0;
        }
    }
    assert(txn->dentry_count < MAX(txn->steps, 1u) * TXN_DENTRIES_MAX);
    struct txn_dentry *dentry = &txn->dentries[txn->dentry_count];
    route(txn, dir, name, dentry);
    uint32_t group;
    int result = meta_group_of_ino(txn->mg->service, shard_ino(dir, dentry->shard), &group);
    if (result < 0)
        return result;
    key_dentry(&dentry->key, group, dir, name);
    result = txn_lock_get(txn, key_slice(&dentry->key), &dentry->row, sizeof dentry->row);
    if (result == -ENOENT)
        dentry->row = (struct disk_dentry){0};
    else if (result < 0)
        return result == -ERANGE ? -ERR_CORRUPT_DISK : result;
    else if (result != sizeof dentry->row || dentry->row.ino == 0)
        return -ERR_CORRUPT_DISK;
    result = group == txn->mg->id ? check_delegation(txn, dir, false) : 0;
    if (result < 0)
        return result;
    dentry->dir = dir;
    dentry->name = name;
    dentry->was = dentry->row.ino;
    txn->dentry_count++;
    *ret_dentry = dentry;
    return 0;
}

/* Clients may keep a name that was there. */
static void note_name(struct meta_txn *txn, const struct txn_dentry *dentry)
{
    const struct lease_item item = {.ino = dentry->dir, .name = dentry->name};
    if (dentry->row.ino != 0 && key_group(key_slice(&dentry->key)) == txn->mg->id)
        lease_change_add(&txn->change, &item);
}

void txn_dentry_set(struct meta_txn *txn, struct txn_dentry *dentry, uint64_t ino, uint32_t mode)
{
    assert(ino != 0);
    note_name(txn, dentry);
    dentry->row = (struct disk_dentry){.ino = ino, .mode = mode & S_IFMT};
    txn_put(txn, key_slice(&dentry->key), slice_of(&dentry->row, sizeof dentry->row));
}

void txn_dentry_remove(struct meta_txn *txn, struct txn_dentry *dentry)
{
    assert(dentry->row.ino != 0);
    note_name(txn, dentry);
    dentry->row = (struct disk_dentry){0};
    txn_del(txn, key_slice(&dentry->key));
}

bool txn_empty(const struct meta_txn *txn)
{
    for (uint32_t i = 0; i < txn->inode_count; i++) {
        if (txn->inodes[i].dirty)
            return false;
    }
    for (uint32_t i = 0; i < txn->part_count; i++) {
        if (txn->parts[i].batch.count > 0)
            return false;
    }
    return txn->batch.count == 0;
}

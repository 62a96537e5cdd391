/* SPDX-License-Identifier: MIT */
/* Split directories.
 *
 * Problem. The names of a directory lie in one group, so one core serves them. That is too little
 * for a directory in which a thousand processes create files, or that has a hundred million.
 *
 * Way. A split directory has *shards* in several groups, each for a range of the names' hashes.
 * Shard n lies in the slot that is n behind the directory's. It is a row of INODE under the
 * directory's own number, and names under that number, too. So leases, snapshots, backups, the
 * trash and the parents of inodes see the directory that they always saw. Shard 0 is the inode.
 *
 *     places    0             1/3            2/3              1
 *               |   shard 0    |    shard 1   |    shard 2    |    the shares
 *               |   shard 0           | 1     |    shard 2    |    while it is split or joined
 *                                     ^ border
 *
 * Each shard has a copy of the rights, and counts and times of its own. So a create locks and
 * writes rows of one group. Its file is born there. A client that knows nothing asks shard 0. A
 * shard that does not have the name says -ERR_ELSEWHERE, and shard 0 tells the border with that.
 * Clients add up counts and times (client/shards.c). READDIR goes by hash, so its cookies mean the
 * same wherever the border is.
 *
 * Invariants.
 * S1. At each moment exactly one shard has a place. The transaction that moves names also writes
 *     both rows, and locks each name in both groups (splitter.c).
 * S2. So a name that is there is in the right shard. That one is absent counts only if the shard's
 *     row has its place: under both locks, or with no move between the two reads.
 * S3. A verb that locks a directory as an inode (txn_inode) locks all shards, and sees their sum.
 *     The commit gives each its copy. So rmdir, chmod, rename and the others need not know.
 * S4. Such a commit removes the shards, if only shard 0 has names. An empty directory, one without
 *     a name, and so the directory of a volume, never has any after it.
 * S5. Such a commit waits for SHARD_ECHO_NS with all locks. So no answer to a change of a name is
 *     younger than that when rights change.
 * S6. Only shard 0 counts for quotas, and has extended attributes, file locks and the sum of what
 *     is below. Other shards read its access control lists.
 *
 * Crash cases. Every step is one transaction, and every state between two steps is valid.
 *
 * Limits. S3 needs all groups of the shards. Clocks of two servers order the changes in two shards.
 *
 * Not here. When directories are split and joined, and how names move: splitter.c. */
#include "meta/shard.h"

#include <sys/stat.h>

#include "base/mem.h"
#include "base/plant.h"
#include "env/gather.h"

enum { ASK_WIDTH = 16, BOUNCES_MAX = 8 };

/* ---- verbs that read ------------------------------------------------------------------------- */

bool shard_takes(const struct meta_verb *verb)
{
    return (verb->change && (verb->flags & META_VERB_NAME)) || verb->type == RPC_LOOKUP ||
           verb->type == RPC_HOLDERS || verb->type == RPC_READDIR || verb->type == RPC_GETATTR ||
           verb->type == RPC_SYNC || verb->type == RPC_SHARD_JOIN;
}

int shard_check(struct meta_op *op, const struct disk_inode *dir, uint32_t place)
{
    if (!inode_is_split(dir) || shard_has(dir->split, place))
        return 0;
    op->elsewhere = inode_shard_map(dir);
    return -ERR_ELSEWHERE;
}

int shard_check_still(struct meta_op *op, const struct disk_inode *dir, uint64_t since)
{
    struct disk_inode now;
    if (op->req->snapshot || group_end(op->mg->group).seq == since)
        return 0;
    int result = op_peek_inode(op, op->req->ino, &now);
    return result == 0 && now.split.moves != dir->split.moves ? -ERR_BUSY : result;
}

/* ---- verbs that change ----------------------------------------------------------------------- */

int shard_lock(struct meta_op *op, struct meta_txn *txn, const struct txn_dentry *dentry,
               struct txn_inode **ret_dir)
{
    struct txn_inode *dir;
    struct shard_map says = {0};
    int result = txn_shard(txn, dentry->dir, dentry->shard, &dir);
    if (result < 0 && (result != -ESTALE || dentry->shard == 0))
        return result;
    if (result == 0 && (!inode_is_split(&dir->row) || PLANT(META_SHARD_UNCHECKED) ||
                        shard_has(dir->row.split, shard_place(name_hash(dentry->name))))) {
        *ret_dir = dir;
        return 0;
    }
    if (result == 0)
        says = inode_shard_map(&dir->row);
    if (dentry->routed) {
        op->elsewhere = says;
        return -ERR_ELSEWHERE;
    }
    shard_routes_learn(&op->service->routes, dentry->dir, &says);
    return -ERR_TXN_ABORTED;
}

static int key_shard(struct meta_key *key, const struct meta_txn *txn, const struct txn_inode *dir,
                     uint32_t index)
{
    const uint64_t place = shard_ino(dir->ino, shard_number(&dir->row.shards, index));
    uint32_t group = 0;
    int result = meta_group_of_ino(txn->mg->service, place, &group);
    key_of_ino(key, group, META_TABLE_INODE, dir->ino);
    return result;
}

static struct shard_sum sum_of(const struct disk_inode *row)
{
    return (struct shard_sum){row->change, row->mtime, row->ctime, row->nlink};
}

static void take_sum(struct disk_inode *row, const struct shard_sum *sum)
{
    row->change = sum->change;
    row->mtime = sum->mtime;
    row->ctime = sum->ctime;
    row->nlink = sum->nlink;
}

int shard_lock_all(struct meta_txn *txn, struct txn_inode *dir)
{
    const uint32_t count = dir->row.split.shards;
    struct shard_sum sum = {.nlink = 2};
    uint64_t entries = 0;
    if (count > SHARDS_MAX || count != shard_count(&dir->row.shards))
        return -ERR_CORRUPT_DISK;
    struct disk_inode *rows = mem_alloc(count * sizeof *rows);
    rows[0] = dir->row;
    for (uint32_t i = 0; i < count; i++) {
        struct meta_key key;
        int result = key_shard(&key, txn, dir, i);
        if (result == 0)
            result = i == 0 ? (int)sizeof *rows
                            : txn_lock_get(txn, key_slice(&key), &rows[i], sizeof *rows);
        if (result != sizeof *rows) {
            mem_free(rows);
            return result >= 0 || result == -ENOENT || result == -ERANGE ? -ERR_CORRUPT_DISK
                                                                         : result;
        }
        const struct shard_sum own = sum_of(&rows[i]);
        shard_add(&sum, &own);
        entries += rows[i].entries;
    }
    take_sum(&dir->row, &sum);
    if (!PLANT(META_SHARD_UNCOUNTED))
        dir->row.entries = entries;
    dir->shards = rows;
    return 0;
}

/* A shard has what is its own, and a copy of the rest (S6). */
static void put_shard(struct meta_txn *txn, const struct txn_inode *dir,
                      const struct disk_inode *own)
{
    struct disk_inode row = dir->row;
    struct meta_key key;
    row.split = own->split;
    row.entries = own->entries;
    row.change = own->change;
    row.nlink = own->nlink;
    row.xattr_rows = 0;
    row.below = (struct disk_usage){0};
    row.flags = (row.flags & ~DISK_INODE_NOTED) | (own->flags & DISK_INODE_NEW);
    int result = key_shard(&key, txn, dir, own->split.index);
    assert(result == 0); /* it is locked */
    txn_put(txn, key_slice(&key), slice_of(&row, sizeof row));
}

/* S4 */
static void remove_shards(struct meta_txn *txn, struct txn_inode *dir)
{
    for (uint32_t i = 1; i < dir->shards[0].split.shards; i++) {
        struct meta_key key;
        int result = key_shard(&key, txn, dir, i);
        assert(result == 0); /* it is locked */
        txn_del(txn, key_slice(&key));
    }
    dir->row.flags &= ~(uint32_t)ATTR_SPLIT;
    dir->row.shards = (struct shard_set){0};
    dir->row.split = (struct dir_split){.moves = (uint16_t)(dir->row.split.moves + 1)};
}

static void write_shards(struct meta_txn *txn, struct txn_inode *dir)
{
    const struct disk_inode *home = &dir->shards[0];
    for (uint32_t i = 1; i < home->split.shards; i++) {
        struct disk_inode *own = &dir->shards[i];
        own->flags &= ~DISK_INODE_NEW;
        if (!PLANT(META_SHARD_RIGHTS_OLD))
            put_shard(txn, dir, own);
        dir->row.change -= own->change;
    }
    dir->row.entries = home->entries;
    dir->row.nlink = home->nlink;
}

bool shard_write_all(struct meta_txn *txn)
{
    bool changes = false;
    for (uint32_t i = 0; i < txn->inode_count; i++) {
        struct txn_inode *dir = &txn->inodes[i];
        if (!dir->shards || (!dir->dirty && dir->row.nlink > 0)) /* else it is deleted at once */
            continue;
        if (dir->row.entries == dir->shards[0].entries)
            remove_shards(txn, dir);
        else
            write_shards(txn, dir);
        changes = true;
    }
    return changes;
}

int shard_make_all(struct meta_txn *txn, struct txn_inode *dir, const struct shard_set *set)
{
    const uint32_t shards = shard_count(set);
    assert(shards > 1 && shards <= SHARDS_MAX && !inode_is_split(&dir->row));
    dir->row.flags |= ATTR_SPLIT;
    dir->row.shards = *set;
    dir->row.split.border = SHARD_PLACES;
    dir->row.split.shards = (uint8_t)shards;
    dir->row.nlink += SHARD_LINKS;
    dir->row.change++;
    dir->dirty = true;
    for (uint32_t i = 1; i < shards; i++) {
        struct disk_inode own;
        struct meta_key key;
        int result = key_shard(&key, txn, dir, i);
        if (result == 0)
            result = txn_lock_get(txn, key_slice(&key), &own, sizeof own);
        if (result != -ENOENT)
            return result < 0 ? result : -ERR_CORRUPT_DISK;
        own = (struct disk_inode){
            .split = dir->row.split, .nlink = 2 + SHARD_LINKS, .flags = DISK_INODE_NEW};
        own.split.index = (uint8_t)i;
        own.split.border = shard_border(dir->row.split, i);
        put_shard(txn, dir, &own);
    }
    return 0;
}

/* ---- servers that ask others ----------------------------------------------------------------- */

int shard_ask(struct meta_service *service, const struct wire_meta_req *req, struct map_ask *call,
              struct wire_meta_rep *ret_rep, struct slice *ret_tail)
{
    call->route = MAP_ROUTE_INO;
    call->ino = shard_ino(req->ino, req->shard);
    call->body = req;
    int result = map_ask(&service->asker, call);
    bool read = rpc_reply_body(&call->rpc, ret_rep, sizeof *ret_rep, ret_tail);
    if (result < 0)
        return result;
    if (!read || ret_rep->tail_bytes > ret_tail->bytes)
        return -ERR_CORRUPT_WIRE;
    ret_tail->bytes = ret_rep->tail_bytes;
    return 0;
}

int shard_ask_page(struct meta_service *service, struct wire_meta_req *req, struct map_ask *call,
                   struct wire_meta_rep *ret_rep, struct slice *ret_tail)
{
    for (uint32_t i = 0; i < BOUNCES_MAX; i++) {
        int result = shard_ask(service, req, call, ret_rep, ret_tail);
        if (result != -ERR_ELSEWHERE)
            return result;
        map_ask_fini(call);
        const struct shard_map home = shard_map_of(ret_rep);
        req->shard = (uint8_t)shard_of(&home, shard_place(req->offset));
    }
    return -ERR_BUSY;
}

/* One question to each shard but 0. */
struct round {
    struct meta_service *service;
    enum rpc_type type;
    struct wire_meta_req req;
    struct shard_set set;
    struct shard_sum sum;
    uint64_t entries;
};

static may_yield int ask_one(void *context, uint32_t index)
{
    struct round *round = context;
    struct wire_meta_req req = round->req;
    struct map_ask call = {.type = round->type,
                           .deadline_ns = env_now_ns() + META_DATA_PATIENCE_NS};
    struct wire_meta_rep rep;
    struct slice tail;
    req.shard = (uint8_t)shard_number(&round->set, index + 1);
    int result = shard_ask(round->service, &req, &call, &rep, &tail);
    map_ask_fini(&call);
    if (result == 0 && round->type == RPC_GETATTR) {
        const struct shard_sum own = shard_sum_of(&rep.attr);
        shard_add(&round->sum, &own);
        round->entries += rep.cookie;
    }
    return result;
}

static may_yield int ask_all(struct round *round, const struct disk_inode *row)
{
    const struct gather_width width = {"meta-shards", ASK_WIDTH};
    round->set = row->shards;
    return gather_each(row->split.shards - 1u, width, ask_one, round);
}

int shard_ask_sum(struct meta_service *service, uint64_t dir, struct snapshot_id as_of,
                  struct disk_inode *row)
{
    const struct shard_sum own = sum_of(row);
    struct round round = {
        .service = service,
        .type = RPC_GETATTR,
        .req = {.ino = dir, .volume = as_of.volume, .snapshot = as_of.number},
        .sum = {.nlink = 2},
    };
    shard_add(&round.sum, &own);
    int result = ask_all(&round, row);
    if (result < 0)
        return result;
    take_sum(row, &round.sum);
    row->entries += round.entries;
    row->flags &= ~(uint32_t)ATTR_SPLIT;
    row->split = (struct dir_split){0};
    row->shards = (struct shard_set){0};
    return 0;
}

int shard_flush_all(struct meta_op *op, const struct disk_inode *row)
{
    struct round round = {.service = op->service, .type = RPC_SYNC, .req.ino = op->req->ino};
    return ask_all(&round, row);
}

/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_TXN_H
#define CFS_META_TXN_H

/* Transactions: what every changing verb is written against (theory in txn.c).
 *
 * A transaction belongs to the fiber that began it, and lives on its stack. End it with txn_end in
 * any case. Rows may lie in any group; their key names the group.
 *
 * Errors of all functions that read: -ERR_TXN_ABORTED (a lock was not free: end the transaction and
 * run the verb again), -ERR_NOT_PRIMARY and the like of the coordinator's group, -ERR_STALE_MAP,
 * -ERR_CORRUPT_DISK, -EIO. */

#include "meta/delegation.h"
#include "meta/lock.h"

enum { TXN_INODES_MAX = 8, TXN_DENTRIES_MAX = 2, TXN_ORPHANS_MAX = 2 };

/* What an inode was when it was locked, for the feed (feed.c). */
struct txn_before {
    struct file_time mtime;
    uint32_t mode;
    uint32_t uid;
    uint32_t gid;
    uint32_t nlink;
    uint32_t flags;
    uint32_t project;
    bool leased;
};

/* An inode under lock. Change row, then set dirty. */
struct txn_inode {
    uint64_t ino;
    uint32_t group;
    bool dirty;
    bool made;       /* by this transaction */
    bool data;       /* the file's bytes or size change, or who may change them */
    bool shallow;    /* its row says so (clone.c) */
    bool quiet;      /* nothing changes that anybody sees (below.c) */
    bool sets_times; /* a program does */
    uint32_t marks;  /* parts that change, where the row does not show it: FEED_BIT */
    struct txn_before was;
    struct disk_inode row;
    struct disk_inode *shards; /* NULL, or the rows of which row is the sum (S3 of shard.c) */
};

static inline struct file_id txn_object(const struct txn_inode *inode, uint32_t index)
{
    return file_object(inode->ino, inode->row.volume, &inode->row.place, index);
}

/* A name under lock; row.ino 0: there is none. */
struct txn_dentry {
    uint64_t dir;
    struct slice name; /* the caller's bytes */
    struct meta_key key;
    uint64_t was;   /* row.ino, when it was locked */
    uint32_t shard; /* in whose group the key is. shard_lock checks that, */
    bool routed;    /* and the client has chosen it */
    struct disk_dentry row;
};

/* What the transaction does in another group. */
struct txn_part {
    uint32_t group;
    uint32_t order_epoch; /* of what it has prepared */
    struct store_batch batch;
};

struct meta_txn {
    struct meta_group *mg; /* coordinator */
    struct list link;      /* in mg->running */
    struct wire_txn_id id; /* given with the first participant */
    struct meta_locks locks;
    struct store_batch batch;
    const struct map_rights *rights; /* of who asks; NULL: nobody, or he may see all */
    const struct map_sender *sender; /* of the request; NULL: none asks for it */
    uint64_t seen_seq;               /* of the coordinator's group: what was read depends on it */
    uint64_t deadline_ns;
    uint64_t stamp; /* of the rows that it writes, once decided */
    uint32_t part_count;
    uint32_t inode_count;
    uint32_t dentry_count;
    uint32_t orphan_count;
    bool decided;
    bool reaping;         /* sees inodes whose deletion has begun */
    uint32_t guard_group; /* has the lock of T9; 0: that is not taken */
    bool keeps_names;     /* whoever moves them has leases on them */
    bool trashes;         /* something in the coordinator's group */
    bool begun;           /* snapshots wait for its end (take.h) */
    bool unlimited;       /* whatever limits say (quota.c) */
    bool foreign;         /* it has met an inode that its rights do not see */
    bool flushes;         /* it has to be on media before the answer */
    bool delegated;       /* all that it has locked is delegated to who asks */
    uint32_t steps;       /* verbs that run in it, if it is a batch; else 0 */
    struct delegation_asker asker;
    struct feed_terms terms;
    struct lease_change change; /* in the coordinator's group */
    struct below_news told;     /* to a directory (below.c); dir 0: nothing */
    uint64_t unlocked_ino;      /* file locks on it go with the commit; 0: none */
    uint64_t named_ino;         /* it gets its first name (orphan.h); 0: none */
    uint64_t shallow;           /* after -ERR_SHALLOW: what has to be filled */
    struct txn_routed {
        uint64_t dir; /* 0: none */
        struct slice name;
        uint32_t shard;
    } routed; /* the name by which the request has come to this group */
    struct txn_part parts[META_PARTS_MAX];
    struct txn_inode *inodes;
    struct txn_dentry *dentries;
    struct txn_inode **orphans; /* made in the coordinator's group */
    uint32_t inodes_max;        /* the others have room for one verb, or for each step */
    struct {
        struct txn_inode inodes[TXN_INODES_MAX];
        struct txn_dentry dentries[TXN_DENTRIES_MAX];
        struct txn_inode *orphans[TXN_ORPHANS_MAX];
    } room; /* for one verb */
};

/* session: whose request it is, or 0. */
void txn_begin(struct meta_txn *txn, struct meta_group *mg, uint64_t session, uint64_t deadline_ns);
/* It will lock so many inodes, and recall no lease. Call it before the first lock. */
void txn_take_inodes(struct meta_txn *txn, uint32_t inodes);
/* So many verbs will run in it, each with so many inodes at most (op_batch.c). Each reads what
 * those before it have written. Call it before the first lock. From then on all functions that lock
 * may return -ERR_CHANGED: there are several verbs, and the row is not delegated to who asks. */
void txn_take_steps(struct meta_txn *txn, uint32_t steps, uint32_t inodes);
/* Unlock; abort if it was not committed. */
void txn_end(struct meta_txn *txn);

/* Lock a row and read it into value. Returns its length or -ENOENT. */
may_yield must_check int txn_lock_get(struct meta_txn *txn, struct slice key, void *value,
                                      uint32_t capacity);
/* Read a row of the coordinator's group that a lock held already covers (an inode's lock covers
 * its inline data and extended attributes). */
may_yield must_check int txn_get(struct meta_txn *txn, struct slice key, void *value,
                                 uint32_t capacity);
/* Change a row that is covered by a lock, or new. The key names the group. In another group than
 * the coordinator's, a key must have been locked before. */
void txn_put(struct meta_txn *txn, struct slice key, struct slice value);
void txn_del(struct meta_txn *txn, struct slice key);

/* The inode under lock; the same pointer for the same number. -ESTALE: there is none. -EACCES:
 * rights do not let it be seen. Of a split directory it locks all shards. */
may_yield must_check int txn_inode(struct meta_txn *txn, uint64_t ino,
                                   struct txn_inode **ret_inode);
/* The same for one row, as it is. Shard 0 of what is not split is the inode. */
may_yield must_check int txn_shard(struct meta_txn *txn, uint64_t ino, uint32_t shard,
                                   struct txn_inode **ret_inode);
/* Begin to make an inode. In another group this checks under lock that there is none: -EEXIST. */
may_yield must_check int txn_inode_new(struct meta_txn *txn, uint64_t ino,
                                       struct txn_inode **ret_inode);
/* The name under lock. dir must be in the coordinator's group or any other. That there is none
 * counts only after op_lock_dir (S2 of shard.c). */
may_yield must_check int txn_dentry(struct meta_txn *txn, uint64_t dir, struct slice name,
                                    struct txn_dentry **ret_dentry);
void txn_dentry_set(struct meta_txn *txn, struct txn_dentry *dentry, uint64_t ino, uint32_t mode);
void txn_dentry_remove(struct meta_txn *txn, struct txn_dentry *dentry);

/* Keep only the last change of each row. */
void txn_drop_overwritten(struct meta_txn *txn);
/* Nothing to be written? */
bool txn_empty(const struct meta_txn *txn);
/* Make the changes happen, all or none. On 0 the decision is in the coordinator's log at seen_seq:
 * call group_wait for it before you answer. -ERR_LEASED: end the transaction, call recall_leases
 * for txn->change, and run the verb again. */
may_yield must_check int txn_commit(struct meta_txn *txn);

/* Outcome of a transaction of this group, for a participant in doubt. 0 or errors of group_get. */
may_yield must_check int txn_find_outcome(struct meta_group *mg, const struct wire_txn_id *id,
                                          struct txn_outcome *ret_outcome);
/* A decision found in the table by a new primary: send the participants FINISH again. */
void txn_resume(struct meta_group *mg, const struct wire_txn_id *id,
                const struct disk_decided *head, const uint32_t *groups);
/* Forget all decisions kept in memory (the group has ceased). */
void txn_forget_settled(struct meta_group *mg);

#endif

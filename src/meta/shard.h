/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_SHARD_H
#define CFS_META_SHARD_H

/* Directories whose names lie in several groups (theory in shard.c). */

#include "meta/op.h"

/* ---- verbs that read ------------------------------------------------------------------------- */

/* May the verb be sent to another shard than 0? */
bool shard_takes(const struct meta_verb *verb);
/* Does the row, which is of the request's directory, have the place? 0, -ERR_ELSEWHERE. */
must_check int shard_check(struct meta_op *op, const struct disk_inode *dir, uint32_t place);
/* The request has read the row of its directory, and then names. since: where the group's log ended
 * before all that. 0: no name has come from or gone to another shard meanwhile. Else -ERR_BUSY,
 * or errors of op_peek_inode. */
may_yield must_check int shard_check_still(struct meta_op *op, const struct disk_inode *dir,
                                           uint64_t since);

/* ---- verbs that change ----------------------------------------------------------------------- */

/* Lock the row of the directory that counts the name. Errors of txn_inode. If another shard has the
 * name: -ERR_ELSEWHERE for the name of the request, else -ERR_TXN_ABORTED, and the next attempt
 * knows better. */
may_yield must_check int shard_lock(struct meta_op *op, struct meta_txn *txn,
                                    const struct txn_dentry *dentry, struct txn_inode **ret_dir);
/* For txn_inode: lock the other shards, and make the row that of the whole directory (S3). */
may_yield must_check int shard_lock_all(struct meta_txn *txn, struct txn_inode *dir);
/* For txn_commit: such rows become shards again. True: one of them changes. */
bool shard_write_all(struct meta_txn *txn);
/* The directory is locked and not split. Give it these shards, all empty. Errors of
 * txn_lock_get. */
may_yield must_check int shard_make_all(struct meta_txn *txn, struct txn_inode *dir,
                                        const struct shard_set *set);

/* ---- servers that ask others ----------------------------------------------------------------- */

/* Send req, a request of a server, to the shard that it names. call: type, deadline_ns and perhaps
 * a tail. *ret_tail lies in the answer, until map_ask_fini. Errors of map_ask. */
may_yield must_check int shard_ask(struct meta_service *service, const struct wire_meta_req *req,
                                   struct map_ask *call, struct wire_meta_rep *ret_rep,
                                   struct slice *ret_tail);
/* The same for READDIR: finds the shard. A page may be empty and not the last. */
may_yield must_check int shard_ask_page(struct meta_service *service, struct wire_meta_req *req,
                                        struct map_ask *call, struct wire_meta_rep *ret_rep,
                                        struct slice *ret_tail);
/* row is shard 0 of dir, as the snapshot sees it (number 0: now). Make it the row of a directory
 * that is not split, with the counts and times of all. Takes no locks. Errors of map_ask;
 * -ERR_ELSEWHERE: the directory was joined meanwhile. */
may_yield must_check int shard_ask_sum(struct meta_service *service, uint64_t dir,
                                       struct snapshot_id as_of, struct disk_inode *row);
/* Have the groups of the other shards flush. Errors of map_ask. */
may_yield must_check int shard_flush_all(struct meta_op *op, const struct disk_inode *row);

#endif

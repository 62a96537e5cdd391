/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_SHARER_H
#define CFS_META_SHARER_H

/* The sessions that share the write lease of an inode, as rows of its group (L5 in writer.c). The
 * inode is under the transaction's lock. All return 0 or errors of txn_get. */

#include "meta/recall.h"
#include "meta/txn.h"

/* The session is one of them, or is not any more. Nothing happens if that is so already.
 * sharer_add returns 1 if it was none. */
may_yield must_check int sharer_add(struct meta_txn *txn, const struct txn_inode *inode,
                                    uint64_t session);
may_yield must_check int sharer_remove(struct meta_txn *txn, const struct txn_inode *inode,
                                       uint64_t session);
/* Who has the write lease, shared or alone, except for one session. ret_asked->sessions belongs to
 * the caller in any case. */
may_yield must_check int sharers_find(struct meta_txn *txn, const struct txn_inode *inode,
                                      uint64_t but, struct recall_asked *ret_asked);
/* The sharing ends. The transaction is about to say so in the inode's row, and commits next.
 * taker is the session that gets the lease alone, or 0. Its row goes with the transaction (L5).
 * All other sharers have stopped, or cannot write any more. Their rows may not fit into one record,
 * so they go in records before the transaction's. It also returns errors of meta_append. */
may_yield must_check int sharers_remove(struct meta_txn *txn, const struct txn_inode *inode,
                                        uint64_t taker);

#endif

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
/* Nobody shares it any more: all have stopped, or cannot write any more. The transaction is about
 * to say so in the inode's row, and commits next. There may be more sharers than fit into its
 * record, so they go in records before that. Only the taker has not stopped: it gets the lease
 * alone, or is 0. Its row goes with the transaction (L5). Also errors of meta_append. */
may_yield must_check int sharers_remove(struct meta_txn *txn, const struct txn_inode *inode,
                                        uint64_t taker);

#endif

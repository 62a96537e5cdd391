/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_STRAY_H
#define CFS_META_STRAY_H

/* Strays: bytes in a file's objects behind its end (theory in stray.c). */

#include <sys/stat.h>

#include "base/plant.h"
#include "meta/op.h"

/* May the file have strays that no write lease accounts for? */
static inline bool strays_possible(const struct meta_service *service, uint64_t ino,
                                   const struct disk_inode *row)
{
    return S_ISREG(row->mode) && row->life != meta_life(service, ino) && !PLANT(META_STRAYS_KEPT);
}
/* Have the row say that the file may have strays. Its next gap, or its deletion, has them cut. */
void strays_suspect(struct txn_inode *inode);
/* Have the row say that a cut begins (Y3). True: commit that, and wait for it, before the cut.
 * False: it says so already, or this is no regular file. */
bool strays_announce(struct txn_inode *inode);
/* A client has stopped writing without a word, and nobody else writes: cut what it left behind the
 * end of the locked inode. 0, errors of the groups of data. */
may_yield must_check int strays_cut(struct meta_op *op, struct txn_inode *inode);
/* The same for a write that has failed, while others may go on. Errors as of the next one. */
may_yield must_check int strays_cut_failed(struct meta_op *op, struct meta_txn *txn,
                                           struct txn_inode *inode);
/* The verb makes the locked file shorter, and its objects may have bytes up to end (Y5). */
void strays_leave(struct meta_op *op, struct txn_inode *inode, uint64_t end);
/* That has been committed, and its transaction has ended in this turn: cut them. The reply gets the
 * attributes after that. 0, also if the last block is left to the next growth. -ERR_BUSY: the
 * client has to repeat the request. */
may_yield must_check int strays_cut_left(struct meta_op *op);
/* The same for the repetition. */
may_yield must_check int strays_cut_again(struct meta_op *op);
/* Call it before a verb changes the locked file, if the file is to grow or to move to objects.
 * gap: some of its new bytes are not written. 0: go on. -ERR_TXN_ABORTED: this has committed a step
 * of a cut; end the transaction and run the verb again. -ERR_CHANGED: a batch cannot do that.
 * Errors of txn_commit and of the groups of data. */
may_yield must_check int strays_before_growth(struct meta_op *op, struct meta_txn *txn,
                                              struct txn_inode *inode, bool gap);
/* Does the request tell of written bytes that do not count, because of a cut or a cold start? */
bool strays_refuse(const struct meta_op *op, const struct txn_inode *inode);

#endif

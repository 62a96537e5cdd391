/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_OP_FILE_H
#define CFS_META_OP_FILE_H

/* For verbs: the size of a regular file, and where its bytes are (op_truncate.c). */

#include "meta/op.h"

/* Change the size. Bytes in objects behind it are cut after the commit. */
may_yield must_check int op_resize(struct meta_op *op, struct meta_txn *txn,
                                   struct txn_inode *inode, uint64_t size);
/* Would the file's bytes be in objects if it had this size? */
static inline bool op_needs_objects(const struct disk_inode *row, uint64_t size)
{
    return !(row->flags & ATTR_INLINE) || size > META_INLINE_MAX;
}
/* 0, -EISDIR, -EINVAL: no regular file. */
must_check int op_check_file(const struct disk_inode *row);
/* A client will write to the objects of an empty file: remove what a move of inline data that was
 * given up may have left there. */
may_yield must_check int op_clean_objects(struct meta_op *op, struct txn_inode *inode);
/* Move inline data to object 0; size stays. */
may_yield must_check int op_spill(struct meta_op *op, struct meta_txn *txn,
                                  struct txn_inode *inode);
/* Read the inode's inline data, under its lock, into data, which has META_INLINE_MAX bytes. The
 * rest is zeroed. */
may_yield must_check int op_inline_load(struct meta_txn *txn, const struct txn_inode *inode,
                                        uint8_t *data);
void op_inline_store(struct meta_txn *txn, const struct txn_inode *inode, const uint8_t *data,
                     uint32_t bytes);

#endif

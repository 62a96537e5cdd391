/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_FEED_H
#define CFS_META_FEED_H

/* What the other site has not heard of (theory in feed.c). */

#include "meta/op.h"

/* The rows of an inode in the feed, but for those of its names. */
struct feed_rows {
    struct disk_ledger ledger; /* with the newer marks */
    uint32_t stored;           /* a bit for each enum feed_row that is there */
    uint32_t cold_starts;      /* of the group, when the write lease was given */
};
/* The caller has the inode's lock. 0, -ERR_CORRUPT_DISK, errors of group_get. */
may_yield must_check int feed_read(struct meta_txn *txn, uint64_t ino, struct feed_rows *ret_rows);
/* Replace the rows by the ledger, which may be empty. leased: that row stays. */
void feed_write(struct meta_txn *txn, uint64_t ino, const struct feed_rows *rows, bool leased);
/* Put a row for a name of a locked inode: its mark, or its receipt. */
void feed_put_link(struct meta_txn *txn, const struct feed_link_id *id,
                   const struct disk_mark *row);
/* Has the group lost its memory since the lease was given? */
bool feed_lease_is_doubtful(const struct meta_group *mg, const struct feed_rows *rows);

/* At the commit: add the marks for what the transaction changes. */
void feed_mark(struct meta_txn *txn);
/* Nobody has the inode's write lease, and somebody gets it (F2). Errors of feed_read. */
may_yield must_check int feed_lease_begins(struct meta_txn *txn, struct txn_inode *inode);
/* Somebody joins a write lease or takes it over. The flush of its grant may be under way (F2). */
void feed_lease_passes(struct meta_txn *txn, const struct txn_inode *inode);
/* The holder of the inode's write lease is silent, and may have written. Errors of feed_read. */
may_yield must_check int feed_mark_silent(struct meta_txn *txn, struct txn_inode *inode);
/* Before a verb of the applier. -ERR_NOT_APPLIER; -ERR_CHANGED: it would overwrite a change that
 * the other site has not heard of. */
may_yield must_check int feed_admit(struct meta_op *op, struct meta_txn *txn, enum rpc_type type);
/* In the turn of the append. 0, -ERR_NOT_APPLIER, -ERR_TXN_ABORTED: more is sent by now. */
must_check int feed_check(const struct meta_group *mg, const struct feed_terms *terms);
/* Give a row of the feed that is being appended its stamps. */
void feed_stamp(uint8_t *value, uint32_t bytes, uint64_t stamp);
/* So many rows were appended to the feed. */
void feed_grown(struct meta_group *mg, uint32_t rows);

/* A new primary. */
void feed_init(struct meta_group *mg);
must_check int feed_load_applier(struct meta_group *mg, struct slice key, struct slice value);

#endif

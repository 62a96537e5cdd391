/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_USAGE_H
#define CFS_META_USAGE_H

/* How many inodes and bytes a group has, by owner (theory in usage.c). */

#include "base/htable.h"
#include "format/wire_quota.h"
#include "group/group.h"
#include "meta/below.h"
#include "meta/key.h"

struct meta_group;

/* What one inode counts: an inode, perhaps a directory, and bytes. ahead: as far as writers may go.
 */
struct disk_usage usage_of_inode(const struct disk_inode *row, bool ahead);

/* How the rows of one record change what owners have. Numbers wrap around: a loss is a great
 * number. */
struct usage_change {
    uint32_t count;
    struct {
        struct usage_owner owner;
        struct disk_usage more;
    } rows[16]; /* two owners for each inode of a transaction */
    struct below_change below;
    uint64_t gone_change; /* the highest change number of the inodes that it deletes, or 0 */
};
/* How to read a row as it is before the change; as store_get. */
struct usage_reader {
    may_yield int (*get)(void *context, struct slice key, void *value, uint32_t capacity);
    void *context;
};
/* 0, -E2BIG: too many owners; errors of the reader. */
may_yield must_check int usage_measure(struct slice changes, const struct usage_reader *reader,
                                       struct usage_change *ret_change);

/* ---- totals ---------------------------------------------------------------------------------- */

struct usage_total {
    struct htable_node node; /* in usages.owners */
    struct usage_owner owner;
    struct disk_usage has;
};
struct usages {
    struct htable owners; /* struct usage_total; none is empty */
    uint64_t inodes;
};
void usages_init(struct usages *usages);
void usages_fini(struct usages *usages);
struct disk_usage usages_get(const struct usages *usages, const struct usage_owner *owner);
void usages_add(struct usages *usages, const struct usage_owner *owner,
                const struct disk_usage *more);
/* Add the rows that say what is so after the change. */
void usages_put(const struct usages *usages, const struct usage_change *change, uint32_t group,
                struct store_batch *batch);

/* ---- of a group that is served --------------------------------------------------------------- */

/* For meta_serving: a row of USAGE. */
must_check int usage_load(struct meta_group *mg, struct slice key, struct slice value);
/* usage_measure by the rows that the group has now. They are locked. */
may_yield must_check int usage_measure_here(struct meta_group *mg, struct slice changes,
                                            struct usage_change *ret_change);
/* group_append for a batch that makes this change, with the new totals in the same record. Does not
 * yield. */
must_check int usage_append(struct meta_group *mg, const struct group_append *append,
                            const struct usage_change *change, uint64_t *ret_seq);

#endif

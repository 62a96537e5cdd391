/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_BELOW_H
#define CFS_META_BELOW_H

/* How much there is in a directory and all below it (theory in below.c). */

#include "base/htable.h"
#include "base/list.h"
#include "format/wire_delegation.h"
#include "meta/key.h"

struct meta_group;
struct store_batch;

/* What directories have to be told because of one record. */
struct below_change {
    uint32_t count;
    struct below_news {
        uint64_t dir;
        struct disk_usage more; /* a loss is a great number */
    } rows[BATCH_DIRS_MAX];
};
/* What the parent of an inode has to know of it. */
struct disk_usage below_of_inode(uint64_t ino, const struct disk_inode *row);
/* An inode appears as row says (more), or disappears. -E2BIG: too many directories. */
must_check int below_count(struct below_change *change, uint64_t ino, const struct disk_inode *row,
                           bool more);
/* Forget the directories for which nothing has changed. */
void below_settle(struct below_change *change);
/* The directory is told that by the same record. */
must_check int below_tell(struct below_change *change, const struct below_news *told);

/* What directories have not been told yet, by a group. */
struct dues {
    struct htable dirs; /* struct due; none says nothing, */
    struct list list;   /* and the oldest first */
};
void dues_init(struct dues *dues);
void dues_fini(struct dues *dues);
struct disk_usage dues_get(const struct dues *dues, uint64_t dir);
void dues_add(struct dues *dues, const struct below_news *news);
/* Add the rows that say what is so after the change. */
void dues_put(const struct dues *dues, const struct below_change *change, uint32_t group,
              struct store_batch *batch);

/* For meta_serving: a row of DUE. */
must_check int below_load(struct meta_group *mg, struct slice key, struct slice value);
/* Has that removed directory still to hear of what has left it (Z4)? */
bool below_awaits_news(const struct meta_group *mg, const struct disk_inode *row);
/* There is something new: tell the directories soon, in the background. */
void below_kick(struct meta_group *mg);

#endif

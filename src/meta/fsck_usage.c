/* SPDX-License-Identifier: MIT */
/* Offline check: what owners have (N1 in usage.c), group by group. Memory grows with the owners. */
#include "meta/fsck_internal.h"
#include "meta/usage.h"

#include <sys/stat.h>

#include "base/assert.h"

struct tally {
    struct fsck *fsck;
    uint32_t group;
    struct usages usages; /* by rows of INODE, less those of USAGE */
};

static may_yield int get_stored(void *context, struct slice key, void *value, uint32_t capacity)
{
    return store_get(context, key, value, capacity);
}

void meta_fsck_count(struct fsck *fsck, uint32_t group, struct slice changes,
                     struct store_batch *batch)
{
    struct store *store = fsck_store(fsck, group);
    const struct usage_reader reader = {get_stored, store};
    struct usage_change change;
    struct usages usages;
    struct dues dues;
    usages_init(&usages);
    dues_init(&dues);
    if (usage_measure(changes, &reader, &change) < 0)
        change.count = change.below.count = 0; /* the check of rows tells */
    for (uint32_t i = 0; i < change.count; i++) {
        struct disk_usage has;
        struct meta_key key;
        key_usage(&key, group, &change.rows[i].owner);
        if (store_get(store, key_slice(&key), &has, sizeof has) == sizeof has)
            usages_add(&usages, &change.rows[i].owner, &has);
    }
    for (uint32_t i = 0; i < change.below.count; i++) {
        struct below_news due = {.dir = change.below.rows[i].dir};
        struct meta_key key;
        key_of_ino(&key, group, META_TABLE_DUE, due.dir);
        if (store_get(store, key_slice(&key), &due.more, sizeof due.more) == sizeof due.more)
            dues_add(&dues, &due);
    }
    usages_put(&usages, &change, group, batch);
    dues_put(&dues, &change.below, group, batch);
    dues_fini(&dues);
    usages_fini(&usages);
}

static void add_inode(void *context, struct slice key, struct slice value)
{
    struct tally *tally = context;
    struct disk_inode row;
    tally->fsck->counts.inodes++;
    if (key.bytes != META_KEY_PREFIX + 8 || value.bytes != sizeof row)
        return; /* fsck.c tells */
    memcpy(&row, value.data, sizeof row);
    tally->fsck->counts.inodes -= inode_is_shard(&row);
    tally->fsck->counts.split_dirs += inode_is_split(&row) && !inode_is_shard(&row);
    tally->fsck->counts.shallow_dirs += S_ISDIR(row.mode) && (row.flags & DISK_INODE_SHALLOW);
    const struct usage_owner owner = {row.volume, row.uid, row.gid, row.project};
    const struct disk_usage usage = usage_of_inode(&row, true);
    usages_add(&tally->usages, &owner, &usage);
}

static void take_usage(void *context, struct slice key, struct slice value)
{
    struct tally *tally = context;
    struct disk_usage says;
    if (!meta_row_is_valid(key, value) || value.bytes != sizeof says) {
        fsck_tell(tally->fsck, FSCK_ROW, "group %u, a count of %u + %u bytes", tally->group,
                  key.bytes, value.bytes);
        return;
    }
    const struct usage_owner owner = key_usage_owner(key);
    memcpy(&says, value.data, sizeof says);
    const struct disk_usage less = {-says.bytes, -says.inodes, -says.dirs};
    usages_add(&tally->usages, &owner, &less);
}

void meta_fsck_usage(struct fsck *fsck, uint32_t group)
{
    struct tally tally = {.fsck = fsck, .group = group};
    const struct meta_fsck_rows inodes = {add_inode, &tally}, usages = {take_usage, &tally};
    struct htable_node *node = NULL;
    usages_init(&tally.usages);
    meta_fsck_rows(fsck, group, META_TABLE_INODE, META_TABLE_INODE, &inodes);
    meta_fsck_rows(fsck, group, META_TABLE_USAGE, META_TABLE_USAGE, &usages);
    while ((node = htable_walk(&tally.usages.owners, node))) {
        const struct usage_total *total = container_of(node, struct usage_total, node);
        fsck_tell(fsck, FSCK_COUNT,
                  "group %u, volume %u, user %u, group %u, project %u: %lld inodes and %lld bytes "
                  "more than counted",
                  group, total->owner.volume, total->owner.uid, total->owner.gid,
                  total->owner.project, (long long)total->has.inodes, (long long)total->has.bytes);
    }
    usages_fini(&tally.usages);
}

/* SPDX-License-Identifier: MIT */
/* Counting what there is.
 *
 * Problem. df, quotas and administrators ask how many inodes and bytes a volume, a user, a group or
 * a project has. Nobody can scan for that, and a sum in a row that each transaction locks would
 * have all creates wait for each other.
 *
 * Way. Each group of metadata has a row for each *owner* of inodes in it: volume, user, group and
 * project together. It says what they have. The primary knows all these rows, and puts the new ones
 * into each record that changes them. Nothing yields in between, so they are right after each
 * record, whoever is primary then.
 *
 *     record:  INODE 7 (uid 5, 8 KiB)   USAGE (volume 0, uid 5, gid 5, project 0: 12 inodes, 1 MiB)
 *
 * What counts. Each inode, with or without a name: files that are deleted and open, and those in
 * the trash, too. Of a file as many bytes as stat(2) says in blocks, before it looks for holes: its
 * size in whole blocks, or as far as room was promised (fallocate). So a write inside the file
 * never changes the count, and servers of data need not know of it. Copies do not count, nor do
 * extended attributes, names, or what only snapshots see.
 *
 * In a volume with limits, a file that is open for writing counts up to where its writers may write
 * without asking (disk_inode.ahead, quota.c).
 *
 * Invariants.
 * N1. The rows of USAGE are the sums of those of INODE, after each record. fsck compares them.
 * N2. Who changes an inode's row has its lock from before the old one is read here. */
#include "meta/usage.h"

#include <sys/stat.h>

#include "base/assert.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/plant.h"
#include "meta/meta_internal.h"
#include "meta/quota.h"

struct disk_usage usage_of_inode(const struct disk_inode *row, bool ahead)
{
    struct disk_usage usage = {.inodes = 1, .dirs = S_ISDIR(row->mode)};
    if (S_ISDIR(row->mode))
        return inode_is_shard(row) ? (struct disk_usage){0} : usage;
    const bool is_inline = (row->flags & ATTR_INLINE) || S_ISLNK(row->mode);
    const uint64_t reach = MAX(row->size, row->promised);
    const uint64_t end = MAX(reach, ahead ? row->ahead : 0);
    usage.bytes = is_inline && end == row->size ? round_up(end, 512ull) : round_up(end, 4096ull);
    return usage;
}

/* ---- what a record changes ------------------------------------------------------------------- */

static int count(struct usage_change *change, uint64_t ino, const struct disk_inode *row, bool more)
{
    const struct usage_owner owner = {row->volume, row->uid, row->gid, row->project};
    const struct disk_usage usage = usage_of_inode(row, true);
    const uint64_t sign = more ? 1 : UINT64_MAX;
    uint32_t i = 0;
    while (i < change->count && memcmp(&change->rows[i].owner, &owner, sizeof owner) != 0)
        i++;
    if (i == ARRAY_COUNT(change->rows))
        return -E2BIG;
    if (i == change->count) {
        change->rows[change->count++].owner = owner;
        change->rows[i].more = (struct disk_usage){0};
    }
    change->rows[i].more.bytes += sign * usage.bytes;
    change->rows[i].more.inodes += sign * usage.inodes;
    change->rows[i].more.dirs += sign * usage.dirs;
    return below_count(&change->below, ino, row, more);
}

static bool is_nothing(const struct disk_usage *usage)
{
    return usage->bytes == 0 && usage->inodes == 0 && usage->dirs == 0;
}

int usage_measure(struct slice changes, const struct usage_reader *reader,
                  struct usage_change *ret_change)
{
    struct slice key, value;
    uint32_t cursor = 0, kept = 0;
    int result = 0;
    ret_change->count = ret_change->below.count = 0;
    ret_change->gone_change = 0;
    while (result == 0 && store_batch_next(changes, &cursor, &key, &value) > 0) {
        struct disk_inode old, row = {0};
        if (key.bytes != META_KEY_PREFIX + 8 || key_table(key) != META_TABLE_INODE)
            continue;
        if (value.data)
            memcpy(&row, value.data, sizeof row);
        int found = row.flags & DISK_INODE_NEW
                        ? -ENOENT
                        : reader->get(reader->context, key, &old, sizeof old);
        if (found != -ENOENT && found != sizeof old)
            return found < 0 ? found : -ERR_CORRUPT_DISK;
        if (found == sizeof old && !value.data)
            ret_change->gone_change = MAX(ret_change->gone_change, old.change);
        if (found == sizeof old)
            result = count(ret_change, key_ino(key), &old, false);
        if (result == 0 && value.data)
            result = count(ret_change, key_ino(key), &row, true);
    }
    for (uint32_t i = 0; i < ret_change->count; i++) {
        if (!is_nothing(&ret_change->rows[i].more))
            ret_change->rows[kept++] = ret_change->rows[i];
    }
    ret_change->count = kept;
    return result;
}

/* ---- totals ---------------------------------------------------------------------------------- */

static uint64_t owner_hash(const struct usage_owner *owner)
{
    return hash_bytes(owner, sizeof *owner, 0);
}

static struct usage_total *find(const struct usages *usages, const struct usage_owner *owner)
{
    struct htable_node *node;
    for (node = htable_first(&usages->owners, owner_hash(owner)); node; node = htable_next(node)) {
        struct usage_total *total = container_of(node, struct usage_total, node);
        if (memcmp(&total->owner, owner, sizeof *owner) == 0)
            return total;
    }
    return NULL;
}

void usages_init(struct usages *usages)
{
    htable_init(&usages->owners);
    usages->inodes = 0;
}

void usages_fini(struct usages *usages)
{
    struct htable_node *node;
    while ((node = htable_any(&usages->owners))) {
        htable_remove(&usages->owners, node);
        mem_free(container_of(node, struct usage_total, node));
    }
    htable_fini(&usages->owners);
}

struct disk_usage usages_get(const struct usages *usages, const struct usage_owner *owner)
{
    const struct usage_total *total = find(usages, owner);
    return total ? total->has : (struct disk_usage){0};
}

static struct disk_usage sum(const struct disk_usage *has, const struct disk_usage *more)
{
    return (struct disk_usage){.bytes = has->bytes + more->bytes,
                               .inodes = has->inodes + more->inodes,
                               .dirs = has->dirs + more->dirs};
}

void usages_add(struct usages *usages, const struct usage_owner *owner,
                const struct disk_usage *more)
{
    struct usage_total *total = find(usages, owner);
    if (!total) {
        total = mem_zalloc(sizeof *total);
        total->owner = *owner;
        htable_insert(&usages->owners, &total->node, owner_hash(owner));
    }
    total->has = sum(&total->has, more);
    usages->inodes += more->inodes;
    if (is_nothing(&total->has)) {
        htable_remove(&usages->owners, &total->node);
        mem_free(total);
    }
}

void usages_put(const struct usages *usages, const struct usage_change *change, uint32_t group,
                struct store_batch *batch)
{
    for (uint32_t i = 0; i < change->count; i++) {
        const struct disk_usage had = usages_get(usages, &change->rows[i].owner);
        const struct disk_usage has = sum(&had, &change->rows[i].more);
        struct meta_key key;
        key_usage(&key, group, &change->rows[i].owner);
        if (is_nothing(&has))
            store_batch_del(batch, key_slice(&key));
        else
            store_batch_put(batch, key_slice(&key), slice_of(&has, sizeof has));
    }
}

/* ---- of a group that is served --------------------------------------------------------------- */

static void add(struct meta_group *mg, const struct usage_owner *owner,
                const struct disk_usage *more)
{
    usages_add(&mg->usages, owner, more);
    quota_count(mg, owner, more);
}

int usage_load(struct meta_group *mg, struct slice key, struct slice value)
{
    struct disk_usage has;
    if (!meta_row_is_valid(key, value) || value.bytes != sizeof has)
        return -ERR_CORRUPT_DISK;
    const struct usage_owner owner = key_usage_owner(key);
    memcpy(&has, value.data, sizeof has);
    add(mg, &owner, &has);
    return 0;
}

struct here {
    struct meta_group *mg;
    uint64_t seen_seq;
};

static may_yield int get_here(void *context, struct slice key, void *value, uint32_t capacity)
{
    struct here *here = context;
    return group_get(here->mg->group, key, value, capacity, &here->seen_seq);
}

int usage_measure_here(struct meta_group *mg, struct slice changes, struct usage_change *ret_change)
{
    struct here here = {.mg = mg};
    const struct usage_reader reader = {get_here, &here};
    return usage_measure(changes, &reader, ret_change);
}

int usage_append(struct meta_group *mg, const struct group_append *append,
                 const struct usage_change *change, uint64_t *ret_seq)
{
    if (change->count == 0 && change->below.count == 0)
        return group_append(mg->group, append, ret_seq);
    struct group_append counted = *append;
    struct store_batch batch;
    store_batch_init(&batch);
    int result = store_batch_append_bytes(&batch, append->payload);
    assert(result == 0); /* it is ours */
    if (!PLANT(META_USAGE_FORGOTTEN) || change->count == 0 || change->rows[0].more.inodes != 0)
        usages_put(&mg->usages, change, mg->id, &batch);
    dues_put(&mg->dues, &change->below, mg->id, &batch);
    counted.payload = slice_of(batch.bytes, batch.used);
    result = batch.used > GROUP_PAYLOAD_MAX ? -E2BIG : group_append(mg->group, &counted, ret_seq);
    for (uint32_t i = 0; result == 0 && i < change->count; i++)
        add(mg, &change->rows[i].owner, &change->rows[i].more);
    for (uint32_t i = 0; result == 0 && i < change->below.count; i++)
        dues_add(&mg->dues, &change->below.rows[i]);
    below_kick(mg);
    store_batch_fini(&batch);
    return result;
}

/* SPDX-License-Identifier: MIT */
/* Checks the form of the tables' rows, for callers that get them from outside. */
#include "meta/key.h"

static bool is_sized(struct slice value, uint32_t bytes)
{
    return !value.data || value.bytes == bytes; /* deleted, or as it must be */
}

/* No range has a mode beyond mode_max. */
static bool locks_are_valid(struct slice value, uint32_t mode_max)
{
    struct range_locks locks;
    if (value.bytes == 0 || value.bytes > sizeof locks.list ||
        value.bytes % sizeof locks.list[0] != 0)
        return false;
    memcpy(locks.list, value.data, value.bytes);
    locks.count = value.bytes / sizeof locks.list[0];
    for (uint32_t i = 0; i < locks.count; i++) {
        if (locks.list[i].mode > mode_max)
            return false;
    }
    return range_locks_are_valid(locks.list, locks.count);
}

static bool list_is_valid(struct slice value, uint32_t mode_max)
{
    if (value.bytes % sizeof(struct range_lock) == sizeof(struct disk_lock_rank))
        value.bytes -= (uint32_t)sizeof(struct disk_lock_rank);
    return locks_are_valid(value, mode_max);
}

static bool lock_row_is_valid(struct slice value)
{
    struct disk_lock_sum sum;
    if (value.bytes != sizeof sum)
        return list_is_valid(value, RANGE_EXCLUSIVE);
    memcpy(&sum, value.data, sizeof sum);
    return sum.count > 0;
}

static bool piece_is_valid(struct slice key, struct slice value)
{
    struct range_lock last;
    if (key.bytes != META_KEY_PREFIX + PIECE_KEY_BYTES || key_piece_seam(key) > RANGE_LAST_MAX)
        return false;
    if (!value.data)
        return true;
    if (!locks_are_valid(value, RANGE_EXCLUSIVE))
        return false;
    memcpy(&last, (const uint8_t *)value.data + value.bytes - sizeof last, sizeof last);
    return last.last <= key_piece_seam(key);
}

static bool past_is_valid(struct slice key, struct slice value)
{
    struct snapshot_id last;
    uint8_t table;
    if (!key_past_parts(key, &table, &last))
        return false;
    if (table == META_TABLE_INODE)
        return is_sized(value, sizeof(struct disk_inode));
    return table != META_TABLE_DENTRY || is_sized(value, sizeof(struct disk_dentry));
}

static bool feed_is_valid(struct slice key, struct slice value)
{
    struct feed_link_id id;
    if (key.bytes != META_KEY_PREFIX + 9)
        return key_feed_link_parts(key, &id) && is_sized(value, sizeof(struct disk_mark));
    if (key_feed_row(key) == FEED_ROW_LEDGER)
        return is_sized(value, sizeof(struct disk_ledger));
    return key_feed_row(key) < FEED_ROW_LINK && is_sized(value, sizeof(struct disk_mark));
}

bool meta_row_is_valid(struct slice key, struct slice value)
{
    struct slice name;
    uint64_t hash;
    uint32_t piece, bytes = key.bytes - META_KEY_PREFIX;
    if (key.bytes < META_KEY_PREFIX || key.bytes > META_KEY_MAX)
        return false;
    switch (key_table(key)) {
    case META_TABLE_INODE:
        return bytes == 8 && is_sized(value, sizeof(struct disk_inode));
    case META_TABLE_DENTRY:
        return key_dentry_parts(key, &hash, &name) && is_sized(value, sizeof(struct disk_dentry));
    case META_TABLE_XATTR:
        return key_xattr_parts(key, &name, &piece) && value.bytes <= META_XATTR_PIECE;
    case META_TABLE_INLINE:
        return bytes == 8;
    case META_TABLE_ORPHAN:
        return bytes == 8 && is_sized(value, sizeof(struct disk_orphan));
    case META_TABLE_REQUEST:
        return bytes == 12 && is_sized(value, sizeof(struct disk_request));
    case META_TABLE_PREPARED:
    case META_TABLE_DECIDED:
        return bytes == 16;
    case META_TABLE_ALLOC:
        return bytes == 0 && is_sized(value, sizeof(uint64_t));
    case META_TABLE_USAGE:
        return bytes == 16 && is_sized(value, sizeof(struct disk_usage));
    case META_TABLE_DUE:
        return bytes == 8 && is_sized(value, sizeof(struct disk_usage));
    case META_TABLE_LIMIT:
        return bytes == 12 && is_sized(value, sizeof(struct quota_amount));
    case META_TABLE_LOCK:
        return (bytes == LOCK_KEY_BYTES || bytes == LASTING_KEY_BYTES) &&
               (!value.data || lock_row_is_valid(value));
    case META_TABLE_READER:
        return bytes == READER_KEY_BYTES && (!value.data || list_is_valid(value, RANGE_SHARED));
    case META_TABLE_PIECE:
        return piece_is_valid(key, value);
    case META_TABLE_SHARER:
        return bytes == 16 && is_sized(value, 0);
    case META_TABLE_PAST:
        return past_is_valid(key, value);
    case META_TABLE_CHANGED:
        return bytes == 16 && is_sized(value, 0);
    case META_TABLE_KNOWN:
        return bytes == 8 && is_sized(value, 0);
    case META_TABLE_SNAPSHOT:
        return bytes == 8 && (!value.data || value.bytes >= sizeof(uint32_t));
    case META_TABLE_TRASH:
        return bytes == 24 && (!value.data || (value.bytes > sizeof(struct disk_trash) &&
                                               value.bytes <= META_TRASH_MAX));
    case META_TABLE_SHALLOW:
        return bytes == 8 && is_sized(value, sizeof(struct disk_origin));
    case META_TABLE_CLONED:
        return bytes == 12 && is_sized(value, sizeof(uint64_t));
    case META_TABLE_FEED:
        return feed_is_valid(key, value);
    case META_TABLE_APPLIER:
        return bytes == 0 && is_sized(value, sizeof(struct disk_applier));
    default:
        return false;
    }
}

bool meta_row_is_shared(struct slice key)
{
    return key_table(key) <= META_TABLE_ORPHAN || key_table(key) == META_TABLE_TRASH ||
           key_table(key) == META_TABLE_FEED;
}

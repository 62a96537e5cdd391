/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_KEY_H
#define CFS_META_KEY_H

/* Keys of the tables in format/disk_meta.h. */

#include "base/bytes.h"
#include "data/snapshots.h"
#include "format/disk_meta.h"
#include "format/wire_quota.h"
#include "format/wire_txn.h"
#include "meta/range_wait.h"

enum { LOCK_KEY_BYTES = 25, LASTING_KEY_BYTES = 33 }; /* of a LOCK row, behind the prefix */
enum { PIECE_KEY_BYTES = LASTING_KEY_BYTES + 9 };
/* Of a READER row, and of its parts that are the same for kin, and for a kind of locks. */
enum { READER_KEY_BYTES = 34, READER_KIN_BYTES = 26, READER_KIND_BYTES = 9 };

struct meta_key {
    uint32_t bytes;
    uint8_t data[META_KEY_MAX];
};

static inline struct slice key_slice(const struct meta_key *key)
{
    return slice_of(key->data, key->bytes);
}
/* Group and table of any key of ours; key.bytes >= META_KEY_PREFIX. */
static inline uint32_t key_group(struct slice key)
{
    return be32_load(key.data);
}
static inline uint8_t key_table(struct slice key)
{
    return ((const uint8_t *)key.data)[4];
}
/* The inode number in a key of INODE, XATTR, INLINE, ORPHAN (and the directory's of DENTRY). */
static inline uint64_t key_ino(struct slice key)
{
    return be64_load((const uint8_t *)key.data + META_KEY_PREFIX);
}

void key_table_only(struct meta_key *key, uint32_t group, enum meta_table table);
/* INODE, INLINE, ORPHAN; and the first key of an inode's XATTR rows. */
void key_of_ino(struct meta_key *key, uint32_t group, enum meta_table table, uint64_t ino);
void key_dentry(struct meta_key *key, uint32_t group, uint64_t dir, struct slice name);
/* The first key of dir with a name hash >= from. */
void key_dentry_from(struct meta_key *key, uint32_t group, uint64_t dir, uint64_t from);
void key_xattr(struct meta_key *key, uint32_t group, uint64_t ino, struct slice name,
               uint32_t piece);
void key_request(struct meta_key *key, uint32_t group, uint64_t session, uint32_t slot);
void key_lock(struct meta_key *key, uint32_t group, uint64_t ino, const struct range_owner *owner);
void key_reader(struct meta_key *key, uint32_t group, uint64_t ino,
                const struct range_owner *owner);
/* Of a key of LOCK, READER or PIECE. */
void key_lock_owner(struct slice key, struct range_owner *ret_owner);
/* A row of PIECE. seam: the last byte of the piece. */
void key_piece(struct meta_key *key, uint32_t group, uint64_t ino, const struct range_owner *owner,
               uint64_t seam);
static inline uint64_t key_piece_seam(struct slice key)
{
    return be64_load((const uint8_t *)key.data + META_KEY_PREFIX + PIECE_KEY_BYTES - 8);
}
void key_sharer(struct meta_key *key, uint32_t group, uint64_t ino, uint64_t session);
uint64_t key_sharer_session(struct slice key);
void key_txn(struct meta_key *key, uint32_t group, enum meta_table table,
             const struct wire_txn_id *txn);
void key_txn_id(struct slice key, struct wire_txn_id *ret_txn);

/* A row of PAST: what the row with the key `live` was, up to a snapshot of the volume. */
void key_past(struct meta_key *key, struct slice live, struct snapshot_id last);
/* What such a key says: the table and the last snapshot. False: it is malformed. */
bool key_past_parts(struct slice key, uint8_t *ret_table, struct snapshot_id *ret_last);
/* A row of CHANGED. */
void key_changed(struct meta_key *key, uint32_t group, struct snapshot_id last, uint64_t ino);
void key_changed_parts(struct slice key, struct snapshot_id *ret_last, uint64_t *ret_ino);
/* Rows of KNOWN and SNAPSHOT. */
void key_snapshot(struct meta_key *key, uint32_t group, enum meta_table table,
                  struct snapshot_id id);
struct snapshot_id key_snapshot_id(struct slice key);

/* A row of CLONED. */
void key_cloned(struct meta_key *key, uint32_t group, uint32_t volume, uint64_t ino);

/* A row of TRASH: the oldest of a volume come first. */
struct trash_id {
    uint32_t volume;
    uint32_t second; /* as in disk_inode.trashed */
    uint64_t ino;
    uint64_t link; /* 0: its last name */
};
void key_trash(struct meta_key *key, uint32_t group, const struct trash_id *id);
struct trash_id key_trash_id(struct slice key);

/* Rows of FEED. kind: enum feed_row. */
void key_feed(struct meta_key *key, uint32_t group, uint64_t ino, uint32_t kind);
static inline uint32_t key_feed_row(struct slice key)
{
    return ((const uint8_t *)key.data)[META_KEY_PREFIX + 8];
}
struct feed_link_id {
    uint64_t ino;
    uint64_t dir;
    struct slice name;
    bool receipt; /* else the mark */
};
void key_feed_link(struct meta_key *key, uint32_t group, const struct feed_link_id *id);
/* False: it is no key of a link. The name points into the key. */
bool key_feed_link_parts(struct slice key, struct feed_link_id *ret_id);

/* Rows of USAGE and LIMIT. */
void key_usage(struct meta_key *key, uint32_t group, const struct usage_owner *owner);
struct usage_owner key_usage_owner(struct slice key);
void key_limit(struct meta_key *key, uint32_t group, const struct quota_id *whose);
struct quota_id key_limit_id(struct slice key);

/* Put a dentry's key apart. False if it is malformed. */
bool key_dentry_parts(struct slice key, uint64_t *ret_hash, struct slice *ret_name);
/* The same for an extended attribute. Behind the name is a zero byte. */
bool key_xattr_parts(struct slice key, struct slice *ret_name, uint32_t *ret_piece);

/* row.c: are key and value (data NULL: deleted) of the form that their table has? */
bool meta_row_is_valid(struct slice key, struct slice value);
/* May a transaction of another group change the row? Only the group itself changes other rows. */
bool meta_row_is_shared(struct slice key);

#endif

/* SPDX-License-Identifier: MIT */
#include "meta/key.h"

#include "base/assert.h"

enum {
    DENTRY_NAME_AT = META_KEY_PREFIX + 16,
    XATTR_NAME_AT = META_KEY_PREFIX + 8,
    LINK_NAME_AT = 17, /* in a key of FEED, behind the prefix */
    XATTR_TAIL = 2,    /* a zero byte, the piece */
};

static uint8_t *begin(struct meta_key *key, uint32_t group, enum meta_table table, uint32_t bytes)
{
    assert(META_KEY_PREFIX + bytes <= sizeof key->data);
    be32_store(key->data, group);
    key->data[4] = (uint8_t)table;
    key->bytes = META_KEY_PREFIX + bytes;
    return key->data + META_KEY_PREFIX;
}

void key_table_only(struct meta_key *key, uint32_t group, enum meta_table table)
{
    begin(key, group, table, 0);
}

void key_of_ino(struct meta_key *key, uint32_t group, enum meta_table table, uint64_t ino)
{
    be64_store(begin(key, group, table, 8), ino);
}

void key_dentry(struct meta_key *key, uint32_t group, uint64_t dir, struct slice name)
{
    assert(name.bytes > 0 && name.bytes <= META_NAME_MAX);
    uint8_t *place = begin(key, group, META_TABLE_DENTRY, 16 + name.bytes);
    be64_store(place, dir);
    be64_store(place + 8, name_hash(name));
    memcpy(place + 16, name.data, name.bytes);
}

void key_dentry_from(struct meta_key *key, uint32_t group, uint64_t dir, uint64_t from)
{
    uint8_t *place = begin(key, group, META_TABLE_DENTRY, 16);
    be64_store(place, dir);
    be64_store(place + 8, from);
}

void key_xattr(struct meta_key *key, uint32_t group, uint64_t ino, struct slice name,
               uint32_t piece)
{
    assert(name.bytes > 0 && name.bytes <= META_XATTR_NAME_MAX && piece < META_XATTR_PIECES_MAX);
    uint8_t *place = begin(key, group, META_TABLE_XATTR, 8 + name.bytes + XATTR_TAIL);
    be64_store(place, ino);
    memcpy(place + 8, name.data, name.bytes);
    place[8 + name.bytes] = 0;
    place[8 + name.bytes + 1] = (uint8_t)piece;
}

void key_request(struct meta_key *key, uint32_t group, uint64_t session, uint32_t slot)
{
    uint8_t *place = begin(key, group, META_TABLE_REQUEST, 12);
    be64_store(place, session);
    be32_store(place + 8, slot);
}

static void put_owner(uint8_t *place, uint64_t ino, const struct range_owner *owner)
{
    be64_store(place, ino);
    be64_store(place + 8, owner->session);
    be64_store(place + 16, owner->id);
    place[24] = owner->flock;
}

void key_lock(struct meta_key *key, uint32_t group, uint64_t ino, const struct range_owner *owner)
{
    uint8_t *place =
        begin(key, group, META_TABLE_LOCK, owner->lasts ? LASTING_KEY_BYTES : LOCK_KEY_BYTES);
    put_owner(place, ino, owner);
    if (owner->lasts)
        be64_store(place + LOCK_KEY_BYTES, owner->key);
}

void key_reader(struct meta_key *key, uint32_t group, uint64_t ino, const struct range_owner *owner)
{
    uint8_t *place = begin(key, group, META_TABLE_READER, READER_KEY_BYTES);
    be64_store(place, ino);
    place[8] = owner->flock;
    be64_store(place + 9, owner->id);
    be64_store(place + 17, owner->key);
    place[25] = owner->lasts;
    be64_store(place + READER_KIN_BYTES, owner->session);
}

void key_lock_owner(struct slice key, struct range_owner *ret_owner)
{
    const uint8_t *place = (const uint8_t *)key.data + META_KEY_PREFIX;
    const uint32_t bytes = key.bytes - META_KEY_PREFIX;
    if (key_table(key) == META_TABLE_READER) {
        assert(bytes == READER_KEY_BYTES);
        *ret_owner = (struct range_owner){.session = be64_load(place + READER_KIN_BYTES),
                                          .id = be64_load(place + 9),
                                          .flock = place[8],
                                          .lasts = place[25],
                                          .key = be64_load(place + 17)};
        return;
    }
    assert(bytes == LOCK_KEY_BYTES || bytes == LASTING_KEY_BYTES || bytes == PIECE_KEY_BYTES);
    const bool lasts =
        bytes == PIECE_KEY_BYTES ? place[LASTING_KEY_BYTES] : bytes == LASTING_KEY_BYTES;
    *ret_owner = (struct range_owner){.session = be64_load(place + 8),
                                      .id = be64_load(place + 16),
                                      .flock = place[24],
                                      .lasts = lasts,
                                      .key = lasts ? be64_load(place + LOCK_KEY_BYTES) : 0};
}

void key_piece(struct meta_key *key, uint32_t group, uint64_t ino, const struct range_owner *owner,
               uint64_t seam)
{
    uint8_t *place = begin(key, group, META_TABLE_PIECE, PIECE_KEY_BYTES);
    put_owner(place, ino, owner);
    be64_store(place + LOCK_KEY_BYTES, owner->key);
    place[LASTING_KEY_BYTES] = owner->lasts;
    be64_store(place + PIECE_KEY_BYTES - 8, seam);
}

void key_sharer(struct meta_key *key, uint32_t group, uint64_t ino, uint64_t session)
{
    uint8_t *place = begin(key, group, META_TABLE_SHARER, 16);
    be64_store(place, ino);
    be64_store(place + 8, session);
}

uint64_t key_sharer_session(struct slice key)
{
    assert(key.bytes == META_KEY_PREFIX + 16);
    return be64_load((const uint8_t *)key.data + META_KEY_PREFIX + 8);
}

void key_txn(struct meta_key *key, uint32_t group, enum meta_table table,
             const struct wire_txn_id *txn)
{
    assert(table == META_TABLE_PREPARED || table == META_TABLE_DECIDED);
    uint8_t *place = begin(key, group, table, 16);
    be32_store(place, txn->group);
    be32_store(place + 4, txn->epoch);
    be64_store(place + 8, txn->number);
}

void key_txn_id(struct slice key, struct wire_txn_id *ret_txn)
{
    assert(key.bytes == META_KEY_PREFIX + 16);
    const uint8_t *place = (const uint8_t *)key.data + META_KEY_PREFIX;
    ret_txn->group = be32_load(place);
    ret_txn->epoch = be32_load(place + 4);
    ret_txn->number = be64_load(place + 8);
}

/* Bytes of a key in PAST: prefix, volume, table, and what identifies the row; then the snapshot,
 * and for an extended attribute what is left. So all that belongs to a version of an inode is
 * together, and all versions of a name are. */
enum { PAST_TABLE_AT = META_KEY_PREFIX + 4, PAST_ROW_AT = PAST_TABLE_AT + 1 };

static uint32_t past_number_at(uint8_t table, uint32_t bytes)
{
    return table == META_TABLE_DENTRY ? bytes - 4 : PAST_ROW_AT + 8;
}

void key_past(struct meta_key *key, struct slice live, struct snapshot_id last)
{
    const uint8_t *from = (const uint8_t *)live.data + META_KEY_PREFIX;
    uint8_t table = key_table(live);
    uint32_t bytes = live.bytes - META_KEY_PREFIX;
    uint32_t head = table == META_TABLE_DENTRY ? bytes : 8;
    uint8_t *place = begin(key, key_group(live), META_TABLE_PAST, bytes + META_PAST_MORE);
    be32_store(place, last.volume);
    place[4] = table;
    memcpy(place + 5, from, head);
    be32_store(place + 5 + head, last.number);
    memcpy(place + 9 + head, from + head, bytes - head);
}

bool key_past_parts(struct slice key, uint8_t *ret_table, struct snapshot_id *ret_last)
{
    const uint8_t *bytes = key.data;
    if (key.bytes < PAST_ROW_AT + 12 || key.bytes > META_KEY_MAX)
        return false;
    *ret_table = bytes[PAST_TABLE_AT];
    ret_last->volume = be32_load(bytes + META_KEY_PREFIX);
    ret_last->number = be32_load(bytes + past_number_at(*ret_table, key.bytes));
    return ret_last->number != 0 && *ret_table <= META_TABLE_INLINE;
}

void key_changed(struct meta_key *key, uint32_t group, struct snapshot_id last, uint64_t ino)
{
    uint8_t *place = begin(key, group, META_TABLE_CHANGED, 16);
    be32_store(place, last.volume);
    be32_store(place + 4, last.number);
    be64_store(place + 8, ino);
}

void key_changed_parts(struct slice key, struct snapshot_id *ret_last, uint64_t *ret_ino)
{
    const uint8_t *place = (const uint8_t *)key.data + META_KEY_PREFIX;
    assert(key.bytes == META_KEY_PREFIX + 16);
    *ret_last = (struct snapshot_id){be32_load(place), be32_load(place + 4)};
    *ret_ino = be64_load(place + 8);
}

void key_snapshot(struct meta_key *key, uint32_t group, enum meta_table table,
                  struct snapshot_id id)
{
    uint8_t *place = begin(key, group, table, 8);
    be32_store(place, id.volume);
    be32_store(place + 4, id.number);
}

void key_cloned(struct meta_key *key, uint32_t group, uint32_t volume, uint64_t ino)
{
    uint8_t *place = begin(key, group, META_TABLE_CLONED, 12);
    be32_store(place, volume);
    be64_store(place + 4, ino);
}

struct snapshot_id key_snapshot_id(struct slice key)
{
    const uint8_t *place = (const uint8_t *)key.data + META_KEY_PREFIX;
    assert(key.bytes == META_KEY_PREFIX + 8);
    return (struct snapshot_id){be32_load(place), be32_load(place + 4)};
}

void key_trash(struct meta_key *key, uint32_t group, const struct trash_id *id)
{
    uint8_t *place = begin(key, group, META_TABLE_TRASH, 24);
    be32_store(place, id->volume);
    be32_store(place + 4, id->second);
    be64_store(place + 8, id->ino);
    be64_store(place + 16, id->link);
}

struct trash_id key_trash_id(struct slice key)
{
    const uint8_t *place = (const uint8_t *)key.data + META_KEY_PREFIX;
    assert(key.bytes == META_KEY_PREFIX + 24);
    return (struct trash_id){be32_load(place), be32_load(place + 4), be64_load(place + 8),
                             be64_load(place + 16)};
}

void key_usage(struct meta_key *key, uint32_t group, const struct usage_owner *owner)
{
    uint8_t *place = begin(key, group, META_TABLE_USAGE, 16);
    be32_store(place, owner->volume);
    be32_store(place + 4, owner->uid);
    be32_store(place + 8, owner->gid);
    be32_store(place + 12, owner->project);
}

struct usage_owner key_usage_owner(struct slice key)
{
    const uint8_t *place = (const uint8_t *)key.data + META_KEY_PREFIX;
    assert(key.bytes == META_KEY_PREFIX + 16);
    return (struct usage_owner){be32_load(place), be32_load(place + 4), be32_load(place + 8),
                                be32_load(place + 12)};
}

void key_limit(struct meta_key *key, uint32_t group, const struct quota_id *whose)
{
    uint8_t *place = begin(key, group, META_TABLE_LIMIT, 12);
    be32_store(place, whose->volume);
    be32_store(place + 4, whose->kind);
    be32_store(place + 8, whose->id);
}

struct quota_id key_limit_id(struct slice key)
{
    const uint8_t *place = (const uint8_t *)key.data + META_KEY_PREFIX;
    assert(key.bytes == META_KEY_PREFIX + 12);
    return (struct quota_id){
        .volume = be32_load(place), .kind = be32_load(place + 4), .id = be32_load(place + 8)};
}

bool key_dentry_parts(struct slice key, uint64_t *ret_hash, struct slice *ret_name)
{
    if (key.bytes <= DENTRY_NAME_AT || key.bytes > DENTRY_NAME_AT + META_NAME_MAX)
        return false;
    *ret_hash = be64_load((const uint8_t *)key.data + META_KEY_PREFIX + 8);
    *ret_name = slice_of((const uint8_t *)key.data + DENTRY_NAME_AT, key.bytes - DENTRY_NAME_AT);
    return true;
}

bool key_xattr_parts(struct slice key, struct slice *ret_name, uint32_t *ret_piece)
{
    const uint8_t *bytes = key.data;
    if (key.bytes <= XATTR_NAME_AT + XATTR_TAIL ||
        key.bytes > XATTR_NAME_AT + META_XATTR_NAME_MAX + XATTR_TAIL)
        return false;
    struct slice name = slice_of(bytes + XATTR_NAME_AT, key.bytes - XATTR_NAME_AT - XATTR_TAIL);
    uint8_t piece = bytes[key.bytes - 1];
    if (memchr(name.data, 0, name.bytes + 1) != bytes + key.bytes - XATTR_TAIL ||
        piece >= META_XATTR_PIECES_MAX)
        return false;
    *ret_name = name;
    *ret_piece = piece;
    return true;
}

void key_feed(struct meta_key *key, uint32_t group, uint64_t ino, uint32_t kind)
{
    uint8_t *place = begin(key, group, META_TABLE_FEED, 9);
    be64_store(place, ino);
    place[8] = (uint8_t)kind;
}

void key_feed_link(struct meta_key *key, uint32_t group, const struct feed_link_id *id)
{
    assert(id->name.bytes > 0 && id->name.bytes <= META_NAME_MAX);
    uint8_t *place = begin(key, group, META_TABLE_FEED, LINK_NAME_AT + id->name.bytes + 2);
    be64_store(place, id->ino);
    place[8] = FEED_ROW_LINK;
    be64_store(place + 9, id->dir);
    memcpy(place + LINK_NAME_AT, id->name.data, id->name.bytes);
    place[LINK_NAME_AT + id->name.bytes] = 0;
    place[LINK_NAME_AT + id->name.bytes + 1] = id->receipt;
}

bool key_feed_link_parts(struct slice key, struct feed_link_id *ret_id)
{
    const uint32_t fixed = META_KEY_PREFIX + LINK_NAME_AT + 2;
    const uint8_t *place = (const uint8_t *)key.data + META_KEY_PREFIX;
    if (key.bytes <= fixed || key.bytes > fixed + META_NAME_MAX || place[8] != FEED_ROW_LINK)
        return false;
    const struct slice name = slice_of(place + LINK_NAME_AT, key.bytes - fixed);
    const uint8_t *end = place + LINK_NAME_AT + name.bytes;
    *ret_id = (struct feed_link_id){be64_load(place), be64_load(place + 9), name, end[1] == 1};
    return end[0] == 0 && end[1] <= 1;
}

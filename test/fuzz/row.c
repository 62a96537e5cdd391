/* SPDX-License-Identifier: MIT */
/* Targets row and acl: what groups keep in their tables, and send each other. */
#include "data/extent.h"
#include "format/disk_data.h"
#include "fuzz.h"
#include "format/posix_acl.h"
#include "meta/key.h"
#include "store/store_internal.h"

enum { GROUP = 3, INO = 77, ROWS_MAX = 4096 };

/* ---- row ------------------------------------------------------------------------------------ */

/* Whoever has an accepted lock row sets locks in it. */
static void use_locks(struct slice value)
{
    struct range_locks locks;
    const struct range_lock wanted = {.first = 5, .last = 50, .mode = RANGE_EXCLUSIVE};
    locks.count = value.bytes / (uint32_t)sizeof locks.list[0];
    memcpy(locks.list, value.data, locks.count * sizeof locks.list[0]);
    (void)range_locks_against(locks.list, locks.count, &wanted);
    if (range_locks_set(&locks, &wanted) == 0)
        assert(range_locks_are_valid(locks.list, locks.count));
}

static void use_row(struct slice key, struct slice value)
{
    struct disk_data_request request;
    struct store_extent extent;
    struct data_row row;
    struct slice owner;
    struct range_owner range_owner;
    struct wire_txn_id txn;
    struct snapshot_id snapshot;
    uint64_t ino;
    uint8_t past_table;
    if (meta_row_is_valid(key, value)) {
        uint8_t table = key_table(key);
        if (table == META_TABLE_LOCK || table == META_TABLE_READER || table == META_TABLE_PIECE) {
            key_lock_owner(key, &range_owner);
            if (value.bytes != sizeof(struct disk_lock_sum))
                use_locks(value);
        }
        if (table == META_TABLE_PREPARED || table == META_TABLE_DECIDED)
            key_txn_id(key, &txn);
        if (table == META_TABLE_PAST)
            (void)!key_past_parts(key, &past_table, &snapshot);
        if (table == META_TABLE_CHANGED)
            key_changed_parts(key, &snapshot, &ino);
        if (table == META_TABLE_KNOWN || table == META_TABLE_SNAPSHOT)
            (void)key_snapshot_id(key);
        if (table == META_TABLE_TRASH)
            (void)key_trash_id(key);
        (void)meta_row_is_shared(key);
    }
    if (data_row_parse(key, value, &row) == 0) {
        struct store_batch batch;
        store_batch_init(&batch);
        data_row_put(&batch, data_key_group(key), &row);
        store_batch_fini(&batch);
    }
    (void)!data_request_parse(key, value, &request);
    (void)backpointer_parse(key, value, &extent, &owner);
}

/* A set of changes as a peer sends it: what is taken over reads as it was. */
static void use_batch(struct slice bytes)
{
    struct store_batch batch;
    struct slice key, value;
    struct change change;
    uint32_t cursor = 0, count = 0;
    while (batch_next(bytes, &cursor, &change) > 0)
        continue;
    cursor = 0;
    store_batch_init(&batch);
    if (store_batch_append_bytes(&batch, bytes) == 0) {
        assert(batch.used == bytes.bytes);
        while (store_batch_next(slice_of(batch.bytes, batch.used), &cursor, &key, &value) > 0) {
            use_row(key, value);
            count++;
        }
        assert(count == batch.count);
    }
    store_batch_fini(&batch);
}

static void use_record(struct slice payload, struct slice extents)
{
    struct store_extent list[8];
    uint32_t count = MIN(extents.bytes / (uint32_t)sizeof list[0], (uint32_t)ARRAY_COUNT(list));
    struct data_record record;
    if (count > 0)
        memcpy(list, extents.data, count * sizeof list[0]);
    const struct store_log_record bytes = {.group = GROUP,
                                           .epoch = 1,
                                           .seq = 1,
                                           .payload = payload,
                                           .extents = list,
                                           .extent_count = count};
    (void)!data_record_parse(&bytes, &record);
}

/* A list in which each part is taken for a key whose value is the next one, for a set of changes,
 * and for a record. */
void fuzz_row(struct slice input)
{
    struct reader reader;
    struct slice part, next = slice_of("", 0);
    reader_init(&reader, input.data, input.bytes);
    while (fuzz_next(&reader, &part)) {
        use_batch(part);
        use_record(part, next);
        use_row(next, part);
        next = part;
    }
}

static void put_row(struct writer *writer, struct slice key, uint32_t bytes)
{
    static const uint8_t zeroes[sizeof(struct disk_inode) + sizeof(struct disk_request)];
    assert(bytes <= sizeof zeroes);
    fuzz_put(writer, key.data, key.bytes);
    fuzz_put(writer, zeroes, bytes);
}

static void make_meta(void)
{
    uint8_t input[ROWS_MAX];
    struct writer writer;
    struct meta_key key;
    const struct range_lock lock = {.first = 0, .last = 9, .mode = RANGE_SHARED};
    const struct range_owner owner = {.session = 4, .id = 5};
    const struct wire_txn_id txn = {GROUP, 1, 1};
    writer_init(&writer, input, sizeof input);
    key_of_ino(&key, GROUP, META_TABLE_INODE, INO);
    put_row(&writer, key_slice(&key), sizeof(struct disk_inode));
    key_dentry(&key, GROUP, INO, slice_of("name", 4));
    put_row(&writer, key_slice(&key), sizeof(struct disk_dentry));
    key_xattr(&key, GROUP, INO, slice_of("user.a", 6), 0);
    put_row(&writer, key_slice(&key), 7);
    key_of_ino(&key, GROUP, META_TABLE_ORPHAN, INO);
    put_row(&writer, key_slice(&key), sizeof(struct disk_orphan));
    key_request(&key, GROUP, 4, 5);
    put_row(&writer, key_slice(&key), sizeof(struct disk_request));
    key_txn(&key, GROUP, META_TABLE_DECIDED, &txn);
    put_row(&writer, key_slice(&key), 4);
    key_lock(&key, GROUP, INO, &owner);
    fuzz_put(&writer, key.data, key.bytes);
    fuzz_put(&writer, &lock, sizeof lock);
    key_piece(&key, GROUP, INO, &owner, RANGE_LAST_MAX);
    fuzz_put(&writer, key.data, key.bytes);
    fuzz_put(&writer, &lock, sizeof lock);
    assert(writer_ok(&writer));
    fuzz_keep("meta", input, writer_bytes(&writer));
}

static void make_past(void)
{
    uint8_t input[ROWS_MAX];
    struct writer writer;
    struct meta_key live, key;
    const struct snapshot_id last = {2, 5};
    writer_init(&writer, input, sizeof input);
    key_of_ino(&live, GROUP, META_TABLE_INODE, INO);
    key_past(&key, key_slice(&live), last);
    put_row(&writer, key_slice(&key), sizeof(struct disk_inode));
    key_dentry(&live, GROUP, INO, slice_of("name", 4));
    key_past(&key, key_slice(&live), last);
    put_row(&writer, key_slice(&key), sizeof(struct disk_dentry));
    key_xattr(&live, GROUP, INO, slice_of("user.a", 6), 0);
    key_past(&key, key_slice(&live), last);
    put_row(&writer, key_slice(&key), 7);
    key_changed(&key, GROUP, last, INO);
    put_row(&writer, key_slice(&key), 0);
    key_snapshot(&key, GROUP, META_TABLE_KNOWN, last);
    put_row(&writer, key_slice(&key), 0);
    key_snapshot(&key, GROUP, META_TABLE_SNAPSHOT, last);
    put_row(&writer, key_slice(&key), sizeof(struct disk_snapshot) + 4);
    assert(writer_ok(&writer));
    fuzz_keep("past", input, writer_bytes(&writer));
}

static void make_data(void)
{
    static const uint32_t crcs[2];
    uint8_t input[ROWS_MAX];
    struct writer writer;
    struct store_batch batch;
    const struct data_row row = {
        .file.ino = INO, .first = 2, .end = 4, .extent = {99, 2, 0}, .crcs = (const uint8_t *)crcs};
    const struct disk_data_record record = {
        .kind = DISK_DATA_CUT, .file.ino = INO, .first = 2, .end = 4};
    struct slice key, value;
    uint32_t cursor = 0;
    writer_init(&writer, input, sizeof input);
    store_batch_init(&batch);
    data_row_put(&batch, GROUP, &row);
    int result = store_batch_next(slice_of(batch.bytes, batch.used), &cursor, &key, &value);
    assert(result == 1);
    fuzz_put(&writer, key.data, key.bytes);
    fuzz_put(&writer, value.data, value.bytes);
    fuzz_put(&writer, batch.bytes, batch.used);
    fuzz_put(&writer, &record, sizeof record);
    store_batch_reset(&batch);
    store_batch_put(&batch, slice_of("12345key", 8), slice_of("value", 5));
    store_batch_del(&batch, slice_of("12345yek", 8));
    fuzz_put(&writer, batch.bytes, batch.used);
    store_batch_fini(&batch);
    assert(writer_ok(&writer));
    fuzz_keep("data", input, writer_bytes(&writer));
}

void fuzz_row_make(void)
{
    make_meta();
    make_past();
    make_data();
}

/* ---- acl ------------------------------------------------------------------------------------ */

void fuzz_acl(struct slice input)
{
    uint8_t room[META_ACL_MAX];
    struct acl acl, again;
    const struct acl_case who = {7, 8, (const uint32_t[]){9}, 1, .owner = 1, .owner_group = 9};
    if (acl_decode(input, &acl) < 0)
        return;
    uint32_t bytes = acl_encode(&acl, room);
    assert(bytes == input.bytes && memcmp(room, input.data, bytes) == 0);
    (void)acl_judge(&acl, &who, 6);
    (void)acl_is_plain(&acl);
    uint32_t mode = acl_mode(&acl, 0777);
    acl_set_mode(&acl, mode);
    assert(acl_mode(&acl, 0) == (mode & 0777));
    (void)acl_inherit(&acl, 0640);
    int result = acl_decode(slice_of(room, acl_encode(&acl, room)), &again);
    assert(result == 0);
}

void fuzz_acl_make(void)
{
    uint8_t room[META_ACL_MAX];
    const struct acl plain = {3, {{1, 7, 0}, {4, 5, 0}, {32, 5, 0}}};
    const struct acl named = {6,
                              {{1, 7, 0}, {2, 6, 7}, {4, 5, 0}, {8, 4, 9}, {16, 6, 0}, {32, 0, 0}}};
    fuzz_keep("plain", room, acl_encode(&plain, room));
    fuzz_keep("named", room, acl_encode(&named, room));
}

/* SPDX-License-Identifier: MIT */
#ifndef CFS_DATA_EXTENT_H
#define CFS_DATA_EXTENT_H

/* Rows and records of format/disk_data.h, made and checked. Positions are blocks of the file:
 * object index * DATA_OBJECT_BLOCKS + block. Nothing here yields. */

#include "base/bytes.h"
#include "format/disk_data.h"
#include "store/store.h"

/* Positions end here: index is 32 bits wide. */
#define DATA_POSITION_END ((uint64_t)DATA_OBJECT_BLOCKS << 32)

static inline uint64_t data_position(uint32_t index, uint32_t block)
{
    return (uint64_t)index * DATA_OBJECT_BLOCKS + block;
}

struct data_key {
    uint8_t bytes[DATA_KEY_BYTES];
};

/* The key of the run that ends with the block at position last; as a seek target, it finds the
 * first run that reaches position last or lies behind it. */
struct data_key data_key_make(uint32_t group, struct file_id file, uint64_t last);
/* The first key behind all of the file's in the group, to bound walks. */
struct data_key data_key_end(uint32_t group, struct file_id file);
static inline struct slice data_key_slice(const struct data_key *key)
{
    return (struct slice){key->bytes, sizeof key->bytes};
}
/* Is it a key of an extent row at all, also of DATA_TABLE_PAST or DATA_TABLE_SHARED? Scans show
 * us every row of a group. */
bool data_key_is(struct slice key);
uint32_t data_key_group(struct slice key);
struct file_id data_key_file(struct slice key);
uint64_t data_key_last(struct slice key); /* position */
/* The last snapshot that sees the row; 0: the blocks are the present ones. */
uint32_t data_key_ended(struct slice key);
/* The key in DATA_TABLE_PAST. As a seek target, it finds the first run that snapshot `ended` or a
 * later one saw last, and that reaches the position, or the next one of them. */
struct data_key data_past_key(uint32_t group, struct file_id file, uint64_t last, uint32_t ended);
/* The same as a row of a PURGE record names it; and the bounds of the table in a group. */
struct data_key data_past_key_of(uint32_t group, const struct disk_data_past *past);
struct disk_data_past data_past_of(struct slice key);
struct data_key data_past_begin(uint32_t group);
struct data_key data_past_end(uint32_t group);
/* The key of a snapshot that the group knows, and what it says. -ERR_CORRUPT_DISK */
struct snapshot_id;
must_check int data_snapshot_parse(struct slice key, struct snapshot_id *ret_id);
struct data_key data_snapshot_key(uint32_t group, uint32_t volume, uint32_t number);
/* The keys of the rows of an object from a position on: its present ones, or those that snapshot
 * `ended` saw last. */
void data_object_keys(uint32_t group, struct file_id file, uint64_t first, uint32_t ended,
                      struct data_key *ret_from, struct data_key *ret_end);

/* The blocks that a log record has shared, as a file: all functions here take it like others. */
static inline struct file_id data_shared_file(uint64_t shared)
{
    return (struct file_id){.ino = shared, .volume = DATA_VOLUME_SHARED};
}

/* An extent row, decoded. crcs points into the value. extent.block 0: promised blocks (store.h),
 * without crcs. With DATA_SHARED: the row refers to shared blocks. It has no extent and no crcs of
 * its own then. With DATA_PACKED: shared blocks are in a pack, and have no extent. */
struct data_row {
    struct file_id file;
    uint64_t first; /* position */
    uint64_t end;   /* first + extent.blocks */
    struct store_extent extent;
    uint32_t born;    /* as in struct disk_data_extent */
    uint32_t ended;   /* as data_key_ended */
    uint64_t changed; /* of shared blocks: as in struct disk_data_shared */
    uint32_t volume;  /* the same */
    struct disk_data_packed packed;
    const uint8_t *crcs; /* u32 each, unaligned */
};
/* data_shared_file's number, if the row refers to shared blocks; else 0. */
static inline uint64_t data_row_shared(const struct data_row *row)
{
    return row->extent.block & DATA_SHARED ? row->extent.block & ~DATA_SHARED : 0;
}
/* The number of the pack that has the row's blocks; 0: none has. */
static inline uint64_t data_row_pack(const struct data_row *row)
{
    return !data_row_shared(row) && (row->extent.block & DATA_PACKED)
               ? row->extent.block & ~DATA_PACKED
               : 0;
}
/* Has it an extent of this store, or promised blocks? */
static inline bool data_row_has_extent(const struct data_row *row)
{
    return !(row->extent.block & (DATA_SHARED | DATA_PACKED));
}
/* About how much work it is to remove the row: shared blocks have rows, too. */
static inline uint32_t data_row_weight(const struct data_row *row)
{
    return data_row_shared(row) ? 1 + row->extent.blocks / 16 : 1;
}
/* Does the snapshot of the volume see the row? */
static inline bool data_row_seen(const struct data_row *row, uint32_t snapshot)
{
    return row->born < snapshot && (row->ended == 0 || snapshot <= row->ended);
}
/* 0, or -ERR_CORRUPT_DISK: not a well-formed row. ret_row untouched then. */
must_check int data_row_parse(struct slice key, struct slice value, struct data_row *ret_row);
/* The iterator's next row before end. Key and row are valid until the iterator moves. 1; 0: there
 * is none; -ERR_CORRUPT_DISK, or an error of the store. */
may_yield must_check int data_row_next(struct store_iter *iter, const struct data_key *end,
                                       struct slice *ret_key, struct data_row *ret_row);
static inline uint32_t data_row_crc(const struct data_row *row, uint32_t index)
{
    uint32_t crc;
    assert(index < row->extent.blocks && row->crcs);
    memcpy(&crc, row->crcs + 4 * (size_t)index, sizeof crc);
    return crc;
}
/* The part [first, end) of the row. */
struct data_row data_row_part(const struct data_row *row, uint64_t first, uint64_t end);
/* How many of the row's blocks, which are in data, do not match their checksums. */
uint32_t data_row_bad_blocks(const struct data_row *row, const uint8_t *data);
/* Queue the row, with the backpointer of its extent if it has one. The run lies within one object.
 */
void data_row_put(struct store_batch *batch, uint32_t group, const struct data_row *row);
/* The same for the parts of the row before block first, and from block end on. */
void data_row_put_around(struct store_batch *batch, uint32_t group, const struct data_row *row,
                         uint64_t first, uint64_t end);
/* Queue that the row's extent, if it has one, belongs to it no more. */
void data_row_free(struct store_batch *batch, const struct data_row *row);

/* The key of a row of DATA_TABLE_REQUEST, and its number in it. */
struct data_key data_request_key(uint32_t group, uint64_t session, uint64_t slot);
/* 0, or -ERR_CORRUPT_DISK: not a well-formed row of that table. ret_request untouched then. */
must_check int data_request_parse(struct slice key, struct slice value,
                                  struct disk_data_request *ret_request);

/* The key of a pack's row, and what the row says. -ERR_CORRUPT_DISK */
struct data_key data_pack_key(uint32_t group, uint64_t pack);
uint64_t data_key_pack(struct slice key); /* its number; 0: it is the key of no pack */
bool data_pack_is_valid(const struct disk_data_pack *pack);
must_check int data_pack_parse(struct slice key, struct slice value, uint64_t *ret_number,
                               struct disk_data_pack *ret_pack);
/* Are its blocks in another group (far.c)? */
static inline bool data_pack_is_far(const struct disk_data_pack *pack)
{
    return pack->data == PACK_FAR;
}
static inline bool data_pack_is_evicted(const struct disk_data_pack *pack)
{
    return pack->blob.state >= BLOB_EVICTED;
}
/* Did a restore find no blob for it (restore.c)? */
static inline bool data_pack_is_lost(const struct disk_data_pack *pack)
{
    return pack->blob.state == BLOB_EVICTED && pack->blob.kept == 0;
}
/* Has it taken blocks from a blob, and has none itself yet (K4 in backup/backup.c)? */
static inline bool data_pack_is_unsaved(const struct disk_data_pack *pack)
{
    return pack->blob.state == BLOB_FLASH && pack->blob.heir && pack->blob.kept == 0;
}
static inline uint32_t data_pack_cells(const struct disk_data_pack *pack)
{
    return data_pack_is_far(pack) || data_pack_is_evicted(pack) ? 0 : pack->data + pack->parity;
}
/* Bytes of each of its cells: a multiple of the block. Data cells follow one another. */
static inline uint32_t data_pack_cell_bytes(const struct disk_data_pack *pack)
{
    const uint32_t bytes = (pack->bytes + pack->data - 1) / pack->data;
    return (bytes + DATA_BLOCK_BYTES - 1) / DATA_BLOCK_BYTES * DATA_BLOCK_BYTES;
}

/* A CONTENT record, decoded. */
struct data_record {
    struct disk_data_record head;
    const uint8_t *tail; /* as enum disk_data_kind says; unaligned */
};
/* Of a SHARE record: where its blocks come from, and one of its runs. */
struct disk_data_source data_record_source(const struct data_record *record);
struct disk_data_share data_record_share(const struct data_record *record, uint32_t index);
/* Of a FILL record, and of a PACK record. */
struct disk_data_frame data_record_frame(const struct data_record *record, uint32_t index);
struct disk_data_pack data_record_pack(const struct data_record *record);
/* Check everything that can be checked without the store; the bytes come from a peer or the
 * journal. 0 or -ERR_CORRUPT_WIRE. */
must_check int data_record_parse(const struct store_log_record *record,
                                 struct data_record *ret_record);

#endif

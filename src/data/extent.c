/* SPDX-License-Identifier: MIT */
#include "data/extent.h"

#include "data/snapshots.h"

#include "base/crc32c.h"
#include "format/disk_pack.h"
#include "format/map_format.h"
#include "pack/bundle.h"

static_assert((int)DATA_EXTENT_BLOCKS_MAX == (int)STORE_EXTENT_BLOCKS_MAX,
              "a row describes one extent");
static_assert((int)DATA_BLOCK_BYTES == (int)STORE_BLOCK_BYTES, "blocks are the store's blocks");
static_assert((int)DATA_VALUE_BYTES_MAX <= (int)STORE_VALUE_MAX, "rows fit");
static_assert((int)DATA_TABLE_EXTENT < (int)STORE_TABLE_RESERVED,
              "not one of the store's own tables");

enum { KEY_TABLE_AT = 4, KEY_VOLUME_AT = 5, KEY_INO_AT = 9, KEY_INDEX_AT = 17, KEY_LAST_AT = 21 };
enum { KEY_SESSION_AT = 9, KEY_SLOT_AT = 17 }; /* of a request */
enum { KEY_NUMBER_AT = 9 };                    /* of a snapshot, or a pack */
enum { PLACE_ENDED_AT = 10, PLACE_INDEX_AT = 42 };
static_assert(DATA_OBJECT_BLOCKS == 1 << PLACE_ENDED_AT &&
                  DATA_OBJECTS_MAX == 1 << (64 - PLACE_INDEX_AT),
              "a place names any block of a file");

struct data_key data_key_make(uint32_t group, struct file_id file, uint64_t last)
{
    struct data_key key;
    assert(group != STORE_GROUP_LOCAL);
    assert(last < DATA_POSITION_END);
    be32_store(key.bytes, group);
    key.bytes[KEY_TABLE_AT] =
        file.volume == DATA_VOLUME_SHARED ? DATA_TABLE_SHARED : DATA_TABLE_EXTENT;
    be32_store(key.bytes + KEY_VOLUME_AT, file.volume);
    be64_store(key.bytes + KEY_INO_AT, file.ino);
    be32_store(key.bytes + KEY_INDEX_AT, (uint32_t)(last / DATA_OBJECT_BLOCKS));
    be32_store(key.bytes + KEY_LAST_AT, (uint32_t)(last % DATA_OBJECT_BLOCKS));
    return key;
}

struct data_key data_key_end(uint32_t group, struct file_id file)
{
    /* No block number is that large, so the key sorts behind every run of the file. */
    struct data_key key = data_key_make(group, file, DATA_POSITION_END - 1);
    be32_store(key.bytes + KEY_LAST_AT, UINT32_MAX);
    return key;
}

struct data_key data_past_key(uint32_t group, struct file_id file, uint64_t last, uint32_t ended)
{
    struct data_key key = data_key_make(group, file, last);
    assert(last / DATA_OBJECT_BLOCKS < DATA_OBJECTS_MAX);
    key.bytes[KEY_TABLE_AT] = DATA_TABLE_PAST;
    be64_store(key.bytes + KEY_INDEX_AT, last / DATA_OBJECT_BLOCKS << PLACE_INDEX_AT |
                                             (uint64_t)ended << PLACE_ENDED_AT |
                                             last % DATA_OBJECT_BLOCKS);
    return key;
}

void data_object_keys(uint32_t group, struct file_id file, uint64_t first, uint32_t ended,
                      struct data_key *ret_from, struct data_key *ret_end)
{
    const uint64_t object = round_down(first, (uint64_t)DATA_OBJECT_BLOCKS);
    *ret_from =
        ended ? data_past_key(group, file, first, ended) : data_key_make(group, file, first);
    *ret_end = ended ? data_past_key(group, file, object, ended + 1) : data_key_end(group, file);
}

struct data_key data_past_key_of(uint32_t group, const struct disk_data_past *past)
{
    struct data_key key = data_past_begin(group);
    be32_store(key.bytes + KEY_VOLUME_AT, past->volume);
    be64_store(key.bytes + KEY_INO_AT, past->ino);
    be64_store(key.bytes + KEY_INDEX_AT, past->place);
    return key;
}

struct disk_data_past data_past_of(struct slice key)
{
    const uint8_t *bytes = key.data;
    assert(data_key_is(key));
    return (struct disk_data_past){.ino = be64_load(bytes + KEY_INO_AT),
                                   .place = be64_load(bytes + KEY_INDEX_AT),
                                   .volume = be32_load(bytes + KEY_VOLUME_AT)};
}

struct data_key data_past_begin(uint32_t group)
{
    struct data_key key = {{0}};
    be32_store(key.bytes, group);
    key.bytes[KEY_TABLE_AT] = DATA_TABLE_PAST;
    return key;
}

struct data_key data_past_end(uint32_t group)
{
    struct data_key key = data_past_begin(group);
    key.bytes[KEY_TABLE_AT]++;
    return key;
}

static bool is_past(const uint8_t *key)
{
    return key[KEY_TABLE_AT] == DATA_TABLE_PAST;
}

uint32_t data_key_ended(struct slice key)
{
    const uint8_t *bytes = key.data;
    assert(data_key_is(key));
    return is_past(bytes) ? (uint32_t)(be64_load(bytes + KEY_INDEX_AT) >> PLACE_ENDED_AT) : 0;
}

bool data_key_is(struct slice key)
{
    const uint8_t *bytes = key.data;
    if (key.bytes != DATA_KEY_BYTES || be32_load(bytes) == STORE_GROUP_LOCAL)
        return false;
    if (is_past(bytes))
        return (uint32_t)(be64_load(bytes + KEY_INDEX_AT) >> PLACE_ENDED_AT) != 0;
    bool shared = be32_load(bytes + KEY_VOLUME_AT) == DATA_VOLUME_SHARED;
    return bytes[KEY_TABLE_AT] == (shared ? DATA_TABLE_SHARED : DATA_TABLE_EXTENT) &&
           be32_load(bytes + KEY_LAST_AT) < DATA_OBJECT_BLOCKS;
}

uint32_t data_key_group(struct slice key)
{
    assert(key.bytes >= sizeof(uint32_t));
    return be32_load(key.data);
}

struct file_id data_key_file(struct slice key)
{
    const uint8_t *bytes = key.data;
    assert(data_key_is(key));
    return (struct file_id){.ino = be64_load(bytes + KEY_INO_AT),
                            .volume = be32_load(bytes + KEY_VOLUME_AT)};
}

uint64_t data_key_last(struct slice key)
{
    const uint8_t *bytes = key.data;
    assert(data_key_is(key));
    uint64_t place = be64_load(bytes + KEY_INDEX_AT);
    return is_past(bytes)
               ? data_position((uint32_t)(place >> PLACE_INDEX_AT), place % DATA_OBJECT_BLOCKS)
               : data_position(be32_load(bytes + KEY_INDEX_AT), be32_load(bytes + KEY_LAST_AT));
}

static bool base_is_valid(const struct disk_data_packed *packed)
{
    if (packed->base_back == 0)
        return packed->base_bytes == 0;
    return packed->method == PACK_ZSTD && packed->base_back <= packed->offset &&
           packed->base_bytes > 0 && packed->base_bytes <= packed->base_back;
}

static bool packed_is_valid(const struct disk_data_packed *packed, uint32_t blocks)
{
    return packed->blocks > 0 && packed->blocks <= DATA_EXTENT_BLOCKS_MAX && blocks > 0 &&
           packed->skip + blocks <= packed->blocks && packed->bytes > 0 &&
           packed->bytes <= packed->blocks * (uint32_t)DATA_BLOCK_BYTES &&
           packed->offset <= PACK_BYTES_MAX - packed->bytes && base_is_valid(packed);
}

static uint32_t crc_bytes(uint64_t block, uint32_t blocks)
{
    return block == 0 || (block & DATA_SHARED) ? 0 : blocks * (uint32_t)sizeof(uint32_t);
}

static uint32_t blocks_max(uint64_t block)
{
    return block & DATA_SHARED ? DATA_OBJECT_BLOCKS : DATA_EXTENT_BLOCKS_MAX;
}

int data_row_parse(struct slice key, struct slice value, struct data_row *ret_row)
{
    struct disk_data_extent head;
    if (!data_key_is(key) || value.bytes < sizeof head)
        return -ERR_CORRUPT_DISK;
    memcpy(&head, value.data, sizeof head);
    const uint64_t last = data_key_last(key);
    const struct file_id file = data_key_file(key);
    const uint8_t *bytes = value.data;
    struct disk_data_shared tail = {0};
    struct disk_data_packed packed = {0};
    const bool is_shared = file.volume == DATA_VOLUME_SHARED;
    const bool is_packed = !(head.block & DATA_SHARED) && (head.block & DATA_PACKED);
    const size_t crcs_at = sizeof head + (is_packed ? sizeof packed : 0);
    if (head.blocks == 0 || head.blocks > blocks_max(head.block) ||
        value.bytes != crcs_at + crc_bytes(head.block, head.blocks) + (is_shared ? sizeof tail : 0))
        return -ERR_CORRUPT_DISK;
    if (is_shared ? head.block == 0 || (head.block & DATA_SHARED) || head.born == 0 : is_packed)
        return -ERR_CORRUPT_DISK;
    if (head.block == DATA_SHARED || head.block == DATA_PACKED)
        return -ERR_CORRUPT_DISK;
    if (is_shared)
        memcpy(&tail, bytes + value.bytes - sizeof tail, sizeof tail);
    if (is_packed)
        memcpy(&packed, bytes + sizeof head, sizeof packed);
    if (is_packed && !packed_is_valid(&packed, head.blocks))
        return -ERR_CORRUPT_DISK;
    if (last % DATA_OBJECT_BLOCKS + 1 < head.blocks)
        return -ERR_CORRUPT_DISK;
    *ret_row = (struct data_row){
        .file = file,
        .first = last + 1 - head.blocks,
        .end = last + 1,
        .extent = {head.block, head.blocks, 0},
        .born = head.born,
        .ended = data_key_ended(key),
        .changed = tail.changed,
        .volume = tail.volume,
        .packed = packed,
        .crcs = crc_bytes(head.block, 1) ? bytes + crcs_at : NULL,
    };
    return 0;
}

int data_row_next(struct store_iter *iter, const struct data_key *end, struct slice *ret_key,
                  struct data_row *ret_row)
{
    struct slice value;
    int result = store_iter_next(iter, data_key_slice(end), ret_key, &value);
    if (result <= 0)
        return result;
    result = data_row_parse(*ret_key, value, ret_row);
    return result < 0 ? result : 1;
}

struct data_row data_row_part(const struct data_row *row, uint64_t first, uint64_t end)
{
    struct data_row part = *row;
    const uint64_t skip = first - row->first;
    assert(first >= row->first && end <= row->end && first < end);
    part.first = first;
    part.end = end;
    part.extent.blocks = (uint32_t)(end - first);
    if (row->crcs) /* else it has no place */
        part.crcs += 4 * skip;
    if (data_row_pack(row))
        part.packed.skip = (uint8_t)(part.packed.skip + skip);
    else if (row->crcs)
        part.extent.block += skip;
    return part;
}

uint32_t data_row_bad_blocks(const struct data_row *row, const uint8_t *data)
{
    uint32_t bad = 0;
    for (uint32_t i = 0; i < row->extent.blocks; i++) {
        const uint8_t *block = data + (size_t)i * DATA_BLOCK_BYTES;
        bad += crc32c(0, block, DATA_BLOCK_BYTES) != data_row_crc(row, i);
    }
    return bad;
}

void data_row_put(struct store_batch *batch, uint32_t group, const struct data_row *row)
{
    uint8_t value[DATA_VALUE_BYTES_MAX];
    uint32_t blocks = row->extent.blocks, bytes = sizeof(struct disk_data_extent);
    const uint32_t crcs = crc_bytes(row->extent.block, blocks);
    const struct disk_data_extent head = {row->extent.block, blocks, row->born};
    const struct disk_data_shared tail = {.changed = row->changed, .volume = row->volume};
    assert(blocks > 0 && blocks <= blocks_max(row->extent.block));
    assert(row->end - row->first == blocks);
    assert(row->first / DATA_OBJECT_BLOCKS == (row->end - 1) / DATA_OBJECT_BLOCKS);
    memcpy(value, &head, sizeof head);
    if (data_row_pack(row)) {
        memcpy(value + bytes, &row->packed, sizeof row->packed);
        bytes += sizeof row->packed;
    }
    if (crcs > 0)
        memcpy(value + bytes, row->crcs, crcs);
    bytes += crcs;
    if (row->file.volume == DATA_VOLUME_SHARED) {
        memcpy(value + bytes, &tail, sizeof tail);
        bytes += sizeof tail;
    }
    struct data_key key = row->ended ? data_past_key(group, row->file, row->end - 1, row->ended)
                                     : data_key_make(group, row->file, row->end - 1);
    store_batch_put(batch, data_key_slice(&key), slice_of(value, bytes));
    if (data_row_has_extent(row))
        store_batch_extent_add(batch, row->extent, data_key_slice(&key));
}

void data_row_put_around(struct store_batch *batch, uint32_t group, const struct data_row *row,
                         uint64_t first, uint64_t end)
{
    if (row->first < first) {
        const struct data_row before = data_row_part(row, row->first, first);
        data_row_put(batch, group, &before);
    }
    if (row->end > end) {
        const struct data_row behind = data_row_part(row, end, row->end);
        data_row_put(batch, group, &behind);
    }
}

void data_row_free(struct store_batch *batch, const struct data_row *row)
{
    if (data_row_has_extent(row))
        store_batch_extent_del(batch, row->extent);
}

struct data_key data_request_key(uint32_t group, uint64_t session, uint64_t slot)
{
    struct data_key key;
    assert(group != STORE_GROUP_LOCAL && session != 0);
    be32_store(key.bytes, group);
    key.bytes[KEY_TABLE_AT] = DATA_TABLE_REQUEST;
    be32_store(key.bytes + KEY_VOLUME_AT, 0);
    be64_store(key.bytes + KEY_SESSION_AT, session);
    be64_store(key.bytes + KEY_SLOT_AT, slot);
    return key;
}

struct data_key data_snapshot_key(uint32_t group, uint32_t volume, uint32_t number)
{
    struct data_key key = {{0}};
    assert(group != STORE_GROUP_LOCAL);
    be32_store(key.bytes, group);
    key.bytes[KEY_TABLE_AT] = DATA_TABLE_SNAPSHOT;
    be32_store(key.bytes + KEY_VOLUME_AT, volume);
    be64_store(key.bytes + KEY_NUMBER_AT, number);
    return key;
}

int data_snapshot_parse(struct slice key, struct snapshot_id *ret_id)
{
    const uint8_t *bytes = key.data;
    if (key.bytes != DATA_KEY_BYTES || bytes[KEY_TABLE_AT] != DATA_TABLE_SNAPSHOT)
        return -ERR_CORRUPT_DISK;
    uint64_t number = be64_load(bytes + KEY_NUMBER_AT);
    if (number == 0 || number > UINT32_MAX)
        return -ERR_CORRUPT_DISK;
    *ret_id = (struct snapshot_id){be32_load(bytes + KEY_VOLUME_AT), (uint32_t)number};
    return 0;
}

struct data_key data_pack_key(uint32_t group, uint64_t pack)
{
    struct data_key key = {{0}};
    assert(group != STORE_GROUP_LOCAL);
    be32_store(key.bytes, group);
    key.bytes[KEY_TABLE_AT] = DATA_TABLE_PACK;
    be64_store(key.bytes + KEY_NUMBER_AT, pack);
    return key;
}

uint64_t data_key_pack(struct slice key)
{
    const uint8_t *bytes = key.data;
    const bool is_pack = key.bytes == DATA_KEY_BYTES && bytes[KEY_TABLE_AT] == DATA_TABLE_PACK;
    return is_pack ? be64_load(bytes + KEY_NUMBER_AT) : 0;
}

static bool far_is_valid(const struct disk_data_pack *pack)
{
    const struct disk_data_far *far = &pack->far;
    return pack->parity == 0 && pack->blob.state == BLOB_NONE && far->group != 0 &&
           far->group < DATA_VOLUME_HOLDS && far->blocks > 0 &&
           far->blocks <= DATA_EXTENT_BLOCKS_MAX && far->first <= DATA_POSITION_END - far->blocks &&
           pack->bytes == far->blocks * DATA_BLOCK_BYTES;
}

static bool blob_is_valid(const struct disk_blob *blob)
{
    return blob->state <= BLOB_DELETED && blob->bucket <= MAP_BUCKETS_MAX &&
           blob->kept <= blob->sent && (blob->sent == 0) == (blob->bucket == 0) &&
           (blob->state != BLOB_NONE || blob->sent == 0);
}

bool data_pack_is_valid(const struct disk_data_pack *pack)
{
    const uint32_t cells = pack->data + pack->parity;
    if (!blob_is_valid(&pack->blob))
        return false;
    if (data_pack_is_far(pack))
        return far_is_valid(pack);
    if (pack->data == 0 || pack->data > PACK_CELLS_MAX - PACK_PARITY_MAX ||
        pack->parity > PACK_PARITY_MAX || pack->bytes == 0 || pack->bytes > PACK_BYTES_MAX)
        return false;
    for (uint32_t i = 0; i < cells; i++) {
        if (pack->targets[i] == 0 || pack->targets[i] > MAP_NODES_MAX)
            return false;
    }
    return true;
}

int data_pack_parse(struct slice key, struct slice value, uint64_t *ret_number,
                    struct disk_data_pack *ret_pack)
{
    *ret_number = data_key_pack(key);
    if (*ret_number == 0 || value.bytes != sizeof *ret_pack)
        return -ERR_CORRUPT_DISK;
    memcpy(ret_pack, value.data, sizeof *ret_pack);
    return data_pack_is_valid(ret_pack) ? 0 : -ERR_CORRUPT_DISK;
}

int data_request_parse(struct slice key, struct slice value, struct disk_data_request *ret_request)
{
    const uint8_t *bytes = key.data;
    struct disk_data_request request;
    if (key.bytes != DATA_KEY_BYTES || bytes[KEY_TABLE_AT] != DATA_TABLE_REQUEST ||
        value.bytes != sizeof request)
        return -ERR_CORRUPT_DISK;
    memcpy(&request, value.data, sizeof request);
    if (request.session == 0 || be32_load(bytes + KEY_VOLUME_AT) != 0 ||
        request.session != be64_load(bytes + KEY_SESSION_AT) ||
        request.slot != be64_load(bytes + KEY_SLOT_AT))
        return -ERR_CORRUPT_DISK;
    *ret_request = request;
    return 0;
}

/* Are the record's blocks those of its range, and of one object? */
static bool fills_range(const struct disk_data_record *head)
{
    return head->end == head->first + head->blocks &&
           head->first / DATA_OBJECT_BLOCKS == (head->end - 1) / DATA_OBJECT_BLOCKS &&
           head->first / DATA_OBJECT_BLOCKS < DATA_OBJECTS_MAX;
}

static bool stream_is_valid(const struct disk_data_record *head,
                            const struct store_log_record *record)
{
    struct disk_data_stream stream;
    if (!fills_range(head) || record->extent_count != 0 ||
        record->payload.bytes != sizeof *head + sizeof stream)
        return false;
    memcpy(&stream, (const uint8_t *)record->payload.data + sizeof *head, sizeof stream);
    for (uint32_t i = 0; i < DATA_STREAM_FARS; i++) {
        if ((stream.far[i] == 0) == (stream.pack == 0) || stream.far[i] >= DATA_PACKED)
            return false;
    }
    if (stream.pack == 0 && (stream.shape.method != PACK_RAW || stream.offset != 0))
        return false;
    return stream.pack < DATA_PACKED && bundle_is_valid(&stream.shape) &&
           stream.shape.blocks == head->blocks && stream.offset <= PACK_BYTES_MAX - DATA_IO_MAX;
}

static bool write_is_valid(const struct disk_data_record *head,
                           const struct store_log_record *record)
{
    if (!fills_range(head) || head->blocks > DATA_WRITE_BLOCKS_MAX ||
        record->payload.bytes != sizeof *head + head->blocks * sizeof(uint32_t))
        return false;
    uint64_t blocks = 0;
    for (uint32_t i = 0; i < record->extent_count; i++) {
        if (record->extents[i].blocks == 0 || record->extents[i].blocks > DATA_EXTENT_BLOCKS_MAX)
            return false;
        blocks += record->extents[i].blocks;
    }
    return blocks == head->blocks;
}

/* SNAPSHOT, FORGOTTEN */
static bool snapshot_is_valid(const struct disk_data_record *head,
                              const struct store_log_record *record)
{
    return head->newest != 0 && head->blocks == 0 && record->extent_count == 0 &&
           record->payload.bytes == sizeof *head;
}

/* FORGET, PURGE: a list of rows, and nothing else. */
static bool has_rows(const struct disk_data_record *head, const struct store_log_record *record,
                     size_t row_bytes)
{
    return head->blocks > 0 && head->blocks <= DATA_FORGET_MAX && record->extent_count == 0 &&
           record->payload.bytes == sizeof *head + head->blocks * row_bytes;
}

static bool purge_is_valid(const struct disk_data_record *head,
                           const struct store_log_record *record)
{
    struct disk_data_past row;
    if (!has_rows(head, record, sizeof row))
        return false;
    for (uint32_t i = 0; i < head->blocks; i++) {
        memcpy(&row, (const uint8_t *)record->payload.data + sizeof *head + i * sizeof row,
               sizeof row);
        if ((uint32_t)(row.place >> PLACE_ENDED_AT) == 0)
            return false;
    }
    return true;
}

struct disk_data_source data_record_source(const struct data_record *record)
{
    struct disk_data_source source;
    assert(record->head.kind == DISK_DATA_SHARE);
    memcpy(&source, record->tail, sizeof source);
    return source;
}

struct disk_data_share data_record_share(const struct data_record *record, uint32_t index)
{
    struct disk_data_share run;
    assert(record->head.kind == DISK_DATA_SHARE && index < record->head.blocks);
    memcpy(&run, record->tail + sizeof(struct disk_data_source) + index * sizeof run, sizeof run);
    return run;
}

static bool share_is_valid(const struct disk_data_record *head,
                           const struct store_log_record *record)
{
    const struct data_record data = {*head, (const uint8_t *)record->payload.data + sizeof *head};
    uint64_t at = head->first;
    if (head->blocks > DATA_SHARE_MAX || record->extent_count != 0 ||
        record->payload.bytes != sizeof *head + sizeof(struct disk_data_source) +
                                     head->blocks * sizeof(struct disk_data_share) ||
        head->first / DATA_OBJECT_BLOCKS != (head->end - 1) / DATA_OBJECT_BLOCKS)
        return false;
    const struct disk_data_source source = data_record_source(&data);
    const uint64_t held = source.volume == DATA_VOLUME_SHARED ? source.ino : 0;
    for (uint32_t i = 0; i < head->blocks; i++) {
        const struct disk_data_share run = data_record_share(&data, i);
        if (run.first < at || run.first >= head->end || run.blocks == 0 ||
            run.blocks > head->end - run.first || (run.shared & DATA_SHARED) ||
            (held && run.shared != held))
            return false;
        at = run.first + run.blocks;
    }
    return source.ino != 0;
}

struct disk_data_frame data_record_frame(const struct data_record *record, uint32_t index)
{
    struct disk_data_frame frame;
    assert(record->head.kind == DISK_DATA_FILL && index < record->head.blocks);
    memcpy(&frame, record->tail + index * sizeof frame, sizeof frame);
    return frame;
}

struct disk_data_pack data_record_pack(const struct data_record *record)
{
    struct disk_data_pack pack;
    assert(record->head.kind == DISK_DATA_PACK || record->head.kind == DISK_DATA_BLOB);
    memcpy(&pack, record->tail, sizeof pack);
    return pack;
}

static bool pack_is_valid(const struct disk_data_record *head,
                          const struct store_log_record *record)
{
    struct disk_data_pack pack;
    if (record->payload.bytes != sizeof *head + sizeof pack || record->extent_count != 0)
        return false;
    memcpy(&pack, (const uint8_t *)record->payload.data + sizeof *head, sizeof pack);
    return data_pack_is_valid(&pack) || (pack.data == 0 && head->first != 0);
}

static bool fill_is_valid(const struct disk_data_record *head,
                          const struct store_log_record *record)
{
    const struct data_record data = {*head, (const uint8_t *)record->payload.data + sizeof *head};
    struct disk_data_frame last = {0};
    if (head->blocks == 0 || head->blocks > DATA_FRAMES_MAX || head->first == 0 ||
        record->extent_count != 0 ||
        record->payload.bytes != sizeof *head + head->blocks * sizeof last)
        return false;
    for (uint32_t i = 0; i < head->blocks; i++) {
        const struct disk_data_frame frame = data_record_frame(&data, i);
        const bool follows =
            frame.shared > last.shared ||
            (frame.shared == last.shared && frame.first >= last.first + last.packed.blocks);
        if (frame.shared == 0 || !follows || frame.first >= DATA_POSITION_END ||
            frame.packed.skip != 0 || !packed_is_valid(&frame.packed, frame.packed.blocks) ||
            frame.first % DATA_OBJECT_BLOCKS + frame.packed.blocks > DATA_OBJECT_BLOCKS)
            return false;
        last = frame;
    }
    return true;
}

/* CUT, CLEAR, ALLOCATE, FREEZE */
static bool plain_is_valid(const struct disk_data_record *head,
                           const struct store_log_record *record)
{
    if ((head->kind == DISK_DATA_ALLOCATE || head->kind == DISK_DATA_FREEZE) &&
        head->first / DATA_OBJECT_BLOCKS != (head->end - 1) / DATA_OBJECT_BLOCKS)
        return false;
    return head->blocks == 0 && record->extent_count == 0 &&
           record->payload.bytes == sizeof *head &&
           (head->ended == 0 || head->kind == DISK_DATA_FREEZE);
}

static bool forget_is_valid(const struct disk_data_record *head,
                            const struct store_log_record *record)
{
    struct disk_data_request row;
    if (!has_rows(head, record, sizeof row))
        return false;
    for (uint32_t i = 0; i < head->blocks; i++) {
        memcpy(&row, (const uint8_t *)record->payload.data + sizeof *head + i * sizeof row,
               sizeof row);
        if (row.session == 0)
            return false;
    }
    return true;
}

int data_record_parse(const struct store_log_record *record, struct data_record *ret_record)
{
    struct disk_data_record head;
    if (record->payload.bytes < sizeof head)
        return -ERR_CORRUPT_WIRE;
    memcpy(&head, record->payload.data, sizeof head);
    bool in_file = head.file.ino != 0 && head.file.volume != DATA_VOLUME_SHARED &&
                   head.file.copies == 0 && head.file.spread == 0 && head.file.spread_proof == 0 &&
                   head.first < head.end && head.end <= DATA_POSITION_END;
    bool valid = false;
    if (head.kind == DISK_DATA_WRITE)
        valid = in_file && write_is_valid(&head, record);
    else if (head.kind == DISK_DATA_STREAM)
        valid = in_file && stream_is_valid(&head, record);
    else if (head.kind == DISK_DATA_FORGET)
        valid = forget_is_valid(&head, record);
    else if (head.kind == DISK_DATA_PURGE)
        valid = purge_is_valid(&head, record);
    else if (head.kind == DISK_DATA_SNAPSHOT || head.kind == DISK_DATA_FORGOTTEN)
        valid = snapshot_is_valid(&head, record);
    else if (head.kind == DISK_DATA_SHARE)
        valid = in_file && share_is_valid(&head, record);
    else if (head.kind == DISK_DATA_PACK || (head.kind == DISK_DATA_BLOB && head.first != 0))
        valid = pack_is_valid(&head, record);
    else if (head.kind == DISK_DATA_FILL)
        valid = fill_is_valid(&head, record);
    else if (head.kind == DISK_DATA_CUT || head.kind == DISK_DATA_CLEAR ||
             head.kind == DISK_DATA_ALLOCATE || head.kind == DISK_DATA_FREEZE)
        valid = in_file && plain_is_valid(&head, record);
    if (!valid || (head.truncated && !in_file))
        return -ERR_CORRUPT_WIRE;
    *ret_record = (struct data_record){head, (const uint8_t *)record->payload.data + sizeof head};
    return 0;
}

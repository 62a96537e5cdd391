/* SPDX-License-Identifier: MIT */
/* Packs: data that rest, in fewer bytes and on more hosts.
 *
 * Problem. Two or three copies of all data cost two or three times the flash. Data that nobody has
 * changed for a while could be compressed, and kept by an erasure code: 4 cells of data and 2 of
 * parity, on 6 hosts, take 1.5 times their size, and survive the loss of any two. But a program may
 * write to such a file at any moment, and must not notice.
 *
 * Way. First the blocks of a file become shared ones, which the file alone refers to (FREEZE,
 * share.c). That is a matter of rows. From then on nothing about them changes but their count: who
 * writes to the file gets new blocks. So they can be read, compressed and written to other hosts
 * without a lock, and in the end a record says that they are in a pack now (FILL).
 *
 *     a file's row                     [blocks 0 to 63 -> device]
 *     FREEZE, record 9     SHARED      [9: blocks 0 to 63 -> device, 1 row]   file [-> 9]
 *     PACK, record 12      PACK        [12: 4 + 2 cells, on these targets, 0 blocks are used]
 *       the cells are written, and durable
 *     FILL, record 15      SHARED      [9: blocks 0 to 63 -> pack 12, 1 row]
 *                          PACK        [12: ... 64 blocks are used]
 *
 *     a pack   | frame | frame | frame ...   |        frame: up to 256 KiB of a file, or 32 KiB
 *     cells    | 0        | 1        | 2 ... | parity        that are compressed together
 *
 * All that is known of a pack is in one group: its row, and the rows that refer to it. Who has its
 * cells knows only to which group they belong (cell.c).
 *
 * Invariants.
 * P1. The row of a pack is on all members' devices before its first cell is written. So its number,
 *     which is that of a record, is never given to another pack. It goes after all its cells, or
 *     those who still have one ask, and are told that it may go.
 * P2. A FILL record is appended when all cells are durable, and by the primary that has made the
 *     pack. What is not there any more when it is applied has no place in the pack.
 * P3. `live` counts the blocks of shared rows that are in the pack. When it is 0, nothing can ever
 *     refer to the pack again, unless its maker is still at work. Cells are deleted when all that
 *     is on the members' devices, too: otherwise a loss of power could bring a reference back.
 * P4. Who finds no cell looks at the rows again: the blocks may be elsewhere now, or gone.
 * P5. A cell moves by a PACK record, after the new one is durable, in the epoch in which it was
 *     found missing. The old one goes when its host asks.
 *
 * A member that is scanned applies some records again whose effect it has already. SHARED and PACK
 * are behind all that refers to them, and `changed` tells what was counted (S5 in share.c).
 *
 * Failures. The maker dies: the next primary finds a pack that nothing refers to, and deletes it. A
 * host dies: what its cells had is made from the others for each read, and then for good
 * (pack_keep.c).
 *
 * Far packs have no cells: another group has the same bytes already (far.c). Evicted packs have
 * none either: their bytes are in a bucket (tier.c). */
#include "data/far.h"

#include "base/mem.h"
#include "base/plant.h"
#include "data/tier.h"
#include "env/gather.h"
#include "format/disk_pack.h"
#include "pack/code.h"
#include "pack/squeeze.h"

/* ---- records --------------------------------------------------------------------------------- */

void data_pack_note(struct data_effect *effect, const struct data_row *row, int32_t sign)
{
    const uint64_t pack = data_row_pack(row);
    uint32_t i = 0;
    if (pack == 0 || pack >= effect->seq) /* S5: made by a later record */
        return;
    while (i < effect->pack_count && effect->packs[i].pack != pack)
        i++;
    if (i == effect->pack_count) {
        effect->packs = mem_realloc(effect->packs, (i + 1) * sizeof effect->packs[0]);
        effect->packs[effect->pack_count++] = (struct data_pack_use){.pack = pack};
    }
    effect->packs[i].come += sign > 0 ? row->extent.blocks : 0;
    effect->packs[i].gone += sign < 0 ? row->extent.blocks : 0;
}

int data_pack_get(struct store *store, const struct data_key *key, struct disk_data_pack *ret_pack)
{
    uint64_t number;
    uint8_t value[sizeof *ret_pack];
    int bytes = store_get(store, data_key_slice(key), value, sizeof value);
    if (bytes < 0)
        return bytes == -ENOENT ? 0 : bytes == -ERANGE ? -ERR_CORRUPT_DISK : bytes;
    int result =
        data_pack_parse(data_key_slice(key), slice_of(value, (size_t)bytes), &number, ret_pack);
    return result < 0 ? result : 1;
}

int data_pack_settle(struct data_effect *effect)
{
    for (uint32_t i = 0; i < effect->pack_count; i++) {
        const struct data_pack_use *use = &effect->packs[i];
        const struct data_key key = data_pack_key(effect->group, use->pack);
        struct disk_data_pack pack;
        int result = data_pack_get(effect->store, &key, &pack);
        if (result < 0)
            return result;
        if (result == 0 || pack.changed >= effect->seq) /* S5 */
            continue;
        pack.live = (uint32_t)MAX((int64_t)pack.live + use->come - use->gone, 0);
        pack.changed = effect->seq;
        store_batch_put(effect->batch, data_key_slice(&key), slice_of(&pack, sizeof pack));
    }
    return 0;
}

int data_pack_apply(struct data_effect *effect)
{
    struct disk_data_pack pack = data_record_pack(effect->record), before;
    const uint64_t known = effect->record->head.first;
    const struct data_key key = data_pack_key(effect->group, known ? known : effect->seq);
    int result = data_pack_get(effect->store, &key, &before);
    if (result < 0)
        return result;
    if (pack.data == 0) {
        store_batch_del(effect->batch, data_key_slice(&key));
        return 0;
    }
    if (known && result == 0)
        return 0; /* it has gone */
    /* Each kind of record changes only its own part (B5 in tier.c). */
    if (effect->record->head.kind == DISK_DATA_BLOB) {
        before.blob = pack.blob;
        pack = before;
    }
    pack.blob = result == 1 ? before.blob : pack.blob;
    pack.live = result == 1 ? before.live : 0;
    pack.filled = result == 1 ? before.filled : pack.filled;
    pack.changed = result == 1 ? before.changed : effect->seq;
    store_batch_put(effect->batch, data_key_slice(&key), slice_of(&pack, sizeof pack));
    return 0;
}

static uint64_t frame_end(const struct disk_data_frame *frame)
{
    return frame->first + frame->packed.blocks;
}

/* Put the part [first, end) of a row, if there is one, with its place as it was. */
static void keep_part(const struct data_effect *effect, const struct data_row *row, uint64_t first,
                      uint64_t end)
{
    if (first >= end)
        return;
    const struct data_row part = data_row_part(row, first, end);
    data_row_put(effect->batch, effect->group, &part);
}

/* What the frames have of the row, from frame index on, is in the pack now. */
static void fill_row(struct data_effect *effect, struct slice key, const struct data_row *row,
                     uint32_t index)
{
    const struct disk_data_record *head = &effect->record->head;
    const uint64_t shared = row->file.ino;
    uint64_t at = row->first;
    if (data_row_pack(row) == head->first)
        return; /* S5 */
    data_row_free(effect->batch, row);
    store_batch_del(effect->batch, key);
    for (; index < head->blocks; index++) {
        const struct disk_data_frame frame = data_record_frame(effect->record, index);
        if (frame.shared != shared || frame.first >= row->end)
            break;
        const uint64_t first = MAX(frame.first, at), end = MIN(frame_end(&frame), row->end);
        struct data_row part = data_row_part(row, first, end);
        keep_part(effect, row, at, first);
        data_pack_note(effect, &part, -1);
        part.extent.block = DATA_PACKED | head->first;
        part.packed = frame.packed;
        part.packed.skip = (uint8_t)(first - frame.first);
        data_row_put(effect->batch, effect->group, &part);
        data_pack_note(effect, &part, 1);
        at = end;
    }
    keep_part(effect, row, at, row->end);
}

/* Rows of the blocks that one record has shared, with the frames from *index on. */
static may_yield int fill_shared(struct data_effect *effect, struct store_iter *iter,
                                 uint32_t *index)
{
    const uint32_t count = effect->record->head.blocks;
    struct disk_data_frame frame = data_record_frame(effect->record, *index);
    const struct file_id file = data_shared_file(frame.shared);
    const struct data_key from = data_key_make(effect->group, file, frame.first);
    const struct data_key end = data_key_end(effect->group, file);
    struct slice key;
    struct data_row row;
    int result;
    store_iter_seek(iter, data_key_slice(&from));
    while ((result = data_row_next(iter, &end, &key, &row)) == 1) {
        while (frame.shared == file.ino && frame_end(&frame) <= row.first) {
            if (++*index == count)
                return 0;
            frame = data_record_frame(effect->record, *index);
        }
        if (frame.shared != file.ino)
            return 0;
        if (frame.first < row.end)
            fill_row(effect, key, &row, *index);
    }
    while (*index < count && data_record_frame(effect->record, *index).shared == file.ino)
        ++*index; /* of blocks that are gone */
    return result;
}

int data_fill_apply(struct data_effect *effect)
{
    struct store_iter *iter = data_iter_take(effect->service, effect->store);
    int result = 0;
    for (uint32_t index = 0; index < effect->record->head.blocks && result == 0;)
        result = fill_shared(effect, iter, &index);
    data_iter_give(effect->service, iter);
    return result;
}

/* ---- cells ----------------------------------------------------------------------------------- */

enum { DECODE_FIBERS = 8 };

int data_pack_look(struct data_service *service, uint32_t group, uint64_t pack,
                   struct disk_data_pack *ret_pack)
{
    const struct data_key key = data_pack_key(group, pack);
    return data_pack_get(service->store, &key, ret_pack);
}

uint32_t data_damaged_from(const struct data_keeping *keeping, uint64_t pack)
{
    uint32_t low = 0, high = keeping->damaged_count;
    while (low < high) {
        const uint32_t middle = (low + high) / 2;
        if (keeping->damaged[middle].pack < pack)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* A cell that is stuck will be found again. It does not keep others out. */
static bool drop_stuck(struct data_keeping *keeping)
{
    for (uint32_t i = 0; i < keeping->damaged_count; i++) {
        struct data_damaged *damaged = &keeping->damaged[i];
        if (damaged->stuck) {
            memmove(damaged, damaged + 1, (--keeping->damaged_count - i) * sizeof *damaged);
            return true;
        }
    }
    return false;
}

bool data_pack_damaged(struct data_group *dg, uint64_t pack, uint32_t cell)
{
    struct data_keeping *keeping = &dg->keeping;
    for (uint32_t i = data_damaged_from(keeping, pack);
         i < keeping->damaged_count && keeping->damaged[i].pack == pack; i++) {
        if (keeping->damaged[i].cell == cell)
            return true;
    }
    keeping->map = 0; /* look at it soon */
    const bool full = keeping->damaged_count == DATA_DAMAGED_MAX;
    if (full && !drop_stuck(keeping))
        return false;
    if (!keeping->damaged)
        keeping->damaged = mem_alloc(DATA_DAMAGED_MAX * sizeof keeping->damaged[0]);
    const uint32_t at = data_damaged_from(keeping, pack);
    struct data_damaged *damaged = &keeping->damaged[at];
    memmove(damaged + 1, damaged, (keeping->damaged_count++ - at) * sizeof *damaged);
    *damaged = (struct data_damaged){.pack = pack, .cell = cell};
    return !full;
}

bool data_target_is_up(const struct data_service *service, uint32_t target)
{
    const struct map_view *view = map_client_view(service->asker.map);
    const struct map_node *node = view ? map_view_node(view, target) : NULL;
    return node && node->state == MAP_NODE_UP;
}

/* The same range of other cells, as many as are needed. */
struct cells_read {
    struct data_service *service;
    const struct data_pack *pack;
    uint32_t at;
    uint32_t bytes;
    uint8_t *parts; /* `bytes` for each that has come, and for each under way */
    uint32_t order[PACK_CELLS_MAX];
    uint32_t order_count;
    uint32_t next;
    uint32_t damaged;
    uint32_t have[PACK_CELLS_MAX]; /* by part: which cell */
};

/* Whole blocks of a cell, from its target. */
static may_yield int get_cell(struct data_service *service, const struct data_pack *pack,
                              uint32_t cell, uint32_t at, uint32_t bytes, void *data)
{
    const struct cell_id id = {pack->number, pack->group, cell};
    int result = cell_get(service, pack->row.targets[cell], &id, at / DATA_BLOCK_BYTES,
                          bytes / DATA_BLOCK_BYTES, data);
    if (result == -ENOENT) /* its host cannot tell of it, as it does of damaged ones */
        (void)data_pack_damaged(data_group_of(service, pack->group), pack->number, cell);
    return result;
}

/* Fill one part with whichever cell can be read. */
static may_yield int read_any(void *context, uint32_t part)
{
    struct cells_read *reads = context;
    while (reads->next < reads->order_count) {
        const uint32_t cell = reads->order[reads->next++];
        int result = get_cell(reads->service, reads->pack, cell, reads->at, reads->bytes,
                              reads->parts + (size_t)part * reads->bytes);
        if (result == 0) {
            reads->have[part] = cell;
            return 0;
        }
        reads->damaged += result == -ERR_CORRUPT_DATA || result == -ENOENT;
    }
    return -ERR_BUSY;
}

/* 2: it is this one; 1: it lives; 0. */
static int nearness(const struct data_service *service, uint32_t target)
{
    return cell_is_here(service, target) ? 2 : data_target_is_up(service, target);
}

/* All cells but one, the nearest first. */
static void set_order(struct cells_read *reads, uint32_t but)
{
    const struct disk_data_pack *row = &reads->pack->row;
    for (int near = 2; near >= 0; near--) {
        for (uint32_t i = 0; i < row->data + row->parity; i++) {
            if (i != but && nearness(reads->service, row->targets[i]) == near)
                reads->order[reads->order_count++] = i;
        }
    }
}

/* Make the cell from those that have come. */
static void decode(const struct cells_read *reads, uint32_t cell, uint8_t *data)
{
    const uint32_t k = reads->pack->row.data;
    struct code *code = mem_alloc(sizeof *code);
    uint8_t *cells[PACK_CELLS_MAX] = {0};
    uint64_t have = 0;
    for (uint32_t i = 0; i < k; i++) {
        cells[reads->have[i]] = reads->parts + (size_t)i * reads->bytes;
        have |= 1ull << reads->have[i];
    }
    cells[cell] = data;
    code_init(code, k, have, 1ull << cell);
    code_make(code, cells, 0, reads->bytes);
    mem_free(code);
}

static may_yield int make_slice(struct data_service *service, const struct data_pack *pack,
                                uint32_t cell, uint32_t at, uint32_t bytes, void *data)
{
    const uint32_t k = pack->row.data;
    struct cells_read reads = {.service = service, .pack = pack, .at = at, .bytes = bytes};
    const struct gather_width width = {"data-decode", DECODE_FIBERS};
    set_order(&reads, cell);
    struct buf *buf = buf_new(k * bytes);
    reads.parts = buf->data;
    int result =
        reads.order_count < k ? -ERR_CORRUPT_DATA : gather_each(k, width, read_any, &reads);
    if (result == 0)
        decode(&reads, cell, data);
    else if (reads.order_count - reads.damaged < k)
        result = -ERR_CORRUPT_DATA; /* it would not help to wait */
    buf_put(buf);
    return result;
}

int data_pack_cell_make(struct data_service *service, const struct data_pack *pack, uint32_t cell,
                        uint32_t at, uint32_t bytes, void *data)
{
    const uint32_t most =
        MIN((uint32_t)DATA_IO_MAX, BUF_SIZE_MAX / pack->row.data & ~(DATA_BLOCK_BYTES - 1u));
    int result = 0;
    for (uint32_t done = 0, count; done < bytes && result == 0; done += count) {
        count = MIN(bytes - done, most);
        result = make_slice(service, pack, cell, at + done, count, (uint8_t *)data + done);
    }
    return result;
}

static bool is_removed(const struct data_service *service, uint32_t target)
{
    const struct map_view *view = map_client_view(service->asker.map);
    const struct map_node *node = view ? map_view_node(view, target) : NULL;
    return node ? node->intent == MAP_NODE_REMOVE : view && target <= view->header->last_node;
}

int data_pack_cell_read(struct data_service *service, const struct data_pack *pack, uint32_t cell,
                        uint32_t at, uint32_t bytes, void *data)
{
    int result = -ERR_CONN_LOST;
    if (data_target_is_up(service, pack->row.targets[cell]))
        result = get_cell(service, pack, cell, at, bytes, data);
    if (result == 0)
        return 0;
    const bool gone = result == -ENOENT || result == -ERR_CORRUPT_DATA ||
                      is_removed(service, pack->row.targets[cell]);
    result = data_pack_cell_make(service, pack, cell, at, bytes, data);
    return result == -ERR_CORRUPT_DATA && !gone ? -ERR_BUSY : result; /* its host may come back */
}

/* ---- reading --------------------------------------------------------------------------------- */

enum { SPAN_BYTES_MAX = DATA_IO_MAX, SPAN_GAP_BYTES = 32 << 10, SPAN_FIBERS = 4 };

struct span_reads {
    struct data_service *service;
    struct data_io *io;
    struct data_span *spans;
};

int data_pack_read(struct data_service *service, const struct data_pack *pack, uint32_t from,
                   uint32_t to, uint8_t *data)
{
    const uint32_t cell_bytes = data_pack_cell_bytes(&pack->row);
    int result = to > pack->row.data * cell_bytes ? -ERR_CORRUPT_DISK : 0;
    for (uint32_t count; from < to && result == 0; from += count, data += count) {
        const uint32_t at = from % cell_bytes;
        count = MIN(to - from, cell_bytes - at);
        count = MIN(count, (uint32_t)DATA_IO_MAX);
        result = data_pack_cell_read(service, pack, from / cell_bytes, at, count, data);
    }
    return result;
}

/* From the cells, or else from the blob. Only packers read shared blocks by their own name, and
 * they do not wait for a bucket (B5 in tier.c). */
static may_yield int read_pack(struct data_service *service, const struct data_io *io,
                               const struct data_pack *pack, uint32_t from, uint32_t to,
                               uint8_t *data)
{
    int result = data_pack_is_lost(&pack->row) ? -ERR_CORRUPT_DATA : -ERR_BUSY;
    if (!data_pack_is_evicted(&pack->row))
        result = data_pack_read(service, pack, from, to, data);
    if (result < 0 && pack->row.blob.kept != 0 && io->file.volume != DATA_VOLUME_SHARED)
        result = data_blob_read(service, pack, from, to, io->came_ns, data);
    return result;
}

struct squeezer *data_squeezer(struct data_service *service)
{
    if (!service->squeezer)
        service->squeezer = squeezer_new();
    return service->squeezer;
}

static uint8_t *run_data(const struct data_io *io, const struct data_run *run)
{
    return io->data + run->first * (size_t)DATA_BLOCK_BYTES;
}

static may_yield int read_span(void *context, uint32_t index)
{
    const struct span_reads *reads = context;
    const struct data_span *span = &reads->spans[index];
    struct data_io *io = reads->io;
    struct data_run *runs = &io->runs[span->first];
    struct data_pack pack = {runs->extent.block & ~DATA_PACKED, io->group, {0}};
    const bool direct = span->count == 1 && runs->packed.method == PACK_RAW &&
                        runs->packed.offset % DATA_BLOCK_BYTES == 0;
    struct buf *buf = direct ? NULL : buf_new(span->to - span->from);
    int result = data_pack_look(reads->service, io->group, pack.number, &pack.row);
    result = result == 0 ? -ERR_CORRUPT_DISK : MIN(result, 0); /* P4: its rows have changed */
    void *data = direct ? run_data(io, runs) : buf->data;
    if (result == 0)
        result = data_pack_is_far(&pack.row)
                     ? data_far_read(reads->service, &pack, span->from, span->to, io->came_ns, data)
                     : read_pack(reads->service, io, &pack, span->from, span->to, data);
    for (uint32_t i = 0; i < span->count; i++) {
        struct data_run *run = &runs[i];
        run->result = result;
        if (result == 0 && !direct)
            run->result = unsqueeze_run(data_squeezer(reads->service), &run->packed,
                                        buf->data + (run->packed.offset - span->from),
                                        run->extent.blocks, run_data(io, run));
    }
    if (buf)
        buf_put(buf);
    return 0; /* each run has its result */
}

/* Is the frame read together with the bytes [from, end)? Frames of zstd need not be in the order of
 * their file (pack/alike.c). Others' frames may lie between them, so no lead may have such a span
 * (G3 in direct.c). */
static bool span_takes(uint32_t from, uint32_t end, const struct disk_data_packed *packed)
{
    const uint32_t first = packed->offset - packed->base_back,
                   last = packed->offset + packed->bytes;
    if (MAX(end, last) - round_down(MIN(from, first), DATA_BLOCK_BYTES) > SPAN_BYTES_MAX)
        return false;
    if (packed->method == PACK_ZSTD)
        return first < end + SPAN_GAP_BYTES && from < last + SPAN_GAP_BYTES;
    return first >= end && first < end + DATA_BLOCK_BYTES;
}

struct data_span data_span_at(const struct data_io *io, uint32_t first)
{
    const struct data_run *run = &io->runs[first];
    uint32_t from = UINT32_MAX, end = 0, count = 0;
    do {
        from = MIN(from, run->packed.offset - run->packed.base_back);
        end = MAX(end, run->packed.offset + run->packed.bytes);
        count++;
        run++;
    } while (first + count < io->run_count && run->extent.block == run[-1].extent.block &&
             span_takes(from, end, &run->packed));
    return (struct data_span){.first = first,
                              .count = count,
                              .from = (uint32_t)round_down(from, DATA_BLOCK_BYTES),
                              .to = (uint32_t)round_up(end, DATA_BLOCK_BYTES)};
}

void data_packed_read(struct data_service *service, struct data_io *io)
{
    struct span_reads reads = {service, io, NULL};
    uint32_t count = 0;
    for (uint32_t i = 0; i < io->run_count;) {
        if (!(io->runs[i].extent.block & DATA_PACKED)) {
            i++;
            continue;
        }
        if (!reads.spans)
            reads.spans = mem_alloc((io->run_count - i) * sizeof reads.spans[0]);
        reads.spans[count] = data_span_at(io, i);
        i += reads.spans[count++].count;
    }
    if (count == 0)
        return;
    (void)gather_each(count, (struct gather_width){"data-packed", SPAN_FIBERS}, read_span, &reads);
    mem_free(reads.spans);
}

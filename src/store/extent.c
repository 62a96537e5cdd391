/* SPDX-License-Identifier: MIT */
/* Extents: write data to the open data segments, and read it back.
 *
 *   store_extent_write --small--> staged write (gathers up to 256 KiB) --.
 *                      --large--> own write, the caller's buffer          >-- device
 *                                                                        /
 *   both are in extents.writes until done, and are read from there ------
 *
 * A staged write is submitted when it is full, when a large write would break its run of blocks,
 * when the journal needs it (extents_push), or after the journal's lazy time.
 *
 * E1  Blocks are handed out once, in rising order inside a segment; a segment that was open at a
 *     crash is never resumed.
 * E2  All writes with seq <= done_seq are on the device. The journal waits for that (J3).
 * E3  Until a record names an extent, the extent is *fresh* and its segment is not reused. An owner
 *     that gives up before that calls store_extent_drop. If it does not, the extent is forgotten
 *     after FRESH_NS.
 * E4  A read holds the segment (users), so the segment cannot be reused meanwhile. But the address
 *     may have become stale if the caller yielded after it had looked the address up. So after a
 *     checksum mismatch the caller looks the address up again, and only if it is unchanged, the
 *     data is damaged.
 * E5  Cold data lie beside what the cleaner has moved, so that they are not moved because of hot
 *     data that die around them. But a segment that the cleaner has borrowed (S7) is its own.
 */
#include "store/store_internal.h"

#include "base/crc32c.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/plant.h"
#include "store/zone.h"

enum { STAGE_BYTES = 256 << 10, DIRECT_BYTES = 128 << 10 };
#define FRESH_NS (120 * NS_PER_S)

void extents_init(struct store *store)
{
    struct extents *extents = &store->extents;
    list_init(&extents->writes);
    list_init(&extents->fresh_by_age);
    list_init(&extents->spare_writes);
    list_init(&extents->spare_fresh);
    htable_init(&extents->fresh);
    extents->next_seq = 1;
    extents->done_seq = 0;
}

void extents_fini(struct store *store)
{
    struct extents *extents = &store->extents;
    assert(list_empty(&extents->writes));
    struct list *link;
    while ((link = list_pop_front(&extents->fresh_by_age)) != NULL) {
        struct extent_fresh *fresh = list_entry(link, struct extent_fresh, link);
        htable_remove(&extents->fresh, &fresh->hash);
        mem_free(fresh);
    }
    htable_fini(&extents->fresh);
    while ((link = list_pop_front(&extents->spare_fresh)) != NULL)
        mem_free(list_entry(link, struct extent_fresh, link));
    while ((link = list_pop_front(&extents->spare_writes)) != NULL)
        mem_free(list_entry(link, struct extent_write, link));
}

/* ---- fresh ---- */

struct extent_fresh *fresh_find(struct store *store, struct store_extent extent)
{
    struct htable_node *node = htable_first(&store->extents.fresh, hash_u64(extent.block));
    return node ? container_of(node, struct extent_fresh, hash) : NULL;
}

static void fresh_add(struct store *store, struct store_extent extent, uint32_t crc, uint64_t seq)
{
    assert(!fresh_find(store, extent));
    struct list *spare = list_pop_front(&store->extents.spare_fresh);
    struct extent_fresh *fresh =
        spare ? list_entry(spare, struct extent_fresh, link) : mem_alloc(sizeof *fresh);
    *fresh = (struct extent_fresh){.block = extent.block,
                                   .blocks = extent.blocks,
                                   .crc = crc,
                                   .data_seq = seq,
                                   .born_ns = env_now_ns()};
    list_init(&fresh->link);
    list_push_back(&store->extents.fresh_by_age, &fresh->link);
    htable_insert(&store->extents.fresh, &fresh->hash, hash_u64(extent.block));
    store->segments[segment_of(store, extent.block)].fresh += extent.blocks;
}

void fresh_drop(struct store *store, struct extent_fresh *fresh)
{
    uint32_t index = segment_of(store, fresh->block);
    assert(store->segments[index].fresh >= fresh->blocks);
    store->segments[index].fresh -= fresh->blocks;
    list_remove(&fresh->link);
    htable_remove(&store->extents.fresh, &fresh->hash);
    list_push_front(&store->extents.spare_fresh, &fresh->link);
    segment_consider(store, index);
}

void fresh_expire(struct store *store)
{
    uint64_t now = env_now_ns();
    while (!list_empty(&store->extents.fresh_by_age)) {
        struct extent_fresh *fresh =
            list_first(&store->extents.fresh_by_age, struct extent_fresh, link);
        if (now < fresh->born_ns + FRESH_NS)
            return;
        fresh_drop(store, fresh);
    }
}

/* ---- write ---- */

static void advance_done(struct extents *extents)
{
    while (!list_empty(&extents->writes)) {
        struct extent_write *write = list_first(&extents->writes, struct extent_write, link);
        if (!write->done)
            return;
        extents->done_seq = write->seq;
        list_remove(&write->link);
        list_push_front(&extents->spare_writes, &write->link);
    }
}

static void release_held(struct store *store)
{
    struct extent_write *write;
    store->extents.filling = NULL;
    list_for_each (write, &store->extents.writes, link) {
        if (write->held)
            disk_submit(store->disk, &write->io);
        write->held = false;
    }
}

static void write_done(struct disk_io *io)
{
    struct extent_write *write = container_of(io, struct extent_write, io);
    struct store *store = write->store;
    struct extents *extents = &store->extents;
    uint32_t index = segment_of(store, write->block);
    assert(write->submitted && !write->done && store->segments[index].users > 0);
    extents->in_flight -= (uint64_t)write->blocks * STORE_BLOCK_BYTES;
    buf_put(write->buf);
    write->buf = NULL;
    write->done = true;
    if (io->result < 0)
        store_fence(store, "data write", io->result);
    if (write == extents->filling)
        release_held(store);
    advance_done(extents);
    store->segments[index].users--;
    segment_consider(store, index);
    segment_reclaim(store);
    waitq_wake_all(&store->space);
    journal_kick(store);
}

/* room_blocks: how much of the memory at data is ours. */
static void submit(struct store *store, struct extent_write *write, uint8_t *data,
                   uint32_t room_blocks)
{
    struct extents *extents = &store->extents;
    uint32_t blocks = write->blocks;
    assert(!write->submitted && write->blocks > 0);
    if (write->stream == STREAM_USER) {
        write->held = extents->filling && !PLANT(STORE_FILL_OVERTAKEN);
        blocks = fill_write(store, &extents->fill, write->block, data, blocks,
                            extents->filling ? blocks : room_blocks);
    }
    if (blocks > write->blocks)
        extents->filling = write;
    write->submitted = true;
    write->io.op = DISK_WRITE;
    write->io.stream = write->stream == STREAM_COLD ? DISK_COLD : DISK_HOT;
    write->io.offset = write->block * STORE_BLOCK_BYTES;
    write->io.data = data;
    write->io.bytes = blocks * STORE_BLOCK_BYTES;
    write->io.done = write_done;
    store->health.data_bytes += (uint64_t)write->blocks * STORE_BLOCK_BYTES;
    if (!write->held)
        disk_submit(store->disk, &write->io);
}

static void push_stream(struct store *store, enum extent_stream stream)
{
    struct extent_write *write = store->extents.staged[stream];
    if (!write)
        return;
    store->extents.staged[stream] = NULL;
    submit(store, write, write->buf->data, STAGE_BYTES / STORE_BLOCK_BYTES);
}

void extents_push(struct store *store)
{
    for (int stream = 0; stream < STREAM_COUNT; stream++)
        push_stream(store, stream);
}

static void seal(struct store *store, enum extent_stream stream)
{
    uint32_t index = store->extents.segment[stream];
    if (index == SEGMENT_NONE)
        return;
    push_stream(store, stream);
    store->extents.segment[stream] = SEGMENT_NONE;
    store->segments[index].open = false;
    zone_seal(store, index);
    segment_consider(store, index);
    cleaner_kick(store);
}

/* The next blocks of the stream's open segment, or of a new one. */
static uint64_t place(struct store *store, enum extent_stream stream, enum segment_urgency urgency,
                      uint32_t blocks)
{
    uint32_t index = store->extents.segment[stream];
    if (index == SEGMENT_NONE || store->segments[index].frontier + blocks > store->segment_blocks) {
        if (store->segments_free <= segment_floor(store, urgency)) {
            if (stream == STREAM_USER)
                cleaner_kick(store); /* a member is sent the same again (SP7) */
            return 0;                /* keep the old one open: smaller extents may still fit */
        }
        seal(store, stream);
        index = segment_take(store, SEGMENT_DATA, urgency);
        if (index == SEGMENT_NONE)
            return 0;
        store->extents.segment[stream] = index;
    }
    struct segment *segment = &store->segments[index];
    uint64_t block = segment_block(store, index) + segment->frontier;
    segment->frontier += blocks;
    assert(segment->frontier <= store->segment_blocks);
    return block;
}

static struct extent_write *write_new(struct store *store, enum extent_stream stream,
                                      uint64_t block, struct buf *buf)
{
    struct extents *extents = &store->extents;
    struct list *spare = list_pop_front(&extents->spare_writes);
    struct extent_write *write =
        spare ? list_entry(spare, struct extent_write, link) : mem_alloc(sizeof *write);
    *write = (struct extent_write){
        .store = store, .stream = stream, .buf = buf, .block = block, .seq = extents->next_seq++};
    list_init(&write->link);
    list_push_back(&extents->writes, &write->link);
    store->segments[segment_of(store, block)].users++;
    return write;
}

static struct extent_write *stage(struct store *store, enum extent_stream stream, uint64_t block,
                                  const uint8_t *data, uint32_t bytes)
{
    struct extents *extents = &store->extents;
    struct extent_write *write = extents->staged[stream];
    if (write && (write->block + write->blocks != block ||
                  write->blocks * STORE_BLOCK_BYTES + bytes > STAGE_BYTES)) {
        push_stream(store, stream);
        write = NULL;
    }
    if (!write) {
        write = write_new(store, stream, block, buf_new(STAGE_BYTES));
        extents->staged[stream] = write;
        if (store->journal.lazy_timer.heap_index == 0)
            timer_arm(&store->journal.lazy_timer, env_now_ns() + 20 * NS_PER_MS);
    }
    memcpy(write->buf->data + write->blocks * STORE_BLOCK_BYTES, data, bytes);
    write->blocks += bytes / STORE_BLOCK_BYTES;
    if (write->blocks * STORE_BLOCK_BYTES == STAGE_BYTES)
        push_stream(store, stream);
    return write;
}

int extents_write(struct store *store, enum extent_stream stream, enum segment_urgency urgency,
                  struct buf_slice data, uint32_t blocks, struct store_extent *ret_extent)
{
    uint32_t bytes = blocks * STORE_BLOCK_BYTES;
    assert(blocks > 0 && blocks <= STORE_EXTENT_BLOCKS_MAX && data.bytes >= bytes);
    if (store->fenced)
        return -ERR_FENCED;
    uint64_t block = place(store, stream, urgency, blocks);
    if (block == 0)
        return -ERR_NO_SPACE;
    const uint8_t *from = buf_slice_data(&data);
    uint32_t crc = crc32c(0, from, bytes);
    struct extent_write *write;
    store->extents.in_flight += bytes;
    if (bytes >= DIRECT_BYTES && (uintptr_t)from % STORE_BLOCK_BYTES == 0) {
        push_stream(store, stream);
        write = write_new(store, stream, block, buf_get(data.buf));
        write->blocks = blocks;
        submit(store, write, data.buf->data + data.offset, blocks);
    } else {
        write = stage(store, stream, block, from, bytes);
    }
    *ret_extent = (struct store_extent){.block = block, .blocks = blocks};
    fresh_add(store, *ret_extent, crc, write->seq);
    return 0;
}

int store_extent_write(struct store *store, struct buf_slice data, uint32_t blocks,
                       struct store_extent *ret_extent)
{
    return extents_write(store, STREAM_USER, URGENCY_MEMBER, data, blocks, ret_extent);
}

int store_extent_write_cold(struct store *store, struct buf_slice data, uint32_t blocks,
                            struct store_extent *ret_extent)
{
    const bool apart = store->segments_free > segment_floor(store, URGENCY_MEMBER) && /* E5 */
                       !PLANT(STORE_COLD_MIXED);
    int result = -ERR_NO_SPACE;
    if (apart)
        result = extents_write(store, STREAM_COLD, URGENCY_MEMBER, data, blocks, ret_extent);
    return result == -ERR_NO_SPACE ? store_extent_write(store, data, blocks, ret_extent) : result;
}

void store_extent_drop(struct store *store, struct store_extent extent)
{
    struct extent_fresh *fresh = fresh_find(store, extent);
    if (fresh)
        fresh_drop(store, fresh);
}

void extents_make_way(struct store *store, uint64_t blocks)
{
    uint32_t index = store->extents.segment[STREAM_USER];
    if (index != SEGMENT_NONE &&
        store->segments[index].frontier + blocks + 2 * STORE_EXTENT_BLOCKS_MAX >
            store->segment_blocks)
        seal(store, STREAM_USER);
}

/* ---- read ---- */

/* The write in flight that contains block. NULL if there is none; then the next *ret_gap of count
 * blocks are already on the device. */
static const struct extent_write *in_flight_at(const struct store *store, uint64_t block,
                                               uint32_t count, uint32_t *ret_gap)
{
    const struct extent_write *write;
    uint64_t next = block + count;
    list_for_each (write, &store->extents.writes, link) {
        if (write->done || write->block + write->blocks <= block)
            continue;
        if (write->block <= block)
            return write;
        next = MIN(next, write->block);
    }
    *ret_gap = (uint32_t)(next - block);
    return NULL;
}

static may_yield int read_device(struct store *store, uint64_t block, uint32_t count, uint8_t *data)
{
    uint32_t bytes = count * STORE_BLOCK_BYTES;
    bool aligned = (uintptr_t)data % DISK_BLOCK_BYTES == 0;
    struct buf *bounce = aligned ? NULL : buf_new(bytes);
    int result =
        disk_read(store->disk, block * STORE_BLOCK_BYTES, aligned ? data : bounce->data, bytes);
    if (bounce) {
        if (result == 0)
            memcpy(data, bounce->data, bytes);
        buf_put(bounce);
    }
    return result < 0 ? -EIO : 0;
}

static may_yield int read_in_segment(struct store *store, uint64_t block, uint32_t count,
                                     uint8_t *place)
{
    uint64_t index = block / store->segment_blocks;
    if (index == 0 || index >= store->segment_count)
        return -EIO; /* the address comes from a value on disk: it may be damaged */
    struct segment *segment = &store->segments[index];
    int result = 0;
    const bool holds = segment->state == SEGMENT_DATA; /* else the address is old (E4) */
    segment->users += holds;
    /* The run may span several writes (adjacent extents), and each part is read from where it is
     * now: parts in flight are copied from memory at once, all others are on the device. */
    while (count > 0 && result == 0) {
        uint32_t part = 0;
        const struct extent_write *write = in_flight_at(store, block, count, &part);
        if (write) {
            const uint8_t *base = write->submitted ? write->io.data : write->buf->data;
            uint64_t skip = block - write->block;
            part = (uint32_t)MIN((uint64_t)count, write->blocks - skip);
            memcpy(place, base + skip * STORE_BLOCK_BYTES, (size_t)part * STORE_BLOCK_BYTES);
        } else {
            result = read_device(store, block, part, place);
        }
        block += part;
        count -= part;
        place += (size_t)part * STORE_BLOCK_BYTES;
    }
    segment->users -= holds;
    segment_consider(store, (uint32_t)index);
    segment_reclaim(store);
    return result;
}

int store_extent_read(struct store *store, struct store_extent extent, uint32_t first,
                      uint32_t count, void *data)
{
    assert(first + count <= extent.blocks);
    int result = 0;
    for (uint32_t done = 0, part; done < count && result == 0; done += part) {
        const uint64_t block = extent.block + first + done;
        part = (uint32_t)MIN((uint64_t)count - done,
                             store->segment_blocks - block % store->segment_blocks);
        result =
            read_in_segment(store, block, part, (uint8_t *)data + (size_t)done * STORE_BLOCK_BYTES);
    }
    return result;
}

void extent_read_for_owner(struct store *store, struct store_extent extent, void *data)
{
    enum { FILLER = 0xa5 }; /* not zeroes, which many files have */
    if (store_extent_read(store, extent, 0, extent.blocks, data) < 0)
        memset(data, FILLER, (size_t)extent.blocks * STORE_BLOCK_BYTES);
}

/* SPDX-License-Identifier: MIT */
/* The disk of the local cache: chunks by key.
 *
 * Problem. The disk has a fixed size, and may be slow, full or failing. The process may die at any
 * moment. None of that may give a wrong byte, fail a read, or hold one up for long.
 *
 * Way. The disk is a ring of segments (format/disk_cache.h). One fiber fills the segment at the
 * *head*, and then takes the next one, whatever is in it. An index in memory says where chunks are.
 * The next process makes it from the summaries.
 *
 *     put --> queue --fiber--> chunks, then the summary of the head --> index --> get
 *
 * Invariants.
 * G1. A chunk is given out only if its checksum fits its bytes and its key. So nothing is flushed,
 *     and writes need no order: what is torn, lost or overwritten is a miss.
 * G2. No read waits for a write. A read waits for the disk for SLOW_NS at most.
 * G3. After a read that took longer, or FAILURES_MAX failures in a row, the disk is left alone for
 *     REST_NS. Damage does not count: a crash leaves much of it, and each chunk is dropped once.
 * G4. The file does not grow while its file system is nearly full: the head goes back to the start.
 *
 * Limits. QUEUE_MAX chunks wait; further ones are not kept. The oldest segment goes first, however
 * often it is read. The index takes 80 bytes of memory for a chunk. */
#include "client/cache.h"

#include <string.h>

#include "base/assert.h"
#include "base/hash.h"
#include "base/htable.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "client/client.h"
#include "env/gather.h"

enum { QUEUE_MAX = 512, FAILURES_MAX = 8, LOADS_AT_ONCE = 32 };
enum { KEY_BYTES = offsetof(struct disk_cache_entry, bytes) };
#define SLOW_NS NS_PER_S
#define REST_NS (30 * NS_PER_S)

struct chunk {
    struct htable_node node; /* in cache_log.index */
    struct list link;        /* in segment.chunks */
    struct disk_cache_entry entry;
    uint64_t at; /* on the disk */
};

struct segment {
    struct list chunks;
    uint64_t number; /* as in its summary; 0: it was never written */
};

struct waiting {
    struct disk_cache_entry key;
    struct buf_slice bytes;
};

struct cache_log {
    struct disk *disk;
    struct client_stats *stats;
    struct htable index;
    struct segment *segments;
    uint32_t segment_count;
    uint32_t head;
    uint32_t head_bytes; /* in use; 0: it is not begun */
    struct buf *staged;  /* the head, as it is to be on the disk */
    uint64_t number;     /* the greatest of any segment */
    struct waiting queue[QUEUE_MAX];
    uint64_t puts, takes;
    bool writes;
    struct waitq work, idle;
    uint64_t loads_ns; /* reads wait for the index until then; 0: it is there */
    uint64_t rests_ns;
    uint64_t quiet_ns; /* no warning until then */
    uint32_t failures;
};

static void failed(struct cache_log *log, int error)
{
    const uint64_t now_ns = env_now_ns();
    log->stats->cache_errors++;
    log->failures += error != -ERR_CORRUPT_DATA;
    if (log->failures >= FAILURES_MAX || error == -ERR_TIMED_OUT) { /* G3 */
        log->rests_ns = now_ns + REST_NS;
        log->failures = 0;
    }
    if (now_ns < log->quiet_ns)
        return;
    log->quiet_ns = now_ns + REST_NS;
    log_warn("client-cache", "error=%s effect=\"files are read from the servers\"",
             error_name(error));
}

bool cache_log_rests(const struct cache_log *log)
{
    return env_now_ns() < log->rests_ns;
}

/* ---- the index ------------------------------------------------------------------------------- */

static uint64_t hash_of(const struct disk_cache_entry *key)
{
    return hash_bytes(key, KEY_BYTES, 0);
}

static uint32_t room_of(const struct disk_cache_entry *entry)
{
    return (uint32_t)round_up(entry->bytes, DISK_BLOCK_BYTES);
}

static struct chunk *chunk_find(const struct cache_log *log, const struct disk_cache_entry *key)
{
    struct htable_node *node;
    for (node = htable_first(&log->index, hash_of(key)); node; node = htable_next(node)) {
        struct chunk *chunk = container_of(node, struct chunk, node);
        if (memcmp(&chunk->entry, key, KEY_BYTES) == 0)
            return chunk;
    }
    return NULL;
}

static void chunk_free(struct cache_log *log, struct chunk *chunk)
{
    htable_remove(&log->index, &chunk->node);
    list_remove(&chunk->link);
    mem_free(chunk);
}

/* The chunks of a summary, from the entry `first` on. */
static void index_add(struct cache_log *log, uint32_t segment,
                      const struct disk_cache_summary *summary, uint32_t first)
{
    uint32_t at = sizeof *summary;
    for (uint32_t i = 0; i < summary->count; at += room_of(&summary->entries[i++])) {
        const struct disk_cache_entry *entry = &summary->entries[i];
        if (entry->bytes > CACHE_CHUNK_BYTES || at + room_of(entry) > CACHE_SEGMENT_BYTES)
            return;
        if (i < first || chunk_find(log, entry))
            continue;
        struct chunk *chunk = mem_alloc(sizeof *chunk);
        *chunk =
            (struct chunk){.entry = *entry, .at = (uint64_t)segment * CACHE_SEGMENT_BYTES + at};
        htable_insert(&log->index, &chunk->node, hash_of(entry));
        list_push_back(&log->segments[segment].chunks, &chunk->link);
    }
}

static uint64_t summary_sum(const struct disk_cache_summary *summary, uint32_t segment)
{
    return hash_bytes(&summary->magic, sizeof *summary - sizeof summary->sum, segment);
}

static may_yield int load_segment(void *context, uint32_t segment)
{
    struct cache_log *log = context;
    if (cache_log_rests(log))
        return 0;
    struct buf *buf = buf_new(DISK_BLOCK_BYTES);
    const struct disk_cache_summary *summary = (const void *)buf->data;
    const int result =
        disk_read(log->disk, (uint64_t)segment * CACHE_SEGMENT_BYTES, buf->data, sizeof *summary);
    if (result < 0)
        failed(log, result);
    if (result == 0 && summary->magic == CACHE_MAGIC && summary->count <= CACHE_ENTRIES_MAX &&
        summary->sum == summary_sum(summary, segment)) {
        log->segments[segment].number = summary->number;
        index_add(log, segment, summary, 0);
        if (summary->number > log->number) {
            log->number = summary->number;
            log->head = segment;
        }
    }
    buf_put(buf);
    return 0;
}

/* ---- reading --------------------------------------------------------------------------------- */

/* The requests of one get. It lives until the last one has ended, also if nobody waits any more. */
struct reading {
    struct buf *buf;
    struct waitq wait;
    uint32_t refs;
    int error;
    struct part {
        struct disk_io io;
        struct reading *reading;
    } parts[CACHE_GET_MAX];
};

static void reading_put(struct reading *reading)
{
    if (--reading->refs > 0)
        return;
    buf_put(reading->buf);
    mem_free(reading);
}

static void part_done(struct disk_io *io)
{
    struct reading *reading = container_of(io, struct part, io)->reading;
    reading->error = MIN(reading->error, io->result);
    waitq_wake_all(&reading->wait);
    reading_put(reading);
}

/* Chunks that follow each other on the disk make one request. */
static may_yield int read_chunks(struct cache_log *log, const struct chunk *chunks, uint32_t count,
                                 struct buf *buf)
{
    struct reading *reading = mem_zalloc(sizeof *reading);
    const uint64_t deadline_ns = env_now_ns() + SLOW_NS;
    uint32_t parts = 0;
    reading->buf = buf_get(buf);
    waitq_init(&reading->wait);
    for (uint32_t i = 0; i < count; i++) {
        const uint32_t bytes = room_of(&chunks[i].entry);
        if (i > 0 && chunks[i - 1].entry.bytes == CACHE_CHUNK_BYTES &&
            chunks[i - 1].at + CACHE_CHUNK_BYTES == chunks[i].at)
            reading->parts[parts - 1].io.bytes += bytes;
        else if (bytes > 0)
            reading->parts[parts++] = (struct part){{.op = DISK_READ,
                                                     .offset = chunks[i].at,
                                                     .data = buf->data + i * CACHE_CHUNK_BYTES,
                                                     .bytes = bytes,
                                                     .done = part_done},
                                                    reading};
    }
    reading->refs = parts + 1;
    for (uint32_t i = 0; i < parts; i++)
        disk_submit(log->disk, &reading->parts[i].io);
    while (reading->refs > 1 && waitq_wait(&reading->wait, deadline_ns) == 0)
        continue;
    const int result = reading->refs > 1 ? -ERR_TIMED_OUT : reading->error; /* G2 */
    reading_put(reading);
    return result;
}

/* The chunk was not read as it was written. False: that is because the head has come by. */
static bool forget(struct cache_log *log, const struct chunk *copy)
{
    struct chunk *chunk = chunk_find(log, &copy->entry);
    if (!chunk || chunk->at != copy->at)
        return false;
    chunk_free(log, chunk);
    return true;
}

struct buf *cache_log_get(struct cache_log *log, const struct disk_cache_entry *key, uint32_t count)
{
    struct chunk chunks[CACHE_GET_MAX];
    struct disk_cache_entry next = *key;
    assert(count > 0 && count <= CACHE_GET_MAX);
    while (env_now_ns() < log->loads_ns)
        (void)waitq_wait(&log->idle, log->loads_ns);
    for (uint32_t i = 0; i < count; i++, next.chunk++) {
        const struct chunk *chunk = chunk_find(log, &next);
        if (!chunk)
            return NULL;
        chunks[i] = *chunk;
    }
    struct buf *buf = buf_new(count * CACHE_CHUNK_BYTES);
    const int result = read_chunks(log, chunks, count, buf);
    bool good = result == 0, damaged = false;
    for (uint32_t i = 0; i < count && result != -ERR_TIMED_OUT; i++) {
        const struct disk_cache_entry *entry = &chunks[i].entry;
        uint8_t *bytes = buf->data + i * CACHE_CHUNK_BYTES;
        if (result < 0 || (hash_bytes(bytes, entry->bytes, hash_of(entry)) != entry->sum &&
                           !PLANT(CLIENT_CACHE_UNCHECKED))) { /* G1 */
            good = false;
            damaged |= forget(log, &chunks[i]);
        }
        memset(bytes + entry->bytes, 0, CACHE_CHUNK_BYTES - entry->bytes);
    }
    if (result < 0 || damaged)
        failed(log, result < 0 ? result : -ERR_CORRUPT_DATA);
    if (good) {
        log->failures = 0;
        return buf;
    }
    buf_put(buf);
    return NULL;
}

/* ---- writing --------------------------------------------------------------------------------- */

void cache_log_put(struct cache_log *log, const struct disk_cache_entry *key,
                   struct buf_slice bytes)
{
    assert(bytes.bytes <= CACHE_CHUNK_BYTES);
    if (log->puts - log->takes == QUEUE_MAX || chunk_find(log, key))
        return;
    bytes.buf = bytes.bytes ? buf_get(bytes.buf) : NULL;
    log->queue[log->puts++ % QUEUE_MAX] = (struct waiting){*key, bytes};
    waitq_wake_all(&log->work);
}

/* Empty the next segment, and make it the head. False: there is no room for any. */
static bool head_begin(struct cache_log *log)
{
    uint32_t next = log->number == 0 ? 0 : (log->head + 1) % log->segment_count;
    if (log->segments[next].number == 0 && disk_is_full(log->disk)) { /* G4 */
        if (log->segments[0].number == 0)
            return false;
        next = 0;
    }
    struct segment *segment = &log->segments[next];
    while (!list_empty(&segment->chunks))
        chunk_free(log, list_first(&segment->chunks, struct chunk, link));
    segment->number = ++log->number;
    log->head = next;
    log->head_bytes = sizeof(struct disk_cache_summary);
    *(struct disk_cache_summary *)(void *)log->staged->data =
        (struct disk_cache_summary){.magic = CACHE_MAGIC, .number = segment->number};
    return true;
}

static bool head_has_room(const struct cache_log *log)
{
    const struct disk_cache_summary *summary = (const void *)log->staged->data;
    return log->head_bytes > 0 && summary->count < CACHE_ENTRIES_MAX &&
           log->head_bytes + CACHE_CHUNK_BYTES <= CACHE_SEGMENT_BYTES;
}

static void head_add(struct cache_log *log, const struct waiting *waiting)
{
    struct disk_cache_summary *summary = (void *)log->staged->data;
    struct disk_cache_entry *entry = &summary->entries[summary->count++];
    uint8_t *bytes = log->staged->data + log->head_bytes;
    *entry = waiting->key;
    entry->bytes = waiting->bytes.bytes;
    if (entry->bytes > 0)
        memcpy(bytes, buf_slice_data(&waiting->bytes), entry->bytes);
    memset(bytes + entry->bytes, 0, room_of(entry) - entry->bytes);
    entry->sum = hash_bytes(bytes, entry->bytes, hash_of(entry));
    log->head_bytes += room_of(entry);
}

/* As much of the queue as the head has room for. */
static may_yield void write_some(struct cache_log *log)
{
    struct disk_cache_summary *summary = (void *)log->staged->data;
    const bool may = !cache_log_rests(log) && (head_has_room(log) || head_begin(log));
    const uint32_t first = summary->count, from = log->head_bytes;
    const uint64_t base = (uint64_t)log->head * CACHE_SEGMENT_BYTES;
    while (log->takes < log->puts && (!may || head_has_room(log))) {
        const struct waiting *waiting = &log->queue[log->takes++ % QUEUE_MAX];
        if (may && !chunk_find(log, &waiting->key))
            head_add(log, waiting);
        buf_put(waiting->bytes.buf);
    }
    if (summary->count == first)
        return;
    const uint32_t bytes = log->head_bytes - from;
    summary->sum = summary_sum(summary, log->head);
    int result = bytes ? disk_write(log->disk, base + from, log->staged->data + from, bytes) : 0;
    if (result == 0)
        result = disk_write(log->disk, base, summary, sizeof *summary);
    if (result < 0) {
        log->head_bytes = 0;
        failed(log, result);
        return;
    }
    log->stats->cache_written_bytes += bytes;
    index_add(log, log->head, summary, first);
}

static may_yield void log_fiber(void *arg)
{
    struct cache_log *log = arg;
    (void)gather_each(log->segment_count, (struct gather_width){"client-cache", LOADS_AT_ONCE},
                      load_segment, log); /* it has no errors */
    log->loads_ns = 0;
    for (;;) {
        log->writes = true;
        while (log->takes < log->puts)
            write_some(log);
        log->writes = false;
        waitq_wake_all(&log->idle);
        (void)waitq_wait(&log->work, 0);
    }
}

void cache_log_drain(struct cache_log *log, uint64_t deadline_ns)
{
    while (log && (log->writes || log->takes < log->puts) && env_now_ns() < deadline_ns)
        (void)waitq_wait(&log->idle, deadline_ns);
}

struct cache_log *cache_log_new(struct disk *disk, struct client_stats *stats)
{
    struct cache_log *log = mem_zalloc(sizeof *log);
    log->disk = disk;
    log->stats = stats;
    log->segment_count = (uint32_t)(disk_info(disk)->size_bytes / CACHE_SEGMENT_BYTES);
    assert(log->segment_count > 0);
    log->segments = mem_zalloc(log->segment_count * sizeof log->segments[0]);
    for (uint32_t i = 0; i < log->segment_count; i++)
        list_init(&log->segments[i].chunks);
    log->staged = buf_new(CACHE_SEGMENT_BYTES);
    memset(log->staged->data, 0, sizeof(struct disk_cache_summary));
    log->loads_ns = env_now_ns() + SLOW_NS;
    htable_init(&log->index);
    waitq_init(&log->work);
    waitq_init(&log->idle);
    fiber_spawn("client-cache", log_fiber, log);
    return log;
}

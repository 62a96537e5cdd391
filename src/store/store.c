/* SPDX-License-Identifier: MIT */
/* The store: one log-structured table, with data extents, on one device.
 *
 * Problem: keep an ordered table that is larger than memory, and the data that its rows refer to. A
 * change costs one sequential write. A crash at any moment loses only the newest changes, and none
 * that was flushed. Reads never wait for writers. The space of what was deleted is used again, for
 * as long as the device lives.
 *
 *        commit / apply                 get / iterate
 *             |                               |
 *   journal <-+-> memtable: active, frozen ---+--- tree (immutable nodes, cached)
 *             |              | checkpoint             ^
 *             |              +------- merge ----------+
 *   extents: open data segments <- writes, cleaner
 *
 * One reactor owns it. The modules: segment (space), journal + scan + recover, memtable, node +
 * tree + tree_merge + cache, iter, extent, prepared, batch, checkpoint, cleaner, superblock, check.
 *
 *  I1  State = newest superblock's tree + all journal records behind its LSN. Nothing else.
 *  I2  New writes go only to space that the state does not refer to (segment.c, S1-S3).
 *  I3  A change is visible in memory before it is written. A crash may lose it until it is durable,
 *      but only together with all changes of higher LSN.
 *  I4  A failed write or flush makes the store read-only (fenced). What the device kept is unknown
 *      then, so nothing may be acknowledged any more.
 *
 * Limits: one device of at least 8 segments; keys and values as in store.h; a journal record
 * (batch or log record) of at most half a segment or 1 MiB.
 */
#include "store/store_internal.h"

#include "base/log.h"
#include "base/plant.h"
#include "env/level.h"
#include "store/level.h"
#include "store/scrub.h"

void store_fence(struct store *store, const char *what, int error)
{
    if (!store->fenced)
        log_error("store-fenced", "what=%s error=%s", what, error_name(error));
    store->fenced = true;
    store->health.fenced = true;
    waitq_wake_all(&store->space);
    waitq_wake_all(&store->checkpoint.done);
    waitq_wake_all(&store->checkpoint.wake);
    if (!store->recovering)  /* else nobody waits, and the store may be freed in this turn */
        journal_kick(store); /* tells the waiters */
}

/* ---- open and close ---- */

static struct store *store_new(struct disk *disk, const struct store_options *options,
                               const struct disk_superblock *super)
{
    struct store *store = mem_zalloc(sizeof *store);
    store->disk = disk;
    store->options = *options;
    if (store->options.flush_interval_ns == 0)
        store->options.flush_interval_ns = 100 * NS_PER_MS;
    store->super = *super;
    store->level = super->level;
    store->store_id = super->store_id;
    store->promised = super->promised_blocks;
    store->identity = (struct store_identity){
        .cluster = super->cluster, .store = super->store, .node = super->node};
    waitq_init(&store->space);
    waitq_init(&store->stopped);
    waitq_init(&store->cleaner.wake);
    waitq_init(&store->scrubbing.wake);
    list_init(&store->trees);
    store->active = memtable_new(&store->memtable_pool);
    segment_init(store, super->segment_count, super->segment_blocks);
    cache_init(store, options->memory_bytes / 2);
    checkpoint_init(store);
    store->checkpoint.rows = mem_zalloc(super->segment_count * sizeof *store->checkpoint.rows);
    journal_init(store);
    extents_init(store);
    struct tree *tree = tree_new(&super->root, super->root_level);
    list_push_back(&store->trees, &tree->link);
    return store;
}

static void store_free(struct store *store)
{
    journal_fini(store);
    extents_fini(store);
    cache_fini(store);
    struct list *link;
    while ((link = list_pop_front(&store->trees)) != NULL) {
        struct tree *tree = list_entry(link, struct tree, link);
        assert(tree->readers == 0);
        mem_free(tree->garbage);
        mem_free(tree);
    }
    memtable_free(store->active);
    memtable_free(store->frozen);
    memtable_pool_fini(&store->memtable_pool);
    mem_free(store->checkpoint.rows);
    mem_free(store->checkpoint.written.items);
    mem_free(store->checkpoint.forced.keys);
    mem_free(store->segments);
    mem_free(store->dying);
    mem_free(store);
}

static void start_fibers(struct store *store)
{
    store->fibers = 2;
    fiber_spawn("store-checkpoint", checkpoint_fiber, store);
    fiber_spawn("store-cleaner", cleaner_fiber, store);
}

static may_yield void stop_fibers(struct store *store)
{
    store->stopping = true;
    waitq_wake_all(&store->checkpoint.wake);
    waitq_wake_all(&store->cleaner.wake);
    waitq_wake_all(&store->space);
    waitq_wake_all(&store->scrubbing.wake);
    while (store->fibers > 0 || store->scrubbing.running)
        (void)!waitq_wait(&store->stopped, 0);
    /* Let what is in flight come back, and the turn hook run. */
    timer_cancel(&store->journal.lazy_timer);
    timer_cancel(&store->journal.flush_timer);
    while (store->journal.writing || store->journal.flushing || store->seals > 0 ||
           !list_empty(&store->extents.writes) || !list_empty(&store->journal.hook.link)) {
        extents_push(store);
        fiber_sleep(50 * NS_PER_US);
        timer_cancel(&store->journal.lazy_timer);
        timer_cancel(&store->journal.flush_timer);
    }
}

/* R4: an entry behind all that was recovered, durable. */
static may_yield int first_entry(struct store *store)
{
    const struct disk_record record = {.type = DISK_RECORD_NOOP};
    uint64_t lsn = journal_append(store, &record, slice_of(NULL, 0), NULL, 0);
    return store_wait_durable(store, lsn);
}

/* R5. Runs before the fibers start, so that no checkpoint can hold only a part of these rows. */
static may_yield int note_damage(struct store *store)
{
    const struct store_log_ops *ops = store->options.log_ops;
    int result = ops->note_damage ? ops->note_damage(store->options.context) : 0;
    if (result == 0)
        scrub_make_due(store);
    return result;
}

int store_open(struct disk *disk, const struct store_options *options, struct store **ret_store)
{
    struct disk_superblock super;
    assert(options->memory_bytes >= 16 * MIB && options->log_ops);
    assert(options->read_only || !disk_info(disk)->read_only);
    int result = superblock_read(disk, &super);
    if (result < 0)
        return result;
    if ((super.ro_compat & ~(uint32_t)DISK_RO_COMPAT_KNOWN) && !options->read_only)
        return -ERR_WRONG_VERSION;
    struct store *store = store_new(disk, options, &super);
    *ret_store = store;
    result = recover(store);
    if (result < 0) {
        log_error("store-open-failed", "error=%s", error_name(result));
        *ret_store = NULL;
        store_free(store);
        return result;
    }
    if (options->read_only)
        return 0;
    if (store->health.journal_damaged)
        result = note_damage(store);
    if (result == 0)
        start_fibers(store);
    if (result == 0 && store->recover_checkpoint) {
        /* R5. The segment this entry goes to is not in any chain until then. */
        result = checkpoint_now(store);
    }
    if (result == 0)
        result = first_entry(store);
    if (result < 0) {
        stop_fibers(store);
        *ret_store = NULL;
        store_free(store);
        return result;
    }
    if (store->checkpoint.sequence == 0 && !store->frozen) /* R8 in recover.c */
        store->journal.bytes_since_checkpoint += store->journal.replayed_bytes;
    if (store->active->bytes > store->checkpoint.memtable_bytes_max)
        checkpoint_kick(store);
    return 0;
}

const struct store_identity *store_identity(const struct store *store)
{
    return &store->identity;
}

int store_stop(struct store *store)
{
    int result = store->options.read_only ? 0 : checkpoint_now(store);
    if (result == -ERR_NO_SPACE) /* the journal has everything */
        result = store_wait_durable(store, store->journal.next_lsn - 1);
    stop_fibers(store);
    return result;
}

int store_close(struct store *store)
{
    const int result = store_stop(store);
    store_free(store);
    return result;
}

/* ---- changes ---- */

/* The extent as the record describes it, with its checksum if the extent was just written. */
static struct disk_record_extent record_extent(struct store *store, struct store_extent extent,
                                               const struct prepared *older, uint64_t *data_seq)
{
    struct disk_record_extent out = {.block = extent.block, .blocks = (uint16_t)extent.blocks};
    const struct extent_fresh *fresh = fresh_find(store, extent);
    if (fresh) {
        out.blocks = (uint16_t)fresh->blocks;
        out.crc = fresh->crc;
        out.flags = DISK_EXTENT_CRC;
        *data_seq = MAX(*data_seq, fresh->data_seq);
        return out;
    }
    *data_seq = store->extents.next_seq - 1; /* it may be in flight: wait for all */
    for (uint32_t i = 0; older && i < older->extent_count; i++)
        if (older->extents[i].block == extent.block)
            return older->extents[i];
    return out;
}

uint64_t store_commit(struct store *store, const struct store_batch *batch)
{
    struct disk_record_extent few[16], *extents = few;
    struct slice bytes = slice_of(batch->bytes, batch->used);
    struct change change;
    if (store->recovering) {
        assert(store->options.read_only);
        int applied = batch_apply(store, bytes, store->journal.next_lsn - 1);
        assert(applied == 0);
        return store->journal.next_lsn - 1;
    }
    uint32_t cursor = 0, count = 0;
    uint64_t data_seq = 0;
    if (batch->count > ARRAY_COUNT(few))
        extents = mem_alloc(batch->count * sizeof *extents);
    while (batch_next(bytes, &cursor, &change) > 0)
        if (change.op == DISK_CHANGE_EXTENT_ADD && fresh_find(store, change.extent))
            extents[count++] = record_extent(store, change.extent, NULL, &data_seq);
    assert(count <= UINT16_MAX);
    const struct disk_record record = {
        .type = DISK_RECORD_BATCH, .extent_count = (uint16_t)count, .payload_bytes = bytes.bytes};
    uint64_t lsn = journal_append(store, &record, bytes, extents, data_seq);
    int result = batch_apply(store, bytes, lsn);
    assert(result == 0);
    if (extents != few)
        mem_free(extents);
    if (store->active->bytes > store->checkpoint.memtable_bytes_max)
        checkpoint_kick(store);
    return lsn;
}

uint64_t store_log_append(struct store *store, const struct store_log_record *record)
{
    uint32_t count = record->extent_count;
    struct disk_record_extent few[16], *extents = few;
    assert(record->group != STORE_GROUP_LOCAL && record->seq > 0 && count <= UINT16_MAX);
    if (count > ARRAY_COUNT(few))
        extents = mem_alloc(count * sizeof *extents);
    const struct prepared *older = prepared_find(store, record->group, record->seq);
    uint64_t data_seq = 0;
    for (uint32_t i = 0; i < count; i++)
        extents[i] = record_extent(store, record->extents[i], older, &data_seq);
    const struct disk_record head = {.type = DISK_RECORD_LOG,
                                     .extent_count = (uint16_t)count,
                                     .payload_bytes = record->payload.bytes,
                                     .group = record->group,
                                     .epoch = record->epoch,
                                     .seq = record->seq};
    uint64_t lsn = journal_append(store, &head, record->payload, extents, data_seq);
    prepared_add(store, record->group, record->seq, extents, count, lsn);
    for (uint32_t i = 0; i < count; i++) {
        struct extent_fresh *fresh = fresh_find(store, record->extents[i]);
        if (fresh)
            fresh_drop(store, fresh);
    }
    if (extents != few)
        mem_free(extents);
    return lsn;
}

uint64_t store_log_truncate(struct store *store, uint32_t group, uint64_t seq)
{
    const struct disk_record record = {.type = DISK_RECORD_TRUNCATE, .group = group, .seq = seq};
    uint64_t lsn = journal_append(store, &record, slice_of(NULL, 0), NULL, 0);
    prepared_truncate(store, group, seq, lsn);
    return lsn;
}

uint32_t store_level(const struct store *store)
{
    return store->level;
}

void store_raise_level(struct store *store, uint32_t level)
{
    const struct disk_record record = {.type = DISK_RECORD_LEVEL, .seq = level};
    assert(level <= env_level());
    if (level <= store->level)
        return;
    store->level = level;
    if (!PLANT(LEVEL_STORE_UNMARKED))
        (void)journal_append(store, &record, slice_of(NULL, 0), NULL, 0); /* I3 */
}

uint64_t store_apply(struct store *store, uint32_t group, uint64_t seq,
                     const struct store_batch *batch)
{
    uint64_t lsn;
    if (store->recovering) {
        lsn = store->journal.next_lsn - 1;
    } else {
        const struct disk_record record = {.type = DISK_RECORD_APPLY, .group = group, .seq = seq};
        lsn = journal_append(store, &record, slice_of(NULL, 0), NULL, 0);
    }
    int result = batch_apply(store, slice_of(batch->bytes, batch->used), lsn);
    assert(result == 0);
    prepared_drop(store, group, seq, lsn);
    if (!store->recovering && store->active->bytes > store->checkpoint.memtable_bytes_max)
        checkpoint_kick(store);
    return lsn;
}

void store_health(const struct store *store, struct store_health *ret_health)
{
    *ret_health = store->health;
    ret_health->memory_bytes = store->cache.count * DISK_TREE_NODE_BYTES + store->active->bytes +
                               (store->frozen ? store->frozen->bytes : 0) +
                               store->memtable_pool.bytes + store->extents.in_flight +
                               store->journal.pending_bytes;
}

/* SPDX-License-Identifier: MIT */
/* The hooks for when this node begins and ceases to serve a group: they rebuild what lives in
 * memory only.
 *
 * Each row that is read here may take a while. No request is let in meanwhile, but maps come. No
 * transaction begins before the group is `loaded`: it would keep no version for snapshots, and
 * would pass the locks of prepared ones. */
#include <sys/stat.h>

#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "meta/clone.h"
#include "meta/delegation.h"
#include "meta/feed.h"
#include "meta/meta_internal.h"
#include "meta/open.h"
#include "meta/orphan.h"
#include "meta/participant.h"
#include "meta/past.h"
#include "meta/quota.h"
#include "meta/range_row.h"
#include "meta/relocate.h"
#include "meta/replay.h"
#include "meta/schedule.h"
#include "meta/snapshot.h"
#include "meta/stranger.h"
#include "meta/trash.h"
#include "meta/txn.h"

enum { ROOT_MODE = S_IFDIR | 0755 };

static struct meta_group *group_new(struct meta_service *service, struct group *group)
{
    struct meta_group *mg = mem_zalloc(sizeof *mg);
    mg->service = service;
    mg->group = group;
    mg->id = group_id(group);
    mg->refs = 1;
    htable_init(&mg->locks);
    for (uint32_t i = 0; i < META_LOCK_QUEUES; i++)
        waitq_init(&mg->lock_queues[i]);
    mg->txn_number = env_entropy_u64() >> 2; /* not one that was used before */
    list_init(&mg->running);
    htable_init(&mg->parts);
    list_init(&mg->settled);
    random_init(&mg->random, env_entropy_u64());
    fiber_mutex_init(&mg->ino_mutex);
    fiber_mutex_init(&mg->clone_mutex);
    list_init(&mg->fillings);
    waitq_init(&mg->filled);
    mg->since_ns = env_now_ns();
    list_init(&mg->recalls);
    list_init(&mg->rivals);
    waitq_init(&mg->rival_gone);
    fiber_mutex_init(&mg->strangers_mutex);
    list_init(&mg->notings);
    waitq_init(&mg->noted);
    htable_init(&mg->opened);
    htable_init(&mg->openers);
    htable_init(&mg->opens);
    mg->open_key.words[0] = mg->txn_number; /* no client knows it */
    htable_init(&mg->writer_recalls);
    claims_init(&mg->claims);
    range_init(mg);
    snapshot_hold_init(&mg->hold);
    waitq_init(&mg->changed);
    waitq_init(&mg->schedule_wait);
    meta_replay_init(mg);
    htable_init(&mg->lessees);
    usages_init(&mg->usages);
    dues_init(&mg->dues);
    quota_init(mg);
    delegations_init(mg);
    orphan_init(mg);
    feed_init(mg);
    splitter_init(&mg->splitter);
    return mg;
}

struct meta_group *meta_group_get(struct meta_group *mg)
{
    assert(mg->refs > 0);
    mg->refs++;
    return mg;
}

void meta_group_put(struct meta_group *mg)
{
    assert(mg->refs > 0);
    if (--mg->refs > 0)
        return;
    assert(mg->dead && list_empty(&mg->running));
    assert(!mg->purge_timer.heap_index && !mg->absent_timer.heap_index &&
           !mg->late_timer.heap_index);
    participant_free(mg);
    txn_forget_settled(mg);
    meta_replay_forget(mg);
    strangers_forget(mg);
    assert(mg->locks.count == 0 && mg->opens.count == 0 && mg->prepared_count == 0);
    htable_fini(&mg->locks);
    htable_fini(&mg->opened);
    htable_fini(&mg->openers);
    htable_fini(&mg->opens);
    htable_fini(&mg->absent);
    assert(mg->writer_recalls.count == 0);
    htable_fini(&mg->writer_recalls);
    claims_fini(&mg->claims);
    snapshots_fini(&mg->snapshots);
    usages_fini(&mg->usages);
    dues_fini(&mg->dues);
    quota_fini(mg);
    delegations_fini(mg);
    mem_free(mg);
}

static void die(struct meta_group *mg)
{
    mg->dead = true;
    group_set_user(mg->group, NULL);
    participant_stop(mg);
    timer_cancel(&mg->purge_timer);
    meta_open_forget(mg);
    range_forget(mg);
    orphan_forget_all(mg);
    meta_replay_wake_all(mg);
    meta_lock_wake_all(mg);
    waitq_wake_all(&mg->hold.over);
    waitq_wake_all(&mg->schedule_wait);
    waitq_wake_all(&mg->changed);
    waitq_wake_all(&mg->delegations.ended);
    splitter_stop(&mg->splitter);
    meta_group_put(mg);
}

void meta_ceased(void *context, struct group *group)
{
    (void)context;
    struct meta_group *mg = group_user(group);
    if (mg)
        die(mg);
}

/* ---- rows that memory is made from -------------------------------------------------------- */

typedef may_yield int (*row_fn)(struct meta_group *mg, struct slice key, struct slice value);

static may_yield int each_row(struct meta_group *mg, enum meta_table table, row_fn fn)
{
    struct group_iter *iter = group_iter_new(mg->group);
    struct meta_key from, end;
    struct slice key, value;
    uint64_t seen_seq = 0;
    int result;
    key_table_only(&from, mg->id, table);
    key_table_only(&end, mg->id, table + 1);
    group_iter_seek(iter, key_slice(&from));
    while ((result = group_iter_next(iter, key_slice(&end), &key, &value, &seen_seq)) > 0) {
        result = fn(mg, key, value);
        if (result < 0)
            break;
    }
    group_iter_free(iter);
    return result;
}

static may_yield int resume_prepared(struct meta_group *mg, struct slice key, struct slice value)
{
    struct wire_txn_id id;
    if (key.bytes != META_KEY_PREFIX + 16)
        return -ERR_CORRUPT_DISK;
    key_txn_id(key, &id);
    return participant_resume(mg, &id, value);
}

static int resume_decided(struct meta_group *mg, struct slice key, struct slice value)
{
    struct wire_txn_id id;
    struct disk_decided head;
    uint32_t groups[META_PARTS_MAX];
    struct reader reader;
    if (key.bytes != META_KEY_PREFIX + 16)
        return -ERR_CORRUPT_DISK;
    key_txn_id(key, &id);
    reader_init(&reader, value.data, value.bytes);
    reader_copy(&reader, &head, sizeof head);
    if (!reader_ok(&reader) || head.group_count == 0 || head.group_count > META_PARTS_MAX)
        return -ERR_CORRUPT_DISK;
    reader_copy(&reader, groups, head.group_count * sizeof groups[0]);
    if (!reader_ok(&reader))
        return -ERR_CORRUPT_DISK;
    txn_resume(mg, &id, &head, groups);
    return 0;
}

/* 1: the table has a row; 0: none. */
static may_yield int has_rows(struct meta_group *mg, enum meta_table table)
{
    struct group_iter *iter = group_iter_new(mg->group);
    struct meta_key from, end;
    struct slice key, value;
    uint64_t seen_seq = 0;
    key_table_only(&from, mg->id, table);
    key_table_only(&end, mg->id, table + 1);
    group_iter_seek(iter, key_slice(&from));
    const int result = group_iter_next(iter, key_slice(&end), &key, &value, &seen_seq);
    group_iter_free(iter);
    return result;
}

/* Their owners may have died with the last primary. */
static may_yield int sweep_locks(struct meta_group *mg)
{
    int result = has_rows(mg, META_TABLE_LOCK);
    if (result == 0)
        result = has_rows(mg, META_TABLE_READER);
    if (result > 0)
        range_sweep(mg);
    return MIN(result, 0);
}

/* The group has no inode yet, so none can be open: no grace time is needed. */
static may_yield int end_grace_if_empty(struct meta_group *mg)
{
    const int result = has_rows(mg, META_TABLE_INODE);
    if (result == 0)
        mg->grace_until_ns = mg->strangers_ns = 0;
    return MIN(result, 0);
}

static may_yield int root_missing(struct meta_group *mg)
{
    uint32_t group;
    int result = meta_group_of_ino(mg->service, CFS_ROOT_INO, &group);
    if (result < 0 || group != mg->id)
        return result;
    struct meta_key key;
    struct disk_inode row;
    uint64_t seen_seq = 0;
    key_of_ino(&key, mg->id, META_TABLE_INODE, CFS_ROOT_INO);
    result = group_get(mg->group, key_slice(&key), &row, sizeof row, &seen_seq);
    mg->root_missing = result == -ENOENT;
    return result == -ENOENT ? 0 : result;
}

int meta_root_make(struct meta_group *mg)
{
    struct meta_txn txn;
    struct txn_inode *root;
    struct file_time now = file_time_at(group_wall_ns(mg->group));
    txn_begin(&txn, mg, 0, env_now_ns() + META_OP_PATIENCE_NS);
    int result = txn_inode(&txn, CFS_ROOT_INO, &root);
    if (result == -ESTALE) {
        result = txn_inode_new(&txn, CFS_ROOT_INO, &root);
        if (result == 0) {
            root->row = (struct disk_inode){
                .change = 1,
                .rights = now,
                .atime = now,
                .mtime = now,
                .ctime = now,
                .btime = now,
                .parent = CFS_ROOT_INO,
                .mode = ROOT_MODE,
                .nlink = 2,
            };
            root->dirty = true;
            result = txn_commit(&txn);
        }
    }
    if (result == 0)
        mg->root_missing = false;
    txn_end(&txn);
    return result;
}

uint64_t meta_grace_end_ns(const struct meta_group *mg)
{
    uint64_t regained_ns = group_regained_ns(mg->service->host);
    if (regained_ns == UINT64_MAX)
        return env_now_ns() + META_REOPEN_GRACE_NS;
    return MAX(mg->grace_until_ns, regained_ns ? regained_ns + META_REOPEN_GRACE_NS : 0);
}

int meta_serving(void *context, struct group *group)
{
    struct meta_service *service = context;
    assert(!group_user(group));
    struct meta_group *mg = group_new(service, group);
    mg->strangers_ns = env_now_ns() + META_LEASE_NS + LEASE_MARGIN_NS;
    mg->grace_until_ns = env_now_ns() + META_REOPEN_GRACE_NS;
    group_set_user(group, mg);
    meta_group_get(mg);
    int result = each_row(mg, META_TABLE_USAGE, usage_load);
    if (result >= 0)
        result = each_row(mg, META_TABLE_DUE, below_load);
    if (result >= 0)
        result = each_row(mg, META_TABLE_APPLIER, feed_load_applier);
    if (result >= 0)
        result = root_missing(mg);
    if (result >= 0)
        result = end_grace_if_empty(mg);
    if (result >= 0)
        result = strangers_find(mg);
    if (result >= 0)
        result = each_row(mg, META_TABLE_KNOWN, past_known);
    if (result >= 0)
        result = each_row(mg, META_TABLE_PREPARED, resume_prepared);
    mg->loaded = result >= 0;
    if (result >= 0)
        result = each_row(mg, META_TABLE_DECIDED, resume_decided);
    if (result >= 0)
        result = each_row(mg, META_TABLE_ORPHAN, orphan_adopt_row);
    if (result >= 0)
        result = sweep_locks(mg);
    if (result >= 0 && mg->root_missing) {
        int made = meta_root_make(mg);
        if (made < 0)
            log_info("meta-root", "group=%u error=%s effect=\"made with the first request\"",
                     mg->id, error_name(made));
    }
    if (result >= 0) {
        meta_mover_kick(mg);
        clone_tidy(mg);
        past_sweep(mg);
        snapshot_tidy(mg);
        schedule_kick(mg);
        below_kick(mg);
        trash_sweep(mg);
    }
    if (result < 0 && !mg->dead) {
        log_error("meta-serving", "group=%u error=%s effect=\"group cannot be served here\"",
                  mg->id, error_name(result));
        die(mg);
    }
    meta_group_put(mg);
    return result < 0 ? result : 0;
}

/* ---- inode numbers ------------------------------------------------------------------------ */

/* A number is used once, also after a cold start: objects of a lost file may be left, and must not
 * become those of another file. So the reservation of numbers is durable before one is used. */
static may_yield int reserve_inos(struct meta_group *mg)
{
    struct meta_key key;
    uint64_t limit = META_INO_FIRST, seen_seq = 0, seq;
    key_table_only(&key, mg->id, META_TABLE_ALLOC);
    int result = group_get(mg->group, key_slice(&key), &limit, sizeof limit, &seen_seq);
    if (result < 0 && result != -ENOENT)
        return result;
    uint64_t next = limit + META_INO_RESERVE;
    if (limit < META_INO_FIRST || next > INO_OWN_MASK)
        return -ERR_CORRUPT_DISK;
    struct store_batch batch;
    store_batch_init(&batch);
    store_batch_put(&batch, key_slice(&key), slice_of(&next, sizeof next));
    result = meta_append(mg, &batch, &seq);
    store_batch_fini(&batch);
    if (result == 0 && !PLANT(META_INO_UNFLUSHED))
        result = group_flush(mg->group);
    if (result == 0) {
        mg->ino_next = limit;
        mg->ino_limit = next;
    }
    return result;
}

/* No other site makes numbers with these bits. */
static uint64_t site_bits(const struct meta_group *mg)
{
    return (uint64_t)map_client_view(mg->service->map)->site->settings.number << INO_SITE_SHIFT;
}

static bool has_range(const struct meta_group *mg, uint32_t count)
{
    return round_up(mg->ino_next, (uint64_t)count) + count <= mg->ino_limit;
}

int meta_ino_range(struct meta_group *mg, uint32_t count, uint64_t *ret_first)
{
    if (!has_range(mg, count)) {
        fiber_mutex_lock(&mg->ino_mutex);
        int result = has_range(mg, count) ? 0 : reserve_inos(mg);
        fiber_mutex_unlock(&mg->ino_mutex);
        if (result < 0)
            return result;
        assert(has_range(mg, count));
    }
    const uint64_t first = round_up(mg->ino_next, (uint64_t)count);
    mg->ino_next = first + count;
    *ret_first = site_bits(mg) | first;
    return 0;
}

int meta_ino_new(struct meta_group *mg, uint32_t slot, uint64_t *ret_ino)
{
    uint64_t number;
    assert(slot < MAP_META_SLOTS);
    int result = meta_ino_range(mg, 1, &number);
    if (result == 0)
        *ret_ino = (uint64_t)slot << META_INO_BITS | number;
    return result;
}

/* Directories are spread over all groups. Where other members mean flushes (T5), the first one in a
 * directory stays in the group of its parent: a quarter to a half of them, in trees as people have
 * them, and the groups' loads stay as even (docs/adr/0014). */
uint64_t meta_ino_guess_dir(struct meta_group *mg, uint32_t slot, bool first)
{
    uint32_t group;
    uint64_t number = random_u64(&mg->random);
    uint64_t ino = (hash_u64(number) % MAP_META_SLOTS) << META_INO_BITS | META_INO_DIR |
                   site_bits(mg) | (number & INO_OWN_MASK);
    bool unlike = meta_group_of_ino(mg->service, ino, &group) == 0 && group != mg->id &&
                  !group_order_likely(mg->group, group);
    if (first && unlike)
        ino = (uint64_t)slot << META_INO_BITS | (ino & ((1ull << META_INO_BITS) - 1));
    return ino;
}

/* SPDX-License-Identifier: MIT */
/* What an orphan is, and when it is gone.
 *
 * An inode whose last name is taken is deleted by the same record if that record can do it all: it
 * is in the coordinator's group, no client has it open, no mount wants to hear of it first
 * (pins.c), and it has neither objects nor extended attributes. Otherwise the record makes it an
 * orphan: nlink 0 and an ORPHAN row. The row names the work that is left, and goes with the inode.
 * The reaper does the work (reaper.c).
 *
 *     named --last name--> orphan --grace over, told, not open--> deleting --> (none)
 *      ^                   | open: as any file                    | ESTALE
 *      `----first name---- made without a name (O_TMPFILE)
 *
 * Invariants.
 * O1. The deletion of an orphan begins only while no client has it open. From that moment its
 *     inode answers ESTALE. So no client reads a file of which a part is missing.
 * O2. Before the first data are deleted, a mark in the ORPHAN row says durably that the deletion
 *     has begun. The data are in other groups, so their deletion may survive when this group
 *     changes its primary, or when all nodes die. A mount that was cut off and comes back then must
 *     get ESTALE from the next primary, too.
 *
 * What is removed in a volume with a trash becomes an orphan only later (trash.c).
 *
 * Open orphans may be many, and stay for days. The reaper sets them aside when it first meets them.
 *
 * Marks are written in rounds, one at a time. A round marks the orphans that are next, so one flush
 * serves many. */
#include "meta/orphan.h"

#include <sys/stat.h>

#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "meta/open.h"
#include "meta/quota.h"
#include "meta/reaper.h"
#include "meta/trash.h"

enum { ROUND_MAX = 256 }; /* marks in one record */

void orphan_init(struct meta_group *mg)
{
    list_init(&mg->orphans);
    list_init(&mg->open_orphans);
    list_init(&mg->untold_orphans);
    htable_init(&mg->orphan_inodes);
    fiber_mutex_init(&mg->orphan_mutex);
}

/* ---- becoming one ---------------------------------------------------------------------------- */

bool orphan_has_strays(const struct disk_inode *row)
{
    return row->writer != 0 || row->life == DISK_INODE_NO_LIFE;
}

bool orphan_has_objects(const struct disk_inode *row)
{
    return S_ISREG(row->mode) && (!(row->flags & ATTR_INLINE) || orphan_has_strays(row));
}

bool orphan_is_small(const struct meta_group *mg, const struct txn_inode *inode)
{
    return inode->group == mg->id && inode->row.xattr_rows == 0 &&
           !orphan_has_objects(&inode->row) && !below_awaits_news(mg, &inode->row);
}

void orphan_delete_small(struct meta_txn *txn, struct txn_inode *inode)
{
    struct meta_key key;
    key_of_ino(&key, inode->group, META_TABLE_INODE, inode->ino);
    txn_del(txn, key_slice(&key));
    if (inode->row.size > 0 && !S_ISDIR(inode->row.mode)) {
        key_of_ino(&key, inode->group, META_TABLE_INLINE, inode->ino);
        txn_del(txn, key_slice(&key));
    }
    if (inode->shallow) {
        key_of_ino(&key, inode->group, META_TABLE_SHALLOW, inode->ino);
        txn_del(txn, key_slice(&key));
    }
    inode->dirty = false;
}

/* May a client have the inode in use? */
static bool may_be_used(const struct meta_group *mg, uint64_t ino)
{
    return env_now_ns() < meta_grace_end_ns(mg) ||
           (pins_wanted(mg->service) && !PLANT(META_SMALL_UNTOLD)) || /* N1 of pins.c */
           (meta_open_any(mg, ino) && !PLANT(META_OPEN_DELETED));
}

void orphan_add(struct meta_txn *txn, struct txn_inode *inode)
{
    inode->row.nlink = 0;
    if (orphan_is_small(txn->mg, inode) && !may_be_used(txn->mg, inode->ino))
        orphan_delete_small(txn, inode);
    else
        orphan_make(txn, inode);
}

void orphan_make(struct meta_txn *txn, struct txn_inode *inode)
{
    struct meta_key key;
    inode->row.nlink = 0;
    inode->dirty = true;
    const struct disk_orphan row = {.since = inode->row.ctime};
    key_of_ino(&key, inode->group, META_TABLE_ORPHAN, inode->ino);
    txn_put(txn, key_slice(&key), slice_of(&row, sizeof row));
    if (inode->group == txn->mg->id) {
        assert(txn->orphan_count < MAX(txn->steps, 1u) * TXN_ORPHANS_MAX);
        txn->orphans[txn->orphan_count++] = inode;
    }
}

void orphan_name(struct meta_txn *txn, struct txn_inode *inode)
{
    struct meta_key key;
    assert(inode->row.nlink == 0);
    inode->row.flags &= ~DISK_INODE_NAMELESS;
    key_of_ino(&key, inode->group, META_TABLE_ORPHAN, inode->ino);
    if (!PLANT(META_NAMED_ORPHAN))
        txn_del(txn, key_slice(&key));
    txn->named_ino = inode->ino;
}

static void adopt(struct meta_group *mg, uint64_t ino, const struct disk_orphan *row, bool small)
{
    if (mg->dead)
        return;
    struct meta_orphan *orphan = mem_zalloc(sizeof *orphan);
    orphan->ino = ino;
    orphan->since = row->since;
    orphan->deleting = row->deleting != 0;
    orphan->small = small;
    list_push_back(&mg->orphans, &orphan->link);
    htable_insert(&mg->orphan_inodes, &orphan->node, hash_u64(ino));
    meta_reaper_kick(mg);
}

static struct meta_orphan *find(const struct meta_group *mg, uint64_t ino)
{
    struct htable_node *node = htable_first(&mg->orphan_inodes, hash_u64(ino));
    return node ? container_of(node, struct meta_orphan, node) : NULL;
}

/* The reaper sees for itself that one has a name which it is at (reap in reaper.c). */
static void let_go(struct meta_group *mg, uint64_t ino)
{
    struct meta_orphan *orphan = mg->dead ? NULL : find(mg, ino);
    if (orphan && !orphan->taken && !orphan->round)
        orphan_free(mg, orphan);
}

void orphan_adopt_made(const struct meta_txn *txn)
{
    if (txn->named_ino)
        let_go(txn->mg, txn->named_ino);
    if (txn->trashes)
        trash_sweep(txn->mg);
    for (uint32_t i = 0; i < txn->orphan_count; i++) {
        const struct txn_inode *inode = txn->orphans[i];
        const struct disk_orphan row = {.since = inode->row.ctime};
        adopt(txn->mg, inode->ino, &row, orphan_is_small(txn->mg, inode));
    }
}

static int adopt_row(struct meta_group *mg, struct slice key, struct slice value)
{
    struct disk_orphan row;
    if (key.bytes != META_KEY_PREFIX + 8 || value.bytes != sizeof row)
        return -ERR_CORRUPT_DISK;
    memcpy(&row, value.data, sizeof row);
    adopt(mg, key_ino(key), &row, false);
    return 0;
}

/* A share that has ended while the group was loaded may have brought it already. */
int orphan_adopt_row(struct meta_group *mg, struct slice key, struct slice value)
{
    const bool is_known = key.bytes == META_KEY_PREFIX + 8 && !mg->dead && find(mg, key_ino(key));
    return is_known ? 0 : adopt_row(mg, key, value);
}

void orphan_adopt_changes(struct meta_group *mg, struct slice changes)
{
    uint32_t cursor = 0;
    struct slice key, value;
    while (store_batch_next(changes, &cursor, &key, &value) > 0) {
        if (key_table(key) == META_TABLE_TRASH && value.data)
            trash_sweep(mg);
        if (key_table(key) != META_TABLE_ORPHAN)
            continue;
        if (!value.data && key.bytes == META_KEY_PREFIX + 8)
            let_go(mg, key_ino(key));
        int result = value.data ? adopt_row(mg, key, value) : 0;
        if (result < 0)
            log_error("meta-orphan", "group=%u error=%s effect=\"not deleted\"", mg->id,
                      error_name(result));
    }
}

/* ---- while it is open ------------------------------------------------------------------------ */

void orphan_set_aside(struct meta_group *mg, struct meta_orphan *orphan)
{
    const uint64_t ino = orphan->ino;
    struct disk_inode row;
    struct meta_key key;
    uint64_t seen_seq = 0;
    assert(!orphan->taken && !orphan_in_round(mg, orphan));
    orphan->aside = true;
    list_remove(&orphan->link);
    list_push_back(&mg->open_orphans, &orphan->link);
    key_of_ino(&key, mg->id, META_TABLE_INODE, ino);
    const int result = group_get(mg->group, key_slice(&key), &row, sizeof row, &seen_seq);
    orphan = mg->dead ? NULL : find(mg, ino);
    if (orphan && result == sizeof row)
        orphan->owner = (struct usage_owner){row.volume, row.uid, row.gid, row.project};
}

static void hand_back(struct meta_group *mg, struct meta_orphan *orphan)
{
    orphan->aside = false;
    list_remove(&orphan->link);
    list_push_back(&mg->orphans, &orphan->link);
}

void orphan_closed(struct meta_group *mg, uint64_t ino)
{
    struct meta_orphan *orphan = mg->dead ? NULL : find(mg, ino);
    if (!orphan || meta_open_any(mg, ino))
        return;
    if (orphan->aside)
        hand_back(mg, orphan);
    meta_reaper_kick(mg);
}

bool orphan_is_unused(const struct meta_group *mg, const struct meta_orphan *orphan)
{
    return (orphan->told || orphan->deleting || !pins_wanted(mg->service)) &&
           (!meta_open_any(mg, orphan->ino) || PLANT(META_OPEN_DELETED));
}

void orphan_tell(struct meta_group *mg, struct meta_orphan *orphan)
{
    assert(!orphan->taken && !orphan_in_round(mg, orphan));
    list_remove(&orphan->link);
    list_push_back(&mg->untold_orphans, &orphan->link);
    orphan->ticket = pins_tell(mg, orphan->ino);
}

/* If we were cut off meanwhile, the mounts may not have heard us. */
void orphan_told(struct meta_group *mg, uint64_t ino, uint64_t ticket)
{
    struct meta_orphan *orphan = mg->dead ? NULL : find(mg, ino);
    if (!orphan || orphan->ticket != ticket) /* it has had a name meanwhile */
        return;
    orphan->told = env_now_ns() >= meta_grace_end_ns(mg);
    hand_back(mg, orphan);
    meta_reaper_kick(mg);
}

bool orphan_may_leave(const struct meta_group *mg, const struct quota_id *whose)
{
    const struct meta_orphan *orphan;
    if (!list_empty(&mg->orphans) || !list_empty(&mg->untold_orphans))
        return true;
    list_for_each (orphan, &mg->open_orphans, link) {
        if (quota_counts_for(&orphan->owner, whose))
            return true;
    }
    return false;
}

/* ---- ceasing to be one ----------------------------------------------------------------------- */

bool orphan_is_deleting(const struct meta_group *mg, uint64_t ino)
{
    const struct meta_orphan *orphan = find(mg, ino);
    return orphan && orphan->deleting && !PLANT(META_HALF_DELETED);
}

bool orphan_is_gone(const struct meta_group *mg, uint64_t ino, uint64_t session)
{
    const struct meta_orphan *orphan = find(mg, ino);
    const bool is_hidden = orphan && orphan->ticket != 0 && session != 0 &&
                           !pins_has(mg->service, session) && !PLANT(META_PINNED_SHOWN);
    return is_hidden || orphan_is_deleting(mg, ino);
}

bool orphan_is_leaving(const struct meta_group *mg, uint64_t ino)
{
    return find(mg, ino) && !meta_open_any(mg, ino);
}

bool orphan_in_round(const struct meta_group *mg, const struct meta_orphan *orphan)
{
    return orphan->round > mg->orphan_rounds;
}

static void add_mark(struct meta_group *mg, struct meta_orphan *orphan, struct store_batch *batch)
{
    const struct disk_orphan row = {.since = orphan->since, .deleting = 1};
    struct meta_key key;
    orphan->deleting = true; /* O1 */
    orphan->round = mg->orphan_rounds + 1;
    key_of_ino(&key, mg->id, META_TABLE_ORPHAN, orphan->ino);
    store_batch_put(batch, key_slice(&key), slice_of(&row, sizeof row));
}

/* Mark the orphan and those that come next. No fiber deletes these meanwhile (orphan_in_round): a
 * mark must not come after the deletion of its row. */
static may_yield int run_round(struct meta_group *mg, struct meta_orphan *first)
{
    struct store_batch batch;
    struct meta_orphan *orphan;
    uint32_t looked_at = 0;
    uint64_t seq;
    if (env_now_ns() < meta_grace_end_ns(mg))
        return -ERR_BUSY; /* we were cut off since the reaper chose it: files may be open again */
    store_batch_init(&batch);
    add_mark(mg, first, &batch);
    list_for_each (orphan, &mg->orphans, link) {
        if (++looked_at == ROUND_MAX)
            break;
        if (!orphan->taken && !orphan->round && orphan_is_unused(mg, orphan))
            add_mark(mg, orphan, &batch);
    }
    uint32_t count = batch.count;
    int result = meta_append(mg, &batch, &seq);
    store_batch_fini(&batch);
    if (result == 0)
        result = group_flush(mg->group);
    if (mg->dead)
        return -ERR_NOT_PRIMARY;
    if (result == 0) {
        mg->orphan_rounds++;
        for (uint32_t i = 1; i < count; i++)
            meta_reaper_kick(mg); /* it has as many fibers as it needs, at most */
        return 0;
    }
    list_for_each (orphan, &mg->orphans, link) {
        if (orphan_in_round(mg, orphan))
            orphan->round = 0;
    }
    return result;
}

int orphan_mark(struct meta_group *mg, struct meta_orphan *orphan)
{
    assert(orphan->deleting && orphan->taken);
    fiber_mutex_lock(&mg->orphan_mutex);
    int result = 0;
    if (mg->dead)
        result = -ERR_NOT_PRIMARY;
    else if (!orphan->round)
        result = run_round(mg, orphan);
    fiber_mutex_unlock(&mg->orphan_mutex);
    return result;
}

void orphan_free(struct meta_group *mg, struct meta_orphan *orphan)
{
    list_remove(&orphan->link);
    htable_remove(&mg->orphan_inodes, &orphan->node);
    mem_free(orphan);
}

void orphan_forget_all(struct meta_group *mg)
{
    struct list *link;
    assert(mg->dead);
    while ((link = list_pop_front(&mg->open_orphans)) ||
           (link = list_pop_front(&mg->untold_orphans)))
        list_push_back(&mg->orphans, link);
    while (!list_empty(&mg->orphans)) {
        struct meta_orphan *orphan = list_first(&mg->orphans, struct meta_orphan, link);
        list_remove(&orphan->link);
        htable_remove(&mg->orphan_inodes, &orphan->node);
        if (!orphan->taken)
            mem_free(orphan);
    }
    htable_fini(&mg->orphan_inodes);
}

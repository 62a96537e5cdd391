/* SPDX-License-Identifier: MIT */
/* The reaper: a few fibers per group while there is something that they can delete.
 *
 * An ORPHAN row is written with the change that takes the last name; it names the work that is
 * left: data objects, extended attributes, inline data, the inode. One record deletes the row
 * together with the inode, after the data are gone: if a node dies in between, the next primary
 * does the work again. After a change of primary, or if this one was cut off, nothing is deleted
 * until clients have had time to register their open files.
 *
 * Before the first data are deleted, a durable mark says that the deletion has begun (orphan.c).
 * Small orphans have no data elsewhere. One record deletes many of them. */
#include "meta/reaper.h"

#include <sys/stat.h>

#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "data/data.h"
#include "meta/open.h"
#include "meta/orphan.h"
#include "meta/relocate.h"
#include "meta/shard.h"
#include "meta/sharer.h"

enum { REAPERS_MAX = 4, SMALL_MAX = 128 };
#define REAP_RETRY_NS (2 * NS_PER_S)
#define REAP_PAUSE_NS NS_PER_MS /* after a failure: very many orphans may fail at once */
#define LINGER_NS     (120 * NS_PER_S)

static may_yield int delete_xattrs(struct meta_txn *txn, const struct txn_inode *inode)
{
    struct group_iter *iter = group_iter_new(txn->mg->group);
    struct meta_key from, end;
    struct slice key, value;
    int result;
    key_of_ino(&from, inode->group, META_TABLE_XATTR, inode->ino);
    key_of_ino(&end, inode->group, META_TABLE_XATTR, inode->ino + 1);
    group_iter_seek(iter, key_slice(&from));
    while ((result = group_iter_next(iter, key_slice(&end), &key, &value, &txn->seen_seq)) > 0)
        txn_del(txn, key);
    group_iter_free(iter);
    return result;
}

static may_yield int delete_rows(struct meta_txn *txn, struct txn_inode *inode)
{
    static const enum meta_table tables[] = {META_TABLE_INLINE, META_TABLE_INODE, META_TABLE_ORPHAN,
                                             META_TABLE_SHALLOW};
    int result = inode->row.xattr_rows > 0 ? delete_xattrs(txn, inode) : 0;
    if (result == 0 && inode->row.writer == META_WRITERS)
        result = sharers_remove(txn, inode, 0);
    if (result < 0)
        return result;
    for (uint32_t i = 0; i < ARRAY_COUNT(tables); i++) {
        struct meta_key key;
        key_of_ino(&key, inode->group, tables[i], inode->ino);
        txn_del(txn, key_slice(&key));
    }
    inode->dirty = false;
    return txn_commit(txn);
}

/* Nobody has it open. A client that is still its writer may be dead, have written behind the end,
 * and its last writes may be on their way. */
static may_yield int stop_writers(struct meta_txn *txn, const struct txn_inode *inode)
{
    const struct lease_item item = {.ino = inode->ino, .change = inode->row.change};
    struct recall_asked asked;
    int result = sharers_find(txn, inode, 0, &asked);
    uint64_t *sessions = asked.sessions;
    if (result == 0)
        result = recall_writers(txn->mg, &item, &asked, env_now_ns() + META_DATA_PATIENCE_NS);
    mem_free(sessions);
    return result;
}

static may_yield int delete_data(struct meta_txn *txn, struct meta_orphan *orphan,
                                 const struct txn_inode *inode)
{
    struct meta_service *service = txn->mg->service;
    if (!orphan_has_objects(&inode->row))
        return 0;
    int result = orphan_mark(txn->mg, orphan);
    if (result == 0 && inode->row.writer != 0)
        result = stop_writers(txn, inode);
    if (result < 0)
        return result;
    uint64_t end = MAX(inode->row.size, inode->row.promised);
    end = orphan_has_strays(&inode->row) ? META_FILE_SIZE_MAX : MAX(end, (uint64_t)META_INLINE_MAX);
    return relocate_delete(service, txn_object(inode, 0), &inode->row.place, end);
}

/* Z4 of below.c. The row's times are of no use here: a wrong clock may have set them. */
static bool lingers(const struct meta_group *mg, struct meta_orphan *orphan,
                    const struct disk_inode *row)
{
    if (!below_awaits_news(mg, row))
        return false;
    if (orphan->linger_end_ns == 0)
        orphan->linger_end_ns = env_now_ns() + LINGER_NS;
    return env_now_ns() < orphan->linger_end_ns;
}

/* 0: it is gone, or is no orphan. -EAGAIN: not yet. */
static may_yield int reap(struct meta_group *mg, struct meta_orphan *orphan)
{
    uint64_t ino = orphan->ino;
    struct meta_txn txn;
    struct txn_inode *inode;
    txn_begin(&txn, mg, 0, env_now_ns() + META_OP_PATIENCE_NS);
    txn.reaping = true;
    int result = txn_inode(&txn, ino, &inode);
    if (result == -ESTALE || (result == 0 && inode->row.nlink > 0)) {
        struct meta_key key;
        key_of_ino(&key, mg->id, META_TABLE_ORPHAN, ino);
        txn_del(&txn, key_slice(&key));
        result = txn_commit(&txn);
    } else if (result == 0) {
        result = lingers(mg, orphan, &inode->row) ? -EAGAIN : delete_data(&txn, orphan, inode);
        if (result == 0)
            result = delete_rows(&txn, inode);
    }
    txn_end(&txn);
    return result;
}

static struct meta_orphan *next_due(struct meta_group *mg, uint64_t now_ns, uint64_t *ret_wait_ns)
{
    struct meta_orphan *orphan;
    *ret_wait_ns = 0;
    list_for_each (orphan, &mg->orphans, link) {
        if (orphan->taken || orphan_in_round(mg, orphan))
            continue;
        if (orphan->not_before_ns <= now_ns)
            return orphan;
        uint64_t wait_ns = orphan->not_before_ns - now_ns;
        *ret_wait_ns = *ret_wait_ns ? MIN(*ret_wait_ns, wait_ns) : wait_ns;
    }
    return NULL;
}

static may_yield void reap_one(struct meta_group *mg, struct meta_orphan *orphan)
{
    orphan->taken = true;
    orphan->deleting = true; /* O1 */
    int result = store_reserve(group_store(mg->group), 0, STORE_FREES);
    if (result == 0)
        result = reap(mg, orphan);
    if (mg->dead) {
        mem_free(orphan); /* the list is gone */
        return;
    }
    if (result == 0) {
        orphan_free(mg, orphan);
        return;
    }
    orphan->taken = false;
    list_remove(&orphan->link);
    if (result != -EAGAIN)
        log_info("meta-reap", "ino=%llx error=%s effect=\"tried again later\"",
                 (unsigned long long)orphan->ino, error_name(result));
    orphan->not_before_ns = env_now_ns() + REAP_RETRY_NS;
    list_push_back(&mg->orphans, &orphan->link);
    fiber_sleep(REAP_PAUSE_NS);
}

/* Delete the orphans that are still small. The others lose their flag small. */
static may_yield int delete_small(struct meta_group *mg, struct meta_orphan **some, uint32_t count)
{
    struct meta_txn txn;
    int result = 0;
    txn_begin(&txn, mg, 0, env_now_ns() + META_OP_PATIENCE_NS);
    txn_take_inodes(&txn, count);
    txn.reaping = true;
    for (uint32_t i = 0; i < count && result == 0; i++) {
        struct txn_inode *inode;
        struct meta_key key;
        result = txn_shard(&txn, some[i]->ino, 0, &inode);
        some[i]->small = result == 0 && inode->row.nlink == 0 && !inode_is_split(&inode->row) &&
                         orphan_is_small(mg, inode);
        if (!some[i]->small)
            continue;
        orphan_delete_small(&txn, inode);
        key_of_ino(&key, mg->id, META_TABLE_ORPHAN, inode->ino);
        txn_del(&txn, key_slice(&key));
    }
    if (result == 0 && !txn_empty(&txn))
        result = txn_commit(&txn);
    txn_end(&txn);
    return result;
}

/* The first one and the small ones behind it. After a failure, reap_one gets them. */
static may_yield void reap_small(struct meta_group *mg, struct meta_orphan *first)
{
    struct meta_orphan *some[SMALL_MAX];
    uint32_t count = 0, looked_at = 0;
    for (struct list *link = &first->link; link != &mg->orphans && looked_at++ < SMALL_MAX;
         link = link->next) {
        struct meta_orphan *orphan = list_entry(link, struct meta_orphan, link);
        if (orphan->small && !orphan->taken && !orphan_in_round(mg, orphan) &&
            orphan_is_unused(mg, orphan)) {
            orphan->taken = orphan->deleting = true; /* O1 */
            some[count++] = orphan;
        }
    }
    int result = store_reserve(group_store(mg->group), 0, STORE_FREES);
    if (result == 0)
        result = delete_small(mg, some, count);
    for (uint32_t i = 0; i < count; i++) {
        if (mg->dead)
            mem_free(some[i]); /* the list is gone */
        else if (result == 0 && some[i]->small)
            orphan_free(mg, some[i]);
        else
            some[i]->taken = some[i]->small = false;
    }
}

static may_yield void take_on(struct meta_group *mg, struct meta_orphan *orphan)
{
    const bool is_unused = orphan_is_unused(mg, orphan);
    if (is_unused && orphan->small)
        reap_small(mg, orphan);
    else if (is_unused)
        reap_one(mg, orphan);
    else if (meta_open_any(mg, orphan->ino))
        orphan_set_aside(mg, orphan);
    else
        orphan_tell(mg, orphan);
}

static may_yield void reaper_fiber(void *arg)
{
    struct meta_group *mg = arg;
    while (!mg->dead) {
        uint64_t now_ns = env_now_ns(), wait_ns = 0;
        struct meta_orphan *orphan = NULL;
        uint64_t grace_end_ns = meta_grace_end_ns(mg);
        if (now_ns < grace_end_ns)
            wait_ns = grace_end_ns - now_ns;
        else
            orphan = next_due(mg, now_ns, &wait_ns);
        if (orphan)
            take_on(mg, orphan);
        else if (wait_ns > 0 && mg->reapers == 1)
            fiber_sleep(wait_ns);
        else
            break; /* nothing to do, or another one waits */
    }
    mg->reapers--;
    meta_group_put(mg);
}

void meta_reaper_kick(struct meta_group *mg)
{
    if (mg->reapers == REAPERS_MAX || mg->dead || list_empty(&mg->orphans))
        return;
    mg->reapers++;
    meta_group_get(mg);
    fiber_spawn("meta-reaper", reaper_fiber, mg);
}

/* SPDX-License-Identifier: MIT */
/* What owners of locks have, also after the process that asked for them.
 *
 * Problem. Servers have the locks of a session. Each request says what its owner believes to have
 * there (L4 in meta/range_row.c), and close(2) gives it back. So the process that continues a
 * session has to know exactly what each owner has, wherever the last one died.
 *
 * Way. Each locker has a row in memory that outlives the process: the ranges, and the last LOCK
 * that was sent for him. There is only one at a time (F2 in op_lock.c), so the row tells what the
 * server has, or might have:
 *
 *     call NONE       the ranges are true
 *     call ANSWERED   they are true once the call is applied to them. Twice does no harm.
 *     call SENT       ask the server whether it happened (kept_ask). If not, it never will.
 *
 * Invariants.
 * O1. A SENT call of an earlier process is settled before anything else is asked for its owner. Its
 *     slot is used by nobody until then.
 * O2. Ranges are written beside the true ones, and become true by one store.
 * O3. Locks whose return has begun are given back (ending). So are those that were made by a file
 *     which is no longer open: its RELEASE was under way.
 * O4. A cold start may lose an unlock, and the lock is back then. Its owner has no locker any more,
 *     and servers leave the lock alone while the file is open here. So the last RETURNS unlocks
 *     that have left an owner with nothing are noted, and those that were lost are repeated.
 * O5. A row has room for RANGE_LOCKS_MAX ranges. From the call that makes more until he has none,
 *     servers keep his ranges in pieces (meta/range_held.c), and each answer tells the digest. The
 *     row has that, and one range that covers all. A digest is not believed before that call: it
 *     could be of ranges that O4 has brought back.
 * O6. Most owners have one range, and a mount may have very many owners. So only KEPT_FEW ranges
 *     lie in the row itself. Who has more, or may after his SENT call, has a *list* beside it.
 *
 * Requests of programs that had no answer are served again by the adapter. A lock that its owner
 * has already is given once more, and who waited waits on: the server kept his place in the queue.
 *
 * Limits. KEPT_LOCKERS owners of locks on a mount, or who ask for some, and KEPT_LISTS with
 * lists: ENOLCK. The notes of O4 end with the process. */
#include "client/client_internal.h"

#include "base/assert.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/plant.h"

enum { RETURNS = 4096 };

struct lock_return {
    uint64_t ino; /* 0: free */
    uint64_t owner;
    struct log_position end; /* as in struct client_dirty */
    uint32_t group;
    uint32_t life;
    bool flock;
    bool lasts;
};

/* Another process sees what was written before this, and nothing that is written after it without
 * this. */
static inline void publish(uint32_t *word, uint32_t value)
{
    __atomic_store_n(word, value, __ATOMIC_RELEASE);
    __atomic_thread_fence(__ATOMIC_RELEASE);
}

static inline void publish_ino(struct kept_locker *row, uint64_t ino)
{
    __atomic_store_n(&row->ino, ino, __ATOMIC_RELEASE);
    __atomic_thread_fence(__ATOMIC_RELEASE);
}

/* ---- rows --------------------------------------------------------------------------------- */

static struct kept_locker *row_take(struct client *client)
{
    struct client_kept *kept = client->options.kept;
    if (!kept)
        return mem_alloc(sizeof(struct kept_locker));
    if (client->locks.free > 0) {
        struct kept_locker *row = &kept->lockers[client->locks.free - 1];
        client->locks.free = row->next_free;
        return row;
    }
    if (kept->lockers_top == KEPT_LOCKERS)
        return NULL;
    publish(&kept->lockers_top, kept->lockers_top + 1);
    return &kept->lockers[kept->lockers_top - 1];
}

static void row_give(struct client *client, struct kept_locker *row)
{
    struct client_kept *kept = client->options.kept;
    if (!kept) {
        mem_free(row);
        return;
    }
    publish_ino(row, 0);
    row->next_free = client->locks.free;
    client->locks.free = (uint32_t)(row - kept->lockers) + 1;
}

void kept_locker_begin(struct kept_locker *row, uint64_t ino, const struct client_lock *lock)
{
    row->owner = lock->owner;
    row->flock = lock->flock;
    row->open_id = 0;
    row->lost = row->ending = row->list = row->now = 0;
    row->counts[0] = 0;
    row->told[0] = 0;
    row->call.state = KEPT_NONE;
    publish_ino(row, ino);
}

/* NULL: all are in use. */
static struct kept_list *list_take(struct client *client)
{
    struct client_kept *kept = client->options.kept;
    if (!kept)
        return mem_alloc(sizeof(struct kept_list));
    if (client->locks.free_list > 0) {
        struct kept_list *list = &kept->lists[client->locks.free_list - 1];
        client->locks.free_list = list->next_free;
        return list;
    }
    if (kept->lists_top == KEPT_LISTS)
        return NULL;
    publish(&kept->lists_top, kept->lists_top + 1);
    return &kept->lists[kept->lists_top - 1];
}

/* No row names it. */
static void list_give(struct client *client, struct kept_list *list)
{
    struct client_kept *kept = client->options.kept;
    if (!kept) {
        mem_free(list);
        return;
    }
    list->next_free = client->locks.free_list;
    client->locks.free_list = (uint32_t)(list - kept->lists) + 1;
}

/* O5. held is not empty. */
static struct range_lock cover(struct locker_ranges held, const struct range_lock *range)
{
    struct range_lock all = {held.list[0].first, held.list[held.count - 1].last, RANGE_SHARED, 0};
    if (range->mode != RANGE_FREE) {
        all.first = MIN(all.first, range->first);
        all.last = MAX(all.last, range->last);
    }
    return all;
}

void kept_locker_learn(struct kept_locker *row, struct kept_list *list)
{
    const struct kept_call *call = &row->call;
    const struct wire_meta_req *req = &call->req.meta;
    if (call->state != KEPT_ANSWERED)
        return;
    if (call->status == -EIO) /* it has happened or not */
        row->lost = 1;
    if (call->status < 0)
        return;
    const struct range_lock range = {.first = req->offset, .last = req->size, .mode = req->mode};
    const struct locker_ranges held = kept_locker_held(row, list);
    const bool was_told = row->told[row->now] != 0;
    struct range_locks next;
    next.count = was_told ? 0 : held.count;
    memcpy(next.list, held.list, next.count * sizeof next.list[0]);
    const bool fits = !was_told && range_locks_set(&next, &range) == 0;
    const uint64_t told = fits ? 0 : call->rep.attr.change;
    if (told) {
        next.list[0] = cover(held, &range);
        next.count = 1;
    } else if (!fits && (!was_told || range.mode != RANGE_FREE)) {
        row->lost = 1; /* no server answers so */
    }
    const uint32_t beside = !row->now;      /* O2 */
    assert(list || next.count <= KEPT_FEW); /* O6 */
    memcpy(next.count > KEPT_FEW ? list->many[beside] : row->few[beside], next.list,
           next.count * sizeof next.list[0]);
    row->counts[beside] = next.count;
    row->told[beside] = told;
    publish(&row->now, !row->now);
}

/* ---- lockers ------------------------------------------------------------------------------ */

/* number: of an owner, or of an open file. */
static uint64_t hash_of(uint64_t ino, uint64_t number)
{
    return hash_u64(ino) ^ number;
}

struct client_locker *locker_find(const struct client *client, uint64_t ino, uint64_t owner,
                                  bool flock)
{
    struct htable_node *node;
    for (node = htable_first(&client->locks.owners, hash_of(ino, owner)); node;
         node = htable_next(node)) {
        struct client_locker *locker = container_of(node, struct client_locker, owner_node);
        if (locker->ino == ino && locker->owner == owner && locker->flock == flock)
            return locker;
    }
    return NULL;
}

struct client_locker *locker_next_of(const struct client_file *file,
                                     const struct client_locker *after)
{
    const uint64_t ino = file->inode->ino;
    struct htable_node *node =
        after ? htable_next(&after->node)
              : htable_first(&file->client->locks.lockers, hash_of(ino, file->open_id));
    for (; node; node = htable_next(node)) {
        struct client_locker *locker = container_of(node, struct client_locker, node);
        if (locker->ino == ino)
            return locker;
    }
    return NULL;
}

struct client_locker *locker_last_of(const struct client_file *file)
{
    for (int flock = 0; flock < 2 && file->locker.number != 0; flock++) {
        struct client_locker *locker =
            locker_find(file->client, file->inode->ino, file->locker.owner, flock);
        if (locker && locker->number == file->locker.number)
            return locker;
    }
    return NULL;
}

void locker_asks_by(struct client_locker *locker, uint64_t open_id)
{
    struct htable *lockers = &locker->client->locks.lockers;
    if (locker->row->open_id == open_id)
        return;
    htable_remove(lockers, &locker->node);
    locker->row->open_id = open_id;
    htable_insert(lockers, &locker->node, hash_of(locker->ino, open_id));
}

static struct client_locker *locker_add(struct client *client, struct kept_locker *row)
{
    struct client_locker *locker = mem_zalloc(sizeof *locker);
    locker->client = client;
    locker->row = row;
    locker->ino = row->ino;
    locker->owner = row->owner;
    locker->number = ++client->locks.locker_numbers;
    locker->flock = row->flock;
    fiber_mutex_init(&locker->asking);
    htable_insert(&client->locks.lockers, &locker->node, hash_of(row->ino, row->open_id));
    htable_insert(&client->locks.owners, &locker->owner_node, hash_of(row->ino, row->owner));
    return locker;
}

struct client_locker *locker_new(struct client *client, uint64_t ino,
                                 const struct client_lock *lock)
{
    struct kept_locker *row = row_take(client);
    if (!row)
        return NULL;
    kept_locker_begin(row, ino, lock);
    struct client_locker *locker = locker_add(client, row);
    locker->lasts = lock->lasts;
    return locker;
}

/* Has he anything, or may he? */
static bool is_needed(const struct kept_locker *row)
{
    return row->counts[row->now] > 0 || row->lost || row->ending || row->call.state == KEPT_SENT;
}

/* O6. Give back a list that he does not need. */
static void trim(struct client_locker *locker)
{
    if (!locker->list || locker_held(locker).count > KEPT_FEW ||
        locker->row->call.state == KEPT_SENT)
        return;
    publish(&locker->row->list, 0);
    list_give(locker->client, locker->list);
    locker->list = NULL;
}

int locker_make_room(struct client_locker *locker, const struct range_lock *range)
{
    const struct client_kept *kept = locker->client->options.kept;
    const struct locker_ranges held = locker_held(locker);
    struct range_lock next[KEPT_FEW + RANGE_SET_ADDS];
    if (locker->list || range_list_set(held.list, held.count, range, next) <= KEPT_FEW)
        return 0;
    locker->list = list_take(locker->client);
    if (!locker->list)
        return -ENOLCK;
    if (kept)
        publish(&locker->row->list, (uint32_t)(locker->list - kept->lists) + 1);
    return 0;
}

void locker_learn(struct client_locker *locker)
{
    kept_locker_learn(locker->row, locker->list);
    trim(locker);
}

void locker_put(struct client_locker *locker)
{
    assert(locker->refs > 0);
    if (--locker->refs > 0 || is_needed(locker->row))
        return;
    htable_remove(&locker->client->locks.lockers, &locker->node);
    htable_remove(&locker->client->locks.owners, &locker->owner_node);
    trim(locker);
    row_give(locker->client, locker->row);
    mem_free(locker);
}

void locker_begin(struct client_locker *locker)
{
    fiber_mutex_lock(&locker->asking);
    if (locker->row->call.state != KEPT_SENT)
        return;
    kept_ask(locker->client, &locker->row->call, 0); /* O1 */
    locker_learn(locker);
}

void locker_empty(struct client_locker *locker)
{
    struct kept_locker *row = locker->row;
    row->counts[!row->now] = 0;
    row->told[!row->now] = 0;
    publish(&row->now, !row->now);
    publish(&row->call.state, KEPT_NONE);
    publish(&row->lost, 0);
    publish(&row->ending, 0);
    trim(locker);
}

/* ---- unlocks that may not be durable (O4) -------------------------------------------------- */

void locker_note_return(const struct client_locker *locker, const struct meta_call *meta)
{
    struct client_locks *locks = &locker->client->locks;
    if (!locks->returns)
        locks->returns = mem_zalloc(RETURNS * sizeof locks->returns[0]);
    locks->returns[locks->return_count++ % RETURNS] = (struct lock_return){
        .ino = locker->ino,
        .owner = locker->owner,
        .end = meta->rep.end,
        .group = meta->call.answered_by_group,
        .life = meta->call.cold_starts,
        .flock = locker->flock,
        .lasts = locker->lasts,
    };
}

struct client_locker *locker_next_revived(struct client *client, uint32_t *index)
{
    while (client->locks.returns && *index < RETURNS) {
        struct lock_return *row = &client->locks.returns[(*index)++];
        if (row->ino == 0)
            continue;
        row->life = client_dirty_life(client, row->group, row->life, &row->end);
        if (row->life >= client_cold_starts(client, row->group))
            continue;
        const struct client_lock lock = {
            .owner = row->owner, .flock = row->flock, .lasts = row->lasts};
        struct client_locker *locker = locker_find(client, row->ino, row->owner, row->flock);
        locker = locker ? locker : locker_new(client, row->ino, &lock);
        if (!locker)
            continue;
        row->ino = 0;
        locker->refs++;
        return locker;
    }
    return NULL;
}

/* ---- the next process --------------------------------------------------------------------- */

void lockers_restore(struct client *client)
{
    struct client_kept *kept = client->options.kept;
    bool *is_named = mem_zalloc(kept->lists_top + 1);
    for (uint32_t i = kept->lockers_top; i-- > 0;) {
        struct kept_locker *row = &kept->lockers[i];
        struct kept_list *list = row->list ? &kept->lists[row->list - 1] : NULL;
        if (row->ino != 0)
            kept_locker_learn(row, list);
        if (row->ino == 0 || !is_needed(row) || PLANT(CLIENT_LOCKERS_FORGOTTEN)) {
            row_give(client, row);
            continue;
        }
        if (row->call.state == KEPT_SENT)
            slot_reserve(&client->slots, &row->call);
        struct client_locker *locker = locker_add(client, row);
        locker->orphan = locker->is_closed = true;
        locker->list = list;
        is_named[row->list] = true;
        trim(locker);
    }
    for (uint32_t number = kept->lists_top; number > 0; number--) {
        if (!is_named[number])
            list_give(client, &kept->lists[number - 1]);
    }
    mem_free(is_named);
}

void lockers_of_file(const struct client_file *file)
{
    for (struct client_locker *locker = NULL; (locker = locker_next_of(file, locker));)
        locker->orphan = false;
}

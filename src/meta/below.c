/* SPDX-License-Identifier: MIT */
/* How much there is below a directory.
 *
 * Problem. People ask how large a tree is, and du reads all of it. To keep a sum in each directory
 * means that each change of a file reaches all directories above it, which would make them all wait
 * for each other.
 *
 * Way. The row of a directory says what it has heard of: bytes, files and directories below it. A
 * record that changes inodes also says what their directories have to hear of that: table DUE, in
 * the group of the inodes. A fiber of the group tells them a moment later, with one transaction for
 * each directory, however much has changed. That changes the row of the directory, so its own
 * parent has to hear of it, and so on, up to the root.
 *
 *     record:  INODE /a/b/f (+8 KiB)   DUE b: +8 KiB
 *     soon:    INODE /a/b   (+8 KiB)   DUE a: +8 KiB    no DUE b
 *     soon:    INODE /a     (+8 KiB)   DUE /: +8 KiB    no DUE a
 *
 * A directory that moves, or is removed, takes all that it has told with it.
 *
 * Invariants.
 * Z1. What the row of a directory says, with all that is due to it, is the sum of what the inodes
 *     count whose parent it is. fsck compares that.
 * Z2. A directory is told by the record that removes the row of DUE. So nothing is told twice, or
 *     lost.
 * Z3. Nobody sees such a change but who asks for the sum: leases and snapshots go on
 *     (DISK_INODE_QUIET).
 * Z4. The other site can bring a removed directory back, and its sum begins at 0. So in a volume
 *     that is sent, a file that may have left its directory counts in that of the volume. And a
 *     removed directory stays an orphan until it has heard all, so no old news reach the new one.
 *     Each primary waits two minutes at most, by a clock that does not jump (reaper.c).
 * Z5. News for a directory that is gone are dropped when its end is on media. Else a cold start
 *     could bring it back with a wrong sum. One flush of its group serves a whole round.
 *
 * What counts. All that has a name, and is not in the trash. A file counts in the directory where
 * it got its last name by a create or a move; more names of it do not count.
 *
 * Limits. A sum lacks the last second for each level below, or more while very many directories
 * change. If a file has several names, and the directory in which it counts is removed, it counts
 * nowhere. There are no sums in snapshots. */
#include "meta/below.h"

#include <sys/stat.h>

#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "env/gather.h"
#include "map/site.h"
#include "meta/shard.h"
#include "meta/txn.h"
#include "meta/usage.h"

enum { TELL_WIDTH = 8 };
#define TELL_NS NS_PER_S

/* ---- what a record changes ------------------------------------------------------------------- */

static bool is_nothing(const struct disk_usage *usage)
{
    return usage->bytes == 0 && usage->inodes == 0 && usage->dirs == 0;
}

static void add(struct disk_usage *to, const struct disk_usage *more, bool plus)
{
    const uint64_t sign = plus ? 1 : UINT64_MAX;
    to->bytes += sign * more->bytes;
    to->inodes += sign * more->inodes;
    to->dirs += sign * more->dirs;
}

static int count(struct below_change *change, uint64_t dir, const struct disk_usage *more,
                 bool plus)
{
    uint32_t i = 0;
    while (i < change->count && change->rows[i].dir != dir)
        i++;
    if (i == ARRAY_COUNT(change->rows))
        return -E2BIG;
    if (i == change->count)
        change->rows[change->count++] = (struct below_news){.dir = dir};
    add(&change->rows[i].more, more, plus);
    return 0;
}

struct disk_usage below_of_inode(uint64_t ino, const struct disk_inode *row)
{
    struct disk_usage all = {0};
    if (row->nlink == 0 || row->parent == ino) /* the root */
        return all;
    all = usage_of_inode(row, false);
    if (S_ISDIR(row->mode))
        add(&all, &row->below, true);
    return all;
}

int below_count(struct below_change *change, uint64_t ino, const struct disk_inode *row, bool more)
{
    const struct disk_usage all = below_of_inode(ino, row);
    return is_nothing(&all) ? 0 : count(change, row->parent, &all, more);
}

void below_settle(struct below_change *change)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < change->count; i++) {
        if (!is_nothing(&change->rows[i].more))
            change->rows[kept++] = change->rows[i];
    }
    change->count = kept;
}

int below_tell(struct below_change *change, const struct below_news *told)
{
    return count(change, told->dir, &told->more, false);
}

/* ---- what is due ----------------------------------------------------------------------------- */

struct due {
    struct htable_node node; /* in dues.dirs */
    struct list link;        /* in dues.list */
    struct below_news news;
};

static struct due *find(const struct dues *dues, uint64_t dir)
{
    struct htable_node *node = htable_first(&dues->dirs, hash_u64(dir));
    return node ? container_of(node, struct due, node) : NULL;
}

static void due_free(struct dues *dues, struct due *due)
{
    htable_remove(&dues->dirs, &due->node);
    list_remove(&due->link);
    mem_free(due);
}

void dues_init(struct dues *dues)
{
    htable_init(&dues->dirs);
    list_init(&dues->list);
}

void dues_fini(struct dues *dues)
{
    while (!list_empty(&dues->list))
        due_free(dues, list_first(&dues->list, struct due, link));
    htable_fini(&dues->dirs);
}

struct disk_usage dues_get(const struct dues *dues, uint64_t dir)
{
    const struct due *due = find(dues, dir);
    return due ? due->news.more : (struct disk_usage){0};
}

void dues_add(struct dues *dues, const struct below_news *news)
{
    struct due *due = find(dues, news->dir);
    if (!due) {
        due = mem_zalloc(sizeof *due);
        due->news.dir = news->dir;
        htable_insert(&dues->dirs, &due->node, hash_u64(news->dir));
        list_init(&due->link);
        list_push_back(&dues->list, &due->link);
    }
    add(&due->news.more, &news->more, true);
    if (is_nothing(&due->news.more))
        due_free(dues, due);
}

void dues_put(const struct dues *dues, const struct below_change *change, uint32_t group,
              struct store_batch *batch)
{
    for (uint32_t i = 0; i < change->count; i++) {
        struct disk_usage more = dues_get(dues, change->rows[i].dir);
        struct meta_key key;
        add(&more, &change->rows[i].more, true);
        key_of_ino(&key, group, META_TABLE_DUE, change->rows[i].dir);
        if (is_nothing(&more))
            store_batch_del(batch, key_slice(&key));
        else
            store_batch_put(batch, key_slice(&key), slice_of(&more, sizeof more));
    }
}

int below_load(struct meta_group *mg, struct slice key, struct slice value)
{
    struct below_news news = {.dir = key_ino(key)};
    if (!meta_row_is_valid(key, value) || value.bytes != sizeof news.more)
        return -ERR_CORRUPT_DISK;
    memcpy(&news.more, value.data, sizeof news.more);
    dues_add(&mg->dues, &news);
    return 0;
}

/* ---- telling --------------------------------------------------------------------------------- */

struct round {
    struct meta_group *mg;
    uint64_t *dirs;
    uint32_t gone; /* so many at the start of dirs were found gone, */
    bool drops;    /* and their groups have flushed since */
    bool *asked;   /* to flush; by the group's place in the map */
};

/* Each group has told what its inodes counted at some moment, which is never less than nothing. So
 * a sum of 0 says that all have told of the end. */
bool below_awaits_news(const struct meta_group *mg, const struct disk_inode *row)
{
    return S_ISDIR(row->mode) && !is_nothing(&row->below) &&
           map_view_sends(map_client_view(mg->service->map), row->volume);
}

/* A directory that is gone has nobody to hear it (-ESTALE). */
static may_yield int tell(void *context, uint32_t index)
{
    struct round *round = context;
    struct meta_group *mg = round->mg;
    const uint64_t dir = round->dirs[index];
    struct txn_inode *inode;
    struct meta_txn txn;
    struct meta_key key;
    if (mg->dead)
        return -ERR_NOT_PRIMARY;
    txn_begin(&txn, mg, 0, env_now_ns() + META_OP_PATIENCE_NS);
    txn.reaping = true; /* Z4 */
    int result = txn_shard(&txn, dir, 0, &inode);
    txn.told = (struct below_news){PLANT(META_BELOW_TWICE) ? 0 : dir, dues_get(&mg->dues, dir)};
    if (result == 0 && S_ISDIR(inode->row.mode)) {
        add(&inode->row.below, &txn.told.more, true);
        inode->dirty = inode->quiet = true;
    } else if (result == -ESTALE && !round->drops) {
        round->dirs[round->gone++] = dir; /* that place has had its turn */
    } else if (result == 0 || result == -ESTALE) {
        key_of_ino(&key, mg->id, META_TABLE_DUE, dir);
        txn_del(&txn, key_slice(&key));
        result = 0;
    }
    if (result == 0 && !is_nothing(&txn.told.more))
        result = txn_commit(&txn);
    txn_end(&txn);
    if (result < 0 && result != -ERR_TXN_ABORTED && result != -ESTALE)
        log_debug("meta-below", "group=%u dir=%llx error=%s effect=\"told later\"", mg->id,
                  (unsigned long long)dir, error_name(result));
    return 0; /* the others are told in any case */
}

/* Z5 */
static may_yield int flush_end(void *context, uint32_t index)
{
    const struct round *round = context;
    struct meta_service *service = round->mg->service;
    const struct map_view *view = map_client_view(service->map);
    const struct wire_meta_req req = {.ino = round->dirs[index]};
    const struct map_group *group = map_view_of_ino(view, req.ino);
    struct map_ask call = {.type = RPC_SYNC, .deadline_ns = env_now_ns() + META_OP_PATIENCE_NS};
    struct wire_meta_rep rep;
    struct slice tail;
    if (group->id == round->mg->id || round->asked[group - view->groups])
        return 0;
    round->asked[group - view->groups] = true;
    const int result = shard_ask(service, &req, &call, &rep, &tail);
    map_ask_fini(&call);
    return result;
}

static may_yield void drop_news(struct round *round, struct gather_width width)
{
    const uint32_t groups = map_client_view(round->mg->service->map)->header->group_count;
    round->asked = mem_zalloc(groups * sizeof round->asked[0]); /* later ones are of data */
    round->drops = true;
    if (gather_each(round->gone, width, flush_end, round) == 0)
        (void)gather_each(round->gone, width, tell, round);
    mem_free(round->asked);
}

static may_yield void tell_all(struct meta_group *mg)
{
    const struct gather_width width = {"meta-below", TELL_WIDTH};
    struct round round = {.mg = mg,
                          .dirs = mem_alloc((mg->dues.dirs.count + 1) * sizeof round.dirs[0])};
    const struct due *due;
    uint32_t count = 0;
    list_for_each (due, &mg->dues.list, link)
        round.dirs[count++] = due->news.dir;
    (void)gather_each(count, width, tell, &round); /* only if the group has ceased */
    if (round.gone > 0)
        drop_news(&round, width);
    mem_free(round.dirs);
}

static may_yield void tell_fiber(void *arg)
{
    struct meta_group *mg = arg;
    while (!mg->dead && !list_empty(&mg->dues.list)) {
        fiber_sleep(TELL_NS);
        if (!mg->dead)
            tell_all(mg);
    }
    mg->telling = false;
    meta_group_put(mg);
}

void below_kick(struct meta_group *mg)
{
    if (mg->telling || mg->dead || list_empty(&mg->dues.list))
        return;
    mg->telling = true;
    fiber_spawn("meta-below", tell_fiber, meta_group_get(mg));
}

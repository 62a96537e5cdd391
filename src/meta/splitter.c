/* SPDX-License-Identifier: MIT */
/* Splitting and joining directories.
 *
 * Problem. Nobody tells us which directories need more than one group (shard.c). And their names
 * have to move while programs use them.
 *
 * Way. The group of a directory sees its changes. If it is large, or several mounts add names in
 * turn very often, a fiber gives it a shard on each server. Then the fiber lowers the border, one
 * batch of names in each transaction. A directory that is small and calm goes the other way.
 *
 *     whole --make shards--> border at the end <--move names--> each shard has its share
 *       ^---remove shards---------'
 *
 * The group that gives names coordinates the move, because the leases on them are in its memory.
 *
 * Invariants.
 * G1. A name moves only while nobody has a lease on it. The group grants none meanwhile, and waits
 *     until the others have ended. That takes a second, and no message.
 * G2. A move has both rows before it locks names, and verbs lock in the other order. So a move does
 *     not wait for a name. It takes fewer.
 * G3. Moves follow each other for TURN_NS, and verbs wait meanwhile. Otherwise mounts could create
 *     names faster than they move. Then the verbs have their turn.
 * G4. A directory is never both split and delegated. A split recalls the delegation, and fails
 *     until that has ended.
 *
 * Crash cases. The fiber is in memory. The next request that reads or changes shard 0 starts it
 * again, if there is something left to do.
 *
 * Limits. Inodes do not move with their names. The number of shards stays until the directory is
 * joined. Never split: the directory of a volume, one that has a writer, one of a clone that is not
 * filled, and those that the other site has, too. The feed has one row for a directory's times. */
#include "meta/splitter.h"

#include <sys/stat.h>

#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "format/disk_store.h"
#include "map/site.h"
#include "meta/recall.h"
#include "meta/shard.h"

enum {
    WATCHED_MAX = 64,
    FAILURES_MAX = 20, /* in a row; then the next request begins anew */
    /* Of the names in a move. The taker's changes are one row, and its shard is among them. */
    MOVE_BYTES = STORE_VALUE_MAX - 256,
};
#define TURN_NS  (40 * NS_PER_MS)
#define PAUSE_NS (4 * NS_PER_MS)
#define LOOK_NS  (50 * NS_PER_MS)  /* whether leases have ended */
#define RETRY_NS (250 * NS_PER_MS) /* after a failure */
#define GIVE_NS  (4 * NS_PER_S)    /* then a shard says how far it has come */
/* Nobody's session, so that everybody's leases are recalled. */
#define SPLITTER_SESSION (META_WRITERS - 1)

/* In one of the splitter's lists. */
struct noted {
    struct list link;
    struct meta_group *mg;
    uint64_t dir;
    bool splits; /* of those that are watched: it is to be split, */
    bool again;  /* or a request has found something to do since the last look */
};

static struct noted *find(const struct list *list, uint64_t dir)
{
    struct noted *noted;
    list_for_each (noted, list, link) {
        if (noted->dir == dir)
            return noted;
    }
    return NULL;
}

void splitter_init(struct splitter *splitter)
{
    list_init(&splitter->watched);
    list_init(&splitter->giving);
    waitq_init(&splitter->wait);
}

void splitter_stop(struct splitter *splitter)
{
    waitq_wake_all(&splitter->wait);
}

bool splitter_gives(const struct meta_group *mg, uint64_t dir)
{
    return find(&mg->splitter.giving, dir) != NULL;
}

static may_yield void rest(struct meta_group *mg, uint64_t for_ns)
{
    if (!mg->dead)
        (void)waitq_wait(&mg->splitter.wait, env_now_ns() + for_ns); /* callers look at dead */
}

/* ---- one move -------------------------------------------------------------------------------- */

struct move {
    struct meta_txn txn;
    struct txn_inode *home;  /* shard 0 */
    struct txn_inode *other; /* the shard whose share is concerned */
    struct txn_inode *giver; /* one of the two, in our group */
    struct txn_inode *taker;
    uint32_t from; /* the places that move */
    uint32_t end;
    struct store_batch names; /* their rows, with the keys that the taker gives them */
};

static bool is_leased(const struct meta_group *mg, uint64_t dir, struct slice name)
{
    const struct lease_item item = {.ino = dir, .name = name};
    struct lease_holder holder;
    return lease_holders(&mg->service->leases, &item, 0, env_now_ns(), &holder, 1) > 0 &&
           !PLANT(META_SHARD_LEASES_LEFT);
}

/* The same key in another group. */
static struct slice key_in(struct meta_key *room, struct slice key, uint32_t group)
{
    room->bytes = key.bytes;
    memcpy(room->data, key.data, key.bytes);
    be32_store(room->data, group);
    return key_slice(room);
}

/* -E2BIG, -ERR_BUSY: it has to stay for now. */
static may_yield int take_name(struct move *move, struct slice key, struct slice value)
{
    struct meta_key there;
    struct slice name;
    uint64_t hash;
    if (!key_dentry_parts(key, &hash, &name) || value.bytes != sizeof(struct disk_dentry))
        return -ERR_CORRUPT_DISK;
    store_batch_put(&move->names, key_in(&there, key, move->taker->group), value);
    if (move->names.used > MOVE_BYTES)
        return -E2BIG;
    if (meta_lock_wait(move->txn.mg, key, true, env_now_ns()) < 0 || /* G2 */
        is_leased(move->txn.mg, move->home->ino, name))              /* G1 */
        return -ERR_BUSY;
    return meta_lock_take(&move->txn.locks, key, env_now_ns());
}

/* No name changes meanwhile, since the shard is locked. */
static may_yield int take_names(struct move *move)
{
    struct meta_group *mg = move->txn.mg;
    struct group_iter *iter = group_iter_new(mg->group);
    struct meta_key from, end;
    struct slice key, value;
    int result;
    store_batch_reset(&move->names);
    key_dentry_from(&from, mg->id, move->home->ino, shard_cookie(move->from));
    key_dentry_from(&end, mg->id, move->home->ino, shard_cookie(move->end));
    group_iter_seek(iter, key_slice(&from));
    while ((result = group_iter_next(iter, key_slice(&end), &key, &value, &move->txn.seen_seq)) >
           0) {
        result = take_name(move, key, value);
        if (result < 0)
            break;
    }
    group_iter_free(iter);
    return result;
}

/* As many places next to the border as should have a batch of names, or fewer. */
static may_yield int choose_names(struct move *move)
{
    const struct disk_inode *giver = &move->giver->row;
    const struct dir_split other = move->other->row.split;
    const bool splits = move->giver == move->home;
    const uint32_t border = other.border;
    const uint64_t has = splits ? border : shard_end(other) - border;
    const uint64_t left = splits ? border - shard_start(other.shards, other.index) : has;
    const uint64_t batch = move->txn.mg->service->split_rules.batch;
    const uint64_t guess = has * batch / (giver->entries + 1) + 1;
    int result = -ERR_TXN_ABORTED;
    for (uint32_t width = (uint32_t)MIN(left, guess); width > 0; width /= 2) {
        move->from = splits ? border - width : border;
        move->end = move->from + width;
        result = take_names(move);
        if (result != -E2BIG && result != -ERR_BUSY)
            break;
    }
    return result;
}

static may_yield int move_names(struct move *move)
{
    struct meta_txn *txn = &move->txn;
    const struct slice names = slice_of(move->names.bytes, move->names.used);
    const uint32_t border = move->giver == move->home ? move->from : move->end;
    struct slice key, value;
    struct meta_key here;
    uint32_t cursor = 0;
    if (move->giver->row.entries < move->names.count)
        return -ERR_CORRUPT_DISK;
    int result = peer_lock_all(txn->mg->service, &txn->id, move->taker->group, names); /* S1 */
    if (result < 0)
        return result;
    while (store_batch_next(names, &cursor, &key, &value) > 0) {
        txn_put(txn, key, value);
        txn_del(txn, key_in(&here, key, move->giver->group));
    }
    move->giver->row.entries -= move->names.count;
    move->taker->row.entries += move->names.count;
    move->home->row.split.border = move->other->row.split.border = border;
    move->home->row.split.moves++;
    move->other->row.split.moves++;
    move->home->dirty = move->other->dirty = true;
    return txn_commit(txn);
}

/* The number of the shard whose share has the place. */
static uint32_t shard_at(const struct disk_inode *home, uint32_t place)
{
    return shard_number(&home->shards, shard_share(home->split.shards, place));
}

/* The shard that is next to the border. 0: that which gives has nothing to give. */
static uint32_t other_shard(const struct disk_inode *home, uint32_t giver)
{
    const uint32_t border = home->split.border;
    if (giver == 0)
        return shard_at(home, border - 1);
    return border < SHARD_PLACES && shard_at(home, border) == giver ? giver : 0;
}

/* 1: there may be more to move. */
static may_yield int move_some(struct meta_group *mg, uint64_t dir, uint32_t giver)
{
    struct move move;
    uint32_t other = 0;
    txn_begin(&move.txn, mg, 0, env_now_ns() + META_OP_PATIENCE_NS);
    store_batch_init(&move.names);
    int result = store_reserve(group_store(mg->group), 0, STORE_GROWS);
    if (result == 0)
        result = txn_shard(&move.txn, dir, 0, &move.home);
    if (result == 0 && inode_is_split(&move.home->row))
        other = other_shard(&move.home->row, giver);
    if (other > 0)
        result = txn_shard(&move.txn, dir, other, &move.other);
    if (other > 0 && result == 0) {
        move.giver = giver == 0 ? move.home : move.other;
        move.taker = giver == 0 ? move.other : move.home;
        result = choose_names(&move);
    }
    if (other > 0 && result == 0)
        result = move_names(&move);
    txn_end(&move.txn);
    store_batch_fini(&move.names);
    return result < 0 ? result : other > 0;
}

/* The shard, which is in this group, gives what it has to give. -ERR_BUSY: time is over. */
static may_yield int give(struct meta_group *mg, uint64_t dir, uint32_t shard, uint64_t until_ns)
{
    const struct slice all = slice_of("/", 1); /* a lease on the directory covers it, no other */
    struct noted *giving = mem_zalloc(sizeof *giving);
    uint64_t turn_ns = env_now_ns();
    int result = 1;
    giving->dir = dir;
    list_push_back(&mg->splitter.giving, &giving->link);
    while (result > 0 && !mg->dead && env_now_ns() < until_ns) {
        lease_rest(&mg->service->leases, dir, env_now_ns()); /* other shards may be served here */
        const bool waits = env_now_ns() < mg->strangers_ns || is_leased(mg, dir, all); /* G1 */
        result = waits ? 1 : move_some(mg, dir, shard);
        const bool again = result == -ERR_TXN_ABORTED || result == -ERR_BUSY;
        if (waits || again || (result > 0 && env_now_ns() >= turn_ns + TURN_NS)) { /* G3 */
            rest(mg, waits ? LOOK_NS : PAUSE_NS);
            turn_ns = env_now_ns();
            result = 1;
        }
    }
    list_remove(&giving->link);
    mem_free(giving);
    return result > 0 ? -ERR_BUSY : result;
}

may_yield int op_shard_join(struct meta_op *op)
{
    if (op->req->shard == 0 || op->req->snapshot)
        return -ERR_CORRUPT_WIRE;
    int result = give(op->mg, op->req->ino, op->req->shard, env_now_ns() + GIVE_NS);
    return result == -ERR_BUSY ? 0 : result; /* the asker looks how far it is */
}

/* ---- what a directory needs ------------------------------------------------------------------ */

static const struct map_view *view_of(const struct meta_group *mg)
{
    return map_client_view(mg->service->map);
}

static bool is_of_two_sites(const struct meta_group *mg, const struct disk_inode *row)
{
    return map_view_sends(view_of(mg), row->volume) || map_view_receives(view_of(mg), row->volume);
}

static bool may_split(const struct meta_group *mg, uint64_t dir, const struct disk_inode *row)
{
    const struct map_view *view = view_of(mg);
    return S_ISDIR(row->mode) && !inode_is_split(row) && row->nlink > 0 && row->writer == 0 &&
           !(row->flags & DISK_INODE_SHALLOW) && dir != CFS_ROOT_INO &&
           view->header->node_count > 1 && view->header->meta_groups > 1 &&
           !map_view_volume_at(view, dir) && !is_of_two_sites(mg, row);
}

/* The next slots that have other primaries. Primaries are placed at random, so slots in a row would
 * give one server three shards and another one none. */
static struct shard_set choose_shards(const struct meta_group *mg, uint64_t dir)
{
    struct shard_set set = {0};
    uint32_t primaries[SHARDS_MAX], count = 0;
    for (uint32_t number = 0; number < SHARD_NUMBERS && count < SHARDS_MAX; number++) {
        uint32_t i = 0;
        primaries[count] = map_view_of_ino(view_of(mg), shard_ino(dir, number))->primary;
        while (primaries[i] != primaries[count])
            i++;
        if (i < count || (number > 0 && primaries[count] == 0))
            continue;
        shard_set_add(&set, number);
        count++;
    }
    return set;
}

static bool is_spread(const struct disk_inode *row)
{
    return row->split.border == shard_start(row->split.shards, 1);
}

/* Make the shards, or remove them if they are empty (S4). Clients have to ask others then. */
static may_yield int reshape(struct meta_group *mg, uint64_t dir, bool splits)
{
    for (;;) {
        struct meta_txn txn;
        struct txn_inode *inode;
        const struct shard_set shards = choose_shards(mg, dir);
        txn_begin(&txn, mg, SPLITTER_SESSION, env_now_ns() + META_OP_PATIENCE_NS);
        txn.asker.session = SPLITTER_SESSION; /* G4 */
        int result = txn_inode(&txn, dir, &inode);
        if (result == 0 && splits && shard_count(&shards) > 1 && may_split(mg, dir, &inode->row))
            result = shard_make_all(&txn, inode, &shards);
        else if (result == 0 && !splits)
            inode->dirty = inode_is_split(&inode->row);
        if (result == 0 && !txn_empty(&txn))
            result = txn_commit(&txn);
        txn_end(&txn);
        if (result != -ERR_LEASED)
            return result;
        result = recall_leases(mg, &txn.change, false);
        if (result < 0)
            return result;
    }
}

static may_yield int join_some(struct meta_group *mg, uint64_t dir, const struct disk_inode *home)
{
    if (home->split.border == SHARD_PLACES)
        return reshape(mg, dir, false);
    const struct wire_meta_req req = {.ino = dir,
                                      .shard = (uint8_t)shard_at(home, home->split.border)};
    struct map_ask call = {.type = RPC_SHARD_JOIN, .deadline_ns = env_now_ns() + 2 * GIVE_NS};
    struct wire_meta_rep rep;
    struct slice tail;
    int result = shard_ask(mg->service, &req, &call, &rep, &tail);
    map_ask_fini(&call);
    return result;
}

/* One step towards what the directory should be. 1: look again. */
static may_yield int look_after(struct meta_group *mg, uint64_t dir)
{
    const struct split_rules *rules = &mg->service->split_rules;
    struct disk_inode home, whole;
    struct meta_key key;
    uint64_t seen_seq = 0;
    key_of_ino(&key, mg->id, META_TABLE_INODE, dir);
    int result = meta_lock_wait(mg, key_slice(&key), false, env_now_ns() + META_OP_PATIENCE_NS);
    if (result == 0)
        result = group_get(mg->group, key_slice(&key), &home, sizeof home, &seen_seq);
    if (result != sizeof home || !inode_is_split(&home))
        return result == -ENOENT ? 0 : MIN(result, 0);
    whole = home;
    result = shard_ask_sum(mg->service, dir, (struct snapshot_id){0}, &whole);
    if (result < 0 || mg->dead)
        return result;
    const bool small = whole.entries < rules->small;
    const bool calm = file_time_at(group_wall_ns(mg->group)).ns >= whole.ctime.ns + rules->calm_ns;
    if ((small && calm) || is_of_two_sites(mg, &home)) {
        result = join_some(mg, dir, &home);
    } else if (!is_spread(&home)) {
        result = give(mg, dir, 0, env_now_ns() + GIVE_NS);
    } else {
        rest(mg, rules->calm_ns); /* also if it is large: requests start no fiber meanwhile */
        return small;
    }
    return result < 0 && result != -ERR_BUSY ? result : 1;
}

static may_yield void watch_fiber(void *arg)
{
    struct noted *watch = arg;
    struct meta_group *mg = watch->mg;
    const uint64_t dir = watch->dir;
    int result = 1;
    uint32_t failures = 0;
    while ((result != 0 || watch->again) && !mg->dead && failures < FAILURES_MAX) {
        watch->again = false;
        result = watch->splits ? reshape(mg, dir, true) : 0;
        watch->splits &= result < 0;
        if (result == 0 && !mg->dead)
            result = look_after(mg, dir);
        if (result == -ESTALE)
            break;
        failures = result < 0 ? failures + 1 : 0;
        if (result <= 0) /* also if it cannot be split now: not each create starts a fiber */
            rest(mg, RETRY_NS);
    }
    if (result < 0)
        log_debug("meta-split", "dir=%llx error=%s", (unsigned long long)dir, error_name(result));
    list_remove(&watch->link);
    mg->splitter.watched_count--;
    mem_free(watch);
    meta_group_put(mg);
}

static void watch(struct meta_group *mg, uint64_t dir, bool splits)
{
    struct splitter *splitter = &mg->splitter;
    struct noted *watch = find(&splitter->watched, dir);
    if (watch) {
        watch->splits |= splits;
        watch->again = true;
    }
    if (watch || mg->dead || splitter->watched_count == WATCHED_MAX)
        return;
    watch = mem_alloc(sizeof *watch);
    *watch = (struct noted){.mg = meta_group_get(mg), .dir = dir, .splits = splits};
    list_push_back(&splitter->watched, &watch->link);
    splitter->watched_count++;
    fiber_spawn("meta-split", watch_fiber, watch);
}

void splitter_reads(struct meta_group *mg, uint64_t dir, const struct disk_inode *row)
{
    if (row->split.index == 0 &&
        (!is_spread(row) || is_of_two_sites(mg, row) ||
         row->entries * row->split.shards < mg->service->split_rules.small))
        watch(mg, dir, false);
}

/* One mount alone gains nothing from more groups, however fast it is. */
static bool is_hot(struct meta_group *mg, uint64_t dir, uint64_t session)
{
    struct splitter_heat *heat = &mg->splitter.heats[hash_u64(dir) % SPLITTER_HEATS];
    const uint64_t now_ns = env_now_ns();
    if (heat->dir != dir || now_ns >= heat->since_ns + NS_PER_S)
        *heat = (struct splitter_heat){.dir = dir, .since_ns = now_ns, .session = session};
    heat->turns += heat->session != session;
    heat->session = session;
    return heat->turns >= mg->service->split_rules.hot;
}

void splitter_changes(struct meta_group *mg, uint64_t dir, const struct disk_inode *row,
                      uint64_t session)
{
    if (inode_is_split(row))
        splitter_reads(mg, dir, row);
    else if ((is_hot(mg, dir, session) || row->entries >= mg->service->split_rules.large) &&
             may_split(mg, dir, row))
        watch(mg, dir, true);
}

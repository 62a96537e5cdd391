/* SPDX-License-Identifier: MIT */
/* The trash: what is removed stays for a while.
 *
 * Problem. Who removes a file by mistake has lost it. A snapshot helps only if somebody took one
 * before. And a volume may have a million removed files, so they must cost no memory.
 *
 * Way. The map says for each volume how long removed files stay (map_volume.trash_s). There, the
 * record that takes the last name of an inode writes a row in TRASH instead of one in ORPHAN. The
 * inode keeps all that it has: bytes, attributes, rights. The row has its last name, and is in the
 * inode's group, so removing costs no more than before.
 *
 *     named --last name--> in the trash --time is over, or room is short--> orphan --> (none)
 *       ^                       |
 *       `-------- RESTORE ------'
 *
 * A name of a file that has others is noted in the same way, with its hash (link) in the key. The
 * inode need not be in the trash for that. If it is, and comes back by such a name, the row of its
 * last name becomes one of these. So all names that a tree had can be restored, in any order.
 *
 * A fiber of each group looks for those whose time is over, and makes them ordinary orphans. Keys
 * begin with the volume and the second of the removal, so it only reads what is due. It runs only
 * while there is something in the trash.
 *
 * Directories are in the trash, too. They were empty when they were removed. What had been in them
 * was removed before, and names them as its directory. So a tree is restored from the top, by the
 * one who asks for it (cmd/trash_admin.c).
 *
 * Room. Servers tell the map's leader with each heartbeat how much room they have, and whether they
 * have a trash. The answer says whether room is short anywhere. Then the oldest are given up: one,
 * then two, four and so on, until that is over. Until the trash is empty, a write that finds no
 * room is asked again by its client, rather than fail (group_host_makes_room).
 *
 * Who has reached a limit has his own oldest files given up. Each group looks how much of his it
 * has, and offers that. The steward of the limit says which groups give up how much (steward.c).
 * In a volume with a date (map/retain.c) nothing is given up before that.
 *
 * Invariants.
 * R1. An inode with nlink 0 has a row in ORPHAN or, with link 0, in TRASH, and never in both.
 * R2. The lock of an inode covers that row in TRASH. disk_inode.trashed says which row that is.
 * R3. Rows in TRASH are not in memory. How many orphans are made of them at once is limited.
 * R4. Rows of other names may be left when the inode is gone. They say nothing then.
 * R5. A group says that it gives for an owner until those files are deleted or open.
 *
 * Crash cases. A new primary looks through the trash from the start.
 *
 * Limits. Each group gives up its own oldest files, which are not the oldest of the cluster.
 *
 * Not here. Listing and restoring: op_trash.c. Deleting: reaper.c. */
#include "meta/trash.h"

#include <sys/stat.h>

#include "base/hash.h"
#include "base/log.h"
#include "base/plant.h"
#include "map/site.h"
#include "meta/open.h"
#include "meta/orphan.h"
#include "meta/quota.h"

enum {
    BATCH = 256,
    BACKLOG = 1024,  /* orphans in memory; then wait for the reaper, */
    REAP_TURNS = 40, /* for so many REAP_NS at most: they may be open */
    LATE_S = 60,     /* a row may be written so long after the second in its key */
};
#define LOOK_NS  (2 * NS_PER_S)
#define REAP_NS  (50 * NS_PER_MS)
#define OFFER_NS (10 * NS_PER_S)   /* so long an offer holds */
#define NEWS_NS  (300 * NS_PER_MS) /* a heartbeat */

static uint32_t second_of(struct file_time time)
{
    return (uint32_t)file_time_split(time).tv_sec;
}

/* ---- in and out ------------------------------------------------------------------------------ */

/* The row of an inode's last name. */
static void key_of(struct meta_key *key, const struct txn_inode *inode)
{
    const struct trash_id id = {inode->row.volume, inode->row.trashed, inode->ino, 0};
    key_trash(key, inode->group, &id);
}

static uint64_t link_of(uint64_t dir, struct slice name)
{
    return (hash_u64(dir) ^ name_hash(name)) >> 1 | 1;
}

void trash_add(const struct meta_op *op, struct meta_txn *txn, struct txn_inode *inode,
               const struct txn_dentry *was)
{
    const struct map_view *view = map_client_view(op->service->map);
    const struct map_volume *volume = map_view_volume(view, inode->row.volume);
    const struct disk_trash row = {.dir = was->dir, .since = op->now, .uid = op->cred.uid};
    const bool lives = !S_ISDIR(inode->row.mode) && inode->row.nlink > 0;
    uint8_t value[META_TRASH_MAX];
    struct meta_key key;
    if (lives && (inode->row.flags & DISK_INODE_LINKED) && inode->row.parent == was->dir &&
        map_view_sends(view, inode->row.volume))
        inode->row.parent = volume->root; /* Z4 of below.c */
    if (!volume || volume->trash_s == 0 || (lives && PLANT(META_TRASH_LAST_ONLY))) {
        if (!lives)
            orphan_add(txn, inode);
        return;
    }
    if (!lives) {
        inode->row.nlink = 0;
        inode->row.trashed = second_of(op->now);
        inode->dirty = true;
    }
    const struct trash_id id = {inode->row.volume, second_of(op->now), inode->ino,
                                lives ? link_of(was->dir, was->name) : 0};
    memcpy(value, &row, sizeof row);
    memcpy(value + sizeof row, was->name.data, was->name.bytes);
    key_trash(&key, inode->group, &id);
    txn_put(txn, key_slice(&key), slice_of(value, sizeof row + was->name.bytes));
    txn->trashes |= inode->group == txn->mg->id;
}

/* Returns how long the value was. */
static may_yield int take_row(struct meta_txn *txn, const struct meta_key *key,
                              uint8_t value[META_TRASH_MAX])
{
    int result = txn_lock_get(txn, key_slice(key), value, META_TRASH_MAX);
    if (result >= 0 && !PLANT(META_TRASH_STAYS))
        txn_del(txn, key_slice(key));
    return result == -ENOENT ? -ESTALE : result;
}

/* The inode leaves the trash. stays: its last name does not. */
static may_yield int take_inode(struct meta_txn *txn, struct txn_inode *inode, bool stays)
{
    uint8_t value[META_TRASH_MAX];
    struct disk_trash row;
    struct meta_key key;
    if (inode->row.nlink > 0 || inode->row.trashed == 0)
        return -ESTALE;
    key_of(&key, inode);
    int result = take_row(txn, &key, value);
    if (result < 0)
        return result;
    if (stays) {
        memcpy(&row, value, sizeof row);
        const struct slice name = slice_of(value + sizeof row, (size_t)result - sizeof row);
        const struct trash_id id = {inode->row.volume, inode->row.trashed, inode->ino,
                                    link_of(row.dir, name)};
        key_trash(&key, inode->group, &id);
        txn_put(txn, key_slice(&key), slice_of(value, (size_t)result));
    }
    inode->row.trashed = 0;
    inode->dirty = true;
    return 0;
}

int trash_take(struct meta_txn *txn, struct txn_inode *inode, struct file_time since, uint64_t link)
{
    const struct trash_id id = {inode->row.volume, second_of(since), inode->ino, link};
    uint8_t value[META_TRASH_MAX];
    struct meta_key key;
    if (link == 0)
        return take_inode(txn, inode, false);
    key_trash(&key, inode->group, &id);
    int result = take_row(txn, &key, value);
    if (result >= 0)
        result = inode->row.nlink > 0 ? 0 : take_inode(txn, inode, true);
    return result;
}

/* One of several names. The inode may be gone, so only the row is locked. */
static may_yield int give_up_link(struct meta_group *mg, const struct trash_id *id)
{
    uint8_t value[META_TRASH_MAX];
    struct meta_key key;
    struct meta_txn txn;
    key_trash(&key, mg->id, id);
    txn_begin(&txn, mg, 0, env_now_ns() + META_OP_PATIENCE_NS);
    int result = take_row(&txn, &key, value);
    if (result >= 0)
        result = txn_commit(&txn);
    txn_end(&txn);
    return result == -ESTALE ? 0 : result; /* somebody has restored it */
}

/* It is an ordinary orphan from now on. Nothing that others can see changes. */
static may_yield int give_up(struct meta_group *mg, const struct trash_id *id)
{
    uint8_t value[META_TRASH_MAX];
    struct txn_inode *inode;
    struct meta_key key;
    struct meta_txn txn;
    int result = store_reserve(group_store(mg->group), 0, STORE_FREES);
    if (result < 0 || id->link != 0)
        return result < 0 ? result : give_up_link(mg, id);
    key_trash(&key, mg->id, id);
    txn_begin(&txn, mg, 0, env_now_ns() + META_OP_PATIENCE_NS);
    result = txn_inode(&txn, id->ino, &inode);
    if (result == 0 && (inode->row.flags & DISK_INODE_RETAINED))
        result = -ESTALE; /* since a moment ago it stays */
    if (result == 0)
        result = txn_get(&txn, key_slice(&key), value, sizeof value);
    if (result >= 0) {
        txn_del(&txn, key_slice(&key));
        orphan_make(&txn, inode);
        inode->dirty = false;
        result = txn_commit(&txn);
    }
    if (result == 0)
        orphan_adopt_made(&txn);
    txn_end(&txn);
    return result == -ENOENT || result == -ESTALE ? 0 : result; /* somebody has restored it */
}

/* ---- the sweep ------------------------------------------------------------------------------- */

/* Up to BATCH rows of a volume, from one on, that were written before a second, the oldest first.
 * Returns how many. */
static may_yield int find_some(struct meta_group *mg, struct trash_id from, uint64_t before_s,
                               struct trash_id ids[BATCH])
{
    struct group_iter *iter = group_iter_new(mg->group);
    struct trash_id end = {.volume = from.volume + 1};
    struct meta_key key_from, key_end;
    struct slice key, value;
    uint64_t seen_seq = 0;
    int count = 0, result = 0;
    if (before_s <= UINT32_MAX)
        end = (struct trash_id){.volume = from.volume, .second = (uint32_t)before_s};
    key_trash(&key_from, mg->id, &from);
    key_trash(&key_end, mg->id, &end);
    group_iter_seek(iter, key_slice(&key_from));
    while (count < BATCH &&
           (result = group_iter_next(iter, key_slice(&key_end), &key, &value, &seen_seq)) > 0)
        ids[count++] = key_trash_id(key);
    group_iter_free(iter);
    return result < 0 ? result : count;
}

/* The oldest row of the first volume that has any, from a volume on. 1, or 0: there is none. */
static may_yield int find_oldest(struct meta_group *mg, uint32_t volume, struct trash_id *ret_id)
{
    struct group_iter *iter = group_iter_new(mg->group);
    const struct trash_id from = {.volume = volume};
    struct meta_key key_from, end;
    struct slice key, value;
    uint64_t seen_seq = 0;
    key_trash(&key_from, mg->id, &from);
    key_table_only(&end, mg->id, META_TABLE_TRASH + 1);
    group_iter_seek(iter, key_slice(&key_from));
    int result = group_iter_next(iter, key_slice(&end), &key, &value, &seen_seq);
    if (result == 1)
        *ret_id = key_trash_id(key);
    group_iter_free(iter);
    return result;
}

/* What is left in the trash. */
enum left { LEFT_NOTHING = 0, LEFT_SOME = 1, LEFT_RETAINED = 2 /* and nothing else */ };

static bool is_retained(const struct meta_group *mg, uint32_t volume)
{
    return map_view_retains(map_client_view(mg->service->map), volume);
}

/* What the volume has from before this second is due. */
static uint64_t due_before_s(const struct meta_group *mg, uint32_t volume)
{
    const struct map_volume *row = map_view_volume(map_client_view(mg->service->map), volume);
    uint32_t now_s = second_of(file_time_at(group_wall_ns(mg->group)));
    if (row && row->retain_s != 0)
        return 0;
    if (!row || row->root == 0 || row->trash_s == 0)
        return UINT64_MAX;
    uint32_t stays_s = PLANT(META_TRASH_EARLY) ? row->trash_s / 2 : row->trash_s;
    return now_s > stays_s ? now_s - stays_s : 0;
}

/* R3 */
static may_yield void await_reaper(const struct meta_group *mg, uint64_t most)
{
    for (uint32_t i = 0; i < REAP_TURNS && !mg->dead && mg->orphan_inodes.count > most; i++)
        fiber_sleep(REAP_NS);
}

static may_yield int sweep_volume(struct meta_group *mg, uint32_t volume)
{
    struct trash_id ids[BATCH];
    int count, locked;
    do {
        locked = 0;
        count = find_some(mg, (struct trash_id){.volume = volume}, due_before_s(mg, volume), ids);
        for (int i = 0; i < count; i++) {
            if (ids[i].second >= due_before_s(mg, volume))
                return 0; /* the volume's settings have changed meanwhile */
            int result = mg->dead ? -ERR_NOT_PRIMARY : give_up(mg, &ids[i]);
            if (result == -ERR_TXN_ABORTED)
                locked++; /* who has locked it may wait for the room of the others */
            else if (result < 0)
                return result;
        }
        await_reaper(mg, BACKLOG);
    } while (count == BATCH && locked < count);
    return MIN(count, 0);
}

/* Give up what is due. Returns enum left, or an error. LEFT_SOME: *ret_oldest is the oldest that
 * can be given up. */
static may_yield int sweep(struct meta_group *mg, struct trash_id *ret_oldest)
{
    struct trash_id id = {0};
    uint32_t volume = 0;
    int result, left = LEFT_NOTHING;
    while ((result = find_oldest(mg, volume, &id)) == 1) {
        volume = id.volume;
        result = sweep_volume(mg, volume);
        if (result == 0)
            result = find_oldest(mg, volume, &id);
        if (result <= 0)
            break;
        if (id.volume == volume && is_retained(mg, volume)) {
            left = left == LEFT_NOTHING ? LEFT_RETAINED : left;
        } else if (id.volume == volume && (left != LEFT_SOME || id.second < ret_oldest->second)) {
            *ret_oldest = id;
            left = LEFT_SOME;
        }
        volume++;
    }
    return result < 0 ? result : left;
}

/* The oldest ones of a volume, and no more than count. */
static may_yield int give_oldest(struct meta_group *mg, uint32_t volume, uint32_t count)
{
    const uint64_t before = mg->orphan_inodes.count;
    struct trash_id ids[BATCH];
    const int found = find_some(mg, (struct trash_id){.volume = volume}, UINT64_MAX, ids);
    int result = MIN(found, 0);
    for (int i = 0; i < found && count > 0 && result == 0; i++) {
        result = mg->dead ? -ERR_NOT_PRIMARY : give_up(mg, &ids[i]);
        count -= result == 0;
        if (result == -ERR_TXN_ABORTED)
            result = 0; /* who has locked it may wait for this very room */
    }
    if (result == 0)
        await_reaper(mg, before);
    return result;
}

/* Returns enum left, or an error. *gives: how many go if room is short. */
static may_yield int take_turn(struct meta_group *mg, uint32_t *gives)
{
    struct trash_id oldest;
    int result = find_oldest(mg, 0, &oldest);
    if (result != 1 || env_now_ns() < meta_grace_end_ns(mg)) /* the reaper waits, too */
        return result;
    result = sweep(mg, &oldest);
    if (result != LEFT_SOME || !group_room_is_short(mg->group)) {
        *gives = 1;
        return result;
    }
    result = give_oldest(mg, oldest.volume, *gives);
    *gives = MIN(2 * *gives, (uint32_t)BATCH);
    return result < 0 ? result : LEFT_SOME;
}

/* Until the next turn, which comes sooner if room is short. */
static may_yield void rest(const struct meta_group *mg)
{
    const uint64_t end_ns = env_now_ns() + LOOK_NS;
    do {
        fiber_sleep(NEWS_NS);
    } while (!mg->dead && env_now_ns() < end_ns && !group_room_is_short(mg->group));
}

static may_yield void sweep_fiber(void *arg)
{
    struct meta_group *mg = arg;
    uint32_t gives = 1, counts = 1;
    while (mg->trash_is_new && !mg->dead) {
        mg->trash_is_new = false;
        int result = take_turn(mg, &gives);
        if (result < 0)
            log_debug("meta-trash", "group=%u error=%s effect=\"tried again\"", mg->id,
                      error_name(result));
        mg->service->trashes += (result != LEFT_RETAINED) - counts; /* no room comes of that */
        counts = result != LEFT_RETAINED;
        if (result != LEFT_NOTHING) {
            rest(mg);
            mg->trash_is_new = true;
        }
    }
    mg->sweeping_trash = false;
    mg->service->trashes -= counts;
    meta_group_put(mg);
}

void trash_sweep(struct meta_group *mg)
{
    mg->trash_is_new = true;
    if (mg->sweeping_trash || mg->dead)
        return;
    mg->sweeping_trash = true;
    mg->service->trashes++;
    fiber_spawn("meta-trash", sweep_fiber, meta_group_get(mg));
}

/* ---- for who has reached his limit ----------------------------------------------------------- */

/* A pass over his files, the oldest first, until they make up an amount. */
struct pass {
    const struct trash_yielding *yielding;
    struct quota_amount goal;
    struct quota_amount found;
    uint32_t oldest_s; /* of his files; UINT32_MAX: he has none */
    bool gives;        /* they are given up */
};

static bool is_through(const struct pass *pass)
{
    return pass->found.inodes > 0 && quota_covers(&pass->found, &pass->goal);
}

/* 1: the row is of a file of his whose end makes room. 0: it is not. */
static may_yield int count_row(struct pass *pass, const struct trash_id *id)
{
    struct meta_group *mg = pass->yielding->mg;
    const struct quota_id *whose = &pass->yielding->whose;
    struct disk_inode row;
    struct meta_key key;
    uint64_t seen_seq = 0;
    if (id->link != 0)
        return 0;
    key_of_ino(&key, mg->id, META_TABLE_INODE, id->ino);
    const int result = group_get(mg->group, key_slice(&key), &row, sizeof row, &seen_seq);
    if (result != sizeof row)
        return result == -ENOENT ? 0 : MIN(result, 0);
    const struct usage_owner owner = {row.volume, row.uid, row.gid, row.project};
    if (!quota_counts_for(&owner, whose))
        return 0;
    pass->oldest_s = MIN(pass->oldest_s, id->second);
    if (mg->dead || meta_open_any(mg, id->ino))
        return mg->dead ? -ERR_NOT_PRIMARY : 0;
    pass->found.bytes += usage_of_inode(&row, true).bytes;
    pass->found.inodes++;
    return 1;
}

/* R5 */
static may_yield void await_end(const struct meta_group *mg, uint64_t ino)
{
    for (uint64_t ns = NS_PER_MS; !mg->dead && orphan_is_leaving(mg, ino);
         ns = MIN(2 * ns, REAP_NS))
        fiber_sleep(ns);
}

static may_yield int pass_batch(struct pass *pass, const struct trash_id *ids, int count)
{
    struct meta_group *mg = pass->yielding->mg;
    uint64_t given[BATCH];
    uint32_t given_count = 0;
    int result = 0;
    for (int i = 0; i < count && result >= 0 && !is_through(pass); i++) {
        result = count_row(pass, &ids[i]);
        if (result == 1 && pass->gives) {
            given[given_count++] = ids[i].ino;
            result = give_up(mg, &ids[i]);
        }
    }
    for (uint32_t i = 0; i < given_count; i++)
        await_end(mg, given[i]);
    return MIN(result, 0);
}

static may_yield int pass_run(struct pass *pass)
{
    const struct trash_yielding *yielding = pass->yielding;
    struct trash_id ids[BATCH], from = {yielding->whose.volume, yielding->from_s, 0, 0};
    pass->oldest_s = UINT32_MAX;
    while (!yielding->mg->dead && trash_gives_way(yielding->mg, from.volume)) {
        const int count = find_some(yielding->mg, from, UINT64_MAX, ids);
        const int result = count < 0 ? count : pass_batch(pass, ids, count);
        if (result < 0 || count < BATCH || is_through(pass))
            return result;
        from = ids[BATCH - 1];
        from.link++;
        fiber_yield();
    }
    return -ERR_CANCELED;
}

static may_yield void look(struct trash_yielding *yielding)
{
    const uint32_t now_s = second_of(file_time_at(group_wall_ns(yielding->mg->group)));
    struct pass pass = {.yielding = yielding, .goal = yielding->wanted};
    const int result = pass_run(&pass);
    yielding->offer = result == 0 ? pass.found : (struct quota_amount){0};
    yielding->oldest_s = pass.oldest_s;
    yielding->offered_ns = env_now_ns();
    if (result == 0)
        yielding->from_s = MIN(pass.oldest_s, now_s > LATE_S ? now_s - LATE_S : 0);
}

static may_yield void yield_fiber(void *arg)
{
    struct trash_yielding *yielding = arg;
    struct meta_group *mg = yielding->mg;
    while (!mg->dead && (yielding->looks || yielding->gives)) {
        struct pass pass = {
            .yielding = yielding, .goal = yielding->share, .gives = yielding->gives};
        yielding->looks = false;
        if (pass.gives)
            (void)pass_run(&pass); /* he asks again */
        if (!mg->dead)
            look(yielding);
        if (pass.gives)
            yielding->gives = false;
    }
    yielding->runs = false;
    meta_group_put(mg);
}

bool trash_gives_way(const struct meta_group *mg, uint32_t volume)
{
    const struct map_volume *row = map_view_volume(map_client_view(mg->service->map), volume);
    return row && row->trash_s > 0 && row->retain_s == 0;
}

void trash_yield(struct meta_group *mg, struct trash_yielding *yielding,
                 const struct wire_quota_tell_req *told)
{
    if (mg->dead || !trash_gives_way(mg, told->whose.volume))
        return;
    if (told->lacks && !yielding->gives) {
        yielding->share = told->share;
        yielding->gives = true;
    }
    if (told->wanted.bytes > 0 || told->wanted.inodes > 0) {
        yielding->wanted = told->wanted;
        yielding->looks = true;
    }
    if (yielding->runs || !(yielding->looks || yielding->gives))
        return;
    yielding->mg = meta_group_get(mg);
    yielding->whose = told->whose;
    yielding->runs = true;
    fiber_spawn("meta-yield", yield_fiber, yielding);
}

void trash_offer(const struct trash_yielding *yielding, struct wire_quota_tell_rep *reply)
{
    reply->gives = yielding->gives;
    reply->oldest_s = yielding->oldest_s;
    if (env_now_ns() < yielding->offered_ns + OFFER_NS)
        reply->offer = yielding->offer;
}

bool meta_has_trash(const struct meta_service *service)
{
    return service->trashes > 0;
}

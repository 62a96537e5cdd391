/* SPDX-License-Identifier: MIT */
/* Clones: volumes that begin as a snapshot of another one, and then go their own way.
 *
 * Problem. A clone of a million files has to be there at once. It must not cost what it does not
 * change, and neither of the two may see what the other one does later.
 *
 * Way. A clone has inodes of its own, made where somebody looks. An inode is *shallow* at
 * first: its row is there, but a directory's names, or a file's objects, are still only in the
 * origin. Whoever needs them has the inode filled.
 *
 *     origin, snapshot 4     /            a/   b        inodes 1, 5, 6
 *     clone: made            /(shallow)                 inode 20
 *     clone: ls /            /            a/(shallow) b(shallow)    20, 21, 22
 *     clone: cat /b          /            a/(shallow) b
 *
 * The names of a directory come by READDIR as of the snapshot. For each one, the group that has the
 * origin's inode makes the clone's: in the same slot, so an inode's rows are copied within a group.
 * A file's objects are copied by the servers of data among themselves. Where copies can share
 * blocks, these do.
 *
 * Invariants.
 * K1. A row of CLONED says what an inode of the origin has become in a clone. So a repetition, or
 *     another name of the same file, finds what is there.
 * K2. A shallow inode does not change; it is filled first. So what snapshots of the clone keep of
 *     it (past.c) is whole. Only a file that goes with its last name needs no bytes for that, if
 *     the clone has no snapshots.
 * K3. What is filled in counts as old as the clone: rows and blocks are born before its first
 *     snapshot, whenever they come.
 * K4. An inode is durable before a name in another group leads to it, and a directory before
 *     another group makes something below it. If a loss of all power takes the names, the directory
 *     is still shallow, and K1 finds the inodes again.
 * K5. The snapshot stays for as long as the clone has a directory.
 * K6. Nobody waits for the lock of an inode while he has clone_mutex. The inode may be of a clone
 *     itself: its fill has the lock, and needs the mutex.
 * K7. A file's row says on media that it is filled, before its objects change. Else a cold start
 *     would bring a second fill. That one would undo writes, and give snapshots some blocks twice.
 * K8. A removal marks the snapshot, and then looks for clones in the map. A clone is put into all
 *     maps (W7 in map/machine_volume.c), and then looks for that mark. So one sees the other.
 *
 * Crash cases. A fill that was cut short leaves the inode shallow, and is done again: it finds the
 * inodes that it made (K1), and writes the same names and bytes. Its requests to data are numbered
 * as truncations are, so what a former primary still sends comes too late (Q4 of relocate.c).
 *
 * Limits. The first look into a directory waits until all its names are there. A file is filled
 * when it is opened, as a whole. On a full store nothing can be filled, so what nobody has looked
 * at yet cannot be read there (ENOSPC). It can be read in the snapshot. */
#include "meta/clone.h"

#include <sys/stat.h>

#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "data/data.h"
#include "env/gather.h"
#include "meta/op.h"
#include "meta/past.h"
#include "meta/relocate.h"
#include "meta/shard.h"

enum {
    RECORD_BYTES = 24 << 10,
    RECORD_INODES = 15, /* each may have another owner (usage.h) */
    CLONES_MAX = 512,
    LANES = 16,
};
#define ASK_NS (8 * NS_PER_S)

/* An inode that is being filled. */
struct clone_filling {
    struct list link; /* in mg->fillings, until it is done */
    struct meta_group *mg;
    uint64_t ino;
    uint32_t users; /* who wait for it, and the fiber that does it */
    bool done;
    int result;
};

/* ---- rows ------------------------------------------------------------------------------------ */

/* Append rows that are as old as the clone (K3), and begin anew with an empty batch. */
static may_yield int append_old(struct meta_group *mg, struct store_batch *batch,
                                uint64_t *seen_seq)
{
    const struct meta_record record = {.batch = batch, .is_old = true};
    uint64_t seq;
    if (batch->count == 0)
        return 0;
    int result = meta_append_after(mg, &record, &seq);
    if (result == 0)
        *seen_seq = MAX(*seen_seq, seq);
    store_batch_reset(batch);
    return result;
}

static may_yield int reserve(struct meta_group *mg)
{
    int result = store_reserve(group_store(mg->group), 0, STORE_GROWS);
    return result == 0 ? group_wait_space(mg->group, false) : result;
}

/* ---- inodes of the clone: in the group of the origin's
 * ----------------------------------------- */

/* CLONE at work. */
struct making {
    struct meta_op *op; /* it names the origin's snapshot */
    struct store_batch batch;
    uint32_t inodes; /* in the batch */
    uint64_t ino;    /* being made */
};

static may_yield int new_number(struct meta_group *mg, uint64_t like, uint64_t *ret_ino)
{
    struct disk_inode row;
    struct meta_key key;
    uint64_t seen_seq = 0;
    if (!(like & META_INO_DIR))
        return meta_ino_new(mg, ino_slot(like), ret_ino);
    for (;;) { /* who makes another one here in this moment has another one of 2^50 numbers */
        *ret_ino = (uint64_t)ino_slot(like) << META_INO_BITS | META_INO_DIR |
                   (random_u64(&mg->random) & (META_INO_DIR - 1));
        key_of_ino(&key, mg->id, META_TABLE_INODE, *ret_ino);
        int result = group_get(mg->group, key_slice(&key), &row, sizeof row, &seen_seq);
        if (result < 0)
            return result == -ENOENT ? 0 : result;
    }
}

static may_yield int copy_xattr(void *context, struct slice live, struct slice value)
{
    struct making *making = context;
    struct meta_key key = {.bytes = live.bytes};
    memcpy(key.data, live.data, live.bytes);
    be64_store(key.data + META_KEY_PREFIX, making->ino);
    store_batch_put(&making->batch, key_slice(&key), value);
    return making->batch.used < RECORD_BYTES
               ? 0
               : append_old(making->op->mg, &making->batch, &making->op->seen_seq);
}

static may_yield int copy_inline(struct making *making, uint64_t ino, const struct disk_inode *row)
{
    struct meta_op *op = making->op;
    uint8_t bytes[META_INLINE_MAX];
    struct meta_key key;
    if (!((row->flags & ATTR_INLINE) || S_ISLNK(row->mode)) || row->size == 0)
        return 0;
    key_of_ino(&key, op->mg->id, META_TABLE_INLINE, ino);
    int result = past_get(op, key_slice(&key), bytes, sizeof bytes);
    if (result < 0 || (uint64_t)result != row->size)
        return result < 0 && result != -ENOENT ? result : -ERR_CORRUPT_DISK;
    key_of_ino(&key, op->mg->id, META_TABLE_INLINE, making->ino);
    store_batch_put(&making->batch, key_slice(&key), slice_of(bytes, (size_t)result));
    return 0;
}

static bool lacks_something(const struct disk_inode *row)
{
    if (S_ISDIR(row->mode))
        return row->entries > 0;
    return S_ISREG(row->mode) && !(row->flags & ATTR_INLINE) && row->size > 0;
}

/* The rows of the clone's inode. The origin's is locked, so all that is read of it fits
 * together. */
static may_yield int make_inode(struct making *making, uint64_t ino)
{
    struct meta_op *op = making->op;
    const struct wire_meta_req *req = op->req;
    struct disk_origin origin = {.ino = ino, .volume = req->volume, .snapshot = req->snapshot};
    struct disk_inode row;
    struct meta_key key;
    int result = past_inode(op, ino, &row);
    if (result == 0 && inode_is_split(&row))
        result =
            shard_ask_sum(op->service, ino, (struct snapshot_id){req->volume, req->snapshot}, &row);
    if (result == 0)
        result = new_number(op->mg, ino, &making->ino);
    if (result == 0)
        result = copy_inline(making, ino, &row);
    if (result == 0 && row.xattr_rows > 0)
        result = past_each_xattr(op, ino, copy_xattr, making);
    if (result < 0)
        return result;
    const bool shallow = lacks_something(&row);
    origin.place = row.place;
    row.volume = (uint32_t)req->size;
    row.parent = req->ino2;
    row.place = relocate_new(op->service, row.volume);
    row.place.spread = file_spread(ino, &origin.place);
    if (row.writer != 0) /* its last block may have bytes whose size came after the snapshot */
        row.life = DISK_INODE_NO_LIFE;
    row.writer = row.promised = row.ahead = 0;
    if (S_ISDIR(row.mode))
        row.below = (struct disk_usage){0}; /* nothing is, yet */
    row.born = row.trashed = 0;
    row.flags &= ~(DISK_INODE_SHALLOW | DISK_INODE_NAMELESS);
    row.flags |= DISK_INODE_NEW | (shallow ? DISK_INODE_SHALLOW : 0);
    if (shallow) {
        key_of_ino(&key, op->mg->id, META_TABLE_SHALLOW, making->ino);
        store_batch_put(&making->batch, key_slice(&key), slice_of(&origin, sizeof origin));
    }
    key_of_ino(&key, op->mg->id, META_TABLE_INODE, making->ino);
    store_batch_put(&making->batch, key_slice(&key), slice_of(&row, sizeof row));
    key_cloned(&key, op->mg->id, row.volume, ino);
    store_batch_put(&making->batch, key_slice(&key), slice_of(&making->ino, sizeof making->ino));
    bool other_names = !S_ISDIR(row.mode) && row.nlink > 1; /* perhaps in the same request */
    if (making->batch.used < RECORD_BYTES && ++making->inodes < RECORD_INODES && !other_names)
        return 0;
    making->inodes = 0;
    return append_old(op->mg, &making->batch, &op->seen_seq);
}

/* K1. -ENOENT: it has not been made. */
static may_yield int find_made(struct meta_op *op, uint64_t ino, uint64_t *ret_ino)
{
    struct meta_key key;
    key_cloned(&key, op->mg->id, (uint32_t)op->req->size, ino);
    int result = group_get(op->mg->group, key_slice(&key), ret_ino, sizeof *ret_ino, &op->seen_seq);
    return MIN(result, 0);
}

/* K6. 1: others have had the mutex meanwhile. They find all that was made before. */
static may_yield int lock_origin(struct making *making, struct meta_locks *locks, uint64_t ino)
{
    struct meta_op *op = making->op;
    struct meta_key key;
    if (ino == op->req->ino2)
        return 0; /* it is being filled: who asks has locked it */
    key_of_ino(&key, op->mg->id, META_TABLE_INODE, ino);
    int result = meta_lock_take(locks, key_slice(&key), env_now_ns());
    if (result != -ERR_TXN_ABORTED)
        return result;
    making->inodes = 0;
    result = append_old(op->mg, &making->batch, &op->seen_seq);
    if (result < 0)
        return result;
    fiber_mutex_unlock(&op->mg->clone_mutex);
    result = meta_lock_take(locks, key_slice(&key), op->deadline_ns);
    fiber_mutex_lock(&op->mg->clone_mutex);
    return op->mg->dead ? -ERR_NOT_PRIMARY : result < 0 ? result : 1;
}

static may_yield int find_or_make(struct making *making, uint64_t ino, uint64_t *ret_ino)
{
    struct meta_op *op = making->op;
    struct meta_locks locks;
    uint32_t group;
    int result = find_made(op, ino, ret_ino);
    if (result != -ENOENT)
        return result;
    if (meta_group_of_ino(op->service, ino, &group) < 0 || group != op->mg->id)
        return -ERR_STALE_MAP;
    meta_locks_init(&locks, op->mg);
    result = lock_origin(making, &locks, ino);
    if (result >= 0)
        result = result == 1 ? find_made(op, ino, ret_ino) : -ENOENT;
    if (result == -ENOENT) {
        result = make_inode(making, ino);
        *ret_ino = making->ino;
    }
    meta_locks_release(&locks);
    return result == -ERR_TXN_ABORTED ? -ERR_BUSY : result;
}

static may_yield int make_all(struct meta_op *op)
{
    struct making making = {.op = op};
    uint64_t ino, made = 0;
    int result = reserve(op->mg);
    store_batch_init(&making.batch);
    for (uint32_t at = 0; at < op->value.bytes && result == 0; at += sizeof ino) {
        memcpy(&ino, (const uint8_t *)op->value.data + at, sizeof ino);
        result = find_or_make(&making, ino, &made);
        memcpy(peer_bytes_add(&op->tail, sizeof made), &made, sizeof made);
    }
    if (result == 0)
        result = append_old(op->mg, &making.batch, &op->seen_seq);
    store_batch_fini(&making.batch);
    return result;
}

may_yield int op_clone(struct meta_op *op)
{
    struct meta_group *mg = op->mg;
    uint32_t group;
    if (op->req->snapshot == 0)
        return clone_fill(mg, op->req->ino, op->deadline_ns);
    if (op->value.bytes == 0 || op->value.bytes % sizeof(uint64_t) != 0 ||
        op->value.bytes / sizeof(uint64_t) > CLONES_MAX)
        return -ERR_CORRUPT_WIRE;
    fiber_mutex_lock(&mg->clone_mutex);
    int result = mg->dead ? -ERR_NOT_PRIMARY : make_all(op);
    fiber_mutex_unlock(&mg->clone_mutex);
    if (result == 0)
        result = meta_group_of_ino(op->service, op->req->ino2, &group);
    if (result == 0 && group != mg->id && !PLANT(META_CLONE_UNFLUSHED)) /* K4 */
        result = group_flush(mg->group);
    return result;
}

/* ---- names
 * ------------------------------------------------------------------------------------ */

/* Names of the origin's directory, a page at a time. */
struct clone_name {
    struct wire_dirent head; /* its ino: of the origin, */
    uint64_t ino;            /* and of the clone; 0: not known yet */
    const char *name;        /* in the page */
};
struct naming {
    struct meta_group *mg;
    uint64_t dir; /* of the clone */
    uint32_t volume;
    const struct disk_origin *origin;
    uint64_t entries;
    uint32_t subdirs;
    bool durable; /* the directory is */
    uint64_t seen_seq;
    uint32_t count;
    struct clone_name names[CLONES_MAX];
};

/* Ask a server, and have its answer at hand until map_ask_fini. */
static may_yield int ask(const struct naming *naming, struct map_ask *ask,
                         struct wire_meta_rep *rep, struct slice *tail)
{
    int result = map_ask(&naming->mg->service->asker, ask);
    if (result >= 0 &&
        (!rpc_reply_body(&ask->rpc, rep, sizeof *rep, tail) || rep->tail_bytes > tail->bytes))
        result = -ERR_CORRUPT_WIRE;
    return MIN(result, 0);
}

/* Have one group make what it has of the names, those that are in the list. */
static may_yield int ask_group(struct naming *naming, uint32_t group, const uint32_t *list,
                               uint32_t count)
{
    uint64_t inos[CLONES_MAX] = {0};
    const struct wire_meta_req req = {
        .ino = naming->names[list[0]].head.ino,
        .ino2 = naming->dir,
        .size = naming->volume,
        .volume = naming->origin->volume,
        .snapshot = naming->origin->snapshot,
        .value_bytes = count * (uint32_t)sizeof inos[0],
    };
    struct wire_meta_rep rep;
    struct slice tail;
    struct map_ask call = {
        .type = RPC_CLONE,
        .route = MAP_ROUTE_GROUP,
        .group = group,
        .body = &req,
        .tail = {slice_of(inos, req.value_bytes)},
        .deadline_ns = env_now_ns() + ASK_NS,
    };
    for (uint32_t i = 0; i < count; i++)
        inos[i] = naming->names[list[i]].head.ino;
    int result = ask(naming, &call, &rep, &tail);
    if (result == 0 && rep.tail_bytes != req.value_bytes)
        result = -ERR_CORRUPT_WIRE;
    for (uint32_t i = 0; i < count && result == 0; i++)
        memcpy(&naming->names[list[i]].ino, (const uint8_t *)tail.data + i * sizeof inos[0],
               sizeof inos[0]);
    map_ask_fini(&call);
    return result;
}

static may_yield int find_inodes(struct naming *naming)
{
    uint32_t list[CLONES_MAX];
    for (uint32_t i = 0; i < naming->count; i++) {
        uint32_t group, other, count = 0;
        if (naming->names[i].ino != 0)
            continue;
        int result = meta_group_of_ino(naming->mg->service, naming->names[i].head.ino, &group);
        for (uint32_t j = i; j < naming->count && result == 0; j++) {
            result = meta_group_of_ino(naming->mg->service, naming->names[j].head.ino, &other);
            if (other == group)
                list[count++] = j;
        }
        if (result == 0 && group != naming->mg->id && !naming->durable) { /* K4 */
            result = group_flush(naming->mg->group);
            naming->durable = result == 0;
        }
        if (result == 0)
            result = ask_group(naming, group, list, count);
        if (result < 0)
            return result;
    }
    return 0;
}

static may_yield int put_names(struct naming *naming)
{
    struct meta_group *mg = naming->mg;
    struct store_batch batch;
    struct meta_key key;
    int result = 0;
    store_batch_init(&batch);
    for (uint32_t i = 0; i < naming->count && result == 0; i++) {
        const struct clone_name *name = &naming->names[i];
        const struct disk_dentry row = {.ino = name->ino, .mode = name->head.mode};
        key_dentry(&key, mg->id, naming->dir, slice_of(name->name, name->head.name_bytes));
        store_batch_put(&batch, key_slice(&key), slice_of(&row, sizeof row));
        naming->subdirs += S_ISDIR(row.mode);
        if (batch.used >= RECORD_BYTES)
            result = append_old(mg, &batch, &naming->seen_seq);
    }
    if (result == 0)
        result = append_old(mg, &batch, &naming->seen_seq);
    store_batch_fini(&batch);
    naming->entries += naming->count;
    return result;
}

/* Names up to the room of the list. *cookie: from there on, others are left. */
static int take_page(struct naming *naming, struct slice page, uint64_t *cookie)
{
    struct reader reader;
    reader_init(&reader, page.data, page.bytes);
    naming->count = 0;
    while (reader_left(&reader) > 0 && naming->count < CLONES_MAX) {
        struct clone_name *name = &naming->names[naming->count++];
        reader_copy(&reader, &name->head, sizeof name->head);
        name->name = reader_take(&reader, (uint32_t)round_up(name->head.name_bytes, 8));
        (void)reader_take(&reader, name->head.attr_bytes);
        name->ino = 0;
        if (!reader_ok(&reader) || name->head.ino == 0 || name->head.name_bytes == 0 ||
            name->head.name_bytes > META_NAME_MAX)
            return -ERR_CORRUPT_WIRE;
        *cookie = name->head.cookie;
    }
    return 0;
}

static may_yield int fill_names(struct naming *naming)
{
    struct wire_meta_req req = {
        .flags = META_CRED_CHECKED,
        .ino = naming->origin->ino,
        .size = 16 << 10, /* not more names than the list takes */
        .volume = naming->origin->volume,
        .snapshot = naming->origin->snapshot,
    };
    struct wire_meta_rep rep = {0};
    int result = 0;
    while (result == 0 && !rep.eof) {
        struct slice tail;
        struct map_ask call = {.type = RPC_READDIR, .deadline_ns = env_now_ns() + ASK_NS};
        result = shard_ask_page(naming->mg->service, &req, &call, &rep, &tail);
        req.offset = rep.cookie;
        if (result == 0)
            result = take_page(naming, slice_of(tail.data, rep.tail_bytes), &req.offset);
        if (result == 0)
            result = find_inodes(naming);
        if (result == 0)
            result = put_names(naming);
        map_ask_fini(&call);
    }
    return result;
}

/* A directory gets its names. */
static may_yield int fill_dir(struct meta_group *mg, uint64_t ino, const struct disk_origin *origin,
                              struct disk_inode *row)
{
    struct naming *naming = mem_alloc(sizeof *naming);
    *naming = (struct naming){.mg = mg, .dir = ino, .volume = row->volume, .origin = origin};
    int result = fill_names(naming);
    row->entries = naming->entries;
    row->nlink = 2 + naming->subdirs;
    mem_free(naming);
    return result;
}

/* ---- bytes
 * ------------------------------------------------------------------------------------ */

struct copying {
    struct meta_group *mg;
    uint64_t ino;
    const struct disk_inode *row;
    const struct disk_origin *origin;
};

/* Groups of data want the requests for an inode in their order, so each group is of one lane. */
static may_yield int copy_lane(void *context, uint32_t lane)
{
    const struct copying *copying = context;
    struct meta_service *service = copying->mg->service;
    const struct disk_inode *row = copying->row;
    const struct disk_origin *origin = copying->origin;
    const uint32_t objects = (uint32_t)div_up(row->size, (uint64_t)OBJECT_BYTES);
    int result = 0;
    for (uint32_t i = 0; i < objects && result == 0; i++) {
        const struct file_id to = file_object(copying->ino, row->volume, &row->place, i);
        const uint64_t left = row->size - (uint64_t)i * OBJECT_BYTES;
        const uint64_t deadline_ns = env_now_ns() + META_DATA_PATIENCE_NS;
        uint32_t group = 0;
        result = map_wait_object(service->map, to, i, deadline_ns, &group);
        if (result < 0 || group % LANES != lane)
            continue;
        const struct data_request request = {
            .type = RPC_OBJ_COPY,
            .file = to,
            .index = i,
            .bytes = (uint32_t)MIN(round_up(left, DATA_BLOCK_BYTES), (uint64_t)OBJECT_BYTES),
            .from = file_object(origin->ino, origin->volume, &origin->place, i),
            .from_snapshot = origin->snapshot,
            .order = meta_data_order(copying->mg),
            .old = true,
            .durable = true,
        };
        result = data_call(&service->asker, &request, (struct buf_slice){0}, deadline_ns);
    }
    return result;
}

/* A file gets its objects. */
static may_yield int fill_file(struct meta_group *mg, uint64_t ino,
                               const struct disk_origin *origin, const struct disk_inode *row)
{
    struct copying copying = {mg, ino, row, origin};
    /* It may be shallow itself. Its number is of the same slot, so it is served here, too. */
    int result = clone_fill(mg, origin->ino, env_now_ns() + ASK_NS);
    if (result == 0)
        result =
            gather_each(LANES, (struct gather_width){"meta-clone", LANES}, copy_lane, &copying);
    return result;
}

/* ---- filling
 * ---------------------------------------------------------------------------------- */

/* The inode is locked, so its row stays as it is. */
static may_yield int fill_locked(struct meta_group *mg, uint64_t ino)
{
    struct disk_origin origin;
    struct disk_inode row;
    struct meta_key key, shallow;
    struct store_batch batch;
    uint64_t seen_seq = 0;
    key_of_ino(&key, mg->id, META_TABLE_INODE, ino);
    key_of_ino(&shallow, mg->id, META_TABLE_SHALLOW, ino);
    int result = group_get(mg->group, key_slice(&key), &row, sizeof row, &seen_seq);
    if (result != sizeof row || !(row.flags & DISK_INODE_SHALLOW))
        return result == -ENOENT ? 0 : MIN(result, 0);
    result = group_get(mg->group, key_slice(&shallow), &origin, sizeof origin, &seen_seq);
    if (result != sizeof origin)
        return result < 0 && result != -ENOENT ? result : -ERR_CORRUPT_DISK;
    result = reserve(mg);
    if (result == 0)
        result = S_ISDIR(row.mode) ? fill_dir(mg, ino, &origin, &row)
                                   : fill_file(mg, ino, &origin, &row);
    if (result < 0)
        return result;
    store_batch_init(&batch);
    row.flags &= ~(DISK_INODE_SHALLOW | DISK_INODE_NEW | DISK_INODE_QUIET);
    store_batch_put(&batch, key_slice(&key), slice_of(&row, sizeof row));
    store_batch_del(&batch, key_slice(&shallow));
    result = append_old(mg, &batch, &seen_seq);
    store_batch_fini(&batch);
    if (result == 0)
        result = meta_wait(mg, seen_seq);
    return result < 0 || S_ISDIR(row.mode) ? result : group_flush(mg->group); /* K7 */
}

static void filling_unuse(struct clone_filling *filling)
{
    if (--filling->users == 0)
        mem_free(filling);
}

static may_yield void fill_fiber(void *arg)
{
    struct clone_filling *filling = arg;
    struct meta_group *mg = filling->mg;
    struct meta_locks locks;
    struct meta_key key;
    key_of_ino(&key, mg->id, META_TABLE_INODE, filling->ino);
    meta_locks_init(&locks, mg);
    int result = -ERR_TXN_ABORTED;
    while (result == -ERR_TXN_ABORTED && !mg->dead) /* others change it: they end */
        result = meta_lock_take(&locks, key_slice(&key), env_now_ns() + META_LOCK_PATIENCE_NS);
    if (result == 0)
        result = fill_locked(mg, filling->ino);
    meta_locks_release(&locks);
    if (result < 0)
        log_info("meta-clone", "ino=%llx error=%s effect=\"tried again when it is needed\"",
                 (unsigned long long)filling->ino, error_name(result));
    filling->result = mg->dead ? -ERR_NOT_PRIMARY : result;
    filling->done = true;
    list_remove(&filling->link);
    waitq_wake_all(&mg->filled);
    filling_unuse(filling);
    meta_group_put(mg);
}

static struct clone_filling *filling_of(struct meta_group *mg, uint64_t ino)
{
    struct clone_filling *filling;
    list_for_each (filling, &mg->fillings, link) {
        if (filling->ino == ino)
            return filling;
    }
    filling = mem_zalloc(sizeof *filling);
    *filling = (struct clone_filling){.mg = meta_group_get(mg), .ino = ino, .users = 1};
    list_init(&filling->link);
    list_push_back(&mg->fillings, &filling->link);
    fiber_spawn("meta-clone", fill_fiber, filling);
    return filling;
}

int clone_fill(struct meta_group *mg, uint64_t ino, uint64_t deadline_ns)
{
    struct disk_inode row;
    struct meta_key key;
    uint64_t seen_seq = 0;
    key_of_ino(&key, mg->id, META_TABLE_INODE, ino);
    int result = group_get(mg->group, key_slice(&key), &row, sizeof row, &seen_seq);
    if (result != sizeof row || !(row.flags & DISK_INODE_SHALLOW))
        return result == -ENOENT ? 0 : MIN(result, 0);
    if (mg->dead)
        return -ERR_NOT_PRIMARY;
    struct clone_filling *filling = filling_of(mg, ino);
    filling->users++;
    while (!filling->done && env_now_ns() < deadline_ns)
        (void)waitq_wait(&mg->filled, deadline_ns);
    result = filling->done ? filling->result : -ERR_BUSY;
    filling_unuse(filling);
    return result;
}

int clone_fill_any(struct meta_group *mg, uint64_t ino, uint64_t deadline_ns)
{
    const struct wire_meta_req req = {.ino = ino};
    struct map_ask ask = {.type = RPC_CLONE,
                          .route = MAP_ROUTE_INO,
                          .ino = ino,
                          .body = &req,
                          .deadline_ns = deadline_ns};
    uint32_t group;
    int result = meta_group_of_ino(mg->service, ino, &group);
    if (result < 0 || group == mg->id)
        return result < 0 ? result : clone_fill(mg, ino, deadline_ns);
    result = map_ask(&mg->service->asker, &ask);
    map_ask_fini(&ask);
    return MIN(result, 0);
}

/* ---- transactions
 * ------------------------------------------------------------------------------ */

int clone_lacks(struct meta_txn *txn, const struct txn_inode *inode)
{
    txn->shallow = inode->ino;
    return -ERR_SHALLOW;
}

int clone_check(struct meta_txn *txn)
{
    for (uint32_t i = 0; i < txn->inode_count; i++) {
        const struct txn_inode *inode = &txn->inodes[i];
        const struct disk_inode *row = &inode->row;
        bool goes = row->nlink == 0 && snapshots_newest(&txn->mg->snapshots, row->volume) == 0;
        if (inode->dirty && !inode->quiet && inode->shallow && !goes &&
            !PLANT(META_SHALLOW_CHANGED))
            return clone_lacks(txn, inode); /* K2 */
    }
    return 0;
}

/* ---- volumes
 * ----------------------------------------------------------------------------------- */

int clone_begin(struct meta_txn *txn, struct txn_inode *dir, const struct map_volume *volume)
{
    const struct map_view *view = map_client_view(txn->mg->service->map);
    const struct map_volume *from = map_view_volume(view, volume->origin);
    const struct snapshot_id id = {volume->origin, volume->origin_snapshot};
    struct meta_key key;
    if (id.number == 0)
        return 0;
    if (!from || from->root == 0 || !snapshots_have(&txn->mg->snapshots, id))
        return -ESTALE;
    const struct disk_origin origin = {
        .ino = from->root, .volume = id.volume, .snapshot = id.number};
    key_of_ino(&key, dir->group, META_TABLE_SHALLOW, dir->ino);
    txn_put(txn, key_slice(&key), slice_of(&origin, sizeof origin));
    dir->row.flags |= DISK_INODE_SHALLOW;
    return 0;
}

/* One record's worth of rows from *from on. 1: there may be more, and *from is the next one. */
static may_yield int forget_some(struct meta_group *mg, uint32_t volume, struct meta_key *from)
{
    struct group_iter *iter = group_iter_new(mg->group);
    struct meta_key end;
    struct store_batch batch;
    struct slice key, value;
    uint64_t seen_seq = 0, seq;
    int result;
    key_cloned(&end, mg->id, volume + 1, 0);
    store_batch_init(&batch);
    group_iter_seek(iter, key_slice(from));
    while ((result = group_iter_next(iter, key_slice(&end), &key, &value, &seen_seq)) > 0 &&
           batch.used < RECORD_BYTES)
        store_batch_del(&batch, key);
    if (result > 0) {
        from->bytes = key.bytes;
        memcpy(from->data, key.data, key.bytes);
    }
    group_iter_free(iter);
    int appended = result >= 0 && batch.count > 0 ? meta_append(mg, &batch, &seq) : 0;
    store_batch_fini(&batch);
    return appended < 0 ? appended : result;
}

static bool is_gone(const struct map_volume *volume)
{
    return volume->root == 0 && volume->origin_snapshot != 0;
}

static uint32_t count_gone(const struct map_view *view)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < view->header->volume_count; i++)
        count += is_gone(&view->volumes[i]);
    return count;
}

static may_yield void tidy_fiber(void *arg)
{
    struct meta_group *mg = arg;
    struct map_view *view = map_view_get(map_client_view(mg->service->map));
    int result = 0;
    for (uint32_t i = 0; i < view->header->volume_count && result == 0; i++) {
        const uint32_t id = view->volumes[i].id;
        struct meta_key from;
        key_cloned(&from, mg->id, id, 0);
        while (is_gone(&view->volumes[i]) &&
               (result = mg->dead ? -ERR_NOT_PRIMARY : forget_some(mg, id, &from)) > 0)
            fiber_yield();
    }
    if (result == 0)
        mg->clones_gone = count_gone(view); /* else the next map has it tried again */
    map_view_put(view);
    mg->tidying_clones = false;
    if (result == 0)
        clone_tidy(mg); /* another one may have gone meanwhile */
    meta_group_put(mg);
}

void clone_tidy(struct meta_group *mg)
{
    if (mg->tidying_clones || mg->dead ||
        count_gone(map_client_view(mg->service->map)) == mg->clones_gone)
        return;
    mg->tidying_clones = true;
    fiber_spawn("meta-clone", tidy_fiber, meta_group_get(mg));
}

bool clone_needs(const struct map_view *view, struct snapshot_id id)
{
    for (uint32_t i = 0; i < view->header->volume_count; i++) {
        const struct map_volume *volume = &view->volumes[i];
        if (volume->root != 0 && volume->origin_snapshot == id.number &&
            volume->origin == id.volume)
            return true;
    }
    return false;
}

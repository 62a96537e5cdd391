/* SPDX-License-Identifier: MIT */
/* The feed: what the other site has not heard of.
 *
 * Problem. Each change has to reach the other site, whoever dies, and however long the line is cut.
 * No program may wait for that, or pay much for it.
 *
 * Way. The feed is no log. It says which parts and names of which inodes have changed, and when: a
 * *mark*. The values are read from the inode when they are sent. So a thousand writes are one row.
 * The other site's applier notes a *receipt* beside what it has merged. Receipts travel as marks
 * do, and a mark goes when its receipt has come (site/site.c).
 *
 *     create f, write, mv f g    FEED 7 ledger      all parts, 10:00:01
 *                                FEED 7 mark data   10:00:02
 *                                FEED 7 link d/f    gone, 10:00:03     a tombstone
 *                                FEED 7 link d/g    there, 10:00:03
 *
 * A program's change only puts rows, and reads none. So it costs no message in another group. The
 * applier's steps fold them into the ledger (op_feed_step.c).
 *
 * Invariants.
 * F1. A mark is in the same record as its change, in the group of the inode, under its lock. So
 *     whoever has that lock sees an inode and all its changed names at one moment.
 * F2. Bytes in objects change without the inode. So a row says that a write lease was given, and is
 *     on media before the first byte. The holder's times make the mark. If the holder is silent, or
 *     the group has lost its memory meanwhile, the file counts as written. A later lease replaces
 *     the row, and so turns that doubt into a mark.
 * F3. The applier's changes get no marks, and it changes nothing that has one. It gives no
 *     capability to bytes that have one, or that a program may be writing.
 * F4. A group takes changes of one applier: the session that has claimed the highest term. A former
 *     one may only have the bytes cut whose size it could not tell any more (stray.c).
 * F5. A transaction that began before a volume was sent, and so has no marks, is not appended.
 * F6. The feed has rows only for inodes that the other site has, or that are here, and for the
 *     names that these have had. What is made and removed between two looks of the applier leaves
 *     no row.
 * F7. A change in a delegated directory (delegation.c) happens when its batch arrives. The marks
 *     say what the batch has changed as a whole. So the applier recalls the directory only if it
 *     changes something there, or reads what is not in the feed: objects, extended attributes, the
 *     heir of a name. To look, and to keep its books, it need not: a step that has not arrived is a
 *     change that a program makes afterwards. All marks of a batch have the same stamp.
 *
 * Not here. What travels, and who wins: site/. */
#include "meta/feed.h"

#include <sys/stat.h>

#include "base/mem.h"
#include "base/plant.h"
#include "map/site.h"

enum { SWEEP_ROWS_MIN = 4096, SWEEP_DELETES_MAX = 128 };
#define CLOCKS_NS NS_PER_S /* a former primary's stamps were not further ahead */

static const struct map_view *view_of(const struct meta_group *mg)
{
    return mg->service->map ? map_client_view(mg->service->map) : NULL;
}

/* ---- rows ------------------------------------------------------------------------------------ */

static int take_row(struct feed_rows *rows, struct slice key, struct slice value)
{
    struct disk_ledger *ledger = &rows->ledger;
    struct disk_mark mark;
    if (!meta_row_is_valid(key, value))
        return -ERR_CORRUPT_DISK;
    const uint32_t kind = key_feed_row(key);
    rows->stored |= 1u << kind;
    if (kind == FEED_ROW_LEDGER) {
        memcpy(ledger, value.data, sizeof *ledger);
        return 0;
    }
    memcpy(&mark, value.data, sizeof mark);
    ledger->volume = mark.volume;
    if (kind == FEED_ROW_LEASED)
        rows->cold_starts = mark.flags;
    else if (!PLANT(SITE_STAMP_BACK) || ledger->marks[kind - FEED_ROW_MARK] == 0)
        ledger->marks[kind - FEED_ROW_MARK] = mark.stamp;
    if (kind == FEED_ROW_MARK + (int)FEED_TIMES)
        ledger->flags = mark.flags;
    return 0;
}

int feed_read(struct meta_txn *txn, uint64_t ino, struct feed_rows *ret_rows)
{
    struct group_iter *iter = group_iter_new(txn->mg->group);
    struct meta_key from, end;
    struct slice key, value;
    int result;
    *ret_rows = (struct feed_rows){0};
    key_feed(&from, txn->mg->id, ino, FEED_ROW_LEDGER);
    key_feed(&end, txn->mg->id, ino, FEED_ROW_LINK);
    group_iter_seek(iter, key_slice(&from));
    while ((result = group_iter_next(iter, key_slice(&end), &key, &value, &txn->seen_seq)) > 0) {
        result = take_row(ret_rows, key, value);
        if (result < 0)
            break;
    }
    group_iter_free(iter);
    return result;
}

void feed_write(struct meta_txn *txn, uint64_t ino, const struct feed_rows *rows, bool leased)
{
    struct meta_key key;
    uint64_t any = 0;
    for (uint32_t part = 0; part < FEED_PARTS; part++)
        any |= rows->ledger.marks[part] | rows->ledger.receipts[part];
    for (uint32_t kind = FEED_ROW_LEDGER; kind < FEED_ROW_LINK; kind++) {
        key_feed(&key, txn->mg->id, ino, kind);
        if (kind == FEED_ROW_LEDGER && any)
            txn_put(txn, key_slice(&key), slice_of(&rows->ledger, sizeof rows->ledger));
        else if ((rows->stored & 1u << kind) && !(kind == FEED_ROW_LEASED && leased))
            txn_del(txn, key_slice(&key));
    }
}

void feed_put_link(struct meta_txn *txn, const struct feed_link_id *id, const struct disk_mark *row)
{
    struct meta_key key;
    key_feed_link(&key, map_view_of_ino(view_of(txn->mg), id->ino)->id, id);
    txn_put(txn, key_slice(&key), slice_of(row, sizeof *row));
}

static uint32_t cold_starts(const struct meta_group *mg, uint32_t group)
{
    return map_view_group(view_of(mg), group)->cold_starts;
}

bool feed_lease_is_doubtful(const struct meta_group *mg, const struct feed_rows *rows)
{
    return (rows->stored & 1u << FEED_ROW_LEASED) && rows->cold_starts != cold_starts(mg, mg->id);
}

void feed_stamp(uint8_t *value, uint32_t bytes, uint64_t stamp)
{
    const uint64_t now = FEED_NOW;
    for (uint32_t at = 0; at + 2 * sizeof now <= bytes; at += sizeof now) { /* not the last word */
        if (memcmp(value + at, &now, sizeof now) == 0)
            memcpy(value + at, &stamp, sizeof stamp);
    }
}

/* ---- marks ----------------------------------------------------------------------------------- */

/* Does the other site hear of what the transaction does to the inode? */
static bool is_fed(const struct meta_txn *txn, const struct txn_inode *inode)
{
    const struct map_view *view = view_of(txn->mg);
    return view && map_view_has_site(view) && txn->terms.applier == 0 && /* F3 */
           !(inode->row.flags & DISK_INODE_NAMELESS) &&
           map_view_sends_inode(view, inode->ino, inode->row.volume);
}

/* F2. Bytes in other files show only with a later record. */
static bool can_be_overwritten(const struct disk_inode *row)
{
    return !(row->flags & ATTR_INLINE) && row->size > 0;
}

static void put_mark(struct meta_txn *txn, const struct txn_inode *inode, uint32_t kind,
                     uint32_t flags)
{
    const struct disk_mark row = {.stamp = FEED_NOW, .volume = inode->row.volume, .flags = flags};
    struct meta_key key;
    key_feed(&key, inode->group, inode->ino, kind);
    txn_put(txn, key_slice(&key), slice_of(&row, sizeof row));
}

static void put_new(struct meta_txn *txn, const struct txn_inode *inode)
{
    struct disk_ledger row = {.born = FEED_NOW, .volume = inode->row.volume};
    struct meta_key key;
    for (uint32_t part = 0; part < FEED_PARTS; part++)
        row.marks[part] = FEED_WHOLE & FEED_BIT(part) ? FEED_NOW : 0;
    key_feed(&key, inode->group, inode->ino, FEED_ROW_LEDGER);
    txn_put(txn, key_slice(&key), slice_of(&row, sizeof row));
}

/* Verbs name the parts that the row does not show: txn_inode.marks. */
static uint32_t changed_parts(const struct txn_inode *inode)
{
    const struct disk_inode *row = &inode->row;
    const struct txn_before *was = &inode->was;
    uint32_t parts = inode->marks;
    if (was->nlink == 0 && row->nlink > 0)
        return FEED_WHOLE;
    if (row->nlink == 0) /* it may come back, and then nothing must overwrite its bytes (F3) */
        return parts & FEED_BIT(FEED_DATA);
    if (row->mode != was->mode || row->uid != was->uid || row->gid != was->gid)
        parts |= FEED_BIT(FEED_RIGHTS);
    if (row->mtime.ns != was->mtime.ns || inode->sets_times)
        parts |= FEED_BIT(FEED_TIMES);
    if (((row->flags ^ was->flags) & ATTR_FIXED) || row->project != was->project)
        parts |= FEED_BIT(FEED_FLAGS);
    return parts;
}

static void mark_inode(struct meta_txn *txn, const struct txn_inode *inode)
{
    const struct disk_inode *row = &inode->row;
    if (inode->made) {
        if (row->nlink > 0) /* else a later step of the batch has removed it (F6) */
            put_new(txn, inode);
        return;
    }
    const uint32_t parts = changed_parts(inode);
    for (uint32_t part = 0; part < FEED_PARTS; part++) {
        if (parts & FEED_BIT(part))
            put_mark(txn, inode, FEED_ROW_MARK + part, inode->sets_times ? FEED_TIMES_SET : 0);
    }
    if (row->writer != 0 && !inode->was.leased) { /* F2 */
        put_mark(txn, inode, FEED_ROW_LEASED, cold_starts(txn->mg, inode->group));
        txn->flushes |= can_be_overwritten(row);
    }
}

static uint32_t volume_of_dir(const struct meta_txn *txn, uint64_t dir)
{
    for (uint32_t i = 0; i < txn->inode_count; i++) {
        if (txn->inodes[i].ino == dir)
            return txn->inodes[i].row.volume;
    }
    WRONG("a name changes under the lock of its directory");
}

static void mark_name(struct meta_txn *txn, const struct txn_dentry *dentry)
{
    struct disk_mark row = {.stamp = FEED_NOW, .volume = volume_of_dir(txn, dentry->dir)};
    struct feed_link_id id = {.dir = dentry->dir, .name = dentry->name};
    if (!map_view_sends(view_of(txn->mg), row.volume))
        return;
    if (dentry->was != 0) {
        id.ino = dentry->was;
        row.flags = dentry->row.ino != 0 ? FEED_REPLACED : 0;
        feed_put_link(txn, &id, &row);
    }
    if (dentry->row.ino != 0) {
        id.ino = dentry->row.ino;
        row.flags = FEED_PRESENT;
        feed_put_link(txn, &id, &row);
    }
}

void feed_mark(struct meta_txn *txn)
{
    const struct map_view *view = view_of(txn->mg);
    txn->terms.since = view ? view->site->since : 0;
    if (!view || !map_view_has_site(view) || txn->terms.applier != 0) /* F3 */
        return;
    for (uint32_t i = 0; i < txn->inode_count; i++) {
        const struct txn_inode *inode = &txn->inodes[i];
        if (inode->dirty && !inode->quiet && is_fed(txn, inode) &&
            !inode_is_shard(&inode->row)) /* its times are marked when it is joined */
            mark_inode(txn, inode);
    }
    for (uint32_t i = 0; i < txn->dentry_count; i++) {
        if (txn->dentries[i].was != txn->dentries[i].row.ino)
            mark_name(txn, &txn->dentries[i]);
    }
}

int feed_lease_begins(struct meta_txn *txn, struct txn_inode *inode)
{
    struct feed_rows rows;
    if (inode->made || !is_fed(txn, inode) || cold_starts(txn->mg, inode->group) == 0)
        return 0;
    const int result = feed_read(txn, inode->ino, &rows);
    if (result == 0 && feed_lease_is_doubtful(txn->mg, &rows) && !PLANT(SITE_DOUBT_REPLACED))
        inode->marks |= FEED_BIT(FEED_DATA);
    return result;
}

void feed_lease_passes(struct meta_txn *txn, const struct txn_inode *inode)
{
    txn->flushes |= is_fed(txn, inode) && can_be_overwritten(&inode->row);
}

int feed_mark_silent(struct meta_txn *txn, struct txn_inode *inode)
{
    struct feed_rows rows = {0};
    int result = map_view_has_site(view_of(txn->mg)) ? feed_read(txn, inode->ino, &rows) : 0;
    if (rows.stored & 1u << FEED_ROW_LEASED) /* else it was the applier, or the file is new */
        inode->marks |= FEED_BIT(FEED_DATA);
    return result;
}

/* ---- the applier ----------------------------------------------------------------------------- */

static enum feed_part part_of_verb(const struct meta_op *op, enum rpc_type type)
{
    if (type == RPC_SETXATTR || type == RPC_REMOVEXATTR)
        return op_names_acl(op) ? FEED_RIGHTS : FEED_XATTRS;
    return type == RPC_VOLUME ? FEED_BORDER : FEED_DATA;
}

static bool gives_capability(const struct meta_op *op, enum rpc_type type)
{
    return type == RPC_SETXATTR &&
           slice_equal(op->name, slice_of(META_CAPABILITY, strlen(META_CAPABILITY)));
}

int feed_admit(struct meta_op *op, struct meta_txn *txn, enum rpc_type type)
{
    struct txn_inode *inode;
    struct feed_rows rows;
    const bool tidies = type == RPC_GROW && (op->req->flags & META_STRAYS);
    if (op->req->session != op->mg->applier.session && (!tidies || PLANT(SITE_DEPOSED_UNCUT)))
        return -ERR_NOT_APPLIER; /* F4 */
    txn->terms.applier = op->mg->applier.session;
    txn->unlimited = true; /* the other site has acknowledged it */
    if (type == RPC_FEED_STEP || tidies)
        return 0;
    int result = txn_inode(txn, op->req->ino, &inode);
    if (result == 0)
        result = feed_read(txn, inode->ino, &rows);
    if (result < 0)
        return result;
    const enum feed_part part = part_of_verb(op, type);
    const bool needs_bytes =
        part == FEED_DATA || (S_ISREG(inode->row.mode) && gives_capability(op, type));
    const bool written = rows.ledger.marks[FEED_DATA] != 0 || (rows.stored & 1u << FEED_ROW_LEASED);
    return rows.ledger.marks[part] != 0 || (needs_bytes && written) ? -ERR_CHANGED : 0; /* F3 */
}

int feed_check(const struct meta_group *mg, const struct feed_terms *terms)
{
    const struct map_view *view = view_of(mg);
    if (terms->applier != 0 && terms->applier != mg->applier.session) /* F4 */
        return -ERR_NOT_APPLIER;
    return view && view->site->since != terms->since ? -ERR_TXN_ABORTED : 0; /* F5 */
}

int feed_load_applier(struct meta_group *mg, struct slice key, struct slice value)
{
    if (!meta_row_is_valid(key, value))
        return -ERR_CORRUPT_DISK;
    memcpy(&mg->applier, value.data, sizeof mg->applier);
    return 0;
}

/* ---- what the other site need not hear of ---------------------------------------------------- */

/* Delete the rows of an inode that has come and gone since the applier looked (F6). The ledger goes
 * last, so a later sweep goes on where this one ends. */
static may_yield int sweep_inode(struct meta_txn *txn, uint64_t ino)
{
    struct meta_group *mg = txn->mg;
    struct txn_inode *inode;
    struct feed_rows rows;
    struct meta_key from, end;
    struct slice key, value;
    int result = txn_inode(txn, ino, &inode);
    if (result != -ESTALE && (result < 0 || inode->row.nlink > 0))
        return result;
    result = feed_read(txn, ino, &rows);
    if (result < 0 || rows.ledger.born <= mg->looked_stamp)
        return result;
    struct group_iter *iter = group_iter_new(mg->group);
    key_feed(&from, mg->id, ino, FEED_ROW_LINK);
    key_feed(&end, mg->id, ino, FEED_ROW_LINK + 1);
    group_iter_seek(iter, key_slice(&from));
    while (txn->batch.count < SWEEP_DELETES_MAX &&
           (result = group_iter_next(iter, key_slice(&end), &key, &value, &txn->seen_seq)) > 0)
        txn_del(txn, key);
    group_iter_free(iter);
    rows.ledger = (struct disk_ledger){0};
    if (result == 0)
        feed_write(txn, ino, &rows, false);
    return result < 0 ? result : txn_commit(txn);
}

/* The next inode from *ino on that was made since the applier looked. 1, or 0: there is none. */
static may_yield int next_unseen(struct meta_group *mg, uint64_t *ino, uint32_t *rows)
{
    struct group_iter *iter = group_iter_new(mg->group);
    struct disk_ledger ledger;
    struct meta_key from, end;
    struct slice key, value;
    uint64_t seen_seq = 0;
    int result;
    key_feed(&from, mg->id, *ino, FEED_ROW_LEDGER);
    key_table_only(&end, mg->id, META_TABLE_FEED + 1);
    group_iter_seek(iter, key_slice(&from));
    while ((result = group_iter_next(iter, key_slice(&end), &key, &value, &seen_seq)) > 0) {
        if (++*rows % SWEEP_DELETES_MAX == 0)
            fiber_yield();
        if (value.bytes != sizeof ledger)
            continue;
        memcpy(&ledger, value.data, sizeof ledger);
        *ino = key_ino(key);
        if (ledger.born > mg->looked_stamp)
            break;
    }
    group_iter_free(iter);
    return result;
}

static may_yield void sweep_fiber(void *arg)
{
    struct meta_group *mg = arg;
    uint32_t rows = 0;
    for (uint64_t ino = 0; !mg->dead && next_unseen(mg, &ino, &rows) == 1; ino++) {
        struct meta_txn txn;
        txn_begin(&txn, mg, 0, env_now_ns() + META_OP_PATIENCE_NS);
        (void)sweep_inode(&txn, ino); /* what is left, the applier sends */
        txn_end(&txn);
    }
    mg->feed_swept = rows;
    mg->feed_grown = 0;
    mg->sweeping_feed = false;
    meta_group_put(mg);
}

void feed_grown(struct meta_group *mg, uint32_t rows)
{
    mg->feed_news = ++mg->service->feed_news;
    waitq_wake_all(&mg->service->feed_wait);
    mg->feed_grown += rows;
    /* A sweep reads the whole feed. So the next one waits until that may have doubled. */
    if (mg->sweeping_feed || mg->feed_grown < MAX(2 * mg->feed_swept, (uint64_t)SWEEP_ROWS_MIN))
        return;
    mg->sweeping_feed = true;
    fiber_spawn("meta-feed", sweep_fiber, meta_group_get(mg));
}

void feed_init(struct meta_group *mg)
{
    mg->looked_stamp = group_wall_ns(mg->group) + CLOCKS_NS;
    feed_grown(mg, 0);
}

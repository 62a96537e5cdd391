/* SPDX-License-Identifier: MIT */
/* FEED_STEP: one change that comes from the other site, with its receipts, in one transaction.
 *
 * The applier has decided what is to happen (site/merge.c). This verb only checks that the inode is
 * still as the applier saw it, and keeps the namespace sound. No permission counts: the other site
 * has judged. A date of retention does (map/retain.c).
 *
 * A row may name the applier as its writer for ever: a loss of all power can undo the lease's end,
 * and the applier's looks recall only the leases of others. So its own lease refuses no step.
 *
 * Names change without the time of their directory. That time travels by itself. */
#include <sys/stat.h>

#include "base/plant.h"
#include "map/site.h"
#include "meta/ancestor.h"
#include "meta/feed.h"
#include "meta/open.h"
#include "meta/orphan.h"
#include "meta/shard.h"
#include "meta/relocate.h"
#include "meta/trash.h"
#include "meta/writer.h"
#include "meta/op_file.h"

struct note {
    struct wire_feed_note head;
    struct slice name;
};

struct step {
    struct wire_feed_step asked;
    struct note notes[FEED_NOTES_MAX];
    struct slice data;
    struct meta_op *op;
    struct meta_txn *txn;
    struct txn_dentry *from; /* these four: NULL if they are not asked for */
    struct txn_dentry *to;
    struct txn_inode *from_dir;
    struct txn_inode *to_dir;
    struct txn_inode *inode; /* NULL: there is none */
    struct txn_inode *occupant;
    struct feed_rows rows;
    bool going; /* its row is there, and its deletion has begun */
};

/* ---- decoding -------------------------------------------------------------------------------- */

static bool is_type(uint32_t mode)
{
    return mode <= (S_IFMT | 07777) &&
           (S_ISREG(mode) || S_ISDIR(mode) || S_ISLNK(mode) || S_ISFIFO(mode) || S_ISSOCK(mode) ||
            S_ISCHR(mode) || S_ISBLK(mode));
}

static bool is_sound(const struct step *step)
{
    const struct wire_feed_step *asked = &step->asked;
    const struct wire_feed_inode *wanted = &asked->inode;
    const struct meta_op *op = step->op;
    const bool makes = asked->does & FEED_MAKES, adds = asked->does & FEED_ADDS;
    for (uint32_t part = 0; part < FEED_PARTS; part++) {
        if (wanted->receipts[part] == FEED_NOW)
            return false;
    }
    if (makes &&
        (!is_type(wanted->mode) || (asked->does & FEED_REMOVES) ||
         S_ISDIR(wanted->mode) != ((op->req->ino & META_INO_DIR) != 0) ||
         (S_ISLNK(wanted->mode) && (step->data.bytes == 0 || step->data.bytes > META_SYMLINK_MAX ||
                                    memchr(step->data.data, 0, step->data.bytes))) ||
         (!adds && !(S_ISREG(wanted->mode) && (op->req->flags & META_OPEN)))))
        return false;
    if ((asked->does & FEED_REMOVES) && (asked->from_dir == 0 || op_check_name(op->name) < 0))
        return false;
    if (adds && (asked->to_dir == 0 || op_check_name(op->name2) < 0))
        return false;
    return (makes || !(op->req->flags & META_OPEN)) && (adds || asked->occupant == 0) &&
           asked->occupant != op->req->ino && asked->stamp != FEED_NOW;
}

static int decode(struct step *step)
{
    struct wire_feed_step *asked = &step->asked;
    struct reader reader;
    reader_init(&reader, step->op->value.data, step->op->value.bytes);
    reader_copy(&reader, asked, sizeof *asked);
    uint32_t names = (asked->does & (FEED_ADDS | FEED_REMOVES)) != 0;
    if (asked->note_count > FEED_NOTES_MAX || asked->inode.data_bytes > META_INLINE_MAX)
        return -ERR_CORRUPT_WIRE;
    for (uint32_t i = 0; i < asked->note_count; i++) {
        struct note *note = &step->notes[i];
        reader_copy(&reader, &note->head, sizeof note->head);
        const uint32_t bytes = note->head.name_bytes;
        note->name = slice_of(reader_take(&reader, round_up(bytes, 8)), bytes);
        names += note->head.act == FEED_CLAIM || note->head.act == FEED_SEED;
        if (!reader_ok(&reader) || op_check_name(note->name) < 0 || note->head.dir == 0 ||
            note->head.stamp == FEED_NOW || note->head.act < FEED_DROP ||
            note->head.act > FEED_SEED)
            return -ERR_CORRUPT_WIRE;
    }
    step->data = slice_of(reader_take(&reader, asked->inode.data_bytes), asked->inode.data_bytes);
    return reader_ok(&reader) && names <= 1 && is_sound(step) ? 0 : -ERR_CORRUPT_WIRE;
}

/* Does the step change what programs see? Else it changes the feed only. */
static bool is_seen(const struct wire_feed_step *asked)
{
    return asked->sets || (asked->does & (FEED_ADDS | FEED_REMOVES));
}

/* ---- is all as the applier saw it? ----------------------------------------------------------- */

static may_yield int lock_dir(struct step *step, const struct txn_dentry *dentry,
                              struct txn_inode **ret_dir)
{
    int result = op_lock_dir(step->op, step->txn, dentry, ret_dir);
    if (result == 0 &&
        !map_view_sends(map_client_view(step->op->service->map), (*ret_dir)->row.volume))
        return -EXDEV;
    return result == -ESTALE || result == -ENOTDIR ? -ENOENT : result;
}

/* A name that should be there. If it is not, it may be in another shard (S2 of shard.c). */
static may_yield int lock_name(struct step *step, uint64_t dir, struct slice name,
                               struct txn_dentry **ret_dentry)
{
    struct txn_inode *shard;
    int result = txn_dentry(step->txn, dir, name, ret_dentry);
    if (result == 0 && (*ret_dentry)->row.ino == 0)
        result = shard_lock(step->op, step->txn, *ret_dentry, &shard);
    return result == -ESTALE ? 0 : result;
}

static may_yield int lock_names(struct step *step)
{
    const struct wire_feed_step *asked = &step->asked;
    const struct meta_op *op = step->op;
    int result = 0;
    if (asked->does & FEED_REMOVES)
        result = lock_name(step, asked->from_dir, op->name, &step->from);
    if (result == 0 && step->from && step->from->row.ino != op->req->ino)
        return -ERR_CHANGED;
    if (result == 0 && (asked->does & FEED_ADDS))
        result = txn_dentry(step->txn, asked->to_dir, op->name2, &step->to);
    if (result == 0 && step->from)
        result = lock_dir(step, step->from, &step->from_dir);
    if (result == 0 && step->to)
        result = lock_dir(step, step->to, &step->to_dir);
    if (result < 0 || !step->to)
        return result;
    if (step->to_dir->row.volume != asked->volume ||
        (step->from && step->from_dir->row.volume != asked->volume))
        return -EXDEV;
    return step->to->row.ino == asked->occupant ? 0 : -EEXIST;
}

static may_yield int lock_inode(struct step *step)
{
    const struct wire_feed_step *asked = &step->asked;
    const uint64_t ino = step->op->req->ino;
    const uint32_t lives = step->op->req->lives;
    if (lives != 0 && lives <= meta_life(step->op->service, ino))
        return -ERR_CHANGED; /* S9 of site/site.c */
    step->txn->reaping = true;
    int result = txn_inode(step->txn, ino, &step->inode);
    if (result == 0 || result == -ESTALE)
        result = feed_read(step->txn, ino, &step->rows);
    if (result < 0)
        return result;
    step->going = step->inode && orphan_is_deleting(step->op->mg, ino);
    const struct disk_inode *row = step->inode ? &step->inode->row : NULL;
    if (feed_lease_is_doubtful(step->op->mg, &step->rows) && row && row->writer == 0)
        step->rows.ledger.marks[FEED_DATA] = FEED_NOW; /* F2 */
    for (uint32_t part = 0; part < FEED_PARTS; part++) {
        if ((asked->expects & FEED_BIT(part)) &&
            step->rows.ledger.marks[part] != asked->inode.marks[part])
            return -ERR_CHANGED;
    }
    if (asked->does & FEED_MAKES)
        return row ? -ERR_CHANGED : 0;
    /* A program took a name while bytes came, and may not have seen them. With a receipt for them,
     * the other site would let the file go. */
    if ((asked->receives & FEED_BIT(FEED_DATA)) && (row ? row->nlink : 0) < asked->nlink)
        return -ERR_CHANGED;
    if (!is_seen(asked))
        return 0;
    const bool needs_bytes = (asked->expects | asked->sets) & FEED_BIT(FEED_DATA);
    if (!row || step->going || (needs_bytes && writer_is_other(row, step->op->req->session)) ||
        ((step->from || step->to) &&
         MIN(row->nlink, S_ISDIR(row->mode) ? 1 : row->nlink) != asked->nlink))
        return -ERR_CHANGED;
    return op_check_fixed(row, 0);
}

/* The mark or the receipt of a name. 1, or 0: there is none. */
static may_yield int get_link(struct step *step, const struct feed_link_id *id,
                              struct meta_key *ret_key, struct disk_mark *ret_row)
{
    key_feed_link(ret_key, step->op->mg->id, id);
    const int result = txn_get(step->txn, key_slice(ret_key), ret_row, sizeof *ret_row);
    if (result == -ENOENT || result >= 0)
        return result >= 0;
    return result == -ERANGE ? -ERR_CORRUPT_DISK : result;
}

/* F3 of feed.c. A program may have moved the inode away and back since the applier's look. Only the
 * name's mark tells that. It must not outlive the name: the other site would wait for ever. */
static may_yield int check_from_mark(struct step *step)
{
    if (!step->from || (step->asked.does & FEED_OWN) || PLANT(SITE_MARK_OUTLIVES))
        return 0;
    const struct feed_link_id id = {step->op->req->ino, step->from->dir, step->from->name, false};
    struct disk_mark row = {0};
    struct meta_key key;
    const int result = get_link(step, &id, &key, &row);
    if (result <= 0 || !(row.flags & FEED_PRESENT))
        return MIN(result, 0);
    for (uint32_t i = 0; i < step->asked.note_count; i++) {
        const struct note *note = &step->notes[i];
        if (note->head.act == FEED_DROP && note->head.stamp == row.stamp &&
            note->head.dir == id.dir && slice_equal(note->name, id.name))
            return 0;
    }
    return -ERR_CHANGED;
}

/* May the inode lose its last name? */
static int check_end(const struct txn_inode *dir, const struct txn_inode *inode)
{
    if (S_ISDIR(inode->row.mode) && inode->row.entries > 0)
        return -ENOTEMPTY;
    return op_check_begins(dir, inode);
}

static may_yield int check_names(struct step *step)
{
    const struct txn_inode *inode = step->inode;
    const bool is_dir = S_ISDIR(inode->row.mode);
    if (!step->to)
        return step->from ? check_end(step->from_dir, inode) : 0;
    if (is_dir && inode->row.nlink > 0 && !step->from)
        return -ERR_CHANGED; /* it would have two names */
    if (!step->from && inode->row.volume != step->asked.volume)
        return -EXDEV;
    if (!step->from && inode->row.nlink >= META_LINK_MAX)
        return -EMLINK;
    int result = is_dir && step->from && step->from_dir != step->to_dir
                     ? op_check_move(step->txn, inode->ino, step->to_dir->ino)
                     : 0;
    if (result < 0 || step->asked.occupant == 0)
        return result;
    result = txn_inode(step->txn, step->asked.occupant, &step->occupant);
    if (result < 0)
        return result;
    const struct disk_inode *row = &step->occupant->row;
    const uint64_t own = PLANT(SITE_OWN_LEASE_BLOCKS) ? 0 : step->op->req->session;
    if (row->change != step->asked.its_change || (writer_is_other(row, own) && row->nlink == 1))
        return -ERR_CHANGED;
    return check_end(step->to_dir, step->occupant);
}

/* ---- the inode ------------------------------------------------------------------------------- */

/* More than an earlier inode of the same number had: clients and groups of data may remember that
 * one, and take lower numbers for old news. The time is more, unless clocks were set back. */
static uint64_t first_change(const struct meta_op *op)
{
    enum { OF_DELETION = 1000 }; /* more than the deletion itself has counted */
    return MAX(op->now.ns, PLANT(SITE_REMADE_OLDER) ? 0 : op->mg->gone_change + OF_DELETION);
}

static may_yield int make(struct step *step)
{
    const struct wire_feed_inode *wanted = &step->asked.inode;
    const struct meta_op *op = step->op;
    if (!map_view_sends(map_client_view(op->service->map), step->asked.volume))
        return -EXDEV;
    int result = txn_inode_new(step->txn, op->req->ino, &step->inode);
    if (result < 0)
        return result;
    struct disk_inode *row = &step->inode->row;
    *row = (struct disk_inode){
        .change = first_change(op),
        .rights = op->now,
        .atime = op->now,
        .mtime = op->now,
        .ctime = op->now,
        .btime = wanted->btime,
        .parent = step->asked.to_dir,
        .mode = wanted->mode,
        .uid = wanted->uid,
        .gid = wanted->gid,
        .rdev = S_ISCHR(wanted->mode) || S_ISBLK(wanted->mode) ? wanted->rdev : 0,
        .flags = S_ISREG(wanted->mode) ? ATTR_INLINE : 0,
        .volume = step->asked.volume,
        .place = relocate_new(op->service, step->asked.volume),
        .life = meta_life(op->service, op->req->ino), /* G2 of site/fetch.c */
    };
    row->place.spread = S_ISREG(row->mode) ? step->asked.spread : 0;
    step->inode->dirty = true;
    if (S_ISLNK(row->mode)) {
        row->size = step->data.bytes;
        op_inline_store(step->txn, step->inode, step->data.data, step->data.bytes);
    }
    if (!step->to) {
        row->flags |= DISK_INODE_NAMELESS;
        orphan_make(step->txn, step->inode);
    }
    return 0;
}

static int set_bytes(struct step *step)
{
    struct txn_inode *inode = step->inode;
    if (!(inode->row.flags & ATTR_INLINE))
        return -ERR_CHANGED;
    const int result = writer_stop(step->txn, inode); /* lock_inode has refused other writers */
    if (result < 0)
        return result;
    if (step->data.bytes > 0 || inode->row.size > 0)
        op_inline_store(step->txn, inode, step->data.data, step->data.bytes);
    inode->row.flags |= step->data.bytes > 0 ? DISK_INODE_FILLED : 0;
    inode->row.size = step->data.bytes;
    writer_changes(inode);
    return 0;
}

static may_yield int set_parts(struct step *step)
{
    const struct wire_feed_inode *wanted = &step->asked.inode;
    const uint32_t sets = step->asked.sets;
    struct disk_inode *row = &step->inode->row;
    int result = 0;
    if ((sets & FEED_BIT(FEED_DATA)) && S_ISREG(row->mode))
        result = set_bytes(step);
    if (sets & FEED_BIT(FEED_TIMES)) {
        row->atime = wanted->atime;
        row->mtime = wanted->mtime;
        row->atime_set = row->modified = row->change + 1; /* op_touch follows */
        row->modified_at = step->op->now;
    }
    if (sets & FEED_BIT(FEED_FLAGS)) {
        row->flags = (row->flags & ~(uint32_t)ATTR_FIXED) | (wanted->flags & ATTR_FIXED);
        row->project = wanted->project;
    }
    if (result == 0 && (sets & FEED_BIT(FEED_RIGHTS))) {
        row->mode = (row->mode & S_IFMT) | (wanted->mode & 07777);
        row->uid = wanted->uid;
        row->gid = wanted->gid;
        row->rights = step->op->now;
        result = op_acl_mode(step->op, step->txn, step->inode);
    }
    return result;
}

/* ---- names ----------------------------------------------------------------------------------- */

static void mark_link(struct step *step, uint64_t ino, const struct txn_dentry *dentry,
                      uint32_t flags)
{
    const struct txn_inode *dir = dentry == step->to ? step->to_dir : step->from_dir;
    const struct feed_link_id id = {.ino = ino, .dir = dentry->dir, .name = dentry->name};
    const uint64_t stamp = flags & FEED_PRESENT ? step->asked.stamp : 0;
    const struct disk_mark row = {stamp ? stamp : FEED_NOW, dir->row.volume, flags | FEED_REPAIR};
    feed_put_link(step->txn, &id, &row);
}

static void take_name(struct step *step, struct txn_inode *inode, const struct txn_dentry *dentry)
{
    if (!S_ISDIR(inode->row.mode))
        inode->row.nlink--;
    op_touch(step->op, inode);
    trash_add(step->op, step->txn, inode, dentry);
}

static int replace_occupant(struct step *step)
{
    struct txn_inode *occupant = step->occupant;
    const struct txn_dentry *to = step->to;
    if (step->asked.its_mark == 0) {
        mark_link(step, occupant->ino, to, FEED_REPLACED);
    } else if (step->asked.its_mark != FEED_NOW) {
        const struct feed_link_id id = {occupant->ino, to->dir, to->name, true};
        feed_put_link(step->txn, &id, &(struct disk_mark){.stamp = step->asked.its_mark});
    }
    int result = op_touch_dir(step->op, step->to_dir, -1, S_ISDIR(occupant->row.mode) ? -1 : 0);
    take_name(step, occupant, to);
    return result;
}

/* The inode had no name. It is in the trash, or an orphan that the applier has open: so its
 * deletion cannot begin (O1 of orphan.c). */
static may_yield int revive(struct step *step)
{
    struct txn_inode *inode = step->inode;
    int result = inode->row.trashed ? trash_take(step->txn, inode, step->op->now, 0) : -ESTALE;
    if (result != -ESTALE)
        return result;
    if (!meta_open_any(step->op->mg, inode->ino))
        return -ERR_CHANGED;
    inode->row.trashed = 0;
    orphan_name(step->txn, inode);
    return 0;
}

static may_yield int add_name(struct step *step)
{
    struct txn_inode *inode = step->inode;
    const bool is_dir = S_ISDIR(inode->row.mode);
    int result = inode->row.nlink == 0 && !inode->made ? revive(step) : 0;
    if (result == 0 && step->occupant)
        result = replace_occupant(step);
    if (result == 0)
        result = op_touch_dir(step->op, step->to_dir, 1, is_dir);
    if (result < 0)
        return result;
    if (step->from)
        inode_move_to(&inode->row, step->to_dir->ino);
    else
        inode_link_in(&inode->row, step->to_dir->ino);
    txn_dentry_set(step->txn, step->to, inode->ino, inode->row.mode);
    if (step->asked.does & FEED_OWN)
        mark_link(step, inode->ino, step->to, FEED_PRESENT);
    return 0;
}

static int remove_name(struct step *step)
{
    int result =
        op_touch_dir(step->op, step->from_dir, -1, S_ISDIR(step->inode->row.mode) ? -1 : 0);
    txn_dentry_remove(step->txn, step->from);
    if (step->asked.does & FEED_OWN)
        mark_link(step, step->inode->ino, step->from, 0);
    if (!step->to)
        take_name(step, step->inode, step->from);
    return result;
}

static may_yield int change(struct step *step)
{
    int result = step->asked.does & FEED_MAKES ? make(step) : 0;
    if (result < 0 || !is_seen(&step->asked))
        return result;
    result = check_names(step);
    if (result == 0 && (step->to || !step->from))
        result = set_parts(step);
    op_touch(step->op, step->inode);
    if (result == 0 && step->to)
        result = add_name(step);
    if (result == 0 && step->from)
        result = remove_name(step);
    return result;
}

/* ---- the feed -------------------------------------------------------------------------------- */

static may_yield int claim_name(struct step *step, const struct note *note, bool marked)
{
    struct feed_link_id id = {.ino = step->op->req->ino, .dir = note->head.dir, .name = note->name};
    const bool seeds = note->head.act == FEED_SEED;
    struct txn_dentry *dentry;
    int result = lock_name(step, id.dir, id.name, &dentry);
    if (result < 0 || dentry->row.ino != id.ino || !step->inode)
        return result < 0 ? result : -ERR_CHANGED;
    const struct disk_mark row = {MAX(seeds ? dentry->row.stamp : note->head.stamp, 1ull),
                                  step->inode->row.volume,
                                  FEED_PRESENT | (seeds ? 0 : FEED_REPAIR)};
    if (!seeds || !marked)
        feed_put_link(step->txn, &id, &row);
    return 0;
}

static may_yield int take_note(struct step *step, const struct note *note)
{
    const uint32_t act = note->head.act;
    const struct feed_link_id id = {step->op->req->ino, note->head.dir, note->name,
                                    act == FEED_RECEIVE || act == FEED_FORGET};
    struct disk_mark row = {0};
    struct meta_key key;
    if (act == FEED_RECEIVE) {
        feed_put_link(step->txn, &id, &(struct disk_mark){.stamp = note->head.stamp});
        return 0;
    }
    const int result = get_link(step, &id, &key, &row);
    if (result < 0)
        return result;
    if (act == FEED_CLAIM || act == FEED_SEED)
        return claim_name(step, note, result == 1);
    if (result == 1 && row.stamp == note->head.stamp)
        txn_del(step->txn, key_slice(&key));
    return 0;
}

static void update_ledger(struct step *step)
{
    const struct wire_feed_step *asked = &step->asked;
    const struct disk_inode *row = step->inode ? &step->inode->row : NULL;
    const struct map_view *view = map_client_view(step->op->service->map);
    struct disk_ledger *ledger = &step->rows.ledger;
    uint32_t fills = row && row->nlink > 0 ? asked->fills : 0;
    const struct map_volume *volume = row ? map_view_volume(view, row->volume) : NULL;
    if (!volume || volume->root != step->op->req->ino)
        fills &= FEED_WHOLE;
    for (uint32_t part = 0; part < FEED_PARTS; part++) {
        const uint32_t bit = FEED_BIT(part);
        if ((asked->drops & bit) && ledger->marks[part] == asked->inode.marks[part])
            ledger->marks[part] = 0;
        if ((fills & bit) && ledger->marks[part] == 0)
            ledger->marks[part] = asked->stamp ? asked->stamp : row->stamp ? row->stamp : FEED_NOW;
        if (asked->receives & bit)
            ledger->receipts[part] = asked->inode.receipts[part];
        else if ((asked->forgets & bit) && ledger->receipts[part] == asked->inode.receipts[part])
            ledger->receipts[part] = 0;
    }
    ledger->born = 0;
    ledger->volume = row ? row->volume : ledger->volume;
    feed_write(step->txn, step->op->req->ino, &step->rows, row && row->writer != 0);
}

may_yield int op_feed_step(struct meta_op *op, struct meta_txn *txn)
{
    struct step step = {.op = op, .txn = txn};
    int result = op->applies ? decode(&step) : -EPERM;
    if (!is_seen(&step.asked) || PLANT(SITE_DELEGATION_IGNORED))
        txn->asker.session = 0; /* F7 */
    if (result == 0)
        result = lock_names(&step);
    if (result == 0)
        result = lock_inode(&step);
    if (result == 0)
        result = check_from_mark(&step);
    /* Notes come first: a mark that the change makes takes the place of one that they drop. */
    for (uint32_t i = 0; i < step.asked.note_count && result == 0; i++)
        result = take_note(&step, &step.notes[i]);
    if (result == 0)
        result = change(&step);
    if (result < 0)
        return result;
    update_ledger(&step);
    op->flushes = step.asked.does & FEED_DURABLE;
    if (op->req->flags & META_OPEN) {
        op_reply_attr(op, step.inode->ino, &step.inode->row);
        op_reply_open(op, &step.inode->row, op_register_open(op, step.inode->ino));
    }
    return 0;
}

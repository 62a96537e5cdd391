/* SPDX-License-Identifier: MIT */
/* Strays: bytes in a file's objects behind its end.
 *
 * Problem. A client writes bytes first, and tells the new size later. If the size never comes, the
 * bytes stay. They would show instead of zeroes when the file grows with a *gap*: by a truncation,
 * by fallocate, or by a write that begins behind the end. Usually the row names the writer, and the
 * primary cuts when it takes the lease from him (writer.c). But a cold start may take the size and
 * the writer's name, and leave the bytes. Then any file of the group may have strays.
 *
 * Way. The row says in which life of its group the file was made, or was cut last. In a later life
 * its attributes have ATTR_STRAYS. Nobody knows how far strays reach, so a cut asks every group of
 * data. Therefore it waits for the first gap. Appends and overwrites show no strays, and pay
 * nothing. The primary sees gaps of truncations and of fallocate itself. A writer announces his
 * before he writes (META_GAP). A file may also have strays if a write has got no answer, and its
 * writer says so (META_UNSURE). A group of data is away then, so no cut could end.
 *
 *     clean --cold start--> may have strays --gap--> DISK_INODE_CUTTING --all have cut--> clean
 *     clean --truncation---------------------------> DISK_INODE_CUTTING --those have cut--> clean
 *
 * Invariants.
 * Y1. A file does not grow with a gap unless it was made or cut in the present life of its group.
 * Y2. A cut also removes bytes whose size is on its way. So it raises row.swept, and such a size is
 *     refused. The writer begins anew.
 * Y3. A cut may fail halfway, and its requests may arrive late. So a record of its own says that it
 *     has begun. From then on the file neither grows nor moves to objects, until a cut has ended.
 *     That one has a higher order in every group of data (data/cut.c).
 * Y4. A write that began in an earlier life knows a size and a change number that may be lost. So
 *     it neither makes the file grow, nor counts after a cut.
 * Y5. No byte is cut while a row that has it below its size could come back. So a truncation first
 *     has its record on media, which makes strays of the bytes behind the new size. It has happened
 *     then, whatever becomes of the cut. It knows how far these reach, and asks only their groups.
 *     Its repetition asks all.
 *
 * Crash cases. A cut is durable before its record is made. If the record is lost, the file is cut
 * again. A clone's inode has the life of its origin's row, and is in the same group.
 *
 * Limits. Strays take room until the first gap, or until the file is deleted (data/lost.c). The
 * first gap needs all groups of data, and room for the file's last block. So does any growth after
 * a writer was silent, or after a truncation whose cut has failed, until a cut has ended. */
#include "meta/stray.h"

#include "base/log.h"
#include "base/plant.h"
#include "data/data.h"
#include "meta/clone.h"
#include "meta/relocate.h"

/* end: how far they may reach. */
static may_yield int cut_to(struct meta_op *op, struct txn_inode *inode, uint64_t end)
{
    struct disk_inode *row = &inode->row;
    const uint32_t life = meta_life(op->service, inode->ino);
    const struct data_truncation truncation = {
        .from_offset = row->flags & ATTR_INLINE ? 0 : row->size,
        .size = end,
        .order = meta_data_order(op->mg),
        .change = row->change, /* who knows this row reads nothing that is cut */
        .room = row->promised,
        .durable = true,
    };
    row->swept = ++row->change; /* Y2 */
    inode->dirty = true;
    int result = PLANT(META_CUT_UNFLUSHED) ? 0 : group_flush(op->mg->group); /* Y5 */
    if (result == 0)
        result = relocate_truncate(op->service, inode, &truncation);
    row->life = result == 0 ? life : DISK_INODE_NO_LIFE;
    if (result == 0)
        row->flags &= ~DISK_INODE_CUTTING;
    return result;
}

static may_yield int cut(struct meta_op *op, struct txn_inode *inode)
{
    return cut_to(op, inode, META_FILE_SIZE_MAX);
}

void strays_suspect(struct txn_inode *inode)
{
    inode->row.life = DISK_INODE_NO_LIFE;
    inode->dirty = true;
}

bool strays_announce(struct txn_inode *inode)
{
    if (!S_ISREG(inode->row.mode) || (inode->row.flags & DISK_INODE_CUTTING))
        return false;
    inode->row.flags |= DISK_INODE_CUTTING;
    inode->row.life = DISK_INODE_NO_LIFE;
    inode->dirty = true;
    return true;
}

int strays_cut(struct meta_op *op, struct txn_inode *inode)
{
    const int result = S_ISREG(inode->row.mode) ? cut(op, inode) : 0;
    const bool lasts = result == -ERR_NO_SPACE || result == -ERR_CORRUPT_DATA; /* its last block */
    return lasts ? 0 : result; /* the first gap has them cut */
}

/* Commit the next step of a cut: its beginning (Y3), or its end. */
static may_yield int commit_step(struct meta_op *op, struct meta_txn *txn, struct txn_inode *inode)
{
    if (txn->steps > 0)
        return -ERR_CHANGED;
    if (inode->shallow)
        return clone_lacks(txn, inode);
    int result = op_admit_data(op, txn);
    const bool begun = !strays_announce(inode);
    if (result == 0 && (begun || PLANT(META_STRAYS_UNANNOUNCED)))
        result = cut(op, inode);
    if (result == 0)
        result = txn_commit(txn);
    if (result == 0)
        result = meta_wait(op->mg, txn->seen_seq);
    return result < 0 ? result : -ERR_TXN_ABORTED;
}

int strays_cut_failed(struct meta_op *op, struct meta_txn *txn, struct txn_inode *inode)
{
    if (!(inode->row.flags & DISK_INODE_CUTTING) && !PLANT(META_STRAYS_UNANNOUNCED))
        return commit_step(op, txn, inode);
    const int result = op_admit_data(op, txn);
    return result < 0 ? result : strays_cut(op, inode);
}

int strays_before_growth(struct meta_op *op, struct meta_txn *txn, struct txn_inode *inode,
                         bool gap)
{
    const bool begun = inode->row.flags & DISK_INODE_CUTTING;
    const bool shows = gap && strays_possible(op->service, inode->ino, &inode->row);
    return begun || shows ? commit_step(op, txn, inode) : 0;
}

/* ---- truncations (Y5) ------------------------------------------------------------------------ */

void strays_leave(struct meta_op *op, struct txn_inode *inode, uint64_t end)
{
    const bool follows = inode->row.flags & DISK_INODE_CUTTING; /* another cut, which has failed */
    op->cut = (struct op_cut){
        .end = follows && !PLANT(META_CUT_CLEANS_ALL) ? META_FILE_SIZE_MAX : end,
        .life = follows ? meta_life(op->service, inode->ino) : inode->row.life,
    };
    if (!PLANT(META_CUT_UNANNOUNCED))
        (void)strays_announce(inode);
}

static may_yield int cut_left(struct meta_op *op, struct txn_inode *inode)
{
    const int result = cut_to(op, inode, op->cut.end);
    inode->row.life = op->cut.life; /* strays of a cold start may reach further */
    return result;
}

/* Nobody sees this change, so it recalls nothing. */
static may_yield int cut_in(struct meta_op *op, struct meta_txn *txn, bool knows_end)
{
    struct txn_inode *inode;
    int result = txn_inode(txn, op->req->ino, &inode);
    if (result < 0)
        return result;
    const struct disk_inode *row = &inode->row;
    if (knows_end && row->change == op->rep.attr.change)
        result = cut_left(op, inode);
    else if (S_ISREG(row->mode) && (row->flags & DISK_INODE_CUTTING) && !inode->shallow)
        result = cut(op, inode);
    else
        return 0;
    if (result == 0)
        result = txn_commit(txn);
    if (result == 0)
        op_reply_attr(op, inode->ino, row);
    return result;
}

/* A program that had its answer would go on, and its writes would be taken and then lost. So it
 * waits for groups that are away. It does not for a last block that cannot be had. */
static may_yield int end_truncation(struct meta_op *op, bool knows_end)
{
    struct meta_txn txn;
    txn_begin(&txn, op->mg, 0, env_now_ns() + META_OP_PATIENCE_NS);
    txn.asker = (struct delegation_asker){op->req->session, op->req->ino, true};
    const int result = cut_in(op, &txn, knows_end);
    op->seen_seq = MAX(op->seen_seq, txn.seen_seq);
    txn_end(&txn);
    if (result < 0)
        log_debug("meta-cut", "ino=%llx error=%s", (unsigned long long)op->req->ino,
                  error_name(result));
    const bool passes = result < 0 && error_retry_class(result) != RETRY_NEVER;
    return passes && !PLANT(META_CUT_UNAWAITED) ? -ERR_BUSY : 0;
}

int strays_cut_left(struct meta_op *op)
{
    return end_truncation(op, true);
}

int strays_cut_again(struct meta_op *op)
{
    const bool hurries = op->req->flags & META_ASK;
    return hurries || PLANT(META_CUT_NOT_RESUMED) ? 0 : end_truncation(op, false);
}

bool strays_refuse(const struct meta_op *op, const struct txn_inode *inode)
{
    const struct wire_meta_req *req = op->req;
    const struct disk_inode *row = &inode->row;
    const uint32_t life = meta_life(op->service, inode->ino);
    if (req->change && req->change < row->swept && !(req->flags & META_INSIDE))
        return true; /* Y2 */
    const bool outlived = req->lives != 0 && req->lives <= life && !PLANT(META_STRAYS_OUTLIVED);
    return outlived && (req->size > row->size || row->life == life); /* Y4 */
}

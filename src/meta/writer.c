/* SPDX-License-Identifier: MIT */
/* Write leases.
 *
 * Problem. Clients write a file's bytes to its objects, without asking the inode's primary each
 * time, and tell new sizes and times later. Others must never see less than what a program was told
 * is written: no old bytes, sizes or times. And two mounts that write at once must not destroy each
 * other's work.
 *
 * Way. Before a client writes to objects it needs the file's *write lease* from the inode's
 * primary. The inode's row names the holder. It alone may change bytes, size and times, and may
 * keep sizes and times back. When anybody else wants to see or change them, the primary recalls the
 * lease first: the holder sends what it has, and answers.
 *
 *     row.writer:  0 --GROW with META_WRITER--> session --recall, or META_WRITER_ENDS--> 0
 *                       \--the same, while several want to write--> META_WRITERS --recall--> 0
 *
 * Several mounts may write to one file at the same time, as the ranks of a parallel program do. A
 * lease that goes to and fro with each write would cost more than the write. So if the lease had to
 * be recalled lately, and another client has the file open for writing, the next ones share it.
 * Those who share it write through, and tell a new size before they answer. An append needs the
 * lease alone, because its place is the end of the file. So does a large write that overlaps one of
 * another sharer (claim.c).
 *
 * Mounts that have the file open for reading and writing need it alone, too (client/held.c). They
 * take turns: the recall tells the holder how many rivals he has, and he may go on for a moment
 * (client/turn.c).
 *
 * Invariants.
 * L1. While a row names a writer, no other client has a lease on the inode's attributes, or keeps
 *     bytes of it: the change that made the row what it is had them recalled (lease.c). So the
 *     holder's changes recall no pages. Who has only asked for some waits for the holder.
 * L2. Whoever reads the row for somebody else, and finds a writer, recalls the lease and reads
 * again.
 * L3. While a lease is being recalled, nobody is given it: the answer of the former holder says
 *     that it has stopped, and its next request for the lease waits until the row says so, too. A
 *     holder that has not answered yet may ask whether it still has the lease (META_WRITER_STILL),
 *     and does not wait: its kernel may have to write before it can answer.
 * L4. A recall and a holder who has to answer it do not wait for each other. He may need the lease
 *     to end what he does, and have asked for it before he heard of the recall. He says so
 *     (META_YIELDS), is refused with -ERR_CROSSED, and asks again as in L3.
 *
 * L5. Who shares a lease is named by a row of META_TABLE_SHARER (sharer.c) from before he hears of
 *     it until the lease is taken back, or he gives it up with his last close. Who takes it over
 *     has not stopped. So his row goes with the record in which the inode's row names him.
 * L6. Those rows go after what silent sharers had written behind the end has been cut. If the
 *     primary dies before the inode's row says that nobody writes, the next one may find none of
 *     them, and cuts nothing.
 * L7. Who was the first to share a lease still keeps bytes and attributes of the file: his own
 *     request has not recalled them. So each one who joins has them recalled, before he writes. And
 *     while he keeps any, the lease is not handed over to another one: only a grant recalls them.
 * L8. Those who take turns, or have opened the file to append, get a free lease only after all who
 *     have waited longer for the inode, and all who only look at it. Else the last holder would
 *     have it again at once. Who may have to answer a recall (L3, L4) does not wait for them.
 * L9. row.grants counts each grant of the lease, and each change of bytes while nobody has it. So a
 *     holder who was fenced can tell whether others have written since (client/ship.c). The change
 *     number cannot tell: it also counts renames, modes and the cut of his strays. A grant to the
 *     client that had the last one is not counted. Readers may recall its lease again and again.
 * L10. Each answer that names the holder prolongs his lease, also during a recall. So a silent one
 *     is waited out from the last such answer.
 *
 * Crash cases. The rows are in the group's log, so a new primary knows all writers. The holder
 * dies, or does not answer: after META_LEASE_NS and a margin it no longer tells its programs that
 * something is written, and the lease is taken from it. What it had written behind the end of the
 * file, without telling the size, is cut (stray.c). */
#include "meta/writer.h"

#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "meta/feed.h"
#include "meta/open.h"
#include "meta/sharer.h"
#include "meta/stray.h"

enum { RIVALS_MAX = 64 }; /* so many would have turns that are not worth waiting for */
enum { MIXES = META_READS | META_WRITES, APPENDS = META_WRITES | META_APPENDS };

/* A write lease that is being recalled. */
struct writer_recall {
    struct htable_node node; /* in mg->writer_recalls */
    struct waitq wait;
    uint64_t ino;
    struct recall_asked asked;
    uint64_t prolonged_ns; /* until then (L10) */
    uint32_t users;
    int result;
    bool begun; /* asked is known */
    bool done;
};

static struct writer_recall *recall_find(const struct meta_group *mg, uint64_t ino)
{
    struct htable_node *node = htable_first(&mg->writer_recalls, hash_u64(ino));
    return node ? container_of(node, struct writer_recall, node) : NULL;
}

void writer_prolongs(struct meta_group *mg, uint64_t ino)
{
    struct writer_recall *recall = recall_find(mg, ino);
    if (recall && !PLANT(META_PROLONGED_UNAWAITED))
        recall->prolonged_ns = env_now_ns() + META_LEASE_NS + LEASE_MARGIN_NS;
}

/* Has the session not answered yet? */
static bool waits_for(const struct writer_recall *recall, uint64_t session)
{
    for (uint32_t i = 0; i < recall->asked.count; i++) {
        if (recall->asked.sessions[i] == session)
            return true;
    }
    return false;
}

/* Who had the lease, and who has it now: sessions, or 0. */
struct handover {
    uint64_t from;
    uint64_t to;
    bool silent; /* somebody has stopped without a word */
};

/* The row says so, if it still names the one who had it. 1: so far it only says that a cut begins
 * (Y3 in stray.c); call again. */
static may_yield int hand_over(struct meta_op *op, uint64_t ino, const struct handover *over)
{
    struct meta_group *mg = op->mg;
    struct meta_txn txn;
    struct txn_inode *inode;
    txn_begin(&txn, mg, 0, env_now_ns() + META_OP_PATIENCE_NS);
    int result = txn_inode(&txn, ino, &inode);
    const bool has = result == 0 && inode->row.writer == over->from;
    const bool announces = has && over->silent && strays_announce(inode);
    if (announces) {
        result = txn_commit(&txn);
    } else if (has) {
        inode->row.writer = over->to;
        inode->row.change += over->to != 0; /* as writer_grant does */
        inode->row.grants += over->to != 0;
        inode->dirty = true;
        if (over->to != 0)
            feed_lease_passes(&txn, inode);
        if (over->silent)
            result = strays_cut(op, inode);
        if (result == 0 && over->silent)
            result = feed_mark_silent(&txn, inode);
        if (result == 0 && over->from == META_WRITERS)
            result = sharers_remove(&txn, inode, over->to); /* L5, L6 */
        if (result == 0)
            result = txn_commit(&txn);
    }
    if (result == 0)
        result = meta_wait(mg, txn.seen_seq);
    if (result == 0 && txn.flushes)
        result = group_flush(mg->group);
    txn_end(&txn);
    return result == -ESTALE ? 0 : result < 0 ? result : announces;
}

/* How many take turns with the holder? None, if the caller is not one of them (U3 in
 * client/turn.c). */
static uint16_t count_rivals(const struct meta_op *op, uint64_t ino, uint64_t holder)
{
    uint64_t sessions[RIVALS_MAX];
    const uint32_t count = meta_open_sessions(op->mg, ino, holder, MIXES, sessions, RIVALS_MAX);
    for (uint32_t i = 0; i < count && count < RIVALS_MAX; i++) {
        if (sessions[i] == op->req->session)
            return (uint16_t)count;
    }
    return 0;
}

/* The caller wants a shared lease alone. May he go on, while the others stop? Not if one of them
 * has pages, or a lease on the attributes. His verb has not judged his rights yet. */
static bool takes_over(const struct meta_op *op, uint64_t ino, const struct disk_inode *row)
{
    const struct lease_change grant = {
        .session = op->req->session, .count = 1, .items = {{.ino = ino, .data = true}}};
    if (row->writer != META_WRITERS || !op->grows || !(op->req->flags & META_ALONE) ||
        op_check_use(op, ino, row, CAP_WRITES) < 0)
        return false;
    return !recall_due(op->mg, &grant) || PLANT(META_SHARER_PAGES_LEFT); /* L7 */
}

/* Who has to be asked, as of one moment: from then on nobody is given the lease (L3). over->from
 * stays 0 if nobody has it. */
static may_yield int find_writers(struct meta_op *op, struct writer_recall *recall,
                                  struct handover *over, struct lease_item *item)
{
    struct meta_txn txn;
    struct txn_inode *inode;
    txn_begin(&txn, op->mg, 0, env_now_ns() + META_OP_PATIENCE_NS);
    int result = txn_inode(&txn, recall->ino, &inode);
    if (result == 0 && inode->row.writer != 0) {
        if (takes_over(op, recall->ino, &inode->row))
            over->to = op->req->session;
        over->from = inode->row.writer;
        item->change = inode->row.change;
        result = sharers_find(&txn, inode, over->to, &recall->asked);
        recall->asked.waits = op->waits;
        recall->asked.rivals = op->mg->dead ? 0 : count_rivals(op, recall->ino, over->from);
        recall->begun = result == 0;
    }
    uint64_t seen_seq = txn.seen_seq;
    txn_end(&txn);
    if (result == 0 && over->from != 0)
        result = meta_wait(op->mg, seen_seq); /* its holder has not heard of it before */
    return result == -ESTALE ? 0 : result;
}

static may_yield int take_back(struct meta_op *op, struct writer_recall *recall)
{
    struct lease_item item = {.ino = recall->ino};
    struct handover over = {0};
    int result = find_writers(op, recall, &over, &item);
    uint64_t *sessions = recall->asked.sessions;
    waitq_wake_all(&recall->wait);
    if (result == 0 && over.from != 0 && !PLANT(META_WRITER_UNASKED))
        result = recall_writers(op->mg, &item, &recall->asked, op->deadline_ns);
    recall->asked = (struct recall_asked){0};
    mem_free(sessions);
    over.silent = result > 0;
    if (result < 0 || over.from == 0)
        return result;
    if (over.silent && env_now_ns() < recall->prolonged_ns)
        fiber_sleep_until(recall->prolonged_ns); /* after his fence, no answer prolongs it */
    do
        result = hand_over(op, recall->ino, &over);
    while (result == 1);
    claims_end(&op->mg->claims, recall->ino);
    return result;
}

int writer_recall(struct meta_op *op, uint64_t ino)
{
    struct meta_group *mg = op->mg;
    struct writer_recall *recall = recall_find(mg, ino);
    bool crossed = false;
    if (recall) {
        bool yields = op->grows && (op->req->flags & META_YIELDS);
        recall->users++;
        while (!recall->done && !(yields && waits_for(recall, op->req->session)))
            (void)waitq_wait(&recall->wait, 0); /* it has a deadline */
        crossed = !recall->done;
    } else {
        recall = mem_zalloc(sizeof *recall);
        recall->ino = ino;
        recall->users = 1;
        waitq_init(&recall->wait);
        htable_insert(&mg->writer_recalls, &recall->node, hash_u64(ino));
        lease_rest(&mg->service->leases, ino, env_now_ns());
        do
            recall->result = take_back(op, recall);
        while (recall->result == -ERR_TXN_ABORTED && env_now_ns() < op->deadline_ns);
        htable_remove(&mg->writer_recalls, &recall->node);
        recall->done = true;
        waitq_wake_all(&recall->wait);
    }
    int result = crossed ? -ERR_CROSSED : recall->result;
    if (mg->dead)
        result = -ERR_NOT_PRIMARY;
    if (--recall->users == 0)
        mem_free(recall);
    return result;
}

/* L8 */
static bool comes_early(const struct meta_op *op, const struct disk_inode *row)
{
    const uint32_t asks = META_WRITER | META_ALONE, hurries = META_WRITER_STILL | META_YIELDS;
    return row->writer == 0 && (op->req->flags & (asks | hurries)) == asks && !op->mg->dead &&
           op_is_overtaking(op) &&
           (count_rivals(op, op->req->ino, 0) > 0 ||
            meta_open_by(op->mg, op->req->ino, op->req->session, APPENDS));
}

int writer_lock(struct meta_op *op, struct meta_txn *txn, struct txn_inode **ret_inode)
{
    const struct wire_meta_req *req = op->req;
    struct txn_inode *inode;
    int result = txn_inode(txn, req->ino, &inode);
    if (result < 0)
        return result;
    bool shares = writer_shares(op, &inode->row);
    const struct writer_recall *recall = recall_find(op->mg, req->ino);
    bool still = (req->flags & META_WRITER_STILL) && recall &&
                 (!recall->begun || waits_for(recall, req->session));
    bool wants = (req->flags & META_WRITER) && recall && !still; /* L3 */
    if ((writer_is_other(&inode->row, req->session) && !shares) || wants) {
        txn->change.written = req->ino;
        return -ERR_LEASED;
    }
    op->is_early = comes_early(op, &inode->row);
    if (op->is_early)
        return -ERR_TXN_ABORTED;
    if ((req->flags & META_UNCHANGED) && req->change != inode->row.change)
        return -ERR_TRUNCATED;
    *ret_inode = inode;
    return 0;
}

int writer_stop(struct meta_txn *txn, const struct txn_inode *inode)
{
    if (inode->row.writer == 0)
        return 0;
    txn->change.written = inode->ino;
    return -ERR_LEASED;
}

int writer_claim(struct meta_op *op, const struct disk_inode *row)
{
    const struct wire_meta_req *req = op->req;
    const struct claim claim = {req->session, req->claim, req->offset, req->size};
    if (row->writer != META_WRITERS || req->snapshot != 0 || claim.from >= claim.to)
        return -EAGAIN;
    const int result = op_check_use(op, req->ino, row, CAP_WRITES);
    return result < 0 || claims_take(&op->mg->claims, req->ino, &claim) ? result : -EAGAIN;
}

void writer_changes(struct txn_inode *inode)
{
    const bool is_held = inode->row.writer != 0 && inode->row.writer != META_WRITERS;
    inode->data = inode->data || !is_held || PLANT(META_HOLDER_RECALLS);         /* L1 */
    inode->row.grants += inode->row.writer == 0 && !PLANT(META_GRANT_UNCOUNTED); /* L9 */
}

/* L9. The client names the last grant, and wants the lease alone or believes that it has it. */
static bool had_last_grant(const struct meta_op *op, const struct txn_inode *inode)
{
    const uint32_t life = meta_life(op->service, inode->ino);
    return op->grows && (op->req->flags & (META_ALONE | META_WRITER_STILL)) &&
           inode->row.grants != 0 && op->req->grant == wire_grant(life, inode->row.grants);
}

int writer_grant(struct meta_op *op, struct meta_txn *txn, struct txn_inode *inode)
{
    uint64_t session = op->req->session, other;
    struct disk_inode *row = &inode->row;
    if ((op->req->flags & META_WRITER_ENDS) && row->writer == META_WRITERS)
        return sharer_remove(txn, inode, session);
    if ((op->req->flags & META_WRITER_ENDS) && row->writer == session) {
        row->writer = 0;
        inode->dirty = true; /* also if the request says nothing else */
    }
    if (!(op->req->flags & META_WRITER))
        return 0;
    recall_unfence(op->service, session); /* also if others share it */
    if (row->writer == 0) {
        const int result = feed_lease_begins(txn, inode);
        if (result < 0)
            return result;
        bool wanted = lease_rests(&op->service->leases, inode->ino, env_now_ns()) &&
                      meta_open_sessions(op->mg, inode->ino, session, META_WRITES, &other, 1) > 0;
        if (had_last_grant(op, inode))
            wanted = false;
        else
            writer_changes(inode);
        row->writer =
            wanted && !(op->req->flags & META_ALONE) && !op->applies ? META_WRITERS : session;
        if (row->writer == META_WRITERS)
            claims_begin(&op->mg->claims, inode->ino);
        row->change++; /* so that the new holder can tell this grant from one that was recalled */
        inode->dirty = true;
        inode->data = true; /* L1 */
    }
    int joins = row->writer == META_WRITERS ? sharer_add(txn, inode, session) : 0;
    if (joins > 0) {
        inode->dirty = inode->data = true; /* L7 */
        feed_lease_passes(txn, inode);
    }
    return MIN(joins, 0);
}

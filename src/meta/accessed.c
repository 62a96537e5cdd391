/* SPDX-License-Identifier: MIT */
/* Times of access (client/accessed.c has the client's side).
 *
 * Problem. The first read after a change sets the time of access, and all mounts have to see that
 * when the read has ended. But tar and grep read each file once. They would send a second request
 * for each file.
 *
 * Way. Usually nobody else is looking. If the reader has the only lease on the inode, the answer to
 * his OPEN, READDIR or READLINK says so: the inode is *unwatched*. He tells of his read later, with
 * his closes. If somebody else wants the attributes before that, the reader is asked first. In all
 * other cases, the read waits until the row has the time, and others have forgotten the old one.
 *
 *     OPEN by A --> unwatched --> A reads --20 ms--> RELEASE with the time
 *                       `--> GETATTR by B --RECALL_READS--> A sends it now --> answer to B
 *
 * Invariants.
 * U1. An inode becomes unwatched only while nobody else has a lease on it.
 * U2. While it is, another client gets its attributes only after the reader was asked. Any other
 *     recall has him tell, too. So the reader waits for no recall when he tells: he may be
 *     answering one.
 * U3. A read that waits recalls leases without a rest (lease.c). Else a library that a thousand
 *     machines load would be without leases for seconds, once a day. It only keeps new leases out
 *     until it has ended, and other readers of the inode wait for it.
 * U4. The change number stays. Caches of bytes, snapshots, the other site and delegations of NFS
 *     ignore reads. So who is told of one keeps his lease for other changes.
 * U5. A time that a program has set stands against reads that came before.
 * U6. A new primary does not know what was unwatched. While leases of the last one may go on
 *     (stranger.c), it takes each unread inode for unwatched. It asks all who may have leases once,
 *     for the whole group.
 *
 * Limits. A silent reader is waited for until his lease has ended. His times come late. */
#include "meta/accessed.h"

#include "base/plant.h"
#include "format/relatime.h"
#include "meta/recall.h"
#include "meta/stranger.h"

struct noting {
    struct list link; /* in mg->notings */
    uint64_t ino;
};

static struct wire_attr times_of(const struct disk_inode *row)
{
    return (struct wire_attr){.atime = row->atime, .mtime = row->mtime, .ctime = row->ctime};
}

static bool is_unread(const struct disk_inode *row, struct file_time now)
{
    const struct wire_attr times = times_of(row);
    return wire_read_is_first(&times, now);
}

/* ---- unwatched inodes ------------------------------------------------------------------------ */

void accessed_grant(struct meta_op *op, const struct disk_inode *row)
{
    const struct wire_meta_req *req = op->req;
    if (!(req->flags & META_ACCESSES) || !(op->rep.attr.flags & ATTR_LEASED) || req->snapshot ||
        op->rights.read_only || op->mg->dead || inode_is_split(row) || !is_unread(row, op->now) ||
        strangers_left(op->mg, req->session))
        return;
    if (lease_unwatch(&op->service->leases, req->ino, req->session, env_now_ns()))
        op->rep.attr.flags |= ATTR_UNWATCHED;
}

static bool find_reader(const struct meta_op *op, uint64_t ino, struct lease_holder *ret_reader)
{
    return op->req->session != 0 && !PLANT(META_READER_UNASKED) &&
           lease_reader(&op->service->leases, ino, op->req->session, env_now_ns(), ret_reader);
}

/* U6 */
static bool has_strange_reader(const struct meta_op *op, uint64_t ino)
{
    uint32_t home;
    return op->req->session != 0 && strangers_left(op->mg, op->req->session) &&
           !op->mg->strangers_told && meta_group_of_ino(op->service, ino, &home) == 0 &&
           home == op->mg->id && !PLANT(META_READER_UNASKED);
}

static may_yield void collect_strangers(struct meta_op *op, uint64_t ino)
{
    struct meta_group *mg = op->mg;
    fiber_mutex_lock(&mg->strangers_mutex);
    if (!mg->dead && has_strange_reader(op, ino)) {
        recall_strange_reads(mg, ino);
        mg->strangers_told = true;
    }
    fiber_mutex_unlock(&mg->strangers_mutex);
}

bool accessed_is_untold(const struct meta_op *op, uint64_t ino, const struct disk_inode *row)
{
    struct lease_holder reader;
    return is_unread(row, op->now) &&
           (has_strange_reader(op, ino) || find_reader(op, ino, &reader));
}

void accessed_collect(struct meta_op *op, uint64_t ino)
{
    struct lease_holder reader;
    if (has_strange_reader(op, ino))
        collect_strangers(op, ino);
    if (!find_reader(op, ino, &reader))
        return;
    recall_reads(op->mg, ino, &reader);
    lease_reader_told(&op->service->leases, ino, &reader);
}

/* ---- reads ----------------------------------------------------------------------------------- */

/* Only the client knows the newest times of a split directory, or of a file that he writes. */
static bool moves_time(const struct disk_inode *row, const struct wire_release *read,
                       struct file_time atime)
{
    const struct wire_attr times = times_of(row);
    return op_check_fixed(row, 0) == 0 && read->change >= row->atime_set && /* U5 */
           atime.ns > row->atime.ns &&
           (inode_is_split(row) || row->writer != 0 || wire_read_counts(&times, atime));
}

/* U4 */
static may_yield int set_time(struct meta_txn *txn, struct txn_inode *inode, struct file_time atime)
{
    const struct lease_item item = {
        .ino = inode->ino, .is_read = true, .change = inode->row.change};
    struct meta_key key;
    inode->row.atime = atime;
    key_of_ino(&key, inode->group, META_TABLE_INODE, inode->ino);
    txn_put(txn, key_slice(&key), slice_of(&inode->row, sizeof inode->row));
    lease_change_add(&txn->change, &item);
    return txn_commit(txn);
}

/* waits: the read does, so others are told, and the answer has the time. */
static may_yield int attempt(struct meta_op *op, const struct wire_release *read, bool waits)
{
    const uint64_t session = waits && !PLANT(META_READ_UNTOLD) ? op->req->session : 0;
    const struct file_time atime = {MIN(read->atime.ns, op->now.ns)};
    struct meta_txn txn;
    struct txn_inode *inode;
    txn_begin(&txn, op->mg, session, op->deadline_ns);
    txn.sender = &op->sender;
    txn.rights = &op->rights;
    txn.asker.session = session;
    int result = txn_shard(&txn, read->ino, 0, &inode);
    if (result == 0 && moves_time(&inode->row, read, atime))
        result = set_time(&txn, inode, atime);
    if (result == 0 && waits) {
        op->rep.attr.atime = inode->row.atime;
        op->seen_seq = txn.seen_seq;
    }
    txn_end(&txn);
    const int recalled = result == -ERR_LEASED ? recall_leases(op->mg, &txn.change, false) : 0;
    return recalled < 0 ? recalled : result;
}

/* May the group take a change of this inode that nobody needs? */
static may_yield bool takes_read(const struct meta_op *op, uint64_t ino)
{
    struct group *group;
    uint32_t home;
    return !op->rights.read_only && meta_group_of_ino(op->service, ino, &home) == 0 &&
           home == op->mg->id && store_reserve(group_store(op->mg->group), 0, false) == 0 &&
           !op->mg->dead &&
           group_find_serving(op->service->host, MAP_GROUP_META, home, 0, true, &group) == 0;
}

static may_yield int note(struct meta_op *op, const struct wire_release *read, bool waits)
{
    while (takes_read(op, read->ino)) {
        const int result = attempt(op, read, waits);
        if (result != -ERR_LEASED && result != -ERR_TXN_ABORTED)
            return result;
        if (env_now_ns() >= op->deadline_ns)
            return -ERR_BUSY;
        if (result == -ERR_TXN_ABORTED)
            fiber_sleep(NS_PER_MS);
    }
    return op->mg->dead ? -ERR_NOT_PRIMARY : 0;
}

void accessed_note_late(struct meta_op *op, const struct wire_release *read)
{
    (void)note(op, read, false);
}

bool accessed_is_noting(const struct meta_group *mg, uint64_t ino)
{
    const struct noting *noting;
    list_for_each (noting, &mg->notings, link) {
        if (noting->ino == ino)
            return true;
    }
    return false;
}

int accessed_note_now(struct meta_op *op, const struct wire_release *read)
{
    struct meta_group *mg = op->mg;
    struct noting noting = {.ino = read->ino};
    while (accessed_is_noting(mg, read->ino)) {
        if (waitq_wait(&mg->noted, op->deadline_ns) < 0)
            return -ERR_BUSY;
    }
    list_push_back(&mg->notings, &noting.link);
    const int result = note(op, read, true);
    list_remove(&noting.link);
    waitq_wake_all(&mg->noted);
    return result;
}

/* SPDX-License-Identifier: MIT */
#include <sys/stat.h>

#include "base/plant.h"
#include "data/cap.h"
#include "map/rights.h"
#include "meta/accessed.h"
#include "meta/clone.h"
#include "meta/op.h"
#include "meta/open.h"
#include "meta/recall.h"
#include "meta/shard.h"
#include "meta/stranger.h"

#define AGE_MAX_NS (86400 * NS_PER_S)

/* Who says that he has the file open already is not refused: he may have opened it in a delegated
 * directory, and have no capability to show. But his word gets him none to write (op_sign). */
static int check_fixed(const struct wire_meta_req *req, const struct disk_inode *row)
{
    if (!(req->flags & META_WRITES) || (req->flags & META_IS_OPEN))
        return 0;
    return op_check_fixed(row, req->flags & META_APPENDS ? ATTR_IMMUTABLE : ATTR_FIXED);
}

/* Under a key that renumbers, an open file is what an honest kernel is elsewhere. */
static bool has_open(const struct meta_op *op, uint64_t ino, const struct disk_inode *row,
                     uint32_t needs)
{
    return map_rights_renumber(&op->rights) &&
           op_check_use(op, ino, row, needs & CRED_WRITE ? CAP_WRITES : CAP_READS) == 0;
}

/* Who makes a file opens it whatever its mode, also if he has to ask again. Clients of NFS go on
 * with a file that they have opened, and no server has seen that. Both are believed of its owner,
 * who could change the mode. */
static bool is_believed(const struct meta_op *op, const struct disk_inode *row)
{
    const bool makes_again = map_rights_renumber(&op->rights) && (op->req->flags & META_RETRY);
    return (makes_again || (op->req->flags & META_BY_OWNER)) && op->cred.uid == row->uid;
}

int op_check_open(struct meta_op *op, uint64_t ino, const struct disk_inode *row, uint32_t needs)
{
    const struct wire_meta_req *req = op->req;
    uint32_t want = op->cred.checked || has_open(op, ino, row, needs) ? 0 : needs;
    if ((req->flags & META_WRITES) && op->rights.read_only)
        return -EROFS;
    if (is_believed(op, row))
        return check_fixed(req, row);
    if (req->flags & META_READS)
        want |= CRED_READ;
    if (req->flags & META_WRITES)
        want |= CRED_WRITE;
    if (req->flags & META_EXECS)
        want |= CRED_EXEC;
    int result = check_fixed(req, row);
    if (result == 0)
        result = op_judge(op, ino, row, want);
    if (result != -EACCES || !op->cred.checked)
        return result;
    uint64_t judged_ns = op->now.ns - MIN(req->age_ns, AGE_MAX_NS);
    return req->age_ns != 0 && row->rights.ns < judged_ns ? 0 : -ESTALE;
}

static uint32_t rights_of(uint32_t access)
{
    return (access & (META_READS | META_EXECS) ? CAP_READS : 0) |
           (access & META_WRITES ? CAP_WRITES : 0);
}

/* The session shows that it has the file open, for as much as it asks now. */
static bool is_open(const struct meta_op *op, const struct disk_inode *row)
{
    const struct wire_meta_req *req = op->req;
    const struct file_id file = {.ino = req->ino, .volume = row->volume};
    const uint32_t rights = rights_of(req->flags) | (req->flags & META_WANT_DATA ? CAP_READS : 0);
    const uint64_t holder = map_rights_holder(&op->rights, op->req->session);
    return (req->flags & META_IS_OPEN) && req->cap.mac != 0 && req->cap.snapshot == req->snapshot &&
           cap_allows(&op->service->secret, holder, &file, &req->cap, rights);
}

struct wire_cap op_sign(const struct meta_op *op, uint64_t ino, const struct disk_inode *row,
                        uint32_t rights)
{
    const struct file_id file = {.ino = ino, .volume = row->volume};
    struct wire_cap cap = {.rights = rights, .snapshot = op->req->snapshot};
    if (!op->applies && op_check_fixed(row, ATTR_IMMUTABLE) < 0) /* the other site has judged */
        cap.rights &= ~(uint32_t)CAP_WRITES;
    cap_sign(&op->service->secret, map_rights_holder(&op->rights, op->req->session), file, &cap);
    return cap;
}

void op_reply_open(struct meta_op *op, const struct disk_inode *row, uint64_t open_id)
{
    const uint64_t ino = op->rep.attr.ino;
    op->rep.open_id = open_id;
    if (!S_ISREG(row->mode))
        return;
    const bool has_one = ino == op->req->ino && is_open(op, row);
    op->rep.cap = has_one ? op->req->cap : op_sign(op, ino, row, rights_of(op->req->flags));
}

static may_yield int open_read(struct meta_op *op, struct disk_inode *row)
{
    uint64_t ino = op->req->ino;
    int result = op_inode(op, ino, row);
    if (result == 0 && !is_open(op, row))
        result = op_check_open(op, ino, row, op->req->flags & META_WANT_DATA ? CRED_READ : 0);
    if (result < 0)
        return result;
    const bool only_stays = rights_of(op->req->flags) == 0 && row->nlink == 0; /* a pin */
    if (S_ISREG(row->mode) && (row->flags & DISK_INODE_SHALLOW) && !only_stays) {
        result = clone_fill(op->mg, ino, op->deadline_ns);
        if (result == 0)
            result = op_inode(op, ino, row);
        if (result < 0)
            return result;
    }
    if ((op->req->flags & META_WANT_DATA) && (row->flags & ATTR_INLINE)) {
        result = op_reply_inline(op, ino, row);
        if (result == -ERR_NOT_INLINE)
            result = 0;
    }
    return result;
}

/* Register first, then read the inode. An unlink that did not see the registration is seen here,
 * because the read waits for the transaction that holds the inode.
 * *open_id: of this request, or 0. */
static may_yield int register_and_read(struct meta_op *op, struct disk_inode *row,
                                       uint64_t *open_id)
{
    uint64_t ino = op->req->ino;
    struct meta_key key;
    int result = 0;
    if (op->req->flags & META_PAGES)
        op_await_rivals(op);
    if (op->mg->dead)
        return -ERR_NOT_PRIMARY;
    if (op->req->flags & META_OPEN) {
        const uint64_t before = *open_id;
        *open_id = op_register_open(op, ino);
        meta_open_withdraw(op->mg, op->req->session, ino, before);
        key_of_ino(&key, op->mg->id, META_TABLE_INODE, ino);
        result = meta_lock_wait(op->mg, key_slice(&key), true, op->deadline_ns);
    }
    return result < 0 ? result : open_read(op, row);
}

/* What a snapshot sees does not go while it is open, nor changes. So nobody need know who has it
 * open. */
static may_yield int open_past(struct meta_op *op)
{
    struct disk_inode row;
    if (op->req->flags & META_WRITES)
        return -EROFS;
    int result = open_read(op, &row);
    if (result < 0)
        return result;
    op_reply_attr(op, op->req->ino, &row);
    op_reply_open(op, &row, op->req->open_id);
    return 0;
}

static bool is_open_elsewhere(const struct meta_op *op, uint32_t access)
{
    uint64_t session;
    return !op->mg->dead &&
           meta_open_sessions(op->mg, op->req->ino, op->req->session, access, &session, 1) > 0;
}

/* Who has a delegation of NFS takes shared locks without asking, so he must hear of a writer before
 * that one can lock. Both are registered before they look, so one of them sees the other. */
static may_yield int meet_unwritten(struct meta_op *op, struct disk_inode *row)
{
    const uint32_t flags = op->req->flags;
    struct lease_change change = {.session = op->req->session};
    if ((flags & META_UNWRITTEN) && !(flags & META_IS_OPEN) && is_open_elsewhere(op, META_WRITES))
        return -EAGAIN;
    if (!(flags & META_WRITES) || !is_open_elsewhere(op, META_UNWRITTEN))
        return 0;
    lease_change_add(&change, &(struct lease_item){.ino = op->req->ino, .data = true});
    const int result = recall_leases(op->mg, &change, false);
    if (result < 0 || op->mg->dead)
        return result < 0 ? result : -ERR_NOT_PRIMARY;
    return open_read(op, row); /* it may have changed meanwhile */
}

/* The open that excludes the request's: META_EXECS, META_WRITES, or 0. */
static uint32_t rival_access(const struct meta_op *op)
{
    const uint32_t flags = op->req->flags;
    if (!(flags & META_BY_PROGRAM) || (flags & META_IS_OPEN) || op->mg->dead)
        return 0;
    return flags & META_WRITES ? META_EXECS : META_WRITES;
}

static bool has_rival(const struct meta_op *op, uint64_t ino)
{
    const uint32_t rival = rival_access(op);
    uint64_t session;
    return rival &&
           meta_open_sessions(op->mg, ino, op->req->session, rival | META_BY_PROGRAM, &session, 1);
}

/* A new primary first gives the others time to register their files again. */
static bool comes_early(const struct meta_op *op)
{
    return rival_access(op) && strangers_left(op->mg, op->req->session) &&
           !PLANT(META_BUSY_UNAWAITED);
}

bool op_may_be_busy(const struct meta_op *op, uint64_t ino)
{
    return comes_early(op) || has_rival(op, ino);
}

int op_check_busy(struct meta_op *op)
{
    const bool is_early = comes_early(op);
    if (is_early)
        fiber_sleep_until(op->mg->strangers_ns);
    if (op->mg->dead)
        return -ERR_NOT_PRIMARY;
    if (!has_rival(op, op->req->ino))
        return is_early;
    const bool used =
        recall_is_in_use(op->mg, op->req->ino, op->req->session, rival_access(op), op->deadline_ns);
    return op->mg->dead ? -ERR_NOT_PRIMARY : used ? -ETXTBSY : 1;
}

/* An open counts once its client has the answer. Else one that is about to be refused would keep
 * others from running the file. Of two that come at the same moment, at least one finds the other
 * registered. The client of that one waits for its answer (client_check_use). */
static may_yield int meet_programs(struct meta_op *op, struct disk_inode *row)
{
    const int result = op_check_busy(op);
    return result > 0 ? open_read(op, row) : result; /* it may have changed meanwhile */
}

/* A file without a name goes as soon as nobody has it registered. So a failure that passes must not
 * end the registration of a file that a program has open. Nor must the failure of a first try: its
 * repetition may have been answered. */
static void unregister(const struct meta_op *op, uint64_t open_id, int error)
{
    const struct wire_meta_req *req = op->req;
    const bool is_unread = error == -ERR_CORRUPT_DISK || error == -EIO;
    const bool is_final = req->flags & META_IS_OPEN ? !is_unread : req->flags & META_RETRY;
    if (error_retry_class(error) == RETRY_NEVER && is_final)
        meta_open_remove(op->mg, req->session, req->ino, open_id);
    else if (!(req->flags & META_IS_OPEN))
        meta_open_withdraw(op->mg, req->session, req->ino, open_id);
}

may_yield int op_open(struct meta_op *op)
{
    uint64_t ino = op->req->ino, open_id = 0;
    struct disk_inode row;
    int result;
    if (op->req->snapshot)
        return open_past(op);
    /* While the inode is read, its writer may be asked for what it keeps back, which recalls the
     * pages that we have just registered. */
    do
        result = op->mg->dead ? -ERR_NOT_PRIMARY : register_and_read(op, &row, &open_id);
    while (result == 0 && (op->req->flags & META_PAGES) && open_id &&
           !meta_open_has_pages(op->mg, op->req->session, ino, open_id));
    if (result == 0 && (op->req->flags & (META_UNWRITTEN | META_WRITES)))
        result = meet_unwritten(op, &row);
    if (result == 0)
        result = meet_programs(op, &row);
    if (result == 0 && open_id && !(op->req->flags & META_IS_OPEN) && !op->mg->dead &&
        !meta_open_stands(op->mg, op->req->session, ino, open_id))
        return -ERR_BUSY; /* an earlier repetition was refused meanwhile */
    if (result < 0) {
        if (open_id && !op->mg->dead)
            unregister(op, open_id, result);
        return result;
    }
    op_reply_attr(op, ino, &row);
    op_reply_open(op, &row, open_id);
    if (op->rep.cap.rights & CAP_READS)
        accessed_grant(op, &row);
    return 0;
}

static struct wire_release release_at(const struct meta_op *op, uint32_t index)
{
    struct wire_release row;
    memcpy(&row, (const uint8_t *)op->value.data + index * sizeof row, sizeof row);
    return row;
}

may_yield int op_release(struct meta_op *op)
{
    uint32_t count = op->value.bytes / (uint32_t)sizeof(struct wire_release);
    if (op->req->flags & META_LEAVES)
        return stranger_leaves(op->mg, op->req->session);
    if (count == 0 || op->value.bytes % sizeof(struct wire_release) != 0)
        return -ERR_CORRUPT_WIRE;
    if (op->req->flags & META_ACCESSES) {
        const struct wire_release read = release_at(op, 0);
        return count == 1 && read.ino == op->req->ino ? accessed_note_now(op, &read)
                                                      : -ERR_CORRUPT_WIRE;
    }
    for (uint32_t i = 0; i < count; i++) {
        struct wire_release row = release_at(op, i);
        if (row.open_id)
            meta_open_remove(op->mg, op->req->session, row.ino, row.open_id);
    }
    for (uint32_t i = 0; i < count; i++) {
        struct wire_release row = release_at(op, i);
        if (row.open_id == 0)
            accessed_note_late(op, &row);
    }
    return 0;
}

may_yield int op_sync(struct meta_op *op)
{
    struct disk_inode row;
    /* Waits until the inode's last transaction is decided and finished here. Its records in other
     * groups come before that, so a flush of this group makes them durable, too (T5). */
    int result = op_inode(op, op->req->ino, &row);
    if (result == 0 && inode_is_split(&row) && op->req->shard == 0)
        result = shard_flush_all(op, &row);
    if (result < 0 && result != -ESTALE && result != -ERR_ELSEWHERE)
        return result == -ERR_TIMED_OUT ? -ERR_BUSY : result;
    return group_flush(op->mg->group);
}

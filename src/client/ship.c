/* SPDX-License-Identifier: MIT */
/* Sending what behind.c has taken: the bytes of all runs at once, then the new size. */
#include "client/client_internal.h"

#include "base/assert.h"
#include "base/log.h"
#include "base/plant.h"
#include "client/kept_calls.h"

enum { SHIP_WIDTH = 32 }; /* runs on their way, of an inode */

static struct buf_slice bytes_of(const struct behind_run *run)
{
    return (struct buf_slice){run->buf, 0, run->kept->bytes};
}

/* ---- one batch --------------------------------------------------------------------------- */

struct batch {
    struct client_inode *inode;
    struct client_end held; /* what we knew when we had the write lease */
    struct behind_run *runs[KEPT_RUNS];
    uint32_t count;
    uint32_t sent; /* and freed */
    uint64_t end;
    uint64_t taken; /* client_behind.taken when it began */
};

/* Has the inode's group had a cold start since we took the bytes? It may have lost our lease. Then
 * others have gone on without a recall or a fence. */
static bool is_outlived(const struct client_inode *inode)
{
    const struct client_behind *behind = &inode->behind;
    return !behind->left && !PLANT(CLIENT_CHANGE_REUSED) &&
           (known_outlived(inode) || (behind->fenced && behind->life != inode->attr_life));
}

/* Bytes that are sent from now on rely on what we know now. */
static void batch_look(struct batch *batch)
{
    batch->held.change = batch->inode->attr.change;
    batch->held.life = batch->inode->attr_life;
}

/* Add runs that wait, so many at most. */
static void batch_add(struct batch *batch, uint32_t count)
{
    struct client_behind *behind = &batch->inode->behind;
    for (uint32_t i = 0; i < count && !list_empty(&behind->runs); i++) {
        struct behind_run *run = list_first(&behind->runs, struct behind_run, link);
        list_remove(&run->link);
        list_push_back(&behind->batch, &run->link);
        batch->held.version = run->kept->version;
        if (run->kept->mtime.ns > batch->held.mtime.ns)
            batch->held.mtime = run->kept->mtime;
        batch->runs[batch->count++] = run;
        batch->end = MAX(batch->end, run->kept->offset + run->kept->bytes);
        behind->count--;
    }
    batch_look(batch);
    batch->taken = behind->taken;
    behind->bytes = 0;
}

static void note_sent(struct client_inode *inode)
{
    struct behind_room *room = &inode->client->behind_room;
    inode->behind.sent_ns = room->sent_ns = room->moved_ns = env_now_ns();
}

/* On a slow link it goes in parts, so that answers to recalls can pass between them. */
static may_yield int send_run(void *context, uint32_t index)
{
    const struct batch *batch = context;
    const struct behind_run *run = batch->runs[batch->sent + index];
    for (uint32_t done = 0; done < run->kept->bytes;) {
        const uint64_t offset = run->kept->offset + done;
        const uint32_t most = throttle_piece_bytes(&run->client->writing);
        struct buf_slice part = {run->buf, done, run->kept->bytes - done};
        if (part.bytes > most)
            part.bytes = most - (uint32_t)(offset % DATA_BLOCK_BYTES);
        const int result = client_write_bytes(batch->inode, offset, part, &batch->held);
        if (result < 0)
            return result;
        note_sent(batch->inode);
        done += part.bytes;
    }
    return 0;
}

/* One run after another, each with its size: for small files, and after the group has lost its
 * memory. What is there is not sent again if the lease is lost before the last one. */
static may_yield int send_slowly(struct batch *batch)
{
    struct client_inode *inode = batch->inode;
    int result = 0;
    while (result == 0 && batch->sent < batch->count) {
        struct behind_run *run = batch->runs[batch->sent];
        if (is_outlived(inode))
            return -ERR_REVOKED;
        batch_look(batch);
        batch->held.kept = run->commit;
        result = client_write_inode(inode, run->kept->offset, bytes_of(run), &batch->held);
        if (result == 0) {
            note_sent(inode);
            behind_run_free(run);
            batch->sent++;
        }
    }
    return result;
}

/* The inode has the bytes of a small file: they have to be in objects before others are (I5 in
 * client.c). */
static may_yield int move_out(struct client_inode *inode)
{
    struct file_time mtime = inode->mtime_lazy; /* programs have seen it */
    if (!client_inode_inline(inode) || inode->attr.size == 0)
        return 0;
    int result = client_inode_grow(inode, 0, NULL, META_MOVE_OUT);
    if (mtime.ns)
        client_inode_lazy_mtime(inode, mtime);
    return result;
}

/* Do the runs leave something out between the present end of the file and the new one? */
static uint32_t holes_in(const struct batch *batch)
{
    uint64_t size = batch->inode->attr.size, written = 0;
    for (uint32_t i = batch->sent; i < batch->count; i++) {
        uint64_t first = MAX(batch->runs[i]->kept->offset, size);
        uint64_t end = batch->runs[i]->kept->offset + batch->runs[i]->kept->bytes;
        written += end - MIN(end, first);
    }
    return size + written < batch->end ? META_HOLES : 0;
}

static may_yield int send_batch(struct batch *batch)
{
    struct client_inode *inode = batch->inode;
    const struct gather_width width = {"client-ship", SHIP_WIDTH};
    int result = inode->attr.ino ? 0 : client_inode_refresh(inode); /* 0: of an earlier process */
    if (result < 0)
        return result;
    if (behind_was_fenced(inode, batch->held.version) || is_outlived(inode))
        return -ERR_REVOKED;
    bool is_small = client_inode_inline(inode) && batch->end <= META_INLINE_MAX;
    if (is_small || known_outlived(inode))
        return send_slowly(batch);
    result = move_out(inode);
    if (result == 0 && holes_in(batch))
        result = client_clear_gap(inode);
    if (result == 0 && is_outlived(inode))
        return -ERR_REVOKED;
    batch_look(batch);
    batch->held.kept = batch->runs[batch->count - 1]->commit;
    /* Afterwards the size may be another mount's, if we were fenced meanwhile. */
    const bool grows = batch->end > inode->attr.size;
    if (result == 0)
        result = gather_each(batch->count - batch->sent, width, send_run, batch);
    if (result == 0 && !inode->behind.left) { /* an fsync can have them flushed meanwhile */
        inode->behind.placed = batch->taken;
        waitq_wake_all(&inode->behind.done);
    }
    if (result == 0 && (grows || batch->end > inode->attr.size))
        result = client_inode_tell(inode, batch->end, &batch->held, holes_in(batch));
    if (result == -ERR_NO_SPACE || result == -EDQUOT || result == -ERR_NOT_APPLIER)
        client_cut_strays(inode, batch->end, result);
    return result;
}

/* ---- after a fence ----------------------------------------------------------------------- */

/* How far appended bytes have to move to where the file ends now. All runs were taken under the
 * same lease, those that still wait, too. False: some were not appended, and have no place any
 * more. */
static bool find_way(const struct client_inode *inode, uint64_t *ret_way)
{
    const struct list *lists[] = {&inode->behind.batch, &inode->behind.runs};
    struct behind_run *run;
    uint64_t first = UINT64_MAX;
    for (uint32_t i = 0; i < ARRAY_COUNT(lists); i++) {
        list_for_each (run, lists[i], link) {
            if (!run->kept->appended)
                return false;
            first = MIN(first, run->kept->offset);
        }
    }
    *ret_way = inode->attr.size - first;
    return true;
}

/* All runs belong to the new lease. If this process dies here, the next one moves those that do not
 * say so yet. */
static void renew(struct batch *batch, uint64_t way)
{
    struct client_inode *inode = batch->inode;
    const struct list *lists[] = {&inode->behind.batch, &inode->behind.runs};
    struct behind_run *run;
    batch->held.version = map_client_acting_version(inode->client->map);
    for (uint32_t i = 0; i < ARRAY_COUNT(lists); i++) {
        list_for_each (run, lists[i], link) {
            run->kept->offset += way;
            run->kept->change = inode->attr.change;
            run->kept->version = batch->held.version;
        }
    }
    batch->end += way;
    inode->behind.end += way;
    inode->behind.fenced = false;
    behind_learn(inode, inode->behind.grants_now);
}

/* We have the lease again. Has nobody else written since we had it? Our new grant is one change,
 * and one grant at most. A cold start may take grants back. An earlier process leaves no count, and
 * a step hears of none. But our old grant has counted, so that is exact for a new file. */
static bool is_as_left(const struct client_inode *inode)
{
    const struct client_behind *behind = &inode->behind;
    const bool counted = behind->grants_now != 0 && behind->life == inode->attr_life;
    const uint32_t grants = behind->disowned ? behind->grants : MAX(behind->grants, 1u);
    /* An answer that we missed may have brought our own size. */
    const bool told = behind->told_mtime.ns != 0 && inode->attr.mtime.ns == behind->told_mtime.ns &&
                      inode->attr.size == behind->told_end;
    if (told)
        return true;
    /* A cold start may take changes back, and later ones get their numbers. So times have to tell.
     * Programs can set the time of modification, but not that of the change. */
    if (is_outlived(inode) && inode->attr.mtime.ns == behind->mtime.ns &&
        inode->attr.size == behind->size)
        return true;
    if (is_outlived(inode) && inode->attr.ctime.ns > behind->ctime.ns)
        return false;
    return inode->attr.change <= behind->change + 1 ||
           (counted && behind->grants_now - grants <= 1);
}

/* Servers had taken the write lease from us. Get it again, and see what others have done. */
static may_yield int take_again(struct batch *batch)
{
    struct client_inode *inode = batch->inode;
    uint64_t way = 0;
    behind_void(inode);
    int result = known_outlived(inode) ? client_inode_refresh(inode) : 0; /* is it still ours? */
    if (result == 0)
        result = held_again(inode, true);
    if (result < 0)
        return result;
    if (!is_as_left(inode) && !PLANT(CLIENT_BEHIND_BLIND) && !find_way(inode, &way)) {
        batch_add(batch, UINT32_MAX); /* what waits is lost, too */
        return -EIO;
    }
    renew(batch, way);
    return 0;
}

/* ---- the fiber --------------------------------------------------------------------------- */

/* The last run, if a stream is still filling it and nobody waits for it; else NULL. It stays for
 * the next batch: servers pack only whole runs at once (data/stream.c). An append is never cut in
 * two. */
static const struct behind_run *unfinished_run(const struct client_behind *behind)
{
    if (behind->since_ns == 0 || behind->left || behind->fenced || behind->count < 2)
        return NULL;
    const struct behind_run *last = list_entry(behind->runs.prev, struct behind_run, link);
    const struct behind_run *before = list_entry(last->link.prev, struct behind_run, link);
    const bool follows = before->kept->offset + before->kept->bytes == last->kept->offset &&
                         last->kept->offset % KEPT_LARGE_BYTES == 0;
    const bool may_wait = last->kept->bytes < KEPT_LARGE_BYTES && !last->kept->appended &&
                          env_now_ns() < last->since_ns + BEHIND_SHIP_NS;
    return follows && may_wait && behind->bytes >= KEPT_LARGE_BYTES ? last : NULL;
}

static void batch_begin(struct client_inode *inode, struct batch *batch)
{
    struct client_behind *behind = &inode->behind;
    const struct behind_run *stays = unfinished_run(behind);
    batch->inode = inode;
    batch->count = 0;
    batch->held.mtime = (struct file_time){0};
    batch->sent = 0;
    batch->end = 0;
    batch_add(batch, behind->left ? 1 : behind->count - (stays != NULL));
    if (stays) {
        batch->taken = behind->settled; /* any of the writes may have bytes in it */
        behind->bytes = stays->kept->bytes;
        behind->since_ns = stays->since_ns;
    }
}

static void batch_end(struct batch *batch)
{
    struct client_behind *behind = &batch->inode->behind;
    struct behind_run *run;
    for (uint32_t i = batch->sent; i < batch->count; i++)
        behind_run_free(batch->runs[i]);
    behind->end = 0;
    list_for_each (run, &behind->runs, link) {
        behind->end = MAX(behind->end, run->kept->offset + run->kept->bytes);
        run->kept->change = behind->change; /* a next process shall not take our size for news */
    }
    if (list_empty(&behind->runs)) {
        behind->left = false;
        behind->fenced = false;
    }
    known_time_told(batch->inode->client, batch->inode->ino); /* older answers may lack the size */
    behind->settled = behind->left ? behind->settled + 1 : batch->taken;
    waitq_wake_all(&behind->done);
}

static void lose(struct batch *batch, int error)
{
    if (error == -ESTALE || error == -ENOENT)
        return; /* its last name went, and the file with it */
    int number = error_to_errno(error);
    loss_note(batch->inode, number == ENOSPC || number == EDQUOT || number == EFBIG ? error : -EIO);
    batch->inode->client->behind_room.scarce = true;
    log_warn("client-write",
             "ino=%llx end=%llu runs=%u error=%s effect=\"what was written last is lost; the next "
             "write, fsync or close tells\"",
             (unsigned long long)batch->inode->ino, (unsigned long long)batch->end, batch->count,
             error_name(error));
}

static may_yield void ship_batch(struct client_inode *inode)
{
    const uint64_t changes = inode->object_changes;
    struct batch batch;
    batch_begin(inode, &batch);
    int result = send_batch(&batch);
    while (result == -ERR_REVOKED || result == -ERR_TRUNCATED) {
        result = take_again(&batch);
        if (result == 0)
            result = send_batch(&batch);
    }
    if (result < 0)
        lose(&batch, result);
    batch_end(&batch);
    if (result == -EIO)
        client_inode_failed(inode, changes, result);
}

static struct kept_call *unanswered_commit(const struct client_behind *behind)
{
    const struct behind_run *run;
    list_for_each (run, &behind->runs, link) {
        if (run->commit->state == KEPT_SENT)
            return run->commit;
    }
    return NULL;
}

/* B6. End the runs that an earlier process has put into the file. Where no server tells whether it
 * has, they count as lost. */
static may_yield void end_committed(struct client_inode *inode)
{
    const struct behind_run *run;
    const struct kept_call *last = NULL;
    uint32_t count = 0, ending = 0;
    for (struct kept_call *sent; (sent = unanswered_commit(&inode->behind));)
        kept_ask(inode->client, sent, 0);
    list_for_each (run, &inode->behind.runs, link) { /* nothing is taken while runs are left */
        const struct kept_call *commit = run->commit;
        count++;
        if (commit->state == KEPT_ANSWERED && (commit->status == 0 || commit->status == -EIO)) {
            last = commit;
            ending = count;
        }
    }
    const int result = !last ? 0 : last->status < 0 ? last->status : kept_flush(inode, last);
    for (; ending > 0; ending--) {
        struct batch batch;
        batch_begin(inode, &batch);
        if (result < 0)
            lose(&batch, result);
        batch_end(&batch);
    }
}

static may_yield void wait_for_more(struct client_behind *behind)
{
    uint64_t due_ns = behind->since_ns + BEHIND_SHIP_NS;
    while (behind->since_ns != 0 && behind->bytes < KEPT_LARGE_BYTES && env_now_ns() < due_ns)
        (void)waitq_wait(&behind->kick, due_ns);
}

void behind_ship_fiber(void *arg)
{
    struct client_inode *inode = arg;
    struct client_behind *behind = &inode->behind;
    if (behind->left)
        end_committed(inode);
    while (!list_empty(&behind->runs)) {
        wait_for_more(behind);
        ship_batch(inode);
    }
    behind->ships = false;
    held_give(inode);
    client_inode_put(inode);
}

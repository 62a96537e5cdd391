/* SPDX-License-Identifier: MIT */
/* Serving a recall of the write lease, or of the right to pages (held.c says what they are).
 *
 * Problem. Another mount waits for our answer, and the server fences us if none comes. But calls
 * still use what is recalled, and the kernel has pages. Each of them may wait for a server in turn.
 *
 * Way. A recall waits until all reads and writes that use what is recalled have ended. One of pages
 * waits for no write: that may wait for a recall of another mount's pages. Reads go on meanwhile
 * (held_pages.c). A drop may write what programs have stored into the pages, so such writes do not
 * wait either.
 *
 *     await the grant and our turn -> drop pages -> drain the users -> give up -> answer
 *     (the write lease only)
 *
 * Invariants: what is true at the answer.
 * H2. A recall of the lease is answered only when users is 0, times that were kept back are
 *     sent, and the adapter has dropped its pages.
 * H8. When nobody uses the lease, it is given up before kept times are sent, and nobody gets pages
 *     until the answer is on its way. The kernel would let a program store into them before they
 *     are dropped again.
 * H9. A recall of pages may overtake a grant of the write lease: another mount was to have it, and
 *     we were faster. It says nothing of that lease, nor of pages into which programs may store.
 * H28. The adapter has no attributes from the time when the write lease was ours alone. A kernel
 *     takes them for old only when the writer runs on, and others are about to see his write.
 * H17. Reads are served until the last recall of pages has ended. So none is answered before.
 *
 * What a recall waits for, and for how long.
 * H15. A recall may wait for the end of our turn (turn.c). Until then it is like one that has not
 *     arrived. But the server counts its patience from when it has sent it. So the turn is part of
 *     BUSY_NS.
 * H16. Readers go on with their pages until the drop of H7 (held_open.c) has ended. So a recall of
 *     pages waits for it. The drop may wait for a read that needs the write lease. So a recall of
 *     that lease waits for the drop if, and only if, the lease is ours alone.
 * H18. A recall waits for drops of earlier reads and writes. Once the file is open for reading and
 *     writing, a page that such a drop wants may be locked by a request that needs the lease, and
 *     so waits for that recall. That can only be if the lease is not ours alone. Then a recall
 *     of it waits for the adapter for STUCK_NS at most.
 * H20. A recall of the write lease waits for a latch to go: the kernel has yet to zero pages. A
 *     new process latches all files, and does not know which leases are shared. Its own questions
 *     wait for the recall of such a lease, and the latch for them. So STUCK_NS holds here, too.
 * H26. A drop may wait for a writeback, and that for a truncation, which may wait for servers. So a
 *     recall of a lease that is ours alone says that it is busy meanwhile. It counts as being
 *     served until the drop has ended. A fence would let others miss what programs have stored.
 * H29. A recall of the write lease waits while another part of a call may come, for HELD_PART_NS
 *     after each part. All writes go on meanwhile: an adapter may have to wait for them before it
 *     knows that the call has ended (part.c).
 *
 * Limits. A recall of pages waits for the adapter for CLIENT_PAGES_NS at most, but for its own
 * drop without an end. One of the write lease says after BUSY_NS that it is still at work. */
#include "client/held_internal.h"

#include "base/plant.h"

#define BUSY_NS  (400 * NS_PER_MS)
#define GRANT_NS (20 * NS_PER_MS)
#define STUCK_NS (200 * NS_PER_MS)

/* The grant that is recalled may still be on its way here. Who waits for it shall use it once, or
 * mounts that want the same file would take it from each other before anybody has written. */
static may_yield void await_grant(struct client_inode *inode, uint64_t change)
{
    struct client_held *held = &inode->held;
    uint64_t deadline_ns = env_now_ns() + GRANT_NS;
    while (held->asks > 0 && inode->attr.change < change && env_now_ns() < deadline_ns)
        (void)waitq_wait(&held->wait, deadline_ns);
}

/* Is a read or write of a program under way? */
static bool is_busy(const struct client_inode *inode)
{
    const struct client_held *held = &inode->held;
    return held->users > inode->behind.ships || !list_empty(&held->writes);
}

/* H15 */
static may_yield void await_turn(struct client_inode *inode, uint32_t rivals)
{
    struct client_held *held = &inode->held;
    if (rivals == 0 || !held_stores_unseen(inode) || !held_alone(inode) ||
        !turn_recalled(&held->turn))
        return;
    while (held_stores_unseen(inode) && held_alone(inode)) {
        if (is_busy(inode))
            turn_busy(&held->turn, env_now_ns());
        const uint64_t end_ns =
            MIN(turn_end_ns(&held->turn, rivals), held->writer_ns + META_LEASE_NS);
        if (env_now_ns() >= end_ns)
            break;
        (void)waitq_wait(&held->wait, end_ns);
    }
    turn_ended(&held->turn);
}

static may_yield void recall_drop_fiber(void *arg)
{
    struct client_inode *inode = arg;
    inode->client->forget(inode->client->forget_context, inode->ino, (struct slice){0}, true);
    inode->held.drops_for_writer = false;
    waitq_wake_all(&inode->held.wait);
    inode->held.recalls--;
    client_inode_put(inode);
}

/* H26. False: the pages are not gone after BUSY_NS. */
static may_yield bool drop_for_writer(struct client_inode *inode)
{
    const uint64_t deadline_ns = env_now_ns() + BUSY_NS;
    struct client_held *held = &inode->held;
    if (!held->drops_for_writer) {
        held->drops_for_writer = true;
        held->recalls++;
        fiber_spawn("client-drop", recall_drop_fiber, client_inode_get(inode));
    }
    while (held->drops_for_writer && waitq_wait(&held->wait, deadline_ns) == 0)
        continue;
    return !held->drops_for_writer;
}

/* Wait until nobody uses what we hold; nobody begins to meanwhile. False: not before the
 * deadline. */
static may_yield bool drain(struct client_inode *inode, bool writer, uint64_t deadline_ns)
{
    struct client_held *held = &inode->held;
    const uint64_t stuck_ns = MIN(env_now_ns() + STUCK_NS, deadline_ns - GRANT_NS);
    held->drains++;
    for (;;) {
        const bool early = env_now_ns() < stuck_ns;
        const bool may_cross = !early && writer && held->writer != CLIENT_WRITES_ALONE;
        const bool stuck = may_cross && held_stores_unseen(inode) && !PLANT(CLIENT_MIXES_AT_ONCE);
        const bool latched = writer && held->latched && !may_cross && !PLANT(FUSE_CALL_UNAWAITED);
        const bool can_shed = held->writer == CLIENT_WRITES_ALONE && !PLANT(CLIENT_SHED_OUTLASTS);
        const bool sheds = held->sheds > 0 && (!writer || can_shed);
        const bool busy = writer ? held->users > (stuck ? held->lent : 0) : held->lent > 0;
        const bool in_parts = writer && part_is_awaited(inode);
        if (!busy && !sheds && !latched && !in_parts) /* H5, H16, H18, H20, H29 */
            return true;
        if ((latched || in_parts) && inode->client->latched)
            inode->client->latched(inode->client->forget_context, inode->ino);
        (void)waitq_wait(&held->wait, early ? stuck_ns : deadline_ns);
        if (env_now_ns() >= deadline_ns)
            return false;
    }
}

/* H11 in held.c */
static bool only_ships_again(const struct client_inode *inode)
{
    const struct client_held *held = &inode->held;
    return inode->behind.ships && held->users == 1 && held->agains > 0;
}

/* H8. writer: the write lease, else pages. quiet: nobody uses it, so all that was kept back can be
 * sent. */
static may_yield int give_up(struct client_inode *inode, bool writer, bool quiet)
{
    struct client_held *held = &inode->held;
    held->pages = held->pages && writer && !held_stores_unseen(inode);
    if (writer && !PLANT(CLIENT_WRITER_KEPT)) /* H9 */
        held->writer = CLIENT_READS_ONLY;
    if (writer)
        held_set_part(inode, NULL);
    held->ends++;
    int result = quiet ? client_inode_flush(inode) : 0;
    held->ends--;
    held->given_up_ns = writer ? env_now_ns() : held->given_up_ns;
    if (writer)
        inode->held.grown_to = inode->attr.size; /* K7 in known.c */
    return result == -EIO ? result : 0;          /* else the time is lost (ENOSPC), or the file */
}

int held_recall(struct client_inode *inode, const struct wire_recall_req *req)
{
    struct client *client = inode->client;
    struct client_held *held = &inode->held;
    bool writer = req->flags & RECALL_WRITER;
    if (writer)
        await_grant(inode, req->change);
    uint64_t deadline_ns = env_now_ns() + (writer ? BUSY_NS : CLIENT_PAGES_NS);
    if (writer)
        await_turn(inode, req->rivals);
    known_recalled(client, inode->ino, req->change);
    held->recalls++;
    held->page_recalls += !writer;
    waitq_wake_all(&held->wait); /* H13 */
    behind_hurry(inode);
    const bool drops = client->forget && held_has_pages(inode, writer);
    if (drops && writer && held->writer == CLIENT_WRITES_ALONE && !PLANT(CLIENT_DROP_SILENT)) {
        if (!drop_for_writer(inode)) {
            held->recalls--;
            return -ERR_BUSY;
        }
    } else if (drops || (client->forget && writer && held->writer == CLIENT_WRITES_ALONE)) {
        client->forget(client->forget_context, inode->ino, (struct slice){0}, drops); /* H28 */
    }
    bool drained = drain(inode, writer, deadline_ns);
    int result = -ERR_BUSY;
    if (drained || !writer || only_ships_again(inode)) {
        result = give_up(inode, writer, drained && (writer || held->users == 0));
        /* Also what was asked while it was served grants nothing. */
        known_recalled(client, inode->ino,
                       writer ? MAX(req->change, inode->attr.change) : req->change);
    }
    held->recalls--;
    held->page_recalls -= !writer;
    held->drains--;
    waitq_wake_all(&held->wait);
    while (!writer && held->page_recalls > 0 && env_now_ns() < deadline_ns &&
           !PLANT(CLIENT_RECALL_OVERTAKES))
        (void)waitq_wait(&held->wait, deadline_ns); /* H17 */
    return result;
}

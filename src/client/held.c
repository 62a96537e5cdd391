/* SPDX-License-Identifier: MIT */
/* The client's side of leases on a file's content (meta/writer.c has the server's).
 *
 * Problem. Reads and writes go to the objects without asking the inode's primary, and the kernel
 * keeps pages, also mapped ones, for as long as it likes. Others must not see less than was
 * written, and must not go on with pages that are old.
 *
 * Way. For writes we need the write lease, for pages that a kernel keeps the right to *pages*: the
 * server knows who has it, and recalls it before anybody changes a byte.
 *
 *     write          write lease, shared; alone if the file is open for reading and writing:
 *                    the kernel keeps pages of what was written
 *     append         write lease, alone
 *     read of pages pages; but if the file is open for reading and writing, programs may store into
 *                    mapped pages, and nobody tells us: then the write lease, alone
 *
 * A recall waits until all reads and writes that use what is recalled have ended. One of pages
 * waits for no write: that may wait for a recall of another mount's pages. While the kernel drops
 * pages, further requests may not wait for the recall in turn: the drop waits for their locked
 * pages. So they are served, and the adapter drops their pages when they have ended
 * (held_pages_last). That may write what programs have stored there, so such writes do not wait.
 *
 * Invariants.
 * H1. A write reaches a server only between held_take_writer and held_give.
 * H2. A recall of the lease is answered only when users is 0, times that were kept back are
 *     sent, and the adapter has dropped its pages.
 * H4. The write lease is good for META_LEASE_NS from when we asked a question whose answer named
 *     us. A server that we do not hear takes it from us after that time (L10 in meta/writer.c).
 * H3. An answer to a question that was sent before the last recall grants nothing (K6 in known.c).
 *
 * H5. The kernel locks a page while a request for it is on its way, and drops pages only when they
 *     are not locked. So while the adapter has pages to be dropped, no such request waits for a
 *     server: with pages, reads have what they need, and files that are only written to go around
 *     the pages (op_open.c); with the write lease alone, everything has.
 *
 * H6. Only the answer to a request for the write lease grants it. Other answers may name us because
 *     an earlier process of our session has just given it back (kept.c).
 * H7. Pages into which programs may store are good only while the write lease is ours alone.
 *     Without it, what was stored would be written later, over what others have written meanwhile.
 *     So they are dropped when the first such file is opened and when the last one is closed.
 * H8. When nobody uses the lease, it is given up before kept times are sent, and nobody gets pages
 *     until the answer is on its way. The kernel would let a program store into them before they
 *     are dropped again.
 * H9. A recall of pages may overtake a grant of the write lease: another mount was to have it, and
 *     we were faster. It says nothing of that lease, nor of pages into which programs may store.
 * H10. A kernel unlocks a page that it has, before it sends what a program has written into it. If
 *     the page is dropped then, and a program wants to store into it, a read comes behind the
 *     write. So it waits for that, or the program would store into old bytes.
 * H11. Who was fenced while he wrote asks for the write lease again, and a recall may wait for him.
 *     So the server does not let him wait for that recall in turn (L4 in meta/writer.c). But bytes
 *     that were taken need the lease alone (ship.c), and others may share it by now. Then the
 *     recall is answered after BUSY_NS without them, and they come later.
 *
 * H12. After the death of our process, servers may recall a lease that only it knew of, while a
 *     request that the kernel has sent it still locks pages. So until the adapter has dropped all
 *     pages, we ask whether the lease is still ours, which does not wait for that recall.
 * H13. H5 also holds for a read that has asked for pages before a recall came. Its answer may wait
 *     for that recall, and the recall for its page: to drop it, or for an earlier read that drops
 *     it. So another fiber waits for the answer, and the read goes on when a recall begins.
 * H14. A small write may end without the write lease. The adapter drops its page then, and may wait
 *     for a read that waits for the lease. A recall of that lease does not wait for such a write.
 * H15. A recall may wait for the end of our turn (turn.c). Until then it is like one that has not
 *     arrived. But the server counts its patience from when it has sent it. So the turn is part of
 *     BUSY_NS.
 * H16. Readers go on with their pages until the drop of H7 has ended. So a recall of pages waits
 *     for it. The drop may wait for a read that needs the write lease. So a recall of that lease
 *     waits for the drop if, and only if, the lease is ours alone.
 * H17. Reads are served until the last recall of pages has ended. So none is answered before.
 * H18. A recall waits for drops of earlier reads and writes. Once the file is open for reading and
 *     writing, a page that such a drop wants may be locked by a request that needs the lease, and
 *     so waits for that recall. That can only be if the lease is not ours alone. Then a recall
 *     of it waits for the adapter for STUCK_NS at most.
 * H19. If the file is opened for reading and writing again while its last close waits, the lease
 *     stays. Else the drop of H7 would wait for a writeback, that for the lease, and that for a
 *     recall, which waits for the drop.
 * H20. A recall of the write lease waits for a latch to go: the kernel has yet to zero pages. A
 *     new process latches all files, and does not know which leases are shared. Its own questions
 *     wait for the recall of such a lease, and the latch for them. So STUCK_NS holds here, too.
 * H21. A recall waits for a write that the last process had begun (P5 in kept.c). That write needs
 *     the lease. So until it has ended, writes ask as in H11, and do not wait for the recall.
 * H22. A fence may come while a call uses the lease and waits for something else. No request of it
 *     is refused then. So a change of an object leans on the map by which we had the lease, and not
 *     on the newest one (F5 in map/fence.c).
 * H23. A fence or a cold start may end the write lease without a recall that we hear. A program
 *     that only uses a mapping asks nothing. So the pages of H7 are dropped when we learn of
 *     either. Nobody waits for that drop.
 * H24. Servers recall pages only if we have asked for them, and a kernel keeps no others. So those
 *     that a reader has got under the write lease go with it, also at a close. And an open that a
 *     recall has overtaken keeps none from before.
 * H25. Once the file is open for reading and writing, reads need the write lease. That may wait for
 *     a recall of the readers' pages, and the recall for such a read. So if readers have pages, or
 *     some are being dropped, the first such open gets the lease before it counts (H5).
 * H26. A drop may wait for a writeback, and that for a truncation, which may wait for servers. So a
 *     recall of a lease that is ours alone says that it is busy meanwhile. It counts as being
 *     served until the drop has ended. A fence would let others miss what programs have stored.
 * H27. The question whether the lease is still ours does not wait for its recall. So its answer
 *     grants nothing once we have given the lease up, even if it has a later change number. Nor do
 *     we ask it then: the server may not have our answer to the recall yet.
 *
 * Limits. A recall of pages waits for the adapter for CLIENT_PAGES_NS at most, but for its own
 * drop without an end. One of the write lease says after BUSY_NS that it is still at work. */
#include "client/client_internal.h"

#include "base/assert.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "client/may.h"

#define BUSY_NS   (400 * NS_PER_MS)
#define PART_NS   (50 * NS_PER_MS) /* the next part of an append comes within this time */
#define GRANT_NS  (20 * NS_PER_MS)
#define STUCK_NS  (200 * NS_PER_MS)
#define WANTED_NS (100 * NS_PER_MS) /* then a read that waits looks whether it is still wanted */

void held_init(struct client_held *held)
{
    *held = (struct client_held){0};
    waitq_init(&held->wait);
    list_init(&held->writes);
}

void held_learn(struct client_inode *inode, const struct meta_call *meta, uint64_t asked_ns)
{
    const struct wire_attr *attr = &meta->rep.attr;
    struct client_held *held = &inode->held;
    if (attr->flags & ATTR_WRITER)
        behind_learn(inode, meta->rep.grants);
    const bool overtaken = known_is_recalled(inode->client, inode->ino, asked_ns, attr->change) ||
                           asked_ns <= inode->client->fenced_ns;
    if ((overtaken && !meta->is_local) || held->ends > 0)
        return; /* H3 */
    if ((meta->req.flags & META_WRITER_STILL) && asked_ns <= held->given_up_ns &&
        !PLANT(CLIENT_STILL_GRANTS))
        return; /* H27 */
    bool grants =
        (meta->type == RPC_GROW || meta->type == RPC_CREATE) && (meta->req.flags & META_WRITER);
    if (held->writer == CLIENT_READS_ONLY && !grants)
        return; /* H6 */
    held->writer_ns = asked_ns;
    held->version = map_client_acting_version(inode->client->map);
    if (held->writer != CLIENT_WRITES_ALONE)
        turn_begin(&held->turn, asked_ns, env_now_ns());
    if (held->writer == CLIENT_READS_ONLY)
        held->timed_ns = 0; /* X1 in relaxed.c */
    const bool anew = held->writer == CLIENT_READS_ONLY || meta->type == RPC_TRUNCATE;
    held->ahead = anew ? meta->rep.ahead : MAX(held->ahead, meta->rep.ahead);
    if (attr->flags & ATTR_WRITER)
        held->writer = CLIENT_WRITES_ALONE;
    else if (attr->flags & ATTR_WRITERS)
        held->writer = CLIENT_SHARES_WRITES;
    else
        held->writer = CLIENT_READS_ONLY;
}

static bool has_pages(const struct client_inode *inode, bool writer);

static may_yield void unheld_fiber(void *arg)
{
    struct client_inode *inode = arg;
    inode->client->forget(inode->client->forget_context, inode->ino, (struct slice){0}, true);
    client_inode_put(inode);
}

/* H23 */
static void drop_unheld(struct client_inode *inode)
{
    if (inode->client->forget && inode->held.writer == CLIENT_WRITES_ALONE &&
        has_pages(inode, true))
        fiber_spawn("client-unheld", unheld_fiber, client_inode_get(inode));
}

void held_map_changed(struct client *client)
{
    struct client_file *file;
    list_for_each (file, &client->files, link) {
        if (known_outlived(file->inode))
            drop_unheld(file->inode);
    }
}

void held_void(void *context)
{
    struct client *client = context;
    struct htable_node *node;
    client->fenced_ns = env_now_ns();
    delegated_void(client);
    for (node = htable_walk(&client->inodes, NULL); node;
         node = htable_walk(&client->inodes, node)) {
        struct client_inode *inode = container_of(node, struct client_inode, node);
        drop_unheld(inode);
        inode->held.writer = CLIENT_READS_ONLY;
        behind_void(inode);
    }
}

/* H4 */
static bool has_writer(const struct client_inode *inode, bool alone)
{
    const struct client_held *held = &inode->held;
    const struct map_client *map = inode->client->map;
    if (map_client_void_version(map) > map_client_acting_version(map))
        return false; /* held_void comes */
    bool good =
        held->writer == CLIENT_WRITES_ALONE || (held->writer == CLIENT_SHARES_WRITES && !alone);
    /* A recall says that it is still ours, and waits for writes that the kernel makes for it. */
    return good && (held->recalls > 0 || env_now_ns() < held->writer_ns + META_LEASE_NS);
}

bool held_alone(const struct client_inode *inode)
{
    return inode->held.recalls == 0 && has_writer(inode, true);
}

bool held_writes(const struct client_inode *inode)
{
    return has_writer(inode, false);
}

bool held_has_room(const struct client_inode *inode, uint64_t end)
{
    const struct map_view *view = map_client_view(inode->client->map);
    const struct map_volume *volume = view ? map_view_volume(view, inode->attr.volume) : NULL;
    return !volume || volume->limits == 0 || end <= MAX(inode->attr.size, inode->held.ahead) ||
           PLANT(CLIENT_QUOTA_UNASKED);
}

int held_take_room(struct client_inode *inode, uint64_t end)
{
    const bool alone = inode->held.writer == CLIENT_WRITES_ALONE;
    assert(inode->held.users > 0);
    return held_has_room(inode, end) ? 0 : client_inode_ask_writer(inode, alone, end);
}

bool held_size(const struct client_inode *inode)
{
    return known_size(inode) || (has_writer(inode, false) && !known_outlived(inode));
}

/* Can a program store into pages without telling us? */
static bool stores_unseen(const struct client_inode *inode)
{
    return inode->mixed_files > 0;
}

bool held_pages_last(const struct client_inode *inode)
{
    const struct client_held *held = &inode->held;
    if (held->recalls > 0)
        return false;
    return has_writer(inode, true) ||
           (held->writer == CLIENT_READS_ONLY && held->pages && !stores_unseen(inode));
}

void held_get_pages(struct client_inode *inode)
{
    inode->held.pages = true;
    inode->held.pages_change = inode->attr.change;
    inode->held.pages_life = inode->attr_life;
}

void held_use(struct client_inode *inode)
{
    inode->held.users++;
}

void held_give(struct client_inode *inode)
{
    struct client_held *held = &inode->held;
    assert(held->users > 0);
    if (--held->users == held->lent || held->lent == 0)
        waitq_wake_all(&held->wait);
}

void held_more(struct client_inode *inode, bool more)
{
    inode->held.part_until = more ? env_now_ns() + PART_NS : 0;
}

/* A use by the adapter, until client_pages_give. It writes nothing to servers. */
static struct client_inode *lend(struct client_inode *inode)
{
    held_use(inode);
    inode->held.lent++;
    return client_inode_get(inode);
}

/* Pages that were good under the write lease may still be mapped for reading. */
static may_yield void drop_pages(struct client_inode *inode)
{
    struct client *client = inode->client;
    struct client_inode *pages = lend(inode); /* a recall waits for us */
    client->forget(client->forget_context, inode->ino, (struct slice){0}, true);
    client_pages_give(pages);
}

/* H16 */
static may_yield void shed_fiber(void *arg)
{
    struct client_file *file = arg;
    struct client_inode *inode = file->inode;
    inode->client->forget(inode->client->forget_context, inode->ino, (struct slice){0}, true);
    inode->held.sheds--;
    file->waiters--;
    waitq_wake_all(&inode->held.wait);
}

/* H25. If that fails, the calls that need the lease say so. */
void client_file_will_mix(struct client_file *file)
{
    enum { MIX_TRIES = 3 };
    struct client_inode *inode = file->inode;
    struct client_held *held = &inode->held;
    if (PLANT(CLIENT_SHED_UNAWAITED))
        return;
    inode->opens_to_write++;
    for (uint32_t tries = 0; tries < MIX_TRIES; tries++) {
        const bool may_drop =
            (held->pages && inode->viewing_files > 0) || held->recalls > 0 || held->lent > 0;
        if (!may_drop || stores_unseen(inode) || held_alone(inode) ||
            held_take_writer(inode, true) < 0)
            break;
        held_give(inode);
    }
    inode->opens_to_write--;
}

void held_mixes(struct client_file *file)
{
    struct client_inode *inode = file->inode;
    const bool had_pages = inode->held.pages && inode->viewing_files > 0;
    inode->held.pages = false;
    waitq_wake_all(&inode->held.wait); /* H18 */
    if (!had_pages || !inode->client->forget || PLANT(CLIENT_SHED_UNAWAITED))
        return;
    inode->held.sheds++;
    file->waiters++;
    fiber_spawn("client-shed", shed_fiber, file);
}

int held_end(struct client_inode *inode, bool was_mixed)
{
    struct client_held *held = &inode->held;
    bool beside = was_mixed && inode->client->forget && inode->viewing_files > 0;
    if (inode->writing_files > 0 && !beside)
        return client_inode_flush(inode);
    int settled = behind_settle(inode);
    beside = beside && (!stores_unseen(inode) || PLANT(CLIENT_REOPENED_ENDS)); /* H19 */
    if (settled < 0 || (client_inode_is_written(inode) && !beside))
        return settled; /* a recall will end it, or a later close */
    bool ends = held->writer != CLIENT_READS_ONLY && inode->writing_files == 0;
    const bool unheld = ends && inode->client->forget && has_pages(inode, true); /* H24 */
    held->writer = CLIENT_READS_ONLY;
    waitq_wake_all(&held->wait); /* our turn ends */
    if (beside || unheld)
        drop_pages(inode);
    int result = ends ? client_inode_end_writer(inode) : client_inode_flush(inode);
    return result == -ESTALE ? 0 : result; /* its last name went, and the inode with it */
}

static may_yield void wait_for_recall(struct client_held *held)
{
    while (held->drains > 0)
        (void)waitq_wait(&held->wait, 0); /* a recall ends */
}

static uint64_t patience_end_ns(const struct client *client)
{
    uint64_t deadline_ns = client_deadline_ns(client, env_now_ns());
    return deadline_ns ? deadline_ns : UINT64_MAX;
}

static bool owes_write(const struct client_inode *inode)
{
    return inode->behind.fenced || inode->held.agains > 0 || inode->unsettled > 0; /* H11, H21 */
}

uint32_t held_hurry_flags(const struct client_inode *inode)
{
    const struct client_held *held = &inode->held;
    const bool hurries = held->writer == CLIENT_WRITES_ALONE || inode->restored || /* H12 */
                         (held->recalls > 0 && owes_write(inode));
    const bool has_given_up = held->given_up_ns != 0 && !PLANT(CLIENT_STILL_AFTER_END); /* H27 */
    const bool may_have = held->writer == CLIENT_WRITES_ALONE ||
                          held->recalls > held->page_recalls || (inode->restored && !has_given_up);
    return (hurries && may_have ? META_WRITER_STILL : 0) |
           (hurries || held->users > 0 || held->page_recalls > 0 ? META_YIELDS : 0); /* H5 */
}

static may_yield int get_writer(struct client_inode *inode, bool alone)
{
    struct client_held *held = &inode->held;
    uint64_t end_ns = patience_end_ns(inode->client);
    while (!has_writer(inode, alone)) {
        if (env_now_ns() >= end_ns)
            return -EIO;
        int result = client_inode_ask_writer(inode, alone, 0);
        if (result < 0)
            return result;
        if (owes_write(inode))
            fiber_sleep(CLIENT_BACKOFF_MIN_NS);
        else if (!has_writer(inode, alone))
            wait_for_recall(held);
    }
    return 0;
}

/* get_writer, for a recall to know of (await_grant), to write to the file. The lease is also given
 * to those who may not. */
static may_yield int ask_writer(struct client_inode *inode, bool alone)
{
    struct client_held *held = &inode->held;
    held->asks++;
    int result = get_writer(inode, alone);
    if (result == 0 && client_is_fixed(inode->client, &inode->attr))
        result = -EPERM;
    if (result == 0 && client_is_received(inode->client, &inode->attr))
        result = -EROFS;
    held->asks--;
    held->users += result == 0;
    waitq_wake_all(&held->wait);
    return result;
}

/* The adapter drops pages for a recall. What programs have stored into them is written first, and
 * the recall waits for that. */
static bool drops_pages(const struct client_inode *inode)
{
    return inode->held.recalls > 0 && stores_unseen(inode);
}

int held_take_writer(struct client_inode *inode, bool alone)
{
    struct client_held *held = &inode->held;
    bool goes_on = alone && env_now_ns() < held->part_until;
    goes_on = goes_on || drops_pages(inode);
    if (inode->unsettled == 0 && (!goes_on || !has_writer(inode, alone))) /* H21 */
        wait_for_recall(held);
    return ask_writer(inode, alone);
}

int held_again(struct client_inode *inode, bool alone)
{
    struct client_held *held = &inode->held;
    assert(held->users > 0);
    held->agains++;
    int result = ask_writer(inode, alone || stores_unseen(inode));
    held->agains--;
    held->users -= result == 0; /* the caller is counted */
    held->renewals += result == 0;
    return result;
}

/* May the adapter be given bytes to cache? Also while a recall is served: they are dropped before
 * it is answered. But then programs may not store into them, unless the lease is still ours (H7).
 */
static bool may_give_pages(const struct client_inode *inode)
{
    if (stores_unseen(inode))
        return has_writer(inode, true);
    return inode->held.recalls > 0 || held_pages_last(inode);
}

void held_write_begins(struct client_inode *inode, struct held_write *write, uint64_t offset,
                       uint32_t bytes)
{
    *write = (struct held_write){
        .offset = offset, .end = offset + bytes, .number = ++inode->held.write_count};
    list_push_back(&inode->held.writes, &write->link);
}

void held_write_ends(struct client_inode *inode, struct held_write *write)
{
    list_remove(&write->link);
    turn_use(&inode->held.turn, env_now_ns());
    waitq_wake_all(&inode->held.wait);
}

static bool is_written(const struct client_held *held, uint64_t offset, uint64_t end, uint64_t last)
{
    const struct held_write *write;
    list_for_each (write, &held->writes, link) {
        if (write->number <= last && offset < write->end && end > write->offset)
            return true;
    }
    return false;
}

/* H10. Of other files, the adapter drops pages when a write has ended. */
static may_yield void await_writes(struct client_inode *inode, uint64_t offset, uint64_t end)
{
    struct client_held *held = &inode->held;
    uint64_t last = held->write_count;
    while (stores_unseen(inode) && is_written(held, offset, end, last))
        (void)waitq_wait(&held->wait, 0); /* writes end */
}

/* A request for pages. It may outlive the read that has made it (H13). */
struct pages_ask {
    struct client_file *file;
    uint64_t deadline_ns;
    int result;
    bool done;
    bool left; /* by the read */
};

/* The file's registration says that we have pages from now on. */
static may_yield void pages_ask_fiber(void *arg)
{
    struct pages_ask *ask = arg;
    struct client_file *file = ask->file;
    struct client_inode *inode = file->inode;
    ask->result = file->unregistered ? client_file_register(file) : 0;
    struct meta_call meta = {
        .type = RPC_OPEN,
        .req = {.ino = inode->ino,
                .flags = META_OPEN | META_IS_OPEN | META_PAGES | file->access,
                .open_id = file->open_id,
                .cap = file->cap},
        .deadline_ns = ask->deadline_ns,
    };
    struct wire_attr attr = {0};
    uint64_t asked_ns = env_now_ns();
    if (ask->result == 0)
        ask->result = meta_call_attr(inode->client, NULL, &meta, &attr);
    if (ask->result == 0 && !known_is_overtaken(inode->client, inode->ino, asked_ns))
        held_get_pages(inode);
    ask->done = true;
    file->waiters--;
    waitq_wake_all(&inode->held.wait);
    if (ask->left)
        mem_free(ask);
}

/* Ask, and wait for the answer or for a recall. */
static may_yield int ask_for_pages(struct client_file *file)
{
    struct client_inode *inode = file->inode;
    const uint64_t replies = inode->client->replies, began_ns = env_now_ns();
    struct pages_ask *ask = mem_alloc(sizeof *ask);
    *ask = (struct pages_ask){.file = file,
                              .deadline_ns = client_deadline_ns(inode->client, env_now_ns())};
    file->waiters++;
    fiber_spawn("client-pages", pages_ask_fiber, ask);
    while (!ask->done && inode->held.recalls == 0 && !client_patience_over(0))
        (void)waitq_wait(&inode->held.wait, env_now_ns() + WANTED_NS);
    ask->left = !ask->done;
    if (ask->left)
        return client_patience_over(0) ? -EIO : 0;
    const int result = ask->result;
    if (result == -EIO && client_patience_over(ask->deadline_ns))
        client_waited_in_vain(inode->client, replies, began_ns);
    mem_free(ask);
    return result;
}

int held_take_pages(struct client_file *file, uint64_t offset, uint64_t end)
{
    struct client_inode *inode = file->inode;
    struct client_held *held = &inode->held;
    await_writes(inode, offset, end);
    uint64_t end_ns = patience_end_ns(inode->client);
    for (;;) {
        while (held->ends > 0)
            (void)waitq_wait(&held->wait, 0); /* H8 */
        if (may_give_pages(inode)) {
            held->users++;
            return 0;
        }
        if (env_now_ns() >= end_ns)
            return -EIO;
        int result =
            stores_unseen(inode) ? client_inode_ask_writer(inode, true, 0) : ask_for_pages(file);
        if (result < 0)
            return result;
    }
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
        const bool stuck = may_cross && stores_unseen(inode) && !PLANT(CLIENT_MIXES_AT_ONCE);
        const bool latched = writer && held->latched && !may_cross && !PLANT(FUSE_CALL_UNAWAITED);
        const bool can_shed = held->writer == CLIENT_WRITES_ALONE && !PLANT(CLIENT_SHED_OUTLASTS);
        const bool sheds = held->sheds > 0 && (!writer || can_shed);
        const bool busy = writer ? held->users > (stuck ? held->lent : 0) : held->lent > 0;
        const bool used = busy || sheds || latched; /* H5, H16, H18, H20 */
        if (latched)
            inode->client->latched(inode->client->forget_context, inode->ino);
        if (!used && env_now_ns() >= held->part_until)
            return true;
        const uint64_t look_ns = !used ? held->part_until : early ? stuck_ns : deadline_ns;
        (void)waitq_wait(&held->wait, MIN(look_ns, deadline_ns));
        if (env_now_ns() >= deadline_ns)
            return false;
    }
}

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
    if (rivals == 0 || !stores_unseen(inode) || !held_alone(inode) || !turn_recalled(&held->turn))
        return;
    while (stores_unseen(inode) && held_alone(inode)) {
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

/* Does an adapter have pages that the recall concerns? No page-locked request may wait for a lease
 * if so (H5). */
static bool has_pages(const struct client_inode *inode, bool writer)
{
    const struct client_held *held = &inode->held;
    if (inode->restored)
        return true;
    if (!writer)
        return held->pages && !stores_unseen(inode);
    bool unheld = !held->pages && inode->viewing_files > 0; /* but for the lease */
    return held->writer == CLIENT_WRITES_ALONE && (stores_unseen(inode) || unheld);
}

/* H8. writer: the write lease, else pages. quiet: nobody uses it, so all that was kept back can be
 * sent. */
static may_yield int give_up(struct client_inode *inode, bool writer, bool quiet)
{
    struct client_held *held = &inode->held;
    held->pages = held->pages && writer && !stores_unseen(inode);
    if (writer && !PLANT(CLIENT_WRITER_KEPT)) /* H9 */
        held->writer = CLIENT_READS_ONLY;
    held->ends++;
    int result = quiet ? client_inode_flush(inode) : 0;
    held->ends--;
    held->given_up_ns = writer ? env_now_ns() : held->given_up_ns;
    if (writer)
        inode->held.grown_to = inode->attr.size; /* K7 in known.c */
    return result == -EIO ? result : 0;          /* else the time is lost (ENOSPC), or the file */
}

/* H11 */
static bool only_ships_again(const struct client_inode *inode)
{
    const struct client_held *held = &inode->held;
    return inode->behind.ships && held->users == 1 && held->agains > 0;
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
    const bool drops = client->forget && has_pages(inode, writer);
    if (drops && writer && held->writer == CLIENT_WRITES_ALONE && !PLANT(CLIENT_DROP_SILENT)) {
        if (!drop_for_writer(inode)) {
            held->recalls--;
            return -ERR_BUSY;
        }
    } else if (drops) {
        client->forget(client->forget_context, inode->ino, (struct slice){0}, true);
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

/* ---- for adapters ------------------------------------------------------------------------ */

int client_pages_take(struct client_file *file, uint64_t offset, uint32_t bytes,
                      struct client_inode **ret_pages)
{
    struct client_inode *inode = client_inode_get(file->inode);
    int result = held_take_pages(file, offset, offset + bytes);
    if (result == 0) {
        *ret_pages = lend(inode);
        held_give(inode);
    }
    client_inode_put(inode);
    return result;
}

struct client_inode *client_pages_use(struct client_file *file)
{
    if (stores_unseen(file->inode) && file->inode->held.writer != CLIENT_WRITES_ALONE &&
        !PLANT(CLIENT_DROP_AWAITED))
        return NULL; /* H14 */
    return lend(file->inode);
}

bool client_pages_last(const struct client_inode *pages)
{
    return pages && held_pages_last(pages);
}

void client_pages_give(struct client_inode *pages)
{
    if (!pages)
        return;
    assert(pages->held.lent > 0);
    pages->held.lent--;
    held_give(pages);
    client_inode_put(pages);
}

bool client_writes_alone(struct client *client, uint64_t ino)
{
    const struct client_inode *inode = client_inode_find(client, ino);
    return inode && held_alone(inode);
}

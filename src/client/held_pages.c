/* SPDX-License-Identifier: MIT */
/* The right to pages: an adapter gets bytes of a file, and its kernel keeps them.
 *
 * Problem. A read needs that right, or the write lease (the table in held.c). It has its page
 * locked while it asks. The answer may wait for a recall, and the recall for a drop of that page.
 *
 * Way. While a recall is served, reads do not wait for it. They get their bytes, and the adapter
 * drops their pages when they have ended (held_pages_last). The adapter counts as a user until
 * then: what we hold is *lent* to it, and a recall waits for that.
 *
 *     client_pages_take -> read -> answer -> client_pages_last? if not, drop -> client_pages_give
 *
 * Invariants: no request with a locked page waits for a recall that waits for the page.
 * H5. The kernel locks a page while a request for it is on its way, and drops pages only when they
 *     are not locked. So while the adapter has pages to be dropped, no such request waits for a
 *     server: with pages, reads have what they need, and files that are only written to go around
 *     the pages (op_open.c); with the write lease alone, everything has.
 * H13. H5 also holds for a read that has asked for pages before a recall came. Its answer may wait
 *     for that recall, and the recall for its page: to drop it, or for an earlier read that drops
 *     it. So another fiber waits for the answer, and the read goes on when a recall begins.
 * H14. A small write may end without the write lease. The adapter drops its page then, and may wait
 *     for a read that waits for the lease. A recall of that lease does not wait for such a write.
 *
 * A page gets no old bytes.
 * H10. A kernel unlocks a page that it has, before it sends what a program has written into it. If
 *     the page is dropped then, and a program wants to store into it, a read comes behind the
 *     write. So it waits for that, or the program would store into old bytes.
 *
 * Not here. Pages that lose their right at an open or a close (held_open.c). */
#include "client/held_internal.h"

#include "base/assert.h"
#include "base/mem.h"
#include "base/plant.h"

#define WANTED_NS (100 * NS_PER_MS) /* then a read that waits looks whether it is still wanted */

/* ---- what an adapter may have ---------------------------------------------------------------- */

void held_get_pages(struct client_inode *inode)
{
    inode->held.pages = true;
    inode->held.pages_change = inode->attr.change;
    inode->held.pages_life = inode->attr_life;
}

bool held_pages_last(const struct client_inode *inode)
{
    const struct client_held *held = &inode->held;
    if (held->recalls > 0)
        return false;
    return held_has_writer(inode, true) ||
           (held->writer == CLIENT_READS_ONLY && held->pages && !held_stores_unseen(inode));
}

/* May the adapter be given bytes to cache? Also while a recall is served: they are dropped before
 * it is answered. But then programs may not store into them, unless the lease is still ours (H7).
 */
static bool may_give_pages(const struct client_inode *inode)
{
    if (held_stores_unseen(inode))
        return held_has_writer(inode, true);
    return inode->held.recalls > 0 || held_pages_last(inode);
}

bool held_has_pages(const struct client_inode *inode, bool writer)
{
    const struct client_held *held = &inode->held;
    if (inode->restored)
        return true;
    if (!writer)
        return held->pages && !held_stores_unseen(inode);
    bool unheld = !held->pages && inode->viewing_files > 0; /* but for the lease */
    return held->writer == CLIENT_WRITES_ALONE && (held_stores_unseen(inode) || unheld);
}

bool client_has_old_pages(struct client *client, uint64_t ino)
{
    const struct client_inode *inode = client_inode_find(client, ino);
    return inode && inode->restored;
}

/* ---- writes under way (H10) ------------------------------------------------------------------ */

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
    while (held_stores_unseen(inode) && is_written(held, offset, end, last))
        (void)waitq_wait(&held->wait, 0); /* writes end */
}

/* ---- asking for pages ------------------------------------------------------------------------ */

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
    uint64_t end_ns = held_patience_end_ns(inode->client);
    for (;;) {
        while (held->ends > 0)
            (void)waitq_wait(&held->wait, 0); /* H8 */
        if (may_give_pages(inode)) {
            held->users++;
            return 0;
        }
        if (client_is_due(end_ns))
            return -EIO;
        int result = held_stores_unseen(inode) ? client_inode_ask_writer(inode, true, 0)
                                               : ask_for_pages(file);
        if (result < 0)
            return result;
    }
}

/* ---- for adapters ---------------------------------------------------------------------------- */

struct client_inode *held_lend(struct client_inode *inode)
{
    held_use(inode);
    inode->held.lent++;
    return client_inode_get(inode);
}

int client_pages_take(struct client_file *file, uint64_t offset, uint32_t bytes,
                      struct client_inode **ret_pages)
{
    struct client_inode *inode = client_inode_get(file->inode);
    int result = held_take_pages(file, offset, offset + bytes);
    if (result == 0) {
        *ret_pages = held_lend(inode);
        held_give(inode);
    }
    client_inode_put(inode);
    return result;
}

struct client_inode *client_pages_use(struct client_file *file)
{
    if (held_stores_unseen(file->inode) && file->inode->held.writer != CLIENT_WRITES_ALONE &&
        !PLANT(CLIENT_DROP_AWAITED))
        return NULL; /* H14 */
    return held_lend(file->inode);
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

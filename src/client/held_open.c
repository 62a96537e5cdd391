/* SPDX-License-Identifier: MIT */
/* What opens and closes of a file do to its pages and to its write lease.
 *
 * Problem. Pages are good under the right to pages while programs only read them. They need the
 * write lease while the file is open for reading and writing, or *mixed* (the table in held.c). So
 * an open or a close can leave the kernel with pages that no server would recall.
 *
 * Way. The adapter drops the pages at both changes. The open does not wait for its drop, which is
 * called a *shed*. A recall does (H16 in held_recall.c).
 *
 *     readers --client_file_will_mix, held_mixes--> mixed --held_end--> readers, or nobody
 *
 * Invariants: which pages go.
 * H7. Pages into which programs may store are good only while the write lease is ours alone.
 *     Without it, what was stored would be written later, over what others have written meanwhile.
 *     So they are dropped when the first such file is opened and when the last one is closed.
 * H24. Servers recall pages only if we have asked for them, and a kernel keeps no others. So those
 *     that a reader has got under the write lease go with it, also at a close. And an open that a
 *     recall has overtaken keeps none from before.
 *
 * Their drop does not wait in a circle (H5 in held_pages.c).
 * H25. Once the file is open for reading and writing, reads need the write lease. That may wait for
 *     a recall of the readers' pages, and the recall for such a read. So if readers have pages, or
 *     some are being dropped, the first such open gets the lease before it counts (H5).
 * H19. If the file is opened for reading and writing again while its last close waits, the lease
 *     stays. Else the drop of H7 would wait for a writeback, that for the lease, and that for a
 *     recall, which waits for the drop. */
#include "client/held_internal.h"

#include "base/plant.h"

/* ---- the first open for reading and writing -------------------------------------------------- */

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
        if (!may_drop || held_stores_unseen(inode) || held_alone(inode) ||
            held_take_writer(inode, true) < 0)
            break;
        held_give(inode);
    }
    inode->opens_to_write--;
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

/* ---- closes ---------------------------------------------------------------------------------- */

/* Pages that were good under the write lease may still be mapped for reading. */
static may_yield void drop_pages(struct client_inode *inode)
{
    struct client *client = inode->client;
    struct client_inode *pages = held_lend(inode); /* a recall waits for us */
    client->forget(client->forget_context, inode->ino, (struct slice){0}, true);
    client_pages_give(pages);
}

int held_end(struct client_inode *inode, bool was_mixed)
{
    struct client_held *held = &inode->held;
    bool beside = was_mixed && inode->client->forget && inode->viewing_files > 0;
    if (inode->writing_files > 0 && !beside)
        return client_inode_flush(inode);
    int settled = behind_settle(inode);
    beside = beside && (!held_stores_unseen(inode) || PLANT(CLIENT_REOPENED_ENDS)); /* H19 */
    if (settled < 0 || (client_inode_is_written(inode) && !beside))
        return settled; /* a recall will end it, or a later close */
    bool ends = held->writer != CLIENT_READS_ONLY && inode->writing_files == 0;
    const bool unheld = ends && inode->client->forget && held_has_pages(inode, true); /* H24 */
    held->writer = CLIENT_READS_ONLY;
    waitq_wake_all(&held->wait); /* our turn ends */
    if (beside || unheld)
        drop_pages(inode);
    int result = ends ? client_inode_end_writer(inode) : client_inode_flush(inode);
    return result == -ESTALE ? 0 : result; /* its last name went, and the inode with it */
}

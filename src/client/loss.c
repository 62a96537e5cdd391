/* SPDX-License-Identifier: MIT */
/* Writes that were acknowledged, and then lost.
 *
 * Problem. A write that was taken over (behind.c) may fail later. Each program that has the file
 * open has to hear of that, even if our process dies first.
 *
 * Way. The inode counts its losses, and each open file those that it has told of. A row of the kept
 * memory names the inode until its writers and an fsync have told. The next process counts one loss
 * for it. Until the request that tells has its answer, the error is in that request's record.
 *
 * A write tells, but only fsync and close count as having told. The write may be a later part of a
 * large one. Linux and the library then drop its error, and return a short count.
 *
 * One fsync tells in any case, by whichever file, as on Linux. PostgreSQL writes in one process,
 * and syncs in another one. The writer may have closed the file before, and a close at exit or exec
 * tells nobody. A closed inode stays for that, as a lost one (dirty.c).
 *
 * Limits. The next process does not hear of a loss if all KEPT_LOSSES rows were taken. If a writer
 * had not told, it tells all files of the inode. That includes those that had told already, and
 * those that were opened after the loss. */
#include "client/client_internal.h"

#include "base/plant.h"

/* ---- rows ------------------------------------------------------------------------------------ */

/* A free one, or NULL. */
static struct kept_loss *row_take(struct client *client)
{
    struct client_kept *kept = client->options.kept;
    uint32_t *next = &client->behind_room.loss_next;
    while (kept && *next < KEPT_LOSSES && kept->losses[*next].ino != 0)
        ++*next;
    if (!kept || *next == KEPT_LOSSES)
        return NULL;
    kept->losses_top = MAX(kept->losses_top, *next + 1);
    return &kept->losses[*next];
}

static void row_free(struct client *client, struct kept_loss *row)
{
    uint32_t *next = &client->behind_room.loss_next;
    *next = MIN(*next, (uint32_t)(row - client->options.kept->losses));
    __atomic_store_n(&row->ino, 0, __ATOMIC_RELEASE);
}

void loss_forget(struct client_inode *inode)
{
    if (inode->behind.loss)
        row_free(inode->client, inode->behind.loss);
    inode->behind.loss = NULL;
}

/* All files that are open now have yet to tell. */
static void count_error(struct client_inode *inode)
{
    inode->behind.errors++;
    inode->behind.untold = inode->writing_files;
}

/* Have the inode's row say who has yet to tell. */
static void row_update(struct client_inode *inode)
{
    struct client_behind *behind = &inode->behind;
    const bool untold = inode->client->restores_files || behind->untold > 0;
    if (!untold && !behind->unheard) {
        loss_forget(inode);
        return;
    }
    behind->loss = behind->loss ? behind->loss : row_take(inode->client);
    if (!behind->loss)
        return;
    behind->loss->error = behind->error;
    behind->loss->untold = untold;
    behind->loss->unheard = behind->unheard;
    __atomic_store_n(&behind->loss->ino, inode->ino, __ATOMIC_RELEASE);
}

static void row_restore(struct client *client, struct kept_loss *row)
{
    struct client_inode *inode = client_inode_take(client, row->ino);
    struct client_behind *behind = &inode->behind;
    if (behind->loss && behind->loss != row) {
        row_free(client, row); /* this process has had a loss, too, and that row says more */
    } else {
        behind->loss = row;
        behind->error = row->error;
        if (row->untold && inode->writing_files > 0)
            count_error(inode);
        behind->unheard = row->unheard;
        row_update(inode);
    }
    client_inode_put(inode);
}

void losses_restore(struct client *client)
{
    struct client_kept *kept = client->options.kept;
    client->restores_files = false;
    if (!kept)
        return;
    client->unsynced.losses += kept->loss_unsynced;
    for (uint32_t i = 0; i < kept->losses_top; i++) {
        if (kept->losses[i].ino != 0)
            row_restore(client, &kept->losses[i]);
    }
}

/* ---- noting and telling ---------------------------------------------------------------------- */

void loss_count(struct client *client)
{
    client->unsynced.losses++;
    client->stats.late_losses += client->options.outlasts;
    if (client->options.kept)
        client->options.kept->loss_unsynced = 1;
}

void loss_note(struct client_inode *inode, int error)
{
    inode->behind.error = error;
    count_error(inode);
    inode->behind.unheard = true;
    loss_count(inode->client);
    row_update(inode);
}

int loss_tell_all(struct client *client, uint64_t told)
{
    client->unsynced.told = client->unsynced.losses;
    if (client->unsynced.losses == told)
        return kept_error(0);
    kept_note_error(0, -EIO); /* P7 in kept.c */
    if (client->options.kept)
        client->options.kept->loss_unsynced = 0;
    return -EIO;
}

static int tell(const struct client_inode *inode, uint32_t *heard)
{
    const int before = kept_error(inode->ino);
    if (*heard == inode->behind.errors)
        return before;
    *heard = inode->behind.errors;
    kept_note_error(inode->ino, inode->behind.error); /* P7 in kept.c */
    return inode->behind.error;
}

int loss_tell_write(struct client_file *file)
{
    return tell(file->inode, &file->writes_heard);
}

int loss_tell_unheard(struct client_inode *inode)
{
    if (!inode->behind.unheard || PLANT(CLIENT_CLOSED_LOSS_UNTOLD))
        return 0;
    inode->behind.unheard = false;
    kept_note_error(inode->ino, inode->behind.error); /* P7 in kept.c */
    row_update(inode);
    return inode->behind.error;
}

int client_file_error(struct client_file *file)
{
    struct client_inode *inode = file->inode;
    const bool is_news = file->errors_heard != inode->behind.errors;
    const int error = tell(inode, &file->errors_heard);
    if (!is_news)
        return error;
    file->writes_heard = file->errors_heard;
    inode->behind.untold -= !file->closing && (file->access & META_WRITES);
    if (inode->behind.loss)
        row_update(inode);
    return error;
}

int client_file_hear(struct client_file *file)
{
    const int error = client_file_error(file);
    const int unheard = loss_tell_unheard(file->inode);
    return error < 0 ? error : unheard;
}

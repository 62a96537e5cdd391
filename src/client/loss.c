/* SPDX-License-Identifier: MIT */
/* Writes that were acknowledged, and then lost.
 *
 * Problem. A write that was taken over (behind.c) may fail later. Each program that has the file
 * open has to hear of that, even if our process dies first.
 *
 * Way. The inode counts its losses, and each open file those that it has told of. A row of the kept
 * memory names the inode until its writers have told. The next process counts one loss for it.
 * Until the request that tells has its answer, the error is in that request's record.
 *
 * A write tells, but only fsync and close count as having told. The write may be a later part of a
 * large one. Linux and the library then drop its error, and return a short count.
 *
 * One fsync tells in any case, by whichever file, as on Linux. PostgreSQL writes in one process,
 * and syncs in another one. The writer may have closed the file before, and a close at exit or exec
 * tells nobody. A closed inode stays for that, as a lost one (dirty.c).
 *
 * Limits. The next process does not hear of a loss in three cases. All KEPT_LOSSES rows were taken.
 * Nobody had the file open for writing. Or its writers have closed it, and no fsync has told.
 * Of other losses it tells all files of the inode. That includes those that had told already, and
 * those that were opened after the loss. */
#include "client/client_internal.h"

#include "base/plant.h"

/* ino 0: a free row. NULL: there is none. */
static struct kept_loss *row_of(const struct client *client, uint64_t ino)
{
    struct client_kept *kept = client->options.kept;
    for (uint32_t i = 0; kept && i < KEPT_LOSSES; i++) {
        if (kept->losses[i].ino == ino)
            return &kept->losses[i];
    }
    return NULL;
}

void loss_note(struct client_inode *inode, int error)
{
    const struct client *client = inode->client;
    inode->behind.error = error;
    inode->behind.errors++;
    inode->behind.unheard = true;
    inode->client->unsynced.losses++;
    if (inode->writing_files == 0 && !client->restores_files)
        return;
    struct kept_loss *row = row_of(client, inode->ino);
    row = row ? row : row_of(client, 0);
    if (!row)
        return;
    row->error = error;
    __atomic_store_n(&row->ino, inode->ino, __ATOMIC_RELEASE);
}

void losses_restore(struct client *client)
{
    struct client_kept *kept = client->options.kept;
    client->restores_files = false;
    for (uint32_t i = 0; kept && i < KEPT_LOSSES; i++) {
        struct kept_loss *row = &kept->losses[i];
        struct client_inode *inode = row->ino ? client_inode_find(client, row->ino) : NULL;
        if (inode && inode->writing_files > 0)
            loss_note(inode, row->error);
        else if (row->ino)
            row->ino = 0;
    }
}

static bool has_untold(const struct client_inode *inode)
{
    const struct client_file *file;
    list_for_each (file, &inode->client->files, link) {
        if (file->inode == inode && !file->closing && (file->access & META_WRITES) &&
            file->errors_heard != inode->behind.errors)
            return true;
    }
    return false;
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
    return inode->behind.error;
}

int client_file_error(struct client_file *file)
{
    const struct client_inode *inode = file->inode;
    const bool is_news = file->errors_heard != inode->behind.errors;
    const int error = tell(inode, &file->errors_heard);
    if (!is_news)
        return error;
    file->writes_heard = file->errors_heard;
    struct kept_loss *row = row_of(file->client, inode->ino);
    if (row && !has_untold(inode))
        row->ino = 0;
    return error;
}

int client_file_hear(struct client_file *file)
{
    const int error = client_file_error(file);
    const int unheard = loss_tell_unheard(file->inode);
    return error < 0 ? error : unheard;
}

/* SPDX-License-Identifier: MIT */
/* Calls in parts.
 *
 * Problem. An adapter gets a large write or append in parts. On a local file system, no other call
 * writes between two of them.
 *
 * Way. After a part that may have a successor, the inode is *in parts*. A recall of the write lease
 * waits until the call has ended (H29 in held_recall.c). The note costs a few stores. Only a recall
 * makes the adapter find out whether the call goes on.
 *
 * Invariants.
 * Q1. No yield lies between the last use of the lease by a part, and its note.
 * Q2. A part that is under way when the adapter says that the call has ended leaves no note.
 * Q3. A write that is no part leaves the note as it is. A writeback may come between two parts. */
#include "client/held_internal.h"

void part_done(struct client_file *file, const struct held_write *write, bool more)
{
    struct client_inode *inode = file->inode;
    const bool goes_on = more && write->number > inode->held.parts_ended; /* Q2 */
    held_set_part(inode, goes_on ? file : NULL);
}

uint64_t client_part_ns(struct client *client, uint64_t ino)
{
    const struct client_inode *inode = client_inode_find(client, ino);
    return inode && held_awaits_part(inode) ? inode->held.part_ns : 0;
}

static void end_parts(struct client_inode *inode)
{
    held_set_part(inode, NULL);
    inode->held.parts_ended = inode->held.write_count;
    waitq_wake_all(&inode->held.wait);
}

void client_parts_end(struct client *client, uint64_t ino)
{
    struct client_inode *inode = client_inode_find(client, ino);
    if (inode)
        end_parts(inode);
}

void client_part_by(struct client_file *file, uint32_t caller)
{
    struct client_held *held = &file->inode->held;
    if (held->caller != 0 && held->caller != caller)
        end_parts(file->inode);
    held->caller = caller;
}

uint32_t client_part_caller(struct client *client, uint64_t ino)
{
    const struct client_inode *inode = client_inode_find(client, ino);
    return inode ? inode->held.caller : 0;
}

bool client_has_appended(struct client *client, uint64_t ino)
{
    const struct client_inode *inode = client_inode_find(client, ino);
    return inode && inode->held.appended;
}

/* SPDX-License-Identifier: MIT */
/* Changes whose program does not wait for them any more.
 *
 * Problem. A program that is killed has to end, also while servers are silent. So its call is
 * *dropped*, and the kernel gives up the lock of the inode. But a request may be on its way. If it
 * happens unnoticed, the client believes a wrong size, and the next program's writes are lost.
 *
 * Way. The fiber of the call stays. In place of a repetition, it asks the server whether the
 * request has happened (client_call_change). Then it goes on as after any answer.
 *
 *     sent --dropped--> "has it happened?" --yes--> the client learns the result
 *                                          `--no--> it never will: -ERR_CANCELED
 *
 * Invariants.
 * X1. A dropped change is not carried out by a later message. Else an old write could come after
 *     that of the next program, on any mount.
 * X2. Until it has ended, programs of this client neither change nor open the inode, and its locks
 *     are not given back. The client's own requests go on, because recalls wait for them.
 *     During a recall, so do writes to a file that may be mapped, unless it is being truncated.
 * X3. What it has left is tidied up by requests that are not dropped: bytes behind the end, an open
 *     file, a lock.
 *
 * Limits. The question ends with the deadline of the call, and the outcome is unknown then. A
 * program on another mount that takes no lock may come before a request that is on its way. A
 * truncation, a copy or a hole that has "not happened" may be done in part. */
#include "client/client_internal.h"

#include "base/plant.h"

/* A part of a change does not wait, because the dropped one may need a lock that it has. */
static bool must_wait(const struct client *client, uint64_t ino)
{
    const struct client_patience *own = client_patience_now();
    const struct client_change *change;
    bool found = false;
    list_for_each (change, &client->droppable, link) {
        if (change->patience == own)
            return false;
        found |= change->patience->dropped && (change->ino == ino || change->ino2 == ino);
    }
    return found && !PLANT(CLIENT_DROPPED_PASSED);
}

/* X2. A truncation under way has an odd number. */
static bool may_pass(const struct client_inode *written)
{
    return written && written->held.recalls > 0 && written->mixed_files > 0 &&
           written->cuts % 2 == 0;
}

static may_yield int await_turn(struct client *client, uint64_t ino,
                                const struct client_inode *written)
{
    if (!must_wait(client, ino))
        return 0;
    const uint64_t deadline_ns = client_deadline_ns(client, env_now_ns());
    while (must_wait(client, ino) && !may_pass(written)) {
        if (!client_wait(&client->dropped_ended, deadline_ns))
            return -EIO;
    }
    return 0;
}

int dropped_await(struct client *client, uint64_t ino)
{
    return await_turn(client, ino, NULL);
}

static void enter(struct client_change *change, struct client *client, uint64_t ino, uint64_t ino2)
{
    *change = (struct client_change){
        .client = client, .patience = client_patience_now(), .ino = ino, .ino2 = ino2};
    if (change->patience)
        list_push_back(&client->droppable, &change->link);
}

int client_write_begin(struct client_change *change, const struct client_inode *inode)
{
    const int result = await_turn(inode->client, inode->ino, inode);
    enter(change, inode->client, inode->ino, 0);
    return result;
}

int client_change_begin(struct client_change *change, struct client *client, uint64_t ino,
                        uint64_t ino2)
{
    int result = dropped_await(client, ino);
    if (result == 0 && ino2 != 0)
        result = dropped_await(client, ino2);
    enter(change, client, ino, ino2);
    return result;
}

void client_change_end(struct client_change *change)
{
    if (!change->patience)
        return;
    list_remove(&change->link);
    if (change->patience->dropped)
        waitq_wake_all(&change->client->dropped_ended);
}

void client_inode_failed(struct client_inode *inode, uint64_t changes, int result)
{
    if (changes == inode->object_changes || inode->client->options.applies)
        return;
    inode->unsure += result == -EIO && !PLANT(CLIENT_UNSURE_UNTOLD);
    if (result == -ERR_NO_SPACE || result == -EIO || result == -ERR_CANCELED)
        client_inode_lazy_mtime(inode, client_now(inode->client));
}

/* SPDX-License-Identifier: MIT */
/* Locks of files that have just been closed.
 *
 * Problem. A lock of flock(2) or F_OFD_SETLK ends with the last close of its file. Linux tells of
 * that close only after the program has gone on. So a job could end, and the next one be refused
 * the lock.
 *
 * Way. Before a refusal stands, the server asks the holder's client. So it does before F_GETLK
 * reports a lock. That client waits until its adapter has heard of all closes that have happened
 * (front/fuse/releases.c). If the lock then goes, the caller tries again.
 *
 *     LOCK: -EAGAIN --> LOCK_CHASE --> primary --LOCK_CALL_CLOSED--> holder: it has gone --> LOCK
 *
 * Limits. A refusal takes two more round trips, and LOCK_CLOSED_NS if the holder's mount is silent.
 * A call waits up to ENDING_NS for a lock that is being given back. A close that slow reads hold
 * back for HEAR_NS does not count. */
#include "client/client_internal.h"

#include <string.h>

#include "base/plant.h"

/* If so many more files are closed than opened, the kernel has yet more to tell. */
enum { BACKLOG = 32 };
#define HEAR_NS   (100 * NS_PER_MS)
#define ENDING_NS (10 * NS_PER_S) /* a holder may have much to send before he unlocks */

void client_on_closes(struct client *client, client_closes_fn fn)
{
    client->closes = fn;
}

/* NULL: the owner has no lock. Good until the next yield. */
static struct client_locker *holder_of(struct client *client, const struct wire_lock_call_req *req)
{
    struct client_locker *locker =
        locker_find(client, req->ino, req->owner, req->flags & LOCK_CALL_FLOCK);
    return locker && (locker->row->ending || locker_held(locker)->count > 0) ? locker : NULL;
}

int client_serve_closed(struct client *client, const struct wire_lock_call_req *req)
{
    const uint32_t files = client->stats.open_files;
    const uint64_t until_ns = env_now_ns() + HEAR_NS;
    const struct client_locker *locker;
    if (client->closes && holder_of(client, req))
        client->closes(client->forget_context, req->ino, until_ns);
    while ((locker = holder_of(client, req)) && locker->row->ending && env_now_ns() < until_ns)
        (void)waitq_wait(&client->locks.ended, until_ns);
    if (!locker)
        return -ENOENT;
    const bool has_backlog =
        env_now_ns() >= until_ns && client->stats.open_files + BACKLOG <= files;
    return locker->row->ending || has_backlog ? -EAGAIN : 0;
}

static may_yield uint32_t ask_holders(struct client *client, const struct wire_meta_req *refused)
{
    struct wire_chase chase = {0};
    struct meta_call meta = {
        .type = RPC_LOCK_CHASE,
        .req = *refused,
        .value = slice_of(&chase, sizeof chase),
        .optional = true,
        .deadline_ns = env_now_ns() + LOCK_CHASE_NS,
    };
    meta.req.valid = LOCK_CALL_CLOSED;
    if (meta_call(client, NULL, &meta) == 0 && meta.tail.bytes == sizeof chase)
        memcpy(&chase, meta.tail.data, sizeof chase);
    meta_call_fini(&meta);
    return chase.found;
}

bool client_holders_close(struct client *client, const struct wire_meta_req *refused,
                          uint64_t began_ns)
{
    uint32_t found = PLANT(CLIENT_CLOSE_UNAWAITED) ? HOLDERS_STAY : HOLDERS_LEAVE;
    while (found == HOLDERS_LEAVE && !client_patience_over(began_ns + ENDING_NS)) {
        found = ask_holders(client, refused);
        if (found == HOLDERS_LEAVE)
            fiber_sleep(NS_PER_MS); /* a hostile holder may say so at once */
    }
    return found == HOLDERS_GONE;
}

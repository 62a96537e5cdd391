/* SPDX-License-Identifier: MIT */
/* Locks of files that have just been closed.
 *
 * Problem. A lock of flock(2) or F_OFD_SETLK ends with the last close of its file. Linux tells of
 * that close only after the program has gone on. So a job could end, and the next one be refused
 * the lock.
 *
 * Way. Before a refusal stands, the server asks the holder's client. So it does before F_GETLK
 * reports a lock. Linux tells of each close at once (FLUSH), and of the last use later (RELEASE).
 * If there has been a FLUSH, that client waits until its adapter has heard of all RELEASEs
 * (front/fuse/releases.c). If the lock then goes, the caller tries again.
 *
 *     LOCK: -EAGAIN --> LOCK_CHASE --> primary --LOCK_CALL_CLOSED--> holder: it has gone --> LOCK
 *
 * A job that ends may have thousands of files. So while many are released, the caller asks again.
 *
 * Limits. A refusal takes two more round trips, and LOCK_CLOSED_NS if the holder's mount is silent.
 * A call waits up to ENDING_NS for a lock that is being given back. If a busy kernel holds a
 * RELEASE back for all TURNS, the lock is refused after its end. */
#include "client/client_internal.h"

#include <string.h>

#include "base/plant.h"

/* If so many more files are closed than opened, the kernel has yet more to tell. */
enum { BACKLOG = 32 };
enum { TURNS = 16 }; /* waits are counted: a deadline could pass while the process gets no CPU */
#define TURN_NS   (5 * NS_PER_MS)
#define ENDING_NS (10 * NS_PER_S) /* a holder may have much to send before he unlocks */

void client_on_closes(struct client *client, client_closes_fn fn)
{
    client->closes = fn;
}

void client_locks_may_end(const struct client_file *file)
{
    for (struct client_locker *locker = NULL; (locker = locker_next_of(file, locker));)
        locker->is_closed = true;
}

/* NULL: the owner has no lock. Good until the next yield. */
static struct client_locker *holder_of(struct client *client, const struct wire_lock_call_req *req)
{
    struct client_locker *locker =
        locker_find(client, req->ino, req->owner, req->flags & LOCK_CALL_FLOCK);
    return locker && (locker->row->ending || locker_held(locker).count > 0) ? locker : NULL;
}

/* A process that is being replaced reads no more requests. files: how many were open at first. */
static bool has_more_to_hear(const struct client *client, uint32_t files)
{
    return client->ends || client->stats.open_files + BACKLOG <= files;
}

int client_serve_closed(struct client *client, const struct wire_lock_call_req *req)
{
    const uint32_t files = client->stats.open_files;
    bool has_heard = !client->closes;
    for (uint32_t turns = 0;; turns++) {
        const struct client_locker *locker = holder_of(client, req);
        const uint64_t until_ns = env_now_ns() + TURN_NS;
        if (!locker)
            return -ENOENT;
        if (!locker->row->ending && (has_heard || !locker->is_closed))
            return 0;
        if (turns == TURNS)
            return locker->row->ending || has_more_to_hear(client, files) ? -EAGAIN : 0;
        if (!locker->row->ending)
            has_heard =
                client->closes(client->forget_context,
                               &(struct client_closing){req->ino, locker->row->open_id, until_ns});
        while ((locker = holder_of(client, req)) && locker->row->ending &&
               waitq_wait(&client->locks.ended, until_ns) == 0)
            continue;
    }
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

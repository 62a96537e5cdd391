/* SPDX-License-Identifier: MIT */
/* Locks of files that have just been closed.
 *
 * Problem. A lock of flock(2) or F_OFD_SETLK ends with the last close of its file. Linux tells of
 * that close only after the program has gone on. So a job could end, and the next one be refused
 * the lock.
 *
 * Way. Before a refusal stands, the server asks the holder's client. So it does before F_GETLK
 * reports a lock. Linux tells of each close at once (FLUSH), and of the last one later (RELEASE).
 * If a FLUSH has just come, that client waits a moment for the RELEASE. If the lock then goes, the
 * caller tries again.
 *
 *     LOCK: -EAGAIN --> LOCK_CHASE --> primary --LOCK_CALL_CLOSED--> holder: it has gone --> LOCK
 *
 * Limits. A refusal takes two more round trips. It takes TURNS * TURN_NS for CLOSED_NS after the
 * holder has closed another descriptor of the same open file, and LOCK_CLOSED_NS if his mount is
 * silent. A call waits up to ENDING_NS for a lock that is being given back. If the file's last use
 * was a mapping, no close tells of it. Nor do we see a RELEASE that waits behind slow reads. */
#include "client/client_internal.h"

#include <string.h>

#include "base/hash.h"
#include "base/plant.h"

enum { TURNS = 8 }; /* sleeps are counted: a deadline could pass while the process gets no CPU */
/* If so many more files are closed than opened, the kernel has yet more to tell. */
enum { BACKLOG = 32, BACKLOG_TURNS = 3 };
#define TURN_NS   (5 * NS_PER_MS)
#define CLOSED_NS NS_PER_S
#define ENDING_NS (10 * NS_PER_S) /* a holder may have much to send before he unlocks */

void client_locks_may_end(const struct client_file *file)
{
    const uint64_t ino = file->inode->ino;
    struct htable_node *node = htable_first(&file->client->locks.lockers, hash_u64(ino));
    for (; node; node = htable_next(node)) {
        struct client_locker *locker = container_of(node, struct client_locker, node);
        if (locker->ino == ino && locker->row->open_id == file->open_id)
            locker->closed_ns = env_now_ns();
    }
}

/* A process that ends closes all its files before the first of them is released, which can take
 * seconds. So if many are open, an old close is given some turns to show a backlog. */
static bool may_be_released(const struct client_locker *locker, uint32_t turns)
{
    return locker->closed_ns != 0 &&
           (env_now_ns() < locker->closed_ns + CLOSED_NS ||
            (turns < BACKLOG_TURNS && locker->client->stats.open_files >= BACKLOG));
}

int client_serve_closed(struct client *client, const struct wire_lock_call_req *req)
{
    const uint32_t files = client->stats.open_files;
    for (uint32_t turns = 0;; turns++) {
        struct client_locker *locker =
            locker_find(client, req->ino, req->owner, req->flags & LOCK_CALL_FLOCK);
        if (!locker || (!locker->row->ending && locker_held(locker)->count == 0))
            return -ENOENT;
        const bool has_backlog = client->stats.open_files + BACKLOG <= files;
        if (has_backlog)
            locker->closed_ns = env_now_ns();
        if (turns == TURNS)
            return locker->row->ending || has_backlog ? -EAGAIN : 0;
        if (!locker->row->ending && !may_be_released(locker, turns))
            return 0;
        const uint64_t until_ns = env_now_ns() + TURN_NS;
        while (locker_find(client, req->ino, req->owner, req->flags & LOCK_CALL_FLOCK) &&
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

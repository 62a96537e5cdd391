/* SPDX-License-Identifier: MIT */
/* Locks of files that have just been closed.
 *
 * Problem. A lock of flock(2) or F_OFD_SETLK ends with the last close of its file. Linux tells of
 * that close only after the program has gone on. So a job could end, and the next one be refused
 * the lock.
 *
 * Way. Who is refused, or finds a lock with F_GETLK, has the holder's client asked. Linux does
 * tell of each close at once, but not whether it is the last one. If there was one just now, the
 * holder waits a moment for the news. If the lock then goes, the caller tries again.
 *
 *     LOCK: -EAGAIN --> LOCK_CHASE --> primary --LOCK_CALL_CLOSED--> holder: it has gone --> LOCK
 *
 * Limits. A refusal takes two more round trips. It takes TURNS * TURN_NS for CLOSED_NS after the
 * holder has closed another descriptor of the same open file, and LOCK_CLOSED_NS if his mount is
 * silent. If the file's last use was a mapping, no close tells of it. */
#include "client/client_internal.h"

#include <string.h>

#include "base/hash.h"
#include "base/plant.h"

enum { TURNS = 8 }; /* sleeps are counted: a deadline could pass while the process gets no CPU */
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

int client_serve_closed(struct client *client, const struct wire_lock_call_req *req)
{
    for (uint32_t turns = 0;; turns++) {
        const struct client_locker *locker =
            locker_find(client, req->ino, req->owner, req->flags & LOCK_CALL_FLOCK);
        if (!locker || (!locker->row->ending && locker_held(locker)->count == 0))
            return -ENOENT;
        const bool ends = locker->row->ending;
        if (turns == TURNS)
            return ends ? -ERR_BUSY : 0;
        if (!ends && (locker->closed_ns == 0 || env_now_ns() >= locker->closed_ns + CLOSED_NS))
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

bool client_holders_close(struct client *client, const struct wire_meta_req *refused)
{
    const uint64_t end_ns = env_now_ns() + ENDING_NS;
    uint32_t found = PLANT(CLIENT_CLOSE_UNAWAITED) ? HOLDERS_STAY : HOLDERS_LEAVE;
    while (found == HOLDERS_LEAVE && !client_patience_over(end_ns))
        found = ask_holders(client, refused);
    return found == HOLDERS_GONE;
}

/* SPDX-License-Identifier: MIT */
/* Locks of files that have just been closed.
 *
 * Problem. A lock of flock(2) or F_OFD_SETLK ends with the last close of its file. Linux tells of
 * that close only after the program has gone on. So a job could end, and the next one be refused
 * the lock. A job may have thousands of files, so the delay may be seconds.
 *
 * Way. Before a refusal stands, the server asks the holder's client. So it does before F_GETLK
 * reports a lock. Linux tells of each close at once (FLUSH), and of the last use later (RELEASE).
 * If there has been a FLUSH, that client begins a *hearing*: a fiber waits until the adapter has
 * heard of all RELEASEs (front/fuse/releases.c). If the lock then goes, the caller tries again.
 *
 *     LOCK: -EAGAIN --> LOCK_CHASE --> primary --LOCK_CALL_CLOSED--> holder: it has gone --> LOCK
 *                           `<------------------------------------- holder: ask again
 *
 * ETXTBSY waits for hearings in the same way (client_check_use).
 *
 * Linux names the owner of such a lock by the address of his file. It may give that address to the
 * next open before the RELEASE. The old owner is then a *namesake* of the new one. A process that
 * locks by a second file looks the same. Only a hearing tells them apart.
 *
 * Invariants.
 * C1. A holder says that his lock stays only after a whole hearing that began after the caller's
 *     call. Until then he says "ask again". So a slow machine only delays the answer.
 * C2. Each question says how old the call is. So one hearing serves all questions of a call, also
 *     on a mount that always has closes under way.
 * C3. A new owner does not inherit the ranges of a namesake, unless a hearing takes ENDING_NS.
 *
 * Limits. A refusal takes two more round trips. It stands without C1 if the holder's mount is
 * silent for LOCK_CHASE_NS, or the call is ENDING_NS old. An inode has one hearing at a time. */
#include "client/client_internal.h"

#include <string.h>

#include "base/mem.h"
#include "base/plant.h"

#define ENDING_NS (10 * NS_PER_S) /* a holder may have much to send before he unlocks */

struct hearing {
    struct client_inode *inode;
    uint64_t open_id;
};

void client_on_closes(struct client *client, client_closes_fn fn)
{
    client->closes = fn;
}

void client_locks_may_end(const struct client_file *file)
{
    for (struct client_locker *locker = NULL; (locker = locker_next_of(file, locker));)
        locker->is_closed = true;
}

static may_yield void hearing_fiber(void *arg)
{
    struct hearing *hearing = arg;
    struct client_inode *inode = hearing->inode;
    struct client *client = inode->client;
    const uint64_t began_ns = env_now_ns();
    const struct client_closing closing = {inode->ino, hearing->open_id, began_ns + ENDING_NS};
    if (client->closes(client->forget_context, &closing))
        inode->heard = (struct client_heard){.open_id = closing.open_id, .until_ns = began_ns};
    inode->heard.is_busy = false;
    waitq_wake_all(&client->locks.ended);
    client_inode_put(inode);
    mem_free(hearing);
}

struct client_question client_question_of(uint64_t age_ns)
{
    const uint64_t now_ns = env_now_ns();
    return (struct client_question){.called_ns = now_ns - MIN(age_ns, now_ns),
                                    .answer_ns = now_ns + LOCK_CLOSED_NS / 2};
}

bool client_has_heard(struct client_inode *inode, uint64_t open_id,
                      const struct client_question *question)
{
    struct client_heard *heard = &inode->heard;
    if (!inode->client->closes ||
        (heard->open_id == open_id && heard->until_ns >= question->called_ns))
        return true;
    if (!heard->is_busy) {
        struct hearing *hearing = mem_alloc(sizeof *hearing);
        *hearing = (struct hearing){client_inode_get(inode), open_id};
        heard->is_busy = true;
        fiber_spawn("client-hearing", hearing_fiber, hearing);
    }
    return false;
}

/* A lock of flock(2) is replaced as a whole, so nothing of it is inherited. */
bool locker_may_be_namesake(const struct client_locker *locker, const struct client_file *file)
{
    return locker->is_closed && !locker->flock && locker->row->open_id != file->open_id;
}

void client_await_namesake(const struct client_file *file, const struct client_lock *lock)
{
    struct client *client = file->client;
    const struct client_question question = client_question_of(0);
    struct client_locker *locker;
    while ((locker = locker_find(client, file->inode->ino, lock->owner, lock->flock)) &&
           locker_may_be_namesake(locker, file) && !locker->row->ending) {
        if (client_has_heard(file->inode, locker->row->open_id, &question))
            locker->is_closed = false; /* he is the caller, and goes on by an open file */
        else if (!client_wait(&client->locks.ended, question.called_ns + ENDING_NS))
            return;
    }
}

/* NULL: the owner has no lock. Good until the next yield. */
static struct client_locker *holder_of(struct client *client, const struct wire_lock_call_req *req)
{
    struct client_locker *locker =
        locker_find(client, req->ino, req->owner, req->flags & LOCK_CALL_FLOCK);
    return locker && (locker->row->ending || locker_held(locker).count > 0) ? locker : NULL;
}

static bool stays(const struct client_locker *locker, const struct client_question *question)
{
    struct client_inode *inode = client_inode_find(locker->client, locker->ino);
    return !locker->row->ending && (!locker->is_closed || !inode ||
                                    client_has_heard(inode, locker->row->open_id, question));
}

int client_serve_closed(struct client *client, const struct wire_lock_call_req *req)
{
    const struct client_question question = client_question_of(req->chase.digest);
    for (const struct client_locker *locker; (locker = holder_of(client, req));) {
        if (stays(locker, &question))
            return 0;
        if (env_now_ns() >= question.answer_ns)
            return -EAGAIN;
        (void)waitq_wait(&client->locks.ended, question.answer_ns); /* the loop looks */
    }
    return -ENOENT;
}

static may_yield uint32_t ask_holders(struct client *client, const struct wire_meta_req *refused,
                                      uint64_t began_ns)
{
    struct wire_chase chase = {.digest = env_now_ns() - began_ns}; /* C2 */
    struct meta_call meta = {
        .type = RPC_LOCK_CHASE,
        .req = *refused,
        .value = slice_of(&chase, sizeof chase),
        .optional = true,
        .deadline_ns = began_ns + ENDING_NS,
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
        found = ask_holders(client, refused, began_ns);
        if (found == HOLDERS_LEAVE)
            fiber_sleep(NS_PER_MS); /* a hostile holder may say so at once */
    }
    return found == HOLDERS_GONE;
}

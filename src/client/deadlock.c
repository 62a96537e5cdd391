/* SPDX-License-Identifier: MIT */
/* Deadlocks between programs that wait for file locks.
 *
 * Problem. Program X waits for a lock that Y has, and Y waits, perhaps by way of others, for one
 * that X has. The programs may be on different mounts, and the files in different groups. fcntl(2)
 * then fails with EDEADLK. It must not fail if there is no deadlock.
 *
 * Way. Each knows a part: a file's primary knows who has a lock, a client knows what its programs
 * wait for. Whoever begins to wait sends a question along these edges. If it comes back to him, the
 * circle is closed, and he is the last of those who closed it.
 *
 *     client of X --LOCK_CHASE--> primary of X's file --LOCK_CALL--> client of Y, who has the lock
 *                                                                       | waits for another file
 *     found <------------------- X has the lock <- its primary <--LOCK_CHASE--'
 *
 * Invariants.
 * D1. What was seen at different times may never have been true at one time. So the question is
 *     sent twice. If both times the same waits were on the way, then each owner waited all the time
 *     from the first visit to the second. He changed none of his locks meanwhile, so all edges were
 *     there at the moment between the two questions.
 * D2. If several owners close a circle together, one gets EDEADLK: the question of an owner ends at
 *     another one who is asking and has a greater number. That one asks again, because the other's
 *     wait may be new to him.
 *
 * Limits. CHASE_STEPS holders are asked. A chase that fails (a connection is being made) is
 * repeated with the next request for the lock, some seconds later. A process that unlocks in
 * another thread while it waits may get EDEADLK without need, as on a local file system. */
#include "client/client_internal.h"

#include "base/hash.h"
#include "base/plant.h"

enum { CHASE_STEPS = 64, CHASE_TRIES = 8 };

/* What a wait looks like while its fiber may end it. */
struct edge {
    uint64_t ino;
    uint64_t owner;
    uint64_t number;
    struct range_lock range;
};

static struct edge edge_of(const struct client_lock_wait *wait)
{
    return (struct edge){wait->locker->ino, wait->locker->owner, wait->number, wait->range};
}

/* Ask the file's primary who stands against the wait, and so on. chase: in and out. */
static may_yield void ask_primary(struct client *client, const struct edge *edge,
                                  struct wire_chase *chase)
{
    struct wire_meta_req req = {
        .session = client->session,
        .flags = META_CRED_CHECKED,
        .ino = edge->ino,
        .open_id = edge->owner,
        .offset = edge->range.first,
        .size = edge->range.last,
        .mode = edge->range.mode,
        .value_bytes = sizeof *chase,
    };
    struct map_ask ask = {
        .type = RPC_LOCK_CHASE,
        .route = MAP_ROUTE_INO,
        .ino = edge->ino,
        .body = &req,
        .tail = {slice_of(chase, sizeof *chase)},
        .deadline_ns = env_now_ns() + LOCK_CHASE_NS,
    };
    struct wire_meta_rep reply;
    struct slice tail;
    int result = map_ask(&client->asker, &ask);
    client->stats.calls += ask.attempts;
    if (result >= 0 && rpc_reply_body(&ask.rpc, &reply, sizeof reply, &tail) &&
        tail.bytes == sizeof *chase)
        memcpy(chase, tail.data, sizeof *chase);
    map_ask_fini(&ask);
    if (chase->found)
        chase->digest = hash_u64(chase->digest ^ hash_u64(client->session + edge->number));
}

bool client_is_deadlock(struct client_lock_wait *wait)
{
    struct client *client = wait->locker->client;
    const struct edge edge = edge_of(wait);
    struct wire_chase chase = {0};
    uint64_t before = 0;
    bool sure = false;
    wait->chasing = true;
    for (uint32_t i = 0; i < CHASE_TRIES && !sure && !wait->told; i++) {
        before = chase.found ? chase.digest : 0;
        wait->chase_again = false;
        chase = (struct wire_chase){
            .session = client->session, .owner = edge.owner, .steps = CHASE_STEPS};
        ask_primary(client, &edge, &chase);
        sure = chase.found && chase.digest == before; /* D1 */
        if (!chase.found && !wait->chase_again)
            break;
    }
    wait->chasing = false;
    return sure;
}

/* The next wait of an owner, behind a number. */
static struct client_lock_wait *next_wait(const struct client *client, uint64_t owner, bool flock,
                                          uint64_t after)
{
    struct client_lock_wait *wait;
    list_for_each (wait, &client->locks.waits, link) {
        if (wait->number > after && wait->locker->owner == owner && wait->locker->flock == flock)
            return wait;
    }
    return NULL;
}

/* D2 */
static bool asks_himself(const struct client *client, const struct client_lock_wait *wait,
                         const struct wire_chase *chase)
{
    uint64_t owner = wait->locker->owner;
    return wait->chasing && (client->session != chase->session ? client->session > chase->session
                                                               : owner > chase->owner);
}

static may_yield void go_on(struct client *client, uint64_t owner, struct wire_chase *chase)
{
    struct client_lock_wait *wait;
    uint64_t after = 0;
    while (!chase->found && chase->steps > 0 && (wait = next_wait(client, owner, false, after))) {
        after = wait->number;
        if (wait->in_no_circle)
            continue;
        if (asks_himself(client, wait, chase) && !PLANT(CLIENT_DEADLOCK_MANY)) {
            wait->chase_again = true;
            continue;
        }
        const struct edge edge = edge_of(wait);
        ask_primary(client, &edge, chase);
    }
}

static int try_again(struct client *client, const struct wire_lock_call_req *req)
{
    struct client_lock_wait *wait = NULL;
    uint64_t after = 0;
    int result = -ENOENT;
    while ((wait = next_wait(client, req->owner, req->flags & LOCK_CALL_FLOCK, after))) {
        after = wait->number;
        if (wait->locker->ino != req->ino ||
            (req->range && req->range != range_lock_mark(&wait->range)))
            continue;
        wait->told = true;
        waitq_wake_all(&wait->patience->wait);
        result = 0;
    }
    return result;
}

void client_serve_lock_call(void *context, struct rpc_request *request)
{
    const struct wire_lock_call_req *req = request->body;
    struct wire_lock_call_rep reply = {.chase = req->chase};
    int result = 0;
    if (req->flags & LOCK_CALL_TRY)
        result = try_again(context, req);
    if (req->flags & LOCK_CALL_CLOSED)
        result = client_serve_closed(context, req);
    if (req->flags & LOCK_CALL_CHASE)
        go_on(context, req->owner, &reply.chase);
    rpc_reply(request, result, result < 0 ? NULL : &reply, (struct slice){0},
              (struct buf_slice){0});
}

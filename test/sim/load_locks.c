/* SPDX-License-Identifier: MIT */
/* Programs on several mounts lock parts of the same files, while mounts die and are cut off.
 *
 * Judge. A client believes in a lock from the answer that gave it until it gives the lock back. If
 * that succeeds, the client had the lock all the time, because a server tells who has lost one. So
 * no other client may have been given a lock that excludes it in between. An EDEADLK needs a circle
 * of clients that wait for each other. In the end all bytes can be locked, also those that dead
 * clients had. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "client/client_lock.h"
#include "world.h"

enum { LOCK_FILES = 3, LOCK_BYTES = 8, HELD_MAX = 3 };
#define PATIENCE_MAX_NS (1500 * NS_PER_MS)
#define LEFT_MAX_NS     (40 * NS_PER_S) /* a session ends, and a new primary waits as long again */

struct held {
    bool is;
    bool contested; /* somebody was given a lock that excludes it */
    uint32_t file;
    bool flock;
    struct range_lock range;
    struct client_file *open; /* on the host's heap */
};

struct locker {
    uint32_t life; /* of the client's host */
    bool waits;
    uint32_t file; /* for this: */
    struct range_lock range;
    struct held held[HELD_MAX];
};

struct own {
    uint64_t inos[LOCK_FILES];
    struct locker lockers[SCENARIO_CLIENTS_MAX];
    uint64_t given_up; /* waits that ended without a lock, so that a circle may be gone */
};

static struct own *own_of(struct world *world)
{
    return world->own[LOAD_LOCKS];
}

static struct client_lock lock_of(uint32_t client, const struct held *held)
{
    return (struct client_lock){
        .owner = client + 1, .pid = client + 1, .flock = held->flock, .range = held->range};
}

static void setup(struct world *world)
{
    struct own *own = world->own[LOAD_LOCKS] = calloc(1, sizeof *own);
    for (uint32_t i = 0; i < LOCK_FILES; i++)
        own->inos[i] = world_new_file(world, world->client, "locks", i);
}

/* ---- judging -------------------------------------------------------------------------------- */

static bool excludes(const struct held *held, uint32_t file, bool flock,
                     const struct range_lock *range)
{
    return held->is && held->file == file && held->flock == flock &&
           range_lock_excludes(&held->range, range);
}

/* The client was given the lock just now. */
static void given(struct world *world, uint32_t client, const struct held *held)
{
    for (uint32_t i = 0; i < world->scenario.clients; i++) {
        struct locker *other = &own_of(world)->lockers[i];
        for (uint32_t j = 0; j < HELD_MAX && i != client; j++)
            other->held[j].contested |=
                excludes(&other->held[j], held->file, held->flock, &held->range);
    }
}

/* Can all clients that wait get to this one, by way of who waits for whom? */
static bool in_circle(struct world *world, uint32_t client)
{
    struct own *own = own_of(world);
    bool reached[SCENARIO_CLIENTS_MAX] = {false};
    uint32_t next[SCENARIO_CLIENTS_MAX], count = 0;
    next[count++] = client;
    while (count > 0) {
        const struct locker *from = &own->lockers[next[--count]];
        for (uint32_t i = 0; i < world->scenario.clients; i++) {
            const struct locker *to = &own->lockers[i];
            bool blocks = false;
            for (uint32_t j = 0; j < HELD_MAX && to != from; j++)
                blocks |= excludes(&to->held[j], from->file, false, &from->range);
            if (!blocks || !to->waits || reached[i])
                continue;
            if (i == client)
                return true;
            reached[i] = true;
            next[count++] = i;
        }
    }
    return false;
}

/* ---- clients -------------------------------------------------------------------------------- */

struct alarm {
    struct timer timer;
    struct client_patience patience;
};

static void ring(struct timer *timer)
{
    client_patience_end(&container_of(timer, struct alarm, timer)->patience);
}

static int lock(struct world_client *client, struct held *held, bool waits)
{
    struct world *world = client->world;
    struct own *own = own_of(world);
    struct locker *locker = &own->lockers[client->index];
    const struct client_lock wanted = lock_of(client->index, held);
    struct alarm alarm;
    if (!waits)
        return client_lock(held->open, &wanted, NULL);
    uint64_t given_up = own->given_up;
    client_patience_init(&alarm.patience);
    timer_init(&alarm.timer, ring);
    timer_arm(&alarm.timer, env_now_ns() + world_between(world, NS_PER_MS, PATIENCE_MAX_NS));
    locker->waits = !held->flock;
    locker->file = held->file;
    locker->range = held->range;
    int result = client_lock(held->open, &wanted, &alarm.patience);
    timer_cancel(&alarm.timer);
    if (result == -EDEADLK && own->given_up == given_up && !in_circle(world, client->index))
        world_fail(world, "client%u: EDEADLK without a circle", client->index);
    locker->waits = false;
    own->given_up += result < 0;
    return result;
}

static void acquire(struct world_client *client, struct held *held)
{
    struct world *world = client->world;
    struct held wanted = {.file = world_below(world, LOCK_FILES), .flock = !world_below(world, 4)};
    wanted.range.last = wanted.flock ? RANGE_LAST_MAX : LOCK_BYTES - 1;
    if (!wanted.flock) {
        wanted.range.first = world_below(world, LOCK_BYTES);
        wanted.range.last -= world_below(world, LOCK_BYTES - (uint32_t)wanted.range.first);
    }
    wanted.range.mode = world_below(world, 3) ? RANGE_EXCLUSIVE : RANGE_SHARED;
    for (uint32_t i = 0; i < HELD_MAX; i++) { /* a lock on what it has already changes that */
        if (own_of(world)->lockers[client->index].held[i].is &&
            own_of(world)->lockers[client->index].held[i].file == wanted.file)
            return;
    }
    uint64_t ino = own_of(world)->inos[wanted.file];
    if (!ino || client_open(client->client, &world_root, ino, &wanted.open) < 0)
        return;
    int result = lock(client, &wanted, world_below(world, 2));
    world_tell(world, "client%u locks %llu-%llu of file %u, mode %u%s: %d", client->index,
               (unsigned long long)wanted.range.first, (unsigned long long)wanted.range.last,
               wanted.file, wanted.range.mode, wanted.flock ? " (flock)" : "", result);
    if (result == 0) {
        wanted.is = true;
        *held = wanted;
        given(world, client->index, held);
        return;
    }
    if (result != -EAGAIN && result != -EINTR && result != -EDEADLK && result != -EIO)
        world_fail(world, "client%u: lock: %s", client->index, error_name(result));
    (void)client_release(wanted.open); /* nothing is locked by it */
}

/* The lock again, which tells whether it is still there; or the unlock, which does so, too. */
static void give_back(struct world_client *client, struct held *held)
{
    struct world *world = client->world;
    struct client_lock change = lock_of(client->index, held);
    bool by_close = world_below(world, 2), contested = held->contested;
    struct client_file *open = held->open;
    held->is = false;
    if (!by_close)
        change.range.mode = RANGE_FREE;
    int result = client_lock(open, &change, NULL);
    world_tell(world, "client%u unlocks file %u: %d", client->index, held->file, result);
    if (result == 0 && contested)
        world_fail(world, "client%u had a lock on file %u that another client was given, too",
                   client->index, held->file);
    (void)client_release(open); /* ends the lock */
}

static void step(struct world_client *client)
{
    struct locker *locker = &own_of(client->world)->lockers[client->index];
    if (locker->life != client->lives)
        *locker = (struct locker){.life = client->lives};
    struct held *held = &locker->held[world_below(client->world, HELD_MAX)];
    if (held->is)
        give_back(client, held);
    else
        acquire(client, held);
}

static void finish(struct world *world)
{
    for (uint32_t i = 0; i < SCENARIO_CLIENTS_MAX; i++) {
        struct world_client *client = &world->clients[i];
        if (i < world->scenario.clients && sim_node_up(client->host))
            world_client_crash(client); /* with all that it has locked */
    }
    for (uint32_t i = 0; i < 2 * LOCK_FILES && !world->failed; i++) {
        struct held all = {.file = i / 2, .flock = i % 2};
        struct alarm alarm;
        all.range = (struct range_lock){.last = RANGE_LAST_MAX, .mode = RANGE_EXCLUSIVE};
        const struct client_lock wanted = lock_of(SCENARIO_CLIENTS_MAX, &all);
        uint64_t ino = own_of(world)->inos[all.file];
        if (!ino || client_open(world->client, &world_root, ino, &all.open) < 0)
            continue;
        client_patience_init(&alarm.patience);
        timer_init(&alarm.timer, ring);
        timer_arm(&alarm.timer, env_now_ns() + LEFT_MAX_NS);
        int result = client_lock(all.open, &wanted, &alarm.patience);
        timer_cancel(&alarm.timer);
        if (result < 0)
            world_fail(world, "file %u cannot be locked when all clients are dead: %s", all.file,
                       error_name(result));
        (void)client_release(all.open); /* ends the lock */
    }
}

const struct load load_locks = {"locks", setup, step, finish, NULL};

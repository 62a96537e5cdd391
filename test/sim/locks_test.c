/* SPDX-License-Identifier: MIT */
/* Goal: file locks outlive servers and not their owners; who has lost one is told; a circle of
 * programs that wait for each other costs exactly one of them an EDEADLK.
 * Method: two mounts. One has a lock while servers die, one by one and all at once, and while it is
 * cut off itself; the other one tries to get it all the time. Then owners on both mounts, each with
 * a lock on a file of its own, wait for each other in circles, at the same moment. Virtual time;
 * arguments: seeds (default: 1 to 5). */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "client/client_adapter.h"
#include "client/client_lock.h"
#include "base/assert.h"
#include "cluster_fsck.h"

enum { CIRCLE_MAX = 7, CIRCLES = 30, NODES = 3, TURNS = 500 };
#define TRY_NS (5 * NS_PER_MS)

struct run {
    struct cluster cluster;
    struct sim_node *hosts[2];
    struct client *mounts[2];
    struct client_file *files[2];
    struct client_file *second; /* of mount 0 */
    uint64_t ino;
    uint64_t hearing_ns; /* its kernel needs so long to tell of all closes, */
    uint64_t closed_ns;  /* and from then on it tells of that of the second file; 0: never */
    bool trying;
    uint32_t tries;
    uint32_t stolen; /* the other mount got the lock */
    int answer;
    uint32_t asking; /* which mount */
    /* circles */
    uint64_t inos[CIRCLE_MAX];
    uint32_t size;
    uint32_t ready;
    uint32_t ended;
    uint32_t deadlocks;
    uint32_t most; /* deadlocks found in a circle */
    uint32_t least;
    uint64_t turns_ns;
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static struct client_lock lock_of(uint64_t owner, uint32_t mode)
{
    return (struct client_lock){.owner = owner, .range = {.last = 99, .mode = mode}};
}

static void mount_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    struct client *client = cluster_client(&run->cluster, &map);
    struct client_file *file;
    const struct client_place place = {CFS_ROOT_INO, slice_of("file", 4)};
    CHECK(client_create(client, &root, &place, S_IFREG | 0644, false, &file));
    run->mounts[run->asking] = client;
    run->files[run->asking] = file;
    run->ino = client_file_ino(file);
    run->done = true;
}

/* One request of one mount. */
static void lock_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_lock lock = lock_of(1, RANGE_EXCLUSIVE);
    run->answer = client_lock(run->files[run->asking], &lock, NULL);
    run->done = true;
}

static void close_fiber(void *arg)
{
    struct run *run = arg;
    client_unlock(run->files[run->asking], 1);
    run->done = true;
}

static bool on(struct run *run, uint32_t mount, fiber_fn fn)
{
    run->asking = mount;
    return cluster_run_fiber(&run->cluster, run->hosts[mount], fn, run, &run->done) && !run->failed;
}

static void try_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_lock lock = lock_of(1, RANGE_SHARED);
    while (run->trying) {
        int result = client_lock(run->files[1], &lock, NULL);
        run->stolen += result == 0;
        run->tries++;
        fiber_sleep(TRY_NS);
    }
    run->done = true;
}

static void begin_trying(struct run *run)
{
    run->trying = true;
    run->done = false;
    run->tries = run->stolen = 0;
    reactor_spawn(sim_node_reactor(run->hosts[1]), "try", try_fiber, run);
}

static bool end_trying(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    run->trying = false;
    return cluster_run_until_set(sim, &run->done, 70 * NS_PER_S);
}

/* Each server dies and comes back; the lock stays. */
static bool servers_die(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    if (!on(run, 0, lock_fiber) || run->answer != 0)
        return false;
    begin_trying(run);
    for (uint32_t i = 0; i < NODES; i++) {
        cluster_crash(&run->cluster, i);
        sim_run_for(sim, 3 * NS_PER_S);
        cluster_restart(&run->cluster, i);
        sim_run_for(sim, 12 * NS_PER_S);
    }
    return end_trying(run) && run->stolen == 0 && run->tries > 1000 && on(run, 0, lock_fiber) &&
           run->answer == 0;
}

/* All servers die at once: the lock is there still, or its owner is told. */
static bool all_die(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    begin_trying(run);
    for (uint32_t i = 0; i < NODES; i++)
        cluster_power_off(&run->cluster, i);
    sim_run_for(sim, NS_PER_S);
    for (uint32_t i = 0; i < NODES; i++)
        cluster_restart(&run->cluster, i);
    sim_run_for(sim, 15 * NS_PER_S);
    if (!end_trying(run) || !on(run, 0, lock_fiber))
        return false;
    bool lost = run->answer == -EIO && client_lock_lost(run->files[0]);
    return run->stolen ? lost : lost || run->answer == 0;
}

static void wait_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_lock lock = lock_of(1, RANGE_EXCLUSIVE);
    struct client_patience patience;
    client_patience_init(&patience);
    CHECK(client_lock(run->files[0], &lock, &patience));
}

/* While one thread waits, another one tries by a second file, and closes its descriptor. */
static void try_beside_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_lock lock = lock_of(1, RANGE_EXCLUSIVE);
    CHECK(client_open(run->mounts[0], &root, run->ino, &run->second));
    fiber_spawn("wait", wait_fiber, run);
    fiber_sleep(NS_PER_S);
    EXPECT(client_lock(run->second, &lock, NULL) == -EAGAIN);
    client_unlock(run->second, 1);
    run->done = true;
}

static void release_second_fiber(void *arg)
{
    struct run *run = arg;
    fiber_sleep(NS_PER_S); /* the waiter has the lock */
    CHECK(client_release(run->second));
    run->done = true;
}

/* The second file is released late, for a child had it. That does not end the waiter's lock. */
static bool released_late(struct run *run)
{
    return on(run, 1, lock_fiber) && run->answer == 0 && on(run, 0, try_beside_fiber) &&
           on(run, 1, close_fiber) && on(run, 0, release_second_fiber) && on(run, 1, lock_fiber) &&
           run->answer == -EAGAIN && on(run, 0, close_fiber);
}

/* A kernel tells of a last close some time after it. Other closes always stand before the next. */
static may_yield bool hear_of_close(void *context, const struct client_closing *closing)
{
    struct run *run = context;
    const uint64_t heard_ns = run->closed_ns ? run->closed_ns : env_now_ns() + run->hearing_ns;
    fiber_sleep_until(MIN(heard_ns, closing->deadline_ns));
    if (env_now_ns() < heard_ns)
        return false;
    if (run->closed_ns) {
        run->closed_ns = 0;
        CHECK(client_release(run->second));
    }
    return true;
}

static void closes_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_lock lock = lock_of(2, RANGE_EXCLUSIVE);
    CHECK(client_open(run->mounts[0], &root, run->ino, &run->second));
    CHECK(client_lock(run->second, &lock, NULL));
    run->done = true;
}

static void closes_last_fiber(void *arg)
{
    struct run *run = arg;
    client_on_forget(run->mounts[0], NULL, run);
    client_on_closes(run->mounts[0], hear_of_close);
    client_locks_may_end(run->second);
    run->done = true;
}

/* Is that the answer to mount 1, within so long? */
static bool answers(struct run *run, int answer, uint64_t within_ns)
{
    const uint64_t end_ns = sim_now_ns(run->cluster.sim) + within_ns;
    return on(run, 1, lock_fiber) && run->answer == answer && sim_now_ns(run->cluster.sim) < end_ns;
}

static void pause_fiber(void *arg)
{
    struct run *run = arg;
    sim_pause(run->hosts[0], true);
    fiber_sleep(NS_PER_S);
    sim_pause(run->hosts[0], false);
}

/* The holder has closed a descriptor. His kernel tells after so long that it was the last one. */
static bool closes_after(struct run *run, uint64_t after_ns, bool is_paused)
{
    if (!on(run, 0, closes_fiber) || !answers(run, -EAGAIN, 50 * NS_PER_MS) ||
        !on(run, 0, closes_last_fiber) || !answers(run, -EAGAIN, 50 * NS_PER_MS))
        return false;
    run->closed_ns = sim_now_ns(run->cluster.sim) + after_ns;
    if (is_paused)
        reactor_spawn(sim_node_reactor(run->hosts[1]), "pause", pause_fiber, run);
    return answers(run, 0, after_ns + 2 * NS_PER_S) && on(run, 1, close_fiber);
}

static bool just_closed(struct run *run)
{
    return closes_after(run, 10 * NS_PER_MS, false);
}

static bool told_late(struct run *run)
{
    return closes_after(run, 5 * NS_PER_S, false);
}

static bool holder_stands_still(struct run *run)
{
    return closes_after(run, 10 * NS_PER_MS, true);
}

static void namesake_fiber(void *arg)
{
    struct run *run = arg;
    struct client_lock lock = {.owner = 2, .range = {.first = 100, .last = 199}};
    CHECK(client_lock(run->files[0], &lock, NULL)); /* an unlock */
    lock.range.mode = RANGE_EXCLUSIVE;
    CHECK(client_lock(run->files[0], &lock, NULL));
    run->done = true;
}

static void namesake_closes_fiber(void *arg)
{
    struct run *run = arg;
    client_unlock(run->files[0], 2);
    run->done = true;
}

/* The holder's file is closed. Another one locks with his number before the kernel tells of it. */
static bool number_is_used_again(struct run *run)
{
    if (!on(run, 0, closes_fiber) || !on(run, 0, closes_last_fiber))
        return false;
    run->closed_ns = sim_now_ns(run->cluster.sim) + NS_PER_S;
    return on(run, 0, namesake_fiber) && answers(run, 0, 2 * NS_PER_S) && on(run, 1, close_fiber) &&
           on(run, 0, namesake_closes_fiber);
}

/* The lock stays. Its holder's kernel is slow, then it is never done, then his mount is silent. */
static bool refusals_end(struct run *run)
{
    run->hearing_ns = 400 * NS_PER_MS;
    bool passed = on(run, 0, closes_fiber) && on(run, 0, closes_last_fiber) &&
                  answers(run, -EAGAIN, NS_PER_S);
    run->hearing_ns = 100 * NS_PER_S;
    passed = passed && answers(run, -EAGAIN, 11 * NS_PER_S);
    sim_pause(run->hosts[0], true);
    passed = passed && answers(run, -EAGAIN, 3 * NS_PER_S);
    sim_pause(run->hosts[0], false);
    run->hearing_ns = 0;
    return passed && on(run, 0, release_second_fiber);
}

/* All servers die when a lock is on disk, and its end is not. The file stays open. */
static bool unlock_is_lost(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    if (!on(run, 1, close_fiber) || !on(run, 0, close_fiber) || !on(run, 0, lock_fiber) ||
        run->answer != 0)
        return false;
    sim_run_for(sim, NS_PER_S);
    cluster_set_flushes(&run->cluster, NS_PER_S);
    if (!on(run, 0, close_fiber))
        return false;
    for (uint32_t i = 0; i < NODES; i++)
        cluster_power_off(&run->cluster, i);
    cluster_set_flushes(&run->cluster, NS_PER_MS);
    for (uint32_t i = 0; i < NODES; i++)
        cluster_restart(&run->cluster, i);
    sim_run_for(sim, 30 * NS_PER_S);
    return on(run, 1, lock_fiber) && run->answer == 0;
}

/* The owner uses a second descriptor, which he leaves open. */
static void second_file_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_lock lock = lock_of(1, RANGE_EXCLUSIVE);
    CHECK(client_open(run->mounts[0], &root, run->ino, &run->second));
    CHECK(run->failed ? 0 : client_lock(run->second, &lock, NULL));
    run->done = true;
}

/* The owner is cut off for longer than a session lives. */
static bool owner_is_away(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    if (!on(run, 1, close_fiber) || !on(run, 0, close_fiber) || !on(run, 0, lock_fiber) ||
        run->answer != 0 || !on(run, 0, second_file_fiber))
        return false;
    begin_trying(run);
    sim_isolate(run->hosts[0], true);
    sim_run_for(sim, 8 * NS_PER_S);
    bool early = run->stolen > 0;
    sim_run_for(sim, 30 * NS_PER_S);
    bool late = run->stolen == 0;
    sim_isolate(run->hosts[0], false);
    sim_run_for(sim, 10 * NS_PER_S);
    if (!end_trying(run) || early || late || !client_lock_lost(run->files[0]) ||
        !client_lock_lost(run->second))
        return false;
    return on(run, 0, lock_fiber) && run->answer == -EIO && on(run, 0, close_fiber) &&
           on(run, 0, lock_fiber) && run->answer == -EAGAIN && on(run, 1, close_fiber);
}

static void resume_fiber(void *arg)
{
    struct run *run = arg;
    fiber_sleep(100 * NS_PER_MS);
    sim_pause(run->hosts[0], false);
}

/* The first call waits until the group has a primary. */
static void lock_first_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_lock unlock = lock_of(1, RANGE_FREE);
    CHECK(client_lock(run->files[1], &unlock, NULL));
    fiber_spawn("resume", resume_fiber, run);
    lock_fiber(run);
}

/* The holder has closed his file. The other mount reaches a new primary a moment before his. */
static bool holder_comes_second(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    if (!on(run, 0, closes_fiber) || !on(run, 0, closes_last_fiber))
        return false;
    sim_run_for(sim, NS_PER_S); /* the lock is on disk */
    run->closed_ns = sim_now_ns(sim);
    sim_pause(run->hosts[0], true);
    for (uint32_t i = 0; i < NODES; i++)
        cluster_power_off(&run->cluster, i);
    for (uint32_t i = 0; i < NODES; i++)
        cluster_restart(&run->cluster, i);
    return on(run, 1, lock_first_fiber) && run->answer == 0 && on(run, 1, close_fiber);
}

/* ---- cost ----------------------------------------------------------------------------------- */

static void turns_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_lock lock = lock_of(1, RANGE_EXCLUSIVE), unlock = lock_of(1, RANGE_FREE);
    uint64_t begin_ns = env_now_ns();
    for (uint32_t i = 0; i < TURNS; i++) {
        CHECK(client_lock(run->files[0], &lock, NULL));
        CHECK(client_lock(run->files[0], &unlock, NULL));
    }
    run->turns_ns = env_now_ns() - begin_ns;
    run->done = true;
}

/* A flush takes a second now: nobody waits for one. */
static bool no_flush(struct run *run)
{
    cluster_set_flushes(&run->cluster, NS_PER_S);
    return on(run, 0, turns_fiber) && run->turns_ns < NS_PER_S;
}

/* ---- circles -------------------------------------------------------------------------------- */

struct member {
    struct run *run;
    uint32_t index;
};

/* Take one's own file, and when all have that, wait for the next one's. */
static void member_fiber(void *arg)
{
    struct member *member = arg;
    struct run *run = member->run;
    uint32_t next = (member->index + 1) % run->size;
    struct client *client = run->mounts[member->index % 2];
    struct client_file *own, *others;
    struct client_patience patience;
    const struct client_lock lock = lock_of(100 + member->index, RANGE_EXCLUSIVE);
    client_patience_init(&patience);
    CHECK(client_open(client, &root, run->inos[member->index], &own));
    CHECK(client_open(client, &root, run->inos[next], &others));
    if (run->failed)
        return;
    CHECK(client_lock(own, &lock, NULL));
    run->ready++;
    while (run->ready < run->size)
        fiber_sleep(NS_PER_MS);
    int result = client_lock(others, &lock, &patience);
    run->deadlocks += result == -EDEADLK;
    if (result != -EDEADLK)
        CHECK(result);
    client_unlock(own, lock.owner);
    client_unlock(others, lock.owner);
    (void)client_release(own); /* nothing is locked */
    (void)client_release(others);
    run->ended++;
}

static bool all_ended(void *context)
{
    const struct run *run = context;
    return run->ended == run->size || run->failed;
}

static bool circle(struct run *run, uint32_t size)
{
    struct sim *sim = run->cluster.sim;
    struct member members[CIRCLE_MAX];
    run->size = size;
    run->ready = run->ended = run->deadlocks = 0;
    for (uint32_t i = 0; i < size; i++) {
        members[i] = (struct member){run, i};
        reactor_spawn(sim_node_reactor(run->hosts[i % 2]), "member", member_fiber, &members[i]);
    }
    bool ended = sim_run_until(sim, all_ended, run, sim_now_ns(sim) + 60 * NS_PER_S);
    run->most = MAX(run->most, run->deadlocks);
    run->least = MIN(run->least, run->deadlocks);
    return ended && !run->failed;
}

/* In directories of their own, which lie in several groups. */
static void circle_files_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr = {0};
    char name[16];
    for (uint32_t i = 0; i < CIRCLE_MAX; i++) {
        (void)snprintf(name, sizeof name, "dir%u", i);
        struct client_place place = {CFS_ROOT_INO, slice_of(name, strlen(name))};
        CHECK(client_mknod(run->mounts[0], &root, &place, S_IFDIR | 0755, 0, &attr));
        place.dir = attr.ino;
        CHECK(client_mknod(run->mounts[0], &root, &place, S_IFREG | 0644, 0, &attr));
        run->inos[i] = attr.ino;
    }
    run->done = true;
}

static bool circles(struct run *run)
{
    run->least = UINT32_MAX;
    bool passed = on(run, 0, circle_files_fiber);
    for (uint32_t i = 0; i < CIRCLES && passed; i++)
        passed = circle(run, 2 + i % (CIRCLE_MAX - 1));
    return passed && run->most == 1 && run->least == 1;
}

static bool run_seed(uint64_t seed, bool asked)
{
    static const struct {
        bool (*fn)(struct run *run);
        const char *name;
    } parts[] = {{released_late, "a late release"},
                 {just_closed, "a file was just closed"},
                 {told_late, "a close is told late"},
                 {holder_stands_still, "the holder stands still"},
                 {refusals_end, "refusals end"},
                 {servers_die, "servers die"},
                 {circles, "circles"},
                 {all_die, "all servers die"},
                 {unlock_is_lost, "an unlock is lost"},
                 {owner_is_away, "the owner is away"},
                 {number_is_used_again, "an owner's number is used again"},
                 {holder_comes_second, "the holder comes second"},
                 {no_flush, "no flush"}};
    (void)asked;
    struct run *run = calloc(1, sizeof *run);
    struct fsck_counts found;
    cluster_start(&run->cluster, seed, NODES, 2);
    run->hosts[0] = sim_node_new(run->cluster.sim, "10.0.0.100");
    run->hosts[1] = sim_node_new(run->cluster.sim, "10.0.0.101");
    bool passed = on(run, 0, mount_fiber) && on(run, 1, mount_fiber);
    uint32_t i = 0;
    while (passed && i < ARRAY_COUNT(parts) && (passed = parts[i].fn(run)))
        i++;
    sim_run_for(run->cluster.sim, 10 * NS_PER_S); /* members catch up */
    if (passed)
        passed = cluster_fsck(&run->cluster, true, &found) == 0;
    printf("%s seed %llu%s%s, deadlocks found in a circle: %u to %u, lock and unlock: %llu us, "
           "%s %d, virtual %.1f s\n",
           passed ? "ok" : "FAILED", (unsigned long long)seed,
           passed ? "" : " at: ", passed || i == ARRAY_COUNT(parts) ? "" : parts[i].name,
           run->least, run->most, (unsigned long long)(run->turns_ns / TURNS / NS_PER_US),
           run->failed ? run->failed : "no error", run->error,
           (double)sim_now_ns(run->cluster.sim) / 1e9);
    if (!passed)
        printf("answer %d tries %u stolen %u\n", run->answer, run->tries, run->stolen);
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 5, run_seed);
}

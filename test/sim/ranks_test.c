/* SPDX-License-Identifier: MIT */
/* Goal: the ranks of a large job can lock one file, and a hostile client cannot do much harm by
 * locks.
 * Method: scenes on three mounts. Virtual time; arguments: seeds (default: 1). */
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>

#include "client/client_internal.h"
#include "cluster_fsck.h"
#include "meta/range_row.h"
#include "node/node_internal.h"

enum { NODES = 3, MOUNTS = 3, HOLDER = 1, ASKER = 2, FIRST = 100 };
enum { HOSTILE = 16, WAITERS = 300, RANKS = 34000, MANY = 3 * KEPT_FEW, PROBES = 1000, SLOWER = 5 };
enum { FLIPS = 400, MISSES_PPM = 500000, FULL_MIN = 4096, FULL_MAX = 8192 };
#define ENDED_NS (30 * NS_PER_S) /* by then the locks of a dead mount are swept */

struct mount {
    struct sim_node *host;
    struct client_kept *kept; /* the first one has it */
    struct client *client;
    struct map_client *map;
    struct client_file *file;
};

struct run {
    struct cluster cluster;
    struct mount mounts[MOUNTS];
    struct mount *mount; /* works now */
    uint64_t ino;
    uint32_t waiting; /* fibers */
    uint64_t owners;  /* the last number that one of them has taken */
    clock_t alone;    /* CPU time of the probes on a file without other locks */
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static struct client_lock flock_of(uint64_t owner, uint32_t mode)
{
    return (struct client_lock){
        .owner = owner, .flock = true, .range = {0, RANGE_LAST_MAX, mode, 0}};
}

static may_yield int set_flock(struct client_file *file, uint64_t owner, uint32_t mode)
{
    const struct client_lock lock = flock_of(owner, mode);
    return client_lock(file, &lock, NULL);
}

static may_yield struct client_file *open_file(struct run *run)
{
    const struct client_place place = {CFS_ROOT_INO, slice_of("file", 4)};
    struct client_file *file = NULL;
    CHECK(client_create(run->mount->client, &root, &place, S_IFREG | 0644, false, &file));
    return file;
}

static may_yield void mount_fiber(void *arg)
{
    struct run *run = arg;
    struct mount *mount = run->mount;
    const struct client_options options = {.kept = mount->kept};
    if (mount->kept)
        mount->kept->life++;
    mount->client = cluster_client_as(&run->cluster, &options, &mount->map);
    client_files_restored(mount->client);
    if ((mount->file = open_file(run)))
        run->ino = client_file_ino(mount->file);
    run->done = true;
}

static void on(struct run *run, uint32_t mount, fiber_fn fn)
{
    run->mount = &run->mounts[mount];
    RUN_ON(run->mount->host, fn);
}

/* ---- the queue ------------------------------------------------------------------------------- */

static may_yield void reader_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_lock lock = flock_of(FIRST + ++run->owners, RANGE_SHARED);
    struct client_patience patience;
    client_patience_init(&patience);
    CHECK(client_lock(run->mount->file, &lock, &patience));
    run->waiting--;
}

/* His waits are in the queue and answer their calls, but no fiber asks for their locks. */
static may_yield void wait_in_vain(struct run *run, struct client_locker *locker,
                                   struct client_lock_wait *wait)
{
    struct client *client = run->mount->client;
    struct meta_call meta = {.type = RPC_LOCK,
                             .req = {.ino = run->ino,
                                     .open_id = locker->owner,
                                     .flags = META_LOCK_FLOCK | META_LOCK_WAITS,
                                     .size = wait->range.last,
                                     .mode = wait->range.mode}};
    EXPECT(meta_call_plain(client, NULL, &meta) == -EAGAIN);
    list_push_back(&client->locks.waits, &wait->link);
}

/* Each waiter is called once. Those behind hostile ones do not have to ask by themselves. */
static may_yield void queue_fiber(void *arg)
{
    struct run *run = arg;
    struct client_locker lockers[HOSTILE];
    struct client_lock_wait waits[HOSTILE];
    struct client_patience patience;
    struct rpc_stats before, after;
    client_patience_init(&patience);
    CHECK(set_flock(run->mount->file, HOLDER, RANGE_EXCLUSIVE));
    for (uint32_t i = 0; i < HOSTILE; i++) {
        lockers[i] = (struct client_locker){.ino = run->ino, .owner = ASKER + i, .flock = true};
        waits[i] = (struct client_lock_wait){.locker = &lockers[i],
                                             .range = flock_of(0, RANGE_SHARED).range,
                                             .number = ++run->mount->client->locks.wait_numbers,
                                             .patience = &patience};
        wait_in_vain(run, &lockers[i], &waits[i]);
    }
    for (run->waiting = 0; run->waiting < WAITERS; run->waiting++)
        fiber_spawn("reader", reader_fiber, run);
    fiber_sleep(NS_PER_S);
    rpc_stats(run->mount->client->asker.rpc, &before);
    CHECK(set_flock(run->mount->file, HOLDER, RANGE_FREE));
    fiber_sleep(2 * NS_PER_S);
    rpc_stats(run->mount->client->asker.rpc, &after);
    EXPECT(after.requests - before.requests == HOSTILE + WAITERS);
    EXPECT(run->waiting == 0);
    for (uint32_t i = 0; i < HOSTILE; i++)
        list_remove(&waits[i].link);
    for (uint64_t i = 1; i <= WAITERS && !run->failed; i++)
        CHECK(set_flock(run->mount->file, FIRST + i, RANGE_FREE));
    run->done = true;
}

/* ---- readers --------------------------------------------------------------------------------- */

static may_yield int set_byte(struct run *run, uint64_t owner, uint64_t at, uint32_t mode)
{
    const struct client_lock lock = {.owner = owner, .range = {at, at, mode, 0}};
    return client_lock(run->mount->file, &lock, NULL);
}

static may_yield void flip_fiber(void *arg)
{
    struct run *run = arg;
    for (uint32_t i = 0; i < FLIPS; i++)
        CHECK(set_byte(run, HOLDER, 0, i % 2 ? RANGE_SHARED : RANGE_EXCLUSIVE));
    run->waiting--;
}

static may_yield void getlock_fiber(void *arg)
{
    struct run *run = arg;
    while (run->waiting > 1 && !run->failed) {
        struct client_lock lock = {.owner = ASKER, .range = {0, 0, RANGE_EXCLUSIVE, 0}};
        CHECK(client_getlock(run->mount->file, &lock));
        EXPECT(lock.range.mode != RANGE_FREE);
    }
    run->waiting--;
}

/* L10 in meta/range_row.c. An owner changes his table while GETLOCK waits for the disk. */
static may_yield void moving_fiber(void *arg)
{
    struct run *run = arg;
    CHECK(set_byte(run, HOLDER, 0, RANGE_SHARED));
    run->waiting = 2;
    fiber_spawn("flip", flip_fiber, run);
    getlock_fiber(run);
    while (run->waiting > 0)
        fiber_sleep(NS_PER_MS);
    CHECK(set_byte(run, HOLDER, 0, RANGE_FREE));
    run->done = true;
}

static may_yield clock_t probe(struct run *run)
{
    const clock_t before = clock();
    for (uint32_t i = 0; i < PROBES && !run->failed; i++) {
        CHECK(set_flock(run->mount->file, HOLDER, RANGE_SHARED));
        CHECK(set_flock(run->mount->file, HOLDER, RANGE_FREE));
    }
    return clock() - before;
}

/* Each rank opens the file, and shares its lock. */
static may_yield void job_fiber(void *arg)
{
    struct run *run = arg;
    run->alone = probe(run);
    for (uint64_t rank = 0; rank < RANKS && !run->failed; rank++) {
        struct client_file *file;
        CHECK(client_open(run->mount->client, &root, run->ino, &file));
        CHECK(run->failed ? 0 : set_flock(file, FIRST + rank, RANGE_SHARED));
    }
    run->done = true;
}

static may_yield void writer_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_lock lock = flock_of(ASKER, RANGE_EXCLUSIVE);
    struct client_patience patience;
    client_patience_init(&patience);
    CHECK(client_lock(run->mount->file, &lock, &patience));
    CHECK(set_flock(run->mount->file, ASKER, RANGE_FREE));
    run->waiting--;
}

/* On another mount. Each unlock begins a round for the writer. */
static may_yield void beside_fiber(void *arg)
{
    struct run *run = arg;
    EXPECT(set_flock(run->mount->file, ASKER, RANGE_EXCLUSIVE) == -EAGAIN);
    CHECK(set_byte(run, ASKER, 0, RANGE_EXCLUSIVE));
    CHECK(set_byte(run, ASKER, 0, RANGE_FREE));
    run->waiting = 1;
    fiber_spawn("writer", writer_fiber, run);
    fiber_sleep(NS_PER_S);
    EXPECT(probe(run) < SLOWER * run->alone && run->waiting == 1);
    run->done = true;
}

/* The new primary is asked once for each rank's file, and once for his lock. */
static void primary_dies(struct run *run)
{
    const struct client *client = run->mounts[0].client;
    const uint32_t primary = map_view_of_ino(map_client_view(client->map), run->ino)->primary - 1;
    const uint64_t calls = client->stats.calls;
    cluster_crash(&run->cluster, primary);
    for (uint32_t i = 0; i < 20 && !run->failed; i++) {
        sim_run_for(run->cluster.sim, NS_PER_S);
        EXPECT(client->stats.calls - calls < 3 * RANKS);
    }
    EXPECT(client->stats.calls - calls >= 2 * RANKS && run->waiting == 1);
    cluster_restart(&run->cluster, primary);
}

static void job(struct run *run)
{
    on(run, 0, job_fiber);
    on(run, 1, beside_fiber);
    primary_dies(run);
    sim_node_crash(run->mounts[0].host);
    sim_run_for(run->cluster.sim, ENDED_NS);
    EXPECT(run->waiting == 0);
}

/* ---- the sweep ------------------------------------------------------------------------------- */

/* More than a record of the sweep looks at. Owners lie in the order of their numbers. */
enum { SWEPT = 1500 };

/* First come SWEPT owners of the second mount. Then the second and the third take turns. */
static may_yield void set_mixed(struct run *run, uint32_t mode)
{
    const bool dies = run->mount == &run->mounts[2];
    for (uint64_t i = 0; i < 3 * SWEPT && !run->failed; i++) {
        if (dies == (i >= SWEPT && i % 2))
            CHECK(set_flock(run->mount->file, FIRST + i, mode));
    }
}

static may_yield void mixed_fiber(void *arg)
{
    struct run *run = arg;
    set_mixed(run, RANGE_SHARED);
    run->done = true;
}

/* An owner who has lost his lock would get EIO. */
static may_yield void swept_fiber(void *arg)
{
    struct run *run = arg;
    EXPECT(!client_lock_lost(run->mount->file));
    set_mixed(run, RANGE_SHARED);
    set_mixed(run, RANGE_FREE);
    CHECK(set_flock(run->mount->file, ASKER, RANGE_EXCLUSIVE));
    CHECK(set_flock(run->mount->file, ASKER, RANGE_FREE));
    run->done = true;
}

/* A mount dies with the primary. So no session ends at the next one, which finds readers only. */
static void sweep(struct run *run)
{
    on(run, 1, mixed_fiber);
    on(run, 2, mixed_fiber);
    const struct map_view *view = map_client_view(run->mounts[1].map);
    const uint32_t primary = map_view_of_ino(view, run->ino)->primary - 1;
    cluster_crash(&run->cluster, primary);
    sim_node_crash(run->mounts[2].host);
    sim_run_for(run->cluster.sim, ENDED_NS);
    on(run, 1, swept_fiber);
    cluster_restart(&run->cluster, primary);
    sim_run_for(run->cluster.sim, ENDED_NS);
}

/* ---- lists (O6 in client/locker.c) ----------------------------------------------------------- */

static may_yield int set_many(struct run *run, uint64_t owner, uint32_t count, uint32_t mode)
{
    int result = 0;
    for (uint64_t i = 0; i < count && result == 0; i++)
        result = set_byte(run, owner, 2 * i, mode);
    return result;
}

/* All lists but one seem to be in use. It serves one owner after the other. */
static may_yield void lists_fiber(void *arg)
{
    struct run *run = arg;
    run->mount->kept->lists_top = KEPT_LISTS - 1;
    CHECK(set_many(run, HOLDER, MANY, RANGE_SHARED));
    CHECK(set_many(run, ASKER, KEPT_FEW, RANGE_SHARED));
    EXPECT(set_many(run, ASKER, MANY, RANGE_SHARED) == -ENOLCK);
    CHECK(set_many(run, HOLDER, MANY - KEPT_FEW, RANGE_FREE));
    CHECK(set_many(run, ASKER, MANY, RANGE_SHARED));
    client_unlock(run->mount->file, ASKER);
    CHECK(set_many(run, HOLDER, MANY, RANGE_SHARED));
    client_unlock(run->mount->file, HOLDER);
    run->done = true;
}

/* ---- room ------------------------------------------------------------------------------------ */

/* L11. Locks get a part of the reserve, and an unlock gives its share back. */
static may_yield void full_fiber(void *arg)
{
    struct run *run = arg;
    uint64_t count = 0;
    int result;
    while ((result = set_byte(run, FIRST + count, 0, RANGE_SHARED)) == 0 && count < FULL_MAX)
        count++;
    EXPECT(result == -ENOLCK && count > FULL_MIN);
    CHECK(set_byte(run, FIRST, 0, RANGE_FREE));
    CHECK(set_byte(run, HOLDER, 1, RANGE_EXCLUSIVE));
    EXPECT(set_byte(run, ASKER, 5, RANGE_EXCLUSIVE) == -ENOLCK);
    run->done = true;
}

static may_yield void roomy_fiber(void *arg)
{
    struct run *run = arg;
    CHECK(set_byte(run, ASKER, 5, RANGE_EXCLUSIVE));
    run->done = true;
}

static bool run_seed(uint64_t seed, bool asked)
{
    static struct run all, *run = &all;
    struct fsck_counts found;
    (void)asked;
    all = (struct run){.mounts[0].kept = cluster_kept_new(seed)};
    cluster_start_sized(&run->cluster, seed, NODES, 2, 1ull << 30);
    for (uint32_t i = 0; i < MOUNTS; i++) {
        run->mounts[i].host = cluster_host(&run->cluster, 1 + i);
        on(run, i, mount_fiber);
    }
    sweep(run);
    on(run, 1, queue_fiber);
    cluster_set_misses(&run->cluster, MISSES_PPM);
    on(run, 1, moving_fiber);
    cluster_set_misses(&run->cluster, 0);
    on(run, 0, lists_fiber);
    job(run);
    cluster_set_full(&run->cluster, true);
    on(run, 1, full_fiber);
    cluster_set_full(&run->cluster, false);
    on(run, 1, roomy_fiber);
    EXPECT(run->failed || cluster_fsck(&run->cluster, true, &found) == 0);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    cluster_kept_free(run->mounts[0].kept);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 1, run_seed);
}

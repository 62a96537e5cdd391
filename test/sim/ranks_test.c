/* SPDX-License-Identifier: MIT */
/* Goal: the ranks of a large job can lock one file, and a hostile client cannot do much harm by
 * locks.
 * Method: scenes on two mounts. Virtual time; arguments: seeds (default: 1). */
#include <stdlib.h>
#include <sys/stat.h>

#include "client/client_internal.h"
#include "cluster_fsck.h"
#include "meta/range_row.h"
#include "node/node_internal.h"

enum { NODES = 3, MOUNTS = 2, HOLDER = 1, ASKER = 2, FIRST = 100 };
enum { HOSTILE = 16, WAITERS = 300 };

struct mount {
    struct sim_node *host;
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
    mount->client = cluster_client(&run->cluster, &mount->map);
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

static bool run_seed(uint64_t seed, bool asked)
{
    static struct run all, *run = &all;
    struct fsck_counts found;
    (void)asked;
    all = (struct run){0};
    cluster_start_sized(&run->cluster, seed, NODES, 2, 1ull << 30);
    for (uint32_t i = 0; i < MOUNTS; i++) {
        run->mounts[i].host = cluster_host(&run->cluster, 1 + i);
        on(run, i, mount_fiber);
    }
    on(run, 1, queue_fiber);
    EXPECT(run->failed || cluster_fsck(&run->cluster, true, &found) == 0);
    return cluster_test_end(&run->cluster, seed, run->failed, run->error);
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 1, run_seed);
}

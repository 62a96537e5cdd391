/* SPDX-License-Identifier: MIT */
/* Goal: an owner can have up to RANGE_HELD_MAX ranges of a file, and they behave as a few do
 * (meta/range_held.c, O5 in client/locker.c).
 * Method: an owner on each of two mounts locks and unlocks at random, and each answer is compared
 * with a model that has a mode for each byte. Meanwhile the primary dies, and so does the process
 * of a mount, in the middle of calls. Then come a waiter, a reader, a lasting owner who moves, full
 * disks, a dead mount, and with the first seed the bound. An upgrade comes before all this. Virtual
 * time; arguments: seeds (default: 1 to 3). */
#include <stdlib.h>
#include <sys/stat.h>

#include "base/random.h"
#include "client/client_volume.h"
#include "client/client_lock.h"
#include "client/kept.h"
#include "cluster_fsck.h"
#include "env/level.h"
#include "map/admin.h"
#include "meta/range_held.h"

enum { NODES = 3, MOUNTS = 2, OWNER = 7, ASKER = 8, LASTING = 9, CROWD = 20 };
enum { BYTES = 8000, ROUNDS = 24, STEPS = 200, MANY = 1000, DEATHS = 12, MISSES_PPM = 20000 };
#define WHOLE_NS (60 * NS_PER_S)
#define ENDED_NS (30 * NS_PER_S) /* by then the locks of a dead mount are swept */

struct mount {
    struct sim_node *host;
    struct client_kept *kept; /* the first one has it */
    struct client *client;
    struct map_client *map;
    struct client_file *file;
    struct client_opened opened;
    uint8_t modes[BYTES]; /* the model of its owner */
};

struct run {
    struct cluster cluster;
    struct random random;
    struct mount mounts[MOUNTS];
    struct mount *mount;     /* works now */
    struct range_lock asked; /* the call that is under way, */
    bool asks;               /* if there is one */
    uint32_t most;           /* ranges that an owner has had */
    bool waits;              /* for a second fiber */
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};
static const struct range_lock everything = {.last = RANGE_LAST_MAX};

static struct range_lock byte_at(uint64_t at, uint32_t mode)
{
    return (struct range_lock){at, at, mode, 0};
}

static may_yield int lock(struct mount *mount, uint64_t owner, struct range_lock range)
{
    const struct client_lock lock = {.owner = owner, .lasts = owner == LASTING, .range = range};
    return client_lock(mount->file, &lock, NULL);
}

/* Is this what F_GETLK says? */
static may_yield bool finds(struct mount *mount, uint64_t owner, struct range_lock range,
                            struct range_lock wanted)
{
    struct client_lock lock = {.owner = owner, .range = range};
    return client_getlock(mount->file, &lock) == 0 && lock.range.mode == wanted.mode &&
           (wanted.mode == RANGE_FREE || memcmp(&lock.range, &wanted, sizeof wanted) == 0);
}

/* Every second byte. */
static may_yield int lock_many(struct mount *mount, uint64_t owner, uint32_t count)
{
    int result = 0;
    for (uint64_t i = 0; i < count && result == 0; i++)
        result = lock(mount, owner, byte_at(2 * i, RANGE_EXCLUSIVE));
    return result;
}

static may_yield struct client_file *open_file(struct run *run, struct client *client)
{
    const struct client_place place = {CFS_ROOT_INO, slice_of("file", 4)};
    struct client_file *file = NULL;
    CHECK(client_create(client, &root, &place, S_IFREG | 0644, false, &file));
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
    if (mount->opened.ino)
        mount->file = client_file_restore(mount->client, &mount->opened);
    client_files_restored(mount->client);
    if (!mount->opened.ino && (mount->file = open_file(run, mount->client)))
        client_file_opened(mount->file, &mount->opened);
    run->done = true;
}

static void on(struct run *run, uint32_t mount, fiber_fn fn)
{
    run->mount = &run->mounts[mount];
    RUN_ON(run->mount->host, fn);
}

static void check_disks(struct run *run)
{
    struct fsck_counts found;
    sim_run_for(run->cluster.sim, 3 * NS_PER_S);
    EXPECT(run->failed || cluster_fsck(&run->cluster, true, &found) == 0);
}

/* ---- the model ------------------------------------------------------------------------------- */

/* The first range of the mount's owner that does not allow this one. */
static struct range_lock model_against(const struct mount *mount, struct range_lock range)
{
    for (uint64_t at = range.first; at <= range.last && at < BYTES; at++) {
        struct range_lock found = byte_at(at, mount->modes[at]);
        if (!found.mode || !range.mode || MAX(found.mode, range.mode) != RANGE_EXCLUSIVE)
            continue;
        while (found.first > 0 && mount->modes[found.first - 1] == found.mode)
            found.first--;
        while (found.last + 1 < BYTES && mount->modes[found.last + 1] == found.mode)
            found.last++;
        return found;
    }
    return (struct range_lock){0};
}

static struct mount *other_mount(struct run *run)
{
    return &run->mounts[run->mount == run->mounts];
}

/* Most are short, so that ranges become many. Some span several pieces. */
static struct range_lock draw(struct run *run)
{
    const uint64_t kind = random_below(&run->random, 300);
    const uint64_t bytes = 1 + random_below(&run->random, kind < 1   ? BYTES / 2
                                                          : kind < 6 ? 200
                                                                     : 2);
    const uint64_t first = random_below(&run->random, BYTES - bytes + 1);
    return (struct range_lock){first, first + bytes - 1, (uint32_t)random_below(&run->random, 3),
                               0};
}

/* After the death of its process, the kernel asks for the same again. */
static may_yield void change(struct run *run)
{
    const struct range_lock range = run->asked = run->asks ? run->asked : draw(run);
    const bool refused = model_against(other_mount(run), range).mode != RANGE_FREE;
    run->asks = true;
    const int result = lock(run->mount, OWNER, range);
    run->asks = false;
    CHECK(refused && result == -EAGAIN ? 0 : result);
    EXPECT(refused == (result < 0));
    if (!refused)
        memset(&run->mount->modes[range.first], (int)range.mode, range.last - range.first + 1);
}

static may_yield void look(struct run *run)
{
    const struct range_lock range = draw(run), any = {range.first, range.last, RANGE_EXCLUSIVE, 0};
    EXPECT(finds(run->mount, OWNER, range,
                 range.mode ? model_against(other_mount(run), range)
                            : model_against(run->mount, any)));
}

static may_yield void steps_fiber(void *arg)
{
    struct run *run = arg;
    for (uint32_t i = 0; i < STEPS && !run->failed; i++) {
        change(run);
        if (i % 4 == 0)
            look(run);
    }
    const uint8_t *modes = run->mount->modes;
    uint32_t count = 0;
    for (uint32_t at = 0; at < BYTES; at++)
        count += modes[at] && (at == 0 || modes[at - 1] != modes[at]);
    run->most = MAX(run->most, count);
    run->done = true;
}

/* The owner has the ranges of the model, and no others. */
static may_yield void compare_fiber(void *arg)
{
    struct run *run = arg;
    struct range_lock rest = everything, next;
    do {
        next =
            model_against(run->mount, (struct range_lock){rest.first, BYTES, RANGE_EXCLUSIVE, 0});
        EXPECT(finds(run->mount, OWNER, rest, next));
        rest.first = next.last + 1;
    } while (next.mode != RANGE_FREE && !run->failed);
    run->done = true;
}

static may_yield void close_fiber(void *arg)
{
    struct run *run = arg;
    client_unlock(run->mount->file, OWNER);
    memset(run->mount->modes, 0, BYTES);
    EXPECT(!client_has_locks(run->mount->file, OWNER));
    run->done = true;
}

static void begin_steps(struct run *run)
{
    run->mount = run->mounts;
    run->done = false;
    reactor_spawn(sim_node_reactor(run->mount->host), "steps", steps_fiber, run);
    sim_run_for(run->cluster.sim, NS_PER_MS + random_below(&run->random, 5 * NS_PER_MS));
}

static void primary_dies(struct run *run)
{
    const struct map_view *view = map_client_view(run->mounts[0].map);
    const uint32_t primary = map_view_of_ino(view, run->mounts[0].opened.ino)->primary - 1;
    begin_steps(run);
    cluster_crash(&run->cluster, primary);
    EXPECT(cluster_run_until_set(run->cluster.sim, &run->done, WHOLE_NS));
    cluster_restart(&run->cluster, primary);
    sim_run_for(run->cluster.sim, ENDED_NS);
}

static void process_dies(struct run *run)
{
    begin_steps(run);
    sim_node_crash(run->mount->host);
    sim_node_restart(run->mount->host);
    on(run, 0, mount_fiber);
}

static void against_model(struct run *run)
{
    for (uint32_t round = 0; round < ROUNDS && !run->failed; round++) {
        cluster_set_misses(&run->cluster, round % 2 ? MISSES_PPM : 0);
        on(run, 0, steps_fiber);
        on(run, round % 3 > 0 ? 0 : 1, steps_fiber);
        if (round % 8 < 7 || run->failed)
            continue;
        primary_dies(run);
        for (uint32_t i = 0; i < DEATHS && !run->failed; i++)
            process_dies(run);
        on(run, 0, steps_fiber);
        on(run, 0, compare_fiber);
        on(run, 1, compare_fiber);
        check_disks(run);
    }
    EXPECT(run->most > 4 * RANGE_LOCKS_MAX);
    on(run, 0, close_fiber);
    on(run, 1, close_fiber);
}

/* ---- scenes ---------------------------------------------------------------------------------- */

/* H5. The limit of one row holds, and he loses nothing by meeting it. */
static may_yield void check_one_row(struct run *run, struct mount *mount)
{
    CHECK(lock_many(mount, OWNER, RANGE_LOCKS_MAX));
    EXPECT(lock(mount, OWNER, byte_at(BYTES, RANGE_SHARED)) == -ENOLCK);
    CHECK(lock(mount, OWNER, everything));
}

static may_yield void finalize_fiber(void *arg)
{
    struct run *run = arg;
    struct mount old = {0};
    check_one_row(run, run->mount);
    CHECK(map_client_finalize(run->mount->map, FORMAT_LEVEL_NEWEST, env_now_ns() + WHOLE_NS));
    fiber_sleep(NS_PER_S);
    reactor_play_previous(reactor_self(), true); /* a client keeps what it was made with */
    old.client = cluster_client(&run->cluster, &old.map);
    reactor_play_previous(reactor_self(), false);
    if ((old.file = open_file(run, old.client)))
        check_one_row(run, &old);
    CHECK(lock_many(run->mount, OWNER, MANY));
    EXPECT(run->failed || lock(&old, OWNER, byte_at(2 * MANY - 2, RANGE_SHARED)) == -EAGAIN);
    CHECK(lock(run->mount, OWNER, everything));
    run->done = true;
}

static void upgrade(struct run *run)
{
    for (uint32_t i = 0; i < NODES; i++) {
        run->cluster.members[i].previous = false;
        cluster_crash(&run->cluster, i);
        cluster_restart(&run->cluster, i);
        sim_run_for(run->cluster.sim, 15 * NS_PER_S);
    }
    on(run, 1, finalize_fiber);
}

static may_yield void wait_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_lock wanted = {.owner = ASKER, .range = {MANY, 2 * MANY, RANGE_SHARED, 0}};
    struct client_patience patience;
    client_patience_init(&patience);
    CHECK(client_lock(run->mount->file, &wanted, &patience));
    run->waits = false;
}

/* He is called as soon as the last lock in his way goes, and not before. */
static may_yield void waiter_fiber(void *arg)
{
    struct run *run = arg;
    struct rpc_stats before, after;
    CHECK(lock_many(run->mount, OWNER, MANY));
    run->waits = true;
    fiber_spawn("wait", wait_fiber, run);
    fiber_sleep(NS_PER_S);
    rpc_stats(client_asker(run->mount->client)->rpc, &before);
    for (uint64_t at = MANY; at < 2 * MANY - 2; at += 2)
        CHECK(lock(run->mount, OWNER, byte_at(at, RANGE_SHARED)));
    fiber_sleep(NS_PER_S);
    rpc_stats(client_asker(run->mount->client)->rpc, &after);
    EXPECT(run->waits && after.requests == before.requests);
    CHECK(lock(run->mount, OWNER, byte_at(2 * MANY - 2, RANGE_FREE)));
    fiber_sleep(NS_PER_S);
    EXPECT(!run->waits);
    CHECK(lock(run->mount, OWNER, everything));
    CHECK(lock(run->mount, ASKER, everything));
    run->done = true;
}

/* Pieces shrink, join and split in front of the last byte, so that its range changes its piece. */
static may_yield void churn_fiber(void *arg)
{
    struct run *run = arg;
    for (uint32_t i = 0; i < 2 * MANY && !run->failed; i++) {
        const uint64_t at = 2 * (MANY - 1 - i % (MANY / 2));
        CHECK(lock(run->mount, OWNER, byte_at(at, i / (MANY / 2) % 2 ? RANGE_FREE : RANGE_SHARED)));
    }
    run->waits = false;
}

/* H4 */
static may_yield void reader_fiber(void *arg)
{
    struct run *run = arg;
    const struct range_lock last = byte_at(2 * MANY, RANGE_EXCLUSIVE);
    CHECK(lock(run->mount, OWNER, last));
    run->waits = true;
    fiber_spawn("churn", churn_fiber, run);
    while (run->waits)
        EXPECT(finds(run->mount, ASKER, (struct range_lock){0, BYTES, RANGE_SHARED, 0}, last));
    CHECK(lock(run->mount, OWNER, everything));
    run->done = true;
}

/* L8 in meta/range_row.c. There are more owners than a server notes, and the older ones have
 * the greater keys. The second keeps his rank when he gets pieces. */
static may_yield void oldest_fiber(void *arg)
{
    struct run *run = arg;
    const struct range_lock all = {0, RANGE_LAST_MAX, RANGE_EXCLUSIVE, 0};
    for (uint64_t i = CROWD; i > 0; i--)
        CHECK(lock(run->mount, 100 + i, byte_at(BYTES + i, RANGE_SHARED)));
    CHECK(lock_many(run->mount, 100 + CROWD - 1, MANY));
    for (uint64_t i = CROWD; i > 0; i--) {
        EXPECT(
            finds(run->mount, ASKER, all,
                  i == CROWD - 1 ? byte_at(0, RANGE_EXCLUSIVE) : byte_at(BYTES + i, RANGE_SHARED)));
        CHECK(lock(run->mount, 100 + i, everything));
    }
    run->done = true;
}

/* L6 in meta/range_row.c. */
static may_yield void moving_fiber(void *arg)
{
    struct run *run = arg;
    struct mount second = {0};
    struct client_lock reclaim = {.owner = LASTING, .lasts = true, .reclaims = true};
    second.client = cluster_client(&run->cluster, &second.map);
    second.file = open_file(run, second.client);
    CHECK(lock_many(run->mount, LASTING, MANY));
    reclaim.range = (struct range_lock){MANY, MANY + 2, RANGE_SHARED, 0};
    EXPECT(run->failed || client_lock(second.file, &reclaim, NULL) == -ENOENT);
    for (uint64_t i = 0; i < MANY / 2 && !run->failed; i++) {
        reclaim.range = byte_at(4 * i, RANGE_EXCLUSIVE);
        CHECK(client_lock(second.file, &reclaim, NULL));
    }
    EXPECT(lock(run->mount, LASTING, byte_at(1, RANGE_SHARED)) == -EIO);
    client_unlock(run->mount->file, LASTING);
    EXPECT(finds(run->mount, ASKER, (struct range_lock){MANY + 1, BYTES, RANGE_SHARED, 0},
                 byte_at(MANY + 4, RANGE_EXCLUSIVE)));
    CHECK(run->failed ? 0 : lock(&second, LASTING, everything));
    run->done = true;
}

static may_yield void hoard_fiber(void *arg)
{
    struct run *run = arg;
    CHECK(lock_many(run->mount, OWNER, MANY));
    CHECK(lock(run->mount, ASKER, byte_at(1, RANGE_SHARED)));
    run->done = true;
}

static may_yield void free_fiber(void *arg)
{
    struct run *run = arg;
    EXPECT(finds(run->mount, OWNER, (struct range_lock){0, RANGE_LAST_MAX, RANGE_EXCLUSIVE, 0},
                 everything));
    run->done = true;
}

/* After hoard_fiber. Pieces do not grow into the reserve for deletes; all else goes on. */
static may_yield void full_fiber(void *arg)
{
    struct run *run = arg;
    EXPECT(lock(run->mount, OWNER, byte_at(2 * MANY, RANGE_EXCLUSIVE)) == -ENOLCK);
    CHECK(lock(run->mount, OWNER, byte_at(0, RANGE_SHARED)));
    CHECK(lock(run->mount, OWNER, byte_at(2, RANGE_FREE)));
    CHECK(lock(run->mount, ASKER, byte_at(3, RANGE_EXCLUSIVE)));
    run->done = true;
}

static void mount_dies(struct run *run)
{
    on(run, 0, hoard_fiber);
    cluster_set_full(&run->cluster, true);
    on(run, 0, full_fiber);
    cluster_set_full(&run->cluster, false);
    sim_node_crash(run->mounts[0].host);
    sim_run_for(run->cluster.sim, ENDED_NS);
    on(run, 1, free_fiber);
}

/* At the bound a range can still change or join. One record gives them all back. */
static may_yield void bound_fiber(void *arg)
{
    struct run *run = arg;
    CHECK(lock_many(run->mount, OWNER, RANGE_HELD_MAX));
    EXPECT(lock(run->mount, OWNER, byte_at(1, RANGE_SHARED)) == -ENOLCK);
    CHECK(lock(run->mount, OWNER, byte_at(0, RANGE_SHARED)));
    CHECK(lock(run->mount, OWNER, byte_at(3, RANGE_EXCLUSIVE)));
    CHECK(lock(run->mount, OWNER, byte_at(RANGE_LAST_MAX, RANGE_SHARED)));
    EXPECT(lock(run->mount, OWNER, byte_at(3, RANGE_FREE)) == -ENOLCK);
    run->done = true;
}

static bool run_seed(uint64_t seed, bool asked)
{
    static struct run all, *run = &all;
    (void)asked;
    all = (struct run){.mounts[0].kept = cluster_kept_new(seed)};
    random_init(&run->random, seed);
    cluster_start_previous(&run->cluster, seed, NODES, 2, 1ull << 30);
    for (uint32_t i = 0; i < MOUNTS; i++) {
        run->mounts[i].host = cluster_host(&run->cluster, 1 + i);
        on(run, i, mount_fiber);
    }
    upgrade(run);
    against_model(run);
    on(run, 1, waiter_fiber);
    on(run, 1, reader_fiber);
    on(run, 1, oldest_fiber);
    on(run, 1, moving_fiber);
    mount_dies(run);
    if (seed == 1) {
        cluster_set_misses(&run->cluster, 0);
        on(run, 1, bound_fiber);
        check_disks(run);
        on(run, 1, close_fiber);
    }
    check_disks(run);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    cluster_kept_free(run->mounts[0].kept);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 3, run_seed);
}

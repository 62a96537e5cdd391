/* SPDX-License-Identifier: MIT */
/* Goal: calls in parts stay whole among mounts that share a write lease (client/part.c,
 * meta/claim.c), and nobody waits for one without a bound.
 * Method: three mounts write in turns until they share the lease. Then each makes a call, with
 * pauses between its parts. The file must be as if the calls had come one after the other. Scenes
 * add a new primary, a mount that falls silent, a call that stands still, and one without an end.
 * Virtual time; arguments: seeds. test/system/whole_writes.py has the kernel's part. */
#include <stdlib.h>
#include <sys/stat.h>

#include "base/errors.h"
#include "base/random.h"
#include "client/held_internal.h"
#include "cluster.h"

enum { NODES = 4, COPIES = 2, MOUNTS = 3, TURNS = 9, ROUNDS = 12, PART = 3000, PARTS = 12 };
enum { BEGIN = DATA_IO_MAX - PARTS / 2 * PART }; /* the calls lie around the end of a piece */
#define SOON_NS (100 * NS_PER_MS)

/* Places are counted in parts. */
struct mount {
    struct run *run;
    struct sim_node *host;
    struct client *client;
    struct client_file *file;
    uint32_t first, count; /* of its call */
    uint32_t stop;         /* it writes only so many of them; 0: all */
    bool hides_length;
    uint64_t start_ns, pause_ns; /* before its first part, and each other one */
    uint64_t took_ns;
    uint8_t letter;
    bool is_writing;
};

struct run {
    struct cluster cluster;
    struct random random;
    struct mount mounts[MOUNTS];
    struct mount *now; /* who acts */
    uint8_t letters;
    uint8_t before[PARTS], after[PARTS];
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static void step(struct run *run, uint32_t mount, fiber_fn fn)
{
    run->now = &run->mounts[mount];
    RUN_ON(run->now->host, fn);
}

static void open_fiber(void *arg)
{
    struct run *run = arg;
    struct mount *mount = run->now;
    struct map_client *map;
    const struct client_place place = {CFS_ROOT_INO, slice_of("file", 4)};
    mount->client = cluster_client(&run->cluster, &map);
    CHECK(client_create(mount->client, &root, &place, S_IFREG | 0644, false, &mount->file));
    run->done = true;
}

static may_yield int write_part(struct mount *mount, uint32_t index, const struct client_part *part)
{
    struct buf *buf = buf_new(PART);
    memset(buf->data, mount->letter, PART);
    const int result = client_write_part(mount->file, BEGIN + (uint64_t)index * PART,
                                         (struct buf_slice){buf, 0, PART}, part);
    buf_put(buf);
    return result;
}

/* Behind the places of the calls. */
static void turn_fiber(void *arg)
{
    struct run *run = arg;
    CHECK(write_part(run->now, PARTS, &(struct client_part){0}));
    run->done = true;
}

static bool all_share(const struct run *run)
{
    for (uint32_t i = 0; i < MOUNTS; i++) {
        if (run->mounts[i].file->inode->held.writer != CLIENT_SHARES_WRITES)
            return false;
    }
    return true;
}

static void read_fiber(void *arg)
{
    struct run *run = arg;
    struct client_data data;
    uint8_t *bytes = malloc(PARTS * PART);
    CHECK(client_read(run->now->file, BEGIN, PARTS * PART, &data));
    if (!run->failed) {
        client_data_copy(&data, bytes);
        client_data_fini(&data);
    }
    memcpy(run->before, run->after, PARTS);
    for (uint32_t i = 0; i < PARTS && !run->failed; i++)
        run->after[i] = bytes[i * PART];
    free(bytes);
    run->done = true;
}

static void share(struct run *run)
{
    for (uint32_t i = 0; i < TURNS; i++)
        step(run, i % MOUNTS, turn_fiber);
    EXPECT(run->failed || all_share(run));
    for (struct mount *mount = run->mounts; mount < run->mounts + MOUNTS; mount++) {
        mount->count = mount->stop = 0;
        mount->start_ns = mount->pause_ns = 0;
        mount->hides_length = false;
    }
}

/* As an adapter does. It hears nothing of a call that stops. */
static void call_fiber(void *arg)
{
    struct mount *mount = arg;
    struct run *run = mount->run;
    fiber_sleep(mount->start_ns);
    const uint64_t began_ns = env_now_ns();
    for (uint32_t i = 0; i < (mount->stop ? mount->stop : mount->count); i++) {
        const bool more = i + 1 < mount->count;
        const struct client_part part = {.more = more,
                                         .is_likely = more,
                                         .bytes = mount->hides_length ? 0 : mount->count * PART};
        if (i > 0)
            fiber_sleep(mount->pause_ns);
        CHECK(write_part(mount, mount->first + i, &part));
    }
    mount->took_ns = env_now_ns() - began_ns;
    mount->is_writing = false;
}

static void call(struct mount *mount, uint32_t first, uint32_t count)
{
    mount->first = first;
    mount->count = count;
    mount->letter = ++mount->run->letters;
    mount->is_writing = true;
    reactor_spawn(sim_node_reactor(mount->host), "call", call_fiber, mount);
}

static void await(struct run *run, const struct mount *mount)
{
    for (uint32_t i = 0; i < 6000 && mount->is_writing; i++)
        sim_run_for(run->cluster.sim, SOON_NS / 10);
    EXPECT(!mount->is_writing);
}

static bool is_by_order(const struct run *run, const uint32_t order[MOUNTS])
{
    uint8_t bytes[PARTS];
    memcpy(bytes, run->before, PARTS);
    for (uint32_t i = 0; i < MOUNTS; i++) {
        const struct mount *mount = &run->mounts[order[i]];
        memset(bytes + mount->first, mount->letter, mount->count);
    }
    return memcmp(bytes, run->after, PARTS) == 0;
}

static void expect_whole(struct run *run)
{
    static const uint32_t orders[][MOUNTS] = {{0, 1, 2}, {0, 2, 1}, {1, 0, 2},
                                              {1, 2, 0}, {2, 0, 1}, {2, 1, 0}};
    bool is_whole = false;
    for (uint32_t i = 0; i < MOUNTS; i++)
        await(run, &run->mounts[i]);
    step(run, 2, read_fiber);
    for (uint32_t i = 0; i < ARRAY_COUNT(orders); i++)
        is_whole |= is_by_order(run, orders[i]);
    EXPECT(is_whole);
}

static void crash_primary(struct run *run)
{
    cluster_crash(&run->cluster, client_inode_home(run->mounts[0].file->inode)->primary - 1);
}

/* Calls of unknown length begin at one place: see the limits in client/part.c. */
static void play_races(struct run *run)
{
    for (uint32_t round = 0; round < ROUNDS && !run->failed; round++) {
        const bool crashes = round == ROUNDS - 1, may_hide = round % 2 == 0;
        share(run);
        for (struct mount *mount = run->mounts; mount < run->mounts + MOUNTS; mount++) {
            const uint32_t first = may_hide ? 0 : (uint32_t)random_below(&run->random, PARTS - 1);
            mount->hides_length = may_hide && random_chance(&run->random, 2, 3);
            mount->start_ns = random_below(&run->random, SOON_NS / 10);
            mount->pause_ns = random_below(&run->random, SOON_NS / 10);
            call(mount, first, 2 + (uint32_t)random_below(&run->random, PARTS - 1 - first));
        }
        sim_run_for(run->cluster.sim, random_below(&run->random, SOON_NS / 4));
        if (crashes)
            crash_primary(run);
        expect_whole(run);
    }
}

/* They run side by side, and for longer than a lease lasts. */
static void play_disjoint(struct run *run)
{
    const uint32_t count = PARTS / MOUNTS;
    const uint64_t given_up_ns = run->mounts[1].file->inode->held.given_up_ns;
    for (uint32_t i = 0; i < MOUNTS; i++) {
        run->mounts[i].pause_ns = 5 * SOON_NS;
        run->mounts[i].hides_length = i == 1;
        call(&run->mounts[i], i * count, count);
    }
    for (uint32_t i = 0; i < MOUNTS; i++) {
        await(run, &run->mounts[i]);
        EXPECT(run->mounts[i].took_ns < (count - 1) * 5 * SOON_NS + SOON_NS);
    }
    EXPECT(all_share(run) && run->mounts[1].file->inode->held.given_up_ns == given_up_ns);
    expect_whole(run);
}

/* The first mount has written a part when the harm comes. Then the second one writes. */
static void overtake(struct run *run, uint32_t count, void (*harm)(struct run *run))
{
    call(&run->mounts[0], 0, count);
    sim_run_for(run->cluster.sim, SOON_NS);
    if (harm)
        harm(run);
    call(&run->mounts[1], 0, PARTS);
    await(run, &run->mounts[1]);
}

/* The recall waits for a call whose lease has to be prolonged meanwhile (H31 in client/held.c). */
static void play_slow(struct run *run)
{
    run->mounts[0].pause_ns = 2 * META_LEASE_NS;
    overtake(run, 4, NULL);
    EXPECT(run->mounts[1].took_ns < 7 * META_LEASE_NS);
    expect_whole(run);
}

static void play_new_primary(struct run *run)
{
    run->mounts[0].pause_ns = HELD_PART_NS - 5 * SOON_NS;
    overtake(run, 2, crash_primary);
    expect_whole(run);
}

static void isolate(struct run *run)
{
    sim_isolate(run->mounts[0].host, true);
}

static void play_silent(struct run *run)
{
    run->mounts[0].stop = 1;
    overtake(run, PARTS, isolate);
    EXPECT(run->mounts[1].took_ns < 4 * META_LEASE_NS);
    expect_whole(run);
}

static void play_stopped(struct run *run)
{
    run->mounts[0].stop = 1;
    overtake(run, PARTS, NULL);
    EXPECT(run->mounts[1].took_ns < HELD_PART_NS + 5 * SOON_NS);
    share(run);
    run->mounts[0].stop = 1;
    run->mounts[0].hides_length = true;
    overtake(run, PARTS, NULL);
    EXPECT(run->mounts[1].took_ns < HELD_GUESS_NS + 5 * SOON_NS);
}

static void play_endless(struct run *run)
{
    run->mounts[0].pause_ns = HELD_CALL_NS / 5;
    overtake(run, PARTS, NULL);
    EXPECT(run->mounts[0].is_writing && run->mounts[1].took_ns < HELD_CALL_NS + 5 * SOON_NS);
    await(run, &run->mounts[0]);
}

static bool play(uint64_t seed, void (*scene)(struct run *run))
{
    static const char *const hosts[MOUNTS] = {"10.0.0.100", "10.0.0.101", "10.0.0.102"};
    struct run *run = calloc(1, sizeof *run);
    cluster_start(&run->cluster, seed, NODES, COPIES);
    random_init(&run->random, seed);
    for (uint32_t i = 0; i < MOUNTS; i++) {
        run->mounts[i] =
            (struct mount){.run = run, .host = sim_node_new(run->cluster.sim, hosts[i])};
        step(run, i, open_fiber);
    }
    share(run);
    if (!run->failed)
        scene(run);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

static bool run_seed(uint64_t seed, bool asked)
{
    void (*const scenes[])(struct run *) = {play_races,       play_disjoint, play_slow,
                                            play_new_primary, play_silent,   play_stopped,
                                            play_endless};
    bool passed = true;
    for (uint32_t i = 0; i < ARRAY_COUNT(scenes); i++)
        passed = play(seed, scenes[i]) && passed;
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 4, run_seed);
}

/* SPDX-License-Identifier: MIT */
/* Goal: mounts that have one file open for reading and writing take turns that are worth the move
 * of the lease, and nobody waits long for it (client/turn.c). Method: each mount has a program that
 * counts in a byte of its own, and finds what it has written. The programs wait for each other
 * after each call, then they all run freely, and then one of them does. A further mount only looks.
 * Virtual time; arguments: seeds. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "client/client_internal.h"
#include "cluster.h"

enum { SIDES_MAX = 4, FILE_BYTES = 65536, FREE_CALLS = 4000, STEPS = 240, LOOKS = 20 };
#define THINK_NS (50 * NS_PER_US)
#define ROUND_NS (250 * NS_PER_MS)

struct side {
    struct run *run;
    struct sim_node *host;
    struct client *client;
    struct client_file *file;
    uint32_t place;
    uint8_t count;
    bool done;
};

struct run {
    struct cluster cluster;
    struct side sides[SIDES_MAX + 1]; /* the last one only looks */
    uint32_t count;
    uint64_t ino;
    uint32_t last;  /* who has made the last call */
    uint32_t moves; /* how often that was another one */
    uint32_t looks;
    uint64_t spent_ns;   /* in calls, */
    uint64_t longest_ns; /* and in the longest one */
    uint64_t look_ns;    /* the longest look */
    const char *failed;
    int error;
};

static const struct client_cred root = {.checked = true};

static may_yield void open_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    struct map_client *map;
    const struct client_place place = {CFS_ROOT_INO, slice_of("file", 4)};
    struct buf *buf = buf_new(FILE_BYTES);
    memset(buf->data, 0, FILE_BYTES);
    side->client = cluster_client(&run->cluster, &map);
    if (side->place == 0) {
        CHECK(client_create(side->client, &root, &place, S_IFREG | 0644, true, &side->file));
        if (!run->failed)
            CHECK(client_write(side->file, 0, (struct buf_slice){buf, 0, FILE_BYTES}));
        if (!run->failed)
            run->ino = client_file_ino(side->file);
    } else if (side->place < run->count) {
        CHECK(client_open(side->client, &root, run->ino, &side->file));
    }
    buf_put(buf);
    if (side->file)
        client_file_use(side->file, CLIENT_USE_WRITE);
    side->done = true;
}

/* ---- programs ---------------------------------------------------------------------------- */

static may_yield void count_on(struct side *side)
{
    struct run *run = side->run;
    struct buf *buf = buf_new(1);
    const uint64_t began_ns = env_now_ns();
    buf->data[0] = ++side->count;
    CHECK(client_write(side->file, side->place, (struct buf_slice){buf, 0, 1}));
    buf_put(buf);
    run->moves += run->last != side->place;
    run->last = side->place;
    run->spent_ns += env_now_ns() - began_ns;
    run->longest_ns = MAX(run->longest_ns, env_now_ns() - began_ns);
}

static may_yield void step_fiber(void *arg)
{
    struct side *side = arg;
    count_on(side);
    side->done = true;
}

static may_yield void free_fiber(void *arg)
{
    struct side *side = arg;
    for (uint32_t i = 0; i < FREE_CALLS && !side->run->failed; i++) {
        count_on(side);
        fiber_sleep(THINK_NS);
    }
    side->done = true;
}

static may_yield void busy_fiber(void *arg)
{
    struct side *side = arg;
    while (side->run->looks < LOOKS && !side->run->failed) {
        count_on(side);
        fiber_sleep(THINK_NS);
    }
    side->done = true;
}

static may_yield void look_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    struct wire_attr attr;
    for (; run->looks < LOOKS && !run->failed; run->looks++) {
        fiber_sleep(ROUND_NS / 10);
        const uint64_t began_ns = env_now_ns();
        CHECK(client_getattr(side->client, &root, run->ino, &attr));
        run->longest_ns = MAX(run->longest_ns, env_now_ns() - began_ns);
        run->look_ns = MAX(run->look_ns, env_now_ns() - began_ns);
    }
    side->done = true;
}

/* All bytes are there. And the holder's kernel may keep attributes, though the inode rests. */
static may_yield void check_fiber(void *arg)
{
    struct side *side = arg;
    struct run *run = side->run;
    struct client_data data = {0};
    struct wire_attr attr = {0};
    uint8_t bytes[SIDES_MAX] = {0};
    count_on(side);
    CHECK(client_read(side->file, 0, SIDES_MAX, &data));
    client_data_copy(&data, bytes);
    client_data_fini(&data);
    for (uint32_t i = 0; i < run->count; i++)
        CHECK(bytes[i] == run->sides[i].count ? 0 : -EBADMSG);
    const uint64_t asked_ns = env_now_ns();
    CHECK(client_getattr(side->client, &root, run->ino, &attr));
    CHECK(client_keep_attr_ns(side->client, &attr, asked_ns) > 0 ? 0 : -ETIME);
    side->done = true;
}

/* ---- the test ---------------------------------------------------------------------------- */

static bool run_one(struct side *side, fiber_fn fiber)
{
    return cluster_run_fiber(&side->run->cluster, side->host, fiber, side, &side->done) &&
           !side->run->failed;
}

static void start(struct side *side, fiber_fn fiber)
{
    side->done = false;
    reactor_spawn(sim_node_reactor(side->host), "program", fiber, side);
}

static bool all_done(void *context)
{
    const struct run *run = context;
    bool done = true;
    for (uint32_t i = 0; i <= run->count; i++)
        done = done && run->sides[i].done;
    return done;
}

static bool await_all(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    return sim_run_until(sim, all_done, run, sim_now_ns(sim) + 600 * NS_PER_S) && !run->failed;
}

/* The mean time of a call if the programs make one after the other. 0: it has failed. */
static uint64_t step_ns(struct run *run, uint32_t steps, uint64_t pause_ns)
{
    run->spent_ns = 0;
    for (uint32_t i = 0; i < steps; i++) {
        sim_run_for(run->cluster.sim, pause_ns);
        if (!run_one(&run->sides[(run->last + 1) % run->count], step_fiber))
            return 0;
    }
    return run->spent_ns / steps;
}

static uint64_t step_without_turns_ns(struct run *run)
{
    for (uint32_t i = 0; i < run->count; i++)
        run->sides[i].file->inode->held.turn.skips = STEPS / run->count;
    return step_ns(run, STEPS, 0);
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    struct run *run = calloc(1, sizeof *run);
    run->count = 2 + (uint32_t)(seed % (SIDES_MAX - 1));
    cluster_start(&run->cluster, seed, 3, 2);
    bool passed = true;
    for (uint32_t i = 0; i <= run->count && passed; i++) {
        struct side *side = &run->sides[i];
        *side = (struct side){.run = run, .place = i, .host = cluster_host(&run->cluster, i + 1)};
        passed = run_one(side, open_fiber);
    }
    passed = passed && step_ns(run, run->count, 2 * NS_PER_S) > 0; /* servers know all mounts */
    const uint64_t plain_ns = passed ? step_without_turns_ns(run) : 0;
    const uint64_t turns_ns = passed ? step_ns(run, STEPS, 0) : 0;
    run->moves = 0;
    run->longest_ns = 0;
    for (uint32_t i = 0; i <= run->count && passed; i++)
        start(&run->sides[i], i < run->count ? free_fiber : look_fiber);
    passed = passed && await_all(run);
    const uint32_t moves = run->moves;
    const uint64_t longest_ns = run->longest_ns;
    passed = passed && run->look_ns < ROUND_NS / (run->count - 1) + ROUND_NS / 10; /* one turn */
    sim_run_for(run->cluster.sim, ROUND_NS); /* the last turn ends */
    run->looks = 0;
    run->look_ns = 0;
    if (passed) {
        start(&run->sides[0], busy_fiber);
        start(&run->sides[run->count], look_fiber);
    }
    passed = passed && await_all(run) && run_one(&run->sides[1], check_fiber) &&
             moves < FREE_CALLS / 20 && longest_ns < ROUND_NS + ROUND_NS / 4 &&
             turns_ns < plain_ns + plain_ns / 8 && run->look_ns < ROUND_NS / 10;
    printf("%s seed %llu: %u mounts, %u moves, longest wait %.1f ms; in step %.2f ms, without "
           "turns %.2f ms; longest look %.1f ms; %s %d\n",
           passed ? "ok" : "FAILED", (unsigned long long)seed, run->count, moves,
           (double)longest_ns / NS_PER_MS, (double)turns_ns / NS_PER_MS,
           (double)plain_ns / NS_PER_MS, (double)run->look_ns / NS_PER_MS,
           run->failed ? run->failed : "no error", run->error);
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 6, run_seed);
}

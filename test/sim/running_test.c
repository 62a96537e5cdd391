/* SPDX-License-Identifier: MIT */
/* Goal: a file that runs on one client is not written to on another, and one that is open for
 * writing there is not run: ETXTBSY. A close counts at once (meta/op_open.c).
 * Method: two clients without a kernel open one file in each order. Clients that do
 * not say META_BY_PROGRAM neither hinder nor are hindered. Then they open it at nearly the same
 * moment. Last, a third client has the file running, and dies, or is slow to find a new primary.
 * Virtual time; arguments: seeds. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "client/client_adapter.h"
#include "cluster.h"
#include "env/gather.h"

enum { RUNS = META_EXECS | META_BY_PROGRAM, WRITES = META_WRITES | META_BY_PROGRAM };

struct run {
    struct cluster cluster;
    struct client *one;
    struct client *two;
    struct client *gateway;
    uint64_t ino;
    uint32_t primary;           /* of the file; from 0 */
    struct client_file *closed; /* the first client hears of that at heard_ns */
    uint64_t heard_ns;
    bool has_tried;
    bool done;
    const char *failed;
    int error;
};

enum call { OPEN, CREATE, TRUNCATE };

static const struct client_place place = {CFS_ROOT_INO, {"program", 7}};

/* By the second client; what it opens it closes. */
static may_yield int try(struct run *run, enum call call, uint32_t access)
{
    const struct client_cred cred = {.access = access};
    const struct client_setattr cut = {.valid = META_SET_SIZE};
    struct wire_attr attr;
    struct client_file *file;
    if (call == TRUNCATE)
        return client_setattr(run->two, &cred, run->ino, &cut, &attr);
    const int result = call == OPEN
                           ? client_open(run->two, &cred, run->ino, &file)
                           : client_create(run->two, &cred, &place, S_IFREG | 0755, false, &file);
    return result < 0 ? result : client_release(file);
}

static may_yield void meet(struct run *run, uint32_t first, enum call call, uint32_t second,
                           int expected)
{
    const struct client_cred cred = {.access = first};
    struct client_file *file;
    CHECK(client_open(first & META_BY_PROGRAM ? run->one : run->gateway, &cred, run->ino, &file));
    if (run->failed)
        return;
    const int result = try(run, call, second);
    if (result != expected)
        printf("access %x, then call %d with %x: %s\n", first, call, second, error_name(result));
    CHECK(result == expected ? 0 : -EBADMSG);
    CHECK(client_release(file));
    CHECK(try(run, call, second));
}

struct opener {
    struct client *client;
    uint64_t ino;
    uint32_t access;
    uint64_t after_ns;
    struct client_file *file;
    int result;
    const struct client_place *creates; /* NULL: it opens ino */
};

static may_yield int open_later(void *context, uint32_t index)
{
    struct opener *opener = (struct opener *)context + index;
    const struct client_cred cred = {.access = opener->access};
    fiber_sleep(opener->after_ns);
    opener->result = opener->creates
                         ? client_create(opener->client, &cred, opener->creates, S_IFREG | 0755,
                                         false, &opener->file)
                         : client_open(opener->client, &cred, opener->ino, &opener->file);
    return 0;
}

/* Returns a bit for each opener who has got the file. It is closed after all have an answer. */
static may_yield uint32_t race(struct run *run, struct opener *openers, uint32_t count)
{
    uint32_t winners = 0;
    CHECK(gather_each(count, (struct gather_width){"opener", count}, open_later, openers));
    for (uint32_t i = 0; i < count; i++) {
        winners |= (uint32_t)(openers[i].result == 0) << i;
        if (openers[i].result != -ETXTBSY)
            CHECK(openers[i].result < 0 ? openers[i].result : client_release(openers[i].file));
    }
    return winners;
}

static may_yield void races(struct run *run)
{
    const uint64_t span_ns = 200 * NS_PER_US, step_ns = 5 * NS_PER_US;
    for (uint64_t step = 0; step <= 4 * span_ns / step_ns; step++) {
        const uint64_t ns = step / 2 * step_ns;
        struct opener two[] = {{run->one, run->ino, RUNS, span_ns, NULL, 0, NULL},
                               {run->two, run->ino, WRITES, ns, NULL, 0, step % 2 ? &place : NULL}};
        const uint32_t winners = race(run, two, ARRAY_COUNT(two));
        CHECK(winners == 1 || winners == 2 ? 0 : -EBADMSG);
    }
    /* A writer who is about to be refused keeps nobody from running the file. */
    struct opener three[] = {{run->one, run->ino, RUNS, 0, NULL, 0, NULL},
                             {run->two, run->ino, WRITES, NS_PER_S, NULL, 0, NULL},
                             {run->gateway, run->ino, RUNS, NS_PER_S + NS_PER_MS, NULL, 0, NULL}};
    CHECK(race(run, three, ARRAY_COUNT(three)) == 5 ? 0 : -EBADMSG);
}

/* The answer to a CREATE waits for its record, and the question about the new file overtakes it.
 * The runner guesses the number. A program would need a lost answer, or a second site's flush. */
static may_yield void races_for_new(struct run *run)
{
    uint32_t refused = 0;
    struct wire_attr last = {.ino = UINT32_MAX};
    for (uint64_t ns = 0; ns <= 400 * NS_PER_US && !run->failed; ns += 10 * NS_PER_US) {
        char name[24];
        const struct client_place new = {
            CFS_ROOT_INO,
            slice_of(name, snprintf(name, sizeof name, "%llu", (unsigned long long)ns))};
        struct opener two[] = {{run->one, last.ino + 1, RUNS, ns, NULL, 0, NULL},
                               {run->two, 0, WRITES, 0, NULL, 0, &new}};
        CHECK(gather_each(2, (struct gather_width){"opener", 2}, open_later, two));
        EXPECT(two[0].result < 0 || two[1].result == -ETXTBSY);
        refused += two[1].result == -ETXTBSY;
        for (uint32_t i = 0; i < 2; i++)
            CHECK(two[i].result == 0 ? client_release(two[i].file) : 0);
        CHECK(client_lookup(run->one, &(struct client_cred){0}, new.dir, new.name, &last));
    }
    EXPECT(refused > 0);
}

static may_yield bool hear_of_close(void *context, const struct client_closing *closing)
{
    struct run *run = context;
    fiber_sleep_until(MIN(run->heard_ns, closing->deadline_ns));
    if (env_now_ns() < run->heard_ns)
        return false;
    client_on_closes(run->one, NULL);
    CHECK(client_release(run->closed));
    return true;
}

/* The writer has closed the file, and his kernel tells of that after so long. */
static may_yield void close_is_late(struct run *run, uint64_t after_ns, int expected)
{
    CHECK(client_open(run->one, &(struct client_cred){.access = WRITES}, run->ino, &run->closed));
    run->heard_ns = env_now_ns() + after_ns;
    client_on_forget(run->one, NULL, run);
    client_on_closes(run->one, hear_of_close);
    EXPECT(try(run, OPEN, RUNS) == expected);
    fiber_sleep_until(run->heard_ns);
    CHECK(try(run, OPEN, RUNS));
}

static void workload(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    struct wire_attr attr = {0};
    run->one = cluster_client(&run->cluster, &map);
    run->two = cluster_client(&run->cluster, &map);
    run->gateway = cluster_client(&run->cluster, &map);
    CHECK(client_mknod(run->one, &(struct client_cred){0}, &place, S_IFREG | 0755, 0, &attr));
    run->ino = attr.ino;
    for (enum call call = OPEN; call <= TRUNCATE; call++) {
        meet(run, RUNS, call, WRITES, -ETXTBSY);
        meet(run, RUNS, call, META_WRITES, 0);
        meet(run, META_EXECS, call, WRITES, 0);
        meet(run, WRITES, call, WRITES, 0);
    }
    meet(run, WRITES, OPEN, RUNS, -ETXTBSY);
    meet(run, META_WRITES, OPEN, RUNS, 0);
    meet(run, RUNS, OPEN, RUNS, 0);
    meet(run, RUNS, OPEN, META_READS, 0);
    close_is_late(run, 5 * NS_PER_S, 0);
    close_is_late(run, 12 * NS_PER_S, -ETXTBSY);
    races(run);
    races_for_new(run);
    run->done = true;
}

/* ---- a third client -------------------------------------------------------------------------- */

static void start_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    struct client *client = cluster_client(&run->cluster, &map);
    struct client_file *file;
    CHECK(client_open(client, &(struct client_cred){.access = RUNS}, run->ino, &file));
    run->primary =
        cluster_index_of(&run->cluster, map_view_of_ino(map_client_view(map), run->ino)->primary);
    fiber_sleep(100 * NS_PER_MS); /* the group's rows name it */
    run->done = true;
}

/* It has died. The writer's open waits for it, for longer than its client is waited for. */
static void slow_fiber(void *arg)
{
    struct run *run = arg;
    struct opener two[] = {{run->two, run->ino, WRITES, 10 * NS_PER_MS, NULL, 0, NULL},
                           {run->one, run->ino, RUNS, 50 * NS_PER_MS, NULL, 0, NULL}};
    const uint32_t winners = race(run, two, ARRAY_COUNT(two));
    EXPECT(winners == 1 || winners == 2);
    /* The file counts as read, so that failover_fiber waits for no reader. */
    const struct client_setattr read = {.valid = META_SET_ATIME,
                                        .atime = file_time_at(env_wall_ns() + 60 * NS_PER_S)};
    CHECK(client_setattr(run->one, &(struct client_cred){0}, run->ino, &read,
                         &(struct wire_attr){0}));
    run->done = true;
}

static void failover_fiber(void *arg)
{
    struct run *run = arg;
    CHECK(try(run, OPEN, META_READS));
    run->done = true;
}

static void refused_fiber(void *arg)
{
    struct run *run = arg;
    EXPECT(try(run, OPEN, WRITES) == -ETXTBSY);
    run->has_tried = true;
}

static void meet_a_third(struct run *run, struct sim_node *host)
{
    struct cluster *cluster = &run->cluster;
    struct sim_node *dying = cluster_host(cluster, 2), *late = cluster_host(cluster, 3);
    RUN_ON(dying, start_fiber);
    sim_node_crash(dying);
    RUN_ON(host, slow_fiber);
    RUN_ON(late, start_fiber);
    cluster_cut_off(cluster, late, true);
    cluster_crash(cluster, run->primary);
    RUN_ON(host, failover_fiber);
    reactor_spawn(sim_node_reactor(host), "refused", refused_fiber, run);
    (void)cluster_run_until_set(cluster->sim, &run->has_tried, 20 * NS_PER_MS);
    cluster_cut_off(cluster, late, false);
    EXPECT(cluster_run_until_set(cluster->sim, &run->has_tried, 10 * NS_PER_S));
}

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    cluster_start(&run->cluster, seed, 3, 2);
    struct sim_node *host = cluster_host(&run->cluster, 1);
    RUN_ON(host, workload);
    if (!run->failed)
        meet_a_third(run, host);
    const bool passed = !run->failed;
    if (asked || !passed)
        printf("seed %llu: %s %s %s\n", (unsigned long long)seed, passed ? "ok" : "FAILED",
               run->failed ? run->failed : "", error_name(run->error));
    cluster_free(&run->cluster);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 4, run_seed);
}

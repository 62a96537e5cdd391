/* SPDX-License-Identifier: MIT */
/* Goal: a volume with a schedule has the snapshots that the schedule says, whoever is primary.
 * Method: two hours pass after a schedule was set, a day ends among them, and servers die and come
 * back. In a cluster of its own, many volumes are due at once. Virtual time; arguments: seeds. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "client/client_volume.h"
#include "cluster.h"
#include "map/map.h"
#include "new_volume.h"

enum { NODES = 3, COPIES = 2, LIST_BYTES = 512, VOLUMES = 60, WIDE = 12 };
#define MINUTES_NS (60 * NS_PER_S)
#define WEEK_NS    ((int64_t)(7 * 24 * 60 * MINUTES_NS))

struct run {
    struct cluster cluster;
    uint64_t seed;
    struct sim_node *host;
    struct client *client;
    struct map_client *map;
    char list[LIST_BYTES];
    const struct wire_schedule *schedule;
    uint64_t volumes[VOLUMES];
    uint32_t begun, ended; /* volumes */
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static void set_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_place mine = {CFS_ROOT_INO, slice_of("mine", 4)};
    struct wire_schedule now;
    uint32_t silent;
    if (!run->client) {
        run->client = cluster_client(&run->cluster, &run->map);
        run->error = client_snapshot(run->client, &root, &mine, true, &silent);
    }
    if (run->error == 0)
        run->error = client_schedule(run->client, &root, CFS_ROOT_INO, run->schedule, &now);
    if (run->error == 0 && memcmp(&now, run->schedule, sizeof now) != 0)
        run->error = -EBADMSG;
    run->done = true;
}

/* The names of all snapshots, in the order in which they were taken. */
static void list_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr list;
    struct client_dir_page page;
    struct client_dirent entry;
    run->list[0] = 0;
    run->error = client_walk(run->client, &root, "/.snapshots", true, &list);
    const struct client_readdir what = {.dir = list.ino, .bytes = 4096};
    if (run->error == 0)
        run->error = client_readdir(run->client, &root, &what, &page);
    while (run->error == 0 && client_dir_next(&page, &entry) == 1) {
        size_t used = strlen(run->list);
        (void)snprintf(run->list + used, LIST_BYTES - used, "%.*s ", (int)entry.name.bytes,
                       (const char *)entry.name.data);
    }
    if (run->error == 0)
        client_dir_page_fini(&page);
    run->done = true;
}

static bool call(struct run *run, void (*fiber)(void *))
{
    run->done = false;
    return cluster_run_fiber(&run->cluster, run->host, fiber, run, &run->done) && run->error == 0;
}

static bool has(struct run *run, const char *wanted)
{
    if (call(run, list_fiber) && strcmp(run->list, wanted) == 0)
        return true;
    printf("error %s, snapshots: %s\n           wanted: %s\n", error_name(run->error), run->list,
           wanted);
    return false;
}

/* All wall clocks are set, and two minutes pass. */
static void set_clocks(struct run *run, int64_t jump_ns)
{
    for (uint32_t node = 0; node < NODES; node++)
        sim_node_jump_wall(run->cluster.members[node].sim_node, jump_ns);
    sim_run_for(run->cluster.sim, 2 * MINUTES_NS);
}

/* One server dies in each quarter of an hour. The wall clocks skip ten idle minutes of each. */
static void pass(struct run *run, uint64_t minutes)
{
    for (uint64_t i = 0; i < minutes; i += 15) {
        uint32_t index = (uint32_t)(i / 15 + run->seed) % NODES;
        cluster_power_off(&run->cluster, index);
        sim_run_for(run->cluster.sim, 5 * NS_PER_S);
        cluster_restart(&run->cluster, index);
        sim_run_for(run->cluster.sim, 3 * MINUTES_NS - 5 * NS_PER_S);
        set_clocks(run, 10 * MINUTES_NS);
    }
}

/* ---- many volumes ---------------------------------------------------------------------------- */

static void one_fiber(void *arg)
{
    static const struct wire_schedule hourly = {.keep = {1, 0, 0, 0}};
    struct run *run = arg;
    struct wire_schedule now;
    CHECK(client_schedule(run->client, &root, run->volumes[run->begun++], &hourly, &now));
    run->ended++;
}

/* Each attempt takes a number. */
static may_yield uint32_t attempts_of(struct run *run, uint32_t volume)
{
    struct wire_attr list = {0};
    struct client_dir_page page;
    struct client_dirent entry = {0};
    char path[32];
    (void)snprintf(path, sizeof path, "/v%u/.snapshots", volume);
    CHECK(client_walk(run->client, &root, path, true, &list));
    const struct client_readdir what = {.dir = list.ino, .bytes = 4096};
    CHECK(client_readdir(run->client, &root, &what, &page));
    if (run->failed)
        return 0;
    EXPECT(client_dir_next(&page, &entry) == 1);
    client_dir_page_fini(&page);
    return (uint32_t)entry.cookie - 1;
}

static void many_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr = {0};
    uint32_t attempts = 0;
    char name[16];
    run->client = cluster_client(&run->cluster, &run->map);
    for (uint32_t i = 0; i < VOLUMES; i++) {
        const int bytes = snprintf(name, sizeof name, "v%u", i);
        const struct client_place place = {CFS_ROOT_INO, slice_of(name, (size_t)bytes)};
        CHECK(new_volume(run->client, &place, 0755, &attr));
        run->volumes[i] = attr.ino;
    }
    fiber_sleep(15 * NS_PER_S);
    for (uint32_t i = 0; i < VOLUMES; i++)
        fiber_spawn("one", one_fiber, run);
    fiber_sleep(30 * NS_PER_S); /* a schedule tries again after a minute */
    EXPECT(run->ended == VOLUMES);
    for (uint32_t i = 0; i < VOLUMES; i++)
        attempts += attempts_of(run, i);
    printf("%u attempts\n", attempts);
    EXPECT(attempts <= VOLUMES + VOLUMES / 3);
    run->done = true;
}

static bool many_are_due(uint64_t seed)
{
    struct run *run = calloc(1, sizeof *run);
    cluster_start_wide(&run->cluster, seed, WIDE, COPIES, 2 * WIDE);
    RUN_ON(sim_node_new(run->cluster.sim, "10.0.0.100"), many_fiber);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

static bool run_seed(uint64_t seed, bool asked)
{
    static const struct wire_schedule two = {.keep = {2, 1, 0, 0}}, off = {{0}};
    (void)asked;
    struct run *run = calloc(1, sizeof *run);
    run->schedule = &two;
    run->seed = seed;
    cluster_start(&run->cluster, seed, NODES, COPIES);
    run->host = sim_node_new(run->cluster.sim, "10.0.0.100");
    bool passed = call(run, set_fiber); /* at 22:13 */
    sim_run_for(run->cluster.sim, 10 * NS_PER_S);
    passed = passed && has(run, "mine hourly-2023-11-14T22 daily-2023-11-14 ");
    pass(run, 60);
    passed = passed && has(run, "mine hourly-2023-11-14T22 daily-2023-11-14 hourly-2023-11-14T23 ");
    pass(run, 60);
    passed = passed && has(run, "mine hourly-2023-11-14T23 hourly-2023-11-15T00 daily-2023-11-15 ");
    run->schedule = &off;
    passed = passed && call(run, set_fiber);
    pass(run, 60);
    passed = passed && has(run, "mine hourly-2023-11-14T23 hourly-2023-11-15T00 daily-2023-11-15 ");
    run->schedule = &two;
    set_clocks(run, WEEK_NS); /* U3 */
    passed = passed && call(run, set_fiber);
    set_clocks(run, 0);
    passed = passed && has(run, "mine hourly-2023-11-15T00 hourly-2023-11-22T01 daily-2023-11-22 ");
    set_clocks(run, -WEEK_NS);
    passed = passed && has(run, "mine hourly-2023-11-22T01 hourly-2023-11-15T01 daily-2023-11-15 ");
    printf("%s seed %llu\n", passed ? "ok" : "FAILED", (unsigned long long)seed);
    cluster_free(&run->cluster);
    free(run);
    return passed && many_are_due(seed);
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 2, run_seed);
}

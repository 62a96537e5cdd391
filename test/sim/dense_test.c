/* SPDX-License-Identifier: MIT */
/* Goal: packed data lie on dense devices, groups on fast ones, and every byte stays readable while
 * devices of both kinds come, get full and die.
 * Method: four hosts with a fast device each write files that rest for a second and are packed as
 * 2+1. Then three of them get a small dense device. The cells have to move there. One dense device
 * dies for good, one fast one does for a while; then more is written than the dense ones can hold.
 * Maps and stores tell who has what. Virtual time; arguments: seeds (default: a fixed set). */
#include <stdio.h>
#include <stdlib.h>

#include "cluster.h"
#include "map/admin.h"
#include "node/node_internal.h"
#include "plain_file.h"

enum { HOSTS = 4, DENSE = 3, FILES = 24, FILES_MORE = 330, BYTES = 1 << 20 };
#define DENSE_BYTES (384 * MIB) /* of which some 150 are for data */
#define FULL_BYTES  (72 * MIB)  /* with less left, packs go elsewhere */
#define PATIENCE_NS (20 * NS_PER_S)
#define WAIT_NS     (300 * NS_PER_S)

struct run {
    struct cluster cluster;
    struct sim_node *host;
    struct map_client *map;
    struct client *client;
    /* wanted of main, which is outside of fibers */
    uint32_t add_next;   /* 1 + index of the host */
    uint32_t crash_next; /* 1 + index */
    uint32_t restart_next;
    uint32_t made;
    uint64_t on_dense; /* bytes, at the end */
    uint64_t on_fast;
    const char *failed;
    int error;
    bool done;
};

static bool is_dense(const struct run *run, uint32_t index)
{
    return run->cluster.members[index].dense;
}

static uint64_t packed_bytes(const struct run *run)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < run->cluster.node_count; i++) {
        struct data_packs packs;
        if (!run->cluster.members[i].node)
            continue;
        data_service_packs(run->cluster.members[i].node->data, &packs);
        bytes += packs.packed_bytes;
    }
    return bytes;
}

static uint64_t data_bytes(const struct run *run, bool dense)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < run->cluster.node_count; i++) {
        struct store_space space;
        if (!run->cluster.members[i].node || is_dense(run, i) != dense)
            continue;
        store_space(run->cluster.members[i].node->store, &space);
        bytes += space.data_bytes;
    }
    return bytes;
}

/* ---- what must come to pass ------------------------------------------------------------------ */

static bool all_packed(const struct run *run)
{
    return packed_bytes(run) >= run->made * (uint64_t)BYTES * 9 / 10;
}

/* Some cells are on the host that has no dense device. */
static bool fast_are_empty(const struct run *run)
{
    return data_bytes(run, false) < run->made * (uint64_t)BYTES;
}

static void tell(const struct run *run)
{
    printf("  %llu MiB packed\n", (unsigned long long)(packed_bytes(run) / MIB));
    for (uint32_t i = 0; i < run->cluster.node_count; i++) {
        const struct cluster_member *member = &run->cluster.members[i];
        struct store_space space;
        if (!member->node)
            continue;
        store_space(member->node->store, &space);
        printf("  node %u%s: %llu MiB of data, %llu free\n", member->id,
               member->dense ? ", dense" : "", (unsigned long long)(space.data_bytes / MIB),
               (unsigned long long)(space.free_bytes / MIB));
    }
}

static bool dense_is_full(const struct run *run)
{
    bool full = false;
    for (uint32_t i = 0; i < run->cluster.node_count; i++) {
        struct store_space space;
        if (!run->cluster.members[i].node || !is_dense(run, i))
            continue;
        store_space(run->cluster.members[i].node->store, &space);
        full |= space.free_bytes < FULL_BYTES;
    }
    return full;
}

static bool is_whole(const struct run *run)
{
    return cluster_is_whole(&run->cluster, run->map);
}

static void wait_until(struct run *run, bool (*holds)(const struct run *run), const char *what)
{
    const uint64_t end_ns = env_now_ns() + WAIT_NS;
    while (!run->failed && !holds(run) && env_now_ns() < end_ns)
        fiber_sleep(100 * NS_PER_MS);
    if (!run->failed && !holds(run)) {
        run->failed = what;
        run->error = -ETIME;
        tell(run);
    }
}

static void check_groups(struct run *run)
{
    const struct map_view *view = map_client_view(run->map);
    for (uint32_t i = 0; i < view->header->group_count; i++) {
        const struct map_group *group = &view->groups[i];
        for (uint32_t m = 0; m < group->member_count; m++)
            CHECK(map_view_node(view, group->members[m].node)->dense ? -EUCLEAN : 0);
    }
}

static void check_files(struct run *run)
{
    for (uint32_t i = 0; i < run->made && !run->failed; i++)
        CHECK(plain_file_check(run->client, i, BYTES));
}

static void write_files(struct run *run, uint32_t count)
{
    for (uint32_t i = 0; i < count && !run->failed; i++)
        CHECK(plain_file_make(run->client, run->made++, BYTES));
}

static void wait_main(struct run *run)
{
    while (run->add_next || run->crash_next || run->restart_next)
        fiber_sleep(NS_PER_MS);
}

/* ---- the run --------------------------------------------------------------------------------- */

static void set(struct run *run, enum map_volume_setting setting, uint64_t value)
{
    CHECK(map_client_set_volume(run->map, 0, setting, value, env_now_ns() + PATIENCE_NS));
}

static void work(void *arg)
{
    struct run *run = arg;
    run->client = cluster_client(&run->cluster, &run->map);
    wait_until(run, is_whole, "a cluster");
    set(run, MAP_VOLUME_REDUNDANCY, map_redundancy(2, 1));
    set(run, MAP_VOLUME_PACK_AFTER, 1);
    write_files(run, FILES);
    wait_until(run, all_packed, "the first files are packed");
    for (uint32_t i = 0; i < DENSE; i++) {
        run->add_next = 1 + i;
        wait_main(run);
    }
    wait_until(run, is_whole, "dense devices are there, and have their cells");
    wait_until(run, fast_are_empty, "the fast devices have room again");
    check_groups(run);
    check_files(run);

    run->crash_next = 1 + HOSTS; /* the first dense one, for good */
    wait_main(run);
    check_files(run);
    run->crash_next = 1 + HOSTS - 1; /* what it leads, others do now */
    wait_main(run);
    fiber_sleep(5 * NS_PER_S);
    run->restart_next = HOSTS;
    wait_main(run);
    CHECK(cluster_remove(&run->cluster, run->map, HOSTS));
    wait_until(run, is_whole, "the cells of a dead dense device are made anew");
    check_groups(run);

    write_files(run, FILES_MORE);
    wait_until(run, all_packed, "files are packed though dense devices are full");
    while (!run->failed && !dense_is_full(run) && run->made < 2 * FILES_MORE) {
        write_files(run, FILES); /* places are drawn, so it may take more */
        wait_until(run, all_packed, "further files are packed");
    }
    if (!dense_is_full(run))
        tell(run);
    CHECK(dense_is_full(run) ? 0 : -ENOSPC);
    check_files(run);
    check_groups(run);
    run->on_dense = data_bytes(run, true);
    run->on_fast = data_bytes(run, false);
    run->done = true;
}

static bool wants_something(void *context)
{
    struct run *run = context;
    return run->done || run->failed || run->add_next || run->crash_next || run->restart_next;
}

static void obey(struct run *run)
{
    const uint64_t usual = run->cluster.disk_bytes;
    run->cluster.disk_bytes = DENSE_BYTES;
    if (run->add_next)
        (void)cluster_add_dense(&run->cluster, run->add_next - 1);
    run->cluster.disk_bytes = usual;
    if (run->crash_next)
        cluster_crash(&run->cluster, run->crash_next - 1);
    if (run->restart_next)
        cluster_restart(&run->cluster, run->restart_next - 1);
    run->add_next = run->crash_next = run->restart_next = 0;
}

static bool run_seed(uint64_t seed, bool asked)
{
    (void)asked;
    struct run *run = calloc(1, sizeof *run);
    cluster_start(&run->cluster, seed, HOSTS, 2);
    run->host = sim_node_new(run->cluster.sim, "10.0.0.100");
    reactor_spawn(sim_node_reactor(run->host), "work", work, run);
    const uint64_t end_ns = sim_now_ns(run->cluster.sim) + 3600 * NS_PER_S;
    while (!run->done && !run->failed &&
           sim_run_until(run->cluster.sim, wants_something, run, end_ns))
        obey(run);
    const bool good = run->done && !run->failed;
    printf("%s seed %llu: %s%s%s, %u files, %llu MiB on dense devices, %llu MiB on fast ones\n",
           good ? "ok" : "FAILED", (unsigned long long)seed, run->failed ? run->failed : "",
           run->error ? " " : "", run->error ? error_name(run->error) : "", run->made,
           (unsigned long long)(run->on_dense / MIB), (unsigned long long)(run->on_fast / MIB));
    cluster_free(&run->cluster);
    free(run);
    return good;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 2, run_seed);
}

/* SPDX-License-Identifier: MIT */
/* Goal: a read that a truncation has overtaken shows no zeroes, though no server remembers the
 * truncation (client/op_read.c).
 * Method: one mount knows a file's size. Another one cuts the file, and new nodes take all groups.
 * Odd seeds: the read is on its way all that time. Even seeds: it begins afterwards, in a mount
 * that still believes the old size. Virtual time; arguments: seeds. */
#include <stdlib.h>

#include "client/client_internal.h"
#include "cluster.h"
#include "plain_file.h"

enum { NODES = 3, BYTES = 40000, LEFT = 5000 };

struct run {
    struct cluster cluster;
    struct client *writer;
    struct map_client *map;   /* the writer's */
    struct client_file *file; /* the reader's */
    uint64_t ino;
    bool believes;
    bool has_read;
    const char *failed;
    int error;
    bool done;
};

static const struct client_cred root = {.checked = true};

static void make_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr = {0};
    run->writer = cluster_client(&run->cluster, &run->map);
    CHECK(plain_file_make(run->writer, 0, BYTES));
    CHECK(client_lookup(run->writer, &root, CFS_ROOT_INO, slice_of("file0", 5), &attr));
    run->ino = attr.ino;
    fiber_sleep(10 * NS_PER_S); /* then the file has no writer, and the reader gets a lease */
    run->done = true;
}

static void open_fiber(void *arg)
{
    struct run *run = arg;
    struct map_client *map;
    const struct client_options options = {.hard = true,
                                           .believe_ns = run->believes ? 600 * NS_PER_S : 0};
    struct client *reader = cluster_client_as(&run->cluster, &options, &map);
    CHECK(client_open(reader, &root, run->ino, &run->file));
    CHECK(plain_file_check(reader, 0, BYTES));
    EXPECT(run->failed || known_size(run->file->inode));
    run->done = true;
}

static void read_fiber(void *arg)
{
    struct run *run = arg;
    struct client_data data = {0};
    CHECK(client_read(run->file, 0, BYTES, &data));
    EXPECT(data.bytes == LEFT);
    client_data_fini(&data);
    run->has_read = true;
}

static void cut_fiber(void *arg)
{
    struct run *run = arg;
    const struct client_setattr set = {.valid = META_SET_SIZE, .size = LEFT};
    struct wire_attr attr;
    CHECK(client_setattr(run->writer, &root, run->ino, &set, &attr));
    run->done = true;
}

static void drain_fiber(void *arg)
{
    struct run *run = arg;
    fiber_sleep(5 * NS_PER_S); /* the new nodes join */
    for (uint32_t i = 0; i < NODES; i++) {
        CHECK(cluster_drain(&run->cluster, run->map, i));
        while (!run->failed && !cluster_is_drained(&run->cluster, run->map, i))
            fiber_sleep(NS_PER_S);
    }
    run->done = true;
}

static void isolate(struct run *run, struct sim_node *host, bool on)
{
    for (uint32_t i = 0; i < NODES; i++)
        sim_partition(host, run->cluster.members[i].sim_node, on);
}

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    run->believes = seed % 2 == 0;
    cluster_start(&run->cluster, seed, NODES, 2);
    struct sim_node *writer = cluster_host(&run->cluster, 1);
    struct sim_node *reader = cluster_host(&run->cluster, 2);
    RUN_ON(writer, make_fiber);
    RUN_ON(reader, open_fiber);
    if (!run->failed && !run->believes) {
        isolate(run, reader, true);
        reactor_spawn(sim_node_reactor(reader), "read", read_fiber, run);
    }
    RUN_ON(writer, cut_fiber);
    for (uint32_t i = 0; i < NODES; i++)
        (void)cluster_add_node(&run->cluster);
    RUN_ON(writer, drain_fiber);
    isolate(run, reader, false);
    if (!run->failed && run->believes)
        reactor_spawn(sim_node_reactor(reader), "read", read_fiber, run);
    sim_run_for(run->cluster.sim, 30 * NS_PER_S);
    EXPECT(run->has_read);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 4, run_seed);
}

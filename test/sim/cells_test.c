/* SPDX-License-Identifier: MIT */
/* Goal: parts of packs that a live server has lost are made anew, though nobody reads them and the
 * server does not know it.
 * Method: files are packed on four nodes, as 2+1. Then the rows of all cells on one node are
 * deleted behind its back. In every second seed that happens when all have been asked for their
 * cells, and the node's process starts anew. The node must have its cells again. In the end another
 * node dies, and everything is read.
 * A node loses the end of its journal, and a row of a cell comes back whose block has other bytes.
 * Its replicas must be invalid, even if it loses power as soon as it has started.
 * Two races follow: a pack goes under its reader, and all power is lost when a cell is sent.
 * Virtual time; arguments: seeds. */
#include <stdio.h>
#include <stdlib.h>

#include "base/errors.h"
#include "cluster_fsck.h"
#include "data/packed.h"
#include "env/reactor_internal.h"
#include "group/group_internal.h"
#include "map/admin.h"
#include "node/node_internal.h"
#include "plain_file.h"
#include "store/store_internal.h"

enum { NODES = 4, COPIES = 2, FILES = 12, FILE_BYTES = 1500000, LIST_MAX = 512 };
#define PATIENCE_NS (20 * NS_PER_S)
#define ASKED_NS    (100 * NS_PER_S) /* all hosts have been asked once by then */
#define AGAIN_NS    (200 * NS_PER_S) /* and once more, and what they lack was made anew */

struct run {
    struct cluster cluster;
    struct sim_node *host;
    struct client *client;
    struct map_client *map;
    uint32_t victim;        /* index */
    uint32_t cells;         /* that it has */
    uint32_t group;         /* that it leads */
    uint64_t cell_block;    /* on its disk: of a cell that was deleted, */
    uint64_t journal_block; /* and of the entry that says so */
    bool deletes;
    bool cell_sent;
    const char *failed;
    int error;
    bool done;
};

static void fill_fiber(void *arg)
{
    struct run *run = arg;
    run->client = cluster_client(&run->cluster, &run->map);
    for (uint32_t i = 0; i < FILES && !run->failed; i++)
        CHECK(plain_file_make(run->client, i, FILE_BYTES));
    CHECK(map_client_set_volume(run->map, 0, MAP_VOLUME_REDUNDANCY, map_redundancy(2, 1),
                                env_now_ns() + PATIENCE_NS));
    CHECK(map_client_set_volume(run->map, 0, MAP_VOLUME_PACK_AFTER, 1, env_now_ns() + PATIENCE_NS));
    run->done = true;
}

static void add_fiber(void *arg)
{
    struct run *run = arg;
    CHECK(plain_file_make(run->client, FILES, FILE_BYTES));
    run->done = true;
}

static void read_fiber(void *arg)
{
    struct run *run = arg;
    for (uint32_t i = 0; i < FILES && !run->failed; i++)
        CHECK(plain_file_check(run->client, i, FILE_BYTES));
    run->done = true;
}

/* On the victim: count its cells, or delete them. */
static void cells_fiber(void *arg)
{
    struct run *run = arg;
    struct data_service *data = run->cluster.members[run->victim].node->data;
    struct data_key from = data_key_make(DATA_GROUP_CELLS, (struct file_id){0}, 0);
    struct file_id *files = malloc(LIST_MAX * sizeof files[0]);
    int count;
    run->cells = 0;
    while ((count = data_look_files(data, &from, files, LIST_MAX)) > 0) {
        for (int i = 0; i < count && run->deletes; i++)
            CHECK(cell_delete(data, files[i]));
        run->cells += (uint32_t)count;
    }
    CHECK(count);
    free(files);
    run->done = true;
}

static void step(struct run *run, struct sim_node *host, fiber_fn fn)
{
    if (!run->failed && !cluster_run_fiber(&run->cluster, host, fn, run, &run->done))
        CHECK(-ERR_TIMED_OUT);
}

static uint32_t cells(struct run *run, bool deletes)
{
    run->deletes = deletes;
    step(run, run->cluster.members[run->victim].sim_node, cells_fiber);
    return run->cells;
}

/* ---- a damaged journal ----------------------------------------------------------------------- */

/* On the victim: delete one cell. */
static void delete_one_fiber(void *arg)
{
    struct run *run = arg;
    struct data_service *data = run->cluster.members[run->victim].node->data;
    struct store *store = data->store;
    struct data_key from = data_key_make(DATA_GROUP_CELLS, (struct file_id){0}, 0);
    struct data_io *io = data_io_take(data);
    struct buf *block = buf_new(DATA_BLOCK_BYTES);
    *io = (struct data_io){.group = DATA_GROUP_CELLS, .blocks = 1, .data = block->data};
    CHECK(data_look_files(data, &from, &io->file, 1) - 1);
    CHECK(data_read_applied(data, io));
    const uint64_t first = store->disk->part_offset / STORE_BLOCK_BYTES; /* not 0 if encrypted */
    run->cell_block = first + io->runs[0].extent.block;
    run->journal_block =
        first + segment_block(store, store->journal.segment) + store->journal.block;
    CHECK(cell_delete(data, io->file));
    CHECK(store_wait_durable(store, store->journal.next_lsn - 1));
    data_io_give(data, io);
    buf_put(block);
    run->done = true;
}

static bool has_started(void *context)
{
    return ((const struct cluster_member *)context)->done;
}

static bool has_scrubbed(void *context)
{
    return !cluster_owes_scrub(context);
}

static void restart_without_valid_replicas(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    struct cluster_member *victim = &run->cluster.members[run->victim];
    cluster_restart(&run->cluster, run->victim);
    const bool started = sim_run_until(sim, has_started, victim, sim_now_ns(sim) + PATIENCE_NS);
    assert(started && victim->result == 0);
    struct htable *groups = &victim->node->host->groups;
    for (struct htable_node *at = htable_walk(groups, NULL); at; at = htable_walk(groups, at))
        CHECK(container_of(at, struct group, node)->valid ? -ERR_CORRUPT_DISK : 0);
}

/* again: power fails before the node has told anybody of the cell. */
static void lose_a_deletion(struct run *run, bool again)
{
    struct cluster *cluster = &run->cluster;
    const struct cluster_member *victim = &cluster->members[run->victim];
    struct fsck_counts counts;
    step(run, victim->sim_node, delete_one_fiber);
    cluster_crash(cluster, run->victim);
    sim_disk_poke(cluster->sim, victim->disk, run->cell_block * STORE_BLOCK_BYTES, "reused", 6);
    sim_disk_break(cluster->sim, victim->disk, run->journal_block * STORE_BLOCK_BYTES,
                   STORE_BLOCK_BYTES);
    restart_without_valid_replicas(run);
    if (again) {
        cluster_power_off(cluster, run->victim);
        restart_without_valid_replicas(run);
    }
    const uint64_t end_ns = sim_now_ns(cluster->sim) + (again ? ASKED_NS : PATIENCE_NS);
    CHECK(sim_run_until(cluster->sim, has_scrubbed, cluster, end_ns) ? 0 : -ETIMEDOUT);
    sim_run_for(cluster->sim, 2 * NS_PER_S); /* the last changes reach the disks */
    CHECK(cluster_fsck(cluster, true, &counts) == 0 ? 0 : -ERR_CORRUPT_DATA);
}

/* ---- races ----------------------------------------------------------------------------------- */

/* On a primary: find a packed block, have its pack made anew, and only then read it. */
static void slow_reader_fiber(void *arg)
{
    struct run *run = arg;
    struct data_service *data = run->cluster.members[run->victim].node->data;
    struct data_key from = data_key_make(run->group, (struct file_id){0}, 0);
    struct data_io *io = data_io_take(data);
    struct buf *block = buf_new(DATA_BLOCK_BYTES);
    struct disk_data_pack pack;
    *io = (struct data_io){.group = run->group, .blocks = 1, .data = block->data, .looked = true};
    CHECK(data_look_files(data, &from, &io->file, 1) - 1);
    CHECK(data_look_range(data, io));
    const uint64_t number = io->runs[0].extent.block & ~DATA_PACKED;
    CHECK(data_pack_look(data, run->group, number, &pack) - 1);
    CHECK(map_client_set_volume(data->asker.map, 0, MAP_VOLUME_SQUEEZE, 1 + MAP_SQUEEZE_LZ4,
                                env_now_ns() + PATIENCE_NS));
    while (data_pack_look(data, run->group, number, &pack) == 1)
        fiber_sleep(NS_PER_S);
    CHECK(data_read(data, io));
    data_io_give(data, io);
    buf_put(block);
    run->done = true;
}

static void choose_fiber(void *arg)
{
    struct run *run = arg;
    struct wire_attr attr = {0};
    CHECK(client_lookup(run->client, &(struct client_cred){0}, CFS_ROOT_INO, slice_of("file0", 5),
                        &attr));
    const struct map_group *group =
        map_view_of_object(map_client_view(run->map), attr_object(&attr, 0), 0);
    run->group = group->id;
    run->victim = group->primary - 1;
    run->done = true;
}

static void note_cell(void *context, struct rpc_request *request)
{
    struct run *run = context;
    run->cell_sent = true;
    rpc_reply_status(request, -EIO);
}

static bool is_cell_sent(void *context)
{
    return ((struct run *)context)->cell_sent;
}

/* The disks must know the pack of that cell. */
static void lose_power_with_a_cell(struct run *run)
{
    struct sim *sim = run->cluster.sim;
    struct fsck_counts before, after;
    sim_run_for(sim, PATIENCE_NS);
    (void)cluster_fsck(&run->cluster, false, &before);
    for (uint32_t i = 0; i < NODES; i++) {
        const struct cluster_member *member = &run->cluster.members[i];
        struct sim_disk_config slow = *sim_disk_config(sim, member->disk);
        slow.write_min_ns = slow.write_max_ns = 20 * NS_PER_MS;
        sim_disk_configure(sim, member->disk, &slow);
        rpc_unregister(member->node->rpc, RPC_CELL_PUT);
        rpc_register(member->node->rpc, RPC_CELL_PUT, note_cell, run);
    }
    step(run, run->host, add_fiber);
    CHECK(sim_run_until(sim, is_cell_sent, run, sim_now_ns(sim) + ASKED_NS) - 1);
    for (uint32_t i = 0; i < NODES; i++)
        cluster_power_off(&run->cluster, i);
    (void)cluster_fsck(&run->cluster, false, &after);
    CHECK(after.packs > before.packs ? 0 : -ENOENT);
}

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    const bool restarts = seed % 2 == 0;
    (void)asked;
    cluster_start(&run->cluster, seed, NODES, COPIES);
    run->host = sim_node_new(run->cluster.sim, "10.0.0.100");
    run->victim = (uint32_t)(seed / 2 % NODES);
    step(run, run->host, fill_fiber);
    sim_run_for(run->cluster.sim, restarts ? ASKED_NS : PATIENCE_NS);
    const uint32_t before = cells(run, true);
    if (restarts) {
        sim_run_for(run->cluster.sim, PATIENCE_NS); /* the deletion is durable */
        cluster_crash(&run->cluster, run->victim);
        cluster_restart(&run->cluster, run->victim);
    }
    sim_run_for(run->cluster.sim, AGAIN_NS);
    const uint32_t after = cells(run, false);
    if (!run->failed && (before == 0 || after < before))
        run->failed = "cells are missing";
    lose_a_deletion(run, restarts);
    cluster_crash(&run->cluster, (run->victim + 1) % NODES);
    step(run, run->host, read_fiber);
    cluster_restart(&run->cluster, (run->victim + 1) % NODES);
    sim_run_for(run->cluster.sim, PATIENCE_NS);
    step(run, run->host, choose_fiber);
    step(run, run->cluster.members[run->victim].sim_node, slow_reader_fiber);
    lose_power_with_a_cell(run);
    printf("%u cells lost, %u there later\n", before, after);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 2, run_seed);
}

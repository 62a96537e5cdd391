/* SPDX-License-Identifier: MIT */
/* Goal: a volume for which nobody has chosen a redundancy has packs of the shape that its servers
 * can keep. As servers go, packs stay while the others can have all parts, and are made anew in
 * another shape before that ends. At no time do they survive fewer losses than two.
 * Meanwhile the nodes tell how much is left to be done, how fast it goes, and what cannot be done.
 * Method: seven nodes, of which two are away for a while; then six, then five, each drained and
 * removed. After each step, all packs are looked at, and all files are read. Virtual time;
 * argument: a seed. */
#include <stdio.h>
#include <stdlib.h>

#include "base/crc32c.h"
#include "base/errors.h"
#include "client/client_volume.h"
#include "cluster.h"
#include "data/packed.h"
#include "map/admin.h"
#include "node/node_internal.h"
#include "plain_file.h"

enum { NODES = 7, LEFT = 5, COPIES = 3, FILES = 12, FILE_BYTES = 1500000 };
#define PATIENCE_NS (20 * NS_PER_S)
#define REST_NS     (60 * NS_PER_S)
#define DRAIN_NS    (500 * NS_PER_S)
#define STEP_NS     (2 * NS_PER_MS) /* a small pack takes no more */

struct run {
    struct cluster cluster;
    struct sim_node *host;
    struct client *client;
    struct map_client *map;
    uint32_t nodes;  /* that are left */
    uint32_t away;   /* of them, the last ones */
    uint32_t looks;  /* at this member */
    uint32_t narrow; /* packs with one cell of data */
    uint32_t wide;
    struct data_packs now, most; /* watch_fiber */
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
    CHECK(map_client_set_volume(run->map, 0, MAP_VOLUME_PACK_AFTER, 1, env_now_ns() + PATIENCE_NS));
    run->done = true;
}

static void read_fiber(void *arg)
{
    struct run *run = arg;
    for (uint32_t i = 0; i < FILES && !run->failed; i++)
        CHECK(plain_file_check(run->client, i, FILE_BYTES));
    run->done = true;
}

/* As a primary does that has the map from before the drain (C6 in data/cell.c). */
static may_yield int put_late(struct run *run, uint32_t index)
{
    const struct wire_cell_put_req body = {.cell = {.id = {.pack = 1000, .group = 1}, .blocks = 1}};
    struct buf *block = buf_new(DATA_BLOCK_BYTES);
    memset(block->data, 'c', DATA_BLOCK_BYTES);
    const uint32_t crc = crc32c(0, block->data, DATA_BLOCK_BYTES);
    struct rpc_call call = {.type = RPC_CELL_PUT,
                            .body = &body,
                            .tail = {slice_of(&crc, sizeof crc)},
                            .payload = {block, 0, DATA_BLOCK_BYTES},
                            .deadline_ns = env_now_ns() + PATIENCE_NS};
    struct net_addr addr;
    map_node_addr(&run->cluster.map_nodes[index], &addr);
    const int result = rpc_call(client_asker(run->client)->rpc, &addr, &call);
    rpc_call_fini(&call);
    buf_put(block);
    return result;
}

/* Take the last node out, once it has nothing that anybody needs. */
static void drain_fiber(void *arg)
{
    struct run *run = arg;
    const uint32_t last = run->nodes - 1;
    const struct data_service *data = run->cluster.members[last].node->data;
    const uint64_t end_ns = env_now_ns() + DRAIN_NS;
    CHECK(cluster_drain(&run->cluster, run->map, last));
    while (
        !run->failed && env_now_ns() < end_ns &&
        (!cluster_is_drained(&run->cluster, run->map, last) || data_service_cells_left(data) > 0))
        fiber_sleep(NS_PER_S);
    CHECK(data_service_cells_left(data) > 0 ? -ENOTEMPTY : 0);
    CHECK(put_late(run, last) == -ERR_BUSY ? 0 : -EEXIST);
    if (!run->failed)
        CHECK(cluster_remove(&run->cluster, run->map, last));
    run->nodes--;
    run->done = true;
}

static void note_pack(struct run *run, const struct disk_data_pack *pack)
{
    if (pack->live == 0)
        return;
    CHECK(pack->parity >= COPIES - 1 && pack->data + pack->parity <= run->nodes ? 0 : -EUCLEAN);
    run->narrow += pack->data == 1;
    run->wide += pack->data > 1;
}

/* All packs of which the member has a row. */
static void look_fiber(void *arg)
{
    struct run *run = arg;
    const struct node *node = run->cluster.members[run->looks].node;
    const struct map_view *view = map_client_view(node->map);
    const uint32_t last = view->header->group_count;
    for (uint32_t group = 1; group <= last && !run->failed; group++) {
        const struct data_key from = data_pack_key(group, 0);
        const struct data_key end = data_pack_key(group, UINT64_MAX);
        struct store_iter *iter = store_iter_new(node->store);
        struct disk_data_pack pack;
        struct slice key, value;
        uint64_t number;
        int result;
        store_iter_seek(iter, data_key_slice(&from));
        while ((result = store_iter_next(iter, data_key_slice(&end), &key, &value)) == 1) {
            CHECK(data_pack_parse(key, value, &number, &pack));
            note_pack(run, &pack);
        }
        CHECK(result);
        store_iter_free(iter);
    }
    run->done = true;
}

static void step(struct run *run, struct sim_node *host, fiber_fn fn)
{
    if (!run->failed && !cluster_run_fiber(&run->cluster, host, fn, run, &run->done))
        CHECK(-ERR_TIMED_OUT);
}

/* What the nodes tell now, all together. */
static struct data_packs told(const struct run *run)
{
    struct data_packs all = {0}, one;
    for (uint32_t i = 0; i + run->away < run->nodes; i++) {
        data_service_packs(run->cluster.members[i].node->data, &one);
        all.missing += one.missing;
        all.homeless += one.homeless;
        all.hosts_needed = MAX(all.hosts_needed, one.hosts_needed);
        all.pack_left_bytes += one.pack_left_bytes;
        all.mend_left_bytes += one.mend_left_bytes;
        all.pack_rate += one.pack_rate;
        all.mend_rate += one.mend_rate;
    }
    return all;
}

/* The most of each for a while, and what it is in the end. */
static void watch_fiber(void *arg)
{
    struct run *run = arg;
    struct data_packs *most = &run->most;
    *most = (struct data_packs){0};
    for (const uint64_t end_ns = env_now_ns() + REST_NS; env_now_ns() < end_ns;) {
        fiber_sleep(STEP_NS);
        run->now = told(run);
        most->homeless = MAX(most->homeless, run->now.homeless);
        most->hosts_needed = MAX(most->hosts_needed, run->now.hosts_needed);
        most->pack_left_bytes = MAX(most->pack_left_bytes, run->now.pack_left_bytes);
        most->mend_left_bytes = MAX(most->mend_left_bytes, run->now.mend_left_bytes);
        most->pack_rate = MAX(most->pack_rate, run->now.pack_rate);
        most->mend_rate = MAX(most->mend_rate, run->now.mend_rate);
    }
    run->done = true;
}

/* One of seven is away: the others can have all cells. Then one more is. */
static void lose_two(struct run *run)
{
    run->away = 1;
    cluster_crash(&run->cluster, run->nodes - 1);
    step(run, run->host, watch_fiber);
    if (!run->failed && (run->most.mend_left_bytes == 0 || run->most.mend_rate == 0))
        run->failed = "nobody tells that cells are made anew";
    if (!run->failed && (run->now.missing > 0 || run->most.homeless > 0))
        run->failed = "cells are missing though there is a node for them";
    run->away = 2;
    cluster_crash(&run->cluster, run->nodes - 2);
    step(run, run->host, watch_fiber);
    if (!run->failed && (run->now.homeless == 0 || run->now.hosts_needed != 6))
        run->failed = "nobody tells that nodes are needed";
    for (; run->away > 0; run->away--)
        cluster_restart(&run->cluster, run->nodes - run->away);
    sim_run_for(run->cluster.sim, PATIENCE_NS);
    step(run, run->host, watch_fiber);
    if (!run->failed && (run->now.homeless > 0 || run->now.mend_left_bytes > 0))
        run->failed = "cells are missing for good";
}

static void look(struct run *run, bool wide)
{
    run->narrow = run->wide = 0;
    for (run->looks = 0; run->looks < run->nodes; run->looks++)
        step(run, run->cluster.members[run->looks].sim_node, look_fiber);
    if (!run->failed && (wide ? run->wide == 0 || run->narrow > 0 : run->wide > 0))
        run->failed = "packs have another shape than they should";
    step(run, run->host, read_fiber);
    printf("%u nodes: %u rows of packs over many, %u of mirrored ones\n", run->nodes, run->wide,
           run->narrow);
}

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    (void)asked;
    cluster_start(&run->cluster, seed, NODES, COPIES);
    run->host = sim_node_new(run->cluster.sim, "10.0.0.100");
    run->nodes = NODES;
    step(run, run->host, fill_fiber);
    step(run, run->host, watch_fiber);
    if (!run->failed && (run->most.pack_left_bytes == 0 || run->most.pack_rate == 0))
        run->failed = "nobody tells that files are being packed";
    look(run, true);
    lose_two(run);
    while (run->nodes > LEFT && !run->failed) {
        step(run, run->host, drain_fiber);
        sim_run_for(run->cluster.sim, REST_NS);
        look(run, run->nodes > LEFT);
    }
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, 1, run_seed);
}

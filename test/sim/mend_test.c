/* SPDX-License-Identifier: MIT */
/* Goal: a primary mends what can be mended, however much else there is to do (data/pack_keep.c).
 * Method: real packs in such numbers would take too long. So rows of packs are put into the store
 * of a primary behind its group's back. Their cells have one block of zeroes. Each seed is one
 * case. Virtual time; arguments: seeds. */
#include <stdio.h>
#include <stdlib.h>

#include "base/mem.h"
#include "cluster.h"
#include "data/packer.h"
#include "group/job.h"
#include "map/admin.h"
#include "node/node_internal.h"

enum { NODES = 3, COPIES = 2, MANY = 4200 /* more than a look takes */, NOBODY = 900 };
#define PATIENCE_NS (20 * NS_PER_S)
#define ASKED_NS    (100 * NS_PER_S) /* after that, nobody asks for cells for a day */

struct run {
    struct cluster cluster;
    struct map_client *map;
    struct data_service *data; /* of the primary */
    uint32_t primary;          /* ids of nodes */
    uint32_t other;
    uint32_t third;
    uint32_t groups[2]; /* that it leads, in the order of its looks */
    uint64_t slow_ns;   /* after which the third node refuses a cell */
    uint32_t refused;   /* cells */
    uint32_t taken;     /* by the other node */
    uint32_t dense;     /* index */
    const char *failed;
    int error;
    bool done;
};

/* ---- packs that are made up ------------------------------------------------------------------ */

/* Packs are numbered by records, so the group needs that many. */
static may_yield void count_up(struct run *run, uint32_t id, uint64_t seq)
{
    struct group *group = group_find(run->data->host, id);
    while (group_end(group).seq < seq && !run->failed) {
        struct data_change change = data_change_own(run->data, group, group_epoch(group));
        CHECK(data_pack_append(&change, UINT32_MAX, &(struct disk_data_pack){0}));
    }
}

/* One cell of data, and parity on the other targets. These end with 0. */
static may_yield void put_packs(struct run *run, uint32_t group, uint64_t first, uint32_t count,
                                const uint32_t *targets)
{
    struct disk_data_pack row = {.live = 1, .filled = 1, .bytes = DATA_BLOCK_BYTES, .data = 1};
    for (uint8_t c = 0; targets[c] != 0; c++) {
        row.targets[c] = (uint16_t)targets[c];
        row.parity = c;
    }
    count_up(run, group, first + count);
    for (uint64_t number = first; number < first + count; number++) {
        const struct data_key key = data_pack_key(group, number);
        struct store_batch batch;
        CHECK(store_reserve(run->data->store, 0, STORE_GROWS));
        store_batch_init(&batch);
        store_batch_put(&batch, data_key_slice(&key), slice_of(&row, sizeof row));
        (void)store_commit(run->data->store, &batch);
        store_batch_fini(&batch);
    }
    data_group_of(run->data, group)->keeping.map = 0;
}

/* The same, and the primary has their first cells. */
static may_yield void put_readable(struct run *run, uint32_t group, uint64_t first, uint32_t count,
                                   uint32_t second)
{
    struct buf *zeroes = buf_new(DATA_BLOCK_BYTES);
    memset(zeroes->data, 0, DATA_BLOCK_BYTES);
    for (uint64_t number = first; number < first + count; number++)
        CHECK(cell_put(run->data, run->primary, &(struct cell_id){number, group, 0}, 0,
                       (struct buf_slice){zeroes, 0, DATA_BLOCK_BYTES}, NULL));
    buf_put(zeroes);
    put_packs(run, group, first, count, (uint32_t[]){run->primary, second, 0});
}

/* Can the second cell be read where the row says? */
static may_yield bool is_whole(struct run *run, uint32_t group, uint64_t number)
{
    struct disk_data_pack row;
    uint8_t block[DATA_BLOCK_BYTES];
    return data_pack_look(run->data, group, number, &row) == 1 &&
           cell_get(run->data, row.targets[1], &(struct cell_id){number, group, 1}, 0, 1, block) ==
               0;
}

/* ---- steps ----------------------------------------------------------------------------------- */

static struct sim_node *host_of(const struct run *run, uint32_t id)
{
    return run->cluster.members[cluster_index_of(&run->cluster, id)].sim_node;
}

static struct data_service *data_of(const struct run *run, uint32_t id)
{
    return run->cluster.members[cluster_index_of(&run->cluster, id)].node->data;
}

static void refuse_slowly(void *context, struct rpc_request *request)
{
    struct run *run = context;
    run->refused++;
    fiber_sleep(run->slow_ns);
    rpc_reply_status(request, -EIO);
}

/* From now on, each look at the first group takes that long. It uses the group's first pack. */
static may_yield void slow_down(struct run *run, uint64_t slow_ns)
{
    run->slow_ns = slow_ns;
    rpc_unregister(data_of(run, run->third)->rpc, RPC_CELL_PUT);
    rpc_register(data_of(run, run->third)->rpc, RPC_CELL_PUT, refuse_slowly, run);
    put_readable(run, run->groups[0], 1, 1, run->third);
    (void)data_pack_damaged(data_group_of(run->data, run->groups[0]), 1, 1);
}

static void choose_fiber(void *arg)
{
    struct run *run = arg;
    uint32_t found = 0;
    (void)cluster_client(&run->cluster, &run->map);
    while (!cluster_is_balanced(&run->cluster, run->map))
        fiber_sleep(NS_PER_S);
    for (uint32_t i = 0; i < NODES && found < 2; i++) {
        uint64_t count;
        run->data = run->cluster.members[i].node->data;
        run->primary = run->cluster.members[i].id;
        run->other = run->cluster.members[(i + 1) % NODES].id;
        run->third = run->cluster.members[(i + 2) % NODES].id;
        struct htable_node **nodes = htable_nodes(&run->data->groups, &count);
        found = 0;
        for (uint64_t g = 0; g < count && found < 2; g++) {
            const uint32_t id = container_of(nodes[g], struct data_group, node)->id;
            const struct map_group *group = map_view_group(map_client_view(run->map), id);
            if (group && group->primary == run->primary)
                run->groups[found++] = id;
        }
        mem_free(nodes);
    }
    EXPECT(found == 2);
    run->data->packs = true;
    run->done = true;
}

/* ---- cases ----------------------------------------------------------------------------------- */

/* Many packs have no host for a cell, and as many cannot be read. Two packs lie behind them. */
static void blocked_fiber(void *arg)
{
    struct run *run = arg;
    const uint32_t group = run->groups[0], last = 2 * MANY + 1;
    put_packs(run, group, 1, MANY, (uint32_t[]){run->primary, run->other, run->third, NOBODY, 0});
    put_packs(run, group, 1 + MANY, MANY, (uint32_t[]){NOBODY, NOBODY + 1, 0});
    put_readable(run, group, last, 1, NOBODY);
    put_readable(run, group, last + 1, 1, run->other);
    (void)data_pack_damaged(data_group_of(run->data, group), last + 1, 1);
    fiber_sleep(PATIENCE_NS);
    EXPECT(is_whole(run, group, last));
    EXPECT(is_whole(run, group, last + 1));
    EXPECT(!data_packs_kept(run->data, group, map_client_view(run->map)->header->version));
    run->done = true;
}

static void behind_blocked(struct run *run)
{
    RUN_ON(host_of(run, run->primary), blocked_fiber);
}

/* A live host lacks many cells. The first round of questions is at 60 s. */
static void lost_fiber(void *arg)
{
    enum { LOST = 200 };
    struct run *run = arg;
    put_readable(run, run->groups[0], 1, LOST, run->other);
    fiber_sleep(80 * NS_PER_S);
    for (uint32_t number = LOST; number > 0; number--)
        EXPECT(is_whole(run, run->groups[0], number));
    run->done = true;
}

static void many_lost(struct run *run)
{
    RUN_ON(host_of(run, run->primary), lost_fiber);
}

/* More cells are lost than a primary notes, and none can be made. */
static void countless_fiber(void *arg)
{
    struct run *run = arg;
    struct data_packs packs;
    put_packs(run, run->groups[0], 1, MANY, (uint32_t[]){run->primary, 0});
    fiber_sleep(80 * NS_PER_S);
    data_service_packs(run->data, &packs);
    EXPECT(packs.missing == MANY);
    run->done = true;
}

static void too_many_lost(struct run *run)
{
    RUN_ON(host_of(run, run->primary), countless_fiber);
}

/* The primary's list is full when a scrub finds damage. A slow look keeps the list full. */
static void full_list_fiber(void *arg)
{
    struct run *run = arg;
    const uint32_t group = run->groups[1];
    fiber_sleep(ASKED_NS);
    put_readable(run, group, 1, 1, run->other);
    slow_down(run, 8 * NS_PER_S);
    while (run->refused == 0)
        fiber_sleep(10 * NS_PER_MS);
    for (uint64_t number = 2; data_pack_damaged(data_group_of(run->data, group), number, 0);)
        number++;
    run->done = true;
}

static void scrub_fiber(void *arg)
{
    struct run *run = arg;
    const struct data_key key =
        data_key_make(DATA_GROUP_CELLS, cell_file(&(struct cell_id){1, run->groups[1], 1}), 0);
    cell_damaged(data_of(run, run->other), data_key_slice(&key));
    run->done = true;
}

static void mended_fiber(void *arg)
{
    struct run *run = arg;
    fiber_sleep(6 * PATIENCE_NS);
    EXPECT(is_whole(run, run->groups[1], 1));
    run->done = true;
}

static void damage_refused(struct run *run)
{
    RUN_ON(host_of(run, run->primary), full_list_fiber);
    RUN_ON(host_of(run, run->other), scrub_fiber);
    RUN_ON(host_of(run, run->primary), mended_fiber);
}

static void idle_fiber(void *arg)
{
    struct run *run = arg;
    fiber_sleep(ASKED_NS);
    put_readable(run, run->groups[1], 1, 1, run->cluster.members[run->dense].id);
    fiber_sleep(PATIENCE_NS);
    slow_down(run, 9 * NS_PER_S);
    while (run->refused == 0)
        fiber_sleep(10 * NS_PER_MS);
    run->done = true;
}

static void moved_fiber(void *arg)
{
    struct run *run = arg;
    struct disk_data_pack row = {0};
    CHECK(data_pack_look(run->data, run->groups[1], 1, &row));
    EXPECT(row.targets[1] != run->cluster.members[run->dense].id);
    run->done = true;
}

/* A dense device dies while the primary is busy with the group before the one that has a cell
 * there. */
static void death_in_a_look(struct run *run)
{
    run->dense = cluster_add_dense(&run->cluster, cluster_index_of(&run->cluster, run->other));
    sim_run_for(run->cluster.sim, PATIENCE_NS);
    RUN_ON(host_of(run, run->primary), idle_fiber);
    cluster_crash(&run->cluster, run->dense);
    sim_run_for(run->cluster.sim, 10 * NS_PER_S);
    run->slow_ns = 0;
    sim_run_for(run->cluster.sim, 6 * PATIENCE_NS);
    RUN_ON(host_of(run, run->primary), moved_fiber);
}

enum { STEP_S = 4 };

/* The other node takes a cell, and the rate is charged as if that were a large one. */
static void put_dearly(void *context, struct rpc_request *request)
{
    struct run *run = context;
    group_job_charge(run->data->host, MAP_JOB_REBUILD, STEP_S * MIB);
    run->taken++;
    rpc_reply(request, 0, &(struct wire_cell_rep){0}, (struct slice){0}, (struct buf_slice){0});
}

/* The rate allows a cell in STEP_S, and a look takes a second. Packs are 1+2: their third cell can
 * go only to the other node. */
static void rate_fiber(void *arg)
{
    enum { PACKS = 60, STEPS = 40 };
    struct run *run = arg;
    CHECK(map_client_order_job(run->data->asker.map, MAP_JOB_REBUILD, MAP_JOB_RATE, 1,
                               env_now_ns() + PATIENCE_NS));
    fiber_sleep(ASKED_NS);
    put_readable(run, run->groups[1], 1, PACKS, run->third);
    rpc_unregister(data_of(run, run->other)->rpc, RPC_CELL_PUT);
    rpc_register(data_of(run, run->other)->rpc, RPC_CELL_PUT, put_dearly, run);
    slow_down(run, NS_PER_S);
    put_packs(run, run->groups[1], 1, PACKS, (uint32_t[]){run->primary, run->third, NOBODY, 0});
    fiber_sleep(STEPS * STEP_S * NS_PER_S);
    printf("%u cells in %u looks\n", run->taken, run->refused);
    EXPECT(run->taken >= STEPS * 3 / 4 && run->taken <= STEPS + 2 * MEND_FIBERS);
    EXPECT(run->refused <= 2 * run->taken + 2); /* it does not look all the time */
    run->done = true;
}

static void at_a_rate(struct run *run)
{
    RUN_ON(host_of(run, run->primary), rate_fiber);
}

/* Four hosts, of which the last has a rack for itself, and no room. */
static void racks_fiber(void *arg)
{
    struct run *run = arg;
    struct map_node nodes[4];
    const struct map_view view = {.header = &(struct map_header){.node_count = 4}, .nodes = nodes};
    const uint64_t room[] = {0, GIB, GIB, GIB, 0};
    for (uint16_t i = 0; i < 4; i++) {
        nodes[i] = (struct map_node){
            .id = i + 1u, .host = i + 1u, .state = MAP_NODE_UP, .intent = MAP_NODE_KEEP};
        nodes[i].rack[0] = i < 3 ? 'a' : 'b';
    }
    for (uint64_t key = 0; key < 100; key++) {
        uint16_t targets[4];
        EXPECT(data_pack_choose(&view, room, key, targets, 3, 7) == 7);
        EXPECT(targets[0] != 4 && targets[1] != 4 && targets[2] != 4);
        EXPECT(data_pack_choose(&view, room, key, targets, 4, 15) == 15);
    }
    run->done = true;
}

static void full_rack(struct run *run)
{
    RUN_ON(host_of(run, run->primary), racks_fiber);
}

static void (*const cases[])(struct run *run) = {
    behind_blocked, many_lost, too_many_lost, damage_refused, death_in_a_look, at_a_rate, full_rack,
};

static bool run_seed(uint64_t seed, bool asked)
{
    struct run *run = calloc(1, sizeof *run);
    (void)asked;
    cluster_start(&run->cluster, seed, NODES, COPIES);
    RUN_ON(cluster_host(&run->cluster, 1), choose_fiber);
    if (!run->failed)
        cases[(seed - 1) % ARRAY_COUNT(cases)](run);
    const bool passed = cluster_test_end(&run->cluster, seed, run->failed, run->error);
    free(run);
    return passed;
}

int main(int argc, char **argv)
{
    return cluster_test_main(argc, argv, ARRAY_COUNT(cases), run_seed);
}

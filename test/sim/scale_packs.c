/* SPDX-License-Identifier: MIT */
/* Goal: after the loss of a node, all packs are whole again the faster the more nodes there are.
 * Method: a map that was grown by the real planner loses a node by the real machine, so groups have
 * the primaries that they would have. Packs of 8+2 lie where data_pack_choose puts them. Each
 * primary then makes what is missing as data/pack_keep.c does: four cells at a time, each from
 * eight others, read at once, and puts them where data_pack_choose says. What is read and written
 * passes devices and network cards, each of which serves one piece after the other. Computing takes
 * no time. One run has no other load. Short runs have readers on every node: alone, and beside
 * gentle mending. Arguments: numbers of nodes; none: a small set, checked. Virtual
 * time. */
#include <stdio.h>
#include <stdlib.h>

#include "base/log.h"
#include "base/mem.h"
#include "data/packer.h"
#include "env/gather.h"
#include "map/map_fixture.h"
#include "pack/code.h"
#include "scale_world.h"

enum {
    DATA = 8,
    CELLS = DATA + 2,
    COPIES = 3,
    CELL_BYTES = 16 << 20, /* of the model; stands for 8 cells of 2 MiB, one after the other */
    READS = 500,           /* of 4 KiB, on each node */
    LIMIT_S = 36000,
};
#define ROUND_TRIP_NS (100 * NS_PER_US)
#define DEVICE_NS     (80 * NS_PER_US) /* for a read, besides its bytes */
#define LOOK_NS       (5 * NS_PER_S)   /* between two looks of a keeper */
#define USED_SMALL    (32 * GIB)

/* How cells are made anew. */
struct manner {
    uint32_t fibers;      /* 0: not at all */
    uint32_t slice_bytes; /* that are read from each host at once */
    uint32_t put_bytes;
    bool readers; /* the run ends with them */
};

struct lost {
    uint16_t targets[PACK_CELLS_MAX];
    uint32_t cell;
};

struct host {
    struct model *model;
    uint32_t id;
    uint64_t read_free_ns, write_free_ns, out_free_ns, in_free_ns;
    struct lost *lost; /* cells that it has to make, as primary */
    uint32_t lost_count;
    uint32_t lost_room;
    uint64_t made_bytes;
};

struct model {
    struct map_view *view; /* without the node */
    struct host *hosts;    /* by id */
    uint32_t left;         /* hosts that are at work */
    struct manner manner;
    uint64_t *read_ns; /* what each read took */
    uint32_t read_count;
};

/* ---- what is missing ------------------------------------------------------------------------- */

static void add_lost(struct host *host, const struct lost *lost)
{
    if (host->lost_count == host->lost_room) {
        host->lost_room = MAX(2 * host->lost_room, 64u);
        host->lost = mem_realloc(host->lost, host->lost_room * sizeof host->lost[0]);
    }
    host->lost[host->lost_count++] = *lost;
}

/* The next group of data, from *at on, that the node has led, or has not. */
static uint32_t next_group(const struct map_view *before, uint32_t *at, uint32_t node, bool led)
{
    const struct map_group *group;
    do {
        *at = (*at + 1) % before->header->group_count;
        group = &before->groups[*at];
    } while (group->kind != MAP_GROUP_DATA || (group->primary == node) != led);
    return *at;
}

/* The first cell of a pack lies on the primary: a tenth of the lost ones were of the node's own
 * groups. */
static void lose_cells(struct model *model, const struct map_view *before, uint32_t node,
                       uint64_t bytes)
{
    uint32_t led = 0, others = 0;
    for (uint64_t i = 0; i < bytes / CELL_BYTES; i++) {
        struct lost lost = {.cell = (uint32_t)(i % CELLS)};
        const uint32_t group =
            next_group(before, lost.cell == 0 ? &led : &others, node, lost.cell == 0);
        lost.targets[0] = (uint16_t)before->groups[group].primary;
        lost.targets[lost.cell] = (uint16_t)node;
        const uint64_t missing = code_cells(1, CELLS - 1) & ~(1ull << lost.cell);
        uint64_t placed =
            data_pack_choose(before, NULL, env_entropy_u64(), lost.targets, CELLS, missing);
        assert(placed == missing);
        const uint32_t primary = model->view->groups[group].primary;
        assert(primary != 0 && primary != node);
        add_lost(&model->hosts[primary], &lost);
    }
}

/* ---- it is made anew ------------------------------------------------------------------------- */

struct reads {
    struct host *host;
    const struct lost *lost;
    uint32_t order[CELLS];
};

static may_yield int read_cell(void *context, uint32_t index)
{
    const struct reads *reads = context;
    struct host *host = reads->host;
    const uint32_t bytes = host->model->manner.slice_bytes;
    struct host *from = &host->model->hosts[reads->lost->targets[reads->order[index]]];
    scale_pass(&from->read_free_ns, bytes, scale_full_speed.read_rate);
    if (from == host)
        return 0;
    scale_pass(&from->out_free_ns, bytes, scale_full_speed.net_rate);
    scale_pass(&host->in_free_ns, bytes, scale_full_speed.net_rate);
    return 0;
}

/* A step of more than DATA_IO_MAX stands for several, one after the other. */
static may_yield void mend_step(struct reads *reads, struct host *to)
{
    struct host *host = reads->host;
    const struct manner *manner = &host->model->manner;
    const uint64_t wait_ns = div_up(manner->put_bytes, DATA_IO_MAX) * (ROUND_TRIP_NS + DEVICE_NS);
    for (uint32_t at = 0; at < manner->put_bytes; at += manner->slice_bytes) {
        (void)gather_each(DATA, (struct gather_width){"read", DATA}, read_cell, reads);
        fiber_sleep(wait_ns);
    }
    if (to != host) {
        scale_pass(&host->out_free_ns, manner->put_bytes, scale_full_speed.net_rate);
        scale_pass(&to->in_free_ns, manner->put_bytes, scale_full_speed.net_rate);
    }
    scale_pass(&to->write_free_ns, manner->put_bytes, scale_full_speed.write_rate);
    fiber_sleep(wait_ns);
    host->made_bytes += manner->put_bytes;
}

static may_yield int mend(void *context, uint32_t index)
{
    struct host *host = context;
    struct lost *lost = &host->lost[index];
    struct reads reads = {.host = host, .lost = lost};
    uint32_t count = 0;
    for (uint32_t near = 0; near < 2; near++) { /* the own one first */
        for (uint32_t c = 0; c < CELLS; c++) {
            if (c != lost->cell && (lost->targets[c] == host->id) == (near == 0))
                reads.order[count++] = c;
        }
    }
    uint64_t placed = data_pack_choose(host->model->view, NULL, env_entropy_u64(), lost->targets,
                                       CELLS, 1ull << lost->cell);
    assert(placed != 0);
    struct host *to = &host->model->hosts[lost->targets[lost->cell]];
    for (uint32_t at = 0; at < CELL_BYTES; at += host->model->manner.put_bytes)
        mend_step(&reads, to);
    return 0;
}

static void keeper_fiber(void *arg)
{
    struct host *host = arg;
    const struct manner *manner = &host->model->manner;
    fiber_sleep(env_entropy_u64() % (manner->readers ? NS_PER_MS : LOOK_NS));
    (void)gather_each(host->lost_count, (struct gather_width){"mend", manner->fibers}, mend, host);
    host->model->left -= !manner->readers;
}

/* The request passes the card on its way in, the block on its way out. */
static void reader_fiber(void *arg)
{
    struct host *host = arg;
    struct model *model = host->model;
    for (uint32_t i = 0; i < READS; i++) {
        fiber_sleep(env_entropy_u64() % ROUND_TRIP_NS);
        const uint64_t began_ns = env_now_ns();
        scale_pass(&host->in_free_ns, sizeof(struct wire_obj_req), scale_full_speed.net_rate);
        scale_pass(&host->read_free_ns, DATA_BLOCK_BYTES, scale_full_speed.read_rate);
        scale_pass(&host->out_free_ns, DATA_BLOCK_BYTES, scale_full_speed.net_rate);
        fiber_sleep(ROUND_TRIP_NS + DEVICE_NS);
        model->read_ns[model->read_count++] = env_now_ns() - began_ns;
    }
    model->left--;
}

static void start_fiber(void *arg)
{
    struct model *model = arg;
    for (uint32_t id = 1; id <= MAP_NODES_MAX; id++) {
        if (model->hosts[id].lost_count > 0 && model->manner.fibers > 0)
            fiber_spawn("keeper", keeper_fiber, &model->hosts[id]);
        if (model->hosts[id].lost_count > 0 && model->manner.readers)
            fiber_spawn("reader", reader_fiber, &model->hosts[id]);
    }
}

static bool is_done(void *context)
{
    return ((struct model *)context)->left == 0;
}

/* ---- a row ----------------------------------------------------------------------------------- */

struct lose {
    struct model *model;
    const struct map_view *before;
    uint32_t node;
    uint64_t bytes;
    bool done;
};

static void lose_fiber(void *arg)
{
    struct lose *lose = arg;
    lose_cells(lose->model, lose->before, lose->node, lose->bytes);
    lose->done = true;
}

static bool is_lost(void *context)
{
    return ((struct lose *)context)->done;
}

/* All others are known to live, so they take over. */
static void lose_node(struct map_view **view, uint32_t node)
{
    const struct map_command down = {.type = MAP_COMMAND_NODE_DOWN,
                                     .count = node - 1,
                                     .node = node,
                                     .incarnation = node,
                                     .op = MAP_DOWN_PROCESS};
    uint32_t others[MAP_NODES_MAX];
    for (uint32_t i = 0; i < node - 1; i++)
        others[i] = i + 1;
    int result = fixture_apply(view, &down, others, (node - 1) * sizeof others[0]);
    assert(result == 0);
}

struct figures {
    double seconds; /* until all cells are there again, after the grace; 0: it does not end */
    double p99_us;  /* of reads */
};

static int by_time(const void *a, const void *b)
{
    const uint64_t *left = a, *right = b;
    return (*left > *right) - (*left < *right);
}

/* A run with readers is short. The host that would end last at its rate so far sets the time. */
static struct figures figures_of(struct model *model, double seconds)
{
    double longest = 1;
    if (!model->manner.readers)
        return (struct figures){.seconds = seconds};
    for (uint32_t id = 1; id <= MAP_NODES_MAX; id++) {
        const struct host *host = &model->hosts[id];
        if (host->made_bytes > 0)
            longest = MAX(longest,
                          (double)host->lost_count * (double)CELL_BYTES / (double)host->made_bytes);
    }
    qsort(model->read_ns, model->read_count, sizeof model->read_ns[0], by_time);
    const uint64_t p99_ns = model->read_ns[model->read_count / 100 * 99];
    return (struct figures){seconds * longest, (double)p99_ns / 1e3};
}

static struct figures measure(struct map_view *before, uint64_t used_bytes, struct manner manner)
{
    const uint32_t nodes = before->header->node_count;
    struct model model = {.view = map_view_get(before),
                          .hosts = mem_zalloc((MAP_NODES_MAX + 1) * sizeof model.hosts[0]),
                          .manner = manner,
                          .read_ns = mem_alloc(sizeof model.read_ns[0] * nodes * READS)};
    lose_node(&model.view, nodes);
    struct sim *sim = sim_new(1);
    struct sim_node *sim_node = sim_node_new(sim, "10.0.0.1");
    struct lose lose = {&model, before, nodes, used_bytes, false};
    reactor_spawn(sim_node_reactor(sim_node), "lose", lose_fiber, &lose);
    bool reached = sim_run_until(sim, is_lost, &lose, NS_PER_S + NS_PER_S);
    for (uint32_t id = 1; id <= MAP_NODES_MAX; id++) {
        model.hosts[id].id = id;
        model.hosts[id].model = &model;
        model.left += model.hosts[id].lost_count > 0;
    }
    const uint64_t began_ns = sim_now_ns(sim);
    reactor_spawn(sim_node_reactor(sim_node), "start", start_fiber, &model);
    reached = reached && sim_run_until(sim, is_done, &model, began_ns + LIMIT_S * NS_PER_S);
    const double seconds = (double)(sim_now_ns(sim) - began_ns) / 1e9;
    const struct figures figures = reached ? figures_of(&model, seconds) : (struct figures){0};
    mem_free(model.read_ns);
    sim_free(sim); /* and what its fibers have allocated */
    mem_free(model.hosts);
    map_view_put(model.view);
    return figures;
}

int main(int argc, char **argv)
{
    static const uint32_t small[] = {11, 16, 32};
    const bool given = argc > 1;
    const int count = given ? argc - 1 : (int)ARRAY_COUNT(small);
    double before_s = LIMIT_S;
    bool passed = true;
    log_set_level(LOG_ERROR);
    printf("| nodes | GiB lost | made anew s | the least s | beside readers s | their p99 us | "
           "alone |\n"
           "|--:|--:|--:|--:|--:|--:|--:|\n");
    for (int i = 0; i < count; i++) {
        const uint32_t nodes = given ? (uint32_t)strtoul(argv[i + 1], NULL, 10) : small[i];
        const uint64_t used = given ? scale_full_speed.used_bytes : USED_SMALL;
        if (nodes <= CELLS || nodes >= MAP_NODES_MAX)
            continue; /* 8+2 needs them */
        uint64_t moves;
        struct map_view *map = scale_grow(nodes, COPIES, &moves);
        const double seconds =
            measure(map, used, (struct manner){MEND_FIBERS, CELL_BYTES, CELL_BYTES, false}).seconds;
        const struct figures alone = measure(map, used, (struct manner){.readers = true});
        const struct figures gentle =
            measure(map, used, (struct manner){1, data_mend_slice(DATA), MEND_GENTLE_BYTES, true});
        map_view_put(map);
        passed &= gentle.seconds > 0 && gentle.p99_us <= 2 * alone.p99_us;
        /* Of eight cells, seven come by the network, and one more goes to its new host. */
        const double least =
            (double)used * (double)DATA / ((double)scale_full_speed.net_rate * (nodes - 1));
        printf("| %u | %llu | %.1f | %.1f | %.0f | %.0f | %.0f |\n", nodes,
               (unsigned long long)(used / GIB), seconds, least, gentle.seconds, gentle.p99_us,
               alone.p99_us);
        (void)fflush(stdout);
        passed &=
            seconds > 0 && seconds < before_s && seconds < 1.5 * least + (double)LOOK_NS / 1e9;
        before_s = seconds;
    }
    return passed ? 0 : 1;
}

/* SPDX-License-Identifier: MIT */
/* Goal: the object service and the real store agree: accounting of space, the cleaner's moves, and
 * what a damaged device does, for files and for cells of packs. Method: the model of data_test.c,
 * and one of cells, on two real stores with simulated disks, with only group and rpc faked. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "base/crc32c.h"
#include "base/mem.h"
#include "data/cell.h"
#include "data/check.h"
#include "data/data_stores.h"
#include "data/packer.h"
#include "data/past.h"
#include "env/sim.h"

static void model_fiber(void *arg)
{
    struct world *world = arg;
    struct store *stores[2];
    data_stores_open(world, stores, DATA_STORES_BYTES);
    world_init(world, stores, 1);
    for (uint32_t i = 0; i < 1000 && !world->wrong; i++) {
        uint64_t base = random_chance(&world->random, 1, 3) ? OBJECT_BYTES - 200000 : 0;
        model_step(world, base, base + 400000);
        if (i % 60 == 59)
            model_truncate(world, random_below(&world->random, OBJECT_BYTES + 100000));
    }
    model_quiesce(world);
    model_check(world);
    data_stores_check(world);
    model_truncate(world, 0);
    model_quiesce(world);
    model_check(world);
    data_stores_check(world);
    world->done = true;
}

static void test_model(void **state)
{
    struct world world = {0};
    model_run(model_fiber, &world);
}

/* Blocks that differ only at their start: a simulated disk needs little memory for those. */
static uint8_t *filler_new(const struct world *world, uint32_t count)
{
    uint8_t *bytes = mem_zalloc(count);
    for (uint32_t at = 0; at < count; at += DATA_BLOCK_BYTES)
        memcpy(bytes + at, world->bytes + at, sizeof(uint64_t));
    return bytes;
}

/* Write much more than the device has, with now and then a part that is never written again: the
 * cleaner has to move those. */
static void cleaner_fiber(void *arg)
{
    struct world *world = arg;
    struct store *stores[2];
    uint64_t kept = OBJECT_BYTES;
    data_stores_open(world, stores, DATA_STORES_BYTES);
    world_init(world, stores, 2);
    uint8_t *filler = filler_new(world, 2 * DATA_IO_MAX);
    for (uint32_t i = 0; i < 1200 && !world->wrong; i++) {
        uint64_t at = random_below(&world->random, OBJECT_BYTES / DATA_IO_MAX) * DATA_IO_MAX;
        uint32_t count = DATA_IO_MAX;
        if (i % 40 == 0) {
            count = 30 * DATA_BLOCK_BYTES;
            at = kept;
            kept += count;
        }
        const uint64_t from = random_below(&world->random, DATA_IO_MAX);
        const uint8_t *bytes =
            at >= OBJECT_BYTES ? world->bytes + from : filler + round_down(from, DATA_BLOCK_BYTES);
        memcpy(world->model + at, bytes, count);
        REQUIRE(world, model_call(world, RPC_OBJ_WRITE, at, count, bytes) == 0);
    }
    mem_free(filler);
    model_quiesce(world);
    model_check(world);
    data_stores_check(world);
    for (uint32_t i = 0; i < 2; i++) {
        struct store_health health;
        store_health(stores[i], &health);
        REQUIRE(world, health.cleaned_bytes > 10 * 30 * DATA_BLOCK_BYTES);
    }
    world->done = true;
}

static void test_cleaner(void **state)
{
    struct world world = {0};
    model_run(cleaner_fiber, &world);
}

/* Flip a bit in one block of every row that a member has in the group. */
static uint32_t damage(struct world *world, uint32_t member, uint32_t group)
{
    struct store_iter *iter = store_iter_new(world->hosts[member].store);
    struct data_key from = data_key_make(group, (struct file_id){0}, 0);
    struct data_key end = data_key_end(group, data_shared_file(UINT64_MAX));
    struct slice key, value;
    uint32_t count = 0;
    store_iter_seek(iter, data_key_slice(&from));
    while (store_iter_next(iter, data_key_slice(&end), &key, &value) == 1) {
        struct data_row row;
        if (!data_key_is(key))
            continue;
        REQUIRE(world, data_row_parse(key, value, &row) == 0);
        if (!row.crcs)
            continue;
        uint64_t block = row.extent.block + random_below(&world->random, row.extent.blocks);
        sim_disk_flip_bit(world->sim, data_stores_disks[member], block * DATA_BLOCK_BYTES + 77, 3);
        count++;
    }
    store_iter_free(iter);
    return count;
}

static void damage_fiber(void *arg)
{
    struct world *world = arg;
    struct store *stores[2];
    struct data_counters counters;
    data_stores_open(world, stores, DATA_STORES_BYTES);
    world_init(world, stores, 3);
    for (uint32_t i = 0; i < 60; i++)
        model_step(world, 0, 900000);
    model_quiesce(world);
    fiber_sleep(NS_PER_S); /* all data on the devices */
    uint32_t bad = damage(world, 0, FAKE_GROUP);
    model_check(world);
    data_service_counters(world->hosts[0].service, &counters);
    REQUIRE(world, bad > 5 && counters.repairs == bad && counters.losses == 0);
    fiber_sleep(NS_PER_S);
    model_check(world);
    data_service_counters(world->hosts[0].service, &counters);
    REQUIRE(world, counters.checksum_errors == bad);

    bad = damage(world, 1, FAKE_GROUP);
    REQUIRE(world, data_service_scrub(world->hosts[1].service, 0) == 0);
    fiber_sleep(NS_PER_S);
    data_service_counters(world->hosts[1].service, &counters);
    REQUIRE(world, counters.repairs == bad && counters.losses == 0);
    model_check(world);
    data_stores_check(world);
    world->done = true;
}

static void test_damage(void **state)
{
    struct world world = {0};
    model_run(damage_fiber, &world);
}

/* A full store refuses writes, takes a truncate that needs a new block, and is then usable. */
static void full_fiber(void *arg)
{
    struct world *world = arg;
    struct store *stores[2];
    data_stores_open(world, stores, DATA_STORES_BYTES);
    world_init(world, stores, 4);
    int result = 0;
    uint64_t at = 0;
    for (; result == 0 && at < 2 * GIB; at += DATA_IO_MAX)
        result = model_call(world, RPC_OBJ_WRITE, at, DATA_IO_MAX, world->bytes);
    REQUIRE(world, result == -ERR_NO_SPACE);
    REQUIRE(world, at > DATA_STORES_BYTES / 4);
    memcpy(world->model, world->bytes, DATA_IO_MAX);
    memcpy(world->model + DATA_IO_MAX, world->bytes, DATA_IO_MAX);
    model_truncate(world, DATA_IO_MAX + 100);
    memcpy(world->model + DATA_IO_MAX, world->bytes, 100);
    REQUIRE(world,
            model_call(world, RPC_OBJ_WRITE, 5 * DATA_IO_MAX, DATA_IO_MAX, world->bytes) == 0);
    memcpy(world->model + 5 * DATA_IO_MAX, world->bytes, DATA_IO_MAX);
    model_quiesce(world);
    model_check(world);
    data_stores_check(world);
    world->done = true;
}

static void test_full(void **state)
{
    struct world world = {0};
    model_run(full_fiber, &world);
}

static int write_random(struct world *world, uint64_t from, uint32_t blocks)
{
    uint64_t at = from + random_below(&world->random, blocks) * DATA_BLOCK_BYTES;
    memcpy(world->model + at, world->bytes + at % 999, DATA_BLOCK_BYTES);
    return model_call(world, RPC_OBJ_WRITE, at, DATA_BLOCK_BYTES, world->model + at);
}

/* Others write, or ask for room, until there is none, behind *end. */
static void fill(struct world *world, enum rpc_type type, uint64_t *end)
{
    int result = 0;
    uint8_t *bytes = filler_new(world, DATA_IO_MAX);
    for (; result == 0; *end += DATA_IO_MAX)
        result = model_call(world, type, *end, DATA_IO_MAX, bytes);
    mem_free(bytes);
    REQUIRE(world, result == -ERR_NO_SPACE);
}

/* What was promised before others filled the stores can be written, as often as one likes, and in
 * the smallest pieces, which need the most rows. What is given back is others' again. */
static void promised_fiber(void *arg)
{
    enum { FAR = 1 << 30, BLOCKS = MODEL_BYTES / DATA_BLOCK_BYTES };
    struct world *world = arg;
    struct store *stores[2];
    struct store_space empty, now;
    data_stores_open(world, stores, GIB); /* the least that a node takes */
    world_init(world, stores, 5);
    store_space(stores[1], &empty);
    for (uint64_t at = 0; at < MODEL_BYTES; at += OBJECT_BYTES)
        REQUIRE(world, model_call(world, RPC_OBJ_ALLOCATE, at, OBJECT_BYTES, NULL) == 0);
    model_quiesce(world);
    model_check(world);
    store_space(stores[1], &now);
    REQUIRE(world, empty.free_bytes - now.free_bytes >= MODEL_BYTES);
    uint64_t end = FAR;
    fill(world, RPC_OBJ_WRITE, &end);
    REQUIRE(world, end - FAR > GIB / 3);
    for (uint32_t i = 0; i < 20 * BLOCKS && !world->wrong; i++) {
        REQUIRE(world, write_random(world, 0, BLOCKS) == 0);
        if (i % 500 == 0)
            fill(world, RPC_OBJ_WRITE, &end);
    }
    fill(world, RPC_OBJ_ALLOCATE, &end);
    REQUIRE(world, model_call(world, RPC_OBJ_ALLOCATE, 0, OBJECT_BYTES, NULL) == 0); /* it has it */
    model_quiesce(world);
    model_check(world);
    data_stores_check(world);
    model_truncate(world, 0);
    model_quiesce(world);
    store_space(stores[1], &now);
    REQUIRE(world, now.data_bytes == 0);
    world->done = true;
}

static void test_promised(void **state)
{
    struct world world = {0};
    model_run(promised_fiber, &world);
}

/* ---- cells of packs -------------------------------------------------------------------------- */

enum { KEPT = 8, KEPT_BLOCKS = 1100, IO_BLOCKS = DATA_IO_MAX / DATA_BLOCK_BYTES };

/* A cell, and where in world.bytes each of its blocks comes from; 0: the block is not there. */
struct kept {
    struct cell_id id;
    uint32_t target;
    bool goes; /* says the primary */
    bool told; /* the primary knows that it is damaged */
    uint32_t from[KEPT_BLOCKS];
};

struct cells_world {
    struct world world;
    struct kept kept[KEPT];
};

static void serve_cells(void *context, struct rpc_request *request)
{
    struct cells_world *cells = context;
    const struct wire_cells_req *body = request->body;
    const struct wire_cells_rep reply = {0};
    uint8_t fates[KEPT] = {0};
    uint32_t count = request->tail.bytes / (uint32_t)sizeof(struct cell_held);
    REQUIRE(&cells->world, count > 0 && count <= KEPT);
    for (uint32_t i = 0; i < count && count <= KEPT; i++) {
        struct cell_held held;
        struct kept *kept = NULL;
        memcpy(&held, (const uint8_t *)request->tail.data + i * sizeof held, sizeof held);
        for (uint32_t k = 0; k < KEPT; k++) {
            if (cells->kept[k].id.pack == held.pack && cells->kept[k].id.cell == held.cell)
                kept = &cells->kept[k];
        }
        REQUIRE(&cells->world, kept && kept->target == body->target);
        kept->told |= held.damaged;
        fates[i] = kept->goes ? CELL_GOES : CELL_STAYS;
    }
    rpc_reply(request, 0, &reply, slice_of(fates, count), (struct buf_slice){0});
}

static void cells_init(struct cells_world *cells, struct store *stores[2], uint64_t seed)
{
    data_stores_open(&cells->world, stores, DATA_STORES_BYTES);
    world_init(&cells->world, stores, seed);
    for (uint32_t i = 0; i < 2; i++)
        rpc_register(&cells->world.rpcs[i], RPC_CELLS, serve_cells, cells);
    for (uint32_t i = 0; i < KEPT; i++) {
        cells->kept[i].id = (struct cell_id){.pack = 70 + i / 4, .group = 5 + i / 4, .cell = i % 4};
        cells->kept[i].target = 1 + i % 2;
    }
}

static void put_blocks(struct world *world, struct kept *kept, uint32_t first, uint32_t blocks)
{
    struct buf *buf = buf_new(blocks * DATA_BLOCK_BYTES);
    for (uint32_t i = 0; i < blocks; i++) {
        kept->from[first + i] = 1 + (uint32_t)random_below(&world->random, DATA_IO_MAX);
        memcpy(buf->data + (size_t)i * DATA_BLOCK_BYTES, world->bytes + kept->from[first + i],
               DATA_BLOCK_BYTES);
    }
    REQUIRE(world, cell_put(world->hosts[0].service, kept->target, &kept->id, first,
                            (struct buf_slice){buf, 0, buf->bytes}, NULL) == 0);
    buf_put(buf);
}

/* Blocks come back as they were put, or not at all if one of them is missing. */
static void get_blocks(struct world *world, const struct kept *kept, uint32_t first,
                       uint32_t blocks)
{
    struct buf *buf = buf_new(blocks * DATA_BLOCK_BYTES);
    int result =
        cell_get(world->hosts[0].service, kept->target, &kept->id, first, blocks, buf->data);
    bool whole = true;
    for (uint32_t i = 0; i < blocks; i++) {
        const uint32_t from = kept->from[first + i];
        whole &= from != 0;
        REQUIRE(world, result < 0 || memcmp(buf->data + (size_t)i * DATA_BLOCK_BYTES,
                                            world->bytes + from, DATA_BLOCK_BYTES) == 0);
    }
    REQUIRE(world, result == (whole ? 0 : -ENOENT));
    buf_put(buf);
}

static void drop_cell(struct world *world, struct kept *kept)
{
    REQUIRE(world, cell_drop(world->hosts[0].service, kept->target, &kept->id) == 0);
    memset(kept->from, 0, sizeof kept->from);
}

static void cell_step(struct world *world, struct kept *kept)
{
    uint32_t first = (uint32_t)random_below(&world->random, KEPT_BLOCKS);
    uint32_t verb = (uint32_t)random_below(&world->random, 20);
    if (verb < 12)
        first -= first % DATA_EXTENT_BLOCKS_MAX;
    uint32_t most = MIN(KEPT_BLOCKS - first, (uint32_t)IO_BLOCKS);
    uint32_t blocks = 1 + (uint32_t)random_below(&world->random, most);
    if (verb < 12)
        put_blocks(world, kept, first, random_chance(&world->random, 1, 2) ? most : blocks);
    else if (verb < 19)
        get_blocks(world, kept, first, blocks);
    else
        drop_cell(world, kept);
}

static void note_finding(void *context, const char *what, const char *where)
{
    struct world *world = context;
    print_error("%s: %s\n", what, where);
    REQUIRE(world, false); /* data_check_store is to find nothing */
}

/* Every block is there, and no other takes room. */
static void check_cells(struct cells_world *cells)
{
    struct world *world = &cells->world;
    uint64_t blocks[2] = {0};
    for (uint32_t i = 0; i < KEPT; i++) {
        const struct kept *kept = &cells->kept[i];
        for (uint32_t b = 0; b < KEPT_BLOCKS; b++) {
            blocks[kept->target - 1] += kept->from[b] != 0;
            if (b % 10 == 0)
                get_blocks(world, kept, b, MIN(10u, KEPT_BLOCKS - b));
        }
    }
    data_stores_check(world);
    for (uint32_t i = 0; i < 2; i++) {
        struct data_check_counts counts;
        struct store_space space;
        store_space(world->hosts[i].store, &space);
        REQUIRE(world, space.data_bytes == blocks[i] * DATA_BLOCK_BYTES);
        REQUIRE(world, data_check_store(world->hosts[i].store, note_finding, world, &counts) == 0);
        REQUIRE(world, counts.data_bytes == space.data_bytes);
    }
}

static void cells_fiber(void *arg)
{
    struct cells_world *cells = arg;
    struct world *world = &cells->world;
    struct store *stores[2];
    cells_init(cells, stores, 6);
    for (uint32_t i = 0; i < 2500 && !world->wrong; i++)
        cell_step(world, &cells->kept[random_below(&world->random, KEPT)]);
    check_cells(cells);
    for (uint32_t i = 0; i < 2; i++) {
        struct store_health health;
        store_health(stores[i], &health);
        REQUIRE(world, health.cleaned_bytes > 1 * MIB);
    }
    uint8_t block[DATA_BLOCK_BYTES] __attribute__((aligned(BUF_ALIGN)));
    REQUIRE(world, cell_get(world->hosts[0].service, 3, &cells->kept[0].id, 0, 1, block) == -ESRCH);
    for (uint32_t i = 0; i < KEPT; i++)
        drop_cell(world, &cells->kept[i]);
    check_cells(cells);
    world->done = true;
}

static void test_cells(void **state)
{
    struct cells_world cells = {0};
    model_run(cells_fiber, &cells.world);
}

/* Who reads a damaged cell is told so, and so is the primary, which has it put anew. */
static void cells_damage_fiber(void *arg)
{
    struct cells_world *cells = arg;
    struct world *world = &cells->world;
    struct store *stores[2];
    struct data_counters counters;
    struct buf *buf = buf_new(DATA_IO_MAX);
    cells_init(cells, stores, 7);
    for (uint32_t i = 0; i < KEPT; i++)
        put_blocks(world, &cells->kept[i], 0, 200);
    fiber_sleep(NS_PER_S); /* all data on the devices */
    REQUIRE(world, damage(world, 0, DATA_GROUP_CELLS) == KEPT / 2 * 4);
    REQUIRE(world, damage(world, 1, DATA_GROUP_CELLS) == KEPT / 2 * 4);
    REQUIRE(world, data_service_scrub(world->hosts[0].service, 0) == 0);
    for (uint32_t i = 1; i < KEPT; i += 2)
        REQUIRE(world, cell_get(world->hosts[0].service, 2, &cells->kept[i].id, 0, 200,
                                buf->data) == -ERR_CORRUPT_DATA);
    fiber_sleep(10 * NS_PER_S);
    for (uint32_t i = 0; i < KEPT; i++) {
        REQUIRE(world, cells->kept[i].told);
        put_blocks(world, &cells->kept[i], 0, 200);
    }
    check_cells(cells);
    for (uint32_t i = 0; i < 2; i++) {
        data_service_counters(world->hosts[i].service, &counters);
        REQUIRE(world, counters.checksum_errors == KEPT / 2 && counters.repairs == KEPT / 2);
    }
    buf_put(buf);
    world->done = true;
}

static void test_cells_damage(void **state)
{
    struct cells_world cells = {0};
    model_run(cells_damage_fiber, &cells.world);
}

/* What no pack has goes some time after the start, and nothing else. */
static void cells_go_fiber(void *arg)
{
    struct cells_world *cells = arg;
    struct world *world = &cells->world;
    struct store *stores[2];
    cells_init(cells, stores, 8);
    for (uint32_t i = 0; i < KEPT; i++) {
        put_blocks(world, &cells->kept[i], 64 * i, 1 + i);
        cells->kept[i].goes = i % 3 == 0;
    }
    fiber_sleep(120 * NS_PER_S);
    for (uint32_t i = 0; i < KEPT; i += 3)
        memset(cells->kept[i].from, 0, sizeof cells->kept[i].from);
    check_cells(cells);
    world->done = true;
}

static void test_cells_go(void **state)
{
    struct cells_world cells = {0};
    model_run(cells_go_fiber, &cells.world);
}

/* A full store refuses cells, takes those that it has anew, and has room again when some go. */
static void cells_full_fiber(void *arg)
{
    struct cells_world *cells = arg;
    struct world *world = &cells->world;
    struct store *stores[2];
    struct cell_id id = {.group = 5};
    int result = 0;
    cells_init(cells, stores, 10);
    struct data_service *service = world->hosts[0].service;
    struct buf *buf = buf_new(DATA_IO_MAX);
    const struct buf_slice data = {buf, 0, buf->bytes};
    uint8_t *filler = filler_new(world, DATA_IO_MAX);
    memcpy(buf->data, filler, buf->bytes);
    mem_free(filler);
    REQUIRE(world, data_rest_s(service, 3600) == 3600); /* with room, files may rest */
    while (result == 0 && id.pack < DATA_STORES_BYTES / DATA_IO_MAX) {
        id.pack++;
        result = cell_put(service, 1, &id, 0, data, NULL);
    }
    const uint64_t count = id.pack - 1;
    struct store_space space;
    store_space(stores[0], &space);
    REQUIRE(world, data_rest_s(service, 3600) < 2700 && data_rest_s(service, 30) == 30);
    REQUIRE(world, result == -ERR_NO_SPACE && count > DATA_STORES_BYTES / DATA_IO_MAX / 4);
    REQUIRE(world, space.free_bytes < 24 << 20); /* of 32 MiB that users leave to groups */
    for (uint32_t i = 0; i < 3 * count; i++) {
        id.pack = 1 + random_below(&world->random, count);
        do
            result = cell_put(service, 1, &id, 0, data, NULL);
        while (result == -ERR_BUSY);
        REQUIRE(world, result == 0);
    }
    for (id.pack = 1; id.pack <= count / 2; id.pack++)
        REQUIRE(world, cell_drop(service, 1, &id) == 0);
    REQUIRE(world, cell_put(service, 1, &id, DATA_IO_MAX / DATA_BLOCK_BYTES, data, NULL) == 0);
    data_stores_check(world);
    buf_put(buf);
    world->done = true;
}

static void test_cells_full(void **state)
{
    struct cells_world cells = {0};
    model_run(cells_full_fiber, &cells.world);
}

/* A request with a payload of so many blocks, zeroes but for the first byte, and a tail with the
 * checksums of so many blocks of zeroes. */
static int ask_cell(struct world *world, enum rpc_type type, const void *body, uint32_t blocks,
                    uint32_t crc_count, uint8_t byte)
{
    static const uint8_t zeroes[DATA_BLOCK_BYTES];
    struct fake_reply reply = {0};
    uint32_t crcs[IO_BLOCKS + 2];
    struct buf *buf = buf_new(sizeof crcs / sizeof crcs[0] * DATA_BLOCK_BYTES);
    memset(buf->data, 0, buf->bytes);
    buf->data[0] = byte;
    for (uint32_t i = 0; i < ARRAY_COUNT(crcs); i++)
        crcs[i] = crc32c(0, zeroes, sizeof zeroes);
    const struct rpc_call call = {.type = type,
                                  .body = body,
                                  .tail = {slice_of(crcs, crc_count * sizeof crcs[0])},
                                  .payload = {buf, 0, blocks * DATA_BLOCK_BYTES}};
    int result = fake_ask(&world->hosts[0], &call, &reply);
    buf_put(buf);
    return result;
}

/* G3 of direct.c: a client reads only that to which he was led. */
static void check_lead(struct world *world, const struct wire_cell_req *cell)
{
    enum { SESSION = 7 };
    static const struct siphash_key secret; /* the service was given none */
    struct wire_cell_read_req read = {
        .session = SESSION,
        .lead = {.cell = cell->id, .target = 1, .first = cell->first, .blocks = 1}};
    read.lead.mac = cap_lead(&secret, &(struct cap_holder){SESSION, 0}, &read.lead);
    REQUIRE(world, ask_cell(world, RPC_CELL_READ, &read, 0, 0, 0) == 0);
    read.lead.blocks = 2;
    REQUIRE(world, ask_cell(world, RPC_CELL_READ, &read, 0, 0, 0) == -EACCES);
    read.lead.mac = cap_lead(&secret, &(struct cap_holder){SESSION + 1, 0}, &read.lead);
    REQUIRE(world, ask_cell(world, RPC_CELL_READ, &read, 0, 0, 0) == -EACCES);
    read.lead.mac = cap_lead(&secret, &(struct cap_holder){SESSION, 1}, &read.lead);
    REQUIRE(world, ask_cell(world, RPC_CELL_READ, &read, 0, 0, 0) == -EACCES);
}

static void cells_malformed_fiber(void *arg)
{
    enum { NO_CELLS = 4 };
    static const struct wire_cell_req bad[] = {
        {.id = {.pack = 1, .group = 0, .cell = 2}, .blocks = 1},
        {.id = {.pack = 1, .group = DATA_GROUP_CELLS, .cell = 2}, .blocks = 1},
        {.id = {.pack = 1, .group = 5, .cell = 64}, .blocks = 1},
        {.id = {.pack = 1ull << 58, .group = 5, .cell = 2}, .blocks = 1},
        {.id = {.pack = 1, .group = 5, .cell = 2}, .blocks = 0},
        {.id = {.pack = 1, .group = 5, .cell = 2}, .blocks = IO_BLOCKS + 1},
        {.id = {.pack = 1, .group = 5, .cell = 2}, .first = CELL_BLOCKS_MAX, .blocks = 1},
        {.id = {.pack = 1, .group = 5, .cell = 2}, .first = CELL_BLOCKS_MAX - 64, .blocks = 65},
        {.id = {.pack = 1, .group = 5, .cell = 2}, .first = UINT32_MAX - 63, .blocks = 64},
    };
    struct cells_world *cells = arg;
    struct world *world = &cells->world;
    struct store *stores[2];
    cells_init(cells, stores, 9);
    for (uint32_t i = 0; i < ARRAY_COUNT(bad); i++) {
        uint32_t blocks = bad[i].blocks;
        REQUIRE(world, ask_cell(world, RPC_CELL_PUT, &bad[i], blocks, blocks, 0) == -EINVAL);
        REQUIRE(world, ask_cell(world, RPC_CELL_GET, &bad[i], 0, 0, 0) == -EINVAL);
        REQUIRE(world,
                ask_cell(world, RPC_CELL_DROP, &bad[i], 0, 0, 0) == (i < NO_CELLS ? -EINVAL : 0));
    }
    struct wire_cell_req cell = {.id = {.pack = 1, .group = 5, .cell = 2}, .blocks = 2};
    REQUIRE(world, ask_cell(world, RPC_CELL_PUT, &cell, 1, 2, 0) == -EINVAL);
    REQUIRE(world, ask_cell(world, RPC_CELL_PUT, &cell, 2, 1, 0) == -EINVAL);
    REQUIRE(world, ask_cell(world, RPC_CELL_GET, &cell, 0, 0, 0) == -ENOENT);
    REQUIRE(world, ask_cell(world, RPC_CELL_PUT, &cell, 2, 2, 1) == -ERR_CORRUPT_DATA);
    cell.first = 1;
    REQUIRE(world, ask_cell(world, RPC_CELL_PUT, &cell, 2, 2, 0) == -EINVAL);
    cell.first = CELL_BLOCKS_MAX - 64;
    REQUIRE(world, ask_cell(world, RPC_CELL_PUT, &cell, 2, 2, 0) == 0);
    check_lead(world, &cell);
    REQUIRE(world, ask_cell(world, RPC_CELL_DROP, &cell, 0, 0, 0) == 0);
    check_cells(cells);
    world->done = true;
}

static void test_cells_malformed(void **state)
{
    struct cells_world cells = {0};
    model_run(cells_malformed_fiber, &cells.world);
}

/* ---- the sweep of the past ------------------------------------------------------------------- */

static const struct snapshot_id first_snapshot = {0, 1};

/* Sweep a block that only a snapshot sees which the host does not know. True: it has stayed. */
static bool survives_sweep(struct world *world, int (*before_write)(struct group_host *))
{
    struct store *stores[2];
    struct data_seen seen;
    struct data_sight sight = {
        .group = FAKE_GROUP, .file.ino = INO, .blocks = 1, .snapshot = 1, .seen = &seen};
    data_stores_open(world, stores, DATA_STORES_BYTES);
    world_init(world, stores, 1);
    struct group_host *host = &world->hosts[0];
    struct data_group *dg = data_group_of(host->service, FAKE_GROUP);
    REQUIRE(world, model_call(world, RPC_OBJ_WRITE, 0, DATA_BLOCK_BYTES, world->bytes) == 0);
    snapshots_add(&dg->snapshots, first_snapshot);
    REQUIRE(world, model_call(world, RPC_OBJ_WRITE, 0, DATA_BLOCK_BYTES, world->bytes) == 0);
    REQUIRE(world, data_past_look(host->service, &sight) == 0 && sight.missing == 0);
    snapshots_remove(&dg->snapshots, first_snapshot);
    host->before_write = before_write;
    data_past_sweep(host->service, dg);
    while (dg->sweeping)
        fiber_sleep(NS_PER_MS);
    REQUIRE(world, !host->before_write && data_past_look(host->service, &sight) == 0);
    return sight.missing == 0;
}

/* A copy has brought the snapshot's row, and no record. The host learns of it as primary. */
static int lead_again(struct group_host *host)
{
    host->epoch++;
    snapshots_add(&data_group_of(host->service, FAKE_GROUP)->snapshots, first_snapshot);
    return 0;
}

static void outlives_fiber(void *arg)
{
    struct world *world = arg;
    REQUIRE(world, survives_sweep(world, lead_again));
    world->done = true;
}

static void test_sweep_outlives_its_epoch(void **state)
{
    struct world world = {0};
    model_run(outlives_fiber, &world);
}

static int lack_lease(struct group_host *host)
{
    return -ERR_NO_LEASE;
}

static void goes_on_fiber(void *arg)
{
    struct world *world = arg;
    REQUIRE(world, !survives_sweep(world, lack_lease));
    world->done = true;
}

static void test_sweep_goes_on(void **state)
{
    struct world world = {0};
    model_run(goes_on_fiber, &world);
}

/* The last snapshot that saw the old block goes, and a newer block is born before that one. */
static void mistaken_fiber(void *arg)
{
    const struct snapshot_id second_snapshot = {0, 2};
    struct world *world = arg;
    struct store *stores[2];
    struct data_counters counters;
    data_stores_open(world, stores, DATA_STORES_BYTES);
    world_init(world, stores, 1);
    struct snapshots *snapshots = &data_group_of(world->hosts[0].service, FAKE_GROUP)->snapshots;
    REQUIRE(world, model_call(world, RPC_OBJ_WRITE, 0, DATA_BLOCK_BYTES, world->bytes) == 0);
    snapshots_add(snapshots, first_snapshot);
    snapshots_add(snapshots, second_snapshot);
    REQUIRE(world, model_call(world, RPC_OBJ_WRITE, 0, DATA_BLOCK_BYTES, world->bytes + 1) == 0);
    snapshots_remove(snapshots, second_snapshot);
    REQUIRE(world, model_call(world, RPC_OBJ_WRITE, 0, DATA_BLOCK_BYTES, world->bytes + 2) == 0);
    model_quiesce(world);
    fiber_sleep(NS_PER_S); /* all data on the devices */
    REQUIRE(world, damage(world, 0, FAKE_GROUP) == 2);
    REQUIRE(world, data_service_scrub(world->hosts[0].service, 0) == 0);
    fiber_sleep(NS_PER_S);
    data_service_counters(world->hosts[0].service, &counters);
    REQUIRE(world, counters.repairs == 2 && counters.losses == 0);
    world->done = true;
}

static void test_repair_after_its_snapshot(void **state)
{
    struct world world = {0};
    model_run(mistaken_fiber, &world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_cells_malformed),
        cmocka_unit_test(test_cells_full),
        cmocka_unit_test(test_model),
        cmocka_unit_test(test_damage),
        cmocka_unit_test(test_cleaner),
        cmocka_unit_test(test_full),
        cmocka_unit_test(test_promised),
        cmocka_unit_test(test_cells),
        cmocka_unit_test(test_cells_damage),
        cmocka_unit_test(test_cells_go),
        cmocka_unit_test(test_sweep_outlives_its_epoch),
        cmocka_unit_test(test_sweep_goes_on),
        cmocka_unit_test(test_repair_after_its_snapshot),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}

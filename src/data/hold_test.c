/* SPDX-License-Identifier: MIT */
/* Goal: what a group holds for far packs is what they asked for. It can be read until it is given
 * back, whatever becomes of the files that had it. Prints that were told are found. Method:
 * requests as primaries of other groups send them, to members with real stores; only group and rpc
 * are faked. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "base/mem.h"
#include "data/data_stores.h"
#include "data/far.h"
#include "data/packer.h"
#include "env/key.h"

enum { HELD_BLOCKS = 40, HOLDER = 9 /* whose far packs they are */ };

static struct data_change held_change(struct world *world)
{
    struct group_host *host = &world->hosts[0];
    return (struct data_change){.service = host->service,
                                .group = &host->group,
                                .dg = data_group_of(host->service, FAKE_GROUP),
                                .epoch = host->epoch,
                                .file.ino = INO,
                                .sender = {.is_server = true}};
}

/* Let the file's blocks be shared ones. Returns the record's number. */
static uint64_t freeze(struct world *world)
{
    struct data_change change = held_change(world);
    data_lock_take(change.dg, &change.lock, INO, 0, HELD_BLOCKS);
    REQUIRE(world, data_append_range(&change, DISK_DATA_FREEZE, 0, HELD_BLOCKS, 0) == 0);
    data_lock_give(change.dg, &change.lock);
    return change.seq;
}

/* Put them into a pack of two equal cells. Returns its number. */
static uint64_t pack(struct world *world, uint64_t shared)
{
    const uint32_t bytes = HELD_BLOCKS * DATA_BLOCK_BYTES;
    const struct disk_data_pack row = {
        .filled = HELD_BLOCKS, .bytes = bytes, .data = 1, .parity = 1, .targets = {1, 2}};
    const struct disk_data_frame frame = {.shared = shared,
                                          .packed = {.bytes = bytes, .blocks = HELD_BLOCKS}};
    struct data_change change = held_change(world);
    struct buf *buf = buf_new(bytes);
    memcpy(buf->data, world->bytes, bytes);
    REQUIRE(world, data_pack_append(&change, 0, &row) == 0);
    const uint64_t number = change.seq;
    for (uint32_t i = 0; i < 2; i++) {
        const struct cell_id id = {number, FAKE_GROUP, i};
        REQUIRE(world, cell_put(change.service, row.targets[i], &id, 0,
                                (struct buf_slice){buf, 0, bytes}, NULL) == 0);
    }
    buf_put(buf);
    REQUIRE(world, data_fill_append(&change, number, &frame, 1) == 0);
    return number;
}

/* Ask for a hold. 1 or 0, or an error. */
static int ask_hold_late(struct world *world, struct hold_wanted wanted, uint64_t age_ns)
{
    const struct wire_hold_put_req body = {.hold = {.group = HOLDER, .age_ns = age_ns}};
    const struct rpc_call call = {
        .type = RPC_HOLD_PUT, .body = &body, .tail = {slice_of(&wanted, sizeof wanted)}};
    struct fake_reply *reply = mem_zalloc(sizeof *reply);
    int result = fake_ask(&world->hosts[0], &call, reply);
    if (result == 0)
        result = *(const uint8_t *)reply->crcs;
    mem_free(reply);
    return result;
}

static int ask_hold(struct world *world, struct hold_wanted wanted)
{
    return ask_hold_late(world, wanted, 0);
}

/* Is what it holds what the file had? 0, or the error. */
static int read_hold(struct world *world, uint64_t number)
{
    const uint32_t first = 5, blocks = 20;
    const struct wire_hold_get_req body = {
        .hold = {.pack = number, .first = first, .blocks = blocks, .group = HOLDER}};
    const struct rpc_call call = {.type = RPC_HOLD_GET, .body = &body};
    struct fake_reply *reply = mem_zalloc(sizeof *reply);
    reply->data = mem_zalloc(blocks * DATA_BLOCK_BYTES);
    int result = fake_ask(&world->hosts[0], &call, reply);
    if (result == 0)
        REQUIRE(world, memcmp(reply->data, world->bytes + first * DATA_BLOCK_BYTES,
                              blocks * DATA_BLOCK_BYTES) == 0);
    mem_free(reply->data);
    mem_free(reply);
    return result;
}

static void drop_hold(struct world *world, uint64_t number)
{
    const struct wire_hold_drop_req body = {.hold = {.pack = number, .group = HOLDER}};
    const struct rpc_call call = {.type = RPC_HOLD_DROP, .body = &body};
    struct fake_reply *reply = mem_zalloc(sizeof *reply);
    REQUIRE(world, fake_ask(&world->hosts[0], &call, reply) == 0);
    mem_free(reply);
}

static void holds_fiber(void *arg)
{
    struct world *world = arg;
    struct store *stores[2];
    struct disk_data_pack row;
    data_stores_open(world, stores, DATA_STORES_BYTES);
    world_init(world, stores, 10);
    const uint32_t bytes = HELD_BLOCKS * DATA_BLOCK_BYTES;
    REQUIRE(world, model_call(world, RPC_OBJ_WRITE, 0, bytes, world->bytes) == 0);
    struct hold_wanted wanted = {.pack = 30, .shared = freeze(world), .blocks = HELD_BLOCKS};
    key_hash(world->bytes, bytes, wanted.hash);
    REQUIRE(world, ask_hold(world, wanted) == 0); /* F1: it is in no pack */
    const uint64_t number = pack(world, wanted.shared);
    REQUIRE(world, ask_hold_late(world, wanted, HOLD_PUT_NS) == 0); /* too late */
    REQUIRE(world, read_hold(world, 30) == -ENOENT);
    REQUIRE(world, ask_hold(world, wanted) == 1);
    REQUIRE(world, ask_hold(world, wanted) == 1); /* the request came twice */
    REQUIRE(world, read_hold(world, 30) == 0);
    wanted.pack = 31;
    wanted.hash[31]++;
    REQUIRE(world, ask_hold(world, wanted) == 0); /* F3 */
    wanted.hash[31]--;
    wanted.shared++;
    REQUIRE(world, ask_hold(world, wanted) == 0);
    wanted.blocks = DATA_EXTENT_BLOCKS_MAX + 1;
    REQUIRE(world, ask_hold(world, wanted) == -ERR_CORRUPT_WIRE);
    REQUIRE(world, read_hold(world, 31) == -ENOENT);
    model_truncate(world, 0);
    REQUIRE(world, read_hold(world, 30) == 0); /* the file has gone */
    drop_hold(world, 30);
    drop_hold(world, 30);
    REQUIRE(world, read_hold(world, 30) == -ENOENT);
    REQUIRE(world, data_pack_look(world->hosts[0].service, FAKE_GROUP, number, &row) == 1);
    REQUIRE(world, row.live == 0);
    model_quiesce(world);
    data_stores_check(world);
    world->done = true;
}

static void test_holds(void **state)
{
    struct world world = {0};
    model_run(holds_fiber, &world);
}

struct race {
    struct world world;
    uint64_t ask_ns; /* that the last question took */
};

static void truncate_fiber(void *arg)
{
    struct race *race = arg;
    struct world *world = &race->world;
    fiber_sleep(random_below(&world->random, race->ask_ns + 1));
    model_truncate(world, 0);
    world->running--;
}

/* F2: the file goes while its blocks are asked for. What is said to be held can be read. */
static void race_fiber(void *arg)
{
    enum { ROUNDS = 100 };
    struct race *race = arg;
    struct world *world = &race->world;
    struct store *stores[2];
    const uint32_t bytes = HELD_BLOCKS * DATA_BLOCK_BYTES;
    uint32_t held = 0;
    data_stores_open(world, stores, DATA_STORES_BYTES);
    world_init(world, stores, 12);
    world->hosts[0].room_ns = NS_PER_MS;
    for (uint32_t i = 1; i <= ROUNDS && !world->wrong; i++) {
        REQUIRE(world, model_call(world, RPC_OBJ_WRITE, 0, bytes, world->bytes) == 0);
        struct hold_wanted wanted = {.pack = i, .shared = freeze(world), .blocks = HELD_BLOCKS};
        (void)pack(world, wanted.shared);
        key_hash(world->bytes, bytes, wanted.hash);
        world->running = 1;
        fiber_spawn("truncate", truncate_fiber, race);
        const uint64_t begin_ns = env_now_ns();
        const int result = ask_hold(world, wanted);
        race->ask_ns = MAX(race->ask_ns, env_now_ns() - begin_ns);
        REQUIRE(world, result >= 0);
        while (world->running > 0)
            fiber_sleep(NS_PER_MS);
        REQUIRE(world, read_hold(world, i) == (result == 1 ? 0 : -ENOENT));
        held += result == 1;
        drop_hold(world, i);
    }
    REQUIRE(world, held > 0 && held < ROUNDS);
    world->done = true;
}

static void test_race(void **state)
{
    struct race race = {0};
    model_run(race_fiber, &race.world);
}

/* Returns the number of answers, which take the place of the prints. */
static uint32_t send_prints(struct world *world, struct print *prints, uint32_t count)
{
    const struct wire_prints_req body = {0};
    const struct rpc_call call = {
        .type = RPC_PRINTS, .body = &body, .tail = {slice_of(prints, count * sizeof prints[0])}};
    struct fake_reply *reply = mem_zalloc(sizeof *reply);
    REQUIRE(world, fake_ask(&world->hosts[0], &call, reply) == 0);
    memcpy(prints, reply->crcs, reply->tail_bytes);
    const uint32_t answers = reply->tail_bytes / (uint32_t)sizeof prints[0];
    mem_free(reply);
    return answers;
}

/* What was told last is found, and nothing that was not told. */
static void prints_fiber(void *arg)
{
    enum { PRINTS = 20 };
    struct world *world = arg;
    struct store *stores[2];
    struct print prints[PRINTS];
    data_stores_open(world, stores, DATA_STORES_BYTES);
    world_init(world, stores, 11);
    for (uint32_t round = 1; round <= 2; round++) {
        for (uint32_t i = 0; i < PRINTS; i++)
            prints[i] = (struct print){1000 + i, i, 0, round, 1 + i};
        REQUIRE(world, send_prints(world, prints, PRINTS) == 0);
    }
    for (uint32_t i = 0; i < PRINTS; i++)
        prints[i] = (struct print){.print = 1000 + 2 * i};
    REQUIRE(world, send_prints(world, prints, PRINTS) == PRINTS);
    /* Nobody has told of the later half: who has asked packs them, and others are to wait. */
    struct print again[2] = {prints[PRINTS - 1], prints[PRINTS - 1]};
    again[1].shared = 1;
    REQUIRE(world, send_prints(world, again, 2) == 2);
    REQUIRE(world, again[0].blocks == 0 && again[1].blocks == PRINT_COMES);
    for (uint32_t i = 0; i < PRINTS; i++) {
        REQUIRE(world, prints[i].print == 1000 + 2 * i);
        REQUIRE(world, prints[i].blocks == (2 * i < PRINTS ? 1 + 2 * i : 0));
        REQUIRE(world, 2 * i >= PRINTS || (prints[i].group == 2 && prints[i].shared == 2 * i));
    }
    world->done = true;
}

static void test_prints(void **state)
{
    struct world world = {0};
    model_run(prints_fiber, &world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_holds),
        cmocka_unit_test(test_race),
        cmocka_unit_test(test_prints),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}

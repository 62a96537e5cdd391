/* SPDX-License-Identifier: MIT */
/* Goal: nothing that is written to an encrypted device can be found on it, all of it can be read
 * again with the key, and the loss of the key or of a copy of the header is what it should be.
 * Method: simulated disks, with and without zones, looked at from outside; and parts of a file. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/mem.h"
#include "env/disk_cipher.h"
#include "env/disk_test_util.h"
#include "env/linux.h"
#include "env/sim.h"

#undef assert
#define assert(expression)                                                                         \
    (__builtin_expect(!!(expression), 1) ? (void)0                                                 \
                                         : assert_fail(#expression, __FILE__, __LINE__, __func__))

enum { BLOCK = DISK_BLOCK_BYTES, DISK_BYTES = 4 << 20, ZONES = 6, ZONE_BYTES = 16 << 20 };
#define MARK "what nobody else may read"
static const struct format_uuid cluster = {{7}};

static void main_fiber(void *arg)
{
    struct world *world = arg;
    CHECK(world, disk_open("disk", 0, 0, &world->disk) == 0);
    world->opened = disk_cipher_open(world->disk);
    if (world->body)
        world->body(world);
    disk_close(world->disk);
    world->done = true;
}

static void encrypt(void *arg)
{
    struct world *world = arg;
    CHECK(world, world->opened == 0 && !disk_info(world->disk)->encrypted);
    CHECK(world, disk_cipher_new(world->disk, &cluster, SIM_AUTHORITY) == 0);
}

static void setup(struct world *world, bool plain)
{
    *world = (struct world){.sim = sim_new(1), .plain = plain};
    world->node = sim_node_new(world->sim, "10.0.0.1");
    sim_disk_new(world->sim, "disk", DISK_BYTES);
    if (!plain)
        run(world, encrypt);
}

static uint8_t *marked(uint32_t blocks)
{
    uint8_t *bytes = mem_alloc_aligned(blocks * BLOCK, BLOCK);
    for (uint32_t at = 0; at < blocks * BLOCK; at++)
        bytes[at] = (uint8_t)MARK[at % BLOCK % (sizeof MARK - 1)];
    return bytes;
}

/* ---- what is on the device ------------------------------------------------------------------- */

enum { PLACES = 3, RUN_BLOCKS = 3 };
static const uint64_t places[PLACES] = {0, 17 * BLOCK, 2 << 20};

static void write_marks(void *arg)
{
    struct world *world = arg;
    const struct disk_info *info = disk_info(world->disk);
    uint8_t *bytes = marked(RUN_BLOCKS), *expected = marked(RUN_BLOCKS);
    CHECK(world, world->opened == 0 && info->encrypted == !world->plain);
    CHECK(world, info->size_bytes == DISK_BYTES - (world->plain ? 0 : DISK_CIPHER_AREA));
    for (uint32_t i = 0; i < PLACES; i++)
        CHECK(world, disk_write(world->disk, places[i], bytes, RUN_BLOCKS * BLOCK) == 0);
    CHECK(world, memcmp(bytes, expected, RUN_BLOCKS * BLOCK) == 0 && disk_flush(world->disk) == 0);
}

static void read_marks(void *arg)
{
    struct world *world = arg;
    uint8_t *bytes = marked(RUN_BLOCKS), *expected = marked(RUN_BLOCKS);
    CHECK(world, world->opened == 0);
    for (uint32_t i = 0; i < PLACES; i++) {
        memset(bytes, 1, RUN_BLOCKS * BLOCK);
        CHECK(world, disk_read(world->disk, places[i], bytes, RUN_BLOCKS * BLOCK) == 0);
        CHECK(world, memcmp(bytes, expected, RUN_BLOCKS * BLOCK) == 0);
    }
}

/* Blocks with the mark in the clear, and pairs of equal blocks that are not zero. */
static void look(struct world *world, uint32_t *ret_marks, uint32_t *ret_pairs)
{
    static uint8_t device[DISK_BYTES], zero[BLOCK];
    sim_disk_peek(world->sim, "disk", 0, device, DISK_BYTES);
    *ret_marks = *ret_pairs = 0;
    for (uint32_t at = DISK_CIPHER_AREA; at < DISK_BYTES; at += BLOCK) {
        *ret_marks += memmem(device + at, BLOCK, MARK, sizeof MARK - 1) != NULL;
        for (uint32_t other = DISK_CIPHER_AREA; other < at; other += BLOCK)
            *ret_pairs += memcmp(device + at, zero, BLOCK) != 0 &&
                          memcmp(device + at, device + other, BLOCK) == 0;
    }
}

static void test_hidden(void **state)
{
    uint32_t marks, pairs;
    for (int plain = 0; plain < 2; plain++) {
        struct world world;
        setup(&world, plain);
        run(&world, write_marks);
        look(&world, &marks, &pairs);
        assert_int_equal(marks, plain ? RUN_BLOCKS : 0); /* the others lie before that */
        assert_int_equal(pairs, plain ? RUN_BLOCKS * (RUN_BLOCKS - 1) / 2 : 0);
        sim_node_crash(world.node);
        sim_node_restart(world.node);
        run(&world, read_marks);
        sim_free(world.sim);
    }
}

static void use_holes(void *arg)
{
    struct world *world = arg;
    enum { BLOCKS = 64 };
    uint8_t *bytes = marked(BLOCKS), *expected = marked(BLOCKS), *zero = mem_zalloc(BLOCK);
    CHECK(world, disk_write(world->disk, 0, bytes, BLOCKS * BLOCK) == 0);
    CHECK(world, disk_discard(world->disk, 0, BLOCKS * BLOCK) == 0);
    CHECK(world, disk_read(world->disk, 0, bytes, BLOCKS * BLOCK) == 0);
    uint32_t zeroes = 0, same = 0;
    for (uint32_t at = 0; at < BLOCKS * BLOCK; at += BLOCK) {
        zeroes += memcmp(bytes + at, zero, BLOCK) == 0;
        same += memcmp(bytes + at, expected + at, BLOCK) == 0;
    }
    CHECK(world, zeroes > 0 && same > 0 && zeroes + same == BLOCKS);
    CHECK(world, disk_read(world->disk, BLOCKS * BLOCK, bytes, BLOCK) == 0);
    CHECK(world, memcmp(bytes, zero, BLOCK) == 0); /* never written */
}

static void test_holes(void **state)
{
    struct world world;
    setup(&world, false);
    run(&world, use_holes);
    sim_free(world.sim);
}

/* ---- keys ------------------------------------------------------------------------------------ */

static int find_other(void *context, const struct format_uuid *of, uint8_t ret_key[DISK_KEY_BYTES])
{
    memset(ret_key, 1, DISK_KEY_BYTES);
    return memcmp(of, &cluster, sizeof cluster) == 0 ? 0 : -ERR_NO_DISK_KEY;
}

static int cannot_keep(void *context, const struct format_uuid *of,
                       const uint8_t key[DISK_KEY_BYTES])
{
    return -EACCES;
}

static const struct disk_keyring other = {find_other, cannot_keep, NULL};

static void use_none(void *arg)
{
    disk_use_keyring(NULL);
}

static void use_other(void *arg)
{
    struct world *world = arg;
    struct format_uuid found;
    CHECK(world, disk_cipher_look(world->disk, &found) == 1);
    CHECK(world, memcmp(&found, &cluster, sizeof found) == 0);
    disk_use_keyring(&other);
}

static void encrypt_unkept(void *arg)
{
    struct world *world = arg;
    disk_use_keyring(&other);
    CHECK(world, disk_cipher_new(world->disk, &cluster, SIM_AUTHORITY) == -EACCES);
}

static void test_keys(void **state)
{
    struct world world;
    setup(&world, false);
    run(&world, use_none);
    assert_int_equal(world.opened, 0);
    run(&world, use_other);
    assert_int_equal(world.opened, -ERR_NO_DISK_KEY);
    run(&world, NULL);
    assert_int_equal(world.opened, -ERR_WRONG_DISK_KEY);
    sim_free(world.sim);
    setup(&world, true);
    run(&world, encrypt_unkept);
    assert_int_equal(sim_disk_writes(world.sim, "disk"), 0);
    sim_free(world.sim);
}

/* ---- the header ------------------------------------------------------------------------------ */

static void erase(void *arg)
{
    struct world *world = arg;
    struct format_uuid found;
    CHECK(world, world->opened == -ERR_NO_DISK_KEY);
    CHECK(world, disk_cipher_erase(world->disk) == 0);
    CHECK(world, disk_cipher_look(world->disk, &found) == 0);
}

static void scrub(void *arg)
{
    struct world *world = arg;
    CHECK(world, world->opened == 0 && disk_cipher_scrub(world->disk) == 0);
    for (uint32_t copy = 0; copy < 2; copy++)
        sim_disk_flip_bit(world->sim, "disk", copy * DISK_CIPHER_AREA / 2 + 50, 3);
    CHECK(world, disk_cipher_scrub(world->disk) == 2);
    CHECK(world, disk_cipher_scrub(world->disk) == 0);
}

/* Somebody else uses the disk: it is not opened, and what he has written stays. */
static void test_other_owner(void **state)
{
    struct world world;
    uint8_t his[BLOCK], now[BLOCK];
    setup(&world, false);
    run(&world, write_marks);
    memset(his, 0xa5, sizeof his);
    sim_disk_poke(world.sim, "disk", 0, his, BLOCK);
    run(&world, NULL);
    assert_int_equal(world.opened, -ERR_NOT_FORMATTED);
    sim_disk_peek(world.sim, "disk", 0, now, BLOCK);
    assert_memory_equal(now, his, BLOCK);
    sim_free(world.sim);
}

static void test_header(void **state)
{
    struct world world;
    uint8_t whole[BLOCK], now[BLOCK];
    setup(&world, false);
    run(&world, write_marks);
    sim_disk_peek(world.sim, "disk", 0, whole, BLOCK);
    for (uint32_t copy = 0; copy < 2; copy++) { /* one is damaged, and repaired */
        sim_disk_flip_bit(world.sim, "disk", copy * DISK_CIPHER_AREA / 2 + 50, 3);
        run(&world, read_marks);
        for (uint32_t i = 0; i < 2; i++) {
            sim_disk_peek(world.sim, "disk", i * DISK_CIPHER_AREA / 2, now, BLOCK);
            assert_memory_equal(now, whole, BLOCK);
        }
    }
    run(&world, scrub);                          /* both, while it is in use */
    sim_disk_break(world.sim, "disk", 0, BLOCK); /* one cannot be read */
    run(&world, read_marks);
    for (uint32_t copy = 0; copy < 2; copy++)
        sim_disk_flip_bit(world.sim, "disk", copy * DISK_CIPHER_AREA / 2 + 50, 3);
    run(&world, use_none);
    assert_int_equal(world.opened, -ERR_CORRUPT_DISK);
    for (uint32_t copy = 0; copy < 2; copy++)
        sim_disk_flip_bit(world.sim, "disk", copy * DISK_CIPHER_AREA / 2 + 50, 3);
    run(&world, erase);
    run(&world, NULL);
    assert_int_equal(world.opened, 0); /* a plain one */
    sim_free(world.sim);
}

/* The power fails while a damaged copy is repaired: the other one is still good. */
static void test_repair_interrupted(void **state)
{
    for (uint64_t seed = 0; seed < 40; seed++) {
        struct world world;
        setup(&world, false);
        run(&world, write_marks);
        uint64_t damaged = seed % 2 * DISK_CIPHER_AREA / 2 + 50;
        sim_disk_flip_bit(world.sim, "disk", damaged, 3);
        world.body = NULL;
        reactor_spawn(sim_node_reactor(world.node), "test", main_fiber, &world);
        sim_run_for(world.sim, 100 * NS_PER_US + seed * 20 * NS_PER_US);
        sim_node_power_off(world.node);
        sim_node_restart(world.node);
        run(&world, read_marks);
        sim_free(world.sim);
    }
}

/* ---- many at once, and zones ----------------------------------------------------------------- */

enum { LARGE = 5, LARGE_BYTES = 3 << 19, WRITES = 8 };

struct burst {
    struct disk_io io[WRITES + 1];
    struct waitq queue;
    uint32_t left;
    int result;
};
static struct burst *burst_now; /* of the one test that runs */

static void burst_done(struct disk_io *io)
{
    burst_now->result = io->result < 0 ? io->result : burst_now->result;
    burst_now->left--;
    waitq_wake_all(&burst_now->queue);
}

/* More than may be copied at a time, then small ones and a seal behind them: in one zone, whose
 * writes must arrive in order. */
static void fill_zone(void *arg)
{
    struct world *world = arg;
    struct burst *burst = burst_now = mem_zalloc(sizeof *burst);
    uint8_t *bytes = marked(LARGE_BYTES / BLOCK), *read = marked(1);
    uint64_t end = 0;
    waitq_init(&burst->queue);
    CHECK(world, world->opened == 0 && disk_info(world->disk)->encrypted);
    CHECK(world, disk_info(world->disk)->size_bytes == (uint64_t)(ZONES - 2) * ZONE_BYTES);
    for (uint32_t i = 0; i <= WRITES; i++) {
        uint32_t size = i <= LARGE ? LARGE_BYTES : BLOCK;
        burst->io[i] = (struct disk_io){
            .op = DISK_WRITE, .offset = end, .data = bytes, .bytes = size, .done = burst_done};
        if (i == WRITES)
            burst->io[i] =
                (struct disk_io){.op = DISK_SEAL, .bytes = ZONE_BYTES, .done = burst_done};
        end += i == WRITES ? 0 : size;
        burst->left++;
        disk_submit(world->disk, &burst->io[i]);
    }
    while (burst->left > 0)
        (void)!waitq_wait(&burst->queue, 0);
    CHECK(world, burst->result == 0);
    for (uint64_t at = 0; at < end; at += BLOCK) {
        CHECK(world, disk_read(world->disk, at, read, BLOCK) == 0);
        CHECK(world, memcmp(read, bytes, BLOCK) == 0);
    }
    CHECK(world, disk_zone_written(world->disk, 0) == ZONE_BYTES);
    CHECK(world, disk_zone_written(world->disk, ZONE_BYTES) == 0);
    CHECK(world, disk_cipher_scrub(world->disk) == 0);
    sim_disk_flip_bit(world->sim, "disk", ZONE_BYTES + 50, 3); /* the second header */
    CHECK(world, disk_cipher_scrub(world->disk) == 1);
    CHECK(world, disk_cipher_scrub(world->disk) == 0);
}

static void test_zones(void **state)
{
    struct world world = {.sim = sim_new(1)};
    world.node = sim_node_new(world.sim, "10.0.0.1");
    sim_disk_new_zoned(world.sim, "disk", (uint64_t)ZONES * ZONE_BYTES, ZONE_BYTES, 1);
    run(&world, encrypt);
    run(&world, fill_zone);
    sim_disk_flip_bit(world.sim, "disk", 50, 3);
    run(&world, NULL);
    assert_int_equal(world.opened, 0);
    sim_free(world.sim);
}

/* ---- parts of a device ----------------------------------------------------------------------- */

enum { PART_BYTES = 1 << 20, FILE_BYTES = 4 << 20 };

static uint8_t kept[DISK_KEY_BYTES];

static int file_find(void *context, const struct format_uuid *of, uint8_t ret_key[DISK_KEY_BYTES])
{
    memcpy(ret_key, kept, sizeof kept);
    return 0;
}

static int file_keep(void *context, const struct format_uuid *of, const uint8_t key[DISK_KEY_BYTES])
{
    memcpy(kept, key, sizeof kept);
    return 0;
}

struct parts {
    struct reactor *reactor;
    char path[64];
    int results[10];
    bool equal;
};

static void parts_fiber(void *arg)
{
    static const struct disk_keyring keyring = {file_find, file_keep, NULL};
    struct parts *parts = arg;
    struct disk *whole, *part;
    uint8_t *bytes = marked(1), *read = marked(1);
    int *result = parts->results;
    disk_use_keyring(&keyring);
    *result++ = disk_open(parts->path, FILE_BYTES, DISK_CREATE, &whole);
    *result++ = disk_cipher_new(whole, &cluster, "authority");
    *result++ = disk_cipher_open(whole);
    *result++ = disk_open_part(parts->path, PART_BYTES, PART_BYTES, 0, &part);
    *result++ = disk_cipher_open(part);
    *result++ = disk_info(part)->size_bytes - PART_BYTES != 0;
    *result++ = disk_write(part, 5 * BLOCK, bytes, BLOCK);
    memset(read, 0, BLOCK);
    *result++ = disk_read(whole, PART_BYTES + 5 * BLOCK, read, BLOCK);
    parts->equal = memcmp(read, bytes, BLOCK) == 0;
    disk_close(part);
    *result++ = disk_open_part(parts->path, 3 * PART_BYTES, PART_BYTES, 0, &part);
    *result++ = disk_cipher_open(part) + ENXIO; /* there the device ends, behind its header */
    disk_close(part);
    disk_close(whole);
    linux_reactor_stop(parts->reactor);
}

static void test_parts(void **state)
{
    static const int fine[ARRAY_COUNT(((struct parts *)0)->results)];
    struct parts parts = {.path = "/tmp/claudefs-cipher-XXXXXX"};
    int fd = mkstemp(parts.path);
    assert_true(fd >= 0);
    close(fd);
    assert_int_equal(linux_reactor_new(&parts.reactor), 0);
    reactor_spawn(parts.reactor, "parts", parts_fiber, &parts);
    assert_int_equal(linux_reactor_run(parts.reactor), 0);
    linux_reactor_free(parts.reactor);
    unlink(parts.path);
    assert_memory_equal(parts.results, fine, sizeof fine);
    assert_true(parts.equal);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_hidden),      cmocka_unit_test(test_holes),
        cmocka_unit_test(test_keys),        cmocka_unit_test(test_header),
        cmocka_unit_test(test_other_owner), cmocka_unit_test(test_repair_interrupted),
        cmocka_unit_test(test_zones),       cmocka_unit_test(test_parts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}

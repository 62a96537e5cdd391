/* SPDX-License-Identifier: MIT */
/* Goal: every kind of damage on the device is repaired, or reported for exactly what it hit.
 * Method: flip stored bits of superblocks, tree nodes and journal entries, make the device fail,
 * and look at what the store says. */
#include "store/store_test_util.h"

enum { ROWS = 4000, MORE = 2500 };

static struct disk_pointer leaf_of(struct world *world, uint32_t index)
{
    uint8_t key[9];
    struct cache_node *leaf;
    struct tree *tree = tree_hold(world->store);
    CHECK(world, tree_leaf(world->store, tree, test_row_key(index, key), &leaf, NULL, NULL) == 0);
    struct disk_pointer pointer = leaf->pointer;
    cache_put(world->store, leaf);
    tree_release(world->store, tree);
    return pointer;
}

static void build(void *arg)
{
    struct world *world = arg;
    world_format(world);
    world_open(world);
    CHECK(world, world->open_result == 0);
    for (uint32_t i = 0; i < ROWS; i++)
        test_row_put(world, i, 1);
    CHECK(world, checkpoint_now(world->store) == 0);
    CHECK(world, world->store->super.root_level == 1);
}

static void flip_copy(struct world *world, const struct disk_pointer *pointer, uint32_t copy)
{
    sim_disk_flip_bit(world->sim, "disk", pointer->block[copy] * STORE_BLOCK_BYTES + 5000, 3);
}

static void reopen(struct world *world)
{
    world_close(world);
    world_open(world);
    CHECK(world, world->open_result == 0);
}

static void one_copy(void *arg)
{
    struct world *world = arg;
    build(world);
    struct disk_pointer pointer = leaf_of(world, 100);
    flip_copy(world, &pointer, 0);
    reopen(world);
    CHECK(world, test_row_look(world, 100, 1) == 0);
    if (disk_info(world->disk)->zone_bytes > 0) /* cannot be written back */
        return;
    CHECK(world, world->store->health.node_repairs == 1);
    /* It has been written back: the next reader finds nothing, even without the other copy. */
    flip_copy(world, &pointer, 1);
    reopen(world);
    CHECK(world, test_row_look(world, 100, 1) == 0);
    CHECK(world, world->store->health.node_repairs == 0 && world->store->health.node_losses == 0);
}

static void both_copies(void *arg)
{
    struct world *world = arg;
    build(world);
    struct disk_pointer pointer = leaf_of(world, 1000);
    uint32_t lost = 0;
    for (uint32_t i = 0; i < ROWS; i++)
        lost += leaf_of(world, i).block[0] == pointer.block[0];
    flip_copy(world, &pointer, 0);
    flip_copy(world, &pointer, 1);
    reopen(world);
    uint32_t bad = 0;
    for (uint32_t i = 0; i < ROWS; i++) {
        int result = test_row_look(world, i, 1);
        CHECK(world, result == 0 || result == -ERR_CORRUPT_DISK);
        bad += result != 0;
    }
    CHECK(world, bad == lost && lost < ROWS / 10);
    CHECK(world, store_check(world->store) == -ERR_CORRUPT_DISK);
    /* Changes inside and outside the range survive a checkpoint and a reopen. */
    test_row_put(world, 1000, 2);
    test_row_put(world, 3000, 2);
    CHECK(world, checkpoint_now(world->store) == 0);
    reopen(world);
    CHECK(world, test_row_look(world, 1000, 2) == 0);
    CHECK(world, test_row_look(world, 3000, 2) == 0);
    uint32_t still = 0;
    for (uint32_t i = 0; i < ROWS; i++)
        still += test_row_look(world, i, 1) == -ERR_CORRUPT_DISK;
    CHECK(world, still == lost - 1);
}

/* The last leaf has no end. More is added to it than one entry of the journal takes. */
static void many_changes(void *arg)
{
    struct world *world = arg;
    build(world);
    struct disk_pointer pointer = leaf_of(world, ROWS - 1);
    flip_copy(world, &pointer, 0);
    flip_copy(world, &pointer, 1);
    reopen(world);
    CHECK(world, MORE * TEST_VALUE_BYTES > world->store->journal.entry_bytes_max);
    for (uint32_t i = 0; i < MORE; i++)
        test_row_put(world, ROWS + i, 2);
    test_row_put(world, ROWS, 3);
    CHECK(world, checkpoint_now(world->store) == 0);
    reopen(world);
    CHECK(world, test_row_look(world, ROWS, 3) == 0);
    for (uint32_t i = 1; i < MORE; i++)
        CHECK(world, test_row_look(world, ROWS + i, 2) == 0);
    CHECK(world, test_row_look(world, ROWS - 1, 1) == -ERR_CORRUPT_DISK);
}

static void superblock_lost(void *arg)
{
    struct world *world = arg;
    build(world);
    uint64_t sequence = world->store->super.sequence;
    world_close(world);
    CHECK(world, sequence > 0);
    struct disk_superblock super;
    CHECK(world, superblock_read(world->disk, &super) == 0);
    sim_disk_flip_bit(world->sim, "disk", test_super_place(world->disk, super.sequence) + 100, 1);
    world_open(world);
    CHECK(world, world->open_result == 0 && test_row_look(world, 17, 1) == 0);
    CHECK(world, world->store->super.sequence == super.sequence - 1);
    CHECK(world, store_check(world->store) == 0);
}

/* ---- journal ---- */

static uint64_t written_next_lsn;

static void journal_written(void *arg)
{
    struct world *world = arg;
    build(world);
    for (uint32_t i = 0; i < 20; i++)
        CHECK(world, store_wait_durable(world->store, test_row_put(world, i, 2)) == 0);
}

static void journal_reopened(void *arg)
{
    struct world *world = arg;
    world_open(world);
    CHECK(world, world->open_result == 0 && world->store->health.journal_damaged);
    uint32_t kept = 0;
    while (kept < 20 && test_row_look(world, kept, 2) == 0)
        kept++;
    CHECK(world, kept > 0 && kept < 20);
    for (uint32_t i = kept; i < 20; i++)
        CHECK(world, test_row_look(world, i, 1) == 0);
    CHECK(world, store_check(world->store) == 0);
    for (uint32_t i = 100; i < 120; i++)
        CHECK(world, store_wait_durable(world->store, test_row_put(world, i, 3)) == 0);
}

static void journal_clean_again(void *arg)
{
    struct world *world = arg;
    world_open(world);
    CHECK(world, world->open_result == 0 && !world->store->health.journal_damaged);
    for (uint32_t i = 100; i < 120; i++)
        CHECK(world, test_row_look(world, i, 3) == 0);
    CHECK(world, store_check(world->store) == 0);
}

/* Returns the block behind the journal's last entry. */
static uint64_t crash_with_journal(struct world *world)
{
    world_init(world, 5, 64);
    world_run(world, journal_written, world);
    const uint64_t tail =
        segment_block(world->store, world->store->journal.segment) + world->store->journal.block;
    world_crash(world, false);
    return tail;
}

static void test_journal_damage(void **state)
{
    struct world world;
    const uint64_t tail = crash_with_journal(&world);
    sim_disk_flip_bit(world.sim, "disk", (tail - 8) * STORE_BLOCK_BYTES + 77, 2);
    world_run(&world, journal_reopened, &world);
    world_crash(&world, true);
    world_run(&world, journal_clean_again, &world);
    world_fini(&world);
}

/* Nothing behind the last entry proves that it was durable. */
static void test_journal_end_unreadable(void **state)
{
    struct world world;
    const uint64_t tail = crash_with_journal(&world);
    sim_disk_break(world.sim, "disk", (tail - 3) * STORE_BLOCK_BYTES, 3 * STORE_BLOCK_BYTES);
    world_run(&world, journal_reopened, &world);
    world_fini(&world);
}

static struct store_extent last_extent;

static void data_written(void *arg)
{
    struct world *world = arg;
    struct store_batch batch;
    uint8_t key[9];
    build(world);
    struct buf *buf = buf_new(STORE_BLOCK_BYTES);
    memset(buf->data, 'd', STORE_BLOCK_BYTES);
    const struct buf_slice data = {buf, 0, STORE_BLOCK_BYTES};
    CHECK(world, store_extent_write(world->store, data, 1, &last_extent) == 0);
    buf_put(buf);
    store_batch_init(&batch);
    store_batch_extent_add(&batch, last_extent, test_row_key(0, key));
    CHECK(world, store_wait_durable(world->store, store_commit(world->store, &batch)) == 0);
    store_batch_fini(&batch);
}

static void opened_as_damaged(void *arg)
{
    struct world *world = arg;
    world_open(world);
    CHECK(world, world->open_result == 0 && world->store->health.journal_damaged);
}

/* The last entry is cut off with its data, and somebody has been told that it is durable. */
static void test_journal_data_unreadable(void **state)
{
    struct world world;
    world_init(&world, 5, 64);
    world_run(&world, data_written, &world);
    world_crash(&world, false);
    sim_disk_break(world.sim, "disk", last_extent.block * STORE_BLOCK_BYTES, STORE_BLOCK_BYTES);
    world_run(&world, opened_as_damaged, &world);
    world_fini(&world);
}

/* ---- R7: the recovery from damage is cut off ---- */

static uint64_t proven_block;

static int note_damage(void *context)
{
    test_row_put(context, ROWS, 4);
    return 0;
}

static void opened_with_note(void *arg)
{
    struct world *world = arg;
    world_open(world);
    CHECK(world, world->open_result == 0 && test_row_look(world, ROWS, 4) == 0);
}

/* The last entry is alone in its segment. Only it proves that the one before was durable. */
static void proof_written(void *arg)
{
    struct world *world = arg;
    world_format(world);
    world_open(world);
    struct store *store = world->store;
    proven_block = segment_block(store, store->journal.segment) + store->journal.block;
    CHECK(world, store_wait_durable(store, test_row_put(world, 0, 1)) == 0);
    journal_leave_segment(store);
    CHECK(world, store_wait_durable(store, test_row_put(world, 1, 1)) == 0);
}

static void crash_with_one_proof(struct world *world, uint64_t seed)
{
    static const struct store_log_ops ops = {.note_damage = note_damage};
    world_init(world, seed, 64);
    world->log_ops = &ops;
    world->context = world;
    world_run(world, proof_written, world);
    world_crash(world, false);
    sim_disk_flip_bit(world->sim, "disk", proven_block * STORE_BLOCK_BYTES + 77, 2);
}

struct cut {
    struct world world;
    uint64_t writes; /* of the disk, when the node dies */
};

static bool is_cut(void *arg)
{
    const struct cut *cut = arg;
    return cut->world.done || sim_disk_writes(cut->world.sim, "disk") >= cut->writes;
}

/* The node dies at each write of the recovery, with and without a loss of power. */
static void test_recovery_cut(void **state)
{
    struct cut cut;
    struct world *world = &cut.world;
    bool whole = false;
    for (uint32_t i = 0; !whole; i++) {
        crash_with_one_proof(world, 1 + i);
        cut.writes = sim_disk_writes(world->sim, "disk") + i / 2;
        world_run_for(world, opened_as_damaged, world, 0);
        assert_true(
            sim_run_until(world->sim, is_cut, &cut, sim_now_ns(world->sim) + 60 * NS_PER_S));
        whole = world->done;
        world_crash(world, i % 2);
        world_run(world, opened_with_note, world);
        assert_false(whole && world->store->health.journal_damaged);
        world_fini(world);
    }
}

static void opened_without_writes(void *arg)
{
    struct world *world = arg;
    struct sim_disk_config config = *sim_disk_config(world->sim, "disk");
    config.write_error_ppm = 1000000;
    sim_disk_configure(world->sim, "disk", &config);
    world_open(world);
    CHECK(world, world->open_result == -EIO);
    fiber_sleep(NS_PER_S); /* no hook or timer of the freed store may run */
    config.write_error_ppm = 0;
    sim_disk_configure(world->sim, "disk", &config);
}

static void test_mark_fails(void **state)
{
    struct world world;
    crash_with_one_proof(&world, 1);
    world_run(&world, opened_without_writes, &world);
    world_crash(&world, false);
    world_run(&world, opened_with_note, &world);
    world_fini(&world);
}

/* ---- reads that fail now and then ---- */

static void set_read_errors(struct world *world, uint32_t ppm)
{
    struct sim_disk_config config = *sim_disk_config(world->sim, "disk");
    config.read_error_ppm = ppm;
    sim_disk_configure(world->sim, "disk", &config);
}

static void journal_opened_with_errors(void *arg)
{
    struct world *world = arg;
    set_read_errors(world, 250000);
    world_open(world);
    set_read_errors(world, 0);
    if (world->open_result == 0 && !world->store->health.journal_damaged)
        CHECK(world, world->store->journal.next_lsn >= written_next_lsn);
}

/* A store that opens without a complaint has all that was durable. */
static void test_journal_read_errors(void **state)
{
    for (uint64_t seed = 1; seed <= 40; seed++) {
        struct world world;
        world_init(&world, seed, 64);
        world_run(&world, journal_written, &world);
        written_next_lsn = world.store->journal.next_lsn;
        world_crash(&world, false);
        world_run(&world, journal_opened_with_errors, &world);
        world_fini(&world);
    }
}

/* ---- device ---- */

static void fenced(void *arg)
{
    struct world *world = arg;
    build(world);
    struct sim_disk_config config = *sim_disk_config(world->sim, "disk");
    config.write_error_ppm = 1000000;
    sim_disk_configure(world->sim, "disk", &config);
    CHECK(world, store_wait_written(world->store, test_row_put(world, 1, 2)) == -ERR_FENCED);
    CHECK(world, store_wait_durable(world->store, test_row_put(world, 2, 2)) == -ERR_FENCED);
    CHECK(world, store_reserve(world->store, 4096, STORE_GROWS) == -ERR_FENCED);
    CHECK(world, test_row_look(world, 3, 1) == 0); /* still readable */
    struct store_health health;
    store_health(world->store, &health);
    CHECK(world, health.fenced);
    CHECK(world, store_close(world->store) == -ERR_FENCED);
}

static void refused(void *arg)
{
    struct world *world = arg;
    CHECK(world, disk_open("disk", 0, 0, &world->disk) == 0);
    world_open(world);
    CHECK(world, world->open_result == -ERR_NOT_FORMATTED);
    struct store_identity identity = {.node = 5}, found;
    CHECK(world, store_format(world->disk, &identity, false) == -ENOSPC); /* of 16 MiB each */
    CHECK(world, superblock_format(world->disk, &identity, false, TEST_SEGMENT_BYTES) == 0);
    CHECK(world, superblock_format(world->disk, &identity, false, TEST_SEGMENT_BYTES) == -EEXIST);
    CHECK(world, store_identify(world->disk, &found) == 0 && found.node == 5);
    world_open(world);
    CHECK(world, world->open_result == 0);
    world_close(world);
    CHECK(world, superblock_format(world->disk, &identity, true, TEST_SEGMENT_BYTES) == 0);
    world_open(world);
    CHECK(world, world->open_result == 0 && world->store->super.root.block[0] == 0);
    world_close(world);
}

static void run(fiber_fn body)
{
    struct world world;
    world_init(&world, 3, 64);
    world_run(&world, body, &world);
    world_fini(&world);
}

static void test_one_copy(void **state)
{
    run(one_copy);
}
static void test_both_copies(void **state)
{
    run(both_copies);
}
static void test_many_changes(void **state)
{
    run(many_changes);
}
static void test_superblock(void **state)
{
    run(superblock_lost);
}
static void test_fenced(void **state)
{
    run(fenced);
}
static void test_refused(void **state)
{
    run(refused);
}

/* ---- SB4: format over a store, cut off at any moment ---- */

struct remains {
    struct world *world;
    struct disk_superblock super;     /* of the old store */
    uint8_t block[STORE_BLOCK_BYTES]; /* that format writes to */
    uint32_t kept, gone, replaced;
};

static void format_again(void *arg)
{
    struct remains *remains = arg;
    const struct store_identity identity = {.node = 8};
    struct world *world = remains->world;
    CHECK(world, disk_open("disk", 0, 0, &world->disk) == 0);
    CHECK(world, superblock_format(world->disk, &identity, true, TEST_SEGMENT_BYTES) == 0);
    world->done = true;
}

static void what_remains(void *arg)
{
    struct remains *remains = arg;
    struct world *world = remains->world;
    struct disk_superblock super;
    uint8_t block[STORE_BLOCK_BYTES];
    CHECK(world, disk_open("disk", 0, 0, &world->disk) == 0);
    int result = superblock_read(world->disk, &super);
    if (result < 0) {
        CHECK(world, result == -ERR_NOT_FORMATTED || result == -ERR_CORRUPT_DISK);
        remains->gone++;
    } else if (super.node == 8) {
        remains->replaced++;
    } else {
        /* As it was: either copy of the newest superblock, and nothing else written yet. */
        CHECK(world, super.sequence + 1 >= remains->super.sequence);
        sim_disk_peek(world->sim, "disk", TEST_SEGMENT_BYTES, block, sizeof block);
        CHECK(world, memcmp(block, remains->block, sizeof block) == 0);
        remains->kept++;
    }
}

static void test_format_cut(void **state)
{
    struct world world;
    struct remains remains = {.world = &world};
    for (uint64_t seed = 1; seed <= test_seeds(60); seed++) {
        world_init(&world, seed, 64);
        world_run(&world, build, &world);
        remains.super = world.store->super;
        assert_true(remains.super.sequence > 1);
        world_crash(&world, true);
        sim_disk_peek(world.sim, "disk", TEST_SEGMENT_BYTES, remains.block, sizeof remains.block);
        reactor_spawn(sim_node_reactor(world.node), "test", format_again, &remains);
        uint64_t wait = random_below(&world.random, (seed % 2 ? 8 : 80) * NS_PER_MS);
        world.done = false;
        (void)sim_run_until(world.sim, world_done, &world, sim_now_ns(world.sim) + wait);
        world_crash(&world, true);
        world_run(&world, what_remains, &remains);
        world_fini(&world);
    }
    /* A zoned device is emptied at one go. */
    assert_true(remains.replaced > 0 && remains.kept + remains.gone > 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_one_copy),
                                       cmocka_unit_test(test_both_copies),
                                       cmocka_unit_test(test_many_changes),
                                       cmocka_unit_test(test_superblock),
                                       cmocka_unit_test(test_journal_damage),
                                       cmocka_unit_test(test_recovery_cut),
                                       cmocka_unit_test(test_mark_fails),
                                       cmocka_unit_test(test_fenced),
                                       cmocka_unit_test(test_refused),
                                       cmocka_unit_test(test_format_cut),
                                       cmocka_unit_test(test_journal_end_unreadable),
                                       cmocka_unit_test(test_journal_data_unreadable),
                                       cmocka_unit_test(test_journal_read_errors)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}

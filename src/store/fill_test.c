/* SPDX-License-Identifier: MIT */
/* Goal: small writes to a file seldom need new blocks, streams write nothing twice, and zeroes
 * never replace data (fill.c).
 * Method: extents are written to a sparse simulated disk, which counts its blocks and reorders the
 * writes in flight. All extents are read back after a power loss. */
#include "store/store_test_util.h"

enum { EXTENTS = 600 /* more than two segments */, SEGMENTS = 256, FILL_BLOCKS = 64 };
enum { SPARSE_SEED = 2, DENSE_SEED = 1 }; /* see sim_new */

struct scene {
    struct world world;
    uint32_t count;
    uint32_t blocks;     /* of each extent */
    bool hurries;        /* it does not wait for the disk */
    bool is_full;        /* the host's file system is nearly so */
    uint32_t growths;    /* extents for which the disk got new blocks */
    uint64_t new_blocks; /* for all of them */
    struct store_extent extents[EXTENTS];
};

static uint64_t put_extent(struct scene *scene, uint32_t index)
{
    struct world *world = &scene->world;
    struct store_batch batch;
    uint8_t key[9];
    const uint32_t bytes = scene->blocks * STORE_BLOCK_BYTES;
    const struct buf_slice data = {buf_new(bytes), 0, bytes};
    memset(data.buf->data, (int)(1 + index % 255), bytes);
    CHECK(world,
          store_extent_write(world->store, data, scene->blocks, &scene->extents[index]) == 0);
    buf_put(data.buf);
    store_batch_init(&batch);
    store_batch_extent_add(&batch, scene->extents[index], test_row_key(index, key));
    const uint64_t lsn = store_commit(world->store, &batch);
    store_batch_fini(&batch);
    return lsn;
}

static void write_all(void *arg)
{
    struct scene *scene = arg;
    struct world *world = &scene->world;
    uint64_t lsn = 0;
    world_format(world);
    world_open(world);
    const uint64_t first = sim_disk_blocks_used(world->sim, "disk");
    for (uint32_t i = 0; i < scene->count; i++) {
        const uint64_t before = sim_disk_blocks_used(world->sim, "disk");
        lsn = put_extent(scene, i);
        if (scene->hurries)
            extents_push(world->store);
        else
            CHECK(world, store_wait_durable(world->store, lsn) == 0);
        scene->growths += sim_disk_blocks_used(world->sim, "disk") > before;
    }
    CHECK(world, store_wait_durable(world->store, lsn) == 0);
    scene->new_blocks = sim_disk_blocks_used(world->sim, "disk") - first;
}

static void read_all(void *arg)
{
    struct scene *scene = arg;
    struct world *world = &scene->world;
    const uint32_t bytes = scene->blocks * STORE_BLOCK_BYTES;
    struct buf *buf = buf_new(bytes);
    world_open(world);
    CHECK(world, world->open_result == 0 && !world->store->health.journal_damaged);
    CHECK(world, world->store->live_data == (uint64_t)scene->count * scene->blocks);
    for (uint32_t i = 0; i < scene->count; i++) {
        CHECK(world,
              store_extent_read(world->store, scene->extents[i], 0, scene->blocks, buf->data) == 0);
        CHECK(world, buf->data[0] == 1 + i % 255 && buf->data[bytes - 1] == 1 + i % 255);
    }
    buf_put(buf);
}

static void play(struct scene *scene, uint64_t seed)
{
    world_init(&scene->world, seed, SEGMENTS);
    sim_disk_set_full(scene->world.sim, "disk", scene->is_full);
    world_run(&scene->world, write_all, scene);
    world_crash(&scene->world, true);
    world_run(&scene->world, read_all, scene);
    world_fini(&scene->world);
}

static void small_writes_find_their_blocks(void **state)
{
    struct scene dense = {.count = EXTENTS, .blocks = 1}, sparse = dense;
    play(&dense, DENSE_SEED);
    play(&sparse, SPARSE_SEED);
    assert_int_equal(dense.growths, EXTENTS);
    assert_in_range(sparse.growths, 1, EXTENTS / 20);
    assert_in_range(sparse.new_blocks, dense.new_blocks,
                    dense.new_blocks + 2 * FILL_BLOCKS); /* F3 */
}

static void streams_get_no_zeroes(void **state)
{
    struct scene dense = {.count = 21, .blocks = 9, .hurries = true}, sparse = dense;
    play(&dense, DENSE_SEED);
    play(&sparse, SPARSE_SEED);
    assert_int_equal(sparse.new_blocks, dense.new_blocks);
}

static void a_full_host_gets_no_zeroes(void **state)
{
    struct scene scene = {.count = FILL_BLOCKS, .blocks = 1, .is_full = true};
    play(&scene, SPARSE_SEED);
    assert_int_equal(scene.growths, scene.count);
}

/* F2 */
static void zeroes_overtake_no_data(void **state)
{
    struct scene scene = {.count = EXTENTS, .blocks = 1, .hurries = true};
    play(&scene, SPARSE_SEED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(small_writes_find_their_blocks),
        cmocka_unit_test(streams_get_no_zeroes),
        cmocka_unit_test(a_full_host_gets_no_zeroes),
        cmocka_unit_test(zeroes_overtake_no_data),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}

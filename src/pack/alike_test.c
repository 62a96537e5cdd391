/* SPDX-License-Identifier: MIT */
/* Frames that are alike get shorter and come back, by the invariants of alike.c. A frame is read
 * from a buffer of exactly the bytes that it names, so that ASan sees every byte too many. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <string.h>

#include "base/errors.h"
#include "base/mem.h"
#include "base/random.h"
#include "pack/alike.h"

enum { BLOCK_BYTES = 4096, BLOCKS = PACK_BASE_MAX / BLOCK_BYTES, FRAMES = 200 };

static struct random dice;
static struct squeezer *squeezer;
static uint8_t plain[FRAMES][PACK_BASE_MAX], data[FRAMES * (PACK_BASE_MAX + BLOCK_BYTES)];
static struct disk_data_frame frames[FRAMES];
static uint32_t volumes[FRAMES];
static struct alike_pack pack;

static uint32_t below(uint32_t bound)
{
    return (uint32_t)random_below(&dice, bound);
}

static int empty_pack(void **state)
{
    pack = (struct alike_pack){.data = data, .frames = frames, .volumes = volumes};
    return 0;
}

/* Add a version of a text: shifted, and with one letter in 64 changed. Each begins like a trained
 * dictionary of zstd. */
static void add(uint32_t text, uint32_t blocks, uint32_t volume, enum pack_method method)
{
    const uint32_t bytes = blocks * BLOCK_BYTES, shift = below(100);
    uint8_t *frame = plain[pack.count];
    struct random letters;
    random_init(&letters, 100 + text);
    for (uint32_t i = 0; i < bytes; i++) {
        const uint64_t letter = i < shift ? 0 : random_below(&letters, 26);
        frame[i] = (uint8_t)('a' + (below(64) ? letter : below(26)));
    }
    memcpy(frame, (const uint8_t[]){0x37, 0xa4, 0x30, 0xec}, 4);
    uint32_t left = squeeze(squeezer, method, slice_of(frame, bytes), data + pack.bytes, bytes);
    if (method == PACK_RAW) {
        memset(data + pack.bytes, 0, BLOCK_BYTES);
        pack.bytes = (uint32_t)round_up(pack.bytes, BLOCK_BYTES);
        memcpy(data + pack.bytes, frame, bytes);
        left = bytes;
    }
    volumes[pack.count] = volume;
    frames[pack.count++].packed = (struct disk_data_packed){
        .offset = pack.bytes, .bytes = left, .blocks = (uint8_t)blocks, .method = (uint16_t)method};
    pack.bytes += left;
}

static int read_run(const struct disk_data_packed *packed, uint8_t *out)
{
    const uint32_t back = packed->base_back;
    uint8_t *input = mem_alloc(back + packed->bytes);
    memcpy(input, data + packed->offset - back, back + packed->bytes);
    int result = unsqueeze_run(squeezer, packed, input + back, packed->blocks - packed->skip, out);
    mem_free(input);
    return result;
}

static void assert_gaps_are_zero(void)
{
    uint8_t *rest = mem_alloc(pack.bytes + 1);
    memcpy(rest, data, pack.bytes);
    for (uint32_t i = 0; i < pack.count; i++)
        memset(rest + frames[i].packed.offset, 0, frames[i].packed.bytes);
    for (uint32_t at = 0; at < pack.bytes; at++)
        assert_int_equal(rest[at], 0);
    mem_free(rest);
}

/* Do the job, and read all frames. Returns the number of followers. */
static uint32_t share(void)
{
    uint8_t back[PACK_BASE_MAX];
    uint32_t followers = 0;
    const uint32_t before = pack.bytes;
    struct alike *alike = alike_new(&pack);
    while (alike_step(alike, squeezer))
        continue;
    alike_free(alike);
    for (uint32_t i = 0; i < pack.count; i++) {
        struct disk_data_packed packed = frames[i].packed;
        if (packed.method == PACK_RAW)
            assert_int_equal(packed.offset % BLOCK_BYTES, 0); /* L4 */
        else
            packed.skip = (uint8_t)below(packed.blocks);
        assert_true(packed.offset + packed.bytes <= pack.bytes);
        assert_int_equal(read_run(&packed, back), 0);
        assert_memory_equal(back, plain[i] + (size_t)packed.skip * BLOCK_BYTES,
                            (size_t)(packed.blocks - packed.skip) * BLOCK_BYTES);
        followers += packed.base_back != 0;
    }
    assert_gaps_are_zero();
    assert_true(followers ? pack.bytes < before : pack.bytes == before); /* L5 */
    return followers;
}

static void side_by_side(void **state)
{
    for (uint32_t i = 0; i < 30; i++)
        add(i % 10, BLOCKS, 0, PACK_ZSTD);
    const uint32_t before = pack.bytes;
    assert_int_equal(share(), 20);
    assert_true(pack.bytes < before / 2);
    for (uint32_t i = 10; i < 30; i++)
        assert_int_equal(frames[i].packed.offset,
                         frames[i - 10].packed.offset + frames[i - 10].packed.bytes);
}

/* L2: a family that is full is followed by another one. */
static void large_family(void **state)
{
    for (uint32_t i = 0; i < FRAMES; i++)
        add(0, BLOCKS, 0, PACK_ZSTD);
    assert_in_range(share(), FRAMES * 3 / 4, FRAMES - 2);
}

/* Other texts, and the same text in other volumes (L3). */
static void strangers(void **state)
{
    for (uint32_t i = 0; i < 25; i++)
        add(i % 5, BLOCKS, i / 5, PACK_ZSTD);
    assert_int_equal(share(), 0);
}

static void mixed(void **state)
{
    uint32_t followers = 0;
    for (uint32_t count = 1; count < 40; count++) {
        empty_pack(state);
        for (uint32_t i = 0; i < count; i++)
            add(below(4), 1 + below(BLOCKS), below(2), below(3) ? PACK_ZSTD : PACK_RAW);
        followers += share();
    }
    assert_true(followers > 100);
}

static void damaged(void **state)
{
    uint8_t back[PACK_BASE_MAX];
    add(0, 2, 0, PACK_ZSTD);
    add(0, 2, 0, PACK_ZSTD);
    assert_int_equal(share(), 1);
    const struct disk_data_packed good = frames[1].packed;
    struct disk_data_packed bad[] = {good, good, good, good, good, good, good};
    bad[0].base_back = 0;
    bad[1].base_bytes = 0;
    bad[2].base_bytes--;
    bad[3].base_bytes = UINT16_MAX;
    bad[4].method = PACK_LZ4;
    bad[5].blocks++;
    bad[6].bytes--;
    for (uint32_t i = 0; i < ARRAY_COUNT(bad); i++)
        assert_int_equal(read_run(&bad[i], back), -ERR_CORRUPT_DATA);
    for (uint32_t at = 0; at < pack.bytes; at++) {
        const uint8_t before = data[at];
        data[at] = (uint8_t)below(256);
        const int result = read_run(&good, back);
        assert_true(result == 0 || result == -ERR_CORRUPT_DATA); /* checksums find the rest */
        data[at] = before;
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test_setup(side_by_side, empty_pack),
                                       cmocka_unit_test_setup(large_family, empty_pack),
                                       cmocka_unit_test_setup(strangers, empty_pack),
                                       cmocka_unit_test(mixed),
                                       cmocka_unit_test_setup(damaged, empty_pack)};
    random_init(&dice, 1);
    squeezer = squeezer_new();
    int failed = cmocka_run_group_tests_name("pack-alike", tests, NULL, NULL);
    squeezer_free(squeezer);
    return failed;
}

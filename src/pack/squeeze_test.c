/* SPDX-License-Identifier: MIT */
/* Frames are squeezed and come back; damaged ones do no harm; samples tell what can be squeezed.
 * Buffers are allocated in their exact size, so that ASan sees every byte too many. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <string.h>

#include "base/errors.h"
#include "base/mem.h"
#include "base/random.h"
#include "pack/squeeze.h"

enum { BLOCK_BYTES = 4096, FRAME_BYTES = 8 * BLOCK_BYTES, RUN_BYTES = 256 << 10, RUNS = 50 };

static struct random dice;
static struct squeezer *squeezer;

/* ---- data ------------------------------------------------------------------------------------ */

static void fill_random(uint8_t *out, uint32_t bytes)
{
    for (uint32_t i = 0; i < bytes; i += 8) {
        uint64_t word = random_u64(&dice);
        memcpy(out + i, &word, sizeof word);
    }
}

static void fill_text(uint8_t *out, uint32_t bytes)
{
    static const char *const words[] = {"a ",     "file ",   "that ", "nobody ", "has ", "read ",
                                        "since ", "spring ", "is ",   "packed ", "and ", "kept, "};
    for (uint32_t at = 0; at < bytes;) {
        const char *word = words[random_below(&dice, ARRAY_COUNT(words))];
        uint32_t part = MIN((uint32_t)strlen(word), bytes - at);
        memcpy(out + at, word, part);
        at += part;
    }
}

static void fill_zero(uint8_t *out, uint32_t bytes)
{
    memset(out, 0, bytes);
}

/* One block of text in so many, and random ones between them. */
static void fill_mixed(uint8_t *out, uint32_t bytes, uint32_t period)
{
    fill_random(out, bytes);
    uint32_t first = (uint32_t)random_below(&dice, period) * BLOCK_BYTES;
    for (uint32_t at = first; at < bytes; at += period * BLOCK_BYTES)
        fill_text(out + at, BLOCK_BYTES);
}
static void fill_half(uint8_t *out, uint32_t bytes)
{
    fill_mixed(out, bytes, 2);
}
static void fill_eighth(uint8_t *out, uint32_t bytes)
{
    fill_mixed(out, bytes, 8);
}

/* Text that is compressed already. */
static void fill_zipped(uint8_t *out, uint32_t bytes)
{
    uint8_t text[FRAME_BYTES], squeezed[FRAME_BYTES];
    for (uint32_t at = 0; at < bytes;) {
        fill_text(text, sizeof text);
        uint32_t part =
            squeeze(squeezer, PACK_ZSTD, slice_of(text, sizeof text), squeezed, sizeof squeezed);
        assert_true(part > 0);
        part = MIN(part, bytes - at);
        memcpy(out + at, squeezed, part);
        at += part;
    }
}

/* The header promises a bound. */
static void memory(void **state)
{
    uint64_t before = mem_heap_bytes(NULL);
    struct squeezer *second = squeezer_new();
    assert_in_range(mem_heap_bytes(NULL) - before, 1, 3 << 19);
    squeezer_free(second);
    assert_int_equal(mem_heap_bytes(NULL), before);
}

/* ---- frames ---------------------------------------------------------------------------------- */

/* Squeeze a frame into exactly what it needs, and get it back. Returns its length. */
static uint32_t there_and_back(enum pack_method method, struct slice frame)
{
    uint8_t *squeezed = mem_alloc(frame.bytes), *back = mem_alloc(frame.bytes);
    uint32_t bytes = squeeze(squeezer, method, frame, squeezed, frame.bytes);
    assert_in_range(bytes, 1, frame.bytes - frame.bytes / 16);
    squeezed = mem_realloc(squeezed, bytes);
    assert_int_equal(unsqueeze(squeezer, method, slice_of(squeezed, bytes), back, frame.bytes), 0);
    assert_memory_equal(back, frame.data, frame.bytes);
    mem_free(squeezed);
    mem_free(back);
    return bytes;
}

static void round_trips(void **state)
{
    uint8_t *frame = mem_alloc(PACK_FRAME_MAX);
    for (uint32_t bytes = BLOCK_BYTES; bytes <= PACK_FRAME_MAX; bytes += BLOCK_BYTES) {
        fill_text(frame, bytes);
        uint32_t lz4 = there_and_back(PACK_LZ4, slice_of(frame, bytes));
        uint32_t zstd = there_and_back(PACK_ZSTD, slice_of(frame, bytes));
        assert_true(zstd < lz4 && lz4 < bytes / 2);
        fill_mixed(frame, bytes, 2);
        if (bytes > BLOCK_BYTES)
            there_and_back(PACK_ZSTD, slice_of(frame, bytes));
        fill_zero(frame, bytes);
        assert_true(there_and_back(PACK_LZ4, slice_of(frame, bytes)) <= bytes / 100);
        assert_true(there_and_back(PACK_ZSTD, slice_of(frame, bytes)) <= bytes / 100);
    }
    mem_free(frame);
}

/* Nothing is squeezed for less than 1/16, nor into less room than it needs. */
static void does_not_pay(void **state)
{
    uint8_t frame[FRAME_BYTES], out[FRAME_BYTES];
    for (enum pack_method method = PACK_LZ4; method <= PACK_ZSTD; method++) {
        fill_random(frame, sizeof frame);
        assert_int_equal(squeeze(squeezer, method, slice_of(frame, sizeof frame), out, sizeof out),
                         0);
        fill_zero(frame, FRAME_BYTES / 17);
        assert_int_equal(squeeze(squeezer, method, slice_of(frame, sizeof frame), out, sizeof out),
                         0);
        fill_zero(frame, FRAME_BYTES / 15);
        uint32_t need = there_and_back(method, slice_of(frame, sizeof frame));
        for (uint32_t room = 0; room < need; room += 1 + room / 50) {
            uint8_t *little = mem_alloc(room);
            assert_int_equal(squeeze(squeezer, method, slice_of(frame, sizeof frame), little, room),
                             0);
            mem_free(little);
        }
    }
    fill_zero(frame, sizeof frame);
    assert_int_equal(squeeze(squeezer, PACK_RAW, slice_of(frame, sizeof frame), out, sizeof out),
                     0);
}

static void raw(void **state)
{
    uint8_t frame[BLOCK_BYTES], back[BLOCK_BYTES];
    fill_random(frame, sizeof frame);
    assert_int_equal(
        unsqueeze(squeezer, PACK_RAW, slice_of(frame, sizeof frame), back, sizeof back), 0);
    assert_memory_equal(back, frame, sizeof frame);
    assert_int_equal(
        unsqueeze(squeezer, PACK_RAW, slice_of(frame, sizeof frame - 1), back, sizeof back),
        -ERR_CORRUPT_DATA);
}

/* ---- damage ---------------------------------------------------------------------------------- */

/* What a disk may give for a frame of `bytes` bytes: refused, or some frame of that length. */
static int read_damaged(uint32_t method, const uint8_t *squeezed, uint32_t squeezed_bytes,
                        uint32_t bytes)
{
    uint8_t *input = mem_alloc(squeezed_bytes), *out = mem_alloc(bytes);
    memcpy(input, squeezed, squeezed_bytes);
    int result = unsqueeze(squeezer, method, slice_of(input, squeezed_bytes), out, bytes);
    assert_true(result == 0 || result == -ERR_CORRUPT_DATA);
    mem_free(input);
    mem_free(out);
    return result;
}

static void damaged(void **state)
{
    uint8_t frame[FRAME_BYTES], squeezed[FRAME_BYTES];
    fill_half(frame, sizeof frame);
    for (enum pack_method method = PACK_LZ4; method <= PACK_ZSTD; method++) {
        uint32_t refused = 0, bytes = squeeze(squeezer, method, slice_of(frame, sizeof frame),
                                              squeezed, sizeof squeezed);
        assert_true(bytes > 0);
        for (uint32_t left = 0; left < bytes; left += 1 + left / 100)
            assert_int_equal(read_damaged(method, squeezed, left, FRAME_BYTES), -ERR_CORRUPT_DATA);
        for (uint32_t blocks = 5; blocks <= 64; blocks++) {
            int expected = blocks * BLOCK_BYTES == FRAME_BYTES ? 0 : -ERR_CORRUPT_DATA;
            assert_int_equal(read_damaged(method, squeezed, bytes, blocks * BLOCK_BYTES), expected);
        }
        for (uint32_t i = 0; i < 5000; i++) {
            /* half of them near the front, where lengths and tables are */
            uint64_t at = random_below(&dice, i % 2 ? bytes : 200);
            uint8_t before = squeezed[at];
            squeezed[at] = (uint8_t)random_u64(&dice);
            refused += read_damaged(method, squeezed, bytes, FRAME_BYTES) < 0;
            squeezed[at] = before;
        }
        assert_true(refused > 0);
        for (uint32_t other = 0; other < 256; other++) {
            int expected = other == method ? 0 : -ERR_CORRUPT_DATA;
            assert_int_equal(read_damaged(other, squeezed, bytes, FRAME_BYTES), expected);
        }
    }
}

/* ---- samples --------------------------------------------------------------------------------- */

/* How many of RUNS runs are worth a try? */
static uint32_t hits(const char *name, void (*fill)(uint8_t *out, uint32_t bytes), uint32_t bytes)
{
    uint8_t *run = mem_alloc(bytes);
    uint32_t count = 0;
    for (uint32_t i = 0; i < RUNS; i++) {
        fill(run, bytes);
        count += squeeze_may_pay(slice_of(run, bytes));
    }
    mem_free(run);
    print_message("%-22s %3u KiB: %2u of %u may pay\n", name, bytes >> 10, count, RUNS);
    return count;
}

static void samples(void **state)
{
    assert_int_equal(hits("random", fill_random, RUN_BYTES), 0);
    assert_int_equal(hits("zipped text", fill_zipped, RUN_BYTES), 0);
    assert_int_equal(hits("text", fill_text, BLOCK_BYTES), RUNS);
    assert_int_equal(hits("text", fill_text, RUN_BYTES), RUNS);
    assert_int_equal(hits("zeroes", fill_zero, RUN_BYTES), RUNS);
    assert_int_equal(hits("half text, half random", fill_half, RUN_BYTES), RUNS);
    assert_int_equal(hits("half text, half random", fill_half, FRAME_BYTES), RUNS);
    assert_int_equal(hits("an eighth text", fill_eighth, RUN_BYTES), RUNS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(memory), cmocka_unit_test(round_trips), cmocka_unit_test(does_not_pay),
        cmocka_unit_test(raw),    cmocka_unit_test(damaged),     cmocka_unit_test(samples)};
    random_init(&dice, 1);
    squeezer = squeezer_new();
    int failed = cmocka_run_group_tests_name("pack-squeeze", tests, NULL, NULL);
    squeezer_free(squeezer);
    return failed;
}

/* SPDX-License-Identifier: MIT */
/* Frames through liblz4 and libzstd. */
#include "pack/squeeze.h"

/* For the functions that let a caller give the memory. Then it belongs to the heap of its node,
 * which the simulator frees when the node crashes. And zstd then refuses its formats before 0.8,
 * whose decoders are old code. */
#define ZSTD_STATIC_LINKING_ONLY
#include <lz4.h>
#include <zstd.h>
#include <zstd_errors.h>

#include "base/buf.h"
#include "base/errors.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/plant.h"
#include "format/wire_data.h"

enum {
    ZSTD_LEVEL = 3, /* level 5 takes twice the time for frames that are 5% smaller */
    LZ4_SPEED = 1,  /* its default */
    MEMORY_UNIT = 64,
    SAMPLE_BYTES = 512,
    SAMPLE_STEP_BYTES = 16 * SAMPLE_BYTES,
    /* How many pairs of equal bytes a sample has: 511 if it is random, with a deviation of 23, and
     * 723 if its bytes are worth 7.5 bits, so that 1/16 can be saved. */
    SAMPLE_PAIRS_MIN = 700,
};

struct squeezer {
    void *lz4;
    ZSTD_CCtx *zstd;
    ZSTD_DCtx *unzstd;
    uint8_t dictionary[PACK_BASE_LEAD + PACK_BASE_MAX];
};

/* ---- memory ---------------------------------------------------------------------------------- */

struct squeezer *squeezer_new(void)
{
    size_t head = round_up(sizeof(struct squeezer), MEMORY_UNIT);
    size_t lz4 = round_up((uint64_t)LZ4_sizeofState(), MEMORY_UNIT);
    size_t zstd = round_up(ZSTD_estimateCCtxSize(ZSTD_LEVEL), MEMORY_UNIT);
    size_t unzstd = ZSTD_estimateDCtxSize();
    uint8_t *memory = mem_alloc_aligned(head + lz4 + zstd + unzstd, MEMORY_UNIT);
    struct squeezer *squeezer = (struct squeezer *)memory;
    squeezer->lz4 = memory + head;
    squeezer->zstd = ZSTD_initStaticCCtx(memory + head + lz4, zstd);
    squeezer->unzstd = ZSTD_initStaticDCtx(memory + head + lz4 + zstd, unzstd);
    assert(squeezer->zstd && squeezer->unzstd);
    return squeezer;
}

void squeezer_free(struct squeezer *squeezer)
{
    mem_free(squeezer);
}

/* ---- frames ---------------------------------------------------------------------------------- */

/* The dictionary for a base, valid until the next call. Empty: the base is damaged. */
static struct slice load_dictionary(struct squeezer *squeezer, struct slice base)
{
    memset(squeezer->dictionary, 0, PACK_BASE_LEAD);
    size_t bytes = ZSTD_decompressDCtx(squeezer->unzstd, squeezer->dictionary + PACK_BASE_LEAD,
                                       PACK_BASE_MAX, base.data, base.bytes);
    return slice_of(squeezer->dictionary, ZSTD_isError(bytes) ? 0 : PACK_BASE_LEAD + bytes);
}

static uint32_t room_that_pays(struct slice frame, uint32_t room)
{
    assert(frame.bytes > 0 && frame.bytes <= PACK_FRAME_MAX);
    return MIN(room, frame.bytes - (uint32_t)div_up(frame.bytes, 16));
}

static uint32_t squeeze_zstd(struct squeezer *squeezer, struct slice dictionary, struct slice frame,
                             uint8_t *out, uint32_t room)
{
    size_t bytes = ZSTD_compress_usingDict(squeezer->zstd, out, room, frame.data, frame.bytes,
                                           dictionary.data, dictionary.bytes, ZSTD_LEVEL);
    if (!ZSTD_isError(bytes))
        return (uint32_t)bytes;
    assert(ZSTD_getErrorCode(bytes) == ZSTD_error_dstSize_tooSmall);
    return 0;
}

uint32_t squeeze(struct squeezer *squeezer, enum pack_method method, struct slice frame,
                 uint8_t *out, uint32_t room)
{
    room = room_that_pays(frame, room);
    switch (method) {
    case PACK_RAW:
        return 0;
    case PACK_LZ4:
        return (uint32_t)LZ4_compress_fast_extState(squeezer->lz4, frame.data, (char *)out,
                                                    (int)frame.bytes, (int)room, LZ4_SPEED);
    case PACK_ZSTD:
        return squeeze_zstd(squeezer, (struct slice){0}, frame, out, room);
    }
    WRONG("no such method");
}

uint32_t squeeze_like(struct squeezer *squeezer, struct slice base, struct slice frame,
                      uint8_t *out, uint32_t room)
{
    const struct slice dictionary = load_dictionary(squeezer, base);
    assert(dictionary.bytes > 0);
    return squeeze_zstd(squeezer, dictionary, frame, out, room_that_pays(frame, room));
}

/* The length of what came out; any other number after an error. */
static size_t expand(struct squeezer *squeezer, uint32_t method, struct slice squeezed,
                     uint8_t *out, uint32_t room)
{
    switch (method) {
    case PACK_RAW:
        memcpy(out, squeezed.data, MIN(squeezed.bytes, room));
        return squeezed.bytes;
    case PACK_LZ4:
        return (size_t)LZ4_decompress_safe(squeezed.data, (char *)out, (int)squeezed.bytes,
                                           (int)room);
    case PACK_ZSTD:
        return ZSTD_decompressDCtx(squeezer->unzstd, out, room, squeezed.data, squeezed.bytes);
    default:
        return SIZE_MAX;
    }
}

int unsqueeze(struct squeezer *squeezer, uint32_t method, struct slice squeezed, uint8_t *out,
              uint32_t bytes)
{
    assert(bytes > 0 && bytes <= PACK_FRAME_MAX);
    if (squeezed.bytes > bytes) /* no frame grows */
        return -ERR_CORRUPT_DATA;
    size_t got = expand(squeezer, method, squeezed, out, bytes);
    return got == bytes || PLANT(PACK_LENGTH_UNCHECKED) ? 0 : -ERR_CORRUPT_DATA;
}

/* All blocks of a frame, with its dictionary if it has one. */
static int unsqueeze_frame(struct squeezer *squeezer, const struct disk_data_packed *packed,
                           const uint8_t *frame, uint8_t *out)
{
    const uint32_t bytes = packed->blocks * DATA_BLOCK_BYTES;
    if (packed->base_back == 0)
        return unsqueeze(squeezer, packed->method, slice_of(frame, packed->bytes), out, bytes);
    if (packed->method != PACK_ZSTD || packed->base_bytes > packed->base_back)
        return -ERR_CORRUPT_DATA;
    const struct slice dictionary =
        load_dictionary(squeezer, slice_of(frame - packed->base_back, packed->base_bytes));
    if (dictionary.bytes == 0)
        return -ERR_CORRUPT_DATA;
    size_t got = ZSTD_decompress_usingDict(squeezer->unzstd, out, bytes, frame, packed->bytes,
                                           dictionary.data, dictionary.bytes);
    return got == bytes ? 0 : -ERR_CORRUPT_DATA;
}

int unsqueeze_run(struct squeezer *squeezer, const struct disk_data_packed *packed,
                  const uint8_t *frame, uint32_t blocks, uint8_t *out)
{
    const uint32_t bytes = blocks * DATA_BLOCK_BYTES,
                   frame_bytes = packed->blocks * DATA_BLOCK_BYTES;
    if (packed->method == PACK_RAW) {
        if (packed->bytes < bytes)
            return -ERR_CORRUPT_DATA;
        memcpy(out, frame, bytes);
        return 0;
    }
    if (blocks == 0 || packed->skip + blocks > packed->blocks || frame_bytes > PACK_FRAME_MAX)
        return -ERR_CORRUPT_DATA;
    if (blocks == packed->blocks)
        return unsqueeze_frame(squeezer, packed, frame, out);
    struct buf *buf = buf_new(frame_bytes);
    int result = unsqueeze_frame(squeezer, packed, frame, buf->data);
    if (result == 0)
        memcpy(out, buf->data + packed->skip * (size_t)DATA_BLOCK_BYTES, bytes);
    buf_put(buf);
    return result;
}

/* ---- samples --------------------------------------------------------------------------------- */

/* Are some bytes more frequent than others, so that a code can save something? */
static bool sample_is_uneven(const uint8_t *sample)
{
    uint16_t counts[256] = {0};
    uint32_t pairs = 0;
    for (uint32_t i = 0; i < SAMPLE_BYTES; i++)
        pairs += counts[sample[i]]++;
    return pairs >= SAMPLE_PAIRS_MIN;
}

bool squeeze_may_pay(struct slice run)
{
    for (uint32_t at = 0; at + SAMPLE_BYTES <= run.bytes; at += SAMPLE_STEP_BYTES) {
        /* somewhere in each step: data often have a period of some blocks */
        uint32_t places = MIN(run.bytes - at, (uint32_t)SAMPLE_STEP_BYTES) - SAMPLE_BYTES + 1;
        if (sample_is_uneven((const uint8_t *)run.data + at + hash_u64(at + 1) % places))
            return true;
    }
    return false;
}

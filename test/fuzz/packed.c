/* SPDX-License-Identifier: MIT */
/* Target packed: a byte for the method, a byte for the frame's length in blocks, what it became. */
#include <stdio.h>

#include "base/mem.h"
#include "fuzz.h"
#include "pack/squeeze.h"

enum { BLOCK_BYTES = 4096, HEAD_BYTES = 2 };

/* A frame that comes out is squeezed by each method, and comes out again. */
static void again(struct squeezer *squeezer, struct slice frame)
{
    uint8_t *squeezed = mem_alloc(frame.bytes), *back = mem_alloc(frame.bytes);
    for (uint32_t method = PACK_RAW; method <= PACK_ZSTD; method++) {
        uint32_t bytes = squeeze(squeezer, method, frame, squeezed, frame.bytes);
        if (bytes == 0)
            continue;
        int result = unsqueeze(squeezer, method, slice_of(squeezed, bytes), back, frame.bytes);
        assert(result == 0 && slice_equal(frame, slice_of(back, frame.bytes)));
    }
    mem_free(squeezed);
    mem_free(back);
}

void fuzz_packed(struct slice input)
{
    const uint8_t *head = input.data;
    if (input.bytes < HEAD_BYTES)
        return;
    uint32_t bytes = (1u + head[1] % (PACK_FRAME_MAX / BLOCK_BYTES)) * BLOCK_BYTES;
    struct slice squeezed = slice_of(head + HEAD_BYTES, input.bytes - HEAD_BYTES);
    struct squeezer *squeezer = squeezer_new();
    uint8_t *frame = mem_alloc(bytes); /* of its exact size, for ASan */
    (void)!squeeze_may_pay(squeezed);
    if (unsqueeze(squeezer, head[0], squeezed, frame, bytes) == 0)
        again(squeezer, slice_of(frame, bytes));
    mem_free(frame);
    squeezer_free(squeezer);
}

/* Two blocks of numbers as text. */
void fuzz_packed_make(void)
{
    static const char *const names[] = {[PACK_LZ4] = "lz4", [PACK_ZSTD] = "zstd"};
    char frame[2 * BLOCK_BYTES + 1];
    uint8_t squeezed[HEAD_BYTES + 2 * BLOCK_BYTES];
    struct squeezer *squeezer = squeezer_new();
    for (uint32_t i = 0; i < 2 * BLOCK_BYTES / 8; i++)
        (void)snprintf(frame + (size_t)i * 8, 9, "%7u\n", i * i);
    for (uint8_t method = PACK_LZ4; method <= PACK_ZSTD; method++) {
        uint32_t bytes = squeeze(squeezer, method, slice_of(frame, 2 * BLOCK_BYTES),
                                 squeezed + HEAD_BYTES, 2 * BLOCK_BYTES);
        assert(bytes > 0);
        squeezed[0] = method;
        squeezed[1] = 1; /* and one more */
        fuzz_keep(names[method], squeezed, HEAD_BYTES + bytes);
    }
    squeezer_free(squeezer);
}

/* SPDX-License-Identifier: MIT */
/* Runs of blocks as frames. A frame that does not get shorter is stored as it is. */
#include "pack/bundle.h"

enum { FRAME_BYTES = BUNDLE_FRAME_BLOCKS * DATA_BLOCK_BYTES };

/* What the frame with this index has before it is compressed; 0 behind the last one. */
static uint32_t plain_bytes(const struct disk_bundle *shape, uint32_t index)
{
    const uint32_t all = shape->blocks * DATA_BLOCK_BYTES;
    const uint32_t before = MIN(all, index * FRAME_BYTES);
    return MIN(all - before, (uint32_t)FRAME_BYTES);
}

bool bundle_is_valid(const struct disk_bundle *shape)
{
    if (shape->blocks == 0 || shape->blocks > BUNDLE_BLOCKS_MAX || shape->method > PACK_ZSTD)
        return false;
    for (uint32_t i = 0; i < BUNDLE_FRAMES_MAX; i++) {
        const uint32_t most = plain_bytes(shape, i);
        const uint32_t least = shape->method == PACK_RAW ? most : most > 0;
        if (shape->bytes[i] < least || shape->bytes[i] > most)
            return false;
    }
    return true;
}

static uint32_t bytes_before(const struct disk_bundle *shape, uint32_t index)
{
    uint32_t bytes = 0;
    for (uint32_t i = 0; i < index; i++)
        bytes += shape->bytes[i];
    return bytes;
}

uint32_t bundle_bytes(const struct disk_bundle *shape)
{
    return bytes_before(shape, BUNDLE_FRAMES_MAX);
}

struct disk_data_packed bundle_frame(const struct disk_bundle *shape, uint32_t at)
{
    const uint32_t index = at / BUNDLE_FRAME_BLOCKS;
    uint32_t plain = plain_bytes(shape, index), bytes = shape->bytes[index];
    assert(at < shape->blocks && at % BUNDLE_FRAME_BLOCKS == 0);
    if (shape->method == PACK_RAW) /* long frames need fewer rows */
        plain = bytes = MIN((shape->blocks - at) * DATA_BLOCK_BYTES, (uint32_t)PACK_FRAME_MAX);
    return (struct disk_data_packed){.offset = bytes_before(shape, index),
                                     .bytes = bytes,
                                     .blocks = (uint8_t)(plain / DATA_BLOCK_BYTES),
                                     .method = bytes < plain ? (uint16_t)shape->method : PACK_RAW};
}

void bundle_init(struct bundle *bundle, enum pack_method method, struct buf_slice blocks)
{
    const uint32_t count = blocks.bytes / DATA_BLOCK_BYTES;
    assert(count > 0 && count <= BUNDLE_BLOCKS_MAX && blocks.bytes % DATA_BLOCK_BYTES == 0);
    if (method != PACK_RAW && squeeze_may_pay(slice_of(buf_slice_data(&blocks), blocks.bytes))) {
        *bundle =
            (struct bundle){{.method = method, .blocks = count}, {buf_new(blocks.bytes), 0, 0}};
        return;
    }
    *bundle = (struct bundle){{.method = PACK_RAW, .blocks = count}, blocks};
    buf_get(blocks.buf);
    for (uint32_t i = 0; i < BUNDLE_FRAMES_MAX; i++)
        bundle->shape.bytes[i] = (uint16_t)plain_bytes(&bundle->shape, i);
}

bool bundle_step(struct bundle *bundle, struct squeezer *squeezer, struct buf_slice blocks)
{
    struct disk_bundle *shape = &bundle->shape;
    uint32_t index = 0;
    while (index < BUNDLE_FRAMES_MAX && shape->bytes[index] != 0)
        index++;
    const uint32_t plain = plain_bytes(shape, index);
    if (plain == 0)
        return false;
    const struct slice frame =
        slice_of(buf_slice_data(&blocks) + (size_t)index * FRAME_BYTES, plain);
    uint8_t *out = buf_slice_data(&bundle->data) + bundle->data.bytes;
    const uint32_t squeezed = squeeze(squeezer, shape->method, frame, out, plain);
    if (squeezed == 0)
        memcpy(out, frame.data, plain);
    shape->bytes[index] = (uint16_t)(squeezed ? squeezed : plain);
    bundle->data.bytes += shape->bytes[index];
    return true;
}

void bundle_fini(struct bundle *bundle)
{
    buf_put(bundle->data.buf);
}

struct buf *bundle_expand(const struct bundle *bundle, struct squeezer *squeezer, uint32_t bytes)
{
    const struct disk_bundle *shape = &bundle->shape;
    if (!bundle_is_valid(shape) || bundle_bytes(shape) != bundle->data.bytes ||
        shape->blocks * DATA_BLOCK_BYTES != bytes)
        return NULL;
    struct buf *buf = buf_new(bytes);
    struct disk_data_packed frame;
    for (uint32_t at = 0; at < shape->blocks; at += frame.blocks) {
        frame = bundle_frame(shape, at);
        if (unsqueeze_run(squeezer, &frame, buf_slice_data(&bundle->data) + frame.offset,
                          frame.blocks, buf->data + (size_t)at * DATA_BLOCK_BYTES) < 0) {
            buf_put(buf);
            return NULL;
        }
    }
    return buf;
}

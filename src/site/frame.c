/* SPDX-License-Identifier: MIT */
/* Bytes on the line. The hash is made before they are compressed, and checked after. Its seed is
 * new for each message, so nobody can make two contents that always have the same one. */
#include "base/hash.h"
#include "site/site_internal.h"

uint64_t site_hash(struct slice content, uint64_t seed)
{
    return MAX(hash_bytes(content.data, content.bytes, seed), 1ull);
}

void frame_put(struct squeezer *squeezer, struct writer *writer, struct slice content,
               uint64_t seed)
{
    struct wire_site_frame frame = {site_hash(content, seed), PACK_ZSTD, 0};
    uint8_t *head = writer_reserve(writer, sizeof frame);
    assert(head && content.bytes <= SITE_PIECE_BYTES && writer_left(writer) >= content.bytes);
    if (squeezer)
        frame.bytes = squeeze(squeezer, PACK_ZSTD, content, writer->cursor, content.bytes);
    if (frame.bytes > 0) {
        (void)writer_reserve(writer, frame.bytes); /* they are there */
    } else {
        frame.method = PACK_RAW;
        frame.bytes = content.bytes;
        writer_put(writer, content.data, content.bytes);
    }
    memcpy(head, &frame, sizeof frame);
}

int frame_take(struct squeezer *squeezer, struct reader *reader, uint64_t seed, uint8_t *room,
               uint32_t bytes)
{
    struct wire_site_frame frame;
    reader_copy(reader, &frame, sizeof frame);
    const struct slice stored = slice_of(reader_take(reader, frame.bytes), frame.bytes);
    if (!reader_ok(reader))
        return -ERR_CORRUPT_WIRE;
    if (frame.method == SITE_PIECE_SAME || frame.method == SITE_PIECE_ZERO)
        return (int)frame.method;
    if (frame.method == PACK_RAW && frame.bytes == bytes)
        memcpy(room, stored.data, bytes);
    else if (frame.method != PACK_ZSTD || unsqueeze(squeezer, PACK_ZSTD, stored, room, bytes) < 0)
        return -ERR_CORRUPT_WIRE;
    return site_hash(slice_of(room, bytes), seed) == frame.hash ? (int)frame.method
                                                                : -ERR_CORRUPT_WIRE;
}

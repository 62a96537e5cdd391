/* SPDX-License-Identifier: MIT */
#include "site/heard.h"

#include "base/mem.h"

static int unpack(struct squeezer *squeezer, const struct wire_site_turn *head,
                  struct slice payload, uint8_t *content)
{
    struct reader frames;
    reader_init(&frames, payload.data, payload.bytes);
    for (uint32_t at = 0; at < head->bytes; at += SITE_PIECE_BYTES) {
        const int method = frame_take(squeezer, &frames, head->seed, content + at,
                                      MIN(head->bytes - at, (uint32_t)SITE_PIECE_BYTES));
        if (method != PACK_RAW && method != PACK_ZSTD)
            return -ERR_CORRUPT_WIRE;
    }
    return 0;
}

static int take_offers(struct reader *reader, uint32_t count, struct offers *offers)
{
    offers->all = mem_alloc((count + 1) * sizeof *offers->all);
    for (; offers->count < count; offers->count++) {
        int result = offer_take(reader, &offers->all[offers->count]);
        if (result < 0)
            return result;
    }
    return 0;
}

int heard_turn(struct squeezer *squeezer, const struct wire_site_turn *head, struct slice payload,
               struct heard_turn *turn, struct ino_set *wants)
{
    struct reader reader;
    *turn = (struct heard_turn){0};
    if (head->bytes > SITE_TURN_BYTES_MAX || head->want_count > SITE_WANTS_MAX ||
        head->offer_count > SITE_OFFERS_MAX || head->verdict_count > SITE_OFFERS_MAX)
        return -ERR_CORRUPT_WIRE;
    turn->content = mem_alloc(head->bytes + 1);
    const int result = unpack(squeezer, head, payload, turn->content);
    reader_init(&reader, turn->content, result == 0 ? head->bytes : 0);
    wants->count = 0;
    for (uint32_t i = 0; i < head->want_count; i++) {
        const uint64_t ino = reader_u64(&reader);
        if (ino != 0 && ino >> 63 == 0)
            ino_set_add(wants, ino);
    }
    turn->verdicts =
        slice_of(reader_take(&reader, round_up(head->verdict_count, 8)), head->verdict_count);
    if (result < 0 || !reader_ok(&reader))
        return -ERR_CORRUPT_WIRE;
    return take_offers(&reader, head->offer_count, &turn->offers);
}

int heard_window(struct squeezer *squeezer, const struct wire_site_read_req *req,
                 struct slice frames, uint8_t *room, uint32_t bytes, int kinds[SITE_WINDOW_PIECES])
{
    struct reader reader;
    assert(bytes <= SITE_WINDOW_BYTES);
    reader_init(&reader, frames.data, frames.bytes);
    for (uint32_t i = 0, at = 0; at < bytes; i++, at += SITE_PIECE_BYTES) {
        kinds[i] = frame_take(squeezer, &reader, req->seed, room + at,
                              MIN(bytes - at, (uint32_t)SITE_PIECE_BYTES));
        if (kinds[i] < 0)
            return kinds[i];
        if (kinds[i] == SITE_PIECE_ZERO && req->hashes[i] == 0)
            kinds[i] = SITE_PIECE_SAME;
        if (kinds[i] == PACK_ZSTD)
            kinds[i] = PACK_RAW;
    }
    return 0;
}

/* SPDX-License-Identifier: MIT */
/* Target offer: what the other site sends in a turn. */
#include "base/mem.h"
#include "fuzz.h"
#include "site/site_internal.h"

static void use_offer(struct offer *offer)
{
    static const struct map_id_range ranges[MAP_ID_RANGES_MAX] = {{MAP_ID_USER, 0, 1000, 100}};
    const uint32_t bytes = offer_bytes(offer);
    uint8_t *room = mem_alloc(bytes);
    struct offer again;
    struct writer writer;
    struct reader reader;
    writer_init(&writer, room, bytes);
    offer_put(offer, &writer);
    assert(writer_ok(&writer) && writer_left(&writer) == 0);
    reader_init(&reader, room, bytes);
    const int result = offer_take(&reader, &again);
    assert(result == 0 && offer_digest(&again) == offer_digest(offer));
    for (uint32_t i = 0; i < offer->head.link_count; i++)
        assert(offer_link(&again, offer->links[i].dir, offer->links[i].name) == &again.links[i]);
    assert(offer_same(offer, &again, FEED_RIGHTS) || offer->xattrs.bytes > 0);
    offer_renumber(&again, ranges, true);
    offer_cut_links(&again);
    offer_fini(&again);
    mem_free(room);
}

void fuzz_offer(struct slice input)
{
    static uint8_t piece[SITE_PIECE_BYTES];
    struct squeezer *squeezer = squeezer_new();
    struct reader reader;
    struct offer offer;
    reader_init(&reader, input.data, input.bytes);
    const int method = frame_take(squeezer, &reader, 0, piece, 4096);
    assert(method >= 0 || method == -ERR_CORRUPT_WIRE);
    squeezer_free(squeezer);
    reader_init(&reader, input.data, input.bytes);
    while (offer_take(&reader, &offer) == 0) {
        use_offer(&offer);
        offer_fini(&offer);
    }
}

void fuzz_offer_make(void)
{
    static const char xattrs[] =
        "\24\0\0\0" META_ACL_ACCESS "\0\2\0\0\0\1\0\6\0\0\0\0\0\2\0\4\0\7\0\0\0";
    static uint8_t room[8192], zeroes[4096];
    struct offer_link links[] = {
        {.dir = 1, .mark = 5, .name = slice_of("a", 1)},
        {.dir = 1, .mark = 5, .flags = FEED_PRESENT, .name = slice_of("b", 1)}};
    const struct offer offer = {.head = {.ino = 16,
                                         .marks = {4},
                                         .size = 2,
                                         .mode = S_IFREG,
                                         .nlink = 1,
                                         .state = FEED_CARRIED,
                                         .link_count = 2},
                                .links = links,
                                .data = slice_of("hi", 2),
                                .xattrs = slice_of(xattrs, sizeof xattrs - 1)};
    struct squeezer *squeezer = squeezer_new();
    struct writer writer;
    writer_init(&writer, room, sizeof room);
    offer_put(&offer, &writer);
    fuzz_keep("rename", room, writer_bytes(&writer));
    writer_init(&writer, room, sizeof room);
    frame_put(squeezer, &writer, slice_of(zeroes, sizeof zeroes), 0);
    fuzz_keep("frame", room, writer_bytes(&writer));
    squeezer_free(squeezer);
}

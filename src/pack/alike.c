/* SPDX-License-Identifier: MIT */
/* Frames that are alike lie side by side and share a dictionary.
 *
 * Problem. A frame is compressed alone, so that a small read is cheap. What it has in common with
 * other frames is then stored again: a licence, a table, most of an older version of the file.
 *
 * Way. A frame may use the content of one earlier frame, its *base*, as a dictionary. It is then a
 * *follower*, and moves behind its base. A base and its followers are a *family*.
 *
 *     before   | A      | B      | A'     | C      | A''    |
 *     after    | A      |A'|A''| B      | C      |
 *              '-- one read --'
 *
 * The sketch of a frame is a set of *marks*: hashes of its strings of 8 bytes. One hash in 32 is a
 * mark, chosen by its value, so equal text has equal marks wherever it stands. An index names the
 * last possible base that had each mark. The base with the most marks of a frame is tried.
 *
 * Invariants.
 * L1. A base has no base itself. So a read expands two frames at most for one block.
 * L2. A follower begins less than 64 KiB behind its base. So one read of the pack gets both.
 * L3. A family is of one volume. So the room that a volume takes tells nothing of another's bytes.
 * L4. A raw frame that began at the border of a block still does (G3 in data/direct.c).
 * L5. The pack never grows.
 *
 * A pack is immutable and goes as a whole, so a base stays readable when its own file is deleted.
 *
 * Limits. Only frames of zstd take part: lz4 is chosen for fast reads. ADR-0030 has the figures. */
#include "pack/alike.h"

#include "base/hash.h"
#include "base/mem.h"
#include "format/wire_data.h"

#define MARK_FACTOR 0x9e3779b97f4a7c15ull /* 2^64 divided by the golden ratio */
enum {
    MARK_RARITY_BITS = 5,
    MARKS_MAX = 2 * (PACK_BASE_MAX >> MARK_RARITY_BITS), /* of a frame: twice as many as usual */
    SEEN_SLOTS = 4 * MARKS_MAX,
    INDEX_BITS = 17,
    /* The share of its bytes that a follower must save. A full frame must save more: it is probably
     * a part of a large file, whose readers have to fetch it from its new place. */
    GAIN_SHARE = 8,
    GAIN_SHARE_FULL = 4,
    NONE = ALIKE_FRAMES_MAX,
};

/* What becomes of a frame. */
struct member {
    uint32_t bytes;
    uint32_t offset;       /* the new one */
    uint32_t family_bytes; /* of a base, with its followers */
    uint16_t gap;          /* the bytes before it that no frame has */
    uint16_t base;         /* NONE: it is no follower */
    uint16_t next;         /* of its family, or NONE */
    uint16_t last;         /* of a base: the end of that list */
    uint16_t votes;        /* 0 outside of choose_base */
};

struct slot {
    uint16_t check; /* check_of the mark; 0: the slot is empty */
    uint16_t frame;
};

struct alike {
    struct alike_pack *pack;
    struct member *members;
    uint8_t *copy;     /* the new bytes of each frame, at its old offset */
    uint32_t compared; /* frames */
    uint32_t moved;
    uint32_t mark_count;
    uint32_t marks[MARKS_MAX];
    bool seen[SEEN_SLOTS];
    uint8_t plain[PACK_BASE_MAX];
    struct slot index[1 << INDEX_BITS];
};

struct alike *alike_new(struct alike_pack *pack)
{
    assert(pack->count > 0 && pack->count <= ALIKE_FRAMES_MAX);
    struct alike *alike = mem_zalloc(sizeof *alike);
    alike->pack = pack;
    alike->members = mem_alloc(pack->count * sizeof alike->members[0]);
    alike->copy = mem_alloc(pack->bytes);
    return alike;
}

void alike_free(struct alike *alike)
{
    mem_free(alike->copy);
    mem_free(alike->members);
    mem_free(alike);
}

/* ---- sketches -------------------------------------------------------------------------------- */

/* Each volume has marks of its own, or another one's equal frames would hide its bases. */
static void sketch(struct alike *alike, uint32_t bytes, uint32_t volume)
{
    const uint32_t salt = (uint32_t)hash_u64(volume);
    uint32_t count = 0;
    memset(alike->seen, 0, sizeof alike->seen);
    for (uint32_t at = 0; at + sizeof(uint64_t) <= bytes && count < MARKS_MAX; at++) {
        uint64_t hash;
        memcpy(&hash, alike->plain + at, sizeof hash);
        hash *= MARK_FACTOR;
        if (hash >> (64 - MARK_RARITY_BITS) != 1) /* not 0: that is the hash of zeroes */
            continue;
        const uint32_t mark = (uint32_t)hash_u64(hash) ^ salt;
        alike->marks[count] = mark;
        count += !alike->seen[mark % SEEN_SLOTS];
        alike->seen[mark % SEEN_SLOTS] = true;
    }
    alike->mark_count = count;
}

static struct slot *slot_of(struct alike *alike, uint32_t mark)
{
    return &alike->index[mark >> (32 - INDEX_BITS)];
}

static uint16_t check_of(uint32_t mark)
{
    return (uint16_t)(mark << 1 | 1);
}

/* The base that has the most marks of the sketch, if that is one in `share` at least; or NONE. */
static uint32_t choose_base(struct alike *alike, uint32_t volume, uint32_t share)
{
    uint32_t best = NONE, most = 0;
    for (uint32_t i = 0; i < alike->mark_count; i++) {
        const struct slot *slot = slot_of(alike, alike->marks[i]);
        struct member *base = &alike->members[slot->frame];
        if (slot->check != check_of(alike->marks[i]) || base->family_bytes > UINT16_MAX || /* L2 */
            alike->pack->volumes[slot->frame] != volume)                                   /* L3 */
            continue;
        if (++base->votes > most) {
            most = base->votes;
            best = slot->frame;
        }
    }
    for (uint32_t i = 0; i < alike->mark_count; i++)
        alike->members[slot_of(alike, alike->marks[i])->frame].votes = 0;
    return most * share >= alike->mark_count ? best : NONE;
}

/* ---- families -------------------------------------------------------------------------------- */

static struct slice old_bytes(const struct alike *alike, uint32_t frame)
{
    const struct disk_data_packed *packed = &alike->pack->frames[frame].packed;
    return slice_of(alike->pack->data + packed->offset, packed->bytes);
}

/* Make the frame that was sketched a follower, if that pays. */
static bool follow(struct alike *alike, struct squeezer *squeezer, uint16_t frame)
{
    const struct disk_data_packed *packed = &alike->pack->frames[frame].packed;
    const struct slice plain = slice_of(alike->plain, packed->blocks * (size_t)DATA_BLOCK_BYTES);
    const uint32_t share = plain.bytes == PACK_BASE_MAX ? GAIN_SHARE_FULL : GAIN_SHARE;
    const uint32_t chosen = choose_base(alike, alike->pack->volumes[frame], share);
    if (chosen == NONE)
        return false;
    const uint32_t bytes =
        squeeze_like(squeezer, old_bytes(alike, chosen), plain, alike->copy + packed->offset,
                     packed->bytes - packed->bytes / share);
    if (bytes == 0)
        return false;
    struct member *base = &alike->members[chosen];
    alike->members[frame].bytes = bytes;
    alike->members[frame].base = (uint16_t)chosen;
    alike->members[base->last].next = frame;
    base->last = frame;
    base->family_bytes += bytes;
    return true;
}

static void compare(struct alike *alike, struct squeezer *squeezer, uint16_t frame)
{
    const struct disk_data_packed *packed = &alike->pack->frames[frame].packed;
    const uint32_t plain_bytes = packed->blocks * DATA_BLOCK_BYTES;
    const struct slice old = old_bytes(alike, frame);
    alike->members[frame] = (struct member){
        .bytes = old.bytes, .family_bytes = old.bytes, .base = NONE, .next = NONE, .last = frame};
    if (packed->method == PACK_ZSTD && plain_bytes <= PACK_BASE_MAX) {
        int result = unsqueeze(squeezer, PACK_ZSTD, old, alike->plain, plain_bytes);
        assert(result == 0);
        sketch(alike, plain_bytes, alike->pack->volumes[frame]);
        if (follow(alike, squeezer, frame))
            return; /* L1 */
        for (uint32_t i = 0; i < alike->mark_count; i++)
            *slot_of(alike, alike->marks[i]) = (struct slot){check_of(alike->marks[i]), frame};
    }
    memcpy(alike->copy + packed->offset, old.data, old.bytes);
}

/* ---- the new order --------------------------------------------------------------------------- */

/* Give each frame its new offset. False: the pack would not be shorter (L5). */
static bool lay_out(struct alike *alike)
{
    struct alike_pack *pack = alike->pack;
    uint32_t at = 0;
    for (uint32_t first = 0; first < pack->count; first++) {
        const struct disk_data_packed *packed = &pack->frames[first].packed;
        if (alike->members[first].base != NONE)
            continue;
        if (packed->method == PACK_RAW && packed->offset % DATA_BLOCK_BYTES == 0) /* L4 */
            alike->members[first].gap = (uint16_t)(round_up(at, DATA_BLOCK_BYTES) - at);
        at += alike->members[first].gap;
        for (uint32_t i = first; i != NONE; i = alike->members[i].next) {
            alike->members[i].offset = at;
            at += alike->members[i].bytes;
        }
    }
    if (at >= pack->bytes)
        return false;
    pack->bytes = at;
    return true;
}

static void move(struct alike *alike, uint32_t frame)
{
    struct disk_data_packed *packed = &alike->pack->frames[frame].packed;
    const struct member *member = &alike->members[frame];
    memset(alike->pack->data + member->offset - member->gap, 0, member->gap);
    memcpy(alike->pack->data + member->offset, alike->copy + packed->offset, member->bytes);
    packed->offset = member->offset;
    packed->bytes = member->bytes;
    if (member->base == NONE)
        return;
    const struct member *base = &alike->members[member->base];
    packed->base_back = (uint16_t)(member->offset - base->offset);
    packed->base_bytes = (uint16_t)base->bytes;
}

bool alike_step(struct alike *alike, struct squeezer *squeezer)
{
    const uint32_t count = alike->pack->count;
    if (alike->compared < count) {
        compare(alike, squeezer, (uint16_t)alike->compared++);
        return alike->compared < count || lay_out(alike);
    }
    move(alike, alike->moved++);
    return alike->moved < count;
}

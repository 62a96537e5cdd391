/* SPDX-License-Identifier: MIT */
#include "format/sparse.h"

#include <string.h>

#include "base/errors.h"

enum { WORD = 4, RUN_WORDS = 7, RUN_BYTES = RUN_WORDS * WORD, MORE = 1 << RUN_WORDS };

/* Copy the words that are not zero, and move *out behind them. Returns the bits of the others. It
 * may write as much as it reads: the next word overwrites a zero, which saves a branch. */
static inline uint32_t squeeze(const uint8_t *in, uint32_t words, uint8_t **out)
{
    uint32_t mask = 0;
#pragma GCC unroll 7
    for (uint32_t i = 0; i < words; i++) {
        uint32_t word;
        memcpy(&word, in + i * WORD, WORD);
        memcpy(*out, &word, WORD);
        *out += word ? WORD : 0;
        mask |= (uint32_t)(word == 0) << i;
    }
    return mask;
}

/* The form ends with the run up to which most was saved. */
uint32_t sparse_encode(struct slice plain, uint8_t *out)
{
    const uint8_t *in = plain.data;
    struct {
        uint32_t head, used, taken;
    } best = {0};
    for (uint32_t used = 0, taken = 0; plain.bytes - taken >= WORD && used < plain.bytes;) {
        const uint32_t head = used++, words = MIN(plain.bytes - taken, (uint32_t)RUN_BYTES) / WORD;
        const bool has_room = words == RUN_WORDS && plain.bytes - used >= RUN_BYTES;
        uint8_t spare[RUN_BYTES], *const begin = has_room ? out + used : spare, *end = begin;
        const uint32_t mask =
            has_room ? squeeze(in + taken, RUN_WORDS, &end) : squeeze(in + taken, words, &end);
        const uint32_t kept = (uint32_t)(end - begin);
        if (kept > plain.bytes - used)
            break;
        if (!has_room)
            memcpy(out + used, spare, kept);
        out[head] = (uint8_t)(mask | MORE);
        used += kept;
        taken += words * WORD;
        if (taken > used + (best.taken - best.used))
            best = (typeof(best)){head, used, taken};
    }
    if (best.taken == 0)
        return 0;
    out[best.head] &= (uint8_t)~MORE;
    memcpy(out + best.used, in + best.taken, plain.bytes - best.taken);
    return best.used + plain.bytes - best.taken;
}

/* How many words a run has at least. */
static uint32_t words_of(uint32_t mask)
{
    return mask & MORE ? RUN_WORDS : mask ? 32 - (uint32_t)__builtin_clz(mask) : 0;
}

static uint32_t zeroes_of(uint32_t mask)
{
    static const uint8_t bits[16] = {0, 1, 1, 2, 1, 2, 2, 3, 1, 2, 2, 3, 2, 3, 3, 4};
    return (uint32_t)bits[mask & 15] + bits[mask >> 4 & 7];
}

int sparse_plain_bytes(struct slice form)
{
    const uint8_t *in = form.data;
    uint64_t at = 0, bytes = 0;
    uint32_t mask = MORE;
    while (mask & MORE && at < form.bytes) {
        mask = in[at];
        bytes += WORD * words_of(mask);
        at += 1 + WORD * (words_of(mask) - zeroes_of(mask));
    }
    if (mask & MORE || at > form.bytes || bytes + form.bytes - at > INT32_MAX)
        return -ERR_CORRUPT_WIRE;
    return (int)(bytes + form.bytes - at);
}

int sparse_decode(struct slice form, uint8_t *out, uint32_t room)
{
    const int bytes = sparse_plain_bytes(form);
    if (bytes <= 0)
        return bytes;
    if ((uint32_t)bytes > room)
        return -ERANGE;
    const uint8_t *in = form.data, *end = in + form.bytes;
    memset(out, 0, (size_t)bytes);
    for (uint32_t mask = MORE; mask & MORE; out += WORD * words_of(mask)) {
        mask = *in++;
        for (uint32_t kept = ~mask & ((1u << words_of(mask)) - 1); kept; kept &= kept - 1) {
            memcpy(out + WORD * __builtin_ctz(kept), in, WORD);
            in += WORD;
        }
    }
    memcpy(out, in, (size_t)(end - in));
    return bytes;
}

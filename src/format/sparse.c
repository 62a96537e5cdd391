/* SPDX-License-Identifier: MIT */
#include "format/sparse.h"

#include <string.h>

#include "base/errors.h"

enum { WORD = 8, WORDS_PER_MASK = 8, LENGTH_BYTES = sizeof(uint32_t) };

static uint32_t words_of(uint32_t bytes)
{
    return (uint32_t)(round_up(bytes, WORD) / WORD);
}

static uint32_t head_bytes(uint32_t words)
{
    return LENGTH_BYTES + (words + WORDS_PER_MASK - 1) / WORDS_PER_MASK;
}

uint32_t sparse_encode(struct slice plain, uint8_t *out)
{
    const uint8_t *in = plain.data;
    const uint32_t whole = plain.bytes / WORD, words = words_of(plain.bytes);
    uint32_t at = head_bytes(words), mask = 0;
    for (uint32_t i = 0; i < words; i++) {
        uint64_t word = 0;
        if (at + WORD >= plain.bytes)
            return 0;
        if (i < whole)
            memcpy(&word, in + i * WORD, WORD);
        else
            memcpy(&word, in + i * WORD, plain.bytes % WORD);
        memcpy(out + at, &word, WORD); /* a zero is overwritten by the next word: no branch */
        at += word ? WORD : 0;
        mask = (i % WORDS_PER_MASK ? mask : 0) | (uint32_t)(word != 0) << i % WORDS_PER_MASK;
        out[LENGTH_BYTES + i / WORDS_PER_MASK] = (uint8_t)mask;
    }
    if (words == 0)
        return 0;
    memcpy(out, &plain.bytes, LENGTH_BYTES);
    return at;
}

int sparse_decode(struct slice form, uint8_t *out, uint32_t room)
{
    const uint8_t *in = form.data;
    uint32_t bytes;
    if (form.bytes < LENGTH_BYTES)
        return -ERR_CORRUPT_WIRE;
    memcpy(&bytes, in, LENGTH_BYTES);
    const uint32_t words = words_of(bytes);
    uint32_t at = head_bytes(words);
    if (round_up(bytes, WORD) > room || at > form.bytes)
        return -ERR_CORRUPT_WIRE;
    for (uint32_t i = 0; i < words; i++) {
        uint64_t word = 0;
        if (in[LENGTH_BYTES + i / WORDS_PER_MASK] >> i % WORDS_PER_MASK & 1) {
            if (form.bytes - at < WORD)
                return -ERR_CORRUPT_WIRE;
            memcpy(&word, in + at, WORD);
            at += WORD;
        }
        memcpy(out + i * WORD, &word, WORD);
    }
    return at == form.bytes ? (int)bytes : -ERR_CORRUPT_WIRE;
}

/* SPDX-License-Identifier: MIT */
#include "noise.h"

#include "base/assert.h"
#include "base/random.h"

static const void *bytes_of(uint32_t file, uint32_t bytes)
{
    static uint64_t words[NOISE_FILES_MAX + NOISE_BYTES_MAX / sizeof(uint64_t)];
    assert(file < NOISE_FILES_MAX && bytes <= NOISE_BYTES_MAX);
    if (words[0] == 0) {
        struct random random;
        random_init(&random, 1);
        for (size_t i = 0; i < ARRAY_COUNT(words); i++)
            words[i] = random_u64(&random);
    }
    return &words[file];
}

struct buf *noise_new(uint32_t file, uint32_t bytes)
{
    struct buf *buf = buf_new(bytes);
    memcpy(buf->data, bytes_of(file, bytes), bytes);
    return buf;
}

bool noise_is(const struct client_data *data, uint32_t file, uint32_t bytes)
{
    if (data->bytes != bytes)
        return false;
    struct buf *got = buf_new(bytes);
    client_data_copy(data, got->data);
    const bool is = memcmp(got->data, bytes_of(file, bytes), bytes) == 0;
    buf_put(got);
    return is;
}

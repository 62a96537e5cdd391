/* SPDX-License-Identifier: MIT */
#ifndef CFS_BASE_BUF_H
#define CFS_BASE_BUF_H

/* A reference-counted byte buffer. It is aligned to 4096 bytes, so a device can read or write it
 * directly, and data from the network goes to the device without a copy. Large buffers are kept in
 * a per-thread pool, because the first touch of a fresh page costs 1.5 us. */

#include "base/defs.h"

struct buf {
    uint8_t *data;
    uint32_t size;  /* bytes of room */
    uint32_t bytes; /* bytes in use */
    uint32_t refs;
    uint32_t pool_class;
    struct buf *pool_next;
    /* Not NULL: the buffer lies in memory of somebody else, who gets it back with its last
     * reference. */
    void (*drop)(struct buf *buf);
    void *owner; /* for drop */
};

enum { BUF_SIZE_MAX = 8 << 20, BUF_ALIGN = 4096 };

/* A buffer with one reference, bytes = size, contents undefined. size <= BUF_SIZE_MAX. */
struct buf *buf_new(uint32_t size);
struct buf *buf_get(struct buf *buf);
void buf_put(struct buf *buf); /* NULL is fine */

/* Take this thread's buffers from `memory` (aligned to BUF_ALIGN, never freed) until it is used up.
 * env registers the memory with the kernel, so the device reaches it without pinning pages for each
 * request. Call it once per thread. */
void buf_arena_set(uint8_t *memory, uint64_t bytes);
/* The arena's memory, NULL if there is none. */
uint8_t *buf_arena(void);
uint64_t buf_arena_bytes(void);
/* Whether the run lies in this thread's arena. */
bool buf_in_arena(const void *data, uint64_t bytes);

/* Of the free buffers that this thread keeps. */
uint64_t buf_pool_bytes(void);

/* A run inside a buffer. buf may be NULL when bytes is 0. */
struct buf_slice {
    struct buf *buf;
    uint32_t offset;
    uint32_t bytes;
};
static inline uint8_t *buf_slice_data(const struct buf_slice *slice)
{
    return slice->buf->data + slice->offset;
}

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_BASE_STOCK_H
#define CFS_BASE_STOCK_H

/* The free ones of a fixed number of buffers, and which of them still have pages (theory in
 * stock.c). The buffers themselves are the caller's; a stock knows them by number. */

#include "base/defs.h"

struct stock_item {
    uint32_t touched; /* bytes that may have pages */
    bool bare;        /* free, and its pages were given back */
};

struct stock {
    struct stock_item *items; /* by number */
    uint32_t *free;           /* numbers; the last one is taken first */
    uint32_t total;
    uint32_t count;  /* of free */
    uint32_t unused; /* so many of the first were not taken since the last stock_age, */
    uint32_t bare;   /* and so many of these are bare */
    uint64_t bytes;  /* touched, in all free ones */
};

/* Gives back the pages of count buffers, from the number first on. Some may have none. */
typedef void (*stock_release_fn)(void *arg, uint32_t first, uint32_t count);

/* All buffers begin as taken. The stock's memory lasts as long as the current heap. */
void stock_init(struct stock *stock, uint32_t total);
/* The number of the buffer that became free last. stock->count must not be 0. */
uint32_t stock_take(struct stock *stock);
/* So many bytes of a taken buffer are written. Returns whether they all were before, since it gave
 * its pages back. */
bool stock_touch(struct stock *stock, uint32_t number, uint32_t bytes);
/* A taken buffer is free. */
void stock_put(struct stock *stock, uint32_t number);
/* Release the buffers that have been free since the last call. */
void stock_age(struct stock *stock, stock_release_fn release, void *arg);
/* Release those that have been free longest, until stock->bytes is bytes_max at most. */
void stock_limit(struct stock *stock, uint64_t bytes_max, stock_release_fn release, void *arg);

#endif

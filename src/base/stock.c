/* SPDX-License-Identifier: MIT */
/* A stock of buffers.
 *
 * Problem. A free buffer should keep its pages, because the first touch of a page costs 1.5 us. But
 * a process should not keep for ever what its greatest burst has taken.
 *
 * Way. Free buffers are a stack, so its bottom has those that were needed longest ago.
 *
 *     free:  [ bare | not taken since the last stock_age | taken since then ] <--> put, take
 *            0      bare                                 unused             count
 *
 * Invariants.
 * S1. Only bare buffers are released, and a bare buffer is free.
 * S2. stock_age releases bare neighbours in one call. So buffers that share a page can give it
 *     back. */
#include "base/stock.h"

#include "base/assert.h"
#include "base/mem.h"

void stock_init(struct stock *stock, uint32_t total)
{
    *stock = (struct stock){.items = mem_zalloc(total * sizeof stock->items[0]),
                            .free = mem_alloc(total * sizeof stock->free[0]),
                            .total = total};
}

uint32_t stock_take(struct stock *stock)
{
    assert(stock->count > 0);
    const uint32_t number = stock->free[--stock->count];
    stock->unused = MIN(stock->unused, stock->count);
    stock->bare = MIN(stock->bare, stock->count);
    stock->items[number].bare = false; /* S1 */
    stock->bytes -= stock->items[number].touched;
    return number;
}

bool stock_touch(struct stock *stock, uint32_t number, uint32_t bytes)
{
    struct stock_item *item = &stock->items[number];
    if (item->touched >= bytes)
        return true;
    item->touched = bytes;
    return false;
}

void stock_put(struct stock *stock, uint32_t number)
{
    assert(stock->count < stock->total && number < stock->total);
    stock->free[stock->count++] = number;
    stock->bytes += stock->items[number].touched;
}

/* Returns its number. */
static uint32_t bare_one_more(struct stock *stock)
{
    const uint32_t number = stock->free[stock->bare++];
    stock->unused = MAX(stock->unused, stock->bare);
    stock->bytes -= stock->items[number].touched;
    stock->items[number] = (struct stock_item){.bare = true};
    return number;
}

/* S2 */
static void release_all_bare(const struct stock *stock, stock_release_fn release, void *arg)
{
    uint32_t first = 0;
    for (uint32_t number = 0; number <= stock->total; number++) {
        if (number < stock->total && stock->items[number].bare)
            continue;
        if (number > first)
            release(arg, first, number - first);
        first = number + 1;
    }
}

void stock_age(struct stock *stock, stock_release_fn release, void *arg)
{
    const bool any = stock->bare < stock->unused;
    while (stock->bare < stock->unused)
        (void)bare_one_more(stock);
    stock->unused = stock->count;
    if (any)
        release_all_bare(stock, release, arg);
}

void stock_limit(struct stock *stock, uint64_t bytes_max, stock_release_fn release, void *arg)
{
    while (stock->bytes > bytes_max)
        release(arg, bare_one_more(stock), 1);
}

/* SPDX-License-Identifier: MIT */
#ifndef CFS_BASE_HISTOGRAM_H
#define CFS_BASE_HISTOGRAM_H

/* How many durations fell into each range. Each bucket ends at twice the bound of the one before:
 * 16 us, 32 us, ... 8.4 s. The last one has no end. */

#include "base/defs.h"

enum { HISTOGRAM_BUCKETS = 21 };
#define HISTOGRAM_FIRST_NS (16 * NS_PER_US)

struct histogram {
    uint64_t sum_ns;
    uint64_t buckets[HISTOGRAM_BUCKETS];
};

/* The longest duration that the bucket takes. index < HISTOGRAM_BUCKETS - 1. */
static inline uint64_t histogram_bound_ns(uint32_t index)
{
    return HISTOGRAM_FIRST_NS << index;
}

static inline void histogram_add(struct histogram *histogram, uint64_t duration_ns)
{
    const uint64_t steps = duration_ns ? (duration_ns - 1) / HISTOGRAM_FIRST_NS : 0;
    const uint32_t index = steps ? 64 - (uint32_t)__builtin_clzll(steps) : 0;
    histogram->buckets[MIN(index, (uint32_t)HISTOGRAM_BUCKETS - 1)]++;
    histogram->sum_ns += duration_ns;
}

uint64_t histogram_count(const struct histogram *histogram);
/* An estimate of the duration that the share (0 to 1) of all did not exceed. It lies in the right
 * bucket. For the last bucket it is where that begins. 0 if the histogram is empty. */
uint64_t histogram_quantile_ns(const struct histogram *histogram, double share);

#endif

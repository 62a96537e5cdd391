/* SPDX-License-Identifier: MIT */
#include "base/histogram.h"

uint64_t histogram_count(const struct histogram *histogram)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < HISTOGRAM_BUCKETS; i++)
        count += histogram->buckets[i];
    return count;
}

uint64_t histogram_quantile_ns(const struct histogram *histogram, double share)
{
    const uint64_t count = histogram_count(histogram);
    double rank = share * (double)count;
    uint64_t begin_ns = 0;
    if (count == 0)
        return 0;
    for (uint32_t i = 0; i < HISTOGRAM_BUCKETS - 1; i++) {
        const double here = (double)histogram->buckets[i];
        const uint64_t end_ns = histogram_bound_ns(i);
        if (here > 0 && rank <= here)
            return begin_ns + (uint64_t)((double)(end_ns - begin_ns) * rank / here);
        rank -= here;
        begin_ns = end_ns;
    }
    return begin_ns;
}

/* SPDX-License-Identifier: MIT */
#ifndef CFS_BENCH_CLOCK_H
#define CFS_BENCH_CLOCK_H

/* Clocks for benchmarks. They need nothing of src/. */

#include <stdint.h>
#include <time.h>

static inline uint64_t clock_ns(clockid_t clock)
{
    struct timespec now;
    clock_gettime(clock, &now);
    return (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec;
}

static inline uint64_t now_ns(void)
{
    return clock_ns(CLOCK_MONOTONIC);
}

#endif

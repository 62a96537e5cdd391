/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_MAP_JOB_H
#define CFS_FORMAT_MAP_JOB_H

#include "base/defs.h"
#include "format/format.h"

/* The kinds of background work, and what the operator wants of each (theory in group/job.c). */

enum map_job_kind {
    MAP_JOB_REBUILD = 0,   /* copies and cells that are missing */
    MAP_JOB_REBALANCE = 1, /* copies and cells that move, for balance or for a drain */
    MAP_JOB_PACK = 2,
    MAP_JOB_SCRUB = 3,
    MAP_JOB_TIER = 4,   /* uploads and evictions */
    MAP_JOB_COPIES = 5, /* files whose volume has got another number of copies */
    MAP_JOBS,
};

/* All zero: it runs, as fast as it likes. */
struct map_job {
    uint32_t mib_per_s; /* the most for each target; 0: no limit */
    uint16_t paused;    /* 0 or 1 */
    uint16_t cancels;   /* a round ends when this changes */
};
FORMAT_SIZE(struct map_job, 8);

enum map_job_order {
    MAP_JOB_PAUSE = 0,
    MAP_JOB_RESUME = 1,
    MAP_JOB_CANCEL = 2, /* only the scrub has rounds */
    MAP_JOB_RATE = 3,   /* not the tier: each bucket has its limits */
    MAP_JOB_ORDERS,
};

static inline bool map_job_takes(uint32_t kind, uint32_t order)
{
    return kind < MAP_JOBS && order < MAP_JOB_ORDERS &&
           (order != MAP_JOB_CANCEL || kind == MAP_JOB_SCRUB) &&
           (order != MAP_JOB_RATE || kind != MAP_JOB_TIER);
}

static inline const char *map_job_name(uint32_t kind)
{
    static const char *const names[MAP_JOBS] = {"rebuild", "rebalance", "pack",
                                                "scrub",   "tier",      "copies"};
    return kind < MAP_JOBS ? names[kind] : "unknown";
}

#endif

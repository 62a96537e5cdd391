/* SPDX-License-Identifier: MIT */
#ifndef CFS_GROUP_JOB_H
#define CFS_GROUP_JOB_H

/* May this target do background work of a kind now (theory in job.c)? Nothing here waits. */

#include "format/map_job.h"

struct group_host;

/* What one target has done of a kind. */
struct group_job {
    uint64_t done_bytes; /* since its start */
    uint64_t due_ns;     /* the rate allows more from then on, */
    uint32_t mib_per_s;  /* if it is still this one */
};

/* What the operator wants, by the newest map here. */
struct map_job group_job_wanted(const struct group_host *host, enum map_job_kind kind);
/* How long the rate forbids the next step; 0: it does not. A pause does not count here. */
uint64_t group_job_wait_ns(const struct group_host *host, enum map_job_kind kind);
/* A step has been done. */
void group_job_charge(struct group_host *host, enum map_job_kind kind, uint64_t bytes);
uint64_t group_job_done_bytes(const struct group_host *host, enum map_job_kind kind);
/* Is the replica of the group here invalid? A scan will replace its rows, or they will go. */
bool group_job_skips(struct group_host *host, uint32_t id);

/* May the next step begin? */
static inline bool group_job_may(const struct group_host *host, enum map_job_kind kind)
{
    return !group_job_wanted(host, kind).paused && group_job_wait_ns(host, kind) == 0;
}

#endif

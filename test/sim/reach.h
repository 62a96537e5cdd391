/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_SIM_REACH_H
#define CFS_TEST_SIM_REACH_H

/* What was really at work in a run with everything. A feature that is switched on and never acts
 * shows nothing, so a batch of seeds fails if none of them has reached one of these. */

#include "scenario.h"

/* name, what a run has seen then. "Both": on each of the two sites. */
#define REACH_TABLE(X)                                                                             \
    X(PACKS, "both sites had packs")                                                               \
    X(BLOBS, "both sites had blobs")                                                               \
    X(EVICTED, "both sites had packs in their buckets only")                                       \
    X(SNAPSHOTS, "both sites took a snapshot, and read it twice")                                  \
    X(RECALLS, "a recall made a kernel forget something")                                          \
    X(DELEGATED, "a mount worked in a directory that was delegated to it")                         \
    X(MERGED, "both sites merged changes of the other one")                                        \
    X(RECORDS, "records that were fsynced had to be on both sites")                                \
    X(FINALIZED, "an upgrade was finalized while the sites were joined")                           \
    X(CONFLICTS, "the sites had a conflict")                                                       \
    X(BACKUPS, "a backup of the metadata was made")

enum reach_kind {
#define X(name, text) REACH_##name,
    REACH_TABLE(X)
#undef X
        REACH_KINDS
};

/* Of one run. */
struct reach {
    uint32_t features; /* bits of enum reach_kind */
    uint32_t faults;   /* bits of enum fault_kind */
};

/* Of a batch: in how many runs. */
struct reach_sums {
    uint64_t runs;
    uint64_t all; /* features at once */
    uint64_t features[REACH_KINDS];
    uint64_t faults[FAULT_KINDS];
};

void reach_add(struct reach_sums *sums, const struct reach *reach);
/* Print the sums. False: something was never reached, though the batch is large enough for it.
 * is_chosen: somebody has chosen the seeds, so even four must reach all features. */
bool reach_judge(const struct reach_sums *sums, bool is_chosen);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_METRICS_H
#define CFS_FRONT_FUSE_METRICS_H

/* The figures of a mount. */

#include "base/histogram.h"
#include "front/fuse/fuse_internal.h"

/* The answered requests of one opcode. */
struct fuse_served {
    struct histogram durations;
    uint64_t errors;
};

/* Count a request whose handler has ended. Its opcode has a row. error: 0, or negative. */
void fuse_count_answer(const struct fuse_request *request, int error);
/* asks: the request that wants to know, which does not count; or NULL. */
void fuse_load_of(const struct fuse_front *front, const struct fuse_request *asks,
                  struct fuse_load *ret_load);
/* As fuse_metrics, with asks as above. */
void fuse_metrics_for(const struct fuse_keep *keep, const struct fuse_request *asks,
                      struct writer *samples);

#endif

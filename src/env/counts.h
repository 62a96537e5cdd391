/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_COUNTS_H
#define CFS_ENV_COUNTS_H

#include <stdint.h>

/* For env_metrics. The simulator counts nothing. */
struct env_counts {
    uint64_t in_place_bytes;            /* file data that was sent from its own buffer */
    uint64_t zerocopy_bytes;            /* the kernel was asked not to copy them, and has not, */
    uint64_t zerocopy_copied_bytes;     /* or has */
    uint64_t zerocopy_registered_bytes; /* of both: those in registered memory */
    uint64_t zerocopy_refusals;
    uint64_t kernel_tls_bytes; /* that the kernel has encrypted */
    uint64_t registered_bytes;
    uint32_t ring_entries;
};

#endif

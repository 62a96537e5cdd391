/* SPDX-License-Identifier: MIT */
#ifndef CFS_STORE_SCRUB_H
#define CFS_STORE_SCRUB_H

#include "store/extent_walk.h"
#include "store/store_internal.h"

/* A scrub that runs: see scrub.c. */
struct scrub {
    struct store *store;
    uint64_t rate;    /* bytes per second; 0: no limit */
    uint64_t next_ns; /* the next read may begin then */
    store_scrub_fn fn;
    void *context;
    uint8_t *node;
    struct buf *buf;
    struct extent_window window;
    uint64_t kept_bytes;  /* read when the place was stored last */
    uint64_t block;       /* data: from here on; 0: the tree is not done yet */
    bool held;            /* by the last answer of fn (SC6) */
    uint32_t upper_bytes; /* of upper: where the next branch begins; 0: there is none */
    uint8_t upper[NODE_KEY_MAX];
};

/* Store the place of a scrub that was interrupted at its start (SC5). */
void scrub_make_due(struct store *store);
/* Count bytes read, and wait as long as the rate demands. */
may_yield void scrub_pace(struct scrub *scrub, uint64_t bytes);
/* Check superblocks and journal. Damage is logged and counted, and a checkpoint replaces the bad
 * parts. */
may_yield void scrub_recovery(struct scrub *scrub);

#endif

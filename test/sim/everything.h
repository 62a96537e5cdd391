/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_SIM_EVERYTHING_H
#define CFS_TEST_SIM_EVERYTHING_H

/* Two worlds as two sites; see everything.c. For a world that is alone, the functions that take a
 * world do nothing, and draw no random number. */

#include "base/defs.h"

struct everything;
struct world;

enum everything_stage {
    EVERYTHING_BEGINS,
    EVERYTHING_IS_UP,      /* next: the loads */
    EVERYTHING_HAS_WORKED, /* next: the last look of the loads */
    EVERYTHING_HAS_RESTED, /* next: the check of the disks */
};

/* Outside of fibers, when both clusters run. It sets `everything` of both worlds; free(3) that
 * after the simulator. */
void everything_start(struct world *first, struct world *second);
/* The world's director has come so far. Returns when it may go on, or something has failed. */
may_yield void everything_await(struct world *world, enum everything_stage stage);
/* All nodes of the world are about to die (on), or all copies are in sync (off). */
void everything_blackout(struct world *world, bool on);
bool everything_has_failed(const struct everything *everything);
/* Bits of enum reach_kind. */
uint32_t everything_features(const struct everything *everything);

#endif

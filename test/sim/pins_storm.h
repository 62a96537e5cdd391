/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_SIM_PINS_STORM_H
#define CFS_TEST_SIM_PINS_STORM_H

/* The random part of pins_test.c, and what its scenes share with it. */

#include "cluster.h"

#define PINS_QUIET_NS (5 * NS_PER_S) /* then all that servers have done is on their disks */

/* The node gives its groups to others, as before a planned stop. From a fiber of another host. */
may_yield void pins_hand_over(struct cluster *cluster, uint32_t index);
/* Play one seed, and print how it has ended. True: it has passed. */
bool pins_storm(uint64_t seed);

#endif

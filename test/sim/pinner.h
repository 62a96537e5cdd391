/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_SIM_PINNER_H
#define CFS_TEST_SIM_PINNER_H

/* An adapter for the clients of random runs, so that rounds and pins (meta/pins.c) meet all loads
 * and all damage. It judges nothing: pins_test.c does. */

#include "client/client.h"

/* Do the mounts of this seed get one? Those of half of all seeds do. */
bool pinner_is_in(uint64_t seed);
/* The client pins a few of the inodes that it is told, each for a moment. Call it in a fiber. */
void pinner_start(struct client *client);

#endif

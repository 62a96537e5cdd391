/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_DISK_MISS_H
#define CFS_ENV_DISK_MISS_H

#include "env/env.h"

/* For a read that a cache may have served. A simulated disk sometimes waits here, as after a miss
 * (miss_ppm in sim.h). A real one returns at once. */
may_yield void disk_play_miss(struct disk *disk);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_LEVEL_H
#define CFS_ENV_LEVEL_H

#include "env/env.h"
#include "format/level.h"

/* The newest format level that this program knows: FORMAT_LEVEL_NEWEST, unless it plays the version
 * before. A process does that for tests, if its environment says CFS_PLAY=previous. Whatever reads
 * what a level adds asks here first, so such a process cannot read it. */
uint32_t env_level(void);
/* The same for a node of the simulator. It holds until it is set again, also over restarts. */
void reactor_play_previous(struct reactor *reactor, bool on);

#endif

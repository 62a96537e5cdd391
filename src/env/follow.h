/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_FOLLOW_H
#define CFS_ENV_FOLLOW_H

/* A thread that serves one caller runs on that caller's core (theory in linux/linux_follow.c). */

#include "base/defs.h"

struct follow;

/* For the calling thread, which makes all further calls. Without the right to raise its own
 * priority (CAP_SYS_NICE or RLIMIT_NICE), nothing is ever changed. It lasts as long as the process:
 * nobody may wait for its guard, which may wait for a caller. */
struct follow *follow_new(void);
/* A request has come, and its caller sleeps until the answer. caller: a thread, as /proc numbers
 * it. is_small: else its bytes are work enough for two cores. */
void follow_note(struct follow *follow, uint32_t caller, bool is_small);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_FABRIC_HOLD_H
#define CFS_ENV_FABRIC_HOLD_H

/* Does a client that has asked keep the processor until the answer comes? Pure.
 *
 * An answer is often back before another thread could take the processor and return it. So the
 * client *holds* it until any message comes, for HOLD_NS at most. That is in vain if the server is
 * slow, or needs this very core. Then the next requests go without a hold. Their number doubles
 * with each hold in vain, and each good one halves it.
 *
 * Two requests without an answer between them show that there are several callers. Those have work
 * for the processor meanwhile, so the next HOLD_REST_SHARED requests go without a hold. */

#include "env/env.h"

#define HOLD_NS (30 * NS_PER_US)
enum { HOLD_REST_MAX = 256, HOLD_REST_SHARED = 16 };

/* All zero at first. */
struct hold {
    uint64_t until_ns; /* 0: there is none */
    uint32_t rest;     /* requests without a hold after the next one that is in vain */
    uint32_t resting;  /* such requests that are left */
    bool asked;        /* no message has come since the last request */
};

/* A request has left. */
static inline void hold_ask(struct hold *hold, uint64_t now_ns)
{
    if (hold->asked)
        hold->resting = MAX(hold->resting, (uint32_t)HOLD_REST_SHARED);
    hold->asked = true;
    hold->until_ns = hold->resting > 0 ? 0 : now_ns + HOLD_NS;
    hold->resting -= hold->resting > 0;
}

/* A message has come. */
static inline void hold_hear(struct hold *hold)
{
    if (hold->until_ns != 0)
        hold->rest /= 2;
    hold->until_ns = 0;
    hold->asked = false;
}

/* There is nothing to do. False: other threads are to get the processor. */
static inline bool hold_goes_on(struct hold *hold, uint64_t now_ns)
{
    if (hold->until_ns != 0 && now_ns >= hold->until_ns) {
        hold->until_ns = 0;
        hold->resting = hold->rest;
        hold->rest = MIN(2 * hold->rest + 1, (uint32_t)HOLD_REST_MAX);
    }
    return hold->until_ns != 0;
}

#endif

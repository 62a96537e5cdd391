/* SPDX-License-Identifier: MIT */
#ifndef CFS_NET_STAMP_H
#define CFS_NET_STAMP_H

/* A hybrid logical clock (theory in stamp.c). Pure. Stamps and walls: ns since 1970. */

#include "base/defs.h"

struct stamp_clock {
    uint64_t newest; /* that was made here or heard */
};

/* What to send along now. wall 0: this process has no clock that counts. */
uint64_t stamp_now(struct stamp_clock *clock, uint64_t wall_ns);
/* A new one: later than all that were made here or heard. */
uint64_t stamp_make(struct stamp_clock *clock, uint64_t wall_ns);
/* Somebody has sent his. False: it is too far ahead, and does not count. node: he is a server. */
bool stamp_hear(struct stamp_clock *clock, uint64_t stamp, uint64_t wall_ns, bool node);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_TURN_H
#define CFS_CLIENT_TURN_H

/* How long a mount keeps a write lease that others wait for (theory in turn.c). */

#include "base/defs.h"

struct client_turn {
    uint64_t begun_ns;  /* when the lease came */
    uint64_t waited_ns; /* how long that took */
    uint64_t used_ns;   /* when it was used last */
    uint64_t calls;     /* reads and writes that have ended since it came, */
    uint64_t unasked;   /* and those of them that no recall has waited for; at least 1 */
    uint32_t pause;     /* so many recalls were not to wait, after the last wait in vain; */
    uint32_t skips;     /* so many of them are left */
};

/* The lease has come, for a request that was sent at asked_ns. */
void turn_begin(struct client_turn *turn, uint64_t asked_ns, uint64_t now_ns);
/* A read or write has ended. */
void turn_use(struct client_turn *turn, uint64_t now_ns);
/* One is under way. */
void turn_busy(struct client_turn *turn, uint64_t now_ns);
/* A recall has come. True: it shall wait until turn_end_ns; call turn_ended then. */
bool turn_recalled(struct client_turn *turn);
/* When the turn ends, unless the lease is used before. rivals: how many others take turns, at
 * least 1. */
uint64_t turn_end_ns(const struct client_turn *turn, uint32_t rivals);
void turn_ended(struct client_turn *turn);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_RIVAL_H
#define CFS_META_RIVAL_H

#include "meta/op.h"

/* A request that has leases recalled. Who wants to keep pages of the inode waits for the end of
 * such a change, or the two could go on like that: one registers pages, the other one has them
 * recalled. Who wants another turn waits for all of them (L8 in writer.c). */
struct rival {
    struct list link; /* in mg->rivals, the oldest first */
    uint64_t ino;
    uint64_t session;
    bool looks;   /* it only reads the row, and so takes no turn */
    bool changes; /* it is a change, and has been through a recall */
};

/* The request joins the rivals, or leaves them. Both may be repeated. */
void rival_waits(struct meta_group *mg, struct rival *rival);
void rival_ends(struct meta_group *mg, struct rival *rival);
/* Wait until the request overtakes nobody, but no longer than until_ns. */
may_yield void rival_await_turn(struct meta_op *op, uint64_t until_ns);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_NET_THROTTLE_H
#define CFS_NET_THROTTLE_H

/* How many bytes of files a client has under way in one direction (theory in throttle.c). */

#include "net/rpc.h"

#define THROTTLE_QUEUE_NS (200 * NS_PER_MS) /* a request should wait for the link so long at most */
enum { THROTTLE_MIN_BYTES = 32 << 10 };

/* Others may read limit_bytes and moved_ns. */
struct throttle {
    uint64_t limit_bytes; /* no attempt begins while so many are under way */
    uint64_t moved_ns;    /* when bytes were last seen to arrive */
    uint64_t first_bytes;
    uint64_t used_bytes;    /* under way */
    uint64_t arrived_bytes; /* ever */
    struct list waiting;    /* struct throttle_pass */
    struct htable shares;   /* by group */
    struct list busy;       /* those of them that have bytes under way */
};

enum throttle_state { THROTTLE_OUTSIDE, THROTTLE_WAITING, THROTTLE_INSIDE };

/* The attempts of one request. Its owner sets the first three fields, and the others begin as 0. */
struct throttle_pass {
    struct throttle *throttle; /* NULL: the request needs none */
    uint32_t bytes;            /* of a file, in the request or in its answer, at most */
    uint32_t carried;          /* how many did cross the link; set it before throttle_leave */
    enum throttle_state state;
    struct throttle_share *share;
    struct list link;
    struct waitq wait;
    uint64_t excused_ns;    /* its waiting is excused until then (N5) */
    uint64_t since_ns;      /* when it got inside */
    uint64_t arrived_bytes; /* throttle.arrived_bytes at that time */
};

/* Its limit is first_bytes until answers tell more. */
void throttle_init(struct throttle *throttle, uint64_t first_bytes);
/* May an attempt go to the group now? If not, the pass has a place in the queue. Then call
 * throttle_wait, and ask again. throttle_leave follows in any case. */
must_check bool throttle_enter(struct throttle_pass *pass, uint32_t group);
/* For rpc_call.arriving_ns of an attempt that reads. It lives as long as the throttle. */
uint64_t *throttle_arriving_ns(const struct throttle_pass *pass);
/* Wait until the pass is inside, for a moment at most, and not beyond the deadline, if any. Returns
 * how many ns of its waiting went to bytes of others that have arrived. */
may_yield uint64_t throttle_wait(struct throttle_pass *pass, uint64_t deadline_ns);
/* The attempt has ended as the call says. A call of zeroes: it was given up, or never made. Nothing
 * happens if the pass is outside. */
void throttle_leave(struct throttle_pass *pass, const struct rpc_call *call);
/* How large a request should be for that link: a power of two, THROTTLE_MIN_BYTES at least. */
uint32_t throttle_piece_bytes(const struct throttle *throttle);

#endif

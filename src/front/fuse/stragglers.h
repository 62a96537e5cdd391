/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_STRAGGLERS_H
#define CFS_FRONT_FUSE_STRAGGLERS_H

/* Calls of a notifier that outlive their daemon (theory in stragglers.c). */

#include "base/bytes.h"
#include "env/env.h"

#define FUSE_STRAGGLE_NS NS_PER_S /* nobody waits longer for such a call */

struct fuse_front;

enum fuse_effect {
    FUSE_SETS_SIZE,     /* it has ended when the size is there, so it waits for no page */
    FUSE_CHANGES_PAGES, /* it may wait for a READ or a writeback */
};

struct fuse_call {
    uint64_t life; /* of its daemon, as client_kept.life; 0: the row is free */
    uint64_t ino;  /* 0: it does no harm if it is late */
    enum fuse_effect effect;
};

enum { FUSE_CALLS = 4096 };

/* The calls that are under way, in the kept memory. */
struct fuse_calls {
    uint64_t life; /* of the last daemon that has taken over */
    struct fuse_call rows[FUSE_CALLS];
};

/* ---- the notifier ---------------------------------------------------------------------------- */

/* The call that writes this notification to the device. A store of a size lacks its byte. */
struct fuse_call fuse_call_of(uint64_t life, struct slice notification);
/* Before the call. *ret_row is for fuse_call_end; it is NULL if the call is not noted.
 * -ESRCH: another daemon has taken over, so the call must not be made. */
must_check int fuse_call_begin(struct fuse_calls *calls, struct fuse_call call,
                               struct fuse_call **ret_row);
/* Sets *row to NULL. It does nothing if that is NULL already. */
void fuse_call_end(struct fuse_call **row, uint64_t life);

/* ---- the next daemon ------------------------------------------------------------------------- */

/* Call it before any request is served. */
void fuse_stragglers_resume(struct fuse_front *front);
/* Wait until the inode has no straggler with that effect. */
may_yield void fuse_stragglers_await(struct fuse_front *front, uint64_t ino,
                                     enum fuse_effect effect);

#endif

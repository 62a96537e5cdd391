/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_QUEUES_H
#define CFS_FRONT_FUSE_QUEUES_H

/* FUSE over io_uring (theory in queues.c). */

#include "base/defs.h"

struct fuse_front;

/* INIT has agreed on queues: give the kernel their entries, and serve them as a further channel.
 * 0, or -errno: the kernel would send no request any more. That has been logged. */
may_yield must_check int fuse_queues_start(struct fuse_front *front);

#endif

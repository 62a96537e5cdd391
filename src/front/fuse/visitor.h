/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_VISITOR_H
#define CFS_FRONT_FUSE_VISITOR_H

/* The system calls of a visit (theory in visitor.c). */

#include "front/fuse/device.h"
#include "front/fuse/place.h"

/* Do the errand on the mount with this minor device number. The call blocks until the mount's
 * daemon has answered. It changes the working directory of the calling thread, and may fork.
 * Returns the size that it has peeked at, or -1. */
int64_t fuse_visitor_run(const struct fuse_errand *errand, const struct fuse_place *place,
                         uint32_t device_number);

#endif

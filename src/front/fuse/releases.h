/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_RELEASES_H
#define CFS_FRONT_FUSE_RELEASES_H

/* Closes that have happened, and that the kernel has yet to tell of (theory in releases.c). */

#include "front/fuse/fuse_internal.h"

/* The request has just been read, and may be in the background. Its end takes it off the list. */
void fuse_background_add(struct fuse_request *request);
/* A client_closes_fn. context: the front. */
may_yield bool fuse_releases_await(void *context, const struct client_closing *closing);

#endif

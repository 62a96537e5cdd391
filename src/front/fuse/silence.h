/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_SILENCE_H
#define CFS_FRONT_FUSE_SILENCE_H

/* Waits for servers that last longer than a daemon (theory in silence.c). */

#include "front/fuse/fuse_internal.h"

void fuse_silence_init(struct fuse_front *front);
/* A request has come. The silence of servers is noted for as long as there are requests. */
void fuse_silence_watch(struct fuse_front *front);
/* This daemon takes over. Call it before any request is begun. */
void fuse_silence_resume(struct fuse_front *front);
/* The client learns whether servers have been silent for so long that df does not wait. */
may_yield void fuse_silence_before_df(struct fuse_front *front);
/* The request has waited since before this daemon began. Wait until a server answers, or the
 * request's time is over. Returns its deadline. */
may_yield uint64_t fuse_silence_await(struct fuse_request *request);

#endif

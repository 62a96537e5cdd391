/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_ASIDE_H
#define CFS_FRONT_FUSE_ASIDE_H

/* Reads of /proc that may block (theory in aside.c). */

#include "front/fuse/fuse_internal.h"

enum { FUSE_ASIDE_NAME = 24 }; /* the room for a name */

/* A file of a thread in /proc. False: the thread is of another world of processes, or gone. Blocks
 * as long as the kernel does. */
bool fuse_thread_read(uint32_t thread, const char *name, char text[FUSE_CALLER_TEXT]);

/* For the calling reactor. It lives as long as the process. */
struct fuse_aside *fuse_aside_new(void);
/* Read /proc/THREAD/NAME while the reactor goes on. False also if that takes too long. */
may_yield bool fuse_aside_read(struct fuse_aside *aside, uint32_t thread, const char *name,
                               char text[FUSE_CALLER_TEXT]);
/* Run fn(arg) as blocking_call does, and wait for its end. It must not wait for the mount. If there
 * are no helpers, it does not run. */
may_yield void fuse_aside_call(struct fuse_aside *aside, int64_t (*fn)(void *arg), void *arg);

#endif

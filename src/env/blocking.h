/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_BLOCKING_H
#define CFS_ENV_BLOCKING_H

/* Threads for system calls that may block, such as those on another network file system. The
 * reactor goes on meanwhile, and several such calls wait at the same time. Not in the simulator. */

#include "base/defs.h"

struct blocking;

/* Start thread_count threads (at least 1) for the calling reactor. A call that finds them all busy
 * starts another one, up to thread_max. 0, or -errno of socketpair(2) or pthread_create(3). */
must_check int blocking_new(uint32_t thread_count, uint32_t thread_max, struct blocking **ret_pool);
/* No call may be running. */
void blocking_free(struct blocking *pool);
/* Run fn(arg) on the next free thread. fn must use neither env nor base/mem.h. It fails as a system
 * call does, with -1 and errno. Returns fn's result, or -errno. */
may_yield int64_t blocking_call(struct blocking *pool, int64_t (*fn)(void *arg), void *arg);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_LIB_LANES_H
#define CFS_LIB_LANES_H

/* Further reactors of a connection, for reads (theory in lanes.c). */

#include "lib/lib_internal.h"

/* ---- lanes.c --------------------------------------------------------------------------------- */

/* Reactor. The descriptor was read at an offset: let lanes do that from now on, if they can. */
void lib_pass_offer(struct cfs *fs, struct lib_file *file);
/* Reactor. No lane reads by this descriptor any more. */
void lib_pass_end(struct cfs *fs, struct lib_file *file);

/* Program, during a visit. Read by a lane. The number of bytes, which are in call->loan until
 * lib_lane_return; or -EAGAIN: ask the connection's reactor. */
struct lib_lane;
must_check int64_t lib_lane_read(struct cfs *fs, struct lib_call *call, struct lib_lane **ret_lane);
void lib_lane_return(struct lib_lane *lane, struct lib_loan *loan);

/* Under the lock. Have each lane look whether it is to stand still or to end. False: none runs. */
bool lib_lanes_ring(struct cfs *fs);
/* In the child of a fork. */
void lib_lanes_disown(struct cfs *fs);
/* Program. Wait for their threads, and free them. They were rung after the connection's end. */
void lib_lanes_free(struct cfs *fs);

/* ---- what bridge.c and connect.c do for the thread of a lane --------------------------------- */

/* Program. Start a thread of the library. 0 or -errno. */
must_check int lib_thread_start(pthread_t *thread, void *(*fn)(void *arg), void *arg);
/* Its first call. */
void lib_thread_begin(void);
/* Give it the connection's log and key. */
void lib_thread_adopt(struct cfs *fs, const char *name);
/* Stand still if the program forks. */
may_yield void lib_thread_look(void);
/* Its last call, under the lock. It waits until no program needs its memory, and unlocks. */
void lib_thread_end(const struct cfs *fs);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_LATCH_H
#define CFS_FRONT_FUSE_LATCH_H

/* Calls that change the kernel's pages after their answer (theory in latch.c). */

#include "env/env.h"

struct fuse_front;
struct fuse_request;

/* The call that has set the latch of an inode. */
struct fuse_latch {
    uint64_t ino;
    uint32_t thread; /* 0: not known */
    bool adds;       /* it makes the kernel's size grow (Z4) */
};

/* The request's call has the lock of this open inode, and will change pages after the answer. */
void fuse_latch(const struct fuse_request *request, uint64_t ino);
/* The same if it will make the kernel's size grow. */
void fuse_latch_adds(const struct fuse_request *request, uint64_t ino);
/* May another thread's call still do so to the request's inode? */
bool fuse_latch_is_adding(const struct fuse_request *request);
/* The request has waited for that call, as far as it can. */
void fuse_latch_has_added(const struct fuse_request *request);
/* The request's call has the lock of this inode. So every earlier call that had it has ended. */
void fuse_latch_passed(const struct fuse_request *request, uint64_t ino);
/* Wait until the request's inode has no latch. Its call does not have the lock. */
may_yield void fuse_latch_await(const struct fuse_request *request);
/* The same for a FLUSH. It also waits for a visit of the inode that is under way. The latch may
 * stay if servers are silent (Z3). */
may_yield void fuse_latch_closes(const struct fuse_request *request);
/* For client_on_latched; context: the front. */
void fuse_latch_recalled(void *context, uint64_t ino);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_OWNER_H
#define CFS_FRONT_FUSE_OWNER_H

/* What only an inode's owner or a member of its group may do (theory in owner.c). */

#include "front/fuse/fuse_internal.h"

/* The kernel has allowed the request as one of the owner. Servers are to check that.
 * mode: what it sets, or 0. */
may_yield void fuse_owner_claim(struct fuse_request *request, uint32_t mode);
/* The claim has come to result. True: the caller is not the owner, but has the capability. Ask
 * again: request->cred stands for the owner now. */
may_yield bool fuse_owner_stands_in(struct fuse_request *request, int result, uint32_t capability);
/* The request makes an inode with this mode. Servers get the caller's groups if they matter. */
void fuse_owner_makes(struct fuse_request *request, uint32_t mode);

/* Has the caller this capability for an inode? False if /proc does not show him. */
bool fuse_caller_can(const struct fuse_request *request, uint32_t capability,
                     const struct wire_attr *attr);
/* Let set take the set-id bits away, as a write by the caller does. */
void fuse_caller_disarms(const struct fuse_request *request, struct client_setattr *set);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_NFS_DELEGATION_H
#define CFS_FRONT_NFS_DELEGATION_H

/* What all programs need of the delegations of NFS 4 (theory in delegation.c). */

#include "front/nfs/nfs_internal.h"

bool delegations_any(const struct nfs_gateway *gateway);
/* Call before the inode changes. -EAGAIN: a client has not given its delegation back yet. */
may_yield must_check int delegations_break(struct nfs_gateway *gateway, uint64_t ino);
/* A client_forget_fn; context: the gateway. */
may_yield void delegations_forget(void *context, uint64_t ino, struct slice name, bool pages);

#endif

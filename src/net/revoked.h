/* SPDX-License-Identifier: MIT */
#ifndef CFS_NET_REVOKED_H
#define CFS_NET_REVOKED_H

#include "net/rpc.h"

/* The server's key with this number is revoked, for ever. Connections to it are closed, and their
 * calls fail. Later calls get -ERR_CONN_REFUSED. It may be said any number of times. */
void rpc_hear_revoked(struct rpc *rpc, uint64_t key);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_NET_LANE_H
#define CFS_NET_LANE_H

#include "net/rpc.h"

/* An rpc for another reactor of the client with this secret (theory in rpc_hello.c). Servers
 * take its OBJ_READ and CELL_READ as the session's. All else in that name is -EPERM; and so are
 * these two at a server of a release without lanes. */
struct rpc *rpc_new_lane(const struct format_uuid *cluster, uint64_t secret);

#endif

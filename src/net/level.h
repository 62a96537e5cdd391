/* SPDX-License-Identifier: MIT */
#ifndef CFS_NET_LEVEL_H
#define CFS_NET_LEVEL_H

/* The format level of the cluster, as far as this process has heard (theory in map/level.c). */

#include <stdint.h>

struct rpc;

/* What requests to nodes may be of. At most env_level. */
uint32_t rpc_level(const struct rpc *rpc);
/* The cluster is at this level. A lower one than is known changes nothing. */
void rpc_hear_level(struct rpc *rpc, uint32_t level);

/* Tell raised of each higher level, also of one beyond env_level, before any message of that level
 * is looked at. It must not yield. */
struct rpc_level_hook {
    void (*raised)(void *context, uint32_t level);
    void *context;
};
void rpc_on_level(struct rpc *rpc, const struct rpc_level_hook *hook);

/* Only for net. */
struct rpc_levels {
    uint32_t program;
    uint32_t cluster;
    struct rpc_level_hook hook;
};

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_GOLDEN_GOLDEN_H
#define CFS_TEST_GOLDEN_GOLDEN_H

#include "../sim/cluster.h"
#include "archive.h"

struct run {
    struct cluster cluster;
    struct sim_node *host;
    struct sim_node *reader; /* of the complete tree; what it asks is asked again later */
    struct client *client;
    struct map_client *map;
    uint32_t level;
    struct archive messages; /* numbered by enum rpc_type: header, body, payload */
    const char *failed;      /* CHECK */
    int error;
    bool done;
};

/* tree.c: what the disks have. Never change what these expect of a level that has been released.
 * The first half, and the second. */
may_yield void tree_make_early(struct run *run);
may_yield void tree_make_late(struct run *run);
may_yield void tree_check(struct run *run, struct client *client);

/* messages.c. From now on, keep the first request of each type, and its answer. */
void messages_tap(struct run *run, struct sim_node *node);
/* Decode them all, and ask the cluster those again that only read. */
may_yield void messages_check(struct run *run);

#endif

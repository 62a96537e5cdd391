/* SPDX-License-Identifier: MIT */
#ifndef CFS_GROUP_GROUP_FIXTURE_H
#define CFS_GROUP_GROUP_FIXTURE_H

/* What the tests of groups share: nodes at fixed addresses, each with a store and a group host. */

#include "format/map_format.h"
#include "group/group.h"

/* The map's entry of node id: it serves at 10.0.0.ID:7000. */
void group_fixture_node(struct map_node *ret_node, uint32_t id, enum map_node_state state,
                        uint64_t incarnation);

struct group_fixture {
    uint32_t id;
    uint64_t incarnation;
    const char *disk; /* made and formatted if it is not there */
    uint64_t log_memory_bytes;
    const struct group_content_ops *content; /* of both kinds of groups */
    void *context;                           /* its */
    struct store **store;                    /* where the store goes; stays valid */
};
/* Open the store, load its groups, and listen. Errors of store_open; asserts on others. */
may_yield must_check int group_fixture_start(const struct group_fixture *fixture,
                                             struct rpc **ret_rpc, struct group_host **ret_groups);

/* The key of a numbered row in the content's table. The result points into bytes. */
enum { GROUP_FIXTURE_TABLE = 0x10 };
struct slice group_fixture_key(uint8_t bytes[9], uint32_t group, uint32_t number);

/* For content without memory and without extents. */
int group_fixture_serving(void *context, struct group *group);
void group_fixture_ceased(void *context, struct group *group);
bool group_fixture_extent_of(void *context, struct slice key, struct slice value,
                             struct store_extent *ret_extent);

#endif

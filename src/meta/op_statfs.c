/* SPDX-License-Identifier: MIT */
#include "map/placement.h"
#include "meta/op.h"

enum { BYTES_PER_INODE = 4096 }; /* they are not a resource of their own: an estimate */

/* The nodes' sizes are in the map; the used and the free share come from this node's store, because
 * placement keeps the nodes alike. The size is the sum of both, since users cannot fill what the
 * store reserves for its journal and its cleaner.
 *
 * What programs write comes to targets that hold groups, so dense devices do not count. What is
 * packed there takes no room of this size any more. */
int op_statfs(struct meta_op *op)
{
    const struct map_view *view = map_client_view(op->service->map);
    if (!view)
        return -ERR_STALE_MAP;
    struct store_space space;
    uint64_t holds[MAP_NODES_MAX];
    store_space(group_store(op->mg->group), &space);
    map_view_holders(view, holds);
    uint64_t size_bytes = 0;
    uint32_t nodes = 0;
    for (uint32_t i = 0; i < view->header->node_count; i++) {
        if (view->nodes[i].state != MAP_NODE_UP || (view->nodes[i].dense && !holds[i]))
            continue;
        size_bytes += view->nodes[i].size_bytes ? view->nodes[i].size_bytes : space.size_bytes;
        nodes++;
    }
    uint32_t copies = MAX(MIN(view->header->copies, nodes), 1u);
    size_bytes /= copies;
    double scale = space.size_bytes ? (double)size_bytes / (double)space.size_bytes : 0.0;
    uint64_t free_bytes = group_free_bytes(group_store(op->mg->group));
    struct wire_statfs statfs = {
        .inodes_max = size_bytes / BYTES_PER_INODE, /* does not change with what is used */
        .inodes = op->mg->usages.inodes,
        .size_bytes =
            (uint64_t)((double)MIN(space.used_bytes + free_bytes, space.size_bytes) * scale),
        .free_bytes = (uint64_t)((double)free_bytes * scale),
    };
    memcpy(peer_bytes_add(&op->tail, sizeof statfs), &statfs, sizeof statfs);
    return 0;
}

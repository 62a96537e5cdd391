/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_ROOT_H
#define CFS_FRONT_FUSE_ROOT_H

#include "front/fuse/fuse_internal.h"

/* The kernel knows the root by a number of its own. */
static inline uint64_t fuse_node_named(const struct fuse_front *front, uint64_t node)
{
    return node == FUSE_ROOT_ID ? client_root(front->client) : node;
}
static inline uint64_t fuse_ino_of(const struct fuse_front *front, uint64_t node)
{
    if (fuse_is_stand_in(front, node))
        return fuse_inode_find(front, node)->attr.ino;
    return fuse_node_named(front, node);
}
static inline uint64_t fuse_node_of(const struct fuse_front *front, uint64_t ino)
{
    return ino == client_root(front->client) ? (uint64_t)FUSE_ROOT_ID : ino;
}

#endif

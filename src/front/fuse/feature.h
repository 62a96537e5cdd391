/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_FEATURE_H
#define CFS_FRONT_FUSE_FEATURE_H

/* What a mount uses if the kernel has it and the user wants it (ADR-0058). Sets of features are
 * masks of fuse_feature_bit. */

#include "base/defs.h"

enum fuse_feature {
    FUSE_FEATURE_READDIRPLUS,     /* attributes come with names */
    FUSE_FEATURE_PARALLEL_WRITES, /* writes with O_DIRECT do not wait for each other */
    FUSE_FEATURE_LARGE_REQUESTS,  /* reads and writes of 1 MiB; else of 128 KiB */
    FUSE_FEATURE_EPOCH,           /* one message makes the kernel forget all names (notify.c) */
    FUSE_FEATURE_QUEUES,          /* FUSE over io_uring (queues.c) */
    FUSE_FEATURE_PINS,            /* removed inodes stay while programs have them (pins.c) */
    FUSE_FEATURE_SYNCFS,          /* sync(2) and syncfs(2) wait for servers */
    FUSE_FEATURES
};

static inline uint32_t fuse_feature_bit(enum fuse_feature feature)
{
    return 1u << feature;
}

/* These have a price that the user has to agree to. */
#define FUSE_FEATURES_ON_REQUEST (1u << FUSE_FEATURE_EPOCH | 1u << FUSE_FEATURE_QUEUES)

/* The mount option that asks for it. With "no" before it, it switches the feature off. */
const char *fuse_feature_name(enum fuse_feature feature);

/* What a mount and its kernel have agreed on. */
struct fuse_features {
    uint32_t offered; /* by the kernel, and by this process' engine */
    uint32_t used;
    uint32_t io_bytes; /* the largest read or write */
};

static inline bool fuse_features_use(const struct fuse_features *features,
                                     enum fuse_feature feature)
{
    return features->used & fuse_feature_bit(feature);
}

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_SHOWN_INO_H
#define CFS_FRONT_FUSE_SHOWN_INO_H

#include "base/defs.h"

/* The number by which a mount shows an inode to programs. inode32: the mount has that option. */
static inline uint64_t fuse_fold_ino(uint64_t ino, bool inode32)
{
    const uint32_t folded = (uint32_t)(ino ^ ino >> 32);
    if (!inode32)
        return ino & INT64_MAX; /* the first bit is of snapshots only, and programs may be signed */
    return folded ? folded : UINT32_MAX; /* programs take 0 for a name that is gone */
}

#endif

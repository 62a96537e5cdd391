/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_DISK_PACK_H
#define CFS_FORMAT_DISK_PACK_H

/* Packed data on disk. Frames are made and read by pack/squeeze.h. */

#include "format/format.h"

/* How the bytes of a frame are stored. */
enum pack_method {
    PACK_RAW = 0,
    PACK_LZ4 = 1,  /* one LZ4 block */
    PACK_ZSTD = 2, /* one Zstandard frame */
};

enum { PACK_FRAME_MAX = 256 << 10 }; /* bytes of a frame that is not compressed: 64 blocks */

/* A dictionary is PACK_BASE_LEAD zero bytes, then the content of a frame, its base. Without the
 * zeroes, a file that begins like a trained dictionary would be parsed as one. */
enum {
    PACK_BASE_LEAD = 8,
    PACK_BASE_MAX = 32 << 10, /* bytes of that content */
};

/* The frames of a run of blocks (pack/bundle.h). Each has BUNDLE_FRAME_BLOCKS, the last one the
 * rest. */
enum { BUNDLE_FRAME_BLOCKS = 8, BUNDLE_FRAMES_MAX = 32, BUNDLE_BLOCKS_MAX = 256 };
struct disk_bundle {
    uint32_t method; /* enum pack_method; a frame that is as long as its blocks is PACK_RAW */
    uint32_t blocks;
    uint16_t bytes[BUNDLE_FRAMES_MAX]; /* 0 behind the last frame */
};
FORMAT_SIZE(struct disk_bundle, 72);

#endif

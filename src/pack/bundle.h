/* SPDX-License-Identifier: MIT */
#ifndef CFS_PACK_BUNDLE_H
#define CFS_PACK_BUNDLE_H

/* A bundle is a run of up to 1 MiB of blocks, as frames that lie one behind the other. It is the
 * unit of compression that a client, a primary or an idle node can do (data/job.c). Pure. */

#include "base/buf.h"
#include "pack/squeeze.h"

/* A core that is used for so many percent gives such work away, and takes none. */
enum { BUNDLE_BUSY_PERCENT = 50 };

struct bundle {
    struct disk_bundle shape;
    struct buf_slice data; /* all frames; holds a reference */
};

/* Could bundle_step have made this? The shape may be any bytes. */
bool bundle_is_valid(const struct disk_bundle *shape);
/* Of a valid shape: the length of all frames. */
uint32_t bundle_bytes(const struct disk_bundle *shape);
/* Of a valid shape: the frame that begins with the run's block `at`. Its offset counts from the
 * first frame. The next frame begins `blocks` later. */
struct disk_data_packed bundle_frame(const struct disk_bundle *shape, uint32_t at);

/* Begin a bundle of `blocks`: whole ones, 1 to BUNDLE_BLOCKS_MAX. If a sample shows that they
 * cannot be compressed, the bundle is PACK_RAW, refers to them, and is complete. */
void bundle_init(struct bundle *bundle, enum pack_method method, struct buf_slice blocks);
/* Compress the next frame of the same blocks: 0.2 ms. False: there was none left. */
bool bundle_step(struct bundle *bundle, struct squeezer *squeezer, struct buf_slice blocks);
void bundle_fini(struct bundle *bundle); /* a zeroed one is fine */

/* The blocks of a bundle from outside, in a new buffer: 1.5 ms. NULL: it is no bundle of so
 * many bytes. The caller checks the blocks against their checksums. */
struct buf *bundle_expand(const struct bundle *bundle, struct squeezer *squeezer, uint32_t bytes);

#endif

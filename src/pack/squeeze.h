/* SPDX-License-Identifier: MIT */
#ifndef CFS_PACK_SQUEEZE_H
#define CFS_PACK_SQUEEZE_H

/* Compression of frames: 1 to 64 blocks that are read as a whole. Pure. */

#include "base/bytes.h"
#include "format/disk_data.h"
#include "format/disk_pack.h"

/* The memory of the compressors: one block of 1.4 MiB, of which frames of 32 KiB touch about a
 * half. It never grows. One call at a time may use it. No call yields, so a reactor needs only one.
 */
struct squeezer;
struct squeezer *squeezer_new(void);
void squeezer_free(struct squeezer *squeezer); /* NULL is fine */

/* Compress a frame of at most PACK_FRAME_MAX bytes.
 * out: room bytes; its content is undefined if the result is 0.
 * Returns the length of the result. 0: the result would be longer than room, or less than 1/16
 * shorter than the frame; store the frame as it is, as PACK_RAW. PACK_RAW always gives 0. */
must_check uint32_t squeeze(struct squeezer *squeezer, enum pack_method method, struct slice frame,
                            uint8_t *out, uint32_t room);

/* The same by PACK_ZSTD with a dictionary. base: what squeeze has made of another frame of at most
 * PACK_BASE_MAX bytes, by PACK_ZSTD. Only unsqueeze_run gets the frame back. */
must_check uint32_t squeeze_like(struct squeezer *squeezer, struct slice base, struct slice frame,
                                 uint8_t *out, uint32_t room);

/* Get a frame back. method and squeezed may be any bytes, for they come from a disk.
 * out: gets exactly `bytes` bytes, at most PACK_FRAME_MAX; undefined after an error.
 * -ERR_CORRUPT_DATA: no such method, or squeezed is not a frame of that length. 0 does not prove
 * that the bytes are right: check their checksums. */
must_check int unsqueeze(struct squeezer *squeezer, uint32_t method, struct slice squeezed,
                         uint8_t *out, uint32_t bytes);

/* Get the blocks of a run that is a part of a frame, or all of it. frame: packed->bytes of them.
 * The packed->base_back bytes of the pack before the frame must be there, too.
 * out: room for `blocks` blocks. Errors as unsqueeze; also if the run is not in the frame. */
must_check int unsqueeze_run(struct squeezer *squeezer, const struct disk_data_packed *packed,
                             const uint8_t *frame, uint32_t blocks, uint8_t *out);

/* Is it worth a try to compress the frames of this run of data? Reads a sixteenth of it: 256 KiB
 * take at most 20 us. False for what is random, encrypted, or compressed already. True if a part of
 * the run can probably be compressed. Small parts are found more surely in a longer run, so ask for
 * all that is at hand. */
must_check bool squeeze_may_pay(struct slice run);

#endif

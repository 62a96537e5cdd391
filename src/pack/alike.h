/* SPDX-License-Identifier: MIT */
#ifndef CFS_PACK_ALIKE_H
#define CFS_PACK_ALIKE_H

/* Frames of a pack that are alike are put side by side, and share a dictionary (theory in alike.c).
 * Pure. */

#include "pack/squeeze.h"

enum { ALIKE_FRAMES_MAX = UINT16_MAX };

/* A pack in the making. Its frames were made by squeeze, and have no dictionary yet. */
struct alike_pack {
    uint8_t *data;
    uint32_t bytes;
    uint32_t count;                 /* 1 to ALIKE_FRAMES_MAX */
    struct disk_data_frame *frames; /* by ascending offset; only their `packed` changes */
    const uint32_t *volumes;        /* of each frame */
};

/* Begin the job. It borrows *pack and its arrays, and takes pack->bytes and about 1 MiB of heap. */
struct alike;
struct alike *alike_new(struct alike_pack *pack);
/* Do the work of one frame: about 0.3 ms at most. Others may use the squeezer
 * between two calls. False: the job is done, and the pack is either shorter or unchanged. Until
 * then the pack is not valid. */
must_check bool alike_step(struct alike *alike, struct squeezer *squeezer);
void alike_free(struct alike *alike);

#endif

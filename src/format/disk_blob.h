/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_DISK_BLOB_H
#define CFS_FORMAT_DISK_BLOB_H

#include "format/format.h"

/* A blob is a pack in a bucket (theory in data/tier.c).
 *
 * Name: claudefs/FOLDER/GROUP/PACK-SALT-ATTEMPT, all in hexadecimal.
 * Body: the pack's bytes up to the end of its last block, in pieces of BLOB_PIECE_BYTES. The last
 * piece may be shorter. Each piece is encrypted by AES-256-GCM and followed by its tag. Its nonce
 * is its index. The key is the HMAC-SHA-256 of the name under the bucket's blob key. */
enum { BLOB_PIECE_BYTES = 32 << 10, BLOB_NAME_BYTES = 112 };

enum blob_state {
    BLOB_NONE = 0,    /* the pack was not made for the tier; all other fields are 0 */
    BLOB_FLASH = 1,   /* the pack has cells */
    BLOB_EVICTED = 2, /* only the blob has its bytes; without one they are lost */
    BLOB_DEAD = 3,    /* nothing refers to the pack, and its blobs are to be deleted */
    BLOB_DELETED = 4, /* they were deleted once, but a PUT may still arrive */
};

/* The tier's part of a pack's row. Times are seconds since 1970 by the cluster's clock. */
struct disk_blob {
    uint64_t salt;    /* random: a restored cluster may give a pack's number again */
    uint64_t since_s; /* when the pack was made, recalled or buried */
    uint64_t quiet_s; /* no PUT arrives after this time */
    uint32_t volume;  /* of all its blocks */
    uint32_t sent;    /* the attempts from 1 to this one may exist in the bucket */
    uint32_t epoch;   /* in which attempt `sent` began; 0: it was given to a helper */
    uint32_t kept;    /* the attempt that was read back; 0: none */
    uint32_t bucket;  /* 0 before the first attempt */
    uint16_t state;   /* enum blob_state */
    uint8_t heir;     /* 1: some of its blocks were in a blob before */
    uint8_t rewrite;  /* 1: the collector wants its live blocks in a new pack */
};
FORMAT_SIZE(struct disk_blob, 48);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_DISK_BACKUP_H
#define CFS_FORMAT_DISK_BACKUP_H

#include "format/map_format.h"

/* Metadata in a bucket (theory in backup/backup.c). Numbers in names are hexadecimal.
 *
 *     claudefs/FOLDER/root-SLOT           the root whose number modulo BACKUP_SLOTS is SLOT
 *     claudefs/FOLDER/chain-ID-INDEX      a segment of a chain; indexes count from 0
 *     claudefs/FOLDER/claim-RESTORES      the id of a restored cluster that has claimed the bucket
 *
 * An object is a random u64 nonce, then its body, encrypted by AES-256-GCM, then the tag. The key
 * is the HMAC-SHA-256 of the name under the bucket's blob key. The body is a struct
 * disk_backup_head, then the content in frames of PACK_FRAME_MAX bytes. Each frame follows its u32
 * length. A frame that is shorter than its content is compressed by zstd. */
enum {
    BACKUP_VERSION = 1,
    BACKUP_SLOTS = 8,
    BACKUP_CONTENT_MAX = 32 << 20,
    BACKUP_CHAINS_MAX = 16 * MAP_NODES_MAX,
};
struct disk_backup_head {
    uint32_t version;
    uint32_t bytes; /* of the content */
};
FORMAT_SIZE(struct disk_backup_head, 8);

/* The content of a segment is rows, in the order of their stamps. Key and value follow each. */
struct disk_backup_row {
    uint64_t stamp; /* the same for all rows of a record */
    uint16_t key_bytes;
    uint16_t deleted; /* 1, or 0 */
    uint32_t value_bytes;
};
FORMAT_SIZE(struct disk_backup_row, 16);

/* The content of a root: this, then struct disk_backup_chain[chain_count]. If it has a cut, then
 * the map, a struct disk_backup_group for each of its groups, and a struct map_bucket_secrets for
 * each of its buckets. */
struct disk_backup_root {
    uint64_t number;
    uint64_t cut;   /* its stamp; 0: there is none yet */
    uint64_t floor; /* the cut before. What only earlier cuts need may be deleted */
    uint32_t chain_count;
    uint32_t map_bytes;
};
FORMAT_SIZE(struct disk_backup_root, 32);

/* What one process of a target has uploaded, or may upload. */
struct disk_backup_chain {
    uint64_t id; /* random */
    uint64_t incarnation;
    uint64_t born;  /* stamps; */
    uint64_t ended; /* 0: it goes on */
    uint32_t target;
    uint32_t segments; /* as of the last cut that it took part in */
};
FORMAT_SIZE(struct disk_backup_chain, 40);

/* A group at the cut: its rows in this chain, with stamps from `since` up to the cut. */
struct disk_backup_group {
    uint64_t chain;
    uint64_t since;
    uint32_t group;
    uint32_t zero;
};
FORMAT_SIZE(struct disk_backup_group, 24);

#endif

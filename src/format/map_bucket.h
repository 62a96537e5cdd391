/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_MAP_BUCKET_H
#define CFS_FORMAT_MAP_BUCKET_H

#include "format/format.h"

enum { MAP_BUCKET_NAME_BYTES = 32, MAP_BLOB_KEY_BYTES = 32 };

/* The public part of a bucket. Texts end with a zero byte. */
struct map_bucket_place {
    char name[MAP_BUCKET_NAME_BYTES]; /* in this cluster */
    char endpoint[256];
    char bucket[64];
    char region[32];
    uint64_t bytes_per_s; /* of each target's background work; 0: no limit */
    uint32_t requests_per_s;
    uint32_t style;    /* enum object_style */
    uint32_t backup_s; /* between two backups; the first bucket with such a period gets them */
    uint16_t restores; /* that have led from the first cluster to this one */
    uint16_t borrowed; /* 1: the cluster was restored, and only reads the bucket so far */
};
FORMAT_SIZE(struct map_bucket_place, 408);

struct map_bucket_secrets {
    char access_key[136]; /* empty: servers use their instance role */
    char secret_key[136];
    uint8_t blob_key[MAP_BLOB_KEY_BYTES];
};
FORMAT_SIZE(struct map_bucket_secrets, 304);

/* A bucket of an S3 store (map/server_bucket.c). Its number is its index + 1. */
struct map_bucket {
    struct map_bucket_place place;
    uint64_t folder; /* in the names of its objects: map_bucket_folder */
    uint64_t nonce;  /* random; new with each change */
    uint8_t sealed[sizeof(struct map_bucket_secrets) + 16];
};
FORMAT_SIZE(struct map_bucket, 744);

#endif

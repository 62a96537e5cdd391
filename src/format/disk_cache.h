/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_DISK_CACHE_H
#define CFS_FORMAT_DISK_CACHE_H

/* A mount's local cache of file data (client/cache.c). Its file is a row of segments. A segment is
 * one block with a summary, and then the chunks that it names, each in whole blocks. */

#include "format/format.h"

enum {
    CACHE_CHUNK_BYTES = 64 << 10,
    CACHE_SEGMENT_BYTES = 2 << 20,
    CACHE_ENTRIES_MAX = 101,
};
#define CACHE_MAGIC 0x3165686361636663ull /* "cfcache1" */

/* A chunk. The fields before `bytes` are its key. */
struct disk_cache_entry {
    uint64_t ino;
    uint64_t change; /* of the inode */
    uint64_t origin; /* a hash of what else must be the same: the cluster, its cold starts, times */
    uint32_t chunk;  /* offset in the file / CACHE_CHUNK_BYTES */
    uint32_t bytes;  /* zeroes follow them, up to the end of the chunk */
    uint64_t sum;    /* hash_bytes of them, seeded with a hash of the key */
};
FORMAT_SIZE(struct disk_cache_entry, 40);

struct disk_cache_summary {
    uint64_t sum; /* hash_bytes of the rest, seeded with the segment's index */
    uint64_t magic;
    uint64_t number; /* a segment that was begun later has a greater one */
    uint32_t count;
    uint32_t zero[7];
    struct disk_cache_entry entries[CACHE_ENTRIES_MAX];
};
FORMAT_SIZE(struct disk_cache_summary, 4096);

/* The start of the file that has the mount's kept memory (cmd/mount_cache.c). */
struct disk_cache_kept {
    uint64_t layout; /* of that memory; 0: there is none */
    uint64_t sum;    /* of that memory, if it is sealed; else 0 */
    char boot[40];   /* the kernel's boot id when it was used last */
};
FORMAT_SIZE(struct disk_cache_kept, 56);

#endif

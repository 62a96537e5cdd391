/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_WIRE_WHERE_H
#define CFS_FORMAT_WIRE_WHERE_H

/* What `claudefs info` asks about a file. */

#include "format/disk_data.h"

/* OBJ_WHERE: where are the blocks of an object, from `offset` on? It takes a capability to read.
 * Tail: struct wire_where[], ascending; what lies between them is a hole. There may be more behind
 * the last if they are WHERE_RUNS_MAX. */
enum { WHERE_RUNS_MAX = 32 };

enum wire_where_kind {
    WHERE_COPIES = 0, /* on each member of the group */
    WHERE_CELLS = 1,  /* in a pack on flash, which may have a blob, too */
    WHERE_BLOB = 2,   /* in a pack that has left flash */
    WHERE_FAR = 3,    /* another group has the same bytes in its packs */
    WHERE_LOST = 4,   /* a restore has found no blob for its pack */
    WHERE_KINDS,
};

struct wire_where {
    uint32_t first; /* block of the object */
    uint32_t blocks;
    uint32_t kind;      /* enum wire_where_kind */
    uint32_t far_group; /* WHERE_FAR */
    uint64_t pack;      /* its number in the group; 0: WHERE_COPIES */
    uint32_t bucket;    /* that has the blob; 0: there is none */
    uint8_t data;       /* WHERE_CELLS: so many cells with data, */
    uint8_t parity;     /* and behind them so many with parity, */
    uint16_t zero;
    uint16_t targets[PACK_CELLS_MAX]; /* on these targets */
    char blob[BLOB_NAME_BYTES];
};
FORMAT_SIZE(struct wire_where, 216);

/* Of HOLDERS (verb_table.h): what one session has of an inode. */
enum { HOLDERS_MAX = 256 };
enum wire_holder_flags {
    HOLDER_READ_LEASE = 1,
    HOLDER_WRITE_LEASE = 2, /* alone; a shared one is not told for each session */
    HOLDER_READS = 4,       /* it has the file open for that */
    HOLDER_WRITES = 8,
};
struct wire_holder {
    uint64_t session;
    uint32_t flags; /* enum wire_holder_flags */
    uint32_t zero;
};
FORMAT_SIZE(struct wire_holder, 16);

#endif

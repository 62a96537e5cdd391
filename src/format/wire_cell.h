/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_WIRE_CELL_H
#define CFS_FORMAT_WIRE_CELL_H

#include "format/disk_data.h"
#include "format/rpc.h"

/* Cells: the parts of packs, each on a target of another host (theory in data/cell.c). Nodes ask
 * each other. */

struct cell_id {
    uint64_t pack;  /* its number in the group */
    uint32_t group; /* of data, which refers to the pack */
    uint32_t cell;  /* from 0: those with data, then those with parity */
};
FORMAT_SIZE(struct cell_id, 16);

/* CELL_PUT: keep these blocks of a cell. Payload: whole blocks, at most DATA_IO_MAX. Tail: one
 * CRC-32C (u32) for each. first is a multiple of DATA_EXTENT_BLOCKS_MAX. They are durable when the
 * answer comes. What the cell had there before is replaced. -ERR_NO_SPACE, -ERR_BUSY (there will be
 * room), -ERR_CORRUPT_DATA (on the way), -EINVAL.
 *
 * CELL_GET: payload: the blocks; tail: their checksums. -ENOENT: some are not here;
 * -ERR_CORRUPT_DATA: some are damaged.
 *
 * CELL_DROP: the cell is not needed any more. 0 also if there is none. */
struct wire_cell_req {
    struct wire_body body;
    struct cell_id id;
    uint32_t first; /* block within the cell */
    uint32_t blocks;
};
FORMAT_SIZE(struct wire_cell_req, 32);
struct wire_cell_rep {
    struct wire_body body;
};

#define CELL_VERB(name)                                                                            \
    struct wire_##name##_req {                                                                     \
        struct wire_cell_req cell;                                                                 \
    };                                                                                             \
    struct wire_##name##_rep {                                                                     \
        struct wire_cell_rep cell;                                                                 \
    }
CELL_VERB(cell_put);
CELL_VERB(cell_get);
CELL_VERB(cell_drop);
#undef CELL_VERB

/* An OBJ_READ whose bytes are in packs, as they are, leads a client to them (theory in
 * data/direct.c). The tail of its reply has the checksums of the blocks, then these parts of cells,
 * and then the runs of blocks that are in the bytes of all parts together. Blocks in no run are
 * zeroes. */
struct wire_lead {
    struct cell_id cell;
    uint32_t target; /* has the cell */
    uint32_t first;  /* block of it */
    uint32_t blocks; /* at most DATA_IO_MAX bytes */
    uint32_t zero;
    uint64_t mac; /* for the CELL_READ */
};
FORMAT_SIZE(struct wire_lead, 40);
struct wire_packed_run {
    uint32_t first; /* block of the answer */
    uint32_t blocks;
    uint32_t at; /* byte of all parts together */
    uint32_t zero;
};
FORMAT_SIZE(struct wire_packed_run, 16);
enum { LEADS_MAX = 16, PACKED_RUNS_MAX = 64 };

/* CELL_READ: a client reads that part of a cell. Answer: as to CELL_GET; -EACCES: the mac is not
 * what this session was given for it. */
struct wire_cell_read_req {
    struct wire_body body;
    uint64_t session;
    struct wire_lead lead;
};
FORMAT_SIZE(struct wire_cell_read_req, 56);
struct wire_cell_read_rep {
    struct wire_cell_rep cell;
};

/* CELLS: a target has these cells, and asks the primary of their group which ones it may delete.
 * Or a group asks, about what it holds for far packs (data/hold.c).
 * Tail: struct cell_held[], all of the addressed group. The answer's tail has a byte for each, enum
 * cell_fate. */
enum { CELLS_ASKED_MAX = 512 };
struct cell_held {
    uint64_t pack;
    uint32_t cell;
    uint32_t damaged; /* 1: the cell has to be made again */
};
FORMAT_SIZE(struct cell_held, 16);
enum cell_fate { CELL_STAYS = 0, CELL_GOES = 1 };
struct wire_cells_req {
    struct wire_body body;
    uint32_t target; /* who asks; 0: it is */
    uint32_t group;  /* this one */
};
FORMAT_SIZE(struct wire_cells_req, 16);
struct wire_cells_rep {
    struct wire_body body;
};

/* CELL_LOOK: has the target these cells? Their bytes are not read. Tail: struct cell_sought[], at
 * most CELLS_ASKED_MAX. The answer's tail has a byte for each; 1: all of its blocks are here. */
struct cell_sought {
    struct cell_id id;
    uint32_t blocks; /* that it has */
    uint32_t zero;
};
FORMAT_SIZE(struct cell_sought, 24);
struct wire_cell_look_req {
    struct wire_body body;
};
struct wire_cell_look_rep {
    struct wire_body body;
};

/* JOB: work of a busy primary, for a target that has time (data/job.c). -EINVAL. */
enum job_kind {
    JOB_OFFER,  /* has the target time? 0 or -ERR_BUSY */
    JOB_BUNDLE, /* compress the payload: whole blocks, at most DATA_IO_MAX */
    JOB_PARITY, /* read the pack's data cells, and put its parity cells. Errors of cells */
    JOB_BLOB, /* read the pack, encrypt it, store it, and read it back. Errors of cells and blobs */
    JOB_KINDS
};
struct wire_job_req {
    struct wire_body body;
    uint16_t kind;   /* enum job_kind */
    uint16_t method; /* of a bundle: enum pack_method */
    uint32_t group;  /* of the pack */
    uint64_t pack;
    struct disk_data_pack row;
};
FORMAT_SIZE(struct wire_job_req, 176);
struct wire_job_rep {
    struct wire_body body;
    struct disk_bundle shape; /* the payload has the frames */
};
FORMAT_SIZE(struct wire_job_rep, 80);

#endif

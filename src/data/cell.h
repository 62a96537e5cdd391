/* SPDX-License-Identifier: MIT */
#ifndef CFS_DATA_CELL_H
#define CFS_DATA_CELL_H

/* Cells of packs that this node keeps for groups of data, and those of other nodes (theory in
 * cell.c). */

#include "data/data_internal.h"
#include "format/wire_cell.h"

/* Register the requests of format/wire_cell.h, and start to ask now and then which cells may go. */
void cell_start(struct data_service *service);
/* Rows of cells are those of files in a group that is no group: nobody replicates it. */
#define DATA_GROUP_CELLS UINT32_MAX
struct file_id cell_file(const struct cell_id *id);
struct cell_id cell_of_file(struct file_id file);
/* A block of a cell was found damaged here. Never yields. */
void cell_damaged(struct data_service *service, struct slice key);
/* Would cell_damaged drop one more cell? It does while no primary knows of any that it keeps. */
bool cell_damage_is_full(const struct data_service *service);
/* Does it keep a damaged cell that the primary does not know of? */
bool cell_damage_is_untold(const struct data_service *service);

/* ---- cells of any target, this one included. Errors as in wire_cell.h, -ESRCH (the map has no
 * such target), and those of rpc_call. They give up after some seconds. --------------------------
 */

bool cell_is_here(const struct data_service *service, uint32_t target);
/* Ask a target anything. -ESRCH, or as rpc_call. */
struct rpc_call;
may_yield must_check int cell_ask_target(struct data_service *service, uint32_t target,
                                         struct rpc_call *call);
/* The blocks of an answer: payload, and checksums as its tail. -ERR_CORRUPT_WIRE, -ERR_CORRUPT_DATA
 */
must_check int cell_take_blocks(const struct rpc_call *call, uint32_t blocks, void *data);
/* Keep data: whole blocks, at most DATA_IO_MAX, from block first of the cell on. crcs: of each
 * block, if they are known; else NULL. */
may_yield must_check int cell_put(struct data_service *service, uint32_t target,
                                  const struct cell_id *id, uint32_t first, struct buf_slice data,
                                  const uint32_t *crcs);
/* Read whole blocks, at most DATA_IO_MAX; they have the checksums that they were kept with. data:
 * aligned to BUF_ALIGN. */
may_yield must_check int cell_get(struct data_service *service, uint32_t target,
                                  const struct cell_id *id, uint32_t first, uint32_t blocks,
                                  void *data);
may_yield must_check int cell_drop(struct data_service *service, uint32_t target,
                                   const struct cell_id *id);
/* Which of these cells has the target? 1 for each that it has; count: at most CELLS_ASKED_MAX. */
may_yield must_check int cell_look(struct data_service *service, uint32_t target,
                                   const struct cell_sought *sought, uint32_t count,
                                   uint8_t *ret_there);

/* ---- of this node (cell.c), for cell_ask.c --------------------------------------------------- */

enum {
    CELL_BLOCKS_MAX = (64 << 20) / DATA_BLOCK_BYTES,
    CELLS_DAMAGED_MAX = 256,
    CELLS_PUTS = 1024,
};

struct cell_damage {
    struct file_id file;
    bool told; /* to the primary of the cell's group */
};
struct cells {
    struct fiber_mutex mutex;                      /* C1 */
    struct cell_damage damaged[CELLS_DAMAGED_MAX]; /* cells that have not been put anew */
    uint32_t damaged_count;
    struct waitq found;        /* one more is damaged */
    uint32_t puts[CELLS_PUTS]; /* since start, of cells whose hash ends so (C5) */
    struct file_id leaving;    /* is being deleted because its primary has said so */
    struct fiber_mutex asking; /* who asks primaries: one at a time, because of `leaving` */
    struct fiber_mutex gentle; /* a step of mending beside programs (pack_keep.c) */
    uint64_t left;             /* while the target is drained: cells that it has, */
    bool counted;              /* if that is known */
    uint64_t puts_begun;       /* C6 */
    uint64_t puts_ended;
    uint32_t unnoted; /* cells of its groups that are missing, beyond those noted (seek.c) */
};
bool cell_target_has_left(const struct data_service *service); /* C6 */
uint32_t *cell_puts(struct cells *cells, struct file_id file);
struct cell_damage *cell_damage_find(struct cells *cells, struct file_id file); /* or NULL */

/* Could it be a request about blocks? */
bool cell_names_blocks(const struct wire_cell_req *cell);
/* Have the blocks these checksums? crcs: u32 each, unaligned. */
bool cell_is_intact(const void *data, const void *crcs, uint32_t blocks);
/* What the requests do. Errors as there. */
may_yield must_check int cell_keep(struct data_service *service, const struct wire_cell_req *cell,
                                   struct buf_slice data, const void *crcs);
/* Into io->data; io->crcs are the checksums. */
may_yield must_check int cell_read(struct data_service *service, const struct wire_cell_req *cell,
                                   struct data_io *io);
/* Answer with what cell names. */
may_yield void cell_serve_read(struct data_service *service, struct rpc_request *request,
                               const struct wire_cell_req *cell);
may_yield must_check int cell_delete(struct data_service *service, struct file_id file);
/* Are all of its blocks here? 1 or 0. */
may_yield must_check int cell_is_whole(struct data_service *service,
                                       const struct cell_sought *sought);
may_yield void cell_ask_fiber(void *arg);
may_yield void cell_leave_fiber(void *arg);
may_yield void cell_seek_fiber(void *arg); /* seek.c */

#endif

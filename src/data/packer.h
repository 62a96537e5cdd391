/* SPDX-License-Identifier: MIT */
#ifndef CFS_DATA_PACKER_H
#define CFS_DATA_PACKER_H

/* Packs are made, kept, and given back: by the primary of their group, in one fiber. */

#include "data/packed.h"
#include "format/disk_pack.h"

/* Does it save anything to pack data like that? */
static inline bool data_pack_gains(const struct map_pack_policy *policy)
{
    return policy->k > 1 || policy->squeeze != PACK_RAW || policy->dedup || policy->tier;
}

/* --- rest.c ----------------------------------------------------------------------------------- */

/* Files that have rested for as long as their volume wants get shared blocks (FREEZE). 1: others
 * have not rested for so long; 0: there are none; DATA_REST_MORE: it took long, and goes on when it
 * is called again. Errors of the store, the group and map_ask. */
enum { DATA_REST_MORE = 2 };
may_yield must_check int data_rest_look(struct data_service *service, struct data_group *dg,
                                        struct group *group);
/* For how long files have to rest here whose volume says after_s. */
uint64_t data_rest_s(const struct data_service *service, uint32_t after_s);

/* For how long what is too young is left alone. */
uint64_t data_rest_pause_ns(const struct data_service *service);

/* --- cool.c ----------------------------------------------------------------------------------- */

/* The method for the blocks of a pack in a volume with compress=auto, whose files rest for after_s.
 * If that will change, the group notes when. */
enum pack_method data_cool_method(const struct data_change *change,
                                  const struct disk_data_pack *pack, uint32_t after_s);
/* If that time has come, have the packer look at all rows again. */
void data_cool_look(struct data_keeping *keeping);

/* --- packer.c --------------------------------------------------------------------------------- */

/* Make one pack, if there is enough for one. 1: there may be more; 0: there is not. Errors of the
 * store, the group, and cell_put; what was begun is given back later. */
may_yield must_check int data_pack_some(struct data_service *service, struct data_group *dg,
                                        struct group *group);
/* Has the last pack of some kind failed? */
bool data_pack_is_held_up(const struct data_keeping *keeping);
/* Such kinds are tried again without a pause. */
void data_pack_retry(struct data_keeping *keeping);
/* Log which frames are in a pack (DISK_DATA_FILL). */
may_yield must_check int data_fill_append(struct data_change *change, uint64_t number,
                                          const struct disk_data_frame *frames, uint32_t count);
/* Is most of the pack not used any more, and would it help to make another one? */
static inline bool data_pack_is_waste(const struct disk_data_pack *pack)
{
    return (pack->live < pack->filled / 2 || pack->blob.rewrite) && data_pack_cells(pack) > 0;
}
/* For now no more packs are to be made: give back the memory that was kept for the next one. Its
 * first touch takes longer than all that is done with the bytes. */
void data_pack_rest(struct data_service *service);
/* Log the pack's blob (DISK_DATA_BLOB). */
may_yield must_check int data_blob_append(struct data_change *change, const struct data_pack *pack);
/* Log what a pack is (DISK_DATA_PACK); number 0: a new one, whose number is change->seq then.
 * Its made_s is set here. */
may_yield must_check int data_pack_append(struct data_change *change, uint64_t number,
                                          const struct disk_data_pack *pack);

/* --- stripe.c --------------------------------------------------------------------------------- */

/* Whole cells are longer than their frames by less than this. */
enum { STRIPE_PAD_BYTES = PACK_CELLS_MAX * DATA_BLOCK_BYTES };
/* A new pack whose frames are in memory. */
struct data_stripe {
    struct disk_data_pack row;
    struct buf *room; /* row.bytes of frames, in room for row.data whole cells */
    uint32_t *crcs;   /* for each block of room; those of the frames are set if row.method is RAW */
    bool awaited;     /* by a program, so there is no time for a helper */
    uint64_t number;  /* out */
};
/* Choose row->targets. -ERR_NO_SPACE: there are too few hosts. */
must_check int data_stripe_place(const struct data_service *service, struct disk_data_pack *row);
/* Log the pack's row, and write its cells. They are durable when it returns 0. Errors of the store,
 * the group and cell_put; the keeper gives back what was begun. */
may_yield must_check int data_stripe_write(struct data_change *change, struct data_stripe *stripe);
/* Write only the cells, of a pack that has a row. room is padded; crcs may be NULL. Errors of
 * cell_put. */
may_yield must_check int data_stripe_put(const struct data_change *change,
                                         const struct data_stripe *stripe);
/* JOB_PARITY. -EINVAL, -ERR_BUSY, and the errors of cell_get and cell_put. */
may_yield must_check int data_stripe_help(struct data_service *service,
                                          const struct data_pack *pack);
/* Delete a pack's cells. A host that does not answer asks about its cell one day (P1). */
may_yield void data_stripe_drop(struct data_service *service, const struct data_pack *pack);
/* A buffer that may be larger than BUF_SIZE_MAX. */
struct buf *data_stripe_room(uint32_t bytes);

/* --- cell_place.c ----------------------------------------------------------------------------- */

/* Choose targets for those cells that are missing (a bit for each), on hosts that have none of the
 * others. Returns those that have got one: there may be too few hosts. room: of targets, by id;
 * NULL: their sizes. */
must_check uint64_t data_pack_choose(const struct map_view *view, const uint64_t *room,
                                     uint64_t key, uint16_t *targets, uint32_t count,
                                     uint64_t missing);
/* Find out which targets are to have the cells that others have (service->better). */
void data_cells_look(struct data_service *service);
/* The target of this server that is to have the first cell of a new pack. 0: none. */
uint32_t data_cell_home(const struct data_service *service);

/* --- pack_keep.c ------------------------------------------------------------------------------ */

enum {
    MEND_FIBERS = 4, /* cells that a target makes anew at a time, at full speed */
    MEND_GENTLE_BYTES = DATA_EXTENT_BLOCKS_MAX * DATA_BLOCK_BYTES, /* under way if it goes gently */
};
/* What it then reads at once from each of so many cells. */
static inline uint32_t data_mend_slice(uint32_t data_cells)
{
    return (uint32_t)round_up(MEND_GENTLE_BYTES / data_cells, DATA_BLOCK_BYTES);
}
may_yield void data_pack_fiber(void *arg);
/* store_iter_next for long walks, which leave time to others. *rows: 0 at first. */
may_yield must_check int data_iter_next(struct store_iter *iter, const struct data_key *end,
                                        uint32_t *rows, struct slice *key, struct slice *value);
/* A new primary looks whether there are packs. Errors of the store. */
may_yield must_check int data_packs_load(struct data_service *service, const struct data_group *dg);
may_yield void data_serve_cells(void *context, struct rpc_request *request);

#endif

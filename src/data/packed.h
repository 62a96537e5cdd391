/* SPDX-License-Identifier: MIT */
#ifndef CFS_DATA_PACKED_H
#define CFS_DATA_PACKED_H

/* Packs of a group, and the shared blocks that are in them (theory in packed.c). */

#include "data/cell.h"
#include "data/share.h"

/* --- records, on every member ----------------------------------------------------------------- */

/* The row's blocks come into the pack that it names (1), or go (-1). */
void data_pack_note(struct data_effect *effect, const struct data_row *row, int32_t sign);
/* Count what was noted. Once for each record. Errors of store_get. */
may_yield must_check int data_pack_settle(struct data_effect *effect);
/* Apply a PACK, BLOB or FILL record. Errors of the store. */
may_yield must_check int data_pack_apply(struct data_effect *effect);
may_yield must_check int data_fill_apply(struct data_effect *effect);

/* --- reading ---------------------------------------------------------------------------------- */

/* The one of this service. No user of it yields meanwhile. */
struct squeezer *data_squeezer(struct data_service *service);
/* What the group knows of a pack. 1, or 0: there is none; errors of store_get. */
may_yield must_check int data_pack_look(struct data_service *service, uint32_t group, uint64_t pack,
                                        struct disk_data_pack *ret_pack);
/* The same by its key. */
may_yield must_check int data_pack_get(struct store *store, const struct data_key *key,
                                       struct disk_data_pack *ret_pack);
bool data_target_is_up(const struct data_service *service, uint32_t target);
/* A cell is to be made anew where it lies. False: there are many already, and it has to be found
 * again. */
bool data_pack_damaged(struct data_group *dg, uint64_t pack, uint32_t cell);
/* The index in keeping->damaged of the first cell of that pack, or of a later one. */
uint32_t data_damaged_from(const struct data_keeping *keeping, uint64_t pack);
/* Runs that lie together in a pack, and are read as one, with their dictionaries. */
struct data_span {
    uint32_t first; /* run */
    uint32_t count;
    uint32_t from; /* bytes of the pack, in whole blocks */
    uint32_t to;
};
/* The one that begins with that run, which is packed. */
struct data_span data_span_at(const struct data_io *io, uint32_t first);
/* Read those of io's runs that are in packs. Each has its result: 0; -ERR_CORRUPT_DATA: too many
 * cells are damaged; -ERR_BUSY: too many hosts are silent; or an error of the store or of
 * data_blob_read. */
may_yield void data_packed_read(struct data_service *service, struct data_io *io);

/* --- cells of a pack, on the primary ---------------------------------------------------------- */

/* A pack, and who it is. */
struct data_pack {
    uint64_t number;
    uint32_t group;
    struct disk_data_pack row;
};
/* Read the whole blocks [from, to) of all data cells. Results as data_packed_read. */
may_yield must_check int data_pack_read(struct data_service *service, const struct data_pack *pack,
                                        uint32_t from, uint32_t to, uint8_t *data);
/* Read [at, at + bytes) of cell c, whole blocks, from its target, or else make it from other cells.
 * Results as data_packed_read. */
may_yield must_check int data_pack_cell_read(struct data_service *service,
                                             const struct data_pack *pack, uint32_t cell,
                                             uint32_t at, uint32_t bytes, void *data);
/* The same, but from others in any case. */
may_yield must_check int data_pack_cell_make(struct data_service *service,
                                             const struct data_pack *pack, uint32_t cell,
                                             uint32_t at, uint32_t bytes, void *data);

#endif

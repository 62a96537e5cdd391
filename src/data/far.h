/* SPDX-License-Identifier: MIT */
#ifndef CFS_DATA_FAR_H
#define CFS_DATA_FAR_H

/* Equal bytes of several groups are kept once (theory in far.c). */

#include "data/packed.h"
#include "format/wire_hold.h"

/* ---- far.c: a group whose blocks others hold ------------------------------------------------- */

/* Blocks that are about to be packed, and perhaps need not be. */
struct data_piece {
    uint64_t shared; /* data_shared_file; for a stream, which has none yet: DATA_SHARED | inode */
    uint64_t first;
    uint32_t blocks; /* at most DATA_EXTENT_BLOCKS_MAX */
    const uint8_t *data;
    /* out */
    uint8_t hash[HOLD_HASH_BYTES];
    uint64_t print; /* of the hash, for prints.c */
    uint64_t far;   /* the far pack that has them; 0: none */
    bool comes;     /* somebody packs the same just now: look again later */
};
/* Have other groups hold those of the pieces, at most HOLDS_MAX, that they have. policy: of their
 * volume. Errors of the store and the group. */
may_yield must_check int data_far_some(const struct data_change *change,
                                       const struct map_pack_policy *policy,
                                       struct data_piece *pieces, uint32_t count);
/* The same for pieces that have no rows yet. It is done for all of them, or for none. 1: each has a
 * far pack, which the caller refers to in the same epoch; 0: they have prints only. */
may_yield must_check int data_far_all(const struct data_change *change,
                                      const struct map_pack_policy *policy,
                                      struct data_piece *pieces, uint32_t count);
/* Read the bytes [from, to) of a far pack, in whole blocks, for a request that came at came_ns.
 * Results as data_packed_read. */
may_yield must_check int data_far_read(struct data_service *service, const struct data_pack *pack,
                                       uint32_t from, uint32_t to, uint64_t came_ns, void *data);
/* The far pack needs its blocks no more. 0, or an error of map_ask. */
may_yield must_check int data_far_drop(struct data_service *service, const struct data_pack *pack);
/* How many copies the group's data have (F5). */
uint32_t data_group_copies(const struct data_service *service, uint32_t group);

/* ---- hold.c: a group that holds blocks for others -------------------------------------------- */

/* To the holder, a far pack of another group is a file. */
static inline struct file_id data_hold_file(uint32_t group, uint64_t pack)
{
    return (struct file_id){.ino = pack, .volume = DATA_VOLUME_HOLDS | group};
}
/* Register requests, and ask now and then which holds are needed. */
void data_holds_start(struct data_service *service);

/* ---- prints.c: where bytes may be ------------------------------------------------------------ */

void data_prints_start(struct data_service *service);
/* Fill in where bytes with these prints may be, before they are packed here. Each names where they
 * are here. Blocks 0: it is not known, or who knows is silent; PRINT_COMES. */
may_yield void data_prints_ask(struct data_service *service, struct print *prints, uint32_t count);
/* Let it be known where they are. */
may_yield void data_prints_tell(struct data_service *service, struct print *prints, uint32_t count);

#endif

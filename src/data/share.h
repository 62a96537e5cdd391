/* SPDX-License-Identifier: MIT */
#ifndef CFS_DATA_SHARE_H
#define CFS_DATA_SHARE_H

/* Blocks that several rows refer to (theory in share.c), and what a record does to rows. */

#include "data/data_internal.h"

/* Rows begin or cease to refer to a run of shared blocks. */
struct data_use {
    uint64_t shared; /* data_shared_file */
    uint64_t first;
    uint32_t blocks;
    int32_t change; /* of the number of rows */
};

/* Shared blocks come into a pack, or go. */
struct data_pack_use {
    uint64_t pack;
    uint32_t come;
    uint32_t gone;
};

/* A record that is being applied. */
struct data_effect {
    struct data_service *service;
    struct store *store;
    struct store_batch *batch;
    uint32_t group;
    uint64_t seq;
    const struct data_record *record;
    struct data_use *uses; /* the heap's */
    uint32_t use_count;
    uint32_t use_room;
    struct data_pack_use *packs; /* the heap's */
    uint32_t pack_count;
    bool ended[DATA_OBJECT_BLOCKS]; /* SHARE: blocks whose old data went to PAST just now */
};
/* Delete the rows whose last block is in [first, end), with their extents. ended: as for
 * data_object_keys. 0, -ERR_CORRUPT_DISK, or an error of the store. */
may_yield must_check int data_rows_drop(const struct data_effect *effect, struct file_id file,
                                        uint64_t first, uint64_t end, uint32_t ended);

/* Add to the batch what a record of known rows does: not FORGET, SNAPSHOT and FORGOTTEN. The caller
 * commits the batch before it yields (D4). Errors of the store. */
may_yield must_check int data_record_effect(struct data_service *service, struct store *store,
                                            const struct store_log_record *record,
                                            const struct data_record *data,
                                            struct store_batch *batch);

/* Note a change of how many rows refer to what the row refers to; nothing if that is its own. */
void data_use_note(struct data_effect *effect, const struct data_row *row, uint64_t first,
                   uint64_t end, int32_t change);
/* Count what was noted, and free blocks that no row refers to. Once for each record, since each row
 * is written once in a batch. Errors of the store. */
may_yield must_check int data_use_settle(struct data_effect *effect);
/* A SHARE record, once the rows of its range are gone. Errors of the store. */
may_yield must_check int data_share_apply(struct data_effect *effect);

/* A FREEZE record: blocks of the range become shared ones. Errors of the store. */
may_yield must_check int data_freeze_apply(struct data_effect *effect);
/* A STREAM record, once the rows of its range are gone. Errors of the store. */
may_yield must_check int data_stream_apply(struct data_effect *effect);

/* ---- on the primary -------------------------------------------------------------------------- */

/* An OBJ_COPY whose blocks may be shared: its source is locked, too. */
struct data_share {
    const struct wire_obj_req *body;
    bool possible;
    bool locked;
    struct data_lock lock;
};
/* May the source's primary have missed a truncation that the sender of this OBJ_COPY does not know
 * of (cut.c)? Ask after the source was read. 0: no. -ERR_TRUNCATED: yes. -ERR_BUSY: yes, but our
 * replies do not name the newer map yet. */
must_check int data_copy_check_map(const struct data_service *service,
                                   const struct wire_obj_req *body);
/* With the target's lock held: take the source's, too, or nothing is shared. */
may_yield void data_share_lock(struct data_share *share, struct data_group *dg);
void data_share_end(struct data_share *share, struct data_group *dg);
/* Let the target's whole blocks [first, end), or some from the first on, become the source's. 1,
 * and *ret_end: where to go on; 0: these have to be copied; -ERR_TRUNCATED, -ESTALE (no such
 * snapshot), errors of the store and the group. */
may_yield must_check int data_share_some(struct data_change *change, const struct data_share *share,
                                         uint64_t first, uint64_t end, uint64_t *ret_end);

#endif

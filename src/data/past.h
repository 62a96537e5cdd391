/* SPDX-License-Identifier: MIT */
#ifndef CFS_DATA_PAST_H
#define CFS_DATA_PAST_H

/* What snapshots see (theory in past.c). */

#include "data/data_internal.h"

/* Where somebody sees the data of a block. */
struct data_seen {
    uint64_t block; /* as in struct disk_data_extent; 0: there are none */
    uint32_t ended; /* the row is in the table PAST */
    uint32_t crc;   /* of data that are not shared */
};
/* Blocks of an object, as a snapshot sees them, or as they are (0). */
struct data_sight {
    uint32_t group;
    uint32_t blocks;
    struct file_id file;
    uint64_t first;
    uint32_t snapshot;
    bool names_row; /* snapshot is the `ended` of a row (N5) */
    uint32_t missing;
    struct data_seen *seen; /* for each block; the caller's */
};
may_yield must_check int data_past_look(struct data_service *service, struct data_sight *sight);
/* The runs and checksums for an io that names a snapshot, as data_run_add has them. 1, or an error.
 */
may_yield must_check int data_past_range(struct data_service *service, struct data_io *io);
/* The row that has the data of a position, as the snapshot sees it. 1, or 0: it has none.
 * snapshot may be the `ended` of a row. */
may_yield must_check int data_past_row(struct data_service *service, uint32_t group,
                                       struct file_id file, uint64_t position, uint32_t snapshot,
                                       struct data_found *found);
/* Apply: a PURGE record. Errors of store_get. */
struct data_effect;
may_yield must_check int data_past_purge(struct data_effect *effect);
/* Remove what no snapshot sees any more, in the background. */
void data_past_sweep(struct data_service *service, struct data_group *dg);

/* ---- take.c: snapshots begin and end -------------------------------------------------------- */

/* A new primary reads which ones there are. Errors of the store. */
may_yield must_check int data_snapshots_load(struct data_service *service, struct data_group *dg);
/* Apply: a SNAPSHOT or FORGOTTEN record. */
void data_snapshots_note(struct data_group *dg, const struct disk_data_record *head,
                         struct store_batch *batch);
may_yield void data_serve_snapshot(void *context, struct rpc_request *request);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_DATA_RESTORE_H
#define CFS_DATA_RESTORE_H

/* What backups and restores need to know of file data (theory in backup/backup.c). */

#include "data/data.h"

/* A cut is being made: begin no rewrite of uploaded data for some seconds (K4). floor: the stamp
 * before which a blob must have died to be deleted (K3). */
void data_backup_prepare(struct data_service *service, uint64_t floor);
/* This target has answered for the cut: rewrites may begin again. */
void data_backup_answered(struct data_service *service);
/* The number of the pack whose row this is; 0: it is another row of a data group. value.data NULL:
 * it was deleted. *ret_unsaved: the pack has data from older blobs, and no blob yet. */
uint64_t data_backup_pack(struct slice key, struct slice value, bool *ret_unsaved);

/* The store has a group's rows from a cut, and no service runs on it. Let them refer to nothing on
 * flash. *seq: of the group's last record; it grows. -ERR_NO_SPACE, errors of the store. */
may_yield must_check int data_restore_group(struct store *store, uint32_t group, uint64_t *seq);
/* After that was done for all groups: call fn, once or more, for each file that lacks data in this
 * one. Errors of the store. */
may_yield must_check int data_restore_incomplete(struct store *store, uint32_t group,
                                                 void (*fn)(void *context, uint64_t ino),
                                                 void *context);

#endif

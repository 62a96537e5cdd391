/* SPDX-License-Identifier: MIT */
#ifndef CFS_DATA_LOST_H
#define CFS_DATA_LOST_H

/* What groups of metadata tell of files of which a data group has data. */

#include "data/data_internal.h"
#include "format/wire_files.h"

/* For how many seconds has each file not been changed? Data of files that are not there are
 * deleted. count: at most FILES_ASKED_MAX. The files come in another order. Errors of map_ask. */
may_yield must_check int data_files_ask(struct data_service *service, struct file_id *files,
                                        uint32_t count, uint32_t *ret_rests);

#endif

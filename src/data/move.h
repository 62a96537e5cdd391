/* SPDX-License-Identifier: MIT */
#ifndef CFS_DATA_MOVE_H
#define CFS_DATA_MOVE_H

/* Rows whose data go elsewhere. context is the data service. */

#include "group/group.h"

/* For scans: members of group_content_ops, which says what they do. */
bool data_extent_of(void *context, struct slice key, struct slice value,
                    struct store_extent *ret_extent);
void data_rebase(void *context, struct slice key, void *value, uint32_t value_bytes,
                 struct store_extent extent);
may_yield int data_read_row(void *context, struct slice key, struct slice value, void *data);
bool data_reaches_back(void *context, struct slice last, struct slice key, struct slice value);
may_yield int data_trim(void *context, struct group *group, struct slice last,
                        struct store_batch *batch);
may_yield int data_keep(void *context, struct group *group, struct slice last, struct slice key,
                        struct slice value, struct store_batch *batch);

/* For the cleaner: a store_move_fn. */
may_yield int data_move(void *context, struct slice owner_key, struct store_extent from,
                        struct store_extent to, const void *data, struct store_batch *batch);

#endif

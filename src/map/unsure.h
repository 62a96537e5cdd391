/* SPDX-License-Identifier: MIT */
#ifndef CFS_MAP_UNSURE_H
#define CFS_MAP_UNSURE_H

/* The mark in a store whose Raft state may have rolled back (raft/unsure.c). Call these functions
 * before the map server starts. They return 0, -ERR_CORRUPT_DISK or -EIO. */

#include "store/store.h"

/* Set the mark. For note_damage in struct store_log_ops. */
may_yield must_check int map_unsure_mark(struct store *store);
/* Take the mark away, if there is one, at the operator's risk. */
may_yield must_check int map_unsure_accept(struct store *store);

#endif

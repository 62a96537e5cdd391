/* SPDX-License-Identifier: MIT */
#ifndef CFS_DATA_DATA_STORES_H
#define CFS_DATA_DATA_STORES_H

/* For tests: two real stores on simulated disks, for the members of data_model.h. */

#include "data/data_model.h"

#define DATA_STORES_BYTES (256 * MIB)
extern const char *const data_stores_disks[2]; /* their paths */

may_yield void data_stores_open(struct world *world, struct store *stores[2], uint64_t disk_bytes);
may_yield void data_stores_check(struct world *world);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_STORE_LEVEL_H
#define CFS_STORE_LEVEL_H

/* The format level of a store: nothing in it is of a later one. A new store is at
 * FORMAT_LEVEL_OLDEST. store_open refuses one that is beyond env_level (-ERR_WRONG_VERSION). */

#include "store/store.h"

uint32_t store_level(const struct store *store);
/* What is journaled from now on may be of this level, at most env_level. A crash keeps none of that
 * without the level. A lower level changes nothing. Never yields. */
void store_raise_level(struct store *store, uint32_t level);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_SIM_PLACE_H
#define CFS_TEST_SIM_PLACE_H

#include <string.h>

#include "client/client.h"

/* A name in a directory. The place borrows the name. */
static inline struct client_place place_in(uint64_t dir, const char *name)
{
    return (struct client_place){dir, slice_of(name, strlen(name))};
}

static inline struct client_place place_in_root(const char *name)
{
    return place_in(CFS_ROOT_INO, name);
}

#endif

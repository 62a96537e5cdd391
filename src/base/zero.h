/* SPDX-License-Identifier: MIT */
#ifndef CFS_BASE_ZERO_H
#define CFS_BASE_ZERO_H

#include <string.h>

#include "base/defs.h"

static inline bool is_all_zero(const void *data, size_t bytes)
{
    const uint8_t *first = data;
    return bytes == 0 || (*first == 0 && memcmp(first, first + 1, bytes - 1) == 0);
}

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_SET_ID_H
#define CFS_FORMAT_SET_ID_H

/* The set-id bits of a file's mode, as servers and clients have to read them alike. Pure. */

#include <sys/stat.h>

#include "base/defs.h"

/* Would the file run with the rights of its group? */
static inline bool wire_mode_lends_group(uint32_t mode)
{
    return (mode & S_ISGID) && (mode & S_IXGRP);
}

/* The mode without the set-id bits that a new owner or a write takes away. */
static inline uint32_t wire_mode_unprivileged(uint32_t mode)
{
    return mode & ~(uint32_t)(wire_mode_lends_group(mode) ? S_ISUID | S_ISGID : S_ISUID);
}

/* The mode without the set-id bits that another one lacks (META_DISARMS). */
static inline uint32_t wire_mode_disarmed(uint32_t mode, uint32_t like)
{
    return mode & (like | ~(uint32_t)(S_ISUID | S_ISGID));
}

#endif

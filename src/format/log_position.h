/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_LOG_POSITION_H
#define CFS_FORMAT_LOG_POSITION_H

#include "format/format.h"

/* A record of a group's log: its number, and the epoch in which it was made. Epochs never fall
 * along a log, so of two records of one log the later one has the greater position; and a log that
 * ends at or behind the position of an acknowledged record holds it (group/host.c, I5). */
struct log_position {
    uint64_t seq;
    uint32_t epoch;
    uint32_t zero;
};
FORMAT_SIZE(struct log_position, 16);

/* Is a the same as b, or later? */
static inline bool log_position_reaches(const struct log_position *a, const struct log_position *b)
{
    return a->epoch != b->epoch ? a->epoch > b->epoch : a->seq >= b->seq;
}

#endif

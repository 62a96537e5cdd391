/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_LEVEL_H
#define CFS_FORMAT_LEVEL_H

/* Format levels (theory in map/level.c; docs/upgrade.md says how to add one).
 *
 * A level is a set of formats on disk and wire. Each one adds to the one before. A program knows
 * two: its own and the one before. A cluster is at one, and nobody writes what a later one adds. */
enum format_level {
    FORMAT_LEVEL_FIRST = 1,  /* HELLO and RELAY are of this level for ever */
    FORMAT_LEVEL_SPARSE = 2, /* rows in trees and logs leave out zeroes (format/sparse.h) */
    FORMAT_LEVEL_PIECES = 3, /* locks have pieces, ranks and readers (meta/range_held.c) */

    FORMAT_LEVEL_NEWEST = FORMAT_LEVEL_PIECES,
    FORMAT_LEVEL_OLDEST = FORMAT_LEVEL_NEWEST - 1,
};

#endif

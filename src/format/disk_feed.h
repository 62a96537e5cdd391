/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_DISK_FEED_H
#define CFS_FORMAT_DISK_FEED_H

/* What a meta group keeps for the other site: its tables FEED and APPLIER (disk_meta.h). */

#include "format/wire_feed.h"

/* The rows of an inode in FEED. */
enum feed_row {
    FEED_ROW_LEDGER = 0, /* struct disk_ledger */
    FEED_ROW_MARK = 1,   /* + enum feed_part: struct disk_mark, newer than the ledger */
    FEED_ROW_LEASED = 1 + FEED_PARTS, /* struct disk_mark: a write lease was given */
    FEED_ROW_LINK = 2 + FEED_PARTS,   /* struct disk_mark: the mark of a name, or its receipt */
};
struct disk_mark {
    uint64_t stamp;
    uint32_t volume;
    uint32_t flags; /* FEED_TIMES_SET; enum wire_feed_link_flags; LEASED: the group's cold starts */
};
FORMAT_SIZE(struct disk_mark, 16);
struct disk_ledger {
    uint64_t marks[FEED_PARTS];
    uint64_t receipts[FEED_PARTS];
    uint64_t born; /* the stamp at which a program here has made the inode; 0: it is older */
    uint32_t volume;
    uint32_t flags; /* FEED_TIMES_SET */
};
FORMAT_SIZE(struct disk_ledger, 112);

/* Who brings the changes of the other site. */
struct disk_applier {
    uint64_t term;
    uint64_t session;
    uint32_t node;
    uint32_t zero;
};
FORMAT_SIZE(struct disk_applier, 24);

#endif

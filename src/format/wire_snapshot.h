/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_WIRE_SNAPSHOT_H
#define CFS_FORMAT_WIRE_SNAPSHOT_H

#include "format/rpc.h"

/* Taking and removing snapshots: messages to the primary of each group (theory in
 * meta/snapshot.c). */

enum wire_snapshot_what {
    /* Metadata: mounts send what they keep back, and keep nothing back for SNAPSHOT_FLUSHED_NS. The
     * answer counts those that have not answered. */
    SNAPSHOT_FLUSH = 1,
    /* The same of those who may have something from the group's last primary, and have not come
     * back yet. */
    SNAPSHOT_FLUSH_REST = 7,
    SNAPSHOT_HOLD = 2, /* metadata: end the changes that have begun, and begin no other */
    SNAPSHOT_MARK = 3, /* changes come after the snapshot from now on; begin none yet */
    /* Begin changes again. -ERR_CANCELED: that was not held all the time, so there is no snapshot.
     */
    SNAPSHOT_RELEASE = 4,
    SNAPSHOT_KEEP = 5,   /* make durable that there is one, and all that it sees */
    SNAPSHOT_FORGET = 6, /* it was removed */
};
/* An inode that has changed between two snapshots. */
struct wire_changed {
    uint64_t ino;
    uint64_t parent; /* as of the newer one: where it has a name, or had one first */
    uint32_t last;   /* the last snapshot before a change */
    uint32_t mode;
    uint32_t flags; /* enum wire_changed_flags */
    uint32_t zero;
};
FORMAT_SIZE(struct wire_changed, 32);
enum wire_changed_flags {
    CHANGED_WAS = 1, /* it was there with the older one, */
    CHANGED_IS = 2,  /* and with the newer one */
    /* Its mode, owner, size, or time of the last change: not only the names in it, or when it was
     * read. */
    CHANGED_ITSELF = 4,
    /* None of that, but only who compares them can say whether these are others: */
    CHANGED_XATTRS = 8,
    CHANGED_BYTES = 16, /* somebody has set the time of the last change */
};
#define SNAPSHOT_FLUSHED_NS (5 * NS_PER_S)

struct wire_snapshot_step {
    struct wire_body body;
    uint64_t attempt; /* chosen at random: two that are taken at once do not mix */
    uint32_t volume;
    uint32_t number;
    uint32_t what;    /* enum wire_snapshot_what */
    uint32_t hold_ms; /* then it releases itself */
};
FORMAT_SIZE(struct wire_snapshot_step, 32);
struct wire_snapshot_done {
    struct wire_body body;
    uint32_t silent; /* mounts that did not answer */
    uint32_t zero;
};
FORMAT_SIZE(struct wire_snapshot_done, 16);

/* How many snapshots a volume keeps of each period (enum disk_period, less one). */
enum { SNAPSHOT_PERIODS = 4, SNAPSHOT_KEEP_MAX = 10000 };
struct wire_schedule {
    uint32_t keep[SNAPSHOT_PERIODS];
};
FORMAT_SIZE(struct wire_schedule, 16);

struct wire_snapshot_meta_req {
    struct wire_snapshot_step step;
};
struct wire_snapshot_data_req {
    struct wire_snapshot_step step;
};
struct wire_snapshot_meta_rep {
    struct wire_snapshot_done done;
};
struct wire_snapshot_data_rep {
    struct wire_snapshot_done done;
};

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_MOUNT_IDS_H
#define CFS_ENV_MOUNT_IDS_H

/* The numbers of mounts, and by which numbers idmapped ones show users and groups. Asking touches
 * no mount. The calls block. They need no reactor, so any thread may make them. */

#include "base/defs.h"

enum { MOUNT_RANGES_MAX = 1024 }; /* one mount has up to 340 */

struct mount_range {
    uint32_t stored; /* the first number, as the file system has it, */
    uint32_t shown;  /* and as the mount shows it */
    uint32_t count;
};

struct mount_ranges {
    uint32_t count;
    struct mount_range ranges[MOUNT_RANGES_MAX];
};

/* Add the ranges of all idmapped mounts that a file system has in a thread's namespace. device: its
 * minor number; the major one is 0. A range comes once, and not at all if there is no room.
 * -EOPNOTSUPP: Linux does not tell. It is older than 6.15, or this process lacks the rights.
 * Else 0, or -errno of open(2) or listmount(2). Source: statmount(2). */
must_check int mount_ids_read(uint32_t thread, uint32_t device, struct mount_ranges *users,
                              struct mount_ranges *groups);

/* The number of the descriptor's mount. No other mount ever gets it. 0: Linux is older than 6.8. */
uint64_t mount_unique_id(int fd);
/* Is that mount in this thread's namespace? False also if Linux does not tell. */
bool mount_is_attached(uint64_t unique_id);

#endif

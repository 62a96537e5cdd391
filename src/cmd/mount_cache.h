/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_MOUNT_CACHE_H
#define CFS_CMD_MOUNT_CACHE_H

/* The directory that -o cache_dir names (theory in mount_cache.c). */

#include "base/defs.h"

struct client_kept;
struct disk;

/* What the keeper holds open for its daemons. -1: it has none, so the daemon goes by the path. */
struct mount_cache_fds {
    int dir;
    int kept;
};

/* For the keeper: make the directory if need be, and have it for as long as this process lives.
 * NULL, or why that cannot be. */
const char *mount_cache_claim(const char *path, const char *mountpoint,
                              struct mount_cache_fds *ret_fds);

/* For the keeper: where fds.kept has a struct client_kept of this version. 0: it has none. */
size_t mount_cache_kept_at(struct mount_cache_fds fds);

/* For the daemon, once. *kept: what the keeper holds; afterwards, what the client is to use.
 * resumes: an earlier daemon has served this mount. NULL, or why it cannot be served. */
const char *mount_cache_open(const char *path, struct mount_cache_fds fds, bool resumes,
                             struct client_kept **kept);
/* The disk for file data, of that size, for the calling reactor. NULL: the log says why there is
 * none. */
struct disk *mount_cache_disk(uint64_t bytes);
/* Would the next mount find what this one has not sent? */
bool mount_cache_keeps(void);
/* No fiber runs any more. may_go_on: this daemon has failed, and the keeper may start another one;
 * else the mount has ended. Does nothing without mount_cache_open. */
void mount_cache_close(bool may_go_on);

#endif

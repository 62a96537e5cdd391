/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_FSTAB_H
#define CFS_CMD_FSTAB_H

/* The lines of ClaudeFS in a file of fstab(5). All other lines stay, byte for byte. A change is
 * atomic and durable, and keeps the file's mode. Two of these calls do not lose each other's. */

#include "base/defs.h"

#define FSTAB "/etc/fstab"

enum { FSTAB_PLACES_MAX = 256 };

struct fstab_line {
    const char *source;
    const char *place; /* absolute */
    const char *options;
};

/* Make this the only line for its place. dry: only say what would happen. 1: the file has changed;
 * 0: it had the line. -EEXIST: another file system has a line for the place. -EINVAL: the file is
 * no text. -EAGAIN: somebody keeps the lock. -errno. */
must_check int fstab_put(const char *path, const struct fstab_line *line, bool dry);
/* Remove all lines of ClaudeFS. The same results, but no -EEXIST. */
must_check int fstab_clear(const char *path);
/* The places of those lines, as texts that live as long as the program. Their number. */
uint32_t fstab_places(const char *path, const char *ret_places[FSTAB_PLACES_MAX]);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_MOUNT_TABLE_H
#define CFS_ENV_MOUNT_TABLE_H

/* The kernel's table of mounts. Reading it touches no mount, so a mount that hangs does no harm.
 * These calls block. They need no reactor, so any thread may make them. */

#include <stdio.h>

#include "base/defs.h"

struct mount_table {
    FILE *file;
    char *line;
    size_t room;
};

/* The texts lie in the table, until its next call. */
struct mount_row {
    uint64_t id;
    uint32_t major;
    uint32_t minor;
    const char *root; /* the part of the file system that is mounted; "/": all */
    const char *place;
    const char *type;
    const char *source;
    const char *options; /* of the file system, with the kernel's escapes */
};

/* A table that cannot be read has no rows. */
void mount_table_open(struct mount_table *table);
void mount_table_close(struct mount_table *table);
/* False: the end. Of several mounts at one place, the last one lies on top. */
must_check bool mount_table_next(struct mount_table *table, struct mount_row *ret_row);
/* The value of the option name=NUMBER. -1: the mount has no such option. */
int64_t mount_row_number(const struct mount_row *row, const char *name);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_UPGRADE_H
#define CFS_CMD_UPGRADE_H

/* claudefs upgrade status and finalize. Each returns the exit code. */

#include "cmd/command.h"

int command_upgrade_status(const struct command_line *line);
int command_upgrade_finalize(const struct command_line *line);

/* The version of this program: "1.0.2". */
const char *upgrade_release(void);
/* Log that this program does not know the disk's formats. Returns the same as a short text. */
const char *upgrade_refuse_disk(const char *path);

#endif

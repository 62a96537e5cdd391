/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_UPGRADE_H
#define CFS_CMD_UPGRADE_H

/* claudefs upgrade status and finalize. Each returns the exit code. */

#include "cmd/command.h"

int command_upgrade_status(const struct command_line *line);
int command_upgrade_finalize(const struct command_line *line);

#endif

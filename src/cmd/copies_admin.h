/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_COPIES_ADMIN_H
#define CFS_CMD_COPIES_ADMIN_H

/* claudefs copies raise. Returns the exit code. */

#include "cmd/command.h"

int command_copies_raise(const struct command_line *line);

#endif

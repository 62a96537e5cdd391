/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_UNINSTALL_H
#define CFS_CMD_UNINSTALL_H

#include "cmd/command.h"

/* claudefs uninstall: undo what init, join, device add and mount have done. The exit code. */
int command_uninstall(const struct command_line *line);

#endif

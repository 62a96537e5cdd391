/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_RUN_H
#define CFS_CMD_RUN_H

#include "cmd/command.h"

/* claudefs run: returns only if the program cannot be started. */
int command_run_program(const struct command_line *line);

#endif

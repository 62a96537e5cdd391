/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_DISPATCH_H
#define CFS_CMD_DISPATCH_H

#include "cmd/command.h"

/* The main function of claudefs, and of mount.claudefs. Returns the exit code. */
int dispatch(const struct command *commands, size_t count, int argc, char **argv);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_SUPPORT_H
#define CFS_CMD_SUPPORT_H

/* claudefs support bundle: one archive for whoever helps (theory in support.c). */

#include "cmd/command.h"

int command_support_bundle(const struct command_line *line);

#endif

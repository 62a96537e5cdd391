/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_STATS_H
#define CFS_CMD_STATS_H

/* claudefs stats: the figures of /metrics, for people. claudefs top: who keeps the servers busy.
 * claudefs trace: what all mounts do to a file or a tree. They return the exit code. */

#include "cmd/command.h"

/* Does this operation wait for news on purpose? Then its time is no sign of trouble. */
bool stats_is_waiting(const char *operation);

int command_stats(const struct command_line *line);
int command_top(const struct command_line *line);
int command_trace(const struct command_line *line);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_QUOTA_ADMIN_H
#define CFS_CMD_QUOTA_ADMIN_H

#include "cmd/command.h"

#define QUOTA_OPTIONS                                                                              \
    {"user", 0, "USER", "a user, by name or number; all: each one without a limit of his own"},    \
        {"group", 0, "GROUP", "the same for a group"},                                             \
        {"project", 0, "N", "the same for a project (claudefs quota project)"}

/* claudefs quota: all return an exit code. */
int command_quota(const struct command_line *line);
int command_quota_list(const struct command_line *line);
int command_quota_set(const struct command_line *line);
int command_quota_project(const struct command_line *line);

#endif

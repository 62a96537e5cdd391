/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_SITE_ADMIN_H
#define CFS_CMD_SITE_ADMIN_H

/* claudefs site and claudefs conflict (theory in site/site.c). All return an exit code. */

#include "cmd/command.h"

int command_site_invite(const struct command_line *line);
int command_site_join(const struct command_line *line);
int command_site_status(const struct command_line *line);
int command_site_set(const struct command_line *line);
int command_site_pause(const struct command_line *line);
int command_site_resume(const struct command_line *line);
int command_site_failover(const struct command_line *line);
int command_site_forget(const struct command_line *line);

int command_conflict_list(const struct command_line *line);
int command_conflict_show(const struct command_line *line);
int command_conflict_restore(const struct command_line *line);
int command_conflict_drop(const struct command_line *line);

#endif

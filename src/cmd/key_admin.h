/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_KEY_ADMIN_H
#define CFS_CMD_KEY_ADMIN_H

#include "cmd/command.h"

/* claudefs key add, ls, revoke: who may take part in a cluster. They return the exit code. */
int command_key_add(const struct command_line *line);
int command_key_list(const struct command_line *line);
int command_key_revoke(const struct command_line *line);

struct map_key;
struct map_view;
/* The key of that name that was not taken back, or NULL. Borrowed as the view. */
const struct map_key *key_named(const struct map_view *view, const char *name);
/* Is its time over? On a reactor. */
bool key_has_ended(const struct map_key *key);
/* Why the leader has not given out a key, or taken one back. */
const char *key_why_not(int result);
/* What to do after an error of map_client_add_key, or NULL. */
const char *key_add_fix(const char *name, int result);

#endif

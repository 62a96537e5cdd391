/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_SERVE_H
#define CFS_CMD_SERVE_H

/* claudefs init, join: a server of this machine, for a new cluster or for one that runs. It serves
 * in the background, from a device or from a file:
 *
 *     DIR/disk       unless a device was named
 *     DIR/log, pid, audit
 *     DIR/address    where it serves
 *
 * DIR is /var/lib/claudefs for root, ~/.claudefs/server for others. They return the exit code. */

#include "cmd/command.h"

int command_init(const struct command_line *line);
/* The same for a cluster that begins with a cut, which has been found. NULL: with no files. */
struct backup_restore;
int serve_begin(const struct command_line *line, struct backup_restore *restore);
/* DIR, if none is named. */
const char *serve_default_dir(void);
/* The address of the server in DIR (NULL: where init puts it), or NULL. */
const char *serve_address(const char *dir);
int command_join(const struct command_line *line);
/* claudefs device add: a further device of the server in DIR. It has a process of its own, which
 * keeps the same things in DIR/device2, and so on. */
int command_device_add(const struct command_line *line);

#endif

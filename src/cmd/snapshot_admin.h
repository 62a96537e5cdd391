/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_SNAPSHOT_ADMIN_H
#define CFS_CMD_SNAPSHOT_ADMIN_H

#include "cmd/files_internal.h"

/* claudefs snapshot: all return an exit code. */
int command_snapshot_create(const struct command_line *line);
int command_snapshot_list(const struct command_line *line);
int command_snapshot_remove(const struct command_line *line);
int command_snapshot_diff(const struct command_line *line);
int command_snapshot_restore(const struct command_line *line);
int command_snapshot_schedule(const struct command_line *line);
int command_snapshot_clone(const struct command_line *line);

/* Print what has changed in the volume at path since a snapshot, up to a later one, or now (NULL).
 * below NULL: all; else what a restore of that part of it ("": all) would undo. An exit code,
 * after a report. */
may_yield int snapshot_show_changes(struct file_job *job, const char *path, const char *snapshot,
                                    const char *later, const char *below);
/* How the names of directories begin that a restore has for a while in the volume's. */
#define RESTORE_YARD ".restore-"
/* Report that; the exit code of the result. where: a path in the cluster. */
may_yield int snapshot_failed(struct file_job *job, const char *what, const char *where,
                              int result);

#endif

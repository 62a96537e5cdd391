/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_VOLUME_ADMIN_H
#define CFS_CMD_VOLUME_ADMIN_H

#include "cmd/command.h"

/* The rows of volume create and volume set. */
#define VOLUME_OPTIONS                                                                             \
    {"send", 0, "WAY",                                                                             \
     "with two sites: both, out (only this site changes it), in, off or inherit"},                 \
        {"locks", 0, "HOW",                                                                        \
         "with two sites: local (they hold within each site), refuse or inherit"}

/* claudefs volume: all return an exit code. */
int command_volume_create(const struct command_line *line);
int command_volume_set(const struct command_line *line);
int command_volume_list(const struct command_line *line);
int command_volume_remove(const struct command_line *line);

/* Make a directory of this mode, or take one that is there and empty.
 * -ENOTEMPTY, -ENOTDIR: *ret_attr is set. */
struct file_job;
struct wire_attr;
may_yield must_check int volume_make_dir(struct file_job *job, const char *path, uint32_t mode,
                                         struct wire_attr *ret_attr, uint64_t *ret_made);
/* Report why there is no new volume; the exit code. made: what volume_make_dir has set if the
 * directory is new, else 0. A new one is removed, unless it may have become a volume. */
may_yield int volume_failed(struct file_job *job, const char *what, const char *path, uint64_t made,
                            int result);

/* An element of volume ls --json. The caller owns it. path: NULL if it is not to be told. */
struct json_t;
struct map_view;
struct map_volume;
struct json_t *volume_json(const struct map_view *view, const struct map_volume *volume,
                           const char *path);

#endif

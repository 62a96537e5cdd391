/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_MOUNT_H
#define CFS_CMD_MOUNT_H

#include "cmd/command.h"

struct mount_start {
    const char *addresses; /* HOST:PORT,... */
    const char *source;    /* what mount(8) and df show; NULL: claudefs:HOST:PORT,... */
    const char *path;
    const char *options;  /* of -o, or NULL */
    const char *log_path; /* NULL: that of the options, or /dev/null */
    const char *pid_path; /* NULL: none */
};

/* Start the FUSE process in the background; returns when the mount is usable. 0 or an exit code
 * after a report. */
must_check int mount_start(const struct mount_start *start);
/* The same, and a line in /etc/fstab. path need not exist. Done already is no error. */
must_check int mount_start_for_good(const struct mount_start *start);

/* Linux does not ask a mount before it unmounts it, so we do. Waits up to 3 s until the mount has
 * sent its writes. Returns why some may be unsent, or NULL. */
const char *mount_await_sent(const char *path);

/* As a helper of mount(8), for `mount -t claudefs` and /etc/fstab: argv is that of
 * mount.claudefs. Returns an exit code of mount(8). */
int mount_helper(int argc, char **argv);

int command_mount(const struct command_line *line);
int command_umount(const struct command_line *line);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_MOUNT_POINT_H
#define CFS_CMD_MOUNT_POINT_H

/* What is mounted at a place, and how it ends. Paths are absolute, as the kernel lists them. */

#include <limits.h>

#include "base/defs.h"

enum mount_state {
    MOUNT_NONE, /* no ClaudeFS, that is */
    MOUNT_DEAD, /* its process has ended: whoever looks there gets ENOTCONN */
    MOUNT_ALIVE,
};

/* Is path that place, or below it? It compares only the texts. */
bool path_lies_in(const char *path, const char *place);
/* Would a mount at place hide path, or a directory that path names? Links are followed, so call it
 * before the mount is made. */
bool mount_would_hide(const char *place, const char *path);
/* Is a ClaudeFS mounted there? Does not touch the mount itself. */
bool mount_present(const char *path);
/* Has an automounter started this process, to mount there? Until the process ends, autofs then
 * blocks everybody at path who is not in its process group. */
bool mount_is_awaited(const char *path);
/* The places of all that this user may unmount, the newest first. Their number. */
enum { MOUNTS_MAX = 256 };
uint32_t mount_list(const char *ret_places[MOUNTS_MAX]);
/* Where a path enters a ClaudeFS, or another user's FUSE mount, which may hide one. */
struct mount_at {
    char place[PATH_MAX]; /* of the mount */
    char below[PATH_MAX]; /* the path from there on, as it was given: "", "a/b" */
};
/* 0; -EINVAL: it does not, or why path cannot be followed. Looks at other file systems only, unless
 * path has ".." in it. */
must_check int mount_find(const char *path, struct mount_at *ret_at);
/* The mount that was asked. Any user can mount a program that calls itself ClaudeFS, and lies. */
struct mount_asked {
    struct mount_at at;
    bool is_foreign; /* neither root nor this user has made it: do not act on what it says */
};
/* Ask the process of the mount in which path lies for the text of claudefs mount --show. 0;
 * -EINVAL: path is not on ClaudeFS; -ENOTCONN or -ECONNABORTED: the process has ended; -ETIMEDOUT:
 * it does not answer; or why path cannot be looked at. Takes some seconds at most. asked is set
 * after a failure, too, as far as it is known. */
must_check int mount_ask(const char *path, char *text, size_t text_bytes,
                         struct mount_asked *asked);
/* Is a ClaudeFS mounted there, and has its process ended? Does not wait for servers. */
enum mount_state mount_look(const char *path);

enum mount_end {
    MOUNT_END_ORDERLY, /* -EBUSY while files are open there */
    MOUNT_END_FORCE,   /* whatever is under way there fails */
    /* The same as the last act of a process. If it may start no helper, it becomes that. */
    MOUNT_END_LAST,
};
/* 0, -EINVAL or -ENOENT (nothing is mounted there), -EPERM; -EBUSY, also while another file system
 * is mounted over it. */
int mount_end(const char *path, enum mount_end how);
/* Take away dead mounts. 0, also if there are none, or an error: one is another user's. */
must_check int mount_clear(const char *path);

#endif

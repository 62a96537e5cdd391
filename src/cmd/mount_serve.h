/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_MOUNT_SERVE_H
#define CFS_CMD_MOUNT_SERVE_H

#include <signal.h>

#include "cmd/mount_cache.h"
#include "front/fuse/fuse.h"

/* The process behind a mount. */
struct mount_serve {
    const char *addresses;
    const char *source;  /* what mount(8) and df show */
    const char *path;    /* absolute */
    const char *options; /* of -o, or NULL */
    int ready_fd;        /* gets "ok" or a reason, or -1 */
    int servers_fd;      /* the keeper's note of the servers (mount_servers.h), or -1 */
    bool keeper_stays;   /* for what is not sent: nothing may be given up (U7 in keeper.c) */
    struct mount_cache_fds cache;
    struct fuse_keep_fds fds;
};

/* To the process that serves a mount: its keeper is no more. */
#define MOUNT_ALONE_SIGNAL SIGHUP
/* The keeper sends it, and the daemon's reactor sends it back. Older versions ignore it. */
#define MOUNT_PING_SIGNAL SIGURG
/* Serve until unmounted. Returns an exit code; EX_TEMPFAIL: another daemon is to go on; EX_CONFIG:
 * an earlier one has left something that this version does not know. */
int mount_serve(const struct mount_serve *serve);

#endif

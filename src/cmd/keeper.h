/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_KEEPER_H
#define CFS_CMD_KEEPER_H

#include "cmd/mount_serve.h"

/* Serve a mount by daemons, one after the other, until it is unmounted (theory in keeper.c).
 * patience_ms: how long programs wait for a daemon; UINT64_MAX: for ever. Returns an exit code. */
int keeper_run(const struct mount_serve *serve, uint64_t patience_ms);

/* For the daemon, the value of --keeper. 0 or -EINVAL. */
must_check int keeper_parse(const char *text, struct fuse_keep_fds *ret_fds);
/* The same for an option with one descriptor. text may be NULL. -1: there is no such descriptor. */
int keeper_fd(const char *text);

#endif

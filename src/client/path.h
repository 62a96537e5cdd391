/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_PATH_H
#define CFS_CLIENT_PATH_H

/* What path.c has for the client's other files. Its walks are in client.h. */

#include "client/client.h"

/* May the caller follow this link in dir, if a path ends with it? As Linux with
 * fs.protected_symlinks=1: in a sticky directory that all may write to, the link must be his, or
 * that of the directory's owner. This holds for root, too. 0, -EACCES, errors of client_getattr. */
may_yield must_check int path_may_follow(struct client *client, const struct client_cred *cred,
                                         uint64_t dir, uint64_t link);

#endif

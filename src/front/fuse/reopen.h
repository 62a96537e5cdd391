/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_REOPEN_H
#define CFS_FRONT_FUSE_REOPEN_H

/* Pages from before an open (theory in reopen.c). */

#include "front/fuse/fuse_internal.h"

/* Once for each open, before its answer. False: the kernel is to drop the file's pages. */
bool fuse_reopen_keeps(struct fuse_front *front, struct client_file *file);
/* A READ of the inode has come. */
void fuse_reopen_read(struct fuse_front *front, uint64_t ino);

#endif

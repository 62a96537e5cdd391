/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_TAIL_H
#define CFS_FRONT_FUSE_TAIL_H

/* Bytes of other mounts that the kernel may zero in its pages (theory in tail.c). No function here
 * fails. Each function that takes a tail also takes NULL, and does nothing then. */

#include "client/client_adapter.h"

struct fuse_front;
struct fuse_tail;
struct fuse_write_in;

/* Around a READ. The result is NULL unless programs write the file through pages. */
struct fuse_tail *fuse_tail_read_begins(struct fuse_front *front, const struct client_file *file);
/* The answer will have bytes up to end. kept: the kernel may keep their pages. */
void fuse_tail_read_gives(struct fuse_tail *tail, uint64_t end, bool kept);
/* After the answer. Consumes tail. */
void fuse_tail_read_ends(struct fuse_tail *tail);

/* Around a program's write through pages. The result may be NULL. */
struct fuse_tail_write;
struct fuse_tail_write *fuse_tail_write_begins(struct fuse_front *front, uint64_t ino,
                                               const struct fuse_write_in *in);
/* After the client has taken or refused the bytes, and before the answer. Consumes write. */
may_yield void fuse_tail_write_ends(struct fuse_tail_write *write);

/* Around a store that makes the file longer. The kernel's size is old_size, or 0 if that is not
 * known. The result may be NULL. */
struct fuse_tail *fuse_tail_growth_begins(struct fuse_front *front, uint64_t ino,
                                          uint64_t old_size);
/* Returns when programs may read up to size, after a second at most. Consumes tail. */
may_yield void fuse_tail_growth_ends(struct fuse_tail *tail, uint64_t old_size, uint64_t size);

/* Before a verb other than WRITE whose answer may make the kernel's file longer. */
may_yield void fuse_tail_secure(struct fuse_front *front, uint64_t ino);
/* The kernel has dropped all pages of the inode. */
void fuse_tail_dropped(struct fuse_front *front, uint64_t ino);
/* Before the file is released. */
void fuse_tail_release(struct fuse_front *front, const struct client_file *file);

#endif

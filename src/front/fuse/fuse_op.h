/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_FUSE_OP_H
#define CFS_FRONT_FUSE_FUSE_OP_H

/* The handlers of the kernel's requests (fuse_handler_fn in fuse_internal.h). */

#include "base/defs.h"

struct fuse_request;

may_yield int fuse_op_init(struct fuse_request *request);
int fuse_op_interrupt(struct fuse_request *request);

may_yield int fuse_op_notify_reply(struct fuse_request *request);

may_yield int fuse_op_lookup(struct fuse_request *request);
may_yield int fuse_op_readlink(struct fuse_request *request);
may_yield int fuse_op_symlink(struct fuse_request *request);
may_yield int fuse_op_mknod(struct fuse_request *request);
may_yield int fuse_op_mkdir(struct fuse_request *request);
may_yield int fuse_op_unlink(struct fuse_request *request);
may_yield int fuse_op_rmdir(struct fuse_request *request);
may_yield int fuse_op_rename(struct fuse_request *request);
may_yield int fuse_op_rename2(struct fuse_request *request);
may_yield int fuse_op_link(struct fuse_request *request);

may_yield int fuse_op_getattr(struct fuse_request *request);
/* For a request whose answer has no size. The kernel is told a greater size of the open file, as
 * for a question whose answer it drops. Errors as of GETATTR. */
may_yield must_check int fuse_bring_size(struct fuse_request *request);
may_yield int fuse_op_statx(struct fuse_request *request);
may_yield int fuse_op_setattr(struct fuse_request *request);
may_yield int fuse_op_ioctl(struct fuse_request *request);
may_yield int fuse_op_statfs(struct fuse_request *request);
may_yield int fuse_op_getxattr(struct fuse_request *request);
may_yield int fuse_op_setxattr(struct fuse_request *request);
may_yield int fuse_op_listxattr(struct fuse_request *request);
may_yield int fuse_op_removexattr(struct fuse_request *request);

may_yield int fuse_op_open(struct fuse_request *request);
may_yield int fuse_op_create(struct fuse_request *request);
may_yield int fuse_op_tmpfile(struct fuse_request *request);
may_yield int fuse_op_read(struct fuse_request *request);
may_yield int fuse_op_lseek(struct fuse_request *request);
may_yield int fuse_op_write(struct fuse_request *request);
may_yield int fuse_op_flush(struct fuse_request *request);
may_yield int fuse_op_fsync(struct fuse_request *request);
may_yield int fuse_op_syncfs(struct fuse_request *request);
may_yield int fuse_op_release(struct fuse_request *request);
may_yield int fuse_op_fallocate(struct fuse_request *request);
may_yield int fuse_op_copy(struct fuse_request *request);

may_yield int fuse_op_getlk(struct fuse_request *request);
may_yield int fuse_op_setlk(struct fuse_request *request);
may_yield int fuse_op_setlkw(struct fuse_request *request);

may_yield int fuse_op_opendir(struct fuse_request *request);
may_yield int fuse_op_releasedir(struct fuse_request *request);
may_yield int fuse_op_readdir(struct fuse_request *request);
may_yield int fuse_op_readdirplus(struct fuse_request *request);
may_yield int fuse_op_fsyncdir(struct fuse_request *request);

#endif

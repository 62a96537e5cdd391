/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_RESTORE_INODE_H
#define CFS_CMD_RESTORE_INODE_H

/* One inode becomes what it was, or what another one was (theory in snapshot_restore.c). */

#include "cmd/files_internal.h"

/* May the inode with these attributes stand for past, which is gone? 1, or 0: it is of another
 * kind, or somebody may have it open who had no right to past. */
may_yield must_check int restore_may_stand(struct file_job *job, uint64_t past,
                                           const struct wire_attr *is);
/* Have two inodes the same kind, attributes and extended attributes, and, with bytes, the same
 * bytes? 1, or 0. Times of directories do not count. */
may_yield must_check int restore_is_same(struct file_job *job, uint64_t past, uint64_t ino,
                                         bool bytes);
/* Make an inode of the same kind as one of a snapshot, without its bytes. */
may_yield must_check int restore_make(struct file_job *job, uint64_t past,
                                      const struct client_place *place, uint64_t *ret_ino);
/* Give ino the bytes, attributes, lists and times that past has. Nothing is written that is there.
 * Returns 1 if something was changed, or 0. */
may_yield must_check int restore_inode(struct file_job *job, uint64_t past, uint64_t ino);
/* Where extended attributes come from. get is as client_getxattr, or with name NULL as
 * client_listxattr. */
struct restore_xattrs {
    may_yield int (*get)(struct restore_xattrs *xattrs, const char *name,
                         struct client_bytes *value);
};
/* Give ino the owner, mode and times of was, and exactly these extended attributes. Returns 1 if
 * something was changed, or 0. */
may_yield must_check int restore_attributes(struct file_job *job, const struct wire_attr *was,
                                            struct restore_xattrs *xattrs, uint64_t ino);
/* Allow what chattr forbids. 1: it did forbid something; 0 */
may_yield must_check int restore_loosen(struct file_job *job, uint64_t ino);

#endif

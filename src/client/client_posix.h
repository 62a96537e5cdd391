/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_CLIENT_POSIX_H
#define CFS_CLIENT_CLIENT_POSIX_H

/* For adapters without a kernel in front of them: the rules of POSIX about paths and opens that
 * the kernel applies for a mount. Servers judge the permissions, so cred->checked is false. Paths
 * begin at client_root. All functions have the errors of client_walk, too. */

#include "client/client.h"

/* As client_walk. An empty path is -ENOENT; one that ends with a slash must lead to a directory. */
may_yield must_check int client_find(struct client *client, const struct client_cred *cred,
                                     const char *path, bool follow, struct wire_attr *ret_attr);

/* What is to happen to the last name of a path. */
enum client_aim { CLIENT_MAKE, CLIENT_MAKE_DIR, CLIENT_UNLINK, CLIENT_RMDIR, CLIENT_RENAME };
/* The place of that name; it points into path. If the path ends in ".", ".." or a slash that does
 * not suit the aim, the error is the one that Linux gives: -EEXIST, -ENOENT, -EISDIR, -ENOTDIR,
 * -EINVAL, -ENOTEMPTY or -EBUSY. */
may_yield must_check int client_find_place(struct client *client, const struct client_cred *cred,
                                           const char *path, enum client_aim aim,
                                           struct client_place *ret_place);
/* What a program hears of an attempt to make the name, which has ended with result. Linux looks
 * for the name first, so -EEXIST goes before -EROFS and -ERR_NO_SPACE. */
may_yield must_check int client_made(struct client *client, const struct client_cred *cred,
                                     const struct client_place *place, int result);
/* rename(2). flags and errors as client_rename. */
may_yield must_check int client_rename_paths(struct client *client, const struct client_cred *cred,
                                             const char *from, const char *to, uint32_t flags);

/* open(2) of a regular file or a directory. These flags count: the access mode, O_CREAT, O_EXCL,
 * O_TRUNC, O_APPEND, O_DIRECTORY, O_NOFOLLOW, O_NOATIME. -EACCES, -EPERM, -EROFS, -EEXIST, -EISDIR,
 * -ENOTDIR, -ELOOP, -EINVAL (flags that contradict each other), -ENXIO (another kind of file). */
may_yield must_check int client_open_path(struct client *client, const struct client_cred *cred,
                                          const char *path, int flags, uint32_t mode,
                                          struct client_file **ret_file);
/* Call at most once, after the open. Reads change no time of access. Most overwrites change no
 * times, unless the inode is open here for writing without this, too (relaxed.c). */
void client_file_no_times(struct client_file *file);
/* Reads and client_file_getattr may miss what other clients have done in the last stale_ns. */
void client_file_stale(struct client_file *file, uint64_t stale_ns);
/* fstat(2). Errors as client_getattr. */
may_yield must_check int client_file_getattr(struct client_file *file,
                                             const struct client_cred *cred,
                                             struct wire_attr *ret_attr);
/* Call before the bytes of a file change, and after: it loses its capabilities, and unless cred is
 * root's in the cluster (after squash and id map), its set-id bits. Asks nobody if it has neither.
 * Errors as client_setattr. */
may_yield must_check int client_disarm(struct client *client, const struct client_cred *cred,
                                       const struct wire_attr *attr);
/* False: client_fallocate answers this mode with -EOPNOTSUPP. */
bool client_fallocate_knows(uint32_t mode);
/* ftruncate(2) of a file that is open for writing: its mode is not judged again. */
may_yield must_check int client_truncate(struct client_file *file, const struct client_cred *cred,
                                         uint64_t size);
/* As client_listxattr, but only root sees the names trusted.*. */
may_yield must_check int client_list_visible(struct client *client, const struct client_cred *cred,
                                             uint64_t ino, struct client_bytes *names);

/* Which of R_OK, W_OK and X_OK he has for the inode, each by itself, as servers would judge: by
 * mode, access control list, the limits of the key, chattr(1), retention, snapshots and sites. Asks
 * no server unless attr has ATTR_ACL. Under a key with an id map, nobody counts as the user or
 * group 65534: all who have no number show as that. Errors as client_getxattr. */
may_yield must_check int client_may(struct client *client, const struct client_cred *cred,
                                    const struct wire_attr *attr, uint32_t *ret_may);

/* As client_read. A fabric may put the bytes at place, which has room for all, meanwhile. */
may_yield must_check int client_read_to(struct client_file *file, uint64_t offset, uint32_t bytes,
                                        void *place, struct client_data *ret_data);
/* Has it put the part at that place? client_data_copy skips such parts. */
bool client_part_is_at(const struct buf_slice *part, const void *place);

#endif

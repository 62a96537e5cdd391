/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_OWNER_H
#define CFS_FRONT_FUSE_OWNER_H

/* What only an inode's owner or a member of its group may do (theory in owner.c). */

#include "front/fuse/fuse_internal.h"

/* The request takes a name, or two. The kernel may have allowed that because it took the caller for
 * an owner. Servers are to check that. other: may be NULL. */
may_yield void fuse_owner_claim_names(struct fuse_request *request,
                                      const struct client_place *place,
                                      const struct client_place *other);
/* The same for a SETATTR without a size. -EPERM: the caller may not give the inode that group.
 * -EACCES: he may not touch it. */
may_yield must_check int fuse_owner_claim_set(struct fuse_request *request,
                                              const struct client_setattr *set);
/* The same for an extended attribute. flag: ATTR_ACL, ATTR_CAPABLE or else. -EPERM: the caller may
 * not give the file capabilities. */
may_yield must_check int fuse_owner_claim_xattr(struct fuse_request *request, uint32_t flag,
                                                bool removes);
/* Does fs.protected_hardlinks allow the caller a further name for the inode? */
may_yield bool fuse_owner_may_link(struct fuse_request *request, uint64_t ino);
/* The claim has come to result. True: the caller is not the owner of the request's inode, but has
 * the capability. Ask again: request->cred says in whose name. */
may_yield bool fuse_owner_stands_in(struct fuse_request *request, int result, uint32_t capability);
/* The same for what is to lose its name in a sticky directory. other: a second place, or NULL. */
may_yield bool fuse_owner_removes(struct fuse_request *request, int result,
                                  const struct client_place *place,
                                  const struct client_place *other);
/* The result of such a request, for the kernel. -ERR_CROSSED in place of -EPERM: only a second try
 * can show that the caller may take the name (sure.c). */
int fuse_owner_verdict(const struct fuse_request *request, int result);
/* The request makes an inode with this mode. Servers hear whether the caller is in its group. */
may_yield void fuse_owner_makes(struct fuse_request *request, uint32_t mode);
/* The request is judged like an open, which the kernel has allowed. In a second try (again.c),
 * servers hear all that /proc shows of the caller. With a capability, he asks as root. Set
 * cred.access first. */
may_yield void fuse_owner_opens(struct fuse_request *request, struct fuse_judged judged);
/* After its verb. Returns result, or -EACCES in place of -ESTALE if the refusal is sure. */
may_yield must_check int fuse_owner_opened(struct fuse_request *request, int result);

/* ---- what a change of bytes takes away. Errors as client_setattr. ---- */

/* Let set take the set-id bits away, as a write by the caller does. */
void fuse_caller_disarms(const struct fuse_request *request, struct client_setattr *set);
/* The file loses them now. The kernel has said that the caller lacks CAP_FSETID. */
may_yield must_check int fuse_drop_set_id(struct fuse_request *request,
                                          const struct client_file *file);
/* The inode loses its capabilities. The kernel takes only those that it knows of. */
may_yield must_check int fuse_drop_capability(struct fuse_request *request,
                                              const struct wire_attr *attr);
/* Both, for a verb with which the kernel says nothing. */
may_yield must_check int fuse_disarm(struct fuse_request *request, const struct client_file *file);

#endif

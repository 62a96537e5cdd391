/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_IDMAP_H
#define CFS_FRONT_FUSE_IDMAP_H

/* Who calls, on a mount with the option idmap (theory in idmap.c). */

#include "front/fuse/fuse_internal.h"

enum fuse_id_kind { FUSE_USER, FUSE_GROUP };

/* Find out by which numbers the caller sees users and groups. They stay until the request ends.
 * False: he is root, or Linux does not tell. So the kernel's word has to count. */
may_yield bool fuse_idmap_learn(struct fuse_request *request);

/* Walk the numbers by which the caller may see a stored one. *at is 0 at first. False: the end.
 * If nothing was learnt, that is only the number itself. */
bool fuse_idmap_shown(const struct fuse_request *request, enum fuse_id_kind kind, uint32_t stored,
                      uint32_t *at, uint32_t *ret_shown);
/* The same in the other direction. */
bool fuse_idmap_stored(const struct fuse_request *request, enum fuse_id_kind kind, uint32_t shown,
                       uint32_t *at, uint32_t *ret_stored);

/* The request's answer gives the kernel these attributes of the node. */
void fuse_idmap_told(const struct fuse_request *request, uint64_t node,
                     const struct wire_attr *attr);
void fuse_idmap_forget(struct fuse_front *front, uint64_t node);
/* Is it sure that the kernel has judged a change of the node by this owner and this group? */
bool fuse_idmap_is_sure(const struct fuse_front *front, uint64_t node,
                        const struct wire_attr *attr);
/* The request opens or truncates a file. It is made in root's name if the kernel has surely judged
 * by the true rights, or if the node is sure and has no name. */
may_yield void fuse_idmap_opens(struct fuse_request *request);
/* Is the node sure, and can the kernel have no other mode of it? */
bool fuse_idmap_has_mode(const struct fuse_front *front, uint64_t node,
                         const struct wire_attr *attr);

#endif

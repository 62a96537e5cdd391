/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_IDMAP_H
#define CFS_FRONT_FUSE_IDMAP_H

/* Who calls, on a mount with the option idmap (theory in idmap.c). */

#include "front/fuse/fuse_internal.h"

enum fuse_id_kind { FUSE_USER, FUSE_GROUP };

/* Find out by which numbers the caller sees users and groups. They stay until the request ends.
 * False: he is root, so the kernel's word counts. */
may_yield bool fuse_idmap_learn(struct fuse_request *request);
/* The same. True only if Linux has told the numbers. */
may_yield bool fuse_idmap_tells(struct fuse_request *request);

/* Walk the numbers by which the caller may see a stored one. *at is 0 at first. False: the end.
 * If nothing was learnt, that is only the number itself. */
bool fuse_idmap_shown(const struct fuse_request *request, enum fuse_id_kind kind, uint32_t stored,
                      uint32_t *at, uint32_t *ret_shown);
/* The same in the other direction. */
bool fuse_idmap_stored(const struct fuse_request *request, enum fuse_id_kind kind, uint32_t shown,
                       uint32_t *at, uint32_t *ret_stored);

#endif

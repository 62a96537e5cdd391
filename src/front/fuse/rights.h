/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_RIGHTS_H
#define CFS_FRONT_FUSE_RIGHTS_H

/* New rights of all but regular files (theory in rights.c). */

#include "client/client.h"

struct fuse_front;
struct fuse_request;

/* Of the last answer about a node. They outlive the daemon. */
struct fuse_rights {
    uint32_t mode; /* 0: there was no answer yet */
    uint32_t uid;
    uint32_t gid;
    bool needs_visit;
    uint64_t new_ns; /* when an answer first had them; 0: the kernel surely has them */
};

/* An answer gives the node these attributes. */
void fuse_rights_note(struct fuse_front *front, uint64_t node, const struct wire_attr *attr);
/* Before that, if it answers a SETATTR. valid: what the request has set (META_SET_MODE...). */
void fuse_rights_set(const struct fuse_request *request, uint32_t valid,
                     const struct wire_attr *attr);
/* Before a question for the node's attributes is answered with these (R1). */
may_yield void fuse_rights_bring(struct fuse_request *request, const struct wire_attr *attr);
/* Before the kernel is told to forget the inode (R3). */
may_yield void fuse_rights_await(const struct fuse_front *front, uint64_t ino);

#endif

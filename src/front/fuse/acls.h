/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_ACLS_H
#define CFS_FRONT_FUSE_ACLS_H

/* The ACLs that the kernel keeps (theory in acls.c). */

#include "client/client.h"

struct fuse_front;
struct fuse_request;

enum { FUSE_ACLS = 1 << 15 };

struct fuse_acl {
    uint64_t ino;        /* written last; 0: free */
    uint64_t change;     /* of the inode; the kernel's ACLs are not older. 0: not known */
    uint64_t turn;       /* of the last question */
    uint64_t first_turn; /* of the question that made the row */
    uint64_t given;      /* questions that were not answered with ENODATA */
    uint32_t asked;      /* ATTR_ACL, ATTR_ACL_NEW: what the kernel has asked for */
};

/* They outlive the daemon. */
struct fuse_acls {
    uint64_t turns;
    struct fuse_acl rows[FUSE_ACLS];
};

/* Call before a GETXATTR is served. flag: ATTR_ACL or ATTR_ACL_NEW; others are ignored. Returns the
 * question's turn. */
may_yield uint64_t fuse_acl_asked(struct fuse_request *request, uint32_t flag);
/* The answer to that question is ENODATA. */
void fuse_acl_absent(const struct fuse_request *request, uint64_t turn);
/* A file or directory has been opened here. */
void fuse_acl_watch(struct fuse_front *front, uint64_t ino);
/* May the kernel have an ACL that is older than these attributes? Call before it gets them. */
bool fuse_acl_is_old(const struct fuse_front *front, const struct wire_attr *attr);
/* If so, have it forget that. True: it has the inode, so it drops the attributes of this request's
 * answer, too. */
may_yield bool fuse_forget_old_acl(struct fuse_request *request, const struct wire_attr *attr);

#endif

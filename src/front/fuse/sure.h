/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_SURE_H
#define CFS_FRONT_FUSE_SURE_H

/* Which rights the kernel has judged by, on a mount with the option idmap (theory in sure.c). On
 * other mounts no node is sure, and these functions do nothing. */

#include "base/htable.h"
#include "client/client.h"

struct fuse_front;
struct fuse_request;

/* What the kernel was told of a node. It lies in the kept memory. */
struct fuse_sure {
    union {
        struct htable_node by_node;
        struct fuse_sure *next_free;
    };
    uint64_t node; /* written last; 0: the row is free */
    uint64_t lookups;
    uint64_t visit_ns; /* of the last visit for these rights; 0: there was none */
    uint32_t uid;
    uint32_t gid;
    uint32_t mode; /* with a bit that says whether it has an ACL */
    bool doubts_owner;
    bool doubts_mode;
    bool is_own; /* this kernel has made the inode, or has set attributes of it */
};

struct fuse_sures {
    struct htable by_node;
    struct fuse_sure *free;
    bool lacks_rows; /* an earlier daemon has taken some with it */
    struct fuse_sure_names *names;
};

void fuse_sures_init(struct fuse_front *front);
/* The request's answer gives the kernel these attributes. lookups: 1 if it is about a name. */
void fuse_sure_told(const struct fuse_request *request, uint64_t node, const struct wire_attr *attr,
                    uint64_t lookups);
/* The kernel forgets so many answers about names. */
void fuse_sure_forget(struct fuse_front *front, uint64_t node, uint64_t lookups);

/* Has the kernel surely judged the request by this owner and this group of the node? */
bool fuse_is_sure(const struct fuse_request *request, uint64_t node, const struct wire_attr *attr);
/* The same for the mode, too. */
bool fuse_is_sure_of_mode(const struct fuse_request *request, uint64_t node,
                          const struct wire_attr *attr);
/* The request opens or truncates a file. It is made in root's name if the kernel has surely judged
 * by the true rights, or if the file is this kernel's own and has no name. */
may_yield void fuse_sure_opens(struct fuse_request *request);

/* Would a LOOKUP that finds these attributes have the node visited? */
bool fuse_sure_wants_visit(const struct fuse_front *front, const struct wire_attr *attr);
/* A LOOKUP or GETATTR has found these attributes. If the node is not sure with them, a visit makes
 * it so. True: the request has waited, so the attributes are old. */
may_yield bool fuse_sure_settles(const struct fuse_request *request, uint64_t node,
                                 const struct wire_attr *attr);
/* The same for a request that has the inode's lock. The visit follows its answer. */
void fuse_sure_settle_later(struct fuse_front *front, uint64_t node, const struct wire_attr *attr);

/* The kernel may get this inode at the place. ino 0: any. */
void fuse_sure_name_leads(struct fuse_front *front, const struct client_place *place, uint64_t ino);
/* The request takes a name out of a sticky directory. Has the kernel surely allowed that for this
 * directory and this inode, as they are now? */
bool fuse_is_sure_of_name(const struct fuse_request *request, const struct client_place *place,
                          const struct wire_attr *dir, const struct wire_attr *attr);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_VALID_H
#define CFS_FRONT_FUSE_VALID_H

/* Which names the kernel may use without a question (theory in valid.c). In all of these, a place
 * has the inode of its directory. */

#include "client/client.h"

struct fuse_front;
struct fuse_request;

enum { FUSE_VALID_ROWS = 4096 };

struct fuse_valid {
    uint64_t given_ns[FUSE_VALID_ROWS]; /* by place: when the kernel last got a valid name */
    uint64_t wary_ns;                   /* until then, listings give no valid names, */
    uint32_t thread;                    /* and this one gets none at all */
};

/* The request is answered with this name in its directory, and with attributes that are valid for
 * attr_ns. Returns how long the kernel may use the name. An empty name gets 0. */
uint64_t fuse_keep_name_ns(const struct fuse_request *request, struct slice name,
                           const struct wire_attr *attr, uint64_t attr_ns);
/* Before the verb of a rename that gives what is at from the name to. */
void fuse_valid_moves(struct fuse_front *front, const struct client_place *from,
                      const struct client_place *to);
/* An answer may move a directory that the kernel has to this name (Q3). there has a node. */
void fuse_valid_dir_moves(struct fuse_front *front, const struct client_place *there);
/* Is a listing to leave out the attributes of directories (Q4)? */
bool fuse_valid_is_wary(const struct fuse_front *front);
/* False: the kernel surely asks before it uses the name. */
bool fuse_may_be_valid(const struct fuse_front *front, const struct client_place *place);
/* The request's change has crossed one of another mount. */
void fuse_valid_crossed(const struct fuse_request *request);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_LINKS_H
#define CFS_FRONT_FUSE_LINKS_H

/* The count of links that the kernel has of a file (theory in links.c). */

#include "client/client.h"

struct fuse_ending;
struct fuse_front;
struct fuse_request;

/* A file of which a request may take a name. */
struct fuse_losing {
    uint64_t ino; /* 0: none is known yet */
    struct fuse_ending *ending;
};

/* Before the verb. place: by the kernel's node. */
struct fuse_losing fuse_losing_begins(const struct fuse_request *request,
                                      const struct client_place *place);
/* Before the answer. result: of the verb. */
may_yield void fuse_losing_ends(struct fuse_request *request, struct fuse_losing losing,
                                int result);
/* True: the kernel must not take these attributes (N1). */
bool fuse_is_losing_name(const struct fuse_request *request, const struct wire_attr *attr);
/* The request is about to be answered with these attributes. Call it before fuse_pins_told. */
void fuse_links_told(const struct fuse_request *request, const struct wire_attr *attr);
/* The same for an answer that is valid for no time. Returns the count that it is to have (N2). */
uint32_t fuse_links_brought(const struct fuse_request *request, const struct wire_attr *attr);
/* The kernel forgets answers about this node. */
void fuse_links_forget(struct fuse_front *front, uint64_t node);

#endif

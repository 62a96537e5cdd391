/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_APPEND_H
#define CFS_FRONT_FUSE_APPEND_H

/* Which writes append, and which of them belong to one call (theory in append.c). */

#include "client/client.h"

struct fuse_front;
struct fuse_request;
struct fuse_write_in;

enum fuse_append {
    FUSE_NO_APPEND,
    FUSE_APPEND_ENDS,
    FUSE_APPEND_MAY_GO_ON, /* another part of the call may follow */
};

/* Must fuse_append_of judge this write, even if the client could take it at its offset at once? */
bool fuse_append_asks(const struct fuse_request *request, const struct fuse_write_in *in);

/* Is this write to go to the file's end? is_direct: it goes around the kernel's pages. The caller
 * goes on to the client without a wait (J1). */
may_yield enum fuse_append fuse_append_of(const struct fuse_request *request,
                                          struct client_file *file, const struct fuse_write_in *in,
                                          bool is_direct);
/* The request's call has locked the file at this place, so its append has ended (J4). place: by the
 * kernel's node. */
void fuse_append_passed(const struct fuse_request *request, const struct client_place *place);
/* The thread closes a descriptor of the file. So his own append has ended. */
void fuse_append_closed(const struct fuse_request *request);
/* No visit gets to the file. Wait until its append has probably ended, and say that it has (J3). */
may_yield void fuse_append_await(struct fuse_front *front, uint64_t ino);

#endif

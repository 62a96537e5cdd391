/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_APPEND_H
#define CFS_FRONT_FUSE_APPEND_H

/* Which writes append, and which of them belong to one call (theory in append.c). */

#include "client/client_adapter.h"

struct fuse_front;
struct fuse_request;
struct fuse_write_in;

/* Before a program's write goes to the client. Returns what the request alone tells of its call.
 * is_direct: it goes around the kernel's pages. */
struct client_part fuse_part_begins(const struct fuse_request *request, struct client_file *file,
                                    const struct fuse_write_in *in, bool is_direct);
/* Must fuse_append_of judge this write, even if the client could take it at its offset at once? */
bool fuse_append_asks(const struct fuse_request *request, const struct fuse_write_in *in);

/* Is this write to go to the file's end? It corrects *part. The caller goes on to the client
 * without a wait (J1). */
may_yield bool fuse_append_of(const struct fuse_request *request, struct client_file *file,
                              const struct fuse_write_in *in, bool is_direct,
                              struct client_part *part);
/* The request's call has locked the file at this place, so its write has ended (J4). place: by the
 * kernel's node. */
void fuse_append_passed(const struct fuse_request *request, const struct client_place *place);
/* Call for each request. It may show that the file's last write has ended (J6). */
void fuse_append_sees(const struct fuse_request *request);
/* No visit gets to the file. Wait until its write has probably ended, and say that it has (J3). */
may_yield void fuse_append_await(struct fuse_front *front, uint64_t ino);

#endif

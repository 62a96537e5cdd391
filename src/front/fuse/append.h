/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_APPEND_H
#define CFS_FRONT_FUSE_APPEND_H

/* Which writes append, and which of them belong to one call (theory in append.c). */

#include "client/client.h"

struct fuse_request;
struct fuse_write_in;

/* What is known of the last part that was appended to a file. */
struct fuse_appended {
    uint64_t ino;       /* 0: free */
    uint32_t thread;    /* who has sent it */
    bool gathers;       /* a call with many buffers was seen */
    uint64_t looked_ns; /* when /proc was last asked for that */
    uint64_t calls;     /* that the thread had ended before; UINT64_MAX: not known */
    uint64_t since_ns;  /* when the call of that part has begun; 0: it has ended */
};

enum fuse_append {
    FUSE_NO_APPEND,
    FUSE_APPEND_ENDS,
    FUSE_APPEND_MAY_GO_ON, /* another part of the call may follow */
};

/* Is this write to go to the file's end? is_direct: it goes around the kernel's pages. The caller
 * goes on to the client without a wait (J1). */
may_yield enum fuse_append fuse_append_of(const struct fuse_request *request,
                                          struct client_file *file, const struct fuse_write_in *in,
                                          bool is_direct);

#endif

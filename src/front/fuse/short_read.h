/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_SHORT_READ_H
#define CFS_FRONT_FUSE_SHORT_READ_H

/* Reads of pages that end before the kernel's size (theory in short_read.c). */

#include "front/fuse/fuse_internal.h"

/* What one READ has begun. All zeroes at first. */
struct fuse_short {
    uint64_t began_ns; /* when it began to wait */
    uint64_t pause_ns;
    struct fuse_visit *lock; /* NULL: none has the inode's lock */
    uint32_t overtakes;      /* how often the file has grown meanwhile */
    bool has_brought;        /* a smaller size, by visits that may wait for the READ's pages */
    struct fuse_drop drop;   /* from then on */
};

/* The READ has found so many bytes, and they are fewer than it wants. True: the kernel may hand out
 * zeroes if it gets them. Read again, and ask again if that is short, too. */
may_yield must_check bool fuse_short_is_early(struct fuse_request *request,
                                              struct fuse_short *state,
                                              const struct client_file *file,
                                              const struct fuse_read_in *in, uint32_t bytes);
/* After the READ's answer. */
may_yield void fuse_short_end(struct fuse_front *front, struct fuse_short *state);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_HANDLE_H
#define CFS_FRONT_FUSE_HANDLE_H

#include "client/client.h"

struct fuse_keep;

/* Open files by the number the kernel knows them by. */
struct fuse_handle {
    struct client_file *file; /* NULL: free */
    bool direct;              /* open with FOPEN_DIRECT_IO, */
    bool sync;                /* with O_DSYNC */
    bool writes_plainly;      /* the descriptor can write, and neither appends nor syncs */
    bool is_sized;            /* G7 in sizes.c is done */
    uint8_t questions;        /* that have come before; it wraps */
    uint64_t opened_ns;       /* the kernel got the handle after that */
    uint32_t generation;
    uint32_t next_free;
};
struct fuse_handles {
    struct fuse_handle *rows;
    uint32_t room;
    uint32_t free; /* index + 1; 0: none */
    struct fuse_keep *keep;
};
uint64_t fuse_handle_add(struct fuse_handles *handles, struct client_file *file);
/* NULL: no such handle. */
struct fuse_handle *fuse_handle_row(const struct fuse_handles *handles, uint64_t fh);
struct client_file *fuse_handle_find(const struct fuse_handles *handles, uint64_t fh);
struct client_file *fuse_handle_remove(struct fuse_handles *handles, uint64_t fh);

#endif

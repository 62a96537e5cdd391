/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_LAZY_H
#define CFS_CLIENT_LAZY_H

/* When modification times that are kept back go out (theory in lazy.c). */

#include "env/env.h"
#include "format/map_format.h"

struct client;
struct client_inode;

struct client_lazy {
    struct list inodes; /* with a time to be sent, in the order in which they are due */
    struct waitq wait;
    bool has_sender[MAP_GROUPS_MAX + 1]; /* by group */
};

enum lazy_bytes { LAZY_BYTES_UNSEEN, LAZY_BYTES_AWAITED, LAZY_BYTES_SETTLED };

/* Of an inode. */
struct inode_lazy {
    struct list link; /* in client_lazy.inodes, or in none */
    uint64_t due_ns;
    enum lazy_bytes bytes; /* that were kept back when it became due */
};

void lazy_init(struct client_lazy *lazy);
/* The inode's time goes out after CLIENT_LAZY_NS, unless it is due sooner already. */
void lazy_send_later(struct client_inode *inode);
/* Fiber of a client. */
may_yield void lazy_fiber(void *arg);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_LAZY_H
#define CFS_CLIENT_LAZY_H

/* When modification times that are kept back go out (theory in lazy.c). */

#include "env/env.h"
#include "format/map_format.h"

struct client;
struct client_inode;
struct lazy_sender;

struct client_lazy {
    struct list inodes; /* with a time to be sent */
    struct list young;  /* those of them that no sender has yet, as they are due */
    struct waitq wait;
    struct lazy_sender *senders[MAP_GROUPS_MAX + 1]; /* by group; or NULL */
};

/* Of an inode. */
struct inode_lazy {
    struct list link; /* in client_lazy.inodes, or in none */
    struct list turn; /* in client_lazy.young, in the queue of a sender, or in none */
    uint64_t due_ns;
    bool has_waited; /* for bytes that were kept back */
};

void lazy_init(struct client_lazy *lazy);
/* The inode's time goes out after CLIENT_LAZY_NS, unless it is due sooner already. */
void lazy_send_later(struct client_inode *inode);
/* Fiber of a client. */
may_yield void lazy_fiber(void *arg);

#endif

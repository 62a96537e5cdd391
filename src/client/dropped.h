/* SPDX-License-Identifier: MIT */
/* Changes whose program does not wait for them any more. */
#ifndef CFS_CLIENT_DROPPED_H
#define CFS_CLIENT_DROPPED_H

#include "base/list.h"
#include "client/patience.h"

struct client_inode;

/* A change that a program has asked for. It lives on the stack of the fiber that makes it. */
struct client_change {
    struct list link; /* in client->droppable, if it can be dropped */
    struct client *client;
    const struct client_patience *patience;
    uint64_t ino, ino2; /* ino2 may be 0 */
};

/* Wait until no dropped change of the inode is under way. 0; -EIO: the caller's patience has
 * ended. */
may_yield must_check int dropped_await(struct client *client, uint64_t ino);
/* This fiber begins a change, after the dropped ones. Returns as dropped_await. Call
 * client_change_end in any case. A change may be a part of another one. */
may_yield must_check int client_change_begin(struct client_change *change, struct client *client,
                                             uint64_t ino, uint64_t ino2);
/* The same for a write in place. A recall may need it, and then it does not wait (X2). */
may_yield must_check int client_write_begin(struct client_change *change,
                                            const struct client_inode *inode);
void client_change_end(struct client_change *change);

/* A change may also have failed halfway, since the inode's object_changes was `changes`. The file
 * gets a new mtime then, because only that tells the other site. */
struct client_inode;
void client_inode_failed(struct client_inode *inode, uint64_t changes, int result);

#endif

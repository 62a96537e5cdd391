/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_RELAXED_H
#define CFS_CLIENT_RELAXED_H

/* What is left out for those who ask: times of writes, and questions whose answers are recent
 * (theory in relaxed.c). */

#include "client/client.h"

struct client_inode;

/* A write has changed bytes at `now`, and no request has said so. Keeps that time back for the
 * server, unless it may be left out. inside: the write has not made the file longer. */
void relaxed_written(struct client_inode *inode, struct file_time now, bool inside);

/* Is what is known of an open inode younger than stale_ns? at_ns: when it was the truth. */
bool relaxed_is_recent(const struct client_inode *inode, uint64_t at_ns, uint64_t stale_ns);

/* As client_lookup, or from memory if cred->stale_ns allows. Then *ret_attr has only the number and
 * the kind. */
may_yield must_check int relaxed_lookup(struct client *client, const struct client_cred *cred,
                                        uint64_t dir, struct slice name,
                                        struct wire_attr *ret_attr);
/* As client_getattr, or from memory if cred->stale_ns allows. */
may_yield must_check int relaxed_getattr(struct client *client, const struct client_cred *cred,
                                         uint64_t ino, struct wire_attr *ret_attr);
/* A remembered name has led to an inode that is gone: forget all names and attributes. */
void relaxed_forget(struct client *client);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_RELEASE_H
#define CFS_CLIENT_RELEASE_H

/* Closed files (theory in release.c). */

#include "format/wire_meta.h"

struct client;

void client_closed_init(struct client *client);
/* A time of access, for the next RELEASE. False: there is no room. */
bool client_closed_put(struct client *client, const struct wire_release *row);
/* The registration open_id of inode ino is no longer wanted; its primary is told soon. */
void client_closed_add(struct client *client, uint64_t ino, uint64_t open_id);
/* Tell the group of inode ino now, first. */
void client_closed_send(struct client *client, uint64_t ino);
/* Tell all groups, and wait for their answers or until the deadline. */
may_yield void client_closed_drain(struct client *client, uint64_t deadline_ns);

#endif

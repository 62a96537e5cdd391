/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_RELEASE_H
#define CFS_CLIENT_RELEASE_H

/* Closed files (theory in release.c). */

#include "base/list.h"
#include "env/env.h"
#include "format/wire_meta.h"

struct client;

enum { CLIENT_CLOSED_MAX = 512 };

/* Registrations of closed files that their primaries do not know of yet. */
struct client_closed {
    struct wire_release rows[CLIENT_CLOSED_MAX];
    uint32_t count;
    uint32_t flying;     /* rows on their way, not in rows[] */
    struct list failed;  /* flights that are to be sent again */
    struct list reading; /* flights with times of access */
    struct timer timer;
    struct waitq landed;
};

void client_closed_init(struct client *client);
/* A time of access, for the next RELEASE. False: there is no room. */
bool client_closed_put(struct client *client, const struct wire_release *row);
/* The same, also if there is no room. */
void client_closed_force(struct client *client, const struct wire_release *row);
bool client_closed_has_room(const struct client *client);
/* Send those of the inode now, or those of its whole group, and wait until they have arrived.
 * False: the deadline. */
may_yield bool client_closed_await_reads(struct client *client, uint64_t ino, bool of_group,
                                         uint64_t deadline_ns);
/* The registration open_id of inode ino is no longer wanted; its primary is told soon. */
void client_closed_add(struct client *client, uint64_t ino, uint64_t open_id);
/* Tell the group of inode ino now, first. */
void client_closed_send(struct client *client, uint64_t ino);
/* Tell all groups, and wait for their answers or until the deadline. */
may_yield void client_closed_drain(struct client *client, uint64_t deadline_ns);

#endif

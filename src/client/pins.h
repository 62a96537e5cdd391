/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_PINS_H
#define CFS_CLIENT_PINS_H

/* Inodes that an adapter's programs have without an open file (theory in meta/pins.c). */

#include "client/client.h"

/* Called before servers delete inodes that have lost their last name. inos: uint64_t[], not
 * aligned. An inode stays if it is registered when this returns. Servers wait 1.5 s for that. */
typedef may_yield void (*client_removed_fn)(void *context, struct slice inos);
/* Set who is called, and tell the servers. It hears of all inodes that later requests bring.
 * Only the first call counts. */
void client_on_removed(struct client *client, client_removed_fn fn, void *context);
/* Have an inode stay usable until client_release, even if it is removed. Its server hears of that
 * at once, and nobody waits for the answer: a request that is sent later comes later. */
struct client_file *client_pin(struct client *client, uint64_t ino);
/* Register the file now, or wait for the registration that is under way. 0, also if the inode is
 * gone; -EIO: the caller's patience has ended. */
may_yield must_check int client_file_register(struct client_file *file);

/* ---- for the rest of the client -------------------------------------------------------------- */

struct client_pins;
struct meta_call;
/* Serve a server's REMOVED. */
may_yield void pins_serve_removed(void *context, struct rpc_request *request);
/* What a request of that type says besides: META_PINS, or 0. */
uint32_t pins_flag(const struct client *client, enum rpc_type type);
/* A server has answered MKDIR. Take the name's lease out of the answer, if need be. */
void pins_made_dir(const struct client *client, struct meta_call *meta);
/* There is a new map, or a connection to addr has broken. addr may be NULL. */
void pins_tell_again(struct client *client, const struct net_addr *addr);
/* The session ends. Returns when servers know that, or at the deadline. */
may_yield void pins_leave(struct client *client, uint64_t deadline_ns);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_CLIENT_PASS_H
#define CFS_CLIENT_CLIENT_PASS_H

/* Reads by other reactors of the same process (theory in pass.c). */

#include "client/client.h"

/* All that a read of one file needs. Any thread may look at it, and nobody changes it. */
struct client_pass {
    uint64_t until_ns; /* a read may begin before that */
    struct wire_attr attr;
    uint64_t server_ino;
    struct wire_cap cap;
    struct map_view *view; /* its reference is the client's reactor's */
};

/* ---- on the client's reactor ----------------------------------------------------------------- */

/* fn is called when passes for the inode become void; ino 0: all. No read may return bytes by such
 * a pass after fn has returned. */
typedef void (*client_void_fn)(void *context, uint64_t ino);
void client_on_pass_void(struct client *client, client_void_fn fn, void *context);
/* False: reads of this file need the client now. Else end the pass with client_pass_fini. */
must_check bool client_pass_make(struct client_file *file, struct client_pass *ret_pass);
void client_pass_fini(struct client_pass *pass);

/* ---- on another reactor ---------------------------------------------------------------------- */

/* It ends with its thread's heap, as a client does. The reactor has keys before the first read. */
struct client_lane;
struct client_lane *client_lane_new(uint64_t secret); /* client_secret */
/* As client_read, but each server is asked once, and for a second at most. After any error the
 * client itself has to read: errors of rpc_call and of servers, -ERR_STALE_MAP, -ERR_CORRUPT_DATA,
 * -ERR_CORRUPT_WIRE. */
may_yield must_check int client_lane_read(struct client_lane *lane, const struct client_pass *pass,
                                          uint64_t offset, uint32_t bytes,
                                          struct client_data *ret_data);

#endif

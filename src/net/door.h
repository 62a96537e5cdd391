/* SPDX-License-Identifier: MIT */
#ifndef CFS_NET_DOOR_H
#define CFS_NET_DOOR_H

/* Limits for peers that flood a server or starve it (theory in rpc_door.c). For the files of net/
 * only. */

#include "net/rpc.h"

/* Does a connection stand still? (D5) */
struct rpc_pace {
    uint64_t bytes;  /* the connection's progress when it last moved */
    uint32_t sweeps; /* the sweeps since then */
};

void rpc_door_init(struct rpc *rpc);
void rpc_door_open(struct rpc *rpc); /* it listens */
void rpc_door_turn(struct turn_hook *hook);
/* A connection was made to us. Returns the one that has to go for want of room (D9), or NULL. That
 * may be the new one. */
struct rpc_conn *rpc_door_enter(struct rpc_conn *rconn);
/* Its HELLO was taken, and its key counts. */
void rpc_door_proved(struct rpc_conn *rconn);
/* True if there is no room for another client. */
bool rpc_door_full(const struct rpc *rpc, enum key_role role);
int rpc_door_room(struct conn *conn, void *context, const struct wire_header *header);
void rpc_door_sent(struct conn *conn, void *context);
/* May the request begin now? Otherwise it waits here, and begins later. */
bool rpc_door_admit(struct rpc_request *request);
/* Call rpc_request_spawn when it is the caller's turn. */
void rpc_door_start(struct rpc_request *request);
/* The fiber that was made for the request runs. */
void rpc_door_begun(const struct rpc_request *request);
void rpc_door_release(struct rpc *rpc, uint64_t bytes);
/* May a client's large message of so many bytes be received now? */
bool rpc_door_fits(const struct rpc *rpc, uint64_t bytes);
/* D5; greeted: it may be silent between two messages. Once a sweep. */
bool rpc_door_still(struct conn *conn, struct rpc_pace *pace, bool greeted, uint32_t sweeps_max);
/* Something was freed or sent: what waits is looked at soon. */
void rpc_door_wake(struct rpc *rpc);
/* The connection is over. */
void rpc_door_leave(struct rpc_conn *rconn);
/* D8. Has the caller left so much unread that a refusal has to end his connection? */
bool rpc_door_is_deaf(const struct rpc_conn *rconn);
/* D8 for any connection, on which an honest client leaves at most unread_max bytes. */
bool rpc_door_overflows(const struct rpc *rpc, const struct conn *conn, uint64_t unread_max);

#endif

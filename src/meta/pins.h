/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_PINS_H
#define CFS_META_PINS_H

/* Mounts that hear of an orphan before it is deleted (theory in pins.c). */

#include "base/htable.h"
#include "net/rpc.h"

struct meta_group;
struct meta_service;

/* Of a service. */
struct meta_pins {
    struct htable pinners; /* by session */
    struct removed *queue; /* orphans for the next round */
    uint64_t tickets;      /* given out */
    uint32_t count;
    uint32_t room;
    bool tells; /* a fiber works through the queue */
};

/* Serve RPC_PINNER. context: the service. */
void pins_serve(void *context, struct rpc_request *request);
/* The request says that its session is a pinner. */
void pins_meet(struct meta_service *service, uint64_t session, const struct rpc_request *request);
/* The session has lost its last connection. */
void pins_session_closed(struct meta_service *service, uint64_t session);
/* Does any mount want to hear of orphans? */
bool pins_wanted(const struct meta_service *service);
/* Is the session one of them? */
bool pins_has(const struct meta_service *service, uint64_t session);
/* Tell these mounts of the orphan. Returns a new ticket, never 0. orphan_told is called with it
 * later. */
uint64_t pins_tell(struct meta_group *mg, uint64_t ino);

#endif

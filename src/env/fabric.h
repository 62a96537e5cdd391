/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_FABRIC_H
#define CFS_ENV_FABRIC_H

/* A second way for the messages of a connection, by libfabric (ADR-0048). The owner of the
 * connection notices nothing: order, limits and the end are those of env.h. net/rpc_fabric.c agrees
 * on it with the other end. The simulator has no fabric.
 *
 * Errors, which fabric_why explains: -EOPNOTSUPP, -EXDEV, -ELIBACC, -ENODEV, -ECONNABORTED,
 * -ERR_BUSY. */

#include "env/env.h"
#include "format/wire_fabric.h"

enum fabric_role {
    FABRIC_SERVER,  /* gives shm and verbs to clients that ask */
    FABRIC_LIBRARY, /* asks for shm and verbs, when a connection has become busy */
    FABRIC_MOUNT,   /* asks only for what the environment names */
};

/* Let this reactor of env/linux use fabrics, as CLAUDEFS_FABRIC and CLAUDEFS_FABRIC_POLL_US say.
 * Nothing is loaded yet. */
void fabric_start(enum fabric_role role);
/* A client asks for a fabric after so many calls on a connection. 0: never. */
uint32_t fabric_ask_after(void);
const char *fabric_name(enum fabric_provider provider);
/* The cause of an error, as a constant text for people. */
const char *fabric_why(int error);
/* Set links and the sums. */
void fabric_status(struct wire_fabric_status *ret_status);

/* ---- the way to a link ----------------------------------------------------------------------- */

/* An endpoint that has no connection yet. End it with fabric_attach or fabric_port_close. */
struct fabric_port;

/* Client: what it can do. server: as it was reached. */
void fabric_wish(const struct net_addr *server, struct wire_fabric_req *ret_wish);
/* Server: open an endpoint for a wish, which is not believed. */
may_yield must_check int fabric_listen(const struct wire_fabric_req *wish,
                                       struct wire_fabric_terms *ret_terms,
                                       struct fabric_port **ret_port);
/* Client: open the other endpoint. */
may_yield must_check int fabric_dial(const struct wire_fabric_terms *terms,
                                     struct fabric_port **ret_port);
/* Both at the same time, after both have opened: wait some seconds for the other end. */
may_yield must_check int fabric_meet(struct fabric_port *port);
/* The port has met, and belongs to the connection from now on. The server does this first. */
void fabric_attach(struct fabric_port *port, struct conn *conn);
/* Not during fabric_meet. NULL is fine. */
void fabric_port_close(struct fabric_port *port);

/* ---- windows --------------------------------------------------------------------------------- */

/* Room for the payload of a reply. */
struct fabric_room {
    void *data;     /* NULL: anywhere */
    uint32_t bytes; /* the most that is expected; 0: none */
};
/* As conn_send for a request without a payload. The server may write the reply's payload into the
 * room. Then the `owner` of the payload's buffer is room.data. The room is in use until the reply
 * has come, the connection has ended, or conn_withdraw. */
void conn_send_offer(struct conn *conn, const void *head, uint32_t head_bytes,
                     struct fabric_room room);
/* The reply is awaited no more. If the server can still reach memory for this request, that ends
 * now, and the connection is lost at the end of the turn. */
void conn_withdraw(struct conn *conn, uint64_t request_id);

/* Memory that is used for many rooms and payloads: it is registered only once with each link. */
struct fabric_memory {
    uint8_t *start;
    size_t bytes;
    /* NULL: memory of the host. Else it is CUDA memory, and this copies out of it: 0 or -EIO. */
    int (*copy_out)(const struct fabric_memory *memory, void *to, const void *from, size_t bytes);
    int device;
    struct list link; /* private */
};
void fabric_memory_add(struct fabric_memory *memory);
/* Servers lose their keys to it. It waits for requests whose bytes lie in it: memories may overlap,
 * and a request takes the key of any of them. */
may_yield void fabric_memory_remove(struct fabric_memory *memory);

/* ---- polling --------------------------------------------------------------------------------- */

/* While the reactor polls and does not sleep, it calls look in each turn, outside fibers. So other
 * threads need no system call to reach it. The last call has goes_on false. True: it had work. */
struct fabric_looker {
    bool (*look)(void *context, bool goes_on);
    void *context;
};
void fabric_set_looker(const struct fabric_looker *looker);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_NET_JAM_H
#define CFS_NET_JAM_H

/* Connections whose peer takes requests more slowly than they time out (theory in jam.c). For the
 * files of net/ only. */

#include "net/rpc.h"

enum { JAM_BYTES = 256 << 10 }; /* a shorter queue is no jam */

struct rpc_jam {
    uint64_t until_bytes; /* it is over when conn_sent_bytes is so large; 0: there is none */
    struct timer timer;
};

void rpc_jam_init(struct rpc_conn *rconn);
/* The connection is over. */
void rpc_jam_fini(struct rpc_conn *rconn);
/* A call has timed out whose request was given to the connection. */
void rpc_jam_begin(struct rpc_conn *rconn);
/* The connection's queue has become shorter. */
void rpc_jam_sent(struct rpc_conn *rconn);
/* rpc_client.c: send the requests that calls of the connection still keep, in their order. */
void rpc_calls_send(struct rpc_conn *rconn);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_NET_RPC_FABRIC_INTERNAL_H
#define CFS_NET_RPC_FABRIC_INTERNAL_H

#include "net/rpc.h"

#define RPC_FABRIC_HALVING_NS (300 * NS_PER_S) /* of the wait before a connection asks */

/* Has a connection a fabric? (rpc_fabric.c) A client stays BUSY once it has asked. */
enum rpc_fabric_state {
    RPC_FABRIC_NONE,
    RPC_FABRIC_BUSY,
    RPC_FABRIC_OFFERED,
    RPC_FABRIC_ON,
    RPC_FABRIC_FAILED,
};
struct rpc_fabric {
    enum rpc_fabric_state state;
    int error;                /* FAILED */
    struct fabric_port *port; /* OFFERED */
    uint64_t calls;           /* NONE */
};

/* A call goes over a connection that we have made; the connection is over. */
void rpc_fabric_count(struct rpc_conn *rconn, const struct rpc_call *call);
void rpc_fabric_leave(struct rpc_conn *rconn);
may_yield void rpc_fabric_serve(void *service, struct rpc_request *request);

#endif

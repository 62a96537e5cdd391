/* SPDX-License-Identifier: MIT */
#ifndef CFS_NET_PULSE_H
#define CFS_NET_PULSE_H

/* A client behind a full link is not taken for silent (theory in pulse.c). */

#include "net/rpc.h"

/* A call to a client that is waited for while the client's link is full. */
struct rpc_vigil {
    struct timer timer;
    struct rpc_async *async;
    uint64_t silence_ns;
    uint64_t limit_ns;
    uint64_t excused_ns; /* the client does not count as silent before; 0: it gave no sign */
};

/* The call is under way, and has a deadline. Each sign of a full link puts that off until
 * silence_ns later, but not beyond limit_ns. End the vigil when the call ends. */
void rpc_vigil_begin(struct rpc_vigil *vigil, struct rpc_async *async, uint64_t silence_ns,
                     uint64_t limit_ns);
/* True: the client does not count as silent yet. */
bool rpc_vigil_end(struct rpc_vigil *vigil);

/* ---- for the files of net/ only -------------------------------------------------------------- */

#define RPC_LOOK_NS (100 * NS_PER_MS) /* between two looks at a client's connection */

/* Of a connection. */
struct rpc_flow {
    uint64_t looked_ns;
    uint64_t bytes; /* as of that look */
    uint64_t received_bytes;
    bool delivered;    /* a message has come since */
    uint64_t sign_ns;  /* the last sign that the client's link is full */
    uint64_t ping_id;  /* 0, or the PING that the client has yet to answer, */
    uint64_t ping_ns;  /* and when it was sent */
    uint64_t alive_ns; /* the server's host has been heard after that, by looks at a full link */
};

/* Of a client. */
struct rpc_pulses {
    struct timer timer;
    uint64_t until_ns;
};

void rpc_pulses_init(struct rpc *rpc);
/* The call is being sent to a server. */
void rpc_pulses_watch(struct rpc *rpc, const struct rpc_call *call);
/* Send an answer that nobody waits for. status: 0, or -ERR_BUSY for a full link. */
void rpc_pulse(struct rpc_conn *rconn, int status);
/* A relay looks at the connection of a client, and sends the server a pulse if it crawls. The
 * server must have been sent the client's HELLO. */
void rpc_pulse_for(struct rpc *rpc, struct conn *client, struct rpc_flow *flow,
                   struct conn *server);
/* An answer has come for which no call waits. */
void rpc_pulse_hear(struct rpc_conn *rconn, const struct wire_header *header);

#endif

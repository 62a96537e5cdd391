/* SPDX-License-Identifier: MIT */
#ifndef CFS_NET_RPC_H
#define CFS_NET_RPC_H

/* Requests and replies over connections (format/rpc_table.h lists them).
 *
 * There is one rpc object per process and reactor. It owns the connections that it makes (on
 * demand, one per process) and, after rpc_listen, those made to it. Both ends of a connection may
 * send requests and serve them: a server reaches a client over the connection that the client made.
 */

#include "base/buf.h"
#include "base/bytes.h"
#include "base/htable.h"
#include "env/fabric.h"
#include "format/rpc.h"
#include "format/wire_header.h"

struct rpc;

struct rpc_identity {
    struct format_uuid cluster; /* all zero: not known yet; learned from the first peer */
    uint32_t node;              /* 0: a client */
    uint64_t incarnation;
    uint64_t secret;      /* of a client's session: random, and not 0 */
    uint64_t life;        /* greater in each process that goes on with the session (I6) */
    uint64_t session;     /* follows from it; with a node's key, any will do without a secret */
    struct net_dial dial; /* how a client connects; one that is far takes no other ways */
};

/* The number of the session that has this secret. Never 0. It hashes 32 KiB. */
uint64_t rpc_session_of(uint64_t secret);

struct rpc *rpc_new(const struct rpc_identity *identity);
const struct rpc_identity *rpc_identity(const struct rpc *rpc);
void rpc_set_cluster(struct rpc *rpc, const struct format_uuid *cluster);
/* The key that new connections show. */
void rpc_set_key(struct rpc *rpc, struct net_key *key);
/* Stamped into every header we send. */
void rpc_set_map_version(struct rpc *rpc, uint64_t version);

/* The process has a clock that counts: ns since 1970. Others make no stamps. */
struct rpc_wall {
    uint64_t (*ns)(void *context);
    void *context;
};
void rpc_set_wall(struct rpc *rpc, const struct rpc_wall *wall);
/* A stamp that is later than all that this process has made or heard of (stamp.c). */
uint64_t rpc_stamp(struct rpc *rpc);

/* ---- calling ----------------------------------------------------------------------------- */

struct rpc_call {
    /* in */
    enum rpc_type type;
    uint32_t group; /* 0 if none */
    uint32_t epoch;
    const void *body;     /* fixed struct; its struct wire_body is filled in by rpc_call */
    struct slice tail[2]; /* appended to the body, in order */
    struct buf_slice payload;
    struct fabric_room room; /* for the reply's payload; in use until the call ends */
    uint64_t deadline_ns;
    uint64_t *arriving_ns; /* NULL, or set to the time while replies arrive slowly (pulse.c) */
    /* out */
    int status;        /* as returned */
    struct msg *reply; /* owned by the caller (rpc_call_fini); NULL when no reply came */
    /* With a reply: what the server and the shortest round trip have taken. The rest of the call's
     * time went to the link. UINT64_MAX: the server does not tell. */
    uint64_t fixed_ns;
    bool queued; /* it has timed out while earlier calls got their answers too late */
};

/* Send and wait for the reply. Returns the reply's status (>= 0, or the callee's negative error),
 * or an error of our own: -ERR_CONN_REFUSED (nothing listens: the process is gone), -ERR_CONN_LOST
 * (sent, but no reply: the request may or may not have been carried out), -ERR_TIMED_OUT,
 * -ERR_WRONG_CLUSTER. Call rpc_call_fini in all cases. */
may_yield int rpc_call(struct rpc *rpc, const struct net_addr *to, struct rpc_call *call);
void rpc_call_fini(struct rpc_call *call);

/* Copy the fixed reply struct, zero-extended to bytes, to out; ret_tail is the tail behind it.
 * False if there is no reply. */
bool rpc_reply_body(const struct rpc_call *call, void *out, uint32_t bytes, struct slice *ret_tail);

/* The same without a fiber. done runs on the reactor, outside fibers, when the reply or failure has
 * come (never from within rpc_send). call must live until then. body, tail and payload are consumed
 * before rpc_send returns. */
struct rpc_async {
    struct rpc_call call;
    void (*done)(struct rpc_async *async);
    void *context;
    /* private */
    struct htable_node node; /* in rpc->calls, by request id */
    struct list link;        /* in the calls of its connection, or of a peer being connected */
    struct timer timer;
    struct rpc *rpc;
    struct rpc_conn *conn; /* over which it was sent */
    uint8_t *head; /* the encoded message while the connection is being made, or is jammed */
    uint32_t head_bytes;
    uint64_t sent_ns;
    bool late; /* it gets no more time after its deadline (deadline_passed in rpc_client.c) */
};
void rpc_send(struct rpc *rpc, const struct net_addr *to, struct rpc_async *async);
/* The call is under way, and its room is the caller's again. That may end its connection. */
void rpc_withdraw(struct rpc_async *async);
/* The call has ended. True: it never had a connection, so it has not arrived. */
static inline bool rpc_was_unsent(const struct rpc_async *async)
{
    return async->conn == NULL;
}

/* The same two for requests to a client that has called us. session names it
 * (rpc_request.peer_session). The request goes over the client's own connection. -ERR_CONN_LOST:
 * the client has none, or lost it before it answered; -ERR_UNKNOWN_RPC: the client has no handler
 * for the type. */
may_yield int rpc_call_session(struct rpc *rpc, uint64_t session, struct rpc_call *call);
void rpc_send_session(struct rpc *rpc, uint64_t session, struct rpc_async *async);

/* Call this when the process at addr is known to be dead, so that nobody waits for it any longer.
 * Its unanswered calls end with -ERR_CONN_LOST before this returns, and the connection closes. The
 * next call makes a new one. */
void rpc_cut(struct rpc *rpc, const struct net_addr *addr);

/* Other ways to a server that a client cannot reach (way.c). */
struct rpc_guide {
    /* A live server that can pass messages on to the one at `to`, and that one's node id; with
     * another turn, another one. False: there is none, or nobody is known to live at `to`. */
    bool (*relay)(void *context, const struct net_addr *to, uint32_t turn, struct net_addr *ret_via,
                  uint32_t *ret_node);
    /* Where a node lives. False: it does not. */
    bool (*addr)(void *context, uint32_t node, struct net_addr *ret_addr);
    /* All addresses of the process that has this one, its name first. False: it is not known. */
    bool (*addrs)(void *context, const struct net_addr *addr, struct net_addrs *ret_addrs);
    void *context;
};
void rpc_set_guide(struct rpc *rpc, const struct rpc_guide *guide);
/* All addresses of the process that has this one, as far as they are known; its name first. Calls
 * go to the name: two peers for one process would end each other's connections. */
void rpc_addrs(const struct rpc *rpc, const struct net_addr *addr, struct net_addrs *ret_addrs);
/* The guide's addrs knows more than before. */
void rpc_review_addrs(struct rpc *rpc);
/* Does a process listen at the address, or at another one of the same process? 0, or the error of
 * net_connect: -ERR_CONN_REFUSED proves that it is gone. */
may_yield must_check int rpc_probe(const struct rpc *rpc, const struct net_addr *addr,
                                   uint64_t deadline_ns);

/* ---- serving ----------------------------------------------------------------------------- */

/* The owner of the key by which a connection was made. */
struct rpc_caller {
    enum key_role role;
    uint64_t key; /* its number; 0: he has none */
};

/* A request being served. Reply exactly once with rpc_reply; the request is freed then. */
struct rpc_request {
    struct list link;
    struct rpc *rpc;
    const struct wire_header *header;
    const void *body;  /* fixed struct, zero-extended to what the table says */
    struct slice tail; /* bounds known, meaning not checked */
    struct buf_slice payload;
    uint32_t peer_node;  /* who said HELLO: node id, or 0 and a session */
    uint32_t peer_level; /* the newest format level that its program knows */
    uint64_t peer_incarnation;
    uint64_t peer_session;
    struct net_addr peer_addr;
    struct rpc_caller caller; /* who asks, also if another server passes it on */
    /* private */
    struct msg *msg;
    struct rpc_conn *conn;
    uint64_t arrived_ns;
    uint32_t held_bytes;  /* the message's share in rpc->held_bytes */
    uint32_t reply_bytes; /* the reply's */
    uint64_t fixed[WIRE_FIXED_MAX / 8];
};

/* status: 0, positive, or negative error. body: fixed reply struct of the table (may be NULL on
 * error). Tail and payload may be empty. */
void rpc_reply(struct rpc_request *request, int status, const void *body, struct slice tail,
               struct buf_slice payload);
/* Only a status. */
void rpc_reply_status(struct rpc_request *request, int status);

/* Refuse what the caller's key does not allow, or what no honest client sends. It is counted, and
 * the witness is told. */
void rpc_refuse(struct rpc_request *request, int error);

/* Handler of one RPC type; must make sure that rpc_reply is called, now or later. FIBER types run
 * in a fiber of their own, INLINE types on the reactor, in arrival order per connection. */
typedef may_yield void (*rpc_handler_fn)(void *service, struct rpc_request *request);
typedef void (*rpc_inline_fn)(void *service, struct rpc_request *request);
void rpc_register(struct rpc *rpc, enum rpc_type type, rpc_handler_fn handler, void *service);
void rpc_register_inline(struct rpc *rpc, enum rpc_type type, rpc_inline_fn handler, void *service);
/* Remove the handler, so that another one can be registered. */
void rpc_unregister(struct rpc *rpc, enum rpc_type type);
/* How much of a server's memory and time others may take (rpc_door.c); 0: the default. Set it
 * before rpc_listen. */
struct rpc_limits {
    uint64_t memory_bytes; /* for messages received, replies made and not taken yet */
    uint64_t stall_ns;     /* a peer silent for so long inside a message is cut off */
    uint64_t descriptors;  /* of the process, that this server may count on; 0: any number */
};
void rpc_set_limits(struct rpc *rpc, const struct rpc_limits *limits);
/* Serve at addr; once for each address. Errors as net_listen. */
must_check int rpc_listen(struct rpc *rpc, const struct net_addr *addr);

/* Ask admit, before each request, whether the caller's key allows that type. 0, or the error to
 * answer with. RPC_HELLO: may he be connected at all? Servers that we call are judged so. */
struct rpc_gate {
    int (*admit)(void *context, const struct rpc_caller *caller, uint32_t type);
    void *context;
};
void rpc_set_gate(struct rpc *rpc, const struct rpc_gate *gate);
/* admit may say otherwise now: connections that it refuses are closed. */
void rpc_review_keys(struct rpc *rpc);
/* Ask renew for a new certificate for each caller who is admitted. It returns a text that is valid
 * until its next call, or NULL. */
struct key_owner;
struct rpc_renewer {
    const char *(*renew)(void *context, const struct key_owner *owner);
    void *context;
};
void rpc_set_renewer(struct rpc *rpc, const struct rpc_renewer *renewer);

/* What somebody has done to the cluster, or was refused. */
struct rpc_act {
    uint32_t type; /* RPC_HELLO: to connect, or, if it was done, to renew a certificate */
    int status;    /* as answered; if negative, it was not done */
    bool is_step;  /* one command may send any number of these */
    uint32_t group;
    const void *body;
    struct slice tail;    /* not checked; it may hold secrets */
    struct net_addr addr; /* from where */
    enum key_role role;   /* of his key, */
    uint64_t key;         /* and its number; 0: he has none, or it is not known */
};
/* Tell saw of each administrative request when it is answered, and of each refusal. body: the fixed
 * struct of the request, or NULL. */
struct rpc_witness {
    void (*saw)(void *context, const struct rpc_act *act);
    void *context;
};
void rpc_set_witness(struct rpc *rpc, const struct rpc_witness *witness);

/* Call fn when a connection to or from a node breaks or is refused. This is the fast path of
 * failure detection. Functions registered earlier are called too. error: -ERR_CONN_LOST or
 * -ERR_CONN_REFUSED. */
typedef void (*rpc_peer_lost_fn)(void *context, const struct net_addr *addr, uint32_t node,
                                 int error);
void rpc_on_peer_lost(struct rpc *rpc, rpc_peer_lost_fn fn, void *context);

/* Does the session that sent the request still have a connection? (rpc_on_session_closed reports a
 * later close.) */
bool rpc_session_connected(const struct rpc_request *request);
/* The same for a session by its number. */
bool rpc_has_session(const struct rpc *rpc, uint64_t session);
/* Called when the last connection of a client's session has closed. */
typedef void (*rpc_session_fn)(void *context, uint64_t session);
void rpc_on_session_closed(struct rpc *rpc, rpc_session_fn fn, void *context);

struct rpc_stats {
    uint64_t requests; /* served */
    uint64_t calls;    /* made */
    uint64_t refused;  /* messages that are malformed, unknown, or not allowed */
    uint32_t in_flight;
    uint32_t conns;
};
void rpc_stats(const struct rpc *rpc, struct rpc_stats *ret_stats);
/* The fabrics of the connections that were made to us. */
void rpc_fabric_status(const struct rpc *rpc, struct wire_fabric_status *ret_status);
/* Append samples (format/metric.h) of what has been served since rpc_listen. */
void rpc_metrics(const struct rpc *rpc, struct writer *samples);

#endif

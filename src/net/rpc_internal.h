/* SPDX-License-Identifier: MIT */
#ifndef CFS_NET_RPC_INTERNAL_H
#define CFS_NET_RPC_INTERNAL_H

#include "env/key.h"
#include "format/metric.h"
#include "net/door.h"
#include "net/jam.h"
#include "net/level.h"
#include "net/pulse.h"
#include "net/rpc_fabric_internal.h"
#include "net/stamp.h"

enum {
    RPC_REQUESTS_MAX = 8192,      /* being served at once; more are answered "busy" */
    RPC_CONN_REQUESTS_MAX = 2048, /* of these, for one client */
    RPC_FREE_REQUESTS_MAX = 256,  /* kept for reuse */
    RPC_HEAD_MAX = sizeof(struct wire_header) + WIRE_BODY_MAX,
};
#define RPC_CONNECT_TIMEOUT_NS (2 * NS_PER_S)
#define RPC_MEMORY_DEFAULT     (256 * MIB)
#define RPC_STALL_NS           (15 * NS_PER_S)

struct rpc_handler {
    rpc_handler_fn fn; /* FIBER types */
    rpc_inline_fn inline_fn;
    void *service;
};

struct rpc_log_gate {
    uint64_t next_ns;
    uint32_t count;
};

struct rpc_lost_listener {
    struct list link;
    rpc_peer_lost_fn fn;
    void *context;
};

/* How we reach a peer (way.c, reach.c). */
struct rpc_way {
    struct timer watch;  /* armed while calls wait */
    uint64_t refused_ns; /* since when connections are refused; 0: they are not */
    uint32_t turn;       /* which relay */
    bool heard;          /* a reply has come since the last look */
    bool probing;
    bool relayed;
    /* reach.c */
    bool several;   /* it has several addresses */
    uint64_t bytes; /* that had gone over the connection at the last look */
    bool changing;
    bool returning;
    struct net_addr first;
    struct timer look;
    uint64_t away_ns; /* since when it is not reached at its first address */
    uint64_t back_ns; /* between two attempts to go back there */
};

/* A process that we call, named by its first address. */
struct rpc_peer {
    struct htable_node node; /* in rpc->peers, by hash of addr */
    struct rpc *rpc;
    struct net_addr addr;
    struct rpc_conn *conn; /* NULL while not connected */
    uint32_t connecting;   /* so many fibers try to connect */
    uint32_t peer_node;    /* who answered there last; 0: nobody yet */
    struct list waiting;   /* calls to send once connected */
    struct rpc_way way;
    uint32_t fabric_asks;     /* its connections that have asked for a fabric lately, */
    uint64_t fabric_asked_ns; /* and when the last one did */
};

/* A connection, whoever made it. Lives while connected or while a request of it is served. */
struct rpc_conn {
    struct list link; /* in rpc->conns */
    struct rpc *rpc;
    struct conn *conn;           /* NULL once closed */
    struct rpc_peer *peer;       /* we made it, to call this one; NULL: it was made to us */
    struct rpc_session *session; /* of the caller that made it to us, after its HELLO */
    struct list session_link;
    uint64_t session_id; /* as proved, also by a stranger */
    uint64_t lane_of;    /* the session for which it reads, without being one of its connections */
    struct list calls;   /* not answered yet. During a jam, the last ones keep their requests */
    uint64_t hello_ns;   /* when we said it */
    uint64_t round_ns;   /* the shortest round trip of HELLO and our calls */
    uint64_t late_ns;    /* when a call that had ended was last answered with success */
    uint32_t refs;
    bool silent;              /* a call has timed out, and none was answered since */
    bool greeted;             /* HELLO, or the answer to ours, has come */
    struct rpc_caller caller; /* for whom it speaks; known with the first message */
    bool relayed;             /* a server speaks for him */
    int refusal;              /* every request is refused with this error, if not 0 */
    uint32_t peer_node;
    uint32_t peer_level; /* the newest that its program knows */
    uint64_t peer_incarnation;
    uint64_t number; /* among those of its session */
    struct net_addr peer_addr;
    /* rpc_door.c */
    struct list memory_link;
    uint32_t wanted_bytes;    /* of the message for which there is no room */
    uint32_t receiving_bytes; /* of the message under way */
    struct list request_link;
    struct list queue; /* requests that wait */
    uint64_t replying_bytes;
    struct list ready; /* requests that wait for their turn */
    uint32_t ready_count;
    struct list crowd_link;
    uint32_t ahead; /* cost of those that have a fiber which has not run yet */
    struct rpc_pace pace;
    struct list unproved_link;
    uint32_t unproved_sweeps;
    struct rpc_fabric fabric;
    struct rpc_jam jam;
    struct rpc_flow flow;
};

/* A process that has made connections to us: a client (id) or a node (node, incarnation). The
 * session lives while one of the connections does. */
struct rpc_session {
    struct htable_node node; /* in rpc->sessions */
    uint64_t id;             /* 0: a node */
    uint32_t peer_node;
    uint64_t peer_incarnation;
    struct list conns; /* the newest last */
};

/* The answered requests of one type. */
struct rpc_served {
    struct histogram durations;
    uint64_t errors;
    uint64_t received_bytes; /* of payloads */
    uint64_t sent_bytes;
};

struct rpc {
    struct rpc_identity identity;
    uint64_t map_version;
    struct rpc_levels levels;
    uint64_t next_request_id;
    uint64_t lane_of;     /* rpc_new_lane */
    uint64_t connections; /* the number of the last one that it has made */
    struct rpc_handler handlers[RPC_TYPE_MAX + 1];
    struct htable peers;
    struct htable calls; /* unanswered, by request id */
    struct htable sessions;
    struct list conns;
    struct listener *listener;
    struct list free_requests;
    uint32_t free_request_count;
    uint32_t requests_now;
    /* rpc_door.c */
    struct rpc_limits limits;
    uint64_t held_bytes;  /* messages received or being so, and room for replies being made */
    uint32_t accepted;    /* connections to us */
    struct list unproved; /* of these, those without a key that counts; the oldest first */
    uint32_t unproved_count;
    struct list memory_waiters;  /* connections with a message for which there is no room */
    struct list request_waiters; /* connections with requests that wait */
    struct list crowd;           /* connections from which nothing is read: many requests wait */
    struct turn_hook door;
    struct timer sweep;
    struct rpc_log_gate refused_log, stalled_log, full_log, ahead_log;
    struct stamp_clock stamps;
    struct rpc_wall wall;
    struct list lost_listeners;
    rpc_session_fn session_closed;
    void *session_closed_context;
    struct rpc_guide guide;
    struct rpc_gate gate;
    struct htable revoked; /* numbers of keys, as hashes */
    struct rpc_renewer renewer;
    struct rpc_witness witness;
    struct list relays; /* connections that we pass on */
    uint32_t relay_count;
    struct list relay_waiters; /* sides of them with a message for which there is no room */
    struct rpc_pulses pulses;
    struct rpc_stats stats;
    struct rpc_served *served; /* by type; NULL unless it listens */
    struct list watches;       /* rpc_top.c */
    uint32_t watch_count;
    struct list traces; /* rpc_trace.c */
    uint32_t trace_count;
    /* A message head being encoded; never held over a yield. */
    alignas(struct wire_header) uint8_t scratch[RPC_HEAD_MAX];
};

/* Encode header, fixed body and tails into rpc->scratch; header's lengths and crc are set here.
 * Its level 0 means FORMAT_LEVEL_FIRST. Returns the head's length. */
uint32_t rpc_encode(struct rpc *rpc, struct wire_header *header, const void *fixed,
                    uint32_t fixed_bytes, const struct slice *tails, uint32_t tail_count);
/* Split a received body into its fixed struct, zero-extended to known bytes in out, and its tail.
 * 0 or -ERR_CORRUPT_WIRE. */
must_check int rpc_split_body(const struct msg *msg, void *out, uint32_t known,
                              struct slice *ret_tail);

/* rpc_conn.c */
extern const struct conn_ops rpc_conn_ops;
/* conn's ops are set. peer NULL: it was made to us. */
struct rpc_conn *rpc_conn_new(struct rpc *rpc, struct conn *conn, struct rpc_peer *peer,
                              const struct net_addr *addr);
/* Close from our side: its unanswered calls end with error. */
void rpc_conn_drop(struct rpc_conn *rconn, int error);
void rpc_conn_put(struct rpc_conn *rconn);
/* A connection to or from a node has ended by itself, or could not be made. */
void rpc_report_lost(struct rpc *rpc, const struct net_addr *addr, uint32_t node, int error);

/* rpc_hello.c: what opens a connection */
void rpc_hello_send(struct rpc_conn *rconn);
/* HELLO, or the answer to ours. 0, or the error for which the connection is to be closed. */
must_check int rpc_hello_take(struct rpc_conn *rconn, const struct msg *msg);
struct rpc_session *rpc_session_find(const struct rpc *rpc, uint64_t id);
/* The connection is over. If it was the last one of its session, the session ends and
 * rpc_on_session_closed's function is called. */
void rpc_session_leave(struct rpc_conn *rconn);
/* Does the key at the other end count no more? */
bool rpc_gate_rejects(const struct rpc *rpc, const struct conn *conn);
void rpc_tell_renewal(const struct rpc_conn *rconn);
/* What the gate says of him who has made the connection. */
must_check int rpc_gate_admit(const struct rpc *rpc, const struct rpc_caller *caller,
                              uint32_t type);
struct rpc_caller rpc_caller_of(const struct conn *conn);

/* rpc_client.c: a reply came (owned by the callee); calls end without one */
void rpc_call_answered(struct rpc_conn *rconn, struct msg *msg);
void rpc_calls_fail(struct list *calls, int error);
/* A call for which a fiber waits: init, send async, wait. The wait returns the call's status. */
struct rpc_waiter {
    struct rpc_async async;
    struct waitq ended;
    bool done;
};
void rpc_waiter_init(struct rpc_waiter *waiter, const struct rpc_call *call);
may_yield int rpc_waiter_wait(struct rpc_waiter *waiter);
/* Nobody is connected to the peer: try. */
void rpc_peer_connect(struct rpc_peer *peer);
/* Go on over conn, which is new. Calls under way end with -ERR_CONN_LOST. */
void rpc_peer_change(struct rpc_peer *peer, struct conn *conn);

/* rpc_door.c (the limits are in door.h) */
/* Log what happened with a peer, why, and with which effect; a line of a kind per interval. */
struct rpc_peer_event {
    const char *name;
    const char *why;
    const char *effect; /* NULL: the connection was closed */
};
void rpc_log_peer(struct rpc_conn *rconn, struct rpc_log_gate *gate,
                  const struct rpc_peer_event *event);
/* Take over the stamp of a message. False: it is too far ahead. */
bool rpc_hear(struct rpc *rpc, uint64_t stamp, bool node);

/* rpc_server.c: a request came (owned by the callee), for which held_bytes are held */
void rpc_serve(struct rpc_conn *rconn, struct msg *msg, uint32_t held_bytes);
void rpc_request_spawn(struct rpc_request *request);
void rpc_request_free(struct rpc_request *request);
/* Count a refusal, and tell the witness. body NULL: it was not looked at. */
void rpc_tell(const struct rpc_conn *rconn, uint32_t type, int status, const void *body);
/* body NULL: only a status */
void rpc_answer(struct rpc_conn *rconn, const struct wire_header *asked, int status,
                const void *body, struct slice tail, struct buf_slice payload);

/* rpc_metrics.c, rpc_top.c. Counting begins when it listens; a request counts as it is answered. */
void rpc_count_start(struct rpc *rpc);
may_yield void rpc_top_serve(void *service, struct rpc_request *request);
void rpc_top_count(const struct rpc_request *request, uint64_t duration_ns, uint32_t sent_bytes);
void rpc_count_answer(const struct rpc_request *request, int status, uint32_t sent_bytes);

/* rpc_trace.c. Call rpc_trace_answer only while somebody traces; body as of rpc_reply. */
void rpc_trace_serve(void *service, struct rpc_request *request);
void rpc_trace_answer(const struct rpc_request *request, int status, const void *body);
void rpc_trace_end(struct rpc *rpc, uint64_t session);

/* way.c. As net_connect; what the peer says arrives the same, whichever way it takes. */
may_yield must_check int rpc_way_connect(struct rpc_peer *peer, struct conn **ret_conn);
void rpc_way_init(struct rpc_peer *peer);
/* A call waits for the peer, and way.watch is not armed. */
void rpc_way_watch(struct rpc_peer *peer);
/* Does a call wait for the peer? */
bool rpc_way_is_awaited(const struct rpc_peer *peer);

/* reach.c. Connect to whichever address answers first; errors as net_connect. */
may_yield must_check int rpc_reach(const struct rpc *rpc, const struct net_addrs *addrs,
                                   uint64_t deadline_ns, const struct conn_ops *ops, void *context,
                                   struct conn **ret_conn);
void rpc_links_init(struct rpc_peer *peer);
/* The peer has a new connection, or more may be known of its addresses. */
void rpc_links_connected(struct rpc_peer *peer);
void rpc_links_watch(struct rpc_peer *peer); /* a call waits for the peer */
/* relay.c: a connection to us has begun with RELAY. 0, or why its key is refused. */
int rpc_relay_admit(const struct rpc *rpc, const struct conn *near);
/* Pass on what an admitted connection says to that node. The connection is the callee's. */
void rpc_relay_begin(struct rpc *rpc, struct conn *near, uint32_t node);
/* There may be room again for what waits. */
void rpc_relay_resume(struct rpc *rpc);
/* End those of clients whose key no longer counts. */
void rpc_relay_review(struct rpc *rpc);
/* End those of which a side has stood still for so many sweeps. */
void rpc_relay_sweep(struct rpc *rpc, uint32_t sweeps_max);

#endif

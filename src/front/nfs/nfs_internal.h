/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_NFS_NFS_INTERNAL_H
#define CFS_FRONT_NFS_NFS_INTERNAL_H

/* The gateway, and a call that it serves. Each module keeps its own part of the gateway. */

#include "base/histogram.h"
#include "base/htable.h"
#include "env/stream.h"
#include "front/nfs/nfs.h"
#include "front/nfs/onc.h"

enum {
    NFS_IO_MAX = 1 << 20, /* bytes of one read or write */
    NFS_RECORD_MAX = NFS_IO_MAX + (8 << 10),
    NFS_MARK_BYTES = 4,  /* before each record: its length */
    NFS_ARGS_WORDS = 48, /* of 64 bits: room for any decoded arguments */
    NFS_SERVED_V4 = 22,  /* served[] has the procedures of version 3, then the operations of 4 */
    NFS_SERVED_MAX = 100,
    NFS_NOBODY = 65534,
    NFS_PORT_OF_USERS = 1024, /* lower ones need root */
};

struct nfs_served {
    const char *name; /* NULL: none yet */
    struct histogram durations;
    uint64_t errors;
};

struct nfs_gateway {
    struct nfs_options options;
    uint32_t number;      /* of this process: random, not 0 */
    struct net_addr addr; /* where it listens; port 0: nowhere */
    uint16_t portmap_port;
    bool registered;   /* with the portmapper of another program */
    uint64_t verifier; /* of writes; another one tells clients to write again */
    struct list exports;
    uint64_t exports_sought_ns;
    struct fiber_mutex exports_seeking;
    struct nfs_links *links;
    struct nfs_files *files;
    struct nfs_replays *replays;
    struct nfs_refusals *refusals;
    struct nfs_roster *roster;
    struct nfs_trunks *trunks;
    struct nfs_kerberos *kerberos; /* NULL: it is not accepted */
    struct nlm_hosts *nlm;
    struct v4_clients *clients;
    struct v4_states *states;
    struct v4_layouts *layouts;
    uint64_t cached_bytes; /* in the slots of sessions */
    struct nfs_served served[NFS_SERVED_MAX];
    uint64_t refused; /* calls */
};

/* Who asks. It has no pointers: gateways send it to each other. */
struct nfs_caller {
    struct stream_way way;
    uint64_t principal; /* stands for his name in Kerberos; 0: he has none */
    uint32_t proof;     /* MAP_EXPORT_SYS, or one of _KRB5*; and MAP_EXPORT_TLS */
    uint32_t uid;
    uint32_t gid;
    uint32_t group_count;
    uint32_t groups[META_GROUPS_MAX];
};

/* The exports that were asked to admit a call. */
struct nfs_asked {
    const struct nfs_export *export; /* the last one, or NULL */
    bool several;
};

struct nfs_call {
    struct nfs_gateway *gateway;
    struct nfs_link *link; /* NULL: it came in a datagram, or from another gateway */
    bool passed;           /* from another gateway */
    struct nfs_caller caller;
    struct client_cred cred; /* of the caller */
    struct nfs_asked asked;
    struct onc_call head;
    struct buf *request; /* the arguments lie in it */
    XDR in;
    struct buf *reply;
    XDR out;
    uint32_t body_at;          /* where the results begin in the reply */
    bool overflowed;           /* something did not fit into the reply */
    struct compound *compound; /* of NFS 4 */
    /* Of RPCSEC_GSS: */
    struct kerberos_context *context;
    struct sec_cred sec;
};

/* A number for bytes that a client has chosen; the same at all gateways. He cannot choose them so
 * that it is another one's, as he could with hash_bytes. */
uint64_t nfs_digest(const struct nfs_gateway *gateway, uint64_t seed, struct slice bytes);

/* ---- call.c: arguments and results --------------------------------------------------------- */

/* Answer a message. request is borrowed. Returns as nfs_answer. */
may_yield struct buf_slice call_serve(struct nfs_gateway *gateway, struct nfs_link *link,
                                      const struct stream_way *way, struct buf *request);
/* For a call that is made up: the caller and the request are set. call_fini ends it. */
void call_init(struct nfs_call *call, struct slice arguments);
void call_fini(struct nfs_call *call);
/* Append to the reply. What does not fit sets overflowed. */
void call_put_item(struct nfs_call *call, struct xdr_item item);
#define call_put(call, type, ...) call_put_item(call, XDR_ITEM(type, (__VA_ARGS__)))
void call_put_u32(struct nfs_call *call, uint32_t value);
void call_put_u64(struct nfs_call *call, uint64_t value);
void call_put_bytes(struct nfs_call *call, struct slice bytes); /* as opaque<> */
void call_put_data(struct nfs_call *call, const struct client_data *data);
/* How far the reply is; go back there; change a word before; what stands from there on. */
uint32_t call_tell(struct nfs_call *call);
void call_rewind(struct nfs_call *call, uint32_t at);
void call_patch(struct nfs_call *call, uint32_t at, uint32_t value);
struct slice call_since(struct nfs_call *call, uint32_t at);
/* The arguments that have not been decoded. */
struct slice call_rest(struct nfs_call *call);
/* Bytes of the arguments, for client_write. */
struct buf_slice call_payload(const struct nfs_call *call, struct slice bytes);
/* The head of a reply, from the start. */
void call_accept(struct nfs_call *call, struct onc_auth verifier);

/* A procedure or operation. serve gets the decoded arguments. */
struct nfs_verb {
    const char *name; /* for metrics */
    xdr_fn arguments;
    uint32_t arguments_bytes;
    may_yield int (*serve)(struct nfs_call *call, const void *arguments);
    uint32_t flags; /* each program has its own */
};
#define NFS_TAKES(type)      XDR_FN(type), sizeof(struct type)
#define NFS_TAKES_WORD(type) XDR_FN(type), sizeof(type)
#define NFS_TAKES_NOTHING    NULL, 0
/* Decode, and serve. Returns what serve does, or -EBADMSG. */
may_yield int call_verb(struct nfs_call *call, const struct nfs_verb *verb);
void call_count(struct nfs_call *call, uint32_t index, const char *name, uint64_t begun_ns,
                uint32_t status);

/* The programs. Each appends its results and returns an enum onc_accept, or an enum
 * onc_auth_error with a minus. */
may_yield int v3_serve(struct nfs_call *call);
may_yield int v4_serve(struct nfs_call *call);
may_yield int mountd_serve(struct nfs_call *call);
may_yield int nlm_serve(struct nfs_call *call);
may_yield int nsm_serve(struct nfs_call *call);
int portmap_serve(struct nfs_call *call);
may_yield int trunk_serve(struct nfs_call *call);

/* ---- refusal.c ----------------------------------------------------------------------------- */

struct nfs_refusals *refusals_new(void);
/* Count a refusal, and have both logs tell of it soon. export: its name, or "-". */
void refusal_note(const struct nfs_call *call, const char *export, const char *why);

/* ---- replay.c: repeated calls of NFS 3 and 4.0 --------------------------------------------- */

struct nfs_replay;
struct nfs_replays *replays_new(void);
/* Call before a call is served. NULL: it has been served before, and the results are appended. */
may_yield struct nfs_replay *replay_begin(struct nfs_call *call);
/* Has the client repeated the call, or has it waited long enough to do so? */
bool replay_is_likely(const struct nfs_replay *replay);
/* keep: the call must not be served again. */
void replay_end(struct nfs_call *call, struct nfs_replay *replay, bool keep);

/* ---- kerberos.c ------------------------------------------------------------------------------ */

enum { KERBEROS_ANSWERED = 1, KERBEROS_DROPPED = 2 };
/* signed_head: the call up to its verifier. 0: the caller is known, the arguments are readable, and
 * the head of the reply is there; one of the above; or an enum onc_auth_error with a minus. */
may_yield int kerberos_begin(struct nfs_call *call, struct slice signed_head,
                             struct onc_auth verifier);
/* After 0: sign or encrypt the results, if there are some. False: that has failed. */
bool kerberos_end(struct nfs_call *call, bool has_results);

/* ---- portmap.c, nlm.c, trunk.c
 * ----------------------------------------------------------------- */

/* RFC 5665: "1.2.3.4.8.1", and "tcp" or "tcp6". */
enum { UNIVERSAL_TEXT_MAX = NET_ADDR_TEXT_MAX + 8 };
struct slice universal_print(const struct net_addr *addr, char text[UNIVERSAL_TEXT_MAX]);
struct slice universal_netid(const struct net_addr *addr);
/* The port in such a text; 0: it has none. */
uint16_t universal_port(struct slice text);
/* The address without its port. */
struct slice ip_print(const struct net_addr *addr, char text[NET_ADDR_TEXT_MAX]);
/* Connect to a program on the peer's machine, by its portmapper. Errors of link_ask. */
may_yield must_check int portmap_connect(struct nfs_gateway *gateway, const struct stream_way *way,
                                         uint32_t program, uint32_t version,
                                         struct nfs_link **ret_link);
may_yield void portmap_leave(struct nfs_gateway *gateway);

struct nlm_hosts *nlm_new(void);
/* Tell a client that the server at way->local has restarted. Errors of link_ask. */
may_yield must_check int nlm_notify(struct nfs_gateway *gateway, const struct stream_way *way);

struct nfs_trunks *trunks_new(const struct seal_key *secret);
/* Does the gateway with this number answer there? Then trunk_pass reaches it. */
may_yield bool trunk_reach(struct nfs_gateway *gateway, uint32_t number,
                           const struct net_addr *addr);
bool trunk_knows(const struct nfs_gateway *gateway, uint32_t number);
/* Have that gateway serve a compound, and append its results. -EHOSTDOWN: it is gone. */
may_yield must_check int trunk_pass(struct nfs_call *call, uint32_t number, struct slice compound);

#endif

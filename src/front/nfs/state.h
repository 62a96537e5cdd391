/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_NFS_STATE_H
#define CFS_FRONT_NFS_STATE_H

/* Clients of NFS 4, and what they have (theory in state.c). A result is an enum stat4, or an error
 * with a minus. */

#include "front/nfs/nfs4.h"
#include "front/nfs/node.h"

/* ---- clients (clients.c) --------------------------------------------------------------------- */

struct v4_client {
    struct htable_node by_id, by_name;
    struct list link; /* the one that is silent for longest first */
    struct nfs_gateway *gateway;
    uint64_t id;
    uint64_t name; /* in the roster; the same at all gateways */
    uint64_t boot; /* its verifier */
    uint64_t principal;
    uint64_t owner_seed; /* of name and principal: no other principal gets its owners' locks */
    struct stream_way way;
    uint32_t refs;
    uint32_t calls; /* that are being served */
    uint64_t renewed_ns;
    bool has_sessions; /* 4.1 and later */
    bool confirmed, ended;
    bool is_entered; /* the roster may have its name as this gateway's */
    struct fiber_mutex confirming;
    uint32_t former, entered_former; /* for the roster, and what it has for sure */
    uint64_t reclaims_until_ns;
    bool reclaimed;              /* it has said RECLAIM_COMPLETE */
    bool denies, entered_denies; /* as former */
    struct list states, owners, sessions;
    uint32_t state_count, owner_count, session_count, revoked_count, delegation_count;
    /* 4.0: */
    uint64_t confirm;
    struct net_addr callback_addr;
    uint32_t callback_program, callback_ident;
    struct nfs_link *callback_link;
    bool probes; /* that link is being made */
    uint64_t probed_ns;
    /* 4.1: the one slot of CREATE_SESSION */
    uint32_t sequence;
    struct create_session4_res created;
};

struct v4_clients *clients_new(void);
uint32_t clients_count(const struct v4_clients *clients);
struct v4_client *v4_client_get(struct v4_client *client);
void v4_client_put(struct v4_client *client); /* NULL is fine */
/* Borrowed, or NULL. */
struct v4_client *v4_client_find(struct nfs_gateway *gateway, uint64_t id);
/* The confirmed one with this name. Borrowed, or NULL. */
struct v4_client *v4_client_named(struct nfs_gateway *gateway, uint64_t name);
void v4_client_renew(struct v4_client *client);
/* R1 in roster.c. The roster gets former and denies, unless it has them. Another principal's entry
 * stays. */
may_yield must_check int v4_client_enter(struct v4_client *client);
/* The client takes the place of an earlier one with its name. The caller holds confirming.
 * V4_CLID_INUSE: the name belongs to another principal. */
may_yield must_check int v4_client_confirm(struct v4_client *client);
/* 4.0: connect for callbacks, in the background. */
void v4_client_probe(struct v4_client *client);
bool v4_client_may_reclaim(const struct v4_client *client);
/* Stands for the caller, as the one to whom a client belongs. */
uint64_t v4_principal(const struct nfs_call *call);

/* ---- sessions (session.c) -------------------------------------------------------------------- */

struct v4_session;
void sessions_end(struct v4_client *client);
/* Is there a way for callbacks? Has it something that may be recalled? */
bool v4_client_hears(const struct v4_client *client);
bool v4_client_is_called(const struct v4_client *client);
/* One operation of a callback. Returns its status, or errors of link_ask. It is not sent if its
 * turn comes after the deadline. */
may_yield int v4_client_call(struct v4_client *client, struct xdr_item operation,
                             uint64_t deadline_ns);

/* ---- owners and states (state.c) ------------------------------------------------------------- */

struct v4_owner {
    struct htable_node node;
    struct list link;
    struct v4_client *client;
    uint64_t number; /* the same at all gateways */
    uint32_t refs;   /* of states and calls */
    /* 4.0 numbers the calls of an owner: */
    struct fiber_mutex turn;
    bool counts;
    uint32_t seqid;
    uint64_t used_ns;
    struct op4_res last;
    struct nfs_node last_node;
    void *last_results;
    uint32_t last_bytes;
};

enum v4_kind { V4_OPEN = 1, V4_LOCK = 2, V4_DELEGATION = 4, V4_LAYOUT = 8 };
enum { LAYOUT_GROUP_WORDS = 4 };
struct v4_state {
    struct htable_node by_id, by_ino;
    struct list link;
    struct v4_client *client;
    enum v4_kind kind;
    struct stateid4 id;
    struct nfs_node node;
    uint32_t refs;
    bool ended;
    struct v4_owner *owner;     /* of an open or lock */
    struct v4_state *open;      /* of a lock */
    struct nfs_file *file;      /* an open's for reading; a lock's */
    uint32_t calls;             /* of a lock: its requests to the cluster that are under way */
    struct nfs_file *writer;    /* an open's for writing */
    struct nfs_share share;     /* of an open */
    struct client_file *leased; /* of a delegation, */
    uint64_t change;            /* and the inode's when it was granted */
    bool recalled, revoked;     /* of a delegation or layout */
    struct waitq changed;
    uint64_t groups[LAYOUT_GROUP_WORDS]; /* of a layout: a bit for each group, by its remainder */
};

struct v4_states *states_new(void);
uint32_t states_count(const struct v4_states *states, enum v4_kind kind);
uint64_t owner_number(const struct v4_client *client, struct slice name, enum v4_kind kind);
/* With a reference. NULL: there is none and make is false, or there are too many. */
struct v4_owner *owner_take(struct v4_client *client, struct slice name, enum v4_kind kind,
                            bool make);
void owner_put(struct v4_owner *owner); /* NULL is fine */
/* Forget those of 4.0 that have had no state since that time. */
void owners_forget(struct v4_client *client, uint64_t since_ns);

/* With a reference, and seqid 1. NULL: there are too many, or the client has ended. */
struct v4_state *state_new(struct v4_client *client, enum v4_kind kind, const struct nfs_node *node,
                           struct v4_owner *owner);
struct v4_state *state_get(struct v4_state *state);
void state_put(struct v4_state *state); /* NULL is fine */
/* It is gone, and so are its locks. Fine if it has ended. */
may_yield void state_end(struct v4_state *state);
void state_advance(struct v4_state *state);
/* It counts no more, but stays until its client has heard so. */
void state_revoke(struct v4_state *state);
/* Borrowed, or NULL. */
struct v4_state *state_find(struct nfs_gateway *gateway, const struct stateid4 *id);
/* Walk those of an inode, from after NULL on. kinds: several of enum v4_kind. */
struct v4_state *state_next(struct nfs_gateway *gateway, uint64_t ino, uint32_t kinds,
                            struct v4_state *after);
/* That of a client, and of this owner unless he is NULL. Borrowed, or NULL. */
struct v4_state *state_of(struct v4_client *client, const struct nfs_node *node, uint32_t kinds,
                          const struct v4_owner *owner);
/* All of a kind, with a reference each, in an array for mem_free. */
struct v4_state **states_take(struct nfs_gateway *gateway, enum v4_kind kind, uint32_t *ret_count);

#endif

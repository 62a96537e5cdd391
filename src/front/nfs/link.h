/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_NFS_LINK_H
#define CFS_FRONT_NFS_LINK_H

/* Connections that carry calls and replies of ONC RPC, both ways (theory in link.c). */

#include "front/nfs/nfs_internal.h"

struct nfs_links *links_new(void);
/* Serve TCP and UDP there. Errors and addr as of stream_listen. */
must_check int links_listen(struct nfs_gateway *gateway, struct net_addr *addr);
void links_metrics(const struct nfs_links *links, struct writer *samples);
/* All places for calls are taken, and none has become free for a while: no client is heard. */
bool links_are_stuck(const struct nfs_links *links);
/* Does a call of that machine wait for room, so that the gateway has not read it? */
bool links_put_off(const struct nfs_links *links, const struct net_addr *machine);

struct nfs_link *link_get(struct nfs_link *link);
void link_put(struct nfs_link *link);           /* NULL is fine */
bool link_is_open(const struct nfs_link *link); /* NULL is not */
bool link_has_tls(const struct nfs_link *link);
/* Its peer is no stranger. NULL is fine. */
void link_trust(struct nfs_link *link);
/* The reply to the call that is being served is the last one without TLS. False: there is none. */
bool link_start_tls(struct nfs_link *link);

/* A connection that only carries calls of ours. End it with link_end. from: as of stream_connect,
 * and its errors. */
may_yield must_check int link_connect(struct nfs_gateway *gateway, const struct net_addr *to,
                                      const struct net_addr *from, struct nfs_link **ret_link);
/* Close, and put. NULL is fine. */
void link_end(struct nfs_link *link);

struct link_ask {
    uint32_t program;
    uint32_t version;
    uint32_t procedure;
    struct onc_auth cred; /* zero: none */
    struct xdr_item arguments;
    uint32_t bulk_bytes; /* of the arguments, if they may be more than some KiB */
    uint64_t timeout_ns; /* 0: five seconds */
    struct buf *reply;   /* out, for buf_put; NULL after an error */
    XDR results;         /* out, in reply */
};
/* -ERR_CONN_LOST, -ERR_TIMED_OUT; -EPROTO: the peer has refused the call. */
may_yield must_check int link_ask(struct nfs_link *link, struct link_ask *ask);
/* The same, with results that borrow nothing from the reply. */
may_yield must_check int link_ask_for(struct nfs_link *link, struct link_ask *ask,
                                      struct xdr_item results);

#endif

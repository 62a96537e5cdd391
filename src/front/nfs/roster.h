/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_NFS_ROSTER_H
#define CFS_FRONT_NFS_ROSTER_H

/* What gateways know of each other and of their clients (theory in roster.c). Errors are the
 * client's. */

#include "front/nfs/nfs_internal.h"

/* The first letter of an entry's file. */
enum roster_kind { ROSTER_V4 = 'c', ROSTER_NLM = 'l', ROSTER_ADDRESS = 'a', ROSTER_HOST = 'h' };
struct roster_key {
    enum roster_kind kind;
    uint64_t name;
};

enum { ROSTER_VERSION = 1, ROSTER_DENIES = 1 /* the client has made share reservations */ };
struct roster_entry {
    uint32_t version;
    uint32_t flags;
    uint32_t gateway;
    uint32_t former;    /* 0, or the gateway whose state the client is reclaiming */
    uint64_t boot;      /* of the client: its verifier */
    uint64_t principal; /* of the client */
    struct stream_way way;
};
FORMAT_SIZE(struct roster_entry, 80);

struct nfs_roster *roster_new(void);
/* The gateway listens: take over its addresses, and enter it as a data server. */
void roster_start(struct nfs_gateway *gateway);
/* -ENOENT. */
may_yield must_check int roster_read(struct nfs_gateway *gateway, struct roster_key key,
                                     struct roster_entry *ret_entry);
/* As this gateway's. Durable when it returns. */
may_yield must_check int roster_write(struct nfs_gateway *gateway, struct roster_key key,
                                      struct roster_entry entry);
/* Remove it, unless another gateway has taken it. */
may_yield void roster_remove(struct nfs_gateway *gateway, struct roster_key key);

/* Enter this address as ours, and mourn the gateway that had it. */
may_yield must_check int roster_take_address(struct nfs_gateway *gateway,
                                             const struct net_addr *addr);
/* The same in the background: somebody has connected to this address of ours. */
void roster_greet(struct nfs_gateway *gateway, const struct net_addr *local);
/* That gateway does not serve at that address any more: a grace period begins, unless it has. */
void roster_mourn(struct nfs_gateway *gateway, uint32_t number, const struct net_addr *addr);
/* Tell a machine with locks of NLM to reclaim them. One try is made, in the background. */
may_yield void roster_tell(struct nfs_gateway *gateway, const struct stream_way *way);
/* How many clients are awaited; and has one of them made share reservations? */
uint32_t roster_awaited(const struct nfs_gateway *gateway);
bool roster_awaits_denier(const struct nfs_gateway *gateway);

#endif

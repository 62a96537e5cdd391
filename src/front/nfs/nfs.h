/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_NFS_NFS_H
#define CFS_FRONT_NFS_NFS_H

/* A gateway: it serves NFS by clients of the cluster (theory in nfs.c). It lives on one reactor,
 * for as long as the process does. */

#include "client/client.h"
#include "env/seal.h"

struct nfs_gateway;
struct stream_tls;

#define NFS_LEASE_NS     (60 * NS_PER_S)
#define NFS_LEASE_MAX_NS (90 * NS_PER_S) /* locks of a dead gateway last longer than that */
enum { NFS_PORT = 2049, NFS_PORTMAP_PORT = 111 };

struct nfs_options {
    struct client *roster;  /* its root is the directory that all gateways share */
    struct seal_key secret; /* the same on all gateways */
    uint64_t lease_ns;
    uint32_t host;          /* whose data server it is; 0: those of this machine */
    uint16_t portmap_port;  /* of clients of NLM */
    struct stream_tls *tls; /* NULL: none is offered */
    /* NULL, or called when the map has an export that nfs_add_export has not brought. */
    may_yield void (*find_exports)(void *context);
    void *context;
    /* NULL, or it ends the process at once, without nfs_stop. Calls wait at an address that this
     * machine has lost (N6 in link.c). */
    void (*end_for_address)(const struct net_addr *lost);
};

/* It serves nobody yet. */
struct nfs_gateway *nfs_new(const struct nfs_options *options);
/* Serve the export of this key by a client that shows it. The map says what the export is, and
 * whether it still counts. The client lives for ever, and is used by nobody else. secret: the key's
 * text. */
void nfs_add_export(struct nfs_gateway *gateway, uint64_t key, const char *secret,
                    struct client *client);
bool nfs_has_export(const struct nfs_gateway *gateway, uint64_t key);
/* Accept Kerberos. keytab NULL: the machine's. -ENOKEY, -EMFILE: why has room for a text. */
must_check int nfs_use_kerberos(struct nfs_gateway *gateway, const char *keytab, char *why,
                                uint32_t room);

/* Serve at this address; call it once. Port 0: *addr gets the chosen one. Errors of stream_listen.
 */
must_check int nfs_listen(struct nfs_gateway *gateway, struct net_addr *addr);
/* Then let clients find that port by the portmapper at this one: be it, or else register with the
 * program that is. Errors of stream_listen; -EADDRINUSE: that program has refused. */
may_yield must_check int nfs_portmap(struct nfs_gateway *gateway, uint16_t port);
/* Before an orderly end: leave the portmapper, and send what was written. */
may_yield void nfs_stop(struct nfs_gateway *gateway);

/* Answer one message as if it had come from this peer, for tests. request is borrowed. Returns a
 * record with its mark, for buf_put; buf NULL: there is no answer. */
may_yield struct buf_slice nfs_answer(struct nfs_gateway *gateway, const struct net_addr *peer,
                                      struct buf *request);
/* Append samples (format/metric.h). */
void nfs_metrics(const struct nfs_gateway *gateway, struct writer *samples);

#endif

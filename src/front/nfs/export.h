/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_NFS_EXPORT_H
#define CFS_FRONT_NFS_EXPORT_H

/* Exports, who may use them, and file handles (theory in export.c). */

#include "base/siphash.h"
#include "front/nfs/nfs_internal.h"

struct nfs_export {
    struct list link;
    struct nfs_gateway *gateway;
    uint64_t key; /* its number; also the fsid */
    struct client *client;
    struct siphash_key signs; /* its handles */
};

/* An inode. export NULL: the root of NFS 4, which lists the exports. */
struct nfs_node {
    struct nfs_export *export;
    uint64_t ino;
};

/* What the map says of it; NULL: it does not count any more. Borrowed until the caller yields. */
const struct map_key *export_key(const struct nfs_export *export);
/* Look for new exports, if the map has some. */
may_yield void exports_refresh(struct nfs_gateway *gateway);
/* The export of that name, if the caller's address may use it. */
may_yield struct nfs_export *export_named(struct nfs_call *call, struct slice name);
/* May the caller's address use this one? Any one? */
bool export_is_for(const struct nfs_call *call, const struct nfs_export *export);
may_yield bool exports_know(struct nfs_call *call);
/* May he use it now? -ESTALE: it was removed; -EACCES: not from his address or port;
 * -EKEYREJECTED: not with this proof of who he is. The export is noted in call->asked. */
must_check int export_admit(struct nfs_call *call, const struct nfs_export *export);
/* Count and log a call whose credentials are malformed or false. */
void exports_refuse_proof(struct nfs_call *call);
/* Its flavors, as MOUNT numbers them, the strongest first. Returns how many. */
enum { EXPORT_FLAVORS_MAX = 4, FLAVOR_KRB5 = 390003 };
uint32_t export_flavors(const struct nfs_export *export, uint32_t flavors[EXPORT_FLAVORS_MAX]);
bool export_has(const struct nfs_export *export, uint32_t flags);
struct nfs_node export_root(struct nfs_export *export);
/* Is it the directory of the roster, which no client sees? */
bool export_hides(const struct nfs_export *export, uint64_t ino);

struct nfs_handle {
    uint64_t key;
    uint64_t ino;
    uint32_t volume; /* with snapshot: it is an inode of the past */
    uint32_t snapshot;
    uint64_t signature;
};
struct slice handle_make(const struct nfs_node *node, struct nfs_handle *room);
/* -EBADF: it is none of ours; -ESTALE. The caller is not admitted yet. */
may_yield must_check int handle_take(struct nfs_call *call, struct slice handle,
                                     struct nfs_node *ret_node);
/* Both, for the programs that have no root: with the errors of both. */
may_yield must_check int handle_admit(struct nfs_call *call, struct slice handle,
                                      struct nfs_node *ret_node);

#endif

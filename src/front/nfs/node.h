/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_NFS_NODE_H
#define CFS_FRONT_NFS_NODE_H

/* What NFS 3 and 4 both do with names and attributes. Nodes are of an export that has admitted the
 * caller. Errors are the client's, and -EAGAIN: a delegation is being recalled. */

#include "front/nfs/file.h"

/* The status that both versions have for a result. One that is not negative is a status. */
uint32_t nfs_status(int result);
/* ftype3 and nfs_ftype4, and back: 0 if there is no such type. */
uint32_t nfs_type(uint32_t mode);
uint32_t nfs_type_mode(uint32_t type);

may_yield must_check int nfs_node_getattr(struct nfs_call *call, const struct nfs_node *node,
                                          struct wire_attr *ret_attr);
/* Also "." and "..". The parent of an export's root is that root. */
may_yield must_check int nfs_node_lookup(struct nfs_call *call, const struct nfs_node *dir,
                                         struct slice name, struct wire_attr *ret_attr);

enum nfs_access {
    ACCESS_READ = 1,
    ACCESS_LOOKUP = 2,
    ACCESS_MODIFY = 4,
    ACCESS_EXTEND = 8,
    ACCESS_DELETE = 16,
    ACCESS_EXECUTE = 32,
    ACCESS_XATTR_READ = 64,
    ACCESS_XATTR_WRITE = 128,
    ACCESS_XATTR_LIST = 256,
};
/* Which of these the caller has. */
may_yield must_check int nfs_node_access(struct nfs_call *call, const struct nfs_node *node,
                                         const struct wire_attr *attr, uint32_t *ret_access);
/* file: NULL, or open for writing. A new size is durable; -EAGAIN: it may be lost. */
may_yield must_check int nfs_node_setattr(struct nfs_call *call, const struct nfs_node *node,
                                          struct nfs_file *file, const struct client_setattr *set,
                                          struct wire_attr *ret_attr);

/* A directory around a change. Take before first, and after last. */
struct nfs_change {
    struct wire_attr before;
    struct wire_attr after; /* ino 0: not known */
    bool atomic;            /* nothing else has happened in between */
};
may_yield must_check int change_begin(struct nfs_call *call, const struct nfs_node *dir,
                                      struct nfs_change *change);
may_yield void change_end(struct nfs_call *call, const struct nfs_node *dir,
                          struct nfs_change *change);

struct nfs_making {
    struct slice name;
    uint32_t type; /* S_IFREG, ... */
    uint32_t major, minor;
    struct slice target;
    struct client_setattr set;
    /* Of a regular file: */
    bool may_exist; /* then only a size of set counts */
    bool exclusive; /* it may exist if it was made with this verifier */
    uint64_t verifier;
    bool wants_file;
    /* out: */
    struct nfs_file *file; /* if it is new, and wanted; for nfs_file_put */
    bool existed;          /* but not by this verifier */
    struct wire_attr attr;
};
/* -EEXIST. The size of a file that exists is left to the caller. */
may_yield must_check int nfs_node_make(struct nfs_call *call, const struct nfs_node *dir,
                                       struct nfs_making *making);
/* type: S_IFDIR, S_IFREG for all else, or 0 for any. */
may_yield must_check int nfs_node_remove(struct nfs_call *call, const struct nfs_node *dir,
                                         struct slice name, uint32_t type);
/* -EXDEV also between exports. */
may_yield must_check int nfs_node_rename(struct nfs_call *call, const struct nfs_node *from,
                                         struct slice from_name, const struct nfs_node *to,
                                         struct slice to_name);
may_yield must_check int nfs_node_link(struct nfs_call *call, const struct nfs_node *node,
                                       const struct nfs_node *dir, struct slice name,
                                       struct wire_attr *ret_attr);

/* Cookies up to this one are for "." and "..". */
enum { NFS_COOKIE_DOTS = 2 };
struct nfs_listing {
    uint64_t cookie; /* go on behind it */
    uint32_t end_at; /* the reply may reach so far */
    bool wants_attr;
    /* Append an entry; its attr is valid if that was wanted. 0 or an error. */
    may_yield int (*put)(struct nfs_call *call, const struct nfs_listing *listing,
                         const struct nfs_node *node, const struct client_dirent *entry);
    const void *context;
    uint32_t count; /* out */
    bool full;      /* out */
};
/* Append an entry, unless it does not fit. */
may_yield must_check int listing_put(struct nfs_call *call, struct nfs_listing *listing,
                                     const struct nfs_node *node,
                                     const struct client_dirent *entry);
/* Append entries until the directory ends, or the listing is full. */
may_yield must_check int nfs_node_list(struct nfs_call *call, const struct nfs_node *dir,
                                       struct nfs_listing *listing);

struct nfs_space {
    uint64_t bytes, free_bytes, files, free_files;
};
/* -EAGAIN: no server has told the figures yet. */
may_yield must_check int nfs_node_space(struct nfs_call *call, const struct nfs_node *node,
                                        struct nfs_space *ret_space);

#endif

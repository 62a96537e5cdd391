/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_NFS_FILE_H
#define CFS_FRONT_NFS_FILE_H

/* Files that the gateway has open, and their bytes (theory in file.c). Errors are the client's. */

#include "client/client_adapter.h"
#include "front/nfs/export.h"

enum { NFS_READS = 1, NFS_WRITES = 2 }; /* as NFS 4 and NLM number them */
enum { NFS_UNSTABLE = 0, NFS_FILE_SYNC = 2 };

struct nfs_file {
    struct client_file *open; /* NULL while it is being opened */
    struct nfs_node node;
    uint32_t uid;   /* who has opened it */
    uint32_t holds; /* references that only serve locks: no call writes by them */
    /* private: */
    struct htable_node by_ino;
    struct list idle;
    uint32_t access;
    uint32_t refs;
    uint64_t user;   /* 0: it is not for other calls */
    uint64_t rights; /* mode and owners when it was opened */
    uint64_t opened_ns;
    uint64_t close_ns;
    uint64_t written; /* the number of its last change; 0: that is durable */
};

struct nfs_files *files_new(void);
/* Open for a state of the caller. any_mode: its owner may, whatever its mode. -EISDIR, -EINVAL: it
 * is no regular file; -EAGAIN: a delegation is being recalled; -ENFILE. */
may_yield must_check int nfs_file_open(struct nfs_call *call, const struct nfs_node *node,
                                       uint32_t access, bool any_mode, struct nfs_file **ret_file);
/* The same for one call. It may be open from an earlier one. */
may_yield must_check int nfs_file_borrow(struct nfs_call *call, const struct nfs_node *node,
                                         uint32_t access, struct nfs_file **ret_file);
/* Make a regular file, and open it. shared: for nfs_file_borrow later. -EEXIST. */
may_yield must_check int nfs_file_create(struct nfs_call *call, const struct nfs_node *dir,
                                         struct slice name, uint32_t mode, bool shared,
                                         struct nfs_file **ret_file);
struct nfs_file *nfs_file_get(struct nfs_file *file);
void nfs_file_put(struct nfs_file *file); /* NULL is fine */
/* No call will write by this file any more, so mounts may run it. NULL is fine. */
void nfs_file_end_writing(struct nfs_file *file);
bool files_write(const struct nfs_gateway *gateway, uint64_t ino);
/* The inode has lost a name: close what only waits for further calls. */
void files_drop(struct nfs_gateway *gateway, uint64_t ino);
/* For client_on_closes: a mount wants to run the file. context: the gateway. */
bool files_close_idle(void *context, const struct client_closing *closing);
bool files_any(const struct nfs_gateway *gateway);

/* At most NFS_IO_MAX bytes. End ret_data with client_data_fini. */
may_yield must_check int nfs_file_read(struct nfs_file *file, uint64_t offset, uint32_t bytes,
                                       struct client_data *ret_data, bool *ret_eof);
/* Call before its bytes change. */
may_yield must_check int nfs_file_disarm(struct nfs_call *call, struct nfs_file *file);
/* Call right before client_write or client_copy: the error of an earlier write that was lost. */
must_check int nfs_file_hear(struct nfs_file *file);
/* data lies in the arguments. stable: not NFS_UNSTABLE: as nfs_file_settle. */
may_yield must_check int nfs_file_write(struct nfs_call *call, struct nfs_file *file,
                                        uint64_t offset, struct slice data, uint32_t stable);
/* All that this gateway has written to the inode is durable, or the verifier has changed. */
may_yield must_check int nfs_file_commit(struct nfs_call *call, const struct nfs_node *node);
/* A change is durable. verifier: as it was before that. -EAGAIN: the change may be lost. */
may_yield must_check int nfs_file_settle(struct nfs_call *call, const struct nfs_file *file,
                                         uint64_t verifier);

/* A share reservation. */
struct nfs_share {
    struct htable_node by_ino;
    uint64_t ino;
    uint32_t access;
    uint32_t deny;
    bool binds; /* also calls that show no open */
};
void share_add(struct nfs_gateway *gateway, struct nfs_share *share);
void share_remove(struct nfs_gateway *gateway, struct nfs_share *share);
/* Does one other than own (which may be NULL) exclude this one? With wanted->binds false and no
 * deny, only those count that bind. */
bool share_is_denied(const struct nfs_gateway *gateway, const struct nfs_share *wanted,
                     const struct nfs_share *own);

#endif

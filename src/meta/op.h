/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_OP_H
#define CFS_META_OP_H

/* A request for a verb, from decoding to reply; and the verbs. */

#include "map/rights.h"
#include "meta/cred.h"
#include "meta/peer.h"
#include "meta/txn.h"

enum { OP_LEASES_MAX = 4 };
enum { META_DEPTH_MAX = 65536 }; /* directories that a server passes on its way up */

/* What was found out about the last inode that was read as a snapshot sees it (past.c). */
struct op_past {
    uint64_t ino;
    uint32_t ended; /* the version that it sees; 0: the present one */
    bool alike;     /* the present inode is there, and of the same volume */
    bool foreign;   /* another volume begins there */
};

/* What a truncation leaves behind the file's new end (stray.c). */
struct op_cut {
    uint64_t end;  /* its bytes reach so far; 0: there are none */
    uint32_t life; /* of the row, when they are cut */
};

struct meta_op {
    struct meta_service *service;
    struct meta_group *mg;
    const struct wire_meta_req *req;
    const struct rpc_request *request; /* req is its body */
    struct map_sender sender;
    struct slice name;
    struct slice name2;
    struct slice value;
    struct map_rights rights; /* what his key allows */
    struct meta_cred cred;    /* who he is here, */
    uint32_t new_uid;         /* and whom he wants as owner */
    uint32_t new_gid;
    uint64_t seen_seq;
    uint64_t deadline_ns;
    struct file_time now; /* wall clock: the times that this attempt sets */
    struct wire_meta_rep rep;
    struct op_past past; /* if the request names a snapshot */
    struct op_cut cut;
    struct peer_bytes tail;
    uint64_t leased[OP_LEASES_MAX]; /* inodes on which the answer grants a lease */
    uint32_t leased_count;
    bool locks;       /* it reads rows under locks, as changing verbs do */
    bool windows;     /* it lets a client write further than was asked for (quota.c), */
    bool tight;       /* which is not to be: there is no room for that */
    bool is_early;    /* others have waited longer for the write lease (L8 in writer.c) */
    bool grows;       /* the verb is GROW: it is for those who share a write lease, too */
    bool blind;       /* its user may not search a directory that it has locked */
    uint64_t shallow; /* after -ERR_SHALLOW: what has to be filled (clone.c) */
    uint64_t made;    /* the number of the inode that a step makes (op_batch.c); 0: choose one */
    bool applies;     /* it brings a change of the other site (feed.c) */
    bool foreign;     /* it has met something outside its key's volume */
    bool misnamed;    /* it has a name that no path can hold */
    bool flushes;     /* its change is on media before the answer */
    bool waits;       /* for others, rather than to fence a silent mount, say: -ERR_BUSY */

    struct shard_map elsewhere; /* after -ERR_ELSEWHERE: what the shard here says */
};

/* A verb reads, or changes within a transaction. What it returns is the status; on 0 the changes
 * left in txn are committed. It may be run again from its start. */
struct meta_verb {
    enum rpc_type type;
    uint32_t flags; /* enum meta_verb_flags */
    may_yield int (*read)(struct meta_op *op);
    may_yield int (*change)(struct meta_op *op, struct meta_txn *txn);
};

const struct meta_verb *meta_verb(uint32_t type);
/* From the request to the reply (op.c). */
may_yield void meta_serve(struct meta_service *service, const struct meta_verb *verb,
                          struct rpc_request *request);

/* Run a changing verb that the server asks itself for, about one inode of the group. *ret_rep: the
 * answer. waits: -ERR_BUSY if others have to end what they do with it, and are silent. */
may_yield int meta_serve_self(struct meta_group *mg, const struct meta_verb *verb, uint64_t ino,
                              bool waits, struct wire_meta_rep *ret_rep);

/* ---- for verbs ---------------------------------------------------------------------------- */

/* Set names, value and caller by op->req and its tail. -ERR_CORRUPT_WIRE, errors of op_check_name.
 */
must_check int op_decode(struct meta_op *op, const struct meta_verb *verb, struct slice tail);
bool op_name_is_parent(struct slice name);
/* Can a file have this name? 0, -ENAMETOOLONG, -ENOENT: it is empty, -EINVAL. */
must_check int op_check_name(struct slice name);
/* Read a row of this group without locks, as the decided transactions left it. Length or
 * -ENOENT. */
may_yield must_check int op_get(struct meta_op *op, struct slice key, void *value,
                                uint32_t capacity);
/* Read an inode of this group. If another client has its write lease, this recalls it first.
 * -ESTALE: there is none. -ERR_BUSY: that client still sends. */
may_yield must_check int op_inode(struct meta_op *op, uint64_t ino, struct disk_inode *ret_row);
/* The same without a lease and without a recall: size and times may be behind. */
may_yield must_check int op_peek_inode(struct meta_op *op, uint64_t ino,
                                       struct disk_inode *ret_row);
/* Wait until no other client has the directory delegated. As delegation_await. */
may_yield must_check int op_await_dir(struct meta_op *op, uint64_t dir);
/* Has another client the inode delegated? Then the row may be old. */
bool op_is_delegated(const struct meta_op *op, uint64_t ino, const struct disk_inode *row);
/* Begin the tail with struct wire_delegations. Errors of meta_ino_range. */
may_yield must_check int op_reply_delegations(struct meta_op *op);
/* What shows that the asker was given this inode number (struct wire_numbers). */
uint64_t op_numbers_proof(const struct meta_op *op, uint64_t number);
/* Attributes of an inode, with a lease, if it is of this group and they can be had without waiting
 * for a lock or for a writer. */
may_yield bool op_attr_at_hand(struct meta_op *op, uint64_t ino, struct wire_attr *ret_attr);
/* What the request's name means, if the caller may search its directory. Errors of LOOKUP. */
may_yield must_check int op_find_name(struct meta_op *op, struct disk_dentry *ret_dentry);
/* May the asker get a lease on an inode whose row has not been read yet? Under a key with limits
 * only if this group has the row, and he may see it (E10 of lease.c). Waits for no recall. */
may_yield bool op_may_watch(struct meta_op *op, uint64_t ino);
/* Give the asker a lease on an inode of this group, if he takes leases, before the rows are read or
 * while they are locked (E1 of lease.c). False: he must not keep what he is told. op_inode calls it
 * for the inode that it reads, op_reply_attr for one that is locked. */
bool op_lease(struct meta_op *op, uint64_t ino);
/* The same for one of many, whose attributes the verb puts into the reply by itself. */
bool op_lease_one(struct meta_op *op, uint64_t ino);
/* For when the row has been read: has the asker still the lease on it (E11 of lease.c)? */
bool op_lease_stands(const struct meta_op *op, uint64_t ino);
/* May the client's request still be carried out? 0, -ERR_STALE_MAP: it was fenced. */
must_check int op_admit(const struct meta_op *op);
/* The request is about to change data of other groups, and snapshots wait for its end. A fence may
 * still refuse its record. As op_admit; -ERR_BUSY: a snapshot takes too long. */
may_yield must_check int op_admit_data(struct meta_op *op, struct meta_txn *txn);
/* Put the attributes into the reply. */
void op_reply_attr(struct meta_op *op, uint64_t ino, const struct disk_inode *row);
/* The verb has taken a name of the inode. If that was its last one, the answer has its attributes,
 * without attr_valid. One shard's would not do. Else it has only ino and nlink. */
void op_reply_remains(struct meta_op *op, const struct txn_inode *inode);
void meta_attr(const struct meta_op *op, uint64_t ino, const struct disk_inode *row,
               struct wire_attr *ret_attr);
/* Put the inline data of a file (or the target of a symlink) into the tail. -ERR_BUSY: they change
 * too fast. row is read again if need be. */
may_yield must_check int op_reply_inline(struct meta_op *op, uint64_t ino, struct disk_inode *row);

/* May the caller open the inode for what it asks (META_READS ...)? Only this function decides that,
 * for all verbs that open or truncate. needs: what the verb does by itself (enum cred_want). It
 * counts only for callers without a kernel, since the others have an open file for it. -EACCES.
 * -ESTALE: uid and gid do not allow it, and the caller's kernel, which knows more (groups,
 * capabilities), may have checked old attributes. The kernel then has to look the file up again,
 * check anew, and repeat the request. */
may_yield must_check int op_check_open(struct meta_op *op, uint64_t ino,
                                       const struct disk_inode *row, uint32_t needs);
/* Has another client an open of the inode that excludes this request (META_BY_PROGRAM)? */
bool op_may_be_busy(const struct meta_op *op, uint64_t ino);
/* Ask such clients about the request's inode. The caller holds no locks. 0: there are none. 1: so
 * it is after a wait. -ETXTBSY, -ERR_NOT_PRIMARY. */
may_yield must_check int op_check_busy(struct meta_op *op);
/* Who asks, as his key numbers users and groups (op_caller.c). The request is decoded. */
void op_take_caller(struct meta_op *op);
/* The attributes are for the asker: give the owner his number there. */
void op_show_owner(const struct meta_op *op, struct wire_attr *attr);
/* May the session use bytes of the file by the capability that it shows? right: of enum
 * wire_cap_rights; 0: any capability for it will do. Only asked under a key that renumbers:
 * 0, -EACCES. */
must_check int op_check_use(const struct meta_op *op, uint64_t ino, const struct disk_inode *row,
                            uint32_t right);
/* Wait for a moment while another session's change of the inode has leases recalled. */
may_yield void op_await_rivals(struct meta_op *op);
/* Does a request of another session come first, among those that wait for a recall of the inode?
 * Those that only look at it do, and then the oldest. */
bool op_is_overtaking(const struct meta_op *op);
/* Register an open file of the session that asks. Returns its id. */
uint64_t op_register_open(struct meta_op *op, uint64_t ino);
/* The attributes of a file that was opened are in the reply: add its id, and the capability. */
void op_reply_open(struct meta_op *op, const struct disk_inode *row, uint64_t open_id);
/* -EACCES: the asker's key does not see that volume. If the request ends so, it is a refusal. */
must_check int op_check_volume(struct meta_op *op, uint32_t volume);
/* Does a request that ends with this error belong in the audit log (rpc_refuse)? */
bool op_is_refused(const struct meta_op *op, int error);
/* A new capability for the asker, who has been judged. rights: of enum wire_cap_rights. It lacks
 * CAP_WRITES if nobody may write to the file (op_protect.c). */
struct wire_cap op_sign(const struct meta_op *op, uint64_t ino, const struct disk_inode *row,
                        uint32_t rights);

/* May the inode be changed in a way that these of ATTR_FIXED forbid, or none of them (0)? A date of
 * its volume always counts. 0, -EPERM; -EROFS: only the other site changes it (op_protect.c). */
must_check int op_check_fixed(const struct disk_inode *row, uint32_t flags);
/* Are both of one volume (op_volume.c)? 0, -EXDEV. */
must_check int op_check_border(const struct txn_inode *dir, const struct txn_inode *inode);
/* May the inode get a name in this directory? Not if that is of a project, and the inode is not:
 * it would escape the project's limit (quota.c). 0, -EXDEV. */
must_check int op_check_project(const struct txn_inode *dir, const struct txn_inode *inode);
/* May the directory ino get the parent dir, which is locked (op_rename.c)? No other one does until
 * the transaction ends. -EINVAL: it would be below itself; -ENOENT, -ESTALE: dir was removed;
 * -ENAMETOOLONG: it lies too deep. */
may_yield must_check int op_check_move(struct meta_txn *txn, uint64_t ino, uint64_t dir);
/* Does a volume begin at this inode of the directory? -EBUSY; else 0. */
must_check int op_check_begins(const struct txn_inode *dir, const struct txn_inode *inode);
/* Lock the directory of a name that is locked, or the shard that has it, and check that it still
 * has a name. dentry NULL: that of the request, for no name. -ENOTDIR, -ENOENT, -ESTALE, errors of
 * shard_lock; without write permission what op_is_refusal names. */
may_yield must_check int op_lock_dir(struct meta_op *op, struct meta_txn *txn,
                                     const struct txn_dentry *dentry, struct txn_inode **ret_dir);
/* Do errors about the name take precedence? Not for a user who may not know which names exist. */
static inline bool op_is_refusal(const struct meta_op *op, int result)
{
    return !op->blind && (result == -EACCES || result == -EPERM);
}
/* Would the caller take a directory for removed that is not at this name? 0, -ERR_CROSSED. */
static inline int op_check_victim(const struct meta_op *op, const struct txn_dentry *dentry)
{
    const bool names_one = (op->req->flags & META_YIELDS) && op->req->change != 0;
    return names_one && op->req->change != dentry->row.ino ? -ERR_CROSSED : 0;
}
/* Lock the request's name and its directory. Errors of op_lock_dir. With a refusal both outputs are
 * set, because errors about the name take precedence. */
may_yield must_check int op_lock_name(struct meta_op *op, struct meta_txn *txn,
                                      struct txn_dentry **ret_dentry, struct txn_inode **ret_dir);
/* For a name that ino2 is to get: lock both and the directory. Errors of op_lock_name; -EEXIST: the
 * name is taken, -EXDEV, -ESTALE. */
may_yield must_check int op_lock_link(struct meta_op *op, struct meta_txn *txn,
                                      struct txn_dentry **ret_dentry, struct txn_inode **ret_dir,
                                      struct txn_inode **ret_inode);
/* LISTXATTR: put the name into the tail, if this is the key of the attribute's first row.
 * -ERR_CORRUPT_DISK. */
must_check int op_tell_xattr(struct meta_op *op, struct slice key);
/* Remove META_CAPABILITY from the request's inode, whoever the caller is. Errors of reads. */
may_yield must_check int op_drop_capability(struct meta_op *op, struct meta_txn *txn,
                                            struct txn_inode *inode);
/* A name was added to (1), taken from (-1), or changed in (0) a directory; subdirs: how many more
 * or fewer subdirectories it has. -ERR_CORRUPT_DISK: it has not so many (M1). */
must_check int op_touch_dir(struct meta_op *op, struct txn_inode *dir, int names, int subdirs);
/* Set mtime. */
void op_set_mtime(const struct meta_op *op, struct disk_inode *row, struct file_time mtime);
/* Set mtime to the time of the request's write. It goes back only from a time that is to come. */
void op_set_mtime_written(const struct meta_op *op, struct disk_inode *row);
/* Set mtime to the time of a write that the request reports late, unless mtime already stands for a
 * later event. The order of events counts, not that of messages. The write was later if the writer
 * knew of the other event, or else by the clock. */
void op_set_mtime_late(const struct meta_op *op, struct disk_inode *row);
/* Set ctime and the change number. All that users can see to have changed is told so. */
void op_touch(struct meta_op *op, struct txn_inode *inode);
/* The same for a write that was done before it was told, at mtime of the request. */
void op_touch_then(struct meta_op *op, struct txn_inode *inode);
/* A new inode in dir, with owner and times set. */
may_yield must_check int op_make_inode(struct meta_op *op, struct meta_txn *txn,
                                       const struct txn_inode *dir, uint32_t mode,
                                       struct txn_inode **ret_inode);
/* Give a new inode the security label that came with the request, if any. -EPERM, -E2BIG. */
must_check int op_set_label(struct meta_op *op, struct meta_txn *txn, struct txn_inode *inode);
/* Access control lists (op_acl.c). All of them: also errors of reading. */
/* Does the request name one among extended attributes? Then it is changed by op_set_acl. */
bool op_names_acl(const struct meta_op *op);
may_yield must_check int op_set_acl(struct meta_op *op, struct meta_txn *txn);
/* The tail is such a list: give those whom it names the asker's numbers. */
void op_show_acl(struct meta_op *op);
/* May the caller do that with the inode? 0, -EACCES. */
may_yield must_check int op_judge(struct meta_op *op, uint64_t ino, const struct disk_inode *row,
                                  uint32_t want);
/* The same, unless the kernel has checked permissions. */
may_yield must_check int op_access(struct meta_op *op, uint64_t ino, const struct disk_inode *row,
                                   uint32_t want);
/* May any user of the caller's key search the inode, or make that so? 0, also if it is no
 * directory; -EACCES. */
may_yield must_check int op_key_searches(struct meta_op *op, uint64_t ino,
                                         const struct disk_inode *row);
/* A new inode in dir gets the list that dir has for it, or loses what the caller's umask says. */
may_yield must_check int op_inherit_acl(struct meta_op *op, struct meta_txn *txn,
                                        const struct txn_inode *dir, struct txn_inode *inode);
/* The inode has a new mode: its list, too. */
may_yield must_check int op_acl_mode(struct meta_op *op, struct meta_txn *txn,
                                     struct txn_inode *inode);

/* The functions of all verbs (format/verb_table.h). */
#define VERB_READ(name) may_yield int op_##name(struct meta_op *op)

#define VERB_CHANGE(name) may_yield int op_##name(struct meta_op *op, struct meta_txn *txn)

#define META_VERB(NAME, name, number, does, flags) VERB_##does(name);
#include "format/verb_table.h"
#undef META_VERB
#undef VERB_READ
#undef VERB_CHANGE

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_NFS_V4_H
#define CFS_FRONT_NFS_V4_H

/* A compound of NFS 4, and its operations (theory in v4.c). An operation appends its results, and
 * returns an enum stat4, or an error with a minus. */

#include "front/nfs/state.h"

enum { V4_OPS_MAX = 64, V4_HELD_MAX = 4, V4_OPAQUE_MAX = 1024 };
/* No statuses: the results of the operation, or of the whole compound, are there already. */
enum { V4_REPEATED = 1 << 20, V4_ANSWERED };

struct v4_place {
    bool is_set;
    struct nfs_node node;
    struct stateid4 stateid; /* the current one of 4.1; gateway 0: there is none */
};

struct compound {
    struct compound4 head;
    struct slice whole; /* its bytes */
    uint32_t index;     /* of the operation at hand, */
    uint32_t op;        /* and its number */
    struct v4_place current, saved;
    bool changes; /* it must not be served twice */
    bool has_written;
    /* Of SEQUENCE: */
    struct v4_client *client;
    struct v4_session *session;
    struct v4_slot *slot;
    bool caches;
    uint32_t reply_bytes_max, cached_bytes_max;
    /* Until the operation ends: */
    struct v4_state *held[V4_HELD_MAX];
    struct v4_owner *owner; /* whose turn it has */
    uint32_t seqid;
    struct v4_client *named; /* by a client id of 4.0 */
};

/* ---- v4.c ------------------------------------------------------------------------------------ */

/* The client of the session, or in 4.0 the one with this id. Borrowed until the operation ends. */
must_check int v4_client_of(struct nfs_call *call, uint64_t id, struct v4_client **ret_client);
/* Keep the caller's reference until the operation ends. */
struct v4_state *v4_hold(struct nfs_call *call, struct v4_state *state);
/* The state of this id, at that place and of these kinds; borrowed until the operation ends. Its
 * seqid is not looked at. */
must_check int v4_state_at(struct nfs_call *call, const struct v4_place *place,
                           const struct stateid4 *id, uint32_t kinds, struct v4_state **ret_state);
must_check int v4_check_seqid(const struct nfs_call *call, const struct v4_state *state,
                              const struct stateid4 *id);
/* In 4.0: wait for the owner's turn, and check the number of the call. V4_REPEATED. */
may_yield must_check int v4_take_turn(struct nfs_call *call, struct v4_owner *owner,
                                      uint32_t seqid);
/* All three, for an operation that changes the state at the current place. */
may_yield must_check int v4_state_turn(struct nfs_call *call, const struct stateid4 *id,
                                       uint32_t seqid, enum v4_kind kind,
                                       struct v4_state **ret_state);
/* Append the state's id. It is the current one from now on. */
void v4_put_stateid(struct nfs_call *call, const struct v4_state *state);
/* Have the gateway with this number answer the compound. V4_ANSWERED, or else that status. */
may_yield int v4_pass(struct nfs_call *call, uint32_t gateway, int otherwise);
/* Is the current node a regular file? Else the status that says what it is. */
must_check int v4_check_regular(const struct nfs_call *call, const struct wire_attr *attr);
must_check int v4_check_name(struct slice name);

/* ---- attr.c, acl.c --------------------------------------------------------------------------- */

uint64_t v4_change_of(const struct wire_attr *attr);
struct change4 v4_change_out(const struct nfs_change *change);
/* Of the root, too. */
may_yield must_check int v4_getattr(struct nfs_call *call, const struct nfs_node *node,
                                    struct wire_attr *ret_attr);
/* Append the attributes that are wanted and supported. */
may_yield must_check int v4_put_attrs(struct nfs_call *call, const struct nfs_node *node,
                                      const struct wire_attr *attr, const struct bits *wanted);
/* -EINVAL: one of them can only be set. */
must_check int v4_check_readable(const struct bits *wanted);

/* What a client wants to set. It borrows from the arguments. */
struct v4_setting {
    struct bits which;
    struct client_setattr set;
    uint32_t umask;
    struct slice acl; /* as XDR */
    struct slice label;
};
must_check int v4_setting_in(struct nfs_call *call, const struct attrs4 *attrs,
                             struct v4_setting *ret_setting);
/* nfs_node_make with all of a setting. ret_set: what was set. */
may_yield must_check int v4_make(struct nfs_call *call, const struct v4_setting *setting,
                                 struct nfs_making *making, struct bits *ret_set);

/* A user or group by its number. False: it is none. */
bool v4_id_in(struct slice text, uint32_t *ret_id);
enum { V4_ID_TEXT = 12 };
struct slice v4_id_out(uint32_t id, char text[V4_ID_TEXT]);
may_yield must_check int acl_put(struct nfs_call *call, const struct nfs_node *node,
                                 const struct wire_attr *attr);
/* Take a list off xdr. V4_ATTRNOTSUPP, V4_BADOWNER, V4_BADXDR, -ENOSPC. */
must_check int acl_take(XDR *xdr, struct slice *ret_acl);
may_yield must_check int acl_set(struct nfs_call *call, const struct nfs_node *node,
                                 const struct wire_attr *attr, struct slice acl);

/* ---- what the operations' files share -------------------------------------------------------- */

/* The file by which the caller uses the node at that place. End it with nfs_file_put. */
may_yield must_check int v4_file_at(struct nfs_call *call, const struct v4_place *place,
                                    const struct stateid4 *id, uint32_t access,
                                    struct nfs_file **ret_file);
/* A delegation for who has just opened the current node, borrowed; or NULL. */
may_yield struct v4_state *delegation_grant(struct nfs_call *call, struct v4_client *client);
/* The compound ends: keep its results in the slot. */
void session_finish(struct nfs_call *call);
struct v4_layouts *layouts_new(void);

/* ---- the operations -------------------------------------------------------------------------- */

/* attr.c */
may_yield int v4_op_getattr(struct nfs_call *call, const void *in);
may_yield int v4_op_setattr(struct nfs_call *call, const void *in);
may_yield int v4_op_verify(struct nfs_call *call, const void *in);
may_yield int v4_op_nverify(struct nfs_call *call, const void *in);
/* op_name.c */
may_yield int v4_op_access(struct nfs_call *call, const void *in);
may_yield int v4_op_putfh(struct nfs_call *call, const void *in);
may_yield int v4_op_putrootfh(struct nfs_call *call, const void *in);
int v4_op_getfh(struct nfs_call *call, const void *in);
int v4_op_savefh(struct nfs_call *call, const void *in);
int v4_op_restorefh(struct nfs_call *call, const void *in);
may_yield int v4_op_lookup(struct nfs_call *call, const void *in);
may_yield int v4_op_lookupp(struct nfs_call *call, const void *in);
may_yield int v4_op_secinfo(struct nfs_call *call, const void *in);
int v4_op_secinfo_no_name(struct nfs_call *call, const void *in);
may_yield int v4_op_readlink(struct nfs_call *call, const void *in);
may_yield int v4_op_readdir(struct nfs_call *call, const void *in);
may_yield int v4_op_create(struct nfs_call *call, const void *in);
may_yield int v4_op_remove(struct nfs_call *call, const void *in);
may_yield int v4_op_rename(struct nfs_call *call, const void *in);
may_yield int v4_op_link(struct nfs_call *call, const void *in);
/* op_xattr.c */
may_yield int v4_op_getxattr(struct nfs_call *call, const void *in);
may_yield int v4_op_setxattr(struct nfs_call *call, const void *in);
may_yield int v4_op_listxattrs(struct nfs_call *call, const void *in);
may_yield int v4_op_removexattr(struct nfs_call *call, const void *in);
/* op_data.c */
may_yield int v4_op_read(struct nfs_call *call, const void *in);
may_yield int v4_op_write(struct nfs_call *call, const void *in);
may_yield int v4_op_commit(struct nfs_call *call, const void *in);
may_yield int v4_op_allocate(struct nfs_call *call, const void *in);
may_yield int v4_op_deallocate(struct nfs_call *call, const void *in);
may_yield int v4_op_seek(struct nfs_call *call, const void *in);
may_yield int v4_op_copy(struct nfs_call *call, const void *in);
may_yield int v4_op_clone(struct nfs_call *call, const void *in);
/* op_open.c */
may_yield int v4_op_open(struct nfs_call *call, const void *in);
may_yield int v4_op_open_confirm(struct nfs_call *call, const void *in);
may_yield int v4_op_downgrade(struct nfs_call *call, const void *in);
may_yield int v4_op_close(struct nfs_call *call, const void *in);
/* op_lock.c */
may_yield int v4_op_lock(struct nfs_call *call, const void *in);
may_yield int v4_op_lockt(struct nfs_call *call, const void *in);
may_yield int v4_op_locku(struct nfs_call *call, const void *in);
may_yield int v4_op_release_owner(struct nfs_call *call, const void *in);
may_yield int v4_op_free_stateid(struct nfs_call *call, const void *in);
int v4_op_test_stateid(struct nfs_call *call, const void *in);
/* delegation.c */
may_yield int v4_op_delegreturn(struct nfs_call *call, const void *in);
/* clients.c */
may_yield int v4_op_setclientid(struct nfs_call *call, const void *in);
may_yield int v4_op_confirm_client(struct nfs_call *call, const void *in);
int v4_op_renew(struct nfs_call *call, const void *in);
may_yield int v4_op_exchange_id(struct nfs_call *call, const void *in);
may_yield int v4_op_destroy_client(struct nfs_call *call, const void *in);
may_yield int v4_op_reclaim_complete(struct nfs_call *call, const void *in);
/* session.c */
may_yield int v4_op_create_session(struct nfs_call *call, const void *in);
may_yield int v4_op_destroy_session(struct nfs_call *call, const void *in);
may_yield int v4_op_bind(struct nfs_call *call, const void *in);
int v4_op_backchannel(struct nfs_call *call, const void *in);
may_yield int v4_op_sequence(struct nfs_call *call, const void *in);
/* layout.c */
may_yield int v4_op_layoutget(struct nfs_call *call, const void *in);
may_yield int v4_op_getdeviceinfo(struct nfs_call *call, const void *in);
int v4_op_layoutcommit(struct nfs_call *call, const void *in);
may_yield int v4_op_layoutreturn(struct nfs_call *call, const void *in);
int v4_op_layouterror(struct nfs_call *call, const void *in);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_META_CALL_H
#define CFS_CLIENT_META_CALL_H

/* Requests about metadata. */

#include "client/client.h"
#include "map/map.h"

struct kept_call;

struct meta_call {
    enum rpc_type type;
    struct wire_meta_req req;
    struct slice name;
    struct slice name2;
    struct slice value;
    uint64_t deadline_ns;   /* 0: by io_timeout */
    uint64_t leans_on;      /* as in struct map_ask */
    struct kept_call *kept; /* where to note it for the next process; NULL: with the work */
    bool optional;          /* see meta_call_optional */
    /* out */
    uint64_t own_ino;  /* req.ino as the caller has it: not the servers' number in a snapshot */
    bool is_local;     /* no server has been asked (delegated.c) */
    uint64_t asked_ns; /* the answer is as of then, or later; 0: long ago */
    struct wire_meta_rep rep;
    struct slice tail;
    struct map_ask call;
};
/* cred NULL: the client itself. As client_call; the reply is validated. */
may_yield must_check int meta_call(struct client *client, const struct client_cred *cred,
                                   struct meta_call *meta);
/* The same for shards.c: attributes may be those of one shard, and GETATTR goes to req.shard. */
may_yield must_check int meta_call_shard(struct client *client, const struct client_cred *cred,
                                         struct meta_call *meta);
void meta_call_fini(struct meta_call *meta);
/* The group of ask->ino, once there is a map (call.c). Errors as client_call_change. */
may_yield must_check int client_await_home(struct client *client, const struct map_ask *ask);
/* The caller can do without: the call ends after CLIENT_OPTIONAL_NS, and nobody hears of that. */
void meta_call_optional(struct meta_call *meta);
bool attr_plausible(const struct wire_attr *attr);
/* meta_call for a verb that answers with attributes (validated) and nothing else. */
may_yield must_check int meta_call_attr(struct client *client, const struct client_cred *cred,
                                        struct meta_call *meta, struct wire_attr *ret_attr);
/* The same for a verb that changes attributes of req.ino. None are kept while it is under way. */
may_yield must_check int meta_call_change(struct client *client, const struct client_cred *cred,
                                          struct meta_call *meta);
/* meta_call for a verb that answers with nothing. */
may_yield must_check int meta_call_plain(struct client *client, const struct client_cred *cred,
                                         struct meta_call *meta);
/* Only GETATTR (client_getattr sends a lazy modification time first). */
may_yield must_check int client_getattr_plain(struct client *client, const struct client_cred *cred,
                                              uint64_t ino, struct wire_attr *ret_attr);
/* A server has answered at that time of its clock. */
void client_learn_clock(struct client *client, struct file_time then, uint64_t asked_ns);
/* The next entry in the tail of READDIR or DELEGATE, as client_dir_next. */
must_check int client_dirent_take(struct reader *reader, struct client_dirent *ret_entry);
/* 0, -ENAMETOOLONG, -EINVAL. */
must_check int name_check(struct slice name);

#endif

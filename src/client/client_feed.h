/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_CLIENT_FEED_H
#define CFS_CLIENT_CLIENT_FEED_H

/* The feeds of a cluster (meta/feed.c), for those who speak to the other site. format/verb_table.h
 * says what each verb takes, and its errors. */

#include "client/client.h"
#include "format/wire_feed.h"

/* A request for a FEED_ verb. */
struct client_feed_call {
    enum rpc_type type;
    uint32_t group; /* 0: that of req.ino */
    struct wire_meta_req req;
    struct slice name;
    struct slice name2;
    struct slice value;
    uint64_t deadline_ns; /* with a group; 0: as the client's options say */
    /* out */
    struct wire_meta_rep rep;
    uint8_t *tail;  /* rep.tail_bytes, aligned; the caller frees it with mem_free. NULL: none */
    uint32_t lives; /* 1 + the cold starts of the group that has answered */
};
may_yield must_check int client_feed_call(struct client *client, struct client_feed_call *call);
/* The same for a FEED_STEP that makes a file without a name. The answer opens it. */
may_yield must_check int client_feed_make(struct client *client,
                                          const struct client_feed_call *call,
                                          struct client_file **ret_file);
/* Make durable what anybody has written to the object in which that byte lies. */
may_yield must_check int client_sync_object(struct client_file *file, uint64_t offset);
/* The settings of the volume that begins at dir have changed: the other site is to hear of them.
 * -EPERM: the key is no administrator's. */
may_yield must_check int client_tell_site(struct client *client, uint64_t dir);

#endif

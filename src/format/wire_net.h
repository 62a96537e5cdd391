/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_WIRE_NET_H
#define CFS_FORMAT_WIRE_NET_H

#include "format/rpc.h"

/* The first message of a connection. cluster is all zero if the caller does not know it yet (a
 * client that asks for the map). The reply says who answers. A caller is a (node, incarnation,
 * session). When its next connection to the same server has said HELLO, requests on the older one
 * are void. */
struct wire_hello_req {
    struct wire_body body;
    struct format_uuid cluster;
    uint32_t node;        /* caller's node id, 0 for a client */
    uint32_t level;       /* the newest format level that the caller's program knows */
    uint64_t incarnation; /* of the calling process */
    uint64_t session;     /* client session, 0 for a node */
    uint64_t connection;  /* grows with every connection of the caller; 0: it does not count */
    uint64_t lane_of;     /* without a session: the one for which it reads file data; or 0 */
    uint64_t secret;      /* from which either of the two follows */
};
FORMAT_SIZE(struct wire_hello_req, 72);

/* It comes with a refusal, too. Tail: nothing, or a new certificate for the caller's key, as a
 * text with its zero. */
struct wire_hello_rep {
    struct wire_body body;
    struct format_uuid cluster;
    uint32_t node;
    uint16_t level;         /* the newest that its program knows, */
    uint16_t cluster_level; /* and the one that the cluster is at */
    uint64_t incarnation;
};
FORMAT_SIZE(struct wire_hello_rep, 40);

/* First message of a connection whose others are for another server: the one that gets it passes
 * them on, and the answers back. Not answered; the connection ends if it cannot be done. To that
 * other server it says the same, with the role of him for whom it speaks. */
struct wire_relay_req {
    struct wire_body body;
    uint32_t node;
    uint32_t role; /* enum key_role; 0: of the sender */
    uint64_t key;  /* its number */
};
FORMAT_SIZE(struct wire_relay_req, 24);
struct wire_relay_rep {
    struct wire_body body;
};
FORMAT_SIZE(struct wire_relay_rep, 8);

struct wire_ping_req {
    struct wire_body body;
};
FORMAT_SIZE(struct wire_ping_req, 8);
struct wire_ping_rep {
    struct wire_body body;
};
FORMAT_SIZE(struct wire_ping_rep, 8);

/* A command says what it does, for the audit log. Tail: a text without its zero. */
struct wire_announce_req {
    struct wire_body body;
};
FORMAT_SIZE(struct wire_announce_req, 8);
struct wire_announce_rep {
    struct wire_body body;
};
FORMAT_SIZE(struct wire_announce_rep, 8);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_RPC_H
#define CFS_FORMAT_RPC_H

#include "base/bytes.h"
#include "format/wire_header.h"

/* The enum, the names and the size checks that are made from rpc_table.h. */
enum rpc_type {
#define X(NAME, name, number, mode) RPC_##NAME = number,
#include "format/rpc_table.h"
#undef X
};
enum { RPC_TYPE_MAX = 143 };

enum rpc_mode {
    RPC_MODE_NONE, /* number not in the table */
    RPC_MODE_FIBER,
    RPC_MODE_URGENT,
    RPC_MODE_INLINE,
};

/* What the owner of a key may be (env/key.h). Each may do what those before it may do. */
enum key_role {
    KEY_STRANGER, /* has no key */
    KEY_MOUNT,    /* works in the file system */
    KEY_ADMIN,    /* and changes the cluster */
    KEY_NODE,     /* is a part of it */
};

/* The row of a type. If the type is unknown, name is NULL and mode is RPC_MODE_NONE. */
struct rpc_row {
    const char *name;
    enum rpc_mode mode;
    enum key_role role;     /* the least that may send it */
    bool in_session;        /* the request begins with a body and the caller's session */
    bool file_data;         /* is the payload, of the request or of its reply */
    uint16_t request_bytes; /* sizeof the fixed request struct */
    uint16_t reply_bytes;
};
const struct rpc_row *rpc_row(uint32_t type);
/* Does a request of this type change files? OPEN may lead to that, and RELEASE to times. */
bool rpc_changes(uint32_t type);

/* Is it what two sites say to each other? */
static inline bool rpc_is_of_line(uint32_t type)
{
    return type >= RPC_SITE_TURN && type <= RPC_SITE_LAG;
}

/* Every body begins with this. A receiver that knows a longer struct sees zeroes in the fields
 * that the sender did not know; one that knows a shorter struct skips what it does not know. So
 * levels N-1 and N speak to each other. */
struct wire_body {
    uint16_t fixed_bytes; /* sizeof the sender's fixed struct; the tail follows */
    uint16_t zero[3];
};
FORMAT_SIZE(struct wire_body, 8);

enum { WIRE_FIXED_MAX = 512, RPC_SESSION_AT = sizeof(struct wire_body) };

/* Take a body that begins with struct wire_body, and leave its tail. ret_body gets known_bytes:
 * what an older sender lacks is zero, and what a newer one adds is skipped. False, and the reader
 * has failed: it is malformed. */
bool wire_body_take(struct reader *reader, void *ret_body, uint32_t known_bytes);

#endif

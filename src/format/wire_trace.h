/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_WIRE_TRACE_H
#define CFS_FORMAT_WIRE_TRACE_H

#include "format/rpc.h"

/* TRACE: which requests of clients has this target answered since the session asked last? The
 * target notes them from the first TRACE on. It stops when the session has no connection left, or
 * has not asked for TRACE_IDLE_MS.
 * Status TRACE_BEGUN: nothing was noted before this request. -ERR_BUSY: too many trace already.
 * Payload of the reply: struct wire_trace_event[], each with its names, oldest first. */
enum { TRACE_BEGUN = 1, TRACE_IDLE_MS = 10000, TRACE_BYTES_MAX = 256 << 10, TRACES_MAX = 4 };
struct wire_trace_req {
    struct wire_body body;
    uint64_t inos[2]; /* from now on, note only requests about one of these; both 0: all */
};
FORMAT_SIZE(struct wire_trace_req, 24);
struct wire_trace_rep {
    struct wire_body body;
    uint64_t lost; /* requests for which there was no room left */
    uint32_t events_crc;
    uint32_t zero;
};
FORMAT_SIZE(struct wire_trace_rep, 24);

#define TRACE_NO_USER UINT32_MAX /* the mount asks for an open file, and names no user */

/* name and name2 follow, together padded to 8 bytes. They are as the client has sent them. */
struct wire_trace_event {
    uint64_t wall_ns; /* of the answer, by the server's clock */
    uint64_t duration_ns;
    uint64_t session;
    uint64_t ino;    /* with a name: its directory */
    uint64_t ino2;   /* RENAME: the directory of name2. LINK, OBJ_COPY: the other file. Else 0 */
    uint64_t found;  /* the inode that name means after the request; 0: the answer does not tell */
    uint64_t offset; /* in the file. TRUNCATE, GROW: the size */
    uint32_t bytes;
    uint32_t uid; /* as the client has said it */
    int32_t status;
    uint32_t snapshot; /* 0: the present */
    uint16_t type;     /* enum rpc_type */
    uint8_t name_bytes;
    uint8_t name2_bytes;
    uint32_t flags; /* enum wire_trace_flags */
};
FORMAT_SIZE(struct wire_trace_event, 80);

enum wire_trace_flags {
    TRACE_XATTR = 1,    /* name is that of an extended attribute, and ino has it */
    TRACE_EXCHANGE = 2, /* RENAME: the two names change places */
    TRACE_RANGE = 4,    /* offset and bytes count */
    TRACE_SIZE = 8,     /* offset counts */
};

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_WIRE_TOP_H
#define CFS_FORMAT_WIRE_TOP_H

#include "format/rpc.h"

/* TOP: count for so long who asks for what, then answer. Tail of the reply: struct wire_top_row[].
 * -EINVAL: the time is too long; -ERR_BUSY: too many watch already. */
enum { TOP_MS_MAX = 5000, TOP_ROWS_MAX = 1024 };
struct wire_top_req {
    struct wire_body body;
    uint64_t for_ms;
};
FORMAT_SIZE(struct wire_top_req, 16);
struct wire_top_rep {
    struct wire_body body;
    uint64_t uncounted; /* requests for which there was no row left */
};
FORMAT_SIZE(struct wire_top_rep, 16);

#define TOP_NO_USER UINT32_MAX /* requests about data name none */
struct wire_top_row {
    uint64_t session;
    uint32_t uid;  /* as the client has said it */
    uint32_t type; /* enum rpc_type */
    uint64_t requests;
    uint64_t duration_ns; /* of all together */
    uint64_t received_bytes;
    uint64_t sent_bytes;
};
FORMAT_SIZE(struct wire_top_row, 48);

#endif

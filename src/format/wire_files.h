/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_WIRE_FILES_H
#define CFS_FORMAT_WIRE_FILES_H

#include "format/rpc.h"

/* FILES: a server has data of these files, and asks the group of their inodes whether they are
 * there. It deletes the data of those that are not (theory in data/lost.c). Tail: struct
 * file_id[]. The answer's tail has a u32 for each: how many seconds ago it was changed (0: just
 * now, or it is not there). -ERR_CORRUPT_WIRE; -ERR_STALE_MAP: one is of another group. */
enum { FILES_ASKED_MAX = 512 };
struct wire_files_req {
    struct wire_body body;
};
struct wire_files_rep {
    struct wire_body body;
    uint32_t lost; /* how many were not there */
    uint32_t zero;
};
FORMAT_SIZE(struct wire_files_rep, 16);

#endif

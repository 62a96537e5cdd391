/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_WIRE_LEVEL_H
#define CFS_FORMAT_WIRE_LEVEL_H

#include "format/wire_map.h"

/* FINALIZE: the cluster is to be at this format level (map/level.c). */
struct wire_finalize_req {
    struct wire_body body;
    uint32_t level;
    uint32_t zero;
};
FORMAT_SIZE(struct wire_finalize_req, 16);
struct wire_finalize_rep {
    struct wire_map_changed changed;
};

#endif

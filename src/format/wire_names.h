/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_WIRE_NAMES_H
#define CFS_FORMAT_WIRE_NAMES_H

/* Of the verbs that ask about many names at once (verb_table.h). */

#include "format/format.h"

enum {
    META_ATTRS_MAX = 512, /* inodes of one GETATTRS */
    META_WALK_MAX = 32,   /* names of one WALK */
};

/* WALK: what a name leads to. */
struct wire_walked {
    uint64_t ino;
    uint32_t mode; /* type bits */
    uint32_t zero;
};
FORMAT_SIZE(struct wire_walked, 16);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_WIRE_NAMES_H
#define CFS_FORMAT_WIRE_NAMES_H

/* Of the verbs that ask about many names at once (verb_table.h). */

#include "format/file_time.h"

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

/* One directory entry in the tail of READDIR; name follows, padded to 8 bytes. */
struct wire_dirent {
    uint64_t ino;
    uint64_t cookie; /* of the entry after this one */
    uint32_t mode;   /* type bits, as in stat(2) */
    uint16_t name_bytes;
    uint16_t attr_bytes; /* 0, or sizeof(struct wire_attr): it follows the padded name */
};
FORMAT_SIZE(struct wire_dirent, 24);

/* TRASH: something that was removed. Its last name follows, padded to 8 bytes. */
struct wire_trashed {
    uint64_t ino;
    uint64_t dir; /* where it had that name */
    uint64_t size;
    struct file_time since;
    uint32_t mode;
    uint32_t uid; /* the owner's, */
    uint32_t by;  /* and of who removed it */
    uint32_t name_bytes;
    uint64_t link; /* 0: it was the last name of the inode */
};
FORMAT_SIZE(struct wire_trashed, 56);

#endif

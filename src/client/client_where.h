/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_CLIENT_WHERE_H
#define CFS_CLIENT_CLIENT_WHERE_H

/* Where a file's bytes are, and who uses it. Both take the right to read the file. */

#include "client/client.h"
#include "format/wire_where.h"

struct client_holders {
    uint64_t ino;
    uint64_t parent;    /* where it got its last name by a create or a move */
    bool writers_share; /* those that have it open for writing may share its write lease */
    uint32_t count;     /* HOLDERS_MAX: there may be more */
    struct wire_holder all[HOLDERS_MAX];
};
/* The other clients that hold something of what the name in directory ino means; with an empty
 * name, of ino itself. Unlike a look-up, this recalls no lease. Nobody holds anything in a
 * snapshot: -EINVAL. -EACCES, errors of client_lookup. */
may_yield must_check int client_holders(struct client *client, const struct client_cred *cred,
                                        uint64_t ino, struct slice name,
                                        struct client_holders *ret_holders);

/* Runs of one object, checked: they ascend, lie in the object, and name no more cells than a pack
 * can have. */
struct client_where {
    uint32_t group;
    uint32_t count; /* WHERE_RUNS_MAX: there may be more behind the last */
    struct wire_where runs[WHERE_RUNS_MAX];
};
/* Those of object `index`, from a block of it on. The file is open for reading, and not inline.
 * Errors of client_read. */
may_yield must_check int client_where(struct client_file *file, uint32_t index, uint32_t block,
                                      struct client_where *ret_where);

#endif

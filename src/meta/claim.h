/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_CLAIM_H
#define CFS_META_CLAIM_H

/* Claims: which bytes the sharers of a write lease are writing (theory in claim.c). */

#include "base/htable.h"
#include "base/list.h"

enum { CLAIMS_MAX = 65536 }; /* of a group; each file counts as one more */

struct claims {
    struct htable files; /* struct claimed, by inode */
    struct list by_use;  /* the same; the first has been unused for longest */
    uint32_t count;
};

struct claim {
    uint64_t session;
    uint64_t number; /* a later claim of the session has a greater one */
    uint64_t from;
    uint64_t to; /* behind the last byte */
};

void claims_init(struct claims *claims);
void claims_fini(struct claims *claims);
/* The write lease of the file is shared from now on, and nobody has had it just before. */
void claims_begin(struct claims *claims, uint64_t ino);
/* Nobody shares it any more. */
void claims_end(struct claims *claims, uint64_t ino);
/* Put the claim in the place of its session's last one. False: it is refused. */
must_check bool claims_take(struct claims *claims, uint64_t ino, const struct claim *claim);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_WIRE_DELEGATION_H
#define CFS_FORMAT_WIRE_DELEGATION_H

/* Directories that are delegated to a mount, and the steps that it has taken there (theory in
 * meta/delegation.c and client/delegated.c). */

#include "base/bytes.h"
#include "format/wire_meta.h"

enum {
    BATCH_BYTES_MAX = 60 << 10, /* of the steps in one request */
    BATCH_STEPS_MAX = 256,
    BATCH_DIRS_MAX = 64,         /* whose sums one record can change (meta/below.c) */
    DELEGATED_NUMBERS = 1024,    /* inode numbers in a range; the first is a multiple of that */
    DELEGATIONS_INOS_MAX = 8192, /* in one request */
};
/* A mount answers by itself for so long after it has asked a question whose answer confirms its
 * delegations. */
#define DELEGATION_CONFIRMED_NS (100 * NS_PER_MS)

enum wire_delegation_flags { /* in mode of DELEGATE, DELEGATIONS and BATCH */
                             DELEGATION_NUMBERS = 1, /* the caller wants a range of inode numbers */
                             DELEGATION_GOES_ON = 2, /* DELEGATE: he has it, and wants more names */
                             DELEGATION_ENDS_ALL =
                                 4, /* DELEGATIONS: he has none in this group any more */
                             DELEGATION_EMPTY_DIRS =
                                 8, /* DELEGATE: and the empty directories in it */
};

enum wire_delegation_state {
    DELEGATIONS_NONE,     /* the server knows of none that the session has in the group */
    DELEGATIONS_RECALLED, /* a recall has not been answered */
    DELEGATIONS_CONFIRMED,
};

/* Inode numbers for one session in one group, without slot and without META_INO_DIR. */
struct wire_numbers {
    uint64_t first; /* 0: none */
    uint64_t proof;
};
FORMAT_SIZE(struct wire_numbers, 16);

/* The tail of all three answers begins with this. */
struct wire_delegations {
    uint32_t state; /* enum wire_delegation_state */
    uint32_t zero;
    struct file_time now;
    struct wire_numbers numbers;
};
FORMAT_SIZE(struct wire_delegations, 32);

/* One changing verb in a BATCH. Its tail follows as in a request of its own, padded to 8 bytes. */
struct wire_step {
    uint32_t type;        /* enum rpc_type */
    uint32_t bytes;       /* of the tail, without padding */
    struct file_time now; /* when the program's call happened */
    uint64_t made;        /* the number of the inode that it makes, */
    uint64_t proof;       /* and that of the number's range */
    /* What the mount has found. If that is not so, the step is refused. */
    uint64_t named;           /* the inode of name; 0: none */
    uint64_t named2;          /* the inode of name2 of a RENAME; 0: none */
    uint64_t change;          /* of the file that loses a name, or is changed; 0: any */
    struct wire_meta_req req; /* with its fixed_bytes: another version has another size */
};
FORMAT_SIZE(struct wire_step, 224);

/* The inode that loses a name by the step, or whose attributes or bytes it changes. 0: none. */
static inline uint64_t wire_step_subject(const struct wire_step *step)
{
    if (step->req.name_bytes == 0)
        return step->req.ino;
    return step->type == RPC_RENAME ? step->named2 : step->named;
}

/* Take the next step from the bytes of a batch. False: none is left, or they are malformed; the
 * reader says which. */
static inline bool wire_step_next(struct reader *reader, struct wire_step *ret_step,
                                  struct slice *ret_tail)
{
    if (reader_left(reader) == 0)
        return false;
    reader_copy(reader, ret_step, offsetof(struct wire_step, req));
    if (!wire_body_take(reader, &ret_step->req, sizeof ret_step->req))
        return false;
    const uint64_t room = round_up((uint64_t)ret_step->bytes, 8ull);
    *ret_tail = slice_of(reader_take(reader, room), ret_step->bytes);
    return reader_ok(reader);
}

/* BATCH: a file whose write lease a step has taken. */
struct wire_leased {
    uint64_t ino;
    struct file_place place;
    uint64_t spread_proof;
    struct wire_cap cap;
};
FORMAT_SIZE(struct wire_leased, 48);

#endif

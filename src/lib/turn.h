/* SPDX-License-Identifier: MIT */
#ifndef CFS_LIB_TURN_H
#define CFS_LIB_TURN_H

/* Turns at the position of a descriptor, and at the end of a file (theory in turn.c). All of this
 * is the reactor's. */

#include "client/patience.h"

struct cfs;
struct lib_call;
struct lib_file;

struct lib_turn {
    struct fiber_mutex queue; /* its owner comes next */
    struct waitq wait;        /* of that one */
    bool busy;                /* a part is being served */
    const void *keeper;       /* lib_call.whole of the call that is between two parts; or NULL */
    int keeper_fd;
    uint64_t moved_ns; /* when a part has last ended with anything but -EIO */
};

/* The turns of one part. */
struct lib_turns {
    struct lib_turn *position, *end; /* NULL: it does not need that one */
    bool has_waited;
    struct client_verb verb; /* if it has */
};

/* A descriptor begins, and ends after its last call. */
void lib_turns_open(struct cfs *fs, struct lib_file *file);
void lib_turns_close(struct cfs *fs, struct lib_file *file);
/* No further part will come by this descriptor. */
void lib_turns_interrupt(struct lib_file *file);

enum { LIB_TURN_POSITION = 1, LIB_TURN_END = 2 };
/* Wait for the turns that `needs` names. Only a descriptor with O_APPEND takes that at the end. */
may_yield void lib_turns_take(struct lib_turns *turns, struct lib_file *file,
                              const struct lib_call *call, uint32_t needs);
/* result: of the part. The call keeps its turns if another part follows. */
void lib_turns_give(struct lib_turns *turns, const struct lib_file *file,
                    const struct lib_call *call, int64_t result);

#endif

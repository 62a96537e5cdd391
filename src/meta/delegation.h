/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_DELEGATION_H
#define CFS_META_DELEGATION_H

/* Directories in which one mount answers by itself (theory in delegation.c). */

#include "format/wire_delegation.h"
#include "meta/meta_internal.h"

/* Who reads or locks rows. */
struct delegation_asker {
    uint64_t session; /* 0: a server whose work nobody sees; DELEGATION_SERVER: other work */
    uint64_t dir;     /* the directory that a change names first */
    bool changes;
};
#define DELEGATION_SERVER UINT64_MAX

/* The directory whose delegation covers an inode; 0: none can. */
uint64_t delegation_dir_of(uint64_t ino, const struct disk_inode *row);

void delegations_init(struct meta_group *mg);
void delegations_fini(struct meta_group *mg);
/* For a new primary: the session may have delegations of the last one (G4). */
void delegation_inherit(struct meta_group *mg, uint64_t session);

/* Must the asker wait before he uses rows that a delegation of dir would cover? */
bool delegation_hides(const struct meta_group *mg, const struct delegation_asker *asker,
                      uint64_t dir);
/* The same for one who holds locks. 0; -ERR_TXN_ABORTED: a recall is under way. */
must_check int delegation_check(struct meta_group *mg, const struct delegation_asker *asker,
                                uint64_t dir);
/* The same for one who holds none: recall, and wait. 0: he need not have; 1: he has, and reads the
 * rows again; -ERR_BUSY at the deadline, -ERR_NOT_PRIMARY. */
may_yield must_check int delegation_await(struct meta_group *mg,
                                          const struct delegation_asker *asker, uint64_t dir,
                                          uint64_t deadline_ns);
/* Is dir delegated, to anybody? Not counted: what the last primary has delegated. */
bool delegation_exists(const struct meta_group *mg, uint64_t dir);
/* May the session have dir, by this primary or the last one? */
bool delegation_is_held(const struct meta_group *mg, uint64_t session, uint64_t dir);
enum wire_delegation_state delegation_state(const struct meta_group *mg, uint64_t session);

/* Delegate dir to the session of the request. The caller then looks for those who use it (G2), and
 * undoes this if there are some. 0, -EAGAIN: not now; errors of meta_append. */
may_yield must_check int delegation_begin(struct meta_group *mg, const struct wire_meta_req *req,
                                          uint64_t dir);
/* After delegation_begin has returned 0. The delegation stays if another request has it, too (G8).
 * Call delegation_settle after the last one. */
void delegation_undo(struct meta_group *mg, const struct wire_meta_req *req, uint64_t dir);
/* The session has made dir in a directory that it holds. -EDQUOT: it has too many. */
must_check int delegation_extend(struct meta_group *mg, uint64_t session, uint64_t dir);
/* The session gives dir back (0: all), unless it has asked for it since (G7). Call
 * delegation_settle after the last one. */
void delegation_return(struct meta_group *mg, uint64_t session, uint64_t dir, uint64_t asked);
/* The session goes on with what it has (G4). Errors of meta_append. Call delegation_settle after
 * it. */
may_yield must_check int delegation_keep(struct meta_group *mg, uint64_t session);
may_yield void delegation_settle(struct meta_group *mg, uint64_t session);

/* fits: the store and the quotas have room for whatever the session makes now. Returns whether that
 * was so a moment ago: the mount may have answered programs by it. */
bool delegation_excuses(struct meta_group *mg, uint64_t session, bool fits);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_STRANGER_H
#define CFS_META_STRANGER_H

/* Which sessions may have leases that another primary granted (theory in stranger.c). */

#include "meta/meta_internal.h"

/* May the session be given leases in this group? Not before the group's table names it; if it does
 * not, it will soon. */
must_check bool stranger_is_known(struct meta_group *mg, uint64_t session);
/* The session has ended, and the table need not name it any more. Errors of the group. */
may_yield must_check int stranger_leaves(struct meta_group *mg, uint64_t session);
/* The session has no lease any more, and its row is gone or about to go (replay.c). */
void stranger_forget(struct meta_group *mg, uint64_t session);
/* A new primary: find those that the table names. 0, -ERR_CORRUPT_DISK, errors of the group. */
may_yield must_check int strangers_find(struct meta_group *mg);
/* May another session still have a lease from the last primary? */
must_check bool strangers_left(const struct meta_group *mg, uint64_t session);
/* The sessions that may have leases, of this primary or the last one. Returns how many; room may be
 * less. */
uint32_t strangers_list(const struct meta_group *mg, uint64_t *ret_sessions, uint32_t room);
/* The group has ceased. */
void strangers_forget(struct meta_group *mg);

/* Write the row of the session in such a slot (format/disk_meta.h), or remove it, and wait until
 * that has committed. Errors of meta_append. */
may_yield must_check int stranger_write_row(struct meta_group *mg, uint64_t session, uint32_t slot,
                                            bool there);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_HELD_INTERNAL_H
#define CFS_CLIENT_HELD_INTERNAL_H

/* What held.c, held_pages.c, held_open.c, held_recall.c and part.c share. */

#include "client/client_internal.h"

/* Can a program store into pages without telling us? */
static inline bool held_stores_unseen(const struct client_inode *inode)
{
    return inode->mixed_files > 0;
}

#define HELD_PART_NS  (5 * NS_PER_S) /* the next part of a call may take so long, */
#define HELD_GUESS_NS NS_PER_S       /* or so long (Q6 in part.c) */

#define HELD_CALL_NS (10 * NS_PER_S) /* a recall waits so long for all parts of a write */

/* H29 in held_recall.c */
static inline bool held_awaits_part(const struct client_inode *inode)
{
    const struct client_held *held = &inode->held;
    return held->part_of &&
           env_now_ns() < held->part_ns + (held->claim.grows ? HELD_GUESS_NS : HELD_PART_NS);
}

/* Before a part of a write: see to it that no other client writes into its call. Errors of
 * held_take_writer. part_goes_on: what part_done is to be told if the part has been written. */
may_yield must_check int part_order(struct client_file *file, uint64_t offset, uint32_t bytes,
                                    const struct client_part *part);
bool part_goes_on(const struct client_inode *inode, const struct client_part *part);
/* Does a recall of the write lease have to wait for another part? */
bool part_is_awaited(struct client_inode *inode);
/* A part of a call has ended (Q1 in part.c). more: another one may follow. */
void part_done(struct client_file *file, const struct held_write *write, bool more);

/* Is the write lease ours, and still good? alone: a shared one does not count. */
bool held_has_writer(const struct client_inode *inode, bool alone);
/* When a call that begins now stops asking for a lease. UINT64_MAX: never. */
uint64_t held_patience_end_ns(const struct client *client);
/* Does an adapter have pages that go with the write lease, or else with the right to pages? No
 * page-locked request may wait for a lease if so (H5 in held_pages.c). */
bool held_has_pages(const struct client_inode *inode, bool writer);
/* A use by the adapter, which writes nothing to servers. client_pages_give takes the result. */
struct client_inode *held_lend(struct client_inode *inode);

#endif

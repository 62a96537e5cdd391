/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_RECALL_H
#define CFS_META_RECALL_H

/* What a server asks of clients (theory in recall.c). The callers hold no locks (E3 of lease.c). */

#include "meta/meta_internal.h"

/* Sessions that have to give a write lease back. */
struct recall_asked {
    uint64_t *sessions;
    uint32_t count;
    bool waits;            /* for who is silent, as long as he has the inode open: -ERR_BUSY */
    uint16_t rivals;       /* as in wire_recall_req */
    uint32_t delegated_in; /* the group, if it is a delegation that they have; else 0 */
};

/* May other clients still use what the change concerns? Then it must not be appended. */
must_check bool recall_due(const struct meta_group *mg, const struct lease_change *change);
/* Have them forget it. Returns when none of them uses it any more, META_LEASE_NS and a margin later
 * at the latest. 0. If the change and that of another client wait for each other: -ERR_CROSSED to
 * the one that yields. */
may_yield must_check int recall_leases(struct meta_group *mg, const struct lease_change *change,
                                       bool yields);
/* The same, and nobody waits. */
void recall_apart(struct meta_group *mg, const struct lease_change *change);
/* Have the client tell of its reads of the inode. Returns when it has, or at its until_ns. */
may_yield void recall_reads(struct meta_group *mg, uint64_t ino, const struct lease_holder *reader);
/* The same for all inodes of the group, and all who may have leases of its last primary. ino: one
 * of these inodes. */
may_yield void recall_strange_reads(struct meta_group *mg, uint64_t ino);
/* Have clients send what they keep back (RECALL_FLUSH): everybody who uses this server, or only
 * those who may have leases from the group's last primary. Returns how many have not said that they
 * have. */
may_yield uint32_t recall_flush(struct meta_group *mg, bool everybody);
/* Have the sessions send what they keep back of the inode, and stop writing to it. Returns when all
 * have, or are silent for so long that they no longer say that something is written: how many are.
 * -ERR_BUSY: at the deadline one still sends, or has a full link, or we are cut off.
 * asked: in and out, who has not answered yet; 0 stands in the place of one who just has. */
may_yield must_check int recall_writers(struct meta_group *mg, const struct lease_item *item,
                                        struct recall_asked *asked, uint64_t deadline_ns);
/* Has a program of another session than but the file open? access: META_EXECS or META_WRITES.
 * Clients tell closes late, so those who have it registered are asked. The silent count, unless
 * they have had no connection for the term of a lease. Those who do not know by the deadline do. */
may_yield must_check bool recall_is_in_use(struct meta_group *mg, uint64_t ino, uint64_t but,
                                           uint32_t access, uint64_t deadline_ns);

/* A message to the session has found no connection. Wait a moment, if its next process may come by
 * the deadline, or if it has yet to find a new primary. False: it may not come. */
may_yield bool recall_awaits_return(struct meta_group *mg, uint64_t session, uint64_t deadline_ns);

/* The session is granted something that a fence has to take away. An earlier fence does not. */
void recall_unfence(struct meta_service *service, uint64_t session);

#endif

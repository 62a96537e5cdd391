/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_WIRE_RECALL_H
#define CFS_FORMAT_WIRE_RECALL_H

#include "format/range_lock.h"
#include "format/rpc.h"

/* What servers ask of clients: to give leases back, and to look at locks that they wait for. */

enum wire_recall_flags {
    RECALL_LEASE = 1,  /* the inode changes: forget its attributes, and the name in the tail */
    RECALL_PAGES = 2,  /* the file's bytes change: forget them, too */
    RECALL_WRITER = 4, /* send what you keep back, and write no more without a new write lease */
    /* Send all that you keep back, and keep nothing back for SNAPSHOT_FLUSHED_NS. -ERR_BUSY: that
     * takes longer, ask again. ino does not count. */
    RECALL_FLUSH = 8,
    /* Give the directory back that was delegated to you; ino 0: all that you have in the group.
     * -ERR_BUSY: that takes longer, ask again. */
    RECALL_DIRECTORY = 16,
    /* Questions: -ETXTBSY if a program of yours still runs the file; or has it open for writing.
     * change: 0, or for how many ns the open has waited. If it is not 0, -EAGAIN: ask again. */
    RECALL_IF_RUNS = 32,
    RECALL_IF_WRITES = 64,
    /* The inode is not unwatched any more. With RECALL_LEASE: only its time of access changes.
     * With a group: nor is any other inode of its group. -ERR_BUSY: times are on their way. */
    RECALL_READS = 128,
};
/* RECALL: do so, then answer. Tail: a name in the directory ino, or nothing. */
struct wire_recall_req {
    struct wire_body body;
    uint64_t ino;
    uint64_t change; /* of the inode now; 0: not told. Grants of that time or before are recalled */
    uint16_t flags;  /* enum wire_recall_flags */
    uint16_t rivals; /* of RECALL_WRITER: so many others take turns with you; 0: answer at once */
    uint32_t group;  /* of RECALL_DIRECTORY, RECALL_READS */
};
FORMAT_SIZE(struct wire_recall_req, 32);
struct wire_recall_rep {
    struct wire_body body;
};
FORMAT_SIZE(struct wire_recall_rep, 8);

/* PINNER: the session wants REMOVED from this server (meta/pins.c). */
struct wire_pinner_req {
    struct wire_body body;
    uint64_t session;
    uint32_t leaves; /* 1: no longer */
    uint32_t zero;
};
FORMAT_SIZE(struct wire_pinner_req, 24);
struct wire_pinner_rep {
    struct wire_body body;
};
FORMAT_SIZE(struct wire_pinner_rep, 8);

/* REMOVED: open those that are to stay, then answer. Tail: u64[] of inodes without a name.
 * -ERR_BUSY: not yet, ask again. */
enum { REMOVED_INOS_MAX = 8192 };
struct wire_removed_req {
    struct wire_body body;
};
FORMAT_SIZE(struct wire_removed_req, 8);
struct wire_removed_rep {
    struct wire_body body;
};
FORMAT_SIZE(struct wire_removed_rep, 8);

/* GETLOCK: a lock of another owner. */
struct wire_lock {
    uint64_t session;
    uint64_t owner;
    struct range_lock range;
};
FORMAT_SIZE(struct wire_lock, 40);

/* Does who holds a lock wait for the owner that this names (client/deadlock.c)? */
struct wire_chase {
    uint64_t session;
    uint64_t owner;
    uint64_t digest; /* of the waits on the way */
    uint32_t steps;  /* left */
    uint32_t found;
};
FORMAT_SIZE(struct wire_chase, 32);
#define LOCK_CHASE_NS  (2 * NS_PER_S) /* for an answer */
#define LOCK_CLOSED_NS (NS_PER_S / 4) /* older servers wait only so long for LOCK_CALL_CLOSED */

enum wire_lock_call_flags {
    LOCK_CALL_TRY = 1,   /* the owner waits for a lock on ino, and may have it now */
    LOCK_CALL_CHASE = 2, /* go on with the chase: the owner has a lock on ino */
    LOCK_CALL_FLOCK = 4, /* it is of flock(2) */
    /* Has the owner closed the file? 0: his locks stay; -ENOENT: they have gone; -EAGAIN: ask
     * again. chase.digest: for how many ns the refused call has waited. */
    LOCK_CALL_CLOSED = 8,
};
/* In wire_chase.found, after LOCK_CALL_CLOSED: the least of what the holders say. */
enum wire_holders { HOLDERS_STAY, HOLDERS_LEAVE, HOLDERS_GONE };
struct wire_lock_call_req {
    struct wire_body body;
    uint64_t ino;
    uint64_t owner;
    uint32_t flags; /* enum wire_lock_call_flags */
    uint32_t range; /* LOCK_CALL_TRY: range_lock_mark of what he waits for; 0: anything */
    struct wire_chase chase;
};
FORMAT_SIZE(struct wire_lock_call_req, 64);
/* -ENOENT: the owner does not wait. */
struct wire_lock_call_rep {
    struct wire_body body;
    struct wire_chase chase;
};
FORMAT_SIZE(struct wire_lock_call_rep, 40);

#endif

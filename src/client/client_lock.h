/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_CLIENT_LOCK_H
#define CFS_CLIENT_CLIENT_LOCK_H

/* File locks, for adapters: what flock(2) and fcntl(2) ask for. */

#include "client/client.h"

struct client_lock {
    uint64_t owner; /* a process or an open file, by the adapter's number */
    uint32_t pid;   /* for client_getlock of others */
    bool flock;     /* of flock(2); others are of fcntl(2) and do not know of these */
    /* The lock stays for META_LOCK_LASTS_NS after the session has died, for another session with
     * the same key. All locks of an owner last, or none. Such owners with the same number and key
     * are one: what he has in another session does not block him, and is gone from there in the
     * range that he locks or unlocks. */
    bool lasts;
    /* With lasts: only if he has the whole range in this mode at least, in any sessions, dead or
     * alive. Else -ENOENT. It never waits, and can be repeated. */
    bool reclaims;
    bool in_no_circle; /* the wait is part of no deadlock, as that of F_OFD_SETLKW */
    struct range_lock range;
};
/* Lock or unlock (RANGE_FREE) a range. patience: wait for it; NULL: -EAGAIN if another owner has
 * it. -EINTR: patience has ended; -EDEADLK; -ENOLCK; -EIO: the owner has lost locks,
 * also to himself in another session; -ENOENT: see reclaims; -EINVAL: his other locks do not last
 * as this one, or it lasts and the client has options.kept. Also without patience, the call waits
 * for a holder who has closed the file (closing.c). */
may_yield must_check int client_lock(struct client_file *file, const struct client_lock *lock,
                                     struct client_patience *patience);
/* Replace lock->range by a lock of another owner that excludes it, or its mode by RANGE_FREE. pid:
 * 0 if the other owner is on another mount. RANGE_FREE asks for a lock of the owner himself. */
may_yield must_check int client_getlock(struct client_file *file, struct client_lock *lock);
/* The owner closes a descriptor of the file: his fcntl locks in this session end. Asks nobody if
 * he has none. If no server answers within io_timeout, they end as soon as one does: that is no
 * error of close(2). */
may_yield void client_unlock(struct client_file *file, uint64_t owner);
/* That close may be the last one of the file, or its mapping may end later. */
void client_locks_may_end(const struct client_file *file);
/* The adapter will hear of no more closes. Give back the locks of the files for which it has called
 * client_locks_may_end. What is left at the deadline ends with the session. */
may_yield void client_locks_end_closed(struct client *client, uint64_t deadline_ns);
bool client_has_locks(const struct client_file *file, uint64_t owner);
/* Is one of them exclusive? Also true if he has so many that only servers know. */
bool client_may_exclude(const struct client_file *file, uint64_t owner);
/* Have locks been lost that were made by this file? Then it must not be read or written. */
bool client_lock_lost(const struct client_file *file);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_RANGE_WAIT_H
#define CFS_META_RANGE_WAIT_H

/* Who waits for file locks, and who may try when locks have gone. Pure (theory in range_wait.c). */

#include "base/list.h"
#include "format/range_lock.h"

/* A process, or an open file, of a client. Locks of flock(2) and of fcntl(2) do not know of each
 * other. */
struct range_owner {
    uint64_t session;
    uint64_t id;
    bool flock;
    bool lasts;   /* his locks outlive the session, */
    uint64_t key; /* for those who have the key with this number; else 0 */
};
bool range_owner_is(const struct range_owner *one, const struct range_owner *other);
/* Are the two one lasting owner, in whatever sessions? */
bool range_owner_is_kin(const struct range_owner *one, const struct range_owner *other);

struct range_wait {
    struct list link; /* in the order of their coming */
    uint64_t ino;
    struct range_owner owner;
    struct range_lock range;
    uint64_t blocked; /* the last round in which somebody else had the range */
    bool called;      /* he may try, and has not been refused since */
    bool is_late;     /* that was so at the last range_waits_age */
};

enum { RANGE_WAITS_MAX = 4096 };
struct range_waits {
    struct list list;
    uint32_t count;
    uint64_t rounds;
};

void range_waits_init(struct range_waits *waits);
void range_waits_free(struct range_waits *waits);
/* The owner waits. Who waits already keeps his place. If there are too many, nobody is added: a
 * client asks again by itself, too. True: he was called in vain, so others may be next. */
bool range_waits_add(struct range_waits *waits, uint64_t ino, const struct range_owner *owner,
                     const struct range_lock *range);
/* He waits no more. Harmless if he did not wait. True: he was called, so others may be next. */
bool range_waits_remove(struct range_waits *waits, uint64_t ino, const struct range_owner *owner,
                        const struct range_lock *range);
bool range_waits_any(const struct range_waits *waits, uint64_t ino);
/* Those who were called before the last such call, and have not come, lose their places. fn hears
 * of the inode of each, and must not change the queue. True: others are called still. */
typedef void (*range_late_fn)(void *context, uint64_t ino);
bool range_waits_age(struct range_waits *waits, range_late_fn fn, void *context);

/* A round: begin it, name all holders of locks on the inode, then ask who may try. Between these
 * calls others may change the queue, and may go through rounds of their own. */
uint64_t range_waits_begin(struct range_waits *waits);
void range_waits_hold(struct range_waits *waits, uint64_t round, uint64_t ino,
                      const struct range_owner *holder, const struct range_locks *locks);
/* The strongest mode that one wants of this kind of locks who is not known to be blocked yet. */
uint32_t range_waits_mode(const struct range_waits *waits, uint64_t round, uint64_t ino,
                          bool flock);
/* For a holder who is named in parts: the first byte, from `from` on, that he may keep from one who
 * is not known to be blocked yet. Beyond RANGE_LAST_MAX: there is none. */
uint64_t range_waits_wanted(const struct range_waits *waits, uint64_t round, uint64_t ino,
                            const struct range_owner *holder, uint64_t from);
struct range_call {
    struct range_owner owner;
    struct range_lock range;
};
/* Who is to be called now. Returns their count. With those who were called before and may try
 * still, they are RANGE_CALLS_MAX at most. */
enum { RANGE_CALLS_MAX = 16 };
uint32_t range_waits_end(struct range_waits *waits, uint64_t round, uint64_t ino,
                         struct range_call calls[RANGE_CALLS_MAX]);

#endif

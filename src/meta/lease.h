/* SPDX-License-Identifier: MIT */
#ifndef CFS_META_LEASE_H
#define CFS_META_LEASE_H

/* Which sessions may go on using what they were told of an inode (theory in lease.c). A machine:
 * no I/O, no clock. All times are env_now_ns of the caller. */

#include "base/assert.h"
#include "base/bytes.h"
#include "base/htable.h"
#include "base/list.h"

/* What a change touches: the attributes of an inode, or one name in it. */
struct lease_item {
    uint64_t ino;
    struct slice name; /* empty: the attributes */
    bool data;         /* the file's bytes or size, too */
    bool is_read;      /* only the time of access: holders are told again of a real change */
    uint64_t change;   /* its change number before that; 0: not known */
};

/* What one record changes, and for whom. The names are borrowed. */
enum { LEASE_ITEMS_MAX = 16 };
struct lease_change {
    uint64_t session; /* the client that asked for it; 0: nobody has to know */
    uint64_t written; /* an inode of which another client has the write lease; 0: none */
    /* The change has begun to show, and who was granted something since is told after it. */
    bool shows;
    bool is_alone; /* nobody else can have a lease on any item: none is noted */
    uint32_t count;
    struct lease_item items[LEASE_ITEMS_MAX];
};
static inline void lease_change_add(struct lease_change *change, const struct lease_item *item)
{
    if (change->is_alone)
        return;
    assert(change->count < LEASE_ITEMS_MAX);
    change->items[change->count++] = *item;
}

struct lease_marks {
    struct htable rows; /* struct lease_mark, by key */
    struct list by_age;
};

struct leases {
    struct htable rows; /* struct lease, by inode */
    struct list by_age; /* the same, those that end first in front */
    struct htable told; /* struct lease_told, by item: whose holders know */
    struct list told_by_age;
    struct lease_marks rests; /* by inode */
    struct lease_marks left;  /* by session: its leases that end by that time do not count */
    struct lease_marks away; /* by session: it has lost its connection, and no grant lasts longer */
};

void leases_init(struct leases *leases);
void leases_fini(struct leases *leases);

/* Call this before the inode's rows are read: the session may use what it will be told of them for
 * LEASE_NS (META_LEASE_NS on its own clock). False: it may not, because others change the inode. */
bool lease_grant(struct leases *leases, uint64_t ino, uint64_t session, uint64_t now_ns);

/* The session was told nothing of the inode after all. */
void lease_drop(struct leases *leases, uint64_t ino, uint64_t session);
/* The session uses nothing any more of what it was granted until now. */
void lease_leave(struct leases *leases, uint64_t session, uint64_t now_ns);
/* The session has lost its last connection. */
void lease_away(struct leases *leases, uint64_t session, uint64_t now_ns);
/* When all ends that it was granted before that. 0: it has ended, or the session was never here. */
uint64_t lease_away_end_ns(const struct leases *leases, uint64_t session);
/* May the session still use what it knows of the item? */
bool lease_held(const struct leases *leases, const struct lease_item *item, uint64_t session,
                uint64_t now_ns);
/* Has another session a lease on the inode, or on that name alone (E6)? */
bool lease_held_elsewhere(const struct leases *leases, const struct lease_item *item, uint64_t but,
                          uint64_t now_ns);
/* The session goes on using the item, also if the inode rests. It has made the name by moving
 * another one (E6), or has had the inode by a delegation. */
void lease_keep(struct leases *leases, const struct lease_item *item, uint64_t session,
                uint64_t now_ns);

struct lease_holder {
    uint64_t session;
    uint64_t until_ns;
};
/* The sessions but one that may still use what they know of the item, and were not told that it
 * changes. Returns how many, at most room. */
uint32_t lease_holders(const struct leases *leases, const struct lease_item *item, uint64_t but,
                       uint64_t now_ns, struct lease_holder *holders, uint32_t room);
/* If the session has the only lease on the inode, it may keep reads to itself while a lease lasts
 * that is granted now (accessed.c). False: it may not. */
bool lease_unwatch(struct leases *leases, uint64_t ino, uint64_t session, uint64_t now_ns);
/* May another session do so? Then *ret_reader says which one, and until when. */
bool lease_reader(const struct leases *leases, uint64_t ino, uint64_t but, uint64_t now_ns,
                  struct lease_holder *ret_reader);
/* That one has told of its reads. It keeps the right only if it has got it again meanwhile. */
void lease_reader_told(struct leases *leases, uint64_t ino, const struct lease_holder *reader);
/* No new leases on the inode for a while: it is about to be changed while others look at it. */
void lease_rest(struct leases *leases, uint64_t ino, uint64_t now_ns);
bool lease_rests(const struct leases *leases, uint64_t ino, uint64_t now_ns);
/* All holders but one that lease_holders named at began_ns have been told, or their leases have
 * ended. */
void lease_told(struct leases *leases, const struct lease_item *item, uint64_t but,
                uint64_t began_ns);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_DATA_SNAPSHOTS_H
#define CFS_DATA_SNAPSHOTS_H

/* Which snapshots a group knows, and the moment in which one is taken. Groups of both kinds have
 * these (theory in meta/snapshot.c). */

#include "env/env.h"

struct snapshot_id {
    uint32_t volume;
    uint32_t number; /* in the volume, from 1; later ones are greater */
};

/* All zero: none. */
struct snapshots {
    struct snapshot_id *all; /* ascending */
    uint32_t count;
    uint32_t room;
    struct snapshot_id gone[64]; /* the last ones that were removed */
    uint32_t gone_next;
};
void snapshots_fini(struct snapshots *set);
/* Once, or not any more, however often it is called. */
void snapshots_add(struct snapshots *set, struct snapshot_id id);
void snapshots_remove(struct snapshots *set, struct snapshot_id id);
/* Was it removed a moment ago? Then a late message that begins it must not be heard any more:
 * nobody would ever remove it again. */
bool snapshots_are_gone(const struct snapshots *set, struct snapshot_id id);
bool snapshots_have(const struct snapshots *set, struct snapshot_id id);
/* The volume's newest one; 0: it has none. */
uint32_t snapshots_newest(const struct snapshots *set, uint32_t volume);
/* Does any of the volume see what was born and has ended then (data/past.c)? */
bool snapshots_see(const struct snapshots *set, uint32_t volume, uint32_t born, uint32_t ended);

/* While a snapshot is taken, nothing new begins in its groups. Whoever takes it may die, so that
 * ends by itself. */
struct snapshot_hold {
    uint64_t attempt; /* the last one that has held it; 0: none */
    uint64_t until_ns;
    struct waitq over;
    struct fiber_mutex noting; /* a record about a snapshot is being appended: in order */
};
void snapshot_hold_init(struct snapshot_hold *hold);
/* False: another attempt holds it, or this one did, and something may have changed since. While it
 * holds it, it may call this again: it lasts longer then. */
must_check bool snapshot_hold_begin(struct snapshot_hold *hold, uint64_t attempt, uint32_t ms);
bool snapshot_held_by(const struct snapshot_hold *hold, uint64_t attempt);
/* 0; -ERR_CANCELED: the attempt does not hold it, and nothing changes. */
int snapshot_hold_end(struct snapshot_hold *hold, uint64_t attempt);
/* Wait until nobody holds it, or until the deadline; 0: none. */
may_yield void snapshot_hold_await(struct snapshot_hold *hold, uint64_t deadline_ns);
static inline bool snapshot_holds(const struct snapshot_hold *hold)
{
    return env_now_ns() < hold->until_ns;
}

#endif

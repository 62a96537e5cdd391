/* SPDX-License-Identifier: MIT */
#include "data/snapshots.h"

#include <string.h>

#include "base/assert.h"
#include "base/mem.h"

static uint64_t rank(struct snapshot_id id)
{
    return (uint64_t)id.volume << 32 | id.number;
}

/* The first place whose snapshot is not before that one. */
static uint32_t place_of(const struct snapshots *set, struct snapshot_id id)
{
    uint32_t from = 0, to = set->count;
    while (from < to) {
        uint32_t middle = from + (to - from) / 2;
        if (rank(set->all[middle]) < rank(id))
            from = middle + 1;
        else
            to = middle;
    }
    return from;
}

void snapshots_fini(struct snapshots *set)
{
    mem_free(set->all);
    *set = (struct snapshots){0};
}

bool snapshots_are_gone(const struct snapshots *set, struct snapshot_id id)
{
    for (uint32_t i = 0; i < ARRAY_COUNT(set->gone); i++) {
        if (rank(set->gone[i]) == rank(id))
            return true;
    }
    return false;
}

bool snapshots_have(const struct snapshots *set, struct snapshot_id id)
{
    uint32_t at = place_of(set, id);
    return at < set->count && rank(set->all[at]) == rank(id);
}

void snapshots_add(struct snapshots *set, struct snapshot_id id)
{
    uint32_t at = place_of(set, id);
    assert(id.number > 0);
    if (snapshots_have(set, id))
        return;
    if (set->count == set->room) {
        set->room = MAX(2 * set->room, 8u);
        set->all = mem_realloc(set->all, set->room * sizeof set->all[0]);
    }
    memmove(set->all + at + 1, set->all + at, (set->count - at) * sizeof set->all[0]);
    set->all[at] = id;
    set->count++;
}

void snapshots_remove(struct snapshots *set, struct snapshot_id id)
{
    uint32_t at = place_of(set, id);
    if (!snapshots_are_gone(set, id))
        set->gone[set->gone_next++ % ARRAY_COUNT(set->gone)] = id;
    if (!snapshots_have(set, id))
        return;
    set->count--;
    memmove(set->all + at, set->all + at + 1, (set->count - at) * sizeof set->all[0]);
}

uint32_t snapshots_newest(const struct snapshots *set, uint32_t volume)
{
    if (set->count == 0)
        return 0;
    uint32_t behind = place_of(set, (struct snapshot_id){volume, UINT32_MAX});
    return behind > 0 && set->all[behind - 1].volume == volume ? set->all[behind - 1].number : 0;
}

bool snapshots_see(const struct snapshots *set, uint32_t volume, uint32_t born, uint32_t ended)
{
    uint32_t at = place_of(set, (struct snapshot_id){volume, born + 1});
    return at < set->count && set->all[at].volume == volume && set->all[at].number <= ended;
}

/* ---- the moment ------------------------------------------------------------------------------ */

void snapshot_hold_init(struct snapshot_hold *hold)
{
    hold->attempt = 0;
    hold->until_ns = 0;
    waitq_init(&hold->over);
    fiber_mutex_init(&hold->noting);
}

bool snapshot_hold_begin(struct snapshot_hold *hold, uint64_t attempt, uint32_t ms)
{
    assert(attempt != 0);
    if (snapshot_holds(hold) != (hold->attempt == attempt))
        return false;
    hold->attempt = attempt;
    hold->until_ns = env_now_ns() + ms * NS_PER_MS;
    return true;
}

bool snapshot_held_by(const struct snapshot_hold *hold, uint64_t attempt)
{
    return snapshot_holds(hold) && hold->attempt == attempt;
}

int snapshot_hold_end(struct snapshot_hold *hold, uint64_t attempt)
{
    if (!snapshot_held_by(hold, attempt))
        return -ERR_CANCELED;
    hold->until_ns = 0;
    waitq_wake_all(&hold->over);
    return 0;
}

void snapshot_hold_await(struct snapshot_hold *hold, uint64_t deadline_ns)
{
    while (snapshot_holds(hold) && (deadline_ns == 0 || env_now_ns() < deadline_ns))
        (void)waitq_wait(&hold->over,
                         deadline_ns ? MIN(deadline_ns, hold->until_ns) : hold->until_ns);
}

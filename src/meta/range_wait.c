/* SPDX-License-Identifier: MIT */
/* The queue for file locks.
 *
 * Problem. Many programs may wait for the same bytes of a file. When a lock goes, those that can
 * have theirs now are to try, and no others.
 *
 * Way. First come, first served: from the front of the queue, everybody may try whose range no
 * holder excludes, and nobody in front of him who may try as well. Readers go together, writers one
 * by one. A waiter is called once. He then asks, or loses his place after a while.
 *
 * Limits. The queue gives no locks: the one who was called has to ask, and who asks without having
 * waited may come before him, as on a local file system. Then there is another round: those behind
 * him may want other bytes. */
#include "meta/range_wait.h"

#include "base/mem.h"
#include "base/plant.h"

void range_waits_init(struct range_waits *waits)
{
    *waits = (struct range_waits){0};
    list_init(&waits->list);
}

static void wait_free(struct range_waits *waits, struct range_wait *wait)
{
    list_remove(&wait->link);
    waits->count--;
    mem_free(wait);
}

void range_waits_free(struct range_waits *waits)
{
    while (!list_empty(&waits->list))
        wait_free(waits, list_first(&waits->list, struct range_wait, link));
}

bool range_owner_is(const struct range_owner *one, const struct range_owner *other)
{
    return one->session == other->session && one->id == other->id && one->flock == other->flock &&
           one->lasts == other->lasts && one->key == other->key;
}

bool range_owner_is_kin(const struct range_owner *one, const struct range_owner *other)
{
    return one->lasts && other->lasts && one->id == other->id && one->flock == other->flock &&
           (one->key == other->key || PLANT(META_LOCKS_OF_ANY_KEY));
}

static struct range_wait *wait_find(const struct range_waits *waits, uint64_t ino,
                                    const struct range_owner *owner, const struct range_lock *range)
{
    struct range_wait *wait;
    list_for_each (wait, &waits->list, link) {
        if (wait->ino == ino && range_owner_is(&wait->owner, owner) &&
            wait->range.first == range->first && wait->range.last == range->last &&
            wait->range.mode == range->mode)
            return wait;
    }
    return NULL;
}

bool range_waits_add(struct range_waits *waits, uint64_t ino, const struct range_owner *owner,
                     const struct range_lock *range)
{
    struct range_wait *wait = wait_find(waits, ino, owner, range);
    if (wait) {
        const bool was_called = wait->called;
        wait->called = wait->is_late = false;
        return was_called;
    }
    if (waits->count >= RANGE_WAITS_MAX)
        return false;
    wait = mem_zalloc(sizeof *wait);
    wait->ino = ino;
    wait->owner = *owner;
    wait->range = *range;
    list_push_back(&waits->list, &wait->link);
    waits->count++;
    return false;
}

bool range_waits_remove(struct range_waits *waits, uint64_t ino, const struct range_owner *owner,
                        const struct range_lock *range)
{
    struct range_wait *wait = wait_find(waits, ino, owner, range);
    const bool was_called = wait && wait->called;
    if (wait)
        wait_free(waits, wait);
    return was_called;
}

bool range_waits_any(const struct range_waits *waits, uint64_t ino)
{
    const struct range_wait *wait;
    list_for_each (wait, &waits->list, link) {
        if (wait->ino == ino)
            return true;
    }
    return false;
}

bool range_waits_age(struct range_waits *waits, range_late_fn fn, void *context)
{
    struct range_wait *wait, *after;
    bool any = false;
    list_for_each_safe (wait, after, &waits->list, link) {
        const uint64_t ino = wait->ino;
        if (wait->is_late) {
            wait_free(waits, wait);
            fn(context, ino);
        } else if (wait->called) {
            any = wait->is_late = true;
        }
    }
    return any;
}

uint64_t range_waits_begin(struct range_waits *waits)
{
    return ++waits->rounds;
}

static bool may_block(const struct range_wait *wait, uint64_t ino, const struct range_owner *holder)
{
    return wait->ino == ino && wait->owner.flock == holder->flock &&
           !range_owner_is(&wait->owner, holder) && !range_owner_is_kin(&wait->owner, holder);
}

void range_waits_hold(struct range_waits *waits, uint64_t round, uint64_t ino,
                      const struct range_owner *holder, const struct range_locks *locks)
{
    struct range_wait *wait;
    list_for_each (wait, &waits->list, link) {
        if (may_block(wait, ino, holder) &&
            range_locks_against(locks->list, locks->count, &wait->range))
            wait->blocked = MAX(wait->blocked, round); /* rounds may overlap */
    }
}

uint32_t range_waits_mode(const struct range_waits *waits, uint64_t round, uint64_t ino, bool flock)
{
    const struct range_wait *wait;
    uint32_t mode = RANGE_FREE;
    list_for_each (wait, &waits->list, link) {
        if (wait->ino == ino && wait->owner.flock == flock && wait->blocked < round)
            mode = MAX(mode, wait->range.mode);
    }
    return mode;
}

uint64_t range_waits_wanted(const struct range_waits *waits, uint64_t round, uint64_t ino,
                            const struct range_owner *holder, uint64_t from)
{
    const struct range_wait *wait;
    uint64_t first = UINT64_MAX;
    list_for_each (wait, &waits->list, link) {
        if (may_block(wait, ino, holder) && wait->blocked < round && wait->range.last >= from)
            first = MIN(first, MAX(wait->range.first, from));
    }
    return first;
}

static bool excluded(const struct range_call *calls, uint32_t count, const struct range_wait *wait)
{
    for (uint32_t i = 0; i < count; i++) {
        if (calls[i].owner.flock == wait->owner.flock &&
            !range_owner_is(&calls[i].owner, &wait->owner) &&
            range_lock_excludes(&calls[i].range, &wait->range))
            return true;
    }
    return false;
}

uint32_t range_waits_end(struct range_waits *waits, uint64_t round, uint64_t ino,
                         struct range_call calls[RANGE_CALLS_MAX])
{
    struct range_call chosen[RANGE_CALLS_MAX];
    struct range_wait *wait;
    uint32_t chosen_count = 0, count = 0;
    list_for_each (wait, &waits->list, link) {
        if (chosen_count == RANGE_CALLS_MAX)
            break;
        if (wait->ino != ino || wait->blocked >= round || excluded(chosen, chosen_count, wait))
            continue;
        const struct range_call call = {wait->owner, wait->range};
        chosen[chosen_count++] = call;
        if (!wait->called)
            calls[count++] = call;
        wait->called = true;
    }
    return count;
}

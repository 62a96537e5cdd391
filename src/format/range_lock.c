/* SPDX-License-Identifier: MIT */
/* Locked ranges of one owner.
 *
 * Problem. fcntl(2) locks bytes: a new lock replaces what the same owner had there, so it may split
 * an old range, shorten it, or join it with another one.
 *
 * Way. The new list is the parts of old ranges in front of the new one, then the new one, then the
 * parts behind it. Ranges that touch and have the same mode are joined while the list is made.
 *
 *     old   |--shared--|     |-exclusive-|
 *     set         |==exclusive==|
 *     new   |-sh-|===exclusive==========|                                                       */
#include "format/range_lock.h"

#include <errno.h>
#include <string.h>

#include "base/assert.h"
#include "base/hash.h"

bool range_lock_is_valid(const struct range_lock *range)
{
    return range->first <= range->last && range->last <= RANGE_LAST_MAX &&
           range->mode <= RANGE_EXCLUSIVE && range->zero == 0;
}

bool range_locks_are_valid(const struct range_lock *list, uint32_t count)
{
    if (count > RANGE_LOCKS_MAX)
        return false;
    for (uint32_t i = 0; i < count; i++) {
        const struct range_lock *before = i > 0 ? &list[i - 1] : NULL;
        if (!range_lock_is_valid(&list[i]) || list[i].mode == RANGE_FREE)
            return false;
        if (before && (before->last >= list[i].first ||
                       (before->last + 1 == list[i].first && before->mode == list[i].mode)))
            return false;
    }
    return true;
}

struct making {
    uint32_t count;
    struct range_lock *list;
};

static void add(struct making *making, uint64_t first, uint64_t last, uint32_t mode)
{
    struct range_lock *before = making->count ? &making->list[making->count - 1] : NULL;
    if (mode == RANGE_FREE)
        return;
    if (before && before->mode == mode && before->last + 1 == first) {
        before->last = last;
        return;
    }
    making->list[making->count++] = (struct range_lock){first, last, mode, 0};
}

uint32_t range_list_set(const struct range_lock *list, uint32_t count,
                        const struct range_lock *range, struct range_lock *ret_list)
{
    struct making making = {.list = ret_list};
    uint32_t i = 0;
    assert(range_lock_is_valid(range));
    for (; i < count && list[i].first < range->first; i++) {
        const struct range_lock *old = &list[i];
        add(&making, old->first, MIN(old->last, range->first - 1), old->mode);
        if (old->last > range->last)
            break; /* it goes on behind the new one */
    }
    add(&making, range->first, range->last, range->mode);
    for (; i < count; i++) {
        const struct range_lock *old = &list[i];
        if (old->last > range->last)
            add(&making, MAX(old->first, range->last + 1), old->last, old->mode);
    }
    return making.count;
}

int range_locks_set(struct range_locks *locks, const struct range_lock *range)
{
    struct range_lock list[RANGE_LOCKS_MAX + RANGE_SET_ADDS];
    const uint32_t count = range_list_set(locks->list, locks->count, range, list);
    if (count > RANGE_LOCKS_MAX)
        return -ENOLCK;
    locks->count = count;
    memcpy(locks->list, list, count * sizeof list[0]);
    return 0;
}

bool range_lock_excludes(const struct range_lock *one, const struct range_lock *other)
{
    bool overlap = one->first <= other->last && other->first <= one->last;
    bool exclusive = one->mode == RANGE_EXCLUSIVE || other->mode == RANGE_EXCLUSIVE;
    return overlap && exclusive && one->mode != RANGE_FREE && other->mode != RANGE_FREE;
}

const struct range_lock *range_locks_against(const struct range_lock *list, uint32_t count,
                                             const struct range_lock *range)
{
    for (uint32_t i = 0; i < count; i++) {
        if (range_lock_excludes(&list[i], range))
            return &list[i];
    }
    return NULL;
}

uint64_t range_locks_digest(const struct range_lock *list, uint32_t count)
{
    return count ? hash_bytes(list, count * sizeof *list, 0) | 1 : 0;
}

uint64_t range_lock_hash(const struct range_lock *range)
{
    return hash_bytes(range, sizeof *range, 0);
}

uint32_t range_lock_mark(const struct range_lock *range)
{
    return (uint32_t)range_locks_digest(range, 1);
}

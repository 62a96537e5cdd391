/* SPDX-License-Identifier: MIT */
/* Goal: file locks exclude each other, split and join as fcntl(2) says, and those who wait are
 * called in the order of their coming.
 * Method: random requests of a few owners on a short file, compared with a model that has a mode
 * for each byte and owner, and an array for the queue. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/random.h"
#include "meta/range_wait.h"

enum { BYTES = 20, OWNERS = 6, STEPS = 60000, QUEUE = 64, INO = 7 };

struct waiting {
    uint32_t owner;
    struct range_lock range;
    bool called;
};

static struct {
    struct random random;
    uint8_t modes[OWNERS][BYTES]; /* the model */
    struct waiting queue[QUEUE];
    uint32_t queued;
    struct range_locks locks[OWNERS]; /* the real ones */
    struct range_waits waits;
    uint64_t refused;
    uint64_t called;
} test;

/* Two of each session; the last two use flock. */
static struct range_owner owner_of(uint32_t index)
{
    return (struct range_owner){.session = 1 + index / 2, .id = index % 2, .flock = index >= 4};
}

static bool same_kind(uint32_t one, uint32_t other)
{
    return owner_of(one).flock == owner_of(other).flock;
}

static bool clash(uint8_t one, uint8_t other)
{
    return one && other && (one == RANGE_EXCLUSIVE || other == RANGE_EXCLUSIVE);
}

static bool model_allows(uint32_t owner, const struct range_lock *range)
{
    for (uint32_t other = 0; other < OWNERS; other++) {
        for (uint64_t at = range->first; at <= range->last; at++) {
            if (other != owner && same_kind(owner, other) &&
                clash((uint8_t)range->mode, test.modes[other][at]))
                return false;
        }
    }
    return true;
}

static bool real_allows(uint32_t owner, const struct range_lock *range)
{
    for (uint32_t other = 0; other < OWNERS; other++) {
        if (other != owner && same_kind(owner, other) &&
            range_locks_against(test.locks[other].list, test.locks[other].count, range))
            return false;
    }
    return true;
}

static void compare(uint32_t owner)
{
    const struct range_locks *locks = &test.locks[owner];
    uint8_t modes[BYTES] = {0};
    assert_true(range_locks_are_valid(locks->list, locks->count));
    for (uint32_t i = 0; i < locks->count; i++) {
        for (uint64_t at = locks->list[i].first; at <= locks->list[i].last; at++)
            modes[at] = (uint8_t)locks->list[i].mode;
    }
    assert_memory_equal(modes, test.modes[owner], BYTES);
    assert_true((range_locks_digest(locks->list, locks->count) == 0) == (locks->count == 0));
}

static void set(uint32_t owner, const struct range_lock *range)
{
    assert_int_equal(range_locks_set(&test.locks[owner], range), 0);
    for (uint64_t at = range->first; at <= range->last; at++)
        test.modes[owner][at] = (uint8_t)range->mode;
    compare(owner);
}

static void leave(uint32_t index)
{
    const struct range_owner owner = owner_of(test.queue[index].owner);
    range_waits_remove(&test.waits, INO, &owner, &test.queue[index].range);
    test.queued--;
    for (uint32_t i = index; i < test.queued; i++)
        test.queue[i] = test.queue[i + 1];
}

static bool same_range(const struct range_lock *one, const struct range_lock *other)
{
    return one->first == other->first && one->last == other->last && one->mode == other->mode;
}

static void wait_for(uint32_t owner, const struct range_lock *range)
{
    const struct range_owner real = owner_of(owner);
    range_waits_add(&test.waits, INO, &real, range);
    for (uint32_t i = 0; i < test.queued; i++) {
        if (test.queue[i].owner == owner && same_range(&test.queue[i].range, range)) {
            test.queue[i].called = false;
            return; /* he keeps his place */
        }
    }
    test.queue[test.queued++] = (struct waiting){owner, *range, false};
    if (test.queued == QUEUE)
        leave((uint32_t)random_below(&test.random, QUEUE));
}

/* Who may try, by the model: nobody has the bytes, nor does one who was called before him. */
static uint32_t model_calls(uint32_t calls[QUEUE])
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < test.queued && count < RANGE_CALLS_MAX; i++) {
        const struct waiting *wait = &test.queue[i];
        bool allowed = model_allows(wait->owner, &wait->range);
        for (uint32_t j = 0; j < count; j++) {
            const struct waiting *before = &test.queue[calls[j]];
            bool apart = before->range.last < wait->range.first ||
                         wait->range.last < before->range.first || before->owner == wait->owner ||
                         !same_kind(before->owner, wait->owner);
            allowed &= apart || !clash((uint8_t)before->range.mode, (uint8_t)wait->range.mode);
        }
        if (allowed)
            calls[count++] = i;
    }
    return count;
}

static void call(void)
{
    struct range_call calls[RANGE_CALLS_MAX];
    uint32_t expected[QUEUE], wanted = model_calls(expected), seen = 0;
    uint64_t round = range_waits_begin(&test.waits);
    for (uint32_t i = 0; i < OWNERS; i++) {
        const struct range_owner owner = owner_of(i);
        range_waits_hold(&test.waits, round, INO, &owner, &test.locks[i]);
        range_waits_hold(&test.waits, round, INO + 1, &owner, &test.locks[i]);
    }
    const uint32_t count = range_waits_end(&test.waits, round, INO, calls);
    for (uint32_t i = 0; i < wanted; i++) {
        struct waiting *wait = &test.queue[expected[i]];
        const struct range_owner owner = owner_of(wait->owner);
        if (wait->called)
            continue; /* only once */
        wait->called = true;
        assert_true(seen < count && range_owner_is(&calls[seen].owner, &owner));
        assert_true(same_range(&calls[seen++].range, &wait->range));
    }
    assert_int_equal(seen, count);
    test.called += count;
    while (wanted > 0 && random_below(&test.random, 4)) { /* some come, and some do not */
        struct waiting wait = test.queue[expected[--wanted]];
        leave(expected[wanted]);
        if (model_allows(wait.owner, &wait.range))
            set(wait.owner, &wait.range);
    }
}

static void step(void)
{
    uint32_t owner = (uint32_t)random_below(&test.random, OWNERS);
    struct range_lock range = {.first = random_below(&test.random, BYTES)};
    range.last = range.first + random_below(&test.random, BYTES - range.first);
    range.mode = (uint32_t)random_below(&test.random, 3);
    bool allowed = model_allows(owner, &range);
    assert_int_equal(real_allows(owner, &range), allowed);
    if (allowed) {
        set(owner, &range);
    } else {
        test.refused++;
        wait_for(owner, &range);
    }
    if (range.mode != RANGE_EXCLUSIVE)
        call();
}

static void against_model(void **state)
{
    (void)state;
    random_init(&test.random, 3);
    range_waits_init(&test.waits);
    for (uint32_t i = 0; i < STEPS; i++)
        step();
    assert_int_equal(test.waits.count, test.queued);
    range_waits_free(&test.waits);
    assert_true(test.refused > STEPS / 20 && test.called > STEPS / 20);
}

static void limits(void **state)
{
    (void)state;
    static struct range_locks locks;
    struct range_lock range = {.mode = RANGE_SHARED};
    for (uint32_t i = 0; i < RANGE_LOCKS_MAX; i++) {
        range.first = range.last = 2ull * i;
        assert_int_equal(range_locks_set(&locks, &range), 0);
    }
    range.first = range.last = RANGE_LAST_MAX;
    assert_int_equal(range_locks_set(&locks, &range), -ENOLCK);
    assert_int_equal(locks.count, RANGE_LOCKS_MAX);
    range = (struct range_lock){1, RANGE_LAST_MAX, RANGE_EXCLUSIVE, 0};
    assert_int_equal(range_locks_set(&locks, &range), 0);
    assert_int_equal(locks.count, 2);
    range = (struct range_lock){0, RANGE_LAST_MAX, RANGE_FREE, 0};
    assert_int_equal(range_locks_set(&locks, &range), 0);
    assert_int_equal(locks.count, 0);
    const struct range_lock wrong[] = {
        {2, 1, RANGE_SHARED, 0}, {0, RANGE_LAST_MAX + 1, RANGE_SHARED, 0}, {0, 1, 3, 0}};
    for (uint32_t i = 0; i < ARRAY_COUNT(wrong); i++)
        assert_false(range_lock_is_valid(&wrong[i]));
    const struct range_lock joined[] = {{0, 1, RANGE_SHARED, 0}, {2, 3, RANGE_SHARED, 0}};
    assert_false(range_locks_are_valid(joined, 2));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(against_model),
        cmocka_unit_test(limits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}

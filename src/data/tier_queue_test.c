/* SPDX-License-Identifier: MIT */
/* Goal: the oldest packs go first, and packs that fail each time keep no others waiting.
 * Method: rounds over packs of which many have the same rank. */
#include "data/tier_queue.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

enum { BAD = TIER_QUEUE_MAX + 10, PACKS = 3 * TIER_QUEUE_MAX + 10, SAME_RANK = 100 };

struct world {
    struct tier_queue queue;
    bool done[PACKS];
    uint32_t done_count;
};

static void look(struct world *world)
{
    tier_queue_open(&world->queue);
    for (uint32_t pack = PACKS; pack-- > 0;) {
        if (!world->done[pack])
            tier_queue_add(&world->queue, (struct tier_entry){pack / SAME_RANK, pack, 1});
    }
    tier_queue_close(&world->queue);
}

/* The first `bad` packs fail. Returns the first pack of the round. */
static uint64_t play_round(struct world *world, uint32_t bad)
{
    struct tier_entry entry;
    uint64_t first = PACKS;
    look(world);
    while (tier_queue_take(&world->queue, &entry)) {
        first = first == PACKS ? entry.pack : first;
        if (entry.pack < bad)
            tier_queue_failed(&world->queue, false);
        world->done[entry.pack] = entry.pack >= bad;
        world->done_count += entry.pack >= bad;
    }
    return first;
}

static void failing_packs_keep_no_others_waiting(void **state)
{
    struct world world = {0};
    for (uint32_t round = 0; round < 4; round++)
        assert_int_equal(play_round(&world, BAD), round * TIER_QUEUE_MAX);
    assert_int_equal(world.done_count, PACKS - BAD);
    assert_int_equal(play_round(&world, 0), 0); /* they are tried again */
    assert_int_equal(play_round(&world, 0), TIER_QUEUE_MAX);
    assert_int_equal(world.done_count, PACKS);
}

static void the_oldest_is_first_after_an_outage(void **state)
{
    struct world world = {0};
    struct tier_entry entry;
    (void)play_round(&world, BAD);
    look(&world);
    assert_true(tier_queue_take(&world.queue, &entry));
    tier_queue_failed(&world.queue, true);
    assert_false(tier_queue_take(&world.queue, &entry));
    assert_int_equal(play_round(&world, 0), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(failing_packs_keep_no_others_waiting),
        cmocka_unit_test(the_oldest_is_first_after_an_outage),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}

/* SPDX-License-Identifier: MIT */
/* Goal: a set of snapshots answers as a plain list of them would.
 * Method: snapshots of three volumes come and go at random; every answer is compared. */
#include "data/snapshots.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/random.h"

enum { VOLUMES = 3, NUMBERS = 20, STEPS = 20000 };

static void answers_like_a_list(void **state)
{
    (void)state;
    bool there[VOLUMES][NUMBERS + 1] = {{false}};
    struct snapshots set = {0};
    struct random random;
    random_init(&random, 5);
    for (uint32_t step = 0; step < STEPS; step++) {
        uint32_t volume = (uint32_t)random_below(&random, VOLUMES);
        uint32_t number = 1 + (uint32_t)random_below(&random, NUMBERS);
        uint32_t born = (uint32_t)random_below(&random, NUMBERS), newest = 0;
        uint32_t ended = born + (uint32_t)random_below(&random, NUMBERS - born + 1);
        const struct snapshot_id id = {volume, number};
        bool seen = false;
        there[volume][number] = random_below(&random, 5) < 2;
        if (there[volume][number])
            snapshots_add(&set, id);
        else
            snapshots_remove(&set, id);
        if (!there[volume][number])
            assert_true(snapshots_are_gone(&set, id));
        for (uint32_t i = 1; i <= NUMBERS; i++) {
            assert_int_equal(snapshots_have(&set, (struct snapshot_id){volume, i}),
                             there[volume][i]);
            newest = there[volume][i] ? i : newest;
            seen |= there[volume][i] && born < i && i <= ended;
        }
        assert_int_equal(snapshots_newest(&set, volume), newest);
        assert_int_equal(snapshots_see(&set, volume, born, ended), seen);
    }
    snapshots_fini(&set);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(answers_like_a_list),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}

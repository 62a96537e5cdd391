/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_DISK_TEST_UTIL_H
#define CFS_ENV_DISK_TEST_UTIL_H

/* A simulated node with one disk, and a fiber that uses the disk. */

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "env/sim.h"

struct world {
    struct sim *sim;
    struct sim_node *node;
    struct disk *disk;
    fiber_fn body;
    bool done;
    int failed_line;
    /* for tests of the cipher */
    int opened; /* the result of disk_cipher_open */
    bool plain;
};

#define CHECK(world, condition)                                                                    \
    do {                                                                                           \
        if (!(condition) && (world)->failed_line == 0)                                             \
            (world)->failed_line = __LINE__;                                                       \
    } while (0)

/* The test defines this. It opens the disk, calls world->body and sets world->done. */
static void main_fiber(void *arg);

static inline bool finished(void *arg)
{
    return ((struct world *)arg)->done;
}

/* In a fiber, with the disk open. */
static inline void run(struct world *world, fiber_fn body)
{
    world->body = body;
    world->done = false;
    reactor_spawn(sim_node_reactor(world->node), "test", main_fiber, world);
    bool done = sim_run_until(world->sim, finished, world, sim_now_ns(world->sim) + 100 * NS_PER_S);
    assert_true(done);
    assert_int_equal(world->failed_line, 0);
}

#endif

/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_KILL_TEST_UTIL_H
#define CFS_FRONT_FUSE_KILL_TEST_UTIL_H

/* For tests whose daemon runs on fake servers, and is killed. */

#include <sys/mman.h>

#include "client/fake_server_test.h"
#include "front/fuse/keep.h"

static void drop_nothing(struct buf *buf)
{
}

/* Kill the daemon that has this keep. The next one runs the fiber. */
static void kill_and_start(struct fuse_keep *old, fiber_fn next)
{
    sim_node_crash(fake.client_node);
    for (uint32_t i = 0; i < KEEP_REQUESTS; i++) /* its memory is no longer its own */
        old->bufs[i].drop = drop_nothing;
    munmap(old->memory, sizeof *old->memory);
    sim_node_restart(fake.client_node);
    reactor_spawn(sim_node_reactor(fake.client_node), "daemon", next, NULL);
}

#endif

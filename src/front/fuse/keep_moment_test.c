/* SPDX-License-Identifier: MIT */
/* Goal: a program does not notice if the daemon dies between two steps of its request.
 * Method: one program on the kernel of keep_test_util.h. Its request is held at the step, and the
 * daemon is killed there. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/wait.h>

#include "front/fuse/keep_test_util.h"

#define PART(thing) ((struct part){&(thing), sizeof(thing)})
#define NONE        ((struct part){0})
#define SOON_NS     (10 * NS_PER_MS)

static struct program *const program = &kernel.programs[0];

/* The result of the request that is under way, at the moment of its answer. */
static int await(void)
{
    assert_true(sim_run_until(fake.sim, all_over, NULL, sim_now_ns(fake.sim) + 10 * NS_PER_S));
    return kernel.error;
}

static int result_of(uint32_t opcode, struct part in, struct part rest)
{
    (void)call(opcode, in, rest, 0);
    return await();
}

/* ---- errors ---------------------------------------------------------------------------------- */

/* A close has heard of a lost write, and waits for its locks to end. */
static void error_of_close(void **state)
{
    static const uint8_t line[LONG_BYTES];
    const uint64_t fh = start_with_file(1);
    const struct fuse_lk_in lock = {.fh = fh, .owner = 1, .lk = {0, 9, F_WRLCK, 1}};
    const struct fuse_write_in write = {.fh = fh, .size = sizeof line};
    const struct fuse_flush_in flush = {.fh = fh, .lock_owner = 1};
    sim_run_for(fake.sim, NS_PER_S);
    assert_int_equal(result_of(FUSE_SETLK, PART(lock), NONE), 0);
    fake.faults[RPC_OBJ_WRITE] = (struct fake_fault){.count = 1, .error = -ENOSPC};
    assert_int_equal(result_of(FUSE_WRITE, PART(write), PART(line)), 0);
    sim_run_for(fake.sim, NS_PER_S);
    sim_pause(fake.server[0], true);
    assert_false(call(FUSE_FLUSH, PART(flush), NONE, SOON_NS));
    kill_daemon();
    sim_pause(fake.server[0], false);
    assert_int_equal(await(), -ENOSPC);
    assert_int_equal(result_of(FUSE_FLUSH, PART(flush), NONE), 0);
    world_end();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(error_of_close),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}

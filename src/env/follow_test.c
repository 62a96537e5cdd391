/* SPDX-License-Identifier: MIT */
/* Goal: a stream of small requests binds the server to the caller's core, and its end undoes that.
 * Method: the test's thread is both server and caller, on the real scheduler. Without the right, or
 * with one core, it shows that nothing changes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <sched.h>
#include <semaphore.h>
#include <unistd.h>

#include "env/follow.h"
#include "env/linux.h"

#define PATIENCE_NS (30 * NS_PER_S)
#define NEVER_NS    (100 * NS_PER_MS)

static struct follow *follow;

static int core_count(pid_t thread)
{
    cpu_set_t cores;
    assert_int_equal(sched_getaffinity(thread, sizeof cores, &cores), 0);
    return CPU_COUNT(&cores);
}

static bool is_bound(pid_t thread)
{
    return sched_getscheduler(thread) == SCHED_IDLE && core_count(thread) == 1;
}

static bool set_policy(int policy)
{
    return sched_setscheduler(0, policy, &(struct sched_param){0}) == 0;
}

static void try_policies(void *ret_may)
{
    *(bool *)ret_may = set_policy(SCHED_IDLE) && set_policy(SCHED_OTHER);
}

static bool may_follow(void)
{
    struct linux_thread *thread;
    bool may;
    assert_int_equal(linux_thread_start("try", try_policies, &may, &thread), 0);
    linux_thread_join(thread);
    return may && core_count(0) > 1 && sched_getscheduler(0) == SCHED_OTHER;
}

/* Requests come from so many callers in turns. True: the server was bound within that time. */
static bool stream_binds(uint32_t callers, bool is_small, uint64_t ns)
{
    const uint32_t threads[] = {(uint32_t)gettid(), (uint32_t)getppid()};
    const uint64_t end_ns = linux_now_ns() + ns;
    for (uint32_t i = 0; linux_now_ns() < end_ns; i++) {
        follow_note(follow, threads[i % callers], is_small);
        if (is_bound(0))
            return true;
    }
    return false;
}

static void await_release(pid_t thread, int cores)
{
    const uint64_t end_ns = linux_now_ns() + PATIENCE_NS;
    while (sched_getscheduler(thread) != SCHED_OTHER || core_count(thread) != cores)
        assert_true(linux_now_ns() < end_ns);
}

struct heir {
    pid_t thread;
    bool was_bound;
    sem_t begun;
    sem_t may_end;
};

static void heir_main(void *arg)
{
    struct heir *heir = arg;
    heir->thread = gettid();
    heir->was_bound = sched_getscheduler(0) == SCHED_IDLE;
    sem_post(&heir->begun);
    while (sem_wait(&heir->may_end) < 0)
        continue;
}

/* F5. True: the new thread had inherited the policy. */
static bool heir_is_released(int cores)
{
    struct linux_thread *thread;
    struct heir heir;
    sem_init(&heir.begun, 0, 0);
    sem_init(&heir.may_end, 0, 0);
    assert_true(stream_binds(1, true, PATIENCE_NS));
    assert_int_equal(linux_thread_start("heir", heir_main, &heir, &thread), 0);
    while (sem_wait(&heir.begun) < 0)
        continue;
    await_release(0, cores);
    await_release(heir.thread, cores);
    sem_post(&heir.may_end);
    linux_thread_join(thread);
    return heir.was_bound;
}

static void stream_binds_until_it_ends(void **state)
{
    const int cores = core_count(0);
    const uint64_t end_ns = linux_now_ns() + NS_PER_S;
    const bool may = may_follow();
    if (!may)
        assert_false(stream_binds(1, true, NEVER_NS));
    while (may && !heir_is_released(cores) && linux_now_ns() < end_ns)
        continue; /* on a busy machine, the tick may end first each time */
    assert_int_equal(core_count(0), cores);
}

static void others_bind_nothing(void **state)
{
    assert_false(stream_binds(2, true, NEVER_NS));
    assert_false(stream_binds(1, false, NEVER_NS));
}

/* F4 */
static void chosen_policy_stays(void **state)
{
    const int before = sched_getscheduler(0),
              policy = set_policy(SCHED_BATCH) ? SCHED_BATCH : SCHED_IDLE;
    assert_false(stream_binds(1, true, NEVER_NS));
    assert_int_equal(sched_getscheduler(0), policy);
    assert_true(set_policy(before));
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(others_bind_nothing),
                                       cmocka_unit_test(chosen_policy_stays),
                                       cmocka_unit_test(stream_binds_until_it_ends)};
    follow = follow_new();
    if (is_bound(0))
        return 77; /* skipped: whoever has started us has done that */
    return cmocka_run_group_tests(tests, NULL, NULL);
}

/* SPDX-License-Identifier: MIT */
/* Goal: the guard of linux/linux_follow.c pauses after short streams (F3), reads nothing that can
 * block while the server can starve (F1), and looks twice for heirs (F5).
 * Method: the server is a thread that only sleeps, so a busy machine cannot starve it. The test's
 * thread notes the requests in its place. The linker sends two calls of the guard through here.
 * Without the right to follow, or with one core, the test is skipped. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <errno.h>
#include <sched.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "env/follow.h"
#include "env/linux.h"

#define PATIENCE_NS (30 * NS_PER_S)

static struct {
    struct follow *follow; /* NULL: the server may not follow */
    pid_t server;
    sem_t begun;
    atomic_uint looks;      /* whether the caller has moved, */
    atomic_uint idle_looks; /* and those while the server had SCHED_IDLE */
    atomic_bool may_block;  /* the guard has asked for the caller's core then */
    atomic_bool wants_heir;
} test;

static bool set_policy(pid_t thread, int policy)
{
    return sched_setscheduler(thread, policy, &(struct sched_param){0}) == 0;
}

static bool is_idle(void)
{
    return sched_getscheduler(test.server) == SCHED_IDLE;
}

size_t __real_small_file_read(const char *path, char *text, size_t room);
size_t __wrap_small_file_read(const char *path, char *text, size_t room);
int __real_sem_clockwait(sem_t *sem, clockid_t clock, const struct timespec *end);
int __wrap_sem_clockwait(sem_t *sem, clockid_t clock, const struct timespec *end);

/* The caller seems to move at each third look. */
size_t __wrap_small_file_read(const char *path, char *text, size_t room)
{
    if (strstr(path, "/sched")) {
        test.idle_looks += is_idle();
        return (size_t)snprintf(text, room, "\nse.nr_migrations : %u\n", test.looks++ / 3);
    }
    if (strstr(path, "/stat") && is_idle())
        test.may_block = true;
    return __real_small_file_read(path, text, room);
}

/* The guard has had its first look. A thread with SCHED_IDLE turns up, and the wait is over. */
int __wrap_sem_clockwait(sem_t *sem, clockid_t clock, const struct timespec *end)
{
    if (!test.wants_heir || !set_policy(test.server, SCHED_IDLE))
        return __real_sem_clockwait(sem, clock, end);
    test.wants_heir = false;
    errno = ETIMEDOUT;
    return -1;
}

static void server_main(void *arg)
{
    cpu_set_t cores;
    test.server = gettid();
    if (sched_getscheduler(0) == SCHED_OTHER && sched_getaffinity(0, sizeof cores, &cores) == 0 &&
        CPU_COUNT(&cores) > 1 && set_policy(0, SCHED_IDLE) && set_policy(0, SCHED_OTHER))
        test.follow = follow_new();
    sem_post(&test.begun);
    for (;;)
        pause();
}

static void request(void)
{
    follow_note(test.follow, (uint32_t)gettid(), true);
}

static void stream_begins(void)
{
    for (const uint64_t end_ns = linux_now_ns() + PATIENCE_NS; !is_idle(); request())
        assert_true(linux_now_ns() < end_ns);
}

static void await_release(void)
{
    for (const uint64_t end_ns = linux_now_ns() + PATIENCE_NS; is_idle();)
        assert_true(linux_now_ns() < end_ns);
}

/* F3. The pauses between six streams have 4, 12, 28, 60 and 124 ms. Load only makes them longer. */
static void short_streams_come_ever_more_rarely(void **state)
{
    const uint64_t began_ns = linux_now_ns();
    for (uint32_t streams = 0; streams < 6; streams++) {
        stream_begins();
        await_release();
    }
    assert_true(linux_now_ns() - began_ns >= 228 * NS_PER_MS);
}

/* F1. On a very busy machine, each stream may end with its first tick. */
static void guard_asks_for_no_core_while_the_server_is_idle(void **state)
{
    const uint64_t end_ns = linux_now_ns() + NS_PER_S;
    while (test.idle_looks < 12 && linux_now_ns() < end_ns)
        request();
    await_release();
    assert_false(test.may_block);
}

/* F5 */
static void late_heir_is_released(void **state)
{
    const uint64_t end_ns = linux_now_ns() + PATIENCE_NS;
    for (test.wants_heir = true; test.wants_heir;) { /* the end of a stream clears it */
        assert_true(linux_now_ns() < end_ns);
        if (!is_idle())
            request();
    }
    await_release();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(short_streams_come_ever_more_rarely),
        cmocka_unit_test(guard_asks_for_no_core_while_the_server_is_idle),
        cmocka_unit_test(late_heir_is_released)};
    struct linux_thread *server;
    if (sem_init(&test.begun, 0, 0) < 0 ||
        linux_thread_start("server", server_main, NULL, &server) < 0)
        return 1;
    while (sem_wait(&test.begun) < 0)
        continue;
    return test.follow ? cmocka_run_group_tests(tests, NULL, NULL) : 77; /* skipped */
}

/* SPDX-License-Identifier: MIT */
/* Goal: the mount sees whether a program that waits for an answer is at a rename. It tells
 * programs from its notifier.
 * Method: a child waits in open(2) of a FIFO, and is gone then. Another one computes for a while
 * before it sleeps. */
#include <fcntl.h>
#include <grp.h>
#include <sched.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include <cmocka.h>

#include "env/linux.h"
#include "front/fuse/aside.h"
#include "front/fuse/patience.h"

#define PATIENCE_S 60
#define COMPUTES   (CLOCKS_PER_SEC / 1000)

static struct fuse_device device;

static void test_renames(void)
{
    char dir[] = "/tmp/claudefs-caller-XXXXXX", path[64];
    assert_non_null(mkdtemp(dir));
    snprintf(path, sizeof path, "%s/fifo", dir);
    assert_int_equal(mkfifo(path, 0600), 0);
    pid_t child = fork();
    if (child == 0)
        _exit(open(path, O_RDONLY) < 0);
    struct fuse_request request = {.head.pid = (uint32_t)child};
    time_t end = time(NULL) + PATIENCE_S; /* the child comes to the call in its own time */
    while (fuse_thread_renames(&request) && time(NULL) < end)
        fiber_sleep(NS_PER_MS);
    assert_false(fuse_thread_renames(&request));
    request.replied = true; /* then it may be at an exec, and /proc is not read */
    assert_int_equal(fuse_caller_call(&request), -1);
    request.replied = false;
    kill(child, SIGKILL);
    assert_int_equal(waitpid(child, NULL, 0), child);
    assert_true(fuse_thread_renames(&request)); /* nobody knows what it did */
    unlink(path);
    rmdir(dir);
}

/* A child waits in pwritev2(2) of a full pipe, at once or after it has computed for some
 * milliseconds. */
static bool appends_with(int flags, bool computes)
{
    int ends[2];
    char page[4096] = "";
    struct iovec part = {page, sizeof page};
    assert_int_equal(pipe(ends), 0);
    int room = fcntl(ends[1], F_GETPIPE_SZ);
    for (int done = 0; done < room; done += (int)sizeof page)
        assert_int_equal(write(ends[1], page, sizeof page), sizeof page);
    pid_t child = fork();
    if (child == 0) {
        clock_t computed = clock();
        while (computes && clock() < computed + COMPUTES)
            ;
        _exit(pwritev2(ends[1], &part, 1, -1, flags) < 0);
    }
    struct fuse_request request = {.head.pid = (uint32_t)child, .device = &device};
    time_t end = time(NULL) + PATIENCE_S;
    while (!computes && fuse_caller_call(&request) != SYS_pwritev2 && time(NULL) < end)
        fiber_sleep(NS_PER_MS);
    bool appends = fuse_caller_write(&request, true).flags == RWF_APPEND;
    kill(child, SIGKILL);
    assert_int_equal(waitpid(child, NULL, 0), child);
    close(ends[0]);
    close(ends[1]);
    return appends;
}

static void test_appends(void)
{
    assert_true(appends_with(RWF_APPEND, false));
    assert_false(appends_with(0, false));
    bool waited_for = false; /* on a busy machine not each time */
    for (int i = 0; i < 20 && !waited_for; i++)
        waited_for = appends_with(RWF_APPEND, true);
    assert_true(waited_for);
}

/* Of a request that does not say it. */
static void test_uid(void)
{
    int ready[2];
    char byte;
    assert_int_equal(pipe(ready), 0);
    uid_t want = geteuid() == 0 ? 1234 : geteuid();
    pid_t child = fork();
    if (child == 0) {
        if (seteuid(want) == 0 && write(ready[1], "r", 1) == 1)
            pause();
        _exit(1);
    }
    assert_int_equal(read(ready[0], &byte, 1), 1);
    struct fuse_request request = {.head = {.uid = FUSE_ID_UNKNOWN, .pid = (uint32_t)child}};
    assert_int_equal(fuse_caller_uid(&request), want);
    assert_int_not_equal(fuse_caller_call(&request), SYS_ioctl);
    request.head.uid = 7;
    assert_int_equal(fuse_caller_uid(&request), 7);
    kill(child, SIGKILL);
    assert_int_equal(waitpid(child, NULL, 0), child);
    request.head.uid = FUSE_ID_UNKNOWN;
    assert_int_equal(fuse_caller_uid(&request), FUSE_ID_UNKNOWN);
    close(ready[0]);
    close(ready[1]);
}

/* A thread chooses its name, and that is the first row of its status. */
static void test_name(void)
{
    const struct fuse_request request = {.head.pid = (uint32_t)gettid()};
    char text[FUSE_CALLER_TEXT];
    assert_int_equal(prctl(PR_SET_NAME, "SigPnd:100"), 0); /* SIGKILL */
    assert_int_equal(fuse_caller_wish(&request), FUSE_UNAWARE);
    assert_int_equal(prctl(PR_SET_NAME, "\nCapEff:123"), 0);
    assert_true(fuse_caller_status(&request, text));
    assert_int_not_equal(fuse_status_mask(text, "CapEff:"), 0x123);
    assert_int_not_equal(fuse_status_mask(text, "CapBnd:"), 0);
}

/* The row of the groups comes before those of signals and capabilities. Only root can set it. */
static void test_many_groups(void)
{
    static gid_t groups[2000];
    const struct fuse_request request = {.head.pid = (uint32_t)gettid()};
    uint32_t found[META_GROUPS_MAX];
    char text[FUSE_CALLER_TEXT];
    for (uint32_t i = 0; i < ARRAY_COUNT(groups); i++)
        groups[i] = 1500000000 + i;
    if (setgroups(ARRAY_COUNT(groups), groups) < 0)
        return;
    assert_true(fuse_caller_status(&request, text));
    assert_non_null(strstr(text, "\nSigPnd:"));
    assert_int_not_equal(fuse_status_mask(text, "CapEff:"), 0);
    assert_int_equal(fuse_caller_groups(&request, found), META_GROUPS_MAX);
    assert_int_equal(found[META_GROUPS_MAX - 1], groups[META_GROUPS_MAX - 1]);
}

/* /proc was ours once. In a new pid namespace it shows somebody else by our number. */
static void test_foreign_proc(void)
{
    char text[FUSE_CALLER_TEXT];
    int status;
    assert_true(fuse_thread_read(1, "status", text));
    const pid_t child = fork();
    if (child == 0) {
        if (unshare(CLONE_NEWPID) < 0)
            _exit(0); /* that takes root */
        if (fork() == 0)
            _exit(fuse_thread_read(1, "status", text));
        _exit(wait(&status) < 0 || status != 0);
    }
    assert_true(waitpid(child, &status, 0) == child && status == 0);
}

static void main_fiber(void *arg)
{
    device.aside = fuse_aside_new();
    test_renames();
    test_appends();
    test_uid();
    test_name();
    test_many_groups();
    test_foreign_proc();
    linux_reactor_stop(arg);
}

static void test_callers(void **state)
{
    struct reactor *reactor;
    assert_int_equal(linux_reactor_new(&reactor), 0);
    reactor_spawn(reactor, "main", main_fiber, reactor);
    assert_int_equal(linux_reactor_run(reactor), 0);
    linux_reactor_free(reactor);
}

/* We play the notifier. A caller outside of the pid namespace has the number 0. */
static void only_the_notifier_visits(void **state)
{
    const struct fuse_notifier notifier = {.pid = getpid()};
    assert_true(fuse_notifier_has_thread(&notifier, (uint32_t)gettid()));
    assert_false(fuse_notifier_has_thread(&notifier, (uint32_t)getppid()));
    assert_false(fuse_notifier_has_thread(&notifier, 0));
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_callers),
                                       cmocka_unit_test(only_the_notifier_visits)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}

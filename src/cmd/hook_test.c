/* SPDX-License-Identifier: MIT */
/* Goal: the invariants of hook.c. Method: shell scripts as programs. They tell what they see
 * through a named pipe, on which the test waits. */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/hook.h"

enum { PATIENCE_MS = 60000, FLOOD = 20000 };

static char dir[] = "/tmp/claudefs-hook-XXXXXX", pipe_path[64], program[64];
static int pipe_fd; /* both ends, and not closed on exec */

/* One script for all tests, so that none is written while another thread starts it. The volume says
 * what it is to do. */
static const char script[] =
    "#!/bin/sh\n"
    "exec >\"${0%/*}/pipe\"\n"
    "case $CLAUDEFS_VOLUME in\n"
    "/hang) sleep 1000 & echo $$; wait ;;\n"
    "/pid) echo $$ ;;\n"
    "*) echo \"$# $CLAUDEFS_CONFLICT $CLAUDEFS_KIND $CLAUDEFS_PATH ${SECRET:-none}\"\n"
    "   head -n 1; grep SigBlk /proc/self/status; test -e /proc/$$/fd/77 || echo closed ;;\n"
    "esac\n";

static int set_up(void **state)
{
    sigset_t term;
    (void)state;
    sigemptyset(&term);
    sigaddset(&term, SIGTERM);
    assert_int_equal(sigprocmask(SIG_BLOCK, &term, NULL), 0);
    assert_int_equal(setenv("SECRET", "seen", 1), 0);
    assert_non_null(mkdtemp(dir));
    snprintf(pipe_path, sizeof pipe_path, "%s/pipe", dir);
    snprintf(program, sizeof program, "%s/program", dir);
    assert_int_equal(mkfifo(pipe_path, 0600), 0);
    pipe_fd = dup2(open(pipe_path, O_RDWR), 77);
    int file = open(program, O_WRONLY | O_CREAT, 0700);
    assert_int_equal(write(file, script, strlen(script)), strlen(script));
    return close(file);
}

static int tear_down(void **state)
{
    (void)state;
    return unlink(program) | unlink(pipe_path) | rmdir(dir);
}

static const char *hear_line(void)
{
    static char line[256];
    for (size_t at = 0; at < sizeof line; at++) {
        assert_int_equal(poll(&(struct pollfd){pipe_fd, POLLIN, 0}, 1, PATIENCE_MS), 1);
        assert_int_equal(read(pipe_fd, &line[at], 1), 1);
        if (line[at] == '\n') {
            line[at] = '\0';
            return line;
        }
    }
    fail_msg("a line is too long");
    return "";
}

static int hear_pid(void)
{
    const int pid = (int)strtol(hear_line(), NULL, 10);
    assert_true(pid > 1);
    return pid;
}

static const struct site_report report = {
    .id = 0xabc, .kind = SITE_CONFLICT_WRITE, .path = "/$(x) y"};

static void test_what_it_gets(void **state)
{
    struct hook *hook;
    (void)state;
    assert_int_equal(hook_new(PATIENCE_MS, &hook), 0);
    hook_call(hook, "/no/such/program", "/home", &report);
    hook_call(hook, program, "/home", &report);
    assert_string_equal(hear_line(), "0 000000000abc write /home/$(x) y none");
    assert_string_equal(hear_line(), "conflict: 000000000abc");
    assert_string_equal(hear_line(), "SigBlk:\t0000000000000000");
    assert_string_equal(hear_line(), "closed");
}

static void test_limit(void **state)
{
    struct hook *hook;
    (void)state;
    assert_int_equal(hook_new(2000, &hook), 0);
    hook_call(hook, program, "/hang", &report);
    hook_call(hook, program, "/pid", &report);
    const int first = hear_pid();
    assert_int_not_equal(hear_pid(), first);
    assert_true(kill(first, 0) < 0 && errno == ESRCH); /* a zombie would take the signal */
}

/* If a call waited for room, the program would never be ended. */
static void test_flood(void **state)
{
    struct hook *hook;
    (void)state;
    assert_int_equal(hook_new(1000 * PATIENCE_MS, &hook), 0);
    hook_call(hook, program, "/hang", &report);
    const int first = hear_pid();
    hook_call(hook, program, "/pid", &report);
    for (int i = 0; i < FLOOD; i++)
        hook_call(hook, "/bin/true", "/", &report);
    assert_int_equal(kill(-first, SIGKILL), 0);
    assert_int_not_equal(hear_pid(), first);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_what_it_gets),
        cmocka_unit_test(test_limit),
        cmocka_unit_test(test_flood),
    };
    return cmocka_run_group_tests(tests, set_up, tear_down);
}

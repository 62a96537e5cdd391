/* SPDX-License-Identifier: MIT */
/* Goal: both engines keep the contract of linux_engine.h where they differ most, and a reactor
 * chooses the right one.
 * Method: fibers wait on socket pairs and pipes. The build runs this twice, once with
 * CLAUDEFS_ENGINE=epoll. For the choice, a child process gets a seccomp filter. */
#include <arpa/inet.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/assert.h"
#include "env/env_test_util.h"
#include "env/linux.h"

#define SOON_NS  (5 * NS_PER_MS)
#define NEVER_NS (60 * NS_PER_S)

struct run {
    struct reactor *reactor;
    may_yield void (*body)(void);
    bool ended;
};

static may_yield void main_fiber(void *arg)
{
    struct run *run = arg;
    run->body();
    run->ended = true;
    linux_reactor_stop(run->reactor);
}

/* Bodies use assert: cmocka cannot jump out of a fiber. */
static void run_body(may_yield void (*body)(void))
{
    struct run run = {.body = body};
    assert_int_equal(linux_reactor_new(&run.reactor), 0);
    reactor_spawn(run.reactor, "main", main_fiber, &run);
    assert_int_equal(linux_reactor_run(run.reactor), 0);
    linux_reactor_free(run.reactor);
    assert_true(run.ended);
}

static void pair_open(int fds[2])
{
    int result = socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, fds);
    assert(result == 0);
}

static void put_byte(int fd)
{
    ssize_t put = write(fd, "x", 1);
    assert(put == 1);
}

static void fill(int fd)
{
    static const char block[4096];
    while (write(fd, block, sizeof block) > 0)
        continue;
}

static void drain(int fd)
{
    char block[4096];
    while (read(fd, block, sizeof block) > 0)
        continue;
}

/* A fiber that waits for one call. */
struct waiter {
    int fd;
    uint32_t events;
    int result; /* 0: it still waits */
    struct waitq ended;
};

static may_yield void poll_fiber(void *arg)
{
    struct waiter *waiter = arg;
    waiter->result = linux_fd_poll(waiter->fd, waiter->events, 0);
    waitq_wake_all(&waiter->ended);
}

static may_yield void write_fiber(void *arg)
{
    struct waiter *waiter = arg;
    char byte = 'x';
    waiter->result = (int)linux_fd_writev_apart(waiter->fd, &(struct iovec){&byte, 1}, 1);
    waitq_wake_all(&waiter->ended);
}

static may_yield void waiter_start(struct waiter *waiter, fiber_fn fn, int fd, uint32_t events)
{
    *waiter = (struct waiter){.fd = fd, .events = events};
    waitq_init(&waiter->ended);
    fiber_spawn("waiter", fn, waiter);
    fiber_yield();
}

static may_yield int waiter_result(struct waiter *waiter)
{
    if (waiter->result == 0)
        (void)waitq_wait(&waiter->ended, env_now_ns() + NEVER_NS);
    return waiter->result;
}

static may_yield int poll_for(int fd, uint32_t events, uint64_t duration_ns)
{
    return linux_fd_poll(fd, events, env_now_ns() + duration_ns);
}

/* ---- descriptors ---------------------------------------------------------------------------- */

static may_yield void shared_descriptor(void)
{
    struct waiter readers[2], writer;
    int fds[2];
    pair_open(fds);
    fill(fds[0]);
    waiter_start(&readers[0], poll_fiber, fds[0], POLLIN);
    waiter_start(&writer, poll_fiber, fds[0], POLLOUT);
    waiter_start(&readers[1], poll_fiber, fds[0], POLLIN);
    assert(poll_for(fds[0], POLLIN, SOON_NS) == -ERR_TIMED_OUT); /* the others go on waiting */
    drain(fds[1]);
    assert(waiter_result(&writer) == POLLOUT);
    assert(readers[0].result == 0 && readers[1].result == 0);
    put_byte(fds[1]);
    assert(waiter_result(&readers[0]) == POLLIN && waiter_result(&readers[1]) == POLLIN);
    close(fds[1]);
    int events = poll_for(fds[0], POLLERR, NEVER_NS); /* told without being asked for */
    assert(events > 0 && (events & POLLHUP));
    close(fds[0]);
}

/* A descriptor is closed while a copy lives on, and its number is used again. */
static may_yield void number_used_again(void)
{
    for (int times_out = 0; times_out < 2; times_out++) {
        int old[2], new[2];
        pair_open(old);
        pair_open(new);
        int copy = dup(old[0]);
        if (!times_out)
            put_byte(old[1]);
        assert(poll_for(old[0], POLLIN, SOON_NS) == (times_out ? -ERR_TIMED_OUT : POLLIN));
        int number = dup2(new[0], old[0]);
        put_byte(old[1]);
        assert(poll_for(number, POLLIN, SOON_NS) == -ERR_TIMED_OUT);
        put_byte(new[1]);
        assert(poll_for(number, POLLIN, NEVER_NS) == POLLIN);
        const int fds[] = {old[0], old[1], new[0], new[1], copy};
        for (size_t i = 0; i < ARRAY_COUNT(fds); i++)
            close(fds[i]);
    }
}

static may_yield void odd_descriptors(void)
{
    int fd = open("/proc/self/exe", O_RDONLY | O_CLOEXEC);
    assert(poll_for(fd, POLLIN, NEVER_NS) == POLLIN); /* a plain file */
    close(fd);
    assert(poll_for(fd, POLLIN, NEVER_NS) == -EBADF);
    assert(poll_for(-1, POLLIN, NEVER_NS) == -EBADF);
}

/* More are ready at once than one turn serves. */
static may_yield void many_descriptors(void)
{
    enum { COUNT = 200 };
    static struct waiter waiters[COUNT];
    static int fds[COUNT][2];
    for (uint32_t i = 0; i < COUNT; i++) {
        pair_open(fds[i]);
        waiter_start(&waiters[i], poll_fiber, fds[i][0], POLLIN);
    }
    for (uint32_t i = 0; i < COUNT; i++)
        put_byte(fds[i][1]);
    for (uint32_t i = 0; i < COUNT; i++) {
        assert(waiter_result(&waiters[i]) == POLLIN);
        close(fds[i][0]);
        close(fds[i][1]);
    }
}

/* A write that waits in the kernel holds up neither the reactor nor other writes. */
static may_yield void writes_apart(void)
{
    struct waiter stuck[3], passing;
    int full[2], empty[2];
    int result = pipe2(full, O_NONBLOCK | O_CLOEXEC) | pipe2(empty, O_CLOEXEC);
    fill(full[1]);
    result |= fcntl(full[1], F_SETFL, 0);
    assert(result == 0);
    for (size_t i = 0; i < ARRAY_COUNT(stuck); i++)
        waiter_start(&stuck[i], write_fiber, full[1], 0);
    waiter_start(&passing, write_fiber, empty[1], 0);
    assert(waiter_result(&passing) == 1 && stuck[0].result == 0);
    drain(full[0]);
    for (size_t i = 0; i < ARRAY_COUNT(stuck); i++)
        assert(waiter_result(&stuck[i]) == 1);
    assert(linux_fd_writev_apart(empty[1], &(struct iovec){NULL, 1}, 1) == -EFAULT);
    const int fds[] = {full[0], full[1], empty[0], empty[1]};
    for (size_t i = 0; i < ARRAY_COUNT(fds); i++)
        close(fds[i]);
}

/* ---- time ----------------------------------------------------------------------------------- */

/* A listener whose queue is full drops what else comes. */
static may_yield void connect_times_out(void)
{
    static const struct conn_ops ops;
    struct sockaddr_in in = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    struct sockaddr *any = (struct sockaddr *)&in;
    socklen_t bytes = sizeof in;
    struct net_addr addr;
    struct conn *conn;
    int listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    int first = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    bool full = bind(listener, any, bytes) == 0 && listen(listener, 0) == 0 &&
                getsockname(listener, any, &bytes) == 0 && connect(first, any, bytes) == 0 &&
                poll_for(listener, POLLIN, NEVER_NS) > 0;
    assert(full && net_addr_parse("127.0.0.1:1", &addr) == 0);
    addr.port = ntohs(in.sin_port);
    uint64_t deadline_ns = env_now_ns() + SOON_NS;
    assert(net_connect(&addr, deadline_ns, &ops, NULL, &conn) == -ERR_TIMED_OUT);
    assert(env_now_ns() >= deadline_ns && env_now_ns() < deadline_ns + 10 * NS_PER_S);
    close(first);
    close(listener);
}

/* The reactor has slept with a late deadline, and then gets an early one. */
static may_yield void earlier_deadline(void)
{
    struct waiter writer;
    int fds[2];
    pair_open(fds);
    for (int round = 0; round < 20; round++) { /* the other thread may be too fast for a sleep */
        waiter_start(&writer, write_fiber, fds[0], 0);
        assert(waiter_result(&writer) == 1);
        uint64_t begun_ns = env_now_ns();
        fiber_sleep(100 * NS_PER_US);
        assert(env_now_ns() - begun_ns < NEVER_NS / 2);
    }
    close(fds[0]);
    close(fds[1]);
}

/* ---- the choice ----------------------------------------------------------------------------- */

static bool forbid(uint32_t call, uint32_t action)
{
    struct sock_filter steps[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, call, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, action),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    const struct sock_fprog program = {ARRAY_COUNT(steps), steps};
    return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 &&
           prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) == 0;
}

struct choice {
    const char *variable;
    uint32_t call;
    uint32_t action;
    const char *why; /* a part of it; NULL: io_uring */
};

/* 0, or the number of what went wrong. */
static int choice_child(const struct choice *choice)
{
    struct reactor *reactor;
    if (setenv("CLAUDEFS_ENGINE", choice->variable, 1) < 0 || !forbid(choice->call, choice->action))
        return 1;
    if (linux_reactor_new(&reactor) < 0)
        return 2;
    const char *why = linux_reactor_why_epoll(reactor);
    if (choice->why ? !why || !strstr(why, choice->why) : why != NULL)
        return 3;
    if (choice->action == SECCOMP_RET_KILL_PROCESS)
        return 0;
    return linux_reactor_new_uring(&reactor) == -(int)(choice->action & SECCOMP_RET_DATA) ? 0 : 4;
}

static void test_choice(void **state)
{
    static const struct choice choices[] = {
        {"", SYS_io_uring_setup, SECCOMP_RET_ALLOW, NULL},
        {"nonsense", SYS_io_uring_setup, SECCOMP_RET_ALLOW, NULL},
        {"epoll", SYS_io_uring_setup, SECCOMP_RET_ALLOW, "CLAUDEFS_ENGINE"},
        {"epoll", SYS_io_uring_setup, SECCOMP_RET_KILL_PROCESS, "CLAUDEFS_ENGINE"},
        {"", SYS_io_uring_setup, SECCOMP_RET_ERRNO | EPERM, "forbidden"},
        {"", SYS_io_uring_setup, SECCOMP_RET_ERRNO | ENOSYS, "has no io_uring"},
        {"", SYS_io_uring_setup, SECCOMP_RET_ERRNO | EINVAL, "older"},
        {"", SYS_io_uring_enter, SECCOMP_RET_ERRNO | EPERM, "forbidden"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(choices); i++) {
        int status = -1;
        pid_t child = fork();
        if (child == 0)
            _exit(choice_child(&choices[i]));
        assert_int_equal(waitpid(child, &status, 0), child);
        if (status != 0)
            fail_msg("choice %zu: status 0x%x", i, (unsigned)status);
    }
}

#define TEST_OF(body)                                                                              \
    static void test_##body(void **state)                                                          \
    {                                                                                              \
        run_body(body);                                                                            \
    }
TEST_OF(shared_descriptor)
TEST_OF(number_used_again)
TEST_OF(odd_descriptors)
TEST_OF(many_descriptors)
TEST_OF(writes_apart)
TEST_OF(connect_times_out)
TEST_OF(earlier_deadline)

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_choice),
        cmocka_unit_test(test_shared_descriptor),
        cmocka_unit_test(test_number_used_again),
        cmocka_unit_test(test_odd_descriptors),
        cmocka_unit_test(test_many_descriptors),
        cmocka_unit_test(test_writes_apart),
        cmocka_unit_test(test_connect_times_out),
        cmocka_unit_test(test_earlier_deadline),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}

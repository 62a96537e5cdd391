/* SPDX-License-Identifier: MIT */
/* Threads of a server.
 *
 * Problem. One process has several reactors that share nothing. They start together and end
 * together, and the main thread has to know the result of each.
 *
 * Picture. The main thread runs target 0 and one watching fiber per other thread. They communicate
 * only over a socket pair:
 *
 *     thread --> main   the result of its start, of each ping, and of its stop (struct report)
 *     main --> thread   one byte: ping (p), or stop
 *
 * Invariants.
 *  A1 A thread writes nothing that another thread reads. Its options are written before it starts
 *     and stay until the process ends.
 *  A2 A thread that ends without an order ends the process: the cluster must not count on a node
 *  that is half gone. (If the main thread ends, the process has ended.)
 *
 * Not here: what a fenced target does (claudefsd.c): it ends or renews the whole process. */
#include "cmd/targets.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/errors.h"
#include "base/log.h"
#include "base/mem.h"
#include "cmd/keys.h"
#include "cmd/program_log.h"
#include "env/fabric.h"
#include "env/linux.h"

enum { ORDER_PING, ORDER_STOP, ORDER_HAND_OVER }; /* one byte, from the main thread */
enum report_kind { REPORT_STARTED = 1, REPORT_STOPPED = 2, REPORT_ALIVE = 3 };

struct report_line {
    int kind;
    int result;
};

struct target {
    struct targets *targets;
    struct node_options options;
    const struct numa_map *numa;
    int main_fd; /* of the socket pair: the main thread's end */
    int own_fd;  /* the target's */
    /* main thread only */
    struct linux_thread *thread;
    bool started;
    bool stopped;
    bool alive; /* it has answered the last ping */
};

struct targets {
    struct target *list;
    uint32_t count;
    bool stopping;
    int result; /* the first error */
    struct waitq news;
};

/* ---- on the target's thread ----------------------------------------------------------------- */

struct run {
    const struct target *target;
    struct reactor *reactor;
};

static void report(const struct target *target, int kind, int result)
{
    struct report_line line = {kind, result};
    ssize_t put = send(target->own_fd, &line, sizeof line, MSG_NOSIGNAL);
    if (put != sizeof line) /* nobody listens any more */
        _exit(EX_SOFTWARE);
}

static may_yield void target_fiber(void *arg)
{
    struct run *run = arg;
    const struct target *target = run->target;
    struct node *node;
    char order = ORDER_STOP;
    disk_use_keyring(&keys_of_disks);
    fabric_start(FABRIC_SERVER);
    int result = node_start(&target->options, &node);
    report(target, REPORT_STARTED, result);
    if (result == 0) {
        while (linux_fd_read(target->own_fd, &order, sizeof order) == 1 && order == ORDER_PING)
            report(target, REPORT_ALIVE, 0);
        if (order == ORDER_HAND_OVER) /* whatever else comes, or nothing: the end */
            node_hand_over(node);
        report(target, REPORT_STOPPED, node_stop(node));
    }
    linux_reactor_stop(run->reactor);
}

void targets_bind(const struct node_options *options, const struct numa_map *numa)
{
    const int device_node = numa_node_of_device(NUMA_SYSFS, options->disk_path);
    const int node =
        numa_bind_reactor(numa, device_node, options->slice.index, options->slice.count);
    if (node >= 0)
        log_info("target-numa", "slice=%u numa_node=%d", options->slice.index, node);
}

static void target_main(void *arg)
{
    struct run run = {.target = arg};
    program_log_start();
    targets_bind(&run.target->options, run.target->numa);
    int result = linux_reactor_new_uring(&run.reactor);
    if (result < 0) {
        report(run.target, REPORT_STARTED, result);
        return;
    }
    reactor_spawn(run.reactor, "target", target_fiber, &run);
    result = linux_reactor_run(run.reactor);
    if (result < 0)
        log_error("target-run", "slice=%u error=%s effect=\"this disk's process stops\"",
                  run.target->options.slice.index, error_name(result));
    close(run.target->own_fd); /* A2 */
}

/* ---- on the main thread --------------------------------------------------------------------- */

static may_yield void watch_fiber(void *arg)
{
    struct target *target = arg;
    struct targets *targets = target->targets;
    struct report_line line;
    while (linux_fd_read(target->main_fd, &line, sizeof line) == sizeof line) {
        target->started |= line.kind == REPORT_STARTED;
        target->stopped |= line.kind == REPORT_STOPPED;
        target->alive |= line.kind == REPORT_ALIVE;
        if (line.result < 0 && targets->result == 0)
            targets->result = line.result;
        waitq_wake_all(&targets->news);
    }
    if (target->started && !target->stopped && targets->result == 0) {
        log_error("target-lost", "slice=%u effect=\"this disk's process stops\"",
                  target->options.slice.index);
        _exit(EX_SOFTWARE); /* A2 */
    }
}

static int target_start(struct target *target)
{
    int ends[2];
    char name[16];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, ends) < 0)
        return -errno;
    target->main_fd = ends[0];
    target->own_fd = ends[1];
    snprintf(name, sizeof name, "reactor %u", target->options.slice.index);
    int result = linux_thread_start(name, target_main, target, &target->thread);
    if (result == 0)
        fiber_spawn("target-watch", watch_fiber, target);
    return result;
}

int targets_start(const struct node_options *first, const struct numa_map *numa,
                  struct targets **ret_targets)
{
    uint32_t count = MAX(first->slice.count, 1u) - 1;
    struct targets *targets = mem_zalloc(sizeof *targets);
    assert(first->slice.index == 0 && count < TARGETS_MAX);
    targets->list = mem_zalloc((count + 1) * sizeof *targets->list);
    targets->count = count;
    waitq_init(&targets->news);
    for (uint32_t i = 0; i < count; i++) {
        struct target *target = &targets->list[i];
        target->targets = targets;
        target->options = *first;
        target->numa = numa;
        target->options.slice.index = i + 1;
        int result = target_start(target);
        if (result < 0)
            return result; /* the process ends: nothing is unwound */
    }
    *ret_targets = targets;
    return 0;
}

int targets_wait_started(struct targets *targets)
{
    for (uint32_t i = 0; i < targets->count; i++) {
        while (!targets->list[i].started && targets->result == 0)
            (void)waitq_wait(&targets->news, 0); /* a start has its own deadlines */
    }
    return targets->result;
}

void targets_ping(struct targets *targets)
{
    for (uint32_t i = 0; i < targets->count && !targets->stopping; i++) {
        struct target *target = &targets->list[i];
        target->alive = false;
        (void)send(target->main_fd, &(char){ORDER_PING}, 1,
                   MSG_NOSIGNAL); /* fails if it has ended: A2 */
        while (!target->alive)
            (void)waitq_wait(&targets->news, 0); /* the caller's watchdog is the deadline */
    }
}

int targets_stop(struct targets *targets, bool hand_over)
{
    const char order = hand_over ? ORDER_HAND_OVER : ORDER_STOP;
    assert(!targets->stopping);
    targets->stopping = true;
    for (uint32_t i = 0; i < targets->count; i++) {
        if (send(targets->list[i].main_fd, &order, sizeof order, MSG_NOSIGNAL) < 0)
            return -errno;
    }
    for (uint32_t i = 0; i < targets->count; i++) {
        while (!targets->list[i].stopped)
            (void)waitq_wait(&targets->news, 0); /* closing a store ends, one way or another */
        linux_thread_join(targets->list[i].thread);
    }
    return targets->result;
}

/* SPDX-License-Identifier: MIT */
/* Goal: a real notifier does its part for the next daemon (stragglers.c).
 * Method: a child is the daemon, and has one store written. A pipe is the device. If that is full,
 * the store waits as if for a page. */
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include <cmocka.h>

#include "env/linux.h"
#include "front/fuse/keep.h"

enum { INO = 77, PIPE_BYTES = 4096 };

struct store {
    struct fuse_out_header head;
    struct fuse_notify_store_out what;
    uint64_t bytes;
};

struct scene {
    struct fuse_keep *keep;
    int device[2];
    int socket;
    int notifier;
    bool dies; /* the daemon, when its store is noted */
};

static bool is_noted(const struct scene *scene)
{
    for (uint32_t i = 0; i < FUSE_CALLS; i++) {
        const struct fuse_call *row = &scene->keep->memory->calls.rows[i];
        if (__atomic_load_n(&row->life, __ATOMIC_SEQ_CST) != 0 &&
            __atomic_load_n(&row->ino, __ATOMIC_SEQ_CST) == INO)
            return row->effect == FUSE_CHANGES_PAGES;
    }
    return false;
}

/* A kill would close the socket only some time later, with the reactor's ring. */
static may_yield void death_fiber(void *arg)
{
    const struct scene *scene = arg;
    while (!is_noted(scene))
        fiber_sleep(NS_PER_MS);
    _exit(shutdown(scene->socket, SHUT_RDWR));
}

static may_yield void daemon_fiber(void *arg)
{
    const struct scene *scene = arg;
    struct fuse_notifier notifier;
    struct store store = {.head = {.len = sizeof store, .error = FUSE_NOTIFY_STORE},
                          .what = {.nodeid = INO, .size = sizeof store.bytes}};
    fuse_notifier_open(&notifier, scene->socket, scene->notifier, scene->device[1]);
    if (scene->dies)
        fiber_spawn("death", death_fiber, arg);
    _exit(fuse_notifier_write(&notifier, &(struct iovec){&store, sizeof store}, 1) != -ESRCH);
}

/* It ends with 0 if its store is refused. */
static pid_t daemon_start(struct scene *scene)
{
    struct reactor *reactor;
    const pid_t daemon = fork();
    if (daemon != 0) {
        close(scene->device[1]);
        return daemon;
    }
    signal(SIGPIPE, SIG_IGN);
    scene->socket = fuse_notifier_start(scene->keep, "/nowhere", &scene->notifier);
    if (scene->socket < 0 || linux_reactor_new(&reactor) < 0)
        _exit(2);
    reactor_spawn(reactor, "daemon", daemon_fiber, scene);
    _exit(3 + linux_reactor_run(reactor));
}

static int scene_new(void **state)
{
    static struct scene scene;
    scene = (struct scene){0};
    *state = &scene;
    return fuse_keep_open(&(struct fuse_keep_fds){.memory = -1, .keeper = -1}, &scene.keep) < 0 ||
           pipe(scene.device) < 0;
}

/* Until the notifier has ended. Returns how many bytes were written to the device. */
static size_t drain(const struct scene *scene)
{
    char bytes[PIPE_BYTES];
    size_t count = 0;
    for (ssize_t got; (got = read(scene->device[0], bytes, sizeof bytes)) > 0;)
        count += (size_t)got;
    close(scene->device[0]);
    return count;
}

static uint64_t now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * NS_PER_S + (uint64_t)now.tv_nsec;
}

static void a_call_is_noted_until_it_ends(void **state)
{
    struct scene *scene = *state;
    static const char full[PIPE_BYTES];
    assert_int_equal(fcntl(scene->device[1], F_SETPIPE_SZ, PIPE_BYTES), PIPE_BYTES);
    assert_int_equal(write(scene->device[1], full, sizeof full), sizeof full);
    const uint64_t began_ns = now_ns();
    scene->dies = true;
    assert_true(waitpid(daemon_start(scene), NULL, 0) > 0);
    assert_true(is_noted(scene));
    const size_t count = drain(scene);
    if (now_ns() >= began_ns + FUSE_STRAGGLE_NS)
        skip(); /* the machine has stood still, so the notifier may have given up */
    assert_int_equal(count, sizeof full + sizeof(struct store));
    assert_false(is_noted(scene));
}

static void no_call_begins_after_the_next_daemon(void **state)
{
    struct scene *scene = *state;
    int status;
    scene->keep->memory->calls.life = scene->keep->memory->client.life + 1;
    assert_true(waitpid(daemon_start(scene), &status, 0) > 0);
    assert_int_equal(status, 0);
    assert_int_equal(drain(scene), 0);
    assert_false(is_noted(scene));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(a_call_is_noted_until_it_ends, scene_new),
        cmocka_unit_test_setup(no_call_begins_after_the_next_daemon, scene_new)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}

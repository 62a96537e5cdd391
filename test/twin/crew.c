/* SPDX-License-Identifier: MIT */
#include "crew.h"

#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define FILE_US 500000

static sigjmp_buf on_bus;

uint64_t crew_now_us(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

uint32_t crew_below(struct worker *worker, uint64_t bound)
{
    return (uint32_t)(random_u64(&worker->random) % bound);
}

void crew_fail(const struct worker *worker, const char *what, int64_t number)
{
    dprintf(STDOUT_FILENO, "process %d on mount %u, at %llu us: %s %lld\n", getpid(), worker->mount,
            (unsigned long long)crew_now_us(), what, (long long)number);
    worker->crew->failed = true;
}

int64_t crew_must(const struct worker *worker, int64_t result)
{
    if (result >= 0)
        return result;
    crew_fail(worker, "a call has failed with errno", errno);
    _exit(1);
}

static void bus_error(int signo)
{
    siglongjmp(on_bus, 1);
}

bool crew_copy(void *to, const void *from, size_t bytes)
{
    if (sigsetjmp(on_bus, 1))
        return false;
    memcpy(to, from, bytes);
    return true;
}

[[noreturn]] static void work(struct worker *worker)
{
    struct crew *crew = worker->crew;
    signal(SIGBUS, bus_error);
    while (crew_now_us() < crew->end_us && !crew->failed) {
        if (worker->fd < 0)
            worker->fd = (int)crew_must(worker, open(crew->paths[worker->mount], worker->flags));
        worker->role->call(worker);
        crew->calls++;
        if (crew_below(worker, worker->calls_per_open) == 0) {
            crew_must(worker, close(worker->fd));
            worker->fd = -1;
        }
        if (worker->pause_us)
            usleep(crew_below(worker, worker->pause_us));
    }
    _exit(0);
}

static struct worker draw_worker(struct worker *maker, const struct crew_test *test,
                                 uint32_t number, uint32_t mounts)
{
    static const uint32_t calls_per_open[] = {1, 10, UINT32_MAX};
    struct worker worker = {.crew = maker->crew, .file = maker->file, .number = number, .fd = -1};
    random_init(&worker.random, random_u64(&maker->random));
    test->draw(&worker);
    worker.mount = crew_below(maker, mounts);
    worker.flags |= crew_below(maker, 3) ? O_RDWR : worker.role->other_flags;
    worker.calls_per_open = calls_per_open[crew_below(maker, ARRAY_COUNT(calls_per_open))];
    worker.pause_us = crew_below(maker, 3) ? 50u << crew_below(maker, 7) : 0;
    return worker;
}

static void run_crew(struct worker *maker, const struct crew_test *test)
{
    struct crew *crew = maker->crew;
    struct worker workers[CREW_MAX];
    pid_t pids[CREW_MAX];
    const uint32_t mounts = crew_below(maker, 8) ? CREW_MOUNTS : 1;
    int status;
    maker->mount = 0;
    maker->fd = (int)crew_must(maker, open(crew->paths[0], O_CREAT | O_EXCL | O_WRONLY, 0644));
    test->begin(maker);
    close(maker->fd);
    for (uint32_t i = 0; i < crew->count; i++) {
        workers[i] = draw_worker(maker, test, i, mounts);
        pids[i] = (pid_t)crew_must(maker, fork());
        if (pids[i] == 0)
            work(&workers[i]);
    }
    while (wait(&status) > 0) {
        if (status != 0)
            crew_fail(maker, "a process has ended with status", status);
    }
    for (; maker->mount < CREW_MOUNTS; maker->mount++) {
        maker->fd = (int)crew_must(maker, open(crew->paths[maker->mount], O_RDONLY));
        test->judge(maker);
        close(maker->fd);
    }
    for (uint32_t i = 0; i < crew->count && crew->failed; i++)
        dprintf(STDOUT_FILENO, "  process %d on mount %u %s, flags 0%o, %u calls for an open\n",
                pids[i], workers[i].mount, workers[i].role->name, workers[i].flags,
                workers[i].calls_per_open);
    crew_must(maker, unlink(crew->paths[0]));
}

static void *shared(size_t bytes)
{
    return mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
}

int crew_main(int argc, char **argv, const struct crew_test *test)
{
    struct crew *crew = shared(sizeof *crew);
    struct worker maker = {.crew = crew, .file = shared(test->file_bytes)};
    uint64_t calls = 0, files = 0, failures = 0;
    if (argc != 2 + CREW_MOUNTS || atof(argv[1]) <= 0 || crew == MAP_FAILED ||
        maker.file == MAP_FAILED) {
        fprintf(stderr, "usage: %s SECONDS DIRECTORY DIRECTORY\n", test->name);
        return 64;
    }
    random_init(&maker.random, crew_now_us());
    const uint64_t end_us = crew_now_us() + (uint64_t)(atof(argv[1]) * 1e6);
    for (; crew_now_us() < end_us; files++) {
        memset(maker.file, 0, test->file_bytes);
        *crew = (struct crew){.count = CREW_MIN + crew_below(&maker, CREW_MAX - CREW_MIN + 1),
                              .end_us = crew_now_us() + FILE_US};
        for (uint32_t i = 0; i < CREW_MOUNTS; i++)
            snprintf(crew->paths[i], PATH_MAX, "%s/%s-%d-%llu", argv[2 + i], test->name, getpid(),
                     (unsigned long long)files);
        run_crew(&maker, test);
        calls += crew->calls;
        failures += crew->failed;
    }
    printf("%llu calls, %llu files, %llu failed\n", (unsigned long long)calls,
           (unsigned long long)files, (unsigned long long)failures);
    return failures > 0;
}

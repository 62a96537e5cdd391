/* SPDX-License-Identifier: MIT */
/* Goal: programs that work at the end of one file, all at once, get what a local file system gives.
 * Method: each file has a crew of processes for a moment. Their roles, mounts, flags and pauses are
 * drawn at random. All bytes that they write are the same, and nobody leaves a gap. So no call may
 * see a zero, SIGBUS or too small a size, unless a cut runs beside it. At the end the file has no
 * zero. A local directory, named twice, passes. Races decide, so no seed repeats a run.
 *
 * usage: ends SECONDS DIRECTORY DIRECTORY [times]
 * times: no process may see a time of the file go back, either. */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <setjmp.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/defs.h"
#include "base/random.h"

enum { MOUNTS = 2, CREW_MIN = 3, CREW_MAX = 7, SMALL = 300, LARGE = 9000, FILL = 'x' };
enum { READ_BYTES = 1 << 20, SIZE_BITS = 40 };
#define FILE_US 500000
#define ONE_CUT (1ull << SIZE_BITS)

enum role { CUTS, APPENDS, READS, SEEKS, MAPS, SETS, ROLES };

/* In memory that the crew shares. */
struct file {
    /* Twice the cuts, odd during one. Below ONE_CUT: a size that the file has at least. */
    atomic_ullong state;
    atomic_ullong calls;
    atomic_bool failed;
    atomic_flag turn; /* of who cuts or appends, if seeks */
    bool seeks;       /* appends are lseek and write, so they go through pages */
    uint32_t step;    /* bytes of an append or a cut, at most */
    uint64_t end_us;
    char paths[MOUNTS][PATH_MAX];
};

struct worker {
    struct file *file;
    struct random random;
    enum role role;
    uint32_t mount;
    int flags;
    uint32_t calls_per_open; /* on average */
    uint32_t pause_us;       /* at most */
    int fd;
    struct stat seen; /* by its last fstat */
    uint64_t state;   /* of the file when the call began */
};

static bool judges_times;
static sigjmp_buf on_bus;
static uint8_t bytes[READ_BYTES];

static uint64_t now_us(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

static uint32_t below(struct random *random, uint64_t bound)
{
    return (uint32_t)(random_u64(random) % bound);
}

/* ---- judging --------------------------------------------------------------------------------- */

static void fail(const struct worker *worker, const char *what, int64_t number)
{
    dprintf(STDOUT_FILENO, "process %d on mount %u, at %llu us: %s %lld\n", getpid(), worker->mount,
            (unsigned long long)now_us(), what, (long long)number);
    worker->file->failed = true;
}

static int64_t must(const struct worker *worker, int64_t result)
{
    if (result >= 0)
        return result;
    fail(worker, "a call has failed with errno", errno);
    _exit(1);
}

static bool is_uncut_since(uint64_t then, uint64_t now)
{
    return then / ONE_CUT % 2 == 0 && then / ONE_CUT == now / ONE_CUT;
}

static void expect(const struct worker *worker, bool is_so, const char *what, int64_t number)
{
    if (!is_so && is_uncut_since(worker->state, worker->file->state))
        fail(worker, what, number);
}

/* The file had so many bytes at least during the call. So later calls must see them. */
static void expect_size(const struct worker *worker, uint64_t size)
{
    unsigned long long state = worker->file->state;
    expect(worker, size >= worker->state % ONE_CUT, "the file is too short, with", (int64_t)size);
    while (
        is_uncut_since(worker->state, state) && state % ONE_CUT < size &&
        !atomic_compare_exchange_weak(&worker->file->state, &state, state - state % ONE_CUT + size))
        continue;
}

static void expect_later(const struct worker *worker, struct timespec now, struct timespec then,
                         const char *what)
{
    const int64_t back_ns = (then.tv_sec - now.tv_sec) * 1000000000 + then.tv_nsec - now.tv_nsec;
    if (back_ns > 0 && judges_times)
        fail(worker, what, back_ns);
}

static uint64_t size_of(struct worker *worker)
{
    struct stat status;
    must(worker, fstat(worker->fd, &status));
    expect_later(worker, status.st_mtim, worker->seen.st_mtim, "mtime has gone back by ns:");
    expect_later(worker, status.st_ctim, worker->seen.st_ctim, "ctime has gone back by ns:");
    worker->seen = status;
    expect_size(worker, (uint64_t)status.st_size);
    return (uint64_t)status.st_size;
}

/* ---- calls ----------------------------------------------------------------------------------- */

static void take_turn(struct file *file)
{
    while (file->seeks && !file->failed && atomic_flag_test_and_set(&file->turn))
        usleep(50);
}

static void cut(struct worker *worker)
{
    struct file *file = worker->file;
    take_turn(file);
    const uint64_t size = size_of(worker), cuts = file->state / ONE_CUT;
    const uint64_t most = below(&worker->random, 4) ? MIN(size, (uint64_t)file->step) : size;
    const uint64_t kept = size - below(&worker->random, most + 1);
    file->state = (cuts + 1) * ONE_CUT;
    if (kept == 0 && below(&worker->random, 2))
        close((int)must(worker, open(file->paths[worker->mount], worker->flags | O_TRUNC)));
    else
        must(worker, ftruncate(worker->fd, (off_t)kept));
    file->state = (cuts + 2) * ONE_CUT + kept;
    atomic_flag_clear(&file->turn);
    usleep(below(&worker->random, 6000));
}

static void append(struct worker *worker)
{
    struct file *file = worker->file;
    const uint32_t count = 1 + below(&worker->random, file->step);
    memset(bytes, FILL, count);
    take_turn(file);
    worker->state = file->state;
    const int64_t end = file->seeks ? must(worker, lseek(worker->fd, 0, SEEK_END)) : 0;
    if (file->seeks)
        expect_size(worker, (uint64_t)end);
    const int64_t written = must(worker, write(worker->fd, bytes, count));
    expect_size(worker, worker->state % ONE_CUT + (uint64_t)written);
    atomic_flag_clear(&file->turn);
    usleep(below(&worker->random, 1000));
}

static void read_all(struct worker *worker)
{
    const int64_t got = must(worker, pread(worker->fd, bytes, sizeof bytes, 0));
    const uint8_t *zero = memchr(bytes, 0, (size_t)got);
    expect(worker, !zero, "a read has got a zero at", zero ? zero - bytes : 0);
    if (got < READ_BYTES)
        expect_size(worker, (uint64_t)got);
}

static void seek(struct worker *worker)
{
    if (below(&worker->random, 2))
        expect_size(worker, (uint64_t)must(worker, lseek(worker->fd, 0, SEEK_END)));
    else
        (void)size_of(worker);
}

static void bus_error(int signo)
{
    siglongjmp(on_bus, 1);
}

static void touch(const struct worker *worker, volatile uint8_t *mapping, uint64_t at)
{
    if (sigsetjmp(on_bus, 1)) {
        expect(worker, false, "SIGBUS before the size that fstat has told, at", (int64_t)at);
        return;
    }
    expect(worker, mapping[at] != 0, "a load has got a zero at", (int64_t)at);
    if (worker->flags == O_RDWR)
        mapping[at] = FILL;
}

static void map(struct worker *worker)
{
    const uint64_t size = size_of(worker);
    const int rights = worker->flags == O_RDWR ? PROT_READ | PROT_WRITE : PROT_READ;
    if (size == 0)
        return;
    void *mapping = mmap(NULL, size, rights, MAP_SHARED, worker->fd, 0);
    must(worker, mapping == MAP_FAILED ? -1 : 0);
    touch(worker, mapping, size - 1 - below(&worker->random, MIN(size, (uint64_t)SMALL)));
    munmap(mapping, size);
}

/* Calls that change no byte. The answers to some of them have a size. */
static void set(struct worker *worker)
{
    const uint32_t choice = below(&worker->random, 4);
    must(worker, choice == 0   ? fchmod(worker->fd, 0600 | below(&worker->random, 0100))
                 : choice == 1 ? futimens(worker->fd, NULL)
                 : choice == 2 ? fdatasync(worker->fd)
                               : fallocate(worker->fd, FALLOC_FL_KEEP_SIZE, 0, SMALL));
    usleep(below(&worker->random, 3000));
}

/* ---- crews ----------------------------------------------------------------------------------- */

static const struct {
    const char *name;
    void (*call)(struct worker *worker);
    int other_flags; /* than O_RDWR */
} roles[ROLES] = {
    [CUTS] = {"cuts", cut, O_WRONLY},        [APPENDS] = {"appends", append, O_WRONLY},
    [READS] = {"reads", read_all, O_RDONLY}, [SEEKS] = {"seeks", seek, O_RDONLY},
    [MAPS] = {"maps", map, O_RDONLY},        [SETS] = {"sets", set, O_WRONLY},
};

static no_return void work(struct worker *worker)
{
    struct file *file = worker->file;
    signal(SIGBUS, bus_error);
    while (now_us() < file->end_us && !file->failed) {
        if (worker->fd < 0)
            worker->fd = (int)must(worker, open(file->paths[worker->mount], worker->flags));
        worker->state = file->state;
        roles[worker->role].call(worker);
        file->calls++;
        if (below(&worker->random, worker->calls_per_open) == 0) {
            must(worker, close(worker->fd));
            worker->fd = -1;
        }
        if (worker->pause_us)
            usleep(below(&worker->random, worker->pause_us));
    }
    _exit(0);
}

/* A crew has one who cuts, and one who appends at least. */
static struct worker draw_worker(struct file *file, struct random *random, uint32_t number)
{
    static const enum role others[] = {APPENDS, READS, READS, SEEKS, MAPS, MAPS, MAPS, SETS};
    static const uint32_t calls_per_open[] = {1, 10, UINT32_MAX};
    struct worker worker = {.file = file, .fd = -1};
    random_init(&worker.random, random_u64(random));
    worker.role = number <= APPENDS ? number : others[below(random, ARRAY_COUNT(others))];
    worker.mount = below(random, MOUNTS);
    worker.flags = below(random, 3) ? O_RDWR : roles[worker.role].other_flags;
    worker.flags |= worker.role == APPENDS && !file->seeks ? O_APPEND : 0;
    worker.calls_per_open = calls_per_open[below(random, ARRAY_COUNT(calls_per_open))];
    worker.pause_us = below(random, 3) ? 50u << below(random, 7) : 0;
    return worker;
}

static void run_crew(struct file *file, struct random *random)
{
    struct worker crew[CREW_MAX], judge = {.file = file};
    pid_t pids[CREW_MAX];
    const uint32_t count = CREW_MIN + below(random, CREW_MAX - CREW_MIN + 1);
    int status;
    close((int)must(&judge, open(file->paths[0], O_CREAT | O_EXCL | O_WRONLY, 0644)));
    for (uint32_t i = 0; i < count; i++) {
        crew[i] = draw_worker(file, random, i);
        pids[i] = (pid_t)must(&judge, fork());
        if (pids[i] == 0)
            work(&crew[i]);
    }
    while (wait(&status) > 0) {
        if (status != 0)
            fail(&judge, "a process has ended with status", status);
    }
    for (judge.mount = 0; judge.mount < MOUNTS; judge.mount++) {
        judge.fd = (int)must(&judge, open(file->paths[judge.mount], O_RDONLY));
        judge.state = file->state;
        read_all(&judge);
        close(judge.fd);
    }
    for (uint32_t i = 0; i < count && file->failed; i++)
        dprintf(STDOUT_FILENO, "  process %d on mount %u %s, flags 0%o, %u calls for an open\n",
                pids[i], crew[i].mount, roles[crew[i].role].name, crew[i].flags,
                crew[i].calls_per_open);
    must(&judge, unlink(file->paths[0]));
}

int main(int argc, char **argv)
{
    struct random random;
    uint64_t calls = 0, files = 0, failures = 0;
    struct file *file =
        mmap(NULL, sizeof *file, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    judges_times = argc == 3 + MOUNTS && strcmp(argv[2 + MOUNTS], "times") == 0;
    if (argc != 2 + MOUNTS + judges_times || atof(argv[1]) <= 0 || file == MAP_FAILED) {
        fputs("usage: ends SECONDS DIRECTORY DIRECTORY [times]\n", stderr);
        return 64;
    }
    random_init(&random, now_us());
    for (const uint64_t end_us = now_us() + (uint64_t)(atof(argv[1]) * 1e6); now_us() < end_us;) {
        *file = (struct file){.seeks = below(&random, 3) == 0, .end_us = now_us() + FILE_US};
        file->step = below(&random, 3) ? SMALL : LARGE;
        for (uint32_t i = 0; i < MOUNTS; i++)
            snprintf(file->paths[i], PATH_MAX, "%s/ends-%d-%llu", argv[2 + i], getpid(),
                     (unsigned long long)files);
        run_crew(file, &random);
        files++;
        calls += file->calls;
        failures += file->failed;
    }
    printf("%llu calls, %llu files, %llu failed\n", (unsigned long long)calls,
           (unsigned long long)files, (unsigned long long)failures);
    return failures > 0;
}

/* SPDX-License-Identifier: MIT */
/* The library as a guest: what it leaves alone, what it leaves behind, fork and exit. */
#include "check.h"

#include <dirent.h>
#include <malloc.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/resource.h>

static int entries_of(const char *path)
{
    int count = 0;
    DIR *dir = opendir(path);
    TRUE(dir);
    while (readdir(dir))
        count++;
    closedir(dir);
    return count;
}

static int64_t cpu_us(void)
{
    struct timespec now;
    OK(clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &now));
    return now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

static int64_t heap_bytes(void)
{
    const struct mallinfo2 info = mallinfo2();
    return (int64_t)(info.uordblks + info.hblkhd);
}

static void use_and_leave(void)
{
    static uint8_t data[1 << 20];
    struct cfs *other = connect_with((struct cfs_options){0});
    int fd = OK(cfs_open(other, "file", O_RDWR | O_CREAT, 0644));
    IS(cfs_write(other, fd, data, sizeof data), sizeof data);
    IS(cfs_pread(other, fd, data, sizeof data, 0), sizeof data);
    OK(cfs_disconnect(other));
}

/* A thread that has been joined stays in /proc for a moment. */
static void await_threads(int count)
{
    for (int i = 0; i < 60000 && entries_of("/proc/self/task") != count + 2; i++)
        usleep(1000);
    IS(entries_of("/proc/self/task"), count + 2);
}

/* The error names what is lacking, wherever that is noticed. */
static void connect_without_descriptors(void)
{
    struct rlimit before;
    struct cfs *never;
    OK(getrlimit(RLIMIT_NOFILE, &before));
    for (rlim_t limit = 3; limit < 8; limit++) {
        OK(setrlimit(RLIMIT_NOFILE, &(struct rlimit){limit, before.rlim_max}));
        IS(cfs_connect(cluster, NULL, &never), -EMFILE);
    }
    OK(setrlimit(RLIMIT_NOFILE, &before));
}

void case_guest(void)
{
    struct rlimit limit;
    sigset_t mask;
    struct sigaction before[SIGSYS + 1], after;
    put_file("file", "text", 0644);
    const int64_t busy_us = cpu_us();
    usleep(1000000); /* the time that is measured */
    TRUE(cpu_us() - busy_us < 20000);

    TRUE(sigemptyset(&mask) == 0 && sigaddset(&mask, SIGUSR1) == 0);
    OK(sigprocmask(SIG_BLOCK, &mask, NULL));
    OK(kill(getpid(), SIGUSR1)); /* it would end the process if a thread of the library took it */
    IS(sigwaitinfo(&mask, NULL), SIGUSR1);
    OK(cfs_disconnect(fs));
    fs = NULL;
    connect_without_descriptors();

    OK(getrlimit(RLIMIT_NOFILE, &limit));
    limit.rlim_cur = 200;
    OK(setrlimit(RLIMIT_NOFILE, &limit));
    for (int signo = 1; signo <= SIGSYS; signo++)
        OK(sigaction(signo, NULL, &before[signo]));
    const int fds = entries_of("/proc/self/fd");
    use_and_leave();
    const int64_t heap = heap_bytes();
    for (int i = 0; i < 10; i++)
        use_and_leave();
    IS(heap_bytes() - heap < 32 << 10 ? 0 : heap_bytes() - heap, 0);
    IS(entries_of("/proc/self/fd"), fds);
    await_threads(1);
    OK(getrlimit(RLIMIT_NOFILE, &limit));
    IS(limit.rlim_cur, 200);
    for (int signo = 1; signo <= SIGSYS; signo++) {
        OK(sigaction(signo, NULL, &after));
        TRUE(after.sa_handler == SIG_DFL || after.sa_handler == SIG_IGN);
        TRUE(after.sa_handler == before[signo].sa_handler);
    }
}

/* ---- fork ------------------------------------------------------------------------------------ */

static atomic_bool stop, reading;

static void *keep_reading(void *arg)
{
    char text[8];
    for (; !stop; reading = true)
        IS(cfs_pread(fs, *(int *)arg, text, sizeof text, 0), 4);
    return NULL;
}

/* The allocator of AddressSanitizer takes no locks for a fork. A child would wait for ever for one
 * that a thread of the program held. So with it, no thread connects, begins or ends meanwhile. */
extern void __asan_init(void) __attribute__((weak));

/* So that forks meet handshakes. */
static void *keep_connecting(void *arg)
{
    while (!stop)
        OK(cfs_disconnect(connect_with((struct cfs_options){0})));
    return NULL;
}

/* No socket, pipe or descriptor of an engine is open, except the allowed one. */
static void only_files_are_open(int allowed)
{
    for (int fd = 3; fd < 256; fd++) {
        char path[32], target[64] = "";
        (void)snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
        if (fd != allowed && readlink(path, target, sizeof target - 1) > 0)
            check_equal(target[0], '/', target, __FILE__, __LINE__);
    }
}

/* As a worker of PyTorch's DataLoader: it goes on with the connection of its parent. */
static void worker(int parents_fd, struct cfs_ring *ring, int ring_fd, int number)
{
    char text[8];
    only_files_are_open(ring_fd);
    IS(cfs_ring_fd(ring), -ENOTCONN);
    OK(cfs_ring_free(ring));
    int fd = OK(cfs_open(fs, "file", O_RDONLY, 0));
    IS(cfs_pread(fs, parents_fd, text, sizeof text, 0), -EBADF);
    IS(cfs_read(fs, fd, text, sizeof text), 4);
    IS(cfs_umask(fs, 0), 077);
    if (number % 2)
        OK(cfs_disconnect(fs));
    exit(0);
}

/* The parent's ring does not keep a child from ending the connection. It stays what it was. */
static void leaver(struct cfs_ring *ring)
{
    const size_t bytes = malloc_usable_size(fs);
    OK(cfs_disconnect(fs));
    void *volatile reused = malloc(bytes); /* as a program would, that goes on */
    TRUE(reused);
    explicit_bzero(reused, bytes);
    IS(cfs_ring_fd(ring), -ENOTCONN);
    OK(cfs_ring_free(ring));
    free(reused);
    exit(0);
}

void case_fork(void)
{
    struct cfs_ring *ring;
    pthread_t threads[2];
    put_file("file", "text", 0644);
    int fd = OK(cfs_open(fs, "file", O_RDONLY, 0));
    OK(cfs_umask(fs, 077));
    OK(cfs_ring_new(fs, 1, 0, &ring));
    const int ring_fd = OK(cfs_ring_fd(ring));
    IS(pthread_create(&threads[0], NULL, keep_reading, &fd), 0);
    if (!__asan_init)
        IS(pthread_create(&threads[1], NULL, keep_connecting, NULL), 0);
    while (!reading)
        usleep(1000);
    for (int i = 0; i < 9; i++) {
        pid_t pid = OK(fork());
        if (pid == 0 && i == 8)
            leaver(ring);
        if (pid == 0)
            worker(fd, ring, ring_fd, i);
        reap_child(pid);
    }
    stop = true;
    IS(pthread_join(threads[0], NULL), 0);
    if (!__asan_init)
        IS(pthread_join(threads[1], NULL), 0);
    OK(cfs_ring_free(ring));
}

/* ---- exit ------------------------------------------------------------------------------------ */

static void *keep_calling(void *arg)
{
    struct cfs_stat stat;
    int result;
    while ((result = cfs_stat(fs, "file", &stat)) == 0)
        continue;
    IS(result, -ENOTCONN);
    return NULL;
}

/* A program exits with a file open and a thread in a call. Its last write was still in memory. */
void case_exit(void)
{
    static uint8_t wrote[20000], got[sizeof wrote];
    pthread_t thread;
    fill(wrote, sizeof wrote, 4);
    pid_t pid = OK(fork());
    if (pid == 0) {
        int fd = OK(cfs_open(fs, "file", O_WRONLY | O_CREAT, 0644));
        IS(pthread_create(&thread, NULL, keep_calling, NULL), 0);
        IS(cfs_write(fs, fd, wrote, sizeof wrote), sizeof wrote);
        exit(0);
    }
    reap_child(pid);
    IS(read(OK(open("file", O_RDONLY)), got, sizeof got), sizeof got);
    IS(memcmp(got, wrote, sizeof got), 0);
}

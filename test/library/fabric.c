/* SPDX-License-Identifier: MIT */
/* Traffic for test/system/fabric.py, which looks at the way that it takes.
 *
 *     library_fabric CLUSTER copy|busy|gpu|lanes
 *
 * It prints what has become of the fabric, does its work, prints "done", and waits for the end of
 * its input. Each byte that is read is compared. `busy` never ends, but by an error. */
#include <claudefs.h>
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { FILE_BYTES = 3 << 20, BLOCK_BYTES = 4096, READS = 200, READERS = 3 };

static struct cfs *fs;
static struct cfs_ring *ring;
static sem_t decided;
static char decision[512];
static atomic_int links;
static char path[32];
static uint8_t written[FILE_BYTES], got[FILE_BYTES];

static int must(int64_t result, const char *what)
{
    if (result >= 0)
        return (int)result;
    printf("%s: %s\n", what, strerror((int)-result));
    exit(1);
}

static void expect(bool condition, const char *what)
{
    if (condition)
        return;
    printf("wrong: %s\n", what);
    exit(1);
}

static void on_log(void *context, int priority, const char *line)
{
    links += strstr(line, "fabric-up") != NULL;
    if (decision[0] || (!strstr(line, "fabric-up") && !strstr(line, "fabric-fallback")))
        return;
    snprintf(decision, sizeof decision, "%s", line);
    sem_post(&decided);
}

static int by_ring(uint32_t op, int fd, void *data, int buffer)
{
    const struct cfs_request request = {
        .op = op, .fd = fd, .data = data, .bytes = FILE_BYTES, .buffer = (uint32_t)buffer};
    struct cfs_completion completion;
    must(cfs_ring_submit(ring, &request, 1), "submit");
    must(cfs_ring_reap(ring, &completion, 1, 1, -1), "reap");
    return must(completion.result, "a request");
}

static void read_small(int fd)
{
    uint8_t small[20 * BLOCK_BYTES];
    for (int i = 0; i < READS; i++) {
        const size_t bytes = 1 + (size_t)random() % (i % 8 ? BLOCK_BYTES : sizeof small);
        const size_t at = (size_t)random() % (FILE_BYTES - bytes);
        expect((size_t)must(cfs_pread(fs, fd, small, bytes, (int64_t)at), "pread") == bytes &&
                   memcmp(small, written + at, bytes) == 0,
               "a small read");
    }
}

static int copy(void)
{
    snprintf(path, sizeof path, "/file%d", getpid());
    const int fd = must(cfs_open(fs, path, O_RDWR | O_CREAT, 0644), "open");
    const int from = must(cfs_ring_register(ring, written, FILE_BYTES, 0), "register");
    const int to = must(cfs_ring_register(ring, got, FILE_BYTES, 0), "register");
    for (size_t i = 0; i < FILE_BYTES; i++)
        written[i] = (uint8_t)(i * 2654435761u >> 13 ^ i >> 12);
    expect(by_ring(CFS_OP_WRITE, fd, written, from) == FILE_BYTES, "the write");
    must(cfs_fsync(fs, fd), "fsync");
    expect(by_ring(CFS_OP_READ, fd, got, to) == FILE_BYTES && !memcmp(got, written, FILE_BYTES),
           "a read into a registered buffer");
    must(cfs_ring_unregister(ring, to), "unregister");
    memset(got, 0, FILE_BYTES);
    expect(cfs_pread(fs, fd, got, FILE_BYTES, 0) == FILE_BYTES && !memcmp(got, written, FILE_BYTES),
           "a read into other memory");
    read_small(fd);
    return fd;
}

static void *read_beside(void *fd)
{
    while (links < 2)
        read_small(*(int *)fd);
    read_small(*(int *)fd);
    return NULL;
}

/* Threads read until a lane has a link of its own, and some more. All on one core: one lane. */
static void lanes(int writer)
{
    pthread_t threads[READERS];
    cpu_set_t core;
    CPU_ZERO(&core);
    CPU_SET((size_t)must(sched_getcpu(), "the core"), &core);
    expect(sched_setaffinity(0, sizeof core, &core) == 0, "bound to it");
    must(cfs_close(fs, writer), "close");
    int fd = must(cfs_open(fs, path, O_RDONLY, 0), "open");
    alarm(120);
    for (int i = 0; i < READERS; i++)
        expect(pthread_create(&threads[i], NULL, read_beside, &fd) == 0, "a thread");
    for (int i = 0; i < READERS; i++)
        pthread_join(threads[i], NULL);
    alarm(0);
}

/* A file goes into the GPU, from there into another file, and is compared. */
static void gpu(int fd)
{
    void *cuda = dlopen("libcuda.so.1", RTLD_NOW), *context, *memory = NULL;
    int (*init)(unsigned), (*create)(void **, unsigned, int), (*allocate)(void **, size_t);
    if (!cuda || !(*(void **)&init = dlsym(cuda, "cuInit")) || init(0) != 0) {
        expect(cfs_ring_register(ring, got, 1, CFS_BUFFER_CUDA) < 0, "host memory is no GPU's");
        puts("skipped");
        return;
    }
    *(void **)&create = dlsym(cuda, "cuCtxCreate_v2");
    *(void **)&allocate = dlsym(cuda, "cuMemAlloc_v2");
    expect(create(&context, 0, 0) == 0 && allocate(&memory, FILE_BYTES) == 0, "memory of the GPU");
    const int buffer = must(cfs_ring_register(ring, memory, FILE_BYTES, CFS_BUFFER_CUDA), "GPU");
    const int other = must(cfs_open(fs, "/from-gpu", O_RDWR | O_CREAT | O_TRUNC, 0644), "open");
    expect(by_ring(CFS_OP_READ, fd, memory, buffer) == FILE_BYTES &&
               by_ring(CFS_OP_WRITE, other, memory, buffer) == FILE_BYTES &&
               cfs_pread(fs, other, got, FILE_BYTES, 0) == FILE_BYTES &&
               memcmp(got, written, FILE_BYTES) == 0,
           "through the GPU");
}

int main(int argc, char **argv)
{
    const struct cfs_options options = {.size = sizeof options, .log = on_log};
    struct cfs_stat stat;
    struct sigaction before, after;
    expect(argc == 3, "usage: library_fabric CLUSTER copy|busy|gpu|lanes");
    setvbuf(stdout, NULL, _IOLBF, 0);
    sem_init(&decided, 0, 0);
    sigaction(SIGTERM, NULL, &before);
    expect(cfs_connect(argv[1], &options, &fs) == 0, "connect");
    must(cfs_ring_new(fs, 1, 0, &ring), "ring");
    do
        must(cfs_stat(fs, "/", &stat), "stat");
    while (sem_trywait(&decided) < 0);
    printf("%.*s\n", (int)strcspn(decision, "\n"), decision);
    sigaction(SIGTERM, NULL, &after);
    expect(before.sa_handler == after.sa_handler, "signals stay the program's");
    const int fd = copy();
    if (strcmp(argv[2], "gpu") == 0)
        gpu(fd);
    if (strcmp(argv[2], "lanes") == 0)
        lanes(fd);
    puts("done");
    while (strcmp(argv[2], "busy") == 0)
        read_small(fd);
    while (getchar() != EOF)
        continue;
    must(cfs_ring_free(ring), "ring");
    return must(cfs_disconnect(fs), "disconnect");
}

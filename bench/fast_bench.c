/* SPDX-License-Identifier: MIT */
/* One row of `./dev bench fast`, by system calls or by libclaudefs. fast.py makes the table.
 *
 *     fast_bench posix DIRECTORY ROW MILLISECONDS
 *     fast_bench CLUSTER DIRECTORY ROW MILLISECONDS     DIRECTORY is a path in the cluster
 *
 * A row ends after that time, or when it would have to touch a name or a block again. The row
 * "make" makes the files that the others need.
 * Each block of data begins with its number, and each read is checked by it.
 *
 * It prints one line of JSON. cpu_ns is that of this process, while it measured. */
#include <claudefs.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "clock.h"

enum {
    BLOCK_BYTES = 4096,
    MIB_BYTES = 1 << 20,
    HOT_BLOCKS = 16,
    DATA_BLOCKS = 1 << 16, /* 256 MiB: more than a processor's caches hold */
    DATA_MIBS = DATA_BLOCKS / (MIB_BYTES / BLOCK_BYTES),
    NAMES = 1 << 12,
    STRIDE = 40503, /* odd, so its multiples meet each block and each name once */
    SAMPLES_MAX = 1 << 18,
    THREADS_MAX = 4,
    PATH_BYTES = 4200,
};

struct worker {
    pthread_t thread;
    uint32_t index;
    int fd;
    uint8_t *buffer;
    struct cfs_ring *ring;
    uint32_t registered;
    uint64_t ops;
    uint32_t *samples; /* ns of a batch */
};

struct row {
    const char *name;
    void (*step)(struct worker *worker, uint64_t number);
    const char *file; /* is open during the row */
    uint64_t ops_max;
    uint32_t batch; /* steps between two looks at the clock, which costs as much as a hot call */
    uint32_t threads;
};

static struct cfs *fs; /* NULL: system calls */
static const char *directory;
static const struct row *row;
static uint64_t end_ns;
static char hot_path[PATH_BYTES];
static char (*name_paths)[PATH_BYTES];
static sem_t fabric_up;
static uint8_t *memory; /* what memcpy reads */

static int64_t must(int64_t result, const char *what)
{
    if (result >= 0)
        return result;
    fprintf(stderr, "fast_bench: cannot %s in %s: %s\n", what, directory,
            strerror(fs ? (int)-result : errno));
    exit(1);
}

static void *room_for(size_t bytes)
{
    void *room = aligned_alloc(BLOCK_BYTES, bytes);
    must(room ? 0 : -ENOMEM, "get memory");
    return memset(room, 0, bytes);
}

/* ---- the two ways ---------------------------------------------------------------------------- */

/* The library begins at the directory: the kernel, too, has the way there in its cache. */
static const char *path_of(const char *name, char path[PATH_BYTES])
{
    snprintf(path, PATH_BYTES, "%s/%s", fs ? "" : directory, name);
    return path;
}

static int open_file(const char *name, int flags)
{
    char path[PATH_BYTES];
    path_of(name, path);
    return (int)must(fs ? cfs_open(fs, path, (uint64_t)flags, 0644) : open(path, flags, 0644),
                     "open a file");
}

static void close_file(int fd)
{
    must(fs ? cfs_close(fs, fd) : close(fd), "close a file");
}

static void stat_file(const char *path)
{
    struct cfs_stat ours;
    struct stat theirs;
    must(fs ? cfs_stat(fs, path, &ours) : stat(path, &theirs), "stat a file");
}

static int64_t read_by_ring(const struct worker *worker, size_t bytes, int64_t offset)
{
    const struct cfs_request request = {.op = CFS_OP_READ,
                                        .fd = worker->fd,
                                        .data = worker->buffer,
                                        .bytes = bytes,
                                        .offset = offset,
                                        .buffer = worker->registered};
    struct cfs_completion completion;
    must(cfs_ring_submit(worker->ring, &request, 1), "submit");
    must(cfs_ring_reap(worker->ring, &completion, 1, 1, -1), "reap");
    return completion.result;
}

static void read_blocks(const struct worker *worker, uint64_t block, size_t bytes)
{
    const int64_t offset = (int64_t)(block * BLOCK_BYTES);
    const int64_t got = worker->ring ? read_by_ring(worker, bytes, offset)
                        : fs         ? cfs_pread(fs, worker->fd, worker->buffer, bytes, offset)
                                     : pread(worker->fd, worker->buffer, bytes, offset);
    const uint64_t last = block + bytes / BLOCK_BYTES - 1;
    if ((size_t)must(got, "read") == bytes &&
        memcmp(worker->buffer + bytes - BLOCK_BYTES, &last, sizeof last) == 0)
        return;
    fprintf(stderr, "fast_bench: block %llu has wrong bytes\n", (unsigned long long)last);
    exit(1);
}

/* ---- files ----------------------------------------------------------------------------------- */

static void make_file(const char *name, uint64_t blocks)
{
    uint8_t *buffer = room_for(MIB_BYTES);
    const int fd = open_file(name, O_WRONLY | O_CREAT);
    for (uint64_t block = 0; block < blocks;) {
        size_t bytes = 0;
        for (; bytes < MIB_BYTES && block < blocks; bytes += BLOCK_BYTES, block++) {
            for (size_t at = 0; at < BLOCK_BYTES; at += sizeof(uint32_t))
                *(uint32_t *)(void *)(buffer + bytes + at) = (uint32_t)random(); /* no packing */
            memcpy(buffer + bytes, &block, sizeof block);
        }
        must(fs ? cfs_write(fs, fd, buffer, bytes) : write(fd, buffer, bytes), "write");
    }
    must(fs ? cfs_fsync(fs, fd) : fsync(fd), "fsync");
    close_file(fd);
    free(buffer);
}

static void make_names(void)
{
    char name[32];
    for (uint32_t i = 0; i < NAMES; i++) {
        snprintf(name, sizeof name, "n%u", i);
        close_file(open_file(name, O_WRONLY | O_CREAT));
    }
}

/* ---- rows ------------------------------------------------------------------------------------ */

static void hot_read(struct worker *worker, uint64_t number)
{
    read_blocks(worker, number % HOT_BLOCKS, BLOCK_BYTES);
}

static void hot_stat(struct worker *worker, uint64_t number)
{
    stat_file(hot_path);
}

static void cold_stat(struct worker *worker, uint64_t number)
{
    stat_file(name_paths[number * STRIDE % NAMES]);
}

static void cold_read(struct worker *worker, uint64_t number)
{
    read_blocks(worker, number * STRIDE % DATA_BLOCKS, BLOCK_BYTES);
}

static void large_read(struct worker *worker, uint64_t number)
{
    read_blocks(worker, number * (MIB_BYTES / BLOCK_BYTES), MIB_BYTES);
}

static void large_copy(struct worker *worker, uint64_t number)
{
    memcpy(worker->buffer, memory + number * MIB_BYTES, MIB_BYTES);
    __asm__ volatile("" : : "r"(worker->buffer) : "memory"); /* the copy counts as used */
}

static const struct row rows[] = {
    {"hot-read", hot_read, "hot", UINT64_MAX, 16, 1},
    {"hot-stat", hot_stat, NULL, UINT64_MAX, 16, 1},
    {"stat", cold_stat, NULL, NAMES, 1, 1},
    {"read", cold_read, "data", DATA_BLOCKS, 1, 1},
    {"threads", cold_read, "data", DATA_BLOCKS, 1, THREADS_MAX},
    {"large", large_read, "data", DATA_MIBS, 1, 1},
    {"memcpy", large_copy, NULL, DATA_MIBS, 1, 1},
};

static void worker_prepare(struct worker *worker)
{
    worker->buffer = room_for(MIB_BYTES);
    worker->samples = room_for(SAMPLES_MAX * sizeof worker->samples[0]);
    worker->fd = row->file ? open_file(row->file, O_RDONLY) : -1;
    if (fs && row->step == large_read) {
        must(cfs_ring_new(fs, 1, 0, &worker->ring), "make a ring");
        worker->registered = (uint32_t)must(
            cfs_ring_register(worker->ring, worker->buffer, MIB_BYTES, 0), "register a buffer");
    }
    if (!fs && row->file && row->step != hot_read) /* only advice: tmpfs keeps its pages */
        (void)posix_fadvise(worker->fd, 0, 0, POSIX_FADV_DONTNEED);
    if (!fs && row->step == cold_read)
        (void)posix_fadvise(worker->fd, 0, 0, POSIX_FADV_RANDOM);
    for (uint64_t i = 0; row->batch > 1 && i < 64 * HOT_BLOCKS; i++)
        row->step(worker, i);
}

static void *work(void *arg)
{
    struct worker *worker = arg;
    uint64_t number = worker->index, before_ns = clock_ns(CLOCK_MONOTONIC);
    for (uint32_t i = 0; i < SAMPLES_MAX && number < row->ops_max && before_ns < end_ns; i++) {
        for (uint32_t k = 0; k < row->batch; k++, number += row->threads)
            row->step(worker, number);
        const uint64_t now_ns = clock_ns(CLOCK_MONOTONIC);
        worker->samples[i] = (uint32_t)(now_ns - before_ns);
        worker->ops += row->batch;
        before_ns = now_ns;
    }
    return NULL;
}

static int by_value(const void *a, const void *b)
{
    const uint32_t left = *(const uint32_t *)a, right = *(const uint32_t *)b;
    return (left > right) - (left < right);
}

/* Percentiles are those of the first thread. */
static void measure(uint64_t duration_ns)
{
    struct worker workers[THREADS_MAX] = {0};
    uint64_t ops = 0;
    for (uint32_t i = 0; i < row->threads; i++) {
        workers[i].index = i;
        worker_prepare(&workers[i]);
    }
    const uint64_t cpu_ns = clock_ns(CLOCK_PROCESS_CPUTIME_ID),
                   begin_ns = clock_ns(CLOCK_MONOTONIC);
    end_ns = begin_ns + duration_ns;
    for (uint32_t i = 1; i < row->threads; i++)
        must(-pthread_create(&workers[i].thread, NULL, work, &workers[i]), "start a thread");
    work(&workers[0]);
    for (uint32_t i = 0; i < row->threads; i++) {
        if (i > 0)
            pthread_join(workers[i].thread, NULL);
        ops += workers[i].ops;
    }
    const uint64_t took_ns = clock_ns(CLOCK_MONOTONIC) - begin_ns;
    const uint64_t used_ns = clock_ns(CLOCK_PROCESS_CPUTIME_ID) - cpu_ns;
    uint32_t *samples = workers[0].samples;
    const size_t count = workers[0].ops / row->batch;
    qsort(samples, count, sizeof samples[0], by_value);
    printf("{\"ops\": %llu, \"ns\": %llu, \"cpu_ns\": %llu, \"p50_ns\": %u, \"p99_ns\": %u}\n",
           (unsigned long long)ops, (unsigned long long)took_ns, (unsigned long long)used_ns,
           samples[count / 2] / row->batch, samples[count * 99 / 100] / row->batch);
    if (workers[0].ring)
        must(cfs_ring_free(workers[0].ring), "free a ring");
}

static void on_log(void *context, int priority, const char *line)
{
    if (strstr(line, "fabric-up"))
        sem_post(&fabric_up);
}

/* A connection goes by TLS until its fabric is there. One server is waited for. */
static void await_fabric(void)
{
    const char *wanted = getenv("CLAUDEFS_FABRIC");
    struct timespec deadline = {.tv_sec = time(NULL) + 20};
    if (!fs || !wanted || strcmp(wanted, "off") == 0)
        return;
    stat_file("/");
    must(sem_timedwait(&fabric_up, &deadline) < 0 ? -errno : 0, "get the fabric");
}

static void prepare(void)
{
    char name[32];
    path_of("hot", hot_path);
    if (row->step == large_copy)
        memory = room_for((size_t)DATA_MIBS * MIB_BYTES);
    if (row->step != cold_stat)
        return;
    name_paths = room_for(NAMES * sizeof name_paths[0]);
    for (uint32_t i = 0; i < NAMES; i++) {
        snprintf(name, sizeof name, "n%u", i);
        path_of(name, name_paths[i]);
    }
}

int main(int argc, char **argv)
{
    const bool makes = argc == 5 && strcmp(argv[3], "make") == 0;
    for (size_t i = 0; argc == 5 && i < sizeof rows / sizeof rows[0]; i++)
        row = strcmp(argv[3], rows[i].name) == 0 ? &rows[i] : row;
    if (!row && !makes) {
        fprintf(stderr, "usage: fast_bench posix|CLUSTER DIRECTORY ROW MILLISECONDS\n"
                        "rows: make hot-read hot-stat stat read threads large memcpy\n");
        return 64;
    }
    directory = argv[2];
    const struct cfs_options options = {.size = sizeof options, .root = directory, .log = on_log};
    sem_init(&fabric_up, 0, 0);
    if (strcmp(argv[1], "posix") != 0 && cfs_connect(argv[1], &options, &fs) < 0) {
        fprintf(stderr, "fast_bench: %s\n", cfs_connect_error());
        return 1;
    }
    if (makes) {
        make_file("hot", HOT_BLOCKS);
        make_file("data", DATA_BLOCKS);
        make_names();
        puts("{}");
    } else {
        prepare();
        await_fabric();
        measure(strtoull(argv[4], NULL, 10) * 1000000);
    }
    return fs ? (int)must(cfs_disconnect(fs), "disconnect") : 0;
}

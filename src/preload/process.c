/* SPDX-License-Identifier: MIT */
/* The beginning and the end of the library in a process. */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/syscall.h>
#include <time.h>

#include "preload/preload.h"

struct preload preload;
thread_local volatile bool preload_in_call;

uint64_t preload_now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * NS_PER_S + (uint64_t)now.tv_nsec;
}

void *preload_next(void *_Atomic *slot, const char *name)
{
    void *next = atomic_load_explicit(slot, memory_order_relaxed);
    if (!next) {
        const int before = errno;
        atomic_store(slot, next = dlsym(RTLD_NEXT, name));
        errno = before;
    }
    return next;
}

long preload_call_with(const long words[7])
{
    long (*next)(long, ...) = (long (*)(long, ...))preload_next(&preload.next_syscall, "syscall");
    const int before = errno;
    long result = next(words[0], words[1], words[2], words[3], words[4], words[5], words[6]);
    result = result == -1 ? -errno : result;
    errno = before;
    return result;
}

bool preload_may_attach(void)
{
    return preload.is_on && preload_call(SYS_getpid) == preload.pid;
}

static void in_child(void)
{
    preload.pid = (pid_t)preload_call(SYS_getpid);
    files_disown();
    for (uint32_t i = 0; i < COUNTS; i++)
        preload.counted[i] = 0;
}

static bool is_set(const char *name)
{
    const char *value = getenv(name);
    return value && *value && strcmp(value, "0") != 0;
}

/* It makes only calls that the loader has just made, so no filter kills it. */
static bool has_new_filter(void)
{
    static char status[SHARE_STATUS_BYTES];
    const char *known = getenv(SHARE_FILTERS_VARIABLE);
    const long fd =
        preload_call(SYS_openat, AT_FDCWD, (long)SHARE_STATUS_PATH, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return true;
    const long filters =
        share_filters(status, preload_call(SYS_read, fd, (long)status, sizeof status));
    (void)preload_call(SYS_close, fd);
    return filters < 0 || filters > (known ? strtol(known, NULL, 10) : 0);
}

/* Many programs close their standard error before they end. */
static struct {
    long fd;
    struct stat stat;
} error_file = {-1, {0}};

__attribute__((constructor)) static void begin(void)
{
    if (getauxval(AT_SECURE) || has_new_filter() || pthread_atfork(NULL, NULL, in_child) != 0)
        return;
    in_child();
    preload.counts = is_set("CLAUDEFS_PRELOAD_STATS");
    preload.is_eager = is_set("CLAUDEFS_PRELOAD_EAGER");
    if (preload.counts && preload_call(SYS_fstat, 2, (long)&error_file.stat) == 0)
        error_file.fd = preload_call(SYS_fcntl, 2, F_DUPFD_CLOEXEC, 250);
    preload.is_on = true;
}

__attribute__((destructor)) static void end(void)
{
    unsigned long counts[COUNTS];
    struct stat stat;
    char line[512];
    if (!preload.counts)
        return;
    for (uint32_t i = 0; i < COUNTS; i++)
        counts[i] = preload.counted[i];
    const int bytes = snprintf(
        line, sizeof line,
        "claudefs-preload: program=%.64s pid=%d reads_shared=%lu reads_ring=%lu reads_kernel=%lu "
        "writes_ring=%lu writes_kernel=%lu stats_shared=%lu stats_kernel=%lu\n",
        program_invocation_short_name, preload.pid, counts[COUNT_READS_SHARED],
        counts[COUNT_READS_RING], counts[COUNT_READS_KERNEL], counts[COUNT_WRITES_RING],
        counts[COUNT_WRITES_KERNEL], counts[COUNT_STATS_SHARED], counts[COUNT_STATS_KERNEL]);
    const bool is_same = preload_call(SYS_fstat, error_file.fd, (long)&stat) == 0 &&
                         stat.st_dev == error_file.stat.st_dev &&
                         stat.st_ino == error_file.stat.st_ino;
    (void)preload_call(SYS_write, is_same ? error_file.fd : 2, (long)line, bytes);
}

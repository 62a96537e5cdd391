/* SPDX-License-Identifier: MIT */
/* Memory that is free, and still resident.
 *
 * Problem. The C library returns only the end of a heap to the kernel. Caches pin blocks all over
 * it, so the holes between them stay. A server with 56 MiB in use had 32 MiB of holes.
 *
 * Way. malloc_trim returns the pages of all holes. It locks one heap after the other, and that
 * heap's reactor may have to wait. So it is called only when the process has grown by a quarter
 * since the last call. A server whose memory is level pays nothing.
 *
 * Limits. What was in use at the last call may stay resident after it is freed. */
#include "cmd/heap_watch.h"

#include <malloc.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/log.h"
#include "env/blocking.h"
#include "env/env.h"
#include "env/small_file.h"

#define LOOK_NS          (30 * NS_PER_S)
#define GROWTH_BYTES_MIN (16 * MIB)

/* 0: it is not known. */
static uint64_t resident_bytes(void)
{
    char line[128], *after_size;
    if (!small_file_line("/proc/self/statm", line, sizeof line))
        return 0;
    (void)strtoull(line, &after_size, 10);
    return strtoull(after_size, NULL, 10) * (uint64_t)sysconf(_SC_PAGESIZE);
}

static int64_t trim(void *arg)
{
    return malloc_trim(0);
}

static may_yield void watch_fiber(void *arg)
{
    uint64_t kept_bytes = resident_bytes();
    for (;;) {
        struct blocking *thread;
        fiber_sleep(LOOK_NS);
        const uint64_t bytes = resident_bytes(), began_ns = env_now_ns();
        if (bytes < kept_bytes + MAX(kept_bytes / 4, (uint64_t)GROWTH_BYTES_MIN) ||
            blocking_new(1, 1, &thread) < 0)
            continue;
        (void)blocking_call(thread, trim, NULL);
        blocking_free(thread);
        kept_bytes = resident_bytes();
        log_info("server-trim", "before_mib=%llu after_mib=%llu took_ms=%llu",
                 (unsigned long long)(bytes / MIB), (unsigned long long)(kept_bytes / MIB),
                 (unsigned long long)((env_now_ns() - began_ns) / NS_PER_MS));
    }
}

void heap_watch(void)
{
    fiber_spawn("heap-watch", watch_fiber, NULL);
}

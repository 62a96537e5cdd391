/* SPDX-License-Identifier: MIT */
/* Memory that is free, and still resident.
 *
 * Problem. The C library returns only the end of a heap to the kernel. Caches pin blocks all over
 * it, so the holes between them stay. A server with 56 MiB in use had 32 MiB of holes.
 *
 * Way. malloc_trim returns the pages of all holes. It locks one heap after the other, and that
 * heap's reactor may have to wait. So it is called at once only when the process has grown by a
 * quarter since the last call. Otherwise it rests for so long that it takes a small share of the
 * time. These calls find what was freed after a burst, and holes that add up slowly.
 *
 * Limits. A page stays while any block in it is in use. */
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
#define REST_NS_MIN      (120 * NS_PER_S)
enum { REST_FACTOR = 10000 }; /* times as long as the last call took */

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
    uint64_t kept_bytes = resident_bytes(), due_ns = env_now_ns() + REST_NS_MIN;
    for (;;) {
        struct blocking *thread;
        fiber_sleep(LOOK_NS);
        const uint64_t bytes = resident_bytes(), began_ns = env_now_ns();
        const bool grown = bytes >= kept_bytes + MAX(kept_bytes / 4, (uint64_t)GROWTH_BYTES_MIN);
        if ((!grown && began_ns < due_ns) || blocking_new(1, 1, &thread) < 0)
            continue;
        (void)blocking_call(thread, trim, NULL);
        blocking_free(thread);
        const uint64_t took_ns = env_now_ns() - began_ns;
        due_ns = began_ns + MAX(REST_NS_MIN, took_ns * REST_FACTOR);
        kept_bytes = resident_bytes();
        if (grown)
            log_info("heap-trim", "before_mib=%llu after_mib=%llu took_ms=%llu",
                     (unsigned long long)(bytes / MIB), (unsigned long long)(kept_bytes / MIB),
                     (unsigned long long)(took_ns / NS_PER_MS));
    }
}

void heap_watch(void)
{
    fiber_spawn("heap-watch", watch_fiber, NULL);
}

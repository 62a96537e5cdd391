/* SPDX-License-Identifier: MIT */
/* Threads, one per reactor.
 *
 * Several reactors in a process are safe because nothing is shared between them:
 *
 * T1. Every variable with static storage in base/ and env/ is constant or thread_local: the
 *     current reactor, the heap that is charged, the pool of buffers and its arena, the log's level
 *     and sink. So memory is counted per thread, and a thread sets its own log level.
 * T2. Each thread frees what it has allocated (the block's header names the thread's heap). The
 *     caller keeps an argument to a thread until the thread has ended.
 * T3. A log line is one write to standard error under stdio's lock: lines do not mix.
 *
 * Threads are not pinned to cores: the kernel's scheduler knows better which core is idle. They
 * may be kept on a NUMA node (linux_numa.c), and a mount may follow a program (linux_follow.c). */
#include "env/linux.h"

#include <pthread.h>
#include <sched.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/mem.h"

struct linux_thread {
    pthread_t thread;
    void (*fn)(void *arg);
    void *arg;
};

static void *thread_main(void *arg)
{
    const struct linux_thread *thread = arg;
    thread->fn(thread->arg);
    return NULL;
}

static thread_local size_t stack_bytes; /* 0: the default of the process */

void linux_thread_set_stacks(size_t bytes)
{
    stack_bytes = bytes;
}

static int thread_create(struct linux_thread *thread)
{
    pthread_attr_t attr;
    int result = pthread_attr_init(&attr);
    if (result != 0)
        return result;
    result = stack_bytes ? pthread_attr_setstacksize(&attr, stack_bytes) : 0;
    if (result == 0)
        result = pthread_create(&thread->thread, &attr, thread_main, thread);
    pthread_attr_destroy(&attr);
    return result;
}

int linux_thread_start(const char *name, void (*fn)(void *arg), void *arg,
                       struct linux_thread **ret_thread)
{
    struct linux_thread *thread = mem_alloc(sizeof *thread);
    *thread = (struct linux_thread){.fn = fn, .arg = arg};
    int result = thread_create(thread);
    if (result != 0) {
        mem_free(thread);
        return -result;
    }
    (void)pthread_setname_np(thread->thread, name); /* for people only */
    *ret_thread = thread;
    return 0;
}

void linux_thread_join(struct linux_thread *thread)
{
    int result = pthread_join(thread->thread, NULL);
    assert(result == 0);
    mem_free(thread);
}

#define SLICE_NS (500 * NS_PER_US) /* the kernel's own is 0.7 to 3 ms, by the number of cores */

void linux_thread_wake_soon(void)
{
    struct { /* struct sched_attr, which glibc lacks before 2.41 */
        uint32_t size, policy;
        uint64_t flags;
        int32_t nice;
        uint32_t priority;
        uint64_t runtime_ns, deadline_ns, period_ns;
    } attr = {0};
    if (syscall(SYS_sched_getattr, 0, &attr, sizeof attr, 0) < 0 || attr.policy != SCHED_OTHER ||
        attr.runtime_ns <= SLICE_NS)
        return; /* the kernel has no slices, or the administrator has chosen */
    attr.runtime_ns = SLICE_NS;
    (void)syscall(SYS_sched_setattr, 0, &attr, 0); /* a refusal costs only time */
}

uint32_t linux_core_count(void)
{
    cpu_set_t set;
    int count = sched_getaffinity(0, sizeof set, &set) == 0 ? CPU_COUNT(&set) : 1;
    assert(count >= 0);
    return count > 0 ? (uint32_t)count : 1;
}

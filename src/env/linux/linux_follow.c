/* SPDX-License-Identifier: MIT */
/* A thread that serves one caller runs on that caller's core (ADR-0077).
 *
 * Problem. A program that makes one small request after the other never runs at the same time as
 * the thread that serves it. Linux still puts them on two cores, because it wakes each on an idle
 * one. Then each request wakes two cores, which can take ten times as long as the work.
 *
 * Way. Linux takes a core for idle if all that runs there has the policy SCHED_IDLE. So during a
 * stream of such requests the server is bound to the caller's core, and has that policy. But any
 * other thread can starve it then. So a *guard* with the normal policy makes the change, and
 * undoes it when a tick has been slow.
 *
 *     normal --STREAK dense requests--> a tick on the caller's core --still dense--.
 *        ^                                 |      ^--------------------------------'
 *        `--- and calm, if that was soon --'
 *
 * Invariants.
 * F1. While the server has SCHED_IDLE, the guard looks at it after each TICK_NS. It does nothing
 *     else that can block: core_of may wait for a caller in execve, and he for the server.
 * F2. Another tick follows only if the last one had many requests of that caller, and few of
 *     others. So a busy core ends the stream, and so does a second program.
 * F3. After a stream that ended soon, none begins for a while. That doubles each time. A busy
 *     machine therefore costs one tick in CALM_MAX_NS.
 * F4. A policy that the administrator has chosen stays. The server never leaves the cores that he
 *     has allowed.
 * F5. Threads that the server starts during a tick inherit its state. The end of the stream mends
 *     them, too.
 *
 * Limits. Other work of the server waits while the caller computes, for two ticks at most. If the
 * administrator binds the server to one core during a stream, its end undoes that. */
#include "env/follow.h"

#include <dirent.h>
#include <sched.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/mem.h"
#include "env/linux.h"
#include "env/small_file.h"

#define GAP_NS      (250 * NS_PER_US) /* between dense requests, on average */
#define TICK_NS     (4 * NS_PER_MS)
#define CALM_MAX_NS NS_PER_S

enum { STREAK = 32, SOON_TICKS = 4, OTHERS_SHARE = 8 };

struct follow {
    pid_t server;
    struct linux_thread *guard; /* NULL: none was needed yet */
    sem_t wanted;
    uint32_t streak;
    uint64_t streak_ns; /* when it began */
    uint64_t ticks;     /* of this stream; the guard's own */
    atomic_bool is_on;  /* the server sets it, and the guard clears it */
    atomic_uint caller;
    atomic_uint own; /* counts of requests */
    atomic_uint others;
};

/* ---- the guard ------------------------------------------------------------------------------- */

static bool set_policy(pid_t thread, int policy)
{
    return sched_setscheduler(thread, policy, &(struct sched_param){0}) == 0;
}

static void pause_for(uint64_t ns)
{
    struct timespec left = {(time_t)(ns / NS_PER_S), (long)(ns % NS_PER_S)};
    (void)nanosleep(&left, NULL); /* a signal only makes it shorter */
}

/* Where the thread has run last. Negative: /proc does not say. */
static int core_of(uint32_t thread)
{
    enum { FIELDS_BEFORE = 37 }; /* from the name to `processor`, in proc(5) */
    char name[32], path[SMALL_FILE_THREAD_PATH], text[1024];
    snprintf(name, sizeof name, "task/%u/stat", thread);
    small_file_read(small_file_of_thread(thread, name, path), text, sizeof text);
    const char *field = strrchr(text, ')');
    for (uint32_t i = 0; field && i < FIELDS_BEFORE; i++)
        field = strchr(field + 1, ' ');
    return field ? (int)strtol(field, NULL, 10) : -1;
}

/* How often the thread has changed its core. That file takes no lock. UINT64_MAX: there is none. */
static uint64_t moves_of(uint32_t thread)
{
    char path[SMALL_FILE_THREAD_PATH], text[1024];
    small_file_read(small_file_of_thread(thread, "sched", path), text, sizeof text);
    const char *line = strstr(text, "\nse.nr_migrations"), *colon = line ? strchr(line, ':') : NULL;
    return colon ? strtoull(colon + 1, NULL, 10) : UINT64_MAX;
}

/* cores: what the thread had before it was bound to one. The policy comes last, so that F5 can tell
 * an heir by it. */
static void release(pid_t thread, const cpu_set_t *cores)
{
    cpu_set_t now;
    if (sched_getaffinity(thread, sizeof now, &now) == 0 && CPU_COUNT(&now) == 1)
        (void)sched_setaffinity(thread, sizeof *cores, cores); /* the thread may have ended */
    if (sched_getscheduler(thread) == SCHED_IDLE)
        (void)set_policy(thread, SCHED_OTHER); /* may_return has tried it */
}

/* F5 */
static void release_heirs(const cpu_set_t *cores)
{
    char path[SMALL_FILE_THREAD_PATH];
    DIR *threads = opendir(small_file_of_thread((uint32_t)getpid(), "task", path));
    if (!threads)
        return;
    for (const struct dirent *entry; (entry = readdir(threads)) != NULL;) {
        const pid_t thread = (pid_t)strtol(entry->d_name, NULL, 10);
        if (thread > 0 && sched_getscheduler(thread) == SCHED_IDLE)
            release(thread, cores);
    }
    closedir(threads);
}

/* True: the stream goes on (F2). */
static bool tick(struct follow *follow)
{
    const uint32_t own_before = follow->own, others_before = follow->others;
    pause_for(TICK_NS);
    const uint32_t own = follow->own - own_before, others = follow->others - others_before;
    follow->ticks++;
    return own >= TICK_NS / GAP_NS && others <= own / OTHERS_SHARE;
}

/* The server stays with the caller until that one moves (F1). True: the stream goes on. */
static bool stay_with_caller(struct follow *follow, const cpu_set_t *cores)
{
    const uint64_t moves = moves_of(follow->caller);
    const int core = core_of(follow->caller);
    cpu_set_t one;
    if (core < 0 || core >= CPU_SETSIZE || !CPU_ISSET((size_t)core, cores) ||
        !set_policy(follow->server, SCHED_IDLE))
        return false;
    CPU_ZERO(&one);
    CPU_SET((size_t)core, &one);
    bool goes_on = sched_setaffinity(follow->server, sizeof one, &one) == 0 && tick(follow);
    while (goes_on && moves != UINT64_MAX && moves_of(follow->caller) == moves)
        goes_on = tick(follow);
    release(follow->server, cores);
    return goes_on;
}

/* True: the server may have been bound. *ret_cores: what it had before. */
static bool follow_stream(struct follow *follow, cpu_set_t *ret_cores)
{
    cpu_set_t cores;
    bool has_begun = false;
    while (sched_getscheduler(follow->server) == SCHED_OTHER && /* F4 */
           sched_getaffinity(follow->server, sizeof cores, &cores) == 0 && CPU_COUNT(&cores) > 1) {
        has_begun = true;
        *ret_cores = cores;
        if (!stay_with_caller(follow, &cores))
            break;
    }
    return has_begun;
}

/* Anybody may take SCHED_IDLE, but not all may leave it. The guard has the server's rights. */
static bool may_return(void)
{
    return set_policy(0, SCHED_IDLE) && set_policy(0, SCHED_OTHER);
}

/* heirs: NULL, or the cores for a thread that was still being made when the stream ended (F5). */
static void await_stream(struct follow *follow, const cpu_set_t *heirs)
{
    struct timespec end;
    clock_gettime(CLOCK_MONOTONIC, &end);
    end.tv_sec++;
    if (heirs && sem_clockwait(&follow->wanted, CLOCK_MONOTONIC, &end) == 0)
        return;
    if (heirs)
        release_heirs(heirs);
    while (sem_wait(&follow->wanted) < 0)
        continue;
}

static void guard_main(void *arg)
{
    struct follow *follow = arg;
    cpu_set_t cores;
    uint64_t calm_ns = 0;
    bool was_bound = false;
    if (!may_return())
        return; /* is_on stays, so nobody asks again */
    for (;;) {
        await_stream(follow, was_bound ? &cores : NULL);
        follow->ticks = 0;
        was_bound = follow_stream(follow, &cores);
        if (was_bound)
            release_heirs(&cores);
        calm_ns = follow->ticks <= SOON_TICKS ? MIN(2 * calm_ns + TICK_NS, CALM_MAX_NS) : 0;
        pause_for(calm_ns); /* F3 */
        follow->is_on = false;
    }
}

/* ---- the server ------------------------------------------------------------------------------ */

struct follow *follow_new(void)
{
    struct follow *follow = mem_zalloc(sizeof *follow);
    follow->server = gettid();
    (void)sem_init(&follow->wanted, 0, 0); /* it fails only for a value that is too large */
    return follow;
}

static void stream_begins(struct follow *follow)
{
    follow->is_on = true;
    if (follow->guard || linux_thread_start("follow", guard_main, follow, &follow->guard) == 0)
        (void)sem_post(&follow->wanted); /* it counts to 1 only */
}

void follow_note(struct follow *follow, uint32_t caller, bool is_small)
{
    const bool is_own = is_small && caller == follow->caller;
    atomic_fetch_add_explicit(is_own ? &follow->own : &follow->others, 1, memory_order_relaxed);
    if (follow->is_on)
        return;
    if (!is_own) {
        follow->caller = caller;
        follow->streak = 0;
    } else if (follow->streak++ == 0) {
        follow->streak_ns = linux_now_ns();
    } else if (follow->streak == STREAK) {
        follow->streak = 0;
        if (linux_now_ns() < follow->streak_ns + STREAK * GAP_NS)
            stream_begins(follow);
    }
}

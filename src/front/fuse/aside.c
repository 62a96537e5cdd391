/* SPDX-License-Identifier: MIT */
/* Reads of /proc that may block.
 *
 * Problem. execve(2) holds a lock (exec_update_lock) that readers of "syscall", "stat" and "io" in
 * /proc/PID wait for. In older kernels it waits for the mount meanwhile: for asynchronous
 * writes, and for the close of files. If the reactor read such a file then, both would hang.
 *
 * Way. A thread that waits for our answer cannot come to an exec, so the reactor reads its files
 * (W4 in patience.c). For any other thread a helper thread reads. The request waits for a while,
 * and then leaves the read behind.
 *
 * Invariants.
 * A1. Reads about one thread end in the order of their coming.
 * A2. Only the first read about a thread has a helper. If it was left behind, the others fail.
 *
 * Limits. While HELPERS_MAX reads are left behind, all reads fail. */
#include "front/fuse/aside.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/mem.h"
#include "env/blocking.h"
#include "env/small_file.h"

#define STEP_NS (100 * NS_PER_MS)

enum { HELPERS_MAX = 64 };
enum { STEPS_MAX = 20 }; /* a request waits in steps, so that a pause of this process is only one */

struct fuse_aside {
    struct blocking *helpers; /* NULL: none was needed yet */
    struct list looks;
    uint32_t left_count;
};

struct look {
    struct list link; /* in aside->looks */
    struct fuse_aside *aside;
    struct waitq wait;
    uint32_t thread;
    char name[FUSE_ASIDE_NAME];
    bool running; /* its fiber does */
    bool done;
    bool left; /* by its request: its fiber frees it */
    bool seen;
    char text[FUSE_CALLER_TEXT];
};

bool fuse_thread_read(uint32_t thread, const char *name, char text[FUSE_CALLER_TEXT])
{
    char path[SMALL_FILE_THREAD_PATH];
    return small_file_read(small_file_of_thread(thread, name, path), text, FUSE_CALLER_TEXT) > 0;
}

struct fuse_aside *fuse_aside_new(void)
{
    struct fuse_aside *aside = mem_zalloc(sizeof *aside);
    list_init(&aside->looks);
    return aside;
}

static struct look *first_about(struct fuse_aside *aside, uint32_t thread)
{
    struct look *look;
    list_for_each (look, &aside->looks, link) {
        if (look->thread == thread)
            return look;
    }
    return NULL;
}

static void look_free(struct look *look)
{
    list_remove(&look->link);
    struct look *next = first_about(look->aside, look->thread);
    if (next)
        waitq_wake_all(&next->wait); /* A1 */
    mem_free(look);
}

static int64_t on_helper(void *arg)
{
    struct look *look = arg;
    return fuse_thread_read(look->thread, look->name, look->text);
}

static may_yield void look_fiber(void *arg)
{
    struct look *look = arg;
    look->seen = blocking_call(look->aside->helpers, on_helper, look) > 0;
    look->running = false;
    look->done = true;
    waitq_wake_all(&look->wait);
    if (look->left) {
        look->aside->left_count--;
        look_free(look);
    }
}

static may_yield void look_await(struct look *look)
{
    for (uint32_t step = 0; step < STEPS_MAX && !look->done; step++) {
        const struct look *first = first_about(look->aside, look->thread);
        if (first->left)
            return; /* A2 */
        if (first == look && !look->running) {
            look->running = true;
            fiber_spawn("fuse-aside", look_fiber, look);
        }
        (void)waitq_wait(&look->wait, env_now_ns() + STEP_NS);
    }
}

static bool has_helpers(struct fuse_aside *aside)
{
    return aside->helpers || blocking_new(1, HELPERS_MAX, &aside->helpers) == 0;
}

void fuse_aside_call(struct fuse_aside *aside, int64_t (*fn)(void *arg), void *arg)
{
    if (has_helpers(aside))
        (void)blocking_call(aside->helpers, fn, arg);
}

bool fuse_aside_read(struct fuse_aside *aside, uint32_t thread, const char *name,
                     char text[FUSE_CALLER_TEXT])
{
    if (aside->left_count >= HELPERS_MAX || !has_helpers(aside))
        return false;
    struct look *look = mem_zalloc(sizeof *look);
    look->aside = aside;
    look->thread = thread;
    snprintf(look->name, sizeof look->name, "%s", name);
    waitq_init(&look->wait);
    list_push_back(&aside->looks, &look->link);
    look_await(look);
    if (look->running) {
        look->left = true;
        aside->left_count++;
        return false;
    }
    const bool seen = look->seen;
    memcpy(text, look->text, FUSE_CALLER_TEXT);
    look_free(look);
    return seen;
}

/* SPDX-License-Identifier: MIT */
/* Each thread has a socket pair. A call goes over it as one packet, and the result comes back as
 * another. The fiber sleeps in between, so only one thread at a time touches the call's memory. */
#include "env/blocking.h"

#include <fcntl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/mem.h"
#include "env/linux.h"

enum { REACTOR_END, THREAD_END };

struct call {
    int64_t (*fn)(void *arg);
    void *arg;
};

struct helper {
    struct list link;
    struct linux_thread *thread;
    int fds[2];
};

struct blocking {
    struct list idle;
    struct waitq waiters;
    uint32_t thread_count;
    uint32_t thread_max;
};

/* Until the reactor closes its end. */
static void serve(void *arg)
{
    int fd = ((struct helper *)arg)->fds[THREAD_END];
    struct call call;
    while (TEMP_FAILURE_RETRY(read(fd, &call, sizeof call)) == sizeof call) {
        int64_t result = call.fn(call.arg);
        if (result < 0)
            result = -errno;
        ssize_t sent = write(fd, &result, sizeof result);
        assert(sent == sizeof result);
    }
}

static void helper_free(struct helper *helper)
{
    close(helper->fds[REACTOR_END]);
    if (helper->thread)
        linux_thread_join(helper->thread);
    close(helper->fds[THREAD_END]);
    mem_free(helper);
}

static int add_helper(struct blocking *pool)
{
    int fds[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, fds) < 0)
        return -errno;
    struct helper *helper = mem_zalloc(sizeof *helper);
    memcpy(helper->fds, fds, sizeof fds);
    int result = fcntl(fds[REACTOR_END], F_SETFL, O_NONBLOCK) < 0
                     ? -errno
                     : linux_thread_start("blocking", serve, helper, &helper->thread);
    if (result < 0) {
        helper_free(helper);
        return result;
    }
    list_push_back(&pool->idle, &helper->link);
    pool->thread_count++;
    return 0;
}

int blocking_new(uint32_t thread_count, uint32_t thread_max, struct blocking **ret_pool)
{
    assert(thread_count >= 1 && thread_count <= thread_max);
    struct blocking *pool = mem_alloc(sizeof *pool);
    *pool = (struct blocking){.thread_max = thread_max};
    list_init(&pool->idle);
    waitq_init(&pool->waiters);
    int result = 0;
    for (uint32_t i = 0; i < thread_count && result == 0; i++)
        result = add_helper(pool);
    if (result < 0)
        blocking_free(pool);
    else
        *ret_pool = pool;
    return result;
}

void blocking_free(struct blocking *pool)
{
    struct helper *helper, *next;
    list_for_each_safe (helper, next, &pool->idle, link)
        helper_free(helper);
    mem_free(pool);
}

int64_t blocking_call(struct blocking *pool, int64_t (*fn)(void *arg), void *arg)
{
    if (list_empty(&pool->idle) && pool->thread_count < pool->thread_max)
        (void)add_helper(pool); /* without it, the call waits for another thread */
    while (list_empty(&pool->idle))
        (void)waitq_wait(&pool->waiters, 0);
    struct helper *helper = list_entry(list_pop_front(&pool->idle), struct helper, link);
    const struct call call = {fn, arg};
    int64_t result;
    bool answered =
        write(helper->fds[REACTOR_END], &call, sizeof call) == sizeof call &&
        linux_fd_read(helper->fds[REACTOR_END], &result, sizeof result) == sizeof result;
    assert(answered);
    list_push_front(&pool->idle, &helper->link);
    waitq_wake_one(&pool->waiters);
    return result;
}

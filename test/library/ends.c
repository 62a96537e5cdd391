/* SPDX-License-Identifier: MIT */
/* Ends that come at a bad moment: exit, cancellation, and frees beside calls under way. */
#include "check.h"

#include <arpa/inet.h>
#include <linux/futex.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/syscall.h>

/* ---- a server that never answers ------------------------------------------------------------- */

static char silent[32];
static _Atomic pid_t sleeper; /* a thread that is going to wait in the library */

static int listen_silently(void)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t bytes = sizeof address;
    const int fd = OK(socket(AF_INET, SOCK_STREAM, 0));
    OK(bind(fd, (struct sockaddr *)&address, bytes));
    OK(listen(fd, 64));
    OK(getsockname(fd, (struct sockaddr *)&address, &bytes));
    (void)snprintf(silent, sizeof silent, "127.0.0.1:%u", ntohs(address.sin_port));
    return fd;
}

static void *connect_in_vain(void *arg)
{
    const struct cfs_options options = {.size = sizeof options, .connect_timeout_ms = 300};
    struct cfs *never;
    sleeper = gettid();
    while (cfs_connect(silent, &options, &never) == -ETIMEDOUT)
        continue;
    return NULL;
}

/* ---- exit ------------------------------------------------------------------------------------ */

static int accepted;

/* It runs after the library's handler and after OpenSSL's. */
static void find_hung_up(void)
{
    char bytes[4096];
    ssize_t got;
    while ((got = recv(accepted, bytes, sizeof bytes, MSG_DONTWAIT)) > 0)
        continue;
    TRUE(got == 0 || errno == ECONNRESET);
}

/* The program exits during its first connect. No thread may be in a handshake when OpenSSL ends. */
void case_first(void)
{
    pthread_t thread;
    const int listener = listen_silently();
    IS(atexit(find_hung_up), 0);
    IS(pthread_create(&thread, NULL, connect_in_vain, NULL), 0);
    IS(pthread_detach(thread), 0);
    accepted = OK(accept(listener, NULL, NULL));
}

/* ---- threads that stand still in a call ------------------------------------------------------ */

/* Wait until the thread that has set `sleeper` is in the library's wait. The lock's is another. */
static void await_sleeper(void)
{
    char path[64], text[256];
    while (!sleeper)
        usleep(1000);
    (void)snprintf(path, sizeof path, "/proc/self/task/%d/syscall", sleeper);
    for (long call = 0, how = 0; call != SYS_futex || (how & FUTEX_CMD_MASK) != FUTEX_WAIT_BITSET;
         usleep(1000)) {
        const int file = open(path, O_RDONLY);
        if (file < 0)
            break; /* it has ended */
        char *rest = memset(text, 0, sizeof text);
        call = read(file, text, sizeof text - 1) > 0 ? strtol(text, &rest, 10) : 0;
        (void)strtoul(rest, &rest, 16);
        how = strtol(rest, NULL, 16);
        close(file);
    }
    sleeper = 0;
}

static void exit_now(int signo)
{
    exit(0);
}

/* Many programs answer SIGINT so. The thread never comes back to the call that it waited in. */
static void exit_from_handler(void)
{
    pthread_t thread;
    const pid_t pid = OK(fork());
    if (pid == 0) {
        alarm(120);
        (void)listen_silently();
        IS(cfs_write(fs, OK(cfs_open(fs, "last", O_WRONLY | O_CREAT, 0644)), "text", 4), 4);
        TRUE(signal(SIGINT, exit_now) != SIG_ERR);
        IS(pthread_create(&thread, NULL, connect_in_vain, NULL), 0);
        await_sleeper();
        IS(pthread_kill(thread, SIGINT), 0);
        for (;;)
            pause();
    }
    reap_child(pid);
}

/* The library's own calls of eventfd come here. */
static thread_local bool stalls;
static sem_t stalled, goes_on;

__attribute__((visibility("default"))) int eventfd(unsigned count, int flags)
{
    if (stalls)
        TRUE(sem_post(&stalled) == 0 && sem_wait(&goes_on) == 0);
    return (int)syscall(SYS_eventfd2, count, flags);
}

static void *make_ring(void *arg)
{
    struct cfs_ring *ring;
    stalls = true;
    IS(cfs_ring_new(arg, 1, 0, &ring), -ENOTCONN);
    return NULL;
}

static void *disconnect(void *arg)
{
    sleeper = gettid();
    OK(cfs_disconnect(arg));
    return NULL;
}

static void disconnect_beside_new_ring(void)
{
    struct cfs *other = connect_with((struct cfs_options){0});
    pthread_t maker, ender;
    TRUE(sem_init(&stalled, 0, 0) == 0 && sem_init(&goes_on, 0, 0) == 0);
    IS(pthread_create(&maker, NULL, make_ring, other), 0);
    OK(sem_wait(&stalled));
    IS(pthread_create(&ender, NULL, disconnect, other), 0);
    await_sleeper();
    OK(sem_post(&goes_on));
    TRUE(pthread_join(maker, NULL) == 0 && pthread_join(ender, NULL) == 0);
}

/* A reaper copies what was read, and so touches this page. There it stands still. */
static alignas(1 << 16) char trap[1 << 16];
static atomic_bool freed;

static void stand_in_trap(int signo)
{
    TRUE(sem_post(&stalled) == 0 && sem_wait(&goes_on) == 0);
    OK(mprotect(trap, sizeof trap, PROT_READ | PROT_WRITE));
}

static void *reap_one(void *arg)
{
    struct cfs_completion done;
    IS(cfs_ring_reap(arg, &done, 1, 1, -1), 1);
    IS(done.result, 4);
    return NULL;
}

/* A cancellation is due, and no call may act on it. */
static void *free_ring(void *arg)
{
    sleeper = gettid();
    IS(pthread_cancel(pthread_self()), 0);
    OK(cfs_ring_free(arg));
    freed = true;
    return NULL;
}

static void free_beside_reaper(void)
{
    const struct cfs_request request = {CFS_OP_READ, OK(cfs_open(fs, "last", O_RDONLY, 0)),
                                        .data = trap, .bytes = sizeof trap};
    struct cfs_ring *ring;
    pthread_t reaper, ender;
    OK(mprotect(trap, sizeof trap, PROT_NONE));
    TRUE(signal(SIGSEGV, stand_in_trap) != SIG_ERR);
    OK(cfs_ring_new(fs, 1, 0, &ring));
    IS(cfs_ring_submit(ring, &request, 1), 1);
    IS(pthread_create(&reaper, NULL, reap_one, ring), 0);
    OK(sem_wait(&stalled));
    TRUE(signal(SIGSEGV, SIG_DFL) != SIG_ERR);
    IS(pthread_create(&ender, NULL, free_ring, ring), 0);
    await_sleeper();
    TRUE(!freed);
    OK(sem_post(&goes_on));
    TRUE(pthread_join(reaper, NULL) == 0 && pthread_join(ender, NULL) == 0);
    TRUE(freed && strcmp(trap, "text") == 0);
}

void case_ends(void)
{
    exit_from_handler();
    disconnect_beside_new_ring();
    free_beside_reaper();
}

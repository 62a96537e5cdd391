/* SPDX-License-Identifier: MIT */
/* Here the threads of a program meet the reactor.
 *
 * Problem. The client lives on one reactor and has no locks (law 4). A program has threads, may
 * fork, and may exit at any time. Servers recall leases also while the program computes.
 *
 * Picture. Each connection has a thread with a reactor, a client and a session.
 *
 *     program: lib_ask --calls--> bell --> bell_fiber --> a fiber per call --> client
 *                 ^--------------------------- done -------------'
 *
 *     OFF --start--> STARTING --thread_main--> OFF
 *      ^                `--main_fiber--> UP --end_begin--> ENDING --thread_main--> ENDED
 *      `------------ after_fork_child, from any state
 *
 * Invariants.
 * B1. One lock of the process guards all that both sides touch. Nobody waits for a server with it.
 * B2. The library's threads have all signals blocked.
 * B3. The reactor does not touch the program's file data, unless a ring has registered it. That
 *     memory may be a mapping of a mounted file: the fault would recall a lease that only this
 *     reactor can give back. So the program's thread copies, from a loan or into a new block.
 * B4. A call that was posted is done. The end waits for all of them, and each has a deadline.
 * B5. During a fork every thread of the library stands still outside OpenSSL (`busy` is 0). So the
 *     child finds no lock taken, and knows which descriptors to close.
 * B6. All that the reactor's thread allocates is freed when it ends, after the last visitor.
 * B7. While the reactor polls a fabric, nobody sleeps for a call: the reactor looks in each
 *     turn, and a caller waits for AWAIT_NS by offering its processor to others. The reactor takes
 *     `polls` back under the lock before it sleeps, and looks once more.
 * B8. Who wakes a thread of the program does not wait for it. That thread may be in a signal
 *     handler, and call exit there. A condition variable of glibc would wait for it.
 * B9. Timeouts do not add up in a queue. A call that has waited for its turn for a whole timeout,
 *     while no server has answered, gets only a small part of one.
 *
 * Failures. The program exits: at_exit ends each session, so what was written is not lost. It is
 * killed: servers drop the session, as that of a mount.
 *
 * Not here. Further reactors for reads: lanes.c. What the verbs do: the other files.
 * Rules of the file system: client/. */
#include "lib/lib_internal.h"

#include <limits.h>
#include <link.h>
#include <linux/futex.h>
#include <poll.h>
#include <sched.h>
#include <semaphore.h>
#include <signal.h>
#include <string.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/log.h"
#include "base/mem.h"
#include "base/mem_thread.h"
#include "client/kept.h"
#include "client/patience.h"
#include "env/guest.h"
#include "env/linux.h"
#include "lib/lanes.h"
#include "session/session.h"

enum { RING_FIBERS_MAX = 128, LATE_PARTS = 100, THREAD_STACK_BYTES = 1 << 20 };
#define AWAIT_NS NS_PER_MS

static struct {
    pthread_mutex_t lock;
    struct lib_event changed; /* a state, visitors, forking or busy */
    struct list all;
    uint32_t busy; /* threads of connections that do not stand still */
    uint32_t life;
    bool forking;
    bool exiting;
    bool exit_hooked;
    size_t stack_bytes; /* of our threads; constant */
} process = {.lock = PTHREAD_MUTEX_INITIALIZER, .all = {&process.all, &process.all}};

static thread_local bool is_reactor;

bool lib_is_reactor(void)
{
    return is_reactor;
}

void lib_lock(void)
{
    pthread_mutex_lock(&process.lock);
}

void lib_unlock(void)
{
    pthread_mutex_unlock(&process.lock);
}

/* ---- under the lock -------------------------------------------------------------------------- */

uint32_t lib_life(void)
{
    return process.life;
}

int lib_wait(struct lib_event *event, const struct timespec *monotonic_deadline)
{
    const uint32_t seen = event->wakes;
    event->awaited = true;
    lib_unlock();
    const bool late = syscall(SYS_futex, &event->wakes, FUTEX_WAIT_BITSET_PRIVATE, seen,
                              monotonic_deadline, NULL, FUTEX_BITSET_MATCH_ANY) < 0 &&
                      errno == ETIMEDOUT;
    lib_lock();
    return late ? -ETIMEDOUT : 0;
}

void lib_wake(struct lib_event *event)
{
    if (!event->awaited)
        return;
    event->awaited = false;
    event->wakes++;
    (void)syscall(SYS_futex, &event->wakes, FUTEX_WAKE_PRIVATE, INT_MAX); /* it cannot fail */
}

static void await_change(void)
{
    (void)lib_wait(&process.changed, NULL); /* it has no deadline */
}

static void state_set(struct cfs *fs, enum lib_state state)
{
    fs->state = state;
    lib_wake(&process.changed);
}

static void ring_bell(struct cfs *fs)
{
    int state;
    if (fs->rung || fs->bell < 0)
        return;
    fs->rung = true;
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &state);
    (void)eventfd_write(fs->bell, 1); /* the counter cannot be full */
    pthread_setcancelstate(state, &state);
}

static void busy_begin(void)
{
    while (process.forking)
        await_change();
    process.busy++;
}

static void busy_end(void)
{
    assert(process.busy > 0);
    process.busy--;
    lib_wake(&process.changed);
}

static void list_move_all(struct list *to, struct list *from)
{
    struct list *link;
    while ((link = list_pop_front(from)) != NULL)
        list_push_back(to, link);
}

/* ---- the reactor ----------------------------------------------------------------------------- */

int64_t lib_serve(struct cfs *fs, struct lib_call *call)
{
    const uint64_t timeout_ns = client_options_of(fs->client)->io_timeout_ns;
    const bool late =
        call->since_ns && env_now_ns() - MAX(call->since_ns, fs->answered_ns) >= timeout_ns;
    struct client_patience patience;
    struct client_work work;
    if (late) { /* B9 */
        client_patience_init(&patience);
        patience.until_ns = env_now_ns() + timeout_ns / LATE_PARTS;
        client_work_begin(&work, fs->client, NULL);
        client_patience_use(&patience);
    }
    const int64_t result = call->serve(fs, call);
    if (late)
        client_work_end(&work);
    if (result != -EIO)
        fs->answered_ns = env_now_ns();
    return result;
}

static may_yield void serve(struct lib_call *call)
{
    struct cfs *fs = call->fs;
    const bool path_is_long = call->path && strnlen(call->path, LIB_PATH_BYTES) == LIB_PATH_BYTES;
    list_push_back(&fs->active, &call->link);
    call->result = path_is_long ? -ENAMETOOLONG : lib_serve(fs, call);
    list_remove(&call->link);
    call->done(call);
    assert(fs->running > 0);
    if (--fs->running == 0 && fs->ending)
        waitq_wake_all(&fs->changed);
}

static may_yield void call_fiber(void *arg)
{
    serve(arg);
}

static may_yield void ring_fiber(void *arg)
{
    struct cfs *fs = ((struct lib_call *)arg)->fs;
    struct list *link = &((struct lib_call *)arg)->link;
    do
        serve(list_entry(link, struct lib_call, link));
    while ((link = list_pop_front(&fs->backlog)) != NULL);
    fs->ring_fibers--;
}

struct waiter {
    struct lib_call call;
    sem_t done;
};

static void wake_waiter(struct lib_call *call)
{
    sem_post(&container_of(call, struct waiter, call)->done);
}

/* A thread has one call, but a ring has thousands: those share some fibers. */
static void begin_calls(struct cfs *fs, struct list *calls)
{
    struct list *link;
    while ((link = list_pop_front(calls)) != NULL) {
        struct lib_call *call = list_entry(link, struct lib_call, link);
        fs->running++;
        if (call->done == wake_waiter) {
            fiber_spawn("lib-call", call_fiber, call);
        } else if (fs->ring_fibers < RING_FIBERS_MAX) {
            fs->ring_fibers++;
            fiber_spawn("lib-ring", ring_fiber, call);
        } else {
            call->since_ns = env_now_ns();
            list_push_back(&fs->backlog, link);
        }
    }
}

void lib_loans_free(struct list *loans)
{
    struct list *link;
    while ((link = list_pop_front(loans)) != NULL) {
        struct lib_loan *loan = list_entry(link, struct lib_loan, link);
        client_data_fini(&loan->data);
        mem_free(loan);
    }
}

/* polls: the reactor is going to look again without the bell. True: there were calls. */
static bool calls_take(struct cfs *fs, bool polls)
{
    struct list calls, loans;
    list_init(&calls);
    list_init(&loans);
    lib_lock();
    fs->polls = polls;
    fs->posted = false;
    list_move_all(&calls, &fs->calls);
    list_move_all(&loans, &fs->returned);
    lib_unlock();
    const bool any = !list_empty(&calls);
    lib_loans_free(&loans);
    begin_calls(fs, &calls);
    return any;
}

/* B7 */
static bool look(void *context, bool goes_on)
{
    struct cfs *fs = context;
    return (fs->posted || fs->polls != goes_on) && calls_take(fs, goes_on);
}

/* B5 */
static may_yield void stand_still(void)
{
    guest_await_helpers();
    lib_lock();
    busy_end();
    busy_begin();
    lib_unlock();
}

static may_yield void bell_fiber(void *arg)
{
    struct cfs *fs = arg;
    for (;;) {
        eventfd_t count;
        (void)linux_fd_poll(fs->bell, POLLIN, 0); /* we look in any case */
        const bool broken = eventfd_read(fs->bell, &count) < 0 && errno != EAGAIN;
        lib_lock();
        fs->rung = false;
        const bool forking = process.forking;
        fs->ending = fs->state == LIB_ENDING;
        lib_unlock();
        (void)calls_take(fs, fs->polls);
        if (fs->ending)
            waitq_wake_all(&fs->changed);
        if (forking)
            stand_still();
        if (broken) /* the program has closed our descriptor: go on, slowly */
            fiber_sleep(10 * NS_PER_MS);
    }
}

static may_yield int end_session(struct cfs *fs)
{
    struct htable_node *node;
    for (node = htable_walk(&fs->files, NULL); node; node = htable_walk(&fs->files, node)) {
        lib_locks_interrupt(container_of(node, struct lib_file, node));
        lib_turns_interrupt(container_of(node, struct lib_file, node));
    }
    while (fs->running > 0) /* B4 */
        (void)waitq_wait(&fs->changed, 0);
    int result = lib_files_close(fs);
    client_flush_all(fs->client);
    client_leave(fs->client);
    return result;
}

struct start {
    struct cfs *fs;
    struct session_seeds seeds;
};

static may_yield int main_fiber(void *context)
{
    struct start *start = context;
    struct cfs *fs = start->fs;
    htable_init(&fs->files);
    htable_init(&fs->ends);
    waitq_init(&fs->changed);
    fs->running = fs->ring_fibers = 0;
    fs->ending = false;
    fabric_start(FABRIC_LIBRARY);
    fabric_set_looker(&(struct fabric_looker){look, fs});
    fiber_spawn("lib-bell", bell_fiber, fs);
    int result = lib_begin_session(fs, &start->seeds);
    if (result == 0) {
        lib_lock();
        state_set(fs, LIB_UP);
        lib_unlock();
        while (!fs->ending)
            (void)waitq_wait(&fs->changed, 0);
        result = end_session(fs);
    }
    log_set_level(LOG_ERROR); /* the loss of the connections is no news */
    guest_hang_up();
    return result;
}

/* Under the lock. Calls are left only if the engine has failed, and has dropped their fibers. */
static void calls_fail(struct cfs *fs)
{
    struct list left, *link;
    list_init(&left);
    list_move_all(&left, &fs->active);
    list_move_all(&left, &fs->backlog);
    list_move_all(&left, &fs->calls);
    lib_unlock();
    while ((link = list_pop_front(&left)) != NULL) {
        struct lib_call *call = list_entry(link, struct lib_call, link);
        call->result = -ENOTCONN;
        call->done(call);
    }
    lib_lock();
}

void lib_thread_begin(void)
{
    is_reactor = true;
    mem_thread_begin();
    linux_thread_set_stacks(process.stack_bytes);
    lib_lock();
    busy_begin();
    lib_unlock();
}

void lib_thread_look(void)
{
    lib_lock();
    const bool forking = process.forking;
    lib_unlock();
    if (forking)
        stand_still();
}

void lib_thread_end(const struct cfs *fs)
{
    busy_end();
    while (fs->state == LIB_UP || fs->visitors > 0 || process.exiting)
        await_change(); /* B6 */
    lib_unlock();
    mem_thread_end();
}

static void *thread_main(void *arg)
{
    struct start start = {.fs = arg};
    struct cfs *fs = start.fs;
    struct reactor *reactor = NULL;
    lib_thread_begin();
    int result = lib_find_cluster(fs, &start.seeds);
    if (result == 0)
        result = guest_reactor_new(&reactor);
    fs->reactor = reactor; /* B5: only the child of a fork reads it */
    if (result == 0)
        result = session_run_on(reactor, "lib", main_fiber, &start);
    guest_thread_end(); /* B5 */
    lib_lock();
    fs->reactor = NULL;
    fs->result = result;
    close(fs->bell);
    fs->bell = -1;
    if (fs->state == LIB_STARTING) {
        pthread_detach(pthread_self());
    } else {
        fs->state = LIB_ENDING;
        calls_fail(fs);
    }
    state_set(fs, fs->state == LIB_STARTING ? LIB_OFF : LIB_ENDED);
    busy_end();
    while (fs->state == LIB_ENDED && (fs->visitors > 0 || fs->rings > 0 || process.exiting))
        await_change(); /* B6 */
    lib_unlock();
    mem_thread_end();
    return NULL;
}

/* ---- fork and exit --------------------------------------------------------------------------- */

static void before_fork(void)
{
    struct cfs *fs;
    lib_lock();
    while (process.forking)
        await_change();
    process.forking = true;
    list_for_each (fs, &process.all, link) {
        ring_bell(fs);
        (void)lib_lanes_ring(fs);
    }
    while (process.busy > 0)
        await_change();
}

static void after_fork_parent(void)
{
    process.forking = false;
    lib_wake(&process.changed);
    lib_unlock();
}

/* The memory of the parent's reactor stays: the child does not touch it, so it costs little. */
static void after_fork_child(void)
{
    struct cfs *fs;
    int state;
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &state);
    list_for_each (fs, &process.all, link) {
        if (fs->reactor)
            guest_disown(fs->reactor);
        if (fs->bell >= 0)
            close(fs->bell);
        lib_lanes_disown(fs);
        fs->reactor = NULL;
        fs->bell = -1;
        fs->state = LIB_OFF;
        fs->visitors = fs->rings = 0;
    }
    process.life++;
    process.forking = false;
    lib_unlock();
    pthread_setcancelstate(state, &state);
}

/* The C library takes the program's thread-local variables out of each thread's stack. Those of
 * Fortran with OpenMP have megabytes. */
static int stack_add_variables(struct dl_phdr_info *object, size_t bytes, void *context)
{
    for (uint32_t i = 0; i < object->dlpi_phnum; i++) {
        if (object->dlpi_phdr[i].p_type == PT_TLS)
            process.stack_bytes += object->dlpi_phdr[i].p_memsz + object->dlpi_phdr[i].p_align;
    }
    return 0;
}

static __attribute__((constructor)) void at_load(void)
{
    process.stack_bytes = THREAD_STACK_BYTES;
    (void)dl_iterate_phdr(stack_add_variables, NULL);                       /* it returns our 0 */
    (void)pthread_atfork(before_fork, after_fork_parent, after_fork_child); /* only ENOMEM */
}

static void end_begin(struct cfs *fs)
{
    if (fs->state != LIB_UP)
        return;
    state_set(fs, LIB_ENDING);
    ring_bell(fs);
}

/* False: all sessions are over. */
static bool end_all(void)
{
    struct cfs *fs;
    bool any = false;
    list_for_each (fs, &process.all, link) {
        end_begin(fs);
        any |= lib_lanes_ring(fs);
        any |= fs->state == LIB_STARTING || fs->state == LIB_ENDING;
    }
    return any;
}

/* It is registered after OpenSSL's handler, so it runs before OpenSSL frees what reactors use. */
static void at_exit(void)
{
    struct timespec deadline;
    clock_gettime(CLOCK_REALTIME, &deadline);
    deadline.tv_sec += 5; /* exit may come from a signal handler, with the lock taken */
    if (is_reactor || pthread_mutex_timedlock(&process.lock, &deadline) != 0)
        return;
    process.exiting = true;
    while (end_all())
        await_change();
    lib_unlock();
}

/* ---- the program ----------------------------------------------------------------------------- */

/* B2 */
int lib_thread_start(pthread_t *thread, void *(*fn)(void *arg), void *arg)
{
    pthread_attr_t attr;
    sigset_t all;
    sigfillset(&all);
    int result = pthread_attr_init(&attr);
    if (result != 0)
        return -result;
    result = pthread_attr_setstacksize(&attr, process.stack_bytes);
    if (result == 0)
        result = pthread_attr_setsigmask_np(&attr, &all);
    if (result == 0)
        result = pthread_create(thread, &attr, fn, arg);
    pthread_attr_destroy(&attr);
    return -result;
}

/* Under the lock. */
static int start(struct cfs *fs)
{
    while (process.forking)
        await_change();
    if (fs->state != LIB_OFF) /* another thread was faster */
        return 0;
    list_init(&fs->calls);
    list_init(&fs->returned);
    list_init(&fs->backlog);
    list_init(&fs->active);
    fs->rung = false;
    fs->polls = false;
    fs->why[0] = '\0';
    fs->bell = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    int result = fs->bell < 0 ? -errno : lib_thread_start(&fs->thread, thread_main, fs);
    if (result == 0) {
        state_set(fs, LIB_STARTING);
        return 0;
    }
    if (fs->bell >= 0)
        close(fs->bell);
    fs->bell = -1;
    return lib_refuse(result, "cannot start a thread: the process is at one of its limits");
}

/* Under the lock. */
static int be_up(struct cfs *fs)
{
    if (process.exiting || !process.exit_hooked)
        return lib_refuse(-ENOTCONN, "the process is ending");
    int result = fs->state == LIB_OFF ? start(fs) : 0;
    while (result == 0 && fs->state == LIB_STARTING)
        await_change();
    if (result < 0)
        return result;
    if (fs->state == LIB_OFF)
        return lib_refuse(fs->result, fs->why[0] ? fs->why : error_text(fs->result));
    return fs->state == LIB_UP ? 0 : -ENOTCONN;
}

int lib_start(struct cfs *fs)
{
    if (is_reactor)
        return lib_refuse(-EDEADLK, "the log function must not call the library");
    int state;
    fs->bell = -1;
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &state);
    lib_lock();
    if (!process.exit_hooked) /* before the thread starts: the program may exit meanwhile */
        process.exit_hooked = guest_process_begin() && atexit(at_exit) == 0;
    list_push_back(&process.all, &fs->link);
    int result = be_up(fs);
    if (result < 0)
        list_remove(&fs->link);
    lib_unlock();
    pthread_setcancelstate(state, &state);
    return result;
}

int lib_stop(struct cfs *fs, bool *ret_ended)
{
    if (is_reactor)
        return -EDEADLK;
    lib_lock();
    if (fs->rings > 0) {
        lib_unlock();
        return -EBUSY;
    }
    while (fs->state != LIB_OFF && fs->state != LIB_ENDED) {
        end_begin(fs);
        await_change();
    }
    while (lib_lanes_ring(fs))
        await_change();
    const bool joins = fs->state == LIB_ENDED && !process.exiting;
    const int result = fs->state == LIB_ENDED ? fs->result : 0;
    while (fs->visitors > 0 && !process.exiting)
        await_change();
    *ret_ended = !process.exiting; /* else its thread waits, and looks at fs */
    list_remove(&fs->link);
    lib_wake(&process.changed);
    lib_unlock();
    if (joins) {
        pthread_join(fs->thread, NULL);
        lib_lanes_free(fs);
    }
    return result;
}

int lib_enter(struct cfs *fs, struct lib_visit *ret_visit)
{
    if (!fs || is_reactor)
        return fs ? -EDEADLK : -EINVAL;
    ret_visit->fs = fs;
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &ret_visit->cancel_state);
    lib_lock();
    fs->visitors++;
    int result = be_up(fs);
    lib_unlock();
    if (result < 0)
        lib_leave(ret_visit);
    return result;
}

void lib_leave(const struct lib_visit *visit)
{
    struct cfs *fs = visit->fs;
    int state;
    lib_lock();
    if (--fs->visitors == 0 && fs->state != LIB_UP)
        lib_wake(&process.changed);
    lib_unlock();
    pthread_setcancelstate(visit->cancel_state, &state);
}

int lib_post(struct cfs *fs, struct list *calls)
{
    if (fs->state != LIB_UP)
        return -ENOTCONN;
    list_move_all(&fs->calls, calls);
    fs->posted = true;
    if (!fs->polls) /* B7 */
        ring_bell(fs);
    return 0;
}

/* B7 */
bool lib_await(const atomic_bool *polls, bool (*is_done)(void *context), void *context)
{
    const uint64_t end_ns = *polls ? linux_now_ns() + AWAIT_NS : 0;
    while (*polls) {
        (void)sched_yield(); /* it cannot fail */
        if (is_done(context))
            return true;
        if (linux_now_ns() >= end_ns)
            break;
    }
    return false;
}

static bool is_answered(void *context)
{
    return sem_trywait(context) == 0;
}

void lib_await_post(const atomic_bool *polls, sem_t *done)
{
    const bool sleeps = !lib_await(polls, is_answered, done);
    while (sleeps && sem_wait(done) < 0)
        continue; /* a signal does not end a call */
}

int64_t lib_ask(struct cfs *fs, struct lib_call *call)
{
    struct waiter waiter = {.call = *call};
    struct list calls;
    waiter.call.fs = fs;
    waiter.call.done = wake_waiter;
    sem_init(&waiter.done, 0, 0);
    list_init(&calls);
    list_push_back(&calls, &waiter.call.link);
    lib_lock();
    int result = lib_post(fs, &calls);
    lib_unlock();
    if (result == 0)
        lib_await_post(&fs->polls, &waiter.done);
    sem_destroy(&waiter.done);
    call->loan = waiter.call.loan;
    call->out = waiter.call.out;
    return result < 0 ? result : waiter.call.result;
}

int64_t lib_run(struct cfs *fs, struct lib_call *call)
{
    struct lib_visit visit;
    int64_t result = lib_enter(fs, &visit);
    if (result == 0) {
        result = lib_ask(fs, call);
        lib_leave(&visit);
    }
    return lib_errno(result);
}

/* The reactor is not woken for it: it frees the loan before its next call. */
void lib_return(struct cfs *fs, struct lib_loan *loan)
{
    lib_lock();
    list_push_back(&fs->returned, &loan->link);
    lib_unlock();
}

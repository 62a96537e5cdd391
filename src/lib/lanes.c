/* SPDX-License-Identifier: MIT */
/* A reactor for each core on which threads of the program read.
 *
 * Problem. All calls pass through the connection's thread. It takes one core to check what is read,
 * however many the program has. And to wake it on another core costs more than a small read.
 *
 * Way. If several threads are in the library at once, a core that keeps reading gets a *lane*: a
 * thread that is bound to this core, with a reactor and with connections to the targets. These get
 * fabrics like any other. It reads by passes of the client (client/pass.c). The caller leaves the
 * core to it meanwhile.
 *
 *     thread on core 0 --> lane 0 --.
 *     thread on core 1 --> lane 1 ---+--> the reactor of the target that has the object
 *           `-- no pass, or an error --> the connection's thread, which makes the next pass
 *
 * Invariants.
 * V1. Only the connection's reactor writes a pass, under the lock, and while it has no users.
 * V2. A read counts only if its pass is still good when the lane has ended it. So what makes a pass
 *     void never waits for a lane. Else the read is done again, in the usual way.
 * V3. A descriptor that has asked for a lock gets no pass: its reads fail when the lock is lost.
 * V4. B1 to B7 of bridge.c hold for lanes, too.
 * V5. A lane touches its buffers first, so they are on the NUMA node of its core. No thread uses a
 *     lane of another node.
 * V6. A lane has no timer while it does not read.
 *
 * Limits. LANES_MAX lanes; further cores share them. Lanes end with the connection. */
#include "lib/lanes.h"

#include <poll.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/log.h"
#include "base/mem.h"
#include "client/client_pass.h"
#include "env/guest.h"
#include "env/linux.h"
#include "env/numa.h"
#include "session/keys.h"
#include "session/session.h"

enum {
    LANES_MAX = 16,
    PASSES = 512,
    LANE_AFTER_READS = 64, /* on one core, beside other calls: a lane costs some handshakes */
};
#define REST_LOST_NS   NS_PER_S        /* after a server was not there */
#define REST_SILENT_NS (30 * NS_PER_S) /* after it has not answered, or does not know lanes */

struct pass {
    struct client_pass of_client;
    int fd; /* 0: it is void */
    uint32_t users;
};

struct lib_lane {
    /* Constant. */
    struct cfs *fs;
    uint32_t core;
    pthread_t thread;
    /* Under the lock. */
    int bell; /* an eventfd; it stays until lib_lanes_free */
    bool rung;
    atomic_bool polls; /* as in struct cfs */
    atomic_bool posted;
    bool runs;  /* its thread may use OpenSSL */
    bool takes; /* reads */
    uint64_t rests_until_ns;
    struct list reads;
    struct list returned;
    struct reactor *reactor;
    /* The lane's. */
    struct client_lane *of_client;
    struct list active;
    struct waitq idle;
};

/* Under the lock. */
struct lib_lanes {
    uint64_t secret; /* of the session */
    struct numa_map numa;
    uint32_t count;
    struct lib_lane all[LANES_MAX];
    struct lib_lane *by_core[CPU_SETSIZE];
    uint8_t reads_by_core[CPU_SETSIZE]; /* while it has no lane */
    struct pass passes[PASSES];         /* by descriptor */
};

/* On the stack of the thread that waits for it. */
struct lane_read {
    struct list link;
    struct lib_lane *lane;
    struct pass *pass;
    struct lib_call *call;
    int result;
    sem_t done;
};

static struct pass *pass_of(struct lib_lanes *lanes, int fd)
{
    return &lanes->passes[(uint32_t)fd % PASSES];
}

/* ---- the connection's reactor ---------------------------------------------------------------- */

/* Under the lock. If it has users, its map stays until the place is used again. */
static void pass_void(struct pass *pass)
{
    pass->fd = 0;
    if (pass->users == 0)
        client_pass_fini(&pass->of_client);
}

static void passes_void(void *context, uint64_t ino)
{
    struct lib_lanes *lanes = context;
    lib_lock();
    for (struct pass *pass = lanes->passes; pass < lanes->passes + PASSES; pass++) {
        if (pass->fd != 0 && (ino == 0 || pass->of_client.attr.ino == ino))
            pass_void(pass);
    }
    lib_unlock();
}

static void lanes_begin(struct cfs *fs)
{
    struct lib_lanes *lanes = calloc(1, sizeof *lanes); /* it outlives this thread's heap */
    if (!lanes)
        return;
    lanes->secret = client_secret(fs->client);
    numa_map_read(NUMA_SYSFS, &lanes->numa);
    client_on_pass_void(fs->client, passes_void, lanes);
    lib_lock();
    fs->lanes = lanes;
    lib_unlock();
}

void lib_pass_offer(struct cfs *fs, struct lib_file *file)
{
    const bool again = file->was_read; /* many files are read once */
    file->was_read = true;
    if (!again || file->passless)
        return;
    if (!fs->lanes && fs->running > fs->ring_fibers + 1)
        lanes_begin(fs);
    struct pass *pass = fs->lanes ? pass_of(fs->lanes, file->fd) : NULL;
    struct client_pass made;
    if (!pass || (pass->fd != 0 && env_now_ns() < pass->of_client.until_ns) ||
        !client_pass_make(file->file, &made))
        return;
    lib_lock();
    const bool is_free = pass->users == 0; /* V1 */
    client_pass_fini(is_free ? &pass->of_client : &made);
    if (is_free)
        *pass = (struct pass){.of_client = made, .fd = file->fd};
    lib_unlock();
}

void lib_pass_end(struct cfs *fs, struct lib_file *file)
{
    struct pass *pass = fs->lanes ? pass_of(fs->lanes, file->fd) : NULL;
    file->passless = true;
    if (!pass || pass->fd != file->fd)
        return;
    lib_lock();
    pass_void(pass);
    lib_unlock();
}

/* ---- a lane's thread ------------------------------------------------------------------------- */

static may_yield void read_fiber(void *arg)
{
    struct lane_read *read = arg;
    struct lib_lane *lane = read->lane;
    struct lib_call *call = read->call;
    struct client_data data;
    read->result = client_lane_read(lane->of_client, &read->pass->of_client, (uint64_t)call->offset,
                                    (uint32_t)call->bytes, &data);
    if (read->result == 0 && data.bytes > 0) {
        call->loan = mem_alloc(sizeof *call->loan);
        call->loan->data = data;
        read->result = (int)data.bytes;
    }
    list_remove(&read->link);
    waitq_wake_all(&lane->idle);
    sem_post(&read->done);
}

/* Begin the reads that have come. polls: it is going to look again without the bell. True: there
 * were some. */
static bool take_reads(struct lib_lane *lane, bool polls)
{
    struct list loans, *link;
    list_init(&loans);
    lib_lock();
    const bool any = !list_empty(&lane->reads);
    lane->polls = polls;
    lane->posted = false;
    while ((link = list_pop_front(&lane->returned)) != NULL)
        list_push_back(&loans, link);
    while ((link = list_pop_front(&lane->reads)) != NULL) {
        list_push_back(&lane->active, link);
        fiber_spawn("lib-lane-read", read_fiber, list_entry(link, struct lane_read, link));
    }
    lib_unlock();
    lib_loans_free(&loans);
    return any;
}

static bool look(void *context, bool goes_on)
{
    struct lib_lane *lane = context;
    return (lane->posted || lane->polls != goes_on) && take_reads(lane, goes_on);
}

/* False: the connection ends, and no more reads will come. */
static bool answer_bell(struct lib_lane *lane)
{
    lib_lock();
    lane->rung = false;
    lane->takes = lane->fs->state == LIB_UP;
    lib_unlock();
    (void)take_reads(lane, lane->polls);
    return lane->takes;
}

static may_yield int lane_fiber(void *context)
{
    struct lib_lane *lane = context;
    eventfd_t count;
    int result = keys_use();
    if (result < 0)
        return result;
    lane->of_client = client_lane_new(lane->fs->lanes->secret);
    fabric_start(FABRIC_LIBRARY);
    fabric_set_looker(&(struct fabric_looker){look, lane});
    while (answer_bell(lane)) {
        lib_thread_look();
        (void)linux_fd_poll(lane->bell, POLLIN, 0); /* we look in any case */
        if (eventfd_read(lane->bell, &count) < 0 && errno != EAGAIN)
            fiber_sleep(10 * NS_PER_MS); /* the program has closed our descriptor */
    }
    log_set_level(LOG_ERROR); /* the loss of the connections is no news */
    guest_hang_up();
    while (!list_empty(&lane->active))
        (void)waitq_wait(&lane->idle, 0); /* each has a deadline */
    return 0;
}

static void *lane_main(void *arg)
{
    struct lib_lane *lane = arg;
    struct reactor *reactor = NULL;
    struct list *link;
    char name[16];
    numa_bind_core(lane->core); /* V5 */
    lib_thread_begin();
    (void)snprintf(name, sizeof name, "claudefs/%u", lane->core);
    lib_thread_adopt(lane->fs, name);
    int result = guest_reactor_new(&reactor);
    lane->reactor = reactor; /* only the child of a fork reads it */
    if (result == 0)
        result = session_run_on(reactor, "lib-lane", lane_fiber, lane);
    if (result < 0)
        log_info("lib-lane", "core=%u error=%s effect=\"its reads are slower\"", lane->core,
                 error_name(result));
    guest_thread_end();
    lib_lock();
    lane->reactor = NULL;
    lane->runs = lane->takes = false;
    lane->polls = false;
    while ((link = list_pop_front(&lane->active)) || (link = list_pop_front(&lane->reads)))
        sem_post(&list_entry(link, struct lane_read, link)->done); /* its engine has failed */
    lib_thread_end(lane->fs);
    return NULL;
}

/* ---- the program ----------------------------------------------------------------------------- */

/* Under the lock. NULL: the process is at one of its limits. */
static struct lib_lane *lane_start(struct cfs *fs, uint32_t core)
{
    struct lib_lane *lane = &fs->lanes->all[fs->lanes->count];
    *lane = (struct lib_lane){.fs = fs, .core = core, .runs = true};
    list_init(&lane->reads);
    list_init(&lane->returned);
    list_init(&lane->active);
    waitq_init(&lane->idle);
    lane->bell = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (lane->bell < 0)
        return NULL;
    if (lib_thread_start(&lane->thread, lane_main, lane) < 0) {
        close(lane->bell);
        return NULL;
    }
    fs->lanes->count++;
    return lane;
}

/* Under the lock. V5 */
static struct lib_lane *lane_near(struct lib_lanes *lanes, uint32_t core)
{
    for (uint32_t i = 0; i < LANES_MAX; i++) {
        struct lib_lane *lane = &lanes->all[(core + i) % LANES_MAX];
        if (numa_are_near(&lanes->numa, core, lane->core))
            return lane;
    }
    return NULL;
}

/* Under the lock. The lane that is to read for this thread now, or NULL. */
static struct lib_lane *lane_choose(struct cfs *fs, uint64_t at_ns)
{
    struct lib_lanes *lanes = fs->lanes;
    const uint32_t core = numa_core_now();
    if (core >= CPU_SETSIZE)
        return NULL;
    if (!lanes->by_core[core] && fs->visitors > 1 &&
        ++lanes->reads_by_core[core] == LANE_AFTER_READS) {
        lanes->reads_by_core[core] = 0;
        lanes->by_core[core] =
            lanes->count < LANES_MAX ? lane_start(fs, core) : lane_near(lanes, core);
    }
    struct lib_lane *lane = lanes->by_core[core];
    return lane && lane->takes && at_ns >= lane->rests_until_ns ? lane : NULL;
}

/* Hand the read to a lane. False: there is none, or no pass. */
static bool read_post(struct cfs *fs, struct lane_read *read)
{
    lib_lock();
    struct pass *pass = fs->lanes ? pass_of(fs->lanes, read->call->fd) : NULL;
    const bool has_pass = pass && pass->fd != 0 && pass->fd == read->call->fd;
    const uint64_t at_ns = has_pass && fs->state == LIB_UP ? linux_now_ns() : UINT64_MAX;
    struct lib_lane *lane =
        has_pass && at_ns < pass->of_client.until_ns ? lane_choose(fs, at_ns) : NULL;
    const bool rings = lane && !lane->rung && !lane->polls;
    if (lane) {
        read->lane = lane;
        read->pass = pass;
        pass->users++;
        lane->rung |= rings;
        lane->posted = true;
        list_push_back(&lane->reads, &read->link);
    }
    lib_unlock();
    if (rings) /* without the lock: the lane takes our core at once */
        (void)eventfd_write(lane->bell, 1);
    return lane != NULL;
}

static uint64_t rest_ns(int error)
{
    if (error == -ERR_CONN_LOST || error == -ERR_CONN_REFUSED)
        return REST_LOST_NS;
    return error == -ERR_TIMED_OUT || session_lacks_key(error) ? REST_SILENT_NS : 0;
}

int64_t lib_lane_read(struct cfs *fs, struct lib_call *call, struct lib_lane **ret_lane)
{
    struct lane_read read = {.call = call, .result = -ENOTCONN};
    sem_init(&read.done, 0, 0);
    const bool posted = call->offset != LIB_AT_POSITION && read_post(fs, &read);
    if (posted)
        lib_await_post(&read.lane->polls, &read.done);
    sem_destroy(&read.done);
    if (!posted)
        return -EAGAIN;
    lib_lock();
    const bool counts = read.result >= 0 && read.pass->fd == call->fd; /* V2 */
    read.pass->users--;
    if (rest_ns(read.result) > 0)
        read.lane->rests_until_ns = linux_now_ns() + rest_ns(read.result);
    if (!counts && read.result > 0)
        list_push_back(&read.lane->returned, &call->loan->link);
    lib_unlock();
    if (!counts) {
        call->loan = NULL;
        return -EAGAIN;
    }
    *ret_lane = read.lane;
    return read.result;
}

void lib_lane_return(struct lib_lane *lane, struct lib_loan *loan)
{
    lib_lock();
    list_push_back(&lane->returned, &loan->link);
    lib_unlock();
}

/* ---- fork and the end ------------------------------------------------------------------------ */

bool lib_lanes_ring(struct cfs *fs)
{
    bool any = false;
    int state;
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &state);
    for (uint32_t i = 0; fs->lanes && i < fs->lanes->count; i++) {
        (void)eventfd_write(fs->lanes->all[i].bell, 1); /* the counter cannot be full */
        any |= fs->lanes->all[i].runs;
    }
    pthread_setcancelstate(state, &state);
    return any;
}

/* The memory of their reactors stays, as that of the connection's does. */
void lib_lanes_disown(struct cfs *fs)
{
    for (uint32_t i = 0; fs->lanes && i < fs->lanes->count; i++) {
        if (fs->lanes->all[i].reactor)
            guest_disown(fs->lanes->all[i].reactor);
        close(fs->lanes->all[i].bell);
    }
    free(fs->lanes);
    fs->lanes = NULL;
}

void lib_lanes_free(struct cfs *fs)
{
    for (uint32_t i = 0; fs->lanes && i < fs->lanes->count; i++) {
        pthread_join(fs->lanes->all[i].thread, NULL);
        close(fs->lanes->all[i].bell);
    }
    free(fs->lanes);
}

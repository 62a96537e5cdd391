/* SPDX-License-Identifier: MIT */
/* Rings: reads and writes of a program that do not pass through the kernel (share.c has the whole).
 *
 * A program posts a slot. If the ring is polled, it waits for a moment without sleeping. Else, or
 * after that, it calls SHARE_WAIT, which is answered when the slot is done.
 *
 * Who polls. The daemon looks at a ring for POLL_NS after a request, if the one before it came
 * within BUSY_NS. It lets other threads go first each time. So an idle program costs nothing. If
 * others then keep the core, it does not poll for CROWDED_NS: who sleeps is woken sooner.
 *
 * Invariants.
 * R1. A slot is copied before it is checked. The handle says what is allowed.
 * R2. A write is done only if the client takes it over, into memory that outlives the daemon. If
 *     the daemon dies before it says so, the program writes the same bytes by the kernel.
 * R3. The kernel forgets size and times before a write is done. It does not ask for the size when a
 *     program touches a mapping. So a write makes a file longer only if nobody can have one.
 * R4. A ring lives as long as its handle. A dead program keeps a slot at most, and who finds no
 *     slot asks the kernel.
 * R5. A program can hold the lock of the ring's file while it waits for this mount. So the daemon
 *     makes no call that takes this lock: it punches no hole.
 * R6. The write of a program that was killed does not come after those of its successor, who may
 *     have the same ring. So a slot is begun by its own SHARE_WAIT, or if it was posted while the
 *     ring was polled. And a write that has waited is done only if its program still waits.
 * R7. A ring is of one user. Another user may have got the descriptor, and could forge answers.
 * R8. A user gets no more rings when he has USER_SHARE times as many as are left. */
#include "front/fuse/share.h"

#include <sched.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/mem.h"
#include "client/kept.h"

enum { RINGS_MAX = 1024, FDS_PER_RING = 8 }; /* two of them; servers need some, too */
enum { USER_SHARE = 3 };
#define POLL_NS      (200 * NS_PER_US)
#define BUSY_NS      NS_PER_MS
#define CROWDED_NS   (100 * NS_PER_MS)
#define READ_WAIT_NS NS_PER_S /* then the kernel tries, whose requests know of signals */

struct ring {
    struct htable_node node; /* in share->rings */
    struct list link;        /* in share->polled, or in none */
    struct fuse_share *share;
    struct share_ring *shared;
    struct window *window;
    struct client_file *file;
    uint64_t fh;
    uint64_t id;
    uint64_t used_ns; /* when a request was done last */
    struct waitq done;
    struct job {
        struct ring *ring; /* NULL: the slot is not being served */
        struct share_slot slot;
        uint64_t begun_ns;
        const struct fuse_request *waiter; /* or NULL */
    } jobs[SHARE_SLOTS];
    uint32_t unpolled; /* a bit for each slot that was posted before the polling began (R6) */
    uint32_t uid;
    uint32_t users; /* fibers */
    int fd;
    bool closes;
};

static struct ring *find(const struct fuse_share *share, uint64_t fh)
{
    struct htable_node *node = htable_first(&share->rings, hash_u64(fh));
    return node ? container_of(node, struct ring, node) : NULL;
}

/* R8 */
static bool has_room(const struct fuse_share *share, uint32_t uid)
{
    struct rlimit limit;
    uint64_t own = 0;
    if (getrlimit(RLIMIT_NOFILE, &limit) < 0)
        return false;
    const uint64_t most = MIN(limit.rlim_cur / FDS_PER_RING, (rlim_t)RINGS_MAX);
    for (struct htable_node *node = NULL; (node = htable_walk(&share->rings, node));)
        own += container_of(node, struct ring, node)->uid == uid;
    return share->rings.count < most && own < USER_SHARE * (most - share->rings.count);
}

static struct ring *make(struct fuse_share *share, uint64_t fh, const struct fuse_handle *row,
                         uint32_t uid)
{
    const uint32_t access = client_file_access(row->file);
    int fd;
    if (!has_room(share, uid))
        return NULL;
    struct window *window = window_get(share, row->file, access & META_READS);
    struct share_ring *shared =
        window ? share_map("claudefs-ring", sizeof *shared, true, &fd) : NULL;
    if (window && !shared)
        window_put(window);
    if (!shared)
        return NULL;
    struct ring *ring = mem_zalloc(sizeof *ring);
    *ring = (struct ring){.share = share,
                          .shared = shared,
                          .window = window,
                          .file = row->file,
                          .fh = fh,
                          .id = env_entropy_u64(),
                          .uid = uid,
                          .fd = fd};
    list_init(&ring->link);
    waitq_init(&ring->done);
    htable_insert(&share->rings, &ring->node, hash_u64(fh));
    return ring;
}

int ring_attach(struct fuse_share *share, uint64_t fh, uint32_t uid, struct share_attach *attach,
                int ret_fds[2])
{
    const struct fuse_handle *row = fuse_handle_row(&share->front->handles, fh);
    if (!row ||
        client_file_used(row->file) == CLIENT_USE_UNSAID) /* a directory, or access mode 3 */
        return -EBADF;
    struct ring *ring = find(share, fh);
    if (!ring && !(ring = make(share, fh, row, uid)))
        return -ENOMEM;
    if (ring->uid != uid)
        return -EPERM; /* R7 */
    const bool reads = client_file_access(ring->file) & META_READS;
    attach->ring = ring->id;
    attach->page_count = reads ? ring->window->page_count : 0;
    if (reads)
        __atomic_store_n(&ring->window->shared->is_mixed, client_file_is_mixed(ring->file),
                         __ATOMIC_RELEASE);
    ret_fds[0] = ring->fd;
    ret_fds[1] = reads ? ring->window->fd : -1;
    return 0;
}

void share_closes(struct fuse_share *share, uint64_t fh)
{
    struct ring *ring = find(share, fh);
    if (!ring)
        return;
    htable_remove(&share->rings, &ring->node);
    list_remove(&ring->link);
    ring->closes = true;
    while (ring->users > 0)
        (void)waitq_wait(&ring->done, 0); /* calls to servers have deadlines */
    window_put(ring->window);
    munmap(ring->shared, sizeof *ring->shared); /* R5 */
    close(ring->fd);
    mem_free(ring);
}

/* ---- one request ----------------------------------------------------------------------------- */

static bool is_sound(const struct share_slot *slot)
{
    const uint64_t end = slot->offset + slot->bytes;
    if (slot->bytes == 0 || slot->bytes > SHARE_IO_MAX || slot->offset > META_FILE_SIZE_MAX ||
        end > META_FILE_SIZE_MAX)
        return false;
    return slot->fill_bytes == 0 ||
           (slot->fill_bytes <= SHARE_FILL_MAX && slot->fill_offset <= slot->offset &&
            slot->fill_offset + slot->fill_bytes >= end &&
            (slot->fill_offset | slot->fill_bytes) % SHARE_PAGE_BYTES == 0);
}

/* R6. A program that lives spins for POLL_NS at most, and then calls SHARE_WAIT. */
static bool is_wanted(const struct job *job)
{
    return job->waiter ? !job->waiter->replied : env_now_ns() < job->begun_ns + POLL_NS;
}

/* The kernel takes privileges away from a file that is written. */
static bool may_write(const struct job *job, const struct wire_attr *attr)
{
    const struct ring *ring = job->ring;
    const struct fuse_front *front = ring->share->front;
    const struct fuse_handle *row = fuse_handle_row(&front->handles, ring->fh);
    if (!row || !row->writes_plainly || (front->options.flags & MS_SYNCHRONOUS) || !is_wanted(job))
        return false;
    return !(attr->mode & (S_ISUID | S_ISGID)) && !(attr->flags & ATTR_CAPABLE) &&
           (job->slot.offset + job->slot.bytes <= attr->size ||
            (client_file_only(ring->file) && !client_file_is_mixed(ring->file))); /* R3 */
}

/* No other fiber runs between the last check and the write. */
static may_yield int serve_write(const struct job *job, const uint8_t *data)
{
    const struct share_slot *slot = &job->slot;
    struct ring *ring = job->ring;
    struct window *window = ring->window;
    struct share_busy *busy = &ring->share->busy[share_word(window->ino)];
    struct wire_attr attr;
    client_file_attr(ring->file, &attr);
    if (!may_write(job, &attr) || !window_make_alone(window) ||
        client_file_await_alone(ring->file) < 0)
        return -EAGAIN;
    client_file_attr(ring->file, &attr);
    if (!may_write(job, &attr) || !window->is_alone)
        return -EAGAIN;
    struct buf *buf = buf_new(slot->bytes);
    memcpy(buf->data, data, slot->bytes);
    busy->changes++;
    share_bump(ring->share, share_word(window->ino));
    const bool is_taken =
        client_write_aside(ring->file, slot->offset, (struct buf_slice){buf, 0, slot->bytes});
    buf_put(buf);
    window_void_range(window, slot->offset, slot->bytes);
    if (slot->offset + slot->bytes > attr.size)
        window_close(window, true);
    if (is_taken)
        fuse_drop_attr(ring->share->front, window->ino);
    busy->changes--;
    return is_taken ? (int)slot->bytes : -EAGAIN;
}

static bool change_state(struct share_slot *slot, uint32_t from, uint32_t to)
{
    return __atomic_compare_exchange_n(&slot->state, &from, to, false, __ATOMIC_ACQ_REL,
                                       __ATOMIC_ACQUIRE);
}

static void poll_ring(struct ring *ring);

static may_yield void job_fiber(void *arg)
{
    struct job *job = arg;
    struct ring *ring = job->ring;
    const size_t index = (size_t)(job - ring->jobs);
    const bool is_busy = env_now_ns() < ring->used_ns + BUSY_NS;
    struct share_slot *shared = &ring->shared->slots[index];
    int result = is_sound(&job->slot) && !client_lock_lost(ring->file)
                     ? client_file_ready(ring->file)
                     : -EINVAL;
    if (result == 0 && job->slot.op == SHARE_READ && (client_file_access(ring->file) & META_READS))
        result = window_read(ring->window, ring->file, &job->slot, ring->shared->data[index]);
    else if (result == 0)
        result =
            job->slot.op == SHARE_WRITE ? serve_write(job, ring->shared->data[index]) : -EINVAL;
    ring->used_ns = env_now_ns();
    if (is_busy && !ring->closes)
        poll_ring(ring);
    __atomic_store_n(&shared->result, result, __ATOMIC_RELAXED);
    if (!change_state(shared, SHARE_SERVED, SHARE_DONE))
        (void)change_state(shared, SHARE_LEFT, SHARE_FREE);
    job->ring = NULL;
    ring->share->jobs--;
    ring->users--;
    waitq_wake_all(&ring->done);
}

/* slots: a bit for each that may begin. Returns whether one did. */
static bool begin_jobs(struct ring *ring, uint32_t slots)
{
    bool any = false;
    for (uint32_t i = 0; i < SHARE_SLOTS; i++) {
        struct share_slot *shared = &ring->shared->slots[i];
        if (!(slots & 1u << i) || ring->jobs[i].ring ||
            __atomic_load_n(&shared->state, __ATOMIC_RELAXED) != SHARE_POSTED ||
            !change_state(shared, SHARE_POSTED, SHARE_SERVED))
            continue;
        if (ring->share->jobs == SHARE_JOBS_MAX) {
            __atomic_store_n(&shared->result, -EAGAIN, __ATOMIC_RELAXED);
            __atomic_store_n(&shared->state, SHARE_DONE, __ATOMIC_RELEASE);
            continue;
        }
        const struct share_slot copy = *(volatile struct share_slot *)shared; /* R1 */
        ring->jobs[i] = (struct job){.ring = ring, .slot = copy, .begun_ns = env_now_ns()};
        ring->share->jobs++;
        ring->users++;
        fiber_spawn("fuse-ring", job_fiber, &ring->jobs[i]);
        any = true;
    }
    return any;
}

/* ---- polling and waiting --------------------------------------------------------------------- */

static may_yield void poll_fiber(void *arg)
{
    struct fuse_share *share = arg;
    while (!list_empty(&share->polled)) {
        struct ring *ring, *next;
        bool any = false;
        list_for_each_safe (ring, next, &share->polled, link) {
            if (env_now_ns() >= ring->used_ns + POLL_NS) {
                __atomic_store_n(&ring->shared->is_polled, 0, __ATOMIC_SEQ_CST);
                list_remove(&ring->link); /* who has posted meanwhile calls SHARE_WAIT */
            } else {
                any |= begin_jobs(ring, ~ring->unpolled);
            }
        }
        const uint64_t yielded_ns = env_now_ns();
        if (!any)
            sched_yield();
        if (env_now_ns() > yielded_ns + POLL_NS)
            share->crowded_ns = env_now_ns() + CROWDED_NS;
        fiber_yield();
    }
    share->polls = false;
}

static void poll_ring(struct ring *ring)
{
    struct fuse_share *share = ring->share;
    if (!list_empty(&ring->link) || env_now_ns() < share->crowded_ns)
        return;
    ring->unpolled = 0;
    for (uint32_t i = 0; i < SHARE_SLOTS; i++) {
        if (__atomic_load_n(&ring->shared->slots[i].state, __ATOMIC_RELAXED) == SHARE_POSTED)
            ring->unpolled |= 1u << i;
    }
    list_push_back(&share->polled, &ring->link);
    __atomic_store_n(&ring->shared->is_polled, 1, __ATOMIC_RELEASE);
    if (!share->polls)
        fiber_spawn("fuse-poll", poll_fiber, share);
    share->polls = true;
}

/* The program asks the kernel next. That request has waited with this one (patience.c). */
static may_yield int await_write(struct fuse_request *request, struct ring *ring)
{
    const uint64_t began_ns = env_now_ns();
    uint64_t *until_ns = &request->patience.until_ns;
    if (waitq_wait(&ring->done, *until_ns) == 0)
        return 0;
    client_patience_excuse(request->front->client, began_ns, until_ns);
    request->patience.in_vain = env_now_ns() >= *until_ns;
    return request->patience.in_vain ? -ETIMEDOUT : 0;
}

int ring_wait(struct fuse_request *request, uint64_t fh, const struct share_wait *wait)
{
    struct ring *ring = find(request->front->share, fh);
    int result = 0;
    if (!ring || ring->id != wait->ring || wait->slot >= SHARE_SLOTS)
        return -ESTALE;
    struct job *job = &ring->jobs[wait->slot];
    ring->unpolled &= ~(1u << wait->slot);
    (void)begin_jobs(ring, 1u << wait->slot);
    job->waiter = request;
    const uint64_t read_end_ns = env_now_ns() + READ_WAIT_NS;
    ring->users++;
    while (job->ring && result == 0)
        result = job->slot.op == SHARE_READ ? waitq_wait(&ring->done, read_end_ns)
                                            : await_write(request, ring);
    if (job->waiter == request)
        job->waiter = NULL;
    if (--ring->users == 0 && ring->closes)
        waitq_wake_all(&ring->done);
    return result < 0 ? -ETIMEDOUT : 0;
}

/* SPDX-License-Identifier: MIT */
/* The io_uring engine: one system call per turn submits all requests and waits.
 *
 * U1. The ring belongs to this thread alone (SINGLE_ISSUER). Completions are processed inside our
 *     own io_uring_enter (DEFER_TASKRUN), so nothing interrupts a running fiber.
 * U2. The user_data of an entry is its linux_op. NULL: nobody waits for the completion.
 * U3. A ring begins small, and doubles after each turn that has filled it. It is resized only while
 *     it is empty. A kernel that cannot do that (before 6.13) gets one of middle size at once. A
 *     ring that is too small only costs system calls.
 * U4. A reactor that polls a fabric has turns that are shorter than a system call. If it has
 *     nothing to submit and waits for no disk, it asks for completions only every SPIN_ENTER_NS.
 *     A message by TCP waits less for that than for a reactor that sleeps.
 *
 * A kernel that makes such a ring (6.1) has all requests that we use. An older one fails only when
 * it meets them, so its ring is not taken. If shared receive buffers cannot be registered, each
 * connection has a buffer of its own.
 *
 * Not here. Requests that only a ring has are prepared by their users, with linux_sqe: those of
 * disks, and the shared receives of linux_conn.c, and some sends of linux_send.c. */
#include "env/linux/linux_internal.h"

#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#define SPIN_ENTER_NS (20 * NS_PER_US)
enum {
    RING_ENTRIES_MIN = 64,
    RING_ENTRIES_FIXED = 1024,
    RING_ENTRIES_MAX = 4096,
    COMPLETIONS_PER_ENTRY = 4,
    COMPLETION_BYTES = 32,
    REGISTER_RESIZE_RINGS = 33, /* our liburing lacks it */
    RECV_RING_BYTES = 4096,
    RECV_MEMORY_BYTES = RECV_RING_BYTES + RECV_BUFFERS * RECV_BUFFER_BYTES,
};
static_assert(RECV_BUFFERS * sizeof(struct io_uring_buf) <= RECV_RING_BYTES, "one page of ring");

/* ---- requests ------------------------------------------------------------------------------- */

struct io_uring_sqe *linux_sqe(struct linux_reactor *linux_reactor, struct linux_op *op)
{
    struct io_uring_sqe *sqe;
    while ((sqe = io_uring_get_sqe(&linux_reactor->ring)) == NULL) {
        linux_reactor->ring_was_full = true;
        int submitted = io_uring_submit(&linux_reactor->ring);
        assert(submitted >= 0 || submitted == -EINTR || submitted == -EBUSY ||
               submitted == -EAGAIN);
    }
    io_uring_sqe_set_data(sqe, op);
    return sqe;
}

static void ring_poll(struct linux_reactor *reactor, struct linux_op *op, int fd, uint32_t events)
{
    io_uring_prep_poll_add(linux_sqe(reactor, op), fd, events);
}

static void ring_read(struct linux_reactor *reactor, struct linux_op *op, int fd, struct iovec room)
{
    io_uring_prep_read(linux_sqe(reactor, op), fd, room.iov_base, (unsigned)room.iov_len, 0);
}

static void ring_recv(struct linux_reactor *reactor, struct linux_op *op, int fd, struct iovec room,
                      bool all)
{
    io_uring_prep_recv(linux_sqe(reactor, op), fd, room.iov_base, room.iov_len,
                       all ? MSG_WAITALL : 0);
}

static void ring_send(struct linux_reactor *reactor, struct linux_op *op, int fd,
                      struct msghdr *msg)
{
    io_uring_prep_sendmsg(linux_sqe(reactor, op), fd, msg, MSG_NOSIGNAL);
}

static void ring_accept(struct linux_reactor *reactor, struct linux_op *op, int fd)
{
    io_uring_prep_multishot_accept(linux_sqe(reactor, op), fd, NULL, NULL, SOCK_CLOEXEC);
}

static void ring_connect(struct linux_reactor *reactor, struct linux_op *op, int fd,
                         const struct sockaddr *addr, socklen_t addr_bytes)
{
    io_uring_prep_connect(linux_sqe(reactor, op), fd, addr, addr_bytes);
}

static void ring_nop(struct linux_reactor *reactor, struct linux_op *op)
{
    io_uring_prep_nop(linux_sqe(reactor, op));
}

static void ring_cancel(struct linux_reactor *reactor, struct linux_op *op)
{
    io_uring_prep_cancel(linux_sqe(reactor, NULL), op, 0);
}

static may_yield int64_t ring_writev_apart(struct linux_reactor *reactor, int fd,
                                           const struct iovec *parts, int part_count)
{
    struct linux_wait wait;
    linux_wait_init(&wait);
    struct io_uring_sqe *sqe = linux_sqe(reactor, &wait.op);
    io_uring_prep_writev(sqe, fd, parts, (unsigned)part_count, 0);
    sqe->flags |= IOSQE_ASYNC;
    return linux_wait(&wait, 0);
}

/* ---- size ----------------------------------------------------------------------------------- */

/* U3. 1; 0: the kernel refuses, and the ring is as it was; -errno: the ring is lost. */
static int ring_double(struct io_uring *ring)
{
    const struct io_uring old = *ring;
    struct io_uring_params params = {.flags = IORING_SETUP_CQSIZE,
                                     .sq_entries = 2 * old.sq.ring_entries,
                                     .cq_entries = 2 * old.cq.ring_entries};
    if (syscall(SYS_io_uring_register, old.ring_fd, REGISTER_RESIZE_RINGS, &params, 1) < 0)
        return 0;
    params.flags = old.flags;
    params.features = old.features;
    if (params.sq_off.array == 0) /* some kernels do not say it; it lies behind the completions */
        params.sq_off.array = (uint32_t)((uint8_t *)old.sq.array - (uint8_t *)old.sq.ring_ptr) +
                              old.cq.ring_entries * COMPLETION_BYTES;
    struct io_uring mapped;
    int result = io_uring_queue_mmap(old.ring_fd, &params, &mapped);
    if (result < 0)
        return result;
    munmap(old.sq.sqes, 2 * sizeof *old.sq.sqes * old.sq.ring_entries);
    munmap(old.sq.ring_ptr, old.sq.ring_sz); /* it has the completions, too */
    ring->sq = mapped.sq;
    ring->cq = mapped.cq;
    ring->sq.sqe_head = ring->sq.sqe_tail = old.sq.sqe_tail;
    for (uint32_t i = 0; i < params.sq_entries; i++)
        ring->sq.array[i] = i;
    return 1;
}

/* 0, or the error with which the ring is lost. */
static int ring_grow(struct linux_reactor *reactor)
{
    struct io_uring *ring = &reactor->ring;
    int result = ring_double(ring);
    reactor->ring_was_full = false;
    reactor->ring_grows = result > 0 && ring->sq.ring_entries < RING_ENTRIES_MAX;
    return MIN(result, 0);
}

/* ---- the end of a turn ---------------------------------------------------------------------- */

/* liburing enters the kernel for a look at an empty ring if IORING_SQ_TASKRUN is set. A resize sets
 * that flag for good. So it is asked only if there is something. */
static void completions(struct linux_reactor *linux_reactor)
{
    struct io_uring *ring = &linux_reactor->ring;
    struct io_uring_cqe *cqe;
    while ((io_uring_cq_ready(ring) > 0 || io_uring_cq_has_overflow(ring)) &&
           io_uring_peek_cqe(ring, &cqe) == 0) {
        struct linux_op *op = io_uring_cqe_get_data(cqe);
        int result = cqe->res;
        uint32_t flags = cqe->flags;
        io_uring_cqe_seen(ring, cqe); /* before complete, which may submit */
        if (op)
            op->complete(op, result, flags);
    }
}

static int submit_and_wait(struct io_uring *ring, bool sleeps, uint64_t deadline_ns)
{
    if (!sleeps)
        return io_uring_submit_and_get_events(ring);
    if (deadline_ns == 0)
        return io_uring_submit_and_wait(ring, 1);
    uint64_t now_ns = env_now_ns();
    if (deadline_ns <= now_ns)
        return io_uring_submit_and_get_events(ring);
    uint64_t wait_ns = deadline_ns - now_ns;
    struct __kernel_timespec timeout = {.tv_sec = (int64_t)(wait_ns / NS_PER_S),
                                        .tv_nsec = (long long)(wait_ns % NS_PER_S)};
    struct io_uring_cqe *cqe;
    return io_uring_submit_and_wait_timeout(ring, &cqe, 1, &timeout, NULL);
}

/* U4 */
static bool enter_is_due(struct linux_reactor *reactor)
{
    if (!reactor->spins || reactor->disk_ops > 0)
        return true;
    const uint64_t now_ns = env_now_ns();
    if (io_uring_sq_ready(&reactor->ring) == 0 && now_ns - reactor->entered_ns < SPIN_ENTER_NS)
        return false;
    reactor->entered_ns = now_ns;
    return true;
}

static int ring_wait(struct linux_reactor *reactor, bool sleeps, uint64_t deadline_ns)
{
    struct io_uring *ring = &reactor->ring;
    if (!enter_is_due(reactor))
        return 0;
    int result = submit_and_wait(ring, sleeps, deadline_ns);
    /* Timeouts and signals end a wait; EBUSY and EAGAIN ask us to take completions first. */
    if (result < 0 && result != -ETIME && result != -EINTR && result != -EBUSY && result != -EAGAIN)
        return result;
    bool submitted = io_uring_sq_ready(ring) == 0;
    reactor->ring_was_full |= io_uring_cq_ready(ring) == ring->cq.ring_entries;
    completions(reactor);
    if (submitted)
        linux_conns_settle(reactor);
    if (!reactor->ring_grows || !reactor->ring_was_full)
        return 0;
    (void)!io_uring_submit(ring); /* what completions have asked for; else after the next turn */
    completions(reactor);
    result = io_uring_sq_ready(ring) == 0 ? ring_grow(reactor) : 0;
    reactor->base.counts.ring_entries = ring->sq.ring_entries;
    return result;
}

/* ---- start and end -------------------------------------------------------------------------- */

static int ring_init(struct linux_reactor *linux_reactor, uint32_t entries)
{
    /* Entries of double size are for passthrough (linux_nvme.c); others use half of each. */
    struct io_uring_params params = {
        .flags = IORING_SETUP_SINGLE_ISSUER | IORING_SETUP_DEFER_TASKRUN | IORING_SETUP_CQSIZE |
                 IORING_SETUP_SQE128 | IORING_SETUP_CQE32,
        .cq_entries = COMPLETIONS_PER_ENTRY * entries,
    };
    int result = io_uring_queue_init_params(entries, &linux_reactor->ring, &params);
    if (result < 0)
        return result;
    result = io_uring_get_events(&linux_reactor->ring); /* a filter may forbid only this call */
    if (result >= 0 || result == -EINTR)
        return 0;
    io_uring_queue_exit(&linux_reactor->ring);
    return result;
}

/* U3. The first doubling tells whether the kernel can. */
static int ring_begin(struct linux_reactor *reactor)
{
    int result = ring_init(reactor, RING_ENTRIES_MIN / 2);
    if (result < 0 || (ring_grow(reactor) == 0 && reactor->ring_grows))
        return result;
    io_uring_queue_exit(&reactor->ring);
    result = ring_init(reactor, RING_ENTRIES_FIXED);
    return result == -ENOMEM ? ring_init(reactor, RING_ENTRIES_MIN) : result;
}

void linux_recv_give(struct linux_reactor *linux_reactor, uint16_t index)
{
    io_uring_buf_ring_add(linux_reactor->recv_ring,
                          linux_reactor->recv_buffers + (size_t)index * RECV_BUFFER_BYTES,
                          RECV_BUFFER_BYTES, index, io_uring_buf_ring_mask(RECV_BUFFERS), 0);
    io_uring_buf_ring_advance(linux_reactor->recv_ring, 1);
}

static void recv_ring_init(struct linux_reactor *linux_reactor)
{
    uint8_t *memory =
        mmap(NULL, RECV_MEMORY_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    assert(memory != MAP_FAILED);
    struct io_uring_buf_reg reg = {
        .ring_addr = (uint64_t)(uintptr_t)memory,
        .ring_entries = RECV_BUFFERS,
        .bgid = RECV_GROUP,
    };
    if (io_uring_register_buf_ring(&linux_reactor->ring, &reg, 0) < 0) {
        munmap(memory, RECV_MEMORY_BYTES);
        return; /* connections then receive into buffers of their own */
    }
    linux_reactor->recv_ring = (struct io_uring_buf_ring *)(void *)memory;
    linux_reactor->recv_buffers = memory + RECV_RING_BYTES;
    io_uring_buf_ring_init(linux_reactor->recv_ring);
    for (uint16_t i = 0; i < RECV_BUFFERS; i++)
        linux_recv_give(linux_reactor, i);
}

static void operations_detect(struct linux_reactor *linux_reactor)
{
    struct io_uring_probe *probe = io_uring_get_probe_ring(&linux_reactor->ring);
    if (!probe)
        return;
    linux_reactor->zerocopy = io_uring_opcode_supported(probe, IORING_OP_SENDMSG_ZC);
    linux_reactor->passthrough = io_uring_opcode_supported(probe, IORING_OP_URING_CMD);
    io_uring_free_probe(probe);
}

static void ring_fini(struct linux_reactor *reactor)
{
    io_uring_queue_exit(&reactor->ring);
    if (reactor->recv_ring)
        munmap(reactor->recv_ring, RECV_MEMORY_BYTES);
}

static void ring_disown(struct linux_reactor *reactor)
{
    close(reactor->ring.ring_fd);
}

static const struct linux_engine ring_engine = {
    .poll = ring_poll,
    .read = ring_read,
    .recv = ring_recv,
    .send = ring_send,
    .accept = ring_accept,
    .connect = ring_connect,
    .nop = ring_nop,
    .cancel = ring_cancel,
    .writev_apart = ring_writev_apart,
    .wait = ring_wait,
    .fini = ring_fini,
    .disown = ring_disown,
};

int linux_uring_init(struct linux_reactor *reactor)
{
    int result = ring_begin(reactor);
    if (result < 0)
        return result;
    reactor->engine = &ring_engine;
    recv_ring_init(reactor);
    operations_detect(reactor);
    return 0;
}

const char *linux_uring_why(int error)
{
    switch (error) {
    case -EPERM:
    case -EACCES:
        return "io_uring is forbidden (sysctl kernel.io_uring_disabled, seccomp or SELinux)";
    case -ENOSYS:
        return "the kernel has no io_uring, or a seccomp filter hides it";
    case -EINVAL:
        return "the kernel's io_uring is older than that of Linux 6.1";
    case -ENOMEM:
        return "io_uring got no memory (see ulimit -l)";
    default:
        return error_text(error);
    }
}

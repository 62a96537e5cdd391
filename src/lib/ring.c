/* SPDX-License-Identifier: MIT */
/* Rings: one thread has many requests under way, and wakes the reactor once for all of them.
 *
 * Picture. A ring has a fixed number of slots, and each is in one place:
 *
 *     free --cfs_ring_submit--> the reactor --slot_done--> complete --cfs_ring_reap--> free
 *
 * R1. The lists and counts of a ring are under the lock of the process. Copies are made without it.
 * R2. The eventfd is readable exactly while `complete` has slots.
 * R3. The bytes of a request without a registered buffer are copied by the program's threads: of a
 *     write by the one that submits it, of a read by the one that reaps it (B3 in bridge.c). So are
 *     those in a GPU, unless a fabric has put them there.
 * R4. A ring belongs to one life of the process. In the child of a fork it can only be freed.
 *     Its connection may be gone there.
 * R5. A connection does not begin to end while it has a ring, unless the program exits. A ring is
 *     not freed while a thread waits in it.
 *
 * Programs see no memory of the ring. So it may move into memory that a mount's daemon shares. */
#include "lib/lib_internal.h"

#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

enum { ENTRIES_MAX = 65536, BUFFERS_MAX = 64 };

struct slot {
    struct lib_call call;
    struct cfs_ring *ring;
    struct lib_buffer *buffer;
    void *data;
    uint64_t tag;
};

struct cfs_ring {
    struct cfs *fs;
    uint32_t life;
    int fd;
    struct lib_event completed;
    struct list free;
    struct list complete;
    _Atomic uint32_t complete_count; /* also read without the lock */
    uint32_t under_way;              /* neither free nor complete, nor being reaped */
    uint32_t reapers;                /* threads in cfs_ring_reap */
    uint32_t wake_at;                /* who waits needs so many completions */
    struct lib_buffer buffers[BUFFERS_MAX];
    struct slot slots[];
};

/* Take the lock for a call of the program. 0, or an error without the lock. */
static int ring_lock(const struct cfs_ring *ring, int *ret_cancel_state)
{
    if (!ring || lib_is_reactor())
        return ring ? -EDEADLK : -EINVAL;
    lib_lock();
    if (ring->life != lib_life()) { /* R4 */
        lib_unlock();
        return -ENOTCONN;
    }
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, ret_cancel_state);
    return 0;
}

static void ring_unlock(int cancel_state)
{
    lib_unlock();
    pthread_setcancelstate(cancel_state, &cancel_state);
}

/* Under the lock. */
static void slot_complete(struct slot *slot)
{
    struct cfs_ring *ring = slot->ring;
    assert(ring->under_way > 0);
    list_push_back(&ring->complete, &slot->call.link);
    ring->under_way--;
    if (ring->complete_count++ == 0)
        (void)eventfd_write(ring->fd, 1); /* R2; the counter cannot be full */
    if (ring->complete_count >= ring->wake_at || ring->under_way == 0) {
        ring->wake_at = UINT32_MAX;
        lib_wake(&ring->completed);
    }
}

static void slot_done(struct lib_call *call)
{
    lib_lock();
    slot_complete(container_of(call, struct slot, call));
    lib_unlock();
}

/* ---- life ------------------------------------------------------------------------------------ */

int cfs_ring_new(struct cfs *fs, uint32_t entries, uint32_t flags, struct cfs_ring **ret_ring)
{
    struct lib_visit visit;
    if (entries == 0 || entries > ENTRIES_MAX || flags != 0 || !ret_ring)
        return -EINVAL;
    int result = lib_enter(fs, &visit);
    if (result < 0)
        return (int)lib_errno(result);
    struct cfs_ring *ring = calloc(1, sizeof *ring + entries * sizeof ring->slots[0]);
    const int fd = ring ? eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK) : -1;
    if (fd < 0) {
        result = ring ? -errno : -ENOMEM;
        free(ring);
        lib_leave(&visit);
        return result;
    }
    ring->fs = fs;
    ring->fd = fd;
    ring->wake_at = UINT32_MAX;
    list_init(&ring->free);
    list_init(&ring->complete);
    for (uint32_t i = 0; i < entries; i++)
        list_push_back(&ring->free, &ring->slots[i].call.link);
    lib_lock();
    ring->life = lib_life();
    result = fs->state == LIB_UP ? 0 : -ENOTCONN; /* R5 */
    fs->rings += result == 0;
    lib_unlock();
    if (result == 0) {
        *ret_ring = ring;
    } else {
        close(fd);
        free(ring);
    }
    lib_leave(&visit);
    return result;
}

/* Without the lock. No request uses the buffer. Servers lose their keys to it. */
static void buffer_forget(struct cfs *fs, struct lib_buffer *buffer)
{
    if (buffer->start && buffer->known) /* it fails only if the links are ending anyway */
        (void)lib_run(fs, &(struct lib_call){.serve = lib_serve_forget, .buffer = buffer});
}

int cfs_ring_free(struct cfs_ring *ring)
{
    int state;
    int result = ring_lock(ring, &state);
    if (result < 0 && result != -ENOTCONN)
        return result;
    if (result == 0) {
        struct slot *slot;
        while (ring->under_way > 0 || ring->reapers > 0) /* R5 */
            (void)lib_wait(&ring->completed, NULL);      /* it has no deadline */
        list_for_each (slot, &ring->complete, call.link) {
            if (slot->call.loan)
                list_push_back(&ring->fs->returned, &slot->call.loan->link);
        }
        lib_unlock();
        for (uint32_t i = 0; i < BUFFERS_MAX; i++)
            buffer_forget(ring->fs, &ring->buffers[i]);
        lib_lock();
        ring->fs->rings--;
        ring_unlock(state);
    }
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &state);
    close(ring->fd);
    free(ring);
    pthread_setcancelstate(state, &state);
    return 0;
}

int cfs_ring_fd(struct cfs_ring *ring)
{
    int state;
    int result = ring_lock(ring, &state);
    if (result < 0)
        return result;
    ring_unlock(state);
    return ring->fd;
}

/* ---- buffers --------------------------------------------------------------------------------- */

int cfs_ring_register(struct cfs_ring *ring, void *memory, size_t bytes, uint32_t flags)
{
    struct lib_buffer buffer = {.start = memory, .bytes = bytes, .on_gpu = flags & CFS_BUFFER_CUDA};
    int state;
    if (!memory || bytes == 0 || bytes > UINTPTR_MAX - (uintptr_t)memory ||
        (flags & ~CFS_BUFFER_CUDA))
        return -EINVAL;
    int result = buffer.on_gpu ? lib_gpu_find(memory, &buffer.device) : 0;
    if (result == 0)
        result = ring_lock(ring, &state);
    if (result < 0)
        return result;
    int index = 0;
    while (index < BUFFERS_MAX && ring->buffers[index].start)
        index++;
    if (index < BUFFERS_MAX)
        ring->buffers[index] = buffer;
    ring_unlock(state);
    return index < BUFFERS_MAX ? index + 1 : -ENOSPC;
}

/* Under the lock. NULL: there is none of that number. */
static struct lib_buffer *buffer_find(struct cfs_ring *ring, uint32_t number)
{
    const bool exists = number >= 1 && number <= BUFFERS_MAX && ring->buffers[number - 1].start;
    return exists ? &ring->buffers[number - 1] : NULL;
}

int cfs_ring_unregister(struct cfs_ring *ring, int buffer)
{
    int state;
    int result = ring_lock(ring, &state);
    if (result < 0)
        return result;
    struct lib_buffer gone = {0}, *found = buffer_find(ring, (uint32_t)buffer);
    result = !found ? -EINVAL : found->users > 0 ? -EBUSY : 0;
    if (result == 0) {
        gone = *found;
        found->start = NULL;
    }
    ring_unlock(state);
    buffer_forget(ring->fs, &gone);
    return result;
}

/* ---- submit ---------------------------------------------------------------------------------- */

static int prepare_io(struct slot *slot, const struct cfs_request *request)
{
    struct lib_call *call = &slot->call;
    struct lib_buffer *buffer = slot->buffer;
    if (request->flags || request->offset < 0 || request->bytes > CFS_IO_MAX ||
        (request->bytes > 0 && !request->data) || (request->buffer && !buffer))
        return -EINVAL;
    call->serve = request->op == CFS_OP_READ ? lib_serve_read : lib_serve_write;
    call->offset = request->offset;
    call->bytes = request->bytes;
    if (buffer) {
        const uintptr_t at = (uintptr_t)request->data - (uintptr_t)buffer->start;
        if (at > buffer->bytes || request->bytes > buffer->bytes - at)
            return -EFAULT;
    }
    if (buffer && (!buffer->on_gpu || request->op == CFS_OP_READ)) {
        call->flags = buffer->on_gpu ? 0 : LIB_LENT;
        call->out = request->data;
        call->buffer = buffer;
        return 0;
    }
    if (request->op == CFS_OP_READ || request->bytes == 0)
        return 0;
    call->out = malloc(request->bytes); /* R3 */
    if (!call->out)
        return -ENOMEM;
    if (buffer)
        return lib_gpu_copy(call->out, request->data, request->bytes, false);
    memcpy(call->out, request->data, request->bytes);
    return 0;
}

/* Make the slot's call, or say why the request is bad. */
static int prepare(struct slot *slot, const struct cfs_request *request)
{
    static const struct {
        lib_serve_fn serve;
        bool has_path;
        uint64_t flags;
    } verbs[] = {
        [CFS_OP_FSYNC] = {lib_serve_fsync, false, 0},
        [CFS_OP_FDATASYNC] = {lib_serve_fdatasync, false, 0},
        [CFS_OP_OPEN] = {lib_serve_open, true, UINT64_MAX},
        [CFS_OP_CLOSE] = {lib_serve_close, false, 0},
        [CFS_OP_STAT] = {lib_serve_stat, true, CFS_NOFOLLOW},
        [CFS_OP_FSTAT] = {lib_serve_stat, false, 0},
    };
    const uint32_t op = request->op;
    struct lib_call *call = &slot->call;
    *call = (struct lib_call){
        .link = call->link, .fs = slot->ring->fs, .done = slot_done, .fd = request->fd};
    slot->tag = request->tag;
    slot->data = request->data;
    if (request->reserved[0] || request->reserved[1])
        return -EINVAL;
    if (op == CFS_OP_READ || op == CFS_OP_WRITE)
        return prepare_io(slot, request);
    if (op >= ARRAY_COUNT(verbs) || !verbs[op].serve)
        return -EOPNOTSUPP;
    if ((verbs[op].has_path && !request->path) || (request->flags & ~verbs[op].flags))
        return -EINVAL;
    call->serve = verbs[op].serve;
    call->path = verbs[op].has_path ? request->path : NULL;
    call->flags = request->flags;
    call->mode = request->mode;
    call->out = request->data;
    return 0;
}

/* Under the lock. Move a free slot for each request to `taken`, as far as there are any. */
static int slots_take(struct cfs_ring *ring, const struct cfs_request *requests, int count,
                      struct list *taken)
{
    int index = 0;
    for (; index < count && !list_empty(&ring->free); index++) {
        struct slot *slot = list_entry(list_pop_front(&ring->free), struct slot, call.link);
        slot->ring = ring;
        slot->buffer = buffer_find(ring, requests[index].buffer);
        if (slot->buffer)
            slot->buffer->users++;
        ring->under_way++;
        list_push_back(taken, &slot->call.link);
    }
    return index;
}

/* Under the lock. Complete calls that the reactor will not see. */
static void slots_refuse(struct list *slots)
{
    struct list *link;
    while ((link = list_pop_front(slots)) != NULL) {
        struct slot *slot = list_entry(link, struct slot, call.link);
        if (slot->call.serve == lib_serve_write && !(slot->call.flags & LIB_LENT))
            free(slot->call.out);
        if (slot->call.result == 0)
            slot->call.result = -ENOTCONN;
        slot_complete(slot);
    }
}

int cfs_ring_submit(struct cfs_ring *ring, const struct cfs_request *requests, int count)
{
    struct list taken, good, bad;
    int state;
    int result = count < 0 || (count > 0 && !requests) ? -EINVAL : ring_lock(ring, &state);
    if (result < 0)
        return result;
    list_init(&taken);
    list_init(&good);
    list_init(&bad);
    result = slots_take(ring, requests, count, &taken);
    lib_unlock();
    for (int i = 0; i < result; i++) {
        struct slot *slot = list_entry(list_pop_front(&taken), struct slot, call.link);
        slot->call.result = prepare(slot, &requests[i]);
        list_push_back(slot->call.result < 0 ? &bad : &good, &slot->call.link);
    }
    lib_lock();
    if (!list_empty(&good) && lib_post(ring->fs, &good) < 0)
        slots_refuse(&good);
    slots_refuse(&bad);
    ring_unlock(state);
    return result == 0 && count > 0 ? -EAGAIN : result;
}

/* ---- reap ------------------------------------------------------------------------------------ */

/* R3 */
static void loan_copy(struct slot *slot)
{
    const struct client_data *data = &slot->call.loan->data;
    uint8_t *place = slot->data;
    if (!slot->buffer) {
        client_data_copy(data, place);
        return;
    }
    for (uint32_t i = 0; i < data->part_count; place += data->parts[i++].bytes) {
        const struct buf_slice *part = &data->parts[i];
        if (!client_part_is_at(part, place) &&
            lib_gpu_copy(place, buf_slice_data(part), part->bytes, true) < 0)
            slot->call.result = -EIO;
    }
}

struct wanted {
    const struct cfs_ring *ring;
    uint32_t least;
};

static bool has_enough(void *context)
{
    const struct wanted *wanted = context;
    return wanted->ring->complete_count >= wanted->least;
}

/* Under the lock. */
static void await_completions(struct cfs_ring *ring, uint32_t least, int timeout_ms)
{
    struct timespec deadline;
    clock_gettime(CLOCK_MONOTONIC, &deadline);
    const uint64_t ns = (uint64_t)deadline.tv_nsec + (uint64_t)MAX(timeout_ms, 0) * NS_PER_MS;
    deadline = (struct timespec){deadline.tv_sec + (time_t)(ns / NS_PER_S), (long)(ns % NS_PER_S)};
    if (timeout_ms != 0 && ring->complete_count < least && ring->fs->polls) {
        struct wanted wanted = {ring, MIN(least, ring->complete_count + ring->under_way)};
        lib_unlock();
        (void)lib_await(&ring->fs->polls, has_enough, &wanted); /* we look again in any case */
        lib_lock();
    }
    while (timeout_ms != 0 && ring->complete_count < least && ring->under_way > 0) {
        ring->wake_at = MIN(ring->wake_at, least);
        if (lib_wait(&ring->completed, timeout_ms < 0 ? NULL : &deadline) < 0)
            return;
    }
}

int cfs_ring_reap(struct cfs_ring *ring, struct cfs_completion *completions, int room, int least,
                  int timeout_ms)
{
    struct list reaped;
    struct slot *slot, *after;
    eventfd_t rings;
    int state, count = 0;
    int result =
        !completions || room <= 0 || least < 0 || least > room ? -EINVAL : ring_lock(ring, &state);
    if (result < 0)
        return result;
    ring->reapers++;
    await_completions(ring, (uint32_t)least, timeout_ms);
    list_init(&reaped);
    for (; result < room && ring->complete_count > 0; result++, ring->complete_count--)
        list_push_back(&reaped, list_pop_front(&ring->complete));
    if (result > 0 && ring->complete_count == 0)
        (void)eventfd_read(ring->fd, &rings); /* R2 */
    lib_unlock();
    list_for_each (slot, &reaped, call.link) {
        if (slot->call.loan)
            loan_copy(slot);
        completions[count++] =
            (struct cfs_completion){.tag = slot->tag, .result = lib_errno(slot->call.result)};
    }
    lib_lock();
    list_for_each_safe (slot, after, &reaped, call.link) {
        if (slot->call.loan)
            list_push_back(&ring->fs->returned, &slot->call.loan->link);
        if (slot->buffer)
            slot->buffer->users--;
        list_remove(&slot->call.link);
        list_push_front(&ring->free, &slot->call.link);
    }
    if (--ring->reapers == 0 && ring->under_way == 0)
        lib_wake(&ring->completed); /* R5 */
    ring_unlock(state);
    return count;
}

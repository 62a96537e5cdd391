/* SPDX-License-Identifier: MIT */
/* Reads and writes: from the window, by the ring, or by the kernel.
 *
 * The kernel may have pages that the window lacks, and the daemon would fetch them again. So a read
 * that misses goes where it is served best:
 *
 *     O_DIRECT                      the ring; nothing is kept
 *     open for reading and writing  the ring, with read-ahead. The kernel would close the window
 *     the first pass in order       the kernel, which reads ahead
 *     the kernel has been slow      the ring. Now and then the kernel is tried again
 *     else                          the kernel. The time that it takes is *credit*, which is spent
 *                                   on filling the window. So at most half of the time is wasted
 *
 * The offset of a descriptor is always the kernel's. A read or write takes its range by one
 * lseek(2), which is atomic. So fork, dup, exec, stdio and raw system calls need no care. */
#include <errno.h>
#include <pthread.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "preload/preload.h"

enum { PAUSE_MAX = 4096, PROBE_EVERY = 64, AHEAD_MIN = 4 * SHARE_PAGE_BYTES };
#define SPIN_NS      (200 * NS_PER_US)
#define CROWDED_NS   (100 * NS_PER_MS)
#define SLOW_NS      (10 * NS_PER_US) /* a read has asked the daemon, */
#define BYTES_PER_NS 2                /* if it took that, beside its copy */
#define NOT_SERVED   ((ssize_t) - 1)
#define REPLACED     ((ssize_t)INT32_MIN) /* no errno */

#define GUESS(field)       atomic_load_explicit(&(field), memory_order_relaxed)
#define NOTE(field, value) atomic_store_explicit(&(field), value, memory_order_relaxed)
#define SHARED(field)      __atomic_load_n(&(field), __ATOMIC_ACQUIRE)

/* ---- the window (W1 of front/fuse/share_window.c) -------------------------------------------- */

static ssize_t read_window(const struct file *file, uint8_t *data, size_t bytes, uint64_t offset)
{
    const struct share_window *window = file->window;
    const uint8_t *pages = (const uint8_t *)window + share_pages_at(file->page_count);
    const uint32_t version = SHARED(window->version), floor = SHARED(window->floor);
    const uint64_t end = MIN(offset + bytes, MAX(SHARED(window->size), offset));
    if (version % 2 != 0 || preload_now_ns() >= SHARED(window->until_ns) ||
        !board_lives(file->board))
        return NOT_SERVED;
    for (uint64_t at = offset; at < end; at = (at | (SHARE_PAGE_BYTES - 1)) + 1) {
        const uint64_t page = at / SHARE_PAGE_BYTES;
        const uint64_t tag = SHARED(window->tags[page & (file->page_count - 1)]);
        if ((uint32_t)tag != page || tag >> 32 < floor) /* before the program's buffer is touched */
            return NOT_SERVED;
    }
    for (uint64_t at = offset, run; at < end; at += run) {
        const uint64_t page = at / SHARE_PAGE_BYTES, place = page & (file->page_count - 1);
        const uint64_t tag = SHARED(window->tags[place]);
        run = MIN(end, (page + 1) * SHARE_PAGE_BYTES) - at;
        memcpy(data + (at - offset), pages + place * SHARE_PAGE_BYTES + at % SHARE_PAGE_BYTES, run);
        atomic_thread_fence(memory_order_acquire);
        if ((uint32_t)tag != page || tag >> 32 < floor || SHARED(window->tags[place]) != tag)
            return NOT_SERVED;
    }
    return SHARED(window->version) == version ? (ssize_t)(end - offset) : NOT_SERVED;
}

/* ---- the ring -------------------------------------------------------------------------------- */

static bool change_state(struct share_slot *slot, uint32_t from, uint32_t to)
{
    return __atomic_compare_exchange_n(&slot->state, &from, to, false, __ATOMIC_SEQ_CST,
                                       __ATOMIC_ACQUIRE);
}

/* False: the slot is not ours any more. The daemon may need this very core, so it gets it. */
static bool await_slot(struct file *file, int fd, uint32_t index)
{
    struct share_slot *slot = &file->ring->slots[index];
    const struct share_wait wait = {file->ring_id, index};
    uint64_t now_ns = preload_now_ns();
    const uint64_t until_ns = now_ns < GUESS(file->crowded_ns) ? 0 : now_ns + SPIN_NS;
    while (SHARED(slot->state) != SHARE_DONE && SHARED(file->ring->is_polled) &&
           now_ns < until_ns) {
        (void)preload_call(SYS_sched_yield);
        if ((now_ns = preload_now_ns()) > until_ns + 2 * SPIN_NS) /* others have taken the core */
            NOTE(file->crowded_ns, now_ns + CROWDED_NS);
    }
    const long result = SHARED(slot->state) == SHARE_DONE
                            ? 0
                            : preload_call(SYS_ioctl, fd, SHARE_WAIT, (long)&wait);
    if (result < 0 && result != -ETIMEDOUT)
        files_forget((unsigned)fd, (unsigned)fd);
    return !change_state(slot, SHARE_POSTED, SHARE_FREE) &&
           !change_state(slot, SHARE_SERVED, SHARE_LEFT) && SHARED(slot->state) == SHARE_DONE;
}

/* After a refusal the daemon is left alone, each time for longer. */
static bool is_paused(struct file *file, bool writes)
{
    const unsigned left = GUESS(file->pauses[writes]);
    if (left > 0)
        NOTE(file->pauses[writes], left - 1);
    return left > 0;
}

static void note_answer(struct file *file, bool writes, bool is_served)
{
    const unsigned paused = GUESS(file->paused[writes]);
    NOTE(file->paused[writes], is_served ? paused / 2 : MIN(2 * paused + 1, (unsigned)PAUSE_MAX));
    if (!is_served && !preload.is_eager)
        NOTE(file->pauses[writes], paused);
}

/* fill: its range, and nothing else. */
static ssize_t use_ring(struct file *file, const struct io *io, uint64_t offset,
                        const struct share_slot *fill)
{
    uint32_t index = 0;
    while (index < SHARE_SLOTS && !change_state(&file->ring->slots[index], SHARE_FREE, SHARE_TAKEN))
        index++;
    if (index == SHARE_SLOTS)
        return NOT_SERVED;
    struct share_slot *slot = &file->ring->slots[index];
    slot->op = io->writes ? SHARE_WRITE : SHARE_READ;
    slot->offset = offset;
    slot->bytes = (uint32_t)io->bytes;
    slot->fill_offset = fill->fill_offset;
    slot->fill_bytes = fill->fill_bytes;
    if (io->writes)
        memcpy(file->ring->data[index], io->data, io->bytes);
    __atomic_store_n(&slot->state, SHARE_POSTED, __ATOMIC_SEQ_CST);
    const bool is_done = await_slot(file, io->fd, index);
    const ssize_t result = is_done ? SHARED(slot->result) : NOT_SERVED;
    const bool is_served = result >= 0 && (size_t)result <= io->bytes;
    if (is_served && !io->writes)
        memcpy(io->data, file->ring->data[index], (size_t)result);
    if (is_done)
        __atomic_store_n(&slot->state, SHARE_FREE, __ATOMIC_RELEASE);
    note_answer(file, io->writes, is_served);
    if (is_served)
        preload_count(io->writes ? COUNT_WRITES_RING : COUNT_READS_RING);
    return is_served ? result : NOT_SERVED;
}

/* ---- where a read goes ----------------------------------------------------------------------- */

/* At least the pages of the read, and up to so many bytes. */
static struct share_slot fill_from(uint64_t from, uint32_t bytes, uint64_t offset, size_t count)
{
    const uint64_t end = MAX(from + bytes, round_up(offset + count, SHARE_PAGE_BYTES));
    from = MAX(from, end - MIN(end, (uint64_t)SHARE_FILL_MAX));
    return (struct share_slot){.fill_offset = from, .fill_bytes = (uint32_t)(end - from)};
}

static ssize_t read_missed(struct file *file, const struct io *io, uint64_t offset)
{
    const uint64_t page = offset - offset % SHARE_PAGE_BYTES, next = GUESS(file->next);
    const bool in_order = page <= next && next < offset + io->bytes + SHARE_PAGE_BYTES;
    const bool is_mixed = SHARED(file->window->is_mixed) || preload.is_eager;
    const unsigned misses = GUESS(file->misses) + 1;
    const unsigned ahead = in_order ? MAX(2 * GUESS(file->ahead), (unsigned)AHEAD_MIN) : 0;
    const bool is_slow = !in_order && GUESS(file->kernel_ns) > SLOW_NS && misses % PROBE_EVERY != 0;
    NOTE(file->misses, misses);
    NOTE(file->ahead, MIN(ahead, SHARE_FILL_MAX / 2u));
    NOTE(file->next, offset + io->bytes);
    if (is_paused(file, false))
        return NOT_SERVED;
    if (is_mixed || is_slow) {
        const struct share_slot fill = fill_from(page, is_mixed ? ahead : 0, offset, io->bytes);
        NOTE(file->next, fill.fill_offset + fill.fill_bytes);
        return use_ring(file, io, offset, &fill);
    }
    const uint64_t room = (uint64_t)file->page_count * SHARE_PAGE_BYTES;
    if (GUESS(file->credit_ns) <= 0 || SHARED(file->window->size) > room)
        return NOT_SERVED;
    const struct share_slot fill =
        fill_from(offset - offset % SHARE_FILL_MAX, SHARE_FILL_MAX, offset, io->bytes);
    const uint64_t began_ns = preload_now_ns();
    const ssize_t result = use_ring(file, io, offset, &fill);
    file->credit_ns -= (long)(preload_now_ns() - began_ns);
    return result;
}

static ssize_t serve(struct file *file, const struct io *io, uint64_t offset)
{
    static const struct share_slot no_fill;
    if (io->writes || file->is_direct)
        return is_paused(file, io->writes) ? NOT_SERVED : use_ring(file, io, offset, &no_fill);
    const ssize_t result = read_window(file, io->data, io->bytes, offset);
    if (result < 0)
        return read_missed(file, io, offset);
    preload_count(COUNT_READS_SHARED);
    return result;
}

/* The same range by the kernel, which also says what is wrong with it. */
static ssize_t ask_kernel(struct file *file, const struct io *io, uint64_t offset)
{
    const uint64_t began_ns = preload_now_ns();
    const long result = preload_call(io->writes ? SYS_pwrite64 : SYS_pread64, io->fd,
                                     (long)io->data, (long)io->bytes, (long)offset);
    const uint64_t took_ns = preload_now_ns() - began_ns, copy_ns = io->bytes / BYTES_PER_NS;
    preload_count(io->writes ? COUNT_WRITES_KERNEL : COUNT_READS_KERNEL);
    if (io->writes)
        return result;
    const uint64_t wait_ns = MIN(took_ns > copy_ns ? took_ns - copy_ns : 0, 4 * SLOW_NS);
    NOTE(file->kernel_ns, (GUESS(file->kernel_ns) * 3 + wait_ns) / 4);
    if (offset >= GUESS(file->top))
        NOTE(file->top, offset + io->bytes);
    else if (GUESS(file->credit_ns) <= 0)
        file->credit_ns += (long)took_ns;
    return result;
}

/* ---- the offset ------------------------------------------------------------------------------ */

/* False: the descriptor cannot seek. It was closed unseen, and may be a socket by now. */
static bool take_range(const struct io *io, uint64_t *ret_offset)
{
    const long end = io->at_offset ? 0 : preload_call(SYS_lseek, io->fd, (long)io->bytes, SEEK_CUR);
    if (end < 0)
        files_forget((unsigned)io->fd, (unsigned)io->fd);
    else
        *ret_offset = io->at_offset ? (uint64_t)io->offset : (uint64_t)end - io->bytes;
    return end >= 0;
}

/* What was not used of the range is given back. All who share the offset meanwhile find the end of
 * the file, and give theirs back, too. The range means nothing to a file that has got the
 * descriptor since (A3 of attach.c). */
static ssize_t transfer(struct file *file, const struct io *io, uint64_t offset)
{
    ssize_t result = file->fd == io->fd ? serve(file, io, offset) : NOT_SERVED;
    if (file->fd != io->fd)
        return result < 0 ? REPLACED : result;
    if (result < 0)
        result = ask_kernel(file, io, offset);
    const long done = MAX(result, (ssize_t)0);
    if (!io->at_offset && done < (long)io->bytes && file->fd == io->fd)
        (void)preload_call(SYS_lseek, io->fd, done - (long)io->bytes, SEEK_CUR);
    return result;
}

static bool is_ours(const struct file *file, const struct io *io)
{
    return board_lives(file->board) && (io->writes ? file->may_write : file->window != NULL) &&
           (io->at_offset ? io->offset >= 0 && io->offset <= (off_t)1 << 60 : true);
}

ssize_t preload_io(const struct io *io)
{
    const bool is_small = io->bytes > 0 && io->bytes <= SHARE_IO_MAX && io->data;
    const bool was_in_call = preload_in_call;
    struct file *file = NULL;
    uint64_t offset;
    if (is_small && GUESS(preload.is_on)) {
        pthread_testcancel();
        preload_in_call = true;
        file = file_get(io->fd);
    }
    if (file && !board_lives(file->board))
        files_forget((unsigned)io->fd, (unsigned)io->fd); /* the next daemon is asked soon */
    const bool is_taken = file && is_ours(file, io) && take_range(io, &offset);
    const ssize_t result = is_taken ? transfer(file, io, offset) : 0;
    file_put(file);
    preload_in_call = was_in_call;
    if (!is_taken || result == REPLACED) {
        preload_count(io->writes ? COUNT_WRITES_KERNEL : COUNT_READS_KERNEL);
        return io->kernel(io->fd, io->data, io->bytes, io->offset);
    }
    if (result < 0)
        errno = (int)-result;
    return MAX(result, (ssize_t)-1);
}

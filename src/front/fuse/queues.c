/* SPDX-License-Identifier: MIT */
/* FUSE over io_uring (Linux 6.14), for mounts that ask for it.
 *
 * Problem. All programs hand their requests to the device through one list with one lock. Over
 * io_uring the kernel has a queue for each core, and the daemon needs no read for a request.
 *
 * Way. A queue has *entries*: buffers that wait in the kernel. The kernel puts a request into one,
 * and completes its command. The answer goes into the same entry, by a command that also waits for
 * the next request. To the rest of the front, all queues together are one more device.
 *
 *     in the kernel --completion--> arrived --read--> taken --writev of the answer--> in the kernel
 *
 * FORGET, INTERRUPT and notifications still go through the descriptor.
 *
 * Invariants.
 * Q1. The kernel has an answer when writev returns, as with the descriptor. So notifications that
 *     follow an answer do not overtake it.
 * Q2. A request that finds no entry waits in the kernel until another one of its queue is answered.
 *     So requests that wait for other programs (SETLKW) never have all entries of a queue.
 *
 * Crash cases. The mount does not outlive its daemon. While the ring of a dead process is taken
 * down, the kernel fails new requests with ECANCELED (fuse_uring_send_in_task), although the keeper
 * holds the device. Such a request may be a page that is written back, or the RELEASE that ends a
 * lock. And the kernel never goes back to the descriptor. So the keeper closes the device, and
 * programs get ENOTCONN. The next daemon only sends what the last one had acknowledged.
 *
 * Limits. One thread serves all queues (law 4). WAITING_MAX programs on a core wait for locks; more
 * get ENOLCK. Linux sends no INTERRUPT for a signal that came before we had the request. An entry
 * keeps the memory that it has once used, up to 1 MiB. The kernel takes the one that was used last.
 */
#include "front/fuse/queues.h"

#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/log.h"
#include "base/mem.h"
#include "env/linux.h"
#include "front/fuse/keep.h"

enum { ENTRIES = 128, WAITING_MAX = 96 }; /* of a queue */

struct entry {
    struct list link; /* in arrived or in taken; in none while the kernel has it */
    struct queues *queues;
    struct linux_command *command;
    struct fuse_uring_head head;
    struct iovec parts[2]; /* head and payload */
    uint64_t unique;       /* of its request */
    uint16_t queue;
    bool waits; /* Q2 */
};

struct queues {
    struct fuse_device device;
    struct fuse_device *plain; /* the descriptor */
    struct list arrived;
    struct list taken[FUSE_PLACES]; /* by the number of the request */
    struct waitq news;
    uint32_t *waiting;      /* by queue: entries that wait for other programs */
    uint32_t *taken_counts; /* by queue */
    uint32_t full_count;    /* queues whose entries are all taken */
    int error;              /* of the first command that has failed */
};

static struct queues *queues_of(struct fuse_device *device)
{
    return container_of(device, struct queues, device);
}

/* The kernel counts requests by two. */
static struct list *place_of(struct queues *queues, uint64_t unique)
{
    return &queues->taken[unique / 2 % FUSE_PLACES];
}

static struct entry *entry_find(struct queues *queues, uint64_t unique)
{
    struct entry *entry;
    list_for_each (entry, place_of(queues, unique), link) {
        if (entry->unique == unique)
            return entry;
    }
    return NULL;
}

static void entry_send(struct entry *entry, enum fuse_uring_op op)
{
    const struct fuse_uring_command what = {.commit_id = entry->head.commit_id,
                                            .queue = entry->queue};
    linux_command_send(entry->command, op, entry->parts, ARRAY_COUNT(entry->parts),
                       slice_of(&what, sizeof what));
}

static void entry_done(void *context, int result)
{
    struct entry *entry = context;
    struct queues *queues = entry->queues;
    if (result >= 0)
        list_push_back(&queues->arrived, &entry->link);
    else if (queues->error == 0)
        queues->error = result == -ENOTCONN ? -ENODEV : result; /* as the descriptor says it */
    waitq_wake_all(&queues->news);
}

/* ---- as a device ------------------------------------------------------------------------- */

/* Put the request together as a read of the descriptor gives it. */
static may_yield int64_t queues_read(struct fuse_device *device, void *data, size_t bytes)
{
    struct queues *queues = queues_of(device);
    struct fuse_in_header head;
    struct writer writer;
    while (queues->error == 0 && list_empty(&queues->arrived))
        (void)waitq_wait(&queues->news, 0);
    if (queues->error < 0)
        return queues->error;
    struct entry *entry = list_first(&queues->arrived, struct entry, link);
    memcpy(&head, entry->head.in_out, sizeof head);
    const uint64_t payload_bytes = entry->head.payload_bytes;
    if (head.len > bytes || head.len < sizeof head + payload_bytes ||
        head.len - sizeof head - payload_bytes > sizeof entry->head.op_in ||
        payload_bytes > entry->parts[1].iov_len)
        return -EPROTO;
    entry->unique = head.unique;
    list_remove(&entry->link);
    list_push_back(place_of(queues, head.unique), &entry->link);
    queues->full_count += ++queues->taken_counts[entry->queue] == ENTRIES;
    writer_init(&writer, (uint8_t *)data + sizeof head, bytes - sizeof head);
    writer_put(&writer, entry->head.op_in, head.len - sizeof head - payload_bytes);
    writer_put(&writer, entry->parts[1].iov_base, payload_bytes);
    __atomic_signal_fence(__ATOMIC_RELEASE); /* M3 in keep.c: the header makes it a request */
    memcpy(data, &head, sizeof head);
    return head.len;
}

static may_yield int64_t queues_writev(struct fuse_device *device, const struct iovec *parts,
                                       int count)
{
    struct queues *queues = queues_of(device);
    struct fuse_out_header head;
    struct writer writer;
    assert(parts[0].iov_len == sizeof head);
    memcpy(&head, parts[0].iov_base, sizeof head);
    if (head.unique == 0)
        return queues->plain->writev(queues->plain, parts, count);
    struct entry *entry = entry_find(queues, head.unique);
    if (!entry)
        return -ENOENT;
    writer_init(&writer, entry->parts[1].iov_base, entry->parts[1].iov_len);
    for (int i = 1; i < count; i++)
        writer_put(&writer, parts[i].iov_base, parts[i].iov_len);
    assert(writer_ok(&writer)); /* no answer is longer than FUSE_IO_MAX */
    memcpy(entry->head.in_out, &head, sizeof head);
    entry->head.payload_bytes = (uint32_t)writer_bytes(&writer);
    queues->waiting[entry->queue] -= entry->waits;
    entry->waits = false;
    queues->full_count -= queues->taken_counts[entry->queue]-- == ENTRIES;
    list_remove(&entry->link);
    entry_send(entry, FUSE_URING_COMMIT_AND_FETCH); /* Q1 */
    return head.len;
}

/* The end of a turn brings what the kernel has put into entries. But a queue that had no entry at
 * the call may have kept requests (Q2). */
static may_yield bool queues_is_empty(struct fuse_device *device)
{
    struct queues *queues = queues_of(device);
    const bool was_full = queues->full_count > 0;
    fiber_yield();
    return !was_full && queues->full_count == 0 && list_empty(&queues->arrived);
}

/* Q2 */
static bool queues_may_wait(struct fuse_device *device, uint64_t unique)
{
    struct queues *queues = queues_of(device);
    struct entry *entry = entry_find(queues, unique);
    if (!entry || queues->waiting[entry->queue] == WAITING_MAX)
        return false;
    queues->waiting[entry->queue]++;
    entry->waits = true;
    return true;
}

/* ---- start and end ----------------------------------------------------------------------- */

/* They live as long as the process. */
static struct queues *queues_new(struct fuse_device *plain, uint32_t queue_count)
{
    struct queues *queues = mem_zalloc(sizeof *queues);
    queues->plain = plain;
    queues->device = *plain;
    queues->device.channel = FUSE_QUEUES_CHANNEL;
    queues->device.read = queues_read;
    queues->device.writev = queues_writev;
    queues->device.await = NULL;
    queues->device.may_wait = queues_may_wait;
    queues->device.is_empty = queues_is_empty;
    queues->taken_counts = mem_zalloc(queue_count * sizeof queues->taken_counts[0]);
    queues->waiting = mem_zalloc(queue_count * sizeof queues->waiting[0]);
    list_init(&queues->arrived);
    for (uint32_t i = 0; i < FUSE_PLACES; i++)
        list_init(&queues->taken[i]);
    waitq_init(&queues->news);
    return queues;
}

static int queue_fill(struct queues *queues, uint16_t queue)
{
    const size_t payload_bytes = FUSE_PAGES_MAX * (size_t)getpagesize();
    uint8_t *payloads = mmap(NULL, ENTRIES * payload_bytes, PROT_READ | PROT_WRITE,
                             MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (payloads == MAP_FAILED)
        return -errno;
    struct entry *entries = mem_zalloc(ENTRIES * sizeof entries[0]);
    for (uint32_t i = 0; i < ENTRIES; i++) {
        struct entry *entry = &entries[i];
        entry->queues = queues;
        entry->queue = queue;
        entry->command = linux_command_new(queues->plain->fd, entry_done, entry);
        entry->parts[0] = (struct iovec){&entry->head, sizeof entry->head};
        entry->parts[1] = (struct iovec){payloads + i * payload_bytes, payload_bytes};
        list_init(&entry->link);
        entry_send(entry, FUSE_URING_REGISTER);
    }
    return 0;
}

int fuse_queues_start(struct fuse_front *front)
{
    struct queues *queues = queues_new(front->devices[0], front->machine.queue_count);
    for (uint32_t queue = 0; queue < front->machine.queue_count && queues->error == 0; queue++)
        queues->error = queue_fill(queues, (uint16_t)queue);
    fiber_yield(); /* the turn's end brings the refusals */
    if (queues->error < 0) {
        log_error("fuse-uring", "mountpoint=%s error=%s effect=\"not mounted\"",
                  front->options.mountpoint, error_name(queues->error));
        return queues->error;
    }
    fuse_channel_start(front, &queues->device);
    return 0;
}

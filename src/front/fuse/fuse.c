/* SPDX-License-Identifier: MIT */
/* FUSE front.
 *
 * Problem. The kernel hands over one request per read of the device and wants one reply per write,
 * in any order. A request may take a minute (a server is away) while others must go on. When the
 * mount is gone, the process must end soon.
 *
 * Picture.
 *   mount.c -> device -> reader fiber -> fiber per request -> request.c -> op_*.c -> client
 *               (per channel)                                     `-> reply -> device
 *
 * If the process dies, the next one goes on with its mount, open files and requests (keep.c).
 *
 * Invariants.
 * I1. Each request is answered once, except those to which FUSE has no reply. If a handler returns
 *     an error, the dispatcher sends it.
 * I2. Bytes of the kernel are not trusted: lengths, strings, handles are checked in request.c and
 *     op_file.c before use.
 * I3. A node id is an inode number, or a stand-in (inodes.c). Lookups of files keep nothing. Inode
 *     numbers are never used again, so the generation is 0.
 * I4. The device's end (ENODEV) ends the reader; fuse_front_run does not wait for requests that
 *     servers keep.
 * I5. A signal does not disturb a request that is answered soon, as on a local file system. After
 *     INTERRUPT_SOON_NS a program that was killed gets its answer, so that it can end. After
 *     INTERRUPT_WAIT_NS, so does one that has a handler for its signal: EINTR if the request
 *     changes nothing, and EIO if it may have changed something and the signal
 *     asks for the program's end (Ctrl-C). Interrupts are read however many requests wait, and cost
 *     no memory. A request that waits for another program (SETLKW) ends at once.
 * I6. If the attributes have changed since the kernel last got them, an open makes the kernel ask
 *     for them again. Without pins, an open of a file that has lost its last name meanwhile is
 *     refused with ESTALE, and the kernel looks the name up again. So an open sees all changes of
 *     files that were closed before it, even if the kernel still has old attributes.
 *     Servers judge an open again if its file's rights are new (again.c).
 * I7. Pages are kept over an open only if the file has not changed since the last one here
 *     (close-to-open); the kernel uses names and attributes until their timeouts.
 * I8. An INTERRUPT comes after its request: one thread reads all channels, and a request is in the
 *     table before the next read. So an INTERRUPT whose request is unknown came too late, and is
 *     dropped. Requests of queues are seen when a turn ends, so there an INTERRUPT waits for that.
 * I9. A program may close its file while a request about it is still served: the request was
 *     interrupted. The file is freed after such requests.
 *
 * Limits. Each request is served at once, so one that waits for a silent group holds up no other.
 * The buffers of keep.c are the bound. Reading pauses when none is left: that takes 512 programs
 * that write more than 8 KiB each, or 16384 that ask. Requests that wait for locks have half of the
 * buffers at most (op_lock.c). The answer to a read is in no such buffer. The kernel bounds reads
 * of pages (FUSE_BACKGROUND_MAX), and FUSE_BULK_MAX bounds large direct reads.
 *
 * Not here. INIT (feature.c), FUSE over io_uring (queues.c). The kernel's writeback cache and
 * passthrough are not used (ADR-0017, ADR-0058). */
#include "front/fuse/keep.h"
#include "front/fuse/patience.h"

#include <fcntl.h>
#include <poll.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "env/follow.h"
#include "env/linux.h"
#include "front/fuse/aside.h"
#include "front/fuse/queues.h"
#include "front/fuse/releases.h"
#include "front/fuse/share.h"
#include "front/fuse/silence.h"
#include "front/fuse/visit.h"

#define END_WAIT_NS       (2 * NS_PER_S)
#define FULL_POLL_NS      (250 * NS_PER_MS)
#define INTERRUPT_SOON_NS (200 * NS_PER_MS)
#define INTERRUPT_WAIT_NS (5 * NS_PER_S)
#define INTERRUPT_STEP_NS (100 * NS_PER_MS)

/* ---- interrupts -------------------------------------------------------------------------- */

/* The kernel counts requests by two. */
static struct list *place_of(struct fuse_front *front, uint64_t unique)
{
    return &front->places[unique / 2 % FUSE_PLACES];
}

static struct fuse_request *request_find(struct fuse_front *front, uint64_t unique)
{
    struct fuse_request *request;
    list_for_each (request, place_of(front, unique), link) {
        if (request->head.unique == unique)
            return request;
    }
    return NULL;
}

static void request_free(struct fuse_request *request)
{
    struct fuse_front *front = request->front;
    front->background_count -= !list_empty(&request->background);
    fuse_keep_answered(request->buf);
    client_work_let(request->written);
    list_remove(&request->link);
    list_remove(&request->interrupted);
    list_remove(&request->outrun);
    list_remove(&request->background);
    buf_put(request->buf);
    mem_free(request);
    waitq_wake_all(&front->idle);
}

static void note_outrun(struct fuse_request *request)
{
    if (list_empty(&request->outrun) && request->head.opcode != FUSE_RELEASE)
        list_push_back(&request->front->outrun, &request->outrun);
}

/* Arguments that speak of an open file begin with its handle. A copy has a second one. */
static bool may_use(const struct fuse_request *request, uint64_t fh)
{
    struct fuse_copy_file_range_in in = {0};
    memcpy(&in, request->buf->data + sizeof request->head,
           MIN(sizeof in, request->head.len - sizeof request->head));
    return in.fh_in == fh || (request->head.opcode == FUSE_COPY_FILE_RANGE && in.fh_out == fh);
}

static bool has_outrun(const struct fuse_front *front, uint64_t fh)
{
    const struct fuse_request *other;
    list_for_each (other, &front->outrun, outrun) {
        if (may_use(other, fh))
            return true;
    }
    return false;
}

/* The kernel has only so many RELEASEs, reads ahead and writebacks under way. The others may wait
 * for one of these, so the answer comes first. */
void fuse_await_outrun(struct fuse_request *release, uint64_t fh)
{
    struct fuse_front *front = release->front;
    if (!has_outrun(front, fh))
        return;
    (void)fuse_reply(release, NULL, 0); /* no program waits for it */
    fuse_serving_pauses(front);
    while (has_outrun(front, fh))
        (void)waitq_wait(&front->idle, 0); /* they have their own patience */
    fuse_serving_resumes(front);
}

static bool is_owed(const struct fuse_request *request)
{
    return fuse_keep_row(request->buf)->deputy == KEEP_OWED;
}

static bool has_owed(const struct fuse_front *front, uint64_t ino)
{
    const struct fuse_request *other;
    list_for_each (other, &front->outrun, outrun) {
        if (other->head.nodeid == ino && is_owed(other))
            return true;
    }
    return false;
}

void fuse_await_owed(struct fuse_request *request)
{
    struct fuse_front *front = request->front;
    while (has_owed(front, request->head.nodeid) && !is_owed(request))
        (void)waitq_wait(&front->idle, 0); /* they have their own patience */
}

/* An interrupted request has waited for a while (I5). True: there is nothing more to be done for
 * its signals. */
static may_yield bool interrupt_now(struct fuse_request *request, enum fuse_wish wish, bool late)
{
    const bool unsure = fuse_request_changes(request);
    if (request->replied)
        return true;
    if (wish != FUSE_KILLED && (!late || wish == FUSE_UNAWARE || (unsure && wish == FUSE_STAYS)))
        return false;
    client_patience_drop(request->front->client, &request->patience);
    list_remove(&request->interrupted);
    note_outrun(request);
    int result = fuse_reply_error(request, unsure && wish != FUSE_KILLED ? -EIO : -EINTR);
    log_debug("fuse-interrupt", "opcode=%u reply=%d", request->head.opcode, result);
    return false; /* its fiber frees it; its own answer will go nowhere */
}

static may_yield void interrupter_fiber(void *arg)
{
    struct fuse_front *front = arg;
    while (!list_empty(&front->interrupted)) {
        struct fuse_request *request, *after;
        struct list due;
        fiber_sleep(INTERRUPT_STEP_NS);
        list_init(&due);
        list_for_each_safe (request, after, &front->interrupted, interrupted) {
            if (env_now_ns() < request->begun_ns + INTERRUPT_SOON_NS)
                continue;
            list_remove(&request->interrupted);
            list_push_back(&due, &request->interrupted);
        }
        while (!list_empty(&due)) { /* answering may yield, and others may end meanwhile */
            request = list_first(&due, struct fuse_request, interrupted);
            list_remove(&request->interrupted);
            bool late = env_now_ns() >= request->begun_ns + INTERRUPT_WAIT_NS;
            list_push_back(&front->interrupted, &request->interrupted);
            if (interrupt_now(request, fuse_caller_wish(request), late))
                list_remove(&request->interrupted);
        }
    }
    front->interrupter = false;
}

static bool waits(const struct fuse_request *request)
{
    const struct fuse_row *row = fuse_row(request->head.opcode);
    return row && row->kind == FUSE_WAITS;
}

static void interrupt(struct fuse_request *request)
{
    struct fuse_front *front = request->front;
    if (!list_empty(&request->interrupted))
        return;
    if (waits(request)) {
        client_patience_end(&request->patience);
        request->begun_ns = env_now_ns(); /* so far it has waited for a program */
    }
    list_push_back(&front->interrupted, &request->interrupted);
    if (!front->interrupter) {
        front->interrupter = true;
        fiber_spawn("fuse-interrupter", interrupter_fiber, front);
    }
}

int fuse_op_interrupt(struct fuse_request *request)
{
    struct fuse_interrupt_in in;
    if (fuse_take(request, &in, sizeof in) < 0)
        return FUSE_NO_REPLY;
    struct fuse_request *target = request_find(request->front, in.unique);
    if (target) {
        fuse_keep_row(target->buf)->interrupted = 1; /* M7 in keep.c */
        interrupt(target);
    }
    return FUSE_NO_REPLY;
}

void fuse_keep_leave(struct fuse_keep *keep)
{
    if (!keep->front || !fuse_keep_is_kept(keep))
        return; /* nobody would go on */
    if (fuse_features_use(&keep->front->features, FUSE_FEATURE_QUEUES)) {
        log_warn("fuse-uring", "mountpoint=%s effect=\"this daemon stays\"",
                 keep->front->options.mountpoint);
        return;
    }
    keep->front->leaves = true;
    waitq_wake_all(&keep->front->idle);
}

/* ---- reading ----------------------------------------------------------------------------- */

/* Only a direct read names an owner. It has no page locked, so no other request waits for it. */
static bool is_bulk(const struct fuse_request *request)
{
    struct reader args = request->args;
    struct fuse_read_in in;
    if (request->head.opcode != FUSE_READ)
        return false;
    reader_copy(&args, &in, sizeof in);
    return reader_ok(&args) && (in.read_flags & FUSE_READ_LOCKOWNER) && in.size > FUSE_BULK_BYTES;
}

static may_yield void request_fiber(void *arg)
{
    struct fuse_request *request = arg;
    struct fuse_front *front = request->front;
    const bool bulk = is_bulk(request);
    struct client_work work;
    while (bulk && front->bulk_count == FUSE_BULK_MAX)
        (void)waitq_wait(&front->bulk_wait, 0); /* earlier ones have their own patience */
    front->bulk_count += bulk;
    client_work_begin(&work, front->client, fuse_keep_work(request->buf));
    if (fuse_keep_row(request->buf)->crashes >= KEEP_CRASHES_MAX)
        (void)fuse_reply_error(request, -EIO);
    else if (!request->replied && (!request->again || !fuse_keep_done(request)))
        fuse_request_serve(request);
    client_work_end(&work);
    fuse_keep_end(request);
    request_free(request);
    front->bulk_count -= bulk;
    if (bulk)
        waitq_wake_one(&front->bulk_wait);
    front->serving--;
    waitq_wake_all(&front->idle);
}

void fuse_serving_pauses(struct fuse_front *front)
{
    front->serving--;
}

void fuse_serving_resumes(struct fuse_front *front)
{
    front->serving++;
}

/* It may wait for a program whose next request has to be served: it does not count among those. */
static may_yield void waiting_fiber(void *arg)
{
    struct fuse_request *request = arg;
    struct client_work work;
    client_work_begin(&work, request->front->client, NULL);
    if (!request->again || !fuse_keep_done(request))
        fuse_request_serve(request);
    client_work_end(&work);
    request_free(request);
}

/* What is never answered needs no fiber: it is done here and now. */
static may_yield bool done_at_once(struct fuse_channel *channel, struct buf *buf, uint32_t count)
{
    struct fuse_request request = {.front = channel->front, .device = channel->device};
    if (fuse_request_begin(&request, buf, count) < 0) {
        log_error("fuse-request", "bytes=%u effect=\"ignored\"", count);
        return true;
    }
    const struct fuse_row *row = fuse_row(request.head.opcode);
    if (!row || row->kind != FUSE_SILENT)
        return false;
    fuse_request_serve(&request);
    return true;
}

/* own: holds the request, and is marked so. */
static void request_begin(struct fuse_front *front, struct buf *own, bool again)
{
    struct keep_request *row = fuse_keep_row(own);
    struct fuse_request *request = mem_zalloc(sizeof *request);
    request->front = front;
    request->device = front->devices[row->channel];
    request->begun_ns = row->begun_ns;
    request->answer = &row->answer;
    request->again = again;
    if (again)
        request->written = client_work_hold(front->client, fuse_keep_work(own));
    int result = fuse_request_begin(request, own, row->bytes);
    assert(result == 0); /* it has been looked at */
    list_init(&request->interrupted);
    list_init(&request->outrun);
    list_init(&request->background);
    list_push_back(place_of(front, request->head.unique), &request->link);
    if (fuse_may_be_background(request))
        fuse_background_add(request);
    client_patience_init(&request->patience);
    fuse_silence_watch(front);
    /* V3 in deputy.c: its program has gone on, and may close the file or lock it again. */
    if (is_owed(request) && !fuse_is_release(request->head.opcode))
        note_outrun(request);
    if (row->interrupted)
        interrupt(request);
    if (waits(request)) {
        fiber_spawn("fuse-waiting", waiting_fiber, request);
        return;
    }
    front->serving++;
    fiber_spawn("fuse-request", request_fiber, request);
}

/* A request of count bytes is in *buf. The buffer is handed on if the request is large (*buf is
 * then NULL), else copied. */
static may_yield void request_start(struct fuse_channel *channel, struct buf **buf, uint32_t count)
{
    struct fuse_front *front = channel->front;
    if (done_at_once(channel, *buf, count))
        fuse_keep_empty(*buf);
    else
        request_begin(front, fuse_keep_take(front->options.keep, buf, count), false);
}

/* Has the kernel got the answer to this request? An answer to its interrupt that has no error does
 * nothing, but it is refused if the request is over (fuse_dev_do_write). */
static may_yield bool is_over(struct fuse_device *device, uint64_t unique)
{
    struct fuse_out_header head = {.len = sizeof head, .unique = unique | FUSE_INTERRUPT_BIT};
    return device->writev(device, &(struct iovec){&head, sizeof head}, 1) == -ENOENT;
}

void fuse_request_again(struct fuse_front *front, struct buf *buf)
{
    struct keep_request *row = fuse_keep_row(buf);
    struct fuse_channel channel = {.front = front, .device = front->devices[row->channel]};
    struct fuse_in_header head;
    memcpy(&head, buf->data, sizeof head);
    const bool forgets = head.opcode == FUSE_FORGET || head.opcode == FUSE_BATCH_FORGET;
    const bool owed = row->deputy == KEEP_OWED;
    if (forgets) /* counted twice, it would take a node away that the kernel still has */
        row->deputy = KEEP_ANSWERED;
    if ((forgets && !owed) || request_find(front, head.unique) ||
        done_at_once(&channel, buf, head.len)) {
        fuse_keep_answered(buf);
        buf_put(buf);
        return;
    }
    if (row->state == KEEP_READING) {
        struct buf *large = buf;
        buf = fuse_keep_take(front->options.keep, &large, head.len);
        if (large) {
            fuse_keep_answered(large);
            buf_put(large);
        }
    } else if (owed) { /* it begins anew: its caller has had an answer, and has gone on */
        row->begun_ns = env_now_ns();
        row->since_ns = 0;
        row->until_ns = 0;
        row->interrupted = 0;
        memset(buf->data + offsetof(struct fuse_in_header, pid), 0, sizeof head.pid);
    } else if (row->answer == 0 && is_over(channel.device, head.unique)) {
        row->answer = 1; /* M10 in keep.c */
    }
    request_begin(front, buf, true);
}

static bool read_may_go_on(int64_t count)
{
    /* ENOENT: the request was taken back while we read it. */
    return count == -ENOENT || count == -EINTR || count == -EAGAIN;
}

/* A buffer for the next request. NULL: the mount is over. That is looked for now and then, because
 * requests may take as long as servers are away (I4). */
static may_yield struct buf *wait_for_room(struct fuse_channel *channel)
{
    struct fuse_front *front = channel->front;
    struct fuse_device *device = channel->device;
    for (;;) {
        struct buf *buf = fuse_keep_expect(front->options.keep, device->channel);
        if (buf)
            return buf;
        (void)waitq_wait(&front->idle, env_now_ns() + FULL_POLL_NS);
        if (device->gone(device))
            return NULL;
    }
}

static void reader_end(struct fuse_channel *channel, struct buf *buf)
{
    struct fuse_front *front = channel->front;
    if (buf)
        fuse_keep_answered(buf);
    buf_put(buf);
    mem_free(channel);
    front->readers--;
    waitq_wake_all(&front->idle);
}

/* Is one program at work alone? Then nothing comes before it has its answer, and a read would be in
 * vain. Requests that nobody waits for (RELEASE, FORGET) name no thread. */
static bool is_alone(struct fuse_channel *channel, uint32_t thread)
{
    const bool same = thread == channel->thread;
    if (thread == 0)
        return false;
    channel->thread = thread;
    return same && channel->front->serving == 1;
}

static bool is_small(const struct fuse_in_header *head, const struct buf *buf, uint32_t count)
{
    enum { SMALL_BYTES = 32 << 10 };
    struct fuse_read_in in = {0};
    if (head->opcode == FUSE_READ && count >= sizeof *head + sizeof in)
        memcpy(&in, buf->data + sizeof *head, sizeof in);
    return count <= SMALL_BYTES && in.size <= SMALL_BYTES;
}

static may_yield void reader_got(struct fuse_channel *channel, struct buf **buf, uint32_t count)
{
    struct fuse_in_header head;
    memcpy(&head, (*buf)->data, sizeof head);
    if (head.opcode == FUSE_INTERRUPT && channel->front->devices[FUSE_QUEUES_CHANNEL])
        fiber_yield(); /* I8 */
    if (channel->front->follow && head.pid != 0)
        follow_note(channel->front->follow, head.pid, is_small(&head, *buf, count));
    request_start(channel, buf, count);
    if (is_alone(channel, head.pid) && channel->device->await)
        channel->device->await(channel->device);
}

static may_yield void reader_fiber(void *arg)
{
    struct fuse_channel *channel = arg;
    struct fuse_front *front = channel->front;
    struct buf *buf = NULL;
    while (!front->leaves && (buf || (buf = wait_for_room(channel)))) {
        while (PLANT(FUSE_FULL_DEAF) && front->serving == FUSE_BULK_MAX)
            (void)waitq_wait(&front->idle, 0);
        int64_t count = channel->device->read(channel->device, buf->data, FUSE_READ_BUFFER);
        if (count > 0) {
            reader_got(channel, &buf, (uint32_t)count);
            continue;
        }
        if (read_may_go_on(count))
            continue;
        if (count != -ENODEV && count != -ECONNABORTED)
            log_error("fuse-read", "error=%s effect=\"mount ends\"", error_name((int)count));
        break;
    }
    front->ended = front->ended || !front->leaves;
    reader_end(channel, buf);
}

void fuse_front_init(struct fuse_front *front, struct client *client,
                     const struct fuse_options *options)
{
    assert(options->keep);
    memset(front, 0, sizeof *front); /* without the optimizer, a literal would lie on the stack */
    front->client = client;
    front->options = *options;
    front->machine.pages_max = FUSE_PAGES_MAX;
    front->features.io_bytes = FUSE_IO_MAX;
    front->handles.keep = options->keep;
    front->threads = &options->keep->memory->threads;
    front->waits = &options->keep->memory->waits;
    fuse_silence_init(front);
    front->share = share_new(front);
    options->keep->front = front;
    client_pasts_keep(client, &options->keep->memory->pasts);
    waitq_init(&front->idle);
    waitq_init(&front->bulk_wait);
    list_init(&front->holds);
    list_init(&front->page_drops);
    list_init(&front->drops);
    list_init(&front->edits);
    list_init(&front->setters);
    list_init(&front->stores);
    list_init(&front->stragglers);
    list_init(&front->probes);
    list_init(&front->visits);
    htable_init(&front->acl_watches);
    htable_init(&front->links);
    fuse_endings_init(&front->endings);
    fuse_inodes_init(front);
    fuse_pins_init(front);
    fuse_sures_init(front);
    list_init(&front->latch_waiters);
    waitq_init(&front->dropped);
    fuse_through_init(&front->through);
    list_init(&front->interrupted);
    list_init(&front->outrun);
    list_init(&front->backgrounds);
    list_init(&front->patients);
    for (uint32_t i = 0; i < FUSE_PLACES; i++)
        list_init(&front->places[i]);
    for (uint32_t i = 0; i < FUSE_WAITED; i++)
        fiber_mutex_init(&front->append_turns[i]);
}

void fuse_channel_start(struct fuse_front *front, struct fuse_device *device)
{
    struct fuse_channel *channel = mem_zalloc(sizeof *channel);
    *channel = (struct fuse_channel){.front = front, .device = device};
    assert(device->channel < FUSE_CHANNELS);
    front->devices[device->channel] = device;
    if (front->readers == 0) {
        client_on_forget(front->client, fuse_serve_forget, front);
        client_on_latched(front->client, fuse_latch_recalled);
        client_on_closes(front->client, fuse_releases_await);
    }
    front->readers++;
    fiber_spawn("fuse-reader", reader_fiber, channel);
}

/* ---- the device -------------------------------------------------------------------------- */

static may_yield int64_t device_read(struct fuse_device *device, void *data, size_t bytes)
{
    return linux_fd_read(device->fd, data, bytes);
}

static may_yield void device_await(struct fuse_device *device)
{
    (void)linux_fd_poll(device->fd, POLLIN, 0); /* the next read meets the same error */
}

/* All channels read from one list of the kernel. */
static bool device_is_empty(struct fuse_device *device)
{
    struct pollfd readable = {.fd = device->fd, .events = POLLIN};
    return poll(&readable, 1, 0) == 0;
}

static may_yield int64_t device_writev(struct fuse_device *device, const struct iovec *parts,
                                       int count)
{
    return linux_fd_writev(device->fd, parts, count);
}

static may_yield int64_t device_notify(struct fuse_device *device, const struct iovec *parts,
                                       int count)
{
    return fuse_notifier_write(device->notifier, parts, count);
}

static may_yield int64_t device_store(struct fuse_device *device, const struct iovec *parts,
                                      int count, fuse_sized_fn sized, void *context)
{
    return fuse_notifier_store(device->notifier, parts, count, sized, context);
}

static may_yield int64_t device_visit(struct fuse_device *device, const struct fuse_errand *errand)
{
    return fuse_notifier_visit(device->notifier, errand);
}

static bool device_is_visitor(const struct fuse_request *request)
{
    return fuse_notifier_has_thread(request->device->notifier, request->head.pid);
}

static may_yield bool device_gone(struct fuse_device *device)
{
    return linux_fd_poll(device->fd, POLLERR, env_now_ns() + NS_PER_MS) > 0;
}

static struct fuse_device *device_new(struct fuse_front *front, int fd, uint32_t channel)
{
    if (channel == 0)
        fuse_notifier_open(&front->notifier, front->options.notifier, front->options.notifier_pid,
                           fd);
    struct fuse_device *device = mem_zalloc(sizeof *device); /* lives as long as the process */
    *device = (struct fuse_device){
        .read = device_read,
        .writev = device_writev,
        .notify = device_notify,
        .store = device_store,
        .gone = device_gone,
        .is_empty = device_is_empty,
        .renames = fuse_thread_renames,
        .replaces_none = fuse_thread_replaces_none,
        .has_lock = fuse_thread_has_lock,
        .changes_name = fuse_thread_changes_name,
        .adds_name = fuse_thread_adds_name,
        .visit = device_visit,
        .is_visitor = device_is_visitor,
        .fd = fd,
        .channel = channel,
        .notifier = &front->notifier,
        .aside = channel == 0 ? fuse_aside_new() : front->devices[0]->aside,
        .await = device_await,
    };
    return device;
}

/* Serve another channel. It is the keeper's first, so that the next daemon has it. */
static void channel_add(struct fuse_front *front, int fd)
{
    struct fuse_keep *keep = front->options.keep;
    uint32_t channel = keep->device_count++;
    keep->devices[channel] = fd;
    fuse_keep_tell(keep, fd);
    fuse_channel_start(front, device_new(front, fd, channel));
}

static void channels_start(struct fuse_front *front)
{
    const struct fuse_keep *keep = front->options.keep;
    uint32_t wanted = MIN(MAX(front->options.channels, 1u), (uint32_t)FUSE_DEVICES_MAX);
    while (keep->device_count < wanted) {
        int clone = fuse_device_clone(keep->devices[0]);
        if (clone < 0) {
            log_warn("fuse-clone", "error=%s effect=\"%u channels\"", error_name(clone),
                     keep->device_count);
            return;
        }
        channel_add(front, clone);
    }
}

/* The mount is over, or another daemon goes on: wait a moment for requests under way, then return
 * without them (I4). */
static may_yield void front_drain(struct fuse_front *front)
{
    uint64_t deadline_ns = env_now_ns() + END_WAIT_NS;
    fuse_pins_end(front, deadline_ns);
    if (front->leaves)
        client_flush_for_next(front->client);
    else
        client_flush_all(front->client);
    while (front->serving > 0 && env_now_ns() < deadline_ns)
        (void)waitq_wait(&front->idle, deadline_ns);
    if (front->serving > 0)
        log_warn("fuse-end", "requests=%u effect=\"%s\"", front->serving,
                 front->leaves ? "left to the next daemon" : "abandoned");
    if (front->leaves || kept_has_unsent(client_kept(front->client)))
        return;              /* another daemon may go on */
    if (front->serving == 0) /* an unmount drops the RELEASEs that we have not read */
        client_locks_end_closed(front->client, env_now_ns() + END_WAIT_NS);
    client_leave(front->client);
}

static may_yield void front_start(struct fuse_front *front, bool resumes)
{
    const struct fuse_options *options = &front->options;
    while (!front->started && !front->ended && front->result == 0)
        (void)waitq_wait(&front->idle, 0); /* the kernel asks at once */
    if (!front->started || front->ended)
        return;
    channels_start(front);
    if (fuse_features_use(&front->features, FUSE_FEATURE_QUEUES))
        front->result = fuse_queues_start(front);
    if (front->result < 0)
        return;
    front->notifier.device_number = fuse_keep_device(options->keep);
    int result = fuse_readahead_set(front->notifier.device_number);
    if (result < 0)
        log_debug("fuse-readahead", "error=%s effect=\"the kernel's default\"", error_name(result));
    fuse_keep_tell(options->keep, -1); /* before any wait, since programs are served already */
    fuse_visit_start(front, resumes);
    if (options->ready)
        options->ready(options->context);
}

/* Serve the devices of an earlier daemon. */
static may_yield void front_resume(struct fuse_front *front)
{
    struct fuse_keep *keep = front->options.keep;
    fuse_keep_claim(keep);
    front->started = keep->memory->started;
    front->features = keep->memory->features;
    front->direct_maps = keep->memory->direct_maps;
    front->expires = keep->memory->expires;
    if (fuse_device_has_ended(keep->devices[0])) {
        fuse_keep_resume_ended(front);
        return;
    }
    for (uint32_t i = 0; i < keep->device_count; i++)
        front->devices[i] = device_new(front, keep->devices[i], i);
    fuse_through_resume(&front->through);
    fuse_keep_resume(front);
    fuse_pins_start(front);
    for (uint32_t i = 0; i < keep->device_count; i++)
        fuse_channel_start(front, front->devices[i]);
}

int fuse_front_run(struct client *client, const struct fuse_options *options)
{
    int fd;
    bool resumes = fuse_keep_serves(options->keep);
    int result = resumes ? 0 : fuse_mount(options, &fd);
    if (result < 0)
        return result;
    if (!resumes)
        options->keep->memory->device_number = fuse_device_number(options->mountpoint);
    /* Never freed: fibers that wait for servers may outlive the mount, the process does not. */
    struct fuse_front *front = mem_zalloc(sizeof *front);
    fuse_front_init(front, client, options);
    fuse_machine_look(&front->machine);
    front->follow = options->stays ? NULL : follow_new();
    if (resumes)
        front_resume(front);
    else
        channel_add(front, fd);
    front_start(front, resumes);
    while (!front->ended && !front->leaves && front->result == 0) { /* until the unmount */
        fuse_keep_age(options->keep);                               /* also without requests */
        (void)waitq_wait(&front->idle, options->keep->aged_ns + KEEP_UNUSED_NS);
    }
    if (front->result < 0)
        (void)!fuse_front_unmount(options->mountpoint, fuse_keep_device(options->keep));
    if (options->sends_all)
        fuse_keep_await_sent(front);
    front_drain(front);
    log_info("fuse-end", "mountpoint=%s next=%s", options->mountpoint,
             front->leaves ? "another daemon" : "none");
    return front->leaves ? 1 : front->result;
}

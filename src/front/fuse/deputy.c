/* SPDX-License-Identifier: MIT */
/* The keeper as the deputy of a daemon that cannot start.
 *
 * Problem. Programs must not hang while no daemon can start, and umount asks about the root.
 * To end the mount would free them, but their open files would be gone for good.
 *
 * Way. The keeper reads the kernel's requests into the buffers of the kept memory, as a daemon does
 * (keep.c). There they lie beside those that the last daemon has left, and the next one serves them
 * all. When the keeper's patience is over, it *refuses* them: it answers with EIO.
 *
 *     device --> buffer --+-- a daemon starts: it is served
 *                         +-- stat or statfs of the root: the last ones, at once
 *                         `-- its program was killed, or patience is over: refused
 *                                 `-- it gives something back: *owed*, and the next daemon does it
 *
 * Invariants.
 * V1. Who reads the device or touches the buffers has the lock of the memory file. A daemon takes
 *     it last before it serves, and has it until its end. So the deputy also acts beside a start
 *     that hangs.
 * V2. A refused request is not served later, unless it is owed. If a daemon had begun it, it may
 *     have happened. Its row then stays, with the answer, and the next daemon tidies up (M11).
 * V3. The kernel sends a close, an unlock and a FORGET only once, whatever the answer is. These are
 *     owed. The next daemon begins them in the order of their buffers, before any new request.
 *     A new lock on their file waits for their end.
 * V4. An answer that a daemon has noted is the one that is sent (M8).
 * V5. The memory is read and written by system calls, and not mapped. What keeps daemons from
 *     starting may be a lack of memory or of addresses.
 * V6. A request is refused at the deadline that a daemon has noted (silence.c). Only the time for
 *     which daemons are away counts from that note on, because the last one may have been stopped.
 *
 * Crash. The mount ends with its keeper, so no order of stores matters here.
 *
 * Limits. What is owed is dropped if no buffer is left. Only a RELEASE gets one of the second half.
 * Before the keeper refuses, the kernel keeps what finds no buffer. A refused writeback loses what
 * was stored into its pages, as it does without servers. */
#include "front/fuse/deputy.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "front/fuse/keep.h"
#include "front/fuse/patience.h"

enum { READS_MAX = 256 }; /* in one act: a daemon may be waiting for the lock */
enum : uint32_t { NO_BUFFER = UINT32_MAX };

#define AT(member)      offsetof(struct keep_memory, member)
#define KEPT_AT(member) offsetof(struct client_kept, member)

/* As much of a request as the deputy looks at. */
struct beginning {
    struct fuse_in_header head;
    struct fuse_lk_in lock;
};

struct fuse_deputy {
    const struct fuse_keep_fds *fds;
    uint64_t now_ns;
    bool refuses;
    struct keep_request rows[KEEP_REQUESTS]; /* as in the memory, during an act */
    union {
        struct beginning beginning;
        uint8_t request[FUSE_READ_BUFFER];
        struct kept_run runs[KEPT_RUNS];
        struct kept_batch batch;
        struct kept_mtime mtimes[KEPT_MTIMES];
    };
};

struct fuse_deputy *fuse_deputy_new(const struct fuse_keep_fds *fds)
{
    struct fuse_deputy *deputy = mem_alloc(sizeof *deputy); /* its pages come when it acts */
    deputy->fds = fds;
    return deputy;
}

/* ---- the memory (V5) ------------------------------------------------------------------------- */

static bool load_from(int fd, size_t at, void *data, size_t bytes)
{
    return pread(fd, data, bytes, (off_t)at) == (ssize_t)bytes;
}

static bool load(const struct fuse_deputy *deputy, size_t at, void *data, size_t bytes)
{
    return load_from(deputy->fds->memory, at, data, bytes);
}

static bool store(const struct fuse_deputy *deputy, size_t at, const void *data, size_t bytes)
{
    return pwrite(deputy->fds->memory, data, bytes, (off_t)at) == (ssize_t)bytes;
}

static bool knows_layout(const struct fuse_deputy *deputy)
{
    uint64_t layout;
    return load(deputy, AT(layout), &layout, sizeof layout) && layout == keep_layout();
}

static size_t buffer_at(uint32_t number)
{
    return number < KEEP_LARGE_COUNT
               ? AT(large) + (size_t)number * FUSE_READ_BUFFER
               : AT(small) + (size_t)(number - KEEP_LARGE_COUNT) * KEEP_SMALL_BYTES;
}

/* It fails only if the row's page is new, and then the row stays free. */
static bool row_store(struct fuse_deputy *deputy, uint32_t number, const struct keep_request *row)
{
    if (!store(deputy, AT(requests) + number * sizeof *row, row, sizeof *row))
        return false;
    deputy->rows[number] = *row;
    return true;
}

/* False: the buffer has no request that the kernel may be waiting for. */
static bool beginning_load(const struct fuse_deputy *deputy, uint32_t number,
                           struct beginning *ret_beginning)
{
    const struct keep_request *row = &deputy->rows[number];
    return row->state != KEEP_FREE && row->deputy == KEEP_UNANSWERED &&
           load(deputy, buffer_at(number), ret_beginning, sizeof *ret_beginning) &&
           ret_beginning->head.len >= sizeof ret_beginning->head;
}

/* A free buffer, behind all that are in use if there is one (V3). spares: half of them stay. */
static uint32_t buffer_find(const struct fuse_deputy *deputy, uint32_t bytes, bool spares)
{
    const uint32_t first = bytes > KEEP_SMALL_BYTES ? 0 : KEEP_LARGE_COUNT;
    const uint32_t end = first == 0 ? KEEP_LARGE_COUNT : KEEP_REQUESTS;
    uint32_t any = NO_BUFFER, behind = first, used = 0;
    for (uint32_t number = first; number < end; number++) {
        if (deputy->rows[number].state == KEEP_FREE) {
            any = MIN(any, number);
            continue;
        }
        behind = number + 1;
        used++;
    }
    if (spares && used >= (end - first) / 2)
        return NO_BUFFER;
    return behind < end ? behind : any;
}

/* ---- answers --------------------------------------------------------------------------------- */

static bool is_forget(uint32_t opcode)
{
    return opcode == FUSE_FORGET || opcode == FUSE_BATCH_FORGET;
}

/* V3 */
static bool gives_back(const struct beginning *request)
{
    const uint32_t opcode = request->head.opcode;
    if (opcode == FUSE_SETLK || opcode == FUSE_SETLKW)
        return request->lock.lk.type == F_UNLCK;
    return is_forget(opcode) || opcode == FUSE_FLUSH || fuse_is_release(opcode);
}

/* False: the kernel has its answer already, or the mount is over. */
static bool reply(const struct fuse_deputy *deputy, const struct keep_request *row, uint64_t unique,
                  int error, struct iovec data)
{
    struct fuse_out_header head = {
        .len = (uint32_t)(sizeof head + data.iov_len), .error = error, .unique = unique};
    const struct iovec parts[] = {{&head, sizeof head}, data};
    return writev(deputy->fds->devices[row->channel], parts, 2) > 0;
}

/* As when no server answers (client/op_lookup.c). The attributes are valid for no time. */
static bool tell_root(const struct fuse_deputy *deputy, const struct keep_request *row,
                      const struct fuse_in_header *head)
{
    struct keep_root root;
    if (head->nodeid != FUSE_ROOT_ID || !load(deputy, AT(root), &root, sizeof root))
        return false;
    struct fuse_attr_out out = {.attr = root.attr};
    if (head->opcode == FUSE_GETATTR && S_ISDIR(root.attr.mode))
        (void)reply(deputy, row, head->unique, 0, (struct iovec){&out, sizeof out});
    else if (head->opcode == FUSE_STATFS && root.figures.bsize != 0)
        (void)reply(deputy, row, head->unique, 0,
                    (struct iovec){&root.figures, sizeof root.figures});
    else
        return false;
    return true;
}

/* The closes of a program that is ending are not interrupted. */
static bool is_of_killed(const struct keep_request *row, const struct fuse_in_header *head)
{
    const struct fuse_request request = {.head = *head};
    return (row->interrupted && fuse_caller_wish(&request) == FUSE_KILLED) ||
           (head->opcode == FUSE_FLUSH && fuse_caller_exits(&request));
}

/* Answer the request unless it can wait. The row says what is left to do for the next daemon. */
static void settle(const struct fuse_deputy *deputy, const struct beginning *request,
                   struct keep_request *row, bool can_wait)
{
    const struct fuse_in_header *head = &request->head;
    if (row->answer >= KEEP_WRITTEN) { /* V4 */
        struct fuse_write_out out = {.size = row->answer - KEEP_WRITTEN};
        (void)reply(deputy, row, head->unique, 0, (struct iovec){&out, sizeof out});
    } else if (row->answer > 0) {
        (void)reply(deputy, row, head->unique, 1 - (int)row->answer, (struct iovec){0});
    } else if (!is_forget(head->opcode) && !tell_root(deputy, row, head)) {
        if (can_wait && !is_of_killed(row, head))
            return;
        if (reply(deputy, row, head->unique, -EIO, (struct iovec){0}) && !gives_back(request))
            row->answer = 1 + EIO; /* V2 */
    }
    row->deputy = row->answer == 0 && gives_back(request) ? KEEP_OWED : KEEP_ANSWERED;
    if (row->deputy == KEEP_ANSWERED && row->since_ns == 0)
        row->state = KEEP_FREE; /* no daemon has begun it */
}

/* Of the requests in buffers. Deadlines up to due_ns are over. */
static void settle_all(struct fuse_deputy *deputy, uint64_t due_ns)
{
    for (uint32_t number = 0; number < KEEP_REQUESTS; number++) {
        struct keep_request row = deputy->rows[number];
        struct beginning request;
        if (!beginning_load(deputy, number, &request))
            continue;
        if (is_forget(request.head.opcode) || request.head.opcode == FUSE_INTERRUPT)
            continue;                  /* the last daemon has read it, and may have counted it */
        if (row.state == KEEP_READING) /* M1 */
            row = (struct keep_request){.state = KEEP_REQUEST,
                                        .bytes = request.head.len,
                                        .channel = row.channel,
                                        .interrupted = row.interrupted,
                                        .begun_ns = deputy->now_ns};
        const bool is_due = row.until_ns != 0 && row.until_ns <= due_ns;
        settle(deputy, &request, &row, !deputy->refuses && !is_due);
        if (memcmp(&row, &deputy->rows[number], sizeof row) != 0)
            (void)row_store(deputy, number, &row);
    }
}

/* ---- new requests ---------------------------------------------------------------------------- */

/* M7 */
static void note_interrupt(struct fuse_deputy *deputy)
{
    struct fuse_interrupt_in in;
    memcpy(&in, deputy->request + sizeof(struct fuse_in_header), sizeof in);
    for (uint32_t number = 0; number < KEEP_REQUESTS; number++) {
        struct keep_request row = deputy->rows[number];
        struct beginning request;
        row.interrupted = 1;
        if (beginning_load(deputy, number, &request) && request.head.unique == in.unique)
            (void)row_store(deputy, number, &row);
    }
}

/* Put the request that was just read into a buffer. */
static bool hold(struct fuse_deputy *deputy, const struct keep_request *row)
{
    static const struct kept_work none;
    const bool spares = row->deputy == KEEP_OWED && !fuse_is_release(deputy->beginning.head.opcode);
    const uint32_t number = buffer_find(deputy, row->bytes, spares);
    return number != NO_BUFFER && store(deputy, buffer_at(number), deputy->request, row->bytes) &&
           store(deputy, AT(works) + number * sizeof none, &none,
                 offsetof(struct kept_work, calls)) &&
           row_store(deputy, number, row);
}

static void take(struct fuse_deputy *deputy, uint32_t bytes)
{
    struct keep_request row = {.state = KEEP_REQUEST, .bytes = bytes, .begun_ns = deputy->now_ns};
    if (deputy->beginning.head.opcode == FUSE_INTERRUPT) {
        note_interrupt(deputy);
        return;
    }
    settle(deputy, &deputy->beginning, &row, !deputy->refuses);
    if (row.state != KEEP_FREE && !hold(deputy, &row) && row.deputy == KEEP_UNANSWERED)
        settle(deputy, &deputy->beginning, &row, false);
}

/* False: there is no room for further ones, or the mount is over. */
static bool take_all(struct fuse_deputy *deputy)
{
    for (uint32_t i = 0; i < READS_MAX; i++) {
        if (!deputy->refuses && (buffer_find(deputy, FUSE_READ_BUFFER, false) == NO_BUFFER ||
                                 buffer_find(deputy, KEEP_SMALL_BYTES, false) == NO_BUFFER))
            return false;
        const ssize_t bytes = read(deputy->fds->devices[0], deputy->request, FUSE_READ_BUFFER);
        if (bytes < (ssize_t)sizeof(struct fuse_in_header))
            return bytes < 0 && (errno == EAGAIN || errno == ENOENT);
        take(deputy, (uint32_t)bytes);
    }
    return true;
}

/* ---- for the keeper -------------------------------------------------------------------------- */

bool fuse_deputy_can_act(const struct fuse_deputy *deputy)
{
    struct fuse_features features;
    return deputy->fds->device_count > 0 && knows_layout(deputy) &&
           load(deputy, AT(features), &features, sizeof features) &&
           !fuse_features_use(&features, FUSE_FEATURE_QUEUES);
}

bool fuse_deputy_act(struct fuse_deputy *deputy, uint64_t now_ns, uint64_t away_ns, bool refuses)
{
    const int memory = deputy->fds->memory;
    if (!fuse_deputy_can_act(deputy) ||
        fcntl(memory, F_SETLK, &(struct flock){.l_type = F_WRLCK}) < 0) /* V1 */
        return false;
    deputy->now_ns = now_ns;
    deputy->refuses = refuses;
    uint64_t ran_ns;
    bool reads = load(deputy, AT(requests), deputy->rows, sizeof deputy->rows) &&
                 load(deputy, AT(waits.ran_ns), &ran_ns, sizeof ran_ns);
    if (reads) {
        settle_all(deputy, MIN(now_ns, ran_ns + away_ns)); /* V6 */
        reads = take_all(deputy);
    }
    (void)fcntl(memory, F_SETLK, &(struct flock){.l_type = F_UNLCK}); /* of all: it cannot fail */
    return reads;
}

struct kept_unsent fuse_deputy_unsent_in(struct fuse_deputy *deputy, int fd, size_t at)
{
    struct kept_unsent unsent = {0};
    if (!load_from(fd, at + KEPT_AT(behind.runs), deputy->runs, sizeof deputy->runs))
        return (struct kept_unsent){.any = true};
    kept_unsent_add_runs(&unsent, deputy->runs);
    for (uint32_t i = 0; i < KEPT_BATCHES; i++) {
        if (load_from(fd, at + KEPT_AT(steps.batches) + i * sizeof deputy->batch, &deputy->batch,
                      offsetof(struct kept_batch, call)))
            kept_unsent_add_batch(&unsent, &deputy->batch);
        else
            unsent.any = true;
    }
    if (load_from(fd, at + KEPT_AT(mtimes), deputy->mtimes, sizeof deputy->mtimes))
        kept_unsent_add_times(&unsent, deputy->mtimes);
    else
        unsent.any = true;
    return unsent;
}

struct kept_unsent fuse_deputy_unsent(struct fuse_deputy *deputy)
{
    return knows_layout(deputy) ? fuse_deputy_unsent_in(deputy, deputy->fds->memory, AT(client))
                                : (struct kept_unsent){.any = true};
}

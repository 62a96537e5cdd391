/* SPDX-License-Identifier: MIT */
/* A daemon takes over from one that has ended: its open files, and its unanswered requests (theory
 * in keep.c). */
#include "front/fuse/keep.h"

#include <string.h>

#include "base/assert.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "front/fuse/patience.h"
#include "front/fuse/silence.h"

#define SENT_LOOK_NS (100 * NS_PER_MS)

/* ---- files ------------------------------------------------------------------------------- */

/* The handle table as it was. Returns how many files are open. */
static uint32_t files_restore(struct fuse_front *front)
{
    struct keep_memory *memory = front->options.keep->memory;
    struct fuse_handles *handles = &front->handles;
    uint32_t count = 0;
    assert(handles->room == 0 && memory->files_top <= KEEP_FILES);
    handles->room = memory->files_top;
    handles->rows = mem_zalloc(MAX(handles->room, 1u) * sizeof handles->rows[0]);
    for (uint32_t number = handles->room; number-- > 0;) {
        struct keep_file *kept = &memory->files[number];
        struct fuse_handle *row = &handles->rows[number];
        row->generation = kept->generation;
        if (!kept->is_open) {
            row->next_free = handles->free;
            handles->free = number + 1;
            continue;
        }
        row->direct = kept->open_flags & FOPEN_DIRECT_IO;
        row->sync = kept->sync;
        row->file = client_file_restore(front->client, &kept->opened);
        client_file_keep(row->file, &kept->opened);
        if (client_file_access(row->file) & META_WRITES)
            client_latch(front->client, kept->opened.ino, true); /* latch.c */
        if (kept->unique == KEEP_PIN)
            fuse_pins_resume(front, (uint64_t)kept->generation << 32 | number);
        fuse_acl_watch(front, kept->opened.ino);
        count++;
    }
    fuse_holds_resume(front);
    client_files_restored(front->client);
    return count;
}

/* Recalls that came while there was no daemon were not served. So the kernel drops the pages of all
 * open files. */
static may_yield void pages_fiber(void *arg)
{
    struct fuse_front *front = arg;
    const struct keep_memory *memory = front->options.keep->memory;
    const uint64_t mark = fuse_tail_mark(front);
    for (uint32_t number = 0; number < memory->files_top; number++) {
        const struct keep_file *file = &memory->files[number];
        const uint64_t ino = file->opened.ino;
        const bool maps =
            file->opened.access & (META_READS | META_EXECS); /* also with direct I/O */
        if (file->is_open && (maps || !(file->open_flags & FOPEN_DIRECT_IO))) {
            fuse_serve_forget(front, ino, (struct slice){0}, true);
            client_pages_dropped(front->client, ino);
        }
    }
    client_all_pages_dropped(front->client); /* the others have none, or were closed */
    fuse_tail_dropped(front, 0, mark);
}

/* The servers may not know yet of the last closed files (M5). */
static void closed_tell(struct fuse_front *front)
{
    const struct keep_memory *memory = front->options.keep->memory;
    for (uint32_t i = 0; i < MIN(memory->closed_count, (uint32_t)KEEP_CLOSED); i++)
        client_file_forget(front->client, &memory->closed[i]);
}

/* ---- requests ---------------------------------------------------------------------------- */

/* The request will not be served. If it is a close, the kernel does not send it again. So leave the
 * memory as a daemon would that dies just after the close has begun. */
static void close_unserved(struct fuse_front *front, const struct buf *buf)
{
    struct fuse_keep *keep = front->options.keep;
    struct {
        struct fuse_in_header head;
        struct fuse_flush_in in; /* a RELEASE begins with the handle, too */
    } request;
    memcpy(&request, buf->data, sizeof request);
    const uint32_t number = (uint32_t)request.in.fh;
    if (request.head.len < sizeof request || number >= keep->memory->files_top)
        return;
    const struct keep_file *file = &keep->memory->files[number];
    if (!file->is_open || file->generation != request.in.fh >> 32)
        return;
    if (fuse_is_release(request.head.opcode))
        fuse_keep_close(keep, number);
    else if (request.head.opcode == FUSE_FLUSH)
        client_owner_closed(front->client, file->opened.ino, request.in.lock_owner);
}

/* Call it before the files are restored. */
static void crash_count(struct fuse_front *front)
{
    struct fuse_keep *keep = front->options.keep;
    for (uint32_t number = 0; number < KEEP_REQUESTS; number++) {
        struct keep_request *row = &keep->memory->requests[number];
        if (keep->bufs[number].refs == 0)
            continue;
        row->crashes += keep->crashed;
        if (row->crashes < KEEP_CRASHES_MAX)
            continue;
        log_error("fuse-crash", "request=%u effect=\"it is answered with EIO\"", number);
        if (row->answer == 0) /* else its program may have taken new locks (M8) */
            close_unserved(front, &keep->bufs[number]);
    }
}

/* Begin those in that state. Returns how many. changing: those that may have changed something;
 * others may wait for them. */
static may_yield uint32_t requests_begin(struct fuse_front *front, enum keep_state state,
                                         bool changing)
{
    struct fuse_keep *keep = front->options.keep;
    uint32_t count = 0;
    for (uint32_t number = 0; number < KEEP_REQUESTS; number++) {
        struct buf *buf = &keep->bufs[number];
        if (buf->refs == 0 || keep->memory->requests[number].state != state ||
            (keep->memory->works[number].count > 0) != changing || PLANT(FUSE_UNANSWERED_FORGOTTEN))
            continue;
        fuse_request_again(front, buf);
        count++;
    }
    return count;
}

void fuse_keep_resume(struct fuse_front *front)
{
    struct fuse_keep *keep = front->options.keep;
    fuse_silence_resume(front);
    fuse_stragglers_resume(front);
    crash_count(front);
    uint32_t files = files_restore(front);
    fiber_spawn("fuse-pages", pages_fiber, front);
    closed_tell(front);
    fuse_tries_resume(front);
    fuse_endings_resume(front);
    for (uint32_t number = 0; number < KEEP_REQUESTS; number++) {
        if (keep->bufs[number].refs > 0)
            client_work_reserve(front->client, &keep->memory->works[number]);
    }
    /* A request that is in two buffers (M2) is known by then. */
    uint32_t requests = requests_begin(front, KEEP_REQUEST, true);
    requests += requests_begin(front, KEEP_REQUEST, false);
    requests += requests_begin(front, KEEP_READING, false);
    log_info("fuse-resume", "mountpoint=%s daemon=%llu files=%u requests=%u",
             front->options.mountpoint, (unsigned long long)keep->memory->client.life, files,
             requests);
}

/* ---- a mount that has ended ------------------------------------------------------------------ */

/* As Linux says it: nobody waits for an answer (M10), and it has no inode. */
static int64_t ended_writev(struct fuse_device *device, const struct iovec *parts, int count)
{
    return -ENOENT;
}

/* The keeper's descriptors may be no devices any more (U8 in cmd/keeper.c). */
void fuse_keep_resume_ended(struct fuse_front *front)
{
    struct fuse_device *ended = mem_zalloc(sizeof *ended); /* lives as long as the process */
    ended->writev = ended->notify = ended_writev;
    for (uint32_t channel = 0; channel < FUSE_CHANNELS; channel++)
        front->devices[channel] = ended;
    fuse_keep_resume(front);
    front->ended = true;
    fuse_keep_tell(front->options.keep, -1);
}

void fuse_keep_await_sent(struct fuse_front *front)
{
    while (!front->leaves && kept_has_unsent(client_kept(front->client)))
        (void)waitq_wait(&front->idle, env_now_ns() + SENT_LOOK_NS);
}

/* ---- requests that may have been answered (M4, M8, M10) -------------------------------------- */

static bool makes_file(const struct fuse_request *request)
{
    return request->head.opcode == FUSE_CREATE || request->head.opcode == FUSE_TMPFILE;
}

static const struct keep_file *opened_by(const struct fuse_request *request, uint64_t *ret_fh)
{
    const struct keep_memory *memory = request->front->options.keep->memory;
    const uint32_t opcode = request->head.opcode;
    if (!makes_file(request) && opcode != FUSE_OPEN && opcode != FUSE_OPENDIR)
        return NULL;
    for (uint32_t number = 0; number < memory->files_top; number++) {
        const struct keep_file *file = &memory->files[number];
        if (file->is_open && file->unique == request->head.unique) {
            *ret_fh = (uint64_t)file->generation << 32 | number;
            return file;
        }
    }
    return NULL;
}

static may_yield bool opened_before(struct fuse_request *request)
{
    struct fuse_front *front = request->front;
    struct {
        struct fuse_entry_out entry;
        struct fuse_open_out open;
    } out = {0};
    struct wire_attr attr;
    const bool creates = makes_file(request);
    const struct keep_file *kept = opened_by(request, &out.open.fh);
    if (!kept)
        return false;
    out.open.open_flags = kept->open_flags;
    struct client_file *file = fuse_handle_find(&front->handles, out.open.fh);
    fuse_patience_begin(request);
    int result = client_file_ready(file);
    fuse_patience_end(request);
    if (result < 0) {
        (void)fuse_reply_error(request, result); /* fuse_keep_end closes the file */
        return true;
    }
    client_file_attr(file, &attr);
    if (creates)
        fuse_entry_encode(request, (struct slice){0}, &attr, &out.entry);
    result = creates ? fuse_reply(request, &out, sizeof out)
                     : fuse_reply(request, &out.open, sizeof out.open);
    log_debug("fuse-reopen", "ino=%llx answer=%s", (unsigned long long)attr.ino,
              result < 0 ? "not wanted" : "sent");
    return true;
}

bool fuse_keep_done(struct fuse_request *request)
{
    uint32_t answer = fuse_keep_row(request->buf)->answer;
    if (answer == 0)
        return opened_before(request);
    if (answer >= KEEP_WRITTEN)
        (void)fuse_reply_written(request, answer - KEEP_WRITTEN);
    else if (answer > 1)
        (void)fuse_reply_error(request, 1 - (int)answer);
    else
        (void)fuse_reply(request, NULL, 0);
    return true;
}

void fuse_keep_end(struct fuse_request *request)
{
    struct fuse_front *front = request->front;
    const uint32_t answer = fuse_keep_row(request->buf)->answer;
    const bool failed = answer > 1 && answer < KEEP_WRITTEN;
    struct client_opened strays[KEPT_CALLS];
    uint64_t fh;
    if (!failed && !request->again)
        return;
    if (failed && request->again)
        client_work_failed(front->client, fuse_keep_work(request->buf));
    if (failed && request->again && opened_by(request, &fh))
        (void)client_release(fuse_handle_remove(&front->handles, fh));
    const uint32_t count = client_work_strays(front->client, fuse_keep_work(request->buf), strays);
    for (uint32_t i = 0; i < count; i++) {
        fuse_keep_closed(front->options.keep, &strays[i]);
        if (request->again) /* else this daemon has released it */
            client_file_forget(front->client, &strays[i]);
    }
}

/* SPDX-License-Identifier: MIT */
/* Which writes append, and which of them belong to one call.
 *
 * Problem. The kernel turns RWF_APPEND into an offset, that of the end as it knows it, and does not
 * tell of RWF_NOAPPEND either. It also cuts a call into parts, and does not say which is the last.
 * No other mount may write between two parts. But others must get the file between two calls.
 *
 * Way. /proc tells the flags of the call. A part *may be cut* if it is half as large as a request
 * can be. So may a small one of writev(2), because each buffer takes a page of the request. A
 * recall waits for a moment after such a part (client/op_append.c). Linux counts the calls that a
 * thread has ended. If that count has grown, or the thread is another one, the next part begins a
 * new call, and waits for the recall.
 *
 * Invariants.
 * J1. Writes to one file learn in the order of their coming whether they append. The kernel sends
 *     all parts of an asynchronous write at once, and only some of them have to wait for /proc.
 * J2. While the lease is ours alone, a file's calls are looked at for their buffers once in
 *     LOOK_NS. Once one had many, each of them is.
 * J3. Parts of one thread that /proc does not tell apart count as one call for UNSEEN_NS.
 *
 * Limits. Another mount may write into a call that /proc does not show: if it has many buffers, or
 * after UNSEEN_NS in which all parts may have been cut. So it may into a file's first call with
 * many buffers, just after another append (J2). If two files with one row get large appends without
 * a pause, recalls of both wait. */
#include "front/fuse/append.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/uio.h>

#include "base/hash.h"
#include "front/fuse/aside.h"
#include "front/fuse/patience.h"

enum { PAGE_BYTES = 4096 };
#define LOOK_NS   (20 * NS_PER_MS)
#define UNSEEN_NS NS_PER_S
#define UNKNOWN   UINT64_MAX

/* Only a direct write can be asynchronous. O_DIRECT does not tell: fcntl changes it. */
static bool may_run_on(const struct fuse_write_in *in)
{
    return in->write_flags & FUSE_WRITE_LOCKOWNER;
}

static may_yield bool appends(const struct fuse_request *request, const struct client_file *file,
                              const struct fuse_write_in *in)
{
    struct wire_attr attr;
    client_file_attr(file, &attr);
    const bool at_end = (in->flags & O_APPEND) && in->offset == attr.size;
    const int flags = at_end ? 0 : fuse_caller_rwf(request, may_run_on(in));
    return in->flags & O_APPEND ? !(flags & RWF_NOAPPEND) : (flags & RWF_APPEND) != 0;
}

/* J2. A buffer has two pages at most that it does not fill. */
static may_yield bool may_lack_pages(const struct fuse_request *request,
                                     const struct fuse_write_in *in, struct fuse_appended *row)
{
    struct fuse_front *front = request->front;
    const uint32_t pages = front->features.io_bytes / PAGE_BYTES;
    if (in->size < pages || (!row->gathers && env_now_ns() < row->looked_ns + LOOK_NS &&
                             client_writes_alone(front->client, request->head.nodeid)))
        return false;
    row->looked_ns = env_now_ns();
    const uint64_t buffers = fuse_caller_buffers(request, may_run_on(in));
    const bool may_lack = buffers > 1 && 2 * buffers + in->size / PAGE_BYTES >= pages;
    row->gathers |= may_lack;
    return may_lack;
}

/* The kernel also cuts a write through pages at the end of a page that it lacks. */
static may_yield bool may_be_cut(const struct fuse_request *request, const struct fuse_write_in *in,
                                 bool is_direct, struct fuse_appended *row)
{
    return in->size > request->front->features.io_bytes / 2 ||
           (is_direct ? may_lack_pages(request, in, row)
                      : (in->offset + in->size) % PAGE_BYTES == 0);
}

/* How many calls that write has the thread ended? */
static may_yield uint64_t calls_of(const struct fuse_request *request)
{
    char name[FUSE_ASIDE_NAME], text[FUSE_CALLER_TEXT];
    unsigned long long count;
    snprintf(name, sizeof name, "task/%u/io", request->head.pid);
    if (!request->device->aside ||
        !fuse_aside_read(request->device->aside, request->head.pid, name, text))
        return UNKNOWN;
    const char *line = strstr(text, "syscw:");
    return line && sscanf(line, "syscw: %llu", &count) == 1 ? count : UNKNOWN;
}

/* J3. Linux does not count the writes of io_uring and io_submit(2). */
static may_yield bool goes_on(const struct fuse_request *request, const struct fuse_write_in *in,
                              const struct fuse_appended *row, uint64_t calls)
{
    return row->since_ns != 0 && row->thread == request->head.pid && row->calls == calls &&
           (env_now_ns() < row->since_ns + UNSEEN_NS ||
            (calls != UNKNOWN && fuse_caller_buffers(request, may_run_on(in)) > 0));
}

static may_yield enum fuse_append part_of(const struct fuse_request *request,
                                          struct client_file *file, const struct fuse_write_in *in,
                                          bool is_direct, struct fuse_appended *row)
{
    const bool is_known = row->ino == request->head.nodeid; /* else a call may be under way */
    if (!is_known)
        *row = (struct fuse_appended){.ino = request->head.nodeid};
    const bool more = may_be_cut(request, in, is_direct, row);
    const uint64_t calls = more ? calls_of(request) : UNKNOWN;
    if (!more) {
        row->since_ns = 0;
    } else if (!goes_on(request, in, row, calls)) {
        if (is_known)
            client_append_ended(file);
        row->since_ns = env_now_ns();
    }
    row->thread = request->head.pid;
    row->calls = calls;
    return more ? FUSE_APPEND_MAY_GO_ON : FUSE_APPEND_ENDS;
}

enum fuse_append fuse_append_of(const struct fuse_request *request, struct client_file *file,
                                const struct fuse_write_in *in, bool is_direct)
{
    const uint64_t place = hash_u64(request->head.nodeid) % FUSE_WAITED;
    struct fiber_mutex *turn = &request->front->append_turns[place];
    struct fuse_appended *row = &request->front->appended[place];
    fiber_mutex_lock(turn); /* J1 */
    const enum fuse_append kind =
        appends(request, file, in) ? part_of(request, file, in, is_direct, row) : FUSE_NO_APPEND;
    fiber_mutex_unlock(turn);
    return kind;
}

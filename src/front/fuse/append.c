/* SPDX-License-Identifier: MIT */
/* Which writes append, and which of them belong to one call.
 *
 * Problem. The kernel turns RWF_APPEND into an offset, that of the end as it knows it, and does not
 * tell of RWF_NOAPPEND either. It also cuts a call into parts, and does not say which is the last.
 * No other mount may write between two parts. But others must get the file between two calls.
 *
 * Way. /proc tells the flags of the call. Each buffer of a call takes a page of the request. So a
 * part *may be cut* unless it has fewer bytes than a request has pages. After such a part, a recall
 * waits, and writes go on (H29 in client/held_recall.c). Each call has the lock of the inode from
 * its first part to its last. So a visit takes that lock (latch.c), and gets it between two calls.
 *
 *     program:  |lock  part  part  part  unlock|            |lock  part: waits for the lease ...
 *     recall:               visit waits .........|lock| answer
 *
 * Invariants.
 * J1. Writes to one file learn in the order of their coming whether they append. The kernel sends
 *     all parts of an asynchronous write at once, and only some of them have to wait for /proc.
 * J2. Linux gives the lock to those who wait, in their order. So a busy program cannot keep the
 *     file from other mounts.
 * J3. If no visit is possible, a recall waits until no part has come for GAP_NS, or for
 *     UNVISITED_NS in all.
 * J4. A rename, a link or an unlink has the lock of its files, so their writes have ended. A visit
 *     would close a circle of waits. It would wait for that call. The call may wait for a directory
 *     of another mount. The program that has locked that directory may wait for the recall.
 * J5. A recall also gives its visit up if that waits for the lock of the root for long. It then
 *     waits as in J3. An open in the root may have that lock, and wait for another mount whose
 *     visit is stuck in the same way.
 * J6. All parts of a call come from one thread. So a write by another thread ends the call. So does
 *     any other call of that thread on the file. A visit may go by his descriptor.
 * J7. A write under the lease alone saves the question to /proc, unless its offset may be an old
 *     end. It may until the kernel surely has the size, and after any append: the parts of a call
 *     count on from the end that the kernel knew at its start.
 * J8. ext4 does not order overwrites with O_DIRECT. So no recall waits for their next part. Such a
 *     write at the end is awaited: it may be an append for which J7 has saved the question.
 * J9. Mounts that share the write lease pay for each call that may go on (client/part.c). So they
 *     go by /proc, which they ask anyway. It shows the length of a write or pwrite. Of a writev it
 *     shows how many buffers there are. Other calls are taken to have USUAL_BUFFERS at most.
 *
 * Limits. Another mount may write into a call that stands still for 5 s, or after J3 or J5.
 * J4 goes by the last LOOKUP of the name. That is the wrong file if another mount has replaced the
 * name, and a second thread has found that out just before the request. */
#include "front/fuse/append.h"

#include <fcntl.h>
#include <sys/uio.h>

#include "base/hash.h"
#include "front/fuse/patience.h"

enum { PAGE_BYTES = 4096, USUAL_BUFFERS = 16 };
#define GAP_NS       (50 * NS_PER_MS)
#define UNVISITED_NS (200 * NS_PER_MS)

/* Only a direct write can be asynchronous. O_DIRECT does not tell: fcntl changes it. */
static bool may_run_on(const struct fuse_write_in *in)
{
    return in->write_flags & FUSE_WRITE_LOCKOWNER;
}

static may_yield struct fuse_write_call call_of(const struct fuse_request *request,
                                                const struct client_file *file,
                                                const struct fuse_write_in *in)
{
    struct wire_attr attr;
    client_file_attr(file, &attr);
    const bool at_end = (in->flags & O_APPEND) && in->offset == attr.size;
    return at_end ? (struct fuse_write_call){0} : fuse_caller_write(request, may_run_on(in));
}

/* The kernel also cuts a write through pages where it lacks one, or fails to copy. */
static bool may_be_cut(const struct fuse_front *front, const struct fuse_write_in *in,
                       bool is_direct)
{
    return !is_direct || in->size >= front->features.io_bytes / PAGE_BYTES;
}

/* J8 */
static bool is_unordered(const struct client_file *file, const struct fuse_write_in *in)
{
    struct wire_attr attr;
    if (!(in->flags & O_DIRECT))
        return false;
    client_file_attr(file, &attr);
    return in->offset < attr.size;
}

struct client_part fuse_part_begins(const struct fuse_request *request, struct client_file *file,
                                    const struct fuse_write_in *in, bool is_direct)
{
    client_part_by(file, request->head.pid); /* J6 */
    return (struct client_part){.more = may_be_cut(request->front, in, is_direct) &&
                                        !is_unordered(file, in)};
}

/* J7. After an earlier daemon's append, the kernel's offset is not the end any more. */
bool fuse_append_asks(const struct fuse_request *request, const struct fuse_write_in *in)
{
    struct client *client = request->front->client;
    const uint64_t ino = request->head.nodeid;
    return (in->flags & O_APPEND) || request->again || client_has_appended(client, ino) ||
           client_has_grown(client, ino);
}

/* J9. Each buffer may begin and end in a page of its own. */
static void learn_call(const struct fuse_front *front, const struct fuse_write_in *in,
                       bool is_direct, const struct fuse_write_call *call, struct client_part *part)
{
    const uint64_t buffers = call->buffers ? call->buffers : USUAL_BUFFERS;
    const bool is_full =
        in->size / PAGE_BYTES + 2 * buffers >= front->features.io_bytes / PAGE_BYTES;
    const uint64_t bytes = call->end > in->offset ? call->end - in->offset : call->bytes;
    part->is_loose = in->flags & O_DIRECT;
    part->bytes = bytes >= in->size && !part->is_loose ? bytes : 0;
    part->more = part->more && part->bytes != in->size;
    part->is_likely = part->more && (is_full || !is_direct);
}

bool fuse_append_of(const struct fuse_request *request, struct client_file *file,
                    const struct fuse_write_in *in, bool is_direct, struct client_part *part)
{
    struct fuse_front *front = request->front;
    struct fiber_mutex *turn = &front->append_turns[hash_u64(request->head.nodeid) % FUSE_WAITED];
    fiber_mutex_lock(turn); /* J1 */
    const struct fuse_write_call call = call_of(request, file, in);
    fiber_mutex_unlock(turn);
    const bool does = in->flags & O_APPEND ? !(call.flags & RWF_NOAPPEND) : call.flags & RWF_APPEND;
    if (does)
        part->more = may_be_cut(front, in, is_direct);
    else
        learn_call(front, in, is_direct, &call, part);
    return does;
}

void fuse_append_passed(const struct fuse_request *request, const struct client_place *place)
{
    client_parts_end(request->front->client, fuse_ino_at(request->front, place));
}

/* Between two parts, a write can only fetch its source from a mapping. */
static bool is_other_call(uint32_t opcode)
{
    return opcode != FUSE_WRITE && opcode != FUSE_READ;
}

/* J6. A visit between a close and its RELEASE would keep the mount busy. */
void fuse_append_sees(const struct fuse_request *request)
{
    struct client *client = request->front->client;
    const uint32_t thread = request->head.pid;
    if (is_other_call(request->head.opcode) && thread != 0 &&
        thread == client_part_caller(client, request->head.nodeid))
        client_parts_end(client, request->head.nodeid);
}

void fuse_append_await(struct fuse_front *front, uint64_t ino)
{
    const uint64_t end_ns = env_now_ns() + UNVISITED_NS;
    for (uint64_t part_ns; (part_ns = client_part_ns(front->client, ino)) != 0;) {
        if (env_now_ns() < MIN(part_ns + GAP_NS, end_ns))
            fiber_sleep(NS_PER_MS);
        else
            client_parts_end(front->client, ino);
    }
}

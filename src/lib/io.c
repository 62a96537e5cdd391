/* SPDX-License-Identifier: MIT */
/* Reads and writes. The program's thread cuts them into parts of CFS_IO_MAX, and copies (B3 in
 * bridge.c). The reactor sees one run of bytes for each part. */
#include "lib/lib_internal.h"

#include <fcntl.h>
#include <limits.h>
#include <stdckdint.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "lib/lanes.h"

static_assert(CFS_IO_MAX <= CLIENT_IO_MAX, "a part is one call of the client");

/* ---- reactor --------------------------------------------------------------------------------- */

static int copy_from_gpu(const struct fabric_memory *memory, void *to, const void *from,
                         size_t bytes)
{
    return lib_gpu_copy(to, from, bytes, false);
}

static void buffer_make_known(struct lib_buffer *buffer)
{
    if (!buffer || buffer->known)
        return;
    buffer->known = mem_alloc(sizeof *buffer->known);
    *buffer->known = (struct fabric_memory){.start = buffer->start,
                                            .bytes = buffer->bytes,
                                            .copy_out = buffer->on_gpu ? copy_from_gpu : NULL,
                                            .device = buffer->device};
    fabric_memory_add(buffer->known);
}

int64_t lib_serve_forget(struct cfs *fs, struct lib_call *call)
{
    fabric_memory_remove(call->buffer->known);
    mem_free(call->buffer->known);
    return 0;
}

static may_yield int read_at(const struct lib_file *file, uint64_t offset, struct lib_call *call)
{
    struct client_data data;
    buffer_make_known(call->buffer);
    int result = client_read_to(file->file, offset, (uint32_t)call->bytes,
                                call->buffer ? call->out : NULL, &data);
    if (result < 0)
        return result;
    result = (int)data.bytes;
    if (result > 0 && !(call->flags & LIB_LENT)) {
        call->loan = mem_alloc(sizeof *call->loan);
        call->loan->data = data;
        return result;
    }
    client_data_copy(&data, call->out);
    client_data_fini(&data);
    return result;
}

int64_t lib_serve_read(struct cfs *fs, struct lib_call *call)
{
    struct lib_file *file;
    int result = lib_file_get(fs, call->fd, LIB_READS, &file);
    if (result < 0)
        return result;
    if (call->offset == LIB_AT_POSITION) {
        struct lib_turns turns;
        lib_turns_take(&turns, file, call, LIB_TURN_POSITION);
        result = read_at(file, file->position, call);
        file->position += (uint64_t)MAX(result, 0);
        lib_turns_give(&turns, file, call, result);
    } else {
        result = read_at(file, (uint64_t)call->offset, call);
        if (result >= 0)
            lib_pass_offer(fs, file);
    }
    lib_file_put(file);
    return result;
}

/* Bytes of the program, as a buffer. A connection may hold it for longer than the write lasts. */
struct wrap {
    struct buf buf;
    struct waitq dropped;
};

static void copy_dropped(struct buf *buf)
{
    free(buf->data);
    mem_free(container_of(buf, struct wrap, buf));
}

static void lent_dropped(struct buf *buf)
{
    waitq_wake_all(&container_of(buf, struct wrap, buf)->dropped);
}

static struct wrap *wrap_new(struct lib_call *call)
{
    struct wrap *wrap = mem_alloc(sizeof *wrap);
    wrap->buf = (struct buf){.data = call->out,
                             .size = (uint32_t)call->bytes,
                             .bytes = (uint32_t)call->bytes,
                             .refs = 1,
                             .drop = call->flags & LIB_LENT ? lent_dropped : copy_dropped};
    waitq_init(&wrap->dropped);
    call->out = NULL;
    return wrap;
}

/* Lent memory is the program's again when this returns. */
static may_yield void wrap_end(struct wrap *wrap)
{
    const bool lent = wrap->buf.drop == lent_dropped;
    buf_put(&wrap->buf);
    if (!lent)
        return;
    while (wrap->buf.refs > 0)
        (void)waitq_wait(&wrap->dropped, 0); /* a connection that takes nothing is ended */
    mem_free(wrap);
}

/* As on Linux, a descriptor with O_APPEND appends whatever the offset is. */
static may_yield int write_at(struct lib_file *file, const struct lib_call *call,
                              struct buf_slice data)
{
    const bool moves = call->offset == LIB_AT_POSITION, appends = file->flags & O_APPEND;
    struct wire_attr attr;
    struct lib_turns turns;
    lib_turns_take(&turns, file, call, LIB_TURN_END | (moves ? LIB_TURN_POSITION : 0));
    const uint64_t offset = moves ? file->position : (uint64_t)call->offset;
    int result = appends ? client_append(file->file, data, call->flags & LIB_MORE)
                         : client_write(file->file, offset, data);
    client_file_attr(file->file, &attr);
    if (moves && result == 0)
        file->position = appends ? attr.size : offset + data.bytes;
    lib_turns_give(&turns, file, call, result < 0 ? result : (int64_t)data.bytes);
    return result;
}

int64_t lib_serve_write(struct cfs *fs, struct lib_call *call)
{
    struct lib_file *file = NULL;
    struct wrap *wrap = wrap_new(call);
    buffer_make_known(call->buffer);
    int result = lib_file_get(fs, call->fd, LIB_WRITES, &file);
    if (result == 0 && call->bytes > 0) {
        result = lib_change_begins(fs, file);
        if (result == 0)
            result = write_at(file, call, (struct buf_slice){&wrap->buf, 0, wrap->buf.bytes});
        if (result == 0)
            result = lib_change_ends(fs, file);
    }
    if (file)
        lib_file_put(file);
    wrap_end(wrap);
    return result < 0 ? result : (int64_t)call->bytes;
}

/* ---- program --------------------------------------------------------------------------------- */

/* The place in the program's memory that comes next. */
struct cursor {
    const struct iovec *part;
    size_t used;
};

/* Copy bytes from the program to `to`, or else from `from` to the program. */
static void cursor_copy(struct cursor *cursor, uint8_t *to, const uint8_t *from, size_t bytes)
{
    for (size_t done = 0; done < bytes;) {
        if (cursor->used == cursor->part->iov_len) {
            *cursor = (struct cursor){cursor->part + 1, 0};
            continue;
        }
        const size_t run = MIN(bytes - done, cursor->part->iov_len - cursor->used);
        uint8_t *place = (uint8_t *)cursor->part->iov_base + cursor->used;
        if (to)
            memcpy(to + done, place, run);
        else
            memcpy(place, from + done, run);
        cursor->used += run;
        done += run;
    }
}

static int64_t read_part(struct cfs *fs, struct lib_call *call, struct cursor *cursor)
{
    call->serve = lib_serve_read;
    struct lib_lane *lane = NULL;
    int64_t result = lib_lane_read(fs, call, &lane);
    if (!lane)
        result = lib_ask(fs, call);
    if (result <= 0)
        return result;
    const struct client_data *data = &call->loan->data;
    for (uint32_t i = 0; i < data->part_count; i++)
        cursor_copy(cursor, NULL, buf_slice_data(&data->parts[i]), data->parts[i].bytes);
    if (lane)
        lib_lane_return(lane, call->loan);
    else
        lib_return(fs, call->loan);
    return result;
}

static int64_t write_part(struct cfs *fs, struct lib_call *call, struct cursor *cursor)
{
    call->serve = lib_serve_write;
    call->out = malloc(MAX(call->bytes, 1ul));
    if (!call->out)
        return -ENOMEM;
    cursor_copy(cursor, call->out, NULL, call->bytes);
    const int64_t result = lib_ask(fs, call);
    free(call->out); /* NULL if the reactor has taken it */
    return result;
}

/* The sum of their lengths, or -EINVAL. */
static int64_t parts_measure(const struct iovec *parts, int count)
{
    int64_t total = 0;
    if (count < 0 || count > IOV_MAX || (count > 0 && !parts))
        return -EINVAL;
    for (int i = 0; i < count; i++) {
        if ((parts[i].iov_len > 0 && !parts[i].iov_base) ||
            ckd_add(&total, total, parts[i].iov_len))
            return -EINVAL;
    }
    return total;
}

typedef int64_t (*part_fn)(struct cfs *fs, struct lib_call *call, struct cursor *cursor);

/* offset NULL: at the position. An error after some bytes makes the call short. */
static int64_t transfer(struct cfs *fs, int fd, const struct iovec *parts, int count,
                        const int64_t *offset, part_fn do_part)
{
    const int64_t total = parts_measure(parts, count);
    if (total < 0 || (offset && (*offset < 0 || *offset > INT64_MAX - total)))
        return -EINVAL;
    struct lib_visit visit;
    struct cursor cursor = {parts, 0};
    int64_t done = 0, bytes, result = lib_enter(fs, &visit);
    if (result < 0)
        return lib_errno(result);
    do {
        bytes = MIN(total - done, (int64_t)CFS_IO_MAX);
        struct lib_call call = {.fd = fd,
                                .offset = offset ? *offset + done : LIB_AT_POSITION,
                                .bytes = (uint64_t)bytes,
                                .whole = &visit,
                                .flags = done + bytes < total ? LIB_MORE : 0};
        result = do_part(fs, &call, &cursor);
        done += MAX(result, 0l);
    } while (result == bytes && done < total);
    lib_leave(&visit);
    return done > 0 ? done : lib_errno(result);
}

/* struct iovec has no const. Nothing writes through it. */
static struct iovec part_of(const void *data, size_t bytes)
{
    const union {
        const void *given;
        void *base;
    } pointer = {data};
    return (struct iovec){pointer.base, bytes};
}

int64_t cfs_read(struct cfs *fs, int fd, void *data, size_t bytes)
{
    return transfer(fs, fd, &(struct iovec){data, bytes}, 1, NULL, read_part);
}

int64_t cfs_pread(struct cfs *fs, int fd, void *data, size_t bytes, int64_t offset)
{
    return transfer(fs, fd, &(struct iovec){data, bytes}, 1, &offset, read_part);
}

int64_t cfs_readv(struct cfs *fs, int fd, const struct iovec *parts, int count)
{
    return transfer(fs, fd, parts, count, NULL, read_part);
}

int64_t cfs_preadv(struct cfs *fs, int fd, const struct iovec *parts, int count, int64_t offset)
{
    return transfer(fs, fd, parts, count, &offset, read_part);
}

int64_t cfs_write(struct cfs *fs, int fd, const void *data, size_t bytes)
{
    const struct iovec part = part_of(data, bytes);
    return transfer(fs, fd, &part, 1, NULL, write_part);
}

int64_t cfs_pwrite(struct cfs *fs, int fd, const void *data, size_t bytes, int64_t offset)
{
    const struct iovec part = part_of(data, bytes);
    return transfer(fs, fd, &part, 1, &offset, write_part);
}

int64_t cfs_writev(struct cfs *fs, int fd, const struct iovec *parts, int count)
{
    return transfer(fs, fd, parts, count, NULL, write_part);
}

int64_t cfs_pwritev(struct cfs *fs, int fd, const struct iovec *parts, int count, int64_t offset)
{
    return transfer(fs, fd, parts, count, &offset, write_part);
}

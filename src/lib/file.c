/* SPDX-License-Identifier: MIT */
/* Descriptors, and the verbs on them that move no bytes of the program.
 *
 * F1. The numbers come from one counter of the process, which the child of a fork inherits. So a
 *     descriptor that was closed, or is of the parent or of another connection, is -EBADF. It does
 *     not mean another file until 2^31 opens have passed.
 * F2. A close takes the descriptor away at once, and releases the file after its last call. */
#include "lib/lib_internal.h"

#include <fcntl.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdckdint.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/mem.h"
#include "client/client_lock.h"
#include "client/past.h"
#include "env/gather.h"
#include "lib/lanes.h"

enum { FILES_MAX = 1 << 20, CLOSERS = 32, FD_FIRST = 1 << 20 }; /* the kernel's are mostly lower */

/* The last five mean nothing here. 0100000 is the kernel's O_LARGEFILE, which F_GETFL returns. */
#define OPEN_FLAGS                                                                                 \
    (O_ACCMODE | O_CREAT | O_EXCL | O_TRUNC | O_APPEND | O_DIRECTORY | O_NOFOLLOW | O_NOATIME |    \
     O_SYNC | O_DSYNC | O_CLOEXEC | O_NOCTTY | O_NONBLOCK | O_DIRECT | 0100000)

static atomic_uint opens; /* F1; nothing is ordered by it */

static struct lib_file *find(const struct cfs *fs, int fd)
{
    struct htable_node *node = htable_first(&fs->files, hash_u64((uint64_t)fd));
    return node ? container_of(node, struct lib_file, node) : NULL;
}

int lib_file_get(struct cfs *fs, int fd, enum lib_need need, struct lib_file **ret_file)
{
    struct lib_file *file = find(fs, fd);
    const int lacking = need == LIB_READS ? O_WRONLY : O_RDONLY;
    if (!file || (need != LIB_ANY && (file->flags & O_ACCMODE) == lacking))
        return -EBADF;
    if (need != LIB_ANY && file->is_dir)
        return -EISDIR;
    if (need != LIB_ANY && client_lock_lost(file->file))
        return -EIO;
    file->users++;
    *ret_file = file;
    return 0;
}

void lib_file_put(struct lib_file *file)
{
    assert(file->users > 0);
    if (--file->users == 0)
        waitq_wake_all(&file->unused);
}

/* ---- open and close -------------------------------------------------------------------------- */

int64_t lib_serve_open(struct cfs *fs, struct lib_call *call)
{
    struct client_file *opened;
    struct wire_attr attr;
    if ((call->flags & O_TMPFILE) == O_TMPFILE)
        return -EOPNOTSUPP;
    if (!call->path || (call->flags & ~(OPEN_FLAGS | CFS_O_NOTIMES | CFS_O_STALE)))
        return -EINVAL;
    if (fs->files.count >= FILES_MAX)
        return -EMFILE;
    const int flags = (int)(call->flags & OPEN_FLAGS);
    const struct client_cred cred = lib_looker(fs, call->flags & CFS_O_STALE);
    int result = client_open_path(fs->client, &cred, call->path, flags, call->mode, &opened);
    if (result < 0)
        return result;
    client_file_stale(opened, cred.stale_ns);
    if (call->flags & CFS_O_NOTIMES)
        client_file_no_times(opened);
    client_file_attr(opened, &attr);
    client_past_hold(fs->client, attr.ino);
    struct lib_file *file = mem_alloc(sizeof *file);
    *file = (struct lib_file){.flags = flags, .is_dir = S_ISDIR(attr.mode), .file = opened};
    waitq_init(&file->unused);
    list_init(&file->lock_waits);
    lib_turns_open(fs, file);
    do
        file->fd = FD_FIRST + (int)(atomic_fetch_add(&opens, 1) % (INT_MAX - FD_FIRST));
    while (find(fs, file->fd));
    htable_insert(&fs->files, &file->node, hash_u64((uint64_t)file->fd));
    return file->fd;
}

int cfs_open(struct cfs *fs, const char *path, uint64_t flags, uint32_t mode)
{
    struct lib_call call = {.serve = lib_serve_open, .path = path, .flags = flags, .mode = mode};
    return (int)lib_run(fs, &call);
}

/* F2 */
static may_yield int file_close(struct cfs *fs, struct lib_file *file)
{
    htable_remove(&fs->files, &file->node);
    lib_pass_end(fs, file);
    lib_locks_interrupt(file);
    lib_turns_interrupt(file);
    while (file->users > 0)
        (void)waitq_wait(&file->unused, 0);
    lib_turns_close(fs, file);
    lib_locks_end(file);
    const int lost = client_file_error(file->file);
    const uint64_t ino = client_file_ino(file->file);
    const int released = client_release(file->file);
    client_past_forget(fs->client, ino, 1);
    mem_free(file);
    return lost < 0 ? lost : released;
}

int64_t lib_serve_close(struct cfs *fs, struct lib_call *call)
{
    struct lib_file *file = find(fs, call->fd);
    return file ? file_close(fs, file) : -EBADF;
}

int cfs_close(struct cfs *fs, int fd)
{
    return (int)lib_run(fs, &(struct lib_call){.serve = lib_serve_close, .fd = fd});
}

struct closing {
    struct cfs *fs;
    struct htable_node **nodes;
    uint64_t since_ns;
    int error;
};

static may_yield int close_one(void *context, uint32_t index)
{
    struct closing *closing = context;
    struct lib_call call = {.serve = lib_serve_close,
                            .fd = container_of(closing->nodes[index], struct lib_file, node)->fd,
                            .since_ns = closing->since_ns};
    const int result = (int)lib_serve(closing->fs, &call);
    closing->error = closing->error < 0 ? closing->error : result;
    return 0; /* the others are closed in any case */
}

int lib_files_close(struct cfs *fs)
{
    uint64_t count;
    struct closing closing = {fs, htable_nodes(&fs->files, &count), env_now_ns(), 0};
    (void)gather_each((uint32_t)count, (struct gather_width){"lib-close", CLOSERS}, close_one,
                      &closing); /* it has no errors */
    mem_free(closing.nodes);
    return closing.error;
}

/* ---- position -------------------------------------------------------------------------------- */

static may_yield int64_t seek(struct cfs *fs, struct lib_file *file, int64_t offset, int whence)
{
    struct wire_attr attr = {0};
    uint64_t found;
    int64_t from = whence == SEEK_CUR ? (int64_t)file->position : 0, to;
    if (whence == SEEK_SET || whence == SEEK_CUR)
        return ckd_add(&to, from, offset) || to < 0 ? -EINVAL : to;
    if (file->is_dir || (whence != SEEK_END && whence != SEEK_DATA && whence != SEEK_HOLE))
        return -EINVAL;
    if (whence == SEEK_END) {
        int result = client_getattr(fs->client, &fs->cred, client_file_ino(file->file), &attr);
        if (result < 0)
            return result;
        return ckd_add(&to, (int64_t)attr.size, offset) || to < 0 ? -EINVAL : to;
    }
    if (offset < 0)
        return -ENXIO;
    int result = client_seek(file->file, (uint64_t)offset, whence == SEEK_HOLE, &found);
    return result < 0 ? result : (int64_t)found;
}

static may_yield int64_t serve_lseek(struct cfs *fs, struct lib_call *call)
{
    struct lib_file *file;
    int64_t result = lib_file_get(fs, call->fd, LIB_ANY, &file);
    if (result < 0)
        return result;
    struct lib_turns turns;
    lib_turns_take(&turns, file, call, LIB_TURN_POSITION);
    result = seek(fs, file, call->offset, (int)call->mode);
    if (result >= 0)
        file->position = (uint64_t)result;
    lib_turns_give(&turns, file, call, result);
    lib_file_put(file);
    return result;
}

int64_t cfs_lseek(struct cfs *fs, int fd, int64_t offset, int whence)
{
    struct lib_call call = {
        .serve = serve_lseek, .fd = fd, .offset = offset, .mode = (uint32_t)whence};
    return lib_run(fs, &call);
}

/* ---- durability ------------------------------------------------------------------------------ */

static may_yield int sync_fd(struct cfs *fs, int fd, bool with_times)
{
    struct lib_file *file;
    int result = lib_file_get(fs, fd, LIB_ANY, &file);
    if (result < 0)
        return result;
    if (file->is_dir)
        result = client_sync_inode(fs->client, client_file_ino(file->file));
    else
        result = with_times ? client_fsync(file->file) : client_fdatasync(file->file);
    lib_file_put(file);
    return result;
}

int64_t lib_serve_fsync(struct cfs *fs, struct lib_call *call)
{
    return sync_fd(fs, call->fd, true);
}

int64_t lib_serve_fdatasync(struct cfs *fs, struct lib_call *call)
{
    return sync_fd(fs, call->fd, false);
}

int cfs_fsync(struct cfs *fs, int fd)
{
    return (int)lib_run(fs, &(struct lib_call){.serve = lib_serve_fsync, .fd = fd});
}

int cfs_fdatasync(struct cfs *fs, int fd)
{
    return (int)lib_run(fs, &(struct lib_call){.serve = lib_serve_fdatasync, .fd = fd});
}

/* ---- changes by servers ---------------------------------------------------------------------- */

int lib_change_begins(struct cfs *fs, const struct lib_file *file)
{
    struct wire_attr attr;
    client_file_attr(file->file, &attr);
    return client_disarm(fs->client, &fs->cred, &attr);
}

int lib_change_ends(struct cfs *fs, const struct lib_file *file)
{
    const int result = lib_change_begins(fs, file); /* P4 in client/posix.c */
    if (result < 0)
        return result;
    if ((file->flags & O_SYNC) == O_SYNC)
        return client_fsync(file->file);
    return file->flags & O_DSYNC ? client_fdatasync(file->file) : 0;
}

static may_yield int64_t serve_ftruncate(struct cfs *fs, struct lib_call *call)
{
    struct lib_file *file;
    int result = lib_file_get(fs, call->fd, LIB_WRITES, &file);
    if (result < 0) /* as Linux: one that is not open for writing is a bad argument */
        return result == -EBADF && find(fs, call->fd) ? -EINVAL : result;
    result = client_truncate(file->file, &fs->cred, (uint64_t)call->offset);
    if (result == 0)
        result = lib_change_ends(fs, file);
    lib_file_put(file);
    return result;
}

int cfs_ftruncate(struct cfs *fs, int fd, int64_t size)
{
    struct lib_call call = {.serve = serve_ftruncate, .fd = fd, .offset = size};
    return size < 0 ? -EINVAL : (int)lib_run(fs, &call);
}

static may_yield int64_t serve_fallocate(struct cfs *fs, struct lib_call *call)
{
    struct lib_file *file;
    struct wire_attr attr;
    int result = lib_file_get(fs, call->fd, LIB_WRITES, &file);
    if (result < 0)
        return result;
    client_file_attr(file->file, &attr);
    const bool erases = call->mode & ~(uint32_t)FALLOC_FL_KEEP_SIZE;
    result = erases && (attr.flags & ATTR_FIXED) ? -EPERM : lib_change_begins(fs, file);
    if (result == 0)
        result = client_fallocate(file->file, call->mode, (uint64_t)call->offset, call->bytes);
    if (result == 0)
        result = lib_change_ends(fs, file);
    lib_file_put(file);
    return result;
}

int cfs_fallocate(struct cfs *fs, int fd, int mode, int64_t offset, int64_t bytes)
{
    struct lib_call call = {.serve = serve_fallocate,
                            .fd = fd,
                            .mode = (uint32_t)mode,
                            .offset = offset,
                            .bytes = (uint64_t)bytes};
    if (offset < 0 || bytes <= 0)
        return -EINVAL;
    return client_fallocate_knows(call.mode) ? (int)lib_run(fs, &call) : -EOPNOTSUPP;
}

static may_yield int copy(struct cfs *fs, const struct lib_file *from, const struct lib_file *to,
                          const struct lib_call *call)
{
    const uint64_t source = (uint64_t)call->offset, target = (uint64_t)call->offset2;
    uint64_t bytes = call->bytes;
    if (to->flags & O_APPEND)
        return -EBADF;
    if (client_file_ino(from->file) == client_file_ino(to->file)) {
        struct wire_attr attr;
        int result = client_getattr(fs->client, &fs->cred, client_file_ino(from->file), &attr);
        if (result < 0)
            return result;
        bytes = source < attr.size ? MIN(bytes, attr.size - source) : 0;
        if (MAX(source, target) - MIN(source, target) < bytes)
            return -EINVAL; /* the ranges overlap */
    }
    int result = bytes > 0 ? lib_change_begins(fs, to) : 0;
    if (result == 0)
        result = client_copy(from->file, source, to->file, target, bytes);
    const int synced = result > 0 ? lib_change_ends(fs, to) : 0;
    return synced < 0 ? synced : result;
}

static may_yield int64_t serve_copy(struct cfs *fs, struct lib_call *call)
{
    struct lib_file *from, *to;
    int result = lib_file_get(fs, call->fd, LIB_READS, &from);
    if (result < 0)
        return result;
    result = lib_file_get(fs, call->fd2, LIB_WRITES, &to);
    if (result == 0) {
        result = copy(fs, from, to, call);
        lib_file_put(to);
    }
    lib_file_put(from);
    return result;
}

int64_t cfs_copy_range(struct cfs *fs, int from_fd, int64_t from_offset, int to_fd,
                       int64_t to_offset, size_t bytes)
{
    struct lib_call call = {.serve = serve_copy,
                            .fd = from_fd,
                            .fd2 = to_fd,
                            .offset = from_offset,
                            .offset2 = to_offset,
                            .bytes = bytes};
    return from_offset < 0 || to_offset < 0 ? -EINVAL : lib_run(fs, &call);
}

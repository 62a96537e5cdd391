/* SPDX-License-Identifier: MIT */
/* Plain files and block devices over io_uring, O_DIRECT where the file system has it.
 *
 * A durable write has the meaning of O_DSYNC. On a block device the block layer implements it (FUA,
 * or a flush after the write), for a file a kernel thread does. A separate flush needs one more
 * trip through the ring, and a worker thread that waits for it: twice the processor time, 15 to 50
 * us more.
 *
 * Short transfers are continued here, so the owner sees a complete transfer or an error. Discard is
 * advice: a device that cannot do it ignores it. The lock (flock, and O_EXCL on block devices)
 * keeps a second process from opening the same device.
 *
 * A file grows as it is written, and the host's file system can be full. That is no failure of the
 * device, so the write is repeated until there is room. linux_disk_full reports the lack of space
 * earlier, so that no new data is accepted. If other programs take the very last block, deletes
 * wait as well, because the journal may need a new one.
 *
 * The files are not registered with the ring. Registering saves a few nanoseconds a request, but a
 * killed process would hold the lock some 40 ms longer, until the kernel has torn down its ring.
 *
 * A file in memory (tmpfs) is read and written by plain system calls in disk_submit. io_uring would
 * hand each request to a worker thread, which takes a hundred times as long as the copy. done is
 * never called from inside disk_submit. A read ends with the turn, which saves a system call. Other
 * completions go through the engine: their done may submit more, and the turn must end.
 * With epoll every disk is treated so. That is good enough for commands, but not for a server.
 *
 * NVMe character devices, and zoned NVMe block devices through them, are opened here. linux_nvme.c
 * speaks to them. */
#include "env/linux/linux_disk.h"

#include <fcntl.h>
#include <linux/falloc.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "base/log.h"
#include "env/small_file.h"

enum {
    SUBMIT_EAGERLY = 4, /* requests; the rest goes at the end of the turn */
};

/* Space that is left in the host's file system for writes under way. */
#define HOST_KEPT_BYTES    (256ull << 20)
#define HOST_KEPT_SHARE    8u /* and at most one part in so many */
#define HOST_FULL_RETRY_NS (100 * NS_PER_MS)

static int open_plain(const char *path, int flags)
{
    int fd = open(path, flags, 0600);
    return fd < 0 ? -errno : fd;
}

static int open_direct(const char *path, int flags)
{
    int fd = open_plain(path, flags | O_DIRECT);
    return fd == -EINVAL ? open_plain(path, flags) : fd; /* the file system has no direct I/O */
}

/* A number the kernel shows of a block device, or 0. */
static uint64_t queue_limit(dev_t device, const char *name)
{
    char path[128];
    uint64_t value = 0;
    /* Of a partition: the whole device is the folder above. */
    static const char *const folders[] = {"queue", "../queue"};
    for (size_t i = 0; i < ARRAY_COUNT(folders) && value == 0; i++) {
        (void)snprintf(path, sizeof path, "/sys/dev/block/%u:%u/%s/%s", major(device),
                       minor(device), folders[i], name);
        value = small_file_number(path, 0);
    }
    return value;
}

static int size_up_block(struct linux_disk *disk, dev_t device)
{
    struct disk_info *info = &disk->base.info;
    int block_bytes = 0;
    if (ioctl(disk->fd, BLKGETSIZE64, &info->size_bytes) < 0 ||
        ioctl(disk->fd, BLKSSZGET, &block_bytes) < 0)
        return -errno;
    (void)snprintf(info->kind, sizeof info->kind, "block");
    info->block_bytes = (uint32_t)block_bytes;
    info->atomic_bytes = (uint32_t)queue_limit(device, "atomic_write_unit_max_bytes");
    disk->discards = linux_of(disk->base.reactor)->passthrough;
    disk->cannot_discard = queue_limit(device, "discard_max_bytes") == 0;
    const char *why = NULL;
    if (info->block_bytes > DISK_BLOCK_BYTES)
        why = "its blocks are larger than 4 KiB";
    if (queue_limit(device, "nr_zones") > 0)
        why = "of zoned disks only NVMe namespaces are supported";
    if (why)
        log_error("disk-unusable", "path=%s reason=\"%s\"", info->path, why);
    return why ? -ENOTSUP : 0;
}

bool linux_file_is_own(const struct stat *status, uint32_t denied)
{
    return status->st_uid == geteuid() && !(status->st_mode & denied);
}

/* Learn kind and size; give a new file its size. */
static int size_up(struct linux_disk *disk, uint64_t size_bytes, uint32_t flags)
{
    struct stat stat;
    struct disk_info *info = &disk->base.info;
    if (fstat(disk->fd, &stat) < 0)
        return -errno;
    if (S_ISBLK(stat.st_mode))
        return size_up_block(disk, stat.st_rdev);
    if (S_ISCHR(stat.st_mode))
        return nvme_open(disk, flags);
    if (!S_ISREG(stat.st_mode))
        return -EINVAL;
    if ((flags & DISK_CREATE) && !linux_file_is_own(&stat, 077))
        return -EPERM; /* a store has all files, and the authority */
    (void)snprintf(info->kind, sizeof info->kind, "file");
    info->block_bytes = 512;
    /* Only files: the node of a device lies in memory too, what is written through it does not. */
    struct statfs where;
    disk->in_memory = fstatfs(disk->fd, &where) == 0 && where.f_type == TMPFS_MAGIC;
    info->sparse = !disk->in_memory;
    info->size_bytes = (uint64_t)stat.st_size;
    if (info->size_bytes == 0 && (flags & DISK_CREATE)) {
        /* Its name and size must be there after a power loss, as the data will. */
        if (ftruncate(disk->fd, (off_t)size_bytes) < 0 || fsync(disk->fd) < 0)
            return -errno;
        info->size_bytes = size_bytes;
        return small_file_sync_name(info->path);
    }
    return 0;
}

static void disk_free(struct linux_disk *disk)
{
    if (disk->nvme)
        nvme_close(disk);
    close(disk->fd);
    mem_free(disk);
}

static int open_path(const char *path, uint32_t flags)
{
    struct stat stat_before;
    bool read_only = flags & DISK_READ_ONLY;
    int open_flags = (read_only ? O_RDONLY : O_RDWR) | O_CLOEXEC;
    if (flags & DISK_CREATE)
        open_flags |= O_CREAT;
    if (stat(path, &stat_before) == 0 && !S_ISREG(stat_before.st_mode)) {
        open_flags &= ~O_CREAT;
        if (S_ISBLK(stat_before.st_mode) && !read_only && !(flags & DISK_UNLOCKED))
            open_flags |= O_EXCL;
        if (S_ISCHR(stat_before.st_mode))
            return open_plain(path, open_flags);
    }
    return open_direct(path, open_flags);
}

int linux_disk_open(struct reactor *reactor, const char *given, uint64_t size_bytes, uint32_t flags,
                    struct disk **ret_disk)
{
    char nvme[sizeof((struct disk_info *)0)->path];
    const char *path = nvme_name(given, nvme, sizeof nvme) ? nvme : given;
    linux_arena_begin(linux_of(reactor));
    if (strlen(path) >= sizeof nvme)
        return -ENAMETOOLONG;
    bool read_only = flags & DISK_READ_ONLY;
    int fd = open_path(path, flags);
    if (fd < 0)
        return fd == -EISDIR ? -EINVAL : fd;
    struct linux_disk *disk = mem_zalloc(sizeof *disk);
    disk->base.reactor = reactor;
    disk->fd = fd;
    (void)snprintf(disk->base.info.path, sizeof disk->base.info.path, "%s", path);
    disk->base.info.read_only = read_only;
    int lock = (read_only ? LOCK_SH : LOCK_EX) | LOCK_NB;
    int result = !(flags & DISK_UNLOCKED) && flock(fd, lock) < 0 ? -errno : 0;
    if (result == -EWOULDBLOCK)
        result = -EBUSY;
    if (result == 0)
        result = size_up(disk, size_bytes, flags);
    if (result < 0) {
        disk_free(disk);
        return result;
    }
    disk->plain = disk->in_memory || linux_of(reactor)->epoll;
    disk->base.info.size_bytes = round_down(disk->base.info.size_bytes, DISK_BLOCK_BYTES);
    *ret_disk = &disk->base;
    return 0;
}

void linux_disk_close(struct disk *base)
{
    disk_free(container_of(base, struct linux_disk, base));
}

static int plain_perform(const struct linux_disk *disk, const struct disk_io *io,
                         uint32_t done_bytes)
{
    const int punch = FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE;
    const off_t offset = (off_t)(io->offset + done_bytes);
    const uint32_t bytes = io->bytes - done_bytes;
    bool flushes = io->op == DISK_FLUSH;
    ssize_t result = 0;
    switch (io->op) {
    case DISK_READ:
        result = pread(disk->fd, (uint8_t *)io->data + done_bytes, bytes, offset);
        break;
    case DISK_WRITE:
        result = pwrite(disk->fd, (uint8_t *)io->data + done_bytes, bytes, offset);
        flushes = io->durable;
        break;
    case DISK_DISCARD:
        result = disk->cannot_discard ? 0 : fallocate(disk->fd, punch, offset, bytes);
        break;
    case DISK_FLUSH:
        break;
    case DISK_SEAL:
        WRONG("not zoned");
    }
    if (result < 0 || (flushes && !disk->in_memory && fdatasync(disk->fd) < 0))
        return -errno;
    return (int)result;
}

static void prep_transfer(struct linux_disk *disk, struct io_uring_sqe *sqe,
                          const struct disk_io *io, uint32_t done_bytes)
{
    uint64_t offset = io->offset + done_bytes;
    uint32_t bytes = io->bytes - done_bytes;
    uint8_t *data = (uint8_t *)io->data + done_bytes;
    bool read = io->op == DISK_READ;
    if (linux_arena_has(linux_of(disk->base.reactor), data, bytes)) {
        if (read)
            io_uring_prep_read_fixed(sqe, disk->fd, data, bytes, offset, 0);
        else
            io_uring_prep_write_fixed(sqe, disk->fd, data, bytes, offset, 0);
    } else if (read) {
        io_uring_prep_read(sqe, disk->fd, data, bytes, offset);
    } else {
        io_uring_prep_write(sqe, disk->fd, data, bytes, offset);
    }
    if (io->durable)
        sqe->rw_flags = RWF_DSYNC;
}

#ifndef BLOCK_URING_CMD_DISCARD /* Linux 6.12 */
#define BLOCK_URING_CMD_DISCARD _IO(0x12, 0)
#endif

/* Punching a hole into a block device writes zeroes where the device cannot unmap to zeroes. A
 * discard never writes. */
static void prep_discard(const struct linux_disk *disk, struct io_uring_sqe *sqe,
                         const struct disk_io *io)
{
    if (disk->cannot_discard) {
        io_uring_prep_nop(sqe);
        return;
    }
    if (!disk->discards) {
        io_uring_prep_fallocate(sqe, disk->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
                                (off_t)io->offset, io->bytes);
        return;
    }
    io_uring_prep_rw(IORING_OP_URING_CMD, sqe, disk->fd, NULL, 0, 0);
    sqe->cmd_op = BLOCK_URING_CMD_DISCARD;
    sqe->addr = io->offset;
    sqe->addr3 = io->bytes;
}

static void plain_read_ends(struct turn_hook *hook)
{
    struct linux_op *op = &container_of(hook, struct disk_request, read)->op;
    op->complete(op, 0, 0);
}

static void op_submit(struct disk_request *op)
{
    struct linux_disk *disk = op->disk;
    struct disk_io *io = op->io;
    struct linux_reactor *linux_reactor = linux_of(disk->base.reactor);
    if (disk->plain) {
        op->plain_result = plain_perform(disk, io, op->done_bytes);
        if (io->op == DISK_READ)
            turn_hook_schedule(&op->read);
        else
            linux_reactor->engine->nop(linux_reactor, &op->op);
        return;
    }
    struct io_uring_sqe *sqe = linux_sqe(linux_reactor, &op->op);
    if (disk->nvme) {
        nvme_prep(op, sqe);
        return;
    }
    int fd = disk->fd;
    switch (io->op) {
    case DISK_READ:
    case DISK_WRITE:
        prep_transfer(disk, sqe, io, op->done_bytes);
        break;
    case DISK_FLUSH:
        io_uring_prep_fsync(sqe, fd, IORING_FSYNC_DATASYNC);
        break;
    case DISK_DISCARD:
        prep_discard(disk, sqe, io);
        break;
    case DISK_SEAL:
        WRONG("not zoned");
    }
}

static void retry_fired(struct timer *timer)
{
    op_submit(container_of(timer, struct disk_request, retry));
}

/* True if the file system has little room left and the file has blocks that were never written,
 * which will need room. */
bool linux_disk_full(struct disk *base)
{
    const struct linux_disk *disk = container_of(base, struct linux_disk, base);
    struct statfs where;
    struct stat stat;
    if (strcmp(base->info.kind, "file") != 0 || fstatfs(disk->fd, &where) < 0 ||
        fstat(disk->fd, &stat) < 0)
        return false;
    uint64_t unit = (uint64_t)where.f_bsize;
    uint64_t kept = MIN(HOST_KEPT_BYTES, where.f_blocks * unit / HOST_KEPT_SHARE);
    return where.f_bavail * unit < kept && stat.st_blocks * 512 < stat.st_size;
}

/* A block device says ENOSPC of a write beyond its end, too. One that was pulled has no bytes. */
static bool has_shrunk(const struct linux_disk *disk, const struct disk_io *io)
{
    const off_t bytes = lseek(disk->fd, 0, SEEK_END);
    return bytes >= 0 && (uint64_t)bytes < io->offset + io->bytes;
}

static void op_complete(struct linux_op *linux_op, int result, uint32_t flags)
{
    struct disk_request *op = container_of(linux_op, struct disk_request, op);
    struct disk_io *io = op->io;
    (void)flags;
    bool transfer = io->op == DISK_READ || io->op == DISK_WRITE;
    if (op->disk->plain && result >= 0)
        result = op->plain_result;
    if (op->disk->nvme)
        result = nvme_result(op, result);
    if (result == -EINTR || result == -EAGAIN) {
        op_submit(op);
        return;
    }
    if (io->op == DISK_WRITE && result == -ENOSPC && has_shrunk(op->disk, io))
        result = -EIO;
    if (io->op == DISK_WRITE && result == -ENOSPC && !op->disk->nvme) {
        timer_arm(&op->retry, env_now_ns() + HOST_FULL_RETRY_NS);
        return;
    }
    if (transfer && result > 0) {
        op->done_bytes += (uint32_t)result;
        if (op->done_bytes < io->bytes) {
            op_submit(op);
            return;
        }
    }
    if (transfer && result == 0)
        result = -EIO; /* beyond the end: the device has shrunk */
    bool unknown = result == -EINVAL || result == -EOPNOTSUPP;
    if (io->op == DISK_DISCARD && op->disk->discards && unknown) {
        op->disk->discards = false; /* an older kernel */
        op_submit(op);
        return;
    }
    if (io->op == DISK_DISCARD && (result == -EOPNOTSUPP || result == -ENOSYS))
        result = 0;
    io->result = MIN(result, 0);
    struct linux_reactor *linux_reactor = linux_of(op->disk->base.reactor);
    linux_reactor->disk_ops--;
    list_push_front(&linux_reactor->free_disk_ops, &op->link);
    io->done(io);
}

void linux_disk_submit(struct disk *base, struct disk_io *io)
{
    struct linux_disk *disk = container_of(base, struct linux_disk, base);
    struct linux_reactor *linux_reactor = linux_of(base->reactor);
    struct list *link = list_pop_front(&linux_reactor->free_disk_ops);
    struct disk_request *op =
        link ? list_entry(link, struct disk_request, link) : mem_alloc(sizeof *op);
    *op = (struct disk_request){.op.complete = op_complete, .disk = disk, .io = io};
    list_init(&op->link);
    timer_init(&op->retry, retry_fired);
    turn_hook_init(&op->read, plain_read_ends);
    linux_reactor->disk_ops++;
    op_submit(op);
    /* Many completions at once wake many fibers, each of which submits more. The device should not
     * wait until the last fiber has run. Requests that the kernel refuses now are submitted later.
     */
    if (!disk->plain && io_uring_sq_ready(&linux_reactor->ring) >= SUBMIT_EAGERLY)
        (void)!io_uring_submit(&linux_reactor->ring);
}

void linux_disk_requests_free(struct linux_reactor *linux_reactor)
{
    struct list *link;
    while ((link = list_pop_front(&linux_reactor->free_disk_ops)) != NULL)
        mem_free(list_entry(link, struct disk_request, link));
}

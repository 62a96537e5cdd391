/* SPDX-License-Identifier: MIT */
#ifndef CLAUDEFS_H
#define CLAUDEFS_H

/* libclaudefs: the files of a ClaudeFS cluster, without a mount. See libclaudefs(3).
 *
 *     cc program.c $(pkg-config --cflags --libs claudefs)
 *
 * Any thread may call any function. Results are 0 or a count, or -errno; errno itself means
 * nothing. A function does what the system call of its name does, with that call's errors, and:
 *
 *     -EINVAL    a pointer is NULL, or a flag is unknown
 *     -EIO       no server answered within the timeout; a change may or may not have happened
 *     -ENOTCONN  the connection is ending
 *     -EDEADLK   the call came from the log function
 *
 * Paths begin at the root of the connection. Descriptors are not the kernel's, and their numbers
 * are not used again soon. Pointers are borrowed until the call returns. */

#include <stddef.h>
#include <stdint.h>
#include <sys/uio.h>
#include <time.h>

#ifdef __cplusplus
extern "C" {
#endif
#pragma GCC visibility push(default)

/* The release of the library that runs, such as "0.1.0". */
const char *cfs_version(void);

/* ---- connections: cfs_connect(3) ------------------------------------------------------------- */

struct cfs;

#define CFS_AS_USER 0x1 /* act as uid, gid and groups, and not as the process */
#define CFS_NOATIME 0x2 /* reads change no time of access */
#define CFS_NOTIMES 0x4 /* every open has CFS_O_NOTIMES */
#define CFS_STALE   0x8 /* every open has CFS_O_STALE, and a stat of a path may be as old */

/* Zero means the default. Later releases add fields at the end. */
struct cfs_options {
    uint32_t size;               /* sizeof(struct cfs_options) */
    uint32_t flags;              /* CFS_AS_USER, CFS_NOATIME, CFS_NOTIMES, CFS_STALE */
    const char *key;             /* the file of a key; default: the keys of this user */
    const char *root;            /* the directory of the cluster at which paths begin */
    const char *name;            /* for claudefs status; default: HOST:PROGRAM[PID] */
    uint32_t connect_timeout_ms; /* default: 10 s */
    uint32_t io_timeout_ms;      /* default: 60 s */
    uint32_t uid;
    uint32_t gid;
    const uint32_t *groups;
    size_t group_count; /* at most 32 */
    /* Gets lines for an operator, on a thread of the library. It must not wait or fork. priority is
     * that of syslog(3). Default: the lines are dropped. */
    void (*log)(void *context, int priority, const char *line);
    void *log_context;
    uint32_t stale_ms; /* the bound of CFS_STALE and CFS_O_STALE; default: 1 s */
    uint32_t reserved; /* 0 */
};

/* cluster: addresses as `claudefs mount` takes them; or, if it begins with "/" or ".", the
 * directory of a demo or a server; or NULL for this user's demo or this machine's server. options
 * may be NULL. -ENOENT (no such cluster or root), -ENOKEY, -EKEYREJECTED, -ETIMEDOUT, -EINVAL,
 * -E2BIG (an option of a later release). In the child of a fork, the first call connects anew. */
int cfs_connect(const char *cluster, const struct cfs_options *options, struct cfs **ret_fs);
/* Why the last attempt of this thread to connect has failed, and what to do. Never NULL. */
const char *cfs_connect_error(void);
/* Wait for calls under way, close all descriptors, and free fs. No call may begin any more. Returns
 * the first error of a close. Only after -EBUSY (it has a ring) and -EDEADLK does fs live on. */
int cfs_disconnect(struct cfs *fs);
/* Set the umask of the connection; returns the old one. At first it is that of the process. */
int cfs_umask(struct cfs *fs, uint32_t mask);

/* ---- files: cfs_open(3) ---------------------------------------------------------------------- */

/* A longer read or write is done in parts of this size. It is the most for a request of a ring. */
#define CFS_IO_MAX (4 << 20)

/* Reads change no time. Of the overwrites since another client has looked at the file, only the
 * first changes its times. */
#define CFS_O_NOTIMES (UINT64_C(1) << 32)
/* Reads, cfs_fstat, and the path of an open for reading may miss what other clients have done in
 * the last stale_ms. */
#define CFS_O_STALE (UINT64_C(1) << 33)

/* flags: O_* of <fcntl.h>, and CFS_O_*. Returns a descriptor. */
int cfs_open(struct cfs *fs, const char *path, uint64_t flags, uint32_t mode);
/* Reports a write that has failed after it returned. The descriptor is gone in any case. */
int cfs_close(struct cfs *fs, int fd);
int64_t cfs_read(struct cfs *fs, int fd, void *data, size_t bytes);
int64_t cfs_write(struct cfs *fs, int fd, const void *data, size_t bytes);
int64_t cfs_pread(struct cfs *fs, int fd, void *data, size_t bytes, int64_t offset);
int64_t cfs_pwrite(struct cfs *fs, int fd, const void *data, size_t bytes, int64_t offset);
int64_t cfs_readv(struct cfs *fs, int fd, const struct iovec *parts, int count);
int64_t cfs_writev(struct cfs *fs, int fd, const struct iovec *parts, int count);
int64_t cfs_preadv(struct cfs *fs, int fd, const struct iovec *parts, int count, int64_t offset);
int64_t cfs_pwritev(struct cfs *fs, int fd, const struct iovec *parts, int count, int64_t offset);
/* Also SEEK_DATA and SEEK_HOLE. For a directory: SEEK_SET to 0, or to cfs_dirent.next. */
int64_t cfs_lseek(struct cfs *fs, int fd, int64_t offset, int whence);
int cfs_fsync(struct cfs *fs, int fd);
int cfs_fdatasync(struct cfs *fs, int fd);
int cfs_ftruncate(struct cfs *fs, int fd, int64_t size);
/* mode: 0, FALLOC_FL_KEEP_SIZE, FALLOC_FL_PUNCH_HOLE, FALLOC_FL_ZERO_RANGE. */
int cfs_fallocate(struct cfs *fs, int fd, int mode, int64_t offset, int64_t bytes);
/* copy_file_range(2), done by the servers. It may copy less than was asked for. */
int64_t cfs_copy_range(struct cfs *fs, int from_fd, int64_t from_offset, int to_fd,
                       int64_t to_offset, size_t bytes);

/* ---- attributes: cfs_stat(3) ----------------------------------------------------------------- */

#define CFS_NOFOLLOW 0x100 /* the path means a symbolic link itself, as AT_SYMLINK_NOFOLLOW */

struct cfs_stat {
    uint64_t ino;
    uint64_t size;
    uint64_t blocks; /* of 512 bytes */
    uint64_t rdev;
    uint32_t mode;
    uint32_t nlink;
    uint32_t uid;
    uint32_t gid;
    struct timespec atime;
    struct timespec mtime;
    struct timespec ctime;
    struct timespec btime;
    uint64_t reserved[6];
};

struct cfs_statfs {
    uint64_t bytes;
    uint64_t free_bytes;
    uint64_t inodes;
    uint64_t free_inodes;
    uint64_t reserved[4];
};

int cfs_stat(struct cfs *fs, const char *path, struct cfs_stat *ret_stat);
int cfs_lstat(struct cfs *fs, const char *path, struct cfs_stat *ret_stat);
int cfs_fstat(struct cfs *fs, int fd, struct cfs_stat *ret_stat);
/* If the path's volume or project has a quota, that is the size. */
int cfs_statfs(struct cfs *fs, const char *path, struct cfs_statfs *ret_statfs);
int cfs_chmod(struct cfs *fs, const char *path, uint32_t mode);
int cfs_fchmod(struct cfs *fs, int fd, uint32_t mode);
/* An id of (uint32_t)-1 stays as it is. flags, here and below: 0 or CFS_NOFOLLOW. */
int cfs_chown(struct cfs *fs, const char *path, uint32_t uid, uint32_t gid, int flags);
int cfs_fchown(struct cfs *fs, int fd, uint32_t uid, uint32_t gid);
/* times: NULL, or access and modification, as of utimensat(2). */
int cfs_utimens(struct cfs *fs, const char *path, const struct timespec *times, int flags);
int cfs_futimens(struct cfs *fs, int fd, const struct timespec *times);
/* These two return the length. With room 0 they return nothing else. */
int cfs_getxattr(struct cfs *fs, const char *path, const char *name, void *value, size_t room,
                 int flags);
int cfs_listxattr(struct cfs *fs, const char *path, char *names, size_t room, int flags);
/* flags: also XATTR_CREATE, XATTR_REPLACE. */
int cfs_setxattr(struct cfs *fs, const char *path, const char *name, const void *value,
                 size_t bytes, int flags);
int cfs_removexattr(struct cfs *fs, const char *path, const char *name, int flags);

/* ---- names: cfs_opendir(3) ------------------------------------------------------------------- */

struct cfs_dirent {
    struct cfs_stat stat; /* as by cfs_lstat */
    int64_t next;         /* the position behind this entry */
    char name[256];
};

/* Returns a descriptor. End it with cfs_close. */
int cfs_opendir(struct cfs *fs, const char *path);
/* Up to count entries, without "." and "..". Returns how many; 0 only at the end. */
int cfs_readdir(struct cfs *fs, int fd, struct cfs_dirent *entries, int count);
int cfs_mkdir(struct cfs *fs, const char *path, uint32_t mode);
int cfs_rmdir(struct cfs *fs, const char *path);
int cfs_unlink(struct cfs *fs, const char *path);
/* flags: 0, RENAME_NOREPLACE or RENAME_EXCHANGE. */
int cfs_rename(struct cfs *fs, const char *from, const char *to, unsigned flags);
int cfs_link(struct cfs *fs, const char *from, const char *to);
int cfs_symlink(struct cfs *fs, const char *target, const char *path);
/* Returns the length. The target ends with a zero byte; -ERANGE if there is no room for all. */
int cfs_readlink(struct cfs *fs, const char *path, char *target, size_t room);

/* ---- locks: cfs_setlock(3) ------------------------------------------------------------------- */

#define CFS_LOCK_FLOCK 0x1 /* a lock of flock(2), for the whole file; else one of fcntl(2) */

/* A lock belongs to its descriptor, as with F_OFD_SETLK. */
struct cfs_lock {
    int32_t type;   /* F_RDLCK, F_WRLCK, F_UNLCK */
    uint32_t flags; /* 0 or CFS_LOCK_FLOCK */
    int64_t offset;
    int64_t bytes; /* 0: all from offset on */
};

/* Waits up to timeout_ms (negative: for ever), then -EAGAIN. -EINTR: the descriptor was closed. */
int cfs_setlock(struct cfs *fs, int fd, const struct cfs_lock *lock, int timeout_ms);
/* Replace *lock by another owner's lock that excludes it, or set its type to F_UNLCK. */
int cfs_getlock(struct cfs *fs, int fd, struct cfs_lock *lock);

/* ---- many requests at once: cfs_ring_new(3) -------------------------------------------------- */

struct cfs_ring;

enum cfs_op {
    CFS_OP_READ = 1,      /* fd, data, bytes, offset, buffer */
    CFS_OP_WRITE = 2,     /* the same */
    CFS_OP_FSYNC = 3,     /* fd */
    CFS_OP_FDATASYNC = 4, /* fd */
    CFS_OP_OPEN = 5,      /* path, flags, mode */
    CFS_OP_CLOSE = 6,     /* fd */
    CFS_OP_STAT = 7,      /* path, flags; data is a struct cfs_stat */
    CFS_OP_FSTAT = 8      /* fd; data is a struct cfs_stat */
};

/* What data and path point to belongs to the library until the completion has been reaped. */
struct cfs_request {
    uint32_t op; /* enum cfs_op */
    int32_t fd;
    uint64_t tag; /* comes back in the completion */
    void *data;
    uint64_t bytes; /* at most CFS_IO_MAX */
    int64_t offset;
    const char *path;
    uint64_t flags;
    uint32_t mode;
    uint32_t buffer;      /* 0, or the registered buffer in which data lies */
    uint64_t reserved[2]; /* 0 */
};

struct cfs_completion {
    uint64_t tag;
    int64_t result; /* as of the function of that name */
    uint64_t reserved[2];
};

/* entries: 1 to 65536 requests may be submitted and not yet reaped. flags: 0. */
int cfs_ring_new(struct cfs *fs, uint32_t entries, uint32_t flags, struct cfs_ring **ret_ring);
/* Wait for requests and reaps under way, drop the completions that are left, and free the ring. */
int cfs_ring_free(struct cfs_ring *ring);
/* Requests run in any order. Returns how many were taken; -EAGAIN: the ring is full. A bad request
 * is taken, and completes with its error. */
int cfs_ring_submit(struct cfs_ring *ring, const struct cfs_request *requests, int count);
/* Returns up to room completions. It waits until there are `least`, or no request is under way, or
 * timeout_ms (negative: for ever) has passed. */
int cfs_ring_reap(struct cfs_ring *ring, struct cfs_completion *completions, int room, int least,
                  int timeout_ms);
/* An eventfd of the kernel that is readable while completions wait. Only poll it. */
int cfs_ring_fd(struct cfs_ring *ring);
#define CFS_BUFFER_CUDA 0x1 /* the memory is from cudaMalloc or cuMemAlloc */
/* The library's thread, and servers on a fabric, may use this memory. It must not be a mapping of a
 * file on ClaudeFS. Returns its number, from 1. -ENOSPC: a ring has 64 at most. With
 * CFS_BUFFER_CUDA: -ENODEV (the program has no CUDA driver), -EFAULT (it is not a GPU's). */
int cfs_ring_register(struct cfs_ring *ring, void *memory, size_t bytes, uint32_t flags);
/* -EBUSY: a request that uses the buffer has not been reaped. */
int cfs_ring_unregister(struct cfs_ring *ring, int buffer);

#pragma GCC visibility pop
#ifdef __cplusplus
}
#endif

#endif
